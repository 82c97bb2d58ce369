//! The frame around every screen: the navigation, the signed-in person, the cluster's time, and notices about pauses.

use askama::Template;
use input::number::format_with_commas;
use node::security::api_keys::Role;
use proto::v1::{ListNamespacesRequest, ListTopicsRequest, Namespace, Topic, TopicCounts};

use crate::access::{self, TABS, Tab};
use crate::context::Cx;
use crate::view::{Block, Form, Link, Notice, NoticeLine, Page, Section, Tone};
use crate::{commerce_use, namespaces, search_text, session, unused_scope};

pub struct NavigationFrame {
    tabs: Vec<NavigationEntry>,
    /// The tabs under "More".
    folded_tabs: Vec<NavigationEntry>,
    namespace_links: Vec<Link>,
    /// The text in the search box, or `None` if the person may not search.
    search_text: Option<String>,
    /// An id of the sign-in, by which the page's script notices that the sign-in has ended.
    session: String,
    cluster: String,
    /// The displayed name of the signed-in person.
    person: &'static str,
    role: &'static str,
    time: String,
    settings_url: String,
    /// The URL from which the time and the pauses are refreshed, on a page that does not refresh its own content.
    header_url: String,
    sign_out: Option<Form>,
    /// The notices about paused topics and namespaces, or `None` if the cluster did not answer.
    pauses: Option<Vec<Notice>>,
    /// The notice that is shown only if the page has no result.
    unused_scope: Option<Section>,
}

/// An entry of the navigation.
struct NavigationEntry {
    link: Link,
    is_current: bool,
    is_folded: bool,
    /// The badge beside the link: a formatted count that is not zero, its tone and its description.
    count: Option<(String, Tone, String)>,
}

#[derive(Template)]
#[template(path = "layout.html")]
struct Layout<'a> {
    cx: &'a Cx,
    frame: Option<NavigationFrame>,
    page: Page,
    notice: Option<Notice>,
    other_language_url: String,
}

pub fn render(
    cx: &Cx,
    frame: Option<NavigationFrame>,
    mut page: Page,
    notice: Option<Notice>,
) -> askama::Result<String> {
    if let Some(frame) = frame.as_ref().filter(|_| page.has_no_result()) {
        page.sections.splice(..0, frame.unused_scope.clone());
        page.sections.extend(search_elsewhere_section(cx, frame));
    }
    // The form of a POST may hold a secret or a search text, which must not get into a URL.
    let kept = cx.params.iter().filter(|(name, _)| !cx.is_post && name != "lang");
    let mut params: Vec<_> = kept.map(|(name, value)| (name.as_str(), value.as_str())).collect();
    // The order is reversed on purpose: the link leads to the other language.
    params.push(("lang", cx.t("en", "ko")));
    let other_language_url = cx.url(if cx.is_post { "./" } else { cx.screen }, &params);
    Layout { cx, frame, page, notice, other_language_url }.render()
}

/// Offers to repeat a search in the person's other namespaces.
fn search_elsewhere_section(cx: &Cx, frame: &NavigationFrame) -> Option<Section> {
    let others: Vec<_> = frame.namespace_links.iter().filter(|link| link.text != cx.namespace).cloned().collect();
    let is_search = frame.search_text.as_ref().is_some_and(|text| !text.is_empty());
    let title = cx.t("다른 네임스페이스에서 찾기", "Search another namespace");
    (is_search && !others.is_empty()).then(|| Section::new(title, vec![Block::Links(others)]))
}

/// Returns the frame, or `None` before the sign-in.
pub async fn load_navigation_frame(cx: &Cx) -> Option<NavigationFrame> {
    let caller = cx.signed_in_caller.as_ref()?;
    let current_tab = match access::find_screen_and_tab(cx.screen).and_then(|(_, tab)| tab) {
        // Marketers reach bulk changes from their campaigns.
        Some(Tab::Triggers) if !cx.may_open_screen("triggers") => Some(Tab::Campaigns),
        tab => tab,
    };
    let namespaces = async {
        match cx.sees_all_namespaces() {
            true => cx.call_cached(ListNamespacesRequest::default()).await.map(|list| list.namespaces),
            false => Ok(Vec::new()),
        }
    };
    let (namespaces, topics, unused_scope, is_commerce_unused) = tokio::join!(
        namespaces,
        cx.call_cached(ListTopicsRequest::default()),
        unused_scope::section(cx),
        commerce_use::is_unused(cx),
    );
    let topics = topics.ok().map(|list| list.topics);
    let tabs = TABS.iter().filter_map(|(tab, screen, korean, english)| {
        let link = cx.link_if_permitted(cx.t(korean, english), screen, &[])?;
        Some(NavigationEntry {
            link,
            is_current: current_tab == Some(*tab),
            is_folded: is_commerce_unused && tab.is_about_commerce() && current_tab != Some(*tab),
            count: tab_count_badge(cx, *tab, topics.as_deref().unwrap_or(&[])),
        })
    });
    let (folded_tabs, tabs) = tabs.partition(|entry| entry.is_folded);
    let search_text = match cx.screen {
        "search" => cx.param("q").to_owned(),
        "triggers" => search_text::format_labels(&cx.param_values("label")),
        _ => String::new(),
    };
    Some(NavigationFrame {
        tabs,
        folded_tabs,
        namespace_links: namespaces::menu_links(cx, namespaces.as_deref().unwrap_or_default()),
        search_text: cx.may_open_screen("search").then_some(search_text),
        // A caller without a role has no API key: this is local access, which needs no sign-in.
        session: if caller.role().is_some() { session::short_hash(&cx.csrf_token) } else { "local".to_owned() },
        pauses: namespaces.ok().zip(topics).map(|(namespaces, topics)| pause_notices(cx, namespaces, topics)),
        unused_scope,
        cluster: cx.node().config().cluster_name.clone(),
        person: if caller.role().is_some() { caller.key_id() } else { cx.t("로컬 접속", "Local access") },
        role: match caller.role() {
            Some(Role::Reader) => cx.t("조회", "reader"),
            Some(Role::Inspector) => cx.t("작업 조회", "inspector"),
            Some(Role::Marketer) => cx.t("마케터", "marketer"),
            Some(Role::Support) => cx.t("고객 지원", "support"),
            _ => cx.t("운영자", "operator"),
        },
        time: cx.now().to_zoned(cx.zone.clone()).strftime("%F %T").to_string(),
        settings_url: cx.url("settings", &[]),
        header_url: cx.url("header", &[]),
        sign_out: caller.role().map(|_| cx.new_post_form("sign-out", &[], cx.t("로그아웃", "Sign out"))),
    })
}

/// Returns the count beside a tab. It comes from the counters of the topics, and is left out if they are incomplete.
fn tab_count_badge(cx: &Cx, tab: Tab, topics: &[Topic]) -> Option<(String, Tone, String)> {
    let sum =
        |counter: fn(TopicCounts) -> u64| topics.iter().filter_map(|topic| topic.counts).map(counter).sum::<u64>();
    let (count, tone, name) = match tab {
        Tab::Triggers => (
            sum(|counts| counts.scheduled + counts.fired + counts.retrying),
            Tone::Plain,
            cx.t("끝나지 않은 트리거", "Pending triggers"),
        ),
        Tab::Attention => (sum(|counts| counts.dead_lettered), Tone::Bad, cx.t("데드 레터", "Dead letters")),
        _ => return None,
    };
    // `unconfirmed` lists the partitions that did not answer.
    let is_complete = topics.iter().all(|topic| topic.unconfirmed.is_empty());
    (count > 0 && is_complete)
        .then(|| (format_with_commas(count), tone, format!("{name}: {}", format_with_commas(count))))
}

/// Returns a notice with the pauses of all namespaces that the person sees, and of this namespace's topics.
fn pause_notices(cx: &Cx, namespaces: Vec<Namespace>, topics: Vec<Topic>) -> Vec<Notice> {
    let is_any_namespace_paused = namespaces.iter().any(|namespace| namespace.pause.is_some())
        || topics.iter().filter_map(|topic| topic.pause.as_ref()).any(|pause| !pause.namespace.is_empty());
    // Each pause is paired with the name of its topic, which is empty for the pause of a whole namespace.
    let namespace_pauses = namespaces.into_iter().filter_map(|namespace| Some((namespace.pause?, String::new())));
    let topic_pauses = topics.into_iter().filter_map(|topic| Some((topic.pause?, topic.name)));
    let mut lines: Vec<NoticeLine> = Vec::new();
    for (pause, topic) in namespace_pauses.chain(topic_pauses) {
        let line = NoticeLine::new(cx.pause_text(&pause, &topic), cx.resume_link(&pause, &cx.namespace, &topic));
        if !lines.iter().any(|other| other.text == line.text) {
            lines.push(line);
        }
    }
    let title = match is_any_namespace_paused {
        true => cx.t("전달이 일시 중지되었습니다", "Delivery is paused"),
        false => cx.t("일시 중지된 토픽", "Paused topics"),
    };
    Vec::from_iter((!lines.is_empty()).then(|| Notice::new(Tone::Warning, title, lines)))
}
