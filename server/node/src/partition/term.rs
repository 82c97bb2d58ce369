//! Runs the tasks of a leader for each term in which this node leads the partition.
//!
//! A term begins in this order: apply the entries of earlier terms, start the term's clock, and propose the pauses of
//! topics and namespaces that the partition missed while it had no leader. Then the proposer, the dispatcher, the
//! canary and the internal executor run side by side. The internal executor runs the businesses' triggers that only
//! change stored state. After the term, the dispatcher's leases go to the next leader.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use raft::concurrent::spawn;
use scheduler::dispatcher::{Handover, WorkResult};
use scheduler::read;
use scheduler::time::Timestamp;
use scheduler::upgrade::max_supported_level;
use tokio_util::task::AbortOnDropHandle;

use super::{Partition, has_elected_leader};
use crate::leadership::leader_clock::LeaderClock;
use crate::leadership::proposer::{FindMissedPauses, TermContext};
use crate::leadership::targets::DefaultTargets;
use crate::leadership::{canary, dispatch, internal_executor};

/// How long the executors' sessions of an ended term wait for the address of the new leader.
const NEW_LEADER_WAIT_MAX: Duration = Duration::from_millis(500);

/// How long a failed leader waits for its term to end before it tries again to end it.
const STEP_DOWN_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// How long a new leader waits for a majority of clocks to agree.
const CLOCK_AGREEMENT_TIMEOUT: Duration = Duration::from_secs(1);

/// Sends the leases of an ended term to the next leader.
type HandOverLeases = dyn Fn(Partition, Handover) -> BoxFuture<'static, ()> + Send + Sync;

impl Partition {
    /// Follows the partition's leadership until the node stops, and leads whenever this node is elected.
    pub async fn run(self, find_missed_pauses: Box<FindMissedPauses>, hand_over_leases: Arc<HandOverLeases>) {
        let find_missed = Arc::<FindMissedPauses>::from(find_missed_pauses);
        let mut leadership = self.0.raft_group.watch_leadership();
        loop {
            let current = leadership.borrow_and_update().clone();
            crate::metrics::increment(crate::metrics::LEADER_CHANGES);
            if current.we_lead {
                tracing::info!(partition = self.0.number, term = current.term, "became leader");
                let term_token = self.0.unfinished_terms.token();
                self.0.proposer.start_leading();
                self.0.leadership.send_replace(current.clone());
                let term_ended = async {
                    // Ignore changes that keep the term and the leader.
                    while leadership.changed().await.is_ok() {
                        let new = leadership.borrow_and_update();
                        if !new.we_lead || new.term != current.term {
                            return;
                        }
                    }
                };
                let mut dispatcher_thread = None;
                let mut proposer_task = None;
                tokio::select! {
                    () = self.run_leader_tasks(current.term, &find_missed, &mut dispatcher_thread, &mut proposer_task) => {}
                    () = term_ended => {}
                }
                // The proposer runs on another thread, and must not touch the queue of the next term.
                if let Some(proposer_task) = proposer_task.filter(|task| !task.is_finished()) {
                    proposer_task.abort();
                    let _ = proposer_task.await;
                }
                self.0.dispatcher.send_replace(None);
                *self.0.leader_clock.lock() = None;
                self.0.proposer.start_following(self.leader_endpoint());
                self.0.is_leader_ready.send_replace(false);
                self.0.leadership.send_replace(raft::Leadership::default());
                let partition = self.clone();
                let hand_over_leases = hand_over_leases.clone();
                let term = current.term;
                spawn(async move {
                    let handover = match dispatcher_thread {
                        Some(dispatcher_thread) => partition.close_executor_sessions(dispatcher_thread).await,
                        None => Some(Handover::of_term_without_deliveries(term)),
                    };
                    if let Some(handover) = handover {
                        hand_over_leases(partition, handover).await;
                    }
                    drop(term_token);
                });
                tracing::info!(partition = self.0.number, term = current.term, "no longer leader");
            } else {
                self.0.proposer.start_following(self.remote_leader_endpoint(&current));
                self.0.leadership.send_replace(current);
                if leadership.changed().await.is_err() {
                    return;
                }
            }
        }
    }

    /// Runs a built-in executor for `topic` whenever this node leads, until dropped. `handler` gets a trigger's
    /// namespace, id and payload. See [`internal_executor::serve_topic`].
    pub async fn run_built_in_executor<F: Future<Output = WorkResult>>(
        &self,
        topic: &'static str,
        handler: impl Fn(Arc<str>, String, Bytes) -> F,
    ) {
        internal_executor::serve_topic(self.0.number, &self.0.published_state, self.watch_dispatcher(), topic, handler)
            .await;
    }

    /// Closes the sessions of an ended term, with the address of the new leader. They stay open during the election,
    /// but receive no deliveries. Returns the term's handover.
    async fn close_executor_sessions(&self, dispatcher_thread: dispatch::DispatcherThread) -> Option<Handover> {
        let mut leadership = self.0.raft_group.watch_leadership();
        let leader_known = leadership.wait_for(|current| has_elected_leader(self.0.node_id, current));
        let _ = tokio::time::timeout(NEW_LEADER_WAIT_MAX, leader_known).await;
        dispatcher_thread.stop(self.leader_endpoint()).await
    }

    /// Waits until the leases of all ended terms are handed over. Returns at once if this node still leads.
    pub async fn wait_for_lease_handover(&self) {
        if !self.0.raft_group.status().leadership.we_lead {
            self.0.unfinished_terms.close();
            self.0.unfinished_terms.wait().await;
        }
    }

    /// Runs the leader's tasks for one term, until dropped.
    async fn run_leader_tasks(
        &self,
        term: u64,
        find_missed_pauses: &Arc<FindMissedPauses>,
        dispatcher_thread: &mut Option<dispatch::DispatcherThread>,
        proposer_task: &mut Option<AbortOnDropHandle<()>>,
    ) {
        // Apply the entries of earlier terms first: the first timestamp must not be before the newest one in the log.
        let first_index = self.wait_for_earlier_terms(term).await;
        let meta_row = match self.require_local_replica().and_then(|replica| replica.read_local(read::meta)) {
            Ok(status) => status,
            Err(error) => {
                tracing::error!(partition = self.0.number, term, %error, "cannot lead");
                return self.step_down(term).await;
            }
        };
        let clock = self.start_clock(meta_row.watermark()).await;
        if self.is_only_member() {
            self.0.common_feature_level.set(term, max_supported_level());
        }
        // This must come after the clock has started. Otherwise handlers would take the watermark for the current time.
        self.0.is_leader_ready.send_replace(true);
        // `true` means that this is the start of a term.
        while self
            .0
            .proposer
            .propose_missed_pauses(&self.term_context(term, &clock, &**find_missed_pauses), true)
            .await
            .is_err()
        {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let proposer_task = proposer_task.insert(self.0.proposer.spawn({
            let this = self.clone();
            let clock = clock.clone();
            let find_missed = find_missed_pauses.clone();
            async move { this.0.proposer.run(this.term_context(term, &clock, &*find_missed)).await }
        }));
        let propose = async {
            if let Err(Ok(panic)) = proposer_task.await.map_err(|error| error.try_into_panic()) {
                std::panic::resume_unwind(panic);
            }
        };
        let dispatch_term = scheduler::dispatcher::TermStart {
            epoch: meta_row.epoch,
            term,
            first_index,
            watermark_at_start: meta_row.watermark(),
        };
        let dispatch = async {
            self.run_dispatcher(dispatch_term, &clock, dispatcher_thread).await;
            // End the term: a second dispatcher in it would reuse fencing tokens.
            self.step_down(term).await
        };
        let canary = canary::CanaryRunner {
            partition: self.0.number,
            partition_count: self.0.partition_count,
            canary_age: &self.0.canary_age,
            proposer: &self.0.proposer,
            published_state: &self.0.published_state,
            clock: &clock,
            dispatcher: self.0.dispatcher.subscribe(),
        };
        let internal = internal_executor::run(self.0.number, &self.0.published_state, self.0.dispatcher.subscribe());
        tokio::join!(propose, dispatch, canary.run(), internal);
    }

    /// Waits until the entries of earlier terms are applied, and returns the next log index.
    async fn wait_for_earlier_terms(&self, term: u64) -> u64 {
        loop {
            match self.0.raft_group.read_barrier().await {
                Ok(index) => break index + 1,
                Err(error) => {
                    tracing::debug!(partition = self.0.number, term, %error, "waiting for earlier terms to be applied");
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            }
        }
    }

    /// Starts the clock of a term. `watermark` is the newest time in the log.
    async fn start_clock(&self, watermark: Timestamp) -> Arc<LeaderClock> {
        // These are the partition's voters, and all other members that respond.
        let clock_nodes = self.nodes_whose_clocks_count();
        let clock = Arc::new(LeaderClock::new(self.0.number, self.0.clock.clone(), watermark, clock_nodes));
        for (node, sample) in self.0.clock_samples.lock().iter() {
            clock.record_sample(*node, *sample);
        }
        *self.0.leader_clock.lock() = Some(clock.clone());
        self.wait_for_clock_agreement(&clock).await;
        clock
    }

    fn is_only_member(&self) -> bool {
        let replicas = self.0.raft_group.status().replicas;
        let is_alone = self.0.responding_members.lock().len() <= 1;
        is_alone && !replicas.is_empty() && replicas.iter().all(|replica| replica.node == self.0.node_id)
    }

    /// Starts the dispatcher, and returns if it fails. The caller keeps its thread, to stop it after the term.
    async fn run_dispatcher(
        &self,
        term: scheduler::dispatcher::TermStart,
        clock: &Arc<LeaderClock>,
        dispatcher_thread: &mut Option<dispatch::DispatcherThread>,
    ) {
        let context = dispatch::DispatchContext {
            partition: self.0.number,
            term,
            group: self.0.raft_group.clone(),
            published_state: self.0.published_state.clone(),
            clock: clock.clone(),
            proposer: self.0.proposer.clone(),
            lateness_threshold: self.0.lateness_threshold,
            default_lateness_targets: DefaultTargets {
                built_in: self.0.extension.topics(),
                other_topics: self.0.default_lateness_target,
            },
            extension: self.0.extension,
            late_triggers: self.0.late_triggers.clone(),
            activity: self.0.activity_history.clone(),
            keyring: self.0.payload_keyring.clone(),
        };
        match dispatch::DispatcherThread::start(context) {
            Ok(started) => {
                self.0.dispatcher.send_replace(Some(started.handle()));
                dispatcher_thread.insert(started).wait_until_ended().await;
                self.0.dispatcher.send_replace(None);
            }
            Err(error) => tracing::error!(partition = self.0.number, %error, "cannot start the dispatcher"),
        }
    }

    fn term_context<'a>(
        &'a self,
        term: u64,
        clock: &'a LeaderClock,
        find_missed_pauses: &'a FindMissedPauses,
    ) -> TermContext<'a> {
        TermContext {
            term,
            group: &self.0.raft_group,
            published_state: &self.0.published_state,
            clock,
            common_feature_level: &self.0.common_feature_level,
            find_missed_pauses,
        }
    }

    /// Transfers leadership, or else ends the term so that a new election starts. Retries until dropped.
    async fn step_down(&self, term: u64) {
        loop {
            if !self.try_transfer_leadership().await
                && let Err(error) = self.0.raft_group.end_term_by_restart(term).await
            {
                tracing::warn!(partition = self.0.number, term, %error, "cannot end the term");
            }
            tokio::time::sleep(STEP_DOWN_RETRY_INTERVAL).await;
        }
    }

    /// Waits briefly for a majority of the nodes' clocks to agree with this one. Until they do, the leader's clock is
    /// *held*: it ignores this node's wall clock, so the term would start at the time of the previous term's end.
    async fn wait_for_clock_agreement(&self, clock: &LeaderClock) {
        let deadline = tokio::time::Instant::now() + CLOCK_AGREEMENT_TIMEOUT;
        let mut now = clock.now();
        while clock.hold_reason().is_some() && tokio::time::Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(10)).await;
            now = clock.now();
        }
        let is_new_partition = self.0.published_state.watermark() == Timestamp::MIN;
        if clock.hold_reason().is_some() && is_new_partition {
            // The partition is new, so a wrong clock cannot fire anything early, and a time near 1970 would be useless.
            now = clock.accept_own_clock();
            tracing::warn!(partition = self.0.number, %now, "no majority of clocks agrees; using this node's clock");
        }
        self.0.proposer.set_clock_hold_reason(clock.hold_reason());
        tracing::debug!(partition = self.0.number, %now, "the term's clock has started");
    }

    /// Transfers leadership to any other voter that accepts it. Returns whether one did.
    pub async fn try_transfer_leadership(&self) -> bool {
        let status = self.0.raft_group.status();
        for replica in status.replicas.iter().filter(|replica| replica.is_voter && replica.node != self.0.node_id) {
            if self.0.raft_group.transfer_leadership(replica.node).await.is_ok() {
                return true;
            }
        }
        false
    }
}
