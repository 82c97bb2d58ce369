//! The executor (worker) runtime of Bosingak. An executor receives fired triggers from the partition leaders, runs a
//! handler for each, and reports the outcome until the cluster has stored it.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use executor::{Delivery, Executor, Outcome};
//!
//! let client = client::Client::connect("http://127.0.0.1:7300").await?;
//! Executor::builder(client)
//!     .handler("orders", |delivery: Delivery| async move {
//!         println!("{} is due", delivery.id());
//!         Outcome::Success
//!     })
//!     .build()?
//!     .run(async { tokio::signal::ctrl_c().await.unwrap_or(()) })
//!     .await;
//! # Ok(())
//! # }
//! ```
//!
//! **Delivery is at least once.** A handler can get the same work again after a lease has expired or a leader has
//! failed. Pass [`Delivery::idempotency_key`] or [`Delivery::fencing_token`] to any system in which the work must not
//! take effect twice.
//!
//! # Features
//!
//! Both are on by default. A worker that has only its own handlers, or those of [`handlers`], needs neither.
//!
//! - `commerce`: the modules `business`, `providers` and `metrics`.
//! - `cli`: the flags in [`options`], `Reloader`, and the program `bosingak-executor`. It includes `commerce`.
//!
//! # Invariants
//!
//! - The crate uses only the public protocol. It depends on neither the server, Raft nor RocksDB.
//! - It has only the program's own code, and re-exports the rest from three crates, which list their invariants.
//!
//! # Modules, in reading order
//!
//! | module | subject | source |
//! |---|---|---|
//! | [`Executor`], [`Handler`], [`engine`] | the runtime | `executor/runtime` |
//! | [`handlers`] | the built-in handlers that run a command or post to a URL | `executor/runtime` |
//! | `providers` | adapters for payment and message providers | `commerce/providers` |
//! | `business` | the built-in handlers of gifts, payments and notifications | `commerce/handlers` |
//! | [`options`], `reload`, `metrics` | the flags, SIGHUP handling and metrics of `bosingak-executor` | here |

#![warn(missing_docs)]

#[cfg(feature = "commerce")]
pub mod metrics;
pub mod options;
#[cfg(feature = "cli")]
mod reload;

#[cfg(feature = "commerce")]
#[doc(inline)]
pub use commerce_handlers as business;
#[doc(inline)]
pub use executor_runtime::{
    Builder, DataError, Delivery, Error, Executor, Handler, Outcome, Settled, Summary, Trouble, engine, handlers,
};
#[cfg(feature = "commerce")]
#[doc(inline)]
pub use providers;
#[cfg(feature = "cli")]
pub use reload::Reloader;
