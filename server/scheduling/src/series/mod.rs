//! SeriesService and CalendarService, and the parts of series that calculate dates. The state machines are in
//! [`domain::series`] and [`domain::calendar`].
//!
//! A *series* is a recurring schedule, and a *date* is one of its occurrences. [`RuleCalendar`] is a parsed rule, which
//! calculates the dates. The *named calendars* that callers manage list its days off.

mod backfill;
mod calendar;
mod calendar_sync;
pub(crate) mod coming;
mod convert;
mod cron;
mod days_off;
mod elections;
mod exclude;
mod expiry;
mod health;
mod holidays;
mod manage;
mod named_calendars;
pub mod plan;
mod preview;
mod status;
mod timers;
mod times;
mod work;

use node::Node;

pub use calendar::{Calendar, ClockChange, Occurrence};
pub(crate) use calendar_sync::run as follow_calendars;
pub use convert::settings;
pub use days_off::CalendarSnapshot;
pub use health::{warnings, write_metrics};
pub use timers::recalculate;
pub(crate) use timers::run;

/// Lets the other nodes send the queries of this module.
pub(crate) fn serve(node: &Node) {
    node.queries().serve::<health::SkippingQuery>();
    node.queries().serve::<named_calendars::AwaitCopyQuery>();
    node.queries().serve::<named_calendars::DependentSeriesQuery>();
    node.queries().serve::<node::peers::series_revision::RevisionQuery>();
    rpc::pagination::serve::<manage::SeriesList>(node);
}

/// Answers the calls about series and calendars.
#[derive(Clone)]
pub(crate) struct SeriesHandler {
    pub node: Node,
}

rpc::handler!(SeriesHandler: SeriesService, CalendarService);
