//! The trigger filter that lists and bulk changes share, so that a bulk change affects the triggers of the list from
//! which it was started.

use commerce_rules::triggers::{
    GIFT_SEND_CHECK_TOPIC, GIFT_SEND_TOPIC, PARTIAL_REFUND_TOPIC, PAYMENT_CONFIRM_TOPIC, PAYMENT_QUERY_TOPIC,
    PAYMENT_REFUND_TOPIC,
};
use node::error::Error;
use node::security::api_keys::DeniableRight;
use node::validate::INTERNAL_NAME_PREFIX;
use proto::v1::{DeadLetterFilter, ListTopicsRequest, TriggerFilter, TriggerState};

use crate::context::Cx;
use crate::format::{OptionalTime, from_proto_time, join_details};
use crate::search_text;
use crate::view::{Block, Field, Form, Link};

/// The URL parameters of a filter. `from` and `to` limit the due time, and `died-from` and `died-to` the time of
/// dead-lettering. `order` only sorts the list.
pub const PARAMS: [&str; 11] =
    ["topic", "label", "from", "to", "blocked", "state", "error", "group", "died-from", "died-to", "order"];
/// The parameters that select only dead letters. A `group` is an error text with `*` in place of ids and the like.
const DEAD_LETTER_PARAMS: [&str; 4] = ["error", "group", "died-from", "died-to"];
/// The value of `state` for the triggers that have not ended.
pub const NOT_ENDED: &str = "OPEN";
/// The value of `state` for the triggers that executors hold.
pub const RUNNING: &str = "RUNNING";
/// The value of `state` for the triggers that wait for another attempt, or are in it.
pub const RETRYING: &str = "RETRYING";
pub const DEAD_LETTERED: &str = "DEAD_LETTERED";
pub const COMPLETED: &str = "COMPLETED";
pub const ANY_STATE: &str = "UNSPECIFIED";
const ERROR_CHARS_MAX: usize = 1_024;
/// The topics whose dead letters cannot be requeued, because they move money or send a gift.
const RUN_ONCE_TOPICS: [&str; 6] = [
    PAYMENT_CONFIRM_TOPIC,
    PAYMENT_QUERY_TOPIC,
    PAYMENT_REFUND_TOPIC,
    PARTIAL_REFUND_TOPIC,
    GIFT_SEND_TOPIC,
    GIFT_SEND_CHECK_TOPIC,
];

/// Returns the filter of the request. It has no states unless the request selects a single one.
pub fn from_request(cx: &Cx) -> Result<TriggerFilter, Error> {
    let (due_from, due_to) = read_time_range(cx, "from", "to")?;
    let mut filter = TriggerFilter {
        topic: selected_topic(cx),
        states: selected_state(cx)?.into_iter().map(i32::from).collect(),
        due_from,
        due_to,
        blocked: cx.has_non_empty_param("blocked"),
        dead_letters: has_dead_letter_params(cx).then(|| dead_letter_filter(cx)).transpose()?,
        ..Default::default()
    };
    for label in labels(cx) {
        let invalid = || {
            cx.invalid_field(
                "label",
                "campaign=spring과 같이 키마다 값을 하나씩 입력하세요.",
                "Enter a label such as campaign=spring, with one value for each key.",
            )
        };
        let (key, value) = search_text::parse_label(label).ok_or_else(invalid)?;
        if filter.labels.insert(key.to_owned(), value.to_owned()).is_some_and(|other| other != value) {
            return Err(invalid());
        }
    }
    Ok(filter)
}

/// Returns the labels of the request, which must all match.
pub fn labels(cx: &Cx) -> Vec<&str> {
    cx.param_values("label").into_iter().filter(|label| !label.is_empty()).collect()
}

/// Returns the URL that lists the triggers with these labels in any state, newest first.
pub fn label_search_url(cx: &Cx, labels: &[impl AsRef<str>]) -> String {
    let labels = labels.iter().map(|label| ("label", label.as_ref()));
    cx.url("triggers", &labels.chain([("state", ANY_STATE), ("order", "newest")]).collect::<Vec<_>>())
}

pub fn selected_topic(cx: &Cx) -> String {
    input::text::fold_lookalikes_and_trim(cx.param("topic"))
}

/// Returns the single state that the request selects, if there is one. `UNSPECIFIED` is the choice "Any".
pub fn selected_state(cx: &Cx) -> Result<Option<TriggerState>, Error> {
    let invalid = || cx.invalid_field("state", "상태를 다시 선택하세요.", "Choose the state again.");
    match cx.param("state") {
        "" | "UNSPECIFIED" | DEAD_LETTERED if has_dead_letter_params(cx) => Ok(Some(TriggerState::DeadLettered)),
        _ if has_dead_letter_params(cx) => Err(invalid()),
        "" | "UNSPECIFIED" | NOT_ENDED => Ok(None),
        RUNNING | RETRYING => Ok(Some(TriggerState::Fired)),
        name => TriggerState::from_str_name(&format!("TRIGGER_STATE_{name}")).map(Some).ok_or_else(invalid),
    }
}

pub fn has_dead_letter_params(cx: &Cx) -> bool {
    DEAD_LETTER_PARAMS.iter().any(|name| cx.has_non_empty_param(name))
}

/// Returns the request's conditions on dead letters.
pub fn dead_letter_filter(cx: &Cx) -> Result<DeadLetterFilter, Error> {
    if cx.param("error").chars().count() > ERROR_CHARS_MAX {
        let expected = tr!(cx, "{ERROR_CHARS_MAX}자 이내로 입력하세요.", "Enter at most {ERROR_CHARS_MAX} characters.");
        return Err(Error::invalid("error", expected).translated());
    }
    let (died_from, died_to) = read_time_range(cx, "died-from", "died-to")?;
    let error_contains = cx.param("error").into();
    let error_group = cx.param("group").into();
    Ok(DeadLetterFilter { error_contains, error_group, died_from, died_to })
}

fn read_time_range(cx: &Cx, from: &str, to: &str) -> Result<(OptionalTime, OptionalTime), Error> {
    let start = cx.read_optional_time(from)?;
    let end = cx.read_optional_time(to)?;
    if from_proto_time(start).zip(from_proto_time(end)).is_some_and(|(start, end)| start >= end) {
        return Err(cx.invalid_field(to, "시작 시각보다 늦어야 합니다.", "Enter a time after the start."));
    }
    Ok((start, end))
}

/// Returns the bulk actions that would change only triggers which the request's filter lists. `later` and `earlier`
/// shift the due times, and `skip` moves due triggers to the dead letters.
///
/// The exception is `cancel` for scheduled triggers. It also stops the fired ones, which would otherwise still run.
pub fn applicable_bulk_actions(cx: &Cx) -> &'static [&'static str] {
    bulk_actions_for(&cx.current_params_named(&PARAMS))
}

fn bulk_actions_for(params: &[(&str, &str)]) -> &'static [&'static str] {
    let selects_dead_letters = DEAD_LETTER_PARAMS.iter().any(|name| !param_value(params, name).is_empty());
    match param_value(params, "state") {
        "" | "UNSPECIFIED" if !selects_dead_letters => {
            &["cancel", "later", "earlier", "skip", "retry-now", "requeue", "drop"]
        }
        // A skip takes both scheduled and fired triggers.
        NOT_ENDED => &["cancel", "later", "earlier", "skip", "retry-now"],
        RETRYING => &["retry-now"],
        "SCHEDULED" => &["cancel", "later", "earlier"],
        "" | "UNSPECIFIED" | DEAD_LETTERED => &["requeue", "drop"],
        _ => &[],
    }
}

/// Returns whether the parameters have a topic, a label or a due time. Any of several labels can be empty.
pub fn is_narrowed(params: &[(&str, &str)]) -> bool {
    params.iter().any(|(name, value)| ["topic", "label", "from", "to"].contains(name) && !value.is_empty())
}

fn param_value<'a>(params: &[(&str, &'a str)], name: &str) -> &'a str {
    params.iter().find(|(given, _)| *given == name).map_or("", |(_, value)| *value)
}

/// Returns the link to a bulk change of the triggers that `params` select, if a bulk change applies to them. `params`
/// may preselect an `action`.
pub fn bulk_change_link(cx: &Cx, text: &str, params: &[(&str, &str)]) -> Option<Link> {
    let topic = param_value(params, "topic");
    let actions = bulk_actions_for(params);
    let is_offered = match param_value(params, "action") {
        "" => !actions.is_empty(),
        "requeue" if RUN_ONCE_TOPICS.contains(&topic) => false,
        action => actions.contains(&action),
    };
    // A bulk change needs a filter narrower than all pending work of a namespace, and cannot touch the server's own
    // topics.
    let is_narrow = param_value(params, "state") == DEAD_LETTERED || is_narrowed(params);
    cx.link_if_permitted(text, "bulk", params)
        .filter(|_| is_offered && is_narrow && !topic.starts_with(INTERNAL_NAME_PREFIX))
}

/// Returns the links that requeue and drop all dead letters with these parameters.
pub fn requeue_and_drop_links(cx: &Cx, params: &[(&str, &str)]) -> [Option<Link>; 2] {
    let link =
        |text, action| bulk_change_link(cx, text, &[params, &[("state", DEAD_LETTERED), ("action", action)]].concat());
    [
        link(cx.t("모두 재처리", "Requeue all"), "requeue"),
        link(cx.t("모두 폐기", "Drop all"), "drop").map(Link::with_bad_tone),
    ]
}

/// Returns the fields of a filter, without the state and the conditions on dead letters.
pub async fn form_fields(cx: &Cx) -> Vec<Field> {
    let blocked = [("", cx.t("전체", "Any")), ("yes", cx.t("차단된 것만", "Only blocked"))];
    let label = cx.field("label", cx.t("레이블", "Label")).with_placeholder("campaign=spring");
    let mut fields = vec![topic_field(cx).await, label.clone()];
    for (repetition, value) in cx.param_values("label").into_iter().enumerate().skip(1) {
        fields.push(Field { value: value.to_owned(), repetition, ..label.clone() });
    }
    fields.extend([
        // `None`: the field has no initial time.
        cx.time_field("from", cx.t("이 시각부터", "Due from"), None),
        cx.time_field("to", cx.t("이 시각 전까지", "Due before"), None),
        cx.select_field("blocked", cx.t("차단 여부", "Blocked"), &blocked),
    ]);
    fields
}

/// Returns a choice of the namespace's topics, or a text field if they cannot be listed.
pub async fn topic_field(cx: &Cx) -> Field {
    let label = cx.t("토픽", "Topic");
    let Ok(response) = cx.call_cached(ListTopicsRequest::default()).await else { return cx.field("topic", label) };
    // The chosen topic stays a choice even if it does not exist. Otherwise the form would widen the filter.
    let mut names: Vec<&str> =
        response.topics.iter().map(|topic| topic.name.as_str()).chain([cx.param("topic")]).collect();
    names.sort_unstable();
    names.dedup();
    let topics = names.into_iter().filter(|name| !name.is_empty()).map(|name| (name, name));
    cx.select_field("topic", label, &[("", cx.t("전체", "Any"))].into_iter().chain(topics).collect::<Vec<_>>())
}

pub fn dead_letter_fields(cx: &Cx) -> impl Iterator<Item = Field> {
    let error = cx.field("error", cx.t("오류에 포함된 글", "Error contains"));
    cx.has_right(DeniableRight::FullData).then_some(error).into_iter().chain([
        cx.time_field("died-from", cx.t("실패 시각: 이 시각부터", "Died from"), None),
        cx.time_field("died-to", cx.t("실패 시각: 이 시각 전까지", "Died before"), None),
    ])
}

/// Returns the form of a list's filter, folded below a summary of the conditions that are set.
pub fn folded_form(cx: &Cx, form: Form) -> Block {
    let form = form.with_fields_in_row();
    if cx.form_error.is_some() {
        return form.into();
    }
    // The tabs show the state, and the list its order.
    let is_shown = |field: &&Field| !field.value.is_empty() && !["state", "order"].contains(&field.name.as_str());
    let conditions = form.fields.iter().filter(is_shown).map(|field| format!("{}: {}", field.label, field.value));
    let summary = join_details([tr!(cx, "상세 조건", "More filters")].into_iter().chain(conditions));
    Block::Details(summary, vec![form.into()])
}
