//! The table of an import. Checks its columns, and turns each row into a request or an error.
//!
//! `message!` takes an English and a Korean text for the console. A first text after `cli:` is the CLI's own wording.
//! Variables in a leading `[...]` are messages themselves, and are inserted in the matching language.

use std::collections::BTreeMap;

use super::columns::{Column, Columns, Field, MAPPING_ONLY_FIELDS, Table, unmapped_columns};
use super::due::DueTime;
use super::entry::{RowOutcome, RowReportEntry};
use super::row_cells::RowCells;
use super::settings::ImportSettings;
use super::{date_parts, lunar, time_column};
use crate::message::{LocalizedMessage, warning_with_list};
use crate::spreadsheet::{Field as _, LunarColumns, ReadOptions, Row, normalize_header};

/// The kind of item that the rows describe: triggers or gifts.
pub trait RowKind {
    type Request: Clone;
    /// The fields that need a column or a default, besides the id and the time.
    const REQUIRED_FIELDS: &'static [Field];

    /// Returns whether the column is a field of the request.
    fn is_request_column(column: &Column) -> bool;

    /// Returns whether the remaining columns form the payload.
    fn builds_payload_from_columns(_: &Columns) -> bool {
        false
    }

    /// Checks the table as a whole. Returns a warning if one is needed.
    fn check_table(_: &ImportTable) -> Result<Option<LocalizedMessage>, LocalizedMessage> {
        Ok(None)
    }

    /// Builds the request of a row. Errors are recorded in `cells`.
    fn build_request(&mut self, cells: &mut RowCells<'_>, id: &str, due: Option<&DueTime>) -> Self::Request;
}

/// The table of a file to import, after its columns have been mapped and checked.
pub struct ImportTable {
    pub table: Table,
    /// The header of a column that was recognized as the time of day by its values.
    pub detected_time_header: Option<String>,
    lunar_columns: LunarColumns,
    /// The warnings about columns that contradict a due time.
    conflict_warnings: Vec<LocalizedMessage>,
}

impl ImportTable {
    /// Reads a file, and finds the columns that make up the due time. The rows are checked later.
    pub fn read(bytes: &[u8], settings: &ImportSettings) -> Result<ImportTable, LocalizedMessage> {
        let ReadOptions { sheet, column_mappings: columns, ignored_headers: ignored } = &settings.read_options;
        // The mappings `lunar=HEADER` and `other=HEADER` may each name several columns. They are set aside as
        // `declared`, and applied after the table is read.
        let is_declared = |(field, _): &(Field, String)| MAPPING_ONLY_FIELDS.iter().any(|(other, _)| other == field);
        let (declared, columns): (Vec<_>, Vec<_>) = columns.iter().cloned().partition(is_declared);
        let read_options =
            ReadOptions { sheet: sheet.clone(), column_mappings: columns, ignored_headers: ignored.clone() };
        let table = Table::from_bytes(bytes, &read_options)?;
        let mut import = ImportTable {
            table,
            detected_time_header: None,
            lunar_columns: LunarColumns::default(),
            conflict_warnings: Vec::new(),
        };
        let lunar_indexes = import.apply_lunar_and_other_mappings(&declared)?;
        import.check_layout(&read_options)?;
        import.detected_time_header = time_column::detect_and_assign(&mut import.table, settings)?;
        // A lone "time" column holds the date as well.
        let has_due = import.table.columns.for_field(Field::Due).is_some() || settings.default_due().is_some();
        let date_field = if has_due { Field::Due } else { Field::TimeOfDay };
        if !lunar_indexes.is_empty() && import.table.columns.for_field(date_field).is_none() {
            return Err(import.missing_column_error(message!(
                cli: "a column due, whose dates --column lunar= marks",
                "a column due, to which the lunar column applies",
                "음력 표시를 적용할 due(발송일시) 열이 필요합니다.",
            )));
        }
        import.lunar_columns = lunar::find_marker_columns(&import.table, date_field, &lunar_indexes)?;
        import.conflict_warnings = time_column::check_conflicting_time_columns(&import.table, date_field, settings)?;
        Ok(import)
    }

    /// Fails if a header is ambiguous, an explicitly mapped column or the id column is missing, or there are no rows.
    fn check_layout(&self, read_options: &ReadOptions<Field>) -> Result<(), LocalizedMessage> {
        let columns = &self.table.columns;
        // A note in a header may name a time zone, as in "due (UTC)", so it must not be ignored silently.
        for field in [Field::Due, Field::TimeOfDay] {
            if let Some(Column { header, has_bracketed_note: true, .. }) = columns.for_field(field) {
                let name = field.name();
                return Err(message!(
                    cli: "the remark in the header {header:?} is not read: confirm it with --column \
                          \"{name}={header}\", and --zone if it names one",
                    "the remark in the header {header:?} is not read: confirm it by entering {name}={header} in ‘Map \
                     columns’. If it names a time zone, choose that in Settings",
                    "머리글 {header:?}의 괄호 안 내용은 읽지 않습니다. 시간대를 뜻한다면 설정에서 그 시간대를 선택하세요. \
                     확인했으면 ‘열 지정’ 칸에 다음을 입력하세요: {name}={header}",
                ));
            }
        }
        if let Some((_, chosen)) =
            read_options.column_mappings.iter().find(|(field, _)| columns.for_field(*field).is_none())
        {
            return Err(self.missing_column_error(message!("a column {chosen:?}", "{chosen:?} 열이 없습니다.")));
        }
        if columns.for_field(Field::Id).is_none() {
            return Err(self.missing_column_error(message!(
                "a column id, which makes it safe to import again",
                "중복 발송을 막으려면 id(주문번호) 열이 필요합니다.",
            )));
        }
        if self.table.rows.is_empty() {
            let row = self.table.header_row_number();
            return Err(message!(
                "expected rows below the header in row {row}, got none",
                "머리글({row}행) 아래에 가져올 행이 없습니다.",
            ));
        }
        Ok(())
    }

    /// Marks the columns of `--column other=HEADER` as plain data. Returns the indexes of the columns of `--column
    /// lunar=HEADER`, which say whether a date is lunar.
    fn apply_lunar_and_other_mappings(&mut self, declared: &[(Field, String)]) -> Result<Vec<usize>, LocalizedMessage> {
        let mut indexes_by_header = BTreeMap::<String, Vec<usize>>::new();
        for column in self.table.columns.all().iter().filter(|_| !declared.is_empty()) {
            indexes_by_header.entry(normalize_header(&column.header)).or_default().push(column.index);
        }
        let mut lunar_indexes = Vec::new();
        for (field, header) in declared {
            // A column is declared only once.
            let indexes = indexes_by_header.remove(&normalize_header(header)).unwrap_or_default();
            let is_unmapped = || unmapped_columns(&self.table).any(|column| indexes.first() == Some(&column.index));
            match field {
                Field::OtherData if !indexes.is_empty() => {
                    indexes.into_iter().for_each(|index| self.table.columns.assign_field(index, Field::OtherData));
                }
                Field::LunarMarker if is_unmapped() => lunar_indexes.extend(indexes),
                _ => {
                    return Err(self.missing_column_error(message!(
                        "a column {header:?} that has no other field",
                        "{header:?} 열이 없거나 이미 다른 항목에 쓰이고 있습니다.",
                    )));
                }
            }
        }
        Ok(lunar_indexes)
    }

    /// Returns the headers of the columns that mark the due dates as lunar or solar.
    pub fn lunar_marker_headers(&self) -> Vec<&str> {
        self.lunar_columns.applied_marker_headers()
    }

    /// Returns an error message that names the missing column and lists the existing ones.
    pub fn missing_column_error(&self, expected: LocalizedMessage) -> LocalizedMessage {
        let missing = self.table.missing_column_error(expected);
        message!(
            [missing] cli: "{missing}. --column FIELD=HEADER names a column",
            "{missing}. If a column has another header, enter a line such as id=HEADER or due=HEADER in ‘Map columns’",
            "{missing} 머리글이 다른 열을 쓰려면 ‘열 지정’ 칸에 id=고객번호, due=행사일 형식으로 한 줄씩 입력하세요.",
        )
    }

    /// Returns the warnings about rows and columns that may not be read as intended.
    pub fn warnings<K: RowKind>(&self) -> Vec<LocalizedMessage> {
        let has_payload = K::builds_payload_from_columns(&self.table.columns);
        // The closure returns whether a column is used.
        let mut warnings = self.table.warning_messages(|column| {
            has_payload || K::is_request_column(column) || self.lunar_columns.applies_or_warns_about(column)
        });
        warnings.extend(self.lunar_columns.warning());
        warnings.extend_from_slice(&self.conflict_warnings);
        warnings.extend(K::check_table(self).ok().flatten());
        // If these columns do not go into the payload, the warning about unused columns already lists them.
        let ineffective_columns = date_parts::ineffective_date_columns(&self.table).into_iter().filter(|_| has_payload);
        let text = message!(
            "columns that go into the payload, and do not change the due date",
            "페이로드에만 들어가고 발송일시는 바꾸지 않는 열",
        );
        warnings.extend(warning_with_list(text, ineffective_columns.map(|column| &column.header)));
        let is_link = |column: &&Column| {
            ["depends on", "parent", "concurrency key"]
                .map(normalize_header)
                .contains(&normalize_header(&column.header))
        };
        let links = unmapped_columns(&self.table).filter(is_link).filter(|_| has_payload);
        let text = message!(
            cli: "columns that go into the payload, and link no triggers (`trigger schedule --batch` can)",
            "columns that go into the payload, and link no triggers",
            "페이로드에만 들어가고 트리거를 서로 연결하지는 않는 열",
        );
        warnings.extend(warning_with_list(text, links.map(|column| &column.header)));
        warnings
    }

    /// Returns the headers of the columns that make up the payload.
    pub fn payload_headers<K: RowKind>(&self) -> Vec<&str> {
        let has_payload = K::builds_payload_from_columns(&self.table.columns);
        let others =
            self.table.columns.all().iter().filter(|column| column.has_header && !K::is_request_column(column));
        others.filter(|_| has_payload).map(|column| column.header.as_str()).collect()
    }

    /// Returns a report entry and a request for each row. The request of an invalid row must not be used.
    pub fn entries_and_requests<K: RowKind>(
        &self,
        kind: &mut K,
        settings: &ImportSettings,
    ) -> Result<(Vec<RowReportEntry>, Vec<K::Request>), LocalizedMessage> {
        Ok(self.read_rows(kind, settings)?.unzip())
    }

    /// Returns only the entries, for a caller that cannot keep all requests in memory.
    pub fn check_rows<K: RowKind>(
        &self,
        kind: &mut K,
        settings: &ImportSettings,
    ) -> Result<Vec<RowReportEntry>, LocalizedMessage> {
        Ok(self.read_rows(kind, settings)?.map(|(entry, _)| entry).collect())
    }

    /// Builds the request for the entry at this index in the result of [`check_rows`](Self::check_rows).
    pub fn build_request<K: RowKind>(
        &self,
        kind: &mut K,
        settings: &ImportSettings,
        index: usize,
        entry: &RowReportEntry,
    ) -> K::Request {
        let mut cells = RowCells::new(&self.table.columns, &self.table.rows[index], settings);
        kind.build_request(&mut cells, &entry.id, entry.due.as_ref())
    }

    /// Fails unless the due time and each required field have a column or a default.
    fn check_required_fields<K: RowKind>(&self, settings: &ImportSettings) -> Result<(), LocalizedMessage> {
        let defaults = &settings.defaults;
        let is_given = |field: Field| self.table.columns.for_field(field).is_some() || defaults.contains_key(&field);
        if !is_given(Field::Due) && !is_given(Field::TimeOfDay) {
            return Err(match date_parts::month_and_day_columns(&self.table) {
                Some([Column { header: month, .. }, Column { header: day, .. }]) => message!(
                    "the date is split into columns such as {month:?} and {day:?}: join them in a column due, as in \
                     2027-02-14",
                    "날짜가 {month:?}, {day:?} 등 여러 열에 나뉘어 있습니다. 2027-02-14 형식으로 due(발송일시) 열 하나에 합치세요.",
                ),
                None => self.missing_column_error(message!(
                    cli: "a column due, or --at",
                    "a column due, or a ‘Default due time’",
                    "due(발송일시) 열이 없으면 ‘기본 발송일시’를 입력해야 합니다.",
                )),
            });
        }
        if let Some(field) = K::REQUIRED_FIELDS.iter().find(|field| !is_given(**field)) {
            let name = field.name();
            return Err(self.missing_column_error(match field {
                Field::Topic => message!(
                    cli: "a column topic, or --topic",
                    "a column topic, or a value in the field ‘Topic’",
                    "topic(토픽) 열이 없으면 ‘토픽’ 칸을 입력해야 합니다.",
                ),
                Field::PaymentKey => message!("a column {name}", "{name} 열이 필요합니다."),
                _ => message!(cli: "a column {name}, or --{name}", "a column {name}", "{name} 열이 필요합니다."),
            }));
        }
        Ok(())
    }

    fn read_rows<K: RowKind>(
        &self,
        kind: &mut K,
        settings: &ImportSettings,
    ) -> Result<impl Iterator<Item = (RowReportEntry, K::Request)>, LocalizedMessage> {
        self.check_required_fields::<K>(settings)?;
        K::check_table(self)?;
        let mut rows_by_id = BTreeMap::new();
        let read_row = move |row: &Row| {
            let mut cells = RowCells::new(&self.table.columns, row, settings);
            // 128 is the length limit.
            let id = format!("{}{}", settings.id_prefix, cells.read_identifier(Field::Id, 128));
            let first_row = *rows_by_id.entry(id.clone()).or_insert(row.number);
            if first_row != row.number {
                let expected =
                    message!("another id than that of row {first_row}", "{first_row}행과 겹치지 않는 ID를 입력하세요.");
                cells.record_unexpected_value(Field::Id, expected);
            }
            let due = DueTime::read(&mut cells, &self.lunar_columns, settings);
            let request = kind.build_request(&mut cells, &id, due.as_ref());
            let defect = self.table.row_structure_error(row).map(|defect| defect.text(settings.audience).to_owned());
            let errors = defect.or(cells.into_error_text());
            let outcome = if errors.is_some() { RowOutcome::Invalid } else { RowOutcome::ReadyToSend };
            (RowReportEntry { row_number: row.number, id, due, outcome, detail: errors.unwrap_or_default() }, request)
        };
        Ok(self.table.rows.iter().map(read_row))
    }
}
