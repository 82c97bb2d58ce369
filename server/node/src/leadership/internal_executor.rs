//! Runs the internal triggers of the business domains: pure changes of state, whose payload is the command that makes them.
//!
//! The node that leads a partition has a session of its own with the dispatcher for every namespace that has such triggers, and
//! completes each with its command, in one step. Nothing outside is touched, so it does not matter how often one is handed out.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use prost::Message;
use scheduler::dispatcher::{Delivery, Done, HeldLease, Hello, Outcome, OutcomeResult, Verdict};
use scheduler::record::{Topic, Trigger};
use tokio::sync::{oneshot, watch};

use super::dispatch::{self, Event, Handle, Outbound};
use crate::replica::feed::{Feed, Progress};

/// Triggers of a namespace that may be undecided.
const IN_FLIGHT_MAX: u32 = 4_096;
/// How long to wait before a session that ended is opened again.
const PAUSE: Duration = Duration::from_millis(200);

/// Completes internal triggers of a partition until dropped.
pub async fn run(partition: u32, feed: &Feed, dispatcher: watch::Receiver<Option<Handle>>) {
    // The payload is the command.
    let work = |_, _, business| std::future::ready(Done::Success { business });
    execute(partition, feed, dispatcher, domain::triggers::INTERNAL, work).await;
}

/// Is the executor of a topic of the node's own, under the topic's name, until dropped. `work` gets namespace, id and payload.
pub async fn execute<F: Future<Output = Done>>(
    partition: u32,
    feed: &Feed,
    dispatcher: watch::Receiver<Option<Handle>>,
    topic: &'static str,
    work: impl Fn(Arc<str>, String, Bytes) -> F,
) {
    let serve = |namespace| serve(partition, namespace, dispatcher.clone(), topic, &work);
    for_each_namespace(feed.progress(), topic, || feed.topics(), serve).await;
}

/// Serves every namespace that has the topic with this name, from when it exists.
async fn for_each_namespace<F: Future<Output = ()>>(
    mut progress: watch::Receiver<Progress>,
    name: &str,
    topics: impl Fn() -> Arc<Vec<Topic>>,
    serve: impl Fn(Arc<str>) -> F,
) {
    let mut served = BTreeSet::new();
    let mut sessions = FuturesUnordered::new();
    loop {
        let seen = topics();
        for topic in seen.iter().filter(|topic| topic.name == name) {
            if served.insert(topic.namespace.clone()) {
                sessions.push(serve(topic.namespace.as_str().into()));
            }
        }
        let changed = async {
            // Whatever is not in the list that was looked through makes another list, whenever it came.
            while Arc::ptr_eq(&topics(), &seen) {
                if progress.changed().await.is_err() {
                    std::future::pending().await
                }
            }
        };
        tokio::select! {
            () = changed => {}
            Some(()) = sessions.next() => {}
        }
    }
}

/// Serves one namespace, in one session after another.
async fn serve<F: Future<Output = Done>>(
    partition: u32,
    namespace: Arc<str>,
    mut dispatcher: watch::Receiver<Option<Handle>>,
    topic: &str,
    work: &impl Fn(Arc<str>, String, Bytes) -> F,
) {
    loop {
        let Ok(handle) = dispatcher.wait_for(Option::is_some).await.map(|handle| handle.clone()) else {
            // Without a dispatcher the term is about to end.
            return std::future::pending().await;
        };
        if let Some(handle) = handle {
            session(partition, &namespace, &handle, topic, work).await;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn session<F: Future<Output = Done>>(
    partition: u32,
    namespace: &Arc<str>,
    dispatcher: &Handle,
    topic: &str,
    work: &impl Fn(Arc<str>, String, Bytes) -> F,
) {
    let (outbound, mut outbox) = dispatch::outbox();
    let (reply, welcome) = oneshot::channel();
    let executor: Arc<str> = topic.into();
    let hello = Hello {
        executor: executor.clone(),
        namespace: namespace.clone(),
        topics: vec![topic.into()],
        in_flight_max: IN_FLIGHT_MAX,
        bytes_max: usize::MAX,
        ..Hello::default()
    };
    if dispatcher.tell(partition, Event::Open { hello, outbound, reply }).await.is_err() {
        return;
    }
    let Ok(welcome) = welcome.await else { return };
    let mut running = FuturesUnordered::new();
    loop {
        tokio::select! {
            outbound = outbox.recv() => match outbound {
                Some(Outbound::Deliveries(deliveries)) => running.extend(deliveries.into_iter().map(|one| outcome(one, work))),
                Some(Outbound::Results(results)) => results.iter().for_each(|result| told(partition, namespace, result)),
                Some(Outbound::Assigned { .. } | Outbound::Extended(_)) => {}
                Some(Outbound::GoAway { .. }) | None => return,
            },
            Some(first) = running.next() => {
                let mut outcomes = vec![first];
                outcomes.extend(std::iter::from_fn(|| running.next().now_or_never().flatten()));
                let credit = Event::Credit(welcome.session, outcomes.len() as u32);
                for event in [Event::Report(welcome.session, executor.clone(), outcomes), credit] {
                    if dispatcher.tell(partition, event).await.is_err() {
                        return;
                    }
                }
            }
        }
    }
}

async fn outcome<F: Future<Output = Done>>(
    delivery: Delivery,
    work: &impl Fn(Arc<str>, String, Bytes) -> F,
) -> Outcome {
    let (row, namespace) = (delivery.row, delivery.topic.namespace.clone());
    let result = match Trigger::decode(row.value.clone()) {
        Ok(trigger) => work(namespace.clone(), row.id.to_string(), trigger.payload).await,
        Err(error) => Done::Fail { error: error.to_string() },
    };
    let generation = row.position.generation;
    let lease = HeldLease { namespace, id: row.id, generation, token: delivery.token, attempt: row.attempt };
    Outcome { sequence: generation.number(), result, lease }
}

/// A domain never refuses its own: what has nothing left to do is a success.
fn told(partition: u32, namespace: &str, result: &OutcomeResult) {
    if let Verdict::Refused(refusal) = &result.verdict {
        tracing::error!(partition, namespace, %refusal, "an internal trigger was refused; it is handed out again");
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use scheduler::lane::TopicId;
    use scheduler::record::{Lane, default_settings};
    use tokio::sync::mpsc;

    use super::*;

    /// Red when the topics that are looked through and those that are compared with later are read apart: what comes between is missed for
    /// the rest of the term.
    #[tokio::test]
    async fn a_topic_that_comes_while_topics_are_read_is_served() {
        let (settings, lanes) = (default_settings(), [Lane::default(); 5]);
        let (namespace, name) = ("shop".to_owned(), domain::triggers::INTERNAL.to_owned());
        let topic = Topic {
            id: TopicId(0),
            namespace,
            name,
            settings,
            version: 0,
            idle: false,
            namespace_paused: false,
            lanes,
        };
        let (before, after, read) = (Arc::default(), Arc::new(vec![topic]), AtomicBool::new(false));
        let topics = || if read.swap(true, Ordering::Relaxed) { Arc::clone(&after) } else { Arc::clone(&before) };
        let (_progress, quiet) = watch::channel(Progress::default());
        let (served, mut told) = mpsc::unbounded_channel();
        let serve = |namespace: Arc<str>| {
            let _ = served.send(namespace);
            std::future::pending()
        };
        let turns = async {
            for _ in 0..1_000 {
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            () = for_each_namespace(quiet, domain::triggers::INTERNAL, topics, serve) => {}
            namespace = told.recv() => assert_eq!(namespace.as_deref(), Some("shop")),
            () = turns => panic!("nobody serves it"),
        }
    }
}
