//! Parses the delivery reports that SOLAPI, a provider of KakaoTalk and text messages, posts to a webhook. No input
//! causes a panic.

use super::list::MessageJson;

/// A delivery report, which SOLAPI posts to the webhook that the account has set for message reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The provider's id of the message.
    pub provider_id: String,
    /// The [`tag`](crate::message::tag) of the message (the hash of its idempotency key), or `None` if this
    /// adapter did not send it.
    pub tag: Option<String>,
    /// Whether the message reached the recipient. It is `None` while the delivery is pending, and for a failed
    /// KakaoTalk notification, for which SOLAPI sends a text message instead.
    pub delivered: Option<bool>,
    /// SOLAPI's four-digit status code, for operators.
    pub status_code: String,
}

/// Parses the body of a message report, which is an array of messages. Returns a description of the problem if the body
/// does not have the documented format.
///
/// The same report may arrive more than once, and before the response to the send. It is not authenticated, so confirm
/// it with [`query`](crate::message::MessageProvider::query) before you act on it.
pub fn parse_reports(body: &[u8]) -> Result<Vec<Report>, String> {
    let messages: Vec<MessageJson> =
        serde_json::from_slice(body).map_err(|error| format!("an array of messages is expected: {error}"))?;
    messages.into_iter().map(to_report).collect()
}

fn to_report(message: MessageJson) -> Result<Report, String> {
    let tag = message.custom_fields.as_ref().and_then(|fields| fields.get(super::TAG_FIELD));
    let tag = tag.and_then(|tag| tag.as_str()).map(str::to_owned);
    let delivered = message.delivery_state().is_delivered_if_final().filter(|_| !message.falls_back_to_text());
    let status_code = message.status_code.ok_or("statusCode: four digits are expected")?;
    Ok(Report {
        provider_id: message.message_id.filter(|id| !id.is_empty()).ok_or("messageId: a text is expected")?,
        tag,
        delivered,
        status_code,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_are_read() {
        let body = r#"[{"messageId":"M1","statusCode":"4000","customFields":{"bosingakTag":"ab"},"to":"01012345678"},
                       {"messageId":"M2","statusCode":"3104"},
                       {"messageId":"M3","type":"ATA","statusCode":"3104"}]"#;
        let reports = parse_reports(body.as_bytes()).expect("reports");
        let facts: Vec<_> = reports.iter().map(|r| (r.provider_id.as_str(), r.tag.as_deref(), r.delivered)).collect();
        assert_eq!(facts, [("M1", Some("ab"), Some(true)), ("M2", None, Some(false)), ("M3", None, None)]);
        assert!(parse_reports(b"{}").is_err_and(|error| error.contains("array")));
        assert!(parse_reports(br#"[{"messageId":"M1"}]"#).is_err_and(|error| error.contains("statusCode")));
    }
}
