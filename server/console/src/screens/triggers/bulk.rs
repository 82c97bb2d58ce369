//! Bulk changes of all triggers that match a filter. A GET previews the change in its URL, and the form below the
//! preview applies it. A *shift* moves the due times by a fixed duration. A *skip* turns the due triggers of paused
//! topics into dead letters.

use std::collections::BTreeMap;

use node::error::Error;
use node::wire::RetryHorizon;
use proto::v1::{ApplyBulkRequest, BulkAction, BulkChange, BulkSample, BulkShift, PreviewBulkRequest, TriggerState};

use super::{earlier_shifts, filter};
use crate::calls::{error_reason, retry_idempotent_call};
use crate::context::Cx;
use crate::format::{duration_ms, from_proto_time, to_proto_time};
use crate::view::{Block, Cell, Notice, NoticeLine, Page, ScreenResult, Section, Tone};

const SAMPLES_SHOWN: usize = 5;
const SHIFT_DAYS_MAX: u64 = 3_650;
/// The parameter value, the API's action, and the Korean and English name. Marketers get only the first three.
const ACTIONS: [(&str, BulkAction, &str, &str); 7] = [
    ("cancel", BulkAction::Abort, "취소", "Cancel"),
    ("later", BulkAction::Shift, "미루기", "Shift to later"),
    ("earlier", BulkAction::Shift, "앞당기기", "Shift to earlier"),
    ("skip", BulkAction::Skip, "중지된 토픽의 밀린 작업 건너뛰기", "Skip what is due in paused topics"),
    ("retry-now", BulkAction::RetryNow, "실패한 작업 지금 재시도", "Retry failed work now"),
    ("requeue", BulkAction::Requeue, "데드 레터 재처리", "Requeue dead letters"),
    ("drop", BulkAction::Drop, "데드 레터 폐기", "Drop dead letters"),
];

/// Returns the actions that the person may take, and that would change only triggers of the list from which the person
/// came.
fn offered_actions(cx: &Cx) -> impl Iterator<Item = &'static (&'static str, BulkAction, &'static str, &'static str)> {
    // Marketers may not open the list of triggers.
    let allowed = if cx.may_open_screen("triggers") { &ACTIONS[..] } else { &ACTIONS[..3] };
    let actions_for_filter = filter::applicable_bulk_actions(cx);
    allowed.iter().filter(move |(name, ..)| actions_for_filter.contains(name))
}

fn requested_change(cx: &Cx) -> Result<BulkChange, Error> {
    let mut filter = filter::from_request(cx)?;
    let action = offered_actions(cx).find(|(name, ..)| *name == cx.param("action"));
    let (_, action, ..) =
        action.ok_or_else(|| cx.invalid_field("action", "작업을 선택하세요.", "Choose an action."))?;
    let is_narrowed = filter::is_narrowed(&change_params(cx));
    if !is_narrowed && filter::selected_state(cx)? == Some(TriggerState::DeadLettered) {
        // This selects all dead letters, as the list does.
        filter.dead_letters.get_or_insert_default();
    } else if !is_narrowed {
        return Err(cx.invalid_field(
            "topic",
            "토픽, 레이블, 시각 중 하나는 입력하세요.",
            "Enter a topic, a label or a time.",
        ));
    }
    if !cx.has_non_empty_param("topic") && !cx.may_open_screen("triggers") {
        return Err(cx.invalid_field("topic", "캠페인의 토픽을 입력하세요.", "Enter the topic of the campaign."));
    }
    let by = if *action == BulkAction::Shift { Some(cx.read_required_duration("by")?) } else { None };
    if by.is_some_and(|by| by.as_secs() > SHIFT_DAYS_MAX * 86_400) {
        return Err(cx.invalid_field("by", "10년 이내로 입력하세요.", "Enter at most ten years."));
    }
    let by = by.and_then(|by| by.try_into().ok());
    // These states are implied, but the stored record of a shift has them. Without them, the preview would not
    // recognize an unfinished shift as the same one, and would offer to start it again.
    let dead_letter_state = filter.dead_letters.is_some().then_some(TriggerState::DeadLettered);
    filter.states =
        Vec::from_iter(dead_letter_state.or(filter.blocked.then_some(TriggerState::Scheduled)).map(i32::from));
    Ok(BulkChange { action: *action as i32, filter: Some(filter), by, earlier: cx.param("action") == "earlier" })
}

fn change_params(cx: &Cx) -> Vec<(&str, &str)> {
    cx.current_params_named(&[&filter::PARAMS[..], &["action", "by"]].concat())
}

pub async fn show(cx: &Cx) -> ScreenResult {
    let options: Vec<_> =
        offered_actions(cx).map(|(name, _, korean, english)| (*name, cx.t(korean, english))).collect();
    let mut fields = filter::form_fields(cx).await;
    let mut blocks = Vec::new();
    if matches!(filter::selected_state(cx), Ok(Some(TriggerState::DeadLettered))) {
        fields.retain(|field| field.name != "blocked");
        fields.extend(filter::dead_letter_fields(cx));
        // `group` is the common text of a group of similar errors.
        blocks.push(Block::non_empty_facts([(cx.t("오류", "Error"), Cell::text(cx.param("group")))]));
    }
    fields.push(cx.select_field("action", cx.t("작업", "Action"), &options));
    if offered_actions(cx).any(|(_, action, ..)| *action == BulkAction::Shift) {
        fields.push(cx.field("by", cx.t("옮길 시간", "Shift by")).with_placeholder(cx.t("30분", "30m")));
    }
    let form = cx.new_filter_form("bulk", &cx.current_params_named(&["state", "group"]), cx.t("미리 보기", "Preview"));
    blocks.push(match options.is_empty() {
        true => Block::Text(
            cx.t("이 상태의 트리거는 일괄 변경할 수 없습니다.", "No bulk change applies to triggers in this state.")
                .into(),
        ),
        false => form.fields(fields).with_fields_in_row().into(),
    });
    let mut sections = vec![Section::new("", blocks)];
    // A rejected POST keeps its preview. A rejected GET has none.
    if cx.has_non_empty_param("action") && (cx.form_error.is_none() || cx.is_post) {
        let title = cx.t("미리 보기", "Preview");
        sections.push(match preview_blocks(cx, requested_change(cx)?).await {
            Err(error) if error_reason(&error) == "INVALID_FIELD" => return Err(error),
            // As the result of the form, the section gets the keyboard focus.
            blocks => Section { is_result: true, ..cx.section_or_error(title, blocks) },
        });
    }
    Ok(Page::new(cx.t("일괄 변경", "Bulk change"), sections).into())
}

/// Returns a remark on the matching triggers that will still run, with the way to stop them.
fn still_pending_line(cx: &Cx, action: BulkAction, count: u64) -> NoticeLine {
    let count = cx.format_trigger_count(count);
    let text = if action == BulkAction::Skip {
        tr!(
            cx,
            "차단되었거나 예정 시각 전인 {count}는 그대로 둡니다.",
            "Blocked and future triggers are left alone: {count}."
        )
    } else {
        tr!(cx, "이미 발동된 {count}는 그대로 둡니다.", "Triggers that have already fired are left alone: {count}.")
    };
    let conditions = cx.current_params_named(&["topic", "label", "from", "to", "blocked"]);
    let cancel = [conditions, vec![("action", "cancel")]].concat();
    NoticeLine::new(text, cx.link_if_permitted(cx.t("대신 모두 취소", "Cancel all instead"), "bulk", &cancel))
}

fn dead_letters_line(cx: &Cx, count: u64) -> NoticeLine {
    let count = cx.format_trigger_count(count);
    let text = tr!(
        cx,
        "데드 레터인 {count}는 그대로 두며, 재처리하면 실행됩니다.",
        "Dead letters are left alone, and a requeue would run them: {count}."
    );
    let conditions = cx.current_params_named(&["topic", "label", "from", "to"]);
    let drop = [conditions, vec![("state", "DEAD_LETTERED"), ("action", "drop")]].concat();
    let link = cx.link_if_permitted(cx.t("데드 레터 폐기", "Drop dead letters"), "bulk", &drop);
    NoticeLine::new(text, link.filter(|_| cx.may_open_screen("triggers")))
}

/// The sums over all pages of a preview.
#[derive(Default)]
struct Preview {
    /// The number of triggers that would change, by topic.
    topics: BTreeMap<String, u64>,
    earliest_samples: Vec<BulkSample>,
    /// The token with which the change is applied.
    apply_token: String,
    /// Shifts that were started earlier, which the person may be about to repeat by mistake.
    past_shifts: Vec<BulkShift>,
    consequences: Consequences,
    unchanged: UnchangedCounts,
}

/// The running triggers and the relatives that a cancellation also stops.
#[derive(Default)]
struct Consequences {
    running: u64,
    /// The dependents and descendants that are stopped too.
    dependents: u64,
    has_more_dependents: bool,
    parents_leaving_children: u64,
}

/// The numbers of triggers that match the filter, but would not change.
#[derive(Default)]
struct UnchangedCounts {
    /// Those that will still run, for example because they have fired.
    will_still_run: u64,
    debounced: u64,
    series: u64,
    past_deadline: u64,
    dead_letters: u64,
    /// All others, such as those of gifts and orders.
    other: u64,
}

async fn read_preview(cx: &Cx, change: &BulkChange) -> Result<Preview, Error> {
    let mut request = PreviewBulkRequest { change: Some(change.clone()), ..Default::default() };
    let mut preview = Preview::default();
    loop {
        let page = retry_idempotent_call(|| cx.call_unaudited(request.clone())).await?;
        let Preview { topics, earliest_samples: earliest, consequences, unchanged, .. } = &mut preview;
        page.topics.into_iter().for_each(|(topic, count)| *topics.entry(topic).or_default() += count);
        // The API's `kept` counts unchanged triggers, including those of debounced calls and series.
        unchanged.other += page.kept.saturating_sub(page.kept_debounced + page.kept_series);
        unchanged.debounced += page.kept_debounced;
        unchanged.series += page.kept_series;
        unchanged.will_still_run += page.left_pending;
        unchanged.past_deadline += page.past_deadline;
        unchanged.dead_letters += page.left_dead_letters;
        consequences.running += page.running;
        consequences.dependents += page.dependents;
        consequences.has_more_dependents |= page.has_more_dependents;
        consequences.parents_leaving_children += page.parents_leaving_children;
        earliest.extend(page.first);
        earliest.sort_by_key(|sample| from_proto_time(sample.due));
        earliest.truncate(SAMPLES_SHOWN);
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            return Ok(Preview { apply_token: page.token, past_shifts: page.earlier_shifts, ..preview });
        }
    }
}

async fn preview_blocks(cx: &Cx, change: BulkChange) -> Result<Vec<Block>, Error> {
    let Preview {
        topics,
        earliest_samples: earliest,
        apply_token: token,
        past_shifts: shifts,
        consequences,
        unchanged,
    } = read_preview(cx, &change).await?;
    let mut blocks = earlier_shifts::warning_blocks(cx, &shifts, &change_params(cx));
    let identical_shifts: Vec<_> = shifts.iter().filter(|shift| shift.change.as_ref() == Some(&change)).collect();
    // The same shift is unfinished. Starting another would move some triggers twice.
    if identical_shifts.iter().any(|shift| shift.finished.is_none()) {
        return Ok(blocks);
    }
    let total: u64 = topics.values().sum();
    let count = cx.format_trigger_count(total);
    let shift_by = jiff::SignedDuration::from_millis(duration_ms(change.by) as i64);
    let mut lines: Vec<NoticeLine> =
        topics.iter().map(|(topic, count)| format!("{topic}: {}", cx.format_trigger_count(*count)).into()).collect();
    if change.action() == BulkAction::Abort && total > 0 {
        lines.extend(cancellation_lines(cx, &consequences));
    }
    lines.extend(unchanged_lines(cx, &change, unchanged));
    if change.action() == BulkAction::Skip {
        lines.push(
            cx.t(
                "건너뛴 트리거는 데드 레터가 됩니다. 그중 선물은 실패 처리되고 환불됩니다.",
                "Skipped triggers become dead letters. Gifts among them fail and are refunded.",
            )
            .to_owned()
            .into(),
        );
    }
    if total == 0 {
        let title = cx.t("변경할 트리거가 없습니다", "There is nothing to change");
        blocks.push(Notice::new(Tone::Muted, title, lines).into());
        return Ok(blocks);
    }
    let shifted_due = |sample: &BulkSample| {
        to_proto_time(from_proto_time(sample.due)?.checked_add(if change.earlier { -shift_by } else { shift_by }).ok()?)
    };
    if change.action() == BulkAction::Drop {
        let text =
            cx.t("이들에 의존하는 트리거가 있으면 함께 취소됩니다.", "Any triggers that depend on them are cancelled.");
        lines.push(text.to_owned().into());
    }
    if !shift_by.is_zero()
        && earliest.first().and_then(|sample| from_proto_time(shifted_due(sample))).is_some_and(|due| due <= cx.now())
    {
        lines.push(
            tr!(
                cx,
                "일부는 새 시각도 이미 지나, 차단되지 않았다면 바로 발동됩니다.",
                "Some get a time that has passed, and fire at once unless they are blocked."
            )
            .into(),
        );
    }
    let row = |sample: &BulkSample| {
        let after = if shift_by.is_zero() {
            cx.format_long_time(sample.due)
        } else {
            format!("{} → {}", cx.format_time(sample.due), cx.format_long_time(shifted_due(sample)))
        };
        [Cell::Id(sample.id.clone()), Cell::Id(sample.topic.clone()), Cell::Text(after)]
    };
    let headers = [cx.t("가장 이른 트리거", "Earliest triggers"), cx.t("토픽", "Topic"), cx.t("예정 시각", "Due")];
    let button = match change.action() {
        BulkAction::Shift if !identical_shifts.is_empty() => tr!(cx, "{count} 한 번 더 옮기기", "Shift {count} again"),
        BulkAction::Shift => tr!(cx, "{count} 옮기기", "Shift {count}"),
        BulkAction::Skip => tr!(cx, "{count} 건너뛰기", "Skip {count}"),
        BulkAction::RetryNow => tr!(cx, "{count} 지금 재시도", "Retry {count} now"),
        BulkAction::Requeue => tr!(cx, "{count} 재처리", "Requeue {count}"),
        BulkAction::Drop => tr!(cx, "{count} 폐기", "Drop {count}"),
        _ => tr!(cx, "{count} 취소", "Cancel {count}"),
    };
    let form = cx
        .new_post_form("bulk", &[change_params(cx), vec![("token", &token)]].concat(), button)
        .fields([cx.reason_field()]);
    blocks.extend([
        Notice::new(Tone::Info, tr!(cx, "{count}를 변경합니다", "This changes {count}"), lines).into(),
        Block::table(headers[0], headers, earliest.iter().map(row), ""),
        if matches!(change.action(), BulkAction::Shift | BulkAction::RetryNow | BulkAction::Requeue) {
            form
        } else {
            form.with_destructive_button()
        }
        .into(),
    ]);
    Ok(blocks)
}

fn cancellation_lines(cx: &Cx, consequences: &Consequences) -> Vec<NoticeLine> {
    let mut lines = vec![tr!(
        cx,
        "이미 발동되었지만 끝나지 않은 트리거도 포함됩니다.",
        "This includes the triggers that have fired, but not ended."
    )];
    if consequences.running > 0 {
        let count = cx.format_trigger_count(consequences.running);
        lines.push(tr!(
            cx,
            "실행 중: {count}. 핸들러가 작업을 끝까지 수행할 수도 있습니다.",
            "Running: {count}. A handler may still finish its work."
        ));
    }
    if consequences.dependents > 0 || consequences.has_more_dependents {
        let at_least = if consequences.has_more_dependents { cx.t("최소 ", "at least ") } else { "" };
        let count = cx.format_trigger_count(consequences.dependents);
        lines.push(tr!(
            cx,
            "함께 취소되는 의존 트리거와 하위 트리거: {at_least}{count}.",
            "Also stopped, as dependents or descendants: {at_least}{count}."
        ));
    }
    if consequences.parents_leaving_children > 0 {
        let count = cx.format_trigger_count(consequences.parents_leaving_children);
        lines.push(tr!(
            cx,
            "0.8.0으로 업그레이드하기 전에 만든 부모: {count}. 이 조건에 맞지 않는 자식은 계속 진행되므로 부모마다 레이블 parent=ID로 취소하세요.",
            "Parents from before the upgrade to 0.8.0: {count}. Their children go on, unless this filter selects \
             them. Cancel those by the label parent=ID."
        ));
    }
    lines.into_iter().map(NoticeLine::from).collect()
}

fn unchanged_lines(cx: &Cx, change: &BulkChange, unchanged: UnchangedCounts) -> Vec<NoticeLine> {
    let UnchangedCounts {
        will_still_run: mut pending,
        debounced,
        series,
        past_deadline,
        dead_letters,
        other: mut kept,
    } = unchanged;
    let mut lines = Vec::new();
    if change.action() == BulkAction::Skip {
        pending += std::mem::take(&mut kept);
    }
    lines.extend((pending > 0).then(|| still_pending_line(cx, change.action(), pending)));
    lines.extend((dead_letters > 0).then(|| dead_letters_line(cx, dead_letters)));
    if debounced > 0 {
        let count = cx.format_trigger_count(debounced);
        let text = tr!(
            cx,
            "디바운스로 예약된 {count}는 그대로 둡니다. ID로 하나씩 중단할 수 있습니다.",
            "{count} of debounced calls will be left alone. You can stop each by its id."
        );
        lines.push(text.into());
    }
    if series > 0 {
        let text = tr!(
            cx,
            "시리즈 {series}개는 계속 실행됩니다. 멈추려면 시리즈를 중지하세요.",
            "{series} series will keep running. To stop one, pause it."
        );
        lines.push(text.into());
    }
    if past_deadline > 0 {
        let count = cx.format_trigger_count(past_deadline);
        let text = tr!(
            cx,
            "기한이 지난 {count}는 그대로 둡니다. ID로 하나씩 재처리할 수 있습니다.",
            "{count} past the deadline will be left alone. You can requeue each by its id."
        );
        lines.push(text.into());
    }
    if kept > 0 {
        let kept = cx.format_trigger_count(kept);
        lines.push(
            tr!(
                cx,
                "선물, 주문 등에 속한 {kept}는 그대로 둡니다.",
                "{kept} of gifts, orders and other records will be left alone."
            )
            .into(),
        );
    }
    lines
}

pub async fn apply(cx: &Cx) -> ScreenResult {
    let change = earlier_shifts::interrupted_shift_from_form(cx).unwrap_or_else(|| requested_change(cx))?;
    let action = change.action();
    let token = cx.read_required_text("token")?;
    let reason = cx.read_required_reason()?;
    let mut request = ApplyBulkRequest { change: Some(change), token, reason, ..Default::default() };
    // The API applies the change page by page. Only the call for the first page is audited.
    let mut page = match cx.call(request.clone()).await {
        Err(error) if error.may_retry(RetryHorizon::ForSeconds) => {
            retry_idempotent_call(|| cx.call_unaudited(request.clone())).await?
        }
        page => page?,
    };
    let mut too_late_count = 0;
    loop {
        // `outstanding` counts the triggers that executors hold, which cannot be skipped.
        too_late_count += page.fired + page.outstanding;
        if page.next_page_token.is_empty() {
            break;
        }
        request.page_token = page.next_page_token;
        // Earlier pages are applied already, and a new preview would shift their triggers again. So report an unknown
        // outcome, for which the console offers to send this same request again.
        let unfinished = |error: Error| Error::OutcomeUnknown { reason: format!("the change is unfinished: {error}") };
        page = retry_idempotent_call(|| cx.call_unaudited(request.clone())).await.map_err(unfinished)?;
    }
    // Unlike the sum of the pages, `changed_total` includes the calls whose response was lost.
    let count = cx.format_trigger_count(page.changed_total());
    let mut notice = match action {
        BulkAction::Shift => tr!(cx, "{count}를 옮겼습니다.", "Shifted {count}."),
        BulkAction::Skip => tr!(cx, "{count}를 건너뛰었습니다.", "Skipped {count}."),
        BulkAction::RetryNow => tr!(cx, "{count}를 지금 재시도합니다.", "Retrying {count} now."),
        BulkAction::Requeue => tr!(cx, "{count}를 다시 대기열에 넣었습니다.", "Requeued {count}."),
        BulkAction::Drop => tr!(cx, "{count}를 폐기했습니다.", "Dropped {count}."),
        _ => tr!(cx, "{count}를 취소했습니다.", "Cancelled {count}."),
    };
    if too_late_count > 0 {
        let missed = cx.format_trigger_count(too_late_count);
        notice += &tr!(cx, " {missed}는 이미 발동되어 변경하지 못했습니다.", " It was too late for {missed}.");
    }
    Ok(match action {
        _ if !cx.may_open_screen("triggers") => {
            cx.redirect_with_notice(notice, "campaigns", &cx.current_params_named(&["topic"]))
        }
        BulkAction::Requeue | BulkAction::Drop => {
            cx.redirect_with_notice(notice, "dead-letters", &cx.current_params_named(&["topic"]))
        }
        _ => cx.redirect_with_notice(notice, "triggers", &cx.current_params_named(&["topic", "label", "blocked"])),
    })
}
