//! Triggers: the list, in the order in which they are due.

use node::error::Error;
use proto::v1::{ListOrder, ListRequest, ListResponse, Trigger, TriggerState};

use super::pager::{self, Listed, Paging};
use super::{filter, links, selected};
use crate::context::Cx;
use crate::view::{Answer, Block, Cell, Page, Section};

const STATES: [TriggerState; 7] = {
    use TriggerState::*;
    [Unspecified, Scheduled, Fired, Completed, DeadLettered, Cancelled, Aborted]
};

pub async fn show(cx: &Cx) -> Answer {
    let (form, results) = tokio::join!(form(cx), results(cx));
    let sections = [form].into_iter().chain(results?).collect();
    Ok(cx.live(Page::new(cx.t("트리거", "Triggers"), sections)))
}

async fn form(cx: &Cx) -> Section {
    let value = |state: TriggerState| state.as_str_name().trim_start_matches("TRIGGER_STATE_");
    let open = [("", cx.t("미완료", "Not ended"))];
    let options = [&open[..], &STATES.map(|state| (value(state), cx.state_name(state)))].concat();
    let states = cx.select("state", cx.t("상태", "State"), &options);
    let fields = filter::fields(cx).await.into_iter().chain([states]);
    let form = cx.filter_form("triggers", &[], cx.t("조회", "Filter")).fields(fields);
    let by_id = cx
        .filter_form("trigger", &[], cx.t("열기", "Open"))
        .fields([cx.field("id", cx.t("트리거 ID", "Trigger id")).required()]);
    let by_id = Block::Details(cx.t("ID로 열기", "Open by id"), vec![by_id.into()]);
    Section::new("", vec![form.in_row().into(), by_id])
}

async fn results(cx: &Cx) -> Result<Option<Section>, Error> {
    if cx.rejected.is_some() {
        return Ok(None);
    }
    let (title, mut wanted, mut params) = (cx.t("결과", "Results"), filter::read(cx)?, cx.kept(&filter::PARAMS));
    if wanted.states.is_empty() && cx.param("state") != "UNSPECIFIED" {
        wanted.states = vec![TriggerState::Scheduled.into(), TriggerState::Fired.into()];
        params.retain(|(name, _)| *name != "state");
        params.push(("state", filter::OPEN));
    }
    if wanted.states().eq([TriggerState::DeadLettered]) {
        // This leaves out the dropped ones.
        wanted.dead_letters.get_or_insert_default();
    }
    let request = |Paging { page_token, page_size, with_total }| ListRequest {
        filter: Some(wanted.clone()),
        page_token,
        page_size,
        order: ListOrder::Time.into(),
        with_total,
        ..Default::default()
    };
    let parts = |page: ListResponse| (page.triggers, page.next_page_token, page.total);
    let listed = Listed::read(cx, request, parts).await?;
    let table = selected::offer(cx, "triggers", table(cx, &listed), &listed.triggers);
    let bulk = filter::bulk_link(cx, cx.t("이 조건으로 일괄 변경", "Change all that match"), &params);
    let section = Section::new(title, vec![table, pager::links(cx, &listed.next, &filter::PARAMS)]);
    Ok(Some(section.note(listed.note(cx)).actions([bulk.filter(|_| !listed.is_empty(cx))])))
}

pub fn labels(trigger: &Trigger) -> String {
    let mut labels: Vec<String> = trigger.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    labels.sort();
    labels.join(", ")
}

fn table(cx: &Cx, listed: &Listed) -> Block {
    let row = |it: &Trigger| {
        // This column has the time by which the list is ordered.
        let distance = match (it.retry_at, &it.receipt) {
            (Some(_), _) => format!("{} {}", cx.t("재시도", "retry"), cx.distance(it.retry_at)),
            (_, Some(receipt)) if it.state() == TriggerState::DeadLettered && !it.dropped => {
                format!("{} {}", cx.t("실패", "died"), cx.distance(receipt.decided))
            }
            _ => cx.distance(it.due),
        };
        let cells = [
            links::id_cell(cx, &it.id),
            links::state(cx, it),
            links::topic_cell(cx, &it.topic),
            Cell::Time(cx.time(it.due)),
            Cell::Time(distance),
            Cell::Text(labels(it)),
        ];
        (selected::key(it), cells)
    };
    let headers = [
        "ID",
        cx.t("상태", "State"),
        cx.t("토픽", "Topic"),
        cx.t("예정 시각", "Due"),
        cx.t("지금부터", "From now"),
        cx.t("레이블", "Labels"),
    ];
    Block::table(cx.t("트리거", "Triggers"), headers, listed.triggers.iter().map(row), listed.empty_text(cx))
}
