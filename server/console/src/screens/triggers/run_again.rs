//! "Run again": schedules a copy of a trigger that has ended.

use node::error::Error;
use proto::v1::Trigger;
use tables::run_again;

use super::actions::TriggerAction;
use super::trigger::{get_trigger, summary};
use crate::context::Cx;
use crate::view::{Block, Link, ScreenResult};

fn title(cx: &Cx) -> &'static str {
    cx.t("복제해서 실행", "Run again")
}

/// Returns the link to the form, if the trigger can run again. A dead letter is requeued instead.
pub fn link(cx: &Cx, trigger: &Trigger) -> Option<Link> {
    cx.link_if_permitted(title(cx), "run-again", &[("id", &trigger.id)])
        .filter(|_| run_again::check(trigger).is_ok() && !TriggerAction::Requeue.applies_to(trigger))
}

pub async fn show(cx: &Cx) -> ScreenResult {
    let trigger = get_trigger(cx).await?;
    let text = cx.t(
        "같은 페이로드로 새 트리거를 지금 실행합니다. ID가 달라지므로 워커는 새 작업으로 처리합니다.",
        "A new trigger with the same payload is due at once. It has another id, so your worker treats it as new work.",
    );
    let generation = trigger.generation.to_string();
    let form = cx.new_post_form("run-again", &[("id", &trigger.id), ("generation", &generation)], title(cx));
    let blocks = vec![summary(cx, &trigger), Block::Text(text.into())];
    Ok(cx.form_page(title(cx), blocks, form, cx.url("trigger", &[("id", &trigger.id)])))
}

pub async fn submit(cx: &Cx) -> ScreenResult {
    let trigger = get_trigger(cx).await?;
    if trigger.generation != cx.read_required_number::<u64>("generation")? {
        return Err(cx.invalid_field("generation", "그 사이에 트리거가 바뀌었습니다.", "It has changed meanwhile."));
    }
    // The new id contains the form's request id, so a repeated form schedules nothing more.
    let request = run_again::schedule_request(&trigger, &cx.read_required_text("request")?)
        .map_err(|error| Error::invalid("id", error.0.sentence(cx.audience())).translated())?;
    let id = cx.call(request).await?.id;
    Ok(cx.redirect_with_notice(
        cx.t("새 트리거를 예약했습니다.", "The new trigger is scheduled."),
        "trigger",
        &[("id", &id)],
    ))
}
