//! Imports rows as triggers.

use client::{Client, Error, Reason};
use jiff::SignedDuration;
use proto::v1::{GetRequest, Outcome, Receipt, ScheduleRequest, ScheduleResponse, TriggerState};
use tables::import::due::DueTime;
use tables::import::entry::{RowOutcome, RowOutcomeAndNote, RowReportEntry};
use tables::import::triggers::TriggerImport;
use tables::message::Audience;

use super::used_ids::{cancelled_result, id_conflict_result};
use super::{ImportTarget, probe_topic_denial};
use crate::scheduling::trigger::{item_results, state_name};

impl ImportTarget for TriggerImport {
    const NAME: &'static str = "triggers";
    const BATCH_ROWS: usize = 1_000;

    async fn compare_with_existing(
        client: &Client,
        request: &ScheduleRequest,
        due: &DueTime,
    ) -> Result<RowOutcomeAndNote, Error> {
        let stored = match client.get(GetRequest { id: request.id.clone(), ..GetRequest::default() }).await {
            // The API key may use the row's topic, so the denial concerns only this id, and the import can go on.
            Err(error)
                if error.reason() == Some(&Reason::PermissionDenied)
                    && matches!(probe_topic_denial(client, &request.topic).await, Ok(None)) =>
            {
                return Ok((RowOutcome::Invalid, format!("the key may not read a trigger with this id: {error}")));
            }
            stored => stored?,
        };
        let Some(field) = TriggerImport::first_differing_field(&stored, request, due) else {
            return Ok(result_for_existing(stored.state()));
        };
        let (outcome, mut cause) = id_conflict_result(field.text(Audience::Cli), "trigger");
        if stored.state() == TriggerState::Cancelled {
            cause += ". That trigger was cancelled: --id-prefix gives new ids, also to rows that were sent";
        }
        Ok((outcome, cause))
    }

    async fn fill_request_or_return_rejection(
        &mut self,
        _: &Client,
        _: &mut ScheduleRequest,
        until_due: SignedDuration,
    ) -> Result<Option<String>, Error> {
        Ok(self.due_range_error(until_due).map(String::from))
    }

    fn topic(request: &ScheduleRequest) -> Option<&str> {
        Some(&request.topic)
    }

    async fn send(client: &Client, requests: Vec<ScheduleRequest>) -> Vec<Result<RowOutcomeAndNote, Error>> {
        item_results(client.batch_schedule(requests).await).into_iter().map(result_after_scheduling).collect()
    }

    fn results_warning(entries: &[RowReportEntry]) -> Option<String> {
        let ended =
            [TriggerState::Completed, TriggerState::DeadLettered, TriggerState::Cancelled, TriggerState::Aborted];
        let counts = ended.into_iter().filter_map(|state| {
            let (outcome, detail) = result_for_existing(state);
            let count = entries.iter().filter(|entry| entry.outcome == outcome && entry.detail == detail).count();
            (count > 0).then(|| format!("{count} {}", state_name(state)))
        });
        let counts = counts.collect::<Vec<_>>().join(", ");
        (!counts.is_empty()).then(|| {
            format!(
                "rows whose trigger has ended are not scheduled again: {counts}\n  \
                 try: new ids, or `bosingak trigger schedule --if-exists restart`. --id-prefix gives every row a new \
                 id, so first remove the rows that were sent"
            )
        })
    }
}

/// Returns the result of a row that was sent. Its id may belong to a trigger that was stopped after the comparison.
fn result_after_scheduling(response: Result<ScheduleResponse, Error>) -> Result<RowOutcomeAndNote, Error> {
    let Err(error) = response else { return Ok((RowOutcome::Scheduled, String::new())) };
    match error.receipt().map(Receipt::outcome) {
        Some(Outcome::Cancelled) => Ok(result_for_existing(TriggerState::Cancelled)),
        Some(Outcome::Aborted) => Ok(result_for_existing(TriggerState::Aborted)),
        _ => Err(error),
    }
}

/// Returns the result of a row whose trigger exists in this state.
fn result_for_existing(state: TriggerState) -> RowOutcomeAndNote {
    match state {
        TriggerState::Cancelled => cancelled_result(),
        TriggerState::Aborted => (
            RowOutcome::AbortedEarlier,
            "it was imported before and then aborted; another try needs a new id".to_owned(),
        ),
        state => (RowOutcome::AlreadyExists, state.as_str_name().trim_start_matches("TRIGGER_STATE_").to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_whose_trigger_has_ended_cause_a_warning() {
        let entry = |state| {
            let (outcome, detail) = result_for_existing(state);
            RowReportEntry { row_number: 1, id: "x".into(), due: None, outcome, detail }
        };
        assert!(!entry(TriggerState::Aborted).outcome.is_ready_or_imported());
        assert_eq!(TriggerImport::results_warning(&[TriggerState::Scheduled, TriggerState::Fired].map(entry)), None);
        let entries = [TriggerState::Aborted, TriggerState::Completed, TriggerState::Aborted].map(entry);
        let warning = TriggerImport::results_warning(&entries).expect("a warning");
        assert!(warning.contains("1 COMPLETED, 2 ABORTED") && warning.contains("restart"), "{warning}");
    }
}
