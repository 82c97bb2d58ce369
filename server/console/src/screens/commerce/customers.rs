//! Customers: one search field for gifts and orders. The search text is sent in a POST, and is neither logged nor
//! audited. The ids of the results are.

use std::cmp::Reverse;

use proto::gift::v1::Gift;
use proto::sale::v1::Order;

use super::gift::masked_name_and_addresses;
use super::search::{SearchResults, find_gifts_and_orders};
use crate::context::Cx;
use crate::view::{Block, Cell, Field, Form, Notice, Page, Reply, ScreenResult, Section, Tone};

pub fn show(cx: &Cx) -> Reply {
    page(cx, cx.param("search"), Vec::new())
}

fn page(cx: &Cx, search_text: &str, results: Vec<Section>) -> Reply {
    let hint = cx.t(
        "전화번호, 이메일, 선물 코드나 링크, 이용권 코드, 영수증의 주문번호, 선물·주문·사용자 ID",
        "A phone number, e-mail address, code, gift link, order number from a receipt, or the id of a gift, order or user",
    );
    let field = cx
        .field("search", cx.t("고객 찾기", "Find a customer"))
        .required()
        .hint(hint)
        .with_placeholder("010-1234-5678");
    let field = Field { value: search_text.to_owned(), ..field };
    // `is_in_place` shows the results without leaving the page. The form has no hidden fields, and its section no
    // heading.
    let form =
        Form { is_in_place: true, ..cx.new_post_form("customers", &[], cx.t("검색", "Search")).fields([field]) };
    let search = Section { is_narrow: true, ..Section::new("", vec![form.into()]) };
    Page::new(cx.t("고객", "Customers"), [search].into_iter().chain(results).collect()).into()
}

pub async fn search(cx: &Cx) -> ScreenResult {
    let text = input::text::fold_lookalikes_and_trim(&cx.read_required_text("search")?);
    // The audit entry's subject is empty, because the search text may be personal data.
    let mut results =
        cx.with_audit_entry("SearchCustomers", "", find_gifts_and_orders(cx, &text, cx.param("page"))).await?;
    cx.audit_shown_records("SearchCustomers", results.ids()).await?;
    results.gifts.sort_by_key(|gift| (Reverse(gift.send_at.map(|at| at.seconds)), gift.id.clone()));
    results.gifts.dedup_by(|a, b| a.id == b.id);
    results
        .orders
        .sort_by_key(|order| (Reverse(order.placed.map(|at| at.seconds)), order.sale_id.clone(), order.id.clone()));
    results.orders.dedup_by(|a, b| a.sale_id == b.sale_id && a.id == b.id);
    let no_orders = cx.t(
        "주문이 없습니다. 주문에는 전화번호나 이메일이 없으니 사용자 ID나 주문번호로 검색하세요.",
        "No order was found. Orders have no phone number or e-mail address: search by user id or order id.",
    );
    let mut sections = Vec::new();
    let caveats = search_caveats(cx, &results);
    if !caveats.is_empty() {
        sections.push(Section::new("", caveats).without_border());
    }
    sections.push(Section::new(cx.t("선물", "Gifts"), vec![gift_table(cx, &results.gifts)]));
    // Only the search for gifts has further pages.
    if !cx.has_non_empty_param("page") {
        sections.push(Section::new(cx.t("주문", "Orders"), vec![order_table(cx, &results, no_orders)]));
    }
    // The section that is marked as the form's result gets the focus.
    sections[0].is_result = true;
    // A code or a gift's link is a secret, which the search field must not show again.
    Ok(page(cx, if results.is_search_text_secret { "" } else { cx.param("search") }, sections))
}

/// Returns what the person must know before relying on the results.
fn search_caveats(cx: &Cx, results: &SearchResults) -> Vec<Block> {
    let notice = |title, text: &str| Block::from(Notice::new(Tone::Warning, title, [text.to_owned()]));
    let mut blocks = Vec::new();
    if results.has_similar_id_matches {
        blocks.push(notice(
            cx.t("비슷한 ID로 찾았습니다", "Found under a similar id"),
            cx.t(
                "대소문자, 띄어쓰기 또는 하이픈이 입력과 다릅니다. 같은 고객인지 확인하세요.",
                "Its case, spaces or hyphens differ from your input. Check that it is the same customer.",
            ),
        ));
    }
    if results.is_mistyped_code && results.is_empty() {
        blocks.push(notice(
            cx.t("코드라면 잘못 입력된 글자가 있습니다", "If this is a code, it has a typing error"),
            cx.t("고객에게 코드를 다시 읽어 달라고 요청하세요.", "Ask the customer to read it out again."),
        ));
    }
    if results.is_partial {
        blocks.push(notice(
            cx.t("일부만 검색했습니다", "The search is incomplete"),
            cx.t(
                "결과가 더 있을 수 있습니다. 선물 ID나 영수증의 주문번호로 검색하면 정확합니다.",
                "There may be more. The id of a gift, or the order number on a receipt, gives an exact result.",
            ),
        ));
    }
    if !results.next_page_token.is_empty() {
        let hidden = [("search", cx.param("search")), ("page", &results.next_page_token)];
        blocks.push(cx.new_post_form("customers", &hidden, cx.t("이어서 검색", "Search further")).into());
    }
    blocks
}

fn gift_table(cx: &Cx, gifts: &[Gift]) -> Block {
    let headers = [
        "ID",
        cx.t("상태", "State"),
        cx.t("상품", "Product"),
        cx.t("보낸 사람", "Sender"),
        cx.t("받는 사람", "Recipient"),
        cx.t("발송 시각", "Send time"),
    ];
    Block::table(
        cx.t("선물", "Gifts"),
        headers,
        gifts.iter().map(|gift| gift_row(cx, gift)),
        cx.t("선물이 없습니다.", "No gift was found."),
    )
}

fn gift_row(cx: &Cx, gift: &Gift) -> [Cell; 6] {
    let product = Cell::text(gift.product.as_ref().map_or("", |product| &product.name));
    let sender = Cell::NoWrap(masked_name_and_addresses(&gift.sender));
    let recipient = Cell::NoWrap(masked_name_and_addresses(&gift.recipient));
    [
        cx.linked_id_cell(&gift.id, "gift", &[("id", &gift.id)]),
        cx.state_badge(gift.state()),
        product,
        sender,
        recipient,
        cx.time_cell(gift.send_at),
    ]
}

fn order_table(cx: &Cx, results: &SearchResults, empty_text: &'static str) -> Block {
    let headers = [
        "ID",
        cx.t("상태", "State"),
        cx.t("상품", "Item"),
        cx.t("주문 시각", "Placed"),
        cx.t("수량", "Units"),
        cx.t("금액", "Price"),
    ];
    let rows = results.orders.iter().map(|order| order_row(cx, order, results.matched_voucher));
    Block::table(cx.t("주문", "Orders"), headers, rows, empty_text)
}

fn order_row(cx: &Cx, order: &Order, matched_voucher: Option<u32>) -> [Cell; 6] {
    let matched = matched_voucher.map(|number| number.to_string());
    let mut params = vec![("sale", order.sale_id.as_str()), ("id", order.id.as_str())];
    params.extend(matched.as_deref().map(|number| ("matched", number)));
    // `SALE=ORDER` identifies an order across all sales.
    let id = cx.linked_id_cell(&format!("{}={}", order.sale_id, order.id), "order", &params);
    [
        id,
        cx.state_badge(order.state()),
        Cell::Id(order.item_id.clone()),
        cx.time_cell(order.placed),
        Cell::number(order.units),
        Cell::Number(Tone::Plain, cx.format_won(order.price_won)),
    ]
}
