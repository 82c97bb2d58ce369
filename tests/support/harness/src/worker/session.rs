//! The successive streams of an executor for one partition.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use checkers::history::Report;
use proto::v1;
use tokio::sync::{Notify, mpsc, watch};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;

use super::{Act, Instruction, Leader, Leaders, Reported, Setup};
use crate::{caller, clock};

/// A delivery whose report has no final verdict yet.
struct Held {
    reported: Reported,
    act: Act,
    /// Whether the report must be sent again, because the server did not know its outcome.
    repeat: bool,
}

struct State {
    setup: Arc<Setup>,
    partition: u32,
    held: HashMap<u64, Held>,
    sequence: u64,
    stream_term: u64,
}

enum Ended {
    /// The stream broke, or the server sent `GoAway`.
    Gone,
    /// Another node is the leader now.
    Moved,
    /// The `Worker` was dropped.
    Stopped,
}

/// Follows one partition's leader until dropped.
pub(super) async fn run(
    setup: Arc<Setup>,
    partition: u32,
    mut leaders: watch::Receiver<Leaders>,
    kick: Arc<Notify>,
    mut instructions: mpsc::UnboundedReceiver<Instruction>,
    connected: watch::Sender<bool>,
) {
    let mut state = State { setup, partition, held: HashMap::new(), sequence: 0, stream_term: 0 };
    loop {
        let leader = leaders.borrow_and_update().get(&partition).cloned().unwrap_or_default();
        if let Some((to_server, mut from_server)) = state.open(&leader).await {
            state.stream_term = leader.term;
            let ended =
                state.serve(&leader, &to_server, &mut from_server, &mut leaders, &mut instructions, &connected).await;
            connected.send_replace(false);
            match ended {
                Ended::Stopped => return,
                Ended::Moved => state.read_on(to_server, from_server),
                Ended::Gone => {}
            }
        }
        kick.notify_one();
        // Wait for a new leader, but only briefly: the same node may be the leader again.
        drop(tokio::time::timeout(Duration::from_millis(50), leaders.changed()).await);
    }
}

type ToServer = mpsc::UnboundedSender<v1::WorkRequest>;

impl State {
    async fn open(&self, leader: &Leader) -> Option<(ToServer, Streaming<v1::WorkResponse>)> {
        if leader.endpoint.is_empty() {
            return None;
        }
        let channel = caller::channel(&leader.endpoint).ok()?;
        let (to_server, requests) = mpsc::unbounded_channel();
        let hello = v1::Hello {
            executor: self.setup.name.clone(),
            namespace: self.setup.namespace.clone(),
            topics: self.setup.topics.clone(),
            partition: self.partition,
            held: self.held.values().map(|held| lease(&held.reported)).collect(),
            client: "harness".into(),
            max_in_flight: self.setup.max_in_flight,
            direct: true,
            ..v1::Hello::default()
        };
        drop(to_server.send(message(v1::work_request::Message::Hello(hello))));
        let mut client = caller::executor(channel);
        let opening = client.work(caller::request(UnboundedReceiverStream::new(requests)));
        let opened = tokio::time::timeout(Duration::from_secs(2), opening).await.ok()?.ok()?;
        Some((to_server, opened.into_inner()))
    }

    async fn serve(
        &mut self,
        leader: &Leader,
        to_server: &ToServer,
        from_server: &mut Streaming<v1::WorkResponse>,
        leaders: &mut watch::Receiver<Leaders>,
        instructions: &mut mpsc::UnboundedReceiver<Instruction>,
        connected: &watch::Sender<bool>,
    ) -> Ended {
        let mut repeat = tokio::time::interval(Duration::from_millis(100));
        repeat.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                received = from_server.message() => {
                    let Ok(Some(v1::WorkResponse { message: Some(received) })) = received else {
                        return Ended::Gone;
                    };
                    if !self.take(received, to_server, connected) {
                        return Ended::Gone;
                    }
                }
                instruction = instructions.recv() => match instruction {
                    None => return Ended::Stopped,
                    Some(Instruction::Drain) => {
                        drop(to_server.send(message(v1::work_request::Message::Drain(v1::Drain {}))));
                    }
                    Some(Instruction::Finish { id, act }) => self.finish(&id, &act, to_server),
                },
                _ = repeat.tick() => self.report(|held| std::mem::take(&mut held.repeat), to_server),
                changed = leaders.changed() => {
                    if changed.is_err() {
                        return Ended::Stopped;
                    }
                    let now = leaders.borrow_and_update().get(&self.partition).cloned().unwrap_or_default();
                    if now.term > leader.term && now.endpoint != leader.endpoint {
                        return Ended::Moved;
                    }
                }
            }
        }
    }

    /// Handles a message from the server. Returns false for `GoAway`.
    fn take(
        &mut self,
        received: v1::work_response::Message,
        to_server: &ToServer,
        connected: &watch::Sender<bool>,
    ) -> bool {
        use v1::work_response::Message;
        match received {
            Message::Welcome(welcome) => {
                let held = self.held.len();
                self.setup.sink.welcomed(&self.setup.name, self.partition, held, welcome.adopted.len());
                let adopted = |held: &Held| {
                    welcome
                        .adopted
                        .iter()
                        .any(|lease| lease.id == held.reported.id && lease.generation == held.reported.generation)
                };
                // Finished work is reported to any leader. Unfinished work is dropped unless the leader adopted it.
                self.held.retain(|_, held| held.act != Act::Hold || adopted(held));
                self.report(|held| held.act != Act::Hold, to_server);
                connected.send_replace(true);
            }
            Message::Deliveries(deliveries) => self.work(deliveries.deliveries, to_server),
            Message::Results(results) => self.answered(results.results, to_server),
            Message::GoAway(_) => return false,
            Message::Assignment(_) | Message::Extended(_) | Message::IdleWanted(_) | Message::IdleDemand(_) => {}
        }
        true
    }

    fn work(&mut self, deliveries: Vec<v1::Delivery>, to_server: &ToServer) {
        let received_us = clock::now_us();
        let mut outcomes = Vec::with_capacity(deliveries.len());
        for delivery in deliveries {
            self.setup.sink.delivered(&self.setup.name, &delivery, received_us);
            let act = (self.setup.script)(&delivery);
            self.sequence += 1;
            let (report, _) = said(&act);
            let held = Held {
                reported: Reported {
                    namespace: delivery.namespace,
                    id: delivery.id,
                    generation: delivery.generation,
                    token: delivery.token,
                    attempt: delivery.attempt,
                    partition: delivery.partition,
                    report,
                    stream_term: 0,
                },
                act,
                repeat: false,
            };
            outcomes.extend(outcome_of(self.sequence, &held));
            self.held.insert(self.sequence, held);
        }
        send(outcomes, to_server);
    }

    fn answered(&mut self, results: Vec<v1::OutcomeResult>, to_server: &ToServer) {
        let answered_us = clock::now_us();
        let mut relieved = 0;
        for result in results {
            let Some(held) = self.held.get_mut(&result.sequence) else {
                continue;
            };
            held.reported.stream_term = self.stream_term;
            self.setup.sink.answered(&self.setup.name, &held.reported, &result, answered_us);
            if matches!(result.verdict(), v1::OutcomeVerdict::Error | v1::OutcomeVerdict::Unspecified) {
                held.repeat = true;
            } else {
                self.held.remove(&result.sequence);
                relieved += 1;
            }
        }
        if relieved > 0 {
            let credit = v1::Credit { deliveries: relieved, ..Default::default() };
            drop(to_server.send(message(v1::work_request::Message::Credit(credit))));
        }
    }

    fn finish(&mut self, id: &str, act: &Act, to_server: &ToServer) {
        for held in self.held.values_mut().filter(|held| held.reported.id == id && held.act == Act::Hold) {
            (held.reported.report, held.act) = (said(act).0, act.clone());
            held.repeat = true;
        }
        self.report(|held| std::mem::take(&mut held.repeat), to_server);
    }

    /// Reports the held deliveries that have an outcome and that `chosen` selects.
    fn report(&mut self, mut chosen: impl FnMut(&mut Held) -> bool, to_server: &ToServer) {
        let mut outcomes = Vec::new();
        for (sequence, held) in &mut self.held {
            if chosen(held) {
                outcomes.extend(outcome_of(*sequence, held));
            }
        }
        send(outcomes, to_server);
    }

    /// Keeps reading an old stream in the background, and records its deliveries.
    fn read_on(&self, to_server: ToServer, mut from_server: Streaming<v1::WorkResponse>) {
        let setup = self.setup.clone();
        tokio::spawn(async move {
            let _open = to_server;
            while let Ok(Some(received)) = from_server.message().await {
                if let Some(v1::work_response::Message::Deliveries(deliveries)) = received.message {
                    let received_us = clock::now_us();
                    for delivery in deliveries.deliveries {
                        setup.sink.delivered(&setup.name, &delivery, received_us);
                    }
                }
            }
        });
    }
}

fn message(message: v1::work_request::Message) -> v1::WorkRequest {
    v1::WorkRequest { message: Some(message) }
}

fn send(outcomes: Vec<v1::DeliveryOutcome>, to_server: &ToServer) {
    if !outcomes.is_empty() {
        let report = v1::OutcomeReport { outcomes };
        // If the stream has ended, the outcomes are sent again after the next `Welcome`.
        drop(to_server.send(message(v1::work_request::Message::Outcomes(report))));
    }
}

fn said(act: &Act) -> (Report, Option<v1::delivery_outcome::Outcome>) {
    use v1::delivery_outcome::Outcome;
    let failure = |retry_after: Option<Duration>| v1::Failure {
        error: "as the script says".into(),
        retry_after: retry_after.map(clock::duration),
        ..v1::Failure::default()
    };
    match act {
        Act::Succeed => (Report::Success, Some(Outcome::Success(v1::Success::default()))),
        Act::Output(output) => {
            let success = v1::Success { output: output.clone().into(), ..v1::Success::default() };
            (Report::Success, Some(Outcome::Success(success)))
        }
        Act::Retry(after) => (Report::Retry, Some(Outcome::Retry(failure(*after)))),
        Act::Fail => (Report::Fail, Some(Outcome::Fail(failure(None)))),
        Act::Hold => (Report::Success, None),
    }
}

fn outcome_of(sequence: u64, held: &Held) -> Option<v1::DeliveryOutcome> {
    let reported = &held.reported;
    Some(v1::DeliveryOutcome {
        namespace: reported.namespace.clone(),
        id: reported.id.clone(),
        generation: reported.generation,
        token: reported.token,
        outcome: Some(said(&held.act).1?),
        sequence,
        partition: reported.partition,
        attempt: reported.attempt,
    })
}

fn lease(reported: &Reported) -> v1::HeldLease {
    v1::HeldLease {
        namespace: reported.namespace.clone(),
        id: reported.id.clone(),
        generation: reported.generation,
        token: reported.token,
        attempt: reported.attempt,
        progress: None,
    }
}
