//! The protocol's timeouts, and the openraft configuration derived from them.
//!
//! With the defaults, after a leader's last acknowledged message:
//!
//! ```text
//! 300 ms          the leader's lease ends: a read needs a round trip to a majority again
//! 450 ms          the follower's lease ends: it may vote for another replica
//! 700 to 900 ms   the follower starts an election, or later if the leader has recently been slow
//! ```

use std::time::Duration;

use openraft::{Config, ConfigError, SnapshotPolicy};

/// The protocol's timeouts. Nodes can have different ones, for example during a rolling restart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timing {
    /// The interval between a leader's heartbeats, unless it skips one. Default 100 ms; 10 ms to 10 s.
    pub heartbeat: Duration,
    /// The shortest election timeout. Default 700 ms; at least half of `election_max` plus two and a half heartbeats.
    pub election_min: Duration,
    /// The longest election timeout. Default 900 ms; above `election_min` and at most 60 s.
    pub election_max: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Timing {
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(700),
            election_max: Duration::from_millis(900),
        }
    }
}

impl Timing {
    /// Returns how long a follower neither starts an election nor votes after a message from its leader. It starts an
    /// election at a random later time, up to [`election_max`](Self::election_max) after the message.
    ///
    /// This is half of `election_max`, because openraft adds a random election timeout to a lease that equals the
    /// longest such timeout.
    pub fn follower_lease(&self) -> Duration {
        self.election_max / 2
    }

    /// Returns how long after a majority's acknowledgement a leader may assume that no other node leads. It is shorter
    /// than the [`follower_lease`](Self::follower_lease), so that the followers' clocks may run up to 50% faster than
    /// the leader's.
    pub fn leader_lease(&self) -> Duration {
        self.follower_lease() * 2 / 3
    }

    /// Returns the longest round trip with which a leader can work. An acknowledgement counts from when its request was
    /// sent, so a slower one leaves almost nothing of the leader's [`leader_lease`](Self::leader_lease).
    pub fn tolerable_round_trip_max(&self) -> Duration {
        self.leader_lease() * 5 / 6
    }

    /// Returns the longest silence that a follower allows a leader that has been busy.
    pub fn leader_silence_max(&self) -> Duration {
        self.election_max * 3
    }
}

/// Builds openraft's configuration. Fails if openraft rejects the timeouts.
pub fn raft_config(cluster: &str, timing: &Timing) -> Result<Config, ConfigError> {
    let ms = |d: Duration| u64::try_from(d.as_millis()).unwrap_or(u64::MAX);
    // openraft counts from when a heartbeat was sent, just after a tick of the node. The next one must be due at the
    // next tick.
    let heartbeat_interval = timing.heartbeat * 7 / 8;
    Config {
        cluster_name: cluster.to_owned(),
        // The node asks all its leaders for heartbeats at the same time, so they need no timers.
        enable_tick: false,
        heartbeat_interval: ms(heartbeat_interval),
        heartbeat_min_interval: Some(ms(heartbeat_interval)),
        // In openraft, both timeouts count from the end of the follower's lease, whose length is
        // `election_timeout_max`.
        election_timeout_min: ms(timing.election_min - timing.follower_lease()),
        election_timeout_max: ms(timing.follower_lease()),
        enable_pre_vote: Some(true),
        // Otherwise a restarted leader would start an election at once, even on a drained or unfit node.
        enable_leader_restore: Some(false),
        // Lets the leader resend entries that a restarted follower lost in a torn write. Otherwise it would wait for
        // that follower for the rest of its term. It would also hide an empty data directory or an older copy, so
        // `identity` in the crate `raft` detects those.
        allow_log_reversion: Some(true),
        max_payload_entries: 128,
        max_append_entries: Some(512),
        api_channel_size: Some(1024),
        notification_channel_size: Some(8192),
        state_machine_channel_size: Some(128),
        // Checkpoints and purges are decided outside openraft.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: 1 << 40,
        purge_batch_size: 1024,
        replication_lag_threshold: 256,
        install_snapshot_timeout: 600_000,
        backoff: Some("50ms 100ms 200ms ..1s".into()),
        ..Config::default()
    }
    .validate()
}
