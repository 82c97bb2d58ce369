//! What answers of SOLAPI mean. No input makes any of this panic.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;

use super::TAG_FIELD;
use super::batch::Ready;
use crate::providers::address::Address;
use crate::providers::endpoint::Answer;
use crate::providers::message::{SendOutcome, first_of, said};

/// The status of a message that SOLAPI has accepted and not yet passed to a carrier.
const QUEUED: &str = "2000";
/// Our code for a message whose group failed, as every group does over the daily quota.
const GROUP_FAILED: &str = "group_failed";
/// The wait after a failed group. A quota does not return soon, and each attempt leaves a group in SOLAPI's console.
const GROUP_RETRY_AFTER: Duration = Duration::from_secs(300);

/// The body of an error response.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct ErrorAnswer {
    error_code: Option<String>,
    error_message: Option<String>,
}

/// SOLAPI's own reaction to a message that fails after it was accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fallback {
    None,
    /// It sends a text message.
    Text,
}

fn judge_error(answer: &Answer, to: &Address) -> SendOutcome {
    let (status, after, body) = (answer.status, answer.retry_after, String::from_utf8_lossy(&answer.body));
    // If the body cannot be parsed, the HTTP status decides alone.
    let answer: ErrorAnswer = serde_json::from_str(&body).unwrap_or_default();
    let text = first_of(&[answer.error_message.as_deref(), Some(&body)], "no text");
    let text = said(&text, to);
    let error = format!("HTTP {status}: {text}");
    let code = || match answer.error_code.clone() {
        // The status shows that it is about the account, even if the code is unknown.
        Some(code) if (401..=403).contains(&status) && !is_about_account(&code) => format!("HTTP {status} {code}"),
        Some(code) => code,
        None => format!("HTTP {status}"),
    };
    match status {
        // The request was not processed. A retry gets a new signature.
        408 | 425 | 429 => SendOutcome::Later { after, error },
        403 if matches!(answer.error_code.as_deref(), Some("RequestTimeTooSkewed" | "DuplicatedSignature")) => {
            SendOutcome::Later { after, error }
        }
        400..=499 => SendOutcome::Rejected { code: code(), message: text },
        // A proxy responded, or the server failed while it processed the request.
        _ => SendOutcome::Unknown { error },
    }
}

/// Returns whether a code is about the account, not the message: its balance, keys, permissions, or registered numbers
/// and channels.
pub(super) fn is_about_account(code: &str) -> bool {
    const CODES: [&str; 15] = [
        GROUP_FAILED,
        "NotEnoughBalance",
        "InvalidAPIKey",
        "SignatureDoesNotMatch",
        // Unknown account; no balance; unknown KakaoTalk channel; the sender is not registered, or is blocked by the
        // authorities.
        "1020",
        "1030",
        "1041",
        "1062",
        "1064",
        // The same problems when they are detected after acceptance, and 2063: the account is blocked.
        "2062",
        "2063",
        "2064",
        "2230",
        "3101",
        "3106",
    ];
    CODES.contains(&code) || ["HTTP 401", "HTTP 402", "HTTP 403"].iter().any(|status| code.starts_with(status))
}

pub(super) fn account_retry_after(code: &str) -> Duration {
    if code == GROUP_FAILED { GROUP_RETRY_AFTER } else { Duration::ZERO }
}

/// Returns the last line of a group's log if the group has failed.
fn group_failure(group: &Value) -> Option<&str> {
    let last_line = group["log"].as_array().and_then(|log| log.last()?["message"].as_str());
    (group["status"] == "FAILED").then(|| last_line.unwrap_or("no text"))
}

/// Returns whether the response to a read of a group reports that it failed.
pub(super) fn is_failed_group(answer: &Answer) -> bool {
    answer.status == 200 && serde_json::from_slice::<Value>(&answer.body).is_ok_and(|it| group_failure(&it).is_some())
}

/// Returns the outcome for the status that a message has in the response to its send request.
fn judge_status(code: &str, id: &str, text: String, after: Option<Duration>, fallback: Fallback) -> SendOutcome {
    match progress_of(code) {
        // SOLAPI sends a text message instead, and a query will find it.
        Progress::Failed if fallback == Fallback::Text && was_taken(code) => {
            SendOutcome::Unknown { error: format!("{code}: {text}") }
        }
        Progress::Failed if server_error(code) => SendOutcome::Later { after, error: format!("{code}: {text}") },
        Progress::Failed => SendOutcome::Rejected { code: code.to_owned(), message: text },
        Progress::Open | Progress::Delivered => SendOutcome::Accepted { provider_id: id.to_owned() },
    }
}

/// The response to a send request.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ManyAnswer {
    /// The messages that were not accepted.
    failed_message_list: Vec<OneOfMany>,
    #[serde(default)]
    message_list: Vec<OneOfMany>,
    #[serde(default)]
    group_info: Value,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct OneOfMany {
    message_id: Option<String>,
    status_code: Option<String>,
    status_message: Option<String>,
    custom_fields: Option<BTreeMap<String, Value>>,
    to: Option<String>,
}

impl OneOfMany {
    fn tag(&self) -> Option<&str> {
        self.custom_fields.as_ref()?.get(TAG_FIELD)?.as_str()
    }

    fn judge(&self, message: &Ready, after: Option<Duration>) -> SendOutcome {
        let text = said(self.status_message.as_deref().unwrap_or("no text"), &message.to);
        match (self.message_id.as_deref(), self.status_code.as_deref()) {
            (Some(id), Some(code)) if !id.is_empty() => judge_status(code, id, text, after, message.fallback),
            // A rejected message needs no id.
            (_, Some(code)) if progress_of(code) == Progress::Failed => {
                judge_status(code, "", text, after, message.fallback)
            }
            _ => SendOutcome::Unknown { error: format!("an answer that is none: {text}") },
        }
    }
}

/// Returns the outcome of each message of a call, in order. Returns `None` if SOLAPI rejected a call of several
/// messages for what may be the fault of one.
pub(super) fn judge_many(answer: &Answer, messages: &[&Ready]) -> Option<Vec<SendOutcome>> {
    let unknown = |error: String| Some(vec![SendOutcome::Unknown { error }; messages.len()]);
    if !(200..=299).contains(&answer.status) {
        let outcomes: Vec<_> = messages.iter().map(|message| judge_error(answer, &message.to)).collect();
        let is_about_one =
            matches!(&outcomes[..], [SendOutcome::Rejected { code, .. }, _, ..] if !is_about_account(code));
        return (!is_about_one).then_some(outcomes);
    }
    let many: ManyAnswer = match serde_json::from_slice(&answer.body) {
        Ok(many) => many,
        Err(error) => return unknown(format!("an answer that is none: {error}")),
    };
    let (taken, refused) = (by_tag(&many.message_list), by_tag(&many.failed_message_list));
    let outcome = |message: &Ready| {
        let tag = message.tag.as_str();
        let told = refused.get(tag).or_else(|| taken.get(tag)).copied();
        let told = told.or_else(|| many.refused_without_tag(message, messages));
        let is_queued = told.is_none_or(|one| one.status_code.as_deref() == Some(QUEUED));
        match (group_failure(&many.group_info), told) {
            (Some(reason), _) if is_queued => {
                SendOutcome::Rejected { code: GROUP_FAILED.to_owned(), message: said(reason, &message.to) }
            }
            (_, Some(one)) => one.judge(message, answer.retry_after),
            (_, None) => SendOutcome::Unknown { error: "the answer does not speak of it".to_owned() },
        }
    };
    Some(messages.iter().copied().map(outcome).collect())
}

fn by_tag(told: &[OneOfMany]) -> BTreeMap<&str, &OneOfMany> {
    told.iter().filter_map(|one| Some((one.tag()?, one))).collect()
}

impl ManyAnswer {
    /// Finds a rejected message that is listed without its `customFields`. It is identified by its number, if no other
    /// message of the call has that number.
    fn refused_without_tag(&self, message: &Ready, messages: &[&Ready]) -> Option<&OneOfMany> {
        let to = message.body.to.as_str();
        let told = self.failed_message_list.iter().find(|one| one.tag().is_none() && one.to.as_deref() == Some(to))?;
        (messages.iter().filter(|other| other.body.to == to).count() == 1).then_some(told)
    }
}

/// The delivery status of a message, ordered from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Progress {
    Failed,
    Open,
    Delivered,
}

impl Progress {
    pub(super) fn delivered(self) -> Option<bool> {
        match self {
            Progress::Failed => Some(false),
            Progress::Open => None,
            Progress::Delivered => Some(true),
        }
    }
}

/// Classifies a status code. 2000 and 3000 are pending, 4000 is delivered, and all other codes from 1xxx to 3xxx are
/// failures. An unknown kind of code counts as pending.
fn progress_of(status_code: &str) -> Progress {
    match status_code {
        "2000" | "3000" => Progress::Open,
        "4000" => Progress::Delivered,
        code if code.len() == 4 && code.starts_with(['1', '2', '3']) => Progress::Failed,
        _ => Progress::Open,
    }
}

/// Returns whether SOLAPI had accepted the message. Only the failures 1xxx occur before that.
fn was_taken(status_code: &str) -> bool {
    !status_code.starts_with('1')
}

/// Returns whether a code is an internal error of SOLAPI, which is not caused by the message.
fn server_error(status_code: &str) -> bool {
    matches!(status_code, "1024" | "2024")
}

/// A message in the list or in a delivery report.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct StoredMessage {
    message_id: Option<String>,
    #[serde(rename = "type")]
    kind: Option<String>,
    status_code: Option<String>,
    custom_fields: Option<BTreeMap<String, Value>>,
    kakao_options: Option<Value>,
    to: Option<String>,
    date_created: Option<String>,
    group_id: Option<String>,
}

impl StoredMessage {
    fn progress(&self) -> Progress {
        self.status_code.as_deref().map_or(Progress::Open, progress_of)
    }

    /// Returns its group while it has not left SOLAPI. Only the group shows whether it ever will.
    fn queued_in(&self) -> Option<&str> {
        self.group_id.as_deref().filter(|_| self.status_code.as_deref() == Some(QUEUED))
    }

    /// Returns whether this is a failed AlimTalk, for which SOLAPI sends a text message.
    fn is_replaced(&self) -> bool {
        let options = self.kakao_options.as_ref();
        let is_off = options.and_then(|options| options.get("disableSms")).and_then(Value::as_bool);
        let has_failed = self.progress() == Progress::Failed && self.status_code.as_deref().is_some_and(was_taken);
        self.kind.as_deref() == Some("ATA") && has_failed && is_off != Some(true)
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Page {
    message_list: BTreeMap<String, StoredMessage>,
    #[serde(default)]
    pub(super) next_key: Option<String>,
}

/// The status of a message that was looked up by its id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Taken<'a> {
    /// The message has this status.
    Is(Progress),
    /// It has not left SOLAPI, and never will if this group has failed.
    Queued { group: &'a str },
    /// It failed, and SOLAPI sends a text message instead, with this number and tag and no earlier than `since`.
    Replaced { to: &'a str, tag: &'a str, since: &'a str },
}

/// A message that a search by tag has found. Messages are ordered by their progress.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Found {
    pub(super) progress: Progress,
    pub(super) message_id: String,
    is_replaced: bool,
    is_text: bool,
    /// Its group, while it has not left SOLAPI.
    pub(super) queued_in: Option<String>,
    /// It failed because of the account, and nothing replaces it.
    pub(super) is_account_failure: bool,
}

impl Page {
    /// Returns the status of the message with this id, or `None` if it is not listed.
    pub(super) fn result_of(&self, id: &str) -> Option<Taken<'_>> {
        let message = self.message_list.get(id)?;
        let tag = message.custom_fields.as_ref().and_then(|fields| fields.get(TAG_FIELD)?.as_str());
        Some(match (&message.to, tag, &message.date_created) {
            (Some(to), Some(tag), Some(since)) if message.is_replaced() => Taken::Replaced { to, tag, since },
            _ => message.queued_in().map_or(Taken::Is(message.progress()), |group| Taken::Queued { group }),
        })
    }

    /// Returns the messages that have this tag and one of these types.
    pub(super) fn with_tag(&self, tag_field: &str, tag: &str, types: &[&str]) -> impl Iterator<Item = Found> {
        let ours = move |message: &&StoredMessage| {
            let fields = message.custom_fields.as_ref();
            let value = fields.and_then(|fields| fields.get(tag_field)).and_then(|value| value.as_str());
            // A message that was just accepted may be listed without a type.
            value == Some(tag) && message.kind.as_deref().is_none_or(|kind| types.contains(&kind))
        };
        self.message_list.iter().filter(move |(_, message)| ours(message)).map(|(id, message)| Found {
            progress: message.progress(),
            message_id: message.message_id.clone().unwrap_or_else(|| id.clone()),
            is_replaced: message.is_replaced(),
            is_text: matches!(message.kind.as_deref(), Some("SMS" | "LMS")),
            queued_in: message.queued_in().map(str::to_owned),
            is_account_failure: !message.is_replaced() && message.status_code.as_deref().is_some_and(is_about_account),
        })
    }
}

/// Combines all messages that are listed with one tag into a provider id and a status. Returns `None` if there are
/// none.
///
/// If a message was sent twice, the copy with the best status counts. A failed AlimTalk counts as pending until the
/// text message that replaces it is listed too. SOLAPI does not publish how long that takes, and a caller that saw a
/// failure meanwhile would send a second text message.
pub(super) fn fate(listed: Vec<Found>) -> Option<(String, Progress)> {
    let replaced = listed.iter().filter(|found| found.is_replaced).count();
    let replacements = listed.iter().filter(|found| found.is_text).count();
    let best = listed.into_iter().max()?;
    let progress = if replaced > replacements { best.progress.max(Progress::Open) } else { best.progress };
    Some((best.message_id, progress))
}

pub(super) fn read_page(answer: &Answer, to: &Address) -> Result<Page, String> {
    if answer.status != 200 {
        return Err(format!("HTTP {}: {}", answer.status, said(&String::from_utf8_lossy(&answer.body), to)));
    }
    let mut page: Page =
        serde_json::from_slice(&answer.body).map_err(|error| format!("a list that is none: {error}"))?;
    page.next_key = page.next_key.filter(|key| !key.is_empty());
    Ok(page)
}

/// A delivery report, which SOLAPI posts to the webhook that the account has set for message reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The provider's id of the message.
    pub provider_id: String,
    /// The [`tag`](crate::providers::message::tag) of the message, or `None` if this adapter did not send it.
    pub tag: Option<String>,
    /// Whether the message reached the recipient. It is `None` while the delivery is pending, and for a failed AlimTalk
    /// that a text message replaces.
    pub delivered: Option<bool>,
    /// SOLAPI's four-digit status code, for operators.
    pub status_code: String,
}

/// Parses the body of a message report, which is an array of messages. Returns a description of the problem if the body
/// does not have the documented format.
///
/// The same report may arrive more than once, and before the response to the send. It is not authenticated, so confirm
/// it with [`query`](crate::providers::message::MessageProvider::query) before you act on it.
pub fn parse_reports(body: &[u8]) -> Result<Vec<Report>, String> {
    let messages: Vec<StoredMessage> =
        serde_json::from_slice(body).map_err(|error| format!("an array of messages is expected: {error}"))?;
    let report = |message: StoredMessage| {
        let tag = message.custom_fields.as_ref().and_then(|fields| fields.get(super::TAG_FIELD));
        let tag = tag.and_then(|tag| tag.as_str()).map(str::to_owned);
        let delivered = message.progress().delivered().filter(|_| !message.is_replaced());
        let status_code = message.status_code.ok_or("statusCode: four digits are expected")?;
        Ok(Report {
            provider_id: message.message_id.filter(|id| !id.is_empty()).ok_or("messageId: a text is expected")?,
            tag,
            delivered,
            status_code,
        })
    };
    messages.into_iter().map(report).collect()
}

#[cfg(test)]
mod tests {
    use super::super::body::Body;
    use super::*;
    use proptest::prelude::*;

    fn answer(status: u16, retry_after: Option<Duration>, body: &str) -> Answer {
        Answer { status, retry_after, body: body.as_bytes().to_vec() }
    }

    fn to() -> Address {
        Address::phone("010-1234-5678").expect("a number")
    }

    fn ready(tag: &str, number: &str, fallback: Fallback) -> Ready {
        let body = Body { to: number.to_owned(), ..Body::default() };
        Ready { body, tag: tag.to_owned(), to: to(), fallback, deadline: None }
    }

    /// Judges the response to a call with one message, whose tag is "a".
    fn judge_one(answer: &Answer, fallback: Fallback) -> SendOutcome {
        judge_many(answer, &[&ready("a", "1", fallback)]).expect("an outcome").remove(0)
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
            SendOutcome::Later { after, .. } => format!("later {}", after.map_or(0, |after| after.as_secs())),
            SendOutcome::Unknown { .. } => "unknown".into(),
        }
    }

    #[test]
    fn answers_are_told_apart() {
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
            (429, seven, error("TooManyRequests"), "later 7"),
            (408, None, String::new(), "later 0"),
            (500, None, error("InternalServerError"), "unknown"),
            (502, None, "<html>".into(), "unknown"),
            (503, seven, String::new(), "unknown"),
        ] {
            let outcome = judge_one(&answer(status, after, &body), Fallback::None);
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
            let outcome = judge_one(&answer(200, None, &taken(code)), Fallback::Text);
            assert_eq!(word(&outcome), expected, "{code}");
        }
    }

    /// Fails if a message gets the outcome of another, or if the rejection of a whole call is blamed on each of its
    /// messages.
    #[test]
    fn each_of_many_is_told_its_own() {
        let none = Fallback::None;
        let messages = [
            ready("a", "1", none),
            ready("b", "2", none),
            ready("c", "3", none),
            ready("d", "4", none),
            ready("e", "5", none),
            ready("f", "5", none),
            ready("g", "6", Fallback::Text),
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
            let outcomes = judge_many(&answer(status, after, body), &messages.each_ref())?;
            Some(outcomes.iter().map(word).collect::<Vec<_>>())
        };
        let expected = ["accepted M1", "rejected 1062", "later 0", "unknown", "unknown", "unknown", "unknown"];
        assert_eq!(words(200, None, body), Some(expected.map(str::to_owned).to_vec()));
        let all = |word: &str| Some(vec![word.to_owned(); messages.len()]);
        assert_eq!(words(200, None, "<html>"), all("unknown"));
        assert_eq!(words(502, None, "<html>"), all("unknown"));
        assert_eq!(words(429, Some(Duration::from_secs(7)), ""), all("later 7"));
        assert_eq!(words(400, None, r#"{"errorCode":"ValidationError"}"#), None);
        assert_eq!(words(402, None, r#"{"errorCode":"NotEnoughBalance"}"#), all("rejected NotEnoughBalance"));
        let key = r#"{"errorCode":"InvalidAPIKey"}"#;
        assert_eq!(words(403, None, key), all("rejected InvalidAPIKey"));
    }

    #[test]
    fn what_refuses_everybody_is_told_from_what_refuses_one() {
        for code in ["NotEnoughBalance", "InvalidAPIKey", "HTTP 403 BrandNew", "HTTP 401", "1030", "1062", "2230"] {
            assert!(is_about_account(code), "{code}");
        }
        for code in ["ValidationError", "HTTP 400", "1029", "1060", "1061", "3104", "invalid_message"] {
            assert!(!is_about_account(code), "{code}");
        }
    }

    fn listed(messages: &[String], tag: &str, types: &[&str]) -> Option<(String, Option<bool>)> {
        let entries: Vec<_> = messages.iter().enumerate().map(|(i, message)| format!("\"M{i}\":{message}")).collect();
        let body = format!(r#"{{"startKey":null,"limit":20,"messageList":{{{}}}}}"#, entries.join(","));
        let page = read_page(&answer(200, None, &body), &to()).expect("a page");
        fate(page.with_tag("t", tag, types).collect()).map(|(id, progress)| (id, progress.delivered()))
    }

    fn message(kind: &str, code: &str, tag: &str) -> String {
        format!(
            r#"{{"messageId":"{kind}{code}","type":{kind:?},"statusCode":"{code}","customFields":{{"t":"{tag}"}}}}"#
        )
    }

    #[test]
    fn what_is_found_is_ours_and_the_one_that_got_furthest() {
        let messages = [message("SMS", "3104", "a"), message("SMS", "4000", "a"), message("SMS", "2000", "a")];
        assert_eq!(listed(&messages, "a", &["SMS"]), Some(("SMS4000".into(), Some(true))));
        assert_eq!(listed(&messages, "b", &["SMS"]), None);
        assert_eq!(listed(&messages, "a", &["ATA"]), None);
        assert_eq!(listed(&[], "a", &["SMS"]), None);
        let untyped = r#"{"type":null,"statusCode":null,"customFields":{"t":"a"}}"#.to_owned();
        assert_eq!(listed(&[untyped], "a", &["SMS"]), Some(("M0".into(), None)));
        assert!(
            read_page(&answer(500, None, "to 010-1234-5678"), &to())
                .is_err_and(|error| error == "HTTP 500: to (address)")
        );
        assert!(read_page(&answer(200, None, "[]"), &to()).is_err());
    }

    /// Fails if an AlimTalk counts as failed while a text message replaces it.
    #[test]
    fn an_alimtalk_that_failed_is_where_its_replacement_is() {
        let fate = |codes: &[(&str, &str)]| {
            let messages: Vec<_> = codes.iter().map(|(kind, code)| message(kind, code, "a")).collect();
            listed(&messages, "a", &["ATA", "SMS", "LMS"]).expect("found").1
        };
        assert_eq!(fate(&[("ATA", "3104")]), None);
        assert_eq!(fate(&[("ATA", "3104"), ("LMS", "3000")]), None);
        assert_eq!(fate(&[("ATA", "3104"), ("LMS", "4000")]), Some(true));
        assert_eq!(fate(&[("ATA", "3104"), ("SMS", "3047")]), Some(false));
        // The text message is listed instead of the AlimTalk.
        assert_eq!(fate(&[("SMS", "3047")]), Some(false));
        // A rejected AlimTalk is not replaced.
        assert_eq!(fate(&[("ATA", "1062")]), Some(false));
        // It was sent twice, and the second replacement is not listed yet.
        assert_eq!(fate(&[("ATA", "3104"), ("SMS", "3047"), ("ATA", "3104")]), None);
        let alone = r#"{"type":"ATA","statusCode":"3104","customFields":{"t":"a"},"kakaoOptions":{"disableSms":true}}"#;
        assert_eq!(listed(&[alone.to_owned()], "a", &["ATA"]), Some(("M0".into(), Some(false))));
    }

    /// Fails if a number counts as unreachable while a text message to it is pending.
    #[test]
    fn an_alimtalk_that_failed_is_looked_for_by_its_replacement() {
        let rest = r#""to":"01012345678","dateCreated":"2027-02-13T15:00:00.000Z","customFields":{"bosingakTag":"a"}"#;
        let body = format!(
            r#"{{"messageList":{{
                "M1":{{"type":"ATA","statusCode":"3104",{rest}}}, "M2":{{"type":"SMS","statusCode":"3104",{rest}}},
                "M3":{{"type":"ATA","statusCode":"4000",{rest}}}, "M4":{{"type":"SMS","statusCode":"3000",{rest}}}}}}}"#
        );
        let page = read_page(&answer(200, None, &body), &to()).expect("a page");
        let replaced = Taken::Replaced { to: "01012345678", tag: "a", since: "2027-02-13T15:00:00.000Z" };
        for (id, expected) in [
            ("M1", Some(replaced)),
            ("M2", Some(Taken::Is(Progress::Failed))),
            ("M3", Some(Taken::Is(Progress::Delivered))),
            ("M4", Some(Taken::Is(Progress::Open))),
            ("M5", None),
        ] {
            assert_eq!(page.result_of(id), expected, "{id}");
        }
    }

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

    proptest! {
        #[test]
        fn no_answer_panics_or_is_taken_without_an_id(status in 0u16..1_000, body in "\\PC{0,80}") {
            let outcome = judge_one(&answer(status, None, &body), Fallback::Text);
            prop_assert!(!matches!(outcome, SendOutcome::Accepted { .. }), "{:?}", outcome);
            let _ = parse_reports(body.as_bytes());
            let _ = read_page(&answer(status, None, &body), &to());
        }
    }
}
