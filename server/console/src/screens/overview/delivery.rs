//! The forms that pause and resume delivery, and set the rate and the target of a topic.
//!
//! Each form carries the state that it showed. It may set the state that it asks for again, but it never overrides a
//! later change, so it is safe to repeat.

use std::time::Duration;

use input::number::grouped;
use node::call::Call;
use node::error::Error;
use node::peers::{pause_sync, read_index};
use proto::v1::{
    GetTopicRequest, ListBacklogRequest, PauseDeliveryRequest, PauseNamespaceRequest, ResumeNamespaceRequest,
    ResumeTopicRequest, SetTopicTargetRequest, Topic, TopicLimits, UpdateTopicRequest,
};

use crate::context::Cx;
use crate::format::millis;
use crate::view::{Answer, Block, Form, Reply};

/// The parameters that name what is paused: a topic, all namespaces, or with neither the page's namespace.
/// `back` names the screen to return to.
const TARGET: &[&str] = &["topic", "all", "back"];
/// The longest wait for the other nodes' newest pauses. A pause must work while nodes are down.
const COMPARE_WITHIN: Duration = Duration::from_millis(300);

fn target(cx: &Cx) -> String {
    let (topic, namespace) = (cx.param("topic"), &cx.namespace);
    match topic {
        "" if cx.has("all") => tr!(cx, "모든 네임스페이스", "all namespaces"),
        "" => tr!(cx, "네임스페이스 {namespace}", "namespace {namespace}"),
        _ => tr!(cx, "토픽 {topic}", "topic {topic}"),
    }
}

fn namespace(cx: &Cx) -> String {
    if cx.has("all") && !cx.has("topic") { "*" } else { &cx.namespace }.to_owned()
}

/// Returns the screen from which the person came, with its parameters.
fn origin(cx: &Cx) -> (&'static str, Vec<(&str, &str)>) {
    if cx.param("back") == "topic" { ("topic", cx.kept(&["topic"])) } else { ("tonight", Vec::new()) }
}

fn back(cx: &Cx) -> String {
    let (screen, params) = origin(cx);
    cx.url(screen, &params)
}

fn done(cx: &Cx, notice: String) -> Reply {
    let (screen, params) = origin(cx);
    cx.done(notice, screen, &params)
}

/// Returns whether the target has a pause of its own, and a text that changes with every pause and resume.
async fn pause_state(cx: &Cx) -> Result<(bool, String), Error> {
    let node = &cx.console.gateway.node;
    tokio::join!(
        read_index::catch_up(node, Call::within(COMPARE_WITHIN * 2)),
        pause_sync::compare(node, COMPARE_WITHIN)
    );
    let newest = pause_sync::newest(node, &namespace(cx), cx.param("topic"))?;
    // A pause from before release 0.4.0 has the stamp 0.
    Ok((newest.pause.is_some(), format!("{}-{}", newest.stamp, newest.pause.map_or(0, |pause| pause.since))))
}

async fn guarded_form(cx: &Cx, screen: &'static str, button: &str) -> Result<Form, Error> {
    let (_, seen) = pause_state(cx).await?;
    Ok(cx.form(screen, &[cx.kept(TARGET), vec![("seen", &*seen)]].concat(), button))
}

/// Returns whether the pause has changed since the form was shown. Fails if the form would undo that change.
async fn has_changed(cx: &Cx, pauses: bool) -> Result<bool, Error> {
    let (is_paused, state) = pause_state(cx).await?;
    let has_changed = cx.has("seen") && cx.param("seen") != state;
    let text = match (is_paused, pauses) {
        (true, false) if has_changed => cx.t(
            "이 화면을 연 뒤에 새로 일시 중지되어 재개하지 않았습니다. 중지 사유를 확인하고, 그래도 재개하려면 다시 누르세요.",
            "It was paused after you opened this form, so it was not resumed. Check the reason, and submit again to resume.",
        ),
        (false, true) if has_changed => cx.t(
            "이 화면을 연 뒤에 재개되어 중지하지 않았습니다. 그래도 중지하려면 다시 누르세요.",
            "It was resumed after you opened this form, so it was not paused. Submit again to pause it.",
        ),
        _ => return Ok(has_changed),
    };
    Err(Error::invalid("seen", text))
}

pub async fn pause_form(cx: &Cx) -> Answer {
    let what = target(cx);
    let title = tr!(cx, "{what} 일시 중지", "Pause {what}");
    let text = cx.t(
        "재개할 때까지 아무것도 전달하지 않습니다. 그동안 예정 시각이 된 트리거는 사라지지 않고, 취소하거나 옮길 수 있습니다. 실행기가 이미 받은 작업은 계속됩니다.",
        "Nothing is delivered until you resume. Triggers that become due meanwhile are kept, and you can cancel or move them. Work that executors already hold continues.",
    );
    let form = guarded_form(cx, "pause", &title).await?.fields([cx.reason_field()]).dangerous();
    Ok(cx.form_page(title, vec![Block::Text(text.into())], form, back(cx)))
}

pub async fn pause(cx: &Cx) -> Answer {
    let (namespace, name, reason) = (namespace(cx), cx.param("topic").to_owned(), cx.reason()?);
    // An empty reason keeps that of the pause in force.
    let reason = if has_changed(cx, true).await? { String::new() } else { reason };
    let (outstanding, unconfirmed) = if name.is_empty() {
        let paused = cx.call(PauseNamespaceRequest { namespace, reason }).await?;
        (paused.outstanding, paused.unconfirmed)
    } else {
        let paused = cx.call(PauseDeliveryRequest { namespace, name, reason }).await?;
        (paused.outstanding, paused.unconfirmed)
    };
    if !unconfirmed.is_empty() {
        let reason =
            format!("the pause is in force except in the partitions {unconfirmed:?}, which get it when they return");
        return Err(Error::OutcomeUnknown { reason });
    }
    let (what, held) = (target(cx), cx.triggers(outstanding));
    let notice = tr!(
        cx,
        "{what}의 전달을 일시 중지했습니다. 실행기에 남은 작업: {held}.",
        "Paused {what}. Executors still hold {held}."
    );
    Ok(done(cx, notice))
}

pub async fn resume_form(cx: &Cx) -> Answer {
    let what = target(cx);
    let title = tr!(cx, "{what} 재개", "Resume {what}");
    let request = ListBacklogRequest { namespace: namespace(cx), topic: cx.param("topic").into(), partition: None };
    let backlog = cx.part(request).await?;
    let waiting = match backlog.unconfirmed.is_empty() {
        true => cx.triggers(backlog.topics.iter().map(|topic| topic.waiting).sum()),
        false => cx.t("알 수 없음", "unknown").to_owned(),
    };
    let text = tr!(
        cx,
        "예정 시각이 지나 기다리는 작업({waiting})을 바로 전달합니다. 잘못된 작업은 재개하기 전에 취소하거나 건너뛰세요.",
        "The work that is due and waiting ({waiting}) is delivered at once. Cancel or skip wrong work before you resume.",
    );
    let review = cx.link(cx.t("일괄 변경", "Bulk change"), "bulk", &cx.kept(&["topic"]));
    let form = guarded_form(cx, "resume", &title).await?;
    Ok(cx.form_page(title, vec![Block::Text(text), Block::links([review])], form, back(cx)))
}

pub async fn resume(cx: &Cx) -> Answer {
    has_changed(cx, false).await?;
    let namespace = namespace(cx);
    let unconfirmed = match cx.param("topic") {
        "" => cx.call(ResumeNamespaceRequest { namespace }).await?.namespace.map(|it| it.unconfirmed),
        name => cx.call(ResumeTopicRequest { namespace, name: name.into() }).await?.topic.map(|it| it.unconfirmed),
    };
    if let Some(unconfirmed) = unconfirmed.filter(|unconfirmed| !unconfirmed.is_empty()) {
        let reason =
            format!("work has resumed except in the partitions {unconfirmed:?}, which follow when they return");
        return Err(Error::OutcomeUnknown { reason });
    }
    let what = target(cx);
    Ok(done(cx, tr!(cx, "{what}의 전달을 재개했습니다.", "Resumed {what}.")))
}

/// Returns a topic with its rate limit.
async fn topic(cx: &Cx, name: &str) -> Result<(Topic, u32), Error> {
    let topic = cx.part(GetTopicRequest { name: name.into(), ..Default::default() }).await?.topic.unwrap_or_default();
    let rate = topic.limits.unwrap_or_default().rate_per_second();
    Ok((topic, rate))
}

pub async fn rate_form(cx: &Cx) -> Answer {
    let name = cx.param("topic");
    let (topic, rate) = topic(cx, name).await?;
    let (rate, version) = (grouped(rate.into()), topic.version.to_string());
    let hint = tr!(cx, "현재 {rate}입니다. 0은 무제한입니다.", "It is {rate} now. 0 means no limit.");
    let field =
        cx.field_with("rate_per_second", cx.t("초당 트리거 수", "Triggers a second"), &rate).required().hint(hint);
    let current = cx.length(millis(topic.target));
    let hint = tr!(cx, "비워 두면 {current} 그대로입니다.", "Leave it empty to keep {current}.");
    let target = cx.field("target", cx.t("허용 지연(목표)", "Lateness target")).hint(hint);
    let form = cx.form("rate", &[cx.kept(TARGET), vec![("version", &*version)]].concat(), cx.t("저장", "Save"));
    Ok(cx.form_page(
        tr!(cx, "{name} 속도와 목표", "Rate and target of {name}"),
        Vec::new(),
        form.fields([field, target]),
        back(cx),
    ))
}

pub async fn rate(cx: &Cx) -> Answer {
    let (name, rate) = (cx.required("topic")?, cx.number::<u32>("rate_per_second")?);
    let (Topic { mut version, target: current_target, .. }, current) = topic(cx, &name).await?;
    let target = if cx.has("target") { cx.duration("target")?.try_into().ok() } else { current_target };
    // The API cannot check version 0, which a topic has until it is first configured.
    if (rate != current || target != current_target) && version != cx.number::<u64>("version")? {
        let current = grouped(current.into());
        let text = tr!(
            cx,
            "이 화면을 연 뒤에 토픽 설정이 바뀌었습니다. 현재 속도는 {current}입니다. 그래도 바꾸려면 다시 저장하세요.",
            "The topic was changed after you opened this form. Its rate is {current} now. Submit again to change it.",
        );
        return Err(Error::invalid("rate_per_second", text));
    }
    if target != current_target {
        let request = SetTopicTargetRequest { name: name.clone(), target, ..Default::default() };
        version = cx.call(request).await?.topic.unwrap_or_default().version;
    }
    if rate != current {
        let limits = Some(TopicLimits { rate_per_second: Some(rate), ..Default::default() });
        cx.call(UpdateTopicRequest { name: name.clone(), limits, expected_version: version, ..Default::default() })
            .await?;
    }
    let notice = match grouped(rate.into()) {
        _ if rate == 0 => tr!(cx, "{name}의 속도 제한을 없앴습니다.", "{name} has no rate limit now."),
        rate => tr!(cx, "{name}의 속도를 초당 {rate}개로 제한했습니다.", "{name} is limited to {rate} a second."),
    };
    let target = cx.length(millis(target));
    Ok(done(cx, tr!(cx, "{notice} 목표는 {target}입니다.", "{notice} Its target is {target}.")))
}
