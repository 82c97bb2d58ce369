//! Dead letters: a summary by error, and the list in the order in which they were dead-lettered. The parameter `group`
//! selects one *error group*: errors whose texts differ only in ids and long numbers.

use input::number::format_with_commas;
use node::error::Error;
use node::security::api_keys::DeniableRight;
use proto::v1::{
    DeadLetterFilter, ErrorGroup, ListDeadLettersRequest, ListDeadLettersResponse, ListOrder, ListResponse,
    SummarizeDeadLettersRequest, Trigger,
};

use super::actions::TriggerAction;
use super::pager::{self, Paging, TriggerPage};
use super::{cells, filter, selected_rows, state_tabs, trigger_links};
use crate::context::Cx;
use crate::view::{Block, Cell, Link, Notice, Page, ScreenResult, Section, Tone};

/// The parameters of this screen's filter.
const FILTER_PARAMS: [&str; 5] = ["topic", "error", "group", "died-from", "died-to"];

pub async fn show(cx: &Cx) -> ScreenResult {
    let (tabs, topic, results) =
        tokio::join!(state_tabs::block(cx, filter::DEAD_LETTERED), filter::topic_field(cx), results(cx));
    let Results { sections, is_on_one_page } = results?;
    let fields = [topic].into_iter().chain(filter::dead_letter_fields(cx));
    // The form keeps the selected error group in a hidden field. Its section has no title.
    let form =
        cx.new_filter_form("dead-letters", &cx.current_params_named(&["group"]), cx.t("조회", "Filter")).fields(fields);
    let filters = Section::new("", vec![tabs, filter::folded_form(cx, form)]);
    let page = Page::new(cx.t("데드 레터", "Dead letters"), [vec![filters], sections].concat());
    // The groups, like a search by error, read all dead letters. A refresh must not read more than a page.
    let is_search = cx.has_non_empty_param("error") || cx.has_non_empty_param("group");
    Ok(if is_on_one_page && !is_search { cx.auto_refreshing_page(page) } else { page.into() })
}

#[derive(Default)]
struct Results {
    sections: Vec<Section>,
    is_on_one_page: bool,
}

async fn results(cx: &Cx) -> Result<Results, Error> {
    if cx.form_error.is_some() {
        return Ok(Results::default());
    }
    let conditions = filter::dead_letter_filter(cx)?;
    let (groups, page) = tokio::join!(error_groups_section(cx, &conditions), read_page(cx, &conditions));
    let page = page?;
    Ok(Results { sections: vec![groups, list_section(cx, &page)], is_on_one_page: page.is_only_page(cx) })
}

async fn error_groups_section(cx: &Cx, conditions: &DeadLetterFilter) -> Section {
    let title = cx.t("오류별", "By error");
    if cx.has_non_empty_param("group") {
        let params_without_group = cx.current_params_named(&["topic", "error", "died-from", "died-to"]);
        let section = Section::new(cx.t("선택한 오류", "Chosen error"), vec![Block::Code(cx.param("group").into())]);
        return section.actions([cx.link_if_permitted(
            cx.t("모든 오류 보기", "Show all errors"),
            "dead-letters",
            &params_without_group,
        )]);
    }
    let request = SummarizeDeadLettersRequest {
        topic: filter::selected_topic(cx),
        error_contains: conditions.error_contains.clone(),
        died_from: conditions.died_from,
        died_to: conditions.died_to,
        ..Default::default()
    };
    let summary = match cx.call_unaudited(request).await {
        Ok(summary) => summary,
        Err(error) => return cx.section_or_error(title, Err(error)),
    };
    let headers = [
        cx.t("오류", "Error"),
        cx.t("토픽", "Topic"),
        cx.t("개수", "Count"),
        cx.t("처음", "First"),
        cx.t("마지막", "Last"),
        cx.t("작업", "Actions"),
    ];
    let empty = cx.t("조건에 맞는 데드 레터가 없습니다.", "No dead letter matches.");
    let total = summary.total.unwrap_or_default();
    let count = format_with_commas(total.count);
    // `at_least` means that the server stopped counting, so there may be more.
    let note = if total.at_least {
        tr!(
            cx,
            "{count}개만 집계했습니다. 토픽이나 시각으로 범위를 좁히세요.",
            "Only {count} were counted. Narrow the list by topic or time."
        )
    } else if !cx.has_right(DeniableRight::FullData) {
        tr!(cx, "이 키로는 오류 내용을 볼 수 없습니다.", "This key cannot read errors.")
    } else if summary.groups.iter().map(|group| group.count).sum::<u64>() < total.count {
        tr!(cx, "가장 많은 오류만 표시합니다.", "Only the most frequent errors are shown.")
    } else {
        tr!(cx, "*는 ID나 긴 숫자를 뜻합니다.", "A * stands for an id or a long number.")
    };
    Section::new(
        title,
        vec![Block::table(title, headers, summary.groups.iter().map(|group| group_row(cx, group)), empty)],
    )
    .note(note)
}

/// Returns the row's key, which is the URL of the group's list, and its cells.
fn group_row(cx: &Cx, group: &ErrorGroup) -> (String, [Cell; 6]) {
    let group_params = vec![("topic", group.topic.as_str()), ("group", &group.error)];
    let params = [group_params, cx.current_params_named(&["error", "died-from", "died-to"])].concat();
    let list_url = cx.url("dead-letters", &params);
    let [requeue, drop] = filter::requeue_and_drop_links(cx, &params);
    let count = format_with_commas(group.count);
    let cells = [
        Cell::text(&group.error),
        cx.topic_cell(&group.topic),
        // The list selects by the error, which this key may not read.
        match cx.has_right(DeniableRight::FullData) {
            true => Cell::NumberLink(Link::new(count, list_url.clone())),
            false => Cell::Number(Tone::Plain, count),
        },
        cx.time_cell(group.first),
        cx.time_cell(group.last),
        // The text names the row for screen readers.
        Cell::row_action_buttons(&format!("{}: {}", group.topic, group.error), [requeue, drop]),
    ];
    (list_url, cells)
}

async fn read_page(cx: &Cx, conditions: &DeadLetterFilter) -> Result<TriggerPage, Error> {
    let request = |Paging { page_token, page_size, with_total }| ListDeadLettersRequest {
        topic: filter::selected_topic(cx),
        error_contains: conditions.error_contains.clone(),
        error_group: conditions.error_group.clone(),
        died_from: conditions.died_from,
        died_to: conditions.died_to,
        page_token,
        page_size,
        order: ListOrder::Time.into(),
        with_total,
        ..Default::default()
    };
    let to_list_response = |ListDeadLettersResponse { triggers, next_page_token, total, .. }| ListResponse {
        triggers,
        next_page_token,
        total,
        ..Default::default()
    };
    TriggerPage::read(cx, request, to_list_response).await
}

fn list_section(cx: &Cx, trigger_page: &TriggerPage) -> Section {
    let title = cx.t("결과", "Results");
    let row = |trigger: &Trigger| {
        let error = cells::first_line(&trigger.last_error);
        let cells = [
            trigger_links::linked_id_cell(cx, &trigger.id),
            cx.topic_cell(&trigger.topic),
            // The time at which it was dead-lettered.
            cx.time_cell(trigger.receipt.as_ref().and_then(|receipt| receipt.decided)),
            // Other triggers wait for this dead letter until it is requeued or dropped.
            match trigger.blocks_others {
                // `Flagged` shows a red badge before the error.
                true => Cell::Flagged(cx.t("다른 작업 차단", "Blocks others").into(), error),
                false => Cell::Text(error),
            },
        ];
        (selected_rows::row_key(trigger), cells)
    };
    let headers = ["ID", cx.t("토픽", "Topic"), cx.t("실패 시각", "Died"), cx.t("오류", "Error")];
    let rows = trigger_page.triggers.iter().map(row);
    let table = Block::table(cx.t("데드 레터", "Dead letters"), headers, rows, trigger_page.empty_text(cx));
    let mut blocks = vec![
        selected_rows::make_selectable(cx, "dead-letters", table, &trigger_page.triggers),
        pager::navigation_links(cx, &trigger_page.next_page_token, &FILTER_PARAMS),
    ];
    // A trigger's id shows whether a business, such as gifts, created it.
    if trigger_page.triggers.iter().any(|trigger| !TriggerAction::Requeue.is_allowed_for_id(&trigger.id)) {
        let title = cx.t("재처리할 수 없는 것이 있습니다", "Some cannot be requeued");
        let line = tr!(
            cx,
            "결제, 환불, 선물 발송이 여기에 해당합니다. 각 트리거의 페이지에서 처리 방법을 안내합니다.",
            "These include payments, refunds and the sending of gifts. The page of each names the remedy."
        );
        blocks.push(Notice::new(Tone::Info, title, [line]).into());
    }
    let bulk_links = filter::requeue_and_drop_links(cx, &cx.current_params_named(&FILTER_PARAMS))
        .map(|link| link.filter(|_| !trigger_page.is_whole_list_empty(cx)));
    Section::new(title, blocks).note(trigger_page.total_count_text(cx, ListOrder::Time)).actions(bulk_links)
}
