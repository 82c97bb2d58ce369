//! The choice of a namespace: the menu, and the namespace of a first visit.

use node::concurrent::join_all;
use proto::v1::{ListNamespacesRequest, ListTopicsRequest, Namespace};

use crate::access::{self, TABS};
use crate::context::Cx;
use crate::view::Link;

/// The screens whose search or filter also makes sense in another namespace. None of them changes anything.
const SEARCH_SCREENS: [&str; 6] = ["search", "triggers", "trigger", "dead-letters", "topic", "series-results"];
/// The parameters that a link to another namespace does not keep.
const DROPPED_PARAMS: [&str; 6] = ["ns", "remember", "lang", "zone", "page", "before"];

/// Returns a link to each namespace that the person may open. `known` has those of the cluster, if the key may list
/// them. A link keeps the search, or else the tab.
pub fn menu_links(cx: &Cx, known: &[Namespace]) -> Vec<Link> {
    let mut names: Vec<&str> = match key_namespaces(cx) {
        [] => known.iter().map(|namespace| namespace.name.as_str()).chain(["default", &cx.namespace]).collect(),
        listed => listed.iter().map(String::as_str).collect(),
    };
    // `*` stands for all namespaces, and cannot be chosen.
    names.retain(|name| *name != "*");
    names.sort_unstable();
    names.dedup();

    let keeps_search = SEARCH_SCREENS.contains(&cx.screen) && cx.may_open_screen(cx.screen) && !cx.is_post;
    let screen = if keeps_search { cx.screen } else { first_screen_of_tab(cx) };
    let search = cx.params.iter().filter(|(name, _)| keeps_search && !DROPPED_PARAMS.contains(&name.as_str()));
    let search: Vec<_> = search.map(|(name, value)| (name.as_str(), value.as_str())).collect();
    let link = |name| Link::new(name, cx.url(screen, &[&[("ns", name), ("remember", "yes")], &search[..]].concat()));
    names.into_iter().map(link).collect()
}

fn first_screen_of_tab(cx: &Cx) -> &'static str {
    let current_tab = access::find_screen_and_tab(cx.screen).and_then(|(_, tab)| tab);
    let first_screen = TABS.iter().find(|(tab, ..)| Some(*tab) == current_tab).map(|(_, screen, ..)| *screen);
    first_screen.filter(|screen| cx.may_open_screen(screen)).unwrap_or_else(|| cx.home_screen())
}

/// Returns the namespace that the console's bare address opens: the one that was last chosen in the menu, or else the
/// key's first. If that has no topics, it is the first one that has.
pub async fn opening_namespace(cx: &Cx, last_choice: Option<String>) -> String {
    let permitted = with_topic_counts(cx).await;
    let is_permitted = |name: &String| permitted.iter().any(|namespace| namespace.name == *name);
    if let Some(name) = last_choice.filter(|name| is_permitted(name) || (name == "default" && cx.sees_all_namespaces()))
    {
        return name;
    }
    let used: Vec<_> = permitted.into_iter().filter(|namespace| namespace.topics > 0).map(|used| used.name).collect();
    let first_used = used.first().filter(|_| !used.contains(&cx.namespace));
    first_used.unwrap_or(&cx.namespace).clone()
}

/// Returns the namespaces that the person may open, with their numbers of topics.
pub async fn with_topic_counts(cx: &Cx) -> Vec<Namespace> {
    if cx.sees_all_namespaces() {
        let known = cx.call_cached(ListNamespacesRequest::default()).await.unwrap_or_default().namespaces;
        return known.into_iter().filter(|namespace| namespace.name != "*").collect();
    }
    let counts: Vec<_> = key_namespaces(cx).iter().map(|name| count_topics(cx, name)).collect();
    join_all(counts).await
}

async fn count_topics(cx: &Cx, name: &str) -> Namespace {
    let list = cx.call_cached(ListTopicsRequest { namespace: name.into() }).await.unwrap_or_default();
    Namespace { name: name.into(), topics: list.topics.len() as u32, ..Default::default() }
}

/// Returns the namespaces to which the key is limited, which are none if it may use all.
fn key_namespaces(cx: &Cx) -> &[String] {
    cx.signed_in_caller.as_ref().and_then(|caller| caller.api_key_scope()).map_or(&[], |scope| &scope.namespaces)
}
