//! The pages of a list. The API only pages forward, so the URL keeps the tokens of the previous pages as `before`.

use std::sync::OnceLock;

use node::error::Error;
use proto::calls::Request;
use proto::v1::{HistoryGap, ListCoverage, ListOrder, ListResponse, ListTotal, Trigger};

use crate::context::Cx;
use crate::view::{Block, Notice, PAGE_SIZE, Tone};

/// The parameters that select a page.
pub const PAGING_PARAMS: [&str; 2] = ["page", "before"];
/// The number of pages by which a person can go back.
const EARLIER_PAGES_MAX: usize = 20;
/// The value of `before` for the first page, which has no token.
const FIRST_PAGE: &str = "first";
/// After an upgrade, each of hundreds of topics may have a gap in its history.
const GAPS_SHOWN_MAX: usize = 5;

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
    /// `None` if the list was not counted.
    total: Option<ListTotal>,
    coverage: ListCoverage,
}

impl TriggerPage {
    /// Reads the page that the URL selects. `request` builds the API request, which must ask for an order by time.
    pub async fn read<R: Request>(
        cx: &Cx,
        request: impl Fn(Paging) -> R + Send + Sync,
        to_list_response: impl Fn(R::Response) -> ListResponse + Send + Sync,
    ) -> Result<TriggerPage, Error> {
        let token = cx.param("page").to_owned();
        let total = OnceLock::new();
        let request =
            |page_token, page_size| request(Paging { page_token, page_size, with_total: total.get().is_none() });
        let mut coverage = ListCoverage::default();
        let split_response = |response| {
            let page = to_list_response(response);
            total.get_or_init(|| page.total);
            coverage = page.coverage.unwrap_or_default();
            (page.triggers, page.next_page_token)
        };
        let (triggers, next_page_token) =
            cx.read_items_across_pages((token, PAGE_SIZE), request, split_response).await?;
        Ok(TriggerPage { triggers, next_page_token, total: total.into_inner().flatten(), coverage })
    }

    /// Returns whether triggers may match that no page of the list has.
    fn may_miss_triggers(&self) -> bool {
        self.coverage.new_leader || !self.coverage.gaps.is_empty()
    }

    /// Returns the progress of an unfinished search by label, or the reasons why triggers may be missing.
    pub fn coverage_notice(&self, cx: &Cx) -> Option<Block> {
        if !self.next_page_token.is_empty() && cx.searches_by_label() {
            // The time stands still within a burst, so the page number shows progress too.
            let page = match cx.param_values("before").len() {
                earlier @ ..EARLIER_PAGES_MAX => (earlier + 1).to_string(),
                _ => format!("{EARLIER_PAGES_MAX}+"),
            };
            let reached = cx.format_time(self.coverage.reached);
            let line = tr!(
                cx,
                "{page}페이지에서 {reached}까지 찾았습니다. 다음 페이지에서 계속 찾습니다.",
                "Page {page} has searched as far as {reached}. The next page continues."
            );
            return Some(
                Notice::new(Tone::Info, cx.t("검색이 끝나지 않았습니다", "The search is unfinished"), [line]).into(),
            );
        }
        self.gaps_notice(cx)
    }

    /// Returns the reasons why triggers may be missing.
    pub fn gaps_notice(&self, cx: &Cx) -> Option<Block> {
        let new_leader = self.coverage.new_leader.then(|| {
            tr!(cx, "새 리더가 실행 중인 작업을 파악하고 있습니다.", "A new leader is still learning what is running.")
        });
        let gaps = self.coverage.gaps.iter().take(GAPS_SHOWN_MAX).map(|gap| gap_text(cx, gap));
        let more = self.coverage.gaps.len() - gaps.len();
        let more_gaps = (more > 0)
            .then(|| tr!(cx, "레이블이 빠진 다른 토픽: {more}개", "Other topics with missing labels: {more}"));
        let lines = gaps.chain(more_gaps).chain(new_leader);
        let title = cx.t("빠진 트리거가 있을 수 있습니다", "Triggers may be missing");
        self.may_miss_triggers().then(|| Notice::new(Tone::Warning, title, lines).into())
    }

    pub fn is_only_page(&self, cx: &Cx) -> bool {
        self.next_page_token.is_empty() && !cx.has_non_empty_param("page")
    }

    pub fn is_whole_list_empty(&self, cx: &Cx) -> bool {
        self.triggers.is_empty() && self.is_only_page(cx)
    }

    /// Returns a text with the length of the whole list.
    pub fn total_count_text(&self, cx: &Cx, order: ListOrder) -> String {
        let total = self.total.unwrap_or(ListTotal { count: 0, at_least: true });
        let count = cx.format_trigger_count(total.count.max(self.triggers.len() as u64));
        match total.at_least && !self.is_only_page(cx) || self.may_miss_triggers() {
            true if self.triggers.is_empty() => String::new(),
            true => tr!(cx, "{count} 이상 (끝까지 세지 않음)", "At least {count}; the rest were not counted"),
            false if order == ListOrder::TimeDescending => tr!(cx, "{count}, 최신순", "{count}, newest first"),
            false => tr!(cx, "{count}, 시간순", "{count}, earliest first"),
        }
    }

    /// Returns the text for a page without rows.
    pub fn empty_text(&self, cx: &Cx) -> &'static str {
        match self.next_page_token.is_empty() {
            true if self.may_miss_triggers() => {
                cx.t("검색할 수 있는 범위에서는 찾지 못했습니다.", "No match in the part that could be searched.")
            }
            true if cx.has_non_empty_param("page") => cx.t("더 이상 없습니다.", "There are no more."),
            true => cx.t("이 네임스페이스에는 조건에 맞는 트리거가 없습니다.", "No trigger matches in this namespace."),
            false => cx.t(
                "아직 찾지 못했습니다. 다음 페이지에서 계속 찾습니다.",
                "No match so far. The next page continues the search.",
            ),
        }
    }
}

fn gap_text(cx: &Cx, gap: &HistoryGap) -> String {
    let topic = &gap.topic;
    let time = cx.format_time(gap.ended_before);
    match gap.ended_before {
        Some(_) => tr!(
            cx,
            "{topic}: {time} 전에 종료된 트리거에는 레이블이 없습니다.",
            "{topic}: triggers that ended before {time} have no labels."
        ),
        None => {
            tr!(cx, "{topic}: 종료된 트리거의 레이블을 보관하지 않습니다.", "{topic}: ended triggers keep no labels.")
        }
    }
}
