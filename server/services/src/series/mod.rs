//! SeriesService and CalendarService, and the parts of series that calculate dates. The state machines are in
//! [`business::series`] and [`business::calendar`].
//!
//! A *series* is a recurring schedule, and a *date* is one of its occurrences. [`RuleWithDaysOff`] is a parsed rule,
//! which calculates the dates. The *named calendars* that callers manage list its days off.
//!
//! - `calendar` calculates the dates of a rule, and `days_off` decides what happens on each day. `upcoming` lists the
//!   dates of the near future. `calendar::ambiguity` rejects a new rule that would silently leave out or shift dates.
//!   `calendar::period` tells how often a rule has dates.
//! - `named_calendars` handles CalendarService. `calendar_sync` copies calendars from partition 0 to the others, and
//!   `calendar_expiry` warns when a series is about to outlast its calendar.
//! - [`plan`] builds the leader's commands from a series and its calendar, and `timers` completes the timers.
//! - `manage` creates, updates, reads, pauses and deletes a series. `backfill` schedules its past dates, and `work`
//!   runs it manually, and replaces or aborts its pending triggers.
//! - [`edit`] decides which dates and exclusions survive a change of the rule, and excludes a date or a day.
//! - `configuration` compares wanted settings and series with the stored ones.
//! - `health` counts the series that keep skipping dates, because an earlier trigger has not ended.
//! - `times` formats the names of dates, and parses the times that callers give.

mod backfill;
mod calendar;
mod calendar_expiry;
mod calendar_sync;
mod configuration;
mod convert;
mod cron;
mod days_off;
pub mod edit;
// Korean public election days, not Raft elections.
mod elections;
mod health;
mod holidays;
mod manage;
mod named_calendars;
pub mod plan;
mod preview;
mod status;
mod timers;
mod times;
pub(crate) mod upcoming;
mod work;

use node::Node;

pub use calendar::{ClockChange, Occurrence, Period, RuleWithDaysOff};
pub(crate) use calendar_sync::run as follow_calendars;
pub use convert::parse_settings;
pub use days_off::CalendarSnapshot;
pub use health::write_metrics;
pub use timers::move_next_date_if_outdated;
pub(crate) use timers::run_timers;
pub use work::previous::{depends_on_previous_job, replacement_by_date};

/// Lets the other nodes send the queries of this module.
pub(crate) fn register_queries(node: &Node) {
    node.queries().register::<named_calendars::AwaitCalendarVersionQuery>();
    node.queries().register::<named_calendars::SeriesUsingCalendarQuery>();
    node.queries().register::<node::peers::series_revision::SeriesRevisionQuery>();
    rpc::pagination::register_list_query::<manage::SeriesList>(node);
}

/// Answers the calls about series and calendars.
#[derive(Clone)]
pub(crate) struct SeriesHandler {
    pub node: Node,
}

rpc::handler!(SeriesHandler: SeriesService, CalendarService, ConfigurationService);
