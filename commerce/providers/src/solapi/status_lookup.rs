//! Looks up the delivery status of accepted messages. A carrier may report a wrong number only minutes after SOLAPI has
//! accepted the message. Lookups that are made at nearly the same time share one call ([`Batcher`]).

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;

use super::index::TagSearch;
use super::limits::ReadPurpose;
use super::list::{self, FailedAlimTalk, ListedMessage};
use super::status::{DeliveryState, is_account_or_server_error};
use super::{Solapi, responses};
use crate::TemporaryError;
use crate::address::Address;
use crate::batching::{Batcher, QueuedItem};
use crate::message::{DeliveryStatus, FailureCause, FindOutcome, REPLACEMENT_WAIT};

/// The maximum number of message ids in one call. They are part of its URL.
pub(super) const IDS_PER_LOOKUP_MAX: usize = 100;

/// The message ids that wait for the next call.
pub(super) type StatusLookups = Batcher<String, DeliveryStatus>;

impl Solapi {
    /// Returns the status of the message with this id. For a failed KakaoTalk notification (AlimTalk), it is the status
    /// of the text message that SOLAPI sends instead.
    pub(super) async fn delivery_status(&self, provider_id: &str) -> DeliveryStatus {
        if let Some(status) = self.0.group_reads.take_status(provider_id) {
            return status;
        }
        let limiter = self.0.read_limiter.clone();
        let wait_for_limiter = move || {
            let limiter = limiter.clone();
            async move { ReadPurpose::DeliveryCheck.wait_for(&limiter).await }
        };
        let account = self.clone();
        let look_up = move |batch, ()| account.clone().look_up_batch(batch);
        let outcome = self.0.status_lookups.submit(provider_id.to_owned(), wait_for_limiter, look_up).await;
        outcome.unwrap_or_else(|| FindOutcome::CannotTell { reason: "the call was cut off".into() }.into())
    }

    /// Answers a batch that has waited for the rate limit.
    async fn look_up_batch(self, lookups: Vec<QueuedItem<String, DeliveryStatus>>) {
        let ids: serde_json::Value = lookups.iter().map(|lookup| lookup.item.as_str()).collect();
        let ids = ids.to_string();
        let limit = lookups.len().to_string();
        let query = [("messageIds", ids.as_str()), ("limit", &limit)];
        let response = self.get_without_rate_limit_wait(ReadPurpose::DeliveryCheck, &["list"], &query).await;
        // The address is a placeholder: this query contains no phone number that must be redacted from an error text.
        let page = response
            .map_err(TemporaryError::from)
            .and_then(|response| list::parse_page(&response, &Address::operators()));
        let has_backlog = lookups.len() == IDS_PER_LOOKUP_MAX;
        let mut replaced = Vec::new();
        let mut queued = BTreeMap::<&str, Vec<_>>::new();
        for QueuedItem { item, reply } in lookups {
            // The last argument of `found_status` is whether a failure is the fault of the account.
            let outcome = match &page {
                Ok(page) => match page.status_of(&item) {
                    Some(list::MessageStatus::InState(delivery_state)) => found_status(item, delivery_state, false),
                    Some(list::MessageStatus::AccountFailure { code }) => DeliveryStatus {
                        failure_code: Some(code.to_owned()),
                        ..found_status(item, DeliveryState::Failed, true)
                    },
                    Some(list::MessageStatus::Queued { group_id: group }) => {
                        queued.entry(group).or_default().push((item, reply));
                        continue;
                    }
                    Some(list::MessageStatus::ReplacedByText(failed)) => {
                        replaced.push((item, reply, failed));
                        continue;
                    }
                    None => FindOutcome::CannotTell { reason: "SOLAPI does not list the message".into() }.into(),
                },
                Err(reason) => FindOutcome::CannotTell { reason: reason.clone() }.into(),
            };
            // A caller that has stopped waiting will ask again.
            let _ = reply.send(outcome);
        }
        // A message that is still queued at SOLAPI is never sent if its group (all messages of its send call) has
        // failed. That counts as a failure of the account.
        for (group, messages) in queued {
            let has_failed = self.has_group_failed(ReadPurpose::DeliveryCheck, group).await;
            let delivery_state = if has_failed { DeliveryState::Failed } else { DeliveryState::Pending };
            for (provider_id, reply) in messages {
                let _ = reply.send(found_status(provider_id, delivery_state, true));
            }
        }
        if has_backlog && let Ok(page) = &page {
            self.read_groups_of(page).await;
        }
        // A text message that replaces a failed AlimTalk is found in its group, or by a search for its tag, the hash of
        // the idempotency key. The searches come last, so that they delay no other lookup.
        let mut searches = Vec::new();
        for (id, reply, failed) in replaced {
            let search = self.replacement_status(id, failed);
            searches.push(async move { reply.send(search.await).unwrap_or(()) });
        }
        join_all(searches).await;
    }

    /// Returns whether SOLAPI reports that this group failed. Without such a report its messages are still pending.
    pub(super) async fn has_group_failed(&self, purpose: ReadPurpose, group: &str) -> bool {
        let response = self.rate_limited_get(purpose, &["groups", group], &[]).await;
        response.is_ok_and(|response| responses::is_failed_group(&response))
    }

    /// Returns the status of the text message that SOLAPI sends instead of a failed AlimTalk.
    async fn replacement_status(&self, provider_id: String, failed: FailedAlimTalk<'_>) -> DeliveryStatus {
        if let Some(status) = self.0.group_reads.take_status(&provider_id) {
            return status;
        }
        let FailedAlimTalk { code, to, tag, since } = failed;
        // Only a read of SOLAPI's list that begins from now on proves that the message is absent. After an error of the
        // account, that read also covers a replacement that was listed late. Recipients without KakaoTalk are too
        // common for such long reads, and at worst get their link twice.
        let listing_delay = if is_account_or_server_error(code) { REPLACEMENT_WAIT } else { Duration::ZERO };
        let tag_search = TagSearch { listing_delay, ..TagSearch::new(vec![tag], since, Instant::now()) };
        let address = Address::phone_for_redaction(to);
        match self.search_list(ReadPurpose::DeliveryCheck, tag_search, to, &address).await {
            Ok(listed) => status_of_replaced(provider_id, code, listed),
            Err(reason) => {
                DeliveryStatus { failure_code: Some(code.to_owned()), ..FindOutcome::CannotTell { reason }.into() }
            }
        }
    }
}

/// Returns the status of an AlimTalk that failed with `code`, from the listed messages with its tag.
pub(super) fn status_of_replaced(provider_id: String, code: &str, listed: Vec<ListedMessage>) -> DeliveryStatus {
    let cause = if is_account_or_server_error(code) { FailureCause::Account } else { FailureCause::Recipient };
    let is_about_account = cause == FailureCause::Account || listed.iter().any(|message| message.is_account_failure);
    let is_alone = !listed.is_empty() && listed.iter().all(|message| message.falls_back_to_text);
    let delivery_state =
        list::combined_status(listed).map_or(DeliveryState::Pending, |(_, delivery_state)| delivery_state);
    DeliveryStatus {
        failure_code: Some(code.to_owned()),
        unreplaced_failure: is_alone.then_some(cause),
        ..found_status(provider_id, delivery_state, is_about_account)
    }
}

/// Returns the status of a listed message. `is_about_account` tells whether a failure, if the state is one, was caused
/// by the account or by SOLAPI.
pub(super) fn found_status(
    provider_id: String,
    delivery_state: DeliveryState,
    is_about_account: bool,
) -> DeliveryStatus {
    let outcome = FindOutcome::Found { provider_id, delivered: delivery_state.is_delivered_if_final() };
    DeliveryStatus { is_account_failure: is_about_account && delivery_state == DeliveryState::Failed, ..outcome.into() }
}
