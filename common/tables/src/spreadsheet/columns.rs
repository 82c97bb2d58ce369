//! Finds the header row, and maps its columns to fields.

use std::collections::{BTreeMap, BTreeSet};

use super::row::Row;
use super::sheet::{HEADER_SEARCH_ROWS, column_letters};
use crate::message::LocalizedMessage;

/// The meaning of a column. Each kind of table has an enum of its fields.
pub trait Field: Copy + Ord + 'static {
    /// The accepted headers of each field, starting with the field's name. They are compared by [`normalize_header`].
    /// The first field is the one that identifies a row.
    const HEADERS: &'static [(Self, &'static [&'static str])];
    /// The fields that hold dates.
    const DATE_FIELDS: &'static [Self] = &[];
    /// The maximum number of rows below the header.
    const ROWS_MAX: usize = 100_000;

    fn name(self) -> &'static str {
        Self::HEADERS.iter().find(|(field, _)| *field == self).map_or("", |(_, headers)| headers[0])
    }
}

/// The user's choices of what to read.
pub struct ReadOptions<F> {
    /// The name of the sheet to read (`--sheet`). With `None`, the sheet is chosen by its headers.
    pub sheet: Option<String>,
    /// Fields for which the user has named the column, each with that column's header.
    pub column_mappings: Vec<(F, String)>,
    /// The headers of columns to leave out.
    pub ignored_headers: Vec<String>,
}

impl<F> ReadOptions<F> {
    pub fn for_sheet(sheet: Option<&str>) -> Self {
        ReadOptions { sheet: sheet.map(str::to_owned), column_mappings: Vec::new(), ignored_headers: Vec::new() }
    }
}

/// Normalizes a header: lower case, without spaces and punctuation.
pub fn normalize_header(header: &str) -> String {
    input::text::fold_lookalikes_and_trim(&input::text::to_nfc(header))
        .to_lowercase()
        .replace(|c: char| !c.is_alphanumeric(), "")
}

/// A map from normalized headers to fields, including the user's choices.
pub(super) struct FieldsByHeader<F>(BTreeMap<String, F>);

impl<F: Field> FieldsByHeader<F> {
    pub fn new(user_mappings: &[(F, String)]) -> Self {
        let known = F::HEADERS.iter().filter(|(field, _)| !user_mappings.iter().any(|(other, _)| other == field));
        let known = known.flat_map(|(field, headers)| headers.iter().map(|header| (normalize_header(header), *field)));
        FieldsByHeader(
            known.chain(user_mappings.iter().map(|(field, header)| (normalize_header(header), *field))).collect(),
        )
    }

    /// Returns the field of a header. A note in brackets is ignored, as in `금액(원)`.
    fn field(&self, header: &str) -> Option<F> {
        // Normalizing long texts in the first rows would be slow.
        if header.len() > 1_000 {
            return None;
        }
        let without_note = || self.0.get(&normalize_header(header.split(['(', '[']).next()?));
        self.0.get(&normalize_header(header)).or_else(without_note).copied()
    }

    /// Returns the index of the first row with the most known fields, and the number of those fields.
    pub fn header_index_and_field_count(&self, rows: &[Row]) -> (usize, usize) {
        let count_fields =
            |row: &Row| row.filled_cells().filter_map(|cell| self.field(cell)).collect::<BTreeSet<_>>().len();
        rows.iter()
            .take(HEADER_SEARCH_ROWS)
            .map(count_fields)
            .enumerate()
            .rev()
            .max_by_key(|(_, field_count)| *field_count)
            .unwrap_or_default()
    }
}

/// The columns that have a header or a value, from left to right.
pub struct Columns<F>(Vec<Column<F>>);

pub struct Column<F> {
    pub index: usize,
    /// The header, or a name such as `column C` if there is none.
    pub header: String,
    pub has_header: bool,
    /// Whether the field was found only by ignoring a note in brackets.
    pub has_bracketed_note: bool,
    pub field: Option<F>,
}

impl<F: Field> Columns<F> {
    /// Reads the first `width` columns.
    pub(super) fn new(
        header: &Row,
        rows: &[Row],
        width: usize,
        read_options: &ReadOptions<F>,
    ) -> Result<Self, LocalizedMessage> {
        let fields_by_header = FieldsByHeader::new(&read_options.column_mappings);
        let headerless_columns: BTreeSet<usize> =
            rows.iter().flat_map(Row::filled_columns).fold(BTreeSet::new(), |mut indexes, index| {
                indexes.extend(header.cell(index).is_empty().then_some(index));
                indexes
            });
        let mut columns: Vec<Column<F>> = Vec::new();
        for index in (0..width).filter(|index| !header.cell(*index).is_empty() || headerless_columns.contains(index)) {
            let has_header = !headerless_columns.contains(&index);
            let header = if has_header {
                input::text::normalize_single_line(header.cell(index))
            } else {
                format!("column {}", column_letters(index))
            };
            let field = fields_by_header.field(&header);
            let has_note = field.is_some() && !fields_by_header.0.contains_key(&normalize_header(&header));
            // Exports often start with a column of row numbers that has no header. It is left out.
            if has_header || field.is_some() || index > 0 || !is_row_number_column(rows) {
                columns.push(Column { index, header, has_header, has_bracketed_note: has_note, field });
            }
        }
        let is_named = |column: &Column<F>, name: &String| normalize_header(name) == normalize_header(&column.header);
        if let Some(name) =
            read_options.ignored_headers.iter().find(|name| !columns.iter().any(|column| is_named(column, name)))
        {
            let row = header.number;
            return Err(message!(
                "expected a column {name:?} to ignore, but row {row} has none",
                "‘제외할 열’에 적은 {name:?} 열이 머리글({row}행)에 없습니다.",
            ));
        }
        columns.retain(|column| !read_options.ignored_headers.iter().any(|name| is_named(column, name)));
        let mut columns = Columns(columns);
        columns.resolve_duplicates(rows)?;
        Ok(columns)
    }

    /// Leaves each field with one column. Fails if two columns are equally good and differ.
    fn resolve_duplicates(&mut self, rows: &[Row]) -> Result<(), LocalizedMessage> {
        let exactly_named: BTreeSet<F> =
            self.0.iter().filter(|column| !column.has_bracketed_note).filter_map(|other| other.field).collect();
        let mut kept: Vec<Column<F>> = Vec::new();
        for mut column in std::mem::take(&mut self.0) {
            column.field = column.field.filter(|field| !column.has_bracketed_note || !exactly_named.contains(field));
            let first =
                column.field.and_then(|field| Some((field, kept.iter().find(|other| other.field == Some(field))?)));
            let Some((field, first)) = first else {
                kept.push(column);
                continue;
            };
            if let Some(row) = rows.iter().find(|row| row.cell(first.index) != row.cell(column.index)) {
                let left = &first.header;
                let right = &column.header;
                let name = field.name();
                let row = row.number;
                return Err(message!(
                    "the columns {left:?} and {right:?} both mean {name}, and differ in row {row}: rename one",
                    "{left:?} 열과 {right:?} 열은 같은 항목({name})인데 {row}행의 값이 서로 다릅니다. 한쪽 머리글을 바꾸세요.",
                ));
            }
        }
        self.0 = kept;
        Ok(())
    }

    pub fn for_field(&self, field: F) -> Option<&Column<F>> {
        self.0.iter().find(|column| column.field == Some(field))
    }

    pub fn all(&self) -> &[Column<F>] {
        &self.0
    }

    /// Gives a field to the column with this index, for a caller that recognizes the column by its values.
    pub fn assign_field(&mut self, index: usize, field: F) {
        self.0.iter_mut().filter(|column| column.index == index).for_each(|column| column.field = Some(field));
    }
}

/// Returns whether the first column counts the rows from 0 or 1.
fn is_row_number_column(rows: &[Row]) -> bool {
    (0..=1).any(|start: usize| (start..).zip(rows).all(|(number, row)| row.cell(0).parse::<usize>() == Ok(number)))
}
