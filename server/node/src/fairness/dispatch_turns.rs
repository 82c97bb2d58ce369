//! Lets the busy dispatchers of a shared node take turns.
//!
//! Each led partition has a dispatcher thread. In a burst all of them would run at once, and each message of another
//! namespace would wait behind them for a core. So a dispatcher whose last step was long needs a turn for the next.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{Fairness, turns};

/// A step that delivers a few triggers takes less.
const LONG_STEP: Duration = Duration::from_millis(1);

/// The turns of a node's dispatchers. They are separate from those of reads, so that searches delay no delivery.
#[derive(Debug)]
pub(super) struct DispatchTurns(Arc<Semaphore>);

impl Default for DispatchTurns {
    fn default() -> DispatchTurns {
        DispatchTurns(Arc::new(Semaphore::new(turns::count())))
    }
}

/// A dispatcher's work between two waits for input. It may hold a turn.
pub(crate) struct DispatchStep {
    began_at: Instant,
    _turn: Option<OwnedSemaphorePermit>,
}

impl DispatchStep {
    /// Begins a step after one that took `previous_step`, and waits for a turn if it needs one.
    pub async fn begin(fairness: &Fairness, previous_step: Duration) -> DispatchStep {
        let needs_turn = previous_step >= LONG_STEP && fairness.is_shared();
        let turn = if needs_turn { fairness.0.dispatch_turns.0.clone().acquire_owned().await.ok() } else { None };
        DispatchStep { began_at: Instant::now(), _turn: turn }
    }

    /// Releases the turn, and returns the duration of the step.
    pub fn end(self) -> Duration {
        self.began_at.elapsed()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn only_a_step_after_a_long_one_waits_and_only_on_a_shared_node() {
        let fairness = Fairness::default();
        let try_begin = |previous_step| DispatchStep::begin(&fairness, previous_step).now_or_never();
        fairness.set_shared(true);
        let mut running: Vec<_> = (0..turns::count()).map(|_| try_begin(LONG_STEP).unwrap()).collect();
        assert!(try_begin(LONG_STEP).is_none());
        assert!(try_begin(LONG_STEP / 2).is_some());

        fairness.set_shared(false);
        assert!(try_begin(LONG_STEP).is_some());

        fairness.set_shared(true);
        running.pop().unwrap().end();
        assert!(try_begin(LONG_STEP).is_some());
    }
}
