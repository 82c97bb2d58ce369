//! Counts gifts by state, for operators and for metrics.

use domain::gift::{self, Gift, State};
use domain::triggers::GIFT_SEND;
use node::Node;
use node::call::Call;
use node::cluster::at::Query;
use node::error::Error;
use node::metrics::gauges;
use node::partition::{Partition, Replica};
use node::validate::Violations;
use node::wire::moment_of;
use proto::gift::v1;
use rpc::calls::AnyNodeHandler;
use rpc::pagination::{PageStart, page_token_of};
use scheduler::time::Timestamp;

use super::GiftHandler;

/// The number of gifts per read.
const CHUNK: usize = 1_000;

impl AnyNodeHandler<v1::SummarizeGiftsRequest> for GiftHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::SummarizeGiftsRequest,
        call: Call,
    ) -> Result<v1::SummarizeGiftsResponse, Error> {
        let mut v = Violations::new();
        let from = message.send_from.map_or(0, |at| moment_of(&mut v, "send_from", &at).as_millis());
        let to = message.send_to.map_or(u64::MAX, |at| moment_of(&mut v, "send_to", &at).as_millis());
        let mut at = PageStart::read(&mut v, "page_token", &message.page_token, self.node.partitions().len());
        v.finish(())?;
        node::peers::read_index::catch_up(&self.node, call).await;
        let (mut summary, reserve) = (v1::SummarizeGiftsResponse::default(), call.left() / 2);
        while let Some(partition) = self.node.partitions().get(at.partition as usize) {
            if call.left() < reserve {
                summary.next_page_token = page_token_of(&at);
                break;
            }
            let query = Count { namespace: namespace.to_owned(), after: at.after, from_ms: from, to_ms: to };
            let part = self.node.at(partition, &query, call).await?;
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
            at = PageStart { partition: at.partition + u32::from(after.is_empty()), after };
        }
        Ok(summary)
    }
}

/// Counts the next `CHUNK` gifts of a partition. The `next_page_token` of the response is the `after` of the next
/// query, or empty at the end of the partition.
#[derive(prost::Message)]
pub(super) struct Count {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    after: String,
    #[prost(uint64, tag = "3")]
    from_ms: u64,
    #[prost(uint64, tag = "4")]
    to_ms: u64,
}

impl Query for Count {
    const NAME: &'static str = "gifts.count";
    type Response = v1::SummarizeGiftsResponse;

    async fn run(&self, replica: &Replica) -> Result<v1::SummarizeGiftsResponse, Error> {
        let now = replica.log_time();
        let (namespace, period) = (&self.namespace, self.from_ms..self.to_ms);
        let gifts = replica.read_local(|rows| gift::list_in_period(rows, namespace, &period, &self.after, CHUNK))?;
        let next_page_token = gifts.get(CHUNK - 1).map(|(id, _)| id.clone()).unwrap_or_default();
        let mut summary = v1::SummarizeGiftsResponse { next_page_token, ..Default::default() };
        for gift in gifts.iter().filter_map(|(_, gift)| gift.as_ref()) {
            count(&mut summary, gift, now);
        }
        Ok(summary)
    }
}

fn count(summary: &mut v1::SummarizeGiftsResponse, gift: &Gift, now: Timestamp) {
    let states = || gift.events.iter().rev().map(gift::Event::state);
    // REFUNDED can follow several final states and does not show which, so use the state before it.
    let state = states().find(|state| *state != State::Refunded).unwrap_or(gift.state());
    let was_paid = gift.sending.is_some() || states().any(|state| state == State::Reserved);
    *match state {
        State::PendingPayment if !gift.is_cancel_requested => &mut summary.pending_payment,
        State::Reserved if gift.send_at > now.as_millis() => &mut summary.due,
        State::Reserved | State::Sending => &mut summary.waiting,
        State::Sent | State::Accepted | State::Used | State::Expired => &mut summary.sent,
        // Only RefundGift cancels a gift after its sending has begun.
        State::Cancelled if gift.sending.is_some() => &mut summary.sent,
        State::SendUnknown => &mut summary.unknown,
        State::Failed if was_paid => &mut summary.failed,
        State::Unspecified | State::PendingPayment | State::Cancelled | State::Failed | State::Refunded => {
            &mut summary.cancelled
        }
    } += 1;
}

pub fn write_gauges(page: &mut gauges::Page, node: &Node) {
    page.counter(
        "bosingak_gifts_total",
        "Gifts by the final state of their sending, on every replica. Labels: namespace, partition, state.",
    );
    for partition in node.partitions().iter().filter_map(Partition::complete) {
        for topic in partition.feed().topics().iter().filter(|topic| topic.name == GIFT_SEND) {
            for (state, count) in
                partition.find_local(|rows| gift::send_outcomes(rows, &topic.namespace)).unwrap_or_default()
            {
                let (number, namespace) = (partition.number().to_string(), topic.namespace.clone());
                page.value(
                    &[("namespace", namespace), ("partition", number), ("state", state.name().into())],
                    count as f64,
                );
            }
        }
    }
}
