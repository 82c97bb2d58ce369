//! Records an operator's finding on a gift or a payment that needs manual review (docs/commerce/gift-review.md).
//!
//! A **finding** is what the operator has learned from the provider's records, such as "the message was sent". In URLs
//! this screen is `settle`, and the list of cases is `attention`.

use node::error::Error;
use proto::gift::v1::{EditGiftRequest, GetGiftRequest, GiftState, Party, ResolveGiftRequest};
use proto::notification::v1::{ListNotificationsRequest, NotificationState, RetryNotificationRequest};
use proto::payment::v1::{
    GetPaymentRequest, Payment, PaymentState, RefundState, ResolvePaymentRequest, ResolveRefundRequest,
    RetryRefundRequest,
};

use super::gift::required_phone;
use super::sale_settings::check_length;
use super::stale_form::stale_form_error;
use crate::calls::none_if_not_found;
use crate::context::Cx;
use crate::failure::no_such_error;
use crate::view::{Block, Cell, Form, Page, ScreenResult, Section};

const NOTE_CHARS_MAX: usize = 200;

/// Identifies the refund that a form is about. The next refund of the same payment has other amounts.
fn refund_fingerprint(payment: &Payment) -> String {
    format!("{}+{}", payment.refunded_won, payment.owed_won)
}

/// Shows one form for each finding that is possible. `id` is that of a gift, or `SALE=ORDER` for an order. Their
/// payment has the same id.
pub async fn show(cx: &Cx) -> ScreenResult {
    let id = cx.param("id");
    let payment = none_if_not_found(cx.call(GetPaymentRequest { id: id.into(), ..Default::default() }).await)?
        .and_then(|response| response.payment);
    let gift = match id.contains('=') {
        true => None,
        false => cx.call_unaudited(GetGiftRequest { gift_id: id.into(), ..Default::default() }).await?.gift,
    };
    let payment = payment.unwrap_or_default();
    let gift = gift.unwrap_or_default();
    let amount_unless_zero = |won| Cell::Text(if won == 0 { String::new() } else { cx.format_won(won) });
    let facts = Block::non_empty_facts([
        (cx.t("원인", "Problem"), Cell::Text(cx.translate_event(&gift.trouble))),
        (cx.t("결제", "Payment"), if payment.id.is_empty() { Cell::text("") } else { cx.state_badge(&payment) }),
        (cx.t("결제 금액", "Amount paid"), Cell::Text(cx.format_won(payment.amount_won))),
        (cx.t("환불할 금액", "Refund owed"), amount_unless_zero(payment.owed_won)),
        (cx.t("그 뒤에 따로 환불할 금액", "Owed in a further refund"), amount_unless_zero(payment.owed_next_won)),
        (cx.t("결제사 주문 ID", "Order id at the provider"), Cell::Id(payment.order_id.clone())),
        (cx.t("결제사 오류", "Provider's error"), Cell::Text(cx.translate_event(&payment.error))),
    ]);
    let note =
        cx.t("먼저 결제사나 발송 업체의 기록을 확인하세요.", "First look up the case in the provider's own records.");
    let mut sections = vec![Section::new(cx.t("현재 상태", "The case"), vec![facts]).note(note)];
    let version = gift.version.to_string();
    let amount = cx.format_won(payment.captured_won);
    let refund = refund_fingerprint(&payment);
    let form = |finding: &str, button: &str| {
        cx.new_post_form(
            "settle",
            &[("id", id), ("finding", finding), ("version", &version), ("refund", &refund)],
            button,
        )
    };
    let mut add_choice =
        |title: &str, form: Form| sections.push(Section { is_narrow: true, ..Section::new(title, vec![form.into()]) });
    if gift.state() == GiftState::SendUnknown {
        let finding = form("sent", cx.t("발송됨으로 기록", "Record as sent"));
        add_choice(cx.t("메시지가 발송되었습니다", "The message was sent"), finding);
        let finding = form("not-sent", &tr!(cx, "실패 처리하고 {amount} 환불", "Fail the gift and refund {amount}"));
        add_choice(cx.t("발송되지 않았습니다", "It was not sent"), finding);
    }
    if matches!(payment.state(), PaymentState::Unknown | PaymentState::InProgress) {
        let key = cx.field("payment_key", cx.t("결제사의 결제 키", "Payment key at the provider"));
        let finding = form("captured", cx.t("승인됨으로 기록", "Record as captured")).fields([key.required()]);
        add_choice(cx.t("결제가 승인되었습니다", "The payment was captured"), finding);
        let finding = form("not-captured", cx.t("결제 실패로 기록", "Record as failed"));
        add_choice(cx.t("승인되지 않았고, 앞으로도 되지 않습니다", "It was not captured, and never will be"), finding);
    }
    if payment.refund() == RefundState::Failed {
        let finding = form("retry-refund", cx.t("환불 재시도", "Retry the refund"));
        add_choice(cx.t("환불 실패 원인을 해결했습니다", "The cause of the failed refund is fixed"), finding);
        let owed = cx.format_won(payment.owed_won);
        let note = cx
            .field("note", cx.t("환불 방법", "How it was refunded"))
            .hint(cx.t("개인정보는 적지 마세요.", "Leave out personal data."));
        let finding = form("refunded", cx.t("환불됨으로 기록", "Record as refunded")).fields([note.required()]);
        add_choice(
            &tr!(cx, "먼저 기록한 뒤, 다른 방법으로 {owed} 지급", "Record first, then pay {owed} by other means"),
            finding,
        );
    }
    if matches!(gift.state(), GiftState::Sent | GiftState::Accepted) && !gift.trouble.is_empty() {
        let notifications = cx
            .call_unaudited(ListNotificationsRequest { gift_id: id.into(), ..Default::default() })
            .await?
            .notifications;
        if let Some(failed_message) = notifications.iter().rfind(|message| message.state() == NotificationState::Dead) {
            let finding = cx.new_post_form(
                "settle",
                &[("id", id), ("finding", "retry-message"), ("message", &failed_message.id)],
                cx.t("메시지 재시도", "Retry the message"),
            );
            add_choice(cx.t("주소는 맞습니다", "The address is right"), finding);
            let phone = cx.field("phone", cx.t("받는 사람의 전화번호", "Recipient's phone number"));
            let finding = form("new-address", cx.t("새 링크 보내기", "Send a new link")).fields([phone.required()]);
            add_choice(cx.t("주소가 틀렸습니다", "The address is wrong"), finding);
        }
    }
    if sections.len() == 1 {
        let text = cx.t(
            "여기서 기록할 내용이 없습니다. 원인이 실패한 트리거라면 그 데드 레터를 재처리하세요.",
            "There is nothing to record here. If the problem is a failed trigger, requeue its dead letter.",
        );
        sections.push(Section::new(
            "",
            vec![
                Block::Text(text.into()),
                Block::links([cx.link_if_permitted(cx.t("검토", "Attention"), "attention", &[])]),
            ],
        ));
    }
    Ok(Page::new(tr!(cx, "{id} 처리", "Settle {id}"), sections).into())
}

pub async fn submit(cx: &Cx) -> ScreenResult {
    let id = cx.read_required_text("id")?;
    let operator = cx.operator_name().to_owned();
    match cx.param("finding") {
        finding @ ("sent" | "not-sent") => record_send_outcome(cx, id, finding == "sent", operator).await?,
        finding @ ("captured" | "not-captured") => {
            let was_captured = finding == "captured";
            let payment_key = input::text::fold_lookalikes_and_trim(cx.param("payment_key"));
            if was_captured && payment_key != get_payment(cx).await?.payment_key {
                let text = cx.t("이 결제의 결제 키가 아닙니다.", "This is not the key of this payment.");
                return Err(Error::invalid("payment_key", text).translated());
            }
            cx.call(ResolvePaymentRequest { id, was_captured, payment_key, operator, ..Default::default() }).await?;
        }
        "retry-refund" => drop(cx.call(RetryRefundRequest { id, operator, ..Default::default() }).await?),
        "refunded" => {
            let note = check_length(cx, "note", cx.read_required_text("note")?, NOTE_CHARS_MAX)?;
            let payment = get_payment(cx).await?;
            if payment.refund() == RefundState::Failed && refund_fingerprint(&payment) != cx.param("refund") {
                return Err(stale_form_error(cx));
            }
            cx.call(ResolveRefundRequest { id, note, operator, ..Default::default() }).await?;
        }
        "retry-message" => drop(
            cx.call(RetryNotificationRequest { id: cx.read_required_text("message")?, ..Default::default() }).await?,
        ),
        "new-address" => {
            let recipient = Some(Party { phone: required_phone(cx)?, ..Default::default() });
            cx.call(EditGiftRequest {
                gift_id: id,
                recipient,
                expected_version: cx.read_required_number("version")?,
                ..Default::default()
            })
            .await?;
        }
        _ => return Err(no_such_error("finding")),
    }
    Ok(cx.redirect_with_notice(cx.t("처리 내용을 기록했습니다.", "The finding is recorded."), "attention", &[]))
}

async fn get_payment(cx: &Cx) -> Result<Payment, Error> {
    Ok(cx
        .call_unaudited(GetPaymentRequest { id: cx.param("id").into(), ..Default::default() })
        .await?
        .payment
        .unwrap_or_default())
}

/// Records whether a gift was sent. The call has no request id, so a form that is sent twice is recognized by the state
/// that followed SEND_UNKNOWN in the gift's history.
async fn record_send_outcome(cx: &Cx, gift_id: String, was_sent: bool, operator: String) -> Result<(), Error> {
    let request = GetGiftRequest { gift_id: gift_id.clone(), ..Default::default() };
    let gift = cx.call_unaudited(request).await?.gift.unwrap_or_default();
    if gift.version == cx.read_required_number::<u64>("version")? {
        return cx.call(ResolveGiftRequest { gift_id, was_sent, operator, ..Default::default() }).await.map(drop);
    }
    let events_since = gift.events.iter().rev().take_while(|event| event.state() != GiftState::SendUnknown);
    let recorded_state = events_since.last().map(|event| event.state());
    let is_resubmission = recorded_state == Some(if was_sent { GiftState::Sent } else { GiftState::Failed });
    if is_resubmission { Ok(()) } else { Err(stale_form_error(cx)) }
}
