//! Searches the providers for a notification before it is sent: for the message of an earlier delivery, and after a
//! restore for that of the lost cluster.

use std::time::{Duration, SystemTime};

use executor_runtime::Delivery;
use futures::future::join_all;
use proto::notification::v1::LostPeriod;
use providers::message::{FindOutcome, Search};
use tokio::time::Instant;

use super::failures::ChannelFailures;
use super::{ChannelMessage, ChannelResult, Notify};

impl Notify {
    /// Searches the at-most-once channels for a message that an earlier delivery has sent. `listed_by` is the time by
    /// which the providers must have listed such a message.
    pub(super) async fn search_earlier_sends(
        &self,
        delivery: &Delivery,
        candidates: &[ChannelMessage<'_>],
        listed_by: Instant,
        failures: &mut ChannelFailures,
    ) -> ChannelResult {
        let searched: Vec<&ChannelMessage<'_>> = candidates
            .iter()
            .filter(|candidate| {
                candidate.is_at_most_once() && !candidate.provider.deduplicates_key_first_used_at(delivery.fired())
            })
            .collect();
        let mut searches = Vec::new();
        for ChannelMessage { provider, message, .. } in &searched {
            // The search goes back to the trigger's due time, before which nothing was sent.
            let search = Search::new(std::slice::from_ref(&message.idempotency_key), &message.to, delivery.due());
            searches.push(provider.search(search.listed_by(listed_by, self.listing_delay)));
        }
        let results = join_all(searches).await;
        if results.len() == candidates.len() && results.iter().all(|found| *found == FindOutcome::NotFound) {
            failures.record_nothing_sent_earlier();
        }
        result_of_searches(searched, results, failures)
    }

    /// Searches KakaoTalk and SMS for a message that the cluster which a restore has replaced sent in this period.
    pub(super) async fn search_lost_sends(
        &self,
        delivery: &Delivery,
        candidates: &[ChannelMessage<'_>],
        period: LostPeriod,
        failures: &mut ChannelFailures,
    ) -> ChannelResult {
        let not_before = SystemTime::UNIX_EPOCH + Duration::from_millis(period.from_ms);
        let not_after = Some(SystemTime::UNIX_EPOCH + Duration::from_millis(period.until_ms));
        // The lost cluster's sends had ended before this term began. So all notifications of the term share one wait,
        // and one listing of the provider's messages.
        let as_of = self.term_starts.first_delivery_of_term(delivery) + self.listing_delay;
        let searched: Vec<&ChannelMessage<'_>> =
            candidates.iter().filter(|candidate| candidate.provider.supports_lookup()).collect();
        let mut searches = Vec::new();
        for ChannelMessage { provider, message, .. } in &searched {
            let search = Search::new(std::slice::from_ref(&message.idempotency_key), &message.to, not_before);
            searches.push(provider.search(search.until(not_after).listed_by(as_of, self.listing_delay)));
        }
        let results = join_all(searches).await;
        result_of_searches(searched, results, failures)
    }
}

/// Combines the results of searching these channels, which are in the same order.
fn result_of_searches(
    searched: Vec<&ChannelMessage<'_>>,
    results: Vec<FindOutcome>,
    failures: &mut ChannelFailures,
) -> ChannelResult {
    let mut result = ChannelResult::TryNext;
    for (candidate, found) in searched.into_iter().zip(results) {
        match found {
            FindOutcome::Found { delivered: Some(false), .. } => failures.record_not_delivered(candidate.channel),
            FindOutcome::Found { provider_id, .. } => return ChannelResult::Sent(candidate.channel, provider_id),
            FindOutcome::CannotTell { reason } if candidate.provider.supports_lookup() => {
                // `None`: no particular retry delay is requested.
                match reason.is_throttled {
                    true => failures.record_throttle(candidate.channel, None, &reason.message),
                    false => failures.record_unknown_outcome(candidate.channel, None, &reason.message),
                }
                result = ChannelResult::Stop;
            }
            // An e-mail cannot be looked up. It counts as not sent, because most redeliveries follow a temporary
            // failure, and it would otherwise never arrive.
            FindOutcome::NotFound | FindOutcome::CannotTell { .. } => {}
        }
    }
    result
}
