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
//! - `commerce`: [`business`], [`providers`] and [`metrics`].
//! - `cli`: the flags in [`options`], [`Reloader`], and the program `bosingak-executor`. It includes `commerce`.
//!
//! # Invariants
//!
//! - The crate uses only the public protocol. It depends on neither the server, Raft nor RocksDB.
//! - [`engine::Engine`] makes every decision about streams, credit, leases and reports. It has no clock, I/O or task,
//!   so the simulation runs the same code.
//! - A lease is renewed while its handler runs. The handler is dropped at its time limit, before the end of a lease
//!   that could not be renewed, or when the server revokes the lease.
//! - One executor does not start a trigger again until its earlier handler has ended, or has been abandoned and logged.
//! - A shutdown reports every job that it stops, and such a job does not lose an attempt.
//! - A report is kept, and resent on every new stream, until the server has returned a final result for it.
//! - Within a shard, work never overtakes earlier work that the executor has returned to the server unstarted.
//! - A provider adapter distinguishes a call that certainly had no effect from one whose outcome is unknown.
//! - Secrets and the addresses of recipients never appear in logs or errors.
//!
//! # Modules, in reading order
//!
//! | module | subject |
//! |---|---|
//! | `handler`, `delivery`, `outcome` | the [`Handler`] trait, its input and its result |
//! | `builder` | the settings of an executor |
//! | [`engine`] | the decisions, as a state machine |
//! | `runtime` | [`Executor`], which drives one engine for each pool with real streams, tasks and time |
//! | `monitor`, `shutdown` | when to log connection problems, and how long a shutdown may take |
//! | [`handlers`] | the built-in handlers that run a command or post to a URL |
//! | [`providers`] | adapters for payment and message providers, with request batching and rate limits |
//! | [`business`] | the built-in handlers of gifts, payments and notifications, which use those adapters |
//! | `outbound` | HTTP clients for calls to other systems |
//! | [`options`], `reload`, [`metrics`] | the flags, SIGHUP handling and metrics of `bosingak-executor` |

#![warn(missing_docs)]
#![cfg_attr(
    not(feature = "cli"),
    allow(dead_code, unused_imports, rustdoc::broken_intra_doc_links, reason = "the optional modules use these items")
)]

mod builder;
#[cfg(feature = "commerce")]
pub mod business;
mod delivery;
pub mod engine;
mod handler;
pub mod handlers;
#[cfg(feature = "commerce")]
pub mod metrics;
mod monitor;
pub mod options;
mod outbound;
mod outcome;
#[cfg(feature = "commerce")]
pub mod providers;
#[cfg(feature = "cli")]
mod reload;
mod runtime;
mod shutdown;

pub use builder::{Builder, Error};
pub use delivery::Delivery;
pub use engine::Settled;
pub use handler::Handler;
pub use monitor::Trouble;
pub use outcome::{DataError, Outcome};
#[cfg(feature = "cli")]
pub use reload::Reloader;
pub use runtime::{Executor, Summary};
