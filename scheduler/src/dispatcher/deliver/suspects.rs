//! Delivers **suspects**: jobs whose expired leases suggest that they crash executors, and that must run alone.
//!
//! A suspect is set aside in its lane, where it holds back no other job and counts against no limit. The topic's
//! executors are then asked to report their [`Occupancy`], and each idle one gets one suspect. If a suspect waits too
//! long, one executor is *drained*: it starts no other work. Executors send their reports to the lowest partition that
//! wants them, preferring those with overdue suspects. So partitions need not agree on that executor.

use std::sync::Arc;

use super::earlier;
use super::topic::visit_limits;
use crate::dispatcher::priority::LANES_BY_PRIORITY;
use crate::dispatcher::types::{Action, IdleDemand, Occupancy, RowSource, SessionId};
use crate::dispatcher::{Dispatcher, Leases, TopicState};
use crate::lane::{Generation, Position, TopicId};
use crate::store::StoreError;
use crate::time::{Delay, Now, Uptime};

/// How long after its due time a suspect causes a drain. An executor rests as long after a drain that did not finish.
const DRAIN_AFTER: Delay = Delay::from_secs(300);
/// The longest drain. It exceeds the ten minutes after which an executor ignores a handler.
pub(super) const DRAIN_MAX: Delay = Delay::from_secs(660);
/// A drain ends when its executor has not reported for this long.
const SILENCE_MAX: Delay = Delay::from_secs(5);
/// How long other jobs wait after a limit has kept a suspect from an idle executor. They would otherwise take every
/// slot and token before its next report.
const RESERVE_FOR: Delay = Delay::from_secs(2);

#[derive(Debug)]
pub(in crate::dispatcher) struct Drain {
    executor: Arc<str>,
    ends_at: Uptime,
    reported_at: Uptime,
    /// The suspect that the executor got. The drain outlasts it, so that the next partition drains no second executor.
    suspect: Option<Generation>,
}

impl Dispatcher {
    /// Takes a report. The next [`poll`](Self::poll) answers it with [`Action::SendIdleDemand`].
    pub fn report_occupancy(&mut self, id: SessionId, occupancy: Occupancy) {
        let Some(session) = self.sessions.get_mut(id) else { return };
        if occupancy == Occupancy::Idle && std::mem::take(&mut session.stalled) {
            self.reassign_session_topics(id);
        }
        self.delivery.occupancy_reports.push((id, occupancy));
    }

    /// Answers the reports, and asks for further ones. Executors that send none get suspects within their credit.
    pub(super) fn deliver_suspects(
        &mut self,
        now: Now,
        source: &dyn RowSource,
        actions: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        for (session, occupancy) in std::mem::take(&mut self.delivery.occupancy_reports) {
            self.answer_report(now, session, occupancy, source, actions)?;
        }
        for id in self.topics.active_ids_where(TopicState::wants_idle_executor) {
            let Some(topic) = self.topics.get_mut(&id) else { continue };
            if !topic.has_overdue_suspect(now) && !topic.has_reporting_drain(now.uptime) {
                topic.drain = None;
            }
            self.delivery.wake_at = earlier(self.delivery.wake_at, topic.timed_offers.pause_end(now));
            let is_overdue = topic.wants_drain(now);
            let name = topic.info.name.clone();
            let members: Vec<SessionId> = topic.shards.members().iter().map(|member| member.session).collect();
            for session in members {
                let Some(state) = self.sessions.get_mut(session) else { continue };
                if !state.reports_occupancy_for(&name) {
                    while self.takes_suspect_without_report(now, id, session)
                        && self.deliver_suspect(now, id, session, source, actions)?.is_some()
                    {}
                } else if !state.is_poll && state.announced_overdue < Some(is_overdue) {
                    state.announced_overdue = Some(is_overdue);
                    actions.push(Action::SendIdleWanted { session, is_overdue });
                }
            }
        }
        Ok(())
    }

    fn takes_suspect_without_report(&mut self, now: Now, id: TopicId, session: SessionId) -> bool {
        let Some((topic, state)) = self.topics.get_mut(&id).zip(self.sessions.get(session)) else { return false };
        if topic.needs_timed_offers(state) {
            topic.timed_offers.consider_for_drain(now.uptime, &state.executor);
        }
        state.free_credit() > 0 && topic.may_send_suspect_to(now, state)
    }

    fn answer_report(
        &mut self,
        now: Now,
        session: SessionId,
        occupancy: Occupancy,
        source: &dyn RowSource,
        actions: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let Some(state) = self.sessions.get(session) else { return Ok(()) };
        let executor = state.executor.clone();
        let mut takes_suspect = occupancy == Occupancy::Idle && state.in_flight < state.in_flight_max;
        let topic_ids = self.topics.active_ids_where(|topic| {
            topic.wants_idle_executor()
                && !state.draining
                && state.existing_topic_ids.contains(&topic.info.id)
                && state.reports_occupancy_for(&topic.info.name)
        });
        let mut demand = IdleDemand::None;
        let mut wants_drain = false;
        for id in topic_ids {
            let is_overdue = self.topics.get(&id).is_some_and(|topic| topic.has_overdue_suspect(now));
            let suspect = if takes_suspect { self.deliver_suspect(now, id, session, source, actions)? } else { None };
            takes_suspect &= suspect.is_none();
            let Some(topic) = self.topics.get_mut(&id) else { continue };
            if is_overdue {
                topic.consider_for_drain(now.uptime, &executor, suspect);
            }
            demand = demand.max(topic.demand_on(now, &executor, &self.leases));
            wants_drain |= topic.wants_drain(now);
        }
        if let Some(state) = self.sessions.get_mut(session) {
            state.announced_overdue.take_if(|announced| demand == IdleDemand::None || *announced != wants_drain);
        }
        self.sessions.flush_deliveries(actions);
        actions.push(Action::SendIdleDemand { session, demand });
        Ok(())
    }

    /// Delivers the most urgent suspect of a topic, if its limits allow that.
    fn deliver_suspect(
        &mut self,
        now: Now,
        id: TopicId,
        session: SessionId,
        source: &dyn RowSource,
        actions: &mut Vec<Action>,
    ) -> Result<Option<Generation>, StoreError> {
        let Some(topic) = self.topics.get_mut(&id) else { return Ok(None) };
        let Some((lane_index, position)) = topic.first_suspects().next() else { return Ok(None) };
        topic.reserved_for_suspect_until = Uptime::default();
        if visit_limits(topic, now.uptime, 1, &self.sessions).rows_max == 0 {
            let next_token_at = topic.reached_limit(now.uptime).and_then(|(_, until)| until);
            self.delivery.wake_at = earlier(self.delivery.wake_at, next_token_at);
            topic.reserved_for_suspect_until = now.uptime.after(RESERVE_FOR);
            return Ok(None);
        }
        let mut rows = Vec::new();
        source.read_unended_rows(topic.lanes[lane_index].id, position, position, 1, usize::MAX, &mut rows)?;
        // Without a row, the suspect has ended in an entry that the dispatcher will see next.
        let Some(row) = rows.pop() else { return Ok(None) };
        if self.topics.get(&id).is_some_and(|topic| self.is_past_deadline(topic, &row, now)) {
            self.with_topic(id, |this, topic| {
                this.skip_late_row(topic, lane_index, &row);
                Some(())
            });
            // The next poll takes the next suspect.
            self.delivery.wake_at = Some(now.uptime);
            return Ok(None);
        }
        let Some((topic, state)) = self.topics.get_mut(&id).zip(self.sessions.get_mut(session)) else {
            return Ok(None);
        };
        topic.charge_limits(1);
        // The response to a report needs no credit.
        state.credit += u32::from(state.reports_occupancy_for(&topic.info.name));
        let is_late = false;
        let leased = self.with_topic(id, |this, topic| this.lease_row(topic, lane_index, row, session, is_late, now));
        let Some(delivery) = leased else { return Ok(None) };
        self.sessions.charge_credit_and_enqueue(session, delivery, now.uptime, &self.config, actions);
        Ok(Some(position.generation))
    }
}

impl TopicState {
    /// Returns whether the topic's executors should report their occupancy.
    pub(in crate::dispatcher) fn wants_idle_executor(&self) -> bool {
        let has_suspect = self.first_suspects().next().is_some() || self.timed_offers.has_unclaimed();
        !self.info.settings.paused && (self.drain.is_some() || has_suspect)
    }

    pub(in crate::dispatcher) fn wants_drain(&self, now: Now) -> bool {
        self.wants_idle_executor() && (self.drain.is_some() || self.has_overdue_suspect(now))
    }

    /// Returns until when the room under the topic's limits is kept for a suspect.
    pub(in crate::dispatcher) fn end_of_reservation(&self, now: Uptime) -> Option<Uptime> {
        Some(self.reserved_for_suspect_until).filter(|until| now < *until && self.wants_idle_executor())
    }

    /// Returns the index and the oldest suspect of each lane that has one, by priority.
    fn first_suspects(&self) -> impl Iterator<Item = (usize, Position)> {
        LANES_BY_PRIORITY.into_iter().flatten().filter_map(|&index| Some((index, *self.lanes[index].suspects.first()?)))
    }

    pub(super) fn has_overdue_suspect(&self, now: Now) -> bool {
        let is_overdue = |position| self.timed_offers.waits_since(position).after(DRAIN_AFTER) <= now.time;
        self.timed_offers.is_draining() || self.first_suspects().any(|(_, position)| is_overdue(position))
    }

    /// Returns whether an executor was chosen for a drain, and still reports.
    pub(super) fn has_reporting_drain(&self, now: Uptime) -> bool {
        self.drain.as_ref().is_some_and(|drain| now < drain.reported_at.after(SILENCE_MAX))
    }

    /// Drains this executor unless another one drains. One that has just got a `suspect` has nothing left to wait for,
    /// so it takes the drain over.
    fn consider_for_drain(&mut self, now: Uptime, executor: &Arc<str>, suspect: Option<Generation>) {
        let is_over = |drain: &Drain| {
            if drain.executor == *executor {
                drain.ends_at.after(DRAIN_AFTER) <= now
            } else {
                drain.ends_at.min(drain.reported_at.after(SILENCE_MAX)) <= now
            }
        };
        if suspect.is_some() || self.drain.as_ref().is_none_or(is_over) {
            let ends_at = now.after(DRAIN_MAX);
            self.drain = Some(Drain { executor: executor.clone(), ends_at, reported_at: now, suspect });
        }
    }

    /// Returns the response to an executor's report, and ends a drain that is no longer needed.
    fn demand_on(&mut self, now: Now, executor: &Arc<str>, leases: &Leases) -> IdleDemand {
        if !self.has_overdue_suspect(now) {
            let runs_suspect = |drain: &Drain| drain.suspect.and_then(|suspect| leases.get(suspect)).is_some();
            self.drain.take_if(|drain| drain.ends_at <= now.uptime || !runs_suspect(drain));
        }
        if let Some(drain) = self.drain.as_mut().filter(|drain| drain.executor == *executor) {
            drain.reported_at = now.uptime;
            if now.uptime < drain.ends_at {
                return IdleDemand::Drain;
            }
        }
        if self.wants_idle_executor() { IdleDemand::Wanted } else { IdleDemand::None }
    }
}
