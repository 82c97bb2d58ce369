//! The forms that open or close a sale, and that create a *coupon campaign*: a sale with one free item.
//!
//! Forms and URLs name their target screen with a text, such as "campaign" or "sale-state". *Facts* are a list of
//! labels and values.

use node::error::Error;
use proto::sale::v1::{CloseSaleRequest, GetSaleRequest, Item, OpenSaleRequest, PutSaleRequest, Sale, SaleState};

use super::sale_settings::{
    STOCK_RANGE, SaleSetting, TITLE_CHARS_MAX, check_length, item_name, required_number_in_range,
};
use super::stale_form::{fingerprint, stale_form_error};
use crate::calls::none_if_not_found;
use crate::context::Cx;
use crate::format::{OptionalTime, from_proto_time};
use crate::view::{Block, Cell, Reply, ScreenResult};

/// The id of a coupon campaign's only item.
const COUPON_ITEM_ID: &str = "coupon";

/// Returns the sale that the parameter `id` names.
pub async fn get_sale(cx: &Cx) -> Result<Sale, Error> {
    Ok(cx
        .call_unaudited(GetSaleRequest { sale_id: cx.param("id").into(), ..Default::default() })
        .await?
        .sale
        .unwrap_or_default())
}

pub fn check_opens_before_closing(cx: &Cx, opens_at: OptionalTime, closes_at: OptionalTime) -> Result<(), Error> {
    match from_proto_time(opens_at) < from_proto_time(closes_at) {
        true => Ok(()),
        false => Err(cx.invalid_field("closes_at", "시작 시각보다 늦어야 합니다.", "Enter a time after the start.")),
    }
}

fn check_closes_in_future(cx: &Cx, closes_at: OptionalTime) -> Result<(), Error> {
    match from_proto_time(closes_at).is_some_and(|at| at <= cx.now()) {
        true => Err(cx.invalid_field("closes_at", "이미 지난 시각입니다.", "This time has passed.")),
        false => Ok(()),
    }
}

/// Rejects a closing time after which a sale would still issue vouchers that have expired.
pub fn check_closes_before_voucher_expiry(cx: &Cx, sale: &Sale, closes_at: OptionalTime) -> Result<(), Error> {
    let has_expired =
        |item: &&Item| item.valid_until.is_some() && from_proto_time(item.valid_until) < from_proto_time(closes_at);
    let Some(item) = sale.items.iter().find(has_expired) else { return Ok(()) };
    let name = item_name(item);
    let until = cx.format_time(item.valid_until);
    let text = tr!(
        cx,
        "{name}의 유효 기한({until})보다 늦을 수 없습니다.",
        "Enter a time up to {until}, when the vouchers of {name} expire."
    );
    Err(Error::invalid("closes_at", text).translated())
}

pub fn coupon_campaign_form(cx: &Cx) -> Reply {
    let blank = Sale::default();
    let fields = [
        cx.field("id", "ID").required().with_placeholder("spring-coupon").hint(cx.t(
            "영문, 숫자, -, _로 24자까지. 앱에서 이 ID로 주문합니다.",
            "Up to 24 letters, digits, - and _. Your app orders with this id.",
        )),
        cx.field("title", cx.t("쿠폰 이름", "Coupon name")).required(),
        cx.field("stock", cx.t("수량", "Number of coupons")).required(),
        cx.field_with_default("user_limit", cx.t("1인당 수량", "Limit per user"), "1").required(),
        cx.field_with_default("valid_days", cx.t("유효 기간 (일)", "Valid for (days)"), "30").required(),
        SaleSetting::OpensAt.field(cx, &blank),
        SaleSetting::ClosesAt.field(cx, &blank),
        SaleSetting::CloseWhenSoldOut.field(cx, &blank),
    ];
    let form = cx.new_post_form("campaign", &[], cx.t("다음", "Continue")).fields(fields);
    cx.form_page(cx.t("새 쿠폰 캠페인", "New coupon campaign"), Vec::new(), form, cx.url("sales", &[]))
}

pub async fn create_coupon_campaign(cx: &Cx) -> ScreenResult {
    let id = cx.read_required_text("id")?;
    let title = check_length(cx, "title", cx.read_required_text("title")?, TITLE_CHARS_MAX)?;
    let stock = required_number_in_range(cx, "stock", STOCK_RANGE)?;
    let user_limit = required_number_in_range(cx, "user_limit", 1..=100)?;
    let valid_days = required_number_in_range(cx, "valid_days", 1..=3_650)?;
    let opens_at = cx.read_required_time("opens_at")?;
    let closes_at = cx.read_required_time("closes_at")?;
    check_opens_before_closing(cx, opens_at, closes_at)?;
    check_closes_in_future(cx, closes_at)?;
    let item =
        Item { id: COUPON_ITEM_ID.into(), name: title.clone(), stock, user_limit, valid_days, ..Default::default() };
    let mut sale = Sale { id: id.clone(), title, opens_at, closes_at, items: vec![item], ..Default::default() };
    SaleSetting::CloseWhenSoldOut.apply_input_to(cx, &mut sale)?;
    let coupons = format!("{}{}", cx.t("쿠폰 ", ""), cx.format_count_with_unit(u64::from(stock), "장", "coupon"));
    // The confirmation page sends this form again, with the parameter `confirmed`.
    if !cx.has_non_empty_param("confirmed") {
        let is_valid_id =
            id.len() <= 24 && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        if !is_valid_id {
            return Err(cx.invalid_field(
                "id",
                "영문, 숫자, -, _로 24자까지 입력하세요.",
                "Enter up to 24 letters, digits, - and _.",
            ));
        } else if none_if_not_found(get_sale(cx).await)?.is_some() {
            return Err(cx.invalid_field("id", "이미 이 ID의 판매가 있습니다.", "A sale with this id exists already."));
        }
        let closing = SaleSetting::CloseWhenSoldOut.label(cx, &sale);
        let facts = Block::non_empty_facts([
            ("ID", Cell::Id(id)),
            (cx.t("쿠폰 이름", "Coupon name"), Cell::text(&sale.title)),
            (cx.t("1인당 수량", "Limit per user"), Cell::number(user_limit)),
            (cx.t("유효 기간", "Valid for"), Cell::Text(cx.format_count_with_unit(u64::from(valid_days), "일", "day"))),
            (cx.t("시작", "Opens"), Cell::Text(cx.format_long_time(opens_at))),
            (cx.t("종료", "Closes"), Cell::Text(cx.format_long_time(closes_at))),
            (closing.as_str(), Cell::Text(SaleSetting::CloseWhenSoldOut.display_value(cx, &sale))),
        ]);
        return Ok(cx.confirmation_page(
            cx.t("캠페인 확인", "Check the campaign"),
            facts,
            tr!(cx, "{coupons} 만들기", "Create {coupons}"),
        ));
    }
    cx.call(PutSaleRequest { sale: Some(sale), create_only: true, ..Default::default() }).await?;
    let notice = tr!(cx, "{coupons}을 만들었습니다.", "Created {coupons}.");
    Ok(cx.redirect_with_notice(notice, "sale", &[("id", &id)]))
}

/// Returns the fingerprint of the values that opening or closing a sale replaces. The form sends it back in the hidden
/// field `was`, to detect that the sale has changed since the form was shown.
fn state_fingerprint(sale: &Sale) -> String {
    let [opens, closes] =
        [sale.opens_at, sale.closes_at].map(|at| from_proto_time(at).unwrap_or_default().as_millisecond());
    fingerprint(&format!("{opens} {closes} {}", sale.state() == SaleState::Closed))
}

/// Shows the form that opens the sale if the parameter `to` is `open`, and otherwise the form that closes it.
pub async fn open_or_close_form(cx: &Cx) -> ScreenResult {
    let sale = get_sale(cx).await?;
    let id = &sale.id;
    let shown_state = state_fingerprint(&sale);
    let closes = cx.format_long_time(sale.closes_at);
    let hidden = [cx.current_params_named(&["id", "to"]), vec![("was", &shown_state)]].concat();
    let state = Block::non_empty_facts([(cx.t("상태", "State"), cx.state_badge(sale.state()))]);
    let back = cx.url("sale", &[("id", id)]);
    if cx.param("to") != "open" {
        let title = tr!(cx, "{id} 지금 종료", "Close {id} now");
        let text = cx.t(
            "새 주문을 받지 않습니다. 발급된 이용권은 계속 쓸 수 있습니다.",
            "The sale takes no more orders. Coupons and tickets that were issued stay valid.",
        );
        let period = format!("{} – {}", cx.format_time(sale.opens_at), cx.format_time(sale.closes_at));
        let period = tr!(cx, "예정된 기간({period})은 지워집니다.", "This replaces its planned period, {period}.");
        return Ok(cx.form_page(
            &title,
            vec![state, Block::Text(text.into()), Block::Text(period)],
            cx.new_post_form("sale-state", &hidden, &title).with_destructive_button(),
            back,
        ));
    }
    let title = tr!(cx, "{id} 지금 시작", "Open {id} now");
    if from_proto_time(sale.closes_at).is_some_and(|at| at > cx.now()) {
        let text = tr!(
            cx,
            "지금부터 주문을 받습니다. 종료: {closes}.",
            "The sale takes orders from now on. It closes on {closes}."
        );
        return Ok(cx.form_page(
            &title,
            vec![state, Block::Text(text)],
            cx.new_post_form("sale-state", &hidden, &title),
            back,
        ));
    }
    let form = cx
        .new_post_form("sale-state", &hidden, cx.t("다음", "Continue"))
        .fields([cx.time_field("closes_at", cx.t("새 종료 시각", "New closing time"), None).required()]);
    Ok(cx.form_page(title, vec![state], form, back))
}

pub async fn open_or_close(cx: &Cx) -> ScreenResult {
    let sale = get_sale(cx).await?;
    let closes_at = cx.read_optional_time("closes_at")?;
    let id = sale.id.as_str();
    let is_opening = cx.param("to") == "open";
    let (target_state, notice) = match is_opening {
        true => (SaleState::Open, cx.t("판매를 시작했습니다.", "The sale is open.")),
        false => (SaleState::Closed, cx.t("판매를 종료했습니다.", "The sale is closed.")),
    };
    let success_reply = cx.redirect_with_notice(notice, "sale", &[("id", id)]);
    if cx.param("was") != state_fingerprint(&sale) {
        // The sale has changed since the form was shown: the form was sent twice, or a colleague was faster.
        let is_done = sale.state() == target_state && (closes_at.is_none() || closes_at == sale.closes_at);
        return if is_done { Ok(success_reply) } else { Err(stale_form_error(cx)) };
    }
    if !is_opening {
        cx.call(CloseSaleRequest { sale_id: id.into(), ..Default::default() }).await?;
        return Ok(success_reply);
    }
    check_closes_in_future(cx, closes_at.or(sale.closes_at))?;
    check_closes_before_voucher_expiry(cx, &sale, closes_at)?;
    if closes_at.is_some() && !cx.has_non_empty_param("confirmed") {
        let facts = Block::non_empty_facts([(cx.t("종료", "Closes"), Cell::Text(cx.format_long_time(closes_at)))]);
        let title = cx.t("종료 시각 확인", "Check the closing time");
        return Ok(cx.confirmation_page(title, facts, tr!(cx, "{id} 지금 시작", "Open {id} now")));
    }
    cx.call(OpenSaleRequest { sale_id: id.into(), closes_at, ..Default::default() }).await?;
    Ok(success_reply)
}
