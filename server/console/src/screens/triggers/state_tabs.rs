//! The tabs above the lists of triggers and dead letters. A tab keeps the filter, and changes the state.
//!
//! A count is shown only if it equals the length of its list. Counters know topics and states, so any other filter
//! leaves the tabs without counts. Ended triggers have no counter.

use input::number::format_with_commas;
use proto::v1::{ListRequest, ListTopicsRequest, TopicCounts, TriggerFilter};

use super::filter::{self, ANY_STATE, COMPLETED, DEAD_LETTERED, NOT_ENDED, RETRYING, RUNNING};
use crate::context::Cx;
use crate::view::{Block, Link, ListTab, Tone};

/// The conditions besides the topic that a tab keeps.
const NARROWING_PARAMS: [&str; 4] = ["label", "from", "to", "blocked"];

/// Returns the tabs. `current_state` is a value of the parameter `state`.
pub async fn block(cx: &Cx, current_state: &str) -> Block {
    let mut conditions = cx.current_params_named(&NARROWING_PARAMS);
    conditions.retain(|(_, value)| !value.is_empty());
    let is_countable = conditions.is_empty() && !filter::has_dead_letter_params(cx);
    let (counts, running) = if is_countable { tokio::join!(topic_counts(cx), running_count(cx)) } else { (None, None) };
    let sum = |counter: fn(&TopicCounts) -> u64| counts.as_ref().map(|topics| topics.iter().map(counter).sum::<u64>());
    let not_ended = sum(|counts| counts.scheduled + counts.fired + counts.retrying);
    let tabs = [
        (NOT_ENDED, cx.t("미완료", "Not ended"), not_ended, Tone::Muted),
        (RUNNING, cx.t("실행 중", "Running"), running, Tone::Info),
        (RETRYING, cx.t("재시도", "Retrying"), sum(|counts| counts.retrying), Tone::Warning),
        (DEAD_LETTERED, cx.t("데드 레터", "Dead letters"), sum(|counts| counts.dead_lettered), Tone::Bad),
        (COMPLETED, cx.t("완료", "Completed"), None, Tone::Muted),
        (ANY_STATE, cx.t("전체", "All"), None, Tone::Muted),
    ];
    let topic = ("topic", cx.param("topic"));
    let tab = |(state, name, count, tone): (&str, &str, Option<u64>, Tone)| {
        let order = if [DEAD_LETTERED, COMPLETED, ANY_STATE].contains(&state) { "newest" } else { "" };
        let url = match state {
            // That screen groups them by error, but has none of the other conditions.
            DEAD_LETTERED if conditions.is_empty() => cx.url("dead-letters", &[topic]),
            _ => cx.url("triggers", &[&[topic], &conditions[..], &[("state", state), ("order", order)]].concat()),
        };
        let tone = if count == Some(0) { Tone::Muted } else { tone };
        let link = Link { tone, ..Link::new(name, url) };
        ListTab { link, is_current: state == current_state, count: count.map(format_with_commas) }
    };
    Block::Tabs(tabs.map(tab).into())
}

/// Returns the counts of the selected topic, or of each topic. Returns `None` unless they are complete.
async fn topic_counts(cx: &Cx) -> Option<Vec<TopicCounts>> {
    // A cached response could be older than the list.
    let topics = cx.call_unaudited(ListTopicsRequest::default()).await.ok()?.topics;
    let selected_name = filter::selected_topic(cx);
    let selected = topics.into_iter().filter(|topic| selected_name.is_empty() || topic.name == selected_name);
    selected.map(|topic| topic.counts.filter(|_| topic.unconfirmed.is_empty())).collect()
}

async fn running_count(cx: &Cx) -> Option<u64> {
    let filter = Some(TriggerFilter { topic: filter::selected_topic(cx), ..Default::default() });
    let request = ListRequest { filter, running: true, with_total: true, page_size: 1, ..Default::default() };
    let page = cx.call_unaudited(request).await.ok()?;
    let may_miss_some = page.coverage.is_some_and(|coverage| coverage.new_leader);
    page.total.filter(|total| !total.at_least && !may_miss_some).map(|total| total.count)
}
