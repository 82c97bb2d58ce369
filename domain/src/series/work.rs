//! The work of an occurrence: an ordinary trigger in the caller's topic.

use scheduler::command::{Label, Schedule, When};

use super::record::{Date, Series};

/// The prefix of work ids. The id of the series follows as a `{tag}`, so the work hashes to the partition of its
/// series.
pub const WORK_ID_PREFIX: &str = "bosingak.series.";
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
        // The id ends with the local date and time, such as `2027-02-14T00:00`.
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
