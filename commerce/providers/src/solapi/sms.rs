//! The provider of text messages.

use super::body::MessageBody;
use super::phone_number::PhoneNumber;
use super::{Solapi, text};
use crate::charset;
use crate::message::{InvalidMessage, Language, Link, Message};

/// A provider of text messages. It sends `body`, with the link on a new line. Characters that carriers do not support
/// are replaced by similar ones or removed.
///
/// A text of up to 90 bytes in EUC-KR is a short message (SMS), which has no title. A text of up to 2,000 bytes is a
/// long message (LMS), with the first 40 bytes of the title.
///
/// Numbers outside Korea can get only short messages. A longer text is shortened so that its link fits. It is rejected
/// if it has no link, or if the link has more than 87 bytes.
#[derive(Clone, Debug)]
pub struct Sms {
    pub(super) account: Solapi,
}

impl Sms {
    /// Validates a message, and builds its part of the request to SOLAPI.
    pub(super) fn validate_and_build_body(&self, message: &Message) -> Result<MessageBody, InvalidMessage> {
        message.validate()?;
        let number = PhoneNumber::from_address(&message.to).ok_or_else(|| {
            InvalidMessage::new("to", format!("a phone number is expected, not {}", message.to.describe_kind()))
        })?;
        let title = charset::to_carrier_charset(&message.title);
        let body = transliterated_body(message);
        let text = match &message.link {
            Some(link) => format!("{body}\n{}", link.url),
            None => body.clone(),
        };
        let from = self.account.0.sender_number.clone();
        let short_message = MessageBody {
            to: number.national_number,
            country: number.foreign_country_code,
            from,
            kind: "SMS",
            ..MessageBody::default()
        };
        let bytes = text::euc_kr_length(&text);
        if bytes <= text::SMS_BYTES_MAX {
            return Ok(MessageBody { text: Some(text), ..short_message });
        }
        if short_message.country.is_some() {
            return Ok(MessageBody { text: Some(shorten_for_abroad(&body, message.link.as_ref())?), ..short_message });
        }
        if bytes <= text::LMS_BYTES_MAX {
            let subject = Some(text::truncate_to_euc_kr_bytes(&title, text::SUBJECT_BYTES_MAX).to_owned());
            let subject = subject.filter(|subject| !subject.trim().is_empty());
            return Ok(MessageBody { kind: "LMS", subject, text: Some(text), ..short_message });
        }
        let max = text::LMS_BYTES_MAX;
        let expected = format!("at most {max} bytes of EUC-KR with the link are expected, not {bytes}");
        Err(InvalidMessage::new("body", expected))
    }
}

/// Returns the body in supported characters. If nothing is left of it, returns the title or else a default text.
fn transliterated_body(message: &Message) -> String {
    let candidates = [charset::to_carrier_charset(&message.body), charset::to_carrier_charset(&message.title)];
    candidates.into_iter().find(|text| !text.trim().is_empty()).unwrap_or_else(|| {
        match message.language {
            Language::Korean => "새 메시지가 있어요",
            Language::English => "You have a message",
        }
        .to_owned()
    })
}

/// Shortens a text to one short message. The link is kept whole, because the message is useless without it.
fn shorten_for_abroad(body: &str, link: Option<&Link>) -> Result<String, InvalidMessage> {
    let max = text::SMS_BYTES_MAX;
    let Some(link) = link else {
        return Err(InvalidMessage::new("body", format!("at most {max} bytes are expected outside Korea")));
    };
    // The link needs a line feed before it, and at least one character of up to two bytes.
    let body_bytes_max =
        max.checked_sub(link.url.len() + 1).filter(|body_bytes_max| *body_bytes_max >= 2).ok_or_else(|| {
            InvalidMessage::new("link.url", format!("at most {} bytes are expected outside Korea", max - 3))
        })?;
    Ok(format!("{}\n{}", text::truncate_at_sentence_or_word(body, body_bytes_max), link.url))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::fixtures::{message, request_json, test_account};
    use super::*;
    use crate::address::Address;

    #[test]
    fn texts_are_short_or_long_by_their_bytes() {
        let sms = test_account().sms();
        let of = |body: &str| {
            let message = Message { body: body.into(), link: None, ..message() };
            sms.validate_and_build_body(&message).map(request_json)
        };
        let short = of(&"가".repeat(45)).expect("fits");
        assert_eq!((&short["type"], &short["subject"]), (&json!("SMS"), &Value::Null));
        let long = of(&"가".repeat(46)).expect("fits");
        assert_eq!((&long["type"], &long["subject"]), (&json!("LMS"), &json!("선물이 도착했어요")));
        assert!(of(&"가".repeat(1_000)).is_ok());
        assert_eq!(of(&"가".repeat(1_001)).expect_err("too long").field, "body");
        // The length counts after transliteration, and the text is never empty.
        let hearts = of(&"💕가".repeat(45)).expect("fits");
        assert_eq!((&hearts["type"], &hearts["text"]), (&json!("SMS"), &json!("가".repeat(45))));
        assert_eq!(of("💕").expect("fits")["text"], "선물이 도착했어요");
        let wordless = Message { title: "🎁".into(), body: "💕".repeat(60), ..message() };
        let text = "새 메시지가 있어요\nhttps://gift.example/g/abc";
        assert_eq!(request_json(sms.validate_and_build_body(&wordless).expect("fits"))["text"], text);
        let linked = request_json(sms.validate_and_build_body(&message()).expect("fits"));
        assert_eq!(linked["text"], "보신각님의 선물\nhttps://gift.example/g/abc");
    }

    #[test]
    fn outside_korea_a_text_is_short_and_keeps_its_link() {
        let sms = test_account().sms();
        let to = Address::phone("+1 415 555 0100").expect("a number");
        let of = |body: &str, url: Option<&str>| {
            let link = url.map(|url| Link { label: "Open".into(), url: url.into() });
            sms.validate_and_build_body(&Message { to: to.clone(), body: body.into(), link, ..message() })
                .map(request_json)
        };
        let url = "https://gift.example/g/AbCdEfGhIjKlMnOpQrStUv";
        let short = of("A gift", Some(url)).expect("fits");
        assert_eq!(
            short,
            json!({
                "to": "4155550100", "country": "1", "from": "021234567", "type": "SMS", "text": format!("A gift\n{url}"),
                "autoTypeDetect": false
            })
        );
        let long = of("[Bosingak] Kim sent you an Americano. Use before 16 Mar 00:00", Some(url)).expect("cut");
        assert_eq!(
            (&long["type"], &long["text"]),
            (&json!("SMS"), &json!(format!("[Bosingak] Kim sent you an Americano.\n{url}")))
        );
        assert_eq!(of(&"a".repeat(91), None).expect_err("too long").field, "body");
        let longest = |bytes: usize| format!("https://{}", "a".repeat(bytes - 8));
        assert_eq!(of("선물", Some(&longest(87))).expect("fits")["text"], format!("선\n{}", longest(87)));
        assert_eq!(of("선물", Some(&longest(88))).expect_err("no room").field, "link.url");
    }
}
