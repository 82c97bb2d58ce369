//! One visit to a topic: reads its lanes, and dispatches their rows in due order, within credit and limits.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

use super::{Visit, earlier};
use crate::command::{Kind, SkipLate, Token};
use crate::dispatcher::lanes::{Lane, TakenBack};
use crate::dispatcher::leases::{Held, Phase, SUSPECT_CLAIM_WAIT, SUSPECT_SNOOZES_MAX};
use crate::dispatcher::priority::debt_of;
use crate::dispatcher::types::{Action, Cause, Config, Delivery, Row, SessionId};
use crate::dispatcher::{Dispatcher, Sessions, TopicState};
use crate::lane::{Position, TopicId};
use crate::planted::{self, Bug};
use crate::store::StoreError;
use crate::time::{Delay, Now, Timestamp, Uptime};

/// Upper bound on the size of a delivery, excluding its row.
const DELIVERY_BYTES: usize = 512;

/// Maximum number of reads from a topic's lanes in one visit.
const READS_MAX: u32 = 64;

/// The numbers of rows that a topic's limits allow in one visit. `usize::MAX` means unlimited.
struct Limits {
    concurrency: usize,
    paced: usize,
    /// The rate at which the delivery bucket fills, if `paced` comes from it.
    rate: Option<u64>,
    /// The smallest of these numbers and the visit's own maximum.
    max: usize,
}

/// The progress of a visit.
#[derive(Default)]
struct Progress {
    /// For each executor of the topic, the number of deliveries that it still accepts.
    rooms: Vec<u32>,
    /// The number of rows dispatched or skipped.
    taken: usize,
    reads: u32,
    /// Whether the last pass held rows back for the grace period.
    graced: bool,
    /// Rows to skip, each with the index of its lane.
    too_late: Vec<(usize, Row)>,
    /// Executors whose shards must move.
    stalled: Vec<SessionId>,
    failed: Option<StoreError>,
}

impl Dispatcher {
    /// Returns how many rows it dispatched or skipped. Fewer than offered means that there are no more in this poll.
    pub(super) fn deliver_topic(
        &mut self,
        id: TopicId,
        visit: &Visit<'_>,
        actions: &mut Vec<Action>,
    ) -> Result<usize, StoreError> {
        // The steps of a visit borrow both the topic and the dispatcher, so they must not use `self.topics`.
        let mut topics = std::mem::take(&mut self.topics);
        let progress = topics.get_mut(&id).and_then(|topic| self.visit_topic(id, topic, visit, actions));
        self.topics = topics;
        let Some(progress) = progress else { return Ok(0) };
        for (place, row) in progress.too_late {
            self.skip(id, place, &row);
        }
        for session in progress.stalled {
            self.stall(session);
        }
        progress.failed.map_or(Ok(progress.taken), Err)
    }

    /// Reads and dispatches in turns. Returns `None` if the topic has no backlog or is paused.
    fn visit_topic(
        &mut self,
        id: TopicId,
        topic: &mut TopicState,
        visit: &Visit<'_>,
        actions: &mut Vec<Action>,
    ) -> Option<Progress> {
        if topic.drained[visit.priority] == self.round || !has_backlog(topic, visit) {
            return None;
        }
        if topic.info.settings.paused {
            for &place in visit.lanes {
                topic.note(place, Cause::Paused);
            }
            return None;
        }
        let (now, limits) = (visit.now.up, limits(topic, visit, &self.sessions));
        let rooms = topic.shards.members().iter().map(|member| self.room(member.session)).collect();
        let mut progress = Progress { rooms, ..Progress::default() };
        // Work from the previous term counts against a concurrency limit, and is known only after the grace period. So
        // a topic with such a limit waits with all its rows.
        let bounded = limits.concurrency != usize::MAX;
        let grace = (now < self.grace_end).then_some(if bounded { u64::MAX } else { self.term.first_index });
        let mut heads = Heads::new();
        while progress.taken < limits.max
            && progress.failed.is_none()
            && progress.reads < READS_MAX
            && progress.rooms.iter().any(|&room| room > 0)
        {
            let read = self.read_lanes(topic, visit, &mut progress);
            progress.graced = false;
            for (member, _) in progress.rooms.iter().enumerate().filter(|&(_, &room)| room > 0) {
                for &lane in visit.lanes {
                    progress.graced |= push_head(&mut heads, &topic.lanes[lane], lane, member, grace);
                }
            }
            self.graced |= progress.graced;
            if heads.is_empty() && !read {
                if now < self.grace_end || !topic.rebalance(visit.lanes, &progress.rooms, now, self.config.stall) {
                    break;
                }
                self.unannounced.insert(id);
                // Rows of other priorities may have moved too.
                self.stall_at = Some(now);
            }
            while progress.taken < limits.max
                && let Some(Reverse((_, member, place))) = heads.pop()
            {
                if self.take_head(topic, (member, place), visit.now, &mut progress, actions).is_some() {
                    push_head(&mut heads, &topic.lanes[place], place, member, grace);
                }
            }
            heads.clear();
        }
        self.end_visit(topic, visit, &limits, &mut progress);
        Some(progress)
    }

    /// Reads rows for the executors that have credit and no ready rows. Returns whether it read any.
    fn read_lanes(&mut self, topic: &mut TopicState, visit: &Visit<'_>, progress: &mut Progress) -> bool {
        let Progress { rooms, reads, failed, .. } = progress;
        let mut read = false;
        for &place in visit.lanes {
            let lane = &mut topic.lanes[place];
            lane.defers_before = self.key_grace_end.map_or(0, |_| self.term.first_index);
            let (shards, leases) = (&topic.shards, &self.leases);
            let (before, ready) = (lane.ready_bytes, lane.ready);
            match lane.refill(&self.config, shards, leases, visit.source) {
                Ok(true) => self.stall_at = Some(visit.now.up),
                Ok(false) => {}
                Err(error) => *failed = Some(error),
            }
            read |= lane.ready > ready;
            self.ready_bytes += lane.ready_bytes - before;
            while failed.is_none() && *reads < READS_MAX && starving(lane, rooms) {
                *reads += 1;
                let before = lane.ready_bytes;
                match lane.read(&self.config, self.watermark, self.ready_bytes, shards, leases, visit.source) {
                    Ok(true) => {}
                    Ok(false) if lane.full(&self.config) && lane.make_room(rooms) => {}
                    Ok(false) => break,
                    // Rows that are already ready are still dispatched.
                    Err(error) => {
                        *failed = Some(error);
                        break;
                    }
                }
                self.ready_bytes = self.ready_bytes + lane.ready_bytes - before;
                read = true;
            }
        }
        read
    }

    /// Takes an executor's first ready row of a lane, and leases it or sets it aside as too late. Returns `None` if the
    /// executor can take no row from this lane.
    fn take_head(
        &mut self,
        topic: &mut TopicState,
        (member, place): (usize, usize),
        now: Now,
        progress: &mut Progress,
        actions: &mut Vec<Action>,
    ) -> Option<()> {
        if progress.rooms[member] == 0 {
            return None;
        }
        let row = topic.lanes[place].pop(member)?;
        self.ready_bytes -= row.value.len();
        progress.taken += 1;
        if let Some(debt) = debt_of(&mut self.namespaces[topic.namespace].debts, place) {
            debt.add(1);
        }
        let (lane, present) = (&topic.lanes[place], now.time.max(self.watermark));
        let overdue = present.since(row.position.due);
        // A row that was snoozed or taken back keeps its attempt number.
        let is_first_attempt = row.attempt == 1 && !lane.id.class().is_retry();
        let is_late = is_first_attempt && self.lateness.is_late(overdue);
        let is_counted = |before: Timestamp| self.lateness.is_late(before.since(row.position.due));
        let is_newly_late = is_late && !lane.delivered_before(row.position).is_some_and(is_counted);
        let late_cause = is_newly_late.then(|| {
            let mostly_paused = topic.resumed.since(row.fired.time) > present.since(topic.resumed);
            let waited = if mostly_paused { Some(Cause::Paused) } else { lane.cause };
            self.lateness.late_delivery(&topic.info, &row, present, lane.behind, waited)
        });
        if is_first_attempt && row.is_too_late(overdue) {
            progress.too_late.push((place, row));
            return Some(());
        }
        let session = topic.shards.members()[member].session;
        let delivery = self.lease_row(topic, place, row, session, is_late, now.up)?;
        self.enqueue(session, Delivery { late_cause, ..delivery }, &mut progress.rooms[member], now.up, actions)
    }

    /// Leases a row to an executor, and returns its delivery. Returns `None` if the session is closed.
    fn lease_row(
        &mut self,
        topic: &mut TopicState,
        place: usize,
        row: Row,
        session: SessionId,
        is_late: bool,
        now: Uptime,
    ) -> Option<Delivery> {
        self.counter += 1;
        let token = Token { epoch: self.term.epoch, term: self.term.term, counter: self.counter };
        let (lease, waited) = (topic.lease(), topic.lanes[place].cause.or(topic.lanes[place].behind));
        let deadline = now.after(lease).after(self.config.lease_slack);
        let open = self.sessions.get(&session)?;
        let mut held = held(topic, place, &row, token, &open.executor, session, open.poll, deadline);
        (held.late, held.instance, held.started, held.length) = (is_late, open.instance, now, lease);
        let is_offer = open.accepts_offers && (row.is_last_attempt(&topic.info) || row.runs_alone(&topic.info));
        held.is_offer = is_offer;
        let may_block_slot = is_offer && row.runs_alone(&topic.info) && topic.slots_free().is_some();
        let needs_drain = may_block_slot && row.snoozes >= SUSPECT_SNOOZES_MAX;
        if may_block_slot && !needs_drain {
            held.claim_by = now.after(SUSPECT_CLAIM_WAIT);
        }
        topic.lanes[place].hold(row.position);
        topic.begins(&held);
        self.leases.insert(held);
        let lane = &topic.lanes[place];
        // An earlier leader may have dispatched a row that existed before this term. A retry keeps its old generation,
        // so only the token of its report can show that.
        let is_inherited = !lane.id.class().is_retry() && row.position.generation.index() < self.term.first_index;
        let first = lane.is_first_delivery(row.position) && !is_inherited;
        let in_doubt_from_this_term = lane.taken_back(row.position) == Some(TakenBack::InDoubt);
        let in_doubt = is_inherited || in_doubt_from_this_term;
        let delivered_before = lane.delivered_before(row.position);
        Some(Delivery {
            topic: topic.info.clone(),
            lane: lane.id,
            row,
            token,
            lease,
            waited,
            first,
            in_doubt,
            in_doubt_from_this_term,
            is_offer,
            needs_drain,
            delivered_before,
            late_cause: None,
        })
    }

    /// Charges a delivery to the executor's credit and `room`, and puts it into the outbox, which is sent when full.
    fn enqueue(
        &mut self,
        session: SessionId,
        delivery: Delivery,
        room: &mut u32,
        now: Uptime,
        actions: &mut Vec<Action>,
    ) -> Option<()> {
        let (open, bytes) = (self.sessions.get_mut(&session)?, delivery.row.value.len());
        open.credit -= 1;
        open.in_flight += 1;
        open.delivered += 1;
        self.polls += u64::from(open.poll);
        if open.bytes_left != usize::MAX {
            open.bytes_left = open.bytes_left.saturating_sub(bytes + DELIVERY_BYTES);
        }
        *room = if open.bytes_left == 0 { 0 } else { *room - 1 };
        if *room == 0 {
            open.dry_since = now;
        }
        if open.outbox.is_empty() {
            self.touched.insert(session);
        }
        open.outbox_bytes += bytes;
        open.outbox.push(delivery);
        if open.outbox.len() >= self.config.batch_rows_max || open.outbox_bytes >= self.config.batch_bytes_max {
            open.outbox_bytes = 0;
            actions.push(Action::Deliver { session, deliveries: std::mem::take(&mut open.outbox) });
        }
        Some(())
    }

    /// Charges the visit to the rate limit, records why rows still wait, and decides when to try again.
    fn end_visit(&mut self, topic: &mut TopicState, visit: &Visit<'_>, limits: &Limits, progress: &mut Progress) {
        let (now, taken) = (visit.now.up, progress.taken);
        if progress.reads == READS_MAX {
            // More rows may lie behind a hot shard.
            self.stall_at = Some(now);
        }
        if taken < visit.max {
            topic.drained[visit.priority] = self.round;
        }
        if let Some(lending) = &mut topic.lending {
            lending.has_delivered |= taken > 0;
        }
        if let Some(rate) = limits.rate {
            topic.delivery_bucket.take(taken as u64);
            if taken == limits.paced && has_backlog(topic, visit) {
                self.stall_at = earlier(self.stall_at, Some(topic.delivery_bucket.ready_at(rate)));
            }
        }
        let cause = match () {
            () if taken == limits.concurrency => Cause::Concurrency,
            () if taken == limits.paced => Cause::RateLimit,
            () if taken == visit.max => Cause::Queued,
            () if progress.graced => Cause::Grace,
            () => Cause::NoCredit,
        };
        for &place in visit.lanes {
            topic.note(place, cause);
        }
        if taken < limits.max {
            let Progress { rooms, stalled, .. } = progress;
            self.stall_at = earlier(self.stall_at, topic.track_waiting(rooms, now, self.config.stall));
            for &place in visit.lanes {
                let next = blocked(topic, place, rooms, now, &self.config, &self.sessions, stalled);
                self.stall_at = earlier(self.stall_at, next);
            }
        }
    }

    /// Dead-letters a row whose first delivery would be too late.
    fn skip(&mut self, id: TopicId, place: usize, row: &Row) {
        let Some(topic) = self.topics.get_mut(&id) else {
            return;
        };
        let no_executor: Arc<str> = "".into();
        let mut held = held(topic, place, row, Token::default(), &no_executor, SessionId(0), false, Uptime::MAX);
        held.phase = Phase::Deciding;
        topic.lanes[place].hold(row.position);
        self.leases.insert(held);
        let (namespace, generation) = (topic.info.namespace.to_string(), row.position.generation);
        let command = SkipLate { namespace, id: row.id.to_string(), generation: generation.number() };
        self.propose_single(Kind::SkipLate(command), Some(generation), None);
    }
}

fn has_backlog(topic: &TopicState, visit: &Visit<'_>) -> bool {
    visit.lanes.iter().any(|&lane| topic.lanes[lane].backlog())
}

/// Fills the topic's delivery bucket, and returns the limits of a visit.
fn limits(topic: &mut TopicState, visit: &Visit<'_>, sessions: &Sessions) -> Limits {
    let concurrency = topic.slots_usable(sessions).map_or(usize::MAX, |free| free as usize);
    let rate = topic.rate().filter(|_| !planted::is(Bug::IgnoresDeliveryRate));
    let is_closed = rate.is_some() && topic.is_rate_closed();
    let rate = rate.filter(|_| !is_closed);
    let paced = match rate {
        Some(rate) => topic.delivery_bucket.fill(visit.now.up, rate) as usize,
        None if is_closed => 0,
        None => usize::MAX,
    };
    Limits { concurrency, paced, rate, max: visit.max.min(concurrency).min(paced) }
}

#[expect(clippy::too_many_arguments, reason = "the fields of a lease, gathered from as many places")]
fn held(
    topic: &TopicState,
    place: usize,
    row: &Row,
    token: Token,
    executor: &Arc<str>,
    session: SessionId,
    poll: bool,
    deadline: Uptime,
) -> Held {
    Held {
        lane: topic.lanes[place].id,
        position: row.position,
        shard: row.shard,
        id: row.id.clone(),
        fired: row.fired,
        attempt: row.attempt,
        token,
        executor: executor.clone(),
        session,
        poll,
        instance: 0,
        is_displaced: false,
        is_offer: false,
        claim_by: Uptime::MAX,
        length: Delay::ZERO,
        started: Uptime::MAX,
        deadline,
        phase: Phase::Working,
        late: false,
        progress: None,
    }
}

/// Returns whether an executor has credit but no ready rows, while the lane may have unread rows.
fn starving(lane: &Lane, rooms: &[u32]) -> bool {
    lane.unread && rooms.iter().enumerate().any(|(member, &room)| room > 0 && lane.head(member).is_none())
}

type Heads = BinaryHeap<Reverse<(Position, usize, usize)>>;

/// Pushes the member's first ready row onto `heads`. Returns true instead if that row must wait for the end of the
/// grace period.
fn push_head(heads: &mut Heads, lane: &Lane, place: usize, member: usize, grace: Option<u64>) -> bool {
    let Some(row) = lane.head(member) else {
        return false;
    };
    // Later rows wait too, because they may belong to the same shard.
    if grace.is_some_and(|first_index| row.fired.index < first_index) {
        return true;
    }
    heads.push(Reverse((row.position, member, place)));
    false
}

/// Adds to `stalled` the executors without credit whose rows have filled the look-ahead and starved others for too
/// long. Returns when the next executor will reach that limit.
fn blocked(
    topic: &TopicState,
    place: usize,
    rooms: &[u32],
    now: Uptime,
    config: &Config,
    sessions: &Sessions,
    stalled: &mut Vec<SessionId>,
) -> Option<Uptime> {
    let lane = &topic.lanes[place];
    if !lane.full(config) || !starving(lane, rooms) {
        return None;
    }
    let mut next = None;
    for (member, _) in rooms.iter().enumerate().filter(|&(member, &room)| room == 0 && lane.head(member).is_some()) {
        let session = topic.shards.members()[member].session;
        let Some(open) = sessions.get(&session) else {
            continue;
        };
        let at = open.dry_since.after(config.stall);
        if at <= now {
            stalled.push(session);
        } else {
            next = earlier(next, Some(at));
        }
    }
    next
}
