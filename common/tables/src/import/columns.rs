//! The fields of an import, and the headers that name them.

use crate::message::LocalizedMessage;
use crate::spreadsheet::{self, normalize_header};

pub type Column = spreadsheet::Column<Field>;
pub type Columns = spreadsheet::Columns<Field>;
pub type Table = spreadsheet::Table<Field>;

/// The meaning of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Field {
    Id,
    /// The due date, with or without a time of day.
    Due,
    /// The time of day, in a column of its own. It may also hold the date if there is no `Due` column.
    TimeOfDay,
    Zone,
    Topic,
    Payload,
    /// The name of a gift's recipient.
    RecipientName,
    RecipientPhone,
    RecipientEmail,
    Message,
    Language,
    Product,
    /// The sender's id.
    SenderId,
    SenderName,
    SenderPhone,
    SenderEmail,
    /// The provider's id of the payment.
    PaymentKey,
    Amount,
    /// A column that marks the due dates as lunar. Only the user's mapping (`--column lunar=HEADER`) has this value: it
    /// is never assigned to a [`Column`].
    LunarMarker,
    /// A column that the user declared as ordinary data (`--column other=HEADER`), even if it looks like a part of the
    /// due date.
    OtherData,
}

/// The accepted headers of each field, starting with the field's name. They are compared by [`normalize_header`].
#[rustfmt::skip]
const HEADERS: &[(Field, &[&str])] = &[
    (Field::Id, &["id", "trigger id", "gift id", "order id", "아이디", "주문번호", "관리번호", "예약번호"]),
    (Field::Due, &["due", "at", "date", "due date", "send at", "send date", "일시", "날짜", "발송일", "발송일자", "발송일시", "예약일", "예약일시"]),
    (Field::TimeOfDay, &["time", "send time", "시간", "시각", "발송시간", "발송시각", "예약시간"]),
    (Field::Zone, &["zone", "time zone", "시간대", "타임존"]),
    (Field::Topic, &["topic", "토픽"]),
    (Field::Payload, &["payload", "페이로드"]),
    (Field::RecipientName, &["name", "recipient", "recipient name", "이름", "성명", "받는 사람", "받는 분", "수신자", "고객명"]),
    (Field::RecipientPhone, &["phone", "phone number", "mobile", "recipient phone", "전화", "전화번호", "휴대폰", "휴대폰 번호", "휴대전화", "핸드폰", "핸드폰 번호", "연락처", "수신번호"]),
    (Field::RecipientEmail, &["email", "email address", "recipient email", "이메일", "이메일 주소", "메일"]),
    (Field::Message, &["message", "메시지", "메세지", "내용", "문구"]),
    (Field::Language, &["language", "언어"]),
    (Field::Product, &["product", "product id", "상품", "상품 코드"]),
    (Field::SenderId, &["sender", "sender id", "보내는 사람 id", "발신자 id"]),
    (Field::SenderName, &["sender name", "보내는 사람", "보내는 분", "발신자"]),
    (Field::SenderPhone, &["sender phone", "보내는 사람 전화번호", "발신번호"]),
    (Field::SenderEmail, &["sender email", "보내는 사람 이메일"]),
    (Field::PaymentKey, &["payment key", "결제 키"]),
    (Field::Amount, &["amount", "금액", "결제 금액"]),
];

/// The fields that no header selects by itself, with their names in the CLI's `--column FIELD=HEADER`. The user may map
/// several columns to each of them.
pub(super) const MAPPING_ONLY_FIELDS: [(Field, &str); 2] = [(Field::LunarMarker, "lunar"), (Field::OtherData, "other")];

impl spreadsheet::Field for Field {
    const HEADERS: &'static [(Field, &'static [&'static str])] = HEADERS;
    const DATE_FIELDS: &'static [Field] = &[Field::Due];
}

/// Returns the columns that have no field.
pub(super) fn unmapped_columns(table: &Table) -> impl Iterator<Item = &Column> {
    table.columns.all().iter().filter(|column| column.field.is_none())
}

/// Parses `FIELD=HEADER`, the value of `--column`.
pub fn parse_mapping(text: &str) -> Result<(Field, String), LocalizedMessage> {
    let malformed =
        message!("expected FIELD=HEADER, such as due=행사일", "due=행사일처럼 ‘항목=머리글’ 형식으로 입력하세요.");
    let (name, header) = text.split_once('=').ok_or(malformed)?;
    let fields = || HEADERS.iter().map(|(field, headers)| (*field, headers[0])).chain(MAPPING_ONLY_FIELDS);
    let named_field = fields().find(|(_, field_name)| normalize_header(field_name) == normalize_header(name));
    let names = fields().map(|(_, name)| name).collect::<Vec<_>>().join(", ");
    let unknown_field = message!("expected one of the fields {names}", "등호 앞에 쓸 수 있는 항목은 {names}입니다.");
    Ok((named_field.ok_or(unknown_field)?.0, header.to_owned()))
}

/// Returns the advice for a column that looks like a part of the due date, but may be ordinary data. It continues a
/// sentence after "or".
pub(super) fn advice_to_treat_as_data(header: &str) -> LocalizedMessage {
    // The texts are for the CLI, the console in English, and the console in Korean.
    message!(
        cli: "pass --column \"other={header}\" if it does not concern the due date",
        "enter other={header} in ‘Map columns’ if it does not concern the due date",
        "발송일시와 관계없는 열이라면 ‘열 지정’ 칸에 다음을 입력하세요: other={header}",
    )
}
