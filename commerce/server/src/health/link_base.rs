//! Detects a node that stores gifts, but cannot send their links because `gift.link_base` is not set.

use commerce_rules::keys;
use node::Node;
use node::partition::Partition;

use crate::stored_secrets::has_rows;

/// Raises or ends this node's alarm. The replicas that it follows count too, because it may lead them at any time.
pub(super) fn refresh_alarm(node: &Node) {
    if node.config().gift_link_base.is_some() {
        return;
    }
    let mut replicas = node.partitions().iter().filter_map(Partition::member_replica_with_data);
    // A replica that is being opened cannot be read, and is skipped.
    let has_gifts = replicas.any(|replica| replica.read_local(|rows| has_rows(rows, &[keys::GIFT])).unwrap_or(false));
    node.cluster().warning_reports.lock().has_gifts_without_link_base = has_gifts;
}
