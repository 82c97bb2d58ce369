//! Maps the response to a send request to an outcome for each of its messages. No input causes a panic.
//!
//! A *group* consists of the messages of one call, and can fail as a whole. A message is recognized in the response by
//! its *tag*, the hash of its idempotency key.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;

use super::TAG_FIELD;
use super::batch::PreparedMessage;
use super::status::{
    DeliveryState, GROUP_FAILED, QUEUED_STATUS_CODE, delivery_state_of, is_about_account, is_server_error,
    was_accepted_for_sending,
};
use crate::address::Address;
use crate::endpoint::HttpResponse;
use crate::message::{SendOutcome, first_non_blank_or, sanitize_provider_text};

/// The body of an error response.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct ErrorBody {
    error_code: Option<String>,
    error_message: Option<String>,
}

/// SOLAPI's own reaction to a message that fails after it was accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fallback {
    None,
    /// It sends a text message.
    TextMessage,
}

fn error_outcome(response: &HttpResponse, to: &Address) -> SendOutcome {
    let status = response.status;
    let retry_after = response.retry_after;
    let body = String::from_utf8_lossy(&response.body);
    // If the body cannot be parsed, the HTTP status decides alone.
    let error_body: ErrorBody = serde_json::from_str(&body).unwrap_or_default();
    let text = first_non_blank_or(&[error_body.error_message.as_deref(), Some(&body)], "no text");
    let text = sanitize_provider_text(&text, to);
    let error = format!("HTTP {status}: {text}");
    let code = || match error_body.error_code.clone() {
        // The status shows a problem of the SOLAPI account, such as a wrong key, even if the code is unknown.
        Some(code) if (401..=403).contains(&status) && !is_about_account(&code) => format!("HTTP {status} {code}"),
        Some(code) => code,
        None => format!("HTTP {status}"),
    };
    match status {
        // The request was not processed, so a retry cannot send a duplicate. It gets a new signature.
        408 | 425 => SendOutcome::Later { after: retry_after, error: error.into() },
        429 => SendOutcome::throttled(retry_after, error),
        403 if matches!(error_body.error_code.as_deref(), Some("RequestTimeTooSkewed" | "DuplicatedSignature")) => {
            SendOutcome::Later { after: retry_after, error: error.into() }
        }
        400..=499 => SendOutcome::Rejected { code: code(), message: text },
        // A proxy responded, or the server failed while it processed the request.
        _ => SendOutcome::Unknown { error },
    }
}

/// Returns the last line of a group's log if the group has failed.
fn group_failure_reason(group: &Value) -> Option<&str> {
    let last_line = group["log"].as_array().and_then(|log| log.last()?["message"].as_str());
    (group["status"] == "FAILED").then(|| last_line.unwrap_or("no text"))
}

/// Returns whether the response to a read of a group reports that it failed.
pub(super) fn is_failed_group(response: &HttpResponse) -> bool {
    response.status == 200
        && serde_json::from_slice::<Value>(&response.body).is_ok_and(|group| group_failure_reason(&group).is_some())
}

/// Returns the outcome for the status that a message has in the response to its send request.
fn status_outcome(
    code: &str,
    id: &str,
    text: String,
    retry_after: Option<Duration>,
    fallback: Fallback,
) -> SendOutcome {
    match delivery_state_of(code) {
        // SOLAPI sends a text message instead, and a query will find it.
        DeliveryState::Failed if fallback == Fallback::TextMessage && was_accepted_for_sending(code) => {
            SendOutcome::Unknown { error: format!("{code}: {text}") }
        }
        DeliveryState::Failed if is_server_error(code) => {
            SendOutcome::Later { after: retry_after, error: format!("{code}: {text}").into() }
        }
        DeliveryState::Failed => SendOutcome::Rejected { code: code.to_owned(), message: text },
        // `provider_id` is SOLAPI's id of the message.
        DeliveryState::Pending | DeliveryState::Delivered => SendOutcome::Accepted { provider_id: id.to_owned() },
    }
}

/// The response to a send request.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SendResponse {
    /// The messages that were not accepted.
    failed_message_list: Vec<MessageResult>,
    #[serde(default)]
    message_list: Vec<MessageResult>,
    #[serde(default)]
    group_info: Value,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct MessageResult {
    message_id: Option<String>,
    status_code: Option<String>,
    status_message: Option<String>,
    custom_fields: Option<BTreeMap<String, Value>>,
    to: Option<String>,
}

impl MessageResult {
    fn tag(&self) -> Option<&str> {
        self.custom_fields.as_ref()?.get(TAG_FIELD)?.as_str()
    }

    fn to_outcome(&self, message: &PreparedMessage, retry_after: Option<Duration>) -> SendOutcome {
        let text = sanitize_provider_text(self.status_message.as_deref().unwrap_or("no text"), &message.to);
        match (self.message_id.as_deref(), self.status_code.as_deref()) {
            (Some(id), Some(code)) if !id.is_empty() => status_outcome(code, id, text, retry_after, message.fallback),
            // A rejected message needs no id.
            (_, Some(code)) if delivery_state_of(code) == DeliveryState::Failed => {
                status_outcome(code, "", text, retry_after, message.fallback)
            }
            _ => SendOutcome::Unknown { error: format!("the result has no message id or no status: {text}") },
        }
    }
}

/// Returns the outcome of each message of a call, in order. Returns `None` if SOLAPI rejected a call of several
/// messages for what may be the fault of one.
pub(super) fn batch_outcomes(response: &HttpResponse, messages: &[&PreparedMessage]) -> Option<Vec<SendOutcome>> {
    let unknown = |error: String| Some(vec![SendOutcome::Unknown { error }; messages.len()]);
    if !(200..=299).contains(&response.status) {
        let outcomes: Vec<_> = messages.iter().map(|message| error_outcome(response, &message.to)).collect();
        let may_concern_one_message =
            matches!(&outcomes[..], [SendOutcome::Rejected { code, .. }, _, ..] if !is_about_account(code));
        return (!may_concern_one_message).then_some(outcomes);
    }
    let parsed: SendResponse = match serde_json::from_slice(&response.body) {
        Ok(parsed) => parsed,
        Err(error) => return unknown(format!("unreadable response: {error}")),
    };
    let accepted = by_tag(&parsed.message_list);
    let rejected = by_tag(&parsed.failed_message_list);
    let outcome = |message: &PreparedMessage| {
        let tag = message.idempotency_key_hash.as_str();
        let reported = rejected.get(tag).or_else(|| accepted.get(tag)).copied();
        let reported = reported.or_else(|| parsed.rejected_without_tag(message, messages));
        let is_queued = reported.is_none_or(|result| result.status_code.as_deref() == Some(QUEUED_STATUS_CODE));
        match (group_failure_reason(&parsed.group_info), reported) {
            (Some(reason), _) if is_queued => SendOutcome::Rejected {
                code: GROUP_FAILED.to_owned(),
                message: sanitize_provider_text(reason, &message.to),
            },
            (_, Some(result)) => result.to_outcome(message, response.retry_after),
            (_, None) => SendOutcome::Unknown { error: "the response has no result for this message".to_owned() },
        }
    };
    Some(messages.iter().copied().map(outcome).collect())
}

fn by_tag(reported: &[MessageResult]) -> BTreeMap<&str, &MessageResult> {
    reported.iter().filter_map(|result| Some((result.tag()?, result))).collect()
}

impl SendResponse {
    /// Finds a rejected message that is listed without its `customFields`. It is identified by the recipient's phone
    /// number, if no other message of the call has that number.
    fn rejected_without_tag(&self, message: &PreparedMessage, messages: &[&PreparedMessage]) -> Option<&MessageResult> {
        let to = message.body.to.as_str();
        let reported = self
            .failed_message_list
            .iter()
            .find(|result| result.tag().is_none() && result.to.as_deref() == Some(to))?;
        (messages.iter().filter(|other| other.body.to == to).count() == 1).then_some(reported)
    }
}

#[cfg(test)]
mod tests {
    use super::super::body::MessageBody;
    use super::super::fixtures::{http_response, recipient};
    use super::super::list::parse_page;
    use super::super::parse_reports;
    use super::*;
    use proptest::prelude::*;

    fn ready(tag: &str, number: &str, fallback: Fallback) -> PreparedMessage {
        let body = MessageBody { to: number.to_owned(), ..MessageBody::default() };
        PreparedMessage { body, idempotency_key_hash: tag.to_owned(), to: recipient(), fallback, deadline: None }
    }

    /// Judges the response to a call with one message, whose tag is "a".
    fn judge_one(answer: &HttpResponse, fallback: Fallback) -> SendOutcome {
        batch_outcomes(answer, &[&ready("a", "1", fallback)]).expect("an outcome").remove(0)
    }

    /// Returns a response in which the message with the tag "a" has these fields.
    fn response(fields: &str, group_status: &str) -> String {
        format!(
            r#"{{"failedMessageList":[],"groupInfo":{{"status":"{group_status}","log":[{{"message":"한도"}}]}},
                "messageList":[{{{fields},"customFields":{{"bosingakTag":"a"}}}}]}}"#
        )
    }

    fn word(outcome: &SendOutcome) -> String {
        match outcome {
            SendOutcome::Accepted { provider_id } => format!("accepted {provider_id}"),
            SendOutcome::Rejected { code, .. } => format!("rejected {code}"),
            SendOutcome::Unregistered => "unregistered".into(),
            SendOutcome::Later { after, .. } => {
                let word = if outcome.is_throttled() { "throttled" } else { "later" };
                format!("{word} {}", after.map_or(0, |after| after.as_secs()))
            }
            SendOutcome::Unknown { .. } => "unknown".into(),
        }
    }

    #[test]
    fn responses_are_classified() {
        let status = |code: &str| format!(r#""messageId":"M1","statusCode":"{code}","statusMessage":"말""#);
        let taken = |code: &str| response(&status(code), "SENDING");
        let error = |code: &str| format!(r#"{{"errorCode":"{code}","errorMessage":"말"}}"#);
        let seven = Some(Duration::from_secs(7));
        for (status, after, body, expected) in [
            (200, None, taken("2000"), "accepted M1"),
            (200, None, taken("3000"), "accepted M1"),
            (200, None, taken("4000"), "accepted M1"),
            (200, None, taken("1062"), "rejected 1062"),
            (200, None, taken("2230"), "rejected 2230"),
            (200, None, taken("3104"), "rejected 3104"),
            (200, None, taken("1024"), "later 0"),
            (200, None, response(&status("2000"), "FAILED"), "rejected group_failed"),
            (200, None, response(&status("1061"), "FAILED"), "rejected 1061"),
            (200, None, response(&status("3000"), "FAILED"), "accepted M1"),
            (200, None, response(r#""messageId":"M1""#, "SENDING"), "unknown"),
            (200, None, response(r#""statusCode":"2000""#, "SENDING"), "unknown"),
            (200, None, "<html>".into(), "unknown"),
            (200, None, String::new(), "unknown"),
            (302, None, String::new(), "unknown"),
            (400, None, error("ValidationError"), "rejected ValidationError"),
            (400, None, "<html>".into(), "rejected HTTP 400"),
            (402, None, error("NotEnoughBalance"), "rejected NotEnoughBalance"),
            (403, None, error("SignatureDoesNotMatch"), "rejected SignatureDoesNotMatch"),
            (403, None, error("RequestTimeTooSkewed"), "later 0"),
            (403, None, error("DuplicatedSignature"), "later 0"),
            (403, None, error("BrandNew"), "rejected HTTP 403 BrandNew"),
            (401, None, String::new(), "rejected HTTP 401"),
            (404, None, error("ResourceNotFound"), "rejected ResourceNotFound"),
            (429, seven, error("TooManyRequests"), "throttled 7"),
            (408, None, String::new(), "later 0"),
            (500, None, error("InternalServerError"), "unknown"),
            (502, None, "<html>".into(), "unknown"),
            (503, seven, String::new(), "unknown"),
        ] {
            let outcome = judge_one(&http_response(status, after, &body), Fallback::None);
            assert_eq!(word(&outcome), expected, "{status} {body}");
        }
        // The caller must not retry or try the next channel when SOLAPI sends a text message itself.
        for (code, expected) in [
            ("2000", "accepted M1"),
            ("1062", "rejected 1062"),
            ("1024", "later 0"),
            ("2024", "unknown"),
            ("2230", "unknown"),
            ("3104", "unknown"),
        ] {
            let outcome = judge_one(&http_response(200, None, &taken(code)), Fallback::TextMessage);
            assert_eq!(word(&outcome), expected, "{code}");
        }
    }

    /// Fails if a message gets the outcome of another, or if the rejection of a whole call is blamed on each of its
    /// messages.
    #[test]
    fn each_message_of_a_batch_gets_its_own_outcome() {
        let none = Fallback::None;
        let messages = [
            ready("a", "1", none),
            ready("b", "2", none),
            ready("c", "3", none),
            ready("d", "4", none),
            ready("e", "5", none),
            ready("f", "5", none),
            ready("g", "6", Fallback::TextMessage),
        ];
        let body = r#"{
            "failedMessageList": [
                {"to":"2","statusCode":"1062","statusMessage":"발신번호 미등록","customFields":{"bosingakTag":"b"}},
                {"to":"3","statusCode":"1024"}, {"to":"5","statusCode":"1061"}],
            "messageList": [
                {"messageId":"M7","statusCode":"3104","customFields":{"bosingakTag":"g"}},
                {"messageId":"M1","statusCode":"2000","customFields":{"bosingakTag":"a"}}],
            "groupInfo": {"count": {"total": 7}}}"#;
        let words = |status, after, body: &str| {
            let outcomes = batch_outcomes(&http_response(status, after, body), &messages.each_ref())?;
            Some(outcomes.iter().map(word).collect::<Vec<_>>())
        };
        let expected = ["accepted M1", "rejected 1062", "later 0", "unknown", "unknown", "unknown", "unknown"];
        assert_eq!(words(200, None, body), Some(expected.map(str::to_owned).to_vec()));
        let all = |word: &str| Some(vec![word.to_owned(); messages.len()]);
        assert_eq!(words(200, None, "<html>"), all("unknown"));
        assert_eq!(words(502, None, "<html>"), all("unknown"));
        assert_eq!(words(429, Some(Duration::from_secs(7)), ""), all("throttled 7"));
        assert_eq!(words(400, None, r#"{"errorCode":"ValidationError"}"#), None);
        assert_eq!(words(402, None, r#"{"errorCode":"NotEnoughBalance"}"#), all("rejected NotEnoughBalance"));
        let key = r#"{"errorCode":"InvalidAPIKey"}"#;
        assert_eq!(words(403, None, key), all("rejected InvalidAPIKey"));
    }

    proptest! {
        #[test]
        fn no_response_panics_or_is_accepted_without_an_id(status in 0u16..1_000, body in "\\PC{0,80}") {
            let outcome = judge_one(&http_response(status, None, &body), Fallback::TextMessage);
            prop_assert!(!matches!(outcome, SendOutcome::Accepted { .. }), "{:?}", outcome);
            let _ = parse_reports(body.as_bytes());
            let _ = parse_page(&http_response(status, None, &body), &recipient());
        }
    }
}
