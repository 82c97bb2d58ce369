//! The one reader for tables in files: CSV, xlsx, xlsb, xls, ods and HTML.
//!
//! A command lists its columns by implementing [`Field`], and then calls [`Table::from_bytes`], [`Table::require`] and
//! [`Table::parse`]. It prints [`Table::warnings`]. The CLI's `commerce/sale/seats_file.rs` is a short example.
//!
//! Invariant: every cell below the header is returned to the command, or is covered by an error or a warning.
//!
//! Modules, in reading order:
//!
//! - `sheet`: rows of text, and their limits. `formats` reads them from a file.
//! - `columns`: finds the header, and maps its columns to fields.
//! - `table`: the rules for rows.
//! - [`cell`]: the rules for single values: errors, rounded numbers and dates.

pub mod cell;
mod columns;
mod formats;
mod sheet;
mod table;
#[cfg(test)]
mod tests;

pub use columns::{Choices, Column, Columns, Field, key};
pub use sheet::Row;
pub use table::{FILE_MIB_MAX, Record, Table};
