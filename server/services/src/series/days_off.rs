//! The days off of a series: its weekend and the days of its calendars. This module decides what happens on each day.

use business::calendar::{self, Calendar, KOREAN_HOLIDAYS_ID};
use business::series::{self, Rule};
use jiff::civil::Date;
use node::validate::{Violations, quote_value};
use proto::series::v1::{self, DayOff};
use scheduler::store::{Read, StoreError};

use super::holidays;

/// The maximum number of days by which an occurrence moves.
pub(super) const MOVE_DAYS_MAX: usize = 31;
/// The end of the note of an occurrence that would move into the past.
pub(super) const MOVED_INTO_PAST_NOTE_SUFFIX: &str = "is before the series could run";
const CALENDARS_MAX: usize = 8;
const WEEKDAYS: [&str; 7] = ["MON", "TUE", "WED", "THU", "FRI", "SAT", "SUN"];
const SATURDAY_AND_SUNDAY: u32 = 0b110_0000;
const WHOLE_WEEK: u32 = 0b111_1111;

/// The calendars of a rule, from one snapshot of a partition.
#[derive(Clone, Debug, Default)]
pub struct CalendarSnapshot {
    pub(super) calendars: Vec<Calendar>,
    /// The number of changes of the namespace's calendars; 0 if the rule uses none.
    pub(super) change_count: u64,
}

impl CalendarSnapshot {
    /// Reads the calendars of a rule. A calendar that does not exist has no days.
    pub fn read(rows: &dyn Read, namespace: &str, rule: &Rule) -> Result<CalendarSnapshot, StoreError> {
        let calendars = rule
            .calendar_ids()
            .iter()
            .map(|id| calendar::get_or_empty(rows, namespace, id))
            .collect::<Result<_, _>>()?;
        Ok(CalendarSnapshot { calendars, change_count: CalendarSnapshot::read_change_count(rows, namespace, rule)? })
    }

    /// Replaces the calendars that have a new form in `proposed`.
    pub(super) fn with_replaced(mut self, proposed: &[Calendar]) -> CalendarSnapshot {
        for calendar in &mut self.calendars {
            if let Some(new) = proposed.iter().find(|new| new.id == calendar.id) {
                calendar.clone_from(new);
            }
        }
        self
    }

    /// Reads only the number of changes.
    pub(super) fn read_change_count(rows: &dyn Read, namespace: &str, rule: &Rule) -> Result<u64, StoreError> {
        if rule.calendar_ids().is_empty() { Ok(0) } else { calendar::change_count(rows, namespace) }
    }

    /// Returns the ids of the calendars that do not exist.
    pub(super) fn missing_ids(&self) -> impl Iterator<Item = &str> {
        self.calendars.iter().filter(|calendar| calendar.is_deleted).map(|calendar| calendar.id.as_str())
    }
}

/// The days off of a rule, and its policy for them.
#[derive(Debug)]
pub(super) struct DaysOff {
    pub policy: DayOff,
    /// One bit for each weekday that is off. Monday is the lowest bit.
    weekend_bits: u32,
    pub snapshot: CalendarSnapshot,
}

/// What a series does on one day. A `note` explains to the user why occurrences move or do not run.
#[derive(Clone, Debug)]
pub(super) enum DayPlan {
    /// It runs its own occurrences.
    RunsOwnDates,
    /// It runs the occurrences of a day off.
    RunsMovedDates { from: Date, note: String },
    /// Its occurrences do not run.
    Off { note: String },
}

impl DaysOff {
    pub fn new(stored: &series::DaysOff) -> DaysOff {
        let policy = DayOff::try_from(stored.policy).unwrap_or(DayOff::Skip);
        DaysOff { policy, weekend_bits: stored.weekend_bits, snapshot: CalendarSnapshot::default() }
    }

    /// Returns why a day is off, such as `2027-12-26 is a Sunday`, or `None` for a business day.
    pub fn day_off_reason(&self, day: Date) -> Option<String> {
        let date = day.to_string();
        let listed = self.snapshot.calendars.iter().find_map(|calendar| {
            let is_built_in =
                calendar.id == KOREAN_HOLIDAYS_ID && calendar.removed_built_in_days.binary_search(&date).is_err();
            let name = calendar
                .days
                .get(&date)
                .cloned()
                .or_else(|| is_built_in.then(|| holidays::korean_holiday_name(day))?)?;
            let id = &calendar.id;
            Some(if name.is_empty() { format!("{date} is in {id}") } else { format!("{date} is {name} ({id})") })
        });
        let is_weekend = self.weekend_bits & (1 << day.weekday().to_monday_zero_offset()) != 0;
        listed.or_else(|| is_weekend.then(|| format!("{date} is a {:?}", day.weekday())))
    }

    /// Returns what happens on a day, or `None` if nothing does. `matches` returns whether the rule has occurrences on
    /// a day, and `is_too_early` whether the series can no longer run on it.
    pub fn plan_for_day(
        &self,
        day: Date,
        matches: impl Fn(Date) -> bool,
        is_too_early: impl Fn(Date) -> bool,
    ) -> Option<DayPlan> {
        if !matches(day) {
            let from = self.day_moved_here(day, &matches)?;
            return Some(DayPlan::RunsMovedDates {
                from,
                note: format!("{}, runs on {day}", self.day_off_reason(from)?),
            });
        }
        let Some(reason) = self.day_off_reason(day) else { return Some(DayPlan::RunsOwnDates) };
        let note = match self.business_day_for(day) {
            _ if self.policy == DayOff::Skip => reason,
            None => format!("{reason}, and there is no business day within {MOVE_DAYS_MAX} days"),
            Some(to) if matches(to) || self.day_moved_here(to, &matches) != Some(day) => {
                format!("{reason}, merged with the run on {to}")
            }
            Some(to) if is_too_early(to) => format!("{reason}, and {to} {MOVED_INTO_PAST_NOTE_SUFFIX}"),
            // The occurrences move, and appear in the plan of the day to which they move.
            Some(_) => return None,
        };
        Some(DayPlan::Off { note })
    }

    /// Returns the business day to which the occurrences of a day move. That is the day itself unless it is off.
    pub fn business_day_for(&self, day: Date) -> Option<Date> {
        let mut days = std::iter::once(day).chain(self.days_in_reach(day, self.policy == DayOff::Next));
        days.find(|day| self.day_off_reason(*day).is_none())
    }

    /// Returns the day off whose occurrences move to this day. Of several such days it takes the nearest. A moved
    /// occurrence keeps its original local time as its name, such as `2027-02-14T09:00`, and this choice makes the
    /// occurrences run in the order of those names.
    fn day_moved_here(&self, day: Date, matches: impl Fn(Date) -> bool) -> Option<Date> {
        let days_off = self.days_in_reach(day, self.policy == DayOff::Previous);
        let origin = days_off.take_while(|other| self.day_off_reason(*other).is_some()).find(|other| matches(*other));
        origin.filter(|_| self.day_off_reason(day).is_none())
    }

    /// Returns the days within the reach of a move, nearest first.
    fn days_in_reach(&self, day: Date, is_forward: bool) -> impl Iterator<Item = Date> {
        let step = move |day: &Date| if is_forward { day.tomorrow().ok() } else { day.yesterday().ok() };
        std::iter::successors(step(&day), step).take(if self.policy == DayOff::Skip { 0 } else { MOVE_DAYS_MAX })
    }

    /// Describes the days off and the policy in English.
    pub fn describe(&self) -> String {
        let calendars = self.snapshot.calendars.iter().map(|calendar| format!("the days of {}", calendar.id));
        let days: Vec<String> = weekdays(self.weekend_bits).map(str::to_owned).chain(calendars).collect();
        let days = days.join(", ");
        match self.policy {
            DayOff::Next => format!("Moves to the next business day from {days}."),
            DayOff::Previous => format!("Moves to the previous business day from {days}."),
            DayOff::Skip | DayOff::Unspecified => format!("Skips {days}."),
        }
    }
}

/// Returns whether a series has any field about days off.
fn has_days_off_fields(requested: &v1::Series) -> bool {
    // `day_off` is the policy, and 0 is `DayOff::Unspecified`.
    !requested.calendars.is_empty() || !requested.weekend.is_empty() || requested.day_off != 0
}

/// Validates the fields about days off, and returns their stored form. `is_interval` means that the series repeats at a
/// fixed interval (`every`); its occurrences can be skipped, but not moved.
pub(super) fn parse_days_off(v: &mut Violations, requested: &v1::Series, is_interval: bool) -> Option<series::DaysOff> {
    if !has_days_off_fields(requested) {
        return None;
    }
    let policy = match DayOff::try_from(requested.day_off) {
        Ok(DayOff::Unspecified | DayOff::Skip) => DayOff::Skip,
        Ok(policy) if !is_interval => policy,
        parsed => {
            v.push(
                "day_off",
                if parsed.is_ok() { "expected SKIP with every" } else { "expected SKIP, NEXT or PREVIOUS" },
            );
            return None;
        }
    };
    let weekend = match requested.weekend.as_str() {
        "" if policy == DayOff::Skip => Some(0),
        "" => Some(SATURDAY_AND_SUNDAY),
        text => parse_weekend(text),
    };
    v.require(weekend.is_some(), "weekend", || {
        format!("expected up to six weekdays such as \"SAT,SUN\", or \"NONE\", got {}", quote_value(&requested.weekend))
    });
    v.require(weekend != Some(0) || !requested.calendars.is_empty(), "calendars", || {
        "expected a calendar or a weekend, because the series has no days off otherwise".into()
    });
    v.require(requested.calendars.len() <= CALENDARS_MAX, "calendars", || {
        format!("expected at most {CALENDARS_MAX} calendars, got {}", requested.calendars.len())
    });
    v.require(!is_interval || !requested.time_zone.is_empty(), "time_zone", || {
        "expected the zone of the days off, such as \"Asia/Seoul\"".into()
    });
    let mut calendars: Vec<String> = requested.calendars.iter().take(CALENDARS_MAX).cloned().collect();
    calendars.iter().for_each(|id| check_calendar_id(v, "calendars", id));
    calendars.sort();
    calendars.dedup();
    Some(series::DaysOff { calendars, weekend_bits: weekend?, policy: policy.into() })
}

/// Checks the id of a calendar. It has the syntax of the series ids that every feature level accepts.
pub(super) fn check_calendar_id(v: &mut Violations, field: &str, id: &str) {
    v.require(business::tag_id::is_valid_before_level_3(id), field, || {
        format!("expected 1 to 64 characters of [A-Za-z0-9._-], got {}", quote_value(id))
    });
}

fn parse_weekend(text: &str) -> Option<u32> {
    if text.trim().eq_ignore_ascii_case("NONE") {
        return Some(0);
    }
    let index = |name: &str| WEEKDAYS.iter().position(|known| known.eq_ignore_ascii_case(name.trim()));
    text.split(',').try_fold(0, |bits, name| Some(bits | (1 << index(name)?))).filter(|bits| *bits != WHOLE_WEEK)
}

/// Formats a weekend as a caller writes it.
pub(super) fn weekend_text(weekend: u32) -> String {
    if weekend == 0 { "NONE".to_owned() } else { weekdays(weekend).collect::<Vec<_>>().join(",") }
}

fn weekdays(bits: u32) -> impl Iterator<Item = &'static str> {
    WEEKDAYS.into_iter().enumerate().filter(move |(index, _)| bits & (1 << *index) != 0).map(|(_, name)| name)
}
