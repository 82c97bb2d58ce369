//! Replaces the server's task for cross-partition steps ([`commerce_rules::remote`]). The leader of the sales sends
//! each step to the leader of the wallet's partition, and completes the step's trigger with the reply.
//!
//! Each partition's network has a gateway. A message crosses the sender's network to its gateway, and the receiver's
//! network from its gateway, so the faults of both partitions affect it.

use std::collections::BTreeMap;

use bytes::Bytes;
use commerce_rules::remote::Step;
use leader::entry::{self, EncodedCommands};
use prost::Message as _;
use scheduler::command::{Business, CommandKind};
use scheduler::dispatcher::{Delivery, ReportedOutcome, WorkResult};
use scheduler::overlay::Overlay;
use scheduler::record::Trigger;
use scheduler::reply::Reply;

use crate::events::{MS, Micros, SECOND};
use crate::rng::Rng;
use crate::swarm::NODES;
use crate::world::node::machine_of;
use crate::world::workloads::gifts::{NAMESPACE, encoded};
use crate::world::workloads::sales;
use crate::world::{Call, Event, NodeEvent, Response, Rpc, World, node_at, wire};

/// The number of partitions in a run that has several.
pub const PARTITIONS: usize = 3;
/// The partition of the sales.
pub const FIRST: usize = 0;
/// The timeout of one attempt, as in the server.
const ATTEMPT: Micros = 5 * SECOND;
/// The pause between two calls of an attempt, as in the server.
const PAUSE: Micros = 200 * MS;

/// A partition's connection to the others.
#[derive(Debug)]
pub struct Link {
    pub partition: usize,
    /// The index of the caller whose address is the gateway. It makes no calls of its own.
    pub gateway: usize,
    /// Messages that have reached the gateway, each with the partition that it goes to.
    pub outbox: Vec<(usize, Box<Message>)>,
    /// A separate random number generator.
    pub rng: Rng,
    /// The unfinished attempts of all nodes, by number.
    attempts: BTreeMap<u64, Attempt>,
    attempts_made: u64,
    /// The presumed leader of each partition.
    leaders: [usize; PARTITIONS],
}

/// One delivery of a step's trigger.
#[derive(Debug)]
struct Attempt {
    /// The leader that sends the step, and its term.
    node: usize,
    term: u64,
    step: Step,
    /// The partition of the wallet.
    target: usize,
    /// The report to the dispatcher, whose result is set at the end.
    outcome: ReportedOutcome,
    /// The number of the current call. Errors of earlier calls are ignored.
    call: u32,
    until: Micros,
}

/// A message between partitions.
#[derive(Clone, Debug)]
pub enum Message {
    /// One call of an attempt, to a node of the receiving partition.
    Request { attempt: u64, call: u32, node: usize, step: Step, until: Micros },
    /// The response to such a call.
    Response { attempt: u64, call: u32, answer: Result<Response, client::Error> },
}

/// An event of an attempt, on the node that sends the step.
#[derive(Debug)]
pub enum StepEvent {
    /// The pause before the next call is over.
    Call,
    /// The response to the call with this number arrives.
    Answer(u32, Box<Result<Response, client::Error>>),
    /// The attempt times out.
    TimeOut,
}

impl Link {
    #[must_use]
    pub fn new(partition: usize, gateway: usize, rng: Rng) -> Self {
        let (outbox, attempts) = (Vec::new(), BTreeMap::new());
        Link { partition, gateway, outbox, rng, attempts, attempts_made: 0, leaders: [0; PARTITIONS] }
    }

    /// Remembers the leader that a node has named, or else picks a random node for the next call.
    fn redirect(&mut self, partition: usize, leader: Option<usize>) {
        self.leaders[partition] = leader.unwrap_or_else(|| self.rng.below(NODES as u64) as usize);
    }
}

impl World {
    /// Returns whether this caller stands for the other partitions.
    #[must_use]
    pub fn is_gateway(&self, caller: usize) -> bool {
        self.link.as_ref().is_some_and(|link| link.gateway == caller)
    }

    /// Starts an attempt for a delivery of the topic of steps.
    pub fn begin_step(&mut self, node: usize, delivery: Delivery) {
        let payload = Trigger::decode(delivery.row.encoded_trigger.clone()).unwrap_or_default().payload;
        let Some(step) = Step::from_trigger(&delivery.row.id, &payload) else {
            return self.broke(format!("{} is not a step", &*delivery.row.id));
        };
        let until = self.now() + self.nodes[node].clock.lasts(ATTEMPT);
        let (Some(link), Some(office)) = (&mut self.link, &self.nodes[node].office) else { return };
        link.attempts_made += 1;
        let (number, target) = (link.attempts_made, of_wallet(step.target_record_id(), PARTITIONS));
        let outcome = wire::run_internal(delivery);
        link.attempts.insert(number, Attempt { node, term: office.term, step, target, outcome, call: 0, until });
        self.at_node(until, node, NodeEvent::Step(number, StepEvent::TimeOut));
        self.step_event(number, StepEvent::Call);
    }

    /// Continues an attempt, unless it has ended or its term is over.
    pub fn step_event(&mut self, number: u64, event: StepEvent) {
        let now = self.now();
        let Some(link) = &mut self.link else { return };
        let Some(attempt) = link.attempts.get_mut(&number) else { return };
        let (from, target) = (attempt.node, attempt.target);
        if self.nodes[from].office.as_ref().is_none_or(|office| office.term != attempt.term) {
            link.attempts.remove(&number);
            self.coverage.steps_interrupted += 1;
            return;
        }
        match event {
            StepEvent::Call => {
                let (call, step, until) = (attempt.call, attempt.step.clone(), attempt.until);
                let request = Message::Request { attempt: number, call, node: link.leaders[target], step, until };
                let gateway = link.gateway;
                self.send(from, self.caller_address(gateway), || Event::Leaves(target, Box::new(request.clone())));
            }
            StepEvent::Answer(call, answer) => match *answer {
                Ok(Response::Decided(Reply::Business(reply))) => self.step_answered(number, reply),
                failed if call == attempt.call => {
                    attempt.call += 1;
                    let error = failed.err();
                    link.redirect(target, error.as_ref().and_then(client::Error::leader_endpoint).and_then(node_at));
                    self.at_node(now + PAUSE, from, NodeEvent::Step(number, StepEvent::Call));
                }
                _ => {}
            },
            StepEvent::TimeOut => {
                link.redirect(target, None);
                self.coverage.steps_timed_out += 1;
                let error = "the other partition does not answer".to_owned();
                self.end_step(number, WorkResult::retry(error));
            }
        }
    }

    fn step_answered(&mut self, number: u64, reply: Bytes) {
        let Some(attempt) = self.link.as_ref().and_then(|link| link.attempts.get(&number)) else { return };
        let reply = commerce_rules::Reply::decode(reply).expect("a reply of the domain");
        let answered = reply
            .clone()
            .decode_business_answer::<commerce_rules::wallet::WalletBusiness>()
            .expect("a reply of wallets");
        let result = attempt.step.completion_command(reply).expect("a reply to this step");
        if attempt.target != FIRST {
            let (movement, coverage) = (answered.answer.movement, &mut self.coverage);
            coverage.steps_across += 1;
            coverage.steps_repeated += u64::from(answered.replayed);
            coverage.debits_refused_across += u64::from(movement.is_rejected_for_low_balance);
            coverage.refunds_across += u64::from(movement.kind() == commerce_rules::wallet::MovementKind::Refund);
        }
        self.end_step(number, WorkResult::success(encoded(result)));
    }

    fn end_step(&mut self, number: u64, result: WorkResult) {
        if let Some(attempt) = self.link.as_mut().and_then(|link| link.attempts.remove(&number)) {
            self.report_step(attempt.node, ReportedOutcome { result, ..attempt.outcome });
        }
    }

    /// Hands a message that has reached the gateway over to another partition.
    pub fn message_leaves(&mut self, partition: usize, message: Box<Message>) {
        if let Some(link) = &mut self.link {
            link.outbox.push((partition, message));
        }
    }

    /// Sends a message from another partition on to its node.
    pub fn message_arrives(&mut self, message: Message) {
        let Some(link) = &self.link else { return };
        let (caller, gateway) = (link.gateway, self.caller_address(link.gateway));
        match message {
            Message::Request { attempt, call, node, step, until } => {
                let business = Business { namespace: NAMESPACE.to_owned(), body: encoded(step.target_command()) };
                let ask = Rpc::Decide(CommandKind::Business(business));
                let call = Call { caller, number: attempt, attempt: call, ask, until, passed_on: false };
                self.send(gateway, node, || Event::Call(node, Box::new(call.clone())));
            }
            Message::Response { attempt, call, answer } => {
                let Some(node) = link.attempts.get(&attempt).map(|attempt| attempt.node) else { return };
                let boot = self.nodes[node].boot;
                let event = || NodeEvent::Step(attempt, StepEvent::Answer(call, Box::new(answer.clone())));
                self.send(gateway, node, || Event::Node(node, boot, event()));
            }
        }
    }

    /// Injects a bug: responds to a step with the reply that it would get now, before its entry is committed.
    pub fn answer_before_commit(&mut self, number: usize, call: &Call, kind: CommandKind) {
        let node = &self.nodes[number];
        let mut machine = machine_of(node.build);
        machine.reload_from_store(&node.store).expect("the rows can be read");
        let payload = entry::encode(machine.watermark(), [EncodedCommands::from_command(kind)].iter(), node.build);
        let applied = machine.apply(node.applied + 1, payload, &mut Overlay::new(&node.store));
        if let Some(reply) = applied.ok().and_then(|mut applied| applied.replies.pop()) {
            self.answer_caller(number, call.caller, call.number, call.attempt, wire::said(reply));
        }
    }
}

/// Returns whether a seed has several partitions.
#[must_use]
pub fn has_several(seed: u64) -> bool {
    sales::has_sale(seed) && seed % 64 >= 32
}

/// Returns the partition of a user's wallet, by the product's routing.
#[must_use]
pub fn of_wallet(user: &str, partitions: usize) -> usize {
    client::route::partition(NAMESPACE, user, partitions as u32).map_or(FIRST, |partition| partition as usize)
}
