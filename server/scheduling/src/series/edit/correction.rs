//! Lets an edit correct a mistyped rule.
//!
//! A monthly `0 9 25 * *` that is mistyped as `* 9 25 * *` or `0 9 25 1 *` has another period, so it cannot tell whether
//! this month has run. A series therefore remembers its dates from before a change of period. If a later edit returns
//! to that period before any date is due, it starts from those dates.

use domain::series::{BeforeNewPeriod, Series, Settings};
use node::error::Error;

use super::LoadRule;
use crate::series::calendar::RuleWithDaysOff;
use crate::series::plan;

/// Returns the series and its rule as they were before it left the period of `new_rule`, if it still remembers that.
pub(super) fn series_before_mistake(
    stored: &Series,
    new_rule: &RuleWithDaysOff,
    now: u64,
    load_rule: LoadRule<'_>,
) -> Result<Option<(Series, RuleWithDaysOff)>, Error> {
    let Some(before) = remembered(stored, now).cloned() else { return Ok(None) };
    let Some(rule) = load_rule(&before.rule)?.filter(|rule| rule.period() == new_rule.period()) else {
        return Ok(None);
    };
    let series = Series {
        settings: Settings { rule: before.rule, ..stored.settings.clone() },
        handled_until: before.handled_until,
        last_handled_date_name: before.last_handled_date_name,
        dates_of_previous_rules: before.dates_of_previous_rules,
        first_day_of_rule: before.first_day_of_rule,
        last_date_name_of_previous_rules: before.last_date_name_of_previous_rules,
        excluded_dates: before.excluded_dates,
        ..stored.clone()
    };
    Ok(Some((series, rule)))
}

/// Returns what the series remembers after an edit that corrects nothing.
pub(super) fn what_to_remember(
    stored: &Series,
    stored_rule: &RuleWithDaysOff,
    new_rule: &RuleWithDaysOff,
    now: u64,
) -> Option<BeforeNewPeriod> {
    if let Some(before) = remembered(stored, now) {
        return Some(before.clone());
    }
    if new_rule.period() == Some(stored_rule.period()?) {
        return None;
    }
    let next_date = plan::all_unhandled_dates(stored, stored_rule, now).find(|date| date.due_ms > now)?;
    Some(BeforeNewPeriod {
        expires_at: next_date.due_ms,
        rule: stored.settings.rule.clone(),
        handled_until: stored.handled_until,
        last_handled_date_name: stored.last_handled_date_name.clone(),
        dates_of_previous_rules: stored.dates_of_previous_rules.clone(),
        first_day_of_rule: stored.first_day_of_rule.clone(),
        last_date_name_of_previous_rules: stored.last_date_name_of_previous_rules.clone(),
        excluded_dates: stored.excluded_dates.clone(),
    })
}

fn remembered(series: &Series, now: u64) -> Option<&BeforeNewPeriod> {
    series.before_new_period.as_deref().filter(|before| now < before.expires_at)
}
