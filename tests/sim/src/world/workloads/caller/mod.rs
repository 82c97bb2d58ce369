//! Simulated callers. Each makes one call at a time, retries it by the real client's rules, and records the outcome.

mod control;
mod outcome;
mod requests;

use bytes::Bytes;
use checkers::gifts::history as gifts;
use checkers::history::{Answer, Event as Recorded, Key, Operation, Outcome};
use client::leaders::Leaders;
use client::retry::{Attempts, Next, Policy, Target};
use client::{Error, Repeat, route};
use scheduler::command::{CommandKind, Schedule, When};
use scheduler::injected_bugs::{self, Bug};

use self::outcome::outcome;
use crate::events::{MS, Micros, SECOND};
use crate::rng::Rng;
use crate::swarm::NODES;
use crate::world::steps::{FIRST, Message};
use crate::world::{About, Call, CallerEvent, Event, Response, Rpc, World, duration, endpoint, micros, node_at};

pub use outcome::state;

/// The namespace of all calls.
pub const NAMESPACE: &str = "default";
/// The caller that abandons a call about a trigger if the retry after an unknown outcome also fails.
const IMPATIENT: usize = 3;

/// A call in flight.
#[derive(Debug)]
struct Current {
    number: u64,
    attempt: u32,
    attempts: Attempts,
    ask: Rpc,
    /// How the call is recorded, or the executor job that it belongs to.
    about: About,
    invoked_us: i64,
    endpoint: String,
    /// The endpoint that the next attempt must use.
    named: Option<String>,
    /// The error of the last attempt.
    last: Option<Error>,
}

#[derive(Debug)]
pub struct Caller {
    number: usize,
    rng: Rng,
    leaders: Leaders,
    policy: Policy,
    calls: u64,
    current: Option<Current>,
    /// The ids that this caller scheduled, each with its last known generation.
    ids: Vec<(String, u64)>,
    last: Option<Schedule>,
    /// A trigger to cancel just as it becomes due.
    racing: Option<String>,
    topics_set: u64,
}

impl Caller {
    pub fn new(number: usize, rng: &mut Rng) -> Self {
        let mut rng = rng.fork();
        // Callers start with different nodes.
        let seeds = (0..NODES).map(|node| endpoint((node + number) % NODES)).collect();
        let attempt = duration(rng.between(500, 3_000) * MS);
        Caller {
            number,
            leaders: Leaders::new(seeds),
            policy: Policy { attempt, ..Policy::default() },
            rng,
            calls: 0,
            current: None,
            ids: Vec::new(),
            last: None,
            racing: None,
            topics_set: 0,
        }
    }

    /// Returns whether a call is in flight.
    #[must_use]
    pub fn is_calling(&self) -> bool {
        self.current.is_some()
    }

    /// Generates a 16-byte request id in the form of a UUIDv7.
    fn request_id(&mut self, true_ms: u64) -> Bytes {
        let mut id = [0; 16];
        id[..6].copy_from_slice(&true_ms.to_be_bytes()[2..]);
        id[6] = 0x70;
        id[7] = self.number as u8;
        id[8..].copy_from_slice(&self.rng.draw().to_be_bytes());
        Bytes::copy_from_slice(&id)
    }
}

impl World {
    pub fn caller_event(&mut self, number: usize, event: CallerEvent) {
        match event {
            CallerEvent::Next => self.next_call(number),
            CallerEvent::Answer(attempt, call, answer) if self.is_gateway(number) => {
                self.message_leaves(FIRST, Box::new(Message::Response { attempt, call, answer }));
            }
            CallerEvent::Answer(call, attempt, answer) => {
                if self.waits_for(number, call, Some(attempt)) {
                    self.answered(number, answer);
                }
            }
            CallerEvent::TimeOut(call, attempt) => {
                if self.waits_for(number, call, Some(attempt)) {
                    let after = self.callers[number].policy.attempt;
                    self.answered(number, Err(Error::TimedOut { after }));
                }
            }
            CallerEvent::Again(call) => {
                if self.waits_for(number, call, None) {
                    self.try_call(number);
                }
            }
            CallerEvent::Leaders(leader, term) => {
                let now = duration(self.now());
                self.callers[number].leaders.learned(now, [(0, leader, term)]);
            }
        }
    }

    fn waits_for(&self, number: usize, call: u64, attempt: Option<u32>) -> bool {
        let current = self.callers[number].current.as_ref();
        current
            .is_some_and(|current| current.number == call && attempt.is_none_or(|attempt| attempt == current.attempt))
    }

    fn next_call(&mut self, number: usize) {
        if self.change_setting(number) || self.quiet {
            return;
        }
        let business = self.invent_purchase().or_else(|| self.invent_top_up()).or_else(|| self.invent_gift(number));
        if let Some((ask, about)) = business.or_else(|| self.invent_link()) {
            return self.begin_call(number, ask, about);
        }
        let (ask, recorded) = self.invent(number);
        let about = recorded.map_or(About::Nothing, |(key, request)| About::Trigger(key, request));
        self.begin_call(number, ask, about);
    }

    /// Starts a call.
    pub fn begin_call(&mut self, number: usize, ask: Rpc, about: About) {
        let (now, invoked_us) = (duration(self.now()), self.recorded_us());
        let caller = &mut self.callers[number];
        caller.calls += 1;
        let repeatable = true;
        caller.current = Some(Current {
            number: caller.calls,
            attempt: 0,
            attempts: Attempts::new(caller.policy, now, repeatable),
            ask,
            about,
            invoked_us,
            endpoint: String::new(),
            named: None,
            last: None,
        });
        self.refresh(number);
        self.try_call(number);
    }

    /// Asks a node for the current leader if a refresh is due. Does not wait for the response.
    fn refresh(&mut self, number: usize) {
        let now = duration(self.now());
        let caller = &mut self.callers[number];
        if !caller.leaders.take_refresh(now) {
            return;
        }
        let Some(node) = node_at(caller.leaders.pick(now, None)) else { return };
        let call = Call { caller: number, number: 0, attempt: 0, ask: Rpc::Leaders, until: 0, passed_on: false };
        let from = self.caller_address(number);
        self.send(from, node, || Event::Call(node, Box::new(call.clone())));
    }

    fn try_call(&mut self, number: usize) {
        let now = self.now();
        let true_ms = self.true_ms();
        let caller = &mut self.callers[number];
        let Some(current) = &mut caller.current else { return };
        let Some(timeout) = current.attempts.begin(duration(now)) else {
            let time_out = Error::TimedOut { after: caller.policy.total };
            let error = verdict(&current.attempts, current.last.take().unwrap_or(time_out));
            return self.end_call(number, Err(error));
        };
        current.attempt += 1;
        let id = match &current.ask {
            Rpc::Decide(kind) => id_of(kind),
            Rpc::Get(_, id) => Some(id.as_str()),
            Rpc::Gift(id) => Some(id.as_str()),
            Rpc::Leaders => None,
        };
        let partition = id.and_then(|id| route::partition(NAMESPACE, id, caller.leaders.partitions()));
        let picked = current.named.take();
        current.endpoint = picked.unwrap_or_else(|| caller.leaders.pick(duration(now), partition).to_owned());
        let (call, attempt, until) = (current.number, current.attempt, now + micros(timeout));
        if attempt > 1 {
            self.draw_again(number);
        }
        let caller = &mut self.callers[number];
        if attempt > 1 && injected_bugs::is_enabled(Bug::RetriesWithNewRequest) {
            let request = caller.request_id(true_ms);
            if let Some(Current { ask: Rpc::Decide(kind), .. }) = &mut caller.current {
                set_request(kind, request);
            }
        }
        let caller = &self.callers[number];
        let Some(current) = &caller.current else { return };
        let Some(node) = node_at(&current.endpoint) else { return };
        let ask = current.ask.clone();
        let sent = Call { caller: number, number: call, attempt, ask, until, passed_on: false };
        let from = self.caller_address(number);
        self.send(from, node, || Event::Call(node, Box::new(sent.clone())));
        self.queue.at(until, Event::Caller(number, CallerEvent::TimeOut(call, attempt)));
    }

    /// Sends a node's response to one attempt of a call.
    pub fn answer_caller(
        &mut self,
        node: usize,
        caller: usize,
        call: u64,
        attempt: u32,
        answer: Result<Response, Error>,
    ) {
        // If the node has crashed, the caller sees only a broken connection.
        let answer = if self.nodes[node].up {
            answer
        } else {
            Err(Error::Disconnected { endpoint: endpoint(node), message: "reset".into(), cause: None })
        };
        let to = self.caller_address(caller);
        self.send(node, to, || Event::Caller(caller, CallerEvent::Answer(call, attempt, answer.clone())));
    }

    fn answered(&mut self, number: usize, answer: Result<Response, Error>) {
        let error = match answer {
            Ok(said) => return self.end_call(number, Ok(said)),
            Err(error) => error,
        };
        let now = self.now();
        let caller = &mut self.callers[number];
        let random = (caller.rng.draw() >> 32) as u32;
        let Some(current) = &mut caller.current else { return };
        let was_unknown = current.last.as_ref().is_some_and(|last| last.repeat() == Repeat::MaybeExecuted);
        let gives_up = number == IMPATIENT && was_unknown && matches!(current.about, About::Trigger(..));
        let next = current.attempts.failed(duration(now), &error, random);
        match if gives_up { Next::GiveUp } else { next } {
            Next::GiveUp => {
                let error = verdict(&current.attempts, error);
                self.end_call(number, Err(error));
            }
            Next::Again { after, target } => {
                self.coverage.tried_again += 1;
                current.attempt += 1;
                current.named = match target {
                    Target::Same => Some(current.endpoint.clone()),
                    Target::Other => {
                        caller.leaders.failed(duration(now), &current.endpoint);
                        None
                    }
                    Target::Leader(leader) => {
                        caller.leaders.hinted(0, &leader);
                        Some(leader)
                    }
                };
                current.last = Some(error);
                let call = current.number;
                self.queue.at(now + micros(after), Event::Caller(number, CallerEvent::Again(call)));
            }
        }
    }

    fn end_call(&mut self, number: usize, answer: Result<Response, Error>) {
        let returned_us = self.recorded_us();
        let Some(current) = self.callers[number].current.take() else { return };
        let mut outcome = outcome(&answer);
        let is_retried_schedule = current.attempt > 1 && matches!(current.ask, Rpc::Decide(CommandKind::Schedule(_)));
        if is_retried_schedule {
            outcome = outcome.of_retried_schedule();
        }
        self.coverage.operations += 1;
        match &outcome {
            Outcome::Ok(_) => self.coverage.answered += 1,
            Outcome::Fail { .. } => self.coverage.refused += 1,
            Outcome::Info { .. } => self.coverage.unanswered += 1,
        }
        self.trace.add(match &outcome {
            Outcome::Ok(answer) => answer.decided().map_or(1, |decided| decided.index << 8),
            Outcome::Fail { .. } => 2,
            Outcome::Info { .. } => 3,
        });
        let mut next = self.now() + self.callers[number].rng.below(2 * self.swarm.pause);
        if let About::Work(asker) = current.about {
            return self.cluster_answered(asker, answer);
        }
        if let About::Sale(asked) = current.about {
            self.sale_answered(asked, current.invoked_us, &answer);
        }
        let info = matches!(outcome, Outcome::Info { .. });
        if let About::Gift(gift, request) = current.about {
            let otherwise = match outcome {
                Outcome::Fail { reason } => gifts::Outcome::Failed { reason },
                Outcome::Info { reason } => gifts::Outcome::Unknown { reason },
                Outcome::Ok(answer) => gifts::Outcome::Refused { reason: format!("{answer:?}"), state: None },
            };
            let (outcome, shown) = super::gifts::callers::outcome(&request, &answer, otherwise);
            let (client, invoked_us) = (number as u64, current.invoked_us);
            let returned_us = (!info).then_some(returned_us);
            let call = gifts::Call { client, gift, request, invoked_us, returned_us, outcome };
            self.gift_answered(call, shown);
        } else if let About::Trigger(trigger, request) = current.about {
            self.remember(number, &trigger, &outcome);
            match outcome {
                Outcome::Ok(Answer::Aborted { never_delivered: true, .. }) => self.coverage.aborts_undelivered += 1,
                Outcome::Ok(Answer::Aborted { .. }) => self.coverage.aborts_may_have_run += 1,
                Outcome::Ok(Answer::Retrying { .. }) => self.coverage.retried_now += 1,
                _ => {}
            }
            self.record(Recorded::Operation(Operation {
                client: number as u64,
                trigger,
                request,
                invoked_us: current.invoked_us,
                returned_us: (!info).then_some(returned_us),
                outcome,
            }));
            if let Some(at) = self.race(number, &current.ask) {
                next = at;
            }
        }
        self.queue.at(next, Event::Caller(number, CallerEvent::Next));
    }

    /// Generates a new link and code for an executor's retry of `BeginSend`, as the server does for every request.
    fn draw_again(&mut self, number: usize) {
        let Some(gifts) = &mut self.gifts else { return };
        let Some(current) = &mut self.callers[number].current else { return };
        let (About::Work(_), Rpc::Decide(CommandKind::Business(business))) = (&current.about, &mut current.ask) else {
            return;
        };
        if let Ok(commerce_rules::Command { kind: Some(commerce_rules::CommandKind::BeginSend(begin)) }) =
            prost::Message::decode(business.body.clone())
        {
            let begin = commerce_rules::gift::BeginSend { secrets: Some(gifts.draw()), ..begin };
            business.body = super::gifts::encoded(commerce_rules::CommandKind::BeginSend(begin));
        }
    }

    fn remember(&mut self, number: usize, trigger: &Key, outcome: &Outcome) {
        let Outcome::Ok(Answer::Scheduled { generation, .. } | Answer::Rescheduled { generation, .. }) = outcome else {
            return;
        };
        for caller in &mut self.callers {
            if let Some(known) = caller.ids.iter_mut().find(|(id, _)| *id == trigger.id) {
                known.1 = *generation;
                return;
            }
        }
        self.callers[number].ids.push((trigger.id.clone(), *generation));
    }

    /// Sometimes arranges to cancel the trigger that was just scheduled at exactly its due time. Returns when to call.
    fn race(&mut self, number: usize, ask: &Rpc) -> Option<Micros> {
        let Rpc::Decide(CommandKind::Schedule(Schedule { when: Some(When::At(due)), id, .. })) = ask else {
            return None;
        };
        let left = (due * MS).checked_sub(self.epoch + self.now()).filter(|left| *left < 3 * SECOND)?;
        let caller = &mut self.callers[number];
        if !caller.rng.chance(300_000) {
            return None;
        }
        caller.racing = Some(id.clone());
        // A call takes about a millisecond to get its timestamp.
        let early = caller.rng.below(4 * MS);
        Some(self.now() + left.saturating_sub(early))
    }
}

fn id_of(kind: &CommandKind) -> Option<&str> {
    match kind {
        CommandKind::Schedule(command) => Some(&command.id),
        CommandKind::Cancel(command) => Some(&command.id),
        CommandKind::Reschedule(command) => Some(&command.id),
        CommandKind::RunNow(command) => Some(&command.id),
        CommandKind::Abort(command) => Some(&command.id),
        CommandKind::RetryNow(command) => Some(&command.id),
        _ => None,
    }
}

/// Returns the final error of a call, which depends on the last failure and on the earlier ones.
fn verdict(attempts: &Attempts, last: Error) -> Error {
    if injected_bugs::is_enabled(Bug::ForgetsTimeOut) { last } else { attempts.verdict(last) }
}

fn set_request(kind: &mut CommandKind, request: Bytes) {
    match kind {
        CommandKind::Cancel(command) => command.request_id = request,
        CommandKind::Reschedule(command) => command.request_id = request,
        CommandKind::RunNow(command) => command.request_id = request,
        _ => {}
    }
}
