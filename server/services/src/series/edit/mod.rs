//! Decides how a series changes from one rule to another, so that no [`Period`] runs twice or loses its run.
//!
//! - A period whose date has passed gets no date of the new rule, whether that date ran or not. Moving a payroll from
//!   the 25th to the 27th, on the 26th, changes only later months.
//! - A date of the old rule stays if the new rule's date in its period does not count. Moving 18:00 to 08:00, at noon,
//!   still runs at 18:00 today. The date of the current period also stays if the new rule starts only later.
//! - The due dates of the old rule stay, unless that rule is frequent.
//!
//! `correction` leaves out a mistaken rule, `moved_exclusions` lets the exclusions follow their runs, and `exclude`
//! handles the call that adds one. Nothing else here reads rows or a clock.

mod correction;
mod exclude;
mod moved_exclusions;

use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};

use business::series::{self, Date, Handover, PutSeries, Rule, RuleChange, Series};
use jiff::civil;
use node::error::Error;

use super::calendar::{Occurrence, OldNames, Period, RuleWithDaysOff};
use super::days_off::{MOVE_DAYS_MAX, MOVED_INTO_PAST_NOTE_SUFFIX};
use super::plan;

/// The most due dates of the old rule that stay, as after a long pause. They are the newest.
const DUE_DATES_MAX: usize = 366;
/// An upper bound for the time between two dates of the same period, after days off have moved both.
const PERIOD_MS_MAX: u64 = (367 + 2 * MOVE_DAYS_MAX as u64) * 86_400_000;

/// Parses a stored rule with its calendars. Returns `None` if this node cannot parse it.
pub type LoadRule<'a> = &'a dyn Fn(&Rule) -> Result<Option<RuleWithDaysOff>, Error>;

/// Adds to `put` how its rule takes over from the `stored` series. Returns warnings that name each date that is kept,
/// left out or newly excluded.
///
/// Fails if an exclusion would be left without an occurrence, and there is no period in which it could move.
pub fn add_rule_change(
    put: &mut PutSeries,
    new_rule: &RuleWithDaysOff,
    stored: Option<&Series>,
    load_rule: LoadRule<'_>,
) -> Result<Vec<String>, Error> {
    let dates_revision = stored.map_or(0, |series| series.dates_revision);
    let change = put.rule_change.insert(RuleChange { dates_revision, ..RuleChange::default() });
    // Apply rejects a new rule without a date.
    let Some(first_date) = &put.first_date else { return Ok(Vec::new()) };
    let mut first_day = new_rule.day_named_by(&first_date.local_time);
    let now = put.effective_since;

    let mut warnings = Vec::new();
    if let Some(stored) = stored.filter(|series| series.settings.rule != put.settings.rule)
        && let Some(stored_rule) = load_rule(&stored.settings.rule)?
    {
        let corrected = correction::series_before_mistake(stored, new_rule, now, load_rule)?;
        let (series, old_rule) = corrected.as_ref().map_or((stored, &stored_rule), |(series, rule)| (series, rule));
        change.before_edits = correction::what_to_remember(stored, old_rule, new_rule, now);

        let has_same_dates = series::differ_only_in_days_off(&series.settings.rule, &put.settings.rule);
        let period = match old_rule.period_shared_with(new_rule) {
            // Days off can move even a single date.
            None if has_same_dates && !old_rule.is_frequent() => Some(Period::Day),
            period => period,
        };
        let edit = Edit { series, old_rule, new_rule, old_names: OldNames::new(old_rule, new_rule, now), now };
        if period.is_none() && !has_same_dates {
            moved_exclusions::check_none_is_lost(&edit)?;
        }
        if !old_rule.is_frequent() {
            let handover = change.handover.insert(edit.handover_of_due_dates(stored));
            first_day = edit.first_day(period, handover, &mut warnings);
            if let Some(period) = period {
                edit.keep_dates_without_replacement(period, first_day, handover, &mut warnings);
                handover.excluded_dates = moved_exclusions::move_all(&edit, period, first_day, &mut warnings);
            }
        }
    }
    if !new_rule.is_frequent() {
        change.first_day = first_day.to_string();
    }
    Ok(warnings)
}

/// A stored series with its old and its new rule.
struct Edit<'a> {
    series: &'a Series,
    old_rule: &'a RuleWithDaysOff,
    new_rule: &'a RuleWithDaysOff,
    old_names: OldNames<'a>,
    now: u64,
}

impl Edit<'_> {
    /// Returns the handover that keeps the due dates and the exclusions as they are.
    fn handover_of_due_dates(&self, stored: &Series) -> Handover {
        let mut passed_names = self.last_handled_or_ignored_names();
        let mut due_dates = VecDeque::new();
        for date in self.unhandled_old_dates().take_while(|date| date.due_ms <= self.now) {
            if due_dates.len() == DUE_DATES_MAX {
                due_dates.pop_front();
            }
            due_dates.push_back(date);
        }
        passed_names.extend(due_dates.iter().map(|date| date.local_time.clone()));
        let last_name = passed_names.into_iter().max().unwrap_or_default();
        Handover {
            read_handled_until: stored.handled_until,
            read_previous_date_count: stored.dates_of_previous_rules.len() as u64,
            dates: due_dates.into(),
            last_date_name: self.old_names.name_under_new_rule(&last_name),
            excluded_dates: self.series.excluded_dates.clone(),
        }
    }

    /// Returns the names of the newest dates that the series has handled, or has ignored because of a pause. A name is
    /// empty if there is no such date.
    fn last_handled_or_ignored_names(&self) -> Vec<String> {
        let series = self.series;
        let mut names = vec![series.last_date_name_of_previous_rules.clone(), series.last_handled_date_name.clone()];

        // The end of a pause only raises `handled_until`. The rule's dates before that time were ignored, unless they
        // are from before the rule began. A rule from before feature level 8 has no first day.
        let mut known_days = [&series.first_day_of_rule, &series.last_handled_date_name].into_iter();
        if let Some(known_day) = known_days.find(|name| !name.is_empty()) {
            let known_day = self.old_rule.day_named_by(known_day);
            let earlier = self.old_rule.occurrences_after(self.now.saturating_sub(PERIOD_MS_MAX), series.handled_until);
            let newest_name = earlier.last().map(|occurrence| occurrence.date.local_time);
            names.extend(newest_name.filter(|name| self.old_rule.day_named_by(name) >= known_day));
        }
        names
    }

    /// Returns the day of the new rule's first future date that is in a period whose date has not passed.
    fn first_day(&self, period: Option<Period>, handover: &Handover, warnings: &mut Vec<String>) -> civil::Date {
        let passed_name = &handover.last_date_name;
        let mut first_day = self.new_rule.day_of(self.now);
        for Occurrence { date, .. } in self.new_rule.walk_dates(self.now, plan::date_search_horizon(self.now), true) {
            let day = self.new_rule.day_named_by(&date.local_time);
            let reason = if period.is_some_and(|period| self.has_period_passed(period, day, passed_name)) {
                format!("the series has already had the date {passed_name}")
            } else if date.day_off_note.ends_with(MOVED_INTO_PAST_NOTE_SUFFIX) {
                date.day_off_note
            } else {
                return day;
            };
            // Days off may move a date under the old rule too. It has then run, or stays.
            let is_old_date = date.local_time == *passed_name
                || self.future_old_dates().any(|old| old.local_time == date.local_time && !old.is_day_off);
            if !is_old_date {
                warnings.push(format!("{} does not run, because {reason}", date.local_time));
            }
            first_day = day.tomorrow().unwrap_or(day);
        }
        first_day
    }

    /// Returns whether the period of `day` has had its date. `passed_name` is the newest date that has passed, or empty.
    fn has_period_passed(&self, period: Period, day: civil::Date, passed_name: &str) -> bool {
        if passed_name.is_empty() {
            return false;
        }
        let passed_period = period.first_day(self.new_rule.day_named_by(passed_name));
        match period.first_day(day).cmp(&passed_period) {
            Ordering::Less => true,
            // That date may be of an earlier rule with a shorter period, so that the old rule's own is still to come.
            Ordering::Equal => self.future_old_dates().all(|date| self.period_of_old(period, &date) != passed_period),
            Ordering::Greater => false,
        }
    }

    /// Adds the future dates of the old rule in whose period the new rule has a date before `first_day`, and that of
    /// the current period if the new rule starts too late for it.
    fn keep_dates_without_replacement(
        &self,
        period: Period,
        first_day: civil::Date,
        handover: &mut Handover,
        warnings: &mut Vec<String>,
    ) {
        let mut lost_by_period = BTreeMap::new();
        for new in self.dates_of_new_rule_around(self.now) {
            if self.new_rule.day_named_by(&new.local_time) < first_day {
                lost_by_period.insert(period.of(self.new_rule, &new), new);
            }
        }
        let today = self.new_rule.day_of(self.now);
        // A series that has had no date is postponed as a whole by a later start.
        let has_begun = !handover.last_date_name.is_empty();
        let starts_in_later_period =
            has_begun && self.new_rule.start_day() >= today && period.first_day(first_day) > period.first_day(today);

        for old in self.future_old_dates() {
            let old_period = self.period_of_old(period, &old);
            let reason = match lost_by_period.get(&old_period) {
                Some(lost) => format!("it is too late for {} of the new rule", lost.local_time),
                None if starts_in_later_period && old_period <= today => format!("the new rule begins on {first_day}"),
                None => continue,
            };
            if plan::will_run(self.series, self.old_rule, &old) {
                warnings.push(format!("{} of the previous rule stays once, because {reason}", old.local_time));
            }
            handover.dates.push(old);
        }
    }

    fn period_of_old(&self, period: Period, date: &Date) -> civil::Date {
        self.old_names.period_of(period, date)
    }

    fn unhandled_old_dates(&self) -> impl Iterator<Item = Date> {
        plan::all_unhandled_dates(self.series, self.old_rule, self.now)
    }

    /// Returns the old dates that are still to come, as far as they can share a period with a past date.
    fn future_old_dates(&self) -> impl Iterator<Item = Date> {
        // A date that a day off moves into a pause has passed, but the series lists it as a day off at its own time. In
        // a series that has had no date yet, it was moved to before the creation, and an edit may still save its run.
        let has_had_date =
            !self.series.last_handled_date_name.is_empty() || !self.series.last_date_name_of_previous_rules.is_empty();
        let has_passed = move |date: &Date| {
            date.due_ms <= self.now || (has_had_date && date.day_off_note.ends_with(MOVED_INTO_PAST_NOTE_SUFFIX))
        };
        let dates = self.unhandled_old_dates().filter(move |date| !has_passed(date));
        dates.take_while(move |date| date.due_ms <= self.now + PERIOD_MS_MAX)
    }

    /// Returns the new dates that can share a period with a date that is due at this time.
    fn dates_of_new_rule_around(&self, at: u64) -> impl Iterator<Item = Date> {
        let occurrences = self.new_rule.occurrences_after(at.saturating_sub(PERIOD_MS_MAX), at + PERIOD_MS_MAX);
        occurrences.map(|occurrence| occurrence.date)
    }
}
