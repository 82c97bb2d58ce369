//! The page of one gift: its sender and recipient, masked unless they are revealed, its timeline, and the forms that
//! change it.

use commerce_rules::notification::mask;
use node::error::Error;
use node::security::api_keys::DeniableRight;
use proto::gift::v1::{
    CancelGiftRequest, GetGiftRequest, Gift, GiftState, Party, RefundGiftRequest, ResendGiftRequest,
};
use proto::notification::v1::ListNotificationsRequest;
use proto::payment::v1::GetPaymentRequest;
use rpc::http::Problem;

use super::stale_form::stale_form_error;
use super::timeline;
use crate::calls::{error_reason, none_if_not_found};
use crate::context::Cx;
use crate::failure::no_such_error;
use crate::format::join_details;
use crate::view::{Block, Cell, Form, Link, Page, ScreenResult, Section, Tone};

/// Returns a person's name and addresses, masked as the API masks them: `김*** · ***78`.
pub fn masked_name_and_addresses(party: &Option<Party>) -> String {
    let Some(Party { name, phone, kakao, email, .. }) = party else { return String::new() };
    join_details([mask::name(name), mask::phone(phone), mask::name(kakao), mask::email(email)])
}

fn revealed_party(party: &Option<Party>) -> String {
    party
        .clone()
        .map(|person| join_details([person.name, person.phone, person.kakao, person.email, person.id]))
        .unwrap_or_default()
}

fn get_request(cx: &Cx) -> GetGiftRequest {
    GetGiftRequest { gift_id: cx.param("id").into(), ..Default::default() }
}

fn format_price(cx: &Cx, gift: &Gift) -> String {
    cx.format_won(gift.product.as_ref().map_or(0, |product| product.price_won))
}

fn details_block(cx: &Cx, gift: &Gift, is_revealed: bool) -> Block {
    let describe_party = if is_revealed { revealed_party } else { masked_name_and_addresses };
    let product = gift.product.clone().unwrap_or_default();
    Block::non_empty_facts([
        (cx.t("상태", "State"), cx.state_badge(gift.state())),
        (cx.t("문제", "Problem"), Cell::Text(cx.translate_event(&gift.trouble))),
        (cx.t("상품", "Product"), Cell::Text(join_details([product.brand, product.name, format_price(cx, gift)]))),
        (cx.t("보낸 사람", "Sender"), Cell::Text(describe_party(&gift.sender))),
        (cx.t("받는 사람", "Recipient"), Cell::Text(describe_party(&gift.recipient))),
        (cx.t("메시지", "Message"), Cell::text(if is_revealed { &gift.message } else { "" })),
        (cx.t("발송 시각", "Send time"), Cell::Text(cx.format_long_time(gift.send_at))),
        (cx.t("발송 채널", "Channel"), Cell::text(cx.channel_name(gift.channel()))),
        (cx.t("유효 기한", "Expires"), Cell::Text(cx.format_time(gift.expires_at))),
        (cx.t("사용 매장", "Used at"), Cell::text(&gift.shop)),
    ])
}

/// Returns the actions that a gift's state and the person's API key allow: the value of `action`, and the button's
/// text.
fn allowed_actions(cx: &Cx, gift: &Gift) -> Vec<(&'static str, String)> {
    let price = format_price(cx, gift);
    let mut actions = match gift.state() {
        GiftState::PendingPayment | GiftState::Reserved => {
            vec![("cancel", tr!(cx, "취소하고 {price} 환불", "Cancel and refund {price}"))]
        }
        GiftState::Sent | GiftState::Accepted => {
            let mut actions = vec![("resend", tr!(cx, "링크 다시 보내기", "Resend link"))];
            // Refunding a gift that was already sent needs this right.
            if cx.has_right(DeniableRight::RefundsBeyondTerms) {
                actions.push(("refund", tr!(cx, "{price} 환불", "Refund {price}")));
            }
            actions
        }
        _ => Vec::new(),
    };
    // `trouble` describes the gift's current problem, such as a message that could not be sent.
    let has_undelivered_transfer = gift.state() == GiftState::Accepted && gift.transferred && !gift.trouble.is_empty();
    // `FullData` is the right to read personal data without masks.
    if (matches!(gift.state(), GiftState::Reserved | GiftState::Sent) || has_undelivered_transfer)
        && cx.has_right(DeniableRight::FullData)
    {
        actions.push(("correct", tr!(cx, "번호 바로잡기", "Correct number")));
    }
    actions
}

/// Shows the gift with its personal data masked, which `false` selects.
pub async fn show(cx: &Cx) -> ScreenResult {
    Ok(cx.auto_refreshing_page(page(cx, cx.call(get_request(cx)).await?.gift.unwrap_or_default(), false).await?))
}

pub async fn reveal_personal_data(cx: &Cx) -> ScreenResult {
    let read = async {
        cx.caller()?.check_right(DeniableRight::FullData, "reveal personal data")?;
        cx.call_unaudited(get_request(cx)).await
    };
    let gift = cx.with_audit_entry("RevealGift", &format!("gift_id={}", cx.param("id")), read).await?.gift;
    Ok(page(cx, gift.unwrap_or_default(), true).await?.into())
}

async fn page(cx: &Cx, gift: Gift, is_revealed: bool) -> Result<Page, Error> {
    let id = gift.id.as_str();
    let (messages, payment) = tokio::join!(
        cx.call_unaudited(ListNotificationsRequest { gift_id: id.into(), ..Default::default() }),
        cx.call_unaudited(GetPaymentRequest { id: id.into(), ..Default::default() }),
    );
    let messages = messages?.notifications;
    let payment = none_if_not_found(payment)?.and_then(|response| response.payment);
    let mut blocks = vec![details_block(cx, &gift, is_revealed)];
    if let (Some(payment), Some(Block::Facts(facts))) = (&payment, blocks.first_mut()) {
        facts.insert(1, (cx.t("결제", "Payment").to_owned(), cx.state_badge(payment)));
    }
    if !is_revealed && cx.has_right(DeniableRight::FullData) {
        let form =
            cx.new_post_form("gift", &[("id", id)], cx.t("개인정보 보기 (기록됨)", "Show personal data (audited)"));
        // Posting this form calls `reveal_personal_data`. With `is_in_place`, its result appears without leaving the
        // page.
        blocks.push(Form { tone: Tone::Plain, is_in_place: true, ..form }.into());
    }
    let events =
        gift.events.iter().map(|event| (event.at, cx.state_badge(event.state()), cx.translate_event(&event.what)));
    let events = events.chain(messages.iter().map(|message| timeline::notification_event(cx, message))).collect();
    // `is_result` gives the section the focus.
    let details = Section { is_result: is_revealed, ..Section::new(cx.t("상세", "Details"), blocks) };
    let link = |(action, button): (&str, String)| {
        let link = cx.link_if_permitted(button, "gift-change", &[("id", id), ("action", action)]);
        if action == "resend" { link } else { link.map(Link::with_bad_tone) }
    };
    // The screen `settle` resolves a problem that needs manual review.
    let settle = cx
        .link_if_permitted(cx.t("처리", "Settle"), "settle", &[("id", id)])
        .filter(|_| !gift.trouble.is_empty() && !gift.ended);
    let page =
        Page::new(tr!(cx, "선물 {id}", "Gift {id}"), vec![details, timeline::section(cx, events, payment.as_ref())]);
    Ok(page.actions(allowed_actions(cx, &gift).into_iter().map(link).chain([settle])))
}

pub async fn change_form(cx: &Cx) -> ScreenResult {
    let gift = cx.call(get_request(cx)).await?.gift.unwrap_or_default();
    let Some((action, button)) =
        allowed_actions(cx, &gift).into_iter().find(|(action, _)| *action == cx.param("action"))
    else {
        // The gift has changed since the link was shown.
        return Ok(page(cx, gift, false).await?.into());
    };
    let form = cx.new_post_form(
        "gift-change",
        &[("id", &gift.id), ("action", action), ("version", &gift.version.to_string())],
        &button,
    );
    let (text, form) = match action {
        "resend" => (
            cx.t(
                "지금 선물을 가진 사람에게 같은 링크를 다시 보냅니다. 24시간에 세 번까지 가능합니다.",
                "The gift's holder gets the same link again. This works three times in 24 hours.",
            ),
            form,
        ),
        "correct" => (
            cx.t(
                "받는 사람의 연락처를 모두 이 번호로 바꿉니다. 이미 보낸 링크는 쓸 수 없게 되고, 새 링크를 보냅니다.",
                "This number replaces all addresses of the recipient. A link that was sent stops working, and a new one \
                 is sent.",
            ),
            form.fields([cx.field("phone", cx.t("올바른 전화번호", "Correct phone number")).required(), cx.reason_field()])
                .with_destructive_button(),
        ),
        "refund" => (
            cx.t(
                "링크와 코드를 더 쓸 수 없게 되고, 보낸 사람에게 환불합니다. 되돌릴 수 없습니다.",
                "The link and the code stop working, and the sender gets the money back. This cannot be undone.",
            ),
            form.fields([cx.reason_field()]).with_destructive_button(),
        ),
        _ => (
            cx.t(
                "선물을 보내지 않고, 보낸 사람에게 환불합니다. 되돌릴 수 없습니다.",
                "The gift is not sent, and the sender gets the money back. This cannot be undone.",
            ),
            form.fields([cx.reason_field()]).with_destructive_button(),
        ),
    };
    // The button's text is also the page's title, and the URL leads back to the gift.
    Ok(cx.form_page(
        button,
        vec![details_block(cx, &gift, false), Block::Text(text.into())],
        form,
        cx.url("gift", &[("id", &gift.id)]),
    ))
}

/// Reads a recipient's mobile number from the field `phone`, and returns it in E.164.
pub fn required_phone(cx: &Cx) -> Result<String, Error> {
    let expected = cx.t(
        "010-1234-5678 같은 휴대전화 번호를 입력하세요. 해외 번호는 +와 국가 번호로 시작합니다.",
        "Enter a mobile number such as 010-1234-5678. A foreign number begins with + and its country code.",
    );
    let phone = input::contact::normalize_phone(&cx.read_required_text("phone")?)
        .filter(|phone| (9..=16).contains(&phone.len()) && !input::contact::is_korean_non_mobile(phone));
    phone.ok_or_else(|| Error::invalid("phone", expected).translated())
}

/// Translates the error of a correction. [`required_phone`] has checked the form of the number, so the API rejects it
/// only if it is the current one.
fn explain_rejected_phone(cx: &Cx, error: Error) -> Error {
    if !Problem::from(error.clone()).field_errors().iter().any(|violation| violation.field == "phone") {
        return error;
    }
    cx.invalid_field(
        "phone",
        "지금 받는 사람의 번호와 같습니다. 다른 번호를 입력하세요.",
        "The recipient has this number already.",
    )
}

pub async fn change(cx: &Cx) -> ScreenResult {
    let gift_id = cx.read_required_text("id")?;
    let expected_version = cx.read_required_number("version")?;
    let refund_notice =
        cx.t("선물을 취소했습니다. 환불을 진행합니다.", "The gift is cancelled, and the refund has begun.");
    let notice = match cx.param("action") {
        "resend" => {
            let too_often = || {
                cx.invalid_field(
                    "request",
                    "24시간 안에 이미 세 번 다시 보냈습니다.",
                    "The link was already resent three times in 24 hours.",
                )
            };
            let sent = cx.call(ResendGiftRequest { gift_id, ..Default::default() }).await;
            sent.map_err(|error| if error_reason(&error) == "LIMIT_REACHED" { too_often() } else { error })?;
            cx.t("링크를 다시 보냅니다.", "The link is being sent again.")
        }
        "correct" => {
            let phone = required_phone(cx)?;
            let reason = cx.read_required_reason()?;
            // The call has no expected version, so check it here. If the gift has the new number already, this form was
            // only sent twice.
            let gift = cx.call_unaudited(get_request(cx)).await?.gift.unwrap_or_default();
            if gift.version != expected_version && gift.recipient.is_none_or(|recipient| recipient.phone != phone) {
                return Err(stale_form_error(cx));
            }
            let corrected = cx.call(ResendGiftRequest { gift_id, phone, reason, ..Default::default() }).await;
            corrected.map_err(|error| explain_rejected_phone(cx, error))?;
            cx.t("번호를 바로잡았습니다.", "The number is corrected.")
        }
        "refund" => cx
            .call(RefundGiftRequest {
                gift_id,
                expected_version,
                reason: cx.read_required_reason()?,
                ..Default::default()
            })
            .await
            .map(|_| refund_notice)?,
        "cancel" => cx
            .call(CancelGiftRequest {
                gift_id,
                expected_version,
                reason: cx.read_required_reason()?,
                ..Default::default()
            })
            .await
            .map(|_| refund_notice)?,
        _ => return Err(no_such_error("action")),
    };
    Ok(cx.redirect_with_notice(notice, "gift", &cx.current_params_named(&["id"])))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_masked_person_cannot_be_contacted() {
        let (name, phone, email) = ("이종각".into(), "+821033334478".into(), "lee@example.com".into());
        let party = Party { id: "lee".into(), name, phone, email, push_token: "token".into(), ..Party::default() };
        assert_eq!(masked_name_and_addresses(&Some(party)), "이*** · ***78 · l***@example.com");
        assert_eq!(masked_name_and_addresses(&Some(Party::default())), "");
    }
}
