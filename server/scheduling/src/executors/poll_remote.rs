//! A poll's request to another node: a stream of work that ends after its hello.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use node::call::Call;
use node::cluster::forward;
use proto::v1;
use proto::v1::work_response::Message;
use tokio::time::timeout;

use super::ExecutorHandler;
use super::poll_failures::Failure;

/// The timeout for the welcome of another node, and again for its deliveries.
pub(super) const REMOTE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a response that has timed out is still read.
const LATE_MAX: Duration = Duration::from_secs(15);

/// The messages of a response. They end at the first error.
type Answers = BoxStream<'static, Message>;

pub(super) struct Remote {
    answers: Answers,
    /// Takes over the rest of the response if it times out or the poll is cancelled. Those deliveries would otherwise
    /// wait for their leases to expire, and lose an attempt.
    give_up: Option<Box<dyn FnOnce(Answers) + Send>>,
}

impl Remote {
    pub fn new(
        handler: ExecutorHandler,
        endpoint: String,
        hello: v1::Hello,
        record: impl Fn(Failure) + Clone + Send + 'static,
    ) -> Remote {
        let executor = hello.executor.as_str().into();
        let caller = handler.clone();
        let request = v1::WorkRequest { message: Some(v1::work_request::Message::Hello(hello)) };
        let opening = async move { caller.work_at(&endpoint, stream::iter([request]).boxed()).await };
        let answers = stream::once(opening).try_flatten().scan(record.clone(), |record, answer| {
            if let Err(status) = &answer {
                record(if forward::has_broken_off(status) { Failure::BrokenOff } else { Failure::NotOpened });
            }
            std::future::ready(answer.ok().and_then(|answer| answer.message))
        });
        let give_up = move |answers| {
            record(Failure::BrokenOff);
            tokio::spawn(release_late(handler, executor, answers));
        };
        Remote { answers: answers.fuse().boxed(), give_up: Some(Box::new(give_up)) }
    }

    /// Sends the request, and returns the deliveries that arrive in time.
    pub async fn read(mut self) -> Vec<v1::Delivery> {
        let mut found = Vec::new();
        let Ok(_welcome) = timeout(REMOTE_TIMEOUT, self.answers.next()).await else { return found };
        let rest = async {
            while let Some(more) = next_deliveries(&mut self.answers).await {
                found.extend(more);
            }
        };
        if timeout(REMOTE_TIMEOUT, rest).await.is_ok() {
            self.give_up = None;
        }
        found
    }
}

impl Drop for Remote {
    fn drop(&mut self) {
        if let Some(give_up) = self.give_up.take() {
            give_up(std::mem::replace(&mut self.answers, stream::empty().boxed()));
        }
    }
}

async fn next_deliveries(answers: &mut Answers) -> Option<Vec<v1::Delivery>> {
    loop {
        if let Message::Deliveries(found) = answers.next().await? {
            return Some(found.deliveries);
        }
    }
}

/// Releases the deliveries that still arrive in a response.
async fn release_late(handler: ExecutorHandler, executor: Arc<str>, mut answers: Answers) {
    let releasing = async {
        while let Some(late) = next_deliveries(&mut answers).await {
            let Some(partition) = late.first().map(|first| first.partition) else { continue };
            let outcomes = late.into_iter().map(release).enumerate().collect();
            // If this fails, the leases expire.
            handler.complete_in(partition, &executor, outcomes, true, Call::within(LATE_MAX)).await;
        }
    };
    tokio::select! {
        _ = timeout(LATE_MAX, releasing) => {}
        () = handler.node.stopping() => {}
    }
}

fn release(delivery: v1::Delivery) -> v1::DeliveryOutcome {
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
    fn slow(early: Vec<Message>, late: Vec<Message>) -> (Remote, oneshot::Receiver<Answers>) {
        let late = stream::once(async {
            tokio::time::sleep(REMOTE_TIMEOUT * 2).await;
            stream::iter(late)
        });
        let (sender, given_up) = oneshot::channel();
        let give_up = Box::new(|answers| drop(sender.send(answers)));
        let answers = stream::iter(early).chain(late.flatten()).boxed();
        (Remote { answers, give_up: Some(give_up) }, given_up)
    }

    /// Fails if the deliveries of a slow leader are dropped with the request.
    #[tokio::test(start_paused = true)]
    async fn deliveries_that_miss_the_poll_are_handed_over() {
        let welcome = || Message::Welcome(v1::Welcome::default());
        let (remote, given_up) = slow(vec![], vec![welcome(), deliveries("late")]);
        assert!(remote.read().await.is_empty());
        assert_eq!(next_deliveries(&mut given_up.await.unwrap()).await.unwrap()[0].id, "late");

        let (remote, given_up) = slow(vec![welcome(), deliveries("early")], vec![deliveries("late")]);
        assert_eq!(remote.read().await[0].id, "early");
        assert_eq!(next_deliveries(&mut given_up.await.unwrap()).await.unwrap()[0].id, "late");
    }
}
