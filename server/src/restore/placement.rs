//! Restores one node of a placed cluster: one in which each partition has replicas on only some nodes.
//!
//! Every node restores the same source by itself, and keeps only its own partitions. The replicas of a partition must
//! get the same rows, so nothing that differs between the nodes may reach them. That includes their clocks.

use node::config::Config;
use node::time::format_rfc3339;
use raft::restore::RestoredClusterLayout;
use scheduler::time::{Delay, Timestamp};
use scheduler::upgrade::max_supported_level;
use sha2::{Digest, Sha256};

use super::Error;
use super::sources::Sources;
use crate::placement::planner::{self, Goal, Host};

/// An older `--time` is probably a mistake. Gifts that fell due after it would not be marked as possibly sent, and
/// could be sent twice.
const RESTORE_TIME_AGE_MAX: Delay = Delay::from_secs(24 * 3_600);

/// The options that must be the same on all nodes of a placed restore.
#[derive(Clone, Debug)]
pub struct PlacementOptions {
    /// The time of the restore. The old cluster must have stopped before it.
    pub time: Timestamp,
    /// The availability zone of each node, by node id. Empty if the nodes have no zones.
    pub zones: Vec<(u64, String)>,
}

impl PlacementOptions {
    /// Returns the layout that a bootstrap with this configuration would choose.
    ///
    /// The two flags only go into the layout's fingerprint, the hash by which the nodes compare their restores.
    pub(super) fn layout(
        &self,
        config: &Config,
        sources: &Sources,
        partitions: u32,
        source_has_every_write: bool,
        is_gift_key_lost: bool,
    ) -> Result<RestoredClusterLayout, Error> {
        let replicas = config
            .initial_replica_count
            .ok_or_else(|| invalid_option("--placed", "cluster.replicas in the configuration"))?;
        let mut members = config.initial_members.clone();
        members.sort_by_key(|member| member.node);
        if !members.iter().any(|member| member.node == config.node_id) {
            return Err(invalid_option(
                "--placed",
                "all nodes, including this one, in cluster.members of the configuration",
            ));
        }
        let hosts = self.hosts(config, &members)?;
        // No partition has voters yet.
        let voters = planner::best_layout(&hosts, &vec![Vec::new(); partitions as usize], replicas, Goal::Balance);

        // The fingerprint shows whether all nodes have restored the same source with the same options.
        let ids: Vec<u64> = members.iter().map(|member| member.node).collect();
        let last_entries: Vec<_> =
            sources.newest_copy_by_partition.iter().map(|(source, _)| source.last_term_and_index()).collect();
        let build = (env!("CARGO_PKG_VERSION"), max_supported_level());
        let fingerprint_inputs = (
            build,
            &sources.old_cluster_name,
            last_entries,
            self.time.as_millis(),
            source_has_every_write,
            is_gift_key_lost,
            ids,
            &voters,
        );
        let hash = Sha256::digest(format!("{fingerprint_inputs:?}"));
        Ok(RestoredClusterLayout {
            members,
            voter_nodes_by_partition: voters,
            fingerprint: u16::from_be_bytes([hash[0], hash[1]]).max(1),
        })
    }

    /// Returns the time of the restore. `newest` is the time of the newest data, and `now` is this machine's time.
    pub(super) fn validated_restore_time(&self, newest: Timestamp, now: Timestamp) -> Result<Timestamp, Error> {
        if (newest..=now).contains(&self.time) && self.time.after(RESTORE_TIME_AGE_MAX) >= now {
            return Ok(self.time);
        }
        let [newest, now, given] = [newest, now, self.time].map(|time| format_rfc3339(time.as_millis()));
        Err(Error::InvalidUsage(format!(
            "--time: expected a time of the last 24 hours between the newest data ({newest}) and this machine's clock \
             ({now}), got {given}"
        )))
    }

    fn hosts(&self, config: &Config, members: &[raft::Member]) -> Result<Vec<Host>, Error> {
        let mut nodes_with_zone: Vec<u64> = self.zones.iter().map(|(node, _)| *node).collect();
        nodes_with_zone.sort_unstable();
        if !nodes_with_zone.is_empty() && !nodes_with_zone.iter().eq(members.iter().map(|member| &member.node)) {
            return Err(invalid_option(
                "--zone",
                &format!("each node of cluster.members once, got {nodes_with_zone:?}"),
            ));
        }
        let zone = |node: u64| self.zones.iter().find(|(id, _)| *id == node).map_or("", |(_, zone)| zone.as_str());
        if zone(config.node_id) != config.zone {
            let node = config.node_id;
            let zone = &config.zone;
            return Err(invalid_option(
                "--zone",
                &format!("the zone of every node, and for node {node} its node.zone {zone:?}"),
            ));
        }
        Ok(members
            .iter()
            .map(|member| Host { node: member.node, zone: zone(member.node).to_owned(), accepts_new_replicas: true })
            .collect())
    }
}

fn invalid_option(option: &str, expected: &str) -> Error {
    Error::InvalidUsage(format!("{option}: expected {expected}"))
}
