//! The occurrences that series will run in the near future. Series with the same dates are calculated only once.

use std::collections::BTreeMap;

use business::series::{self, Series, Settings, State, WorkTemplate};
use node::time::zones::TimeZones;
use prost::Message;
use scheduler::store::{Read, StoreError};

use super::calendar::RuleWithDaysOff;
use super::days_off::CalendarSnapshot;
use super::plan;

/// Active series of one namespace that are equal in the fields that `series` keeps.
#[derive(Clone, prost::Message)]
pub(crate) struct SeriesGroup {
    /// Only the rule, the overlap policy, the topic, the priority, the exclusions and the future dates of previous
    /// rules are set.
    #[prost(message, required, tag = "1")]
    pub series: Series,
    #[prost(uint64, tag = "2")]
    pub series_count: u64,
    /// The number of them that have a date which is due and has not run yet.
    #[prost(uint64, tag = "3")]
    pub overdue_series_count: u64,
}

/// Returns the series of a partition that have a date up to `until`, each with its namespace.
/// `visit_active` sees every active series of the wanted namespaces, which saves its caller a second scan.
pub(crate) fn read_series_groups(
    rows: &dyn Read,
    is_wanted_namespace: impl Fn(&str) -> bool,
    (now, until): (u64, u64),
    mut visit_active: impl FnMut(&str, &Series),
) -> Result<Vec<(String, SeriesGroup)>, StoreError> {
    let mut groups = BTreeMap::new();
    series::for_each(rows, |namespace, series| {
        if !is_wanted_namespace(namespace) || series.state() != State::Active {
            return Ok(());
        }
        visit_active(namespace, &series);
        let next_due_ms = series.next_date.as_ref().map_or(0, |next| next.due_ms);
        // `next_due_ms` is 0 if no next date is stored.
        let is_overdue = series.date_awaiting_previous_work.is_some()
            || series.dates_of_previous_rules.first().is_some_and(|date| date.due_ms <= now)
            || (1..=now).contains(&next_due_ms);
        if is_overdue || next_due_ms <= until {
            let Settings { rule, overlap, template: WorkTemplate { topic, priority, .. }, .. } = series.settings;
            let template = WorkTemplate { topic, priority, ..WorkTemplate::default() };
            let settings = Settings { rule, overlap, template, ..Settings::default() };
            let Series { excluded_dates, mut dates_of_previous_rules, .. } = series;
            dates_of_previous_rules.retain(|date| date.due_ms > now);
            let series = Series { settings, excluded_dates, dates_of_previous_rules, ..Series::default() };
            let key = (namespace.to_owned(), series.encode_to_vec());
            let group = groups.entry(key).or_insert(SeriesGroup { series, series_count: 0, overdue_series_count: 0 });
            group.series_count += 1;
            group.overdue_series_count += u64::from(is_overdue);
        }
        Ok(())
    })?;
    Ok(groups.into_iter().map(|((namespace, _), group)| (namespace, group)).collect())
}

/// Returns the timestamps of the dates that run after `now` and up to `until`. `rows` must have the calendars of the
/// namespace. Returns `None` if this node cannot calculate them.
pub(crate) fn occurrence_timestamps(
    rows: &dyn Read,
    zones: &TimeZones,
    (namespace, series): (&str, &Series),
    (now, until): (u64, u64),
) -> Option<Vec<u64>> {
    let rule = &series.settings.rule;
    let calendar = RuleWithDaysOff::from_rule(rule, zones)
        .ok()?
        .with_named_calendars(CalendarSnapshot::read(rows, namespace, rule).ok()?);
    let mut timestamps = Vec::new();
    let mut after = now;
    while let Some(first) = calendar.occurrences_after(after, until).next().map(|first| first.date) {
        let day_end_ms = calendar.first_and_last_ms(calendar.day_of(first.due_ms)).1.clamp(first.due_ms, until);
        match calendar.regular_day_timestamps(first.due_ms, day_end_ms) {
            // The whole day is off or excluded. An exclusion's `local_time` may be only a day, such as `2027-02-14`.
            Some(_)
                if first.is_day_off
                    || series
                        .excluded_dates
                        .iter()
                        .any(|day| calendar.is_on_or_moved_from(&first, &day.local_time)) => {}
            Some(mut day_timestamps) => {
                series.excluded_dates.iter().for_each(|date| day_timestamps.retain(|at| *at != date.due_ms));
                timestamps.append(&mut day_timestamps);
            }
            // The clocks change on this day, or dates were moved because of a day off. So check each date.
            None => {
                let day = calendar
                    .occurrences_after(after, day_end_ms)
                    .filter(|occurrence| plan::will_run(series, &calendar, &occurrence.date));
                timestamps.extend(day.map(|occurrence| occurrence.date.due_ms));
            }
        }
        after = day_end_ms;
    }
    for date in &series.dates_of_previous_rules {
        if date.due_ms > now && date.due_ms <= until && plan::will_run(series, &calendar, date) {
            timestamps.insert(timestamps.partition_point(|at| *at < date.due_ms), date.due_ms);
        }
    }
    Some(timestamps)
}

#[cfg(test)]
mod tests {
    use business::series::{Date, DaysOff, Rule};
    use proto::series::v1::DayOff;
    use scheduler::memory::MemoryStore;

    use super::*;

    /// The days cover a clock change in each direction, weekends and an exclusion.
    #[test]
    fn the_dates_are_those_that_the_timer_runs() {
        let zones = TimeZones::bundled();
        let rows = MemoryStore::default();
        let rules = ["*/20 * * * *", "30 2 * * *", "0 9-17 * * 1-5", ""].map(|cron| Rule {
            cron: cron.into(),
            every_s: if cron.is_empty() { 5_000 } else { 0 },
            zone: "Europe/Berlin".into(),
            ..Rule::default()
        });
        let weekend =
            |policy: DayOff| Some(DaysOff { calendars: Vec::new(), weekend_bits: 0x60, policy: policy.into() });
        let mut compared = 0;
        for (rule, days_off) in rules.iter().flat_map(|rule| [None, weekend(DayOff::Skip)].map(|off| (rule, off))) {
            for (start, hours) in ["2036-03-27T10:07:00Z", "2036-10-23T10:07:00Z"].iter().flat_map(|start| {
                (0..120).step_by(17).map(move |hours: u64| (start.parse::<jiff::Timestamp>().unwrap(), hours))
            }) {
                let now = start.as_millisecond() as u64 + hours * 3_600_000;
                let mut series = Series { handled_until: now, ..Series::default() };
                let until = now + 86_400_000;
                series.settings.rule = Rule { days_off: days_off.clone(), ..rule.clone() };
                let calendar = RuleWithDaysOff::from_rule(&series.settings.rule, &zones).unwrap();
                let second = calendar.occurrences_after(now, until).nth(1).map(|found| found.date);
                series.excluded_dates =
                    second.into_iter().chain([Date { local_time: "2036-03-28".into(), ..Date::default() }]).collect();
                let running = plan::next_runs(&series, &calendar, now, 80).into_iter().map(|found| found.date.due_ms);
                let expected: Vec<u64> = running.filter(|at| *at <= until).collect();
                compared += expected.len();
                assert_eq!(
                    occurrence_timestamps(&rows, &zones, ("shop", &series), (now, until)),
                    Some(expected),
                    "{series:?}"
                );
            }
        }
        assert!(compared > 1_000, "{compared}");
    }
}
