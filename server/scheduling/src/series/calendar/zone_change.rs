//! How the dates of an old rule count under a new rule that has another zone.
//!
//! Such an edit has one of two meanings. `0 9 1 * *`, moved from Seoul to New York, keeps its local time: the run of
//! 1 March belongs to March, although New York still had February. `0 18 * * *` in UTC, rewritten as `0 3 * * *` in
//! Seoul, keeps its moment: the run of the 1st is the one that the new rule has on the 2nd.

use domain::series::Date;
use jiff::civil::{self, DateTime};

use super::{DAY_CHARS, DAY_S, Period, RuleWithDaysOff};
use crate::series::days_off::MOVE_DAYS_MAX;
use crate::series::plan;
use crate::series::times::{SECOND_PASS_SUFFIX, TimeInput};

const DAY_MS: u64 = DAY_S.cast_unsigned() * 1_000;
/// Two dates that are further apart than this are not the same moment.
const SAME_MOMENT_MS_MAX: u64 = DAY_MS / 2;

/// Gives the dates of an old rule their names under a new rule.
pub struct OldNames<'a> {
    old_rule: &'a RuleWithDaysOff,
    new_rule: &'a RuleWithDaysOff,
    keeps_moments: bool,
}

impl<'a> OldNames<'a> {
    pub fn new(old_rule: &'a RuleWithDaysOff, new_rule: &'a RuleWithDaysOff, now: u64) -> OldNames<'a> {
        let keeps_moments =
            old_rule.zone != new_rule.zone && !new_rule.is_frequent() && keeps_moments(old_rule, new_rule, now);
        OldNames { old_rule, new_rule, keeps_moments }
    }

    /// The name of a whole day or of a time in UTC always stays as it is.
    pub fn name_under_new_rule(&self, name: &str) -> String {
        match moment_named_by(self.old_rule, name) {
            Some(moment) if self.keeps_moments => self.new_rule.local_time_of(moment),
            _ => name.to_owned(),
        }
    }

    /// Returns the first day of the period to which a date of the old rule belongs.
    pub fn period_of(&self, period: Period, date: &Date) -> civil::Date {
        period.first_day(self.new_rule.day_named_by(&self.name_under_new_rule(&date.local_time)))
    }
}

/// Returns whether the new rule runs nearer to the moment of the old rule's next date than to its local time.
fn keeps_moments(old_rule: &RuleWithDaysOff, new_rule: &RuleWithDaysOff, now: u64) -> bool {
    let Some(next) = old_rule.occurrences_after(now, plan::date_search_horizon(now)).next() else { return false };
    let distance_in_zone_of = |rule| {
        let moment = moment_named_by(rule, &next.date.local_time)?;
        distance_to_nearest_date(new_rule, moment)
    };
    let Some(from_moment) = distance_in_zone_of(old_rule) else { return false };
    from_moment <= SAME_MOMENT_MS_MAX && distance_in_zone_of(new_rule).is_none_or(|from_name| from_moment < from_name)
}

/// Measures to the dates before days off move them.
fn distance_to_nearest_date(rule: &RuleWithDaysOff, moment: u64) -> Option<u64> {
    let margin_ms = (MOVE_DAYS_MAX as u64 + 1) * DAY_MS;
    let nearby = rule.occurrences_after(moment.saturating_sub(margin_ms), moment + margin_ms);
    nearby.map(|near| moment_named_by(rule, &near.date.local_time).unwrap_or(near.date.due_ms).abs_diff(moment)).min()
}

/// Returns `None` unless the name is a local time.
fn moment_named_by(rule: &RuleWithDaysOff, name: &str) -> Option<u64> {
    let local = name.trim_end_matches(SECOND_PASS_SUFFIX).parse::<DateTime>().ok()?;
    (name.len() > DAY_CHARS).then(|| rule.resolve_time(TimeInput::Local(local)))
}
