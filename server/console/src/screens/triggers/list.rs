//! Triggers: the list, in the order in which they are due.

use node::error::Error;
use proto::v1::{ListOrder, ListRequest, ListResponse, Trigger, TriggerState};

use super::pager::{self, Paging, TriggerPage};
use super::{filter, selected_rows, trigger_links};
use crate::context::Cx;
use crate::view::{Block, Cell, Page, ScreenResult, Section};

const STATES: [TriggerState; 7] = {
    use TriggerState::*;
    [Unspecified, Scheduled, Fired, Completed, DeadLettered, Cancelled, Aborted]
};

pub async fn show(cx: &Cx) -> ScreenResult {
    let (form, results) = tokio::join!(form(cx), results(cx));
    let sections = [form].into_iter().chain(results?).collect();
    Ok(cx.auto_refreshing_page(Page::new(cx.t("트리거", "Triggers"), sections)))
}

async fn form(cx: &Cx) -> Section {
    let value = |state: TriggerState| state.as_str_name().trim_start_matches("TRIGGER_STATE_");
    let not_ended = [("", cx.t("미완료", "Not ended"))];
    let options = [&not_ended[..], &STATES.map(|state| (value(state), cx.state_name(state)))].concat();
    let states = cx.select_field("state", cx.t("상태", "State"), &options);
    let fields = filter::form_fields(cx).await.into_iter().chain([states]);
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
    // By default, list the triggers that have not ended. `UNSPECIFIED` is the choice "Any".
    if conditions.states.is_empty() && cx.param("state") != "UNSPECIFIED" {
        conditions.states = vec![TriggerState::Scheduled.into(), TriggerState::Fired.into()];
        params.retain(|(name, _)| *name != "state");
        params.push(("state", filter::NOT_ENDED));
    }
    if conditions.states().eq([TriggerState::DeadLettered]) {
        // A dead-letter filter, even an empty one, excludes dropped dead letters.
        conditions.dead_letters.get_or_insert_default();
    }
    let request = |Paging { page_token, page_size, with_total }| ListRequest {
        with_history: false,
        running: false,
        filter: Some(conditions.clone()),
        page_token,
        page_size,
        order: ListOrder::Time.into(),
        with_total,
        ..Default::default()
    };
    let split_response = |page: ListResponse| (page.triggers, page.next_page_token, page.total);
    let trigger_page = TriggerPage::read(cx, request, split_response).await?;
    let table = selected_rows::make_selectable(cx, "triggers", table(cx, &trigger_page), &trigger_page.triggers);
    let bulk = filter::bulk_change_link(cx, cx.t("이 조건으로 일괄 변경", "Change all that match"), &params);
    let section =
        Section::new(title, vec![table, pager::navigation_links(cx, &trigger_page.next_page_token, &filter::PARAMS)]);
    Ok(Some(
        section
            .note(trigger_page.total_count_text(cx))
            .actions([bulk.filter(|_| !trigger_page.is_whole_list_empty(cx))]),
    ))
}

pub fn labels_text(trigger: &Trigger) -> String {
    let mut labels: Vec<String> = trigger.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    labels.sort();
    labels.join(", ")
}

fn table(cx: &Cx, trigger_page: &TriggerPage) -> Block {
    let headers = [
        "ID",
        cx.t("상태", "State"),
        cx.t("토픽", "Topic"),
        cx.t("예정 시각", "Due"),
        cx.t("지금부터", "From now"),
        cx.t("레이블", "Labels"),
    ];
    Block::table(
        cx.t("트리거", "Triggers"),
        headers,
        trigger_page.triggers.iter().map(|trigger| trigger_row(cx, trigger)),
        trigger_page.empty_text(cx),
    )
}

/// Returns the key that identifies the row in a selection, and its cells.
fn trigger_row(cx: &Cx, trigger: &Trigger) -> (String, [Cell; 6]) {
    // This column has the time by which the list is ordered.
    let relative_time = match (trigger.retry_at, &trigger.receipt) {
        (Some(_), _) => format!("{} {}", cx.t("재시도", "retry"), cx.format_relative_time(trigger.retry_at)),
        (_, Some(receipt)) if trigger.state() == TriggerState::DeadLettered && !trigger.dropped => {
            format!("{} {}", cx.t("실패", "died"), cx.format_relative_time(receipt.decided))
        }
        _ => cx.format_relative_time(trigger.due),
    };
    let cells = [
        trigger_links::linked_id_cell(cx, &trigger.id),
        trigger_links::detailed_state_badge(cx, trigger),
        cx.topic_cell(&trigger.topic),
        cx.time_cell(trigger.due),
        Cell::NoWrap(relative_time),
        Cell::Text(labels_text(trigger)),
    ];
    (selected_rows::row_key(trigger), cells)
}
