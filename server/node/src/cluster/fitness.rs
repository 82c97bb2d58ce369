//! Tracks which nodes are fit to serve. [`raft::fitness`] has the rule, and
//! `peers::probes` takes the measurements.
//!
//! A node is **unfit** while it has a fault, for example of its disk, clock or network.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
pub use raft::fitness::UnfitCause;
use raft::fitness::{FitnessMonitor, LocalState};
use tokio::sync::watch;

/// A burst of due work may use all processors for this long.
const BURST_DURATION_MAX: Duration = Duration::from_secs(30);

/// This node's view of the fitness of all nodes. Clones share it.
#[derive(Clone)]
pub struct Fitness {
    own_id: u64,
    monitor: Arc<Mutex<FitnessMonitor>>,
    own_unfit_cause: watch::Sender<Option<UnfitCause>>,
    overloaded_since: Arc<Mutex<Option<Instant>>>,
}

impl Fitness {
    pub(crate) fn new(own_id: u64, timing: &raft::Timing) -> Fitness {
        // The random number distinguishes this process from the node's previous start.
        let monitor = FitnessMonitor::new(own_id, rand::random(), timing);
        Fitness {
            own_id,
            monitor: Arc::new(monitor.into()),
            own_unfit_cause: watch::Sender::default(),
            overloaded_since: Arc::default(),
        }
    }

    pub fn is_fit(&self) -> bool {
        self.own_unfit_cause().is_none()
    }

    /// Returns whether this node is unfit, and knows that a healthy majority serves without it. A node that is `CutOff`
    /// gets no response from most nodes, so it cannot know that.
    pub fn is_unfit_while_majority_serves(&self) -> bool {
        self.own_unfit_cause().is_some_and(|cause| cause != UnfitCause::CutOff)
    }

    /// Returns why this node is unfit, if it is.
    pub fn own_unfit_cause(&self) -> Option<UnfitCause> {
        *self.own_unfit_cause.borrow()
    }

    /// Returns why any member is unfit, if it is.
    pub fn unfit_cause_of(&self, node: u64) -> Option<UnfitCause> {
        self.lock_monitor().unfit_cause(node)
    }

    /// Waits until this node is unfit.
    pub async fn wait_until_unfit(&self) {
        // The channel cannot close, because `self` has a sender.
        let _ = self.own_unfit_cause.subscribe().wait_for(Option::is_some).await;
    }

    /// Returns whether this node's probes of another one keep failing or being late.
    pub fn has_bad_connection_to(&self, node: u64) -> bool {
        self.lock_monitor().has_bad_connection_to(node)
    }

    /// Returns whether a node answers this one's probes as fast as their load allows.
    pub fn is_responsive(&self, node: u64) -> bool {
        self.lock_monitor().is_responsive(node)
    }

    pub fn is_cluster_overloaded(&self) -> bool {
        self.lock_monitor().is_cluster_overloaded()
    }

    /// Returns whether the cluster has been overloaded for longer than a burst of due work explains.
    pub fn has_lasting_overload(&self) -> bool {
        self.overloaded_since.lock().is_some_and(|since| since.elapsed() > BURST_DURATION_MAX)
    }

    pub(crate) fn lock_monitor(&self) -> MutexGuard<'_, FitnessMonitor> {
        self.monitor.lock()
    }

    /// Judges a round of probes, publishes the result, and returns the number of the next round.
    pub(crate) fn end_probe_round(&self, local: &LocalState) -> u64 {
        let round = self.lock_monitor().end_round(local);
        let since = self.overloaded_since.lock().unwrap_or_else(Instant::now);
        *self.overloaded_since.lock() = self.is_cluster_overloaded().then_some(since);
        let cause = self.unfit_cause_of(self.own_id);
        if cause != self.own_unfit_cause() {
            self.own_unfit_cause.send_replace(cause);
            match cause {
                Some(cause) => tracing::info!("this node is unfit to serve: {cause}"),
                None => tracing::info!("this node is fit to serve again"),
            }
        }
        round
    }
}
