//! Looks up the delivery status of accepted messages. A carrier may report a wrong number only minutes after SOLAPI has
//! accepted the message. Lookups that are made at nearly the same time share one call ([`Batcher`]).

use std::collections::BTreeMap;
use std::time::SystemTime;

use futures::future::join_all;
use tokio::time::Instant;

use super::index::Wanted;
use super::list::{self, Tag};
use super::status::Progress;
use super::{Solapi, responses};
use crate::providers::address::Address;
use crate::providers::batching::{Batcher, Waiting};
use crate::providers::message::{DeliveryStatus, FindOutcome};

/// The maximum number of message ids in one call. They are part of its URL.
pub(super) const IDS_MAX: usize = 100;

/// The message ids that wait for the next call.
pub(super) type Lookups = Batcher<String, DeliveryStatus>;

impl Solapi {
    /// Returns the status of the message with this id. For a failed AlimTalk, it is the status of the text message that
    /// replaces it.
    pub(super) async fn result(&self, provider_id: &str) -> DeliveryStatus {
        let account = self.clone();
        let outcome = self.0.lookups.submit(provider_id.to_owned(), move |batch| account.clone().answer(batch)).await;
        outcome.unwrap_or_else(|| FindOutcome::CannotTell { reason: "the call was cut off".to_owned() }.into())
    }

    /// Answers a batch that has waited for the pace.
    async fn answer(self, lookups: Vec<Waiting<String, DeliveryStatus>>) {
        let ids: serde_json::Value = lookups.iter().map(|lookup| lookup.item.as_str()).collect();
        let (ids, limit) = (ids.to_string(), lookups.len().to_string());
        let answer = self.read_now(&["list"], &[("messageIds", &ids), ("limit", &limit)]).await;
        // This query contains no phone number that an error text could repeat.
        let page = answer.and_then(|answer| list::read_page(&answer, &Address::operators()));
        let (mut replaced, mut queued) = (Vec::new(), BTreeMap::<&str, Vec<_>>::new());
        for Waiting { item, answer } in lookups {
            let outcome = match &page {
                Ok(page) => match page.result_of(&item) {
                    Some(list::Status::Is(progress)) => found(item, progress, false),
                    Some(list::Status::AccountFailure) => found(item, Progress::Failed, true),
                    Some(list::Status::Queued { group }) => {
                        queued.entry(group).or_default().push((item, answer));
                        continue;
                    }
                    Some(list::Status::Replaced { to, tag, since }) => {
                        replaced.push((item, answer, (to, tag, since)));
                        continue;
                    }
                    None => FindOutcome::CannotTell { reason: "SOLAPI does not list the message".to_owned() }.into(),
                },
                Err(reason) => FindOutcome::CannotTell { reason: reason.clone() }.into(),
            };
            // A caller that has stopped waiting will ask again.
            let _ = answer.send(outcome);
        }
        for (group, messages) in queued {
            let progress = if self.has_group_failed(group).await { Progress::Failed } else { Progress::Open };
            for (provider_id, answer) in messages {
                let _ = answer.send(found(provider_id, progress, true));
            }
        }
        // These need a search, and come last so that they delay no other lookup.
        let mut searches = Vec::new();
        for (id, answer, (to, tag, since)) in replaced {
            let search = self.replacement(id, to, tag, since);
            searches.push(async move { answer.send(search.await).unwrap_or(()) });
        }
        join_all(searches).await;
    }

    /// Returns whether SOLAPI reports that this group failed. Without such a report its messages are still pending.
    pub(super) async fn has_group_failed(&self, group: &str) -> bool {
        self.read(&["groups", group], &[]).await.is_ok_and(|answer| responses::is_failed_group(&answer))
    }

    /// Returns the status of the text message that SOLAPI sends instead of a failed AlimTalk.
    async fn replacement(&self, provider_id: String, to: &str, tag: Tag, since: SystemTime) -> DeliveryStatus {
        let wanted = Wanted::new(vec![tag], since, Instant::now());
        match self.listed(wanted, to, &Address::listed_phone(to)).await {
            Ok(listed) => {
                let is_about_account = listed.iter().any(|message| message.is_account_failure);
                let progress = list::combined_status(listed).map_or(Progress::Open, |(_, progress)| progress);
                found(provider_id, progress, is_about_account)
            }
            Err(reason) => FindOutcome::CannotTell { reason }.into(),
        }
    }
}

fn found(provider_id: String, progress: Progress, is_about_account: bool) -> DeliveryStatus {
    let outcome = FindOutcome::Found { provider_id, delivered: progress.delivered() };
    DeliveryStatus { outcome, is_account_failure: is_about_account && progress == Progress::Failed }
}
