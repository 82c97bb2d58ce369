//! Finds the header row, and maps its columns to fields.

use std::collections::BTreeMap;

use super::sheet::{HEAD_ROWS, Row, is_blank};

/// The meaning of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Field {
    Id,
    Due,
    Time,
    Zone,
    Topic,
    Payload,
    Name,
    Phone,
    Email,
    Message,
    Language,
    Product,
    Sender,
    SenderName,
    SenderPhone,
    SenderEmail,
    PaymentKey,
    Amount,
}

/// The accepted headers of each field, starting with the field's name. They are compared by [`key`].
#[rustfmt::skip]
const HEADERS: &[(Field, &[&str])] = &[
    (Field::Id, &["id", "trigger id", "gift id", "order id", "아이디", "주문번호", "관리번호", "예약번호"]),
    (Field::Due, &["due", "at", "date", "due date", "send at", "send date", "일시", "날짜", "발송일", "발송일자", "발송일시", "예약일", "예약일시"]),
    (Field::Time, &["time", "send time", "시간", "시각", "발송시간", "발송시각", "예약시간"]),
    (Field::Zone, &["zone", "time zone", "시간대", "타임존"]),
    (Field::Topic, &["topic", "토픽"]),
    (Field::Payload, &["payload", "페이로드"]),
    (Field::Name, &["name", "recipient", "recipient name", "이름", "성명", "받는 사람", "받는 분", "수신자", "고객명"]),
    (Field::Phone, &["phone", "phone number", "mobile", "recipient phone", "전화", "전화번호", "휴대폰", "휴대폰 번호", "휴대전화", "핸드폰", "핸드폰 번호", "연락처", "수신번호"]),
    (Field::Email, &["email", "email address", "recipient email", "이메일", "이메일 주소", "메일"]),
    (Field::Message, &["message", "메시지", "메세지", "내용", "문구"]),
    (Field::Language, &["language", "언어"]),
    (Field::Product, &["product", "product id", "상품", "상품 코드"]),
    (Field::Sender, &["sender", "sender id", "보내는 사람 id", "발신자 id"]),
    (Field::SenderName, &["sender name", "보내는 사람", "보내는 분", "발신자"]),
    (Field::SenderPhone, &["sender phone", "보내는 사람 전화번호", "발신번호"]),
    (Field::SenderEmail, &["sender email", "보내는 사람 이메일"]),
    (Field::PaymentKey, &["payment key", "결제 키"]),
    (Field::Amount, &["amount", "금액", "결제 금액"]),
];

impl Field {
    pub fn name(self) -> &'static str {
        HEADERS.iter().find(|(field, _)| *field == self).map_or("", |(_, headers)| headers[0])
    }
}

/// Normalizes a header: lower case, without spaces and punctuation.
pub fn key(header: &str) -> String {
    input::text::plain(&input::text::composed(header)).to_lowercase().replace(|c: char| !c.is_alphanumeric(), "")
}

/// Parses `--column`.
pub fn choice(text: &str) -> Result<(Field, String), String> {
    let (name, header) = text.split_once('=').ok_or("expected FIELD=HEADER, such as due=행사일")?;
    let found = HEADERS.iter().find(|(_, headers)| key(headers[0]) == key(name));
    let names = || HEADERS.iter().map(|(_, headers)| headers[0]).collect::<Vec<_>>().join(", ");
    Ok((found.ok_or_else(|| format!("expected one of the fields {}", names()))?.0, header.to_owned()))
}

/// A map from normalized headers to fields, including those of `--column`.
pub struct Names(BTreeMap<String, Field>);

impl Names {
    pub fn new(chosen: &[(Field, String)]) -> Names {
        let known = HEADERS.iter().filter(|(field, _)| !chosen.iter().any(|(other, _)| other == field));
        let known = known.flat_map(|(field, headers)| headers.iter().map(|header| (key(header), *field)));
        Names(known.chain(chosen.iter().map(|(field, header)| (key(header), *field))).collect())
    }

    /// Returns the field of a header. A note in brackets is ignored, as in `금액(원)`.
    fn field(&self, header: &str) -> Option<Field> {
        let bare = || self.0.get(&key(header.split(['(', '[']).next()?));
        self.0.get(&key(header)).or_else(bare).copied()
    }

    /// Returns the index of the first row with the most known fields, and the number of those fields.
    pub fn header(&self, rows: &[Row]) -> (usize, usize) {
        let count = |row: &Row| {
            row.cells.iter().filter_map(|cell| self.field(cell)).collect::<std::collections::BTreeSet<_>>().len()
        };
        rows.iter().take(HEAD_ROWS).map(count).enumerate().rev().max_by_key(|(_, count)| *count).unwrap_or_default()
    }
}

/// The columns that have a header.
pub struct Columns(Vec<Column>);

pub struct Column {
    pub index: usize,
    pub header: String,
    pub field: Option<Field>,
}

impl Columns {
    pub fn new(header: &Row, names: &Names) -> Result<Columns, String> {
        let mut columns: Vec<Column> = Vec::new();
        for (index, cell) in header.cells.iter().enumerate().filter(|(_, cell)| !is_blank(cell)) {
            let (header, field) = (input::text::line(cell), names.field(cell));
            if let (Some(field), Some(other)) = (field, columns.iter().find(|other| other.field == field)) {
                let (name, other) = (field.name(), &other.header);
                return Err(format!(
                    "the columns {other:?} and {header:?} both mean {name}: rename one, or choose with --column \"{name}={other}\""
                ));
            }
            // The note may name a time zone, as in "(UTC)", so it must not be ignored silently.
            if let Some(field @ (Field::Due | Field::Time)) = field
                && !names.0.contains_key(&key(cell))
            {
                let name = field.name();
                return Err(format!(
                    "the remark in the header {header:?} is not read: confirm it with --column \"{name}={header}\", and --zone if it names one"
                ));
            }
            columns.push(Column { index, header, field });
        }
        Ok(Columns(columns))
    }

    pub fn of(&self, field: Field) -> Option<&Column> {
        self.0.iter().find(|column| column.field == Some(field))
    }

    pub fn all(&self) -> &[Column] {
        &self.0
    }
}
