//! Limits the audit entries that a shop's API key can add with returns that undo nothing. Returns are its only audited
//! calls.
//!
//! A **return** (`ReturnVoucher`) undoes the use of a voucher. Without a limit, a shop could fill the audit log with
//! returns that fail or are only retries.

use std::collections::HashMap;

use bytes::Bytes;
use node::call::CallContext;
use node::error::Error;
use parking_lot::Mutex;
use prost::Message;
use proto::admin::v1::AuditEntry;
use proto::sale::v1::ReturnVoucherResponse;
use rpc::audit::{AuditLog, OUTCOME_OK, outcome_of_call, write_to_text_log};

/// The most returns without effect that a node stores for a key in one day.
const DAILY_NO_OP_RETURNS_MAX: u32 = 100;
const DAY_MS: u64 = 86_400_000;

/// For each shop key, a day and the number of its stored returns that are not known to have undone a use.
#[derive(Default)]
pub(super) struct ShopReturnLimits(Mutex<HashMap<String, (u64, u32)>>);

impl ShopReturnLimits {
    /// Counts a return before it runs, because its caller may disconnect. Returns false if the key is at its limit.
    fn try_count(&self, key_id: &str, day: u64) -> bool {
        let mut keys = self.0.lock();
        let (counted_day, count) = keys.entry(key_id.to_owned()).or_default();
        if *counted_day != day {
            *counted_day = day;
            *count = 0;
        }
        let has_room = *count < DAILY_NO_OP_RETURNS_MAX;
        *count += u32::from(has_room);
        has_room
    }

    fn uncount(&self, key_id: &str) {
        if let Some((_, count)) = self.0.lock().get_mut(key_id) {
            *count = count.saturating_sub(1);
        }
    }

    /// Like [`AuditLog::run_audited`], for a `ReturnVoucher` call with a shop's API key. Beyond the key's
    /// limit, the entry is stored after the call, and only if that has undone a use. The node's text log still has
    /// every call.
    pub async fn run_audited(
        &self,
        log: &AuditLog,
        entry: AuditEntry,
        call: CallContext,
        answer: impl Future<Output = Result<Bytes, Error>>,
    ) -> Result<Bytes, Error> {
        let key_id = entry.key_id.clone();
        let day = log.node.clock().wall_time().as_millis() / DAY_MS;
        if self.try_count(&key_id, day) {
            let answer = log.run_audited(entry, call, answer).await;
            if has_undone_use(&answer) {
                self.uncount(&key_id);
            }
            return answer;
        }
        write_to_text_log(&entry);
        let answer = answer.await;
        if has_undone_use(&answer) {
            // The wait for storage may take half of the call's remaining time.
            log.log_and_store_entry(AuditEntry { outcome: OUTCOME_OK.to_owned(), ..entry }, call.time_left() / 2).await;
        } else {
            write_to_text_log(&AuditEntry { outcome: outcome_of_call(&answer), ..entry });
        }
        answer
    }
}

fn has_undone_use(answer: &Result<Bytes, Error>) -> bool {
    answer
        .as_ref()
        .is_ok_and(|bytes| ReturnVoucherResponse::decode(bytes.clone()).is_ok_and(|response| !response.replayed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_has_its_own_limit_on_each_day() {
        let returns = ShopReturnLimits::default();
        assert_eq!((0..300).filter(|_| returns.try_count("till-1", 7)).count(), 100);
        returns.uncount("till-1");
        let taken = [("till-1", 7), ("till-1", 7), ("till-2", 7), ("till-1", 8)];
        assert_eq!(taken.map(|(key, day)| returns.try_count(key, day)), [true, false, true, true]);
    }
}
