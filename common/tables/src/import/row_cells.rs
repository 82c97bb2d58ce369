//! Reads the values of one row. Errors are recorded instead of returned, so that all errors of a row are reported
//! together.

use input::text::{fold_lookalikes_and_trim, normalize_single_line};

use super::columns::{Column, Columns, Field};
use super::phone;
use super::settings::ImportSettings;
use crate::message::{Audience, LocalizedMessage};
use crate::spreadsheet::cell::{self, expand_scientific_notation, is_lossy_scientific_notation};
use crate::spreadsheet::{Field as _, Row};
use crate::text::truncate_to_width;

// Every row keeps its errors until the import ends, so they are limited.
const ERRORS_MAX: usize = 5;
const HEADER_CHARS_MAX: usize = 60;
const DETAIL_CHARS_MAX: usize = 400;

/// The cells of one row, and the errors that were found in them so far.
pub struct RowCells<'a> {
    pub columns: &'a Columns,
    pub(super) row: &'a Row,
    settings: &'a ImportSettings,
    /// The header and the first error of each column that has one.
    errors: Vec<(String, String)>,
}

impl<'a> RowCells<'a> {
    pub fn new(columns: &'a Columns, row: &'a Row, settings: &'a ImportSettings) -> Self {
        RowCells { columns, row, settings, errors: Vec::new() }
    }

    /// Returns all recorded errors as one text, or `None` if there are none.
    pub fn into_error_text(self) -> Option<String> {
        let descriptions: Vec<String> =
            self.errors.iter().map(|(column, error)| format!("{column}: {error}")).collect();
        let separator = if self.settings.audience == Audience::Korean { " / " } else { "; " };
        (!descriptions.is_empty())
            .then(|| input::text::truncate_to_code_points(&descriptions.join(separator), DETAIL_CHARS_MAX).to_owned())
    }

    /// Records an error in a column, unless it has one already.
    pub fn record_error(&mut self, column: &str, error: &LocalizedMessage) {
        let column = input::text::truncate_to_code_points(column, HEADER_CHARS_MAX);
        if self.errors.len() < ERRORS_MAX && !self.errors.iter().any(|(other, _)| other == column) {
            self.errors.push((column.to_owned(), error.text(self.settings.audience).to_owned()));
        }
    }

    /// Records that a field does not hold the expected value. In English, `expected` continues the word "expected".
    pub fn record_unexpected_value(&mut self, field: Field, expected: LocalizedMessage) {
        let text = self.read_field_or_import_default(field);
        let name = self.columns.for_field(field).map_or(field.name(), |column| &column.header);
        self.record_error(name, &unexpected_value(&expected, text));
    }

    /// Rejects the field, unless `is_valid`.
    pub fn record_unexpected_value_unless(&mut self, is_valid: bool, field: Field, expected: LocalizedMessage) {
        if !is_valid {
            self.record_unexpected_value(field, expected);
        }
    }

    /// Returns the text in a column, or an empty text if the cell has only invisible characters. Records an error if
    /// the cell does not hold the value that its author meant, such as a long number that was rounded.
    pub fn read_column(&mut self, column: &Column) -> &'a str {
        let text = self.row.cell(column.index);
        if let Some(defect) = cell::corrupted_value_error(text) {
            self.record_error(&column.header, &defect);
        } else if is_lossy_scientific_notation(text) {
            self.record_error(&column.header, &unexpected_value(&cell::lost_digits_expectation(), text));
        }
        text
    }

    /// Returns the text of a field, or else its default from the settings.
    pub fn read_field_or_import_default(&mut self, field: Field) -> &'a str {
        let cell_text =
            self.columns.for_field(field).map(|column| self.read_column(column)).filter(|text| !text.is_empty());
        cell_text.or_else(|| self.settings.defaults.get(&field).map(String::as_str)).unwrap_or_default()
    }

    /// Reads an id or key of 1 to `length_max` printable ASCII characters.
    pub fn read_identifier(&mut self, field: Field, length_max: usize) -> String {
        let identifier =
            expand_scientific_notation(&fold_lookalikes_and_trim(self.read_field_or_import_default(field)))
                .into_owned();
        if !(1..=length_max).contains(&identifier.len()) || !identifier.bytes().all(|byte| byte.is_ascii_graphic()) {
            let expected = message!(
                "1 to {length_max} ASCII characters without blanks",
                "공백 없이 영문, 숫자, 기호로 1~{length_max}자를 입력하세요.",
            );
            self.record_unexpected_value(field, expected);
        }
        input::text::truncate_to_code_points(&identifier, length_max + 1).to_owned()
    }

    /// Reads a text of at most `chars_max` characters, normalized by `normalize`.
    pub fn read_limited_text(&mut self, field: Field, chars_max: usize, normalize: fn(&str) -> String) -> String {
        let text = normalize(self.read_field_or_import_default(field));
        if input::text::grapheme_count(&text) > chars_max {
            self.record_unexpected_value(
                field,
                message!("at most {chars_max} characters", "{chars_max}자 이내로 입력하세요."),
            );
        }
        text
    }

    /// Reads a person's name as a single line.
    pub fn read_person_name(&mut self, field: Field) -> String {
        self.read_limited_text(field, 60, normalize_single_line)
    }

    /// Reads a phone number and returns it in E.164 form. An empty cell gives an empty text.
    pub fn read_phone(&mut self, field: Field) -> String {
        let text = expand_scientific_notation(self.read_field_or_import_default(field));
        let phone = phone::normalize(&text);
        let expected = message!(
            "a phone number such as 010-1234-5678 or +821012345678",
            "010-1234-5678 또는 +821012345678 형식의 전화번호를 입력하세요.",
        );
        self.record_unexpected_value_unless(phone.is_some(), field, expected);
        phone.unwrap_or_default()
    }

    /// Like [`read_phone`](Self::read_phone), for a number that must receive a gift.
    pub fn read_mobile_phone(&mut self, field: Field) -> String {
        let phone = self.read_phone(field);
        let expected =
            message!("a mobile number such as 010-1234-5678", "010-1234-5678 형식의 휴대전화 번호를 입력하세요.");
        self.record_unexpected_value_unless(!input::contact::is_korean_non_mobile(&phone), field, expected);
        phone
    }

    /// Like [`read_phone`](Self::read_phone), for a number to which Bosingak sends nothing. One without a known E.164
    /// form, such as `1588-1234`, stays as it was typed.
    pub(super) fn read_phone_for_payload(&mut self, field: Field) -> String {
        let text = expand_scientific_notation(self.read_field_or_import_default(field));
        let text = text.trim_start_matches('\'');
        if phone::normalize(text).is_none() && phone::is_intact(text) {
            normalize_single_line(text)
        } else {
            self.read_phone(field)
        }
    }

    /// Reads an e-mail address. An empty cell gives an empty text.
    pub fn read_email(&mut self, field: Field) -> String {
        let is_address = |email: &String| {
            let has_host = email.split_once('@').is_some_and(|(_, host)| host.contains('.') && !host.contains('@'));
            email.is_empty()
                || has_host && email.bytes().all(|byte| byte.is_ascii_graphic() && !b"<>,;".contains(&byte))
        };
        let email = input::contact::normalize_email(self.read_field_or_import_default(field)).filter(is_address);
        let expected =
            message!("an address such as kim@example.com", "kim@example.com 형식의 이메일 주소를 입력하세요.");
        self.record_unexpected_value_unless(email.is_some(), field, expected);
        email.unwrap_or_default()
    }
}

/// Returns the error for a cell's text. `[expected]` inserts that message in the language of the surrounding text.
fn unexpected_value(expected: &LocalizedMessage, text: &str) -> LocalizedMessage {
    match truncate_to_width(text, 40).as_str() {
        "" => message!([expected] "expected {expected}, got an empty cell", "값이 비어 있습니다. {expected}"),
        got => message!([expected] "expected {expected}, got {got:?}", "{expected} (입력값: {got:?})"),
    }
}
