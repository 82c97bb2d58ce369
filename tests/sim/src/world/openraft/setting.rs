//! The additional random settings of a run with openraft.

use std::time::Duration;

use crate::events::{MS, Micros};
use crate::rng::Rng;
use crate::swarm::NODES;
use raft_tuning::timing::Timing;

/// The openraft settings of one run.
#[derive(Clone, Debug)]
pub struct Setting {
    /// Each node's timing. In some runs, one node has longer election timeouts than the default.
    pub timings: [Timing; NODES],
    /// The maximum time to apply a batch of entries.
    pub apply: Micros,
    /// The maximum time to transfer a snapshot, and also to install it.
    pub snapshot: Micros,
    /// Applied batches per million after which all rows are flushed to files, as when a store's memtable is full.
    pub flush_ppm: u32,
    /// The interval of the check for checkpoints and log purges.
    pub keep_every: Micros,
    /// The mean time between the faults of [`super::trouble`], or `None` for no such faults.
    pub trouble_every: Option<Micros>,
    /// Votes per million after which the voter loses power.
    pub voter_cut_ppm: u32,
    /// A follower that is silent for this long no longer prevents log purges.
    pub patience: Duration,
    /// The start of the lasting fault of a disk or of links, if the run has one.
    pub sickness_at: Option<Micros>,
    /// The time of [`Trouble::StaleReplies`](super::trouble::Trouble::StaleReplies), if the run has it.
    pub stale_replies_at: Option<Micros>,
}

impl Setting {
    /// Generates random settings.
    #[must_use]
    pub fn new(rng: &mut Rng) -> Self {
        let mut timings: [Timing; NODES] = Default::default();
        if rng.chance(200_000) {
            // Node 0 is the first leader.
            timings[0].election_min = Duration::from_secs(2);
            timings[0].election_max = Duration::from_secs(3);
        }
        Setting {
            timings,
            apply: rng.between(50, 5_000),
            snapshot: rng.between(5, 400) * MS,
            flush_ppm: if rng.coin() { rng.between(2_000, 60_000) as u32 } else { 0 },
            keep_every: rng.between(300, 1_500) * MS,
            trouble_every: rng.chance(400_000).then(|| rng.between(2_000, 8_000) * MS),
            voter_cut_ppm: if rng.chance(400_000) { rng.between(50_000, 400_000) as u32 } else { 0 },
            patience: Duration::from_micros(rng.between(200, 4_000) * MS),
            sickness_at: rng.chance(300_000).then(|| rng.between(2_000, 20_000) * MS),
            stale_replies_at: rng.chance(150_000).then(|| rng.between(2_000, 20_000) * MS),
        }
    }
}

/// Returns the offset of a node's first tick. The golden ratio keeps the ticks of different nodes apart.
#[must_use]
pub fn phase(timing: &Timing, node: usize) -> Duration {
    timing.heartbeat.mul_f64(((node + 1) as f64 * 0.618_033_988_749_895).fract())
}
