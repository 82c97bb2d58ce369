//! Calculates the dates of a rule. It finds the local times first, and then resolves each to a timestamp, allowing for
//! clock changes.
//!
//! This module is pure: the current time and the zone data are arguments. Timestamps are milliseconds since 1970, as in
//! commands.
//!
//! A *date* is one occurrence of a series: a name such as `2027-02-14T09:00`, and its timestamp. A *day* is a calendar
//! day in the zone of the rule. A *clock change* is a change of that zone's offset, as for daylight saving time. A *day
//! off* is a weekend day or a holiday; the holidays come from the *named calendars* that the rule lists.

mod ambiguity;
mod period;
mod zone_change;

use std::collections::BTreeMap;

use business::series::{Date, Rule};
use input::rrule::Rrule;
use jiff::civil::{self, DateTime, Time};
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use node::error::Error;
use node::time::zones::TimeZones;
use prost::Message;
use proto::series::v1::{CronDialect, DayOff};
use proto::v1::LocalTimePolicy as Policy;
use scheduler::machine::SCHEDULING_HORIZON;

use super::calendar_expiry::CalendarExpiry;
use super::cron::{Cron, Dialect};
use super::days_off::{CalendarSnapshot, DayPlan, DaysOff, MOVE_DAYS_MAX};
use super::times::{self, TimeInput};

pub use period::Period;
pub use zone_change::OldNames;

/// An upper bound for the size of a clock change.
const CLOCK_CHANGE_MAX_S: i64 = 2 * 86_400;
/// The length of a date without a time, such as `2027-02-14`.
const DAY_CHARS: usize = 10;
const DAY_S: i64 = 86_400;
/// These years contain every combination of a year's length and its first weekday.
const CYCLE_START: civil::Date = civil::Date::constant(2001, 1, 1);
const CYCLE_YEARS: i16 = 28;

/// A parsed rule with its time zone and its days off.
#[derive(Debug)]
pub struct RuleWithDaysOff {
    zone: TimeZone,
    recurrence: Recurrence,
    days_off: Option<DaysOff>,
}

#[derive(Debug)]
enum Recurrence {
    /// A date every `step_s` seconds, starting at the Unix time `first_s`.
    Interval {
        first_s: i64,
        step_s: i64,
        /// Without a start, `first_s` is 0 in every zone.
        has_start: bool,
    },
    Local(Box<LocalRule>),
}

/// A rule that names local times.
#[derive(Debug)]
struct LocalRule {
    days: DayRule,
    /// The times of each matching day, in order.
    times_of_day: Vec<Time>,
    start: DateTime,
    /// How to resolve a local time that a clock change skips or repeats.
    policy: Policy,
    /// Whether the rule matches every hour of the day. It then runs in both passes of a repeated hour.
    runs_every_hour: bool,
}

#[derive(Debug)]
enum DayRule {
    Cron(Box<Cron>),
    Rrule(Rrule),
}

impl DayRule {
    fn matches(&self, day: civil::Date) -> bool {
        match self {
            DayRule::Cron(cron) => cron.matches(day),
            DayRule::Rrule(rrule) => rrule.matches(day),
        }
    }
}

/// A date, and the effect of a clock change on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Occurrence {
    /// The name and the timestamp. A date that the rule rejects because of a clock change has the timestamp that the
    /// default policy would give it.
    pub date: Date,
    /// `None` if this local time occurs exactly once.
    pub clock_change: Option<ClockChange>,
}

/// The effect of a clock change on a local time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockChange {
    /// The local time does not exist.
    Skipped,
    /// The local time occurs twice, and this is the first pass.
    RepeatedFirstPass,
    /// The local time occurs twice, and this is the second pass.
    RepeatedSecondPass,
}

impl RuleWithDaysOff {
    /// Parses a rule. The error names the invalid field of the request's `series`. Add its holidays with
    /// [`with_named_calendars`](Self::with_named_calendars).
    pub fn from_rule(rule: &Rule, zones: &TimeZones) -> Result<RuleWithDaysOff, Error> {
        let invalid_rule = |text: String| Error::invalid(format!("series.{}", rule.schedule_field_name()), text);
        let zone = match rule.zone.as_str() {
            "" if rule.every_s > 0 => TimeZone::UTC,
            "" => return Err(Error::invalid("series.time_zone", "expected an IANA name such as \"Asia/Seoul\"")),
            // `find_zone` returns the canonical name and the zone.
            name => zones.find_zone(name).map_err(|error| Error::invalid("series.time_zone", error.to_string()))?.1,
        };
        let policy = Policy::try_from(rule.clock_change_policy).unwrap_or(Policy::Compatible);
        let start = (!rule.start.is_empty()).then(|| times::parse_start(&rule.start)).transpose()?;
        let days_off = rule.days_off.as_ref().map(DaysOff::new);
        if rule.every_s > 0 {
            // `false`: even in a repeated hour, resolve to only one timestamp.
            let first_s = start.map_or(0, |start| local_time_to_timestamps(&zone, start, policy, false)[0].0);
            return Ok(RuleWithDaysOff {
                zone,
                recurrence: Recurrence::Interval { first_s, step_s: rule.every_s.into(), has_start: start.is_some() },
                days_off,
            });
        }
        let (times, is_hourly, days) = if rule.rrule.is_empty() {
            let cron = Cron::parse(&rule.cron, dialect_from_proto(rule.dialect)).map_err(invalid_rule)?;
            (cron.times_of_day(), cron.runs_every_hour(), DayRule::Cron(Box::new(cron)))
        } else {
            let expected = "expected the first day and the time of day of the rrule, such as \"2027-01-06T14:00\"";
            let start = start.ok_or_else(|| Error::invalid("series.start", expected))?;
            (vec![start.time()], false, DayRule::Rrule(Rrule::parse(&rule.rrule, start).map_err(invalid_rule)?))
        };
        let local = LocalRule {
            days,
            times_of_day: times,
            start: start.unwrap_or(DateTime::MIN),
            policy,
            runs_every_hour: is_hourly,
        };
        Ok(RuleWithDaysOff { zone, recurrence: Recurrence::Local(Box::new(local)), days_off })
    }

    /// Adds the calendars that the rule names.
    pub fn with_named_calendars(mut self, snapshot: CalendarSnapshot) -> RuleWithDaysOff {
        if let Some(days_off) = &mut self.days_off {
            days_off.snapshot = snapshot;
        }
        self
    }

    /// Returns the dates after `after` and up to `until`, ordered by timestamp. No two have the same timestamp. Of a
    /// day off whose dates do not run, only the last date is returned, with `is_day_off` set.
    pub fn occurrences_after(&self, after: u64, until: u64) -> impl Iterator<Item = Occurrence> + Clone {
        self.walk_dates(after, until, false)
    }

    /// Works like [`occurrences_after`](Self::occurrences_after). `is_series_start` means that the series can run
    /// nothing up to `after`. A later day off whose dates would move to before that time is then returned as a day off.
    pub(super) fn walk_dates(
        &self,
        after: u64,
        until: u64,
        is_series_start: bool,
    ) -> impl Iterator<Item = Occurrence> + Clone {
        let after_s = (after / 1_000).cast_signed();
        let until_s = (until / 1_000).cast_signed();
        let (interval_dates, local_dates) = match self.recurrence {
            Recurrence::Interval { first_s, step_s, .. } => {
                let elapsed_steps = ((after_s - first_s).div_euclid(step_s) + 1).max(0);
                let step = move |at_s: i64| (at_s <= until_s).then(|| self.interval_date_at(at_s, step_s));
                let next = move |date: &Date| step((date.due_ms / 1_000).cast_signed() + step_s);
                (Some(std::iter::successors(step(first_s + elapsed_steps * step_s), next)), None)
            }
            Recurrence::Local(ref local) => {
                (None, Some(LocalTimeWalk::new(self, local, after_s, until_s, is_series_start)))
            }
        };
        let interval_dates = interval_dates.into_iter().flatten().take_while(move |date| date.due_ms <= until);
        interval_dates.map(|date| Occurrence { date, clock_change: None }).chain(local_dates.into_iter().flatten())
    }

    /// Returns the timestamps of the dates from `first` up to `until`, which is on the same day. This is much faster
    /// than [`occurrences_after`](Self::occurrences_after), but returns `None` if a clock change or a moved day makes
    /// the day irregular.
    pub(super) fn regular_day_timestamps(&self, first: u64, until: u64) -> Option<Vec<u64>> {
        let (start, last) = self.first_and_last_ms(self.day_of(first));
        match &self.recurrence {
            Recurrence::Interval { step_s, .. } => Some((first..=until).step_by(*step_s as usize * 1_000).collect()),
            Recurrence::Local(_) if self.moves_dates() || last - start != 86_399_999 => None,
            Recurrence::Local(local) => {
                let at = |time: &Time| start + time.duration_since(Time::midnight()).as_millis() as u64;
                Some(local.times_of_day.iter().map(at).filter(|at| (first..=until).contains(at)).collect())
            }
        }
    }

    /// Returns the date of an interval at this timestamp, or the last date of that day if it is off.
    fn interval_date_at(&self, at_s: i64, step_s: i64) -> Date {
        let day = || self.day_of(at_s.cast_unsigned() * 1_000);
        let Some(note) = self.days_off.as_ref().and_then(|days_off| days_off.day_off_reason(day())) else {
            return new_date(times::format_utc_time(at_s), at_s);
        };
        let rest_s = ((self.first_and_last_ms(day()).1 / 1_000).cast_signed() - at_s).max(0);
        let last_s = at_s + rest_s / step_s * step_s;
        Date { is_day_off: true, day_off_note: note, ..new_date(times::format_utc_time(last_s), last_s) }
    }

    /// Describes the rule and its days off in English.
    pub fn describe(&self) -> String {
        let rule = self.describe_rule();
        self.days_off.iter().fold(rule, |rule, days_off| format!("{rule} {}", days_off.describe()))
    }

    /// Returns the ways in which the rule may not do what a caller intended.
    pub fn warnings(&self, now: u64) -> Vec<String> {
        let mut warnings = match &self.recurrence {
            Recurrence::Interval { .. } => self.describe_ignored_zone(now).into_iter().collect(),
            Recurrence::Local(local) => match &local.days {
                DayRule::Cron(cron) => cron.warnings(),
                DayRule::Rrule(_) => Vec::new(),
            },
        };
        warnings
            .extend(self.missing_calendars().map(|id| format!("calendar {id} does not exist, so it has no days off")));
        warnings.extend(self.expiry_warnings(now));
        warnings
    }

    /// Returns the warnings about calendars that end before the rule does.
    fn expiry_warnings(&self, now: u64) -> impl Iterator<Item = String> {
        let rrule = match &self.recurrence {
            Recurrence::Local(local) => match &local.days {
                DayRule::Rrule(rrule) => Some(rrule),
                DayRule::Cron(_) => None,
            },
            Recurrence::Interval { .. } => None,
        };
        let today = self.day_of(now);
        let named =
            self.days_off.iter().flat_map(|days_off| &days_off.snapshot.calendars).filter_map(CalendarExpiry::of);
        let named = named.filter_map(move |expiry| {
            let warning = expiry.warning(today)?;
            let after = self.first_and_last_ms(expiry.first_missing_day).0.saturating_sub(1).max(now);
            self.occurrences_after(after, after.saturating_add(SCHEDULING_HORIZON.as_millis())).next().map(|_| warning)
        });
        // A lunar rule has no dates after the end of its calendar, so only COUNT and UNTIL show where it ends.
        let lunar = rrule.filter(|rrule| rrule.is_lunar()).and_then(|rrule| {
            let expiry = CalendarExpiry::lunar();
            let end = DateTime::from(expiry.first_missing_day);
            expiry.warning(today).filter(|_| rrule.until_utc().unwrap_or_else(|| rrule.last_allowed_time(end)) >= end)
        });
        named.chain(lunar)
    }

    /// Rejects a rule that names a calendar that does not exist.
    pub(super) fn check_calendars_exist(&self) -> Result<(), Error> {
        self.missing_calendars().next().map_or(Ok(()), |id| {
            Err(Error::invalid("series.calendars", format!("expected a calendar of this namespace, got {id:?}")))
        })
    }

    fn missing_calendars(&self) -> impl Iterator<Item = &str> {
        self.days_off.iter().flat_map(|days_off| days_off.snapshot.missing_ids())
    }

    fn describe_rule(&self) -> String {
        match &self.recurrence {
            Recurrence::Interval { step_s, .. } => {
                let units = [(86_400, "day"), (3_600, "hour"), (60, "minute")];
                let (size, unit) = units.into_iter().find(|(size, _)| step_s % size == 0).unwrap_or((1, "second"));
                if *step_s == size { format!("Every {unit}.") } else { format!("Every {} {unit}s.", step_s / size) }
            }
            Recurrence::Local(local) => match &local.days {
                DayRule::Cron(cron) => cron.describe(),
                DayRule::Rrule(rrule) => rrule.describe(),
            },
        }
    }

    /// Describes the effect of a clock change on an occurrence. Returns an empty string if there is none.
    pub fn clock_change_note(&self, Occurrence { date, clock_change: change }: &Occurrence) -> String {
        match (change, date.is_rejected_for_clock_change) {
            (None, _) => String::new(),
            (Some(ClockChange::Skipped), true) => "the clock skips this time".into(),
            (Some(_), true) => "this time happens twice".into(),
            (Some(ClockChange::RepeatedFirstPass), false) => "this time happens twice, runs the first time".into(),
            (Some(ClockChange::RepeatedSecondPass), false) => "this time happens twice, runs the second time".into(),
            (Some(ClockChange::Skipped), false) => {
                let actual_local_time =
                    self.zone.to_datetime(times::timestamp_from_seconds((date.due_ms / 1_000).cast_signed()));
                format!("the clock skips this time, runs at {}", actual_local_time.strftime("%H:%M"))
            }
        }
    }

    /// Returns the timestamp of a time that a caller gave. A local time is in the zone of the rule.
    pub(super) fn resolve_time(&self, requested: TimeInput) -> u64 {
        match requested {
            TimeInput::UnixMillis(at) => at,
            TimeInput::Local(local) => {
                local_time_to_timestamps(&self.zone, local, Policy::Compatible, false)[0].0.max(0).cast_unsigned()
                    * 1_000
            }
        }
    }

    /// Returns the day of a timestamp in the zone of the rule.
    pub(super) fn day_of(&self, at: u64) -> civil::Date {
        self.zone.to_datetime(times::timestamp_from_seconds((at / 1_000).cast_signed())).date()
    }

    /// Returns the day that the name of a date gives, before a day off moves it. Also accepts the name of a whole day.
    pub(super) fn day_named_by(&self, name: &str) -> civil::Date {
        // The dates of an interval are named in UTC.
        if name.ends_with('Z')
            && let Ok(timestamp) = name.parse()
        {
            return self.zone.to_datetime(timestamp).date();
        }
        name.get(..DAY_CHARS).and_then(|day| day.parse().ok()).unwrap_or(civil::Date::MIN)
    }

    /// Returns a timestamp as a local time in the zone of the rule.
    pub(super) fn local_time_of(&self, at: u64) -> String {
        let local = self.zone.to_datetime(times::timestamp_from_seconds((at / 1_000).cast_signed()));
        // `false` leaves out the mark of a repeated hour.
        times::format_local_time(local, false)
    }

    /// Returns the first and the last timestamp of a day in the zone of the rule.
    pub(super) fn first_and_last_ms(&self, day: civil::Date) -> (u64, u64) {
        let first = |day: civil::Date| self.resolve_time(TimeInput::Local(day.into()));
        (first(day), first(day.tomorrow().unwrap_or(day)).saturating_sub(1))
    }

    /// Returns whether `name` is a whole day such as `2027-02-14`, and the date is due on that day or was moved away
    /// from it.
    pub(super) fn is_on_or_moved_from(&self, date: &Date, name: &str) -> bool {
        name.len() == DAY_CHARS
            && (self.day_of(date.due_ms).to_string() == name
                || (!self.names_dates_in_utc() && date.local_time.starts_with(name)))
    }

    /// Returns the day to which the dates of a day move, or else the day itself.
    pub(super) fn run_day_after_move(&self, day: civil::Date) -> civil::Date {
        self.days_off.as_ref().and_then(|days_off| days_off.business_day_for(day)).unwrap_or(day)
    }

    /// Returns whether dates on days off move to other days.
    pub(super) fn moves_dates(&self) -> bool {
        self.days_off.as_ref().is_some_and(|days_off| days_off.policy != DayOff::Skip)
    }

    /// Returns the size of a clock change near this timestamp, or 0.
    pub(super) fn nearby_clock_change_size_ms(&self, at: u64) -> u64 {
        let (smallest, largest) = nearby_utc_offset_range(&self.zone, (at / 1_000).cast_signed());
        (largest - smallest).cast_unsigned() * 1_000
    }

    /// Returns the number of calendar changes that the dates are based on.
    pub(super) fn calendar_change_count(&self) -> u64 {
        self.days_off.as_ref().map_or(0, |days_off| days_off.snapshot.change_count)
    }

    /// Returns an estimate of the memory in use.
    pub(super) fn size_bytes(&self) -> usize {
        let times = if let Recurrence::Local(local) = &self.recurrence {
            size_of_val(local.times_of_day.as_slice())
        } else {
            0
        };
        let calendars = self.days_off.iter().flat_map(|days_off| &days_off.snapshot.calendars);
        2_048 + times + calendars.map(|calendar| 5 * calendar.encoded_len()).sum::<usize>()
    }

    /// Returns whether the dates are named by their UTC time.
    pub(super) fn names_dates_in_utc(&self) -> bool {
        matches!(self.recurrence, Recurrence::Interval { .. })
    }
}

/// Converts the number of a public `CronDialect`.
pub(super) fn dialect_from_proto(number: i32) -> Option<Dialect> {
    match CronDialect::try_from(number).ok()? {
        CronDialect::Unspecified => None,
        CronDialect::Unix => Some(Dialect::Unix),
        CronDialect::Spring => Some(Dialect::Spring),
        CronDialect::Quartz => Some(Dialect::Quartz),
    }
}

fn new_date(name: String, at_s: i64) -> Date {
    Date { local_time: name, due_ms: at_s.cast_unsigned() * 1_000, ..Date::default() }
}

/// Returns the timestamps of a local time, in seconds: one, or two in a repeated hour if `in_both_passes` is set.
fn local_time_to_timestamps(
    zone: &TimeZone,
    local: DateTime,
    policy: Policy,
    in_both_passes: bool,
) -> Vec<(i64, Option<ClockChange>)> {
    let at = |offset: Offset, change| (times::datetime_to_seconds_as_utc(local) - i64::from(offset.seconds()), change);
    match zone.to_ambiguous_timestamp(local).offset() {
        AmbiguousOffset::Unambiguous { offset } => vec![at(offset, None)],
        AmbiguousOffset::Gap { after, .. } if policy == Policy::Earlier => vec![at(after, Some(ClockChange::Skipped))],
        AmbiguousOffset::Gap { before, .. } => vec![at(before, Some(ClockChange::Skipped))],
        AmbiguousOffset::Fold { before, after } if in_both_passes => {
            vec![at(before, Some(ClockChange::RepeatedFirstPass)), at(after, Some(ClockChange::RepeatedSecondPass))]
        }
        AmbiguousOffset::Fold { after, .. } if policy == Policy::Later => {
            vec![at(after, Some(ClockChange::RepeatedSecondPass))]
        }
        AmbiguousOffset::Fold { before, .. } => vec![at(before, Some(ClockChange::RepeatedFirstPass))],
    }
}

/// Returns the smallest and the largest offset of a zone around a timestamp.
fn nearby_utc_offset_range(zone: &TimeZone, at_s: i64) -> (i64, i64) {
    let [before, at, after] = [-CLOCK_CHANGE_MAX_S, 0, CLOCK_CHANGE_MAX_S]
        .map(|distance_s| i64::from(zone.to_offset(times::timestamp_from_seconds(at_s + distance_s)).seconds()));
    (before.min(at).min(after), before.max(at).max(after))
}

/// An iterator over the local times of a rule. Near a clock change their timestamps are out of order, so each waits in
/// `pending_occurrences` until no later local time can precede it.
#[derive(Clone)]
struct LocalTimeWalk<'a> {
    rule: &'a LocalRule,
    zone: &'a TimeZone,
    days_off: Option<&'a DaysOff>,
    after_s: i64,
    until_s: i64,
    /// See [`RuleWithDaysOff::walk_dates`].
    is_series_start: bool,
    /// The last local time that the rule may name.
    last_local_time: DateTime,
    /// The last day to visit.
    last_day: civil::Date,
    /// The next local time to resolve: a day with dates, and an index into the rule's times.
    next_day_and_time: Option<(civil::Date, usize)>,
    /// What happens on the day of `next_day_and_time`.
    day_plan: DayPlan,
    pending_occurrences: BTreeMap<i64, Occurrence>,
}

impl<'a> LocalTimeWalk<'a> {
    fn new(
        rule_with_days_off: &'a RuleWithDaysOff,
        rule: &'a LocalRule,
        after_s: i64,
        mut until_s: i64,
        is_series_start: bool,
    ) -> LocalTimeWalk<'a> {
        let zone = &rule_with_days_off.zone;
        let days_off = rule_with_days_off.days_off.as_ref();
        let move_max_s = if rule_with_days_off.moves_dates() { MOVE_DAYS_MAX as i64 * 86_400 } else { 0 };
        let end_s = until_s.saturating_add(CLOCK_CHANGE_MAX_S);
        let mut last = times::seconds_to_utc_datetime(end_s.saturating_add(move_max_s));
        if let DayRule::Rrule(rrule) = &rule.days {
            last = rrule.last_allowed_time(last);
            match rrule.until_utc().map(times::datetime_to_seconds_as_utc) {
                // The end of the rule applies before a date moves.
                Some(end_s) if move_max_s > 0 => {
                    last = last.min(zone.to_datetime(times::timestamp_from_seconds(end_s)))
                }
                Some(end_s) => until_s = until_s.min(end_s),
                None => {}
            }
        }
        let last_day = times::seconds_to_utc_datetime(
            (times::datetime_to_seconds_as_utc(last) + move_max_s).min(until_s.saturating_add(CLOCK_CHANGE_MAX_S)),
        )
        .date();
        let first = times::seconds_to_utc_datetime(after_s + nearby_utc_offset_range(zone, after_s).0).max(rule.start);
        let next = None;
        let day_plan = DayPlan::RunsOwnDates;
        let resolved = BTreeMap::new();
        let mut walk = LocalTimeWalk {
            rule,
            zone,
            days_off,
            after_s,
            until_s,
            is_series_start,
            last_local_time: last,
            last_day,
            next_day_and_time: next,
            day_plan,
            pending_occurrences: resolved,
        };
        walk.seek(first.date(), rule.times_of_day.partition_point(|time| *time < first.time()));
        walk
    }

    /// Moves to the first local time with a date at or after this day and index.
    fn seek(&mut self, mut day: civil::Date, mut index: usize) {
        self.next_day_and_time = None;
        let count = self.rule.times_of_day.len();
        while day <= self.last_day {
            if index < count
                && let Some(day_plan) = self.plan_for_day(day)
            {
                // A day off yields only its last date.
                self.next_day_and_time =
                    Some((day, if matches!(day_plan, DayPlan::Off { .. }) { count - 1 } else { index }));
                self.day_plan = day_plan;
                return;
            }
            let Ok(tomorrow) = day.tomorrow() else { return };
            day = tomorrow;
            index = 0;
        }
    }

    /// Returns what happens on a day, or `None` if nothing does.
    fn plan_for_day(&self, day: civil::Date) -> Option<DayPlan> {
        let LocalRule { days, times_of_day: times, start, policy, .. } = self.rule;
        let earliest = *times.first()?;
        let latest = *times.last()?;
        let matches = |day: civil::Date| {
            day.to_datetime(latest) >= *start && day.to_datetime(earliest) <= self.last_local_time && days.matches(day)
        };
        let is_too_early = |day: civil::Date| {
            let local = day.to_datetime(latest);
            local < *start
                || (self.is_series_start
                    && local_time_to_timestamps(self.zone, local, *policy, false)[0].0 <= self.after_s)
        };
        match self.days_off {
            Some(days_off) => days_off.plan_for_day(day, matches, is_too_early),
            None => matches(day).then_some(DayPlan::RunsOwnDates),
        }
    }

    fn add_occurrences_for(&mut self, local: DateTime) {
        let LocalRule { policy, runs_every_hour: is_hourly, start, .. } = *self.rule;
        let (local_before_move, note, is_day_off) = match &self.day_plan {
            DayPlan::RunsOwnDates => (local, "", false),
            DayPlan::RunsMovedDates { from, note } => (from.to_datetime(local.time()), note.as_str(), false),
            DayPlan::Off { note } => (local, note.as_str(), true),
        };
        for (at_s, change) in local_time_to_timestamps(self.zone, local, policy, is_hourly) {
            // Of two dates with the same timestamp, keep the one whose local time exists.
            let is_taken = self
                .pending_occurrences
                .get(&at_s)
                .is_some_and(|other| other.clock_change != Some(ClockChange::Skipped));
            if at_s <= self.after_s || at_s > self.until_s || is_taken || local_before_move < start {
                continue;
            }
            let runs_twice =
                is_hourly && matches!(change, Some(ClockChange::RepeatedFirstPass | ClockChange::RepeatedSecondPass));
            let name = times::format_local_time(
                local_before_move,
                runs_twice && change == Some(ClockChange::RepeatedSecondPass),
            );
            let is_rejected = policy == Policy::Reject && change.is_some() && !runs_twice;
            let date = Date {
                is_rejected_for_clock_change: is_rejected,
                is_day_off,
                day_off_note: note.to_owned(),
                ..new_date(name, at_s)
            };
            self.pending_occurrences.insert(at_s, Occurrence { date, clock_change: change });
        }
    }
}

impl Iterator for LocalTimeWalk<'_> {
    type Item = Occurrence;

    fn next(&mut self) -> Option<Occurrence> {
        while let Some((day, index)) = self.next_day_and_time {
            let local = day.to_datetime(self.rule.times_of_day[index]);
            let local_s = times::datetime_to_seconds_as_utc(local);
            // Stop resolving when the earliest resolved date is before every timestamp that `local` could have.
            if self
                .pending_occurrences
                .first_key_value()
                .is_some_and(|(first, _)| *first < local_s - nearby_utc_offset_range(self.zone, local_s).1)
            {
                break;
            }
            self.add_occurrences_for(local);
            if index + 1 < self.rule.times_of_day.len() {
                self.next_day_and_time = Some((day, index + 1));
            } else {
                self.seek(day, index + 1);
            }
        }
        self.pending_occurrences.pop_first().map(|(_, occurrence)| occurrence)
    }
}
