//! Drives the dispatcher of one term: passes it topics, applied entries and the results of its proposals, and makes it
//! raise floors after work has ended.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use scheduler::command::{ClearCompleted, CommandKind, CompleteRun, RaiseFloor, Release};
use scheduler::dispatcher::{
    Config, Dispatcher, ExecutorLeaseRef, ExtendResult, Hello, Marks, ProposalResult, ProposalTicket, ReportedOutcome,
    TermStart, Topic, TopicName, WorkResult,
};
use scheduler::lane::{Class, Generation, LaneId, TopicId};
use scheduler::record;
use scheduler::reply::Effect;
use scheduler::store::{Read, StoreError};
use scheduler::time::{Now, Timestamp};

use crate::due_times::AppliedEntry;
use crate::queue::TurnOwner;
use crate::rows::StoreAsRowSource;

/// Floors are raised when no trigger has ended for this long, so that a burst finishes first. It is short, so that a
/// partition becomes idle soon after its last completion.
const FLOORS_QUIET_TIME: Duration = Duration::from_millis(300);
/// Minimum interval between two raisings of all floors, and the longest time for which further work postpones one.
const FLOORS_INTERVAL: Duration = Duration::from_secs(10);
/// Pause before checking again whether a majority has renewed the leader's expired lease.
pub const LEADER_LEASE_RECHECK: Duration = Duration::from_millis(5);

/// A command that the dispatcher has proposed.
#[derive(Clone, Copy, Debug)]
pub struct DispatcherProposal {
    ticket: ProposalTicket,
    may_end_triggers: bool,
}

impl DispatcherProposal {
    pub fn new(ticket: ProposalTicket, command: &CommandKind) -> DispatcherProposal {
        // These commands end no trigger, so they must not cause floors to be raised again. `Release` moves a lane's
        // released mark, and `ClearCompleted` removes completed rows above its floor.
        let may_end_triggers = !matches!(
            command,
            CommandKind::RaiseFloor(_)
                | CommandKind::ClearCompleted(_)
                | CommandKind::Release(_)
                | CommandKind::SetShare(_)
        );
        DispatcherProposal { ticket, may_end_triggers }
    }
}

/// The dispatcher of one term, with its timer for raising floors. The timer uses `elapsed`, a monotonic clock that also
/// runs while a virtual clock is stopped.
#[derive(Debug)]
pub struct Driver {
    /// Public for the calls about executors' streams and polls, which need nothing from the driver.
    pub dispatcher: Dispatcher,
    known_topics: BTreeMap<TopicId, TopicName>,
    raise_floors_at: Option<Duration>,
    /// The time beyond which `raise_floors_at` is not postponed.
    floors_deadline: Duration,
    last_raised_at: Option<Duration>,
}

impl Driver {
    /// Creates the driver of a term. It knows no topics until [`start_with_topics`](Self::start_with_topics).
    pub fn new(config: Config, term: TermStart, now: Now, elapsed: Duration) -> Driver {
        // An earlier leader may have left ended rows above the floors.
        let floors_deadline = elapsed + FLOORS_QUIET_TIME;
        let dispatcher = Dispatcher::new(config, term, now);
        Driver {
            dispatcher,
            known_topics: BTreeMap::new(),
            raise_floors_at: Some(floors_deadline),
            floors_deadline,
            last_raised_at: None,
        }
    }

    /// Starts from the replica's current watermark and topics. Entries applied earlier need not be passed in, because
    /// the dispatcher reads their rows.
    pub fn start_with_topics(
        &mut self,
        now: Now,
        watermark: Timestamp,
        topics: impl IntoIterator<Item = record::Topic>,
    ) {
        self.dispatcher.advance_watermark(watermark, []);
        topics.into_iter().for_each(|topic| self.set_topic(now, topic));
    }

    /// Passes an applied entry to the dispatcher. `read_topic` must return the current state of a topic, with the marks
    /// of its lanes.
    pub fn handle_entry(
        &mut self,
        now: Now,
        entry: AppliedEntry,
        mut read_topic: impl FnMut(TopicId) -> Result<Option<record::Topic>, StoreError>,
    ) -> Result<(), StoreError> {
        // Skip an entry that only stored future triggers: it has fired nothing, and may be passed in long after it was
        // applied.
        if !entry.only_stores_future_triggers() {
            self.dispatcher.record_commit_time(now, entry.index, entry.watermark);
        }
        let AppliedEntry { watermark, newly_due_lanes: lanes, effects, .. } = entry;
        let changed_topics = effects.iter().filter_map(|effect| match effect {
            Effect::LaneOrTopicChanged { lane } => Some(lane.topic()),
            Effect::RowInserted { lane, .. } if !self.known_topics.contains_key(&lane.topic()) => Some(lane.topic()),
            _ => None,
        });
        // The dispatcher must know a topic before it learns that triggers of that topic are due.
        for id in changed_topics.collect::<BTreeSet<TopicId>>() {
            if let Some(topic) = read_topic(id)? {
                self.set_topic(now, topic);
            }
        }
        self.dispatcher.advance_watermark(watermark, lanes);
        self.dispatcher.handle_effects(now, &effects);
        Ok(())
    }

    /// Returns the owner of a command that the dispatcher proposes. Some name only the number of their topic or lane.
    pub fn owner_of<'a>(&'a self, command: &'a CommandKind) -> TurnOwner<'a> {
        let topic = match command {
            CommandKind::CompleteRun(CompleteRun { lane, .. })
            | CommandKind::Release(Release { lane, .. })
            | CommandKind::RaiseFloor(RaiseFloor { lane, .. })
            | CommandKind::ClearCompleted(ClearCompleted { lane, .. }) => LaneId::from_number(*lane).map(LaneId::topic),
            CommandKind::SetShare(command) => Some(TopicId(command.topic_id)),
            _ => command
                .delivery()
                .and_then(|delivery| self.dispatcher.leased_row(Generation::from_number(delivery.generation)))
                .map(|(lane, _)| lane.topic()),
        };
        match topic.and_then(|id| self.known_topics.get(&id)) {
            // An executor can report the generation of another namespace's trigger.
            Some((namespace, name)) if command.namespace().is_none_or(|named| *named == **namespace) => {
                TurnOwner::of_topic(namespace, name)
            }
            _ => TurnOwner::of_command(command),
        }
    }

    /// Passes the result of a proposal to the dispatcher. Call it after [`handle_entry`](Self::handle_entry) for the
    /// entry that contained the proposal.
    pub fn handle_proposal_result(
        &mut self,
        now: Now,
        elapsed: Duration,
        proposal: DispatcherProposal,
        decision: ProposalResult,
    ) {
        if proposal.may_end_triggers {
            if self.raise_floors_at.is_none() {
                self.floors_deadline = elapsed + FLOORS_INTERVAL;
            }
            let soon = self.floors_deadline.min(elapsed + FLOORS_QUIET_TIME);
            self.raise_floors_at =
                Some(self.last_raised_at.map_or(soon, |last_raised_at| soon.max(last_raised_at + FLOORS_INTERVAL)));
        }
        self.dispatcher.handle_proposal_result(now, proposal.ticket, decision);
    }

    /// Returns when to call [`raise_floors_if_due`](Self::raise_floors_if_due) next.
    pub fn raise_floors_at(&self) -> Option<Duration> {
        self.raise_floors_at
    }

    /// Passes the feature level in force to the dispatcher, and makes it raise floors if the timer has expired.
    pub fn raise_floors_if_due(&mut self, elapsed: Duration, feature_level: u32) {
        self.dispatcher.set_feature_level(feature_level);
        if self.raise_floors_at.is_some_and(|at| at <= elapsed) {
            self.raise_floors_at = None;
            self.last_raised_at = Some(elapsed);
            self.dispatcher.raise_floors();
        } else if self.dispatcher.has_postponed_floors() {
            self.raise_floors_at.get_or_insert(elapsed + FLOORS_INTERVAL);
        }
    }

    /// Extends the leases of an executor that has no stream, and adopts those from an earlier term. With
    /// `adopt_as_offers`, the executor must still claim the adopted deliveries before it runs them.
    pub fn extend_leases_without_stream(
        &mut self,
        now: Now,
        executor: Arc<str>,
        namespace: Arc<str>,
        leases: Vec<ExecutorLeaseRef>,
        adopt_as_offers: bool,
        rows: &dyn Read,
    ) -> Result<ExtendResult, StoreError> {
        let mut result = self.dispatcher.extend_leases(now, leases);
        // `lost` has the leases that could not be extended. They may be from an earlier term.
        if !result.lost.is_empty() {
            // A session without topics can adopt leases, but receives no deliveries.
            let hello = Hello {
                executor,
                namespace,
                in_flight_max: 1,
                held_leases: result.lost.clone(),
                is_poll: true,
                accepts_offers: adopt_as_offers,
                ..Hello::default()
            };
            let welcome = self.dispatcher.open_session(now, hello, &StoreAsRowSource(rows))?;
            self.dispatcher.close_session(welcome.session);
            result.lost.retain(|lease| !welcome.adopted.contains(lease));
            result.extended.extend(welcome.adopted);
        }
        Ok(result)
    }

    /// Adopts the leases of outcomes that an executor reports without a stream.
    ///
    /// A concurrency limit may still count [leases of an earlier
    /// leader](Dispatcher::inherited_leases_occupy_concurrency) that no executor has reported to this leader. In that
    /// case, call this before reporting the outcomes, so that they free their concurrency slots.
    pub fn adopt_reported_leases(
        &mut self,
        now: Now,
        executor: &Arc<str>,
        outcomes: &[ReportedOutcome],
        rows: &dyn Read,
    ) -> Result<(), StoreError> {
        for outcomes in outcomes.chunk_by(|one, next| one.lease.namespace == next.lease.namespace) {
            // Leave out work that the executor released (gave back). That is not recorded in the log, so the earlier
            // leader may have reused its concurrency slot already.
            let started = outcomes.iter().filter(|outcome| !matches!(outcome.result, WorkResult::Release { .. }));
            let leases = started.map(|outcome| outcome.lease.clone()).collect();
            self.extend_leases_without_stream(
                now,
                executor.clone(),
                outcomes[0].lease.namespace.clone(),
                leases,
                // The work has run, so it is not adopted as offers.
                false,
                rows,
            )?;
        }
        Ok(())
    }

    fn set_topic(&mut self, now: Now, topic: record::Topic) {
        let id = topic.id;
        let lanes = topic.lane_marks;
        let settings = topic.settings_with_effective_pause();
        let (namespace, name): TopicName = (topic.namespace.into(), topic.name.into());
        self.known_topics.insert(id, (namespace.clone(), name.clone()));
        self.dispatcher.set_topic(now, Topic { id, namespace, name, settings });
        self.dispatcher.set_share(now, id, topic.settings_version, topic.share.as_deref());
        self.dispatcher.set_former_lease_durations(id, topic.former_lease_durations);
        for class in Class::DELIVERABLE {
            let marks = lanes[class as usize];
            self.dispatcher
                .set_lane_marks(LaneId::new(id, class), Marks { floor: marks.floor, released: marks.released });
        }
    }
}

#[cfg(test)]
mod tests {
    use scheduler::command::{DeliveryRef, Retry, SetShare};
    use scheduler::time::Uptime;

    use super::*;

    /// Fails if a command that names its topic by number could overtake the other commands of its namespace.
    #[test]
    fn commands_belong_to_the_present_namespace_of_their_topic() {
        let now = Now { time: Timestamp::MIN, uptime: Uptime::default() };
        let term = TermStart { epoch: 0, term: 1, first_index: 1, watermark_at_start: Timestamp::MIN };
        let mut driver = Driver::new(Config::default(), term, now, Duration::ZERO);
        let id = TopicId(3);
        let lane = LaneId::new(id, Class::Low).number();
        let commands = [
            CommandKind::CompleteRun(CompleteRun { lane, ..Default::default() }),
            CommandKind::Release(Release { lane, ..Default::default() }),
            CommandKind::RaiseFloor(RaiseFloor { lane, ..Default::default() }),
            CommandKind::ClearCompleted(ClearCompleted { lane, ..Default::default() }),
            CommandKind::SetShare(SetShare { topic_id: id.0, ..Default::default() }),
        ];
        // Each topic reuses the number of the one before.
        for (namespace, name, owner) in [
            ("a", "mail", TurnOwner::Namespace("a")),
            ("b", "mail", TurnOwner::Namespace("b")),
            ("b", record::ALERT_TOPIC, TurnOwner::Alerts("b")),
        ] {
            let topic = record::Topic {
                id,
                namespace: namespace.into(),
                name: name.into(),
                settings: record::default_topic_settings(),
                settings_version: 0,
                empty_at_last_sweep: false,
                deleted: false,
                namespace_paused: false,
                share: None,
                former_lease_durations: Default::default(),
                business_label_keys: Vec::new(),
                history_gap: None,
                former_retention_end_ms: 0,
                lane_marks: Default::default(),
            };
            driver.set_topic(now, topic);
            assert_eq!(commands.each_ref().map(|command| driver.owner_of(command)), [owner; 5]);
        }
        let delivery = Some(DeliveryRef { namespace: "c".into(), ..Default::default() });
        let retry_without_lease = CommandKind::Retry(Retry { delivery, ..Default::default() });
        assert_eq!(driver.owner_of(&retry_without_lease), TurnOwner::Namespace("c"));
    }

    /// Fails if floors are raised in the middle of a burst, or if endless work postpones that for ever.
    #[test]
    fn work_postpones_the_raising_of_floors_up_to_a_limit() {
        let now = Now { time: Timestamp::MIN, uptime: Uptime::default() };
        let term = TermStart { epoch: 0, term: 1, first_index: 1, watermark_at_start: Timestamp::MIN };
        let mut driver = Driver::new(Config::default(), term, now, Duration::ZERO);
        driver.raise_floors_if_due(FLOORS_QUIET_TIME, 0);
        let mut end_at = |ms: u64| {
            let proposal = DispatcherProposal { ticket: ProposalTicket(1), may_end_triggers: true };
            driver.handle_proposal_result(now, Duration::from_millis(ms), proposal, ProposalResult::ProposeAgain);
            driver.raise_floors_at().map(|at| at.as_millis())
        };
        assert_eq!([60_000, 60_200, 69_900].map(&mut end_at), [60_300, 60_500, 70_000].map(Some));
    }
}
