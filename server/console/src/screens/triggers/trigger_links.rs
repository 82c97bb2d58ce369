//! The links of a trigger: what blocks it, what it is linked to, and its children.
//!
//! A link here is a dependency, a parent or a concurrency key; the type `Link` is a hyperlink. The **obstacles** of a
//! blocked trigger are the dependencies that it waits for, and the holders of its concurrency key.

use std::collections::BTreeSet;

use input::number::format_with_commas;
use node::concurrent::try_join_all;
use node::error::Error;
use proto::v1::{GetRequest, ListDeadLettersRequest, Trigger, TriggerState};

use super::actions::TriggerAction;
use super::cells;
use crate::calls::none_if_not_found;
use crate::context::Cx;
use crate::view::{Block, Cell, Figure, Link, Notice, NoticeLine, Section, Tone};

/// The limit on the triggers that are read to explain why one is blocked.
const OBSTACLES_FOLLOWED_MAX: usize = 200;
/// The limit on the dead letters that are searched for the children of a parent.
const DEAD_LETTERS_SEARCHED_MAX: u32 = 1_000;
const ROOT_CAUSES_SHOWN_MAX: usize = 5;

/// Returns a trigger, unless it is past its retention.
pub async fn find_trigger(cx: &Cx, id: &str) -> Result<Option<Trigger>, Error> {
    Ok(none_if_not_found(cx.call_unaudited(GetRequest { id: id.into(), ..Default::default() }).await)?
        .and_then(|response| response.trigger))
}

pub fn linked_id_cell(cx: &Cx, id: &str) -> Cell {
    cx.linked_id_cell(id, "trigger", &[("id", id)])
}

/// Returns the button that closes a parent to further children, if it is still open.
pub fn close_parent_link(cx: &Cx, trigger: &Trigger) -> Option<Link> {
    TriggerAction::CloseChildren
        .form_link_if_applicable(cx, trigger)
        .map(|link| Link { text: cx.t("마감", "Close").into(), ..link })
}

fn is_open_parent(trigger: &Trigger) -> bool {
    trigger.child_counts.is_some_and(|counts| !counts.closed)
}

fn obstacles(trigger: &Trigger) -> impl Iterator<Item = &String> {
    trigger.blocked.iter().flat_map(|blocked| blocked.dependencies.iter().chain(&blocked.key_holders))
}

/// Explains why a trigger is blocked: first the root causes at the ends of its chains of obstacles, and then its direct
/// obstacles.
pub async fn explain_blocking(cx: &Cx, trigger: &Trigger) -> Result<Vec<Section>, Error> {
    let (mut chain, is_complete) = follow_obstacles(cx, trigger).await?;
    let row = |id: &String| {
        let other = chain.iter().find(|other| other.id == *id)?;
        let kind = match trigger.depends_on.contains(id) {
            true => cx.t("선행 트리거", "Dependency"),
            false => cx.t("동시 실행 키 사용 중", "Holds the concurrency key"),
        };
        Some([linked_id_cell(cx, id), Cell::text(kind), cx.state_badge(other)])
    };
    let rows: Vec<_> = obstacles(trigger).filter_map(row).collect();
    let truncated_at = chain.last().filter(|_| !is_complete).map(|last| last.id.clone());
    // Keep the root causes: triggers that are not blocked themselves, and parents that wait for their children.
    chain.retain(|linked| linked.blocked.as_ref().is_none_or(|blocked| blocked.children));
    // The causes that need an operator come first.
    chain.sort_by_key(|linked| (linked.state() != TriggerState::DeadLettered, !is_open_parent(linked)));
    let open_link = |id: &str| {
        let link = cx.link_if_permitted(cx.t("열기", "Open"), "trigger", &[("id", id)]).filter(|_| id != trigger.id);
        // Screen readers add the `subject` to the text of the hyperlink.
        link.map(|link| Link { subject: id.to_owned(), ..link })
    };
    let mut lines: Vec<NoticeLine> = chain
        .iter()
        .take(ROOT_CAUSES_SHOWN_MAX)
        .map(|linked| NoticeLine::new(root_cause_text(cx, linked), open_link(&linked.id)))
        .collect();
    if let [only] = &chain[..]
        && only.blocked.is_none()
        && matches!(only.state(), TriggerState::Scheduled | TriggerState::Fired)
    {
        lines.extend(super::trigger::explain_waiting(cx, only).await?.lines);
    }
    lines.extend(truncated_at.map(|id| {
        NoticeLine::new(
            tr!(cx, "기다리는 트리거가 {id} 너머로 이어집니다.", "The chain continues beyond {id}."),
            open_link(&id),
        )
    }));
    let notice = match chain.first().filter(|linked| linked.state() == TriggerState::DeadLettered) {
        Some(_) => Notice::new(Tone::Bad, cx.t("데드 레터 때문에 차단되었습니다", "A dead letter blocks it"), lines),
        None => Notice::new(Tone::Info, cx.t("다른 트리거를 기다리고 있습니다", "It waits for other triggers"), lines),
    };
    // The section has no title, so it needs an id by which an automatic refresh of the page finds it.
    let mut sections = vec![Section::new("", vec![notice.into()]).without_border().refresh_id("why")];
    if !rows.is_empty() {
        let title = cx.t("기다리는 대상", "Waits for");
        let headers = ["ID", cx.t("관계", "Link"), cx.t("상태", "State")];
        // The table has rows, so it needs no text for the empty case.
        sections.push(Section::new(title, vec![Block::table(title, headers, rows, "")]));
    }
    Ok(sections)
}

/// Returns a trigger and those that it waits for, nearest first, and whether that is all of them. Of a parent's
/// children it returns only the dead letters that block other triggers, because there may be a million.
async fn follow_obstacles(cx: &Cx, trigger: &Trigger) -> Result<(Vec<Trigger>, bool), Error> {
    let mut chain = vec![trigger.clone()];
    let mut seen = BTreeSet::from([trigger.id.clone()]);
    let mut next = 0;
    while next < chain.len() && chain.len() < OBSTACLES_FOLLOWED_MAX {
        let ids: Vec<&String> = obstacles(&chain[next]).filter(|id| seen.insert((*id).clone())).collect();
        let lookups: Vec<_> = ids.into_iter().map(|id| find_trigger(cx, id)).collect();
        let more = try_join_all(lookups).await?;
        chain.extend(more.into_iter().flatten());
        next += 1;
    }
    let is_complete = chain[next..].iter().flat_map(obstacles).all(|id| seen.contains(id));
    let has_pending = |linked: &&Trigger| linked.child_counts.is_some_and(|counts| counts.pending > 0);
    let parents: BTreeSet<String> = chain.iter().filter(has_pending).map(|linked| linked.id.clone()).collect();
    if !parents.is_empty() {
        let request = ListDeadLettersRequest { page_size: DEAD_LETTERS_SEARCHED_MAX, ..Default::default() };
        let dead_letters = cx.call_unaudited(request).await?.triggers.into_iter();
        let children = dead_letters
            .filter(|linked| linked.blocks_others && parents.contains(&linked.parent) && !seen.contains(&linked.id));
        chain.splice(1..1, children);
    }
    Ok((chain, is_complete))
}

/// Describes a trigger at the end of a chain of obstacles, with its last error.
fn root_cause_text(cx: &Cx, trigger: &Trigger) -> String {
    let state = root_cause_state_text(cx, trigger);
    let error = cells::first_line(cells::last_error(trigger));
    if cells::failure_count(trigger) == 0 || error.is_empty() {
        return state;
    }
    tr!(cx, "{state} 마지막 오류: {error}", "{state} Its last error: {error}")
}

fn root_cause_state_text(cx: &Cx, trigger: &Trigger) -> String {
    let id = &trigger.id;
    let relative_due_time = cx.format_relative_time(trigger.retry_at.or(trigger.due));
    match (trigger.state(), trigger.child_counts.filter(|_| trigger.blocked.is_some())) {
        (TriggerState::DeadLettered, _) => tr!(
            cx,
            "{id}: 데드 레터입니다. 재처리하거나 폐기해야 합니다.",
            "{id} is a dead letter. It must be requeued or dropped."
        ),
        (_, Some(counts)) if !counts.closed => {
            tr!(cx, "{id}: 아직 마감되지 않은 부모 트리거입니다.", "{id} is a parent that is not closed yet.")
        }
        (_, Some(counts)) => {
            let pending = format_with_commas(counts.pending.into());
            let total = format_with_commas(counts.total.into());
            tr!(
                cx,
                "{id}: 자식 {total}개 중 {pending}개를 기다립니다.",
                "{id} waits for {pending} of {total} children."
            )
        }
        _ if trigger.delivered => tr!(cx, "{id}: 실행 중입니다.", "{id} is running."),
        _ if trigger.retry_at.is_some() => tr!(
            cx,
            "{id}: 재시도를 기다립니다 (예정 시각 {relative_due_time}).",
            "{id} is waiting for a retry (due {relative_due_time})."
        ),
        (TriggerState::Scheduled | TriggerState::Fired, _) => {
            tr!(
                cx,
                "{id}: 실행을 기다립니다 (예정 시각 {relative_due_time}).",
                "{id} is waiting to run (due {relative_due_time})."
            )
        }
        _ => tr!(cx, "{id}: 방금 종료되었습니다.", "{id} has just ended."),
    }
}

/// Returns the sections about a trigger's children and its other links. A trigger without links has none.
pub fn sections(cx: &Cx, trigger: &Trigger) -> Vec<Section> {
    let mut sections = Vec::new();
    if let Some(counts) = trigger.child_counts {
        let label = format!("parent={}", trigger.id);
        // The figure supplies the text of its hyperlink. An empty `state` lists those that have not ended.
        let list = |state| cx.link_if_permitted("", "triggers", &[("label", &label), ("state", state)]);
        // The last count includes aborted children, and a list has only one state.
        let figures = [
            (cx.t("전체", "Total"), counts.total, list("UNSPECIFIED")),
            (cx.t("미완료", "Pending"), counts.pending, list("")),
            (cx.t("완료", "Completed"), counts.completed, list("COMPLETED")),
            (cx.t("실패", "Failed"), counts.failed, list("DEAD_LETTERED")),
            (cx.t("취소", "Cancelled"), counts.cancelled, None),
        ];
        let figures = figures.map(|(name, count, link)| Figure::new(name, format_with_commas(count.into())).link(link));
        let note = match counts.closed {
            true => cx.t("마감되었습니다.", "The parent is closed."),
            false => cx.t("마감하기 전에는 발동되지 않습니다.", "The parent does not fire until it is closed."),
        };
        let section = Section::new(cx.t("자식 트리거", "Children"), vec![Block::figures(figures)]);
        sections.push(section.note(note).actions([close_parent_link(cx, trigger)]));
    }
    let mut facts = Vec::new();
    facts.extend(trigger.depends_on.iter().map(|id| (cx.t("선행 트리거", "Depends on"), linked_id_cell(cx, id))));
    if trigger.ignore_failed_dependencies {
        facts.push((cx.t("선행 트리거 실패 시", "If one fails"), Cell::text(cx.t("그래도 실행", "It runs anyway"))));
    }
    if !trigger.parent.is_empty() {
        facts.push((cx.t("부모", "Parent"), linked_id_cell(cx, &trigger.parent)));
    }
    if trigger.children.is_some_and(|children| children.wait_for_dead_letters) {
        let text = cx.t("재처리하거나 폐기할 때까지 대기", "It waits for a requeue or a drop");
        facts.push((cx.t("자식 실패 시", "If a child fails"), Cell::text(text)));
    }
    if let Some(concurrency) = &trigger.concurrency {
        let label = format!("concurrency-key={}", concurrency.key);
        let limit = concurrency.limit.max(1);
        let strict =
            if concurrency.strict { cx.t(", 데드 레터도 포함", ", including dead letters") } else { "" };
        facts.push((
            cx.t("동시 실행 키", "Concurrency key"),
            cx.linked_id_cell(&concurrency.key, "triggers", &[("label", &label)]),
        ));
        facts.push((
            cx.t("한도", "Limit"),
            Cell::Text(tr!(cx, "동시에 {limit}개{strict}", "{limit} at a time{strict}")),
        ));
    }
    if !facts.is_empty() {
        sections.push(Section::new(cx.t("연결", "Links"), vec![Block::non_empty_facts(facts)]));
    }
    sections
}

/// Returns what an operator must know about a trigger's links before an action.
pub fn warning_before_action(cx: &Cx, trigger: &Trigger, action: TriggerAction) -> Option<Block> {
    let text = match action {
        TriggerAction::Reschedule if trigger.blocked.is_some() => cx.t(
            "차단된 트리거입니다. 시각을 바꿔도 다른 트리거를 계속 기다립니다.",
            "It is blocked. At a new time, it still waits for the other triggers.",
        ),
        TriggerAction::Cancel if trigger.children_left.is_some() => cx.t(
            "0.8.0으로 업그레이드하기 전에 만든 부모는 취소해도 자식이 계속 진행됩니다. 자식은 레이블 parent=ID로 일괄 취소하세요. 이 트리거에 의존하는 트리거는 함께 취소됩니다.",
            "A parent from before the upgrade to 0.8.0 does not stop its children. Cancel those in a bulk change, by \
             the label parent=ID. Any triggers that depend on it are cancelled too.",
        ),
        // The API does not list a trigger's dependents, and it may fire before the form is sent. So always warn.
        TriggerAction::Cancel => cx.t(
            "이미 발동된 트리거는 일부 또는 전부 실행되었을 수 있습니다. 이 트리거에 의존하는 트리거와 모든 하위 트리거도 취소됩니다.",
            "A trigger that has fired may already have run, fully or in part. Any triggers that depend on it are \
             cancelled too, as are all its descendants.",
        ),
        TriggerAction::DropDeadLetter if trigger.blocks_others => cx.t(
            "이 트리거에 의존하는 트리거는 취소됩니다. 부모와 같은 동시 실행 키의 트리거는 계속 진행됩니다.",
            "Triggers that depend on it are cancelled. Its parent and the triggers of its concurrency key go on.",
        ),
        TriggerAction::CloseChildren => cx.t(
            "지금까지 추가된 자식이 모두 종료되면 발동되고, 그 뒤에는 자식을 추가할 수 없습니다.",
            "It fires when the children that were added have ended. After that, it accepts no more children.",
        ),
        _ => return None,
    };
    Some(Notice::new(Tone::Warning, text, Vec::<NoticeLine>::new()).into())
}
