//! The retention period of ended gifts, and the daily pass in which each leader deletes the gifts that are past it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use commerce_rules::gift::{
    self, DELETE_GIFTS_MAX, DeleteGifts, GiftPrivacyBusiness, GiftToDelete, PrivacyAction, PrivacyCommand,
};
use commerce_rules::ledger::KoreanDay;
use node::call::CallContext;
use node::error::Error;
use node::partition::{Partition, Replica};
use node::time::clock::sleep_until_process_wide_tick;
use proto::gift::v1;
use rpc::calls::{LeaderContext, LeaderHandler};
use scheduler::time::Timestamp;
use scheduler::upgrade::{LEVEL_0_8, PREVIOUS_RELEASE_LEVEL};

use crate::gift::GiftHandler;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const RETRY_AFTER: Duration = Duration::from_secs(60);
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after each read and each command, which leaves the partition to other work.
const THROTTLE_PAUSE: Duration = Duration::from_millis(20);
const ROWS_PER_READ: usize = 1_000;
/// Gifts are deleted once this many are found. Batches are large, because one with a transferred gift costs a scan of
/// the whole index of links (the recipients' secret URLs).
const GIFTS_PER_BATCH: usize = 50_000;
/// The hours of the Korean day in which passes run. Most gifts are sent, and all expire, at midnight.
const DELETION_HOURS: Range<u64> = 2..23;

impl LeaderHandler<v1::GetGiftRetentionRequest> for GiftHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        _: v1::GetGiftRetentionRequest,
    ) -> Result<v1::GetGiftRetentionResponse, Error> {
        let level = leader.replica.feature_level_for_writes();
        let keep_days = leader
            .replica
            .read_few_rows_linearizable(|rows| gift::retention_days(rows, leader.namespace, level))
            .await?;
        Ok(v1::GetGiftRetentionResponse { keep_days })
    }
}

impl LeaderHandler<v1::SetGiftRetentionRequest> for GiftHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::SetGiftRetentionRequest,
    ) -> Result<v1::SetGiftRetentionResponse, Error> {
        let command = PrivacyCommand { kind: Some(PrivacyAction::SetRetention(message.keep_days)) };
        leader.replica.commit_business_command::<GiftPrivacyBusiness>(leader.namespace, command).await?;
        Ok(v1::SetGiftRetentionResponse { keep_days: message.keep_days })
    }

    /// Below level 8, "forever" would not be stored, and would turn into the default when the upgrade ends.
    fn feature_level_needed(message: &v1::SetGiftRetentionRequest) -> u32 {
        if message.keep_days == 0 { LEVEL_0_8 } else { PREVIOUS_RELEASE_LEVEL }
    }
}

/// Runs a pass over each namespace that has a retention period, once a day and whenever the period changes. A pass
/// stores no progress, so a new leader starts from the beginning.
pub(crate) async fn run(handler: GiftHandler, partition: Partition) {
    // By namespace: the day of its last complete pass in Korean time, and the retention in days that it used.
    let mut last_passes: BTreeMap<String, (KoreanDay, u32)> = BTreeMap::new();
    loop {
        sleep_until_process_wide_tick(CHECK_INTERVAL).await;
        let Some(led_replica) = partition.replica_if_leader().filter(may_delete_now) else { continue };
        let settings = limited_retentions(&handler, &led_replica);
        let mut has_failed = false;
        for (namespace, keep_days) in settings.unwrap_or_default() {
            let todays_pass = (KoreanDay::containing(led_replica.current_time()), keep_days);
            if last_passes.get(&namespace) == Some(&todays_pass) {
                continue;
            }
            match (DeletionPass { handler: &handler, replica: &led_replica, namespace: &namespace, keep_days })
                .run()
                .await
            {
                Ok(()) => drop(last_passes.insert(namespace, todays_pass)),
                Err(PassAborted::Interrupted) => {}
                Err(PassAborted::Failed(error)) => {
                    let partition = led_replica.number();
                    tracing::warn!(partition, namespace, %error, "deleting ended gifts failed, and will be retried");
                    has_failed = true;
                }
            }
        }
        if has_failed {
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }
}

/// Returns the namespaces that have gifts in a partition and do not keep them forever, each with its days.
fn limited_retentions(handler: &GiftHandler, replica: &Replica) -> Result<Vec<(String, u32)>, Error> {
    let settings = handler.node.settings_replica()?;
    let level = settings.local_replica_feature_level();
    let mut retentions = Vec::new();
    for namespace in replica.read_local(gift::namespaces_with_gifts)? {
        let keep_days = settings.read_few_rows_local(|rows| gift::retention_days(rows, &namespace, level))?;
        if keep_days != 0 {
            retentions.push((namespace, keep_days));
        }
    }
    Ok(retentions)
}

fn may_delete_now(replica: &Replica) -> bool {
    replica.proposer().is_leading() && is_deletion_hour(replica.current_time())
}

fn is_deletion_hour(now: Timestamp) -> bool {
    DELETION_HOURS.contains(&(now.saturating_since(KoreanDay::containing(now).start()).as_millis() / 3_600_000))
}

/// The reason why a pass ended early.
enum PassAborted {
    /// The leader or the retention has changed, or midnight is near.
    Interrupted,
    Failed(Box<Error>),
}

impl From<Error> for PassAborted {
    fn from(error: Error) -> PassAborted {
        PassAborted::Failed(Box::new(error))
    }
}

/// One pass over the gifts of a namespace in a partition.
struct DeletionPass<'a> {
    handler: &'a GiftHandler,
    replica: &'a Replica,
    namespace: &'a str,
    keep_days: u32,
}

impl DeletionPass<'_> {
    async fn run(&self) -> Result<(), PassAborted> {
        let DeletionPass { replica, namespace, keep_days, .. } = *self;
        replica.read_barrier().await?;
        let mut after = String::new();
        let mut ids = Vec::new();
        let mut transferred = BTreeSet::new();
        loop {
            self.throttle_or_interrupt().await?;
            let now = replica.current_time();
            let gifts = replica.read_local(|rows| gift::list(rows, namespace, &after, ROWS_PER_READ))?;
            let next = gifts.get(ROWS_PER_READ - 1).map(|last| last.id.clone());
            for gift in gifts.into_iter().filter(|gift| gift.is_past_retention(keep_days, now)) {
                if gift.transferred {
                    transferred.insert(gift.id.clone());
                }
                ids.push(gift.id);
            }
            if !ids.is_empty() && (next.is_none() || ids.len() >= GIFTS_PER_BATCH) {
                let links = self.find_pre_transfer_links(&std::mem::take(&mut transferred)).await?;
                self.delete(std::mem::take(&mut ids), links).await?;
            }
            let Some(next) = next else { return Ok(()) };
            after = next;
        }
    }

    /// Returns the hash of the link that each gift had before its transfer, by gift id. The gift no longer stores that
    /// hash, so this scans the index of all links.
    async fn find_pre_transfer_links(
        &self,
        transferred: &BTreeSet<String>,
    ) -> Result<BTreeMap<String, Bytes>, PassAborted> {
        let mut links = BTreeMap::new();
        let mut next = Some(Bytes::new());
        while let Some(after) = next.filter(|_| links.len() < transferred.len()) {
            self.throttle_or_interrupt().await?;
            let (page, last) = self.replica.read_local(|rows| {
                gift::scan_pre_transfer_links(rows, self.namespace, transferred, &after, ROWS_PER_READ)
            })?;
            links.extend(page.into_iter().map(|old| (old.id, old.pre_transfer_link_hash)));
            next = last;
        }
        Ok(links)
    }

    async fn delete(&self, ids: Vec<String>, mut links: BTreeMap<String, Bytes>) -> Result<(), PassAborted> {
        let DeletionPass { replica, namespace, keep_days, .. } = *self;
        for chunk in ids.chunks(DELETE_GIFTS_MAX) {
            let gift_to_delete = |id: &String| GiftToDelete {
                id: id.clone(),
                pre_transfer_link_hash: links.remove(id).unwrap_or_default(),
            };
            let delete = DeleteGifts { keep_days, gifts: chunk.iter().map(gift_to_delete).collect() };
            let command = PrivacyCommand { kind: Some(PrivacyAction::Delete(delete)) };
            // A command deletes a limited number of rows, and responds with `true` when the chunk is done.
            loop {
                self.throttle_or_interrupt().await?;
                self.confirm_retention().await?;
                if replica.commit_business_command::<GiftPrivacyBusiness>(namespace, command.clone()).await?.answer {
                    break;
                }
            }
        }
        let partition = replica.number();
        let gifts = ids.len();
        tracing::info!(partition, namespace, keep_days, gifts, "processed gifts that are past their retention");
        Ok(())
    }

    /// Interrupts the pass if the retention period has changed. It asks the leader of partition 0, because this node's
    /// replica may lack an operator's latest change.
    async fn confirm_retention(&self) -> Result<(), PassAborted> {
        let request = v1::GetGiftRetentionRequest { namespace: self.namespace.to_owned() };
        let current =
            self.handler.handle_or_forward_to_leader(request, CallContext::with_timeout(CONFIRM_TIMEOUT)).await?;
        if current.keep_days == self.keep_days { Ok(()) } else { Err(PassAborted::Interrupted) }
    }

    async fn throttle_or_interrupt(&self) -> Result<(), PassAborted> {
        tokio::time::sleep(THROTTLE_PAUSE).await;
        if may_delete_now(self.replica) { Ok(()) } else { Err(PassAborted::Interrupted) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_pass_runs_around_midnight_in_korea() {
        // 2027-02-14T00:00:00+09:00.
        let at = |minutes: u64| Timestamp::from_millis(1_802_530_800_000 + minutes * 60_000);
        let working = [0, 119, 120, 23 * 60 - 1, 23 * 60].map(|minutes| is_deletion_hour(at(minutes)));
        assert_eq!(working, [false, false, true, true, false]);
    }
}
