//! The report of an import, which has an entry for each row of the file.

use super::due::{self, DueTime};
use crate::csv_file::{self, escape_for_excel};
use crate::message::LocalizedMessage;

/// The result of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RowOutcome {
    /// The row is valid, and has not been sent yet.
    ReadyToSend,
    Scheduled,
    GiftReserved,
    /// The cluster already has this item.
    AlreadyExists,
    /// The item was imported before, and then cancelled.
    CancelledEarlier,
    AbortedEarlier,
    /// The gift exists, but its payment is not decided yet.
    PaymentPending,
    GiftFailed,
    /// The row failed a check before it was sent.
    Invalid,
    /// The cluster rejected the request.
    Rejected,
    /// The request may or may not have taken effect.
    EffectUnknown,
    /// The import did not get to the row, or its request was certainly not executed.
    NotSent,
}

impl RowOutcome {
    pub fn as_str(self) -> &'static str {
        match self {
            RowOutcome::ReadyToSend => "ready",
            RowOutcome::Scheduled => "scheduled",
            RowOutcome::GiftReserved => "reserved",
            RowOutcome::AlreadyExists => "existing",
            RowOutcome::CancelledEarlier => "cancelled",
            RowOutcome::AbortedEarlier => "aborted",
            RowOutcome::PaymentPending => "pending",
            RowOutcome::GiftFailed => "failed",
            RowOutcome::Invalid => "wrong",
            RowOutcome::Rejected => "refused",
            RowOutcome::EffectUnknown => "unknown",
            RowOutcome::NotSent => "not sent",
        }
    }

    pub fn is_ready_or_imported(self) -> bool {
        matches!(
            self,
            RowOutcome::ReadyToSend | RowOutcome::Scheduled | RowOutcome::GiftReserved | RowOutcome::AlreadyExists
        )
    }
}

/// An outcome, with its reason or the state of the existing item.
pub type RowOutcomeAndNote = (RowOutcome, String);

/// A row of the file, with its outcome so far.
#[derive(Clone)]
pub struct RowReportEntry {
    pub row_number: u32,
    pub id: String,
    pub due: Option<DueTime>,
    pub outcome: RowOutcome,
    /// The reason for the outcome, or the state of the existing item.
    pub detail: String,
}

impl RowReportEntry {
    pub fn set_result(&mut self, (outcome, detail): RowOutcomeAndNote) {
        self.outcome = outcome;
        self.detail = detail;
    }
}

/// Returns the indexes of the rows that are ready to be sent.
pub fn ready_indexes(entries: &[RowReportEntry]) -> Vec<usize> {
    (0..entries.len()).filter(|index| entries[*index].outcome == RowOutcome::ReadyToSend).collect()
}

/// Gives the rows at these indexes the same result.
pub fn set_results(entries: &mut [RowReportEntry], indexes: &[usize], outcome: RowOutcome, detail: &str) {
    indexes.iter().for_each(|index| entries[*index].set_result((outcome, detail.to_owned())));
}

/// Returns the warnings about the due times of the rows that are ready.
pub fn ambiguous_time_warnings(entries: &[RowReportEntry]) -> Vec<LocalizedMessage> {
    let ready = entries.iter().filter(|entry| entry.outcome == RowOutcome::ReadyToSend);
    due::ambiguity_warnings(ready.filter_map(|entry| Some((entry.row_number, entry.due.as_ref()?))))
}

/// Returns the result of each row as a CSV file.
pub fn to_csv(entries: &[RowReportEntry]) -> std::io::Result<Vec<u8>> {
    to_translated_csv(entries, ["row", "id", "result", "due", "detail"], RowOutcome::as_str)
}

/// Works like [`to_csv`], with other names for the columns and the outcomes.
pub fn to_translated_csv(
    entries: &[RowReportEntry],
    header: [&str; 5],
    outcome_name: impl Fn(RowOutcome) -> &'static str,
) -> std::io::Result<Vec<u8>> {
    let header = header.map(str::to_owned);
    let cells = |entry: &RowReportEntry| {
        let due = entry.due.as_ref().map(ToString::to_string).unwrap_or_default();
        [
            entry.row_number.to_string(),
            escape_for_excel(&entry.id),
            outcome_name(entry.outcome).to_owned(),
            due,
            escape_for_excel(&entry.detail),
        ]
    };
    Ok([csv_file::BYTE_ORDER_MARK, &csv_file::encode_rows([header].into_iter().chain(entries.iter().map(cells)))?]
        .concat())
}
