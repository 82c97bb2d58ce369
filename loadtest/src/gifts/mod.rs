//! The parts of the gift scenarios: a shop of the `rig` around the cluster under load, and an oracle for its gifts.

mod calibrate;
mod clock;
mod elections;
mod executors;
mod fixtures;
mod oracle;
mod read;
mod reserve;
mod restore;
pub mod rotation;
mod saved_night;
pub mod topics;
mod world;

pub use calibrate::{confirms_per_s, ledger_of_gifts};
pub use elections::LogMarks;
pub use oracle::Gifts;
pub use read::{accept_some, settle};
pub use reserve::{Patience, reserve};
pub use restore::Backup;
pub use saved_night::SavedNight;
pub use world::{Spent, World};
