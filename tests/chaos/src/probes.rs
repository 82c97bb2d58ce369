//! Writes that test whether a partition accepts calls, and the rule that decides when they have stalled.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use harness::caller::Caller;
use harness::record::{self, Recorder, Session};
use harness::{clock, route};
use tokio::sync::watch;

/// The timeout of one attempt to write.
const ATTEMPT_WITHIN: Duration = Duration::from_secs(5);
/// The time for which a probe retries one id, and its pause before it takes the next.
const RETRY_FOR: Duration = Duration::from_millis(500);
const PAUSE: Duration = Duration::from_millis(100);
/// The pause between two samples.
const TICK: Duration = Duration::from_secs(1);
/// The number of counted samples after which writes have stalled. A node notices a silent peer after three seconds, and
/// an election takes one.
const TICKS: u32 = 10;
/// The number of samples after which a machine is too slow for a result.
const TICKS_MAX: u32 = 40;

/// One write to a partition, which is repeated until it succeeds.
#[derive(Clone, Debug)]
pub struct Probe {
    /// The name in reports.
    pub name: String,
    /// The nodes that it may call.
    pub endpoints: Vec<String>,
    pub partition: u32,
}

/// The last error of each probe that has not succeeded, by name.
type Pending = BTreeMap<String, String>;

/// Running probes. After a drop they finish their current calls, so that the history has every call.
#[derive(Debug)]
pub struct Probes(watch::Receiver<Pending>);

/// The sending half of [`Probes`].
#[derive(Clone, Debug)]
pub struct Prober {
    pending: Arc<watch::Sender<Pending>>,
}

/// The state of the cluster at one moment while probes are pending.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sample {
    /// The cluster had no excuse for failing the writes.
    Counts,
    /// A node was too slow to respond, so the machine may be overloaded.
    Slow,
    /// The cluster does not claim to accept the writes, for this reason.
    Excused(String),
}

/// The result of probes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    Succeeded,
    /// The writes with this description did not succeed.
    Stalled(String),
    /// There is no result, for this reason.
    Undecided(String),
}

/// Returns an id of the default namespace that begins with `prefix` and belongs to `partition`.
#[must_use]
pub fn id_in(prefix: &str, partition: u32, partitions: u32) -> String {
    let mut ids = (0u64..).map(|number| format!("{prefix}-{number}"));
    ids.find(|id| route::partition("default", id, partitions) == partition).unwrap_or_default()
}

impl Prober {
    /// Writes triggers to `topic` until one is acknowledged, or until the [`Probes`] are dropped. `client` must be
    /// unique in the history.
    pub async fn run(self, probe: Probe, topic: &str, partitions: u32, recorder: Recorder, client: u64) {
        let report = |error: String| self.pending.send_modify(|all| drop(all.insert(probe.name.clone(), error)));
        let mut caller = match Caller::new(&probe.endpoints) {
            Ok(caller) => caller,
            Err(error) => return report(error.to_string()),
        };
        (caller.attempt_within, caller.call_within) = (ATTEMPT_WITHIN, RETRY_FOR);
        let session = Session { caller: &caller, recorder: &recorder, client };
        for turn in (0u64..).take_while(|_| !self.pending.is_closed()) {
            let id = id_in(&format!("probe-{client}-{turn}"), probe.partition, partitions);
            match session.schedule(record::request(id, topic, clock::now_ms() + 1_000)).await {
                Ok(_) => return self.pending.send_modify(|all| drop(all.remove(&probe.name))),
                Err(problem) => report(problem.to_string()),
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

impl Probes {
    /// Creates the record of these probes. Each must then be passed to [`Prober::run`].
    #[must_use]
    pub fn new(probes: &[Probe]) -> (Probes, Prober) {
        let (pending, seen) = watch::channel(probes.iter().map(|it| (it.name.clone(), "no response".into())).collect());
        (Probes(seen), Prober { pending: Arc::new(pending) })
    }

    /// Waits until all probes have succeeded, and takes a sample every second meanwhile. Time is measured in counted
    /// samples, so that a frozen or overloaded machine cannot cause a stall.
    pub async fn ending(self, sample: impl AsyncFnMut() -> Sample) -> Ending {
        self.ending_with(TICK, sample).await
    }

    async fn ending_with(mut self, tick: Duration, mut sample: impl AsyncFnMut() -> Sample) -> Ending {
        let mut counted = 0;
        for _ in 0..TICKS_MAX {
            if tokio::time::timeout(tick, self.0.wait_for(Pending::is_empty)).await.is_ok_and(|it| it.is_ok()) {
                return Ending::Succeeded;
            }
            let sampled = sample().await;
            if self.0.borrow().is_empty() {
                return Ending::Succeeded;
            }
            match sampled {
                Sample::Counts => counted += 1,
                Sample::Slow => {}
                Sample::Excused(reason) => return Ending::Undecided(reason),
            }
            if counted == TICKS {
                return Ending::Stalled(self.to_string());
            }
        }
        Ending::Undecided("the nodes responded too slowly".into())
    }
}

impl fmt::Display for Probes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pending = self.0.borrow();
        let names: Vec<&str> = pending.keys().map(String::as_str).collect();
        let error = pending.values().next().map_or("", String::as_str);
        write!(f, "no write succeeded within {TICKS} s to {}; the first fails with: {error}", names.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the ending of one probe that succeeds during the sample with this number.
    async fn ending(succeeds_at: u32, sample: impl Fn(u32) -> Sample) -> Ending {
        let (probes, prober) = Probes::new(&[Probe { name: "partition 3".into(), endpoints: vec![], partition: 3 }]);
        let mut taken = 0;
        let sample = async || {
            taken += 1;
            if taken == succeeds_at {
                prober.pending.send_modify(Pending::clear);
            }
            sample(taken)
        };
        probes.ending_with(Duration::from_millis(1), sample).await
    }

    /// Fails if a stall is missed, or if a late alarm or a slow machine counts as one.
    #[tokio::test]
    async fn writes_stall_only_while_the_cluster_has_no_excuse() {
        let never = u32::MAX;
        assert!(matches!(ending(never, |_| Sample::Counts).await, Ending::Stalled(it) if it.contains("partition 3")));
        assert_eq!(ending(TICKS, |_| Sample::Counts).await, Ending::Succeeded);
        let late_alarm = |taken| if taken == TICKS { Sample::Excused("an alarm".into()) } else { Sample::Counts };
        assert_eq!(ending(never, late_alarm).await, Ending::Undecided("an alarm".into()));
        let often_slow = |taken| if taken % 2 == 0 { Sample::Counts } else { Sample::Slow };
        assert_eq!(ending(2 * TICKS, often_slow).await, Ending::Succeeded);
        assert!(matches!(ending(2 * TICKS + 1, often_slow).await, Ending::Stalled(_)));
        assert!(matches!(ending(never, |_| Sample::Slow).await, Ending::Undecided(_)));
    }
}
