//! The slot of a trigger that has failed or was snoozed.
//!
//! A trigger may be retried for a day. If it kept its slot meanwhile, two bad jobs would stop a key with two slots. So
//! it gives up the slot, and joins the key again like a trigger that is due at the end of the backoff:
//!
//! ```text
//! limit 2, at 08:00            holders   queue
//! schedule A, B and C          A B       C
//! A fails, retry at 09:00      B C       A
//! B completes                  C A
//! schedule D for now           C D       A
//! ```
//!
//! The triggers of a key with one slot, and strict ones, must run in order. They keep their slot, and count as fired.

use crate::injected_bugs::{self, Bug};
use crate::record::IdRecord;
use crate::record::links::{BLOCKED_RETRY_DUE, TriggerLinks};
use crate::store::StoreError;
use crate::time::Timestamp;
use crate::upgrade::ApplyRule;

use super::Linker;
use super::concurrency::{LoadedConcurrencyKey, PlaceInKey, load_key, remove_member};

impl Linker<'_, '_, '_> {
    /// Updates the key of a trigger whose next attempt is due at `due`. Returns the due time for its row.
    pub(in crate::machine) fn record_retry(
        &mut self,
        namespace: &str,
        id: &str,
        links: &mut TriggerLinks,
        due: Timestamp,
    ) -> Result<Timestamp, StoreError> {
        if injected_bugs::is_enabled(Bug::FreesSlotOnRetry) {
            self.leave_concurrency_key(namespace, links, PlaceInKey::Slot)?;
            return Ok(due);
        }
        let Some(concurrency) = &links.concurrency else { return Ok(due) };
        if concurrency.strict || !self.partition.has(ApplyRule::RetryNeedsSlot) {
            return Ok(due);
        }
        let mut key = load_key(self.partition, namespace, &concurrency.key)?;
        remove_member(self.partition, &mut key, links, PlaceInKey::Slot)?;
        // A retry that is due at once, such as a job that a stopping worker returns, holds nothing up.
        if key.row.limit > 1 && due > self.partition.now {
            return self.rejoin_key(key, id, links, due);
        }
        links.retry_due_ms = 0;
        key.add_fired_holder(id, links);
        self.store_key(key);
        Ok(due)
    }

    /// Updates the key of a trigger whose backoff ends early, at `due`. Returns the due time for its row.
    pub(in crate::machine) fn shorten_backoff(
        &mut self,
        namespace: &str,
        id: &str,
        record: &IdRecord,
        links: &mut TriggerLinks,
        due: Timestamp,
    ) -> Result<Timestamp, StoreError> {
        let (Some(concurrency), Some(old_due)) = (&links.concurrency, links.retry_due()) else { return Ok(due) };
        if old_due <= due {
            // The backoff is over already, and only the key has delayed the retry.
            return Ok(record.position.due);
        }
        let mut key = load_key(self.partition, namespace, &concurrency.key)?;
        remove_member(self.partition, &mut key, links, PlaceInKey::of(record))?;
        self.rejoin_key(key, id, links, due)
    }

    fn rejoin_key(
        &mut self,
        key: LoadedConcurrencyKey,
        id: &str,
        links: &mut TriggerLinks,
        due: Timestamp,
    ) -> Result<Timestamp, StoreError> {
        links.retry_due_ms = due.as_millis();
        let has_slot = self.take_slot_or_enqueue(key, id, links)?;
        Ok(if has_slot { due } else { BLOCKED_RETRY_DUE })
    }
}
