//! The program `bosingakd`. This crate composes the layers below it, and has the operator's calls and offline commands.
//!
//! | crate | job |
//! |---|---|
//! | `node` | replicas, leaders and cluster state |
//! | `rpc` | the path from the socket to a handler |
//! | `services` | handlers for triggers, executors, topics and series |
//! | `commerce` | handlers for gifts, sales, payments and users |
//! | `console` | the web console |
//!
//! # Invariants
//!
//! - The layers export routers and boxed futures. An `async fn` is compiled in the crate that awaits it, so exporting
//!   one would compile it again here.
//! - A node stops in this order: it transfers leadership, rejects new commands, finishes its calls, and closes the log.
//!
//! # Modules, in reading order
//!
//! - [`start`]: starts and stops a server. [`dev`] starts several in one process.
//! - `router`: the routes of the client port. `reflection` describes them.
//! - `admin_port`, `scrape`, `scrape_pace`: health checks and metrics.
//! - `placement`: decides which nodes have the replicas of each partition.
//! - `admin`: the calls about the cluster.
//! - `backup`, [`verify`], [`restore`]: backups, and the offline commands.
//! - [`allocator`], [`logs`], [`signals`], [`systemd`]: the process and its environment.

mod admin;
mod admin_port;
pub mod allocator;
mod backup;
pub mod dev;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
pub mod logs;
mod placement;
mod reflection;
pub mod restore;
pub mod router;
pub mod scrape;
mod scrape_pace;
pub mod signals;
pub mod start;
pub mod systemd;
pub mod verify;
