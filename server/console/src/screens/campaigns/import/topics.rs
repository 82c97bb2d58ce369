//! Warns if an imported file names topics whose triggers would not be delivered.

use std::collections::BTreeSet;

use node::config::suggest::{TYPO_EDIT_DISTANCE_MAX, edit_distance};
use proto::v1::{CampaignTopic, ListCampaignsRequest};

use crate::context::Cx;
use crate::screens::campaigns::progress::undeliverable_reason;
use crate::view::{Notice, Tone};

const LISTED_PROBLEMS_MAX: usize = 10;

/// Returns a warning if one of the topics was never used, has no executor, or is paused.
pub async fn undeliverable_warning(cx: &Cx, topic_names: &BTreeSet<String>) -> Option<Notice> {
    if topic_names.is_empty() {
        return None;
    }
    // The list of campaigns comes with the state of the topics that the person's API key may use.
    let existing_topics = match cx.call_unaudited(ListCampaignsRequest { page_size: 1, ..Default::default() }).await {
        Ok(response) => response.topics,
        Err(error) => {
            let title = cx.t(
                "토픽을 확인하지 못했습니다. 이름이 맞는지 살펴보세요.",
                "The topic could not be checked. Check its name.",
            );
            return Some(Notice::new(Tone::Warning, title, [cx.error_text(&error)]));
        }
    };
    let mut lines: Vec<String> = topic_names
        .iter()
        .filter_map(|name| problem_text(cx, name, &existing_topics))
        .take(LISTED_PROBLEMS_MAX + 1)
        .collect();
    if let Some(last) = lines.get_mut(LISTED_PROBLEMS_MAX) {
        *last = tr!(cx, "다른 토픽에도 문제가 있습니다.", "Further topics have problems too.");
    }
    let title = cx.t(
        "이대로는 발송되지 않습니다. 토픽을 확인하세요.",
        "As things stand, this will not be sent. Check the topic.",
    );
    (!lines.is_empty()).then(|| Notice::new(Tone::Warning, title, lines))
}

fn problem_text(cx: &Cx, name: &str, existing_topics: &[CampaignTopic]) -> Option<String> {
    let (text, edit_distance_max) = match existing_topics.iter().find(|topic| topic.name == name) {
        Some(topic) if topic.has_executor => return undeliverable_reason(cx, name, existing_topics),
        // The topic exists without an executor. An earlier import may have created it with the same typo.
        Some(_) => (undeliverable_reason(cx, name, existing_topics)?, TYPO_EDIT_DISTANCE_MAX),
        None => {
            let text = tr!(
                cx,
                "{name} 토픽은 사용된 적이 없고 실행기도 없습니다.",
                "The topic {name} has never been used, and has no executor.",
            );
            (text, name.len() / 2)
        }
    };
    let with_executor = existing_topics.iter().filter(|topic| topic.has_executor);
    let nearest = with_executor.map(|topic| (edit_distance(name, &topic.name), &topic.name)).min();
    Some(match nearest.filter(|(distance, _)| *distance <= edit_distance_max) {
        Some((_, nearest)) => tr!(cx, "{text} 혹시 {nearest} 토픽인가요?", "{text} Did you mean {nearest}?"),
        None => text,
    })
}
