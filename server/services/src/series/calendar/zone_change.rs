//! How the dates of an old rule count under a new rule that has another zone.
//!
//! Such an edit has one of two meanings. `0 9 1 * *`, moved from Seoul to New York, keeps its local time: the run of
//! 1 March belongs to March, although New York still had February. `0 18 * * *` in UTC, rewritten as `0 3 * * *` in
//! Seoul, keeps its moment: the run of the 1st is the one that the new rule has on the 2nd.

use business::series::Date;
use jiff::Span;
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
    new_rule: &'a RuleWithDaysOff,
    /// Absent if the dates keep their names.
    renaming: Option<Renaming>,
}

/// How the names differ if the new rule keeps the moments of the old one.
struct Renaming {
    /// From the day in an old name to the day in the new one.
    days: Span,
    /// The rest of a new name, such as `T03:00`.
    time: String,
}

impl<'a> OldNames<'a> {
    pub fn new(old_rule: &RuleWithDaysOff, new_rule: &'a RuleWithDaysOff, now: u64) -> OldNames<'a> {
        let may_keep_moments = old_rule.zone != new_rule.zone && !new_rule.is_frequent();
        let renaming = if may_keep_moments { find_renaming(old_rule, new_rule, now) } else { None };
        OldNames { new_rule, renaming }
    }

    /// The name of a whole day or of a time in UTC always stays as it is.
    pub fn name_under_new_rule(&self, name: &str) -> String {
        match (&self.renaming, parse_local_time(name)) {
            (Some(Renaming { days, time }), Some(local)) => format!("{}{time}", local.date().saturating_add(days)),
            _ => name.to_owned(),
        }
    }

    /// Returns the first day of the period to which a date of the old rule belongs.
    pub fn period_of(&self, period: Period, date: &Date) -> civil::Date {
        period.first_day(self.new_rule.day_named_by(&self.name_under_new_rule(&date.local_time)))
    }
}

/// Returns `None` unless the new rule runs nearer to the moment of the old rule's next date than to its local time.
///
/// The days come from the new rule's date, and not from the moment itself: 08:00 on the 1st in Seoul is in the previous
/// month in UTC, but it is the run that `0 0 1 * *` in UTC has an hour later.
fn find_renaming(old_rule: &RuleWithDaysOff, new_rule: &RuleWithDaysOff, now: u64) -> Option<Renaming> {
    let next = old_rule.occurrences_after(now, plan::date_search_horizon(now)).next()?;
    let old_time = parse_local_time(&next.date.local_time)?;
    let nearest_in_zone_of =
        |rule: &RuleWithDaysOff| nearest_date(new_rule, rule.resolve_time(TimeInput::Local(old_time)));
    let (from_moment, new_name) = nearest_in_zone_of(old_rule)?;
    let is_nearer_by_name = nearest_in_zone_of(new_rule).is_some_and(|(from_name, _)| from_name <= from_moment);
    if from_moment > SAME_MOMENT_MS_MAX || is_nearer_by_name {
        return None;
    }
    let (new_day, time) = new_name.split_at_checked(DAY_CHARS)?;
    Some(Renaming { days: new_day.parse::<civil::Date>().ok()? - old_time.date(), time: time.to_owned() })
}

/// Returns its distance and its name. It measures to the dates before days off move them.
fn nearest_date(rule: &RuleWithDaysOff, moment: u64) -> Option<(u64, String)> {
    let margin_ms = (MOVE_DAYS_MAX as u64 + 1) * DAY_MS;
    let nearby = rule.occurrences_after(moment.saturating_sub(margin_ms), moment + margin_ms);
    let with_distance = |Date { local_time, due_ms, .. }| {
        let at = parse_local_time(&local_time).map_or(due_ms, |local| rule.resolve_time(TimeInput::Local(local)));
        (at.abs_diff(moment), local_time)
    };
    nearby.map(|near| with_distance(near.date)).min()
}

/// Returns `None` for the name of a whole day or of a time in UTC.
fn parse_local_time(name: &str) -> Option<DateTime> {
    name.trim_end_matches(SECOND_PASS_SUFFIX).parse().ok().filter(|_| name.len() > DAY_CHARS)
}
