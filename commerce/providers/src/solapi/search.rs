//! Searches the account's message list for a message whose send had an unknown outcome. The message is recognized by
//! its *tag*, the hash of its idempotency key. A *group* is SOLAPI's batch of the messages that one call sent.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use super::index::TagSearch;
use super::limits::ReadPurpose;
use super::phone_number::PhoneNumber;
use super::{Solapi, list};
use crate::address::Address;
use crate::message::{Channel, FindOutcome, Search, tag};

/// How long the status of a group is cached. If the group fails later, [`Solapi::delivery_status`] notices that.
const GROUP_STATUS_LIFETIME: Duration = Duration::from_secs(60);

/// The groups that were read lately, and whether each has failed.
#[derive(Debug, Default)]
pub(super) struct GroupStatusCache(Mutex<HashMap<String, (Instant, HasFailed)>>);

type HasFailed = Arc<OnceCell<bool>>;

impl GroupStatusCache {
    fn entry_for(&self, group: &str) -> HasFailed {
        let mut groups = self.0.lock();
        groups.retain(|_, (since, _)| since.elapsed() < GROUP_STATUS_LIFETIME);
        groups.entry(group.to_owned()).or_insert_with(|| (Instant::now(), Arc::default())).1.clone()
    }
}

impl Solapi {
    /// Searches for a message of this channel. For KakaoTalk, that includes the text message that SOLAPI sends instead
    /// if the KakaoTalk message fails.
    pub(super) async fn find(&self, search: Search<'_>, channel: Channel) -> FindOutcome {
        let Some(number) = PhoneNumber::from_address(search.to) else { return FindOutcome::NotFound };
        // `keys` are the idempotency keys that the message may have had. It was not sent before `not_before`.
        let tags = search.keys.iter().filter_map(|key| list::parse_tag(&tag(key))).collect();
        let mut tag_search = TagSearch {
            listing_delay: search.listing_delay,
            includes_kakao: channel == Channel::Kakao,
            ..TagSearch::new(tags, search.not_before, search.as_of)
        };
        let mut purpose = ReadPurpose::Search;
        if let Some(not_after) = search.not_after {
            tag_search.end_period_at(not_after);
            purpose = ReadPurpose::SearchOfPast;
        }
        // `as_of` is the time by which SOLAPI must have listed the message. Most messages with an unknown outcome were
        // sent, and an early search finds them without that wait. With many searches, it would cost an extra read of
        // the whole list, so it is skipped then.
        if search.as_of > Instant::now() && self.search_queue(purpose).would_read_by_phone_number() {
            let early_search = TagSearch { listed_by: Instant::now(), ..tag_search.clone() };
            match self.run_tag_search(purpose, early_search, &number, search.to).await {
                FindOutcome::NotFound => {}
                outcome => return outcome,
            }
        }
        self.run_tag_search(purpose, tag_search, &number, search.to).await
    }

    async fn run_tag_search(
        &self,
        purpose: ReadPurpose,
        tag_search: TagSearch,
        number: &PhoneNumber,
        to: &Address,
    ) -> FindOutcome {
        let listed = match self.search_list(purpose, tag_search, &number.national_number, to).await {
            Ok(listed) => listed,
            Err(reason) => return FindOutcome::CannotTell { reason },
        };
        match list::combined_status(self.without_account_failures(listed).await) {
            Some((provider_id, delivery_state)) => {
                FindOutcome::Found { provider_id, delivered: delivery_state.is_delivered_if_final() }
            }
            None => FindOutcome::NotFound,
        }
    }

    /// Removes the messages that failed because of the sender's SOLAPI account. They count as never sent, so that a
    /// gift is retried on this channel once the account is fixed, instead of moving on to the next channel.
    async fn without_account_failures(&self, listed: Vec<list::ListedMessage>) -> Vec<list::ListedMessage> {
        let mut kept = Vec::new();
        for message in listed {
            // While a message is queued at SOLAPI, only its group's status shows whether it will ever be sent.
            match &message.group_id_if_queued {
                Some(group) if self.has_group_failed_cached(group).await => {}
                _ => kept.push(message),
            }
        }
        // A failed KakaoTalk notification counts as pending until the text message that replaces it is listed. So a
        // failed replacement must not be removed alone: account failures are dropped only if there is nothing else.
        if kept.iter().all(|message| message.is_account_failure) { Vec::new() } else { kept }
    }

    async fn has_group_failed_cached(&self, group: &str) -> bool {
        *self
            .0
            .group_status_cache
            .entry_for(group)
            .get_or_init(|| self.has_group_failed(ReadPurpose::Search, group))
            .await
    }
}
