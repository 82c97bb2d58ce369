//! The table of an import. Checks its columns, and turns each row into a request or an error.

use std::collections::BTreeMap;

use super::cells::Cells;
use super::columns::{Column, Columns, DECLARED, Field, Table, unknown};
use super::due::Due;
use super::entry::{Entry, Outcome};
use super::settings::Settings;
use super::{date_parts, lunar, time_column};
use crate::message::{Message, listed};
use crate::spreadsheet::{Choices, Field as _, LunarColumns, Row, key};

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

    /// Checks the table as a whole. Returns a warning if one is needed.
    fn check_table(_: &List) -> Result<Option<Message>, Message> {
        Ok(None)
    }

    /// Builds the request of a row. Errors are recorded in `cells`.
    fn request(&mut self, cells: &mut Cells<'_>, id: &str, due: Option<&Due>) -> Self::Request;
}

pub struct List {
    pub table: Table,
    /// The header of a column that was recognized as the time of day by its values.
    pub found_time: Option<String>,
    lunar: LunarColumns,
    /// The warnings about columns that contradict a due time.
    conflicts: Vec<Message>,
}

impl List {
    pub fn read(bytes: &[u8], settings: &Settings) -> Result<List, Message> {
        let Choices { sheet, columns, ignored } = &settings.choices;
        let is_declared = |(field, _): &(Field, String)| DECLARED.iter().any(|(other, _)| other == field);
        let (declared, columns): (Vec<_>, Vec<_>) = columns.iter().cloned().partition(is_declared);
        let choices = Choices { sheet: sheet.clone(), columns, ignored: ignored.clone() };
        let table = Table::from_bytes(bytes, &choices)?;
        let mut list = List { table, found_time: None, lunar: LunarColumns::default(), conflicts: Vec::new() };
        let markers = list.declare(&declared)?;
        let columns = &list.table.columns;
        // The note may name a time zone, as in "(UTC)", so it must not be ignored silently.
        for field in [Field::Due, Field::Time] {
            if let Some(Column { header, has_note: true, .. }) = columns.of(field) {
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
        if let Some((_, chosen)) = choices.columns.iter().find(|(field, _)| columns.of(*field).is_none()) {
            return Err(list.missing(message!("a column {chosen:?}", "{chosen:?} 열이 없습니다.")));
        }
        if columns.of(Field::Id).is_none() {
            return Err(list.missing(message!(
                "a column id, which makes it safe to import again",
                "중복 발송을 막으려면 id(주문번호) 열이 필요합니다.",
            )));
        }
        if list.table.rows.is_empty() {
            let row = list.table.header_row();
            return Err(message!(
                "expected rows below the header in row {row}, got none",
                "머리글({row}행) 아래에 가져올 행이 없습니다.",
            ));
        }
        list.found_time = time_column::find(&mut list.table, settings)?;
        // A lone "time" column holds the date as well.
        let has_due = list.table.columns.of(Field::Due).is_some() || settings.at().is_some();
        let date = if has_due { Field::Due } else { Field::Time };
        if !markers.is_empty() && list.table.columns.of(date).is_none() {
            return Err(list.missing(message!(
                cli: "a column due, whose dates --column lunar= marks",
                "a column due, to which the lunar column applies",
                "음력 표시를 적용할 due(발송일시) 열이 필요합니다.",
            )));
        }
        list.lunar = lunar::find(&list.table, date, &markers)?;
        list.conflicts = time_column::check_conflicts(&list.table, date, settings)?;
        Ok(list)
    }

    /// Applies `--column other=HEADER`, and returns the indexes of the columns of `--column lunar=HEADER`.
    fn declare(&mut self, declared: &[(Field, String)]) -> Result<Vec<usize>, Message> {
        let mut by_name = BTreeMap::<String, Vec<usize>>::new();
        for column in self.table.columns.all().iter().filter(|_| !declared.is_empty()) {
            by_name.entry(key(&column.header)).or_default().push(column.index);
        }
        let mut markers = Vec::new();
        for (field, header) in declared {
            // A column is declared only once.
            let indexes = by_name.remove(&key(header)).unwrap_or_default();
            let is_free = || unknown(&self.table).any(|column| indexes.first() == Some(&column.index));
            match field {
                Field::Other if !indexes.is_empty() => {
                    indexes.into_iter().for_each(|index| self.table.columns.assign(index, Field::Other));
                }
                Field::Lunar if is_free() => markers.extend(indexes),
                _ => {
                    return Err(self.missing(message!(
                        "a column {header:?} that has no other field",
                        "{header:?} 열이 없거나 이미 다른 항목에 쓰이고 있습니다.",
                    )));
                }
            }
        }
        Ok(markers)
    }

    /// Returns the headers of the columns that mark the due dates as lunar or solar.
    pub fn lunar_columns(&self) -> Vec<&str> {
        self.lunar.headers()
    }

    /// Returns an error message that names the missing column and lists the existing ones.
    pub fn missing(&self, expected: Message) -> Message {
        let missing = self.table.missing(expected);
        message!(
            [missing] cli: "{missing}. --column FIELD=HEADER names a column",
            "{missing}. If a column has another header, enter a line such as id=HEADER or due=HEADER in ‘Map columns’",
            "{missing} 머리글이 다른 열을 쓰려면 ‘열 지정’ 칸에 id=고객번호, due=행사일 형식으로 한 줄씩 입력하세요.",
        )
    }

    /// Returns the warnings about rows and columns that may not be read as intended.
    pub fn warnings<K: Rows>(&self) -> Vec<Message> {
        let has_payload = K::has_payload_of_others(&self.table.columns);
        let mut warnings =
            self.table.warning_messages(|column| has_payload || K::reads(column) || self.lunar.uses(column));
        warnings.extend(self.lunar.warning());
        warnings.extend_from_slice(&self.conflicts);
        warnings.extend(K::check_table(self).ok().flatten());
        // Without such a payload, the warning about unused columns has them.
        let passed_on = date_parts::without_effect(&self.table).into_iter().filter(|_| has_payload);
        let text = message!(
            "columns that go into the payload, and do not change the due date",
            "페이로드에만 들어가고 발송일시는 바꾸지 않는 열",
        );
        warnings.extend(listed(text, passed_on.map(|column| &column.header)));
        let is_link =
            |column: &&Column| ["depends on", "parent", "concurrency key"].map(key).contains(&key(&column.header));
        let links = unknown(&self.table).filter(is_link).filter(|_| has_payload);
        let text = message!(
            cli: "columns that go into the payload, and link no triggers (`trigger schedule --batch` can)",
            "columns that go into the payload, and link no triggers",
            "페이로드에만 들어가고 트리거를 서로 연결하지는 않는 열",
        );
        warnings.extend(listed(text, links.map(|column| &column.header)));
        warnings
    }

    /// Returns the headers of the columns that make up the payload.
    pub fn payload_columns<K: Rows>(&self) -> Vec<&str> {
        let has_payload = K::has_payload_of_others(&self.table.columns);
        let others = self.table.columns.all().iter().filter(|column| column.has_header && !K::reads(column));
        others.filter(|_| has_payload).map(|column| column.header.as_str()).collect()
    }

    /// Returns an entry and a request for each row. The request of an invalid row must not be used.
    pub fn entries<K: Rows>(
        &self,
        kind: &mut K,
        settings: &Settings,
    ) -> Result<(Vec<Entry>, Vec<K::Request>), Message> {
        Ok(self.read_rows(kind, settings)?.unzip())
    }

    /// Returns only the entries, for a caller that cannot keep all requests in memory.
    pub fn check<K: Rows>(&self, kind: &mut K, settings: &Settings) -> Result<Vec<Entry>, Message> {
        Ok(self.read_rows(kind, settings)?.map(|(entry, _)| entry).collect())
    }

    /// Builds the request for the entry at this index of [`check`](Self::check).
    pub fn request<K: Rows>(&self, kind: &mut K, settings: &Settings, at: usize, entry: &Entry) -> K::Request {
        let mut cells = Cells::new(&self.table.columns, &self.table.rows[at], settings);
        kind.request(&mut cells, &entry.id, entry.due.as_ref())
    }

    fn read_rows<K: Rows>(
        &self,
        kind: &mut K,
        settings: &Settings,
    ) -> Result<impl Iterator<Item = (Entry, K::Request)>, Message> {
        let defaults = &settings.defaults;
        let is_given = |field: Field| self.table.columns.of(field).is_some() || defaults.contains_key(&field);
        if !is_given(Field::Due) && !is_given(Field::Time) {
            return Err(match date_parts::split_date(&self.table) {
                Some([Column { header: month, .. }, Column { header: day, .. }]) => message!(
                    "the date is split into columns such as {month:?} and {day:?}: join them in a column due, as in \
                     2027-02-14",
                    "날짜가 {month:?}, {day:?} 등 여러 열에 나뉘어 있습니다. 2027-02-14 형식으로 due(발송일시) 열 하나에 합치세요.",
                ),
                None => self.missing(message!(
                    cli: "a column due, or --at",
                    "a column due, or a ‘Default due time’",
                    "due(발송일시) 열이 없으면 ‘기본 발송일시’를 입력해야 합니다.",
                )),
            });
        }
        if let Some(field) = K::REQUIRED.iter().find(|field| !is_given(**field)) {
            let name = field.name();
            return Err(self.missing(match field {
                Field::Topic => message!(
                    cli: "a column topic, or --topic",
                    "a column topic, or a value in the field ‘Topic’",
                    "topic(토픽) 열이 없으면 ‘토픽’ 칸을 입력해야 합니다.",
                ),
                Field::PaymentKey => message!("a column {name}", "{name} 열이 필요합니다."),
                _ => message!(cli: "a column {name}, or --{name}", "a column {name}", "{name} 열이 필요합니다."),
            }));
        }
        K::check_table(self)?;
        let mut rows_by_id = BTreeMap::new();
        let read = move |row: &Row| {
            let mut cells = Cells::new(&self.table.columns, row, settings);
            let id = format!("{}{}", settings.id_prefix, cells.code(Field::Id, 128));
            let first = *rows_by_id.entry(id.clone()).or_insert(row.number);
            if first != row.number {
                let expected =
                    message!("another id than that of row {first}", "{first}행과 겹치지 않는 ID를 입력하세요.");
                cells.wrong(Field::Id, expected);
            }
            let due = Due::read(&mut cells, &self.lunar, settings);
            let request = kind.request(&mut cells, &id, due.as_ref());
            let defect = self.table.defect(row).map(|defect| defect.text(settings.audience).to_owned());
            let mistakes = defect.or(cells.mistakes());
            let outcome = if mistakes.is_some() { Outcome::Wrong } else { Outcome::Ready };
            (Entry { row: row.number, id, due, outcome, detail: mistakes.unwrap_or_default() }, request)
        };
        Ok(self.table.rows.iter().map(read))
    }
}
