//! Finds the rules whose defaults would silently leave out months or years, or shift the time of day. Their authors
//! must state what they mean.
//!
//! Only a new rule is rejected. A series that already has such a rule keeps it, so that an application which sends it
//! at every start still starts.

use business::series::Rule;
use input::rrule::Gap;
use jiff::ToSpan;
use node::error::Error;
use proto::series::v1::DayOff;

use super::{CYCLE_START, CYCLE_YEARS, DAY_S, DayRule, LocalRule, Recurrence, RuleWithDaysOff};
use crate::series::days_off::DaysOff;
use crate::series::times;

/// A weekly rule has at least so many days in a month.
const WEEKLY_DAYS_MIN: usize = 4;

impl RuleWithDaysOff {
    /// Rejects a rule that leaves open what it means. `rule` is the stored form of `self`. That form has SKIP also if
    /// the caller chose no policy, so `requested_day_off` is the value from the request.
    pub fn check_unambiguous(&self, rule: &Rule, requested_day_off: DayOff, now: u64) -> Result<(), Error> {
        let Recurrence::Local(local) = &self.recurrence else {
            return self.check_interval(rule, requested_day_off, now);
        };
        if !rule.rrule.is_empty()
            && let Some(Gap { first_day, filling_rule, omitting_rule }) = Gap::find(&rule.rrule, local.start)
        {
            let description = format!(
                "expected a rule that says what to do in the months or years that lack its date. To run on the nearest \
                 date then, such as {first_day}, write {filling_rule:?}. To leave them out, write {omitting_rule:?}"
            );
            return Err(Error::invalid("series.rrule", description));
        }
        if requested_day_off == DayOff::Unspecified
            && self.days_off.as_ref().is_some_and(|days_off| local.can_lose_rare_date(days_off))
        {
            let description = "expected a policy, because a day off would cancel a run of a rule that is rarer than \
                               weekly. To move that run to a business day, set day_off (--day-off in the CLI) to \
                               PREVIOUS or NEXT. To leave it out, set it to SKIP";
            return Err(Error::invalid("series.day_off", description));
        }
        Ok(())
    }

    fn check_interval(&self, rule: &Rule, requested_day_off: DayOff, now: u64) -> Result<(), Error> {
        if rule.zone.is_empty() && !rule.start.is_empty() {
            let expected = "expected the zone of start, such as \"Asia/Seoul\" or \"UTC\"";
            return Err(Error::invalid("series.time_zone", expected));
        }
        if let Some(description) = self.describe_ignored_zone(now) {
            return Err(Error::invalid("series.every", description));
        }
        if requested_day_off == DayOff::Unspecified && self.days_off.is_some() && i64::from(rule.every_s) > 7 * DAY_S {
            let description = "expected a policy, because a day off would cancel a run of a rule that is rarer than \
                               weekly. To move that run to a business day, use an rrule such as \
                               \"FREQ=DAILY;INTERVAL=14\", and set day_off (--day-off in the CLI) to PREVIOUS or NEXT. \
                               To leave it out, set it to SKIP";
            return Err(Error::invalid("series.day_off", description));
        }
        Ok(())
    }

    /// Describes how an interval ignores its time zone, and how to correct it. Returns `None` if that changes no date.
    pub(super) fn describe_ignored_zone(&self, now: u64) -> Option<String> {
        let Recurrence::Interval { step_s, has_start, .. } = self.recurrence else { return None };
        let now = times::timestamp_from_seconds((now / 1_000).cast_signed());
        let offset = self.zone.to_offset(now);
        let next_offset = self.zone.following(now).next().map_or(offset, |change| change.offset());
        let is_whole_days = step_s % DAY_S == 0;

        if is_whole_days && next_offset != offset {
            return Some(format!(
                "every ignores the clock changes of the time zone, so its local time would shift. To keep the local \
                 time, use a cron rule, or the rrule \"FREQ=DAILY;INTERVAL={}\" with a start. For a fixed interval, \
                 use the zone \"UTC\"",
                step_s / DAY_S
            ));
        }

        // Days off need the zone. If the interval has no fixed times of day either, nothing is ignored.
        let has_times_of_day = is_whole_days || DAY_S % step_s == 0;
        if has_start || (self.days_off.is_some() && !has_times_of_day) {
            return None;
        }
        let is_aligned = [offset, next_offset].iter().all(|offset| i64::from(offset.seconds()) % step_s == 0);
        let description = "every ignores the time zone without a start, and counts from 00:00 UTC. To count from a \
                           local time, set start, such as \"2027-01-01T00:00\", or use a cron rule. To count in UTC, \
                           use the zone \"UTC\"";
        (!is_aligned).then(|| description.to_owned())
    }
}

impl LocalRule {
    /// Returns whether the rule is rarer than weekly in every month, and one of its days can be a day off.
    fn can_lose_rare_date(&self, days_off: &DaysOff) -> bool {
        let first_day = match self.days {
            DayRule::Cron(_) => CYCLE_START,
            DayRule::Rrule(_) => self.start.date(),
        };
        let end = first_day.saturating_add(CYCLE_YEARS.years());
        // A calendar can get any day later.
        let has_calendars = !days_off.snapshot.calendars.is_empty();

        let mut can_be_off = false;
        let mut count_in_month = 0;
        for day in first_day.series(1.day()).take_while(|day| *day < end) {
            if day.day() == 1 {
                count_in_month = 0;
            }
            let is_match = match &self.days {
                DayRule::Cron(cron) => cron.matches_in_any_year(day),
                DayRule::Rrule(rrule) => rrule.matches(day),
            };
            if !is_match {
                continue;
            }
            count_in_month += 1;
            if count_in_month == WEEKLY_DAYS_MIN {
                return false;
            }
            can_be_off = can_be_off || has_calendars || days_off.day_off_reason(day).is_some();
        }
        can_be_off
    }
}
