//! The forms that pause and resume delivery, and set the rate, the deadline and the lateness target of a topic.
//!
//! Each form carries the state that it showed, in a hidden field. A form that is sent twice may set the same state
//! again, but it never overrides a change that was made after it was shown.

use std::time::Duration;

use input::number::format_with_commas;
use node::call::CallContext;
use node::error::Error;
use node::peers::{pause_sync, read_index};
use proto::v1::{
    GetTopicRequest, ListBacklogRequest, PauseDeliveryRequest, PauseNamespaceRequest, ResumeNamespaceRequest,
    ResumeTopicRequest, SetTopicTargetRequest, Topic, TopicLimits, UpdateTopicRequest,
};

use crate::context::Cx;
use crate::format::duration_ms;
use crate::view::{Block, Form, Reply, ScreenResult};

/// The parameters that name what is paused: a topic, all namespaces, or with neither the page's namespace.
/// `back` names the screen to return to.
const SCOPE_PARAMS: &[&str] = &["topic", "all", "back"];
/// The longest wait for the other nodes' newest pauses. A pause must work while nodes are down.
const PAUSE_SYNC_TIMEOUT: Duration = Duration::from_millis(300);

fn pause_scope_name(cx: &Cx) -> String {
    let topic = cx.param("topic");
    let namespace = &cx.namespace;
    match topic {
        "" if cx.has_non_empty_param("all") => tr!(cx, "모든 네임스페이스", "all namespaces"),
        "" => tr!(cx, "네임스페이스 {namespace}", "namespace {namespace}"),
        _ => tr!(cx, "토픽 {topic}", "topic {topic}"),
    }
}

/// Returns the namespace to pause or resume, or `*` for all.
fn pause_scope_namespace(cx: &Cx) -> String {
    if cx.has_non_empty_param("all") && !cx.has_non_empty_param("topic") { "*" } else { &cx.namespace }.to_owned()
}

/// Returns the screen from which the person came, with its parameters.
fn previous_screen(cx: &Cx) -> (&'static str, Vec<(&str, &str)>) {
    if cx.param("back") == "topic" { ("topic", cx.current_params_named(&["topic"])) } else { ("tonight", Vec::new()) }
}

fn back_url(cx: &Cx) -> String {
    let (screen, params) = previous_screen(cx);
    cx.url(screen, &params)
}

fn redirect_to_previous_screen(cx: &Cx, notice: String) -> Reply {
    let (screen, params) = previous_screen(cx);
    cx.redirect_with_notice(notice, screen, &params)
}

/// Returns whether the topic or namespace is itself paused, apart from any wider pause, and a version text that changes
/// with every pause and resume. The form sends that text back as `seen`.
async fn pause_state(cx: &Cx) -> Result<(bool, String), Error> {
    let node = cx.node();
    tokio::join!(
        read_index::wait_for_acknowledged_writes(node, CallContext::with_timeout(PAUSE_SYNC_TIMEOUT * 2)),
        pause_sync::learn_newest_from_peers(node, PAUSE_SYNC_TIMEOUT)
    );
    let newest = pause_sync::newest_pause_or_resume(node, &pause_scope_namespace(cx), cx.param("topic"))?;
    // A pause from before release 0.4.0 has the stamp 0, so its start time is needed to distinguish it.
    Ok((newest.pause.is_some(), format!("{}-{}", newest.stamp, newest.pause.map_or(0, |pause| pause.since))))
}

async fn form_with_pause_state(cx: &Cx, screen: &'static str, button: &str) -> Result<Form, Error> {
    let (_, shown_state) = pause_state(cx).await?;
    Ok(cx.new_post_form(
        screen,
        &[cx.current_params_named(SCOPE_PARAMS), vec![("seen", &*shown_state)]].concat(),
        button,
    ))
}

/// Returns whether the pause has changed since the form was shown. Fails if the form would undo that change.
async fn detect_pause_change(cx: &Cx, wants_pause: bool) -> Result<bool, Error> {
    let (is_paused, state) = pause_state(cx).await?;
    let has_changed = cx.has_non_empty_param("seen") && cx.param("seen") != state;
    let text = match (is_paused, wants_pause) {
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
    Err(Error::invalid("seen", text).translated())
}

pub async fn pause_form(cx: &Cx) -> ScreenResult {
    let target = pause_scope_name(cx);
    let title = tr!(cx, "{target} 일시 중지", "Pause {target}");
    let text = cx.t(
        "재개할 때까지 아무것도 전달하지 않습니다. 그동안 예정 시각이 된 트리거는 사라지지 않고, 취소하거나 옮길 수 있습니다. 실행기가 이미 받은 작업은 계속됩니다.",
        "Nothing is delivered until you resume. Triggers that become due meanwhile are kept, and you can cancel or move them. Work that executors already hold continues.",
    );
    let form = form_with_pause_state(cx, "pause", &title).await?.fields([cx.reason_field()]).with_destructive_button();
    Ok(cx.form_page(title, vec![Block::Text(text.into())], form, back_url(cx)))
}

pub async fn pause(cx: &Cx) -> ScreenResult {
    let namespace = pause_scope_namespace(cx);
    let name = cx.param("topic").to_owned();
    let reason = cx.read_required_reason()?;
    // If it was paused after the form was shown, an empty reason keeps the reason of that pause.
    let reason = if detect_pause_change(cx, true).await? { String::new() } else { reason };
    let (triggers_at_executors, unconfirmed_partitions) = if name.is_empty() {
        let paused = cx.call(PauseNamespaceRequest { namespace, reason }).await?;
        (paused.outstanding, paused.unconfirmed)
    } else {
        let paused = cx.call(PauseDeliveryRequest { namespace, name, reason }).await?;
        (paused.outstanding, paused.unconfirmed)
    };
    if !unconfirmed_partitions.is_empty() {
        let reason = format!(
            "the pause is in force except in the partitions {unconfirmed_partitions:?}, which get it when they return"
        );
        return Err(Error::OutcomeUnknown { reason });
    }
    let target = pause_scope_name(cx);
    let held = cx.format_trigger_count(triggers_at_executors);
    let notice = tr!(
        cx,
        "{target}의 전달을 일시 중지했습니다. 실행기에 남은 작업: {held}.",
        "Paused {target}. Executors still hold {held}."
    );
    Ok(redirect_to_previous_screen(cx, notice))
}

pub async fn resume_form(cx: &Cx) -> ScreenResult {
    let target = pause_scope_name(cx);
    let title = tr!(cx, "{target} 재개", "Resume {target}");
    let request =
        ListBacklogRequest { namespace: pause_scope_namespace(cx), topic: cx.param("topic").into(), partition: None };
    let backlog = cx.call_unaudited(request).await?;
    // `unconfirmed` lists the partitions whose counts may be missing, for example because they have no leader.
    let waiting = match backlog.unconfirmed.is_empty() {
        true => cx.format_trigger_count(backlog.topics.iter().map(|topic| topic.waiting).sum()),
        false => cx.t("알 수 없음", "unknown").to_owned(),
    };
    let text = tr!(
        cx,
        "예정 시각이 지나 기다리는 작업({waiting})을 바로 전달합니다. 잘못된 작업은 재개하기 전에 취소하거나 건너뛰세요.",
        "The work that is due and waiting ({waiting}) is delivered at once. Cancel or skip wrong work before you resume.",
    );
    let review = cx.link_if_permitted(cx.t("일괄 변경", "Bulk change"), "bulk", &cx.current_params_named(&["topic"]));
    let form = form_with_pause_state(cx, "resume", &title).await?;
    Ok(cx.form_page(title, vec![Block::Text(text), Block::links([review])], form, back_url(cx)))
}

pub async fn resume(cx: &Cx) -> ScreenResult {
    // Fails if it was paused after the form was shown.
    detect_pause_change(cx, false).await?;
    let namespace = pause_scope_namespace(cx);
    let unconfirmed_partitions = match cx.param("topic") {
        "" => cx.call(ResumeNamespaceRequest { namespace }).await?.namespace.map(|resumed| resumed.unconfirmed),
        name => {
            cx.call(ResumeTopicRequest { namespace, name: name.into() }).await?.topic.map(|resumed| resumed.unconfirmed)
        }
    };
    if let Some(unconfirmed) = unconfirmed_partitions.filter(|unconfirmed| !unconfirmed.is_empty()) {
        let reason =
            format!("work has resumed except in the partitions {unconfirmed:?}, which follow when they return");
        return Err(Error::OutcomeUnknown { reason });
    }
    let target = pause_scope_name(cx);
    Ok(redirect_to_previous_screen(cx, tr!(cx, "{target}의 전달을 재개했습니다.", "Resumed {target}.")))
}

/// Returns a topic with its rate limit.
async fn topic_with_rate(cx: &Cx, name: &str) -> Result<(Topic, u32), Error> {
    let topic =
        cx.call_unaudited(GetTopicRequest { name: name.into(), ..Default::default() }).await?.topic.unwrap_or_default();
    let rate = topic.limits.unwrap_or_default().rate_per_second();
    Ok((topic, rate))
}

fn format_deadline(cx: &Cx, deadline: Option<prost_types::Duration>) -> String {
    match deadline {
        Some(_) => cx.format_duration(duration_ms(deadline)),
        None => cx.t("없음", "none").to_owned(),
    }
}

/// Returns the default deadline that the form asks for, or `None` for no deadline.
fn read_deadline(cx: &Cx, current: Option<prost_types::Duration>) -> Result<Option<prost_types::Duration>, Error> {
    match cx.param("skip_when_later_than").trim() {
        "" => Ok(current),
        "0" | "0s" => Ok(None),
        _ => Ok(cx.read_required_duration("skip_when_later_than")?.try_into().ok()),
    }
}

pub async fn rate_and_target_form(cx: &Cx) -> ScreenResult {
    let name = cx.param("topic");
    let (topic, rate) = topic_with_rate(cx, name).await?;
    let rate = format_with_commas(rate.into());
    let version = topic.version.to_string();
    let hint = tr!(cx, "현재 {rate}입니다. 0은 무제한입니다.", "It is {rate} now. 0 means no limit.");
    let field = cx
        .field_with_default("rate_per_second", cx.t("초당 트리거 수", "Triggers a second"), &rate)
        .required()
        .hint(hint);
    let current = cx.format_duration(duration_ms(topic.target));
    let hint = tr!(cx, "비워 두면 {current} 그대로입니다.", "Leave it empty to keep {current}.");
    let target = cx.field("target", cx.t("허용 지연(목표)", "Lateness target")).hint(hint);
    let current = format_deadline(cx, topic.limits.unwrap_or_default().skip_when_later_than);
    let hint = tr!(
        cx,
        "이보다 늦은 작업은 실행하지 않습니다. 비워 두면 현재 값({current}) 그대로이고, 0은 기한을 없앱니다.",
        "A job that is later than this does not run. It is {current} now. Leave it empty to keep that; 0 removes it.",
    );
    let deadline = cx.field("skip_when_later_than", cx.t("기본 기한", "Default deadline")).hint(hint);
    let form = cx.new_post_form(
        "rate",
        &[cx.current_params_named(SCOPE_PARAMS), vec![("version", &*version)]].concat(),
        cx.t("저장", "Save"),
    );
    Ok(cx.form_page(
        tr!(cx, "{name} 속도, 목표, 기한", "Rate, target and deadline of {name}"),
        Vec::new(),
        form.fields([field, target, deadline]),
        back_url(cx),
    ))
}

pub async fn set_rate_and_target(cx: &Cx) -> ScreenResult {
    let name = cx.read_required_text("topic")?;
    let rate = cx.read_required_number::<u32>("rate_per_second")?;
    let (Topic { mut version, target: current_target, limits, .. }, current_rate) = topic_with_rate(cx, &name).await?;
    let current_deadline = limits.unwrap_or_default().skip_when_later_than;
    let deadline = read_deadline(cx, current_deadline)?;
    let changes_limits = rate != current_rate || deadline != current_deadline;
    let target = if cx.has_non_empty_param("target") {
        cx.read_required_duration("target")?.try_into().ok()
    } else {
        current_target
    };
    // Compare the versions here. A topic has version 0 until it is first configured, and the API reads an expected
    // version of 0 as "any".
    if (changes_limits || target != current_target) && version != cx.read_required_number::<u64>("version")? {
        let current = format_with_commas(current_rate.into());
        let text = tr!(
            cx,
            "이 화면을 연 뒤에 토픽 설정이 바뀌었습니다. 현재 속도는 {current}입니다. 그래도 바꾸려면 다시 저장하세요.",
            "The topic was changed after you opened this form. Its rate is {current} now. Submit again to change it.",
        );
        return Err(Error::invalid("rate_per_second", text).translated());
    }
    if target != current_target {
        let request = SetTopicTargetRequest { name: name.clone(), target, ..Default::default() };
        version = cx.call(request).await?.topic.unwrap_or_default().version;
    }
    if changes_limits {
        let skip_when_later_than = Some(deadline.unwrap_or_default());
        let limits = Some(TopicLimits { rate_per_second: Some(rate), skip_when_later_than, ..Default::default() });
        cx.call(UpdateTopicRequest { name: name.clone(), limits, expected_version: version, ..Default::default() })
            .await?;
    }
    let notice = match format_with_commas(rate.into()) {
        _ if rate == 0 => tr!(cx, "{name}의 속도 제한을 없앴습니다.", "{name} has no rate limit now."),
        rate => tr!(cx, "{name}의 속도를 초당 {rate}개로 제한했습니다.", "{name} is limited to {rate} a second."),
    };
    let target = cx.format_duration(duration_ms(target));
    let mut notice = tr!(cx, "{notice} 목표는 {target}입니다.", "{notice} Its target is {target}.");
    if deadline != current_deadline {
        let deadline = format_deadline(cx, deadline);
        notice = tr!(cx, "{notice} 기본 기한: {deadline}.", "{notice} Its default deadline is {deadline}.");
    }
    Ok(redirect_to_previous_screen(cx, notice))
}
