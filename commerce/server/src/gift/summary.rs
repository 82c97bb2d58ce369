//! Counts gifts by state, for operators and for metrics.

use commerce_rules::gift::{self, Gift, State};
use commerce_rules::triggers::GIFT_SEND_TOPIC;
use node::Node;
use node::call::CallContext;
use node::cluster::queries::Query;
use node::error::Error;
use node::metrics::gauges;
use node::partition::{Partition, Replica};
use node::validate::Violations;
use node::wire::timestamp_from_proto;
use proto::gift::v1;
use rpc::calls::AnyNodeHandler;
use rpc::pagination::{PageStart, page_token_of};
use scheduler::time::Timestamp;

use super::GiftHandler;

/// The number of gifts per read.
const GIFTS_PER_READ: usize = 1_000;

impl AnyNodeHandler<v1::SummarizeGiftsRequest> for GiftHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::SummarizeGiftsRequest,
        call: CallContext,
    ) -> Result<v1::SummarizeGiftsResponse, Error> {
        let mut v = Violations::new();
        let from_ms = message.send_from.map_or(0, |time| timestamp_from_proto(&mut v, "send_from", &time).as_millis());
        let to_ms = message.send_to.map_or(u64::MAX, |time| timestamp_from_proto(&mut v, "send_to", &time).as_millis());
        let mut page = PageStart::parse_token(&mut v, "page_token", &message.page_token, self.node.partitions().len());
        v.into_result(())?;
        node::peers::read_index::wait_for_acknowledged_writes(&self.node, call).await;
        let mut summary = v1::SummarizeGiftsResponse::default();
        // A page ends when half of the call's time is used.
        let time_reserve = call.time_left() / 2;
        while let Some(partition) = self.node.partitions().get(page.partition as usize) {
            if call.time_left() < time_reserve {
                summary.next_page_token = page_token_of(&page);
                break;
            }
            let query =
                CountGiftsQuery { namespace: namespace.to_owned(), after_gift_id: page.after_key, from_ms, to_ms };
            let part = self.node.query_partition(partition, &query, call).await?;
            let v1::SummarizeGiftsResponse {
                due,
                waiting,
                sent,
                unknown,
                failed,
                cancelled,
                pending_payment,
                next_page_token: after,
            } = part;
            summary.due += due;
            summary.waiting += waiting;
            summary.sent += sent;
            summary.unknown += unknown;
            summary.failed += failed;
            summary.cancelled += cancelled;
            summary.pending_payment += pending_payment;
            page = PageStart { partition: page.partition + u32::from(after.is_empty()), after_key: after };
        }
        Ok(summary)
    }
}

/// Counts the next `GIFTS_PER_READ` gifts of a partition whose send time is in `from_ms..to_ms`. The `next_page_token`
/// of the response is the `after_gift_id` of the next query, or empty at the end of the partition.
#[derive(prost::Message)]
pub(super) struct CountGiftsQuery {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    after_gift_id: String,
    #[prost(uint64, tag = "3")]
    from_ms: u64,
    #[prost(uint64, tag = "4")]
    to_ms: u64,
}

impl Query for CountGiftsQuery {
    const NAME: &'static str = "gifts.count";
    type Response = v1::SummarizeGiftsResponse;

    async fn run(&self, replica: &Replica) -> Result<v1::SummarizeGiftsResponse, Error> {
        let now = replica.time_for_expiry_checks();
        let namespace = &self.namespace;
        let period = self.from_ms..self.to_ms;
        // The result has the id of each examined gift, and the gift itself only if its send time is in the period.
        let gifts = replica
            .read_local(|rows| gift::list_in_period(rows, namespace, &period, &self.after_gift_id, GIFTS_PER_READ))?;
        let next_page_token = gifts.get(GIFTS_PER_READ - 1).map(|(id, _)| id.clone()).unwrap_or_default();
        let mut summary = v1::SummarizeGiftsResponse { next_page_token, ..Default::default() };
        for gift in gifts.iter().filter_map(|(_, gift)| gift.as_ref()) {
            add_to_summary(&mut summary, gift, now);
        }
        Ok(summary)
    }
}

fn add_to_summary(summary: &mut v1::SummarizeGiftsResponse, gift: &Gift, now: Timestamp) {
    let states = || gift.events.iter().rev().map(gift::Event::state);
    // REFUNDED can follow several final states and does not show which, so use the state before it.
    let state = states().find(|state| *state != State::Refunded).unwrap_or(gift.state());
    let was_paid = gift.send_progress.is_some() || states().any(|state| state == State::Reserved);
    // In the API, `due` counts gifts whose send time is still to come, and `waiting` those whose time has come.
    let counter = match state {
        State::PendingPayment if !gift.is_cancel_requested => &mut summary.pending_payment,
        State::Reserved if gift.send_at > now.as_millis() => &mut summary.due,
        State::Reserved | State::Sending => &mut summary.waiting,
        State::Sent | State::Accepted | State::Used | State::Expired => &mut summary.sent,
        // Only RefundGift cancels a gift after its sending has begun.
        State::Cancelled if gift.send_progress.is_some() => &mut summary.sent,
        State::SendUnknown => &mut summary.unknown,
        State::Failed if was_paid => &mut summary.failed,
        State::Unspecified | State::PendingPayment | State::Cancelled | State::Failed | State::Refunded => {
            &mut summary.cancelled
        }
    };
    *counter += 1;
}

pub fn write_gauges(page: &mut gauges::MetricsPage, node: &Node) {
    page.begin_counter(
        "bosingak_gifts_total",
        "Gifts by the final state of their sending, on every replica. Labels: namespace, partition, state.",
    );
    for replica in node.partitions().iter().filter_map(Partition::member_replica_with_data) {
        for topic in replica.published_state().topics().iter().filter(|topic| topic.name == GIFT_SEND_TOPIC) {
            for (state, count) in replica
                .read_few_rows_local(|rows| gift::send_outcome_counts(rows, &topic.namespace))
                .unwrap_or_default()
            {
                let number = replica.number().to_string();
                let namespace = topic.namespace.clone();
                page.add_sample(
                    &[("namespace", namespace), ("partition", number), ("state", state.name().into())],
                    count as f64,
                );
            }
        }
    }
}
