//! The search box. It leads to the page of an id, a topic or a series, or to the list of some labels.

use input::text::fold_lookalikes_and_trim;
use node::error::Error;
use proto::series::v1::GetSeriesRequest;
use proto::v1::{GetRequest, ListTopicsRequest};

use super::filter;
use crate::calls::error_reason;
use crate::context::Cx;
use crate::search_text;
use crate::view::{Notice, Page, Reply, ScreenResult, Section, Tone};

pub async fn show(cx: &Cx) -> ScreenResult {
    Ok(match find_url(cx).await? {
        Some(url) => Reply::Redirect { url, notice: String::new() },
        None => nothing_found_page(cx).into(),
    })
}

async fn find_url(cx: &Cx) -> Result<Option<String>, Error> {
    let name = fold_lookalikes_and_trim(cx.param("q"));
    if name.is_empty() {
        return Ok(Some(cx.url("triggers", &[])));
    }
    // An id comes first, because it may contain `=`.
    if exists(cx.call(GetRequest { id: name.clone(), ..Default::default() }).await)? {
        return Ok(Some(cx.url("trigger", &[("id", &name)])));
    }
    if cx.call_cached(ListTopicsRequest::default()).await?.topics.iter().any(|topic| topic.name == name) {
        return Ok(Some(cx.url("topic", &[("topic", &name)])));
    }
    if exists(cx.call_unaudited(GetSeriesRequest { id: name.clone(), ..Default::default() }).await)? {
        return Ok(Some(cx.url("series-results", &[("id", &name)])));
    }
    Ok(search_text::parse_labels(cx.param("q")).map(|labels| filter::label_search_url(cx, &labels)))
}

/// A text that is not a valid name cannot be that of anything.
fn exists<T>(answer: Result<T, Error>) -> Result<bool, Error> {
    match answer {
        Err(error) if matches!(error_reason(&error), "NOT_FOUND" | "INVALID_FIELD") => Ok(false),
        answer => answer.map(|_| true),
    }
}

fn nothing_found_page(cx: &Cx) -> Page {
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
    let section = Section::new("", vec![Notice::new(Tone::Info, "", lines).into()]).without_border();
    Page { is_not_found: true, ..Page::new(cx.t("찾지 못했습니다", "Nothing was found"), vec![section]) }
}
