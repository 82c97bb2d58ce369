//! The timeline of a trigger: its creation, its firing, its stored failures and requeues, and its present state.

use jiff::SignedDuration;
use proto::v1::{FailedAttempt, Trigger, TriggerState};

use super::cells;
use crate::context::Cx;
use crate::format::{OptionalTime, from_proto_time, to_proto_time};
use crate::view::{Block, Cell, Link, Section, Tone};

struct Event {
    time: OptionalTime,
    badge: Cell,
    /// 0 if the event is not an attempt.
    attempt: u32,
    executor: String,
    took: String,
    error: String,
}

impl Event {
    fn new(time: OptionalTime, badge: Cell) -> Event {
        Event { time, badge, attempt: 0, executor: String::new(), took: String::new(), error: String::new() }
    }
}

/// Returns the timeline of a trigger that was read with its history.
pub fn section(cx: &Cx, trigger: &Trigger) -> Section {
    let rows = events(cx, trigger).into_iter().enumerate().map(|(index, event)| {
        let attempt = Cell::Text(if event.attempt == 0 { String::new() } else { event.attempt.to_string() });
        let time = cx.time_cell(event.time);
        (
            index.to_string(),
            [time, event.badge, attempt, Cell::Text(event.executor), Cell::Text(event.took), Cell::Text(event.error)],
        )
    });
    let title = cx.t("이력", "Timeline");
    let headers = [
        cx.t("시각", "Time"),
        cx.t("구분", "Event"),
        cx.t("회차", "Attempt"),
        cx.t("실행기", "Executor"),
        cx.t("소요 시간", "Took"),
        cx.t("오류", "Error"),
    ];
    // "" is the text for a table without rows, which cannot occur here.
    let mut blocks = vec![Block::table(title, headers, rows, "")];
    let counts = [
        (cx.t("보관되지 않은 실패", "Failures not kept"), failures_not_kept(trigger)),
        (cx.t("응답 없이 만료된 시도", "Expired leases"), trigger.expired_leases),
        (cx.t("연기된 횟수", "Snoozes"), trigger.snoozes),
    ];
    if counts.iter().any(|(_, count)| *count > 0) {
        let counts = counts.into_iter().filter(|(_, count)| *count > 0);
        blocks.push(Block::non_empty_facts(counts.map(|(name, count)| (name, Cell::number(count)))));
    }
    Section::new(title, blocks)
        .note(cells::attempt_time_note(cx))
        .refresh_id("timeline")
        .actions([cancellation_audit_link(cx, trigger)])
}

/// A trigger does not store who cancelled it, so this links to a search of the audit log.
fn cancellation_audit_link(cx: &Cx, trigger: &Trigger) -> Option<Link> {
    let is_stopped = matches!(trigger.state(), TriggerState::Cancelled | TriggerState::Aborted);
    let receipt = trigger.receipt.as_ref().filter(|_| is_stopped)?;
    // The entry's time may come from the clock of another node.
    let since =
        cx.format_time_for_input(to_proto_time(from_proto_time(receipt.decided)? - SignedDuration::from_mins(1)));
    cx.link_if_permitted(
        cx.t("취소한 사람 찾기", "Find who cancelled it"),
        "audit",
        &[("since", &since), ("words", &trigger.id)],
    )
}

fn events(cx: &Cx, trigger: &Trigger) -> Vec<Event> {
    let history = trigger.history.clone().unwrap_or_default();
    let receipt = trigger.receipt.clone().unwrap_or_default();
    let has_final_failure = history.failures.last().is_some_and(|failure| failure.dead_lettered);

    let mut events = vec![Event::new(trigger.created, cx.badge(Tone::Muted, "생성", "Created"))];
    // The receipt has the firing that followed the latest requeue.
    let mut firing_position = events.len();
    for (index, failure) in history.failures.iter().enumerate() {
        events.push(failure_event(cx, failure));
        // A requeue from before feature level 7 has no time, but a dead letter has no other way to go on.
        let has_gone_on = index + 1 < history.failures.len() || trigger.state() != TriggerState::DeadLettered;
        if failure.dead_lettered && has_gone_on {
            events.push(Event::new(failure.requeued, cx.badge(Tone::Info, "재처리", "Requeued")));
            firing_position = events.len();
        }
    }
    if receipt.fired.is_some() {
        events.insert(firing_position, Event::new(receipt.fired, cx.badge(Tone::Muted, "발동", "Fired")));
    }

    let present_state = |time| Event::new(time, cx.state_badge(trigger));
    // `trigger.attempt` is the number of failed attempts.
    let attempt = trigger.attempt + 1;
    events.push(match trigger.state() {
        _ if trigger.delivered => {
            let running = history.running.unwrap_or_default();
            Event { attempt, executor: running.executor, ..present_state(running.since) }
        }
        TriggerState::Scheduled => present_state(trigger.due),
        TriggerState::Fired => {
            Event { attempt, ..Event::new(trigger.retry_at, cx.badge(Tone::Muted, "대기 중", "Waiting")) }
        }
        TriggerState::Completed => Event {
            attempt,
            executor: receipt.executor,
            took: cells::last_attempt_time(cx, trigger),
            ..present_state(receipt.decided)
        },
        TriggerState::DeadLettered if has_final_failure && !trigger.dropped => return events,
        _ => present_state(receipt.decided),
    });
    events
}

fn failure_event(cx: &Cx, failure: &FailedAttempt) -> Event {
    Event {
        time: failure.time,
        badge: match failure.dead_lettered {
            true => cx.state_badge(TriggerState::DeadLettered),
            false => cx.badge(Tone::Bad, "실패", "Failed"),
        },
        attempt: failure.attempt,
        executor: failure.executor.clone(),
        took: if failure.attempt == 0 { String::new() } else { cells::attempt_time(cx, failure.timing) },
        error: failure.error.clone(),
    }
}

fn failures_not_kept(trigger: &Trigger) -> u32 {
    let kept = trigger.history.as_ref().map_or(0, |history| history.failures.len());
    cells::failure_count(trigger).saturating_sub(kept as u32)
}
