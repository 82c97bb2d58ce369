//! The Rust client of Bosingak.
//!
//! ```no_run
//! # async fn example() -> Result<(), client::Error> {
//! let client = client::Client::connect("http://127.0.0.1:7300").await?;
//! let scheduled = client
//!     .schedule("orders", "order-42-expiry")
//!     .after(std::time::Duration::from_secs(300))
//!     .payload("order-42")
//!     .send()
//!     .await?;
//! println!("due {:?}, generation {}", scheduled.due, scheduled.generation);
//! # Ok(())
//! # }
//! ```
//!
//! The client finds the leader of each partition, fails over to other nodes, retries safely, and backs off when a
//! server is overloaded. [`Client::send`] makes the unary calls that the .proto files declare, including those without
//! a method of their own. For high rates, [`StreamScheduler`] multiplexes concurrent `schedule` calls over a few
//! streams.
//!
//! **The generated types in [`proto`] gain fields and variants in any release.** So end their struct literals with
//! `..Default::default()`, end their patterns with `..`, and give each `match` on them a wildcard arm.
//!
//! # Invariants
//!
//! - `Ok` from a mutating call means that the change is durable on a majority of a partition's replicas.
//! - Ids are generated once per call, not per attempt. After an unknown outcome, only idempotent calls are retried.
//! - An error reports [`Repeat::NotExecuted`], which makes any retry safe, only if no attempt of the call can have
//!   taken effect.
//! - [`retry`], [`leaders`], [`route`] and [`window`] are deterministic: they do no I/O, and take the time and random
//!   numbers as arguments.
//!
//! # Modules, in reading order
//!
//! | module | purpose |
//! |---|---|
//! | `error`, [`retry`] | errors, and the retry policy |
//! | [`route`], [`leaders`] | the partition of an id, and the leader of a partition |
//! | [`coalescing`], `transport` | write coalescing, TCP and TLS, and API keys |
//! | `call` | [`Client`] with its call loop, [`Client::send`], request ids, paged lists and reconnection |
//! | `builder` | [`Builder`] |
//! | [`window`] | the state of the unanswered requests of a [`StreamScheduler`] |
//! | [`zoned`] | local times and time zones as `chrono` and `chrono-tz` types |
//! | `scheduling` | calls for triggers, their links, topics, series and executors |
//! | `commerce` | calls for gifts, orders, payments, products and shops |
//! | `admin` | calls for operators |

#![warn(missing_docs)]

mod admin;
#[doc(hidden)]
pub mod amount;
mod builder;
mod call;
pub mod coalescing;
mod commerce;
mod error;
pub mod leaders;
pub mod retry;
pub mod route;
mod scheduling;
mod transport;
pub mod window;
pub mod zoned;

pub use admin::backup::Backup;
pub use builder::Builder;
pub use call::Client;
pub use call::ids::new_id;
pub use commerce::record_watch::{GiftWatch, OrderWatch, RecordWatch, WatchRecord};
pub use error::{DisconnectCause, Error, FieldViolation, Reason, Refusal, Repeat};
pub use proto;
pub use scheduling::batch::BatchError;
pub use scheduling::links::id_for;
pub use scheduling::schedule::Schedule;
pub use scheduling::stream::{StreamOptions, StreamScheduler};
pub use scheduling::watch::Watch;
pub use scheduling::work::WorkStream;
pub use tls::{Access, Error as AccessError};
