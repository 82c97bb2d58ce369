//! Triggers: the list, ordered by their times.

use jiff::SignedDuration;
use node::error::Error;
use proto::v1::{ListOrder, ListRequest, RunningAttempt, Trigger, TriggerFilter, TriggerState};

use super::pager::{self, Paging, TriggerPage};
use super::{cells, filter, selected_rows, state_tabs, trigger_links};
use crate::context::Cx;
use crate::format::{from_proto_time, to_proto_time};
use crate::view::{Block, Cell, Link, Notice, NoticeLine, Page, ScreenResult, Section, Tone};

const STATES: [TriggerState; 7] = {
    use TriggerState::*;
    [Unspecified, Scheduled, Fired, Completed, DeadLettered, Cancelled, Aborted]
};

pub async fn show(cx: &Cx) -> ScreenResult {
    let (tabs, form, results) = tokio::join!(state_tabs::block(cx, current_state(cx)), form(cx), results(cx));
    let Results { blocks, bulk_change } = results?;
    let section = Section::new("", [vec![tabs, form], blocks].concat()).refresh_id("triggers");
    let page = Page::new(cx.t("트리거", "Triggers"), vec![section]).actions([bulk_change]);
    Ok(if is_search(cx) { page.into() } else { cx.auto_refreshing_page(page) })
}

/// The blocks below the filter, and the link that changes all of their triggers.
#[derive(Default)]
struct Results {
    blocks: Vec<Block>,
    bulk_change: Option<Link>,
}

fn current_state(cx: &Cx) -> &str {
    match cx.param("state") {
        _ if filter::has_dead_letter_params(cx) => filter::DEAD_LETTERED,
        "" => filter::NOT_ENDED,
        state => state,
    }
}

/// Returns whether the list may have to read many rows that it does not show. Such a list does not refresh itself.
fn is_search(cx: &Cx) -> bool {
    let is_rare_end = ["CANCELLED", "ABORTED"].contains(&cx.param("state"));
    cx.searches_by_label() || filter::has_dead_letter_params(cx) || is_rare_end
}

async fn form(cx: &Cx) -> Block {
    let value = |state: TriggerState| state.as_str_name().trim_start_matches("TRIGGER_STATE_");
    let not_ended = [
        ("", cx.t("미완료", "Not ended")),
        (filter::RUNNING, cx.t("실행 중", "Running")),
        (filter::RETRYING, cx.t("재시도", "Retrying")),
    ];
    let options = [&not_ended[..], &STATES.map(|state| (value(state), cx.state_name(state)))].concat();
    let states = cx.select_field("state", cx.t("상태", "State"), &options);
    let orders = [("", cx.t("시간순", "Earliest first")), ("newest", cx.t("최신순", "Newest first"))];
    let order = cx.select_field("order", cx.t("정렬", "Order"), &orders);
    let fields = filter::form_fields(cx).await.into_iter().chain([states, order]);
    // The arguments are the screen that the form opens, its hidden fields, and the text of its button.
    filter::folded_form(cx, cx.new_filter_form("triggers", &[], cx.t("조회", "Filter")).fields(fields))
}

async fn results(cx: &Cx) -> Result<Results, Error> {
    if cx.form_error.is_some() {
        return Ok(Results::default());
    }
    let mut conditions = filter::from_request(cx)?;
    let mut params = cx.current_params_named(&filter::PARAMS);
    let order = match cx.param("order") {
        "" => ListOrder::Time,
        "newest" => ListOrder::TimeDescending,
        _ => return Err(cx.invalid_field("order", "정렬을 다시 선택하세요.", "Choose the order again.")),
    };
    let mut blocks = Vec::new();
    // By default, list the triggers that have not ended.
    if conditions.states.is_empty() && cx.param("state") != filter::ANY_STATE {
        conditions.states = vec![TriggerState::Scheduled.into(), TriggerState::Fired.into()];
        params.retain(|(name, _)| *name != "state");
        params.push(("state", filter::NOT_ENDED));
    }
    if lists_running(cx) {
        // The dispatcher selects them, and counts them without reading a row if there is no other condition.
        conditions.states.clear();
    }
    if conditions.states().eq([TriggerState::DeadLettered]) {
        // A dead-letter filter, even an empty one, excludes dropped dead letters.
        conditions.dead_letters.get_or_insert_default();
    }
    // Labels have no index, so this search would read every future trigger before it finds a past one.
    let omits_future = order == ListOrder::TimeDescending
        && cx.searches_by_label()
        && cx.param("state") == filter::ANY_STATE
        && conditions.states.is_empty()
        && conditions.due_to.is_none()
        && from_proto_time(conditions.due_from).is_none_or(|from| from < cx.now());
    if omits_future {
        // The bound is exclusive.
        conditions.due_to = to_proto_time(cx.now() + SignedDuration::from_millis(1));
        blocks.push(future_triggers_hint(cx));
    }
    let is_counted = has_counters(cx, &conditions);
    let request = |Paging { page_token, page_size, with_total }| ListRequest {
        filter: Some(conditions.clone()),
        page_token,
        page_size,
        order: order.into(),
        with_history: true,
        running: lists_running(cx),
        retrying: cx.param("state") == filter::RETRYING,
        with_total: with_total && is_counted,
        ..Default::default()
    };
    let trigger_page = TriggerPage::read(cx, request, |response| response).await?;
    let is_empty = trigger_page.is_whole_list_empty(cx);
    let empty_text = match omits_future && is_empty {
        true => cx.t("검색한 범위에서는 찾지 못했습니다.", "No match in the part that was searched."),
        false => trigger_page.empty_text(cx),
    };
    let table = table(cx, &trigger_page, empty_text);
    let table = selected_rows::make_selectable(cx, "triggers", table, &trigger_page.triggers);
    let bulk = filter::bulk_change_link(cx, cx.t("이 조건으로 일괄 변경", "Change all that match"), &params);
    blocks.extend(trigger_page.coverage_notice(cx));
    blocks.push(table);
    blocks.extend(Some(trigger_page.total_count_text(cx, order)).filter(|text| !text.is_empty()).map(Block::Text));
    blocks.push(pager::navigation_links(cx, &trigger_page.next_page_token, &filter::PARAMS));
    // A bulk change would also affect the future triggers that the list omits.
    Ok(Results { blocks, bulk_change: bulk.filter(|_| !is_empty && !omits_future) })
}

fn lists_running(cx: &Cx) -> bool {
    cx.param("state") == filter::RUNNING
}

/// Returns whether counters know the length of the list. Otherwise a count would read rows that are not shown.
fn has_counters(cx: &Cx, conditions: &TriggerFilter) -> bool {
    let is_stored_in_own_lane =
        |state| matches!(state, TriggerState::Scheduled | TriggerState::Fired | TriggerState::DeadLettered);
    let has_only_states = conditions.labels.is_empty() && conditions.due_from.is_none() && conditions.due_to.is_none();
    has_only_states && cx.param("state") != filter::ANY_STATE && conditions.states().all(is_stored_in_own_lane)
}

fn future_triggers_hint(cx: &Cx) -> Block {
    let now = cx.format_time_for_input(to_proto_time(cx.now()));
    let mut params = cx.current_params_named(&["topic", "label", "blocked", "state"]);
    params.push(("from", &now));
    let text =
        tr!(cx, "예정 시각이 미래인 트리거는 검색하지 않았습니다.", "Triggers due in the future were not searched.");
    let link = cx.link_if_permitted(cx.t("검색하기", "Search them"), "triggers", &params);
    Notice::new(Tone::Info, "", [NoticeLine::new(text, link)]).into()
}

fn table(cx: &Cx, trigger_page: &TriggerPage, empty_text: &'static str) -> Block {
    let headers = [
        "ID",
        cx.t("상태", "State"),
        cx.t("토픽", "Topic"),
        if lists_running(cx) { cx.t("실행기", "Executor") } else { cx.t("시각", "Time") },
        cx.t("실패", "Failures"),
        cx.t("레이블", "Labels"),
    ];
    Block::table(
        cx.t("트리거", "Triggers"),
        headers,
        trigger_page.triggers.iter().map(|trigger| trigger_row(cx, trigger)),
        empty_text,
    )
}

/// Returns the key that identifies the row in a selection, and its cells.
fn trigger_row(cx: &Cx, trigger: &Trigger) -> (String, [Cell; 6]) {
    let cells = [
        trigger_links::linked_id_cell(cx, &trigger.id),
        cx.state_badge(trigger),
        cx.topic_cell(&trigger.topic),
        time_or_executor(cx, trigger),
        cells::failures(trigger),
        cells::labels(cx, trigger),
    ];
    (selected_rows::row_key(trigger), cells)
}

/// Returns the time by which the list is ordered. The list of running triggers names the executor instead.
fn time_or_executor(cx: &Cx, trigger: &Trigger) -> Cell {
    let running = trigger.history.as_ref().and_then(|history| history.running.as_ref());
    if let Some(RunningAttempt { executor, since, .. }) = running.filter(|_| lists_running(cx)) {
        // A new leader, or a handler that starts late, resets this time.
        let since = cx.format_time(*since);
        return Cell::Text(tr!(cx, "{executor}, 늦어도 {since}부터", "{executor}, at least since {since}"));
    }
    match (trigger.retry_at, &trigger.receipt) {
        (Some(_), _) => {
            Cell::NoWrap(format!("{} {}", cx.t("재시도", "retry"), cx.format_relative_time(trigger.retry_at)))
        }
        (_, Some(receipt)) if trigger.state() == TriggerState::DeadLettered && !trigger.dropped => {
            Cell::NoWrap(format!("{} {}", cx.t("실패", "died"), cx.format_relative_time(receipt.decided)))
        }
        _ => cx.time_cell(trigger.due),
    }
}
