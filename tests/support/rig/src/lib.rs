//! A complete commerce system on one machine: nodes and executors as child processes, and fake payment and message
//! providers on loopback. The demos are built on it, and so are end-to-end, chaos and load tests.
//!
//! ```no_run
//! # async fn example() -> anyhow::Result<()> {
//! use rig::{Options, World};
//!
//! let world = World::start(Options::default()).await?;
//! world.put_on_sale("coffee", "별다방", "아메리카노", 4_500).await?;
//! let payment = world.pay("gift-1", 4_500)?;
//! // … reserve the gift with world.reserve(…), or make any other call with world.client() …
//! world.clock().advance_by(jiff::SignedDuration::from_hours(24)).await?;
//! println!("{}", world.gift("gift-1").await?.state().as_str_name());
//! world.end().await?;
//! # Ok(())
//! # }
//! ```
//!
//! Every process that a [`World`] starts ends with it, even if the `World` is dropped or its own process is killed.
//!
//! # Modules, in reading order
//!
//! - `options`, `world`: starts, kills and stops the parts.
//! - `nodes`, `clock`: the cluster and its clock.
//! - [`settings`], `texts`: the executors' configuration and their AlimTalk templates.
//! - [`provider_process`]: the fake providers in a process of their own.
//! - `business`, `sales`: the actions of users with gifts and in sales.
//! - `midnight`, [`record`]: many gifts that are due together, and their history for the checkers.
//! - `rush`: the requests of many users who compete for few units.
//! - `showcase`: a shop's data for every screen of the console.

mod business;
mod clock;
mod midnight;
mod nodes;
mod options;
pub mod provider_process;
pub mod record;
mod rush;
mod sales;
pub mod settings;
mod showcase;
mod texts;
mod world;

pub use business::{Books, links};
pub use clock::ClusterClock;
pub use midnight::Midnight;
pub use nodes::{append_key, write_key};
pub use options::{Options, Time};
pub use rush::Rush;
pub use showcase::Showcase;
pub use world::World;
