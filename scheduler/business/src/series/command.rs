//! The commands of series, as the log stores them. Fields keep their numbers and meanings.

use bytes::Bytes;

use super::record::{BeforeEdits, Date, DateCountsByResult, ManualRun, NotRunDate, Series, Settings};

/// One command about one series.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Command {
    /// The id of the series.
    #[prost(string, tag = "1")]
    pub series: String,
    #[prost(oneof = "CommandKind", tags = "2, 3, 4, 5, 6, 7, 8, 9, 10, 11")]
    pub kind: Option<CommandKind>,
}

/// The kinds of command.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum CommandKind {
    /// Creates or changes the series.
    #[prost(message, tag = "2")]
    Put(Box<PutSeries>),
    /// Applies the dates that the leader calculated when the timer fired.
    #[prost(message, tag = "3")]
    Advance(Box<AdvanceSeries>),
    /// Pauses the series, which removes its timer.
    #[prost(message, tag = "4")]
    Pause(()),
    /// Resumes the series with a new timer.
    #[prost(message, tag = "5")]
    Resume(Resume),
    /// Excludes a date, or includes it again.
    #[prost(message, tag = "6")]
    Exclude(Exclude),
    /// Deletes the series.
    #[prost(message, tag = "7")]
    Delete(()),
    /// Moves the next date to another timestamp.
    #[prost(message, tag = "8")]
    MoveNextDate(MoveNextDate),
    /// Runs its work once, outside its schedule. Since feature level 3.
    #[prost(message, tag = "9")]
    RunNow(RunNow),
    /// Deletes the series unless it has another version. Since feature level 7.
    #[prost(uint64, tag = "10")]
    DeleteVersion(u64),
    /// Ends its latest work, which no executor holds, to make way for a later run. Since feature level 8.
    #[prost(message, tag = "11")]
    ReplaceWork(ReplaceWork),
}

/// Ends the latest work of a series. Does nothing if the series has changed since it was read, or if an executor may
/// have received the work.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReplaceWork {
    #[prost(string, tag = "1")]
    pub work_id: String,
    /// The revision that was read.
    #[prost(uint64, tag = "2")]
    pub dates_revision: u64,
    #[prost(enumeration = "Replacement", tag = "3")]
    pub replacement: i32,
    /// The due time of the attempt that the leader keeps from delivery; 0 if none had fired.
    #[prost(uint64, tag = "4")]
    pub withheld_due_ms: u64,
    /// The generation of that attempt, or 0.
    #[prost(uint64, tag = "5")]
    pub withheld_generation: u64,
}

/// The way in which replaced work ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Replacement {
    /// It is aborted, because the series is frequent.
    Abort = 0,
    /// It becomes a dead letter, because the series is daily or rarer.
    DeadLetter = 1,
    /// It becomes a dead letter, because the series has another topic now.
    FormerTopic = 2,
}

/// Runs the work of a series once.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RunNow {
    /// The request id in 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "1")]
    pub request_id: Bytes,
}

/// Creates or changes a series.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PutSeries {
    #[prost(message, required, tag = "1")]
    pub settings: Settings,
    /// 0 matches any version.
    #[prost(uint64, tag = "2")]
    pub expected_version: u64,
    /// The leader's time. Dates of a new rule count from then on.
    #[prost(uint64, tag = "3")]
    pub effective_since: u64,
    /// The first date after `effective_since`; absent if there is none within ten years.
    #[prost(message, optional, tag = "4")]
    pub first_date: Option<Date>,
    /// The W3C trace context of the call, or empty. It is not part of the settings, so a new one alone changes nothing.
    #[prost(string, tag = "5")]
    pub traceparent: String,
    /// The [number of calendar changes](crate::calendar::change_count) that the leader had read; 0 if the rule uses no
    /// calendar.
    #[prost(uint64, tag = "6")]
    pub calendar_change_count: u64,
    /// Rejects the command if the series exists with other settings. Since feature level 7.
    #[prost(bool, tag = "7")]
    pub only_if_new: bool,
    /// Counts only if the rule is new or changed. Since feature level 8.
    #[prost(message, optional, tag = "8")]
    pub rule_change: Option<RuleChange>,
    /// Creates the series in the paused state. Since feature level 8.
    #[prost(bool, tag = "9")]
    pub paused_if_new: bool,
}

/// The leader's decision on how a new rule begins.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RuleChange {
    /// The revision that the leader read; 0 if there was no series.
    #[prost(uint64, tag = "1")]
    pub dates_revision: u64,
    /// The new [`Series::first_day_of_rule`].
    #[prost(string, tag = "2")]
    pub first_day: String,
    /// Absent if there is no old rule, or if that can have two dates in a day. The new rule then applies at once.
    #[prost(message, optional, tag = "3")]
    pub handover: Option<Handover>,
    /// The new [`Series::before_edits`].
    #[prost(message, optional, tag = "4")]
    pub before_edits: Option<BeforeEdits>,
}

/// What a series keeps of a rule that has at most one date in a day.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Handover {
    /// The [`Series::handled_until`] that the leader read. This and the next field show whether the series has handled
    /// a date since then.
    #[prost(uint64, tag = "1")]
    pub read_handled_until: u64,
    /// The number of [`Series::dates_of_previous_rules`] that the leader read.
    #[prost(uint64, tag = "2")]
    pub read_previous_date_count: u64,
    /// The new [`Series::dates_of_previous_rules`].
    #[prost(message, repeated, tag = "3")]
    pub dates: Vec<Date>,
    /// The new [`Series::last_date_name_of_previous_rules`].
    #[prost(string, tag = "4")]
    pub last_date_name: String,
    /// The new [`Series::excluded_dates`].
    #[prost(message, repeated, tag = "5")]
    pub excluded_dates: Vec<Date>,
}

/// The dates that the leader calculated when a timer fired. In time order: those in `newest_not_run_dates`, then
/// `date_to_run`, then `next`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AdvanceSeries {
    /// The id of the timer.
    #[prost(string, tag = "1")]
    pub timer_id: String,
    /// The revision of the series that the dates were calculated from. It grows with every change that invalidates
    /// them.
    #[prost(uint64, tag = "2")]
    pub dates_revision: u64,
    /// The number of dates that do not run, by reason.
    #[prost(message, required, tag = "3")]
    pub not_run_counts: DateCountsByResult,
    /// The newest of those dates.
    #[prost(message, repeated, tag = "4")]
    pub newest_not_run_dates: Vec<NotRunDate>,
    /// The date to run, subject to the overlap policy, which decides what happens if the previous work has not ended.
    #[prost(message, optional, tag = "5")]
    pub date_to_run: Option<Date>,
    /// True if `date_to_run` was missed (handled too long after its due time), but must still run. It waits for the
    /// previous work, and later dates wait for it.
    #[prost(bool, tag = "6")]
    pub is_catch_up: bool,
    /// The next date; absent if there is none within ten years.
    #[prost(message, optional, tag = "7")]
    pub next_date: Option<Date>,
    /// As in [`PutSeries::calendar_change_count`].
    #[prost(uint64, tag = "8")]
    pub calendar_change_count: u64,
    /// True if the rule cannot have two dates in a day. Ignored below feature level 8, like the fields after it.
    #[prost(bool, tag = "9")]
    pub is_daily_or_rarer: bool,
    /// The missed dates that become dead letters. They are also in `newest_not_run_dates`.
    #[prost(message, repeated, tag = "10")]
    pub dates_to_dead_letter: Vec<Date>,
    /// The id of the latest work, if it has not ended and no executor holds it. Otherwise empty.
    #[prost(string, tag = "11")]
    pub waiting_work_id: String,
    /// With the policy that runs all missed dates: the number of due dates from `date_to_run` on, counted up to
    /// [`SKIPS_BEFORE_WARNING`](super::SKIPS_BEFORE_WARNING).
    #[prost(uint32, tag = "12")]
    pub due_date_count: u32,
}

/// Ends a pause.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Resume {
    /// Whether the series' policy for missed dates applies to the dates during the pause. Otherwise they are ignored.
    #[prost(bool, tag = "1")]
    pub catch_up: bool,
}

/// Excludes a date.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Exclude {
    #[prost(message, required, tag = "1")]
    pub date: Date,
    /// Includes the date again. Only its local time is used then.
    #[prost(bool, tag = "2")]
    pub undo: bool,
    /// The version of the series in which the leader found the date; 0 matches any. Since feature level 8.
    #[prost(uint64, tag = "3")]
    pub series_version: u64,
}

/// Moves the next date after new time zone data or a calendar changed it. Does nothing if the series or a calendar has
/// changed, or if the series has advanced, since it was read.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MoveNextDate {
    /// The id of the timer that was read.
    #[prost(string, tag = "1")]
    pub timer_id: String,
    /// The revision that was read.
    #[prost(uint64, tag = "2")]
    pub dates_revision: u64,
    /// The next date with its new timestamp.
    #[prost(message, required, tag = "3")]
    pub next: Date,
    /// As in [`PutSeries::calendar_change_count`].
    #[prost(uint64, tag = "4")]
    pub calendar_change_count: u64,
}

/// The answer to a command.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Answer {
    /// The series after the command. Absent after [`AdvanceSeries`], [`MoveNextDate`], [`RunNow`] and a deletion.
    /// After [`PutSeries`] or [`Exclude`], it is absent if the command was outdated and must be calculated again.
    #[prost(message, optional, tag = "1")]
    pub series: Option<Series>,
    /// The result of [`RunNow`].
    #[prost(message, optional, tag = "2")]
    pub manual_run: Option<ManualRun>,
}
