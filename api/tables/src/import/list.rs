//! The table of an import. Checks its columns, and turns each row into a request or an error.

use std::collections::BTreeMap;

use super::cells::Cells;
use super::columns::{Column, Columns, Field, Table};
use super::due::Due;
use super::entry::{Entry, Outcome};
use super::settings::Settings;
use super::time_column;
use crate::spreadsheet::{Field as _, Row};

/// The kind of item that the rows describe: triggers or gifts.
pub trait Rows {
    type Request: Clone;
    /// The fields that need a column or a default, besides the id and the time.
    const REQUIRED: &'static [Field];

    /// Returns whether the column is a field of the request.
    fn reads(column: &Column) -> bool;

    /// Returns whether the remaining columns form the payload.
    fn has_payload_of_others(_: &Columns) -> bool {
        false
    }

    /// Builds the request of a row. Errors are recorded in `cells`.
    fn request(&mut self, cells: &mut Cells<'_>, id: &str, due: Option<&Due>) -> Self::Request;
}

pub struct List {
    pub table: Table,
    /// The header of a column that was recognized as the time of day by its values.
    pub found_time: Option<String>,
}

impl List {
    pub fn read(bytes: &[u8], settings: &Settings) -> Result<List, String> {
        let mut list = List { table: Table::from_bytes(bytes, &settings.choices)?, found_time: None };
        let columns = &list.table.columns;
        // The note may name a time zone, as in "(UTC)", so it must not be ignored silently.
        for field in [Field::Due, Field::Time] {
            if let Some(Column { header, has_note: true, .. }) = columns.of(field) {
                let name = field.name();
                return Err(format!(
                    "the remark in the header {header:?} is not read: confirm it with --column \"{name}={header}\", and --zone if it names one"
                ));
            }
        }
        if let Some((_, chosen)) = settings.choices.columns.iter().find(|(field, _)| columns.of(*field).is_none()) {
            return Err(list.missing(&format!("a column {chosen:?}")));
        }
        if columns.of(Field::Id).is_none() {
            return Err(list.missing("a column id, which makes it safe to import again"));
        }
        if list.table.rows.is_empty() {
            return Err(format!("expected rows below the header in row {}, got none", list.table.header_row()));
        }
        list.found_time = time_column::find(&mut list.table, settings)?;
        Ok(list)
    }

    /// Returns an error message that names the missing column and lists the existing ones.
    pub fn missing(&self, expected: &str) -> String {
        format!("{}. --column FIELD=HEADER names a column", self.table.missing(expected))
    }

    /// Returns the warnings about rows and columns that may not be read as intended.
    pub fn warnings<K: Rows>(&self) -> Vec<String> {
        let has_payload = K::has_payload_of_others(&self.table.columns);
        self.table.warnings(|column| has_payload || K::reads(column))
    }

    /// Returns the headers of the columns that make up the payload.
    pub fn payload_columns<K: Rows>(&self) -> Vec<&str> {
        let has_payload = K::has_payload_of_others(&self.table.columns);
        let others = self.table.columns.all().iter().filter(|column| column.has_header && !K::reads(column));
        others.filter(|_| has_payload).map(|column| column.header.as_str()).collect()
    }

    /// Returns an entry and a request for each row. The request of an invalid row must not be used.
    pub fn entries<K: Rows>(&self, kind: &mut K, settings: &Settings) -> Result<(Vec<Entry>, Vec<K::Request>), String> {
        let defaults = &settings.defaults;
        let is_given = |field: Field| self.table.columns.of(field).is_some() || defaults.contains_key(&field);
        if !is_given(Field::Due) && !is_given(Field::Time) {
            return Err(self.missing("a column due, or --at"));
        }
        if let Some(field) = K::REQUIRED.iter().find(|field| !is_given(**field)) {
            let option = if *field == Field::PaymentKey { String::new() } else { format!(", or --{}", field.name()) };
            return Err(self.missing(&format!("a column {}{option}", field.name())));
        }
        let mut rows_by_id = BTreeMap::new();
        let read = |row: &Row| {
            let mut cells = Cells::new(&self.table.columns, row, defaults);
            let id = format!("{}{}", settings.id_prefix, cells.code(Field::Id, 128));
            let first = *rows_by_id.entry(id.clone()).or_insert(row.number);
            if first != row.number {
                cells.wrong(Field::Id, &format!("another id than that of row {first}"));
            }
            let due = Due::read(&mut cells, settings.date_order, settings.time);
            let request = kind.request(&mut cells, &id, due.as_ref());
            let mistakes = self.table.defect(row).map(str::to_owned).or(cells.mistakes());
            let outcome = if mistakes.is_some() { Outcome::Wrong } else { Outcome::Ready };
            (Entry { row: row.number, id, due, outcome, detail: mistakes.unwrap_or_default() }, request)
        };
        Ok(self.table.rows.iter().map(read).unzip())
    }
}
