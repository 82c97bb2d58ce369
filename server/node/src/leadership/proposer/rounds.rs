//! Runs the [rounds](leader::rounds) of a node: adds the lock, the timer and the task.
//!
//! In a **round**, all partitions that this node leads propose together, so that their entries share a sync of the log.
//! In a **deferral**, the successes that executors report wait for an entry that is needed soon anyway.

use std::sync::Arc;
use std::time::Duration;

use leader::rounds::BUSY_ROUND_CALLS_MIN;
use parking_lot::Mutex;
use scheduler::time::Timestamp;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::Proposer;

/// The rounds that the proposers of a node share.
pub struct SharedProposalRounds {
    /// Locked before the state of a proposer, never after it. The clock is read under this lock, so that no thread
    /// relies on a timer that has already expired.
    state: Mutex<leader::rounds::Rounds<Proposer>>,
    started_at: Instant,
    wake: Notify,
    runtime: Handle,
}

impl SharedProposalRounds {
    /// Runs the rounds until `runtime` ends. It should be the runtime of the Raft groups' main tasks, so that all
    /// entries of a round reach their groups before the first is sent.
    pub fn start(runtime: &Handle) -> Arc<SharedProposalRounds> {
        // After a round with at least this many calls, the next one waits briefly for more.
        let state = Mutex::new(leader::rounds::Rounds::new(BUSY_ROUND_CALLS_MIN));
        let rounds = Arc::new(SharedProposalRounds {
            state,
            started_at: Instant::now(),
            wake: Notify::new(),
            runtime: runtime.clone(),
        });
        runtime.spawn(rounds.clone().run());
        rounds
    }

    /// Returns the runtime on which the proposers must run.
    pub(super) fn runtime(&self) -> &Handle {
        &self.runtime
    }

    /// Returns the time since the rounds started. The rounds and the proposers' queues use it as their monotonic clock.
    pub(super) fn now(&self) -> Duration {
        self.started_at.elapsed()
    }

    /// Sleeps until `at`, or forever if it is `None`. It uses real time, even if a test gives the partitions a virtual
    /// clock.
    pub(super) async fn sleep_until(&self, at: Option<Duration>) {
        crate::time::clock::sleep_until_or_forever(at.map(|at| self.started_at + at)).await;
    }

    /// Records that a call was queued, and adds the `joining` proposer, if there is one, to the next round.
    pub(super) fn record_call_queued(&self, joining: Option<&Proposer>) {
        self.update_and_wake(|rounds, now| {
            rounds.record_call_queued(now);
            joining.into_iter().for_each(|proposer| rounds.join(proposer.clone()));
        });
    }

    /// Adds a proposer to the next round.
    pub(super) fn join_next_round(&self, proposer: &Proposer) {
        self.update_and_wake(|rounds, _| rounds.join(proposer.clone()));
    }

    /// Records when a partition will propose its next entry to fire triggers. Deferred successes can wait for it.
    pub(super) fn record_next_firing_time(&self, partition: u32, at: Timestamp) {
        self.state.lock().record_next_firing_time(partition, at);
    }

    /// Ends the deferral, and allows no other for a while.
    pub fn suspend_deferrals(&self, now: Timestamp) {
        self.state.lock().suspend_deferrals(now);
        self.release_deferred_successes();
    }

    /// Returns whether commands may be deferred: deferrals are not suspended, and a partition of this node will soon
    /// propose an entry to fire triggers.
    pub fn allows_deferral(&self, now: Timestamp) -> bool {
        self.state.lock().allows_deferral(now)
    }

    /// Lets the successes in this proposer's queue wait until the deferral ends.
    pub(super) fn defer_successes(&self, proposer: &Proposer) {
        self.update_and_wake(|rounds, now| rounds.join_deferred(now, proposer.clone()));
    }

    /// Lets the partitions with deferred successes propose now.
    pub fn release_deferred_successes(&self) {
        self.update_and_wake(|rounds, _| {
            for proposer in rounds.take_deferred_partitions() {
                proposer.admit_to_round();
            }
        });
    }

    /// Records that an entry, proposed at `proposed_at`, was applied or has failed.
    pub(super) fn record_entry_decided(&self, proposed_at: Duration) {
        self.update_and_wake(|rounds, now| rounds.record_entry_decided(now, proposed_at));
    }

    /// Changes the state under the lock. Wakes the task only if a round is due or the timer must move, so most calls
    /// wake no thread.
    fn update_and_wake(&self, change: impl FnOnce(&mut leader::rounds::Rounds<Proposer>, Duration)) {
        let mut rounds = self.state.lock();
        let now = self.now();
        let timer = rounds.no_round_before(now);
        change(&mut rounds, now);
        let must_wake = rounds.is_due(now) || rounds.no_round_before(now) != timer;
        drop(rounds);
        if must_wake {
            self.wake.notify_one();
        }
    }

    async fn run(self: Arc<Self>) {
        loop {
            let no_round_before = {
                let mut rounds = self.state.lock();
                let now = self.now();
                rounds.start_if_due(now, |proposer| proposer.admit_to_round());
                rounds.no_round_before(now)
            };
            tokio::select! {
                () = self.wake.notified() => {}
                () = self.sleep_until(no_round_before) => {}
            }
        }
    }
}
