//! Decides which nodes are unfit. The nodes that serve must be healthy, must all have good network links with each
//! other, and must be a majority.
//!
//! Any node accepts any call, and forwards it to a leader. So even one bad link strands the callers at both of its
//! ends, until one end stands aside.
//!
//! ```text
//! bad links of three nodes    stands aside
//! 1-2, 2-3                    node 2
//! 1-3                         node 3, which has the higher id
//! all                         none, because no healthy majority would remain
//! ```
//!
//! A node that **stands aside** is unfit: it gives up its leaderships until it has recovered.

use std::collections::BTreeMap;
use std::fmt;

use super::report::{FitnessReport, Suspicion};

/// The reason why a node is unfit to serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnfitCause {
    Disk,
    Clock,
    /// It has bad links with several nodes.
    Network,
    /// Its link with this other node is bad. Either end may be at fault.
    ConnectionToPeer(u64),
    /// Most nodes are silent. Only a node itself finds this, and it cannot know whether they are down.
    CutOff,
}

impl UnfitCause {
    /// Returns the value of the label `cause` in metrics.
    pub fn label(self) -> &'static str {
        match self {
            UnfitCause::Disk => "disk",
            UnfitCause::Clock => "clock",
            UnfitCause::Network | UnfitCause::CutOff => "network",
            UnfitCause::ConnectionToPeer(_) => "link",
        }
    }

    /// Returns the fault that a node has found in itself.
    pub(super) fn self_reported(report: &FitnessReport) -> Option<UnfitCause> {
        report.has_slow_disk.then_some(UnfitCause::Disk).or(report.has_wrong_clock.then_some(UnfitCause::Clock))
    }
}

impl fmt::Display for UnfitCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            UnfitCause::Disk => f.write_str("its disk is slow or hangs"),
            UnfitCause::Clock => f.write_str("its clock is wrong"),
            UnfitCause::Network => f.write_str("its contact with the other nodes is slow or lost"),
            UnfitCause::ConnectionToPeer(other) => write!(f, "its link with node {other} is slow or broken"),
            UnfitCause::CutOff => f.write_str("it has no contact with a majority of the nodes"),
        }
    }
}

/// Returns the nodes that must stand aside, given the recent report of each node that has one.
pub(super) fn unfit_nodes(members: &[u64], reports: &BTreeMap<u64, &FitnessReport>) -> BTreeMap<u64, UnfitCause> {
    let own_fault = |node: u64| UnfitCause::self_reported(reports.get(&node)?);
    let mut serving = members.to_vec();
    let mut unfit = BTreeMap::new();
    while serving.len() * 2 > members.len() {
        let candidates = serving.iter().map(|node| (*node, doubtful_links(*node, &serving, reports)));
        let suspects = candidates.filter(|(node, links)| !links.is_empty() || own_fault(*node).is_some());
        let worst = suspects.max_by_key(|(node, links)| (links.len(), own_fault(*node).is_some(), *node));
        let Some((node, links)) = worst else { return unfit };
        serving.retain(|other| *other != node);
        // A mildly suspicious link helps to decide which node is to blame, but only a faulty one makes that node unfit.
        let link_fault = match links[..] {
            _ if !links.iter().any(|(_, suspicion)| suspicion.is_fault()) => None,
            [(other, _)] => Some(UnfitCause::ConnectionToPeer(other)),
            _ => Some(UnfitCause::Network),
        };
        unfit.extend(own_fault(node).or(link_fault).map(|cause| (node, cause)));
    }
    BTreeMap::new()
}

/// Returns the serving nodes whose link with `node` is not known to be good, each with the link's [`Suspicion`]: a
/// score that bad probes raise and good ones lower. The worse direction of a link counts.
fn doubtful_links(node: u64, serving: &[u64], reports: &BTreeMap<u64, &FitnessReport>) -> Vec<(u64, Suspicion)> {
    let measured = |from: u64, to: u64| reports.get(&from)?.link_suspicions.get(&to).copied().map(Suspicion);
    let others = serving.iter().copied().filter(|other| *other != node);
    others
        .map(|other| (other, measured(node, other).max(measured(other, node)).unwrap_or(Suspicion::BLAME_THRESHOLD)))
        .filter(|(_, suspicion)| *suspicion >= Suspicion::BLAME_THRESHOLD)
        .collect()
}
