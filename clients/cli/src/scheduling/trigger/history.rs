//! Reads and describes the history of triggers: their failures, and the executors that hold them.

use client::Client;
use proto::v1::{AttemptTiming, FailedAttempt, GetRequest, HistoryLevel, RunningAttempt, Trigger, TriggerState};

use super::{format_exact_state, format_labels, format_payload_of, format_state};
use crate::common::failure::none_if_not_found;
use crate::common::table::{Table, escape_controls, truncate_to_width};
use crate::common::timestamp;

pub async fn get(client: &Client, id: String) -> Result<Trigger, client::Error> {
    client.get(GetRequest { id, with_history: true, ..Default::default() }).await
}

/// Describes in one line what has become of a trigger, or why that is unknown.
pub async fn fetch_result(client: &Client, id: String) -> String {
    match none_if_not_found(get(client, id).await) {
        Ok(Some(trigger)) => {
            let failure = last_failure(&trigger).map(|failure| format!("; failure {}", describe_failure(failure)));
            format!(
                "{}, due {}{}",
                format_exact_state(&trigger),
                timestamp::format_with_relative(trigger.due),
                failure.unwrap_or_default()
            )
        }
        Ok(None) => "unknown: the trigger is past its retention".to_owned(),
        Err(error) => format!("unknown: {error}"),
    }
}

pub fn failures(trigger: &Trigger) -> &[FailedAttempt] {
    trigger.history.as_ref().map_or(&[], |history| &history.failures)
}

fn last_failure(trigger: &Trigger) -> Option<&FailedAttempt> {
    failures(trigger).last()
}

/// Returns `attempt`, the number of failures since the last requeue. An abort records at least 1 for any trigger that
/// may have been delivered, so the history corrects that value, if it was kept.
pub fn failed_attempts(trigger: &Trigger) -> u32 {
    let kept = trigger.history.as_ref().map(|history| history.kept());
    let has_history = matches!(kept, Some(HistoryLevel::Labels | HistoryLevel::Full));
    if trigger.state() != TriggerState::Aborted || trigger.attempt != 1 || !has_history {
        return trigger.attempt;
    }
    let has_failed_since_requeue = last_failure(trigger).is_some_and(|failure| !failure.dead_lettered);
    has_failed_since_requeue.into()
}

fn running_attempt(trigger: &Trigger) -> Option<&RunningAttempt> {
    trigger.history.as_ref()?.running.as_ref()
}

/// Describes a failure, starting with its number.
pub fn describe_failure(FailedAttempt { number, time, executor, error, dead_lettered, .. }: &FailedAttempt) -> String {
    let place = if executor.is_empty() { String::new() } else { format!(" on {executor}") };
    let effect = if *dead_lettered { " (dead-lettered)" } else { "" };
    format!("{number} at {}{place}{effect}: {error}", timestamp::format(*time))
}

fn format_time_until_outcome(timing: AttemptTiming) -> String {
    input::duration::format(timing.until_outcome.and_then(|duration| duration.try_into().ok()).unwrap_or_default())
}

/// Describes how long the last attempt took, if that is known.
fn describe_timing(trigger: &Trigger) -> Option<String> {
    let timing = trigger.receipt.as_ref()?.timing?;
    let delivered = timestamp::format(timing.delivered);
    Some(format!("{} from the delivery at {delivered}, including any prefetching", format_time_until_outcome(timing)))
}

/// Describes each failure for which `describe` has a text, after its number.
fn describe_each_failure(trigger: &Trigger, describe: impl Fn(&FailedAttempt) -> Option<String>) -> String {
    let numbered = |failure: &FailedAttempt| Some(format!("{}: {}", failure.number, describe(failure)?));
    failures(trigger).iter().filter_map(numbered).collect::<Vec<_>>().join(", ")
}

/// Names the executor that holds a trigger, and since when.
pub fn describe_holder(trigger: &Trigger) -> Option<String> {
    let RunningAttempt { executor, since, .. } = running_attempt(trigger)?;
    Some(format!("{executor} since at least {}", timestamp::format_with_relative(*since)))
}

/// Returns the rows of `trigger get`. Those that do not apply are empty.
pub fn detail_rows(trigger: &Trigger) -> impl Iterator<Item = (&'static str, String)> {
    let not_kept = match trigger.history.as_ref().map(|history| history.kept()) {
        Some(HistoryLevel::None) => "labels, failures and payload",
        Some(HistoryLevel::Labels) => "payload",
        _ => "",
    };
    [
        ("HELD BY", describe_holder(trigger).unwrap_or_default()),
        ("TOOK", describe_timing(trigger).unwrap_or_default()),
        ("NOT KEPT", not_kept.to_owned()),
    ]
    .into_iter()
    .chain(failures(trigger).iter().map(|failure| ("FAILURE", describe_failure(failure))))
    .chain([
        ("FAILED IN", describe_each_failure(trigger, |failure| failure.timing.map(format_time_until_outcome))),
        ("REQUEUED", describe_each_failure(trigger, |failure| Some(timestamp::format(Some(failure.requeued?))))),
    ])
    .map(|(label, text)| (label, escape_controls(&text)))
}

pub fn table(triggers: &[Trigger]) -> Table {
    let mut table = Table::new(&["ID", "TOPIC", "STATE", "DUE", "FAILED", "LABELS", "PAYLOAD", "LAST ERROR"]);
    for trigger in triggers {
        let failure = last_failure(trigger);
        table.add_row([
            trigger.id.clone(),
            trigger.topic.clone(),
            format_state(trigger),
            timestamp::format(trigger.due),
            // Unlike `attempt`, the number includes the failures before a requeue.
            failure.map_or_else(|| failed_attempts(trigger), |failure| failure.number).to_string(),
            truncate_to_width(&format_labels(trigger), 40),
            truncate_to_width(&format_payload_of(trigger), 40),
            truncate_to_width(failure.map_or(&trigger.last_error, |failure| &failure.error), 60),
        ]);
    }
    table
}

pub fn running_table(triggers: &[Trigger]) -> Table {
    let mut table = Table::new(&["ID", "TOPIC", "ATTEMPT", "EXECUTOR", "HELD SINCE"]);
    for trigger in triggers {
        let RunningAttempt { attempt, executor, since } = running_attempt(trigger).cloned().unwrap_or_default();
        let since = timestamp::format_with_relative(since);
        table.add_row([trigger.id.clone(), trigger.topic.clone(), attempt.to_string(), executor, since]);
    }
    table
}

#[cfg(test)]
mod tests {
    use proto::v1::TriggerHistory;

    use super::*;

    #[test]
    fn the_delivery_of_an_aborted_trigger_is_not_a_failure() {
        let count = |state: TriggerState, attempt, kept: HistoryLevel, failure_count| {
            let failures = vec![FailedAttempt::default(); failure_count];
            let history = Some(TriggerHistory { kept: kept.into(), failures, ..TriggerHistory::default() });
            failed_attempts(&Trigger { state: state.into(), attempt, history, ..Trigger::default() })
        };
        assert_eq!(count(TriggerState::Aborted, 1, HistoryLevel::Labels, 0), 0);
        assert_eq!(count(TriggerState::Aborted, 1, HistoryLevel::Labels, 1), 1);
        assert_eq!(count(TriggerState::Aborted, 1, HistoryLevel::None, 0), 1);
        assert_eq!(count(TriggerState::Aborted, 2, HistoryLevel::None, 0), 2);
        assert_eq!(count(TriggerState::Completed, 1, HistoryLevel::None, 0), 1);
    }

    #[test]
    fn an_aborted_trigger_does_not_count_the_failures_before_its_requeue() {
        let failures = vec![FailedAttempt { dead_lettered: true, ..FailedAttempt::default() }];
        let history = Some(TriggerHistory { kept: HistoryLevel::Labels.into(), failures, ..TriggerHistory::default() });
        let trigger = Trigger { state: TriggerState::Aborted.into(), attempt: 1, history, ..Trigger::default() };
        assert_eq!(failed_attempts(&trigger), 0);
    }
}
