//! The provider of KakaoTalk notifications.

use std::sync::Once;

use super::Solapi;
use super::body::{Button, KakaoOptions, MessageBody};
use super::phone_number::PhoneNumber;
use crate::message::{InvalidMessage, Link, Message, without_scheme};

/// The documented limit of a button's URL. SOLAPI does not say whether it applies to a URL with a variable.
const BUTTON_URL_BYTES_MAX: usize = 100;

/// A provider of KakaoTalk notifications (AlimTalk, type `ATA`), by default only to Korean numbers.
///
/// It requires [`Message::template`], because Kakao accepts only approved texts. For a message with a link, register a
/// button such as `https://#{link}`, and set that variable to the link's URL without its scheme.
///
/// If no variable has that value, the link is sent as a button beside the variables, a form that SOLAPI does not
/// document. Its label may then have 14 characters, and its URL 100 bytes.
///
/// If KakaoTalk cannot deliver, SOLAPI sends `title`, `body` and the link as a text message, formatted as by
/// [`Sms`](super::Sms).
///
/// # Only one fallback
///
/// Both the caller and SOLAPI can fall back to a text message. Only one of them does, depending on whether SOLAPI
/// accepted the AlimTalk:
///
/// - If SOLAPI rejects it, with an HTTP error or a status of 1xxx, the outcome is `Rejected`. SOLAPI has no message to
///   replace, so the caller tries the next channel.
/// - If it is accepted and then fails, SOLAPI sends the text message. A status of 2xxx or 3xxx that reports a failure
///   in the response itself therefore gives `Unknown`, never `Rejected` or `Later` (retry later). The caller then
///   queries the outcome.
/// - A query reports a failed AlimTalk as pending (`delivered: None`) until its text message is listed, and from then
///   on reports the status of that message. The caller may try another channel only when both have failed.
#[derive(Clone, Debug)]
pub struct Kakao {
    pub(super) account: Solapi,
    /// The id of the sender's Kakao channel in SOLAPI's console.
    pub(super) kakao_channel_id: String,
    pub(super) sends_abroad: bool,
}

impl Kakao {
    /// Sets whether numbers outside Korea are accepted. A message to such a number must also be valid for
    /// [`Sms`](super::Sms), which replaces it if it fails.
    #[must_use]
    pub fn with_numbers_abroad(self, sends_abroad: bool) -> Self {
        Kakao { sends_abroad, ..self }
    }

    /// Validates a message, and builds the body of its request.
    pub(super) fn validate_and_build_body(&self, message: &Message) -> Result<MessageBody, InvalidMessage> {
        message.validate()?;
        let is_allowed = |number: &PhoneNumber| self.sends_abroad || number.foreign_country_code.is_none();
        let number = PhoneNumber::from_address(&message.to).filter(is_allowed).ok_or_else(|| {
            InvalidMessage::new("to", format!("a Korean phone number is expected, not {}", message.to.describe_kind()))
        })?;
        let missing = || InvalidMessage::new("template", "an approved template is expected for KakaoTalk");
        let template = message.template.as_ref().ok_or_else(missing)?;
        let mut variables = Vec::with_capacity(template.variables.len());
        for (name, value) in &template.variables {
            if name.is_empty() || name.contains(['.', '#', '{', '}']) {
                let expected = "names without `.`, `#`, `{` and `}` are expected";
                return Err(InvalidMessage::new("template.variables", expected));
            }
            variables.push((format!("#{{{name}}}"), value.clone()));
        }

        if message.link.as_ref().is_some_and(|link| link.url.len() > BUTTON_URL_BYTES_MAX) {
            static WARNING: Once = Once::new();
            WARNING.call_once(|| {
                tracing::warn!("KakaoTalk may reject links of more than 100 characters: shorten gift.link_base");
            });
        }
        let is_in_variables = |link: &Link| template.variables.values().any(|value| value == without_scheme(&link.url));
        let options = KakaoOptions {
            pf_id: self.kakao_channel_id.clone(),
            template_id: template.id.clone(),
            disable_sms: false,
            variables,
            buttons: message.link.as_ref().filter(|link| !is_in_variables(link)).map(link_buttons).transpose()?,
        };
        let replacements = match self.account.sms().validate_and_build_body(message) {
            Ok(text_message) => vec![text_message],
            // Without a replacement, SOLAPI uses the template's text, which is too long for a number abroad.
            Err(invalid) if number.foreign_country_code.is_some() => return Err(invalid),
            Err(_) => Vec::new(),
        };
        Ok(MessageBody {
            to: number.national_number,
            country: number.foreign_country_code,
            from: self.account.0.sender_number.clone(),
            kind: "ATA",
            kakao_options: Some(options),
            replacements,
            ..MessageBody::default()
        })
    }
}

/// Returns the single button that opens a link. `WL` is Kakao's type for a web link, and `link_mo` is the URL for
/// mobile devices.
fn link_buttons(link: &Link) -> Result<[Button; 1], InvalidMessage> {
    if link.label.chars().count() > 14 {
        return Err(InvalidMessage::new("link.label", "at most 14 characters are expected for KakaoTalk"));
    }
    if link.url.len() > BUTTON_URL_BYTES_MAX {
        return Err(InvalidMessage::new("link.url", "at most 100 bytes are expected for KakaoTalk"));
    }
    Ok([Button {
        button_type: "WL",
        button_name: link.label.clone(),
        link_mo: link.url.clone(),
        link_pc: link.url.clone(),
    }])
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::fixtures::{message, request_json, test_account};
    use super::*;
    use crate::address::Address;

    #[test]
    fn a_link_in_a_variable_is_sent_without_buttons_and_stays_in_the_replacement() {
        let mut message = message();
        message.template.as_mut().expect("there").variables.insert("url".into(), "gift.example/g/abc".into());
        let kakao = test_account().kakao("KA01PF").expect("a channel");
        let body = request_json(kakao.validate_and_build_body(&message).expect("valid"));
        let variables = json!({ "#{name}": "보신각", "#{url}": "gift.example/g/abc" });
        let options = json!({ "pfId": "KA01PF", "templateId": "GIFT01", "disableSms": false, "variables": variables });
        assert_eq!(body["kakaoOptions"], options);
        assert_eq!(body["replacements"][0]["text"], "보신각님의 선물\nhttps://gift.example/g/abc");
    }

    #[test]
    fn a_long_link_in_a_variable_is_sent_unless_no_text_message_abroad_could_replace_it() {
        let mut message = message();
        let path = "a".repeat(200);
        message.link.as_mut().expect("there").url = format!("https://{path}");
        message.template.as_mut().expect("there").variables.insert("url".into(), path.clone());
        let kakao = test_account().kakao("KA01PF").expect("a channel").with_numbers_abroad(true);
        let body = request_json(kakao.validate_and_build_body(&message).expect("valid"));
        assert_eq!((&body["kakaoOptions"]["variables"]["#{url}"], &body["country"]), (&json!(path), &Value::Null));

        message.to = Address::phone("+1 415 555 0100").expect("a number");
        assert_eq!(kakao.validate_and_build_body(&message).expect_err("no replacement").field, "link.url");
    }

    #[test]
    fn a_notification_is_a_template_and_the_text_that_replaces_it() {
        let kakao = test_account().kakao("KA01PF").expect("a channel");
        let body = request_json(kakao.validate_and_build_body(&message()).expect("valid"));
        assert_eq!(body["to"], "01012345678");
        assert_eq!(body["from"], "021234567");
        assert_eq!(body["type"], "ATA");
        assert_eq!(body["text"], Value::Null);
        assert_eq!(body["kakaoOptions"]["disableSms"], false);
        let text = "보신각님의 선물\nhttps://gift.example/g/abc";
        let replacement = json!({
            "to": "01012345678", "from": "021234567", "type": "SMS", "text": text, "autoTypeDetect": false
        });
        assert_eq!(body["replacements"], json!([replacement]));
        assert_eq!(body["kakaoOptions"]["variables"]["#{name}"], "보신각");
        assert_eq!(body["kakaoOptions"]["buttons"][0]["linkMo"], "https://gift.example/g/abc");

        type Spoil = fn(&mut Message);
        let cases: [(&str, Spoil); 5] = [
            ("to", |m| m.to = Address::phone("+1 415 555 0100").expect("a number")),
            ("template", |m| m.template = None),
            ("template.variables", |m| {
                m.template.as_mut().expect("there").variables = [("a.b".into(), "".into())].into()
            }),
            ("link.label", |m| m.link.as_mut().expect("there").label = "가".repeat(15)),
            ("link.url", |m| m.link.as_mut().expect("there").url = format!("https://{}", "a".repeat(93))),
        ];
        for (field, spoil) in cases {
            let mut message = message();
            spoil(&mut message);
            assert_eq!(kakao.validate_and_build_body(&message).expect_err(field).field, field);
        }
    }
}
