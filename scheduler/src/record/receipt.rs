//! The stored form of receipts. A receipt has an *outcome*, which is any state of a trigger, and the log index and time
//! at which that was decided.

use crate::command::FencingToken;
use crate::lane::Generation;
use crate::reply::{FiringEntry, Receipt, TriggerStatus};
use crate::store::StoreError;
use crate::time::Timestamp;

use super::corrupt_row_error;

/// A [`Receipt`] as stored in a row.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StoredReceipt {
    /// The index of the entry that decided the outcome.
    #[prost(uint64, tag = "1")]
    pub log_index: u64,
    #[prost(uint64, tag = "2")]
    pub generation: u64,
    /// The due time of that generation, in milliseconds.
    #[prost(uint64, tag = "3")]
    pub due_ms: u64,
    /// The index of the entry that fired the trigger, or 0 if it did not fire.
    #[prost(uint64, tag = "4")]
    pub fired_index: u64,
    /// Time of that entry, in milliseconds.
    #[prost(uint64, tag = "5")]
    pub fired_ms: u64,
    /// Number of the [`TriggerStatus`].
    #[prost(uint32, tag = "6")]
    pub outcome: u32,
    /// Time of the entry that decided, in milliseconds.
    #[prost(uint64, tag = "7")]
    pub decided_ms: u64,
    /// The executor whose report was accepted.
    #[prost(string, tag = "8")]
    pub executor: String,
    /// Counted from 1; 0 when it never fired.
    #[prost(uint32, tag = "9")]
    pub attempt: u32,
    /// The fencing token of the delivery that ended the trigger.
    #[prost(message, optional, tag = "10")]
    pub fencing_token: Option<FencingToken>,
    /// The time of that delivery, if it is known. Since feature level 7.
    #[prost(uint64, optional, tag = "11")]
    pub delivered_ms: Option<u64>,
}

/// Outcomes by their stored numbers, which must never change. `Aborted` means stopped after it fired.
const OUTCOMES: [TriggerStatus; 7] = [
    TriggerStatus::Scheduled,
    TriggerStatus::Fired,
    TriggerStatus::Completed,
    TriggerStatus::Cancelled,
    TriggerStatus::DeadLettered,
    TriggerStatus::Retrying,
    TriggerStatus::Aborted,
];

pub(super) fn outcome_number(outcome: TriggerStatus) -> u32 {
    match outcome {
        TriggerStatus::Scheduled => 0,
        TriggerStatus::Fired => 1,
        TriggerStatus::Completed => 2,
        TriggerStatus::Cancelled => 3,
        TriggerStatus::DeadLettered => 4,
        TriggerStatus::Retrying => 5,
        TriggerStatus::Aborted => 6,
    }
}

pub(super) fn outcome_from_number(number: u32) -> Option<TriggerStatus> {
    OUTCOMES.get(usize::try_from(number).ok()?).copied()
}

impl From<&Receipt> for StoredReceipt {
    fn from(receipt: &Receipt) -> Self {
        StoredReceipt {
            log_index: receipt.log_index,
            generation: receipt.generation.number(),
            due_ms: receipt.due.as_millis(),
            fired_index: receipt.fired.map_or(0, |fired| fired.index),
            fired_ms: receipt.fired.map_or(0, |fired| fired.time.as_millis()),
            outcome: outcome_number(receipt.outcome),
            decided_ms: receipt.decided_at.as_millis(),
            executor: receipt.executor.clone(),
            attempt: receipt.attempt,
            fencing_token: receipt.fencing_token,
            delivered_ms: receipt.delivered_at.map(Timestamp::as_millis),
        }
    }
}

impl StoredReceipt {
    pub fn to_receipt(&self) -> Result<Receipt, StoreError> {
        Ok(Receipt {
            log_index: self.log_index,
            generation: Generation::from_number(self.generation),
            due: Timestamp::from_millis(self.due_ms),
            fired: (self.fired_index > 0)
                .then_some(FiringEntry { time: Timestamp::from_millis(self.fired_ms), index: self.fired_index }),
            outcome: outcome_from_number(self.outcome).ok_or_else(|| corrupt_row_error("receipt"))?,
            decided_at: Timestamp::from_millis(self.decided_ms),
            executor: self.executor.clone(),
            attempt: self.attempt,
            fencing_token: self.fencing_token,
            delivered_at: self.delivered_ms.map(Timestamp::from_millis),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outcomes_keep_their_numbers() {
        for (number, outcome) in OUTCOMES.into_iter().enumerate() {
            let stored = StoredReceipt { outcome: number as u32, ..StoredReceipt::default() };
            let receipt = stored.to_receipt().unwrap();
            assert_eq!(receipt.outcome, outcome);
            assert_eq!(StoredReceipt::from(&receipt), stored);
        }
    }
}
