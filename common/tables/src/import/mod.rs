//! The import of a spreadsheet, for the CLI and the console. It has three steps:
//!
//! 1. [`ImportTable`] reads the file with the user's [`ImportSettings`], and returns an [`entry::RowReportEntry`] and a
//!    request for each row.
//! 2. The caller compares the requests with the cluster's data. Each caller has its own rules for that: only the
//!    console restarts cancelled triggers, and only the CLI imports gifts.
//! 3. [`sending`] sends the rows that are still ready.
//!
//! [`due`] computes a row's due time. `date_parts` and `time_column` look for parts of it in unmapped columns, and
//! `lunar` converts lunar dates. A [`RowKind`] is what the rows describe: [`triggers`] or gifts.

pub mod columns;
mod date_parts;
pub mod due;
pub mod entry;
mod lunar;
mod phone;
pub mod row_cells;
pub mod sending;
mod settings;
mod table;
#[cfg(test)]
mod tests;
mod time_column;
pub mod triggers;

pub use settings::{ImportSettings, parse_date_order};
pub use table::{ImportTable, RowKind};
