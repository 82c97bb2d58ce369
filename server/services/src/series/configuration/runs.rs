//! Compares the next runs of a series before and after a change. Two runs are the same if they are in the same
//! [`Period`]. Without a period, they must have the same name, which an occurrence keeps when a day off moves it.

use std::collections::{BTreeMap, BTreeSet};

use business::series::{self, Date, MissedDatePolicy, Series, State};
use node::fairness::turns;
use node::time::deadline;
use proto::series::v1;

use crate::convert::timestamp_field_from_ms;
use crate::series::calendar::OldNames;
use crate::series::{Period, RuleWithDaysOff, plan};

pub(super) const LISTED_CHANGES_MAX: usize = 5;
const DATES_MAX: usize = 1_000;
const YEAR_MS: u64 = 366 * 86_400_000;
/// A run that is due near the end of the compared period can be moved across it.
const MOVE_MS_MAX: u64 = 33 * 86_400_000;

/// A series with its parsed rule.
pub(super) struct Schedule {
    pub series: Series,
    pub rule: RuleWithDaysOff,
}

/// Returns the runs that a change moves into the past, and that therefore start at once.
pub(super) fn starting_at_once(before: &Schedule, after: &Schedule, now: u64) -> Vec<Date> {
    let due_before = before.due_runs(now);
    let overdue_names: BTreeSet<String> = before.due_dates(now).map(|date| date.local_time).collect();
    let is_kept_overdue =
        |date: &Date| after.series.dates_of_previous_rules.contains(date) && overdue_names.contains(&date.local_time);
    let mut starting = after.due_runs(now);
    starting.retain(|date| !due_before.contains(date) && !is_kept_overdue(date));
    starting
}

/// Returns the changes in the order of their times. `before` is `None` for a new series. `starting` has the runs that
/// start at once.
pub(super) fn changes(before: Option<&Schedule>, after: &Schedule, starting: &[Date], now: u64) -> Vec<v1::RunChange> {
    let edited = before.filter(|before| before.series.settings.rule != after.series.settings.rule);
    let period = edited.and_then(|before| before.rule.period_shared_with(&after.rule));
    let dates_before = before.map(|before| NextDates::of(before, period, &after.rule, &[], now)).unwrap_or_default();
    let dates_after = NextDates::of(after, period, &after.rule, starting, now);
    let compared_until_ms = dates_before.complete_until_ms.min(dates_after.complete_until_ms);
    let mut changes = dates_before.changes_to(&dates_after, compared_until_ms);
    if let Some(before) = before.filter(|_| changes.len() < LISTED_CHANGES_MAX) {
        changes.extend(changes_of_first_daily_runs(before, after, compared_until_ms, now));
    }
    changes
}

/// Compares the rest of the year for a series with too many runs to list. A day off changes the first run of its day.
fn changes_of_first_daily_runs(before: &Schedule, after: &Schedule, mut from_ms: u64, now: u64) -> Vec<v1::RunChange> {
    let mut changes = Vec::new();
    while from_ms < now + YEAR_MS && !deadline::is_caller_gone() {
        turns::wait_if_due();
        let old = before.first_run_after(from_ms, now);
        let new = after.first_run_after(from_ms, now);
        let Some(first_ms) = old.iter().chain(&new).map(|date| date.due_ms).min() else { break };
        let run = |schedule: &Schedule, date: Option<Date>| {
            date.filter(|date| date.due_ms == first_ms).map(|date| to_proto(&schedule.series, &schedule.rule, &date))
        };
        let note = "later runs of that day were not compared".to_owned();
        let change = v1::RunChange { before: run(before, old), after: run(after, new), note };
        if change.before.is_none() || change.after.is_none() {
            changes.push(change);
        }
        let (_, end_of_day_ms) = after.rule.first_and_last_ms(after.rule.day_of(first_ms));
        from_ms = end_of_day_ms.max(first_ms);
    }
    changes
}

impl Schedule {
    /// A paused series is compared as if it were resumed now.
    pub fn new(mut series: Series, rule: RuleWithDaysOff, now: u64) -> Schedule {
        if series.state() == State::Paused {
            series::ignore_dates_until(&mut series, now);
        }
        Schedule { series, rule }
    }

    /// Returns the due dates that the policy for missed dates runs.
    fn due_runs(&self, now: u64) -> Vec<Date> {
        let Schedule { series, rule } = self;
        if series.settings.missed() != MissedDatePolicy::All {
            return plan::advance_command(series, rule, now).date_to_run.into_iter().collect();
        }
        self.due_dates(now).filter(|date| plan::will_run(series, rule, date)).collect()
    }

    fn due_dates(&self, now: u64) -> impl Iterator<Item = Date> {
        let unhandled = plan::all_unhandled_dates(&self.series, &self.rule, now);
        unhandled.take_while(move |date| date.due_ms <= now).take(DATES_MAX)
    }

    /// Returns `None` if there is none within a year from now.
    fn first_run_after(&self, from_ms: u64, now: u64) -> Option<Date> {
        let series = Series { handled_until: from_ms, dates_of_previous_rules: Vec::new(), ..self.series.clone() };
        Some(plan::next_runs(&series, &self.rule, now, 1).pop()?.date).filter(|date| date.due_ms <= now + YEAR_MS)
    }
}

/// The next dates of a series.
struct NextDates {
    /// By the name of their period, which is its first day, or else by their own.
    by_name: BTreeMap<String, NextDate>,
    /// The list has all dates up to this time.
    complete_until_ms: u64,
}

struct NextDate {
    due_ms: u64,
    /// `None` if the date does not run.
    run: Option<v1::Run>,
    day_off_note: String,
}

/// A series that does not exist has no dates.
impl Default for NextDates {
    fn default() -> Self {
        NextDates { by_name: BTreeMap::new(), complete_until_ms: u64::MAX }
    }
}

impl NextDates {
    fn of(
        Schedule { series, rule }: &Schedule,
        period: Option<Period>,
        new_rule: &RuleWithDaysOff,
        starting: &[Date],
        now: u64,
    ) -> NextDates {
        let mut next = NextDates { complete_until_ms: now + YEAR_MS, ..NextDates::default() };
        let names = OldNames::new(rule, new_rule, now);
        for date in plan::all_unhandled_dates(series, rule, now) {
            turns::wait_if_due();
            if date.due_ms > now + YEAR_MS + MOVE_MS_MAX || deadline::is_caller_gone() {
                break;
            }
            if next.by_name.len() == DATES_MAX {
                next.complete_until_ms = next.complete_until_ms.min(date.due_ms - 1);
                break;
            }
            if date.due_ms > now || starting.contains(&date) {
                let run = plan::will_run(series, rule, &date).then(|| to_proto(series, rule, &date));
                let period_name = period.map(|period| names.period_of(period, &date).to_string());
                // A date of a previous rule can share its period with another date.
                let name = period_name.filter(|name| !next.by_name.contains_key(name)).unwrap_or(date.local_time);
                let Date { due_ms, day_off_note, .. } = date;
                next.by_name.insert(name, NextDate { due_ms, run, day_off_note });
            }
        }
        next
    }

    fn changes_to(&self, after: &NextDates, until_ms: u64) -> Vec<v1::RunChange> {
        let times_before = self.run_times();
        let times_after = after.run_times();
        let mut changes = Vec::new();
        for name in self.by_name.keys().chain(after.by_name.keys()).collect::<BTreeSet<_>>() {
            // A run at a time that both lists have is unchanged, although a new rule may give it another name.
            let removed = self.run_unless_at(name, &times_after);
            let added = after.run_unless_at(name, &times_before);
            let Some(first_ms) = removed.iter().chain(&added).map(|date| date.due_ms).min() else { continue };
            if first_ms <= until_ms {
                let note = after.by_name.get(name).map(|date| date.day_off_note.clone()).unwrap_or_default();
                let run = |date: Option<&NextDate>| date?.run.clone();
                changes.push((first_ms, v1::RunChange { before: run(removed), after: run(added), note }));
            }
        }
        changes.sort_by_key(|(first_ms, _)| *first_ms);
        changes.into_iter().map(|(_, change)| change).collect()
    }

    fn run_times(&self) -> BTreeSet<u64> {
        self.by_name.values().filter(|date| date.run.is_some()).map(|date| date.due_ms).collect()
    }

    /// Returns the date with this name if it runs, and not at one of these times.
    fn run_unless_at(&self, name: &str, times: &BTreeSet<u64>) -> Option<&NextDate> {
        self.by_name.get(name).filter(|date| date.run.is_some() && !times.contains(&date.due_ms))
    }
}

pub(super) fn to_proto(series: &Series, rule: &RuleWithDaysOff, date: &Date) -> v1::Run {
    v1::Run {
        due: timestamp_field_from_ms(date.due_ms),
        local_time: rule.local_time_of(date.due_ms),
        time_zone: series.settings.rule.zone.clone(),
    }
}
