//! The configuration of a node, and its bounds.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use raft_tuning::timing::Timing;

use crate::error::Error;
use crate::log::LogConfig;
use crate::net::handshake_check::HandshakeCheck;
use crate::net::transport::{PlainTcp, Transport};
use crate::store::StoreConfig;
use crate::types::{Member, PARTITIONS_MAX};

/// The lowest bandwidth limit, in bytes per second. Below it, the receiver would time out between two chunks.
const SNAPSHOT_RATE_MIN: u64 = 64 << 10;

/// The configuration of a node.
#[derive(Clone, Debug)]
pub struct Config {
    /// The cluster name: 1 to 64 bytes without line breaks. Peers and data directories with another name are rejected.
    pub cluster: String,
    /// This node's id and addresses. Ids count from 1 and fit 31 bits.
    pub member: Member,
    /// Whether to announce the addresses in `member`, so that they replace those in the groups' memberships. Default
    /// true.
    pub announce_addresses: bool,
    /// The data directory, created if absent. Only one process can use it at a time.
    pub dir: PathBuf,
    /// The number of groups, fixed when the directory is first used. Default 4; 1 to 1,024.
    pub partitions: u32,
    pub timing: Timing,
    pub checkpoints: CheckpointConfig,
    pub log: LogConfig,
    /// A delay added to every sync of the log, to benchmark a slower disk. Default 0.
    pub simulated_sync_delay: Duration,
    pub store: StoreConfig,
    /// Whether to spread leaders over the nodes: partition p prefers the (p mod n)-th voter, unless another choice
    /// is more even. Default true.
    pub balance_leaders: bool,
    /// The most bytes per second of all snapshots that this node sends to learners, such as the new replicas of a move.
    /// Default 0, which means no limit; otherwise at least 64 KiB.
    pub snapshot_bytes_per_second: u64,
    /// How long an initial member with an empty directory waits before it bootstraps a new cluster. In that time, an
    /// existing cluster that already lists it as a member can contact it. Default 0.
    pub wait_before_bootstrap: Duration,
    /// The transport for peer connections. Default: plain TCP.
    pub transport: Arc<dyn Transport>,
    /// A check of the peer of each new connection. Default: none, so every node of the cluster is accepted.
    pub handshake_check: Option<Arc<dyn HandshakeCheck>>,
}

impl Config {
    /// Returns the default configuration for a node.
    pub fn new(cluster: impl Into<String>, member: Member, dir: impl Into<PathBuf>) -> Self {
        Config {
            cluster: cluster.into(),
            member,
            announce_addresses: true,
            dir: dir.into(),
            partitions: 4,
            timing: Timing::default(),
            checkpoints: CheckpointConfig::default(),
            log: LogConfig::default(),
            simulated_sync_delay: Duration::ZERO,
            store: StoreConfig::default(),
            balance_leaders: true,
            snapshot_bytes_per_second: 0,
            wait_before_bootstrap: Duration::ZERO,
            transport: Arc::new(PlainTcp),
            handshake_check: None,
        }
    }

    /// Returns whether a node has used this data directory before.
    pub fn was_data_dir_ever_used(dir: &std::path::Path) -> bool {
        dir.join(crate::identity::NODE_FILE).exists()
    }

    pub(crate) fn check(&self) -> Result<(), Error> {
        let refuse = |field, reason| Err(Error::Config { field, reason });
        if !(1..=64).contains(&self.cluster.len()) || self.cluster.contains(['\n', '\r']) {
            let reason = format!("{:?} is not 1 to 64 bytes without line breaks", self.cluster);
            return refuse("cluster", reason);
        }
        if !(1..=u64::from(i32::MAX as u32)).contains(&self.member.node) {
            let reason = format!("{} is not between 1 and {}", self.member.node, i32::MAX);
            return refuse("member.node", reason);
        }
        if !(1..=PARTITIONS_MAX).contains(&self.partitions) {
            let reason = format!("{} is not between 1 and {PARTITIONS_MAX}", self.partitions);
            return refuse("partitions", reason);
        }
        if (1..SNAPSHOT_RATE_MIN).contains(&self.snapshot_bytes_per_second) {
            let reason = format!("{} is neither 0 nor at least {SNAPSHOT_RATE_MIN}", self.snapshot_bytes_per_second);
            return refuse("snapshot_bytes_per_second", reason);
        }
        self.store.check()?;
        self.checkpoints.check()?;
        check_timing(&self.timing)
    }
}

fn check_timing(timing: &Timing) -> Result<(), Error> {
    let refuse = |field, reason| Err(Error::Config { field, reason });
    let min = Duration::from_millis(10);
    let max = Duration::from_secs(10);
    if !(min..=max).contains(&timing.heartbeat) {
        let reason = format!("{:?} is not between {min:?} and {max:?}", timing.heartbeat);
        return refuse("timing.heartbeat", reason);
    }
    // `election_min` and `election_max` bound the election timeout. The follower lease is the time after a leader's
    // message in which a follower neither votes nor starts an election.
    let lowest_election_min = timing.follower_lease() + timing.heartbeat * 5 / 2;
    if timing.election_min < lowest_election_min {
        let reason = format!(
            "{:?} is below {lowest_election_min:?}, which is half of timing.election_max plus 2.5 heartbeats",
            timing.election_min
        );
        return refuse("timing.election_min", reason);
    }
    let max = Duration::from_secs(60);
    if timing.election_max <= timing.election_min || timing.election_max > max {
        let reason = format!(
            "{:?} is not between timing.election_min, {:?}, and {max:?}",
            timing.election_max, timing.election_min
        );
        return refuse("timing.election_max", reason);
    }
    Ok(())
}

/// When groups write checkpoints, and how much of the log they keep for followers. A checkpoint makes the applied rows
/// durable, so that the log up to it can be purged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckpointConfig {
    /// Write a checkpoint after a group has applied this many bytes. Default 64 MiB; at least 1.
    pub after_applied_bytes: u64,
    /// Write a checkpoint this long after the last one, if anything was applied. Default 5 min.
    pub after_elapsed: Duration,
    /// Above this size, a group's log is purged up to the checkpoint even if a follower still needs it, unless that
    /// follower is catching up from a snapshot. Default 1 GiB.
    pub log_bytes_max: u64,
    /// How long the log is kept for a follower that does not respond. Default 10 min.
    pub silent_follower_timeout: Duration,
    /// How often these limits are checked. Default 5 s; 10 ms to 60 s.
    pub check_interval: Duration,
}

impl Default for CheckpointConfig {
    fn default() -> Self {
        CheckpointConfig {
            after_applied_bytes: 64 << 20,
            after_elapsed: Duration::from_secs(300),
            log_bytes_max: 1 << 30,
            silent_follower_timeout: Duration::from_secs(600),
            check_interval: Duration::from_secs(5),
        }
    }
}

impl CheckpointConfig {
    fn check(&self) -> Result<(), Error> {
        let refuse = |field, reason| Err(Error::Config { field, reason });
        if self.after_applied_bytes == 0 {
            return refuse("checkpoints.log_bytes", "0 is below the minimum of 1".into());
        }
        if self.log_bytes_max < self.after_applied_bytes {
            let reason = format!("{} is below checkpoints.log_bytes, {}", self.log_bytes_max, self.after_applied_bytes);
            return refuse("checkpoints.log_bytes_max", reason);
        }
        let min = Duration::from_millis(10);
        let max = Duration::from_secs(60);
        if !(min..=max).contains(&self.check_interval) {
            let reason = format!("{:?} is not between {min:?} and {max:?}", self.check_interval);
            return refuse("checkpoints.interval", reason);
        }
        Ok(())
    }
}
