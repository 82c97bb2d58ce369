//! The Korean texts of the gift message and of notifications. `en.rs` has them in English. A [`Subject`] is the kind of
//! a message.

use super::values::TextValues;
use super::{MessageText, Subject, non_empty_or};

/// Returns the full text, for e-mail, push and the operators' channel.
pub(super) fn full_text(subject: Subject, values: &TextValues) -> MessageText {
    let TextValues { product, brand, price, .. } = values;
    let (sender, recipient) = sender_and_recipient(values);
    let greeting = if values.recipient.is_empty() { String::new() } else { format!("{recipient}, ") };
    let item = if brand.is_empty() { product.clone() } else { format!("{brand} {product}") };
    let until = match values.expires_at.as_str() {
        "" => String::new(),
        expires_at => format!("\n사용 기한: {expires_at}까지"),
    };
    let (title, body, link_label) = match subject {
        Subject::Gift => {
            let message =
                if values.message.is_empty() { String::new() } else { format!("\n\n“{}”", values.message) };
            let sender = if values.sender.is_empty() { sender } else { format!("{sender}이") };
            let title = format!("{sender} 보낸 선물이 도착했어요");
            (title, format!("{greeting}{sender} 선물을 보냈어요.{message}\n\n상품: {item}{until}"), "선물 받기")
        }
        Subject::Reserved => {
            let body = format!("{recipient}께 드릴 선물을 예약했어요.\n\n상품: {item}\n결제 금액: {price}");
            let send_at = match values.send_at.as_str() {
                "" => String::new(),
                send_at => format!("\n보내는 때: {send_at}"),
            };
            ("선물을 예약했어요".to_owned(), body + &send_at, "")
        }
        Subject::Sent => {
            ("선물을 보냈어요".to_owned(), format!("{recipient}께 선물을 보냈어요.\n\n상품: {item}{until}"), "")
        }
        Subject::Received => {
            ("선물을 받았어요".to_owned(), format!("{recipient}이 선물을 받았어요.\n\n상품: {item}"), "")
        }
        Subject::Failed => {
            let body =
                format!("{recipient}께 드릴 선물을 보내지 못했어요. 결제하신 {price}은 돌려드려요.\n\n상품: {item}");
            ("선물을 보내지 못했어요".to_owned(), body, "")
        }
        // Asks the sender to forward the gift's URL, because the recipient has no address.
        Subject::PassOn => {
            let body = format!(
                "{recipient}의 연락처가 없어 선물을 보내지 못했어요. 아래 링크를 직접 전해 주세요.\n\n상품: {item}{until}"
            );
            ("선물 링크를 전해 주세요".to_owned(), body, "선물 링크")
        }
        Subject::Refunded => {
            let body = format!("{recipient}께 드릴 선물의 {price}을 돌려드렸어요.\n\n상품: {item}");
            ("환불이 끝났어요".to_owned(), body, "")
        }
        // The gift was transferred to this recipient, or its URL is sent again.
        Subject::Arrived => {
            let body = format!("{greeting}{sender}의 선물이 도착했어요.\n\n상품: {item}{until}");
            ("선물이 도착했어요".to_owned(), body, "선물 받기")
        }
        Subject::ExpiresSoon => {
            let body = format!("{greeting}아직 쓰지 않은 선물이 있어요.\n\n상품: {item}{until}");
            ("선물의 사용 기한이 다가와요".to_owned(), body, "선물 보기")
        }
        Subject::Attention if values.is_about_order() => (
            "확인이 필요한 주문이 있습니다".to_owned(),
            format!("주문 {}: {}", values.gift_or_order_id, values.reason),
            "",
        ),
        Subject::Attention => {
            let body =
                format!("선물 {}: {}", values.gift_or_order_id, non_empty_or(&values.reason, "까닭을 알 수 없음"));
            ("확인이 필요한 선물이 있습니다".to_owned(), body, "")
        }
        // The sender's payment was declined.
        Subject::Declined => {
            let body = format!(
                "결제가 승인되지 않아 {recipient}께 드릴 선물을 예약하지 못했어요. 결제된 금액은 없어요.\n\n상품: {item}"
            );
            ("선물을 예약하지 못했어요".to_owned(), body, "")
        }
        Subject::TerminalLocked => {
            let shop = non_empty_or(&values.shop, "알 수 없음");
            let terminal = non_empty_or(&values.terminal, "알 수 없음");
            let until = if values.locked_until.is_empty() {
                String::new()
            } else {
                format!(" {}까지 잠깁니다.", values.locked_until)
            };
            let body = format!("매장 {shop}, 단말기 {terminal}: 한 시간에 열 번 틀렸습니다.{until}");
            ("매장 단말기가 잠겼습니다".to_owned(), body, "")
        }
        Subject::Withdrawn => {
            let body =
                format!("{sender}의 선물이 취소되었어요. 받으신 링크와 코드는 더 쓸 수 없어요.\n\n상품: {product}");
            ("선물이 취소되었어요".to_owned(), body, "")
        }
    };
    MessageText { title, body, link_label }
}

/// Returns the text for an SMS, which has at most 90 bytes of EUC-KR. A Korean syllable takes two.
pub(super) fn sms_text(subject: Subject, values: &TextValues) -> MessageText {
    let TextValues { product, price, .. } = values;
    let (sender, recipient) = sender_and_recipient(values);
    let until = match values.expires_at_short.as_str() {
        "" => String::new(),
        expires_at => format!(" {expires_at}까지"),
    };
    let (title, text, link_label) = match subject {
        Subject::Gift => ("선물이 도착했어요", format!("{sender}의 선물 {product}.{until}"), "선물 받기"),
        Subject::Reserved => {
            let send_at = match values.send_at_short.as_str() {
                "" => String::new(),
                send_at => format!(", {send_at} 발송"),
            };
            ("선물을 예약했어요", format!("{recipient}께 {product} 예약{send_at}"), "")
        }
        Subject::Sent => {
            ("선물을 보냈어요", format!("{recipient}께 {product}{} 보냈어요.", object_particle(product)), "")
        }
        Subject::Received => {
            ("선물을 받았어요", format!("{recipient}이 {product}{} 받았어요.", object_particle(product)), "")
        }
        Subject::Failed => {
            ("선물을 보내지 못했어요", format!("{recipient}께 선물을 못 보냈어요. {price} 환불 예정"), "")
        }
        Subject::PassOn => {
            ("선물 링크를 전해 주세요", format!("{recipient}께 선물 링크를 직접 전해 주세요.{until}"), "선물 링크")
        }
        Subject::Refunded => ("환불이 끝났어요", format!("{recipient} 선물 {price} 환불 완료"), ""),
        Subject::Arrived => ("선물이 도착했어요", format!("{sender}의 선물 {product}.{until}"), "선물 받기"),
        Subject::ExpiresSoon => {
            ("선물의 사용 기한이 다가와요", format!("쓰지 않은 선물 {product}.{until}"), "선물 보기")
        }
        Subject::Attention => {
            ("확인이 필요한 선물이 있습니다", format!("선물 {} 확인 필요", values.gift_or_order_id), "")
        }
        Subject::Declined => {
            ("선물을 예약하지 못했어요", format!("결제가 승인되지 않아 {recipient} 선물이 예약되지 않았어요."), "")
        }
        Subject::TerminalLocked => ("매장 단말기가 잠겼습니다", "매장 단말기가 잠겼습니다.".to_owned(), ""),
        Subject::Withdrawn => {
            ("선물이 취소되었어요", format!("{sender}의 선물 {product}, 취소되어 사용할 수 없어요."), "")
        }
    };
    MessageText { title: title.to_owned(), body: text, link_label }
}

/// Returns the names of the sender and the recipient with the honorific 님. A missing name becomes "someone" or "the
/// recipient", without an honorific.
fn sender_and_recipient(values: &TextValues) -> (String, String) {
    let with_honorific =
        |name: &str, otherwise: &str| if name.is_empty() { otherwise.to_owned() } else { format!("{name}님") };
    (with_honorific(&values.sender, "누군가"), with_honorific(&values.recipient, "받는 분"))
}

/// Returns 을 after a final consonant and 를 after a vowel. For a word in another script, whose pronunciation is
/// unknown, it returns both.
fn object_particle(word: &str) -> &'static str {
    match word.chars().rfind(|c| c.is_alphanumeric()) {
        // Unicode has 28 syllables for each initial consonant and vowel. The first of them has no final consonant.
        Some(last @ '가'..='힣') if (u32::from(last) - u32::from('가')).is_multiple_of(28) => "를",
        Some('가'..='힣') => "을",
        _ => "을(를)",
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_particle_fits_the_word() {
        assert_eq!(["아메리카노", "치킨 🍗", "라떼 Tall"].map(super::object_particle), ["를", "을", "을(를)"]);
    }
}
