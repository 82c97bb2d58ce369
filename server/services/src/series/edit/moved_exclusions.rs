//! Lets the exclusions of a series follow their runs to a new rule.
//!
//! An exclusion names a date, such as `2027-03-25T09:00`, or a whole day. It would miss the run of a rule that has
//! another time or day.

use business::series::Date;
use jiff::civil;
use node::error::Error;

use super::{Edit, exclude};
use crate::series::calendar::{Period, RuleWithDaysOff};
use crate::series::times;

/// Returns the exclusions under the new rule, which begins on `first_day`. One whose period gets no new date stays as
/// it is, so that it counts again if a later edit restores its date.
pub(super) fn move_all(
    edit: &Edit<'_>,
    period: Period,
    first_day: civil::Date,
    warnings: &mut Vec<String>,
) -> Vec<Date> {
    let mut exclusions: Vec<Date> = Vec::new();
    for stored in &edit.series.excluded_dates {
        let mut exclusion = stored.clone();
        if stored.due_ms > edit.now
            && let Some(new) = new_date_for(edit, period, stored)
            && edit.new_rule.day_named_by(&new.local_time) >= first_day
        {
            if edit.new_rule.is_on_or_moved_from(&new, &stored.local_time) {
                exclusion.due_ms = stored.due_ms.max(new.due_ms);
            } else {
                exclusion = Date { local_time: new.local_time, due_ms: new.due_ms, ..Date::default() };
            }
        }
        if exclusion.local_time != stored.local_time {
            warnings.push(format!("the exclusion of {} moves to {}", stored.local_time, exclusion.local_time));
        }
        if exclusions.iter().all(|other| other.local_time != exclusion.local_time) {
            exclusions.push(exclusion);
        }
    }
    exclusions.sort_by_key(|exclusion| exclusion.due_ms);
    exclusions
}

/// Returns the new rule's date in the period of the excluded run.
fn new_date_for(edit: &Edit<'_>, period: Period, exclusion: &Date) -> Option<Date> {
    let (period, excluded_date) = match excluded_old_date(edit, exclusion) {
        Some(date) => (period, date),
        // The old rule has no run here, so the exclusion must not take the run of another day.
        None => (Period::Day, exclusion.clone()),
    };
    let wanted_period = edit.period_of_old(period, &excluded_date);
    edit.dates_of_new_rule_around(exclusion.due_ms).find(|new| period.of(edit.new_rule, new) == wanted_period)
}

/// Rejects an edit without a period if a future exclusion would no longer exclude anything.
pub(super) fn check_none_is_lost(edit: &Edit<'_>) -> Result<(), Error> {
    let is_lost = |exclusion: &&Date| {
        exclusion.due_ms > edit.now
            && excluded_old_date(edit, exclusion).is_some()
            && excluded_date_of(edit.new_rule, &exclusion.local_time).is_none()
    };
    let Some(lost) = edit.series.excluded_dates.iter().find(is_lost) else { return Ok(()) };
    let Date { local_time: name, .. } = lost;
    let description = format!(
        "expected a rule that has the excluded occurrence {name}. Undo that exclusion (`bosingak series exclude {} \
         {name} --undo`), change the rule, and then exclude the new occurrence",
        edit.series.id
    );
    // The Spring starter recognizes this error by its field.
    Err(Error::invalid("series.status.excluded", description))
}

fn excluded_old_date(edit: &Edit<'_>, exclusion: &Date) -> Option<Date> {
    let name = &exclusion.local_time;
    exclude::find_date_of_previous_rules(edit.series, edit.old_rule, name)
        .or_else(|| excluded_date_of(edit.old_rule, name))
}

/// Returns the first date of a rule to which the exclusion with this name applies.
fn excluded_date_of(rule: &RuleWithDaysOff, name: &str) -> Option<Date> {
    match times::parse_day(name) {
        Some(day) => exclude::first_date_of_day(rule, day),
        None => exclude::find_named_date(&[], rule, name).ok().filter(|date| date.local_time == name),
    }
}
