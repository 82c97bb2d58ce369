//! The report of an import, which has an entry for each row of the file.

use super::due::{self, DueTime};
use crate::csv_file::{self, escape_for_excel};
use crate::message::Message;

/// The result of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// The row is valid, and has not been sent yet.
    Ready,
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
    Unknown,
    /// The import did not get to the row, or its request was certainly not executed.
    NotSent,
}

impl Outcome {
    pub fn as_str(self) -> &'static str {
        match self {
            Outcome::Ready => "ready",
            Outcome::Scheduled => "scheduled",
            Outcome::GiftReserved => "reserved",
            Outcome::AlreadyExists => "existing",
            Outcome::CancelledEarlier => "cancelled",
            Outcome::AbortedEarlier => "aborted",
            Outcome::PaymentPending => "pending",
            Outcome::GiftFailed => "failed",
            Outcome::Invalid => "wrong",
            Outcome::Rejected => "refused",
            Outcome::Unknown => "unknown",
            Outcome::NotSent => "not sent",
        }
    }

    pub fn is_ready_or_imported(self) -> bool {
        matches!(self, Outcome::Ready | Outcome::Scheduled | Outcome::GiftReserved | Outcome::AlreadyExists)
    }
}

/// An outcome, with its reason or the state of the existing item.
pub type RowResult = (Outcome, String);

/// A row of the file, with its outcome so far.
#[derive(Clone)]
pub struct ReportEntry {
    pub row_number: u32,
    pub id: String,
    pub due: Option<DueTime>,
    pub outcome: Outcome,
    /// The reason for the outcome, or the state of the existing item.
    pub detail: String,
}

impl ReportEntry {
    pub fn set_result(&mut self, (outcome, detail): RowResult) {
        self.outcome = outcome;
        self.detail = detail;
    }
}

/// Returns the indexes of the rows that are ready to be sent.
pub fn ready_indexes(entries: &[ReportEntry]) -> Vec<usize> {
    (0..entries.len()).filter(|index| entries[*index].outcome == Outcome::Ready).collect()
}

/// Gives the rows at these indexes the same result.
pub fn set_results(entries: &mut [ReportEntry], indexes: &[usize], outcome: Outcome, detail: &str) {
    indexes.iter().for_each(|index| entries[*index].set_result((outcome, detail.to_owned())));
}

/// Returns the warnings about the due times of the rows that are ready.
pub fn time_warnings(entries: &[ReportEntry]) -> Vec<Message> {
    let ready = entries.iter().filter(|entry| entry.outcome == Outcome::Ready);
    due::ambiguity_warnings(ready.filter_map(|entry| Some((entry.row_number, entry.due.as_ref()?))))
}

/// Returns the result of each row as a CSV file.
pub fn to_csv(entries: &[ReportEntry]) -> std::io::Result<Vec<u8>> {
    to_translated_csv(entries, ["row", "id", "result", "due", "detail"], Outcome::as_str)
}

/// Works like [`to_csv`], with other names for the columns and the outcomes.
pub fn to_translated_csv(
    entries: &[ReportEntry],
    header: [&str; 5],
    outcome_name: impl Fn(Outcome) -> &'static str,
) -> std::io::Result<Vec<u8>> {
    let header = header.map(str::to_owned);
    let cells = |entry: &ReportEntry| {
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
