//! Lets an edit correct a mistyped rule.
//!
//! A monthly `0 9 25 * *` that is mistyped as `* 9 25 * *` or `0 9 25 1 *` has another period, so it cannot tell whether
//! this month has run. A rule with a forgotten zone names its dates by other days. A series therefore remembers its
//! dates from before an edit. If a later edit with the same period comes before any date is due, it starts from those.

use business::series::{BeforeEdits, Series, Settings};
use node::error::Error;

use super::LoadRule;
use crate::series::calendar::RuleWithDaysOff;
use crate::series::plan;

/// An edit that keeps the period counts as meant after this time, so that a later edit keeps its run.
const SAME_PERIOD_CORRECTION_MS_MAX: u64 = 86_400_000;

/// Returns the series and its rule as they were before the latest edits, if `new_rule` corrects those.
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

/// Returns what the series remembers after an edit that starts from `old_rule`.
pub(super) fn what_to_remember(
    stored: &Series,
    old_rule: &RuleWithDaysOff,
    new_rule: &RuleWithDaysOff,
    now: u64,
) -> Option<BeforeEdits> {
    let mut before = remembered(stored, now).cloned().or_else(|| current_dates(stored, old_rule, now))?;
    if old_rule.period() == new_rule.period() {
        before.expires_at = before.expires_at.min(now + SAME_PERIOD_CORRECTION_MS_MAX);
    }
    Some(before)
}

/// Returns `None` if the rule has no period or no future date.
fn current_dates(stored: &Series, stored_rule: &RuleWithDaysOff, now: u64) -> Option<BeforeEdits> {
    stored_rule.period()?;
    let next_date = plan::all_unhandled_dates(stored, stored_rule, now).find(|date| date.due_ms > now)?;
    Some(BeforeEdits {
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

fn remembered(series: &Series, now: u64) -> Option<&BeforeEdits> {
    series.before_edits.as_deref().filter(|before| now < before.expires_at)
}
