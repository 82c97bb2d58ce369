//! Triggers: the list, ordered by their times.

use jiff::SignedDuration;
use node::error::Error;
use proto::v1::{HistoryLevel, ListOrder, ListRequest, RunningAttempt, Trigger, TriggerState};

use super::pager::{self, Paging, TriggerPage};
use super::{filter, selected_rows, trigger_links};
use crate::context::Cx;
use crate::format::{from_proto_time, to_proto_time};
use crate::view::{Block, Cell, Notice, NoticeLine, Page, ScreenResult, Section, Tone};

const STATES: [TriggerState; 7] = {
    use TriggerState::*;
    [Unspecified, Scheduled, Fired, Completed, DeadLettered, Cancelled, Aborted]
};

/// The parameters that list triggers in any state, newest first.
pub const HISTORY_PARAMS: [(&str, &str); 2] = [("state", "UNSPECIFIED"), ("order", "newest")];

pub async fn show(cx: &Cx) -> ScreenResult {
    let (form, results) = tokio::join!(form(cx), results(cx));
    let sections = [form].into_iter().chain(results?).collect();
    Ok(cx.auto_refreshing_page(Page::new(cx.t("트리거", "Triggers"), sections)))
}

async fn form(cx: &Cx) -> Section {
    let value = |state: TriggerState| state.as_str_name().trim_start_matches("TRIGGER_STATE_");
    let not_ended = [("", cx.t("미완료", "Not ended")), (filter::RUNNING, cx.t("실행 중", "Running"))];
    let options = [&not_ended[..], &STATES.map(|state| (value(state), cx.state_name(state)))].concat();
    let states = cx.select_field("state", cx.t("상태", "State"), &options);
    let orders = [("", cx.t("시간순", "Earliest first")), ("newest", cx.t("최신순", "Newest first"))];
    let order = cx.select_field("order", cx.t("정렬", "Order"), &orders);
    let fields = filter::form_fields(cx).await.into_iter().chain([states, order]);
    // The arguments are the screen that the form opens, its hidden fields, and the text of its button.
    let form = cx.new_filter_form("triggers", &[], cx.t("조회", "Filter")).fields(fields);
    let by_id = cx
        .new_filter_form("trigger", &[], cx.t("열기", "Open"))
        .fields([cx.field("id", cx.t("트리거 ID", "Trigger id")).required()]);
    // `Details` is collapsed until it is clicked. The section has no title.
    let by_id = Block::Details(cx.t("ID로 열기", "Open by id"), vec![by_id.into()]);
    Section::new("", vec![form.with_fields_in_row().into(), by_id])
}

async fn results(cx: &Cx) -> Result<Option<Section>, Error> {
    if cx.form_error.is_some() {
        return Ok(None);
    }
    let title = cx.t("결과", "Results");
    let mut conditions = filter::from_request(cx)?;
    let mut params = cx.current_params_named(&filter::PARAMS);
    let order = match cx.param("order") {
        "" => ListOrder::Time,
        "newest" => ListOrder::TimeDescending,
        _ => return Err(cx.invalid_field("order", "정렬을 다시 선택하세요.", "Choose the order again.")),
    };
    let mut blocks = Vec::new();
    // By default, list the triggers that have not ended. `UNSPECIFIED` is the choice "Any".
    if conditions.states.is_empty() && cx.param("state") != "UNSPECIFIED" {
        conditions.states = vec![TriggerState::Scheduled.into(), TriggerState::Fired.into()];
        params.retain(|(name, _)| *name != "state");
        params.push(("state", filter::NOT_ENDED));
        blocks.extend(cx.has_non_empty_param("label").then(|| ended_triggers_hint(cx)));
    }
    if conditions.states().eq([TriggerState::DeadLettered]) {
        // A dead-letter filter, even an empty one, excludes dropped dead letters.
        conditions.dead_letters.get_or_insert_default();
    }
    // Labels have no index, so this search would read every future trigger before it finds a past one.
    let omits_future = order == ListOrder::TimeDescending
        && cx.has_non_empty_param("label")
        && conditions.states.is_empty()
        && conditions.due_to.is_none()
        && from_proto_time(conditions.due_from).is_none_or(|from| from < cx.now());
    if omits_future {
        // The bound is exclusive.
        conditions.due_to = to_proto_time(cx.now() + SignedDuration::from_millis(1));
        blocks.push(future_triggers_hint(cx));
    }
    let request = |Paging { page_token, page_size, with_total }| ListRequest {
        filter: Some(conditions.clone()),
        page_token,
        page_size,
        order: order.into(),
        with_history: true,
        running: lists_running(cx),
        with_total,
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
    blocks.extend([table, pager::navigation_links(cx, &trigger_page.next_page_token, &filter::PARAMS)]);
    Ok(Some(
        Section::new(title, blocks)
            .note(trigger_page.total_count_text(cx, order))
            // A bulk change would also affect the future triggers that the list omits.
            .actions([bulk.filter(|_| !is_empty && !omits_future)]),
    ))
}

fn lists_running(cx: &Cx) -> bool {
    cx.param("state") == filter::RUNNING
}

/// Keeps a search with the default state from suggesting that nothing was ever sent.
fn ended_triggers_hint(cx: &Cx) -> Block {
    let params = [cx.current_params_named(&["topic", "label", "from", "to"]), HISTORY_PARAMS.into()].concat();
    let text = tr!(
        cx,
        "종료된 트리거와 데드 레터는 검색하지 않았습니다.",
        "Ended triggers and dead letters were not searched."
    );
    search_hint(cx, text, &params)
}

fn future_triggers_hint(cx: &Cx) -> Block {
    let now = cx.format_time_for_input(to_proto_time(cx.now()));
    let mut params = cx.current_params_named(&["topic", "label", "blocked", "state"]);
    params.push(("from", &now));
    let text =
        tr!(cx, "예정 시각이 미래인 트리거는 검색하지 않았습니다.", "Triggers due in the future were not searched.");
    search_hint(cx, text, &params)
}

fn search_hint(cx: &Cx, text: String, params: &[(&str, &str)]) -> Block {
    let link = cx.link_if_permitted(cx.t("검색하기", "Search them"), "triggers", params);
    Notice::new(Tone::Info, "", [NoticeLine::new(text, link)]).into()
}

pub fn labels_text(cx: &Cx, trigger: &Trigger) -> String {
    if trigger.history.as_ref().is_some_and(|history| history.kept() == HistoryLevel::None) {
        return tr!(cx, "(보관되지 않음)", "(not kept)");
    }
    let mut labels: Vec<String> = trigger.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    labels.sort();
    labels.join(", ")
}

fn table(cx: &Cx, trigger_page: &TriggerPage, empty_text: &'static str) -> Block {
    let headers = [
        "ID",
        cx.t("상태", "State"),
        cx.t("토픽", "Topic"),
        cx.t("예정 시각", "Due"),
        if lists_running(cx) { cx.t("실행기", "Executor") } else { cx.t("지금부터", "From now") },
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
    // Unless the trigger is running, this column has the time by which the list is ordered.
    let relative_time = match (trigger.retry_at, &trigger.receipt) {
        (Some(_), _) => format!("{} {}", cx.t("재시도", "retry"), cx.format_relative_time(trigger.retry_at)),
        (_, Some(receipt)) if trigger.state() == TriggerState::DeadLettered && !trigger.dropped => {
            format!("{} {}", cx.t("실패", "died"), cx.format_relative_time(receipt.decided))
        }
        _ => cx.format_relative_time(trigger.due),
    };
    let running = trigger.history.as_ref().and_then(|history| history.running.as_ref());
    let holder = running.map(|RunningAttempt { executor, since, .. }| {
        let since = cx.format_time(*since);
        Cell::Text(tr!(cx, "{executor}, {since}부터", "{executor}, since {since}"))
    });
    let cells = [
        trigger_links::linked_id_cell(cx, &trigger.id),
        cx.state_badge(trigger),
        cx.topic_cell(&trigger.topic),
        cx.time_cell(trigger.due),
        holder.unwrap_or(Cell::NoWrap(relative_time)),
        Cell::Text(labels_text(cx, trigger)),
    ];
    (selected_rows::row_key(trigger), cells)
}
