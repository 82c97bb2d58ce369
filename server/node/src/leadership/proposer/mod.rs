//! Batches the concurrent commands of a partition into log entries. Without commands, it proposes empty entries to
//! advance time.
//!
//! [`leader::queue`] and the node's [`SharedProposalRounds`] decide when to propose an entry. This module adds the
//! lock, the timers and the calls to Raft.

use parking_lot::Mutex;
use raft::concurrent::spawn;

#[cfg(test)]
mod tests;

mod reply;
mod rounds;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use leader::due_times::NextEntry;
use leader::entry::{self, EncodedCommands};
use leader::queue::{FULL_BATCH_BYTES, Limits, Queue, QueuedCommands};
use scheduler::command::CommandKind;
use scheduler::time::Timestamp;
use tokio::sync::Notify;
use tokio_util::task::AbortOnDropHandle;

pub use leader::queue::TurnOwner;
pub use reply::{AppliedCommand, PendingReplies, PendingReply, convert_propose_error, refusal_of};
pub use rounds::SharedProposalRounds;

use super::common_level::CommonFeatureLevel;
use super::leader_clock::LeaderClock;
use crate::config::ProposerConfig;
use crate::error::Error;
use crate::fairness::{Fairness, Usage};
use crate::replica::disk::DiskSpaceMonitor;
use crate::replica::feed::PublishedState;
use crate::replica::machine::PartitionMachine;
use crate::validate::SERVER_INTERNAL_NAMESPACE;
use reply::ReplyTo;

/// The command queue of one partition. Clones share it.
#[derive(Clone)]
pub struct Proposer(Arc<Shared>);

struct Shared {
    partition: u32,
    config: ProposerConfig,
    disk: DiskSpaceMonitor,
    fairness: Fairness,
    rounds: Arc<SharedProposalRounds>,
    state: Mutex<ProposerState>,
    wake: Notify,
}

struct ProposerState {
    queue: Queue<ReplyTo>,
    role: PartitionRole,
    /// Why the leader distrusts its clock, and *holds* the partition's time back. While it is set, commands with a
    /// relative due time are rejected.
    clock_hold_reason: Option<String>,
    /// The timestamp of the last entry of this term.
    last_timestamp: Timestamp,
}

impl ProposerState {
    fn check_clock_not_held(&self) -> Result<(), Error> {
        self.clock_hold_reason.clone().map_or(Ok(()), |reason| Err(Error::ClockHeld { reason }))
    }
}

/// This node's role in the partition.
enum PartitionRole {
    Leading,
    Following { leader: Option<String> },
    Stopping,
}

/// The context in which the proposer runs for one term.
pub struct TermContext<'a> {
    pub term: u64,
    pub group: &'a raft::Group<PartitionMachine>,
    pub published_state: &'a PublishedState,
    pub clock: &'a LeaderClock,
    /// The feature level that all members support.
    pub common_feature_level: &'a CommonFeatureLevel,
    pub find_missed_pauses: &'a FindMissedPauses,
}

/// Returns the commands for the pauses of topics and namespaces that a partition has missed while it had no working
/// leader. They must apply before its time advances, or paused triggers would fire.
///
/// The argument is true at the start of a term. Within a term, the result is `None` unless the node's process has just
/// resumed after it was frozen.
pub type FindMissedPauses = dyn Fn(bool) -> Option<BoxFuture<'static, Vec<CommandKind>>> + Send + Sync;

impl TermContext<'_> {
    /// Returns the feature level for a new entry. It is never below that of the last applied entry, which may be newer
    /// than the members' reports.
    fn feature_level(&self) -> u32 {
        self.common_feature_level
            .in_term(self.term)
            .max(self.published_state.watch_apply_progress().borrow().feature_level)
    }
}

impl Proposer {
    /// Creates an empty queue. It rejects all commands until this node leads.
    pub fn new(
        partition: u32,
        config: ProposerConfig,
        disk: DiskSpaceMonitor,
        fairness: Fairness,
        rounds: Arc<SharedProposalRounds>,
    ) -> Proposer {
        let ProposerConfig { entry_bytes_max, entries_in_flight_max: in_flight_max, queue_bytes_max } = config;
        let queue = Queue::new(Limits { entry_bytes_max, entries_in_flight_max: in_flight_max, queue_bytes_max });
        let state = Mutex::new(ProposerState {
            queue,
            role: PartitionRole::Following { leader: None },
            clock_hold_reason: None,
            last_timestamp: Timestamp::MIN,
        });
        Proposer(Arc::new(Shared { partition, config, disk, fairness, rounds, state, wake: Notify::new() }))
    }

    /// Queues a client's command.
    ///
    /// Fails without any effect if this node does not lead, if the queue has no room for the command's namespace, if
    /// the command adds data and the disk has no room for it, or if it has a relative due time while the leader's clock
    /// is held.
    pub fn propose(&self, kind: CommandKind) -> Result<PendingReply, Error> {
        self.propose_encoded(TurnOwner::of_command(&kind), EncodedCommands::from_borrowed(&kind))
    }

    /// Like [`propose`](Self::propose), for one command that the caller has encoded.
    pub fn propose_encoded(&self, owner: TurnOwner<'_>, command: EncodedCommands) -> Result<PendingReply, Error> {
        let (reply, pending) = ReplyTo::for_command(ReplyTo::Client);
        self.propose_for_client(owner, command, reply).map(|()| pending)
    }

    /// Like [`propose`](Self::propose), for several commands of one client and namespace that go into one entry. They
    /// may have at most [`command_group_bytes_max`](Self::command_group_bytes_max) bytes.
    pub fn propose_in_one_entry(&self, namespace: &str, commands: EncodedCommands) -> Result<PendingReplies, Error> {
        let (reply, pending) = ReplyTo::for_bulk();
        self.propose_for_client(TurnOwner::Namespace(namespace), commands, reply).map(|()| pending)
    }

    /// Returns the size limit of commands that are queued together.
    pub fn command_group_bytes_max(&self) -> usize {
        self.0.config.entry_bytes_max.min(FULL_BATCH_BYTES)
    }

    /// Like [`propose`](Self::propose), for the node's own commands. These tend to free space, so they are accepted
    /// even if the disk is full, and may take the last room in the queue.
    pub fn propose_internal(&self, kind: CommandKind) -> Result<PendingReply, Error> {
        self.propose_internal_as(TurnOwner::of_command(&kind), &kind, 0)
    }

    /// Like [`propose_internal`](Self::propose_internal), with the owner whose turn the command waits for, and the
    /// number of further triggers that it may schedule.
    pub fn propose_internal_as(
        &self,
        owner: TurnOwner<'_>,
        kind: &CommandKind,
        extra_triggers_max: usize,
    ) -> Result<PendingReply, Error> {
        let (reply, pending) = ReplyTo::for_command(ReplyTo::Node);
        let commands = EncodedCommands::from_borrowed(kind).with_reserved_generations(extra_triggers_max);
        self.enqueue(owner, commands, reply).map(|()| pending)
    }

    /// Like [`propose_internal`](Self::propose_internal), for a command that may wait for a later entry instead of
    /// starting a [round](leader::rounds) of its own, such as a report of successful jobs.
    pub fn propose_deferred(&self, owner: TurnOwner<'_>, kind: &CommandKind) -> Result<PendingReply, Error> {
        let (reply, pending) = ReplyTo::for_command(ReplyTo::Node);
        if self.push(owner, EncodedCommands::from_borrowed(kind), reply)? {
            self.0.rounds.defer_successes(self);
        }
        Ok(pending)
    }

    /// Returns the namespaces that use this node.
    pub fn fairness(&self) -> &Fairness {
        &self.0.fairness
    }

    /// Returns the rounds of this node.
    pub fn rounds(&self) -> &SharedProposalRounds {
        &self.0.rounds
    }

    fn propose_for_client(&self, owner: TurnOwner<'_>, commands: EncodedCommands, reply: ReplyTo) -> Result<(), Error> {
        if commands.adds_data() {
            let namespace = owner.namespace().unwrap_or(SERVER_INTERNAL_NAMESPACE);
            self.0.disk.admit(&self.0.fairness, namespace, commands.encoded_len())?;
        }
        self.enqueue(owner, commands, reply)
    }

    fn enqueue(&self, owner: TurnOwner<'_>, commands: EncodedCommands, reply: ReplyTo) -> Result<(), Error> {
        let joins_round = self.push(owner, commands, reply)?;
        self.0.rounds.record_call_queued(joins_round.then_some(self));
        Ok(())
    }

    /// Queues commands, and returns whether the caller must add this partition to the next round.
    fn push(&self, owner: TurnOwner<'_>, commands: EncodedCommands, reply: ReplyTo) -> Result<bool, Error> {
        let is_canary = reply.is_internal() && owner.namespace() == Some(SERVER_INTERNAL_NAMESPACE);
        let owner = if is_canary { TurnOwner::Operators } else { owner };
        let now = self.0.rounds.now();
        let (must_wake_proposer, joins_round) = {
            let mut state = self.0.state.lock();
            match &state.role {
                PartitionRole::Leading => {}
                PartitionRole::Following { leader } => {
                    return Err(Error::NotLeader { partition: self.0.partition, leader: leader.clone() });
                }
                PartitionRole::Stopping => return Err(Error::ShuttingDown),
            }
            if commands.has_relative_due_time() {
                state.check_clock_not_held()?;
            }
            state.queue.set_node_shared(self.0.fairness.is_shared());
            if state.queue.lacks_room_for(owner, &commands)
                || (!reply.is_internal() && state.queue.would_take_last_room(owner, &commands))
            {
                if let Some(namespace) = owner.namespace() {
                    self.0.fairness.account(namespace).add(Usage::Rejections, commands.count() as u64);
                }
                crate::metrics::increment(crate::metrics::OVERLOADED);
                return Err(Error::Overloaded {
                    what: "the queue of the proposer",
                    retry_after: Duration::from_millis(100),
                });
            }
            (state.queue.push(now, owner, commands, reply), state.queue.try_join_round())
        };
        if must_wake_proposer {
            self.0.wake.notify_one();
        }
        Ok(joins_round)
    }

    /// Fails with [`Error::ClockHeld`] while time is held. Call it for a business command with a relative time, because
    /// the proposer does not decode business commands.
    pub fn check_clock_not_held(&self) -> Result<(), Error> {
        self.0.state.lock().check_clock_not_held()
    }

    /// Returns whether this node accepts commands.
    pub fn is_leading(&self) -> bool {
        matches!(self.0.state.lock().role, PartitionRole::Leading)
    }

    /// Sets or clears the reason for rejecting commands with a relative due time.
    pub fn set_clock_hold_reason(&self, reason: Option<String>) {
        self.0.state.lock().clock_hold_reason = reason;
    }

    /// Starts accepting commands, because this node leads.
    pub fn start_leading(&self) {
        let mut state = self.0.state.lock();
        state.last_timestamp = Timestamp::MIN;
        if !matches!(state.role, PartitionRole::Stopping) {
            state.role = PartitionRole::Leading;
        }
    }

    /// Stops accepting commands, because another node leads. Queued commands are rejected, with the leader's client
    /// address if it is known.
    pub fn start_following(&self, leader: Option<String>) {
        let mut state = self.0.state.lock();
        if !matches!(state.role, PartitionRole::Stopping) {
            state.role = PartitionRole::Following { leader: leader.clone() };
        }
        state.clock_hold_reason = None;
        let rejected = state.queue.take_all_for_rejection();
        drop(state);
        for waiting in rejected {
            waiting.reply_to.fail(Error::NotLeader { partition: self.0.partition, leader: leader.clone() });
        }
    }

    /// Stops accepting commands, because the node shuts down. Queued commands are still proposed.
    pub fn stop(&self) {
        self.0.state.lock().role = PartitionRole::Stopping;
        self.0.wake.notify_one();
    }

    /// Spawns a future that calls [`run`](Self::run). It must run on the same runtime as the node's rounds.
    pub fn spawn(&self, run: impl Future<Output = ()> + Send + 'static) -> AbortOnDropHandle<()> {
        AbortOnDropHandle::new(self.0.rounds.runtime().spawn(run))
    }

    /// Proposes queued commands until dropped, and empty entries when time must advance. Call it after this leader has
    /// applied the entries of earlier terms.
    pub async fn run(&self, term: TermContext<'_>) {
        let in_flight_count = Arc::new(AtomicUsize::new(0));
        loop {
            // Commands wait in the queue, where they keep their order and can still be sent to another leader.
            term.group.wait_for_late_quorum().await;
            let in_flight = in_flight_count.load(Ordering::Acquire);
            let now = self.0.rounds.now();
            if let Some(batch) = self.next_batch(now, in_flight) {
                self.submit(&term, batch, &in_flight_count).await;
                continue;
            }
            let rounds = &self.0.rounds;
            let earliest_empty_entry_at = self.0.state.lock().queue.earliest_empty_entry_at();
            let rest_ends_at = self.0.state.lock().queue.rest_ends_at(now);
            let time_needs_entry = async {
                if in_flight > 0 {
                    // The entry in flight wakes this loop when it is decided.
                    return std::future::pending().await;
                }
                match term.published_state.next_entry_needed() {
                    NextEntry::Never => std::future::pending().await,
                    NextEntry::SoonForInternalWork => rounds.sleep_until(Some(earliest_empty_entry_at)).await,
                    NextEntry::At(at) => {
                        rounds.record_next_firing_time(self.0.partition, at);
                        rounds.sleep_until(Some(earliest_empty_entry_at)).await;
                        term.clock.sleep_until(at).await;
                    }
                }
                term.group.wait_for_late_quorum().await;
            };
            let mut progress = term.published_state.watch_apply_progress();
            progress.mark_unchanged();
            tokio::select! {
                () = time_needs_entry => {
                    let batch = self.0.state.lock().queue.take_batch(rounds.now());
                    // An entry is written anyway, so the deferred commands of all partitions need not wait any longer.
                    rounds.release_deferred_successes();
                    if batch.is_empty() {
                        crate::metrics::increment(crate::metrics::EMPTY_ENTRIES);
                    }
                    self.submit(&term, batch, &in_flight_count).await;
                }
                () = self.0.wake.notified() => {}
                () = rounds.sleep_until(rest_ends_at) => {}
                _ = progress.changed(), if in_flight == 0 => {}
            }
        }
    }

    /// Drops the commands that their clients no longer wait for, then calls [`Queue::take_batch_if_ready`]. Joins the
    /// next round if the remaining commands must wait for it.
    fn next_batch(&self, now: Duration, in_flight: usize) -> Option<Vec<QueuedCommands<ReplyTo>>> {
        let mut state = self.0.state.lock();
        for _ in 0..state.queue.drop_abandoned(ReplyTo::has_client_stopped_waiting) {
            crate::metrics::increment(crate::metrics::ABANDONED_COMMANDS);
        }
        let batch = state.queue.take_batch_if_ready(now, in_flight);
        let joins_round = state.queue.try_join_round();
        drop(state);
        if joins_round {
            self.0.rounds.join_next_round(self);
        }
        batch
    }

    /// Lets this partition propose in the round that begins, and returns the number of its waiting calls.
    fn admit_to_round(&self) -> usize {
        let calls = self.0.state.lock().queue.admit_to_round();
        self.0.wake.notify_one();
        calls
    }

    /// Adds the turns of an entry to the accounts of their namespaces.
    fn record_usage(&self, batch: &[QueuedCommands<ReplyTo>]) {
        for turn in batch.chunk_by(|one, next| one.namespace == next.namespace) {
            let Some(namespace) = &turn[0].namespace else { continue };
            let account = self.0.fairness.account(namespace);
            account.add(Usage::Commands, turn.iter().map(|group| group.commands.count() as u64).sum());
            account.add(Usage::WrittenBytes, turn.iter().map(|group| group.commands.encoded_len() as u64).sum());
            if self.0.fairness.is_shared() {
                account.add_time(Usage::WaitTime, turn[0].turn_wait);
            }
        }
    }

    fn next_timestamp(&self, term: &TermContext<'_>) -> Timestamp {
        let time = term.clock.now();
        self.0.state.lock().clock_hold_reason = term.clock.hold_reason();
        time
    }

    /// Proposes the [missed pauses](FindMissedPauses) with the time of the previous entry, so that nothing fires before
    /// them, and waits until they are applied.
    pub async fn propose_missed_pauses(
        &self,
        term: &TermContext<'_>,
        is_new_term: bool,
    ) -> Result<(), raft::ProposeError> {
        let Some(missed) = (term.find_missed_pauses)(is_new_term) else { return Ok(()) };
        let mut proposed = Vec::new();
        for kind in missed.await {
            let time = self.0.state.lock().last_timestamp.max(term.published_state.watermark());
            let payload = entry::encode(time, [EncodedCommands::from_command(kind)].iter(), term.feature_level());
            proposed.push(term.group.submit(term.term, payload).await?);
        }
        for pending in proposed {
            // After the process was frozen, this fails until a majority has acknowledged this leader again.
            pending.outcome().await?;
        }
        Ok(())
    }

    async fn submit(
        &self,
        term: &TermContext<'_>,
        batch: Vec<QueuedCommands<ReplyTo>>,
        in_flight_count: &Arc<AtomicUsize>,
    ) {
        // `false`: the term is not new, so this does nothing unless the process has just resumed after a freeze.
        if let Err(error) = self.propose_missed_pauses(term, false).await {
            return self.reject(batch, error).await;
        }
        let time = self.next_timestamp(term);
        let level = term.feature_level();
        let payload = entry::encode(time, batch.iter().map(|waiting| &waiting.commands), level);
        let commands = batch.iter().map(|waiting| waiting.commands.count()).sum();
        crate::metrics::record_proposal(commands, payload.len());
        self.record_usage(&batch);
        let rounds = self.0.rounds.clone();
        let proposed_at = self.0.rounds.now();
        let in_flight_entry = InFlightEntry::new(self, in_flight_count);
        let partition = self.0.partition;
        // Entries enter the log in the order of these calls, so their timestamps never decrease.
        match term.group.submit(term.term, payload).await {
            Ok(pending) => {
                self.0.state.lock().last_timestamp = time;
                spawn(async move {
                    let outcome = pending.outcome().await;
                    let took = rounds.now() - proposed_at;
                    if outcome.is_ok() {
                        in_flight_entry.record_applied(took);
                    }
                    rounds.record_entry_decided(proposed_at);
                    drop(in_flight_entry);
                    crate::metrics::record_proposal_result(took, outcome.is_ok());
                    reply::send_replies(partition, batch, outcome);
                });
            }
            Err(error) => {
                rounds.record_entry_decided(proposed_at);
                drop(in_flight_entry);
                crate::metrics::record_proposal_result(rounds.now() - proposed_at, false);
                self.reject(batch, error).await;
            }
        }
    }

    async fn reject(&self, batch: Vec<QueuedCommands<ReplyTo>>, error: raft::ProposeError) {
        reply::send_replies(self.0.partition, batch, Err(error));
        // The term is about to end, or a majority is about to acknowledge this leader again. Avoid a busy loop until
        // then.
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Counts an entry as in flight, and wakes its proposer when dropped.
struct InFlightEntry(Proposer, Arc<AtomicUsize>);

impl InFlightEntry {
    fn new(proposer: &Proposer, in_flight_count: &Arc<AtomicUsize>) -> InFlightEntry {
        in_flight_count.fetch_add(1, Ordering::AcqRel);
        InFlightEntry(proposer.clone(), in_flight_count.clone())
    }

    fn record_applied(&self, took: Duration) {
        let InFlightEntry(proposer, _) = self;
        proposer.0.state.lock().queue.record_entry_applied(proposer.0.rounds.now(), took);
    }
}

impl Drop for InFlightEntry {
    fn drop(&mut self) {
        let InFlightEntry(proposer, in_flight_count) = self;
        in_flight_count.fetch_sub(1, Ordering::AcqRel);
        proposer.0.wake.notify_one();
    }
}
