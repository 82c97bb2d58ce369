//! Finding and changing triggers, dead letters and series.

mod actions;
mod attempts;
pub mod attention;
pub mod bulk;
pub mod dead_letters;
mod earlier_shifts;
mod filter;
pub mod list;
mod pager;
pub mod selected_rows;
pub mod series;
pub mod trigger;
mod trigger_links;
