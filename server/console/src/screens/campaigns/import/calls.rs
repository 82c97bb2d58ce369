//! Compares the rows of an imported spreadsheet with the triggers that have their ids, and schedules them.
//!
//! A row keeps its id when it is corrected, so a trigger with that id may exist. If it was cancelled before any
//! executor received it, the import can *restart* it: schedule it again under the same id. If an executor may have
//! received it, the row is not sent again.

use std::collections::BTreeMap;
use std::sync::Arc;

use node::concurrent::join_all;
use node::error::Error;
use node::wire::RetryHorizon;
use prost::Message as _;
use proto::v1::{Execution, GetRequest, IfExists, ScheduleRequest, Trigger, TriggerState};
use tables::import::due::DueTime;
use tables::import::entry::{
    RowOutcome, RowOutcomeAndNote, RowReportEntry, ambiguous_time_warnings, ready_indexes, set_results,
};
use tables::import::sending::{BatchResults, BatchSender, send_rows};
use tables::import::triggers::TriggerImport;

use super::form::{allowed_topics, translate_message};
use super::rows::{ImportFile, ImportRows};
use crate::cache;
use crate::calls::{error_reason, none_if_not_found, retry_idempotent_call};
use crate::context::Cx;
use crate::import_thread::ImportThread;

const CONCURRENT_CALLS_MAX: usize = 128;

/// Finds the rows that exist already, and those that the cluster would reject.
pub async fn compare_with_cluster(
    cx: &Cx,
    rows: &mut ImportRows,
    import_thread: &mut ImportThread,
) -> Result<(), Error> {
    cx.caller()?.check_namespace_access(&cx.namespace)?;
    let builder = rows.file.request_builder();
    for chunk in ready_indexes(&rows.entries).chunks(CONCURRENT_CALLS_MAX) {
        let requests = rows.file.build_requests(&rows.entries, chunk, import_thread).await?;
        let lookups: Vec<_> = chunk
            .iter()
            .zip(&requests)
            .map(|(index, request)| check_row_in_cluster(cx, &builder, &rows.entries[*index], request))
            .collect();
        let answers = join_all(lookups).await;
        for ((index, request), answer) in chunk.iter().zip(requests).zip(answers) {
            let ((outcome, detail), stored) = answer?;
            // `ReadyToSend` means valid and not sent yet. If such a row has a trigger, that was cancelled and can be
            // restarted.
            match (outcome, stored) {
                (RowOutcome::ReadyToSend, Some(stored)) => {
                    _ = rows.restartable_cancelled_rows.insert(*index, stored.generation)
                }
                (RowOutcome::AlreadyExists, Some(stored)) if stored.state() == TriggerState::DeadLettered => {
                    rows.dead_letter_count += 1
                }
                (RowOutcome::Invalid, Some(mut stored)) if stored.state() == TriggerState::Scheduled => {
                    let conflict = stored.labels.remove("campaign").map(|campaign| (campaign, stored.topic));
                    rows.conflicting_campaign_and_topic = rows.conflicting_campaign_and_topic.take().or(conflict);
                }
                _ => {}
            }
            if outcome.is_ready_or_imported() {
                let payload =
                    || input::text::truncate_to_code_points(&String::from_utf8_lossy(&request.payload), 300).to_owned();
                rows.first_payload_preview.get_or_insert_with(payload);
                rows.topics.insert(request.topic);
            }
            rows.entries[*index].set_result((outcome, detail));
        }
    }
    rows.warnings.extend(ambiguous_time_warnings(&rows.entries));
    Ok(())
}

/// Returns the result of a row, and the trigger that has its id.
async fn check_row_in_cluster(
    cx: &Cx,
    builder: &TriggerImport,
    entry: &RowReportEntry,
    request: &ScheduleRequest,
) -> Result<(RowOutcomeAndNote, Option<Trigger>), Error> {
    let Some(due) = &entry.due else { return Ok(((entry.outcome, entry.detail.clone()), None)) };
    if cx.caller()?.check_may_schedule(request).is_err() {
        return Ok(((RowOutcome::Invalid, forbidden_topic_text(cx, &request.topic)), None));
    }
    let stored = match find_trigger(cx, &request.id).await {
        Err(error) if error_reason(&error) == "PERMISSION_DENIED" => {
            let why = cx.t(
                "이 키로 쓸 수 없는 토픽에서 이미 사용 중인 ID입니다. ‘ID 접두사’를 입력하세요.",
                "The id is in use in a topic that your key may not use. Enter a ‘Prefix for ids’.",
            );
            return Ok(((RowOutcome::Invalid, why.into()), None));
        }
        stored => stored?,
    };
    let row_result = match (&stored, builder.due_range_error(due.timestamp().duration_since(cx.now()))) {
        (Some(stored), _) if !can_restart(stored) => result_for_existing(cx, stored, request, due),
        (_, Some(why)) => (RowOutcome::Invalid, translate_message(cx, &why)),
        (Some(Trigger { topic, due, .. }), None) => {
            let time = cx.format_time(*due);
            let note = tr!(
                cx,
                "{topic} 토픽에 예약({time})되었다가 발송 전에 취소되었습니다.",
                "It was scheduled for {time} in the topic {topic}, and was cancelled before it was sent.",
            );
            (RowOutcome::ReadyToSend, note)
        }
        (None, None) => (RowOutcome::ReadyToSend, String::new()),
    };
    Ok((row_result, stored))
}

async fn find_trigger(cx: &Cx, id: &str) -> Result<Option<Trigger>, Error> {
    let stored =
        retry_idempotent_call(|| cx.call_unaudited(GetRequest { id: id.to_owned(), ..Default::default() })).await;
    Ok(none_if_not_found(stored)?.and_then(|stored| stored.trigger))
}

/// Returns whether a trigger was cancelled before any executor received it.
fn can_restart(trigger: &Trigger) -> bool {
    trigger.receipt.as_ref().is_some_and(|receipt| match trigger.state() {
        TriggerState::Cancelled => receipt.fired.is_none(),
        TriggerState::Aborted => receipt.execution() == Execution::NeverDelivered,
        _ => false,
    })
}

fn forbidden_topic_text(cx: &Cx, topic: &str) -> String {
    match allowed_topics(cx).join(", ").as_str() {
        "" => tr!(
            cx,
            "이 키에는 허용된 토픽이 없습니다. 운영자에게 문의하세요.",
            "Your key has no topics. Ask an operator."
        ),
        allowed => tr!(
            cx,
            "이 키로는 {topic} 토픽을 쓸 수 없습니다. 허용: {allowed}",
            "Your key may not use the topic {topic}. Allowed: {allowed}",
        ),
    }
}

/// Returns the result of a row whose trigger is waiting, or may have been delivered.
fn result_for_existing(cx: &Cx, stored: &Trigger, request: &ScheduleRequest, due: &DueTime) -> RowOutcomeAndNote {
    let difference = TriggerImport::first_differing_field(stored, request, due);
    let state = stored.state();
    let campaign = stored.labels.get("campaign");
    let why = match (difference.as_ref().map(|field| field.text(cx.audience())), campaign) {
        // Do not advise cancelling a trigger without a campaign: no import created it.
        (_, None) if state == TriggerState::Scheduled => tr!(
            cx,
            "캠페인에 속하지 않은 트리거가 이미 사용 중인 ID입니다. ‘ID 접두사’를 입력하세요.",
            "The id belongs to a trigger that is in no campaign. Enter a ‘Prefix for ids’.",
        ),
        (Some(field), Some(name)) if state == TriggerState::Scheduled => tr!(
            cx,
            "캠페인({name})에 이미 예약되어 있고 {field} 값이 다릅니다. 바꾸려면 그 캠페인을 취소한 뒤 파일을 다시 검사하세요.",
            "It is scheduled with another {field} in the campaign {name}. To correct it, cancel that campaign, and \
             check the file again.",
        ),
        // The content is equal, but cancelling the campaign of this import would not cancel that trigger.
        (None, Some(name)) if state == TriggerState::Scheduled && campaign != request.labels.get("campaign") => {
            tr!(cx, "다른 캠페인({name})에 이미 있습니다.", "It exists in another campaign ({name}).")
        }
        (Some(field), _) if state == TriggerState::Fired => tr!(
            cx,
            "같은 ID가 발동되어 발송을 기다리고 있고 {field} 값이 다릅니다. 바꾸려면 그 캠페인을 취소한 뒤 파일을 다시 검사하세요. \
             ‘ID 접두사’를 입력하면 따로 예약되므로 두 번 발송될 수 있습니다.",
            "It has fired with another {field}, and is waiting to be sent. To correct it, cancel its campaign, \
             and check the file again. A ‘Prefix for ids’ schedules it separately, so both may be sent.",
        ),
        (Some(field), _) if state == TriggerState::DeadLettered => tr!(
            cx,
            "같은 ID의 발송이 실패했고 {field} 값이 다릅니다. 고쳐서 보내려면 파일에 실패한 행만 남기고 ‘ID 접두사’를 입력하세요.",
            "It has failed with another {field}. To send the corrected row, keep only the failed rows in the file, and \
             enter a ‘Prefix for ids’.",
        ),
        (Some(field), _) => tr!(
            cx,
            "같은 ID가 이미 발동되었고 {field} 값이 다릅니다. 이 행을 빼려면 ‘잘못된 행은 건너뛰기’를 선택하고, 한 번 더 보내려면 \
             ‘ID 접두사’를 입력하세요.",
            "It has already fired with another {field}. To leave it out, choose ‘Skip wrong rows’. To send it again, \
             enter a ‘Prefix for ids’.",
        ),
        (None, _) if matches!(state, TriggerState::Cancelled | TriggerState::Aborted) => {
            let why = cx.t(
                "발동된 뒤에 중단되어 이미 발송되었을 수 있습니다. 한 번 더 보내려면 새 ID가 필요합니다.",
                "It was stopped after it had fired, and may have been sent. To send it again, give it a new id.",
            );
            return (RowOutcome::AbortedEarlier, why.into());
        }
        (None, _) => return (RowOutcome::AlreadyExists, cx.state_name(state).into()),
    };
    (RowOutcome::Invalid, why)
}

/// Takes the cancelled rows out of the import.
pub fn skip_cancelled_rows(cx: &Cx, rows: &mut ImportRows) {
    std::mem::take(&mut rows.restartable_cancelled_rows)
        .into_keys()
        .for_each(|index| rows.entries[index].set_result(cancelled_result(cx)));
}

fn cancelled_result(cx: &Cx) -> RowOutcomeAndNote {
    let why = cx.t(
        "이전에 취소되어 예약하지 않았습니다. 다시 예약하려면 파일을 다시 검사하세요.",
        "It was cancelled, and is not scheduled. To schedule it again, check the file again.",
    );
    (RowOutcome::CancelledEarlier, why.into())
}

/// Schedules the rows that are *ready*: valid, and not sent yet. Stops if the cluster does not answer, and returns the
/// first error.
pub async fn schedule_ready_rows(
    cx: &Cx,
    rows: &mut ImportRows,
    import_thread: &mut ImportThread,
) -> Result<(), Error> {
    let ready = ready_indexes(&rows.entries);
    let advice = cx.t("같은 파일을 다시 가져오세요.", "Import the same file again.");
    set_results(&mut rows.entries, &ready, RowOutcome::NotSent, advice);
    let mut sender = InProcessSender {
        cx,
        file: &rows.file,
        restartable_cancelled_rows: &rows.restartable_cancelled_rows,
        import_thread,
        first_error: None,
    };
    let sent = send_rows(&mut sender, &mut rows.entries, &ready).await;
    sender.first_error.map_or(sent, Err)
}

/// Schedules each row with its own call, in the name of the signed-in person.
struct InProcessSender<'a> {
    cx: &'a Cx,
    file: &'a Arc<ImportFile>,
    /// The generation of the cancelled trigger that a row may replace, by the row's index.
    restartable_cancelled_rows: &'a BTreeMap<usize, u64>,
    import_thread: &'a mut ImportThread,
    first_error: Option<Error>,
}

impl BatchSender for InProcessSender<'_> {
    type Error = Error;
    const BATCH_ROWS: usize = CONCURRENT_CALLS_MAX;

    async fn send(&mut self, entries: &[RowReportEntry], batch: &[usize]) -> BatchResults<Error> {
        let requests = self.file.build_requests(entries, batch, self.import_thread).await?;
        let call = |(index, request): (&usize, _)| {
            schedule_row(self.cx, request, self.restartable_cancelled_rows.get(index).copied())
        };
        let calls: Vec<_> = batch.iter().zip(requests).map(call).collect();
        Ok(join_all(calls).await)
    }

    fn row_result_for_error(&mut self, error: &Error) -> RowOutcomeAndNote {
        self.first_error.get_or_insert_with(|| error.clone());
        let outcome = if Self::should_stop_import(error) { RowOutcome::EffectUnknown } else { RowOutcome::Rejected };
        (outcome, self.cx.error_text(error))
    }

    fn should_stop_import(error: &Error) -> bool {
        // The call was already retried, so an error that allows a retry means that the cluster is still unavailable.
        error.may_retry(RetryHorizon::ForSeconds)
    }
}

/// Schedules one row. `cancelled_generation` is the generation of the cancelled trigger that the row may replace.
async fn schedule_row(
    cx: &Cx,
    mut request: ScheduleRequest,
    cancelled_generation: Option<u64>,
) -> Result<RowOutcomeAndNote, Error> {
    // `IfExists::Restart` takes no expected generation, and the check of a large file is minutes old by now. So read
    // the trigger again. If it has changed, send a plain request, which the cluster treats as a duplicate or rejects.
    if let Some(checked_generation) = cancelled_generation
        && let Some(stored) = find_trigger(cx, &request.id)
            .await?
            .filter(|trigger| trigger.generation == checked_generation && can_restart(trigger))
    {
        // Every node derives the same request id, so a request that arrives late cannot restart the trigger a second
        // time.
        let generation = stored.generation.to_be_bytes();
        let content = request.encode_to_vec();
        request.request_id = hex::encode(cache::hash_parts([&generation[..], &content[..]]));
        request.set_if_exists(IfExists::Restart);
    }
    let state = match retry_idempotent_call(|| cx.call_unaudited(request.clone())).await {
        Ok(response) => response.state(),
        // The trigger has fired or ended since the file was checked.
        Err(error) if matches!(error_reason(&error), "ALREADY_FIRED" | "ALREADY_ENDED") => {
            find_trigger(cx, &request.id).await?.ok_or(error)?.state()
        }
        Err(error) => return Err(error),
    };
    Ok(match state {
        TriggerState::Cancelled | TriggerState::Aborted => cancelled_result(cx),
        _ => (RowOutcome::Scheduled, String::new()),
    })
}
