//! Parses the account's message list, and derives the status of a message from it. No input causes a panic.
//!
//! An *AlimTalk* (type `ATA`) is a KakaoTalk notification. If it fails, SOLAPI *replaces* it with a text message that
//! has the same tag. A *group* consists of the messages of one send call, and can fail as a whole.
//!
//! SOLAPI does not document how it lists a replacement, so three forms are accepted:
//!
//! 1. It is a second message, of type `SMS` or `LMS`. The AlimTalk keeps its error.
//! 2. The AlimTalk itself gets the type and the status of the text message.
//! 3. The AlimTalk keeps its type, and gets `replacement: true` and the status of the text message.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use serde::Deserialize;
use serde_json::Value;

use super::TAG_FIELD;
use super::status::{
    DeliveryState, QUEUED_STATUS_CODE, delivery_state_of, is_account_or_server_error, is_kakao_failure,
    was_accepted_for_sending,
};
use crate::TemporaryError;
use crate::address::Address;
use crate::endpoint::HttpResponse;
use crate::message::sanitize_provider_text;

/// A [`tag`](crate::message::tag), the hash of a message's idempotency key, as a number.
pub(super) type Tag = u128;

/// Returns `None` if the text is not a tag.
pub(super) fn parse_tag(text: &str) -> Option<Tag> {
    Tag::from_str_radix(text, 16).ok()
}

/// A message in the list or in a delivery report.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct MessageJson {
    pub(super) message_id: Option<String>,
    #[serde(rename = "type")]
    kind: Option<String>,
    pub(super) status_code: Option<String>,
    pub(super) custom_fields: Option<BTreeMap<String, Value>>,
    kakao_options: Option<Value>,
    /// `true` if a text message has replaced an AlimTalk.
    replacement: Value,
    /// A phone number, or an array of them.
    to: Value,
    date_created: Option<String>,
    group_id: Option<String>,
}

impl MessageJson {
    pub(super) fn delivery_state(&self) -> DeliveryState {
        self.status_code.as_deref().map_or(DeliveryState::Pending, delivery_state_of)
    }

    /// Returns whether it failed because of the account or of SOLAPI, and nothing replaces it.
    fn is_account_failure(&self) -> bool {
        let code = self.status_code.as_deref().unwrap_or_default();
        !self.falls_back_to_text() && is_account_or_server_error(code)
    }

    /// Returns the recipient's number. The messages of this adapter have only one.
    fn recipient_number(&self) -> Option<&str> {
        self.to.get(0).unwrap_or(&self.to).as_str()
    }

    fn tag(&self) -> Option<Tag> {
        parse_tag(self.custom_fields.as_ref()?.get(TAG_FIELD)?.as_str()?)
    }

    fn created_at(&self) -> Option<SystemTime> {
        Some(self.date_created.as_deref()?.parse::<jiff::Timestamp>().ok()?.into())
    }

    /// Returns the id of the message's group while the message is queued at SOLAPI. Only the group's status shows
    /// whether it will ever be sent.
    fn group_id_if_queued(&self) -> Option<&str> {
        self.group_id.as_deref().filter(|_| self.status_code.as_deref() == Some(QUEUED_STATUS_CODE))
    }

    /// Returns whether the status is that of a replacement. SOLAPI may set the flag before it has that status, so an
    /// error that only KakaoTalk returns is still the AlimTalk's.
    fn has_status_of_replacement(&self) -> bool {
        self.replacement == true && !self.status_code.as_deref().is_some_and(is_kakao_failure)
    }

    /// Returns whether this is a failed AlimTalk, and does not show the text message that SOLAPI sends for it.
    pub(super) fn falls_back_to_text(&self) -> bool {
        if self.has_status_of_replacement() {
            return false;
        }
        let options = self.kakao_options.as_ref();
        let is_fallback_disabled = options.and_then(|options| options.get("disableSms")).and_then(Value::as_bool);
        let has_failed_after_acceptance = self.delivery_state() == DeliveryState::Failed
            && self.status_code.as_deref().is_some_and(was_accepted_for_sending);
        self.kind.as_deref() == Some("ATA") && has_failed_after_acceptance && is_fallback_disabled != Some(true)
    }
}

/// One page of the message list.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Page {
    message_list: BTreeMap<String, MessageJson>,
    /// The token of the next page.
    #[serde(default)]
    pub(super) next_key: Option<String>,
}

/// The status of a message that was looked up by its id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MessageStatus<'a> {
    /// The message has this status.
    InState(DeliveryState),
    /// It failed because of the account or of SOLAPI.
    AccountFailure {
        code: &'a str,
    },
    /// It has not left SOLAPI, and never will if this group has failed.
    Queued {
        group_id: &'a str,
    },
    ReplacedByText(FailedAlimTalk<'a>),
}

/// An AlimTalk that failed with `code`. SOLAPI sends a text message instead, with this number and tag and no earlier
/// than `since`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FailedAlimTalk<'a> {
    pub(super) code: &'a str,
    pub(super) to: &'a str,
    pub(super) tag: Tag,
    pub(super) since: SystemTime,
}

/// A message that a search by tag has found. Messages are ordered by their delivery state, the best one last.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ListedMessage {
    pub(super) delivery_state: DeliveryState,
    pub(super) message_id: String,
    pub(super) falls_back_to_text: bool,
    pub(super) is_text: bool,
    /// A message that was just accepted may be listed without a type, and is then neither a text nor an AlimTalk.
    pub(super) is_kakao: bool,
    /// The id of the message's group, while the message is queued at SOLAPI.
    pub(super) group_id_if_queued: Option<String>,
    /// It failed because of the account or of SOLAPI, and nothing replaces it.
    pub(super) is_account_failure: bool,
}

impl Page {
    /// Returns the status of the message with this id, or `None` if it is not listed.
    pub(super) fn status_of(&self, id: &str) -> Option<MessageStatus<'_>> {
        let message = self.message_list.get(id)?;
        let code = message.status_code.as_deref().unwrap_or_default();
        Some(match (message.recipient_number(), message.tag(), message.created_at()) {
            (Some(to), Some(tag), Some(since)) if message.falls_back_to_text() => {
                MessageStatus::ReplacedByText(FailedAlimTalk { code, to, tag, since })
            }
            _ if message.is_account_failure() => MessageStatus::AccountFailure { code },
            _ => message.group_id_if_queued().map_or(MessageStatus::InState(message.delivery_state()), |group| {
                MessageStatus::Queued { group_id: group }
            }),
        })
    }

    /// Adds the page that follows this one.
    pub(super) fn append(&mut self, mut next: Page) {
        self.message_list.append(&mut next.message_list);
        self.next_key = next.next_key;
    }

    pub(super) fn group_ids(&self) -> BTreeSet<&str> {
        self.message_list.values().filter_map(|message| message.group_id.as_deref()).collect()
    }

    pub(super) fn message_ids(&self) -> impl Iterator<Item = &str> {
        self.message_list.keys().map(String::as_str)
    }

    /// Returns the messages that have a tag.
    pub(super) fn tagged_messages(&self) -> impl Iterator<Item = (Tag, ListedMessage)> {
        self.message_list.iter().filter_map(|(id, message)| {
            let found = ListedMessage {
                delivery_state: message.delivery_state(),
                message_id: message.message_id.clone().unwrap_or_else(|| id.clone()),
                falls_back_to_text: message.falls_back_to_text(),
                is_text: matches!(message.kind.as_deref(), Some("SMS" | "LMS")),
                is_kakao: message.kind.as_deref() == Some("ATA"),
                group_id_if_queued: message.group_id_if_queued().map(str::to_owned),
                is_account_failure: message.is_account_failure(),
            };
            Some((message.tag()?, found))
        })
    }

    /// Returns the latest time of creation on this page, by SOLAPI's clock.
    pub(super) fn newest_creation_time(&self) -> Option<SystemTime> {
        self.message_list.values().filter_map(MessageJson::created_at).max()
    }
}

/// Combines all messages that are listed with one tag into a provider id and a status. Returns `None` if there are
/// none.
///
/// If a message was sent twice, the copy with the best status counts. A failed AlimTalk counts as pending until the
/// text message that replaces it is listed too. SOLAPI does not publish how long that takes, and a caller that saw a
/// failure meanwhile would send a second text message.
pub(super) fn combined_status(listed: Vec<ListedMessage>) -> Option<(String, DeliveryState)> {
    let replaced = listed.iter().filter(|found| found.falls_back_to_text).count();
    let replacements = listed.iter().filter(|found| found.is_text).count();
    let best = listed.into_iter().max()?;
    let delivery_state =
        if replaced > replacements { best.delivery_state.max(DeliveryState::Pending) } else { best.delivery_state };
    Some((best.message_id, delivery_state))
}

/// Parses the response to a list request. The address `to` is redacted from an error's text.
pub(super) fn parse_page(response: &HttpResponse, to: &Address) -> Result<Page, TemporaryError> {
    if response.status != 200 {
        let text = sanitize_provider_text(&String::from_utf8_lossy(&response.body), to);
        let error = format!("HTTP {}: {text}", response.status);
        return Err(TemporaryError::from_http_status(response.status, error));
    }
    let mut page: Page =
        serde_json::from_slice(&response.body).map_err(|error| format!("unreadable message list: {error}"))?;
    page.next_key = page.next_key.filter(|key| !key.is_empty());
    Ok(page)
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{http_response, recipient};
    use super::*;

    fn search_list(messages: &[String], tag: Tag) -> Option<(String, Option<bool>)> {
        let entries: Vec<_> = messages.iter().enumerate().map(|(i, message)| format!("\"M{i}\":{message}")).collect();
        let body = format!(r#"{{"startKey":null,"limit":20,"messageList":{{{}}}}}"#, entries.join(","));
        let page = parse_page(&http_response(200, None, &body), &recipient()).expect("a page");
        let found = page.tagged_messages().filter(|(its, _)| *its == tag).map(|(_, found)| found);
        combined_status(found.collect()).map(|(id, delivery_state)| (id, delivery_state.is_delivered_if_final()))
    }

    fn message(kind: &str, code: &str, tag: &str) -> String {
        let fields = format!(r#""customFields":{{"bosingakTag":"{tag}"}}"#);
        format!(r#"{{"messageId":"{kind}{code}","type":{kind:?},"statusCode":"{code}",{fields}}}"#)
    }

    #[test]
    fn a_search_matches_the_tag_and_returns_the_best_status() {
        let messages = [message("SMS", "3104", "a"), message("SMS", "4000", "a"), message("SMS", "2000", "a")];
        assert_eq!(search_list(&messages, 0xa), Some(("SMS4000".into(), Some(true))));
        assert_eq!(search_list(&messages, 0xb), None);
        assert_eq!(search_list(&[], 0xa), None);
        let untyped = r#"{"type":null,"statusCode":null,"customFields":{"bosingakTag":"a"}}"#.to_owned();
        assert_eq!(search_list(&[untyped], 0xa), Some(("M0".into(), None)));
        assert!(
            parse_page(&http_response(500, None, "to 010-1234-5678"), &recipient())
                .is_err_and(|error| error == "HTTP 500: to (address)".into())
        );
        assert!(parse_page(&http_response(429, None, ""), &recipient()).is_err_and(|error| error.is_throttled));
        assert!(parse_page(&http_response(200, None, "[]"), &recipient()).is_err());
    }

    /// Fails if an AlimTalk counts as failed while a text message replaces it.
    #[test]
    fn a_failed_alimtalk_has_the_status_of_its_replacement() {
        let combined_status = |codes: &[(&str, &str)]| {
            let messages: Vec<_> = codes.iter().map(|(kind, code)| message(kind, code, "a")).collect();
            search_list(&messages, 0xa).expect("found").1
        };
        assert_eq!(combined_status(&[("ATA", "3104")]), None);
        assert_eq!(combined_status(&[("ATA", "3104"), ("LMS", "3000")]), None);
        assert_eq!(combined_status(&[("ATA", "3104"), ("LMS", "4000")]), Some(true));
        assert_eq!(combined_status(&[("ATA", "3104"), ("SMS", "3047")]), Some(false));
        // The text message is listed instead of the AlimTalk.
        assert_eq!(combined_status(&[("SMS", "3047")]), Some(false));
        // A rejected AlimTalk is not replaced.
        assert_eq!(combined_status(&[("ATA", "1062")]), Some(false));
        // It was sent twice, and the second replacement is not listed yet.
        assert_eq!(combined_status(&[("ATA", "3104"), ("SMS", "3047"), ("ATA", "3104")]), None);
        let alone = r#"{"type":"ATA","statusCode":"3104","customFields":{"bosingakTag":"a"},
                        "kakaoOptions":{"disableSms":true}}"#;
        assert_eq!(search_list(&[alone.to_owned()], 0xa), Some(("M0".into(), Some(false))));
    }

    /// Fails if a dead number stays pending, or if a second text message is sent while the first is on its way.
    #[test]
    fn a_replacement_in_the_same_message_gives_it_its_status() {
        for (kind, code, expected) in [
            ("LMS", "3058", Some(false)),
            ("ATA", "3058", Some(false)),
            ("ATA", "3000", None),
            ("ATA", "4000", Some(true)),
            ("ATA", "3104", None),
        ] {
            let replaced = message(kind, code, "a").replacen('{', r#"{"replacement":true,"#, 1);
            assert_eq!(search_list(&[replaced], 0xa).expect("found").1, expected, "{kind} {code}");
        }
    }

    /// Other programs may use the account, and one unreadable message would fail every search.
    #[test]
    fn the_recipient_may_be_an_array() {
        let body =
            r#"{"messageList":{"M0":{"to":["0101","0102"]},"M1":{"to":[]},"M2":{"to":null},"M3":{"to":"0103"}}}"#;
        let page = parse_page(&http_response(200, None, body), &recipient()).expect("a page");
        let numbers: Vec<_> = page.message_list.values().map(MessageJson::recipient_number).collect();
        assert_eq!(numbers, [Some("0101"), None, None, Some("0103")]);
    }

    /// Fails if a number counts as unreachable while a text message to it is pending.
    #[test]
    fn a_failed_alimtalk_leads_to_a_search_for_its_replacement() {
        let rest = r#""to":"01012345678","dateCreated":"2027-02-13T15:00:00.000Z","customFields":{"bosingakTag":"a"}"#;
        let body = format!(
            r#"{{"messageList":{{
                "M1":{{"type":"ATA","statusCode":"3104",{rest}}}, "M2":{{"type":"SMS","statusCode":"3104",{rest}}},
                "M3":{{"type":"ATA","statusCode":"4000",{rest}}}, "M4":{{"type":"SMS","statusCode":"3000",{rest}}}}}}}"#
        );
        let page = parse_page(&http_response(200, None, &body), &recipient()).expect("a page");
        let since = "2027-02-13T15:00:00Z".parse::<jiff::Timestamp>().expect("a time").into();
        let replaced =
            MessageStatus::ReplacedByText(FailedAlimTalk { code: "3104", to: "01012345678", tag: 0xa, since });
        for (id, expected) in [
            ("M1", Some(replaced)),
            ("M2", Some(MessageStatus::InState(DeliveryState::Failed))),
            ("M3", Some(MessageStatus::InState(DeliveryState::Delivered))),
            ("M4", Some(MessageStatus::InState(DeliveryState::Pending))),
            ("M5", None),
        ] {
            assert_eq!(page.status_of(id), expected, "{id}");
        }
    }
}
