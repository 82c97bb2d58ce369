//! Tables in files, as the CLI and the console read and write them. Nothing here does I/O or calls a cluster.
//!
//! Modules, in reading order:
//!
//! - [`message`](mod@message): errors and warnings, for the CLI and for both languages of the console.
//! - [`spreadsheet`]: the reader for CSV and workbooks.
//! - [`import`]: turns rows into requests, and compares them with what exists.
//! - [`csv_file`]: the writer. [`orders`] has the columns of an export.
//! - [`events`]: translates the texts in the stored histories of gifts and orders into plain English and Korean.
//! - [`run_again`]: turns a trigger that has ended into the request for a new one.
//! - [`state_detail`]: the exact state of a trigger. [`unused_scope`]: why a result is empty.
//! - [`text`]: shortens and escapes the text of a cell for a message.

#[macro_use]
pub mod message;

pub mod csv_file;
pub mod events;
pub mod import;
pub mod orders;
pub mod run_again;
pub mod spreadsheet;
pub mod state_detail;
pub mod text;
pub mod unused_scope;
