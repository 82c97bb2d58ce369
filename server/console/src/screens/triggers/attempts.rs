//! The attempts of a trigger. The cluster stores their number, but details only of the latest outcome.
//!
//! A **snooze** is an executor's request to run the trigger again later. It does not count as a failed attempt.

use proto::v1::{Trigger, TriggerState};

use crate::context::Cx;
use crate::view::{Block, Cell, Section, Tone};

/// Returns the section about a trigger's attempts, unless it has had none.
pub fn section(cx: &Cx, trigger: &Trigger) -> Option<Section> {
    // The receipt has the time and the executor of the latest outcome.
    let receipt = trigger.receipt.clone().unwrap_or_default();
    let row = |attempt_numbers: String, outcome: Cell, time: String, executor: &str, error: &str| {
        (
            attempt_numbers.clone(),
            [Cell::Text(attempt_numbers), outcome, Cell::NoWrap(time), Cell::Id(executor.into()), Cell::text(error)],
        )
    };
    let failed = || cx.badge(Tone::Bad, "실패", "Failed");
    // `trigger.attempt` is the number of failed attempts.
    let next_attempt = trigger.attempt + 1;
    let decided_at = cx.format_time(receipt.decided);
    // `dropped` marks a dead letter that was discarded, and can no longer be requeued.
    let has_details = trigger.retry_at.is_some() || trigger.state() == TriggerState::DeadLettered && !trigger.dropped;
    // After a snooze, the stored details may be those of the snooze, and not of the last failure.
    let has_last_failure_details =
        has_details && trigger.attempt > 0 && (trigger.snoozes == 0 || trigger.retry_at.is_none());
    let mut rows = Vec::new();
    // One row stands for all failed attempts without details.
    match trigger.attempt - u32::from(has_last_failure_details) {
        // The count of an aborted trigger may include a snooze, so it is not shown as failures.
        _ if trigger.state() == TriggerState::Aborted => {}
        0 => {}
        1 => rows.push(row("1".into(), failed(), String::new(), "", "")),
        last => rows.push(row(format!("1–{last}"), failed(), String::new(), "", "")),
    }
    if has_last_failure_details {
        rows.push(row(
            trigger.attempt.to_string(),
            failed(),
            decided_at.clone(),
            &receipt.executor,
            &trigger.last_error,
        ));
    } else if trigger.retry_at.is_some() {
        let outcome = match trigger.attempt {
            0 => cx.badge(Tone::Muted, "연기됨", "Snoozed"),
            _ => cx.badge(Tone::Warning, "실패 또는 연기", "Failed or snoozed"),
        };
        rows.push(row(tr!(cx, "최근", "Latest"), outcome, decided_at.clone(), &receipt.executor, &trigger.last_error));
    }
    if trigger.state() == TriggerState::Completed {
        rows.push(row(next_attempt.to_string(), cx.state_badge(trigger.state()), decided_at, &receipt.executor, ""));
    } else if trigger.delivered {
        rows.push(row(next_attempt.to_string(), cx.badge(Tone::Info, "실행 중", "Running"), String::new(), "", ""));
    } else if trigger.retry_at.is_some() {
        rows.push(row(
            next_attempt.to_string(),
            cx.badge(Tone::Muted, "대기 중", "Waiting"),
            cx.format_time(trigger.retry_at),
            "",
            "",
        ));
    }
    if rows.is_empty() {
        return None;
    }
    let title = cx.t("시도", "Attempts");
    let headers = [
        cx.t("회차", "Attempt"),
        cx.t("결과", "Outcome"),
        cx.t("시각", "Time"),
        cx.t("실행기", "Executor"),
        cx.t("오류", "Error"),
    ];
    // "" is the text for a table without rows, which cannot occur here.
    let mut blocks = vec![Block::table(title, headers, rows, "")];
    let counts = [
        (cx.t("응답 없이 만료된 시도", "Expired leases"), trigger.expired_leases),
        (cx.t("연기된 횟수", "Snoozes"), trigger.snoozes),
    ];
    if counts.iter().any(|(_, count)| *count > 0) {
        let counts = counts.into_iter().filter(|(_, count)| *count > 0);
        blocks.push(Block::non_empty_facts(counts.map(|(name, count)| (name, Cell::number(count)))));
    }
    let note = cx.t("자세한 내용은 마지막 결과만 저장됩니다.", "Details are stored only for the latest outcome.");
    Some(Section::new(title, blocks).note(note))
}
