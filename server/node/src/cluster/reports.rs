//! The latest warnings, key hashes and zone data version of each node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use super::protocol::WarningReport;

/// How long key files may differ without a warning. Operators copy them to one node after another.
const DIFFERENCE_MAX: Duration = Duration::from_secs(60);

/// The latest reports of this node and the others. Clones share them.
#[derive(Clone, Default)]
pub struct Reports(Arc<Mutex<Known>>);

#[derive(Default)]
pub struct Known {
    pub own: Option<WarningReport>,
    pub others: BTreeMap<u64, Other>,
    /// The number of reports so far whose zone data differed from this node's.
    pub zone_differences: u64,
    /// The alarm about each member whose client port has failed this node's latest probe.
    pub forwarding: BTreeMap<u64, String>,
    /// The latest counts for this node's health report.
    pub gifts_in_review: BTreeMap<String, u64>,
    pub orders_in_review: BTreeMap<String, u64>,
}

#[derive(Default)]
pub struct Other {
    pub warnings: Vec<String>,
    pub keys: Difference,
    pub gift_key: Difference,
    pub zone_data: String,
    pub founders: Vec<u64>,
}

/// The monotonic time since which a hash has differed from this node's.
#[derive(Default)]
pub struct Difference(Option<Duration>);

impl Difference {
    fn record(&mut self, differs: bool, now: Duration) {
        self.0 = differs.then(|| self.0.unwrap_or(now));
    }

    pub fn lasts(&self, now: Duration) -> bool {
        self.0.is_some_and(|since| now.saturating_sub(since) >= DIFFERENCE_MAX)
    }
}

impl Reports {
    /// Returns the report of this node.
    pub fn own(&self) -> Result<WarningReport, String> {
        self.lock().own.clone().ok_or_else(|| "this node is starting".into())
    }

    pub fn record(&self, node: u64, theirs: WarningReport, ours: &WarningReport, now: Duration) {
        let mut known = self.lock();
        known.zone_differences += u64::from(theirs.zone_data != ours.zone_data);
        let other = known.others.entry(node).or_default();
        other.keys.record(theirs.keys != ours.keys, now);
        // A node without a gift key encrypts nothing.
        let both_seal = !theirs.gift_key.is_empty() && !ours.gift_key.is_empty();
        other.gift_key.record(both_seal && theirs.gift_key != ours.gift_key, now);
        other.warnings = theirs.warnings;
        other.zone_data = theirs.zone_data;
        other.founders = theirs.founders;
    }

    pub fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock()
    }
}
