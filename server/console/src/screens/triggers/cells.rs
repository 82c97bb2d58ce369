//! The cells that describe a trigger on several screens: its labels, its failures, and how long an attempt took.

use input::text::truncate_to_code_points;
use proto::v1::{AttemptTiming, FailedAttempt, HistoryLevel, Trigger, TriggerState};

use super::filter;
use crate::context::Cx;
use crate::format::{duration_ms, from_proto_time};
use crate::search_text;
use crate::view::{Cell, Link};

const ERROR_CHARS_SHOWN: usize = 200;

/// Returns the labels, each as a link to its search.
pub fn labels(cx: &Cx, trigger: &Trigger) -> Cell {
    if trigger.history.as_ref().is_some_and(|history| history.kept() == HistoryLevel::None) {
        return Cell::text(cx.t("(보관되지 않음)", "(not kept)"));
    }
    let link = |(key, value): (&String, &String)| {
        let label = search_text::format_label(key, value);
        Link::new(&label, filter::label_search_url(cx, &[&label]))
    };
    let links: Vec<_> = trigger.labels.iter().map(link).collect();
    if links.is_empty() { Cell::text("") } else { Cell::Links(links) }
}

pub fn last_failure(trigger: &Trigger) -> Option<&FailedAttempt> {
    trigger.history.as_ref()?.failures.last()
}

/// Returns the number of failed attempts, including those before a requeue.
pub fn failure_count(trigger: &Trigger) -> u32 {
    match last_failure(trigger) {
        Some(failure) => failure.number,
        // The count of an aborted trigger may include a snooze, which is not a failure.
        None if trigger.state() == TriggerState::Aborted => 0,
        None => trigger.attempt,
    }
}

/// Returns the error of the last failure, or the reason of a later snooze.
pub fn last_error(trigger: &Trigger) -> &str {
    match last_failure(trigger) {
        Some(failure) if trigger.last_error.is_empty() => &failure.error,
        _ => &trigger.last_error,
    }
}

pub fn first_line(error: &str) -> String {
    truncate_to_code_points(error.trim_start().lines().next().unwrap_or_default(), ERROR_CHARS_SHOWN).to_owned()
}

/// Returns the number of failures, and the first line of the last error.
pub fn failures(trigger: &Trigger) -> Cell {
    let error = first_line(last_error(trigger));
    match failure_count(trigger) {
        0 => Cell::Text(error),
        count => Cell::Flagged(format!("{count}×"), error),
    }
}

/// Returns the time from the delivery of an attempt to its outcome.
pub fn attempt_time(cx: &Cx, timing: Option<AttemptTiming>) -> String {
    let Some(timing) = timing else { return tr!(cx, "알 수 없음", "unknown") };
    match duration_ms(timing.until_outcome) {
        ms @ 1_000..60_000 => {
            let seconds = format!("{}.{}", ms / 1_000, ms % 1_000 / 100);
            tr!(cx, "{seconds}초", "{seconds} s")
        }
        ms => cx.format_duration(ms),
    }
}

/// Like [`attempt_time`], for the last attempt of a trigger. If its delivery is unknown, this describes the time from
/// the firing instead, which includes every wait and earlier attempt.
pub fn last_attempt_time(cx: &Cx, trigger: &Trigger) -> String {
    let receipt = trigger.receipt.clone().unwrap_or_default();
    let has_outcome = matches!(trigger.state(), TriggerState::Completed | TriggerState::DeadLettered);
    if !has_outcome || trigger.dropped || receipt.attempt == 0 {
        return String::new();
    }
    match (receipt.timing, from_proto_time(receipt.fired).zip(from_proto_time(receipt.decided))) {
        (None, Some((fired, decided))) => {
            let time = cx.format_duration(decided.duration_since(fired).as_millis().max(0) as u64);
            tr!(cx, "알 수 없음 (발동 {time} 후 종료)", "unknown; ended {time} after it fired")
        }
        (timing, _) => attempt_time(cx, timing),
    }
}

/// Returns what a table's column of [`attempt_time`] measures.
pub fn attempt_time_note(cx: &Cx) -> &'static str {
    cx.t(
        "소요 시간은 전달부터 결과 기록까지이며, 실행기가 미리 받아 두고 기다린 시간도 포함합니다.",
        "“Took” is the time from the delivery to the outcome. It includes any wait in an executor that prefetches work.",
    )
}
