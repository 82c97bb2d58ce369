//! The random settings of a run (swarm testing): which faults are enabled, how severe they are, and how many executors
//! and callers there are.

use crate::events::{MS, Micros, SECOND};
use crate::net::Weather;
use crate::rng::Rng;

/// The number of nodes, as in a normal production cluster.
pub const NODES: usize = 3;

/// The settings of one run. Each fault is enabled in only some seeds, because faults can mask each other's effects.
#[derive(Clone, Debug)]
pub struct Swarm {
    /// The number of executors.
    pub workers: usize,
    /// The number of callers. Each makes one call at a time.
    pub callers: usize,
    /// Mean pause of a caller between two calls.
    pub pause: Micros,
    /// The time at which faults and load end.
    pub quiet_at: Micros,
    /// The planned end of the run.
    pub end: Micros,
    /// The mean time between faults, or `None` for no faults.
    pub fault_every: Option<Micros>,
    /// The enabled faults, with their weights.
    pub faults: Vec<(FaultKind, u32)>,
    /// The network conditions until `quiet_at`.
    pub weather: Weather,
    /// The minimum duration of a log sync.
    pub sync: Micros,
    /// The maximum random time that is added to a sync.
    pub sync_jitter: Micros,
    /// The maximum wall-clock error, in either direction. One node at a time may exceed it.
    pub skew: Micros,
    /// The maximum drift of a monotonic clock, in parts per million.
    pub drift_ppm: u64,
    /// The number of entries between checkpoints.
    pub checkpoint_every: u64,
    /// The number of entries that the log keeps before a checkpoint.
    pub keep: u64,
    /// The maximum delay until the dispatcher is notified of an applied entry.
    pub feed_lag: Micros,
    /// Handlers per million that ask for a retry.
    pub retry_ppm: u32,
    /// Handlers per million that fail permanently.
    pub fail_ppm: u32,
    /// Handlers per million that hang.
    pub hang_ppm: u32,
    /// Handlers per million that snooze.
    pub snooze_ppm: u32,
    /// Handlers per million that take about two thirds of their lease.
    pub slow_ppm: u32,
    /// Calls per million that abort a trigger or retry it now.
    pub control_ppm: u32,
    /// The number of handlers that an executor runs at once. It accepts twice as many deliveries.
    pub concurrency: usize,
    /// The maximum duration of an ordinary handler.
    pub work: Micros,
    /// Triggers per million whose due time is rounded up to a whole second, so that many are due together.
    pub herd_ppm: u32,
    /// Whether a follower forwards calls to the leader, instead of redirecting the caller.
    pub forwarding: bool,
    /// Whether the first caller pauses, resumes and limits topics during the run.
    pub topics_change: bool,
    /// The allowed error of replicated time, in microseconds. With 0, it must be exact to the millisecond.
    pub clock_error: Micros,
}

/// A kind of fault that the nemesis can inject.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultKind {
    /// A node's process crashes and restarts.
    Kill,
    /// A node loses power, and may lose unsynced data.
    PowerCut,
    /// All nodes lose power at once.
    Blackout,
    /// A node's process is paused for a while, and resumes without noticing.
    Pause,
    /// A node is cut off from the other nodes.
    Isolate,
    /// A node is cut off from all nodes, callers and executors.
    Unplug,
    /// A link works in one direction only.
    OneWay,
    /// The leader is cut off from the other nodes, but not from clients and executors.
    LeaderAlone,
    /// A node's wall clock jumps.
    ClockStep,
    /// All machines are suspended: every wall clock jumps ahead by 10 seconds to 90 minutes.
    Sleep,
    /// An executor crashes and restarts.
    WorkerKill,
    /// A stream between an executor and a node breaks.
    Reset,
    /// A disk gets slow for a while.
    SlowDisk,
    /// An executor is asked to stop, finishes its running work, exits and restarts.
    WorkerStop,
}

pub const FAULTS: [FaultKind; 14] = [
    FaultKind::Kill,
    FaultKind::PowerCut,
    FaultKind::Blackout,
    FaultKind::Pause,
    FaultKind::Isolate,
    FaultKind::Unplug,
    FaultKind::OneWay,
    FaultKind::LeaderAlone,
    FaultKind::ClockStep,
    FaultKind::Sleep,
    FaultKind::WorkerKill,
    FaultKind::Reset,
    FaultKind::SlowDisk,
    FaultKind::WorkerStop,
];

impl Swarm {
    /// Generates random settings.
    pub fn new(rng: &mut Rng) -> Self {
        let clocks = rng.chance(400_000);
        let mut faults = Vec::new();
        for kind in FAULTS {
            let of_clocks = kind == FaultKind::ClockStep;
            if if of_clocks { clocks } else { rng.chance(450_000) } {
                faults.push((kind, 1 + rng.below(4) as u32));
            }
        }
        let weather = Weather {
            delay: rng.between(50, 400),
            jitter: rng.between(50, 2_000),
            tail_ppm: if rng.coin() { rng.between(500, 20_000) as u32 } else { 0 },
            tail: rng.between(50, 1_500) * MS,
            loss_ppm: if rng.chance(600_000) { rng.between(500, 40_000) as u32 } else { 0 },
            double_ppm: if rng.coin() { rng.between(500, 50_000) as u32 } else { 0 },
        };
        let (skew, drift_ppm) = if clocks { (rng.below(400) * MS, rng.below(50_000)) } else { (0, 0) };
        let slow = rng.chance(300_000);
        Swarm {
            workers: rng.between(1, 4) as usize,
            callers: rng.between(4, 6) as usize,
            pause: rng.between(180, 420) * MS,
            quiet_at: rng.between(28, 32) * SECOND,
            end: 60 * SECOND,
            fault_every: (!faults.is_empty()).then(|| rng.between(1_000, 5_000) * MS),
            faults,
            weather,
            sync: rng.between(80, 300),
            sync_jitter: if slow { rng.between(1_000, 30_000) } else { rng.between(50, 1_000) },
            skew,
            drift_ppm,
            checkpoint_every: rng.between(40, 400),
            keep: rng.below(60),
            feed_lag: if rng.coin() { rng.below(30 * MS) } else { 0 },
            retry_ppm: rng.below(250_000) as u32,
            fail_ppm: rng.below(40_000) as u32,
            hang_ppm: if rng.coin() { rng.below(80_000) as u32 } else { 0 },
            snooze_ppm: if rng.coin() { rng.below(200_000) as u32 } else { 0 },
            slow_ppm: if rng.chance(400_000) { rng.between(100_000, 600_000) as u32 } else { 0 },
            control_ppm: if rng.coin() { rng.between(40_000, 160_000) as u32 } else { 0 },
            concurrency: rng.between(1, 4) as usize,
            work: rng.between(40, 400) * MS,
            herd_ppm: if rng.coin() { 500_000 } else { 0 },
            forwarding: rng.coin(),
            topics_change: rng.coin(),
            // A majority of clocks is never off by more than `skew`. The remaining clock is used only if it agrees with
            // them within 500 ms. Without such agreement, time advances at the rate of a drifting monotonic clock.
            clock_error: if clocks { 3 * SECOND } else { 0 },
        }
    }

    /// Returns settings without callers and faults, for testing that such a run counts as vacuous.
    #[must_use]
    pub fn idle() -> Self {
        let mut idle = Swarm::new(&mut Rng::new(1));
        idle.callers = 0;
        idle.fault_every = None;
        idle
    }
}
