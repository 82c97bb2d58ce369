//! An executor's poll may need work from another node. The request to that node is a `Work` stream whose only message
//! is a `Hello`, which names the executor. The other node accepts it with a `Welcome`, sends the waiting deliveries,
//! and ends the stream.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use node::call::CallContext;
use node::cluster::forward;
use node::concurrent::spawn;
use proto::v1;
use proto::v1::work_response::Message;
use tokio::time::{Instant, sleep, timeout};

use super::ExecutorHandler;
use super::poll_failures::PollFailure;

/// The timeout for the welcome of another node, and again for its deliveries.
pub(super) const REMOTE_POLL_TIMEOUT: Duration = Duration::from_secs(1);
/// The same for a node that is only busy. A request that times out wastes the work done for it, so a short timeout
/// would keep an overload from ending.
const BUSY_NODE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a response that has timed out is still read.
const LATE_READ_TIMEOUT: Duration = Duration::from_secs(15);

/// The messages of a response. They end at the first error.
type ResponseStream = BoxStream<'static, Message>;

pub(super) struct RemotePoll {
    responses: ResponseStream,
    /// Takes over the rest of the response if it times out or the poll is cancelled. Those deliveries would otherwise
    /// wait for their leases to expire, and lose an attempt.
    on_abandon: Option<Box<dyn FnOnce(ResponseStream) + Send>>,
}

impl RemotePoll {
    pub fn new(
        handler: ExecutorHandler,
        endpoint: String,
        hello: v1::Hello,
        record_failure: impl Fn(PollFailure) + Clone + Send + 'static,
    ) -> RemotePoll {
        let executor = hello.executor.as_str().into();
        let handler_for_request = handler.clone();
        let request = v1::WorkRequest { message: Some(v1::work_request::Message::Hello(hello)) };
        let opening =
            async move { handler_for_request.open_stream_to(&endpoint, stream::iter([request]).boxed()).await };
        let responses = stream::once(opening).try_flatten().scan(record_failure.clone(), |record_failure, response| {
            if let Err(status) = &response {
                record_failure(if forward::failed_after_connecting(status) {
                    PollFailure::StreamInterrupted
                } else {
                    PollFailure::StreamNotOpened
                });
            }
            std::future::ready(response.ok().and_then(|response| response.message))
        });
        let on_abandon = move |responses| {
            record_failure(PollFailure::StreamInterrupted);
            spawn(release_late_deliveries(handler, executor, responses));
        };
        RemotePoll { responses: responses.fuse().boxed(), on_abandon: Some(Box::new(on_abandon)) }
    }

    /// Sends the request. Returns the deliveries that arrive in time, and the response to a report of occupancy.
    /// `is_responsive` tests whether the other node still leads, and answers probes. Such a node gets more time, until
    /// `busy_wait_deadline`.
    pub async fn fetch(
        mut self,
        is_responsive: impl Fn() -> bool,
        busy_wait_deadline: Instant,
    ) -> (Vec<v1::Delivery>, v1::IdleDemand) {
        let may_wait_longer = || Instant::now() < busy_wait_deadline && is_responsive();
        if !ends_in_time(self.responses.next(), &may_wait_longer).await {
            return Default::default();
        }
        let mut deliveries = Vec::new();
        let mut idle_demand = v1::IdleDemand::Unspecified;
        let rest = async {
            while let Some(message) = self.responses.next().await {
                match message {
                    Message::Deliveries(batch) => deliveries.extend(batch.deliveries),
                    Message::IdleDemand(number) => idle_demand = number.try_into().unwrap_or_default(),
                    _ => {}
                }
            }
        };
        if ends_in_time(rest, &may_wait_longer).await {
            self.on_abandon = None;
        }
        (deliveries, idle_demand)
    }
}

impl Drop for RemotePoll {
    fn drop(&mut self) {
        if let Some(on_abandon) = self.on_abandon.take() {
            on_abandon(std::mem::replace(&mut self.responses, stream::empty().boxed()));
        }
    }
}

async fn ends_in_time(reading: impl Future, may_wait_longer: impl Fn() -> bool) -> bool {
    let waiting = async {
        sleep(REMOTE_POLL_TIMEOUT).await;
        while may_wait_longer() {
            sleep(REMOTE_POLL_TIMEOUT).await;
        }
    };
    tokio::select! {
        biased;
        _ = reading => true,
        _ = timeout(BUSY_NODE_TIMEOUT, waiting) => false,
    }
}

async fn next_deliveries(responses: &mut ResponseStream) -> Option<Vec<v1::Delivery>> {
    loop {
        if let Message::Deliveries(batch) = responses.next().await? {
            return Some(batch.deliveries);
        }
    }
}

/// Gives the deliveries that still arrive in an abandoned response back to their leader.
async fn release_late_deliveries(handler: ExecutorHandler, executor: Arc<str>, mut responses: ResponseStream) {
    let releasing = async {
        while let Some(late) = next_deliveries(&mut responses).await {
            let Some(partition) = late.first().map(|first| first.partition) else { continue };
            let outcomes = late.into_iter().map(release_outcome).enumerate().collect();
            // If this fails, the leases expire. `true` omits the receipts from the results.
            handler
                .report_outcomes_to_partition(
                    partition,
                    &executor,
                    outcomes,
                    true,
                    CallContext::with_timeout(LATE_READ_TIMEOUT),
                )
                .await;
        }
    };
    tokio::select! {
        _ = timeout(LATE_READ_TIMEOUT, releasing) => {}
        () = handler.node.lifecycle().wait_until_stopping() => {}
    }
}

/// Returns the outcome that gives a delivery back, and states that its work was never started.
fn release_outcome(delivery: v1::Delivery) -> v1::DeliveryOutcome {
    let v1::Delivery { namespace, id, generation, token, partition, attempt, .. } = delivery;
    let outcome = Some(v1::delivery_outcome::Outcome::Release(v1::Release { no_effect: true }));
    v1::DeliveryOutcome { namespace, id, generation, token, outcome, sequence: 0, partition, attempt }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    fn deliveries(id: &str) -> Message {
        Message::Deliveries(v1::Deliveries { deliveries: vec![v1::Delivery { id: id.into(), ..Default::default() }] })
    }

    /// Returns a request whose node sends `early` at once and `late` after the timeout, and what the request gives up.
    fn slow(early: Vec<Message>, late: Vec<Message>) -> (RemotePoll, oneshot::Receiver<ResponseStream>) {
        let late = stream::once(async {
            tokio::time::sleep(REMOTE_POLL_TIMEOUT * 2).await;
            stream::iter(late)
        });
        let (sender, given_up) = oneshot::channel();
        let on_abandon = Box::new(|responses| drop(sender.send(responses)));
        let responses = stream::iter(early).chain(late.flatten()).boxed();
        (RemotePoll { responses, on_abandon: Some(on_abandon) }, given_up)
    }

    #[tokio::test(start_paused = true)]
    async fn a_poll_waits_longer_for_a_busy_leader_but_not_forever() {
        let (remote, given_up) = slow(vec![], vec![Message::Welcome(v1::Welcome::default()), deliveries("late")]);
        assert_eq!(remote.fetch(|| true, Instant::now() + BUSY_NODE_TIMEOUT).await.0[0].id, "late");
        assert!(given_up.await.is_err());
        assert!(!ends_in_time(sleep(BUSY_NODE_TIMEOUT * 2), || true).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_poll_that_a_proxy_would_cut_off_does_not_wait_for_a_busy_leader() {
        let (remote, _given_up) = slow(vec![], vec![Message::Welcome(v1::Welcome::default()), deliveries("late")]);
        assert!(remote.fetch(|| true, Instant::now()).await.0.is_empty());
    }

    /// Fails if the deliveries of a slow leader are dropped with the request.
    #[tokio::test(start_paused = true)]
    async fn deliveries_that_miss_the_poll_are_handed_over() {
        let welcome = || Message::Welcome(v1::Welcome::default());
        let (remote, given_up) = slow(vec![], vec![welcome(), deliveries("late")]);
        assert!(remote.fetch(|| false, Instant::now() + BUSY_NODE_TIMEOUT).await.0.is_empty());
        assert_eq!(next_deliveries(&mut given_up.await.unwrap()).await.unwrap()[0].id, "late");

        let (remote, given_up) = slow(vec![welcome(), deliveries("early")], vec![deliveries("late")]);
        assert_eq!(remote.fetch(|| false, Instant::now() + BUSY_NODE_TIMEOUT).await.0[0].id, "early");
        assert_eq!(next_deliveries(&mut given_up.await.unwrap()).await.unwrap()[0].id, "late");
    }
}
