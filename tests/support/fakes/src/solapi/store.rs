//! The state of the fake: accepted messages, their groups, and the settings that tests have made.

use std::collections::vec_deque::Iter;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use jiff::Timestamp;
use serde::Deserialize;
use serde_json::{Value, json};

use super::check::{Accepted, Template};
use super::limits::Usage;
use super::sign::Signatures;
use super::{KOREA, NAME, SENDER};
use crate::inbox;

/// The status of a message that the account's balance does not cover.
const NO_BALANCE: &str = "2230";
/// The maximum number of listed messages. Older ones are dropped. A midnight of 750,000 gifts has 2,300,000.
const LISTED_MAX: usize = 3_000_000;

#[derive(Default)]
pub(super) struct Store {
    pub(super) signatures: Signatures,
    pub(super) messages: VecDeque<Arc<Stored>>,
    count: u64,
    pub(super) groups: u64,
    pub(super) usage: Usage,
    pub(super) templates: BTreeMap<String, Template>,
    /// The configured results, by number and message type. The empty type matches all types.
    pub(super) results: BTreeMap<(String, String), Ending>,
    /// While this is set, it collects the replacements, which the list then omits.
    pub(super) unlisted_replacements: Option<BTreeSet<String>>,
    pub(super) replacement_form: ReplacementForm,
}

/// The way in which the list shows the text message that replaces a failed AlimTalk. SOLAPI does not document it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ReplacementForm {
    /// A message of its own, beside the failed AlimTalk.
    #[default]
    SecondMessage,
    /// The AlimTalk gets the type and the status of the text message.
    NewType,
    /// The AlimTalk keeps the type `ATA`, and gets the status of the text message.
    SameType,
}

/// The final status of a message.
#[derive(Clone, Debug)]
pub(super) struct Ending {
    pub(super) status_code: String,
    /// Whether the response to the send shows this status already.
    pub(super) at_once: bool,
}

/// The messages of one call.
#[derive(Clone)]
pub(super) struct Group {
    pub(super) id: String,
    /// Whether the group exceeded the daily quota.
    pub(super) has_failed: bool,
}

impl Group {
    pub(super) fn json(&self) -> Value {
        match self.has_failed {
            true => json!({ "groupId": self.id, "status": "FAILED", "log": [{ "message": "일일 한도 초과" }] }),
            false => json!({ "groupId": self.id, "status": "SENDING", "log": [] }),
        }
    }
}

/// An accepted message, as the list and the delivery reports show it.
pub(super) struct Stored {
    pub(super) id: String,
    pub(super) group: Group,
    pub(super) message: Accepted,
    pub(super) status_code: String,
    /// `None` unless it is a replacement.
    replacement_form: Option<ReplacementForm>,
    pub(super) created: Timestamp,
}

impl Ending {
    /// Returns whether the message has failed for good.
    fn is_failure(&self) -> bool {
        !matches!(self.status_code.as_str(), "2000" | "3000" | "4000")
    }
}

impl Store {
    pub(super) fn message(&self, id: &str) -> Option<&Arc<Stored>> {
        // The messages are in descending order of their ids.
        let index = self.messages.binary_search_by(|stored| id.cmp(&stored.id)).ok()?;
        self.messages.get(index)
    }

    /// Returns the messages from `start_key` on, newest first. With a group id, it returns only those of that group.
    pub(super) fn messages_from(&self, start_key: Option<&str>, group_id: Option<&str>) -> Iter<'_, Arc<Stored>> {
        // The ids of groups are in descending order too.
        let precedes = |stored: &Arc<Stored>| {
            start_key.is_some_and(|key| *stored.id > *key) || group_id.is_some_and(|id| *stored.group.id > *id)
        };
        let start = self.messages.partition_point(precedes);
        let end = self.messages.partition_point(|stored| group_id.is_none_or(|id| *stored.group.id >= *id));
        self.messages.range(start..end.max(start))
    }

    /// Returns the final status of a message: delivered, unless a test has configured another.
    pub(super) fn ending(&self, accepted: &Accepted) -> Ending {
        let to = address(accepted);
        let asked = [accepted.kind, ""].iter().find_map(|kind| self.results.get(&(to.clone(), (*kind).to_owned())));
        asked.cloned().unwrap_or_else(|| Ending { status_code: "4000".to_owned(), at_once: false })
    }

    pub(super) fn is_listed(&self, stored: &Stored) -> bool {
        self.unlisted_replacements.as_ref().is_none_or(|ids| !ids.contains(&stored.id))
    }

    /// Stores a message and, if it fails, its replacement, unless the account cannot pay for that.
    pub(super) fn take(&mut self, mut accepted: Accepted, group: &Group, now: Timestamp) -> Vec<Arc<Stored>> {
        let replacement =
            accepted.replacement.take().filter(|_| !group.has_failed && self.ending(&accepted).is_failure());
        let replacement = replacement.filter(|replacement| self.ending(replacement).status_code != NO_BALANCE);
        let Some(replacement) = replacement else { return vec![self.take_one(accepted, group, None, now)] };

        let form = self.replacement_form;
        if form != ReplacementForm::SecondMessage {
            return vec![self.take_one(*replacement, group, Some(form), now)];
        }
        let original = self.take_one(accepted, group, None, now);
        let replacement = self.take_one(*replacement, group, Some(form), now);
        if let Some(ids) = &mut self.unlisted_replacements {
            ids.insert(replacement.id.clone());
        }
        vec![original, replacement]
    }

    fn take_one(
        &mut self,
        message: Accepted,
        group: &Group,
        replacement_form: Option<ReplacementForm>,
        created: Timestamp,
    ) -> Arc<Stored> {
        self.count += 1;
        let id = format!("M4V{:029}", self.count);
        let status_code = if group.has_failed { "2000".to_owned() } else { self.ending(&message).status_code };
        let stored = Arc::new(Stored { id, group: group.clone(), message, status_code, replacement_form, created });
        if self.messages.len() == LISTED_MAX {
            self.messages.pop_back();
        }
        self.messages.push_front(stored.clone());
        stored
    }
}

/// Returns the recipient's address in the inbox.
pub(super) fn address(accepted: &Accepted) -> String {
    if accepted.country == KOREA { accepted.to.clone() } else { format!("{}{}", accepted.country, accepted.to) }
}

impl Stored {
    /// Builds the list entry. This is done on demand, because most messages are never looked up.
    pub(super) fn json(&self) -> Value {
        let (message, date) = (&self.message, format!("{:.3}", self.created));
        let kind = if self.replacement_form == Some(ReplacementForm::SameType) { "ATA" } else { message.kind };
        json!({
            "_id": self.id,
            "messageId": self.id,
            "groupId": self.group.id,
            "accountId": "12925149",
            "type": kind,
            "country": message.country,
            "subject": message.subject,
            "text": message.text,
            "to": message.to,
            "from": SENDER,
            "customFields": message.custom_fields,
            "status": "COMPLETE",
            "statusCode": self.status_code,
            "dateCreated": date,
            "dateUpdated": date,
            "dateReported": date,
            "replacement": self.replacement_form.is_some(),
        })
    }

    /// Returns the message as it appears on a phone.
    pub(super) fn arrived(&self) -> inbox::Message {
        let message = &self.message;
        let is_kakao = message.kind == "ATA";
        inbox::Message {
            provider: NAME,
            channel: if is_kakao { "kakao" } else { "sms" },
            provider_id: self.id.clone(),
            to: address(message),
            from: if is_kakao { "보신각 선물".to_owned() } else { SENDER.to_owned() },
            title: message.subject.clone(),
            body: message.text.clone(),
            links: message.links.clone(),
            tag: message.custom_fields.get("bosingakTag").cloned(),
            at: self.created,
        }
    }
}
