//! The latest warnings of each node, the hashes of its key files, and the version of its time zone data.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use proto::admin::v1::Alarm;
use scheduler::time::Timestamp;

use super::protocol::{ProviderError, WarningAndConfigReport};

/// How long key files may differ without a warning. Operators copy them to one node after another.
const KEY_MISMATCH_GRACE: Duration = Duration::from_secs(60);

/// The latest reports of this node and the others. Clones share them.
#[derive(Clone, Default)]
pub struct NodeReports(Arc<Mutex<ReportTable>>);

#[derive(Default)]
pub struct ReportTable {
    pub own_report: Option<WarningAndConfigReport>,
    pub by_peer: BTreeMap<u64, PeerReport>,
    /// The number of reports so far whose time zone data differed from this node's.
    pub tzdb_mismatch_count: u64,
    /// Whether the last reload of `gift.kakao_directory` failed.
    pub is_kakao_directory_rejected: bool,
    /// Whether this node stores gifts, and `gift.link_base` is not set.
    pub has_gifts_without_link_base: bool,
    /// The alarm about each member whose client port has failed this node's latest probe.
    pub forwarding_alarms: BTreeMap<u64, Alarm>,
    /// The number of gifts that need manual review, by namespace, for this node's health report.
    pub gifts_in_review: BTreeMap<String, u64>,
    pub orders_in_review: BTreeMap<String, u64>,
    /// The latest error of each namespace and provider, and the time until which it is recent.
    pub provider_errors: Vec<(ProviderError, Timestamp)>,
}

#[derive(Default)]
pub struct PeerReport {
    pub warnings: Vec<String>,
    pub api_keys_mismatch: HashMismatch,
    pub gift_key_mismatch: HashMismatch,
    /// The earliest start of its later gift keys that this node lacks.
    pub missing_gift_key_start: Option<Timestamp>,
    /// The fingerprint of its first gift key, once stored data is known to depend on it.
    pub used_first_gift_key: Option<String>,
    /// A namespace whose selected payload key it has, and this node lacks.
    pub missing_payload_key: Option<String>,
    /// By namespace.
    pub payload_key_mismatches: BTreeMap<String, HashMismatch>,
    pub tzdb_version: String,
    /// The nodes with which its configuration would bootstrap a cluster.
    pub initial_members: Vec<u64>,
}

/// The monotonic time since which the hash of a peer's key file has differed from this node's, or `None` if it does
/// not.
#[derive(Default)]
pub struct HashMismatch(Option<Duration>);

impl HashMismatch {
    fn record(&mut self, differs: bool, now: Duration) {
        self.0 = differs.then(|| self.0.unwrap_or(now));
    }

    /// Returns whether the hashes have differed for long enough to warn.
    pub fn is_old_enough_to_warn(&self, now: Duration) -> bool {
        self.0.is_some_and(|since| now.saturating_sub(since) >= KEY_MISMATCH_GRACE)
    }
}

impl NodeReports {
    /// Returns the report of this node.
    pub fn own_report(&self) -> Result<WarningAndConfigReport, String> {
        self.lock().own_report.clone().ok_or_else(|| "this node is starting".into())
    }

    /// Stores the report of another node, and notes where it differs from this node's.
    pub fn record(&self, node: u64, theirs: WarningAndConfigReport, ours: &WarningAndConfigReport, now: Duration) {
        let mut table = self.lock();
        table.tzdb_mismatch_count += u64::from(theirs.tzdb_version != ours.tzdb_version);
        let peer = table.by_peer.entry(node).or_default();
        peer.api_keys_mismatch.record(theirs.api_keys_hash != ours.api_keys_hash, now);
        // A node without a gift key, the secret that encrypts the URLs and codes of gifts, encrypts nothing.
        let both_have_key = !theirs.gift_key_hash.is_empty() && !ours.gift_key_hash.is_empty();
        peer.gift_key_mismatch.record(both_have_key && theirs.gift_key_hash != ours.gift_key_hash, now);
        let mut missing_keys = theirs.later_gift_key_starts;
        missing_keys.retain(|fingerprint, _| both_have_key && !ours.later_gift_key_starts.contains_key(fingerprint));
        peer.missing_gift_key_start = missing_keys.into_values().min().map(Timestamp::from_millis);
        let mut namespaces = theirs.has_payload_key;
        namespaces.retain(|namespace, has_key| *has_key && ours.has_payload_key.get(namespace) == Some(&false));
        peer.missing_payload_key = namespaces.into_keys().next();
        peer.payload_key_mismatches.retain(|namespace, _| theirs.payload_keys_hashes.contains_key(namespace));
        for (namespace, hash) in theirs.payload_keys_hashes {
            let differs = ours.payload_keys_hashes.get(&namespace).is_some_and(|own_hash| *own_hash != hash);
            peer.payload_key_mismatches.entry(namespace).or_default().record(differs, now);
        }
        peer.used_first_gift_key = theirs.used_first_gift_key;
        peer.warnings = theirs.warnings;
        peer.tzdb_version = theirs.tzdb_version;
        peer.initial_members = theirs.initial_members;
    }

    pub fn provider_errors(&self) -> Vec<ProviderError> {
        self.lock().provider_errors.iter().map(|(error, _)| error.clone()).collect()
    }

    pub fn lock(&self) -> MutexGuard<'_, ReportTable> {
        self.0.lock()
    }
}
