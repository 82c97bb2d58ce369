//! Reads the values of one row. Each reader records its errors, so that all errors of a row are reported together.

use std::collections::BTreeMap;

use input::text::{line, plain};

use super::columns::{Column, Columns, Field};
use super::sheet::{Row, is_blank};
use super::workbook::NOT_CALCULATED;
use crate::common::table::cut;

/// The error values that spreadsheets show in a cell.
const ERRORS: [&str; 9] = ["#N/A", "#REF!", "#VALUE!", "#NAME?", "#DIV/0!", "#NUM!", "#NULL!", "#SPILL!", "#CALC!"];

pub struct Cells<'a> {
    pub columns: &'a Columns,
    row: &'a Row,
    /// Values from the command line, for fields that the row leaves empty.
    defaults: &'a BTreeMap<Field, String>,
    /// The first error in each column.
    mistakes: Vec<(String, String)>,
}

impl<'a> Cells<'a> {
    pub fn new(columns: &'a Columns, row: &'a Row, defaults: &'a BTreeMap<Field, String>) -> Self {
        Cells { columns, row, defaults, mistakes: Vec::new() }
    }

    /// Returns all recorded errors as one text, or `None` if there are none.
    pub fn mistakes(self) -> Option<String> {
        let all: Vec<String> = self.mistakes.iter().map(|(column, what)| format!("{column}: {what}")).collect();
        (!all.is_empty()).then(|| all.join("; "))
    }

    fn note(&mut self, column: &str, what: String) {
        if !self.mistakes.iter().any(|(other, _)| other == column) {
            self.mistakes.push((column.to_owned(), what));
        }
    }

    /// Records that a field does not hold the expected value.
    pub fn wrong(&mut self, field: Field, expected: &str) {
        let got = match self.text(field) {
            "" => "an empty cell".to_owned(),
            text => format!("{:?}", cut(text, 40)),
        };
        let name = self.columns.of(field).map_or(field.name(), |column| &column.header);
        self.note(name, format!("expected {expected}, got {got}"));
    }

    pub fn require(&mut self, holds: bool, field: Field, expected: &str) {
        if !holds {
            self.wrong(field, expected);
        }
    }

    /// Returns the text in a column, or an empty text if the cell has only invisible characters.
    pub fn cell(&mut self, column: &Column) -> &'a str {
        let text = self.row.cells.get(column.index).map_or("", |cell| cell.trim());
        if text == NOT_CALCULATED {
            self.note(&column.header, "the formula has no result: open the file in a spreadsheet and save it".into());
        } else if ERRORS.contains(&text) || text.len() >= 5 && text.bytes().all(|byte| byte == b'#') {
            self.note(&column.header, format!("expected a value, got the spreadsheet's error {text}"));
        }
        if is_blank(text) { "" } else { text }
    }

    /// Returns the text of a field, or else its default from the command line.
    pub fn text(&mut self, field: Field) -> &'a str {
        let found = self.columns.of(field).map(|column| self.cell(column)).filter(|text| !text.is_empty());
        found.or_else(|| self.defaults.get(&field).map(String::as_str)).unwrap_or_default()
    }

    /// Reads an id or key of 1 to `length_max` printable ASCII characters.
    pub fn code(&mut self, field: Field, length_max: usize) -> String {
        let code = plain(self.text(field));
        self.require(!is_rounded(&code), field, "all digits (the spreadsheet rounded them: format the column as text)");
        if !(1..=length_max).contains(&code.len()) || !code.bytes().all(|byte| byte.is_ascii_graphic()) {
            self.wrong(field, &format!("1 to {length_max} ASCII characters without blanks"));
        }
        code
    }

    /// Reads a text of at most `chars_max` characters, normalized by `read`.
    pub fn words(&mut self, field: Field, chars_max: usize, read: fn(&str) -> String) -> String {
        let text = read(self.text(field));
        if input::text::count(&text) > chars_max {
            self.wrong(field, &format!("at most {chars_max} characters"));
        }
        text
    }

    pub fn name(&mut self, field: Field) -> String {
        self.words(field, 60, line)
    }

    /// Reads a phone number and returns it in E.164 form. An empty cell gives an empty text.
    pub fn phone(&mut self, field: Field) -> String {
        let text = self.text(field);
        self.require(!is_rounded(text), field, "all digits (the spreadsheet rounded them: format the column as text)");
        let is_whole = |phone: &String| match phone.strip_prefix("+8210") {
            Some(rest) => rest.len() == 8,
            None => phone.is_empty() || (9..=16).contains(&phone.len()) && !phone.starts_with("+0"),
        };
        let phone = input::contact::phone_in_cell(text).filter(is_whole);
        self.require(phone.is_some(), field, "a phone number such as 010-1234-5678 or +821012345678");
        phone.unwrap_or_default()
    }

    pub fn email(&mut self, field: Field) -> String {
        let is_address = |email: &String| {
            let has_host = email.split_once('@').is_some_and(|(_, host)| host.contains('.') && !host.contains('@'));
            email.is_empty()
                || has_host && email.bytes().all(|byte| byte.is_ascii_graphic() && !b"<>,;".contains(&byte))
        };
        let email = input::contact::email(self.text(field)).filter(is_address);
        self.require(email.is_some(), field, "an address such as kim@example.com");
        email.unwrap_or_default()
    }
}

/// Returns whether a spreadsheet has turned the digits into scientific notation, such as `1.01235E+09`.
fn is_rounded(text: &str) -> bool {
    text.to_uppercase().contains("E+") && text.replace(',', ".").parse::<f64>().is_ok()
}
