//! The notice above an empty result whose namespace or topic is not in use.

use proto::v1::{ListNamespacesRequest, ListTopicsRequest, Namespace};
use tables::unused_scope;

use crate::context::Cx;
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
        && let Some(alternatives) = unused_scope::list_used_namespaces(&permitted_namespaces(cx).await)
    {
        let link = cx.link_if_permitted(cx.t("네임스페이스 선택", "Choose a namespace"), "settings", &[]);
        lines.push(NoticeLine::new(alternatives.sentence(cx.audience()), link));
    }
    Some(Section::new("", vec![Notice::new(Tone::Info, "", lines).into()]).without_border().refresh_id("scope"))
}

/// Returns the namespaces that the person may open, with their numbers of topics.
async fn permitted_namespaces(cx: &Cx) -> Vec<Namespace> {
    if cx.sees_all_namespaces() {
        return cx.call_cached(ListNamespacesRequest::default()).await.unwrap_or_default().namespaces;
    }
    let scope = cx.signed_in_caller.as_ref().and_then(|caller| caller.api_key_scope());
    let mut namespaces = Vec::new();
    for name in scope.cloned().unwrap_or_default().namespaces {
        let list = cx.call_cached(ListTopicsRequest { namespace: name.clone() }).await.unwrap_or_default();
        namespaces.push(Namespace { name, topics: list.topics.len() as u32, ..Default::default() });
    }
    namespaces
}
