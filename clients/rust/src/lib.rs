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
//! server is overloaded. [`Client::send`] makes any declared call, including those without a method of their own. For
//! high rates, [`StreamScheduler`] multiplexes concurrent `schedule` calls over a few streams.
//!
//! # Invariants
//!
//! - `Ok` from a mutating call means that the change is durable on a majority of a partition's replicas.
//! - Ids are generated once per call, not per attempt. After an unknown outcome, only idempotent calls are retried.
//! - An error reports [`Repeat::NotExecuted`] only if no attempt of the call can have taken effect.
//! - [`retry`], [`leaders`], [`route`] and [`window`] are deterministic: they do no I/O, and take the time and random
//!   numbers as arguments.
//!
//! # Modules, in reading order
//!
//! | module | purpose |
//! |---|---|
//! | `builder`, `call`, `declared`, `erased` | [`Builder`], [`Client`] with its call loop, and [`Client::send`] |
//! | `error`, [`retry`], `ids` | errors, the retry policy, and request ids |
//! | [`route`], [`leaders`] | the partition of an id, and the leader of a partition |
//! | `connection`, `dial`, [`gathered`] | API keys, TCP and TLS, and write coalescing |
//! | `schedule`, `triggers`, `batch`, `bulk` | calls for triggers |
//! | [`zoned`] | local times and time zones as `chrono` and `chrono-tz` types |
//! | `stream`, [`window`] | [`StreamScheduler`], and the state of its items |
//! | `watch`, `record_watch`, `pagination` | watches that reconnect, and paged lists as streams |
//! | `topics`, `dead_letters`, `series`, `work` | the other scheduler services |
//! | `cluster`, `backup` | calls for operators |
//! | `gifts`, `gift_delivery`, `notifications`, `payments`, `products`, `shops` | calls for gifts |

#![warn(missing_docs)]

#[doc(hidden)]
pub mod amount;
mod backup;
mod batch;
mod builder;
mod bulk;
mod call;
mod cluster;
mod connection;
mod dead_letters;
mod declared;
mod dial;
mod erased;
mod error;
pub mod gathered;
mod gift_delivery;
mod gifts;
mod ids;
pub mod leaders;
mod notifications;
mod pagination;
mod payments;
mod products;
mod record_watch;
pub mod retry;
pub mod route;
mod schedule;
mod series;
mod shops;
mod stream;
mod topics;
mod triggers;
mod watch;
pub mod window;
mod work;
pub mod zoned;

pub use backup::Backup;
pub use builder::Builder;
pub use call::Client;
pub use error::{Error, FieldViolation, Reason, Refusal, Repeat};
pub use ids::new_id;
pub use proto;
pub use record_watch::{GiftWatch, OrderWatch, RecordWatch, WatchRecord};
pub use schedule::Schedule;
pub use stream::{StreamOptions, StreamScheduler};
pub use tls::{Access, Error as AccessError};
pub use watch::Watch;
pub use work::WorkStream;
