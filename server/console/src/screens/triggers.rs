//! Triggers: the list, and its filter, which bulk changes share.

use node::error::Error;
use proto::v1::{ListRequest, Trigger, TriggerFilter, TriggerState};

use super::links;
use crate::context::Cx;
use crate::view::{Answer, Block, Cell, Field, PAGE_SIZE, Page, Section};

/// The parameters of a filter, without the state.
pub const FILTER: [&str; 5] = ["topic", "label", "from", "to", "blocked"];
const STATES: [TriggerState; 7] = {
    use TriggerState::*;
    [Unspecified, Scheduled, Fired, Completed, DeadLettered, Cancelled, Aborted]
};

pub fn filter_fields(cx: &Cx) -> [Field; 5] {
    let blocked = [("", cx.t("전체", "Any")), ("yes", cx.t("차단된 것만", "Only blocked"))];
    [
        cx.field("topic", cx.t("토픽", "Topic")),
        cx.field("label", cx.t("레이블", "Label")).example("campaign=spring"),
        cx.time_field("from", cx.t("이 시각부터", "Due from"), None),
        cx.time_field("to", cx.t("이 시각 전까지", "Due before"), None),
        cx.select("blocked", cx.t("차단 여부", "Blocked"), &blocked),
    ]
}

pub fn filter(cx: &Cx) -> Result<TriggerFilter, Error> {
    let (due_from, due_to) = (cx.optional_time("from")?, cx.optional_time("to")?);
    if due_from.zip(due_to).is_some_and(|(from, to)| from.seconds >= to.seconds) {
        return Err(Error::invalid("to", cx.t("시작 시각보다 늦어야 합니다.", "Enter a time after the start.")));
    }
    let (topic, blocked) = (input::text::plain(cx.param("topic")), cx.has("blocked"));
    let mut filter = TriggerFilter { topic, due_from, due_to, blocked, ..Default::default() };
    if cx.has("label") {
        let expected = cx.t("campaign=spring과 같이 입력하세요.", "Enter a label such as campaign=spring.");
        let (key, value) = cx
            .param("label")
            .split_once('=')
            .filter(|(_, value)| !value.is_empty())
            .ok_or_else(|| Error::invalid("label", expected))?;
        filter.labels.insert(input::text::line(key), input::text::line(value));
    }
    Ok(filter)
}

pub async fn show(cx: &Cx) -> Answer {
    let value = |state: TriggerState| state.as_str_name().trim_start_matches("TRIGGER_STATE_");
    let open = [("", cx.t("미완료", "Not ended"))];
    let options = [&open[..], &STATES.map(|state| (value(state), cx.state_name(state)))].concat();
    let states = cx.select("state", cx.t("상태", "State"), &options);
    let form =
        cx.filter_form("triggers", &[], cx.t("조회", "Filter")).fields(filter_fields(cx).into_iter().chain([states]));
    let by_id = cx
        .filter_form("trigger", &[], cx.t("열기", "Open"))
        .fields([cx.field("id", cx.t("트리거 ID", "Trigger id")).required()]);
    let by_id = Block::Details(cx.t("ID로 열기", "Open by id"), vec![by_id.into()]);
    let mut sections = vec![Section::new("", vec![form.in_row().into(), by_id])];
    if cx.rejected.is_none() {
        let is_wanted = |state: &&TriggerState| match cx.param("state") {
            "" => matches!(state, TriggerState::Scheduled | TriggerState::Fired),
            chosen => value(**state) == chosen,
        };
        let states = STATES[1..].iter().filter(is_wanted).map(|state| *state as i32);
        let filter = Some(TriggerFilter { states: states.collect(), ..filter(cx)? });
        let request =
            |page_token, page_size| ListRequest { filter: filter.clone(), page_size, page_token, ..Default::default() };
        let (mut triggers, next) = cx
            .list((cx.param("page").into(), PAGE_SIZE), request, |page| (page.triggers, page.next_page_token))
            .await?;
        triggers.sort_by_key(|trigger| trigger.due.map(|due| (due.seconds, due.nanos)));
        let empty = match next.is_empty() {
            true => cx.t("조건에 맞는 트리거가 없습니다.", "No trigger matches."),
            false => cx.t(
                "아직 찾지 못했습니다. 다음 페이지에서 계속 찾습니다.",
                "No match so far. The next page continues the search.",
            ),
        };
        let blocks =
            vec![table(cx, &triggers, empty), Block::links([cx.next_page(&next, &[&FILTER[..], &["state"]].concat())])];
        let note = cx.t(
            "파티션별로 읽으므로, 다음 페이지에 더 이른 트리거가 있을 수 있습니다.",
            "Partitions are read one by one, so a later page may have earlier triggers.",
        );
        let bulk = cx.link(cx.t("이 조건으로 일괄 변경", "Change all that match"), "bulk", &cx.kept(&FILTER));
        sections.push(
            Section::new(cx.t("결과", "Results"), blocks).note(if next.is_empty() { "" } else { note }).actions([bulk]),
        );
    }
    let series = cx.link(cx.t("시리즈", "Series"), "series", &[]);
    Ok(Page::new(cx.t("트리거", "Triggers"), sections).actions([series]).into())
}

pub fn labels(trigger: &Trigger) -> String {
    let mut labels: Vec<String> = trigger.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    labels.sort();
    labels.join(", ")
}

fn table(cx: &Cx, triggers: &[Trigger], empty: &'static str) -> Block {
    let row = |it: &Trigger| {
        let id = cx.id_cell(&it.id, "trigger", &[("id", &it.id)]);
        [
            id,
            links::state(cx, it),
            Cell::Id(it.topic.clone()),
            Cell::Time(cx.time(it.due)),
            Cell::Time(cx.distance(it.due)),
            Cell::Text(labels(it)),
        ]
    };
    let headers = [
        "ID",
        cx.t("상태", "State"),
        cx.t("토픽", "Topic"),
        cx.t("예정 시각", "Due"),
        cx.t("지금부터", "From now"),
        cx.t("레이블", "Labels"),
    ];
    Block::table(cx.t("트리거", "Triggers"), headers, triggers.iter().map(row), empty)
}
