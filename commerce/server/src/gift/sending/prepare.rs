//! The task that prepares the gifts of a burst in the hour before it. A burst is a minute in which many gifts are due.
//! Preparing stores their links and codes in advance, so that sending them costs less.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use commerce_rules::gift::prepared::{self, BATCH_GIFTS_MAX, Prepare, PreparedGiftBusiness};
use commerce_rules::triggers::GIFT_SEND_TOPIC;
use node::Node;
use node::error::Error;
use node::partition::{Partition, Replica};
use node::security::gift_vault::GiftVault;
use node::time::clock::sleep_until_process_wide_tick;
use scheduler::lane::{Class, LaneId, Position};
use scheduler::time::Timestamp;

use crate::gift::derivation::derive_first_link_and_code;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The pause after each batch, as a multiple of the time that it took. So a busy partition prepares more slowly.
const PAUSE_FACTOR: u32 = 2;

/// For each burst, by lane and minute, the position from which its triggers are still to be read. Each node has its
/// own, and skips the gifts that an earlier leader has prepared.
type ReadPositions = BTreeMap<(LaneId, Timestamp), Position>;

/// Prepares gifts whenever this node leads the partition. A gift that is missed is sent in the usual way.
/// That can happen to one that is reserved after the leader has logged `prepared gifts` for its minute.
pub(crate) async fn run(node: Node, partition: Partition) {
    // 0 turns preparation off. A virtual clock needs that: its advance returns when all due triggers are done, and
    // would not wait for the task that rewrites the rows of prepared gifts after sending.
    let burst_gifts_min = if node.clock().is_virtual() { 0 } else { node.config().gift_prepare_threshold_per_minute };
    let mut progress = ReadPositions::new();
    loop {
        sleep_until_process_wide_tick(CHECK_INTERVAL).await;
        let replica = partition.replica_if_leader().filter(|_| burst_gifts_min > 0);
        let (Some(replica), Ok(vault)) = (replica, node.require_commerce_vault()) else { continue };
        let now = replica.current_time();
        progress.retain(|(_, minute), _| *minute > now);
        if let Err(error) = prepare_upcoming_bursts(&replica, vault, burst_gifts_min, &mut progress).await {
            tracing::debug!(partition = replica.number(), %error, "preparing gifts failed, and will be retried");
        }
    }
}

async fn prepare_upcoming_bursts(
    replica: &Replica,
    vault: &GiftVault,
    burst_gifts_min: u64,
    progress: &mut ReadPositions,
) -> Result<(), Error> {
    let mut bursts = Vec::new();
    for topic in replica.published_state().topics().iter().filter(|topic| topic.name == GIFT_SEND_TOPIC) {
        let lane = topic.lane(Class::High);
        let now = replica.current_time();
        let minutes =
            replica.read_few_rows_local(|rows| prepared::upcoming_burst_minutes(rows, lane, now, burst_gifts_min))?;
        bursts.extend(minutes.into_iter().map(|minute| (minute, lane, topic.namespace.clone())));
    }
    bursts.sort();
    for (minute, lane, namespace) in bursts {
        let from = progress.entry((lane, minute)).or_insert(Position { due: minute, ..Position::MIN });
        let gifts = prepare_minute(replica, vault, &namespace, (lane, minute), from).await?;
        if gifts > 0 {
            tracing::info!(
                partition = replica.number(),
                namespace,
                gifts,
                due_ms = minute.as_millis(),
                "prepared gifts"
            );
        }
    }
    Ok(())
}

/// Prepares the gifts of one minute until it begins, and advances `from`. Returns their number.
async fn prepare_minute(
    replica: &Replica,
    vault: &GiftVault,
    namespace: &str,
    (lane, minute): (LaneId, Timestamp),
    from: &mut Position,
) -> Result<usize, Error> {
    let mut count = 0;
    while replica.current_time() < minute && replica.proposer().is_leading() {
        let started = Instant::now();
        let now = replica.current_time();
        let page = replica
            .read_local(|rows| prepared::gifts_to_prepare(rows, namespace, (lane, *from), now, BATCH_GIFTS_MAX))?;
        let (gifts, Some(last_read_position)) = page else { break };
        // 1 is the attempt number of the derivation. Higher ones are used only after a collision with another gift's
        // secrets.
        let secrets_of =
            |gift| Some(derive_first_link_and_code(vault, namespace, gift, replica.feature_level_for_writes(), 1));
        let to_prepare = |gift| Prepare { secrets: secrets_of(gift), gift_id: gift.id.clone() };
        let prepare: Vec<Prepare> = gifts.iter().map(to_prepare).collect();
        if !prepare.is_empty() {
            count += prepare.len();
            replica
                .commit_business_command::<PreparedGiftBusiness>(
                    namespace,
                    prepared::Command { gifts_to_prepare: prepare, ..Default::default() },
                )
                .await?;
        }
        *from = last_read_position.next_possible();
        tokio::time::sleep(started.elapsed() * PAUSE_FACTOR).await;
    }
    Ok(count)
}
