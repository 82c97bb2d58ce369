//! Finds out whether any partition is behind with gifts or notifications, so that other work can wait for them.
//!
//! It is not enough to look at the partitions that this node leads: the other nodes apply their entries too.

use std::sync::Arc;
use std::time::Duration;

use commerce_rules::notification::Channel;
use commerce_rules::triggers::GIFT_SEND_TOPIC;
use node::Node;
use node::call::CallContext;
use node::cluster::queries::Query;
use node::concurrent::join_all;
use node::error::Error;
use node::partition::Replica;
use node::partition::backlog::{dispatch_status, read_unread_lanes};
use scheduler::dispatcher::{LaneStatus, WaitCause};
use scheduler::time::{Delay, Timestamp};
use tokio::sync::Mutex;
use tokio::time::Instant;

/// A message is overdue if it still waits for an executor this long after its due time.
const OVERDUE_AFTER: Delay = Delay::from_secs(1);
/// How long a finding is reused. Each costs a request to every dispatcher.
const FINDING_LIFETIME: Duration = Duration::from_secs(1);
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);
const CUSTOMER_CHANNELS: [Channel; 4] = [Channel::Kakao, Channel::Sms, Channel::Email, Channel::Push];

/// Watches the gifts and notifications of all partitions. Clones share their findings.
#[derive(Clone)]
pub(crate) struct OverdueMessages {
    node: Node,
    latest: Arc<Mutex<Option<Finding>>>,
}

struct Finding {
    at: Instant,
    is_any_overdue: bool,
}

impl OverdueMessages {
    pub(crate) fn new(node: Node) -> Self {
        OverdueMessages { node, latest: Arc::default() }
    }

    pub(super) async fn exist(&self) -> bool {
        let mut latest = self.latest.lock().await;
        if let Some(finding) = latest.as_ref().filter(|finding| finding.at.elapsed() < FINDING_LIFETIME) {
            return finding.is_any_overdue;
        }
        let is_any_overdue = self.ask_leaders().await;
        *latest = Some(Finding { at: Instant::now(), is_any_overdue });
        is_any_overdue
    }

    /// A leader that does not respond holds nothing back.
    async fn ask_leaders(&self) -> bool {
        let call = CallContext::with_timeout(QUERY_TIMEOUT);
        let ask = |partition| self.node.query_partition(partition, &OverdueQuery {}, call);
        let queries: Vec<_> = self.node.partitions().iter().map(ask).collect();
        join_all(queries).await.into_iter().any(|answer| answer.unwrap_or(false))
    }
}

/// Asks whether a partition has overdue messages.
#[derive(prost::Message)]
pub(crate) struct OverdueQuery {}

impl Query for OverdueQuery {
    const NAME: &'static str = "gifts.overdue";
    const LEADER_ONLY: bool = true;
    type Response = bool;

    async fn run(&self, replica: &Replica) -> Result<bool, Error> {
        let Some(status) = dispatch_status(replica).await else { return Ok(false) };
        let mut lanes = status.dispatcher_snapshot.lanes;
        lanes.retain(may_have_sendable_messages);
        read_unread_lanes(replica, &mut lanes);
        let now = replica.current_time();
        Ok(lanes.iter().any(|lane| is_overdue(lane, now)))
    }
}

fn may_have_sendable_messages(lane: &LaneStatus) -> bool {
    let is_notification = CUSTOMER_CHANNELS.iter().any(|channel| *lane.topic == *channel.notification_topic());
    let is_message = is_notification || *lane.topic == *GIFT_SEND_TOPIC;
    // These messages would not go out any sooner on an idle node.
    let is_held_back = matches!(
        lane.wait_cause,
        Some(WaitCause::Paused | WaitCause::NoExecutor | WaitCause::RateLimit | WaitCause::Concurrency)
    );
    is_message && lane.wait_cause.is_some() && !is_held_back
}

fn is_overdue(lane: &LaneStatus, now: Timestamp) -> bool {
    // The dispatcher reads no further rows while its executors are busy. The rows in flight then stand for them.
    let oldest = lane.oldest_ready.or(lane.oldest_ready_or_dispatched);
    oldest.is_some_and(|oldest| now.saturating_since(oldest.due) > OVERDUE_AFTER)
}

#[cfg(test)]
mod tests {
    use scheduler::lane::{Class, LaneId, Position, TopicId};

    use super::*;

    #[test]
    fn only_late_messages_that_could_be_sent_are_overdue() {
        for (topic, cause, late_ms, expected) in [
            ("gift.send", WaitCause::NoCredit, 1_001, true),
            ("notify.sms", WaitCause::Queued, 1_001, true),
            ("gift.send", WaitCause::NoCredit, 1_000, false),
            ("gift.send", WaitCause::Paused, 9_000, false),
            ("gift.send", WaitCause::NoExecutor, 9_000, false),
            ("gift.send", WaitCause::RateLimit, 9_000, false),
            ("gift.find", WaitCause::NoCredit, 9_000, false),
            ("notify.operator", WaitCause::NoCredit, 9_000, false),
        ] {
            let lane = LaneStatus {
                lane: LaneId::new(TopicId(1), Class::High),
                namespace: "shop".into(),
                topic: topic.into(),
                ready_rows_in_memory: 1,
                may_have_unread_rows: false,
                unfinished_delivery_count: 0,
                oldest_ready_or_dispatched: Some(Position::MIN),
                oldest_ready: Some(Position::MIN),
                wait_cause: Some(cause),
                floor: Position::MIN,
            };
            let counts = may_have_sendable_messages(&lane) && is_overdue(&lane, Timestamp::from_millis(late_ms));
            assert_eq!(counts, expected, "{topic} {cause:?}");
        }
    }
}
