//! The page of one order: its vouchers without their codes, its timeline, and the forms that cancel and reissue them.
//! To *reissue* a voucher is to replace its code, and optionally its *holder*, the user to whom it belongs.

use node::error::Error;
use node::security::api_keys::DeniableRight;
use proto::payment::v1::{GetPaymentRequest, RefundObstacle};
use proto::sale::v1::{
    CancelOrderRequest, GetOrderRequest, Order, OrderState, QuoteCancelRequest, ReissueVoucherRequest, Voucher,
    VoucherState,
};

use super::stale_form::{fingerprint, stale_form_error};
use super::timeline;
use crate::calls::none_if_not_found;
use crate::context::Cx;
use crate::view::{Block, Cell, Input, Link, Notice, Page, ScreenResult, Section, Tone};

/// `matched` is the number of the voucher whose code a search has found. The code itself never gets into a URL.
const ORDER_PARAMS: &[&str] = &["sale", "id", "matched"];

fn get_request(cx: &Cx) -> GetOrderRequest {
    GetOrderRequest { sale_id: cx.param("sale").into(), order_id: cx.param("id").into(), ..Default::default() }
}

async fn get_order(cx: &Cx) -> Result<Order, Error> {
    Ok(cx.call(get_request(cx)).await?.order.unwrap_or_default())
}

pub async fn show(cx: &Cx) -> ScreenResult {
    Ok(cx.auto_refreshing_page(page(cx).await?))
}

async fn page(cx: &Cx) -> Result<Page, Error> {
    let order = get_order(cx).await?;
    // This identifies the order across all sales, and is also the id of its payment.
    let id = format!("{}={}", order.sale_id, order.id);
    // The call for the order already has an audit entry.
    let payment = match order.price_won {
        0 => None,
        _ => none_if_not_found(cx.call_unaudited(GetPaymentRequest { id: id.clone(), ..Default::default() }).await)?
            .and_then(|response| response.payment),
    };
    let facts = Block::non_empty_facts([
        (cx.t("상태", "State"), cx.state_badge(order.state())),
        (cx.t("결제", "Payment"), payment.as_ref().map_or(Cell::text(""), |payment| cx.state_badge(payment))),
        (cx.t("판매", "Sale"), cx.linked_id_cell(&order.sale_id, "sale", &[("id", &order.sale_id)])),
        (cx.t("상품", "Item"), Cell::Text(format!("{} × {}", order.item_id, order.units))),
        (cx.t("사용자 ID", "User id"), Cell::Id(order.user_id.clone())),
        (cx.t("주문 시각", "Placed"), Cell::Text(cx.format_long_time(order.placed))),
        (cx.t("금액", "Price"), Cell::Text(cx.format_won(order.price_won))),
        (
            cx.t("환불액", "Refunds"),
            Cell::Text(if order.refund_won == 0 { String::new() } else { cx.format_won(order.refund_won) }),
        ),
        (cx.t("거절 사유", "Rejection"), Cell::text(&order.rejection)),
    ]);

    let mut events: Vec<_> = order
        .events
        .iter()
        .map(|event| (event.at, cx.state_badge(event.state()), cx.translate_event(&event.what)))
        .collect();
    if events.is_empty() {
        events.push((order.placed, cx.state_badge(order.state()), String::new()));
    }
    let sections = vec![
        Section::new(cx.t("상세", "Details"), vec![facts]),
        voucher_section(cx, &order),
        timeline::section(cx, events, payment.as_ref()),
    ];
    let can_be_cancelled = matches!(order.state(), OrderState::Pending | OrderState::Completed);
    let cancel = cx
        .link_if_permitted(cx.t("주문 취소", "Cancel order"), "order-cancel", &cx.current_params_named(ORDER_PARAMS))
        .map(Link::with_bad_tone)
        .filter(|_| can_be_cancelled);
    let reissue = cx
        .link_if_permitted(
            cx.t("재발급 또는 양도", "Reissue or pass on"),
            "order-reissue",
            &cx.current_params_named(ORDER_PARAMS),
        )
        .filter(|_| order.vouchers.iter().any(can_be_reissued));
    // `attention` means that the order needs manual review, which an operator resolves on the screen "settle".
    let settle = cx.link_if_permitted(cx.t("처리", "Settle"), "settle", &[("id", &id)]).filter(|_| order.attention);
    Ok(Page::new(tr!(cx, "주문 {id}", "Order {id}"), sections).actions([reissue, cancel, settle]))
}

fn voucher_section(cx: &Cx, order: &Order) -> Section {
    let row = |(number, voucher): (u32, &Voucher)| {
        // Only a voucher with a money value has a balance.
        let seat_or_balance =
            if voucher.value_won > 0 { cx.format_won(voucher.balance_won) } else { voucher.seat.clone() };
        let used = format!("{} {}", cx.format_time(voucher.used_at), voucher.shop).trim().to_owned();
        [
            match match_mark(cx, number) {
                Some(mark) => Cell::Badge(Tone::Warning, format!("{number} · {mark}")),
                None => Cell::text(number.to_string()),
            },
            cx.state_badge(voucher.state()),
            Cell::NoWrap(seat_or_balance),
            match voucher.expires_at {
                None => Cell::text(cx.t("새 일정 미정", "Awaits a new date")),
                at => cx.time_cell(at),
            },
            Cell::Text(used),
            Cell::Id(holder_user_id(order, voucher).to_owned()),
        ]
    };
    let headers = [
        cx.t("번호", "No."),
        cx.t("상태", "State"),
        cx.t("좌석 또는 잔액", "Seat or balance"),
        cx.t("유효 기한", "Expires"),
        cx.t("사용", "Used"),
        cx.t("소유자", "Holder"),
    ];
    let title = cx.t("이용권", "Vouchers");
    let table = Block::table(
        title,
        headers,
        (1..).zip(&order.vouchers).map(row),
        cx.t("발급된 것이 없습니다.", "None was issued."),
    );
    Section::new(title, vec![table])
}

/// Returns the text that marks a voucher, if a search has found its code.
fn match_mark(cx: &Cx, number: u32) -> Option<&'static str> {
    (cx.param("matched") == number.to_string()).then(|| cx.t("검색한 코드", "searched code"))
}

/// Returns the text with which a form offers a voucher.
fn voucher_label(cx: &Cx, number: u32, voucher: &Voucher, detail: &str) -> String {
    let label = format!("{number}. {} {detail}", voucher.seat);
    match match_mark(cx, number) {
        Some(mark) => format!("{label} · {mark}"),
        None => label,
    }
}

fn holder_user_id<'a>(order: &'a Order, voucher: &'a Voucher) -> &'a str {
    if voucher.holder_id.is_empty() { &order.user_id } else { &voucher.holder_id }
}

fn holders_fingerprint(order: &Order) -> String {
    fingerprint(&order.vouchers.iter().map(|voucher| holder_user_id(order, voucher)).collect::<Vec<_>>().join(" "))
}

fn can_be_reissued(voucher: &Voucher) -> bool {
    matches!(voucher.state(), VoucherState::Issued | VoucherState::Expired)
}

pub async fn reissue_form(cx: &Cx) -> ScreenResult {
    let order = get_order(cx).await?;
    let choice = |(number, voucher): (u32, &Voucher)| {
        (number.to_string(), voucher_label(cx, number, voucher, holder_user_id(&order, voucher)))
    };
    let mut choices: Vec<_> =
        (1..).zip(&order.vouchers).filter(|(_, candidate)| can_be_reissued(candidate)).map(choice).collect();
    if choices.is_empty() {
        // The order has changed since the link was shown.
        return Ok(page(cx).await?.into());
    }
    // A browser selects the first option by default, so that must not be a voucher that the person may not mean.
    let matched = cx.param("matched");
    let is_choice_clear = match matched {
        "" => choices.len() == 1,
        _ => choices.iter().any(|(number, _)| number == matched),
    };
    if !is_choice_clear {
        choices.insert(0, (String::new(), cx.t("선택하세요", "Choose one").to_owned()));
    }
    let voucher = cx.field_with_default("voucher", cx.t("이용권", "Voucher"), matched);
    let voucher = voucher.with_input_type(Input::Select(choices)).required();
    let user = cx
        .field("user_id", cx.t("새 소유자의 사용자 ID", "User id of the new holder"))
        .hint(cx.t("비워 두면 코드만 바뀝니다.", "Leave it empty to replace only the code."));
    // Only staff who may read unmasked personal data get the field for a new holder.
    let fields = [Some(voucher), cx.has_right(DeniableRight::FullData).then_some(user), Some(cx.reason_field())];
    let shown_holders = holders_fingerprint(&order);
    let form = cx.new_post_form(
        "order-reissue",
        &[cx.current_params_named(ORDER_PARAMS), vec![("was", &shown_holders)]].concat(),
        cx.t("재발급", "Reissue"),
    );
    let text = cx.t(
        "지금의 코드는 더 쓸 수 없게 되고, 소유자만 새 코드를 볼 수 있습니다. 환불은 계속 결제한 사람이 받습니다.",
        "The present code stops working, and only the holder gets the new one. Refunds still go to the payer.",
    );
    let id = &order.id;
    Ok(cx.form_page(
        tr!(cx, "주문 {id} 재발급", "Reissue a voucher of order {id}"),
        vec![Block::Text(text.into())],
        form.fields(fields.into_iter().flatten()).with_destructive_button(),
        cx.url("order", &cx.current_params_named(ORDER_PARAMS)),
    ))
}

pub async fn reissue(cx: &Cx) -> ScreenResult {
    let voucher: u32 = cx.read_required_number("voucher")?;
    let user_id = input::text::fold_lookalikes_and_trim(cx.param("user_id"));
    if user_id.len() > 64 || !user_id.bytes().all(|byte| byte.is_ascii_graphic()) {
        let expected = cx
            .t("영문, 숫자, 기호로 공백 없이 64자까지 입력하세요.", "Enter up to 64 ASCII characters without spaces.");
        return Err(Error::invalid("user_id", expected).translated());
    }
    if !user_id.is_empty() {
        // An outdated form must not take a voucher from the user to whom a colleague has transferred it. The parameter
        // `was` is the fingerprint of the holders that the form showed.
        let order = cx.call_unaudited(get_request(cx)).await?.order.unwrap_or_default();
        let is_resubmission = (1..)
            .zip(&order.vouchers)
            .any(|(number, candidate)| number == voucher && holder_user_id(&order, candidate) == user_id);
        if !is_resubmission && cx.param("was") != holders_fingerprint(&order) {
            return Err(stale_form_error(cx));
        }
    }
    let request = ReissueVoucherRequest {
        sale_id: cx.read_required_text("sale")?,
        order_id: cx.read_required_text("id")?,
        voucher,
        user_id,
        reason: cx.read_required_reason()?,
        ..Default::default()
    };
    cx.call(request).await?;
    let notice = cx.t("재발급했습니다. 소유자에게 새 코드가 있습니다.", "Reissued. The holder has a new code.");
    Ok(cx.redirect_with_notice(notice, "order", &cx.current_params_named(ORDER_PARAMS)))
}

/// Returns the chosen vouchers, counted from 1.
fn chosen_voucher_numbers(cx: &Cx) -> Vec<u32> {
    cx.param_values("unit").iter().filter_map(|number| number.parse().ok()).collect()
}

/// Shows the choice of units. Once that is submitted, which sets the parameter `quote`, it also shows the refund with
/// the form that confirms it.
pub async fn cancel_form(cx: &Cx) -> ScreenResult {
    let order = get_order(cx).await?;
    let unit = |(number, voucher): (u32, &Voucher)| {
        let label = voucher_label(cx, number, voucher, cx.state_name(voucher.state()));
        let mut checkbox = cx.checkbox("unit", &number.to_string(), label);
        if match_mark(cx, number).is_some() && !cx.has_non_empty_param("quote") {
            checkbox.input = Input::Checkbox(true);
        }
        (voucher.state() != VoucherState::Revoked).then_some(checkbox)
    };
    let in_full = cx.checkbox(
        "in_full",
        "yes",
        cx.t("약관과 관계없이 전액 환불 (사용한 것 포함)", "Ignore the terms, and refund in full, even if used"),
    );
    // This form changes nothing. It shows this screen again, with the chosen units as parameters.
    let choice = cx.new_filter_form(
        "order-cancel",
        &[cx.current_params_named(ORDER_PARAMS), vec![("quote", "yes")]].concat(),
        cx.t("환불액 확인", "Preview refund"),
    );
    let in_full = cx.has_right(DeniableRight::RefundsBeyondTerms).then_some(in_full);
    let choice = choice.fields((1..).zip(&order.vouchers).filter_map(unit).chain(in_full));
    let note =
        cx.t("아무것도 선택하지 않으면 주문 전체를 취소합니다.", "Without a choice, the whole order is cancelled.");
    let mut sections = vec![Section {
        is_narrow: true,
        ..Section::new(cx.t("취소할 항목", "Units to cancel"), vec![choice.into()]).note(note)
    }];
    if cx.has_non_empty_param("quote") {
        sections.push(Section {
            is_narrow: true,
            // As the result of the form, this section gets the focus.
            is_result: true,
            ..cx.section_or_error(cx.t("환불", "Refund"), refund_preview_blocks(cx, &order).await)
        });
    }
    let id = &order.id;
    let back = cx.link_if_permitted(cx.t("돌아가기", "Back"), "order", &cx.current_params_named(ORDER_PARAMS));
    Ok(Page::new(tr!(cx, "주문 {id} 취소", "Cancel order {id}"), sections).actions([back]).into())
}

async fn refund_preview_blocks(cx: &Cx, order: &Order) -> Result<Vec<Block>, Error> {
    let sale_id = order.sale_id.clone();
    let order_id = order.id.clone();
    let quote = cx
        .call_unaudited(QuoteCancelRequest {
            sale_id,
            order_id,
            vouchers: chosen_voucher_numbers(cx),
            in_full: cx.has_non_empty_param("in_full"),
            ..Default::default()
        })
        .await?;
    if quote.vouchers.is_empty() {
        return Ok(vec![Block::Text(cx.t("이미 취소되었습니다.", "This is already cancelled.").into())]);
    }
    let count = quote.vouchers.len() as u64;
    let units = cx.format_count_with_unit(count, "개", "unit");
    let refund = cx.format_won(quote.refund_won);
    let expected = quote.refund_won.to_string();
    let button = match quote.refund_won {
        0 => tr!(cx, "환불 없이 {units} 취소", "Cancel {units} without a refund"),
        _ => tr!(cx, "{units} 취소하고 {refund} 환불", "Cancel {units} and refund {refund}"),
    };
    let hidden =
        [cx.current_params_named(&["sale", "id", "unit", "in_full", "quote"]), vec![("refund", &expected)]].concat();
    let amount = |won| Cell::Number(Tone::Plain, cx.format_won(won));
    let mut blocks = vec![
        Block::non_empty_facts([
            (cx.t("환불액", "Refund"), amount(quote.refund_won)),
            (cx.t("수수료", "Fee"), amount(quote.fee_won)),
        ]),
        cx.new_post_form("order-cancel", &hidden, button).fields([cx.reason_field()]).with_destructive_button().into(),
    ];
    if let Some(notice) = refund_warning(cx, quote.refund_obstacle()) {
        blocks.insert(1, notice.into());
    }
    Ok(blocks)
}

fn refund_warning(cx: &Cx, obstacle: RefundObstacle) -> Option<Notice> {
    let title = match obstacle {
        RefundObstacle::Unspecified => return None,
        RefundObstacle::WholeOnly => {
            cx.t("이 결제는 전액 환불만 가능합니다", "This payment can only be refunded as a whole")
        }
        RefundObstacle::DeadlinePassed => {
            cx.t("이 결제의 환불 기한이 지났습니다", "The deadline for refunds of this payment has passed")
        }
    };
    let consequence = cx.t(
        "취소하면 운영자가 환불액을 다른 방법으로 지급해야 합니다.",
        "If you cancel, an operator must pay the refund by other means.",
    );
    Some(Notice::new(Tone::Warning, title, [consequence.to_owned()]))
}

pub async fn cancel(cx: &Cx) -> ScreenResult {
    let refund = cx.read_required_number("refund")?;
    let request = CancelOrderRequest {
        sale_id: cx.read_required_text("sale")?,
        order_id: cx.read_required_text("id")?,
        vouchers: chosen_voucher_numbers(cx),
        in_full: cx.has_non_empty_param("in_full"),
        expected_refund_won: Some(refund),
        reason: cx.read_required_reason()?,
        ..Default::default()
    };
    cx.call(request).await?;
    let refund = cx.format_won(refund);
    Ok(cx.redirect_with_notice(
        tr!(cx, "취소했습니다. 환불액은 {refund}입니다.", "Cancelled. The refund is {refund}."),
        "order",
        &cx.current_params_named(ORDER_PARAMS),
    ))
}
