//! The report of a restore, as text or JSON.

use std::fmt;

use commerce::restore::records::{ClosedSale, LostKeyEffects};
use commerce::restore::wallets::WalletDifference;
use jiff::SignedDuration;
use node::config::Config;
use node::replica::restored::RestoredReplica;
use node::time::format_rfc3339;
use scheduler::time::Timestamp;
use serde::Serialize;

use super::sources::Sources;

#[derive(Debug, Serialize)]
pub struct Report {
    /// The data directory that was restored into.
    data: String,
    cluster: String,
    node: u64,
    /// The new cluster's epoch, a number that grows with each restore.
    epoch: u64,
    partitions: Vec<PartitionReport>,
    pub(super) closed_sales: Vec<ClosedSale>,
    /// The number of due gifts that the old cluster may have sent.
    pub(super) gifts_in_doubt: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) lost_key: Option<LostKeyEffects>,
    pub(super) wallet_differences: Vec<WalletDifference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    placement: Option<PlacementReport>,
}

/// This node's part of a restore with `--placed`, in which each node restores only its own partitions.
#[derive(Debug, Serialize)]
struct PlacementReport {
    /// A hash of everything that determines the restored rows. Only nodes with the same one can form a cluster.
    fingerprint: String,
    /// The partitions of which this node has a replica.
    partitions: Vec<u32>,
}

#[derive(Debug, Serialize)]
struct PartitionReport {
    partition: u32,
    last_index: u64,
    /// The watermark of the restored replica.
    time: String,
    /// How long before the restore `time` was.
    age_ms: u64,
    /// The directory that the partition was restored from.
    from: String,
    /// Whether `from` is a backup, and not a data directory.
    from_backup: bool,
    /// The old partition, if it was split.
    #[serde(skip_serializing_if = "Option::is_none")]
    parent: Option<u32>,
}

impl Report {
    pub(super) fn new(
        config: &Config,
        sources: &Sources,
        replicas: &[RestoredReplica],
        epoch: u64,
        now: Timestamp,
    ) -> Report {
        let old_count = sources.newest_copy_by_partition.len();
        // If the restore splits partitions, the new partition `n` comes from the old partition `n % old_count`.
        let partitions =
            sources.newest_copy_by_partition.iter().cycle().zip(replicas).map(|((source, copy), replica)| {
                PartitionReport {
                    partition: replica.partition,
                    last_index: source.last_term_and_index().1,
                    time: format_rfc3339(replica.watermark().as_millis()),
                    age_ms: now.saturating_since(replica.watermark()).as_millis(),
                    from: copy.dir.display().to_string(),
                    from_backup: copy.is_backup,
                    parent: (replicas.len() > old_count).then_some(replica.partition % old_count as u32),
                }
            });
        Report {
            data: config.data_dir.display().to_string(),
            cluster: config.cluster_name.clone(),
            node: config.node_id,
            epoch,
            partitions: partitions.collect(),
            closed_sales: Vec::new(),
            gifts_in_doubt: 0,
            lost_key: None,
            wallet_differences: Vec::new(),
            placement: None,
        }
    }

    pub(super) fn set_layout(&mut self, layout: &raft::restore::RestoredClusterLayout) {
        let partitions =
            (0..self.partitions.len() as u32).filter(|partition| layout.has_replica(*partition, self.node)).collect();
        self.placement = Some(PlacementReport { fingerprint: format!("{:04x}", layout.fingerprint), partitions });
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "restored into {}, epoch {}", self.data, self.epoch)?;
        for PartitionReport { partition, last_index, time, age_ms, from, from_backup, parent } in &self.partitions {
            let parent = parent.map(|parent| format!("partition {parent} of ")).unwrap_or_default();
            write!(f, "partition {partition}: up to index {last_index}, {time}, from {parent}{from}")?;
            let kind = if *from_backup { "backup" } else { "data directory" };
            writeln!(f, " ({kind}, {:#} old)", SignedDuration::from_secs((age_ms / 1_000).cast_signed()))?;
        }
        writeln!(f, "Writes after these indexes are lost.")?;
        for ClosedSale { namespace, sale, opens_at, closes_at } in &self.closed_sales {
            writeln!(f, "closed sale {sale} of namespace {namespace}, which ran from {opens_at} to {closes_at}")?;
        }
        if self.gifts_in_doubt > 0 {
            writeln!(
                f,
                "{} due gifts may have been sent already; executors ask the provider first.",
                self.gifts_in_doubt
            )?;
        }
        if let Some(LostKeyEffects { gifts_sent_anew, gifts_for_review, vouchers }) = &self.lost_key {
            writeln!(f, "The gift key is lost. See \"Without the gift key\" in docs/runbooks/Restore.md:")?;
            writeln!(f, "  {gifts_sent_anew} due gifts will be sent with new links")?;
            writeln!(f, "  {gifts_for_review} sent gifts have dead links, and need manual review")?;
            for (namespace, sales) in vouchers {
                for (sale, count) in sales {
                    writeln!(f, "  {count} vouchers of sale {sale} of namespace {namespace} need new codes")?;
                }
            }
        }
        if !self.wallet_differences.is_empty() {
            writeln!(f, "These wallets and orders disagree. Correct them as in docs/runbooks/QuorumLost.md:")?;
            self.wallet_differences.iter().try_for_each(|difference| writeln!(f, "  {difference}"))?;
        }
        if let Some(PlacementReport { fingerprint, partitions }) = &self.placement {
            writeln!(f, "\nThis node has {}.", node::cluster::format_partition_list(partitions))?;
            writeln!(f, "Start no node until all of them have printed the fingerprint {fingerprint}.")?;
        }
        writeln!(f, "\nStart the node with:\n  node.id = {}\n  cluster.name = {:?}", self.node, self.cluster)?;
        writeln!(f, "  cluster.partitions = {}", self.partitions.len())?;
        let runbook =
            if self.partitions.iter().all(|partition| partition.from_backup) { "Restore" } else { "QuorumLost" };
        write!(f, "Everything is paused. Follow docs/runbooks/{runbook}.md before: bosingak namespace resume '*'")
    }
}
