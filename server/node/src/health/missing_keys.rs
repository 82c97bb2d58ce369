//! Finds a key that another node has and this one lacks.
//!
//! A leader without a gift key cannot show that key's codes, and sends links that a restore does not derive. A leader
//! without a payload key makes dead letters. A key that no node has was destroyed, so another leader would not help.

use proto::admin::v1::{Alarm, AlarmKind};
use scheduler::time::{Delay, Timestamp};

use super::sentences;
use crate::node::Node;
use crate::security::gift_vault::GiftVault;
use crate::time::format_rfc3339;

/// The time before a missing key's start in which this node hands over its leaderships.
const HANDOVER_TIME: Delay = Delay::from_secs(60);

/// Describes the earliest missing gift key, whenever it starts.
pub(super) fn gift_key_warning(node: &Node) -> Option<String> {
    let (start, peer) = earliest_start_and_peer(node)?;
    Some(sentences::missing_gift_key(&format_rfc3339(start.as_millis()), peer))
}

/// Returns the alarm for a missing key that is in use, or is about to start. This node avoids leadership while there is
/// one.
pub(crate) fn alarm(node: &Node) -> Option<Alarm> {
    if let Some((start, other_node)) = earliest_start_and_peer(node)
        && start <= node.clock().wall_time().after(HANDOVER_TIME)
    {
        let detail = format_rfc3339(start.as_millis());
        return Some(Alarm { other_node, detail, ..Alarm::new(AlarmKind::GiftKeyMissing) });
    }
    let first_gift_key = node.require_commerce_vault().ok().map(GiftVault::first_fingerprint);
    let reports = node.cluster().warning_reports.lock();
    reports.by_peer.iter().find_map(|(&other_node, peer)| {
        if first_gift_key.as_ref().zip(peer.used_first_gift_key.as_ref()).is_some_and(|(ours, used)| ours != used) {
            return Some(Alarm { other_node, ..Alarm::new(AlarmKind::GiftKeyMissing) });
        }
        let namespace = peer.missing_payload_key.clone()?;
        Some(Alarm { other_node, namespace, ..Alarm::new(AlarmKind::PayloadKeyMissing) })
    })
}

fn earliest_start_and_peer(node: &Node) -> Option<(Timestamp, u64)> {
    let reports = node.cluster().warning_reports.lock();
    reports.by_peer.iter().filter_map(|(id, peer)| Some((peer.missing_gift_key_start?, *id))).min()
}
