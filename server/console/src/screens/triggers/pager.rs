//! The pages of a list. The API only goes forward, so the URL keeps the tokens of the last pages as `before`.

use std::sync::OnceLock;

use node::error::Error;
use proto::calls::Request;
use proto::v1::{ListTotal, Trigger};

use crate::context::Cx;
use crate::view::{Block, PAGE_SIZE};

/// The parameters that select a page.
pub const PARAMS: [&str; 2] = ["page", "before"];
/// The number of pages by which a person can go back.
const TRAIL_MAX: usize = 20;
/// The value of `before` for the first page, which has no token.
const FIRST: &str = "first";
/// The prefix of page tokens, without which a node of release 0.4.0 would not continue in time order.
const BY_TIME: &str = "time-";

/// Returns the links to the first, the previous and the next page of the list with the parameters `filters`.
pub fn links(cx: &Cx, next: &str, filters: &[&str]) -> Block {
    let link = |text: &str, page: &str, trail: &[&str]| {
        let mut params = cx.kept(filters);
        params.push(("page", if page == FIRST { "" } else { page }));
        params.extend(trail[trail.len().saturating_sub(TRAIL_MAX)..].iter().map(|token| ("before", *token)));
        cx.link(text, cx.screen, &params)
    };
    let (page, trail) = if cx.has("page") { (cx.param("page"), cx.all("before")) } else { (FIRST, Vec::new()) };
    Block::links([
        link(cx.t("첫 페이지", "First page"), FIRST, &[]).filter(|_| page != FIRST && trail != [FIRST]),
        trail.split_last().and_then(|(page, trail)| link(cx.t("이전 페이지", "Previous page"), page, trail)),
        link(cx.t("다음 페이지", "Next page"), next, &[&trail[..], &[page]].concat()).filter(|_| !next.is_empty()),
    ])
}

/// The paging fields of a request for triggers.
pub struct Paging {
    pub page_token: String,
    pub page_size: u32,
    pub with_total: bool,
}

/// A page of triggers.
pub struct Listed {
    pub triggers: Vec<Trigger>,
    pub next: String,
    total: ListTotal,
}

impl Listed {
    /// Reads the request's page. `request` must ask for the order by time.
    pub async fn read<R: Request>(
        cx: &Cx,
        request: impl Fn(Paging) -> R + Send + Sync,
        parts: impl Fn(R::Response) -> (Vec<Trigger>, String, Option<ListTotal>) + Send + Sync,
    ) -> Result<Listed, Error> {
        let token = cx.param("page").trim_start_matches(BY_TIME).to_owned();
        let total = OnceLock::new();
        let request =
            |page_token, page_size| request(Paging { page_token, page_size, with_total: total.get().is_none() });
        let parts = |response| {
            let (triggers, next, counted) = parts(response);
            total.get_or_init(|| counted.unwrap_or_default());
            (triggers, next)
        };
        let (triggers, next) = cx.list((token, PAGE_SIZE), request, parts).await?;
        let next = if next.is_empty() { next } else { format!("{BY_TIME}{next}") };
        Ok(Listed { triggers, next, total: total.into_inner().unwrap_or_default() })
    }

    /// Returns whether the whole list is empty.
    pub fn is_empty(&self, cx: &Cx) -> bool {
        self.triggers.is_empty() && self.next.is_empty() && !cx.has("page")
    }

    /// Returns the length of the whole list.
    pub fn note(&self, cx: &Cx) -> String {
        let count = cx.triggers(self.total.count.max(self.triggers.len() as u64));
        match self.total.at_least {
            true => tr!(cx, "{count} 이상 (끝까지 세지 않음)", "At least {count}; the rest were not counted"),
            false => tr!(cx, "{count}, 시간순", "{count}, earliest first"),
        }
    }

    /// Returns the text for a page without rows.
    pub fn empty_text(&self, cx: &Cx) -> &'static str {
        match self.next.is_empty() {
            true if cx.has("page") => cx.t("더 이상 없습니다.", "There are no more."),
            true => cx.t("조건에 맞는 트리거가 없습니다.", "No trigger matches."),
            false => cx.t(
                "아직 찾지 못했습니다. 다음 페이지에서 계속 찾습니다.",
                "No match so far. The next page continues the search.",
            ),
        }
    }
}
