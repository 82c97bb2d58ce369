//! Executes the internal triggers of the business domains. Such a trigger only changes state, and its payload is the
//! command that makes the change.
//!
//! The leader of a partition opens one dispatcher session for each namespace that has internal triggers. It completes a
//! trigger and applies its command atomically. There are no external effects, so duplicate deliveries are harmless.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use prost::Message;
use scheduler::dispatcher::{
    Delivery, ExecutorLeaseRef, Hello, OutcomeResult, OutcomeVerdict, ReportedOutcome, WorkResult,
};
use scheduler::record::{Topic, Trigger};
use tokio::sync::{oneshot, watch};

use super::dispatch::{self, DispatchEvent, DispatcherHandle, SessionMessage};
use crate::replica::feed::PublishedState;

/// The limit of triggers in flight for each namespace.
const IN_FLIGHT_MAX: u32 = 4_096;
/// The delay before an ended session is reopened.
const REOPEN_DELAY: Duration = Duration::from_millis(200);

/// Completes internal triggers of a partition until dropped.
pub async fn run(
    partition: u32,
    published_state: &PublishedState,
    dispatcher: watch::Receiver<Option<DispatcherHandle>>,
) {
    // The payload is the command.
    serve_topic(partition, published_state, dispatcher, business::triggers::INTERNAL_TOPIC, |_, _, command| {
        succeed_with_business_command(command)
    })
    .await;
}

/// Completes a trigger at once. The encoded `business_command` is applied with the completion, unless it is empty.
pub(super) async fn succeed_with_business_command(business_command: Bytes) -> WorkResult {
    WorkResult::success(business_command)
}

/// Runs a built-in executor for `topic` until dropped. The executor is named after the topic. `handler` receives the
/// namespace, the id and the payload.
pub async fn serve_topic<F: Future<Output = WorkResult>>(
    partition: u32,
    published_state: &PublishedState,
    dispatcher: watch::Receiver<Option<DispatcherHandle>>,
    topic: &'static str,
    handler: impl Fn(Arc<str>, String, Bytes) -> F,
) {
    let serve = |namespace: Arc<str>| {
        let executor = BuiltInExecutor { partition, namespace: namespace.clone(), topic, in_flight_max: IN_FLIGHT_MAX };
        executor.serve(dispatcher.clone(), &handler, move |result| log_if_rejected(partition, &namespace, result))
    };
    for_each_namespace(published_state.watch_topics(), topic, || published_state.topics(), serve).await;
}

/// Calls `serve` once for each namespace that has a topic called `topic_name`, as soon as the topic exists.
async fn for_each_namespace<F: Future<Output = ()>>(
    mut changes: watch::Receiver<()>,
    topic_name: &str,
    topics: impl Fn() -> Arc<Vec<Topic>>,
    serve: impl Fn(Arc<str>) -> F,
) {
    let mut served = BTreeSet::new();
    let mut sessions = FuturesUnordered::new();
    loop {
        for topic in topics().iter().filter(|topic| topic.name == topic_name) {
            if served.insert(topic.namespace.clone()) {
                sessions.push(serve(topic.namespace.as_str().into()));
            }
        }
        tokio::select! {
            Ok(()) = changes.changed() => {}
            Some(()) = sessions.next() => {}
            else => std::future::pending().await,
        }
    }
}

/// An executor inside the leader, for one topic of one namespace. It is named after the topic.
pub(super) struct BuiltInExecutor {
    pub partition: u32,
    pub namespace: Arc<str>,
    pub topic: &'static str,
    pub in_flight_max: u32,
}

impl BuiltInExecutor {
    /// Runs `handler` for each delivery, and `on_outcome_result` for the dispatcher's response to each reported
    /// outcome. Reopens the session whenever it ends.
    pub async fn serve<F: Future<Output = WorkResult>>(
        self,
        mut dispatcher: watch::Receiver<Option<DispatcherHandle>>,
        handler: &impl Fn(Arc<str>, String, Bytes) -> F,
        on_outcome_result: impl Fn(&OutcomeResult),
    ) {
        loop {
            let Ok(handle) = dispatcher.wait_for(Option::is_some).await.map(|handle| handle.clone()) else {
                // Without a dispatcher the term is about to end.
                return std::future::pending().await;
            };
            if let Some(handle) = handle {
                self.run_session(&handle, handler, &on_outcome_result).await;
            }
            tokio::time::sleep(REOPEN_DELAY).await;
        }
    }

    async fn run_session<F: Future<Output = WorkResult>>(
        &self,
        dispatcher: &DispatcherHandle,
        handler: &impl Fn(Arc<str>, String, Bytes) -> F,
        on_outcome_result: &impl Fn(&OutcomeResult),
    ) {
        let BuiltInExecutor { partition, topic, in_flight_max, .. } = *self;
        let (outbound, mut session_messages) = dispatch::outbox_channel();
        let (reply, welcome) = oneshot::channel();
        let executor: Arc<str> = topic.into();
        let hello = Hello {
            executor: executor.clone(),
            namespace: self.namespace.clone(),
            topics: vec![topic.into()],
            in_flight_max,
            bytes_max: usize::MAX,
            ..Hello::default()
        };
        if dispatcher.send(partition, DispatchEvent::OpenSession { hello, outbound, reply }).await.is_err() {
            return;
        }
        let Ok(welcome) = welcome.await else { return };
        let mut running = FuturesUnordered::new();
        loop {
            tokio::select! {
                outbound = session_messages.recv() => match outbound {
                    Some(SessionMessage::Deliveries(deliveries)) => running.extend(deliveries.into_iter().map(|delivery| run_delivery(delivery, handler))),
                    Some(SessionMessage::OutcomeResults(results)) => results.iter().for_each(on_outcome_result),
                    Some(SessionMessage::ShardsAssigned { .. } | SessionMessage::LeasesExtended(_)) => {}
                    Some(SessionMessage::IdleWanted { .. } | SessionMessage::IdleDemand(_)) => {}
                    Some(SessionMessage::GoAway { .. }) | None => return,
                },
                Some(first) = running.next() => {
                    let mut outcomes = vec![first];
                    outcomes.extend(std::iter::from_fn(|| running.next().now_or_never().flatten()));
                    let credit = DispatchEvent::AddCredit(welcome.session, outcomes.len() as u32);
                    for event in [DispatchEvent::ReportOutcomes(welcome.session, executor.clone(), outcomes), credit] {
                        if dispatcher.send(partition, event).await.is_err() {
                            return;
                        }
                    }
                }
            }
        }
    }
}

async fn run_delivery<F: Future<Output = WorkResult>>(
    delivery: Delivery,
    handler: &impl Fn(Arc<str>, String, Bytes) -> F,
) -> ReportedOutcome {
    let row = delivery.row;
    let namespace = delivery.topic.namespace.clone();
    let result = match Trigger::decode(row.encoded_trigger.clone()) {
        Ok(trigger) => handler(namespace.clone(), row.id.to_string(), trigger.payload).await,
        Err(error) => WorkResult::Fail { error: error.to_string() },
    };
    let generation = row.position.generation;
    let lease = ExecutorLeaseRef {
        namespace,
        id: row.id,
        generation,
        token: delivery.token,
        attempt: row.attempt,
        progress: None,
    };
    // The dispatcher only echoes `sequence` in its response.
    ReportedOutcome { sequence: generation.number(), result, lease }
}

/// Logs a rejection, which is a bug: a business accepts its own trigger even if nothing is left to do.
fn log_if_rejected(partition: u32, namespace: &str, result: &OutcomeResult) {
    if let OutcomeVerdict::Refused(refusal) = &result.verdict {
        tracing::error!(partition, namespace, %refusal, "an internal trigger was rejected; it will be delivered again");
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use scheduler::lane::TopicId;
    use scheduler::record::default_topic_settings;
    use tokio::sync::mpsc;

    use super::*;

    /// Fails if a change is marked as seen after the scan: its topic would be missed for the rest of the term.
    #[tokio::test]
    async fn a_topic_that_comes_while_topics_are_read_is_served() {
        let settings = default_topic_settings();
        let lanes = Default::default();
        let namespace = "shop".to_owned();
        let name = business::triggers::INTERNAL_TOPIC.to_owned();
        let topic = Topic {
            id: TopicId(0),
            namespace,
            name,
            settings,
            settings_version: 0,
            empty_at_last_sweep: false,
            deleted: false,
            namespace_paused: false,
            share: None,
            former_lease_durations: Default::default(),
            business_label_keys: Vec::new(),
            history_gap: None,
            former_retention_end_ms: 0,
            lane_marks: lanes,
        };
        let before = Arc::default();
        let after = Arc::new(vec![topic]);
        let read = AtomicBool::new(false);
        let (notify, changes) = watch::channel(());
        let topics = || {
            if read.swap(true, Ordering::Relaxed) {
                return Arc::clone(&after);
            }
            notify.send_replace(());
            Arc::clone(&before)
        };
        let (served, mut namespaces) = mpsc::unbounded_channel();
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
            () = for_each_namespace(changes, business::triggers::INTERNAL_TOPIC, topics, serve) => {}
            namespace = namespaces.recv() => assert_eq!(namespace.as_deref(), Some("shop")),
            () = turns => panic!("nobody serves it"),
        }
    }
}
