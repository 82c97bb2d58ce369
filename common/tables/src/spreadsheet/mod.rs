//! The one reader for tables in files: CSV, xlsx, xlsb, xls, ods and HTML.
//!
//! A CLI command lists its columns by implementing [`Field`], and then calls [`Table::from_bytes`],
//! [`Table::require_columns`] and [`Table::parse_rows`]. It prints [`Table::warnings_given_used_columns`]. The CLI's
//! `commerce/sale/seats_file.rs` is a short example.
//!
//! Invariant: every cell below the header is returned to the command, or is covered by an error or a warning.
//!
//! Modules, in reading order:
//!
//! - `budget`: the memory and the work that one file may take.
//! - `row` and `sheet`: rows of text, and their limits. `formats` reads them from a file.
//! - `shared_texts`: a workbook's string table, to which its cells refer by number.
//! - `columns`: finds the header, and maps its columns to fields.
//! - `table`: the rules for rows. `totals` recognizes a row of totals.
//! - `lunar`: the columns that mark dates as lunar.
//! - [`cell`]: the rules for single values: errors, rounded numbers and dates.

mod budget;
#[cfg(test)]
mod budget_tests;
pub mod cell;
mod columns;
mod formats;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod lunar;
mod row;
mod shared_texts;
mod sheet;
mod table;
#[cfg(test)]
mod tests;
mod totals;

pub use budget::FILE_MIB_MAX;
pub use columns::{Column, Columns, Field, ReadOptions, normalize_header};
pub use lunar::{LunarColumns, MarkerError};
pub use row::Row;
pub use table::{RowByField, Table};
