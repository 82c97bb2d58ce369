//! The notice above an empty result whose namespace or topic is not in use.

use proto::v1::ListTopicsRequest;
use tables::unused_scope;

use crate::context::Cx;
use crate::namespaces;
use crate::view::{Notice, NoticeLine, Section, Tone};

/// Returns the notice, or `None` if the request's scope is in use or the cluster did not answer.
pub async fn section(cx: &Cx) -> Option<Section> {
    let topic = match cx.screen {
        // These screens are not about a namespace.
        "cluster" | "audit" => return None,
        // This screen names an unknown topic itself.
        "topic" => String::new(),
        _ => input::text::fold_lookalikes_and_trim(cx.param("topic")),
    };
    let topics = cx.call_cached(ListTopicsRequest::default()).await.ok()?.topics;
    let text = unused_scope::describe(&cx.namespace, &topic, &topics)?.sentence(cx.audience());
    let mut lines = vec![NoticeLine::from(text)];
    if topics.is_empty()
        && let Some(alternatives) = unused_scope::list_used_namespaces(&namespaces::with_topic_counts(cx).await)
    {
        lines.push(alternatives.sentence(cx.audience()).into());
    }
    Some(Section::new("", vec![Notice::new(Tone::Info, "", lines).into()]).without_border().refresh_id("scope"))
}
