//! Cancels and reschedules triggers, and records the responses in the oracle.

use harness::call::Problem;
use harness::{caller, clock, record};
use proto::v1;

use super::CALL_WITHIN;
use crate::load::Load;
use crate::oracle::Found;
use crate::router::Router;

/// Cancels a trigger, retrying with the same request id. A rejection because it has fired is also a valid result.
pub async fn cancel(router: &Router, load: &Load, number: u64) {
    load.oracle.lock().ask_to_cancel(number);
    let request = v1::CancelRequest {
        namespace: "default".into(),
        id: load.id(number),
        expected_generation: 0,
        request_id: uuid::Uuid::now_v7().to_string(),
    };
    let partition = router.partition(&request.id);
    let answer = router.send(partition, CALL_WITHIN, |reason| load.oracle.lock().retry(reason), &request).await;
    match answer {
        Ok(_) => load.oracle.lock().cancel(number),
        Err(problem) => match fired_ms(&problem) {
            Some(fired_ms) => load.oracle.lock().too_late(number, fired_ms, clock::now_us()),
            None => load.oracle.lock().fail_change(&format!("cancel {}", problem.label())),
        },
    }
}

/// Cancels triggers of one partition in one call. Fails unless all are cancelled.
pub async fn cancel_batch(router: &Router, load: &Load, partition: u32, numbers: &[u64]) -> anyhow::Result<()> {
    let item = |number: &u64| v1::CancelRequest {
        namespace: "default".into(),
        id: load.id(*number),
        expected_generation: 0,
        request_id: uuid::Uuid::now_v7().to_string(),
    };
    let request = v1::BatchCancelRequest { items: numbers.iter().map(item).collect() };
    let call = |channel| {
        let request = request.clone();
        async move { caller::scheduler(channel).batch_cancel(request).await }
    };
    let answer = router.call(partition, CALL_WITHIN, |reason| load.oracle.lock().retry(reason), call).await?;
    let failed = answer.results.iter().find(|one| !matches!(one.result, Some(v1::batch_cancel_result::Result::Ok(_))));
    anyhow::ensure!(failed.is_none(), "a trigger was not cancelled: {failed:?}");
    Ok(())
}

/// Returns the fire time from a rejection, or `None` if the rejection has another reason.
fn fired_ms(problem: &Problem) -> Option<i64> {
    if !matches!(problem.reason.as_str(), "ALREADY_FIRED" | "ALREADY_ENDED") {
        return None;
    }
    let fired = problem.receipt.as_ref()?.fired.as_ref()?;
    Some(checkers::convert::millis(Some(fired)))
}

/// Changes a trigger's due time, retrying with the same request id. Returns whether it succeeded.
pub async fn reschedule(router: &Router, load: &Load, number: u64, due_ms: i64) -> bool {
    let request = v1::RescheduleRequest {
        namespace: "default".into(),
        id: load.id(number),
        when: Some(record::at(due_ms)),
        request_id: uuid::Uuid::now_v7().to_string(),
        ..Default::default()
    };
    let partition = router.partition(&request.id);
    let answer = router.send(partition, CALL_WITHIN, |reason| load.oracle.lock().retry(reason), &request).await;
    match answer {
        Ok(response) => {
            let due_ms = checkers::convert::millis(response.due.as_ref());
            load.oracle.lock().reschedule(number, response.generation, due_ms);
            true
        }
        // The call came too late, which is allowed. The trigger keeps its old due time.
        Err(problem) if fired_ms(&problem).is_some() => false,
        Err(problem) => {
            load.oracle.lock().fail_change(&format!("reschedule {}", problem.label()));
            false
        }
    }
}

/// Reads the triggers whose cancel has an unknown outcome, so that the run does not wait for cancelled ones.
pub async fn settle_cancels(caller: &caller::Caller, load: &Load) -> anyhow::Result<()> {
    let open = load.oracle.lock().open_cancels();
    for number in open {
        settle_cancel(caller, load, number).await?;
    }
    Ok(())
}

/// Reads one trigger if its cancel has an unknown outcome, and records its state.
pub async fn settle_cancel(caller: &caller::Caller, load: &Load, number: u64) -> anyhow::Result<()> {
    if load.oracle.lock().is_open(number) {
        let found = found(record::get(caller, "default", &load.id(number)).await)?;
        load.oracle.lock().find(number, found);
    }
    Ok(())
}

/// Converts the result of a read to the oracle's state. Any error except `NOT_FOUND` is returned.
pub fn found(read: Result<v1::Trigger, Problem>) -> anyhow::Result<Found> {
    match read {
        Ok(trigger) => Ok(match trigger.state() {
            v1::TriggerState::Scheduled | v1::TriggerState::Unspecified => Found::Scheduled,
            v1::TriggerState::Cancelled => Found::Cancelled,
            v1::TriggerState::Fired
            | v1::TriggerState::Completed
            | v1::TriggerState::DeadLettered
            | v1::TriggerState::Aborted => Found::Fired,
        }),
        Err(problem) if problem.reason == "NOT_FOUND" => Ok(Found::Nothing),
        Err(problem) => Err(problem.into()),
    }
}
