//! The report of a restore, as text or JSON.

use std::fmt;

use node::config::Config;
use serde::Serialize;

use super::replica::Replica;
use super::sources::Sources;
use crate::backup::manifest::rfc3339;

#[derive(Debug, Serialize)]
pub struct Report {
    data: String,
    cluster: String,
    node: u64,
    epoch: u64,
    partitions: Vec<Partition>,
    pub(super) closed_sales: Vec<ClosedSale>,
    pub(super) gifts_in_doubt: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    placement: Option<Placement>,
}

/// This node's part of a placed cluster.
#[derive(Debug, Serialize)]
struct Placement {
    /// The same on all nodes that can form a cluster.
    fingerprint: String,
    /// The partitions of which this node has a replica.
    partitions: Vec<u32>,
}

#[derive(Debug, Serialize)]
struct Partition {
    partition: u32,
    last_index: u64,
    time: String,
    from: String,
    /// The old partition, if it was split.
    #[serde(skip_serializing_if = "Option::is_none")]
    parent: Option<u32>,
}

/// A sale that the restore closed, with its original times.
#[derive(Debug, Serialize)]
pub(super) struct ClosedSale {
    pub namespace: String,
    pub sale: String,
    pub opens_at: String,
    pub closes_at: String,
}

impl Report {
    pub(super) fn new(config: &Config, sources: &Sources, replicas: &[Replica], epoch: u64) -> Report {
        let old_count = sources.partitions.len();
        let partitions = sources.partitions.iter().cycle().zip(replicas).map(|((source, dir), replica)| Partition {
            partition: replica.partition,
            last_index: source.last().1,
            time: rfc3339(replica.watermark().as_millis()),
            from: dir.display().to_string(),
            parent: (replicas.len() > old_count).then_some(replica.partition % old_count as u32),
        });
        Report {
            data: config.data.display().to_string(),
            cluster: config.cluster.clone(),
            node: config.node,
            epoch,
            partitions: partitions.collect(),
            closed_sales: Vec::new(),
            gifts_in_doubt: 0,
            placement: None,
        }
    }

    pub(super) fn set_layout(&mut self, layout: &raft::restore::Layout) {
        let partitions = (0..self.partitions.len() as u32).filter(|it| layout.has_replica(*it, self.node)).collect();
        self.placement = Some(Placement { fingerprint: format!("{:04x}", layout.fingerprint), partitions });
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "restored into {}, epoch {}", self.data, self.epoch)?;
        for Partition { partition, last_index, time, from, parent } in &self.partitions {
            let parent = parent.map(|parent| format!("partition {parent} of ")).unwrap_or_default();
            writeln!(f, "partition {partition}: up to index {last_index}, {time}, from {parent}{from}")?;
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
        if let Some(Placement { fingerprint, partitions }) = &self.placement {
            writeln!(f, "\nThis node has {}.", node::cluster::partition_list(partitions))?;
            writeln!(f, "Start no node until all of them have printed the fingerprint {fingerprint}.")?;
        }
        writeln!(f, "\nStart the node with:\n  node.id = {}\n  cluster.name = {:?}", self.node, self.cluster)?;
        writeln!(f, "  cluster.partitions = {}", self.partitions.len())?;
        write!(f, "Everything is paused. Follow docs/runbooks/Restore.md before: bosingak namespace resume '*'")
    }
}
