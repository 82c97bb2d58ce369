//! Finding and changing triggers, dead letters and series.
//!
//! - `actions`, `selected_rows` and `bulk` change one trigger, the selected rows of a list, and all matches of a
//!   filter.
//! - `attention`: the page of dead letters, parents that still accept children, and gifts and orders in manual review.
//! - `earlier_shifts`: warns that a past bulk change has already moved due times.
//! - `search`: the search box. `state_tabs`: the tabs above a list. `cells`: a trigger's labels, failures and run time.
//! - `trigger_links`: shows what blocks a trigger, what it is linked to, and its children.

mod actions;
pub mod attention;
pub mod bulk;
mod cells;
pub mod dead_letters;
mod earlier_shifts;
mod filter;
pub mod list;
mod pager;
pub mod run_again;
pub mod search;
pub mod selected_rows;
pub mod series;
pub mod series_results;
mod state_tabs;
mod timeline;
pub mod trigger;
mod trigger_links;
