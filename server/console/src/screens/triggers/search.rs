//! The search box. It leads to the page of an id, a topic or a series, or to the list of some labels.

use std::collections::BTreeSet;

use input::text::fold_lookalikes_and_trim;
use jiff::SignedDuration;
use node::error::Error;
use proto::series::v1::GetSeriesRequest;
use proto::v1::{GetRequest, ListOrder, ListRequest, ListTopicsRequest, TriggerFilter};

use super::filter;
use crate::calls::error_reason;
use crate::context::Cx;
use crate::format::to_proto_time;
use crate::search_text;
use crate::view::{Block, Link, Notice, Page, Reply, ScreenResult, Section, Tone};

/// The number of triggers whose label keys are suggested.
const LABEL_SAMPLE_SIZE: u32 = 500;
const LABEL_KEYS_SUGGESTED_MAX: usize = 12;

pub async fn show(cx: &Cx) -> ScreenResult {
    let redirect = |url| Ok(Reply::Redirect { url, notice: String::new() });
    let name = fold_lookalikes_and_trim(cx.param("q"));
    if name.is_empty() {
        return redirect(cx.url("triggers", &[]));
    }
    // Names come before labels, because an id may contain `=`.
    let matches = find_named(cx, &name).await?;
    match (&matches[..], search_text::parse_labels(cx.param("q"))) {
        ([], Some(labels)) => redirect(filter::label_search_url(cx, &labels)),
        ([], None) => Ok(nothing_found_page(cx, label_suggestions(cx).await).into()),
        ([only], _) => redirect(only.href.clone()),
        _ => {
            let section = Section::new("", vec![Block::Links(matches)]);
            Ok(Page::new(cx.t("이름이 같은 항목", "Several things have this name"), vec![section]).into())
        }
    }
}

/// Returns the links to the trigger, the topic and the series with a name.
async fn find_named(cx: &Cx, name: &str) -> Result<Vec<Link>, Error> {
    let (trigger, topics, series) = tokio::join!(
        cx.call(GetRequest { id: name.into(), ..Default::default() }),
        cx.call_cached(ListTopicsRequest::default()),
        cx.call_unaudited(GetSeriesRequest { id: name.into(), ..Default::default() }),
    );
    let mut links = Vec::new();
    if exists(trigger)? {
        links.push(Link::new(tr!(cx, "트리거 {name}", "Trigger {name}"), cx.url("trigger", &[("id", name)])));
    }
    if topics?.topics.iter().any(|topic| topic.name == name) {
        links.push(Link::new(tr!(cx, "토픽 {name}", "Topic {name}"), cx.url("topic", &[("topic", name)])));
    }
    if exists(series)? {
        links.push(Link::new(tr!(cx, "시리즈 {name}", "Series {name}"), cx.url("series-results", &[("id", name)])));
    }
    Ok(links)
}

/// Returns searches for the text as the value of a label, with the keys that the latest due triggers have.
async fn label_suggestions(cx: &Cx) -> Vec<Link> {
    let request = ListRequest {
        filter: Some(TriggerFilter {
            due_to: to_proto_time(cx.now() + SignedDuration::from_millis(1)),
            ..Default::default()
        }),
        order: ListOrder::TimeDescending.into(),
        with_history: true,
        page_size: LABEL_SAMPLE_SIZE,
        ..Default::default()
    };
    let latest = cx.call_unaudited(request).await.unwrap_or_default().triggers;
    let keys: BTreeSet<&String> = latest.iter().flat_map(|trigger| trigger.labels.keys()).collect();
    let value = search_text::unquote(cx.param("q"));
    let link = |key: &String| {
        let label = search_text::format_label(key, value);
        Link::new(&label, filter::label_search_url(cx, &[&label]))
    };
    keys.into_iter().take(LABEL_KEYS_SUGGESTED_MAX).map(link).collect()
}

/// A text that is not a valid name cannot be that of anything.
fn exists<T>(answer: Result<T, Error>) -> Result<bool, Error> {
    match answer {
        Err(error) if matches!(error_reason(&error), "NOT_FOUND" | "INVALID_FIELD") => Ok(false),
        answer => answer.map(|_| true),
    }
}

fn nothing_found_page(cx: &Cx, label_searches: Vec<Link>) -> Page {
    let namespace = &cx.namespace;
    let text = cx.param("q");
    let lines = [
        tr!(
            cx,
            "네임스페이스 {namespace}에는 ‘{text}’ 트리거, 토픽, 시리즈가 없습니다.",
            "The namespace {namespace} has no trigger, topic or series “{text}”."
        ),
        tr!(
            cx,
            "ID는 전체를 입력하세요. 종료된 트리거는 토픽의 보존 기간이 지나면 사라집니다.",
            "Enter a whole id. An ended trigger disappears after the retention of its topic."
        ),
        tr!(
            cx,
            "레이블로 찾으려면 customer=42와 같이 키와 값을 입력하세요.",
            "To search by label, enter its key and its value, as in customer=42."
        ),
    ];
    let mut sections = vec![Section::new("", vec![Notice::new(Tone::Info, "", lines).into()]).without_border()];
    if !label_searches.is_empty() {
        sections.push(Section::new(cx.t("레이블로 찾기", "Search by label"), vec![Block::Links(label_searches)]));
    }
    Page { is_not_found: true, ..Page::new(cx.t("찾지 못했습니다", "Nothing was found"), sections) }
}
