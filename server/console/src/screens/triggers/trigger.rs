//! One trigger: its content, why it waits, and the forms that change it.

use input::number::format_with_commas;
use node::error::Error;
use node::security::api_keys::DeniableRight;
use node::validate::is_application_trigger;
use proto::v1::{GetRequest, GetTopicRequest, HistoryLevel, ListBacklogRequest, Progress, Trigger, TriggerState};

use super::actions::{TriggerAction, owning_record_link};
use super::{cells, run_again, timeline, trigger_links};
use crate::context::Cx;
use crate::format::from_proto_time;
use crate::labels::BadgeState;
use crate::search_text::quote_if_needed;
use crate::view::{Block, Cell, Link, Notice, NoticeLine, Page, ScreenResult, Section, Tone};

/// Returns the trigger that the request names, with its history.
pub async fn get_trigger(cx: &Cx) -> Result<Trigger, Error> {
    let request = GetRequest { id: cx.param("id").into(), with_history: true, ..Default::default() };
    Ok(cx.call(request).await?.trigger.unwrap_or_default())
}

pub async fn show(cx: &Cx) -> ScreenResult {
    let trigger = get_trigger(cx).await?;
    let mut sections = Vec::from_iter(error_section(cx, &trigger));
    // This section has no title, so it needs an id by which a page refresh can match it.
    let explanation = |blocks| cx.section_or_error("", blocks).without_border().refresh_id("why");
    if trigger.blocked.is_some() {
        let causes = trigger_links::explain_blocking(cx, &trigger).await;
        sections.extend(causes.unwrap_or_else(|error| vec![explanation(Err(error))]));
    } else if matches!(trigger.state(), TriggerState::Scheduled | TriggerState::Fired) {
        sections.push(explanation(explain_waiting(cx, &trigger).await.map(|notice| vec![notice.into()])));
    } else if trigger.state() == TriggerState::DeadLettered && !trigger.dropped {
        let remedy = TriggerAction::Requeue
            .why_not_applicable(cx, &trigger)
            .or_else(|| TriggerAction::DropDeadLetter.why_not_applicable(cx, &trigger));
        let title = cx.t("저절로 다시 실행되지 않습니다", "It will not run again by itself");
        sections.push(explanation(Ok(vec![Notice::new(Tone::Bad, title, remedy).into()])));
    } else {
        sections.push(explanation(Ok(vec![ending_notice(cx, &trigger).into()])));
    }
    if let Some(Progress { done, total, message }) = trigger.progress.clone() {
        let amount = if total > 0 {
            format!("{} / {}", format_with_commas(done), format_with_commas(total))
        } else {
            format_with_commas(done)
        };
        let text = if message.is_empty() { amount } else { format!("{amount} · {message}") };
        sections.push(Section::new(cx.t("진행 상황", "Progress"), vec![Block::Progress { text, done, total }]));
    }
    sections.extend(trigger_links::sections(cx, &trigger));
    sections.push(timeline::section(cx, &trigger));
    sections.push(Section::new(cx.t("페이로드", "Payload"), vec![payload_block(cx, &trigger)]));
    // `unreadable` means that the output is encrypted, and this node lacks the key.
    if trigger.state() == TriggerState::Completed && (trigger.unreadable || !trigger.output.is_empty()) {
        sections
            .push(Section::new(cx.t("출력", "Output"), vec![payload_or_output_block(cx, &trigger, &trigger.output)]));
    }
    sections.push(Section::new(cx.t("상세", "Details"), vec![details(cx, &trigger)]));
    let actions = [TriggerAction::Reschedule]
        .into_iter()
        .chain(TriggerAction::MULTI_ROW_ACTIONS)
        .map(|action| action.form_link_if_applicable(cx, &trigger))
        .chain([run_again::link(cx, &trigger)]);
    Ok(cx.auto_refreshing_page(Page::new(&trigger.id, sections).actions(actions)))
}

/// Returns the last error, with its line breaks. The errors of a trigger that has succeeded are only in its timeline.
fn error_section(cx: &Cx, trigger: &Trigger) -> Option<Section> {
    let error = cells::last_error(trigger);
    if error.is_empty() || trigger.state() == TriggerState::Completed {
        return None;
    }
    let is_snooze = trigger.snoozes > 0 && cells::last_failure(trigger).is_none_or(|failure| failure.error != error);
    let title = if is_snooze {
        cx.t("최근 오류 또는 미룬 이유", "Last error or reason to wait")
    } else {
        cx.t("최근 오류", "Last error")
    };
    let text = if cx.has_right(DeniableRight::FullData) { Block::Code(error.into()) } else { hidden_block(cx) };
    Some(Section::new(title, vec![text]).refresh_id("error"))
}

fn hidden_block(cx: &Cx) -> Block {
    Block::Text(tr!(cx, "이 키로는 볼 수 없습니다.", "This key cannot read it."))
}

fn ending_notice(cx: &Cx, trigger: &Trigger) -> Notice {
    let (tone, ..) = trigger.tone_and_names();
    let ended = cx.format_relative_time(trigger.receipt.as_ref().and_then(|receipt| receipt.decided));
    Notice::new(tone, format!("{}, {ended}", cx.state_name(trigger)), Vec::<NoticeLine>::new())
}

fn details(cx: &Cx, trigger: &Trigger) -> Block {
    // The receipt has the time and the log position of the latest decision about the trigger.
    let receipt = trigger.receipt.clone().unwrap_or_default();
    let campaign = trigger.labels.get("campaign").filter(|name| !name.is_empty());
    let campaign = campaign.map(|name| {
        cx.linked_id_cell(name, "campaigns", &[("name", &quote_if_needed(name)), ("topic", &trigger.topic)])
    });
    Block::non_empty_facts([
        (cx.t("상태", "State"), cx.state_badge(trigger)),
        (cx.t("토픽", "Topic"), cx.topic_cell(&trigger.topic)),
        (cx.t("캠페인", "Campaign"), campaign.unwrap_or_else(|| Cell::text(""))),
        (cx.t("소속", "Belongs to"), owning_record_link(cx, &trigger.id).map_or_else(|| Cell::text(""), Cell::Link)),
        (cx.t("예정 시각", "Due"), Cell::Text(cx.format_long_time(trigger.due))),
        // Set only if `due` is later than requested: the time had passed, or links delayed the trigger.
        (cx.t("요청한 시각", "Requested time"), cx.time_cell(trigger.requested_due)),
        (cx.t("레이블", "Labels"), cells::labels(cx, trigger)),
        (cx.t("최근 결정", "Last decision"), cx.time_cell(receipt.decided)),
        (
            cx.t("영수증", "Receipt"),
            Cell::Id(match receipt.log_index {
                0 => String::new(),
                index => format!("partition {}, index {index}, generation {}", receipt.partition, receipt.generation),
            }),
        ),
    ])
}

fn payload_block(cx: &Cx, trigger: &Trigger) -> Block {
    let keeps_payload = trigger.history.as_ref().is_some_and(|history| history.kept() == HistoryLevel::Full);
    if keeps_payload || !is_application_trigger(&trigger.id) {
        return payload_or_output_block(cx, trigger, &trigger.payload);
    }
    Block::Text(tr!(
        cx,
        "보관되지 않았습니다. 이력 수준이 full인 토픽만 종료된 트리거의 페이로드를 보관합니다.",
        "It was not kept. Only a topic with the history level full keeps the payloads of ended triggers."
    ))
}

/// Shows the payload or the output of a trigger.
fn payload_or_output_block(cx: &Cx, trigger: &Trigger, bytes: &[u8]) -> Block {
    let remark = match std::str::from_utf8(bytes) {
        // The trigger belongs to a gift, an order or the server, so its payload may hold personal data.
        _ if !is_application_trigger(&trigger.id) => cx.t(
            "선물과 주문의 페이로드는 개인정보가 있어 표시하지 않습니다.",
            "The payloads of gifts and orders are not shown, because they hold personal data.",
        ),
        _ if !cx.has_right(DeniableRight::FullData) => return hidden_block(cx),
        Ok("") if trigger.unreadable => {
            cx.t("암호화되어 있고, 이 노드에 키가 없습니다.", "It is encrypted, and this node lacks the key.")
        }
        Ok("") => cx.t("비어 있습니다.", "It is empty."),
        Ok(text) if !text.contains(|c: char| c.is_control() && !c.is_whitespace()) => {
            return Block::json_tree_or_text(text);
        }
        _ => return Block::Code(format!("hex: {}", hex::encode(bytes))),
    };
    Block::Text(remark.into())
}

/// Explains why a trigger has not ended, and what would keep it from being delivered.
pub async fn explain_waiting(cx: &Cx, trigger: &Trigger) -> Result<Notice, Error> {
    let topic = &trigger.topic;
    let next_due = trigger.retry_at.or(trigger.due);
    let is_due = from_proto_time(next_due).is_some_and(|at| at <= cx.now());
    let relative_due = cx.format_relative_time(next_due);
    let title = match trigger.retry_at {
        _ if trigger.delivered => tr!(cx, "실행기에서 실행 중입니다", "An executor is running it"),
        _ if is_due => tr!(cx, "{relative_due}부터 기다리고 있습니다", "It is waiting (due {relative_due})"),
        Some(_) => tr!(cx, "{relative_due} 재시도합니다", "It is retried {relative_due}"),
        None => tr!(cx, "{relative_due} 실행됩니다", "It is due {relative_due}"),
    };
    let mut lines = Vec::new();
    // Topics with the prefix `bosingak.` are the server's own.
    if !trigger.delivered && !topic.starts_with("bosingak.") {
        let mut response = cx.call_unaudited(ListBacklogRequest { topic: topic.clone(), ..Default::default() }).await?;
        // `unconfirmed` lists the partitions that did not answer. Without them, the sums would be too low.
        let backlog = response.topics.pop().filter(|_| response.unconfirmed.is_empty());
        let settings = cx
            .call_unaudited(GetTopicRequest { name: topic.clone(), ..Default::default() })
            .await?
            .topic
            .unwrap_or_default();
        if let Some(pause) = &settings.pause {
            let text = format!("{}: {}", cx.t("일시 중지", "Paused"), cx.pause_text(pause, topic));
            lines.push(NoticeLine::new(text, cx.resume_link(pause, &cx.namespace, topic)));
        }
        if backlog.as_ref().is_some_and(|backlog| backlog.executors == 0 && !backlog.has_unlisted_executors()) {
            let text = tr!(cx, "{topic} 토픽에 실행기가 없습니다.", "{topic} has no executor.");
            lines.push(cx.start_executor_advice(&text, &cx.namespace, topic));
        }
        if let Some(backlog) = backlog.filter(|_| is_due && lines.is_empty()) {
            let limits = settings.limits.unwrap_or_default();
            let waiting = format_with_commas(backlog.waiting);
            let running = format_with_commas(backlog.outstanding);
            lines.push(
                tr!(
                    cx,
                    "이 토픽에서 {waiting}개가 기다리고 {running}개가 실행 중입니다.",
                    "In its topic, {waiting} are waiting and {running} are running."
                )
                .into(),
            );
            if let rate @ 1.. = limits.rate_per_second() {
                let text = tr!(cx, "초당 {rate}개로 제한되어 있습니다.", "The topic is limited to {rate} a second.");
                lines.push(NoticeLine::new(
                    text,
                    cx.link_if_permitted(cx.t("속도 변경", "Change rate"), "rate", &[("topic", topic)]),
                ));
            }
            if let limit @ 1.. = limits.max_concurrency() {
                lines.push(
                    tr!(cx, "동시에 {limit}개로 제한되어 있습니다.", "The topic is limited to {limit} at a time.")
                        .into(),
                );
            }
        }
    }
    Ok(Notice::new(if lines.is_empty() { Tone::Info } else { Tone::Warning }, title, lines))
}

/// Returns the facts that identify a trigger above a form.
pub fn summary(cx: &Cx, trigger: &Trigger) -> Block {
    Block::non_empty_facts([
        ("ID", Cell::Id(trigger.id.clone())),
        (cx.t("상태", "State"), cx.state_badge(trigger)),
        (cx.t("토픽", "Topic"), Cell::Id(trigger.topic.clone())),
        (cx.t("예정 시각", "Due"), Cell::Text(cx.format_long_time(trigger.due))),
        (cx.t("최근 오류", "Last error"), Cell::text(&trigger.last_error)),
    ])
}

pub async fn change_form(cx: &Cx) -> ScreenResult {
    let action = TriggerAction::from_request(cx)?;
    let trigger = get_trigger(cx).await?;
    let title = action.button_text(cx);
    let back = cx.url("trigger", &[("id", &trigger.id)]);
    let facts = summary(cx, &trigger);
    if let Some(line) = action.why_not_applicable(cx, &trigger) {
        let notice = Notice::new(Tone::Warning, cx.t("이 트리거에는 할 수 없습니다", "This is not possible"), [line]);
        let blocks = vec![facts, notice.into(), Block::links([Some(Link::new(cx.t("돌아가기", "Back"), back))])];
        return Ok(Page::new(title, vec![Section { is_narrow: true, ..Section::new("", blocks) }]).into());
    }
    let generation = trigger.generation.to_string();
    let blocked = if trigger.blocked.is_some() { "yes" } else { "" };
    let hidden_fields = [
        ("id", trigger.id.as_str()),
        ("action", action.param_value()),
        ("generation", &generation),
        ("blocked", blocked),
    ];
    let form = match action {
        TriggerAction::Reschedule => cx
            .new_post_form("trigger-change", &hidden_fields, cx.t("다음", "Continue"))
            .fields([cx.time_field("due", cx.t("새 시각", "New time"), trigger.due).required()]),
        _ => cx
            .new_post_form("trigger-change", &hidden_fields, title)
            .fields((action == TriggerAction::DropDeadLetter).then(|| cx.reason_field())),
    };
    let blocks = [facts].into_iter().chain(trigger_links::warning_before_action(cx, &trigger, action)).collect();
    Ok(cx.form_page(title, blocks, if action.is_dangerous() { form.with_destructive_button() } else { form }, back))
}

pub async fn submit_change(cx: &Cx) -> ScreenResult {
    let action = TriggerAction::from_request(cx)?;
    let id = cx.read_required_text("id")?;
    let generation = cx.read_required_number("generation")?;
    // The confirmation page sends the same form again, with the parameter `confirmed`.
    if action == TriggerAction::Reschedule && !cx.has_non_empty_param("confirmed") {
        let due = cx.read_required_time("due")?;
        let mut time = cx.format_long_time(due);
        if from_proto_time(due).is_some_and(|due| due <= cx.now()) && !cx.has_non_empty_param("blocked") {
            time += cx.t(". 지난 시각이므로 바로 발동됩니다.", ". This time has passed, so it fires at once.");
        }
        let facts = Block::non_empty_facts([("ID", Cell::Id(id)), (cx.t("새 시각", "New time"), Cell::Text(time))]);
        return Ok(cx.confirmation_page(cx.t("새 시각 확인", "Check the new time"), facts, action.button_text(cx)));
    }
    action.apply(cx, id, generation).await?;
    let notice = match action {
        TriggerAction::Reschedule => cx.t("트리거를 옮겼습니다.", "The trigger is moved."),
        TriggerAction::RunNow => cx.t("트리거의 예정 시각을 지금으로 바꿨습니다.", "The trigger is due now."),
        TriggerAction::RetryNow => cx.t("재시도 시각을 지금으로 바꿨습니다.", "The next attempt is due now."),
        TriggerAction::Requeue => cx.t("트리거를 다시 대기열에 넣었습니다.", "The trigger is requeued."),
        TriggerAction::Cancel => cx.t("트리거를 취소했습니다.", "The trigger is cancelled."),
        TriggerAction::CloseChildren => cx.t("부모 트리거를 마감했습니다.", "The parent is closed."),
        TriggerAction::DropDeadLetter => {
            return Ok(cx.redirect_with_notice(
                cx.t("데드 레터를 폐기했습니다.", "The dead letter is dropped."),
                "dead-letters",
                &[],
            ));
        }
    };
    Ok(cx.redirect_with_notice(notice, "trigger", &cx.current_params_named(&["id"])))
}
