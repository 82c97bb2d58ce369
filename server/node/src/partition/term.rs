//! Runs the tasks of a leader for each term in which this node leads the partition.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use scheduler::dispatcher::WorkResult;
use scheduler::read;
use scheduler::time::Timestamp;
use scheduler::upgrade::build_level;
use tokio_util::task::AbortOnDropHandle;

use super::{Partition, is_led};
use crate::leadership::leader_clock::LeaderClock;
use crate::leadership::proposer::{Missed, Term};
use crate::leadership::{canary, dispatch, internal_executor};

/// How long the sessions of an ended term wait for the address of the new leader.
const LEADER_KNOWN_WITHIN: Duration = Duration::from_millis(500);

/// How long a failed leader waits for its term to end before it tries again to end it.
const TERM_ENDS_WITHIN: Duration = Duration::from_secs(1);

/// How long a new leader waits for a majority of clocks to agree.
const AGREE_WITHIN: Duration = Duration::from_secs(1);

impl Partition {
    /// Follows the partition's leadership until the node stops, and leads whenever this node is elected.
    pub async fn run(self, missed: Box<Missed>) {
        let (missed, mut leadership) = (Arc::<Missed>::from(missed), self.0.group.leadership());
        loop {
            let now = leadership.borrow_and_update().clone();
            crate::metrics::count(crate::metrics::LEADER_CHANGES);
            if now.we_lead {
                tracing::info!(partition = self.0.number, term = now.term, "became leader");
                self.0.proposer.lead();
                self.0.leadership.send_replace(now.clone());
                let ended = async {
                    // Ignore changes that keep the term and the leader.
                    while leadership.changed().await.is_ok() {
                        let new = leadership.borrow_and_update();
                        if !new.we_lead || new.term != now.term {
                            return;
                        }
                    }
                };
                let (mut running, mut proposing) = (None, None);
                tokio::select! {
                    () = self.lead(now.term, &missed, &mut running, &mut proposing) => {}
                    () = ended => {}
                }
                // The proposer runs on another thread, and must not touch the queue of the next term.
                if let Some(proposing) = proposing.filter(|task| !task.is_finished()) {
                    proposing.abort();
                    let _ = proposing.await;
                }
                self.0.dispatcher.send_replace(None);
                *self.0.leader_clock.lock() = None;
                self.0.proposer.follow(self.leader_endpoint());
                self.0.caught_up.send_replace(false);
                self.0.leadership.send_replace(raft::Leadership::default());
                if let Some(running) = running {
                    tokio::spawn(self.clone().part(running));
                }
                tracing::info!(partition = self.0.number, term = now.term, "no longer leader");
            } else {
                self.0.proposer.follow(self.elsewhere(&now));
                self.0.leadership.send_replace(now);
                if leadership.changed().await.is_err() {
                    return;
                }
            }
        }
    }

    /// Runs a built-in executor for `topic` whenever this node leads, until dropped. See
    /// [`internal_executor::execute`].
    pub async fn execute<F: Future<Output = WorkResult>>(
        &self,
        topic: &'static str,
        work: impl Fn(Arc<str>, String, Bytes) -> F,
    ) {
        internal_executor::execute(self.0.number, &self.0.feed, self.dispatchers(), topic, work).await;
    }

    /// Closes the sessions of an ended term, with the address of the new leader. They stay open during the election,
    /// but receive no deliveries.
    async fn part(self, running: dispatch::Running) {
        let mut leadership = self.0.group.leadership();
        let known = leadership.wait_for(|now| is_led(self.0.node, now));
        let _ = tokio::time::timeout(LEADER_KNOWN_WITHIN, known).await;
        running.stop(self.leader_endpoint());
    }

    /// Runs the leader's tasks for one term, until dropped.
    async fn lead(
        &self,
        term: u64,
        missed: &Arc<Missed>,
        running: &mut Option<dispatch::Running>,
        proposing: &mut Option<AbortOnDropHandle<()>>,
    ) {
        // Apply the entries of earlier terms first: the first timestamp must not be before the newest one in the log.
        let first_index = loop {
            match self.0.group.read_barrier().await {
                Ok(index) => break index + 1,
                Err(error) => {
                    tracing::debug!(partition = self.0.number, term, %error, "waiting for earlier terms to be applied");
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            }
        };
        let status = match self.replica().and_then(|replica| replica.read_local(read::meta)) {
            Ok(status) => status,
            Err(error) => {
                tracing::error!(partition = self.0.number, term, %error, "cannot lead");
                return self.give_up(term).await;
            }
        };
        let voters = self.clock_voters();
        let clock = Arc::new(LeaderClock::new(self.0.number, self.0.clock.clone(), status.watermark(), voters));
        for (node, sample) in self.0.samples.lock().iter() {
            clock.sample(*node, *sample);
        }
        *self.0.leader_clock.lock() = Some(clock.clone());
        self.agree(&clock).await;
        let replicas = self.0.group.status().replicas;
        let is_alone = self.0.responding.lock().len() <= 1;
        if is_alone && !replicas.is_empty() && replicas.iter().all(|replica| replica.node == self.0.node) {
            // This node is the only member, so its own level is the common one.
            self.0.common_level.set(term, build_level());
        }
        // Not earlier: without the term's clock, handlers would take the watermark for the present.
        self.0.caught_up.send_replace(true);
        while self.0.proposer.catch_up(&self.term(term, &clock, &**missed), true).await.is_err() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let proposing = proposing.insert(self.0.proposer.spawn({
            let (this, clock, missed) = (self.clone(), clock.clone(), missed.clone());
            async move { this.0.proposer.run(this.term(term, &clock, &*missed)).await }
        }));
        let propose = async {
            if let Err(Ok(panic)) = proposing.await.map_err(|error| error.try_into_panic()) {
                std::panic::resume_unwind(panic);
            }
        };
        let dispatch = async {
            let context = dispatch::Context {
                partition: self.0.number,
                term: scheduler::dispatcher::Term {
                    epoch: status.epoch,
                    term,
                    first_index,
                    watermark: status.watermark(),
                },
                group: self.0.group.clone(),
                feed: self.0.feed.clone(),
                clock: clock.clone(),
                proposer: self.0.proposer.clone(),
                late_bound: self.0.late_bound,
                default_target: self.0.default_target,
                late: self.0.late.clone(),
                activity: self.0.activity.clone(),
                keyring: self.0.keyring.clone(),
            };
            match dispatch::Running::start(context) {
                Ok(started) => {
                    self.0.dispatcher.send_replace(Some(started.handle()));
                    running.insert(started).ended().await;
                    self.0.dispatcher.send_replace(None);
                }
                Err(error) => tracing::error!(partition = self.0.number, %error, "cannot start the dispatcher"),
            }
            // End the term: a second dispatcher in it would reuse fencing tokens.
            self.give_up(term).await
        };
        let canary = canary::Term {
            partition: (self.0.number, self.0.partitions),
            canary: &self.0.canary,
            proposer: &self.0.proposer,
            feed: &self.0.feed,
            clock: &clock,
            dispatcher: self.0.dispatcher.subscribe(),
        };
        let internal = internal_executor::run(self.0.number, &self.0.feed, self.0.dispatcher.subscribe());
        tokio::join!(propose, dispatch, canary.run(), internal);
    }

    fn term<'a>(&'a self, term: u64, clock: &'a LeaderClock, missed: &'a Missed) -> Term<'a> {
        Term { term, group: &self.0.group, feed: &self.0.feed, clock, level: &self.0.common_level, missed }
    }

    /// Transfers leadership, or else ends the term so that a new election starts. Retries until dropped.
    async fn give_up(&self, term: u64) {
        loop {
            if !self.resign().await
                && let Err(error) = self.0.group.end_term(term).await
            {
                tracing::warn!(partition = self.0.number, term, %error, "cannot end the term");
            }
            tokio::time::sleep(TERM_ENDS_WITHIN).await;
        }
    }

    /// Waits briefly for a majority of clocks to agree, so that the term does not start at the time of the previous
    /// term's end.
    async fn agree(&self, clock: &LeaderClock) {
        let give_up = tokio::time::Instant::now() + AGREE_WITHIN;
        let mut now = clock.now();
        while clock.hold().is_some() && tokio::time::Instant::now() < give_up {
            tokio::time::sleep(Duration::from_millis(10)).await;
            now = clock.now();
        }
        let fresh = self.0.feed.watermark() == Timestamp::MIN;
        if clock.hold().is_some() && fresh {
            // The partition is new, so a wrong clock cannot fire anything early, and a time near 1970 would be useless.
            now = clock.accept();
            tracing::warn!(partition = self.0.number, %now, "no majority of clocks agrees; using this node's clock");
        }
        self.0.proposer.set_hold(clock.hold());
        tracing::debug!(partition = self.0.number, %now, "the term's clock has started");
    }

    /// Transfers leadership to any other voter that accepts it. Returns whether one did.
    pub async fn resign(&self) -> bool {
        let status = self.0.group.status();
        for replica in status.replicas.iter().filter(|replica| replica.voter && replica.node != self.0.node) {
            if self.0.group.transfer(replica.node).await.is_ok() {
                return true;
            }
        }
        false
    }
}
