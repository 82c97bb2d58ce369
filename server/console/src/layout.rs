//! The frame around every screen: navigation, person, cluster time and pauses.

use askama::Template;
use node::security::api_keys::Role;
use proto::v1::{ListNamespacesRequest, ListTopicsRequest};

use crate::access::{self, TABS, Tab};
use crate::context::Cx;
use crate::view::{Form, Line, Link, Notice, Page, Tone};

pub struct Frame {
    tabs: Vec<(Link, bool)>,
    cluster: String,
    person: &'static str,
    role: &'static str,
    time: String,
    settings: String,
    sign_out: Option<Form>,
    /// `None` if the cluster did not answer.
    pauses: Option<Vec<Notice>>,
}

#[derive(Template)]
#[template(path = "layout.html")]
struct Layout<'a> {
    cx: &'a Cx,
    frame: Option<Frame>,
    page: Page,
    notice: Option<Notice>,
    refresh: String,
    other_language: String,
}

pub fn render(cx: &Cx, frame: Option<Frame>, page: Page, notice: Option<Notice>) -> askama::Result<String> {
    let refresh = match &frame {
        Some(_) if page.refresh.is_empty() => cx.url("header", &[]),
        _ => page.refresh.clone(),
    };
    // The form of a POST may hold a secret or a search text, which must not get into a URL.
    let kept = cx.params.iter().filter(|(name, _)| !cx.is_post && name != "lang");
    let mut params: Vec<_> = kept.map(|(name, value)| (name.as_str(), value.as_str())).collect();
    params.push(("lang", cx.t("en", "ko")));
    let other_language = cx.url(if cx.is_post { "./" } else { cx.screen }, &params);
    Layout { cx, frame, page, notice, refresh, other_language }.render()
}

/// Returns the frame, or `None` before the sign-in.
pub async fn frame(cx: &Cx) -> Option<Frame> {
    let caller = cx.person.as_ref()?;
    let current = match access::find(cx.screen).and_then(|(_, tab)| tab) {
        // Marketers reach bulk changes from their imports.
        Some(Tab::Triggers) if !cx.may("triggers") => Some(Tab::Import),
        tab => tab,
    };
    let tabs = TABS.iter().filter_map(|(tab, screen, korean, english)| {
        Some((cx.link(cx.t(korean, english), screen, &[])?, current == Some(*tab)))
    });
    let tabs = tabs.collect();
    Some(Frame {
        tabs,
        pauses: pauses(cx).await,
        cluster: cx.console.gateway.node.config().cluster.clone(),
        person: if caller.role().is_some() { caller.key_id() } else { cx.t("로컬 접속", "Local access") },
        role: match caller.role() {
            Some(Role::Reader) => cx.t("조회", "reader"),
            Some(Role::Marketer) => cx.t("마케터", "marketer"),
            Some(Role::Support) => cx.t("고객 지원", "support"),
            _ => cx.t("운영자", "operator"),
        },
        time: cx.now().to_zoned(cx.zone.clone()).strftime("%F %T").to_string(),
        settings: cx.url("settings", &[]),
        sign_out: caller.role().map(|_| cx.form("sign-out", &[], cx.t("로그아웃", "Sign out"))),
    })
}

/// Returns a notice with the pauses of all namespaces that the person sees, and of this namespace's topics.
async fn pauses(cx: &Cx) -> Option<Vec<Notice>> {
    let namespaces = async {
        match cx.sees_cluster() {
            true => cx.shared(ListNamespacesRequest {}).await.map(|list| list.namespaces),
            false => Ok(Vec::new()),
        }
    };
    let (namespaces, topics) = tokio::join!(namespaces, cx.shared(ListTopicsRequest::default()));
    let of_namespaces = namespaces.ok()?.into_iter().filter_map(|it| Some((it.pause?, String::new())));
    let of_topics = topics.ok()?.topics.into_iter().filter_map(|it| Some((it.pause?, it.name)));
    let mut lines: Vec<Line> = Vec::new();
    for (pause, topic) in of_namespaces.chain(of_topics) {
        let line = Line::new(cx.pause_text(&pause, &topic), cx.resume_link(&pause, &cx.namespace, &topic));
        if !lines.iter().any(|other| other.text == line.text) {
            lines.push(line);
        }
    }
    let title = cx.t("전달이 일시 중지되었습니다", "Delivery is paused");
    Some(Vec::from_iter((!lines.is_empty()).then(|| Notice::new(Tone::Warning, title, lines))))
}
