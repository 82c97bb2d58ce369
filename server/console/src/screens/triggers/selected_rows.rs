//! Actions on the selected rows of a list. A GET asks for confirmation, and a POST applies them.
//!
//! The value of a row's checkbox, its *key*, includes the trigger's generation. So an action never changes a trigger
//! that was moved or replaced after the person saw it.

use node::concurrent::join_all;
use node::error::Error;
use node::wire::RetryHorizon;
use proto::v1::Trigger;

use super::actions::TriggerAction;
use super::{filter, pager, trigger_links};
use crate::context::Cx;
use crate::failure::no_such_error;
use crate::view::{Block, Cell, Form, Link, Notice, NoticeLine, PAGE_SIZE, Page, ScreenResult, Section, Tone};

/// The id and the generation of a selected trigger.
type SelectedRow<'a> = (&'a str, u64);

/// Returns the key of a trigger's row.
pub fn row_key(trigger: &Trigger) -> String {
    format!("{} {}", trigger.id, trigger.generation)
}

/// Adds checkboxes to a table, with the actions that apply to any of its triggers. `list` is the name of the table's
/// screen.
pub fn make_selectable(cx: &Cx, list: &str, table: Block, triggers: &[Trigger]) -> Block {
    let actions = TriggerAction::MULTI_ROW_ACTIONS
        .into_iter()
        .filter(|action| triggers.iter().any(|trigger| action.applies_to(trigger)));
    let buttons: Vec<_> =
        actions.map(|action| (action.param_value(), short_button_text(cx, action), action.tone())).collect();
    if buttons.is_empty() {
        return table;
    }
    cx.with_checkboxes(table, &[list_params(cx), vec![("list", list)]].concat(), &buttons)
}

fn short_button_text(cx: &Cx, action: TriggerAction) -> &'static str {
    match action {
        TriggerAction::Cancel => cx.t("취소", "Cancel"),
        TriggerAction::DropDeadLetter => cx.t("폐기", "Drop"),
        _ => action.button_text(cx),
    }
}

fn list_params(cx: &Cx) -> Vec<(&str, &str)> {
    [cx.current_params_named(&filter::PARAMS), cx.current_params_named(&pager::PAGING_PARAMS)].concat()
}

fn list_screen(cx: &Cx) -> &'static str {
    if cx.param("list") == "dead-letters" { "dead-letters" } else { "triggers" }
}

fn back_link(cx: &Cx) -> Link {
    Link::new(cx.t("목록으로", "Back to the list"), cx.url(list_screen(cx), &list_params(cx)))
}

/// Returns the action and the selected rows.
fn read_selection(cx: &Cx) -> Result<(TriggerAction, Vec<SelectedRow<'_>>), Error> {
    let action =
        Some(TriggerAction::from_request(cx)?).filter(|action| TriggerAction::MULTI_ROW_ACTIONS.contains(action));
    let mut rows = Vec::new();
    for key in cx.param_values("id") {
        // The generation 0 would match any trigger.
        let row = key.split_once(' ').and_then(|(id, generation)| Some((id, generation.parse().ok()?)));
        let row: SelectedRow<'_> = row.filter(|(_, generation)| *generation > 0).ok_or_else(|| no_such_error("row"))?;
        if rows.len() == PAGE_SIZE as usize {
            let expected = tr!(cx, "{PAGE_SIZE}개까지 선택하세요.", "Select at most {PAGE_SIZE} rows.");
            return Err(Error::invalid("id", expected).translated());
        }
        rows.extend(Some(row).filter(|row| !rows.contains(row)));
    }
    Ok((action.ok_or_else(|| no_such_error("action"))?, rows))
}

pub async fn show(cx: &Cx) -> ScreenResult {
    let (action, rows) = read_selection(cx)?;
    let lookups: Vec<_> = rows.iter().map(|(id, _)| trigger_links::find_trigger(cx, id)).collect();
    let mut chosen = Vec::new();
    let mut left_out = Vec::new();
    for ((id, generation), found) in rows.iter().zip(join_all(lookups).await) {
        let why = match found {
            Err(error) => cx.error_text(&error),
            Ok(None) => tr!(cx, "더 이상 존재하지 않습니다.", "It no longer exists."),
            Ok(Some(trigger)) if trigger.generation != *generation => {
                tr!(cx, "목록을 본 뒤에 변경되었습니다.", "It has changed since the list was shown.")
            }
            Ok(Some(trigger)) => match action.why_not_applicable(cx, &trigger) {
                Some(line) => line.text,
                None => {
                    chosen.push(trigger);
                    continue;
                }
            },
        };
        left_out.push([trigger_links::linked_id_cell(cx, id), Cell::Text(why)]);
    }
    // The first section has no heading. The tables on this screen have no text for the empty case.
    let mut sections = vec![Section::new("", confirmation(cx, action, &chosen))];
    if !left_out.is_empty() {
        let title = cx.t("변경하지 않는 트리거", "Left alone");
        let headers = ["ID", cx.t("이유", "Why")];
        sections.push(Section::new(title, vec![Block::table(title, headers, left_out, "")]));
    }
    let verb = short_button_text(cx, action);
    Ok(Page::new(tr!(cx, "선택한 트리거: {verb}", "Selected triggers: {verb}"), sections).into())
}

/// Returns the triggers that an action will change, and the form that applies it.
fn confirmation(cx: &Cx, action: TriggerAction, chosen: &[Trigger]) -> Vec<Block> {
    if chosen.is_empty() {
        let title = match cx.has_non_empty_param("id") {
            true => cx.t("변경할 트리거가 없습니다", "There is nothing to change"),
            false => cx.t("먼저 목록에서 트리거를 선택하세요", "First select triggers in the list"),
        };
        return vec![
            Notice::new(Tone::Muted, title, Vec::<NoticeLine>::new()).into(),
            Block::links([Some(back_link(cx))]),
        ];
    }
    let row = |trigger: &Trigger| {
        [
            trigger_links::linked_id_cell(cx, &trigger.id),
            cx.state_badge(trigger),
            Cell::Id(trigger.topic.clone()),
            cx.time_cell(trigger.due),
        ]
    };
    let headers = ["ID", cx.t("상태", "State"), cx.t("토픽", "Topic"), cx.t("예정 시각", "Due")];
    let table = Block::table(cx.t("트리거", "Triggers"), headers, chosen.iter().map(row), "");
    let keys: Vec<String> = chosen.iter().map(row_key).collect();
    let mut hidden = [list_params(cx), cx.current_params_named(&["list", "action"])].concat();
    hidden.extend(keys.iter().map(|key| ("id", key.as_str())));
    let count = cx.format_trigger_count(chosen.len() as u64);
    let verb = short_button_text(cx, action);
    // In English, the count goes after the first word, as in "Run 3 triggers now".
    let button = match verb.split_once(' ') {
        Some((verb, rest)) => tr!(cx, "{count} {verb} {rest}", "{verb} {count} {rest}"),
        None => tr!(cx, "{count} {verb}", "{verb} {count}"),
    };
    // "selected" is the name of this screen, to which the form is posted.
    let form = cx
        .new_post_form("selected", &hidden, button)
        .fields((action == TriggerAction::DropDeadLetter).then(|| cx.reason_field()));
    let form =
        Form { back: Some(back_link(cx)), ..if action.is_dangerous() { form.with_destructive_button() } else { form } };
    // The warning of a parent that leaves its children comes first, because the usual one would be false for it.
    let parents_leaving_children = chosen.iter().filter(|trigger| trigger.children_left.is_some());
    let caution = parents_leaving_children
        .chain(chosen.iter())
        .find_map(|trigger| trigger_links::warning_before_action(cx, trigger, action));
    [table].into_iter().chain(caution).chain([form.into()]).collect()
}

pub async fn submit(cx: &Cx) -> ScreenResult {
    let (action, rows) = read_selection(cx)?;
    if action == TriggerAction::DropDeadLetter {
        cx.read_required_reason()?;
    }
    // Request ids are deduplicated per trigger, so all calls can use the form's request id.
    let calls: Vec<_> = rows.iter().map(|(id, generation)| action.apply(cx, (*id).to_owned(), *generation)).collect();
    let results = join_all(calls).await;
    let count = cx.format_trigger_count(results.iter().flatten().count() as u64);
    let summary = match action {
        TriggerAction::Cancel => tr!(cx, "{count}를 취소했습니다.", "Cancelled {count}."),
        TriggerAction::Requeue => tr!(cx, "{count}를 다시 대기열에 넣었습니다.", "Requeued {count}."),
        TriggerAction::DropDeadLetter => tr!(cx, "{count}를 폐기했습니다.", "Dropped {count}."),
        _ => tr!(cx, "{count}를 지금 실행하도록 했습니다.", "Made {count} due now."),
    };
    if results.iter().all(Result::is_ok) {
        return Ok(cx.redirect_with_notice(summary, list_screen(cx), &list_params(cx)));
    }
    // A temporary error, such as a timeout, may have come after the change was applied.
    let is_outcome_unknown = |error: &Error| error.may_retry(RetryHorizon::ForSeconds);
    let row = |((id, _), result): (&SelectedRow<'_>, &Result<(), Error>)| {
        let outcome = match result {
            Ok(()) => cx.badge(Tone::Good, "변경됨", "Changed"),
            Err(error) if is_outcome_unknown(error) => cx.badge(Tone::Warning, "결과 불명", "Outcome unknown"),
            Err(_) => cx.badge(Tone::Bad, "변경되지 않음", "Not changed"),
        };
        let why = result.as_ref().err().map(|error| cx.error_notice(error).title);
        [trigger_links::linked_id_cell(cx, id), outcome, Cell::Text(why.unwrap_or_default())]
    };
    let title = cx.t("결과", "Results");
    let headers = ["ID", cx.t("결과", "Result"), cx.t("이유", "Why")];
    let table = Block::table(title, headers, rows.iter().zip(&results).map(row), "");
    let (line, next) = if results.iter().any(|result| result.as_ref().is_err_and(is_outcome_unknown)) {
        let form = cx.new_post_form("selected", &[], cx.t("다시 보내기", "Send again"));
        let line = cx.t(
            "일부는 결과를 알 수 없습니다. 같은 요청을 다시 보내도 두 번 적용되지 않습니다.",
            "For some, the outcome is unknown. It is safe to send the same request again.",
        );
        (line, Form { hidden: cx.params.clone(), back: Some(back_link(cx)), ..form }.into())
    } else {
        (cx.t("나머지는 변경되지 않았습니다.", "The others were not changed."), Block::links([Some(back_link(cx))]))
    };
    let notice = Notice::new(Tone::Warning, summary, [line.to_owned()]);
    // `is_result` gives the section the keyboard focus.
    Ok(Page::new(title, vec![Section { is_result: true, ..Section::new("", vec![notice.into(), table, next]) }]).into())
}
