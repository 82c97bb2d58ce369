//! Checks the [invariants](super#invariants) of a dispatcher, in tests and in the simulation.
//!
//! The checks see only the dispatcher's memory. Models and history checkers compare its deliveries with the store.
//!
//! A *ready row* is a fired trigger that has been read into memory, and waits for an executor. A topic's *members* are
//! the sessions among which its shards are divided. An outcome is *undecided* until the log has applied it. Here a
//! *poll* is a call of [`Dispatcher::poll`], not an executor's call for work.

use super::lanes::LaneState;
use super::proposals::Proposal;
use super::{Action, Dispatcher, TopicState};
use crate::time::Uptime;

impl Dispatcher {
    /// Panics if an invariant is broken. Call it directly after a successful [`poll`](Self::poll), with its results.
    pub fn check_invariants(&self, now: Uptime, actions: &[Action], poll_hit_row_limit: bool) {
        self.check_deliveries(actions);
        self.check_leases();
        self.check_memory();
        for topic in self.topics.values() {
            topic.lanes.iter().for_each(|lane| self.check_ready_rows(topic, lane));
            assert!(topic.is_active || !topic.needs_visits(), "{:?} is no longer visited", topic.info);
            if !poll_hit_row_limit && !self.may_hold_back(now, topic) {
                self.check_no_executor_starves(topic);
            }
        }
    }

    /// Each delivery fits its executor's credit, and has a lease of its own.
    fn check_deliveries(&self, actions: &[Action]) {
        for action in actions {
            let Action::Deliver { session, deliveries } = action else { continue };
            let session = self.sessions.get(*session).expect("a delivery to a closed session");
            assert!(session.in_flight <= session.in_flight_max, "deliveries beyond the limit of {session:?}");
            for delivery in deliveries {
                let lease = self.leases.get_by_position(delivery.lane, delivery.row.position);
                assert_eq!(lease.map(|lease| lease.token), Some(delivery.token), "the lease of {delivery:?}");
            }
        }
    }

    /// Lanes, topics and sessions agree with the leases. A second dispatch of a leased row would be counted twice.
    fn check_leases(&self) {
        let mut leased_rows = 0;
        let mut holders = Vec::with_capacity(self.leases.len());
        for topic in self.topics.values() {
            let id = topic.info.id;
            let mut working_count = 0;
            let mut first_attempts = 0;
            for lane in &topic.lanes {
                leased_rows += lane.leased_positions.len();
                for &position in &lane.leased_positions {
                    let Some(lease) = self.leases.get_by_position(lane.id, position) else {
                        panic!("{position:?} is held in {:?} without a lease", lane.id)
                    };
                    if lease.is_awaiting_outcome() {
                        holders.push(lease.session);
                        working_count += 1;
                        first_attempts += u32::from(!lane.id.class().is_retry());
                    }
                }
            }
            assert_eq!(topic.in_flight, working_count, "deliveries in flight of {id:?}");
            assert_eq!(
                topic.in_flight_by_shard.values().sum::<u32>(),
                first_attempts,
                "first attempts in flight of {id:?}"
            );
        }
        assert_eq!(self.leases.len(), leased_rows, "leases and held rows");
        for (id, session) in self.sessions.iter() {
            let lease_count = holders.iter().filter(|holder| *holder == id).count();
            assert_eq!(session.in_flight as usize, lease_count, "deliveries in flight of {session:?}");
            assert!(session.credit <= session.in_flight_max, "credit beyond the limit of {session:?}");
        }
    }

    /// Ready rows have no lease and are counted. The first attempts of a shard wait in one queue, in order.
    fn check_ready_rows(&self, topic: &TopicState, lane: &LaneState) {
        let mut rows = 0;
        let mut bytes = 0;
        for member in 0..topic.shards.members().len() {
            let mut previous = None;
            for row in lane.ready_rows(member) {
                assert!(previous < Some(row.position), "{row:?} is queued after {previous:?}");
                assert!(
                    self.leases.get_by_position(lane.id, row.position).is_none(),
                    "{row:?} is both ready and leased"
                );
                let is_at_owner = topic.shards.owner(row.shard) == Some(member);
                assert!(is_at_owner || lane.id.class().is_retry(), "{row:?} is not queued for the owner of its shard");
                previous = Some(row.position);
                rows += 1;
                bytes += row.encoded_trigger.len();
            }
        }
        assert_eq!((lane.ready_count, lane.ready_bytes), (rows, bytes), "ready rows and bytes of {:?}", lane.id);
        assert!(lane.suspects.is_disjoint(&lane.leased_positions), "a suspect of {:?} waits with a lease", lane.id);
        let rows_max = self.config.lookahead_rows_max.saturating_add(super::lanes::REFILL_ROWS_MAX);
        assert!(rows <= rows_max, "{rows} ready rows in {:?} exceed the look-ahead", lane.id);
    }

    /// Returns whether rows of the topic may wait although an executor has credit.
    fn may_hold_back(&self, now: Uptime, topic: &TopicState) -> bool {
        let is_limited =
            topic.partition_rate_limit_milli().is_some() || topic.usable_concurrency_slots(&self.sessions) == Some(0);
        let is_log_slow = self.proposals.undecided_outcome_count() >= self.config.undecided_outcomes_max;
        let polls_again = self.delivery.next_wake(self.failover_grace_end).is_some_and(|at| at <= now);
        // Shards that moved during this poll are served by the next one.
        let has_moved_shards = self.topics_with_unannounced_shards.contains(&topic.info.id);
        now < self.failover_grace_end
            || topic.info.settings.paused
            || is_limited
            || topic.end_of_reservation(now).is_some()
            || is_log_slow
            || polls_again
            || has_moved_shards
    }

    /// An executor with credit has no ready rows left, and no empty lane is left unread.
    fn check_no_executor_starves(&self, topic: &TopicState) {
        for (index, member) in topic.shards.members().iter().enumerate() {
            for lane in &topic.lanes {
                let has_work =
                    lane.first_ready_row(index).is_some() || (lane.may_have_unread_rows && lane.ready_count == 0);
                assert!(
                    !has_work || self.sessions.free_credit(member.session) == 0,
                    "{member:?} starves in {:?}",
                    lane.id
                );
            }
        }
    }

    /// The totals that limit memory are correct.
    fn check_memory(&self) {
        let mut ready_bytes = 0;
        let mut outcomes = 0;
        for lane in self.topics.values().flat_map(|topic| &topic.lanes) {
            ready_bytes += lane.ready_bytes;
            outcomes += lane.successes_awaiting_run.len();
        }
        for proposal in self.proposals.iter() {
            outcomes += match proposal {
                Proposal::Run { successes, .. } => successes.len(),
                Proposal::SingleCommand { .. } => 1,
                Proposal::ReleasedMarkMove { .. }
                | Proposal::ShareChange { .. }
                | Proposal::EndedRowsRemoval { .. } => 0,
            };
        }
        assert_eq!(self.total_ready_bytes, ready_bytes, "bytes of ready rows");
        assert_eq!(self.proposals.undecided_outcome_count(), outcomes, "undecided outcomes");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dispatcher::{
        Config, FiredRow, Hello, RowLocation, RowSource, ScanProgress, SessionId, TermStart, Topic,
    };
    use crate::lane::{Class, Generation, LaneId, Position, TopicId};
    use crate::reply::FiringEntry;
    use crate::store::StoreError;
    use crate::time::{Delay, Now, Timestamp};

    /// A store with three fired rows in the lane of high priority.
    struct ThreeRows;

    impl RowSource for ThreeRows {
        fn read_unended_rows(
            &self,
            lane: LaneId,
            _: Position,
            _: Position,
            _: usize,
            _: usize,
            rows: &mut Vec<FiredRow>,
        ) -> Result<ScanProgress, StoreError> {
            rows.extend((1..=3).filter(|_| lane.class() == Class::High).map(|number| FiredRow {
                position: Position { due: Timestamp::MIN, generation: Generation::from_number(number) },
                id: "id".into(),
                shard: 0,
                attempt: 1,
                max_attempts: 0,
                expired_leases: 0,
                snoozes: 0,
                firing_entry: FiringEntry { time: Timestamp::MIN, index: 1 },
                deadline_terms: Default::default(),
                delay_by_links: Delay::ZERO,
                has_links: false,
                has_concurrency_key: false,
                encoded_trigger: "value".into(),
            }));
            Ok(ScanProgress { last_scanned_position: rows.last().map(|row| row.position), has_more: false })
        }

        fn last_position_and_count(
            &self,
            _: LaneId,
            _: Position,
            _: Position,
            _: usize,
        ) -> Result<Option<(Position, usize)>, StoreError> {
            Ok(None)
        }

        fn locate_fired(&self, _: &str, _: &[(&str, Generation)]) -> Result<Vec<Option<RowLocation>>, StoreError> {
            Ok(Vec::new())
        }
    }

    /// Delivers one row, damages the dispatcher, and checks it.
    fn check_after(damage: impl FnOnce(&mut Dispatcher, SessionId)) {
        let now = Now::default();
        let term = TermStart { epoch: 1, term: 1, first_index: 1, watermark_at_start: Timestamp::MIN };
        let mut dispatcher = Dispatcher::new(Config { failover_grace: Delay::ZERO, ..Config::default() }, term, now);
        dispatcher.set_topic(
            now,
            Topic { id: TopicId(0), namespace: "".into(), name: "t".into(), settings: Default::default() },
        );
        let hello = Hello {
            topics: vec!["t".into()],
            in_flight_max: 2,
            reduced_initial_credit: 1,
            bytes_max: usize::MAX,
            ..Hello::default()
        };
        let session = dispatcher.open_session(now, hello, &ThreeRows).unwrap().session;
        let mut actions = Vec::new();
        let has_more = dispatcher.poll(now, &ThreeRows, &mut actions).unwrap();
        damage(&mut dispatcher, session);
        dispatcher.check_invariants(now.uptime, &actions, has_more);
    }

    #[test]
    #[should_panic(expected = "deliveries beyond the limit")]
    fn a_delivery_without_credit_is_detected() {
        check_after(|dispatcher, session| dispatcher.sessions.get_mut(session).unwrap().in_flight_max = 0);
    }

    #[test]
    #[should_panic(expected = "the lease of")]
    fn a_second_lease_of_a_row_is_detected() {
        check_after(|dispatcher, _| dispatcher.leases.get_mut(Generation::from_number(1)).unwrap().token.counter += 1);
    }

    #[test]
    #[should_panic(expected = "not queued for the owner")]
    fn a_shard_in_two_queues_is_detected() {
        check_after(|dispatcher, _| {
            let hello = Hello { executor: "other".into(), topics: vec!["t".into()], ..Hello::default() };
            dispatcher.open_session(Now::default(), hello, &ThreeRows).unwrap();
            let owner = dispatcher.topics.get(&TopicId(0)).unwrap().shards.owner(0).unwrap();
            let lane = dispatcher.topics.lane_mut(LaneId::new(TopicId(0), Class::High)).unwrap();
            lane.move_ready_rows(owner, |row| (row.position.generation.number() == 3).then_some(1 - owner));
        });
    }

    #[test]
    #[should_panic(expected = "starves")]
    fn unused_credit_is_detected() {
        check_after(|dispatcher, session| dispatcher.grant_credit(Now::default(), session, 1));
    }

    #[test]
    #[should_panic(expected = "bytes of ready rows")]
    fn uncounted_memory_is_detected() {
        check_after(|dispatcher, _| dispatcher.total_ready_bytes = 0);
    }
}
