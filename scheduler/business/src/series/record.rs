//! The stored records of series. Fields keep their numbers and meanings. Timestamps are in milliseconds.
//!
//! The *name* of a date is its `local_time`. A *run* here is an occurrence whose work was scheduled.

use bytes::Bytes;
use scheduler::command::{Label, RetryPolicy};

/// A series and its progress.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Series {
    /// Unique in its namespace.
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(message, required, tag = "2")]
    pub settings: Settings,
    /// The version of the settings, from 1.
    #[prost(uint64, tag = "3")]
    pub version: u64,
    /// Grows with every change that invalidates calculated dates, so that outdated calculations can be recognized.
    #[prost(uint64, tag = "4")]
    pub dates_revision: u64,
    #[prost(enumeration = "State", tag = "5")]
    pub state: i32,
    /// Dates up to this timestamp are handled, or do not count.
    #[prost(uint64, tag = "6")]
    pub handled_until: u64,
    /// The name of the newest handled date of this rule. It does not run again if new zone data gives it a later
    /// timestamp.
    #[prost(string, tag = "7")]
    pub last_handled_date_name: String,
    /// The first date after `handled_until`. Absent if there is none, or until a pending timer calculates it.
    #[prost(message, optional, tag = "8")]
    pub next_date: Option<Date>,
    /// The unhandled dates that previous rules have left behind, sorted by timestamp. Before feature level 8, this is
    /// at most one date, which was due when the rule changed.
    #[prost(message, repeated, tag = "9")]
    pub dates_of_previous_rules: Vec<Date>,
    /// The rule's dates with names before this day, such as `2027-02-14`, do not count. Empty if the rule can have two
    /// dates in a day. Since feature level 8.
    #[prost(string, tag = "28")]
    pub first_day_of_rule: String,
    /// The name of the newest date of previous rules that has passed, whether it ran or not; may be empty. Since
    /// feature level 8.
    #[prost(string, tag = "29")]
    pub last_date_name_of_previous_rules: String,
    /// Absent once a date has been handled, ignored or excluded. Since feature level 8.
    #[prost(message, optional, boxed, tag = "33")]
    pub before_edits: Option<Box<BeforeEdits>>,
    /// The id of its timer; empty during a pause.
    #[prost(string, tag = "10")]
    pub timer_id: String,
    /// The id of its newest work.
    #[prost(string, tag = "11")]
    pub latest_work_trigger_id: String,
    /// The date that waits for the latest work to end, under [`OverlapPolicy::BufferOne`].
    #[prost(message, optional, tag = "12")]
    pub date_awaiting_previous_work: Option<Date>,
    /// The time since which a buffered or missed date waits for the latest work to end; 0: no date waits.
    #[prost(uint64, tag = "13")]
    pub overlap_wait_started_at: u64,
    /// Missed dates that have run in a row under [`MissedDatePolicy::All`].
    #[prost(uint32, tag = "14")]
    pub catch_up_runs_in_a_row: u32,
    /// The excluded dates, sorted by timestamp. They match by name; their timestamps only decide when they are
    /// forgotten. Since feature level 3, a name without a time excludes a whole day. Its timestamp is the end of that
    /// day or, if a day off moves its occurrences, of the day to which they move.
    #[prost(message, repeated, tag = "15")]
    pub excluded_dates: Vec<Date>,
    /// The number of its dates by result.
    #[prost(message, required, tag = "16")]
    pub counts: DateCountsByResult,
    /// The newest dates that did not run, oldest first.
    #[prost(message, repeated, tag = "17")]
    pub recent_not_run_dates: Vec<NotRunDate>,
    /// The time at which it ended, if it has.
    #[prost(uint64, tag = "18")]
    pub ended_at: u64,
    /// The W3C trace context of the last call that created the series or changed its settings, or empty. Its work
    /// carries it.
    #[prost(string, tag = "19")]
    pub traceparent: String,
    /// Occurrences that were dropped since the last run, because that had not ended. Since feature level 3.
    #[prost(uint32, tag = "20")]
    pub skipped_in_a_row: u32,
    /// The last manual runs that had a request id, the newest last. Since feature level 3.
    #[prost(message, repeated, tag = "21")]
    pub manual_runs: Vec<ManualRun>,
    /// The durations of its last completed runs, including their waits, the newest last. Since feature level 6.
    #[prost(uint64, repeated, tag = "22")]
    pub recent_run_ms: Vec<u64>,
    /// The number of times that its work was replaced since the last success. Since feature level 8.
    #[prost(uint32, tag = "30")]
    pub replaced_in_a_row: u32,
    /// The dates that wait for the latest work under [`MissedDatePolicy::All`], counted up to
    /// [`SKIPS_BEFORE_WARNING`](super::SKIPS_BEFORE_WARNING). Since feature level 8.
    #[prost(uint32, tag = "31")]
    pub waiting_date_count: u32,
    /// The time of its last resume with a catch-up. Earlier dates make no dead letters. Since feature level 8.
    #[prost(uint64, tag = "32")]
    pub resumed_at: u64,
}

/// The fields of a [`Series`] before the latest edits of its rule. The leader starts from them if another edit corrects
/// those.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BeforeEdits {
    /// The time until which an edit counts as a correction: at the latest, that of the date that was next.
    #[prost(uint64, tag = "1")]
    pub expires_at: u64,
    #[prost(message, required, tag = "2")]
    pub rule: Rule,
    #[prost(uint64, tag = "3")]
    pub handled_until: u64,
    #[prost(string, tag = "4")]
    pub last_handled_date_name: String,
    #[prost(message, repeated, tag = "5")]
    pub dates_of_previous_rules: Vec<Date>,
    #[prost(string, tag = "6")]
    pub first_day_of_rule: String,
    #[prost(string, tag = "7")]
    pub last_date_name_of_previous_rules: String,
    #[prost(message, repeated, tag = "8")]
    pub excluded_dates: Vec<Date>,
}

/// A request to run a series now, and its result.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ManualRun {
    #[prost(bytes = "bytes", tag = "1")]
    pub request_id: Bytes,
    #[prost(enumeration = "ManualRunResult", tag = "2")]
    pub result: i32,
    /// The id of the work that was started, or that prevented the run.
    #[prost(string, tag = "3")]
    pub started_or_blocking_work_id: String,
}

/// The result of a manual run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum ManualRunResult {
    /// The work is scheduled.
    Started = 0,
    /// The work starts when the previous work has ended.
    Buffered = 1,
    /// The overlap policy allows no run now.
    Skipped = 2,
}

/// The state of a series.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum State {
    /// Its timer is due at its next date.
    Active = 0,
    /// It has no timer.
    Paused = 1,
    /// It has no next date, and its timer will remove it.
    Ended = 2,
}

/// The settings of a series.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Settings {
    /// When it runs.
    #[prost(message, required, tag = "1")]
    pub rule: Rule,
    /// The policy for missed dates.
    #[prost(enumeration = "MissedDatePolicy", tag = "2")]
    pub missed: i32,
    /// The policy for dates that come while earlier work has not ended.
    #[prost(enumeration = "OverlapPolicy", tag = "3")]
    pub overlap: i32,
    /// The work that it runs.
    #[prost(message, required, tag = "4")]
    pub template: WorkTemplate,
}

/// Everything that dates depend on. One of `cron`, `every_s` and `rrule` is set. The leader calculates the dates; the
/// state machine only compares rules.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Rule {
    /// A cron expression.
    #[prost(string, tag = "1")]
    pub cron: String,
    /// The number of seconds between dates.
    #[prost(uint32, tag = "2")]
    pub every_s: u32,
    /// An RFC 5545 recurrence rule.
    #[prost(string, tag = "3")]
    pub rrule: String,
    /// The IANA name of the time zone; empty: UTC.
    #[prost(string, tag = "4")]
    pub zone: String,
    /// The local date and time before which nothing runs, such as `2027-01-06T14:00`; may be empty. Intervals are
    /// counted from it, and it gives an `rrule` its time of day.
    #[prost(string, tag = "5")]
    pub start: String,
    /// What happens to a local time that daylight saving time skips or repeats: the number of the public
    /// `LocalTimePolicy`.
    #[prost(int32, tag = "6")]
    pub clock_change_policy: i32,
    /// The number of the public `CronDialect`; 0: the text decides. Since feature level 3.
    #[prost(int32, tag = "7")]
    pub dialect: i32,
    /// Absent if every day counts. Since feature level 3.
    #[prost(message, optional, tag = "8")]
    pub days_off: Option<DaysOff>,
}

/// The days on which a series does not run.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DaysOff {
    /// The ids of calendars, sorted by id.
    #[prost(string, repeated, tag = "1")]
    pub calendars: Vec<String>,
    /// A bit for each weekday. The lowest is Monday.
    #[prost(uint32, tag = "2")]
    pub weekend_bits: u32,
    /// What happens to a date on a day off: the number of the public `DayOff`.
    #[prost(int32, tag = "3")]
    pub policy: i32,
}

impl Rule {
    /// Returns the ids of the calendars that the dates depend on.
    pub fn calendar_ids(&self) -> &[String] {
        self.days_off.as_ref().map_or(&[], |days_off| &days_off.calendars)
    }

    /// Returns the API's name of the one field among `cron`, `every_s` and `rrule` that is set.
    pub fn schedule_field_name(&self) -> &'static str {
        match self {
            _ if self.every_s > 0 => "every",
            _ if self.rrule.is_empty() => "cron",
            _ => "rrule",
        }
    }
}

/// The policy for a date that is delayed by anything but running work, such as an outage of the cluster or the workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum MissedDatePolicy {
    /// It runs unless a later one is due.
    Latest = 0,
    /// Like `Latest`, but no attempt starts more than a minute late.
    Never = 1,
    /// It runs, after the previous work unless that may overlap.
    All = 2,
}

/// The policy for a date that comes while an executor holds the newest work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum OverlapPolicy {
    /// It does not run.
    Skip = 0,
    /// It waits, unless a newer date replaces it.
    BufferOne = 1,
    /// It runs.
    Allow = 2,
}

/// The work of every occurrence. The fields are those of [`Schedule`](scheduler::command::Schedule).
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WorkTemplate {
    #[prost(string, tag = "1")]
    pub topic: String,
    /// If empty, the id of the work is used.
    #[prost(string, tag = "2")]
    pub shard_key: String,
    #[prost(bytes = "bytes", tag = "3")]
    pub payload: Bytes,
    /// Sorted by key.
    #[prost(message, repeated, tag = "4")]
    pub labels: Vec<Label>,
    /// The number of a priority class.
    #[prost(uint32, tag = "5")]
    pub priority: u32,
    /// If absent, the topic's policy applies.
    #[prost(message, optional, tag = "6")]
    pub retry: Option<RetryPolicy>,
}

/// An occurrence.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Date {
    /// The date as it appears in the id of its work: `2027-02-14T00:00`.
    #[prost(string, tag = "1")]
    pub local_time: String,
    /// The timestamp.
    #[prost(uint64, tag = "2")]
    pub due_ms: u64,
    /// True if a clock change skips or repeats its local time, and the rule rejects such dates.
    #[prost(bool, tag = "3")]
    pub is_rejected_for_clock_change: bool,
    /// It does not run because of a day off. Since feature level 3.
    #[prost(bool, tag = "4")]
    pub is_day_off: bool,
    /// Why a day off moves or skips it. Since feature level 3.
    #[prost(string, tag = "5")]
    pub day_off_note: String,
}

/// An occurrence that did not run.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NotRunDate {
    #[prost(message, required, tag = "1")]
    pub date: Date,
    #[prost(enumeration = "NotRunReason", tag = "2")]
    pub why: i32,
}

/// The reason why an occurrence did not run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum NotRunReason {
    /// The [`MissedDatePolicy`] dropped it, or replaced its work.
    Missed = 0,
    /// The previous work was still running.
    Overlap = 1,
    /// A caller excluded it.
    Excluded = 2,
    /// A clock change skips or repeats it.
    ClockChange = 3,
    /// Its work could not be scheduled.
    Refused = 4,
    /// It is on a day off. Since feature level 3.
    DayOff = 5,
}

impl NotRunReason {
    pub const ALL: [NotRunReason; 6] = [
        NotRunReason::Missed,
        NotRunReason::Overlap,
        NotRunReason::Excluded,
        NotRunReason::ClockChange,
        NotRunReason::Refused,
        NotRunReason::DayOff,
    ];

    /// Returns the name that keys and metrics use.
    pub fn name(self) -> &'static str {
        match self {
            NotRunReason::Missed => "missed",
            NotRunReason::Overlap => "overlap",
            NotRunReason::Excluded => "excluded",
            NotRunReason::ClockChange => "clock_change",
            NotRunReason::Refused => "refused",
            NotRunReason::DayOff => "day_off",
        }
    }
}

/// The number of occurrences by result.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct DateCountsByResult {
    /// Occurrences whose work was scheduled, and not replaced.
    #[prost(uint64, tag = "1")]
    pub ran: u64,
    /// [`NotRunReason::Missed`].
    #[prost(uint64, tag = "2")]
    pub missed: u64,
    /// [`NotRunReason::Overlap`].
    #[prost(uint64, tag = "3")]
    pub overlap: u64,
    /// [`NotRunReason::Excluded`].
    #[prost(uint64, tag = "4")]
    pub excluded: u64,
    /// [`NotRunReason::ClockChange`].
    #[prost(uint64, tag = "5")]
    pub clock_change: u64,
    /// [`NotRunReason::Refused`].
    #[prost(uint64, tag = "6")]
    pub refused: u64,
    /// [`NotRunReason::DayOff`].
    #[prost(uint64, tag = "7")]
    pub day_off: u64,
}

impl DateCountsByResult {
    /// Returns the counter of one reason.
    pub fn counter_mut(&mut self, reason: NotRunReason) -> &mut u64 {
        match reason {
            NotRunReason::Missed => &mut self.missed,
            NotRunReason::Overlap => &mut self.overlap,
            NotRunReason::Excluded => &mut self.excluded,
            NotRunReason::ClockChange => &mut self.clock_change,
            NotRunReason::Refused => &mut self.refused,
            NotRunReason::DayOff => &mut self.day_off,
        }
    }
}
