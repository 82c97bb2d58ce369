//! The gift demo. Its modules, in reading order:
//!
//! - `burst`: a midnight in real time, before the story.
//! - `cast`: the gifts and their expected final states.
//! - `story`: the steps. `midnight` is the step that kills processes.
//! - `timeline`: the output while the demo runs.
//! - `ending`: the checks and the final report.

pub mod burst;
mod cast;
mod ending;
mod midnight;
mod story;
mod timeline;

pub use story::Story;
