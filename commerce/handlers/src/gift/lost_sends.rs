//! Prevents a second message for a gift after a restore from a backup.
//!
//! The original cluster may have sent gifts after its last backup. These are *lost sends*: the restored cluster does
//! not know them. So the handler searches the providers for every idempotency key that the original cluster may have
//! used.

use std::sync::{Arc, Weak};
use std::time::Duration;

use executor_runtime::internal::time_or_epoch;
use parking_lot::Mutex;
use prost_types::Timestamp;
use proto::gift::v1::{BeginSendResponse, Channel, LostSends};
use providers::message::{FindOutcome, Search};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::turns;
use crate::messengers::Messengers;
use crate::recipient;

/// The maximum number of concurrent searches. A search can be large: it has an idempotency key for each possible retry
/// round (one pass over the gift's channels), up to 2,885 if the backup is a day older than the restore.
const SEARCHES_MAX: usize = 256;

/// The finder for the restore whose gifts this executor is sending, if any. Clones share it.
#[derive(Clone, Default)]
pub(super) struct SharedLostSendFinder(Arc<Mutex<Weak<LostSendFinder>>>);

/// The state that the searches after one restore share. It exists while a handler works on one of its gifts.
///
/// The original cluster sends nothing more, so one read of the provider's message list serves all these gifts, if it
/// began after `all_listed_at`. That time is on this process's monotonic clock. So an older read is never accepted,
/// even if the wall clock is wrong or two restores have the same timestamp.
pub(super) struct LostSendFinder {
    restored_at: Option<Timestamp>,
    /// The time from which a search at the providers finds every message of the original cluster.
    all_listed_at: Instant,
    /// The longest time from the grant of a turn until a search at the provider finds its message.
    listing_delay: Duration,
    search_permits: Semaphore,
}

impl SharedLostSendFinder {
    /// Returns the finder for the restore that `lost_sends` describes. The handler keeps it until it ends.
    pub(super) fn get_or_create(
        &self,
        lost_sends: &LostSends,
        provider_listing_delay: Duration,
    ) -> Arc<LostSendFinder> {
        let mut current = self.0.lock();
        if let Some(finder) = current.upgrade().filter(|restore| restore.restored_at == lost_sends.restored_at) {
            return finder;
        }
        let restored_at = lost_sends.restored_at;
        let listing_delay = turns::listing_delay_from_turn_grant(provider_listing_delay);
        let all_listed_at =
            Instant::now() + listing_delay.saturating_sub(time_or_epoch(restored_at).elapsed().unwrap_or_default());
        let finder = Arc::new(LostSendFinder {
            restored_at,
            all_listed_at,
            listing_delay,
            search_permits: Semaphore::new(SEARCHES_MAX),
        });
        *current = Arc::downgrade(&finder);
        finder
    }
}

impl LostSendFinder {
    /// Searches every channel that can be queried, with the idempotency keys of every retry round. Returns the channel
    /// and the provider's id of a message that has not failed, or an error if a provider cannot be queried now.
    pub(super) async fn find(
        &self,
        messengers: &Messengers,
        send_permission: &BeginSendResponse,
        lost_sends: &LostSends,
    ) -> Result<Option<(Channel, String)>, String> {
        // A provider may take some time to list the original cluster's last messages.
        let LostSendFinder { all_listed_at: as_of, listing_delay, .. } = *self;
        tokio::time::sleep_until(as_of).await;
        let _permit = self.search_permits.acquire().await;
        for keys in &lost_sends.keys {
            let channel = keys.channel();
            let provider = messengers.provider_for_lookup(channel).filter(|provider| provider.supports_lookup());
            let to = send_permission.recipient.as_ref().and_then(|recipient| recipient::address(recipient, channel));
            let (Some(provider), Some(to)) = (provider, to) else { continue };
            let keys: Vec<String> =
                (1..=lost_sends.last_round).map(|round| format!("{}{round}", keys.prefix)).collect();
            // `begun` is the earliest time at which a message of this gift may have been sent.
            match provider
                .search(Search::new(&keys, &to, time_or_epoch(send_permission.begun)).listed_by(as_of, listing_delay))
                .await
            {
                FindOutcome::NotFound | FindOutcome::Found { delivered: Some(false), .. } => {}
                FindOutcome::Found { provider_id, .. } => return Ok(Some((channel, provider_id))),
                FindOutcome::CannotTell { reason } => return Err(reason.to_string()),
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if a listing from before a restore can prove that its gifts were not sent.
    #[tokio::test(start_paused = true)]
    async fn only_gifts_of_one_running_restore_share_a_listing() {
        let restores = SharedLostSendFinder::default();
        let of = async |seconds| {
            tokio::time::advance(Duration::from_secs(1)).await;
            let lost = LostSends { restored_at: Some(Timestamp { seconds, nanos: 0 }), ..LostSends::default() };
            restores.get_or_create(&lost, Duration::ZERO)
        };
        let first = of(1).await;
        assert_eq!(of(1).await.all_listed_at, first.all_listed_at);
        drop(first);
        let repeated = of(1).await;
        assert_eq!(repeated.all_listed_at, Instant::now());
        assert_eq!(of(2).await.all_listed_at, Instant::now());
    }
}
