//! Turns reported outcomes into commands. Successes of first attempts without a business command or an output are merged
//! into runs, and every other outcome gets its own command. The executor receives a verdict when the log has decided.

use std::sync::Arc;

use bytes::Bytes;

use super::Dispatcher;
use super::floors::Removal;
use super::lanes::{Lane, TakenBack};
use super::late::AttemptInfo;
use super::leases::{Held, Phase};
use super::types::{Action, Decision, Done, Hints, Origin, Outcome, OutcomeResult, RowSource, Ticket, Verdict};
use super::withdraw::Withdrawal;
use crate::command::run_codec::{self, Success};
use crate::command::{Complete, Fail, Kind, Report, Retry, Token};
use crate::lane::{Generation, LaneId, Position, TopicId};
use crate::reply::{self, Fired, Receipt, Refusal, Reply};
use crate::store::StoreError;
use crate::time::{Delay, Now, Timestamp, Uptime};
use crate::upgrade::LEVEL_0_3;

/// Error texts are truncated to this many characters.
const ERROR_CHARS_MAX: usize = 1_024;

/// Maximum size of a run, so that it fits into an entry of the smallest log segment.
const RUN_BYTES_MAX: usize = 224 << 10;
/// The usual size of a success in a run, without its id and its executor.
const SUCCESS_BYTES: usize = 16;

/// A success that waits to be merged into a run.
#[derive(Debug)]
pub(super) struct Reported {
    success: Success,
    fired: Fired,
    /// The trigger's id. It is kept here because the lease is gone when the run is decided.
    id: Arc<str>,
    /// Whether it was already counted as late at dispatch.
    late: bool,
    to: Origin,
    sequence: u64,
}

/// The proposal that a ticket identifies.
#[derive(Debug)]
pub(super) enum Proposal {
    /// Merged successes of a lane, in order.
    Run { lane: LaneId, successes: Vec<Reported> },
    /// One command. `held` is the lease that it concerns, and `to` is the caller that waits for the verdict.
    Single {
        command: Box<Kind>,
        held: Option<(Generation, Token)>,
        attempt_info: Option<AttemptInfo>,
        to: Option<(Origin, u64)>,
    },
    /// A release of rows in a rate-limited lane.
    Release { lane: LaneId, to: Position, count: u64 },
    /// A change of this partition's share of a topic's limits.
    Share { topic: TopicId },
    /// A removal of ended rows.
    Removal { lane: LaneId, removal: Removal },
}

impl Dispatcher {
    /// Processes the outcomes that an executor reports. Each gets one verdict in [`Action::Results`] once it is
    /// durable. A release is answered at once, and so is an outcome other than success for a superseded delivery.
    pub fn report(&mut self, now: Now, from: Origin, executor: &Arc<str>, outcomes: Vec<Outcome>) {
        for outcome in outcomes {
            self.report_one(now, from, executor, outcome);
        }
    }

    /// Returns whether the log has yet to decide an outcome.
    pub fn has_undecided(&self) -> bool {
        self.undecided > 0
    }

    /// Returns whether these outcomes are a lone success whose commit no other job waits for. Call it before
    /// [`report`](Self::report).
    pub fn may_defer(&self, from: Origin, outcomes: &[Outcome], source: &dyn RowSource) -> Result<bool, StoreError> {
        let [Outcome { lease, result: Done::Success { .. }, .. }] = outcomes else { return Ok(false) };
        let Some(held) = self.working(lease) else { return Ok(false) };
        let Some(topic) = self.topics.get(&held.lane.topic()) else { return Ok(false) };
        let is_executor_full = matches!(from, Origin::Session(session) if self.room(session) == 0);
        let has_backlog = topic.lanes.iter().any(Lane::backlog);
        let has_concurrency_limit = topic.slots_free().is_some();
        if self.has_undecided() || is_executor_full || has_backlog || has_concurrency_limit {
            return Ok(false);
        }
        // The row is read again, because a dependent may have been linked to it since the delivery.
        let mut rows = Vec::new();
        source.rows(held.lane, held.position, held.position, 1, usize::MAX, &mut rows)?;
        // A last attempt occupies its handler until its report is answered.
        Ok(rows.first().is_some_and(|row| !row.has_links && !row.is_last_attempt(&topic.info)))
    }

    fn report_one(&mut self, now: Now, from: Origin, executor: &Arc<str>, outcome: Outcome) {
        let Outcome { sequence, lease, result } = outcome;
        let generation = lease.generation;
        if let Done::Release { no_effect } = result {
            let is_current = self.working(&lease).is_some();
            if is_current {
                self.take_back(now, generation, if no_effect { TakenBack::NoEffect } else { TakenBack::InDoubt });
            }
            return self.answer(from, sequence, if is_current { Verdict::Accepted } else { Verdict::Superseded }, None);
        }
        let known = self.leases.get(generation).filter(|held| {
            held.id == lease.id && self.namespace_of(held.lane).is_some_and(|namespace| *namespace == lease.namespace)
        });
        if matches!(result, Done::Nothing { .. }) && known.is_none_or(|known| known.token != lease.token) {
            self.answer(from, sequence, Verdict::Superseded, None);
            return;
        }
        // A leader between the lease's term and this one may have dispatched the work to another executor, which may
        // have done it. So dispatch it again, and let that handler check.
        if matches!(result, Done::Nothing { .. }) && lease.token.term + 1 < self.term.term {
            if self.working(&lease).is_some() {
                self.take_back(now, generation, TakenBack::InDoubt);
            }
            return self.answer(from, sequence, Verdict::Superseded, None);
        }
        let mut attempt = lease.attempt;
        let mut held = None;
        if let Some(known) = known {
            if lease.token < known.token && !matches!(result, Done::Success { .. }) {
                self.answer(from, sequence, Verdict::Superseded, None);
                return;
            }
            if lease.token == known.token && known.phase == Phase::Working {
                attempt = known.attempt;
                held = Some(generation);
                let (lane, started) = (known.lane, known.started);
                let plain =
                    matches!(&result, Done::Success { business, output } if business.is_empty() && output.is_empty());
                let first = known.attempt == 1 && !known.lane.class().is_retry();
                if plain && first && known.token.term == self.term.term && known.token.epoch == self.term.epoch {
                    let (position, fired) = (known.position, known.fired);
                    let (id, late) = (known.id.clone(), known.late);
                    let success = Success { position, executor: executor.clone(), counter: known.token.counter };
                    self.stop_working(now, generation);
                    self.count_attempt(now, lane, lease.token, started);
                    self.undecided += 1;
                    self.run_lanes.insert(lane);
                    if let Some(lane) = self.lane_mut(lane) {
                        lane.successes.push(Reported { success, fired, id, late, to: from, sequence });
                    }
                    return;
                }
                self.stop_working(now, generation);
                if !matches!(result, Done::Snooze { .. }) {
                    self.count_attempt(now, lane, lease.token, started);
                }
            }
        }
        let report = Some(Report {
            namespace: lease.namespace.to_string(),
            id: lease.id.to_string(),
            generation: generation.number(),
            token: Some(lease.token),
            attempt,
            executor: executor.to_string(),
        });
        // Only the current holder can know that no other executor has done the work.
        let believed = |hints: Hints| Hints { no_effect: hints.no_effect && held.is_some(), ..hints };
        let command = match result {
            Done::Success { business, output } => Kind::Complete(Complete { report, business, output }),
            Done::Nothing { business } => Kind::Complete(Complete { report, business, output: Bytes::new() }),
            Done::Retry { error, after, hints } => retry(report, error, after, false, believed(hints)),
            Done::Snooze { reason, after, hints } => retry(report, reason, after, true, believed(hints)),
            Done::Release { .. } => unreachable!("a release was answered above"),
            Done::Fail { error } => Kind::Fail(Fail { report, error: shortened(error) }),
        };
        self.propose_single(command, held, Some((from, sequence)));
    }

    /// Processes the result of a proposal. Call it after passing the effects of its entry. Unknown tickets are ignored.
    pub fn decided(&mut self, now: Now, ticket: Ticket, decision: Decision) {
        let Some(proposal) = self.proposals.remove(&ticket) else {
            return;
        };
        let (index, time, reply) = match decision {
            Decision::Applied { index, time, reply } => (index, time, reply),
            Decision::Again => return self.again(now, proposal),
        };
        match proposal {
            Proposal::Run { lane, successes } => self.decided_run(now, lane, successes, index, time, &reply),
            Proposal::Single { command, held, attempt_info, to } => {
                self.undecided -= 1;
                self.count_outcome(now, attempt_info.map(|info| info.lane.topic()), &command, &reply);
                if let (Some(attempt_info), Reply::Decided(receipt)) = (attempt_info, &reply) {
                    self.decided_individually(attempt_info, &command, receipt);
                }
                let ended = matches!(reply, Reply::Decided(_) | Reply::Ended(_));
                // If the business command of a success was rejected, nothing changed, and the executor decides what to
                // do next.
                let refused = matches!(&reply, Reply::Refused(refusal) if *refusal != Refusal::NotFound);
                // A rejected withdrawal has no executor, so its work goes back into the lane.
                let open = refused && matches!(*command, Kind::Complete(_)) && !Withdrawal::is_proposal(&command);
                // A command whose result was lost is proposed again. By then the row may be held for its next attempt,
                // so compare the tokens.
                let awaits = |held: &Held, token| held.phase == Phase::Deciding && held.token == token;
                if let Some((generation, token)) = held
                    && self.leases.get(generation).is_some_and(|held| awaits(held, token))
                {
                    if open {
                        self.resume(now, generation);
                    } else if ended {
                        self.forget(now, generation);
                    } else {
                        self.take_back(now, generation, TakenBack::InDoubt);
                    }
                }
                if let Some((to, sequence)) = to {
                    let (verdict, receipt) = verdict(reply);
                    self.answer(to, sequence, verdict, receipt);
                }
            }
            Proposal::Release { lane, count, .. } => self.decided_release(lane, count, &reply),
            Proposal::Share { topic } => self.decided_share(now.up, topic),
            Proposal::Removal { lane, removal } => self.decided_removal(lane, removal, &reply),
        }
    }

    /// Updates the lateness records from the outcome of an attempt.
    fn decided_individually(&mut self, attempt_info: AttemptInfo, command: &Kind, receipt: &Receipt) {
        let generation = receipt.generation;
        match (receipt.outcome, command) {
            (reply::Outcome::Completed, Kind::Complete(Complete { report: Some(report), .. })) => {
                self.completed_individually(attempt_info, &report.id, generation, receipt.due, receipt.decided);
            }
            (reply::Outcome::Retrying, Kind::Retry(retry)) => {
                self.attempt_failed(attempt_info, generation, retry.lease_expired);
            }
            _ => self.dead_lettered(generation),
        }
    }

    fn decided_run(
        &mut self,
        now: Now,
        id: LaneId,
        successes: Vec<Reported>,
        index: u64,
        time: Timestamp,
        reply: &Reply,
    ) {
        self.undecided -= successes.len();
        self.ended_lanes.insert(id);
        let Reply::RunDecided { rejected } = reply else {
            return self.refused_run(now, id, successes, reply);
        };
        if let Some(topic) = self.topics.get_mut(&id.topic()) {
            topic.minute(now.time).completed += successes.len().saturating_sub(rejected.len()) as u64;
            let info = topic.info.clone();
            if let Some(lane) = topic.lane_mut(id) {
                lane.runs -= 1;
                for Reported { success: Success { position, .. }, id: trigger, late, .. } in &successes {
                    // Positions listed in the entry's effects were already removed and counted.
                    if self.leases.remove_at(id, *position).is_some() {
                        lane.held.remove(position);
                        lane.note_end(*position);
                    }
                    if !late
                        && self.lateness.is_late(time.since(position.due))
                        && rejected.binary_search(position).is_err()
                    {
                        self.lateness.late_completion(&info, trigger.clone(), position.due, time, "slow");
                    }
                }
            }
        }
        let (epoch, term) = (self.term.epoch, self.term.term);
        for Reported { success, fired, to, sequence, .. } in successes {
            let Success { position, executor, counter } = success;
            if rejected.binary_search(&position).is_ok() {
                self.answer(to, sequence, Verdict::AlreadyDecided, None);
                continue;
            }
            let receipt = Receipt {
                log_index: index,
                generation: position.generation,
                due: position.due,
                fired: Some(fired),
                outcome: reply::Outcome::Completed,
                decided: time,
                executor: executor.to_string(),
                attempt: 1,
                token: Some(Token { epoch, term, counter }),
            };
            self.answer(to, sequence, Verdict::Accepted, Some(receipt));
        }
    }

    /// Handles a run that was rejected as a whole, which should never happen. Its rows that have not ended are
    /// delivered again.
    fn refused_run(&mut self, now: Now, id: LaneId, successes: Vec<Reported>, reply: &Reply) {
        if let Some(lane) = self.lane_mut(id) {
            lane.runs -= 1;
        }
        let refusal = match reply {
            Reply::Refused(refusal) => refusal.clone(),
            _ => Refusal::Invalid { field: "run", expected: "an answer to a run" },
        };
        for Reported { success, to, sequence, .. } in successes {
            if self.leases.at(id, success.position).is_some() {
                self.take_back(now, success.position.generation, TakenBack::InDoubt);
            }
            self.answer(to, sequence, Verdict::Refused(refusal.clone()), None);
        }
    }

    /// Keeps a proposal that failed, to try it again after a delay.
    fn again(&mut self, now: Now, proposal: Proposal) {
        let after = now.up.after(self.config.propose_again);
        match proposal {
            Proposal::Run { lane: id, successes } => {
                self.run_lanes.insert(id);
                if let Some(lane) = self.lane_mut(id) {
                    lane.runs -= 1;
                    lane.runs_after = after;
                    lane.successes.extend(successes);
                }
            }
            Proposal::Removal { lane, .. } => {
                if let Some(lane) = self.lane_mut(lane) {
                    lane.raising = false;
                }
            }
            // The release may have been applied anyway. Repeat the same one, so that its tokens are taken only once.
            again @ (Proposal::Single { .. } | Proposal::Release { .. } | Proposal::Share { .. }) => {
                self.repeats.push_back((after, again));
            }
        }
    }

    /// Proposes a run for each lane that has no run in flight, or has enough successes for another. Also repeats failed
    /// proposals that are due.
    pub(super) fn merge(&mut self, now: Uptime) {
        let max = self.config.run_rows_max.max(1);
        for id in std::mem::take(&mut self.run_lanes) {
            while let Some(lane) = self.lane_mut(id) {
                let count = fitting(&lane.successes, max);
                let enough = lane.runs == 0 || count == max || count < lane.successes.len();
                if lane.successes.is_empty() {
                    break;
                }
                if !enough || now < lane.runs_after {
                    self.run_lanes.insert(id);
                    break;
                }
                let rest = lane.successes.split_off(count);
                let mut successes = std::mem::replace(&mut lane.successes, rest);
                lane.runs += 1;
                successes.sort_unstable_by_key(|reported| reported.success.position);
                let sorted = successes.iter().map(|reported| &reported.success);
                let mut run = run_codec::encode(id, self.term.epoch, self.term.term, sorted);
                if self.level >= LEVEL_0_3 {
                    run.ids = run_codec::encode_ids(successes.iter().map(|reported| &*reported.id));
                }
                self.propose(Kind::CompleteRun(run), Proposal::Run { lane: id, successes });
            }
        }
        while self.repeats.front().is_some_and(|&(at, _)| at <= now) {
            let Some((_, proposal)) = self.repeats.pop_front() else { break };
            match proposal {
                Proposal::Release { lane, to, count } => self.propose_release(lane, to, count),
                Proposal::Share { topic } => self.propose_share(topic),
                Proposal::Single { ref command, .. } => {
                    let command = (**command).clone();
                    self.propose(command, proposal);
                }
                // These are rebuilt, not repeated.
                Proposal::Run { .. } | Proposal::Removal { .. } => {}
            }
        }
    }

    /// Returns when to repeat the next failed proposal.
    pub(super) fn next_repeat(&self) -> Option<Uptime> {
        let runs = self.run_lanes.iter().filter_map(|&id| self.lane(id));
        let runs = runs.filter(|lane| lane.runs == 0).map(|lane| lane.runs_after);
        runs.chain(self.repeats.front().map(|&(at, _)| at)).min()
    }

    pub(super) fn propose_single(&mut self, command: Kind, held: Option<Generation>, to: Option<(Origin, u64)>) {
        self.undecided += 1;
        let held = held.and_then(|generation| Some((generation, self.leases.get(generation)?)));
        let attempt_info = held.map(|(_, held)| AttemptInfo::of(held));
        let held = held.map(|(generation, held)| (generation, held.token));
        if held.is_none() {
            self.expect_unleased(&command);
        }
        self.propose(command.clone(), Proposal::Single { command: Box::new(command), held, attempt_info, to });
    }

    pub(super) fn propose(&mut self, command: Kind, proposal: Proposal) {
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        self.proposals.insert(ticket, proposal);
        self.proposed.push(Action::Propose { ticket, command });
    }

    pub(super) fn answer(&mut self, to: Origin, sequence: u64, verdict: Verdict, receipt: Option<Receipt>) {
        if let Origin::Session(session) = to
            && !self.sessions.contains_key(&session)
        {
            return;
        }
        self.results.entry(to).or_default().push(OutcomeResult { sequence, verdict, receipt });
    }
}

/// Returns how many of the first successes fit into one run.
fn fitting(successes: &[Reported], rows_max: usize) -> usize {
    let mut bytes = 0;
    let fits = |reported: &&Reported| {
        bytes += reported.id.len() + reported.success.executor.len() + SUCCESS_BYTES;
        bytes <= RUN_BYTES_MAX
    };
    successes.iter().take(rows_max).take_while(fits).count()
}

fn retry(report: Option<Report>, error: String, after: Delay, snooze: bool, hints: Hints) -> Kind {
    let (error, retry_after_ms, Hints { at_least, at_once, no_effect }) = (shortened(error), after.as_millis(), hints);
    Kind::Retry(Retry { report, error, retry_after_ms, lease_expired: false, snooze, at_least, no_effect, at_once })
}

fn verdict(reply: Reply) -> (Verdict, Option<Receipt>) {
    match reply {
        Reply::Decided(receipt) => (Verdict::Accepted, Some(receipt)),
        Reply::AlreadyDecided(receipt) => (Verdict::AlreadyDecided, Some(receipt)),
        Reply::Superseded => (Verdict::Superseded, None),
        Reply::Refused(Refusal::NotFound) => (Verdict::NotFound, None),
        Reply::Refused(refusal) => (Verdict::Refused(refusal), None),
        // These reply to other commands. A success with a business command is answered with `Decided`.
        Reply::Scheduled { .. }
        | Reply::Existed { .. }
        | Reply::Transacted { .. }
        | Reply::Moved(_)
        | Reply::Ended(_)
        | Reply::RunDecided { .. }
        | Reply::Closed(_)
        | Reply::Done
        | Reply::Business(_) => {
            let expected = "an answer to an outcome";
            (Verdict::Refused(Refusal::Invalid { field: "reply", expected }), None)
        }
    }
}

fn shortened(mut error: String) -> String {
    if let Some((end, _)) = error.char_indices().nth(ERROR_CHARS_MAX) {
        error.truncate(end);
    }
    error
}
