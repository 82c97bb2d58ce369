//! The gift demo. The crate's `main.rs` lists these modules in reading order.

mod cast;
mod ending;
mod midnight;
mod story;
mod timeline;

pub use story::Story;
