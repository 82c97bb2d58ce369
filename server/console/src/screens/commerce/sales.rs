//! Sales: their list, the self-refreshing page of one sale, and the export of its orders.

use std::collections::BTreeMap;

use input::number::format_with_commas;
use node::error::Error;
use proto::sale::v1::{Availability, Item, ListOrdersRequest, ListSalesRequest, Sale, SaleState};
use tables::{csv_file, orders};

use super::sale_edit;
use super::sale_forms::get_sale;
use super::sale_settings::{SaleSetting, item_name};
use crate::calls::retry_idempotent_call;
use crate::context::Cx;
use crate::format::duration_ms;
use crate::view::{Block, Cell, Figure, Link, PAGE_SIZE, Page, Reply, ScreenResult, Section, Tone};

/// The export is built in memory, so that a failure cannot leave a file that looks complete.
const EXPORT_BYTES_MAX: usize = 64 << 20;

pub async fn list(cx: &Cx) -> ScreenResult {
    let request = |page_token, page_size| ListSalesRequest { page_size, page_token, ..Default::default() };
    // Reads up to four pages' worth of sales, starting at the page token in the URL.
    let (mut sales, next_token) = cx
        .read_items_across_pages((cx.param("page").into(), 4 * PAGE_SIZE), request, |page| {
            (page.sales, page.next_page_token)
        })
        .await?;
    sales
        .sort_by_key(|sale| (sale.state() == SaleState::Closed, std::cmp::Reverse(sale.opens_at.map(|at| at.seconds))));
    let headers = ["ID", cx.t("제목", "Title"), cx.t("상태", "State"), cx.t("시작", "Opens"), cx.t("종료", "Closes")];
    let title = cx.t("판매", "Sales");
    let table = Block::table(
        title,
        headers,
        sales.iter().map(|sale| sale_row(cx, sale)),
        cx.t("아직 판매가 없습니다.", "There are no sales yet."),
    );
    let create = cx
        .link_if_permitted(cx.t("새 쿠폰 캠페인", "New coupon campaign"), "campaign", &[])
        .map(Link::styled_as_primary);
    // The section has no title, so a refresh finds its new version by the id.
    let section =
        Section::new("", vec![table, Block::links([cx.next_page_link(&next_token, &[])])]).refresh_id("sales");
    Ok(cx.auto_refreshing_page(Page::new(title, vec![section]).actions([create])))
}

fn sale_row(cx: &Cx, sale: &Sale) -> [Cell; 5] {
    let id = cx.linked_id_cell(&sale.id, "sale", &[("id", &sale.id)]);
    [
        id,
        Cell::text(&sale.title),
        unavailability_reason(sale).map_or_else(|| cx.state_badge(sale.state()), |reason| cx.state_badge(reason)),
        cx.time_cell(sale.opens_at),
        cx.time_cell(sale.closes_at),
    ]
}

/// Returns the reason why nothing of an open sale can be ordered. Every availability after `OnSale` is such a reason.
fn unavailability_reason(sale: &Sale) -> Option<Availability> {
    Some(sale.availability())
        .filter(|availability| sale.state() == SaleState::Open && *availability > Availability::OnSale)
}

pub async fn show(cx: &Cx) -> ScreenResult {
    let sale = get_sale(cx).await?;
    let id_param = [("id", sale.id.as_str())];
    let order_counts_per_item = || sale.items.iter().filter_map(|item| item.results.as_ref());
    // The URL of the next refresh carries this count and the low 32 bits of its time, from which that refresh computes
    // the rate.
    let order_requests = order_counts_per_item().map(|result| result.requests).sum::<u64>();
    let now_ms = cx.now().as_millisecond();
    let previous_sample = cx.param("orders").parse::<u64>().ok().zip(cx.param("at").parse::<u32>().ok());
    let rate = previous_sample.and_then(|(before, at)| {
        (order_requests.checked_sub(before)? * 1_000).checked_div((now_ms as u32).wrapping_sub(at).into())
    });
    let refresh_url =
        cx.url("sale", &[id_param[0], ("orders", &order_requests.to_string()), ("at", &(now_ms as u32).to_string())]);

    let export = cx.link_if_permitted(cx.t("주문 내려받기 (CSV)", "Download orders (CSV)"), "export", &id_param);
    let mut sections = vec![
        Section::new("", vec![sale_figures(cx, &sale, order_requests, rate, export.clone())])
            .without_border()
            .refresh_id("figures"),
    ];
    if let Some(line) = &sale.line {
        let figures = Block::figures([
            Figure::new(cx.t("대기 중", "Waiting"), format_with_commas(line.waiting.into())),
            Figure::new(cx.t("입장 가능", "May enter"), format_with_commas(line.offered.into())),
            Figure::new(cx.t("입장 중", "Inside"), format_with_commas(line.active.into()))
                .remark(format!("/ {}", format_with_commas(line.active_max.into()))),
            Figure::new(cx.t("누적 입장", "Entered so far"), format_with_commas(line.entered)),
        ]);
        sections.push(Section::new(cx.t("대기열", "Waiting line"), vec![figures]).without_border().refresh_id("line"));
    }
    let note = cx.t(
        "ID를 누르면 설명과 공연 시간을 바꿀 수 있습니다.",
        "Click an id to change the description or running time.",
    );
    let note = if cx.may_open_screen("sale-edit") { note } else { "" };
    sections.push(Section::new(cx.t("상품", "Items"), vec![item_table(cx, &sale)]).note(note).refresh_id("items"));
    sections.push(
        Section::new(cx.t("거절된 주문", "Rejected orders"), vec![rejection_table(cx, &sale)]).refresh_id("rejections"),
    );
    sections.push(
        Section::new(cx.t("현재 설정", "Current settings"), vec![setting_facts(cx, &sale)]).refresh_id("settings"),
    );
    if cx.may_open_screen("sale-edit") {
        // `None` selects the form for the sale, not for one item.
        let form = sale_edit::edit_form(cx, &sale, None).with_fields_in_row();
        sections.push(Section::new(cx.t("수량과 기간 변경", "Change stock and times"), vec![form.into()]));
    }
    let state_link = |text, to| cx.link_if_permitted(text, "sale-state", &[id_param[0], ("to", to)]);
    let page = Page::new(
        if sale.title.is_empty() { sale.id.clone() } else { format!("{} ({})", sale.title, sale.id) },
        sections,
    )
    .actions([
        export,
        state_link(cx.t("지금 시작", "Open now"), "open")
            .map(Link::styled_as_primary)
            .filter(|_| sale.state() != SaleState::Open),
        state_link(cx.t("지금 종료", "Close now"), "closed")
            .map(Link::with_bad_tone)
            .filter(|_| sale.state() != SaleState::Closed),
    ]);
    Ok(Page { refresh_url, ..page }.into())
}

/// Returns the state and the counts of a sale. `rate` is in orders per second, and is unknown before the first refresh.
fn sale_figures(cx: &Cx, sale: &Sale, orders: u64, rate: Option<u64>, export: Option<Link>) -> Block {
    let sum =
        |counter: fn(&Item) -> u32| format_with_commas(sale.items.iter().map(|item| u64::from(counter(item))).sum());
    let used = sum(|item| item.used);
    let total = format_with_commas(orders);
    let countdown = match sale.state() {
        SaleState::Scheduled => format!("{}: {}", cx.t("시작", "Opens"), cx.format_relative_time(sale.opens_at)),
        SaleState::Open => format!("{}: {}", cx.t("종료", "Closes"), cx.format_relative_time(sale.closes_at)),
        // It may have closed before its planned time.
        _ if sale.close_when_sold_out => String::new(),
        _ => cx.format_relative_time(sale.closes_at),
    };
    let state = unavailability_reason(sale).map_or_else(|| cx.state_name(sale.state()), |reason| cx.state_name(reason));
    let mut figures = vec![Figure::new(cx.t("상태", "State"), state).remark(countdown)];
    // Items with a `show` are price classes of one performance. They share their seats, so their free units cannot be
    // added up.
    if sale.items.iter().all(|item| item.show.is_empty()) {
        figures.push(
            Figure::new(cx.t("남은 수량", "Free"), sum(|item| item.free))
                .remark(format!("/ {}", sum(|item| item.stock))),
        );
    }

    figures.extend([
        Figure::new(cx.t("결제 대기", "Held"), sum(|item| item.held)).link(export.clone()),
        Figure::new(cx.t("판매됨", "Sold"), sum(|item| item.sold))
            .remark(tr!(cx, "사용 {used}", "{used} used"))
            .link(export),
        Figure::new(cx.t("초당 주문", "Orders a second"), rate.map_or("…".into(), format_with_commas)).remark(tr!(
            cx,
            "누적 {total}",
            "{total} in total"
        )),
    ]);
    if sale.unknown_payments > 0 {
        let figure =
            Figure::new(cx.t("결제 여부 불명", "Payment unknown"), format_with_commas(sale.unknown_payments.into()));
        // The link needs no text of its own. Each trigger of that topic asks the provider for the result of a payment.
        let status_queries_link = cx.link_if_permitted("", "triggers", &[("topic", "payment.query")]);
        figures.push(figure.remark(cx.format_relative_time(sale.unknown_since)).link(status_queries_link));
    }
    Block::figures(figures)
}

fn setting_facts(cx: &Cx, sale: &Sale) -> Block {
    // The title and the stock are shown elsewhere on the page. `None` selects the settings of the sale, not of an item.
    let is_listed = |setting: &SaleSetting| !matches!(setting, SaleSetting::Stock(_) | SaleSetting::Title);
    let listed = SaleSetting::all_in_form(sale, None).into_iter().filter(is_listed);
    let mut facts: Vec<_> =
        listed.map(|setting| (setting.label(cx, sale), Cell::Text(setting.display_value(cx, sale)))).collect();
    if !sale.rejection_topic.is_empty() {
        let topic = cx.topic_cell(&sale.rejection_topic);
        facts.push((cx.t("거절된 주문을 받는 토픽", "Topic for rejected orders").to_owned(), topic));
    }
    for item in &sale.items {
        let name = item_name(item);
        let length = item.duration.map(|length| cx.format_duration(duration_ms(Some(length)))).unwrap_or_default();
        facts.push((tr!(cx, "설명: {name}", "Description: {name}"), Cell::text(&item.description)));
        facts.push((tr!(cx, "공연 시간: {name}", "Running time: {name}"), Cell::Text(length)));
    }
    Block::non_empty_facts(facts)
}

fn item_table(cx: &Cx, sale: &Sale) -> Block {
    let row = |item: &Item| {
        let price = Cell::Number(
            Tone::Plain,
            if item.price_won == 0 { cx.t("무료", "no charge").into() } else { cx.format_won(item.price_won) },
        );
        [
            cx.linked_id_cell(&item.id, "sale-edit", &[("id", &sale.id), ("item", &item.id)]),
            Cell::text(&item.name),
            cx.state_badge(item.availability()),
            price,
            Cell::number(item.stock),
            Cell::number(item.free),
            Cell::number(item.held),
            Cell::number(item.sold),
        ]
    };
    let headers = [
        "ID",
        cx.t("이름", "Name"),
        cx.t("상태", "State"),
        cx.t("가격", "Price"),
        cx.t("전체", "Stock"),
        cx.t("남음", "Free"),
        cx.t("결제 대기", "Held"),
        cx.t("판매됨", "Sold"),
    ];
    // The last argument is the text for a table without rows.
    Block::table(cx.t("상품", "Items"), headers, sale.items.iter().map(row), "")
}

fn rejection_table(cx: &Cx, sale: &Sale) -> Block {
    let mut reasons = BTreeMap::<&str, u64>::new();
    for (reason, count) in sale.items.iter().filter_map(|item| item.results.as_ref()).flat_map(|result| &result.refused)
    {
        *reasons.entry(reason).or_default() += count;
    }
    let name = |reason| match reason {
        "SOLD_OUT" => cx.state_name(Availability::SoldOut),
        "LIMIT_REACHED" => cx.t("1인당 수량 초과", "Over the limit per user"),
        reason => cx.error_title(reason),
    };
    let rows = reasons.into_iter().map(|(reason, count)| [Cell::text(name(reason)), Cell::number(count)]);
    let headers = [cx.t("사유", "Reason"), cx.t("주문", "Orders")];
    Block::table(
        cx.t("거절된 주문", "Rejected orders"),
        headers,
        rows,
        cx.t("거절된 주문이 없습니다.", "No order was rejected."),
    )
}

pub async fn export_form(cx: &Cx) -> ScreenResult {
    let id = get_sale(cx).await?.id;
    let form = cx.new_post_form("orders.csv", &[("id", &id)], cx.t("내려받기", "Download")).fields([cx.reason_field()]);
    let title = tr!(cx, "{id} 주문 내려받기", "Download the orders of {id}");
    Ok(cx.form_page(title, Vec::new(), form, cx.url("sale", &[("id", &id)])))
}

pub async fn submit_export(cx: &Cx) -> ScreenResult {
    let reason = cx.read_required_reason()?;
    // A mistyped id must be an error, not an empty file.
    let sale_id = get_sale(cx).await?.id;
    cx.with_audit_reason("ExportOrders", &format!("sale_id={sale_id}"), reason, orders_file(cx, &sale_id)).await
}

async fn orders_file(cx: &Cx, sale_id: &str) -> ScreenResult {
    let internal_error = |error: std::io::Error| Error::Internal(error.to_string());
    let mut content = [
        csv_file::BYTE_ORDER_MARK,
        &csv_file::encode_rows([orders::HEADER.map(str::to_owned)]).map_err(internal_error)?,
    ]
    .concat();
    let mut request = ListOrdersRequest { sale_id: sale_id.to_owned(), page_size: 1_000, ..Default::default() };
    loop {
        let page = retry_idempotent_call(|| cx.call_unaudited(request.clone())).await?;
        let ids = page.orders.iter().map(|order| format!("{sale_id}={}", order.id)).collect();
        cx.audit_shown_records("ExportOrders", ids).await?;
        content.extend(csv_file::encode_rows(page.orders.iter().map(orders::to_csv_row)).map_err(internal_error)?);
        if page.next_page_token.is_empty() {
            return Ok(Reply::Csv { file_name: format!("{sale_id}-orders.csv"), content: content.into() });
        } else if content.len() > EXPORT_BYTES_MAX {
            let mib_max = EXPORT_BYTES_MAX >> 20;
            let why = tr!(
                cx,
                "파일이 {mib_max} MiB를 넘어 내려받을 수 없습니다. 운영자에게 주문 내보내기를 요청하세요.",
                "The file would exceed {mib_max} MiB. Ask an operator to export the orders."
            );
            return Err(Error::ResourceDenied { why }.translated());
        }
        request.page_token = page.next_page_token;
    }
}
