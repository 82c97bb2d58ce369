//! Drives the dispatcher of a term: tells it of topics, applied entries and decisions, and has it raise floors when work has ended.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use scheduler::command::Kind;
use scheduler::dispatcher::{Config, Decision, Dispatcher, Extended, HeldLease, Hello, Marks, Term, Ticket, Topic};
use scheduler::lane::{Class, LaneId, TopicId};
use scheduler::record;
use scheduler::reply::Effect;
use scheduler::store::{Read, StoreError};
use scheduler::time::{Now, Timestamp};

use crate::dues::Fed;
use crate::rows::Source;

/// Floors are raised unasked this long after something ended, so that a partition falls silent soon after its last completion,
const FLOORS_AFTER: Duration = Duration::from_millis(300);
/// but no oftener than this.
const FLOORS_EVERY: Duration = Duration::from_secs(10);
/// How long to wait for a leader's lease that has run out to be acknowledged again.
pub const LEASE_PAUSE: Duration = Duration::from_millis(5);

/// A command that the dispatcher has proposed.
#[derive(Clone, Copy, Debug)]
pub struct Proposal {
    ticket: Ticket,
    may_end: bool,
}

impl Proposal {
    /// Of this command.
    pub fn of(ticket: Ticket, command: &Kind) -> Proposal {
        // Raising a floor ends nothing, and must not be a reason to raise it again.
        Proposal { ticket, may_end: !matches!(command, Kind::RaiseFloor(_) | Kind::Clear(_) | Kind::Release(_)) }
    }
}

/// See the module. Floors are timed by `elapsed`, a monotonic clock that runs also while a virtual one stands.
#[derive(Debug)]
pub struct Driver {
    /// For sessions and polls, which need nothing of the driver.
    pub dispatcher: Dispatcher,
    known: BTreeSet<TopicId>,
    floors_at: Option<Duration>,
    raised: Option<Duration>,
}

impl Driver {
    /// Of a term, knowing no topic yet.
    pub fn new(config: Config, term: Term, now: Now, elapsed: Duration) -> Driver {
        // What an earlier leader left behind counts as something that ended.
        let floors_at = Some(elapsed + FLOORS_AFTER);
        Driver { dispatcher: Dispatcher::new(config, term, now), known: BTreeSet::new(), floors_at, raised: None }
    }

    /// Begins with the replica at this watermark. Entries that were applied before are told to nobody: their rows are there to be read.
    pub fn begin(&mut self, now: Now, watermark: Timestamp, topics: impl IntoIterator<Item = record::Topic>) {
        self.dispatcher.advance(watermark, []);
        topics.into_iter().for_each(|topic| self.set_topic(now, topic));
    }

    /// Tells it an applied entry. `read_topic` reads a topic with the marks of its lanes, as it is now.
    ///
    /// # Errors
    ///
    /// A topic cannot be read.
    pub fn take_in(
        &mut self,
        now: Now,
        Fed { index, watermark, lanes, effects }: Fed,
        mut read_topic: impl FnMut(TopicId) -> Result<Option<record::Topic>, StoreError>,
    ) -> Result<(), StoreError> {
        self.dispatcher.entry_decided(now, index, watermark);
        let changed = effects.iter().filter_map(|effect| match effect {
            Effect::LaneChanged { lane } => Some(lane.topic()),
            Effect::Inserted { lane, .. } if !self.known.contains(&lane.topic()) => Some(lane.topic()),
            _ => None,
        });
        // Known before anything of it can be due.
        for id in changed.collect::<BTreeSet<TopicId>>() {
            if let Some(topic) = read_topic(id)? {
                self.set_topic(now, topic);
            }
        }
        self.dispatcher.advance(watermark, lanes);
        self.dispatcher.effects(now, &effects);
        Ok(())
    }

    /// Tells it what became of a proposal; after the entry that held it.
    pub fn decided(&mut self, now: Now, elapsed: Duration, proposal: Proposal, decision: Decision) {
        if proposal.may_end && self.floors_at.is_none() {
            let soon = elapsed + FLOORS_AFTER;
            self.floors_at = Some(self.raised.map_or(soon, |raised| soon.max(raised + FLOORS_EVERY)));
        }
        self.dispatcher.decided(now, proposal.ticket, decision);
    }

    /// When [`raise_floors`](Self::raise_floors) has something to do.
    pub fn floors_at(&self) -> Option<Duration> {
        self.floors_at
    }

    /// Has floors raised at the feature level in force, if it is time.
    pub fn raise_floors(&mut self, elapsed: Duration, level: u32) {
        if self.floors_at.is_some_and(|at| at <= elapsed) {
            (self.floors_at, self.raised) = (None, Some(elapsed));
            self.dispatcher.set_level(level);
            self.dispatcher.raise_floors();
        }
    }

    /// Extends the leases of an executor that has no stream. They may be of an earlier term.
    ///
    /// # Errors
    ///
    /// The rows cannot be read.
    pub fn extend_by_call(
        &mut self,
        now: Now,
        executor: Arc<str>,
        namespace: Arc<str>,
        leases: Vec<HeldLease>,
        rows: &dyn Read,
    ) -> Result<Extended, StoreError> {
        let mut answer = self.dispatcher.extend(now, leases);
        if !answer.lost.is_empty() {
            // A session without topics adopts leases, and is handed nothing.
            let (held, topics) = (answer.lost.clone(), Vec::new());
            let hello = Hello { executor, namespace, topics, in_flight_max: 1, held, poll: true, ..Hello::default() };
            let welcome = self.dispatcher.open(now, hello, &Source(rows))?;
            self.dispatcher.close(welcome.session);
            answer.lost.retain(|lease| !welcome.adopted.contains(lease));
            answer.extended.extend(welcome.adopted);
        }
        Ok(answer)
    }

    fn set_topic(&mut self, now: Now, topic: record::Topic) {
        let (id, lanes, settings) = (topic.id, topic.lanes, topic.settings_in_force());
        self.known.insert(id);
        self.dispatcher
            .set_topic(now, Topic { id, namespace: topic.namespace.into(), name: topic.name.into(), settings });
        for class in [Class::High, Class::Normal, Class::Low, Class::Retry] {
            let marks = lanes[class as usize];
            self.dispatcher.set_lane(LaneId::new(id, class), Marks { floor: marks.floor, released: marks.released });
        }
    }
}
