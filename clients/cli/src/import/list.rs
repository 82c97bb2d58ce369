//! The table in a file. Finds its header, and turns each row below it into a request or an error.

use std::collections::BTreeMap;

use super::Kind;
use super::cells::Cells;
use super::columns::{Columns, Field, Names, key};
use super::due::Due;
use super::entry::{Entry, Outcome};
use super::options::Options;
use super::sheet::{self, ROWS_MAX, Row, is_blank};
use crate::common::table::cut;

/// The words that start a row of totals.
const SUMS: [&str; 7] = ["total", "totals", "sum", "합계", "총계", "소계", "계"];

pub struct List {
    pub columns: Columns,
    header: Row,
    rows: Vec<Row>,
    is_csv: bool,
}

impl List {
    pub fn read(options: &Options) -> Result<List, String> {
        let names = Names::new(&options.columns);
        let sheet = sheet::read(&options.file, options.sheet.as_deref(), &|rows| names.header(rows).1)?;
        if sheet.rows.is_empty() {
            return Err("it is empty".to_owned());
        }
        let mut rows = sheet.rows;
        let at = names.header(&rows).0;
        let header = rows.drain(..=at).next_back().unwrap_or_default();
        if rows.len() > ROWS_MAX {
            return Err(format!("expected at most {ROWS_MAX} rows: split the file"));
        }
        // Printed lists and concatenated files repeat the header.
        rows.retain(|row| row.cells != header.cells);
        let list = List { columns: Columns::new(&header, &names)?, header, rows, is_csv: sheet.is_csv };
        if let Some((_, chosen)) = options.columns.iter().find(|(field, _)| list.columns.of(*field).is_none()) {
            return Err(list.missing(&format!("a column {chosen:?}")));
        }
        if list.columns.of(Field::Id).is_none() {
            return Err(list.missing("a column id, which makes it safe to import again"));
        }
        if list.rows.is_empty() {
            return Err(format!("expected rows below the header in row {}, got none", list.header.number));
        }
        Ok(list)
    }

    /// Returns an error message that names the missing column and lists the existing ones.
    pub fn missing(&self, expected: &str) -> String {
        let headers: Vec<&str> = self.columns.all().iter().map(|column| column.header.as_str()).collect();
        let (number, headers) = (self.header.number, cut(&headers.join(", "), 200));
        format!("expected {expected}; row {number} has {headers:?}. --column FIELD=HEADER names a column")
    }

    /// Returns an entry and a request for each row. The request of an invalid row must not be used.
    pub fn entries<K: Kind>(&self, kind: &mut K, options: &Options) -> Result<(Vec<Entry>, Vec<K::Request>), String> {
        let defaults = options.defaults();
        let is_given = |field: Field| self.columns.of(field).is_some() || defaults.contains_key(&field);
        if !is_given(Field::Due) && !is_given(Field::Time) {
            return Err(self.missing("a column due, or --at"));
        }
        if let Some(field) = K::REQUIRED.iter().find(|field| !is_given(**field)) {
            let option = if *field == Field::PaymentKey { String::new() } else { format!(", or --{}", field.name()) };
            return Err(self.missing(&format!("a column {}{option}", field.name())));
        }
        let mut rows_by_id = BTreeMap::new();
        let read = |row: &Row| {
            let mut cells = Cells::new(&self.columns, row, &defaults);
            let id = format!("{}{}", options.id_prefix, cells.code(Field::Id, 128));
            let first = *rows_by_id.entry(id.clone()).or_insert(row.number);
            if first != row.number {
                cells.wrong(Field::Id, &format!("another id than that of row {first}"));
            }
            let due = Due::read(&mut cells, options.date_order);
            let request = kind.request(&mut cells, &id, due.as_ref());
            let mistakes = self.misshapen(row).map(str::to_owned).or(cells.mistakes());
            let outcome = if mistakes.is_some() { Outcome::Wrong } else { Outcome::Ready };
            (Entry { row: row.number, id, due, outcome, detail: mistakes.unwrap_or_default() }, request)
        };
        Ok(self.rows.iter().map(read).unzip())
    }

    /// Returns the reason if the row is malformed, so that its cells cannot be trusted.
    fn misshapen(&self, row: &Row) -> Option<&'static str> {
        let width = self.columns.all().last().map_or(0, |column| column.index + 1);
        let is_wider =
            row.cells.len() > self.header.cells.len() && !row.cells.iter().skip(width).all(|cell| is_blank(cell));
        if row.has_open_quote {
            Some("a quotation mark is not closed, so a cell holds the lines after it")
        } else if self.is_csv && is_wider {
            Some("it has more cells than the header: a text with a separator in it needs quotation marks")
        } else {
            let first = row.cells.iter().find(|cell| !is_blank(cell))?;
            SUMS.contains(&key(first).as_str()).then_some("it holds sums: remove it")
        }
    }
}
