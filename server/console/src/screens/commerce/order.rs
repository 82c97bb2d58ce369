//! One order: its vouchers without their codes, its timeline, and the forms that cancel and reissue them.

use node::error::Error;
use node::security::api_keys::Right;
use proto::payment::v1::{GetPaymentRequest, RefundObstacle};
use proto::sale::v1::{
    CancelOrderRequest, GetOrderRequest, Order, OrderState, QuoteCancelRequest, ReissueVoucherRequest, Voucher,
    VoucherState,
};

use super::stale::{changed_meanwhile, stamp};
use super::timeline;
use crate::calls::if_found;
use crate::context::Cx;
use crate::view::{Answer, Block, Cell, Input, Link, Notice, Page, Section, Tone};

const ORDER: &[&str] = &["sale", "id"];

fn request(cx: &Cx) -> GetOrderRequest {
    GetOrderRequest { sale_id: cx.param("sale").into(), order_id: cx.param("id").into(), ..Default::default() }
}

async fn get(cx: &Cx) -> Result<Order, Error> {
    Ok(cx.call(request(cx)).await?.order.unwrap_or_default())
}

pub async fn show(cx: &Cx) -> Answer {
    Ok(cx.live(page(cx).await?))
}

async fn page(cx: &Cx) -> Result<Page, Error> {
    let it = get(cx).await?;
    let id = format!("{}={}", it.sale_id, it.id);
    let payment = match it.price_won {
        0 => None,
        _ => if_found(cx.part(GetPaymentRequest { id: id.clone(), ..Default::default() }).await)?
            .and_then(|it| it.payment),
    };
    let facts = Block::facts([
        (cx.t("상태", "State"), cx.state(it.state())),
        (cx.t("결제", "Payment"), payment.as_ref().map_or(Cell::text(""), |payment| cx.state(payment))),
        (cx.t("판매", "Sale"), cx.id_cell(&it.sale_id, "sale", &[("id", &it.sale_id)])),
        (cx.t("상품", "Item"), Cell::Text(format!("{} × {}", it.item_id, it.units))),
        (cx.t("사용자 ID", "User id"), Cell::Id(it.user_id.clone())),
        (cx.t("주문 시각", "Placed"), Cell::Text(cx.long_time(it.placed))),
        (cx.t("금액", "Price"), Cell::Text(cx.won(it.price_won))),
        (cx.t("환불액", "Refunds"), Cell::Text(if it.refund_won == 0 { String::new() } else { cx.won(it.refund_won) })),
        (cx.t("거절 사유", "Rejection"), Cell::text(&it.rejection)),
    ]);
    let row = |(number, voucher): (u32, &Voucher)| {
        let worth = if voucher.value_won > 0 { cx.won(voucher.balance_won) } else { voucher.seat.clone() };
        let used = format!("{} {}", cx.time(voucher.used_at), voucher.shop).trim().to_owned();
        [
            Cell::text(number.to_string()),
            cx.state(voucher.state()),
            Cell::Time(worth),
            match voucher.expires_at {
                None => Cell::text(cx.t("새 일정 미정", "Awaits a new date")),
                at => Cell::Time(cx.time(at)),
            },
            Cell::Text(used),
            Cell::Id(holder(&it, voucher).to_owned()),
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
    let vouchers = Block::table(
        title,
        headers,
        (1..).zip(&it.vouchers).map(row),
        cx.t("발급된 것이 없습니다.", "None was issued."),
    );
    let mut events: Vec<_> =
        it.events.iter().map(|event| (event.at, cx.state(event.state()), cx.stored_text(&event.what))).collect();
    if events.is_empty() {
        events.push((it.placed, cx.state(it.state()), String::new()));
    }
    let sections = vec![
        Section::new(cx.t("상세", "Details"), vec![facts]),
        Section::new(title, vec![vouchers]),
        timeline::section(cx, events, payment.as_ref()),
    ];
    let is_open = matches!(it.state(), OrderState::Pending | OrderState::Completed);
    let cancel = cx
        .link(cx.t("주문 취소", "Cancel order"), "order-cancel", &cx.kept(ORDER))
        .map(Link::dangerous)
        .filter(|_| is_open);
    let reissue = cx
        .link(cx.t("재발급 또는 양도", "Reissue or pass on"), "order-reissue", &cx.kept(ORDER))
        .filter(|_| it.vouchers.iter().any(can_be_reissued));
    let settle = cx.link(cx.t("처리", "Settle"), "settle", &[("id", &id)]).filter(|_| it.attention);
    Ok(Page::new(tr!(cx, "주문 {id}", "Order {id}"), sections).actions([reissue, cancel, settle]))
}

fn holder<'a>(order: &'a Order, voucher: &'a Voucher) -> &'a str {
    if voucher.holder_id.is_empty() { &order.user_id } else { &voucher.holder_id }
}

fn holders_stamp(order: &Order) -> String {
    stamp(&order.vouchers.iter().map(|voucher| holder(order, voucher)).collect::<Vec<_>>().join(" "))
}

fn can_be_reissued(voucher: &Voucher) -> bool {
    matches!(voucher.state(), VoucherState::Issued | VoucherState::Expired)
}

pub async fn reissue_form(cx: &Cx) -> Answer {
    let order = get(cx).await?;
    let choice = |(number, voucher): (u32, &Voucher)| {
        (number.to_string(), format!("{number}. {} {}", voucher.seat, holder(&order, voucher)))
    };
    let choices: Vec<_> = (1..).zip(&order.vouchers).filter(|(_, one)| can_be_reissued(one)).map(choice).collect();
    if choices.is_empty() {
        // The order has changed since the link was shown.
        return Ok(page(cx).await?.into());
    }
    let voucher = cx.field("voucher", cx.t("이용권", "Voucher")).input(Input::Select(choices));
    let user = cx
        .field("user_id", cx.t("새 소유자의 사용자 ID", "User id of the new holder"))
        .hint(cx.t("비워 두면 코드만 바뀝니다.", "Leave it empty to replace only the code."));
    let fields = [Some(voucher), cx.has_right(Right::FullData).then_some(user), Some(cx.reason_field())];
    let was = holders_stamp(&order);
    let form = cx.form("order-reissue", &[cx.kept(ORDER), vec![("was", &was)]].concat(), cx.t("재발급", "Reissue"));
    let text = cx.t(
        "지금의 코드는 더 쓸 수 없게 되고, 소유자만 새 코드를 볼 수 있습니다. 환불은 계속 결제한 사람이 받습니다.",
        "The present code stops working, and only the holder gets the new one. Refunds still go to the payer.",
    );
    let id = &order.id;
    Ok(cx.form_page(
        tr!(cx, "주문 {id} 재발급", "Reissue a voucher of order {id}"),
        vec![Block::Text(text.into())],
        form.fields(fields.into_iter().flatten()).dangerous(),
        cx.url("order", &cx.kept(ORDER)),
    ))
}

pub async fn reissue(cx: &Cx) -> Answer {
    let (voucher, user_id): (u32, _) = (cx.number("voucher")?, input::text::plain(cx.param("user_id")));
    if user_id.len() > 64 || !user_id.bytes().all(|byte| byte.is_ascii_graphic()) {
        let expected = cx
            .t("영문, 숫자, 기호로 공백 없이 64자까지 입력하세요.", "Enter up to 64 ASCII characters without spaces.");
        return Err(Error::invalid("user_id", expected));
    }
    if !user_id.is_empty() {
        // An old form must not take a voucher from the user to whom a colleague has passed it.
        let order = cx.part(request(cx)).await?.order.unwrap_or_default();
        let is_repeat = (1..).zip(&order.vouchers).any(|(at, one)| at == voucher && holder(&order, one) == user_id);
        if !is_repeat && cx.param("was") != holders_stamp(&order) {
            return Err(changed_meanwhile(cx));
        }
    }
    let request = ReissueVoucherRequest {
        sale_id: cx.required("sale")?,
        order_id: cx.required("id")?,
        voucher,
        user_id,
        reason: cx.reason()?,
        ..Default::default()
    };
    cx.call(request).await?;
    let notice = cx.t("재발급했습니다. 소유자에게 새 코드가 있습니다.", "Reissued. The holder has a new code.");
    Ok(cx.done(notice, "order", &cx.kept(ORDER)))
}

/// Returns the chosen vouchers, counted from 1.
fn chosen(cx: &Cx) -> Vec<u32> {
    cx.all("unit").iter().filter_map(|number| number.parse().ok()).collect()
}

/// Shows the choice of units, and after it the refund with the form that confirms it.
pub async fn cancel_form(cx: &Cx) -> Answer {
    let order = get(cx).await?;
    let unit = |(number, voucher): (u32, &Voucher)| {
        let label = format!("{number}. {} {}", voucher.seat, cx.state_name(voucher.state()));
        (voucher.state() != VoucherState::Revoked).then(|| cx.checkbox("unit", &number.to_string(), label))
    };
    let in_full = cx.checkbox(
        "in_full",
        "yes",
        cx.t("약관과 관계없이 전액 환불 (사용한 것 포함)", "Ignore the terms, and refund in full, even if used"),
    );
    let choice = cx.filter_form(
        "order-cancel",
        &[cx.kept(ORDER), vec![("quote", "yes")]].concat(),
        cx.t("환불액 확인", "Preview refund"),
    );
    let in_full = cx.has_right(Right::RefundsBeyondTerms).then_some(in_full);
    let choice = choice.fields((1..).zip(&order.vouchers).filter_map(unit).chain(in_full));
    let note =
        cx.t("아무것도 선택하지 않으면 주문 전체를 취소합니다.", "Without a choice, the whole order is cancelled.");
    let mut sections = vec![Section {
        is_narrow: true,
        ..Section::new(cx.t("취소할 항목", "Units to cancel"), vec![choice.into()]).note(note)
    }];
    if cx.has("quote") {
        sections.push(Section {
            is_narrow: true,
            is_result: true,
            ..cx.section_or_error(cx.t("환불", "Refund"), quote(cx, &order).await)
        });
    }
    let (id, back) = (&order.id, cx.link(cx.t("돌아가기", "Back"), "order", &cx.kept(ORDER)));
    Ok(Page::new(tr!(cx, "주문 {id} 취소", "Cancel order {id}"), sections).actions([back]).into())
}

async fn quote(cx: &Cx, order: &Order) -> Result<Vec<Block>, Error> {
    let (sale_id, order_id) = (order.sale_id.clone(), order.id.clone());
    let quote = cx
        .part(QuoteCancelRequest {
            sale_id,
            order_id,
            vouchers: chosen(cx),
            in_full: cx.has("in_full"),
            ..Default::default()
        })
        .await?;
    if quote.vouchers.is_empty() {
        return Ok(vec![Block::Text(cx.t("이미 취소되었습니다.", "This is already cancelled.").into())]);
    }
    let count = quote.vouchers.len() as u64;
    let (units, refund, expected) =
        (cx.counted(count, "개", "unit"), cx.won(quote.refund_won), quote.refund_won.to_string());
    let button = match quote.refund_won {
        0 => tr!(cx, "환불 없이 {units} 취소", "Cancel {units} without a refund"),
        _ => tr!(cx, "{units} 취소하고 {refund} 환불", "Cancel {units} and refund {refund}"),
    };
    let hidden = [cx.kept(&["sale", "id", "unit", "in_full", "quote"]), vec![("refund", &expected)]].concat();
    let amount = |won| Cell::Number(Tone::Plain, cx.won(won));
    let mut blocks = vec![
        Block::facts([
            (cx.t("환불액", "Refund"), amount(quote.refund_won)),
            (cx.t("수수료", "Fee"), amount(quote.fee_won)),
        ]),
        cx.form("order-cancel", &hidden, button).fields([cx.reason_field()]).dangerous().into(),
    ];
    if let Some(notice) = obstacle(cx, quote.refund_obstacle()) {
        blocks.insert(1, notice.into());
    }
    Ok(blocks)
}

fn obstacle(cx: &Cx, obstacle: RefundObstacle) -> Option<Notice> {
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

pub async fn cancel(cx: &Cx) -> Answer {
    let refund = cx.number("refund")?;
    let request = CancelOrderRequest {
        sale_id: cx.required("sale")?,
        order_id: cx.required("id")?,
        vouchers: chosen(cx),
        in_full: cx.has("in_full"),
        expected_refund_won: Some(refund),
        reason: cx.reason()?,
        ..Default::default()
    };
    cx.call(request).await?;
    let refund = cx.won(refund);
    Ok(cx.done(
        tr!(cx, "취소했습니다. 환불액은 {refund}입니다.", "Cancelled. The refund is {refund}."),
        "order",
        &cx.kept(ORDER),
    ))
}
