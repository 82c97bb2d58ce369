//! Rejects connections of Raft peers (*callers*) from another cluster of the same name.
//!
//! An initial member that has lost its data may bootstrap a second cluster, and every write that it acknowledges is
//! then missing from the real one. So an initial member stops when an unknown node counts it as a member. It records
//! this **conflict** in a file, which prevents its restart.

use std::fs;
use std::io::ErrorKind;
use std::sync::atomic::Ordering;

use crate::error::Error;
use crate::files::{read_text_if_exists, write_atomically};
use crate::identity::cluster_id::CONFLICT_FILE;
use crate::net::PeerIdentity;
use crate::node::host::NodeInner;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CallerDecision {
    Admit,
    Reject,
    StopThisNode,
}

/// Decides on a caller that has not presented this node's cluster id. A cluster id of 0 means that there is none yet.
/// `is_known` returns whether the caller is or was a node of this cluster.
fn decide_on_caller(
    own_cluster_id: u64,
    is_initial_member: bool,
    caller: PeerIdentity,
    is_known: impl FnOnce() -> bool,
) -> CallerDecision {
    if is_initial_member && caller.counts_us_as_member && !is_known() {
        CallerDecision::StopThisNode
    } else if own_cluster_id != 0 && caller.cluster_id != 0 {
        CallerDecision::Reject
    } else {
        CallerDecision::Admit
    }
}

impl NodeInner {
    /// Accepts a caller's messages, or returns the reason for closing its connection. It runs for every message.
    pub(crate) fn check_caller_cluster(&self, caller: PeerIdentity) -> Result<(), String> {
        let own_cluster_id = self.cluster_id.get();
        if (own_cluster_id != 0 && own_cluster_id == caller.cluster_id) || self.belongs_to_no_cluster() {
            return Ok(());
        }
        match decide_on_caller(own_cluster_id, self.is_initial_member(), caller, || self.is_known_node(caller.node)) {
            CallerDecision::Admit => Ok(()),
            CallerDecision::Reject => Err(self.other_cluster_message()),
            CallerDecision::StopThisNode => {
                self.stop_for_conflict(caller.node);
                Err("this node has lost its data, and is stopping".into())
            }
        }
    }

    /// Checks the cluster of a leader that asks for a new replica. A node without replicas takes that cluster's id. The
    /// id 0 means that the cluster has none yet.
    pub(crate) fn check_or_adopt_cluster_id(&self, cluster_id: u64) -> Result<(), String> {
        if self.belongs_to_no_cluster() {
            if let Err(error) = fs::remove_file(self.config.dir.join(CONFLICT_FILE))
                && error.kind() != ErrorKind::NotFound
            {
                return Err(format!("cannot delete {CONFLICT_FILE}: {error}"));
            }
            // `false`: this node joins, and is not an initial member.
            return self.cluster_id.store_durably(cluster_id, false).map_err(|error| error.to_string());
        }
        let own_cluster_id = self.cluster_id.get();
        let is_ours = match (own_cluster_id, cluster_id) {
            (0, _) | (_, 0) => !self.is_initial_member(),
            _ => own_cluster_id == cluster_id,
        };
        if is_ours { Ok(()) } else { Err(self.other_cluster_message()) }
    }

    /// Fails if another cluster has counted this node as a member, in this run or an earlier one.
    pub(crate) fn check_not_in_other_cluster(&self) -> Result<(), Error> {
        let text =
            read_text_if_exists(&self.config.dir.join(CONFLICT_FILE)).map_err(|e| Error::io("read CONFLICT", e))?;
        text.map_or(Ok(()), |peer| Err(self.conflict_error(peer.trim().parse().unwrap_or(0))))
    }

    fn is_known_node(&self, node: u64) -> bool {
        let is_initial_member = self.initial_members.read().iter().any(|founder| founder.node == node);
        is_initial_member
            || self.cluster_id.member_in_local_partition_0(node).is_some()
            || self.data_directory.has_heard_from_node(node)
    }

    fn is_initial_member(&self) -> bool {
        self.cluster_id.is_bootstrapping.load(Ordering::SeqCst)
            || self.cluster_id.got_id_at_bootstrap.load(Ordering::SeqCst)
    }

    fn other_cluster_message(&self) -> String {
        // It gives no advice, because either side may be the one that is wrong.
        format!("this node belongs to another cluster that is also named {:?}", self.config.cluster)
    }

    fn conflict_error(&self, peer: u64) -> Error {
        Error::MemberOfEarlierCluster { dir: self.config.dir.clone(), node: self.id(), peer }
    }

    /// Stops this node, and writes the file that prevents its restart.
    fn stop_for_conflict(&self, peer: u64) {
        // Holding the channel's lock keeps concurrent calls from writing the file twice.
        self.fatal_error.send_if_modified(|fatal| {
            if fatal.is_some() {
                return false;
            }
            if let Err(error) = write_atomically(&self.config.dir, CONFLICT_FILE, format!("{peer}\n").as_bytes()) {
                tracing::error!(%error, "cannot write {CONFLICT_FILE}");
            }
            let reason = fatal.insert(self.conflict_error(peer).to_string());
            tracing::error!(reason, "fatal error; this node must stop");
            true
        });
    }
}

#[cfg(test)]
mod tests {
    use super::CallerDecision::{Admit, Reject, StopThisNode};
    use super::*;

    #[test]
    fn only_a_founder_that_an_unknown_node_counts_as_a_member_stops() {
        for (what, own_cluster_id, is_founder, cluster_id, counts_us_as_member, is_known, verdict) in [
            ("a second cluster meets the first", 7, true, 8, true, false, StopThisNode),
            ("the first has no id yet", 7, true, 0, true, false, StopThisNode),
            ("the call comes before the bootstrap", 0, true, 8, true, false, StopThisNode),
            ("another initial member is faster", 0, true, 8, true, true, Admit),
            ("another initial member is slower", 7, true, 0, false, true, Admit),
            ("a new node takes itself for an initial member", 7, true, 0, false, false, Admit),
            ("another cluster tries to add this node", 7, true, 8, false, false, Reject),
            ("a similar cluster has this address by mistake", 7, true, 8, true, true, Reject),
            ("this node was added to its cluster", 7, false, 8, true, false, Reject),
            ("the caller has not copied the id yet", 7, false, 0, true, false, Admit),
            ("this node has not copied the id yet", 0, false, 8, true, false, Admit),
        ] {
            let caller = PeerIdentity { node: 2, cluster_id, counts_us_as_member };
            assert_eq!(decide_on_caller(own_cluster_id, is_founder, caller, || is_known), verdict, "{what}");
        }
    }
}
