//! Follows every delivery from the dispatcher to its handler, for the checkers of attempts and of graceful stops.

use std::collections::BTreeMap;

use checkers::convert;
use checkers::graceful::Unstarted;
use checkers::history::{Event as Recorded, Key, ReturnReason, Returned, Token};
use proto::v1;
use proto::v1::delivery_outcome::Outcome;
use scheduler::command::Retry;

use crate::events::Micros;
use crate::world::World;

/// The deliveries of a run.
#[derive(Debug, Default)]
pub struct Handovers {
    by_token: BTreeMap<Token, Handover>,
    /// The streams of executors that stopped gracefully, with the time from which each was undisturbed.
    stopped: BTreeMap<u64, Micros>,
}

#[derive(Debug)]
struct Handover {
    trigger: Key,
    generation: u64,
    worker: usize,
    stream: u64,
    sent: Micros,
    runs_alone: bool,
    is_offer: bool,
    has_arrived: bool,
    has_started: bool,
    has_effect: bool,
    /// The server got a hello that the executor had sent before this delivery.
    is_unlisted: bool,
    returned: Option<ReturnReason>,
}

impl Handovers {
    fn of(&mut self, token: Option<&v1::FencingToken>) -> Option<&mut Handover> {
        self.by_token.get_mut(&convert::token(token))
    }

    /// Records that a delivery has reached the engine of its executor.
    pub fn arrived(&mut self, delivery: &v1::Delivery) {
        if let Some(handover) = self.of(delivery.token.as_ref()) {
            handover.has_arrived = true;
        }
    }

    /// Records that a handler has started.
    pub fn started(&mut self, delivery: &v1::Delivery) {
        if let Some(handover) = self.of(delivery.token.as_ref()) {
            handover.has_started = true;
        }
    }

    /// Records that a handler has had its effect.
    pub fn took_effect(&mut self, token: Option<&v1::FencingToken>) {
        if let Some(handover) = self.of(token) {
            handover.has_effect = true;
        }
    }

    /// Returns whether a delivery of the same work with a lower token has had its effect.
    pub fn has_earlier_effect(&self, delivery: &v1::Delivery) -> bool {
        let key = Key::new(&delivery.namespace, &delivery.id);
        let mut earlier = self.by_token.range(..convert::token(delivery.token.as_ref())).map(|(_, handover)| handover);
        earlier.any(|one| one.has_effect && one.generation == delivery.generation && one.trigger == key)
    }

    /// Records that the dispatcher has received a hello. It may be a late one, from a stream that was already replaced.
    pub fn greeted(&mut self, worker: usize, stream: u64) {
        let later = self.by_token.values_mut().filter(|handover| handover.worker == worker && handover.stream > stream);
        later.for_each(|handover| handover.is_unlisted = true);
    }
}

impl World {
    /// Records a delivery that the dispatcher sends on a stream.
    pub fn dispatched(&mut self, stream: u64, delivery: &v1::Delivery) {
        let Some(worker) = self.streams.get(&stream).map(|stream| stream.worker) else { return };
        let handover = Handover {
            trigger: Key::new(&delivery.namespace, &delivery.id),
            generation: delivery.generation,
            worker,
            stream,
            sent: self.now(),
            runs_alone: delivery.run_alone,
            is_offer: delivery.offer,
            has_arrived: false,
            has_started: false,
            has_effect: false,
            is_unlisted: false,
            returned: None,
        };
        self.handovers.by_token.insert(convert::token(delivery.token.as_ref()), handover);
    }

    /// Records a report that an executor sends, if it is a release or a snooze.
    pub fn reported(&mut self, outcome: &v1::DeliveryOutcome) {
        let reason = match outcome.outcome {
            Some(Outcome::Release(_)) => ReturnReason::Released,
            Some(Outcome::Snooze(_)) => ReturnReason::Snoozed,
            _ => return,
        };
        let Some(handover) = self.handovers.of(outcome.token.as_ref()) else { return };
        handover.returned = Some(reason);
        if reason == ReturnReason::Released && handover.has_started {
            self.broke(format!("{} was released after its handler had started", outcome.id));
        }
    }

    /// Checks that the leader of `term` counts no attempt of an earlier leader's delivery that never arrived.
    pub fn check_inherited_attempt(&mut self, term: u64, retry: &Retry) {
        let Some(delivery) = &retry.delivery else { return };
        let Some(token) = delivery.fencing_token.filter(|token| token.term < term) else { return };
        let token = Token { epoch: token.epoch, term: token.term, counter: token.counter };
        if self.handovers.by_token.get(&token).is_some_and(|handover| !handover.has_arrived) {
            self.broke(format!("term {term} counts an attempt of {}, whose delivery never arrived", delivery.id));
        }
    }

    /// Records that an executor has drained while this stream was open.
    pub fn stopped_with(&mut self, number: u64) {
        let Some(stream) = self.streams.get(&number).filter(|stream| !stream.broken) else { return };
        let node = &self.nodes[stream.node];
        // Healing erases the end of the last pause.
        if !self.quiet {
            self.handovers.stopped.insert(number, stream.slow_until.max(node.paused_until));
        }
    }

    /// Writes the deliveries that may repeat their attempt number into the history. Returns the deliveries that a
    /// graceful stop left unstarted.
    pub fn close_handovers(&mut self) -> Vec<Unstarted> {
        let Handovers { by_token, stopped } = std::mem::take(&mut self.handovers);
        let leases_change = self.topics.is_some() || self.swarm.topics_change;
        let mut unstarted = Vec::new();
        for (token, handover) in by_token {
            let is_undisturbed = stopped.get(&handover.stream).is_some_and(|since| *since < handover.sent);
            // Work that waits to run alone needs extensions, and these come too late if its lease was shortened.
            let may_expire = handover.is_unlisted || handover.runs_alone && leases_change;
            if is_undisturbed && !may_expire && !handover.has_started {
                let executor = self.workers[handover.worker].name();
                unstarted.push(Unstarted { executor, trigger: handover.trigger.clone(), token });
            }
            // An offer whose handler has started was claimed, so it must use its attempt.
            let may_be_unclaimed = handover.is_offer && !handover.has_started;
            let unlisted =
                (handover.is_unlisted || !handover.has_arrived || may_be_unclaimed).then_some(ReturnReason::Unlisted);
            if let Some(reason) = handover.returned.or(unlisted) {
                let Handover { trigger, generation, .. } = handover;
                self.record(Recorded::Returned(Returned { trigger, generation, token, reason }));
            }
        }
        self.coverage.unstarted_at_stop += unstarted.len() as u64;
        unstarted
    }
}
