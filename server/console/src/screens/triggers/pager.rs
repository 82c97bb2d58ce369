//! The pages of a list. The API only pages forward, so the URL keeps the tokens of the previous pages as `before`.

use std::sync::OnceLock;

use node::error::Error;
use proto::calls::Request;
use proto::v1::{ListTotal, Trigger};

use crate::context::Cx;
use crate::view::{Block, PAGE_SIZE};

/// The parameters that select a page.
pub const PAGING_PARAMS: [&str; 2] = ["page", "before"];
/// The number of pages by which a person can go back.
const EARLIER_PAGES_MAX: usize = 20;
/// The value of `before` for the first page, which has no token.
const FIRST_PAGE: &str = "first";

/// Returns the links to the first, the previous and the next page of the list with the parameters `filters`.
pub fn navigation_links(cx: &Cx, next_token: &str, filters: &[&str]) -> Block {
    let link = |text: &str, page: &str, earlier_pages: &[&str]| {
        let mut params = cx.current_params_named(filters);
        params.push(("page", if page == FIRST_PAGE { "" } else { page }));
        params.extend(
            earlier_pages[earlier_pages.len().saturating_sub(EARLIER_PAGES_MAX)..]
                .iter()
                .map(|token| ("before", *token)),
        );
        cx.link_if_permitted(text, cx.screen, &params)
    };
    let (page, earlier_pages) = if cx.has_non_empty_param("page") {
        (cx.param("page"), cx.param_values("before"))
    } else {
        (FIRST_PAGE, Vec::new())
    };
    Block::links([
        link(cx.t("첫 페이지", "First page"), FIRST_PAGE, &[])
            .filter(|_| page != FIRST_PAGE && earlier_pages != [FIRST_PAGE]),
        earlier_pages
            .split_last()
            .and_then(|(page, earlier_pages)| link(cx.t("이전 페이지", "Previous page"), page, earlier_pages)),
        link(cx.t("다음 페이지", "Next page"), next_token, &[&earlier_pages[..], &[page]].concat())
            .filter(|_| !next_token.is_empty()),
    ])
}

/// The paging fields of a request for triggers.
pub struct Paging {
    pub page_token: String,
    pub page_size: u32,
    pub with_total: bool,
}

/// A page of triggers.
pub struct TriggerPage {
    pub triggers: Vec<Trigger>,
    pub next_page_token: String,
    total: ListTotal,
}

impl TriggerPage {
    /// Reads the page that the URL selects. `request` builds the API request, which must ask for the order by time.
    /// `split_response` returns a response's triggers, its next page token and the list's total.
    pub async fn read<R: Request>(
        cx: &Cx,
        request: impl Fn(Paging) -> R + Send + Sync,
        split_response: impl Fn(R::Response) -> (Vec<Trigger>, String, Option<ListTotal>) + Send + Sync,
    ) -> Result<TriggerPage, Error> {
        // Nodes of release 0.5.0 add this prefix in their links.
        let token = cx.param("page").trim_start_matches("time-").to_owned();
        let total = OnceLock::new();
        let request =
            |page_token, page_size| request(Paging { page_token, page_size, with_total: total.get().is_none() });
        let split_response = |response| {
            let (triggers, next_token, counted) = split_response(response);
            total.get_or_init(|| counted.unwrap_or_default());
            (triggers, next_token)
        };
        let (triggers, next_token) = cx.read_items_across_pages((token, PAGE_SIZE), request, split_response).await?;
        Ok(TriggerPage { triggers, next_page_token: next_token, total: total.into_inner().unwrap_or_default() })
    }

    pub fn is_whole_list_empty(&self, cx: &Cx) -> bool {
        self.triggers.is_empty() && self.next_page_token.is_empty() && !cx.has_non_empty_param("page")
    }

    /// Returns a text with the length of the whole list.
    pub fn total_count_text(&self, cx: &Cx) -> String {
        let count = cx.format_trigger_count(self.total.count.max(self.triggers.len() as u64));
        match self.total.at_least {
            true => tr!(cx, "{count} 이상 (끝까지 세지 않음)", "At least {count}; the rest were not counted"),
            false => tr!(cx, "{count}, 시간순", "{count}, earliest first"),
        }
    }

    /// Returns the text for a page without rows.
    pub fn empty_text(&self, cx: &Cx) -> &'static str {
        match self.next_page_token.is_empty() {
            true if cx.has_non_empty_param("page") => cx.t("더 이상 없습니다.", "There are no more."),
            true => cx.t("조건에 맞는 트리거가 없습니다.", "No trigger matches."),
            false => cx.t(
                "아직 찾지 못했습니다. 다음 페이지에서 계속 찾습니다.",
                "No match so far. The next page continues the search.",
            ),
        }
    }
}
