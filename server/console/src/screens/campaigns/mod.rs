//! Campaigns: their import from a spreadsheet, and their progress. A campaign is the triggers of a topic that have the
//! same value of the label `campaign`.

pub mod import;
pub mod progress;
