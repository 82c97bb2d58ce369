//! The report of an import, which has an entry for each row of the file.

use super::due::{self, DueTime};
use crate::csv_file::{self, text};
use crate::message::Message;

/// The result of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// The row is valid, and has not been sent yet.
    Ready,
    Scheduled,
    Reserved,
    /// The cluster already has this item.
    Exists,
    Cancelled,
    Aborted,
    Pending,
    Failed,
    /// The row failed a check before it was sent.
    Wrong,
    /// The cluster rejected the request.
    Refused,
    /// The request may or may not have taken effect.
    Unknown,
    NotSent,
}

impl Outcome {
    pub fn word(self) -> &'static str {
        match self {
            Outcome::Ready => "ready",
            Outcome::Scheduled => "scheduled",
            Outcome::Reserved => "reserved",
            Outcome::Exists => "existing",
            Outcome::Cancelled => "cancelled",
            Outcome::Aborted => "aborted",
            Outcome::Pending => "pending",
            Outcome::Failed => "failed",
            Outcome::Wrong => "wrong",
            Outcome::Refused => "refused",
            Outcome::Unknown => "unknown",
            Outcome::NotSent => "not sent",
        }
    }

    pub fn is_good(self) -> bool {
        matches!(self, Outcome::Ready | Outcome::Scheduled | Outcome::Reserved | Outcome::Exists)
    }
}

/// An outcome, with its reason or the state of the existing item.
pub type RowResult = (Outcome, String);

/// A row of the file, with its outcome so far.
#[derive(Clone)]
pub struct ReportEntry {
    pub row: u32,
    pub id: String,
    pub due: Option<DueTime>,
    pub outcome: Outcome,
    /// The reason for the outcome, or the state of the existing item.
    pub detail: String,
}

impl ReportEntry {
    pub fn set(&mut self, (outcome, detail): RowResult) {
        self.outcome = outcome;
        self.detail = detail;
    }
}

/// Returns the indexes of the rows that are ready to be sent.
pub fn ready_indexes(entries: &[ReportEntry]) -> Vec<usize> {
    (0..entries.len()).filter(|index| entries[*index].outcome == Outcome::Ready).collect()
}

/// Gives the rows at these indexes the same result.
pub fn set_all(entries: &mut [ReportEntry], indexes: &[usize], outcome: Outcome, detail: &str) {
    indexes.iter().for_each(|index| entries[*index].set((outcome, detail.to_owned())));
}

/// Returns the warnings about the due times of the rows that are ready.
pub fn time_warnings(entries: &[ReportEntry]) -> Vec<Message> {
    let ready = entries.iter().filter(|entry| entry.outcome == Outcome::Ready);
    due::warnings(ready.filter_map(|entry| Some((entry.row, entry.due.as_ref()?))))
}

/// Returns the result of each row as a CSV file.
pub fn result_file(entries: &[ReportEntry]) -> std::io::Result<Vec<u8>> {
    translated_result_file(entries, ["row", "id", "result", "due", "detail"], Outcome::word)
}

/// Works like [`to_csv`], with other names for the columns and the outcomes.
pub fn translated_result_file(
    entries: &[ReportEntry],
    header: [&str; 5],
    outcome_name: impl Fn(Outcome) -> &'static str,
) -> std::io::Result<Vec<u8>> {
    let header = header.map(str::to_owned);
    let cells = |entry: &ReportEntry| {
        let due = entry.due.as_ref().map(ToString::to_string).unwrap_or_default();
        [entry.row.to_string(), text(&entry.id), outcome_name(entry.outcome).to_owned(), due, text(&entry.detail)]
    };
    Ok([csv_file::START, &csv_file::lines([header].into_iter().chain(entries.iter().map(cells)))?].concat())
}
