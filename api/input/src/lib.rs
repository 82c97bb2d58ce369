//! Input as people type, copy and save it, brought into one form. The server, its pages, the command line and executors share this crate.
//!
//! Input is changed only where it has one meaning. Apply never calls this crate: its Unicode and zone tables change from build to build.

pub mod contact;
pub mod date_formats;
pub mod duration;
pub mod file;
pub mod link;
pub mod number;
pub mod text;
pub mod time;
