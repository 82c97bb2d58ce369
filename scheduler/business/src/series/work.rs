//! The work of an occurrence: an ordinary trigger in the caller's topic.

use scheduler::command::{Label, Schedule, When};

use super::WORK_ID_PREFIX;
use super::record::{Date, Series};

/// A date counts as missed if it is more than this late.
pub const MISSED_AFTER_MS: u64 = 60_000;
/// The start of the name of a manual run's date.
pub(super) const MANUAL_NAME_PREFIX: &str = "manual-";
/// The key of the label that names the series.
pub const SERIES_LABEL_KEY: &str = "series";

/// Returns the command that schedules the work of the occurrence `date`.
pub fn work_schedule_command(namespace: &str, series: &Series, date: &Date) -> Schedule {
    let template = series.settings.template.clone();
    let mut labels = template.labels;
    labels.push(Label { key: SERIES_LABEL_KEY.to_owned(), value: series.id.clone() });
    labels.sort();
    Schedule {
        namespace: namespace.to_owned(),
        // The id of the series is the `{tag}`, so the work hashes to the partition of its series. The id ends with the
        // local date and time, such as `2027-02-14T00:00`.
        id: format!("{WORK_ID_PREFIX}{{{}}}.{}", series.id, date.local_time),
        topic: template.topic,
        when: Some(When::At(date.due_ms)),
        shard_key: template.shard_key,
        payload: template.payload,
        labels,
        priority: template.priority,
        retry: template.retry,
        traceparent: series.traceparent.clone(),
        ..Schedule::default()
    }
}

/// Returns the id of the series and the name of the date in the id of its work.
pub(super) fn parse_work_id(id: &str) -> Option<(&str, &str)> {
    id.strip_prefix(WORK_ID_PREFIX)?.strip_prefix('{')?.split_once("}.")
}

impl Date {
    /// Returns whether a caller has requested this run, outside the schedule.
    pub fn is_manual(&self) -> bool {
        self.local_time.starts_with(MANUAL_NAME_PREFIX)
    }
}
