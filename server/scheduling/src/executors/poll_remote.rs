//! A poll's session on another node. It uses a stream, because a stream can be closed early and still returns the
//! deliveries in transit. A forwarded poll cannot do that.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use node::call::Call;
use node::cluster::forward;
use proto::v1;
use proto::v1::work_response::Message;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::ExecutorHandler;
use super::poll_failures::Failure;

/// The timeout for opening a session on another node, and for closing it.
pub(super) const REMOTE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a session that has timed out is still read.
const LATE_MAX: Duration = Duration::from_secs(15);

/// The messages of a session. They end at the first error.
type Answers = BoxStream<'static, Message>;

pub(super) struct Remote {
    requests: Option<mpsc::Sender<v1::WorkRequest>>,
    answers: Answers,
    /// Takes over a session that has timed out. The poll responds without its deliveries, so they would otherwise wait
    /// for their leases to expire, and lose an attempt.
    give_up: Option<Box<dyn FnOnce(Answers) + Send>>,
}

impl Remote {
    /// Opens a session. Returns `None` if the node does not welcome it in time.
    pub async fn begin(
        handler: ExecutorHandler,
        endpoint: String,
        hello: v1::Hello,
        record: impl Fn(Failure) + Clone + Send + 'static,
    ) -> Option<Remote> {
        let (executor, caller) = (hello.executor.as_str().into(), handler.clone());
        let (requests, outgoing) = mpsc::channel(1);
        requests.send(v1::WorkRequest { message: Some(v1::work_request::Message::Hello(hello)) }).await.ok()?;
        let opening = async move { caller.work_at(&endpoint, ReceiverStream::new(outgoing).boxed()).await };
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
        let answers = answers.fuse().boxed();
        Remote { requests: Some(requests), answers, give_up: Some(Box::new(give_up)) }.welcomed().await
    }

    async fn welcomed(mut self) -> Option<Remote> {
        let Ok(first) = tokio::time::timeout(REMOTE_TIMEOUT, self.answers.next()).await else {
            self.time_out();
            return None;
        };
        matches!(first, Some(Message::Welcome(_))).then_some(self)
    }

    /// Returns the next deliveries, or none if the stream has ended.
    pub async fn next(&mut self) -> Vec<v1::Delivery> {
        next_deliveries(&mut self.answers).await.unwrap_or_default()
    }

    /// Ends the session, and returns the deliveries that arrive in time.
    pub async fn end(&mut self) -> Vec<v1::Delivery> {
        // The other node ends the session, sends the remaining deliveries, and ends the stream.
        self.requests = None;
        let mut found = Vec::new();
        let rest = async {
            while let Some(more) = next_deliveries(&mut self.answers).await {
                found.extend(more);
            }
        };
        if tokio::time::timeout(REMOTE_TIMEOUT, rest).await.is_err() {
            self.time_out();
        }
        found
    }

    fn time_out(&mut self) {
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

/// Releases the deliveries that still arrive on a session.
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
        _ = tokio::time::timeout(LATE_MAX, releasing) => {}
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

    /// Returns a session whose node sends `early` at once and `late` after the timeout, and what the session gives up.
    fn slow(early: Vec<Message>, late: Vec<Message>) -> (Remote, oneshot::Receiver<Answers>) {
        let late = stream::once(async {
            tokio::time::sleep(REMOTE_TIMEOUT * 2).await;
            stream::iter(late)
        });
        let (sender, given_up) = oneshot::channel();
        let give_up = Box::new(|answers| drop(sender.send(answers)));
        let answers = stream::iter(early).chain(late.flatten()).boxed();
        (Remote { requests: None, answers, give_up: Some(give_up) }, given_up)
    }

    /// Fails if the deliveries of a slow leader are dropped with the session.
    #[tokio::test(start_paused = true)]
    async fn deliveries_that_miss_the_poll_are_handed_over() {
        let welcome = || Message::Welcome(v1::Welcome::default());
        let (remote, given_up) = slow(vec![], vec![welcome(), deliveries("late")]);
        assert!(remote.welcomed().await.is_none());
        assert_eq!(next_deliveries(&mut given_up.await.unwrap()).await.unwrap()[0].id, "late");

        let (remote, given_up) = slow(vec![welcome(), deliveries("early")], vec![deliveries("late")]);
        assert_eq!(remote.welcomed().await.unwrap().end().await[0].id, "early");
        assert_eq!(next_deliveries(&mut given_up.await.unwrap()).await.unwrap()[0].id, "late");
    }
}
