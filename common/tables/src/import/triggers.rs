//! Imports the rows of a spreadsheet as triggers.
//!
//! `message!` takes an English and a Korean text. Before them, `cli:` gives another text for the command line, and
//! brackets list the variables that are messages themselves.

use std::collections::BTreeMap;

use input::text::{fold_lookalikes_and_trim, normalize_multiline, normalize_single_line};
use jiff::SignedDuration;
use proto::v1::{ScheduleRequest, Trigger, TriggerState, When, when};

use super::columns::{Column, Columns, Field};
use super::due::DueTime;
use super::row_cells::RowCells;
use super::table::{ImportTable, RowKind};
use crate::message::LocalizedMessage;
use crate::spreadsheet::{Field as _, normalize_header};

const PAYLOAD_BYTES_MAX: usize = 64 * 1024;
/// More topics than this in one file suggest a wrong column.
const TOPICS_WITHOUT_WARNING_MAX: usize = 128;
/// The server's limit on the topics of a namespace.
const TOPICS_PER_NAMESPACE_MAX: usize = 1_024;
/// The fields of the trigger itself. They are never collected into a JSON payload.
const TRIGGER_FIELDS: [Field; 6] = [Field::Id, Field::Due, Field::TimeOfDay, Field::Zone, Field::Topic, Field::Payload];

/// The options of an import of triggers.
pub struct TriggerImport {
    pub labels: BTreeMap<String, String>,
    /// Whether a due time may be in the past. Such a trigger fires at once.
    pub allow_past: bool,
}

impl RowKind for TriggerImport {
    type Request = ScheduleRequest;
    const REQUIRED_FIELDS: &'static [Field] = &[Field::Topic];

    fn is_request_column(column: &Column) -> bool {
        column.field.is_some_and(|field| TRIGGER_FIELDS.contains(&field))
    }

    fn builds_payload_from_columns(columns: &Columns) -> bool {
        columns.for_field(Field::Payload).is_none()
    }

    /// Each new name creates a topic, so a wrong column could use up all topics of the namespace. `Ok(Some(_))` is a
    /// warning.
    fn check_table(ImportTable { table, .. }: &ImportTable) -> Result<Option<LocalizedMessage>, LocalizedMessage> {
        let Some(column) = table.columns.for_field(Field::Topic) else { return Ok(None) };
        let mut rows_by_topic = BTreeMap::<&str, usize>::new();
        for topic in table.rows.iter().map(|row| row.cell(column.index)).filter(|topic| !topic.is_empty()) {
            *rows_by_topic.entry(topic).or_default() += 1;
        }
        let topic_count = rows_by_topic.len();
        let row_count = table.rows.len();
        let header = &column.header;
        let finding = message!(
            "the column {header:?} has {topic_count} different topics in {row_count} rows",
            "{header:?} 열의 {row_count}개 행에 서로 다른 토픽이 {topic_count}개 있습니다.",
        );
        // Only the header "topic" shows that the topics are intended. A mapping with `--column` may itself be the
        // error.
        let has_topic_header = ["topic", "토픽"].contains(&normalize_header(&column.header).as_str());
        let advice = message!(
            cli: "use --topic with --column \"other={header}\"",
            "fill in ‘Topic’, and enter other={header} in ‘Map columns’",
            "‘토픽’ 칸을 채우고 ‘열 지정’ 칸에 다음을 입력하세요: other={header}",
        );
        if topic_count <= TOPICS_WITHOUT_WARNING_MAX {
            Ok(None)
        } else if topic_count > TOPICS_PER_NAMESPACE_MAX {
            Err(message!(
                [finding, advice] "{finding}, but a namespace holds at most {TOPICS_PER_NAMESPACE_MAX}: {advice}",
                "{finding} 토픽은 네임스페이스마다 {TOPICS_PER_NAMESPACE_MAX}개까지 만들 수 있습니다. {advice}",
            ))
        } else if !has_topic_header && rows_by_topic.values().filter(|count| **count == 1).count() > row_count / 2 {
            Err(message!(
                [finding, advice]
                "{finding}, but a topic names a kind of work, not a recipient: {advice}. If these topics are intended, \
                 give the column the header topic",
                "{finding} 토픽은 받는 사람이 아니라 작업의 종류입니다. {advice}. 의도한 토픽이 맞다면 머리글을 topic으로 \
                 바꾸세요.",
            ))
        } else {
            Ok(Some(message!(
                [finding] "{finding}; a namespace holds at most {TOPICS_PER_NAMESPACE_MAX}",
                "{finding} 토픽은 네임스페이스마다 {TOPICS_PER_NAMESPACE_MAX}개까지 만들 수 있습니다.",
            )))
        }
    }

    fn build_request(&mut self, cells: &mut RowCells<'_>, id: &str, due: Option<&DueTime>) -> ScheduleRequest {
        cells.record_unexpected_value_unless(
            id.len() <= 128 && !id.starts_with("bosingak."),
            Field::Id,
            message!(
                "at most 128 characters that do not begin with bosingak.",
                "ID는 접두사를 포함해 128자 이내여야 하고 bosingak.으로 시작할 수 없습니다.",
            ),
        );
        let topic = fold_lookalikes_and_trim(cells.read_field_or_import_default(Field::Topic));
        let has_valid_characters = topic.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        let expected = message!(
            cli: "1 to 64 characters of [A-Za-z0-9._-]",
            "1 to 64 letters, digits, dots, hyphens or underscores",
            "토픽은 영문, 숫자, 마침표, 하이픈, 밑줄로 1~64자를 입력하세요.",
        );
        cells.record_unexpected_value_unless(
            has_valid_characters && (1..=64).contains(&topic.len()),
            Field::Topic,
            expected,
        );
        let payload = match cells.columns.for_field(Field::Payload) {
            Some(_) => normalize_multiline(cells.read_field_or_import_default(Field::Payload)),
            None => json_payload(cells),
        };
        let expected = message!("at most 64 KiB", "페이로드는 64 KiB 이내여야 합니다.");
        cells.record_unexpected_value_unless(payload.len() <= PAYLOAD_BYTES_MAX, Field::Payload, expected);
        // `due.local` is `None` for a time with a UTC offset.
        let when = due.map(|due| due.local.clone().map_or_else(|| when::When::At(due.to_proto()), when::When::Local));
        let id = id.to_owned();
        let payload = payload.into();
        let labels = self.labels.clone();
        let allow_past = self.allow_past;
        ScheduleRequest {
            id,
            topic,
            when: Some(When { when }),
            payload,
            labels,
            allow_past,
            ..ScheduleRequest::default()
        }
    }
}

impl TriggerImport {
    /// Names the first difference between a request and the trigger that has its id.
    pub fn first_differing_field(
        stored: &Trigger,
        request: &ScheduleRequest,
        due: &DueTime,
    ) -> Option<LocalizedMessage> {
        // A trigger whose requested time was in the past is due at its creation, and `requested_due` has the past time.
        // A trigger that has ended keeps neither `requested_due` nor its payload.
        let has_ended =
            matches!(stored.state(), TriggerState::Completed | TriggerState::Cancelled | TriggerState::Aborted);
        let fired_at_once = has_ended
            && stored.due.zip(stored.created).is_some_and(|(stored_due, created)| {
                stored_due == created && due.to_proto().seconds <= stored_due.seconds
            });
        let payload_may_be_dropped = stored.state() == TriggerState::DeadLettered && stored.payload.is_empty();
        let comparisons = [
            (stored.topic == request.topic, message!("topic", "토픽")),
            (
                fired_at_once || due.matches_stored(stored.requested_due.or(stored.due), stored.local_time.as_ref()),
                message!("time", "발송일시"),
            ),
            (has_ended || payload_may_be_dropped || stored.payload == request.payload, message!("payload", "내용")),
        ];
        comparisons.into_iter().find_map(|(is_same, field_name)| (!is_same).then_some(field_name))
    }

    /// Returns an error if a new trigger cannot be due at this distance from now. It is negative for the past.
    pub fn due_range_error(&self, until_due: SignedDuration) -> Option<LocalizedMessage> {
        if until_due.is_negative() && !self.allow_past {
            Some(message!(
                cli: "the time has passed; with --allow-past it fires at once",
                "the time has passed: correct it, or choose ‘Fire past times at once’",
                "이미 지난 시각입니다. 시각을 고치거나 ‘지난 시각은 바로 발동’을 선택하세요.",
            ))
        } else {
            let too_far = message!("the time is more than ten years ahead", "10년보다 먼 시각은 예약할 수 없습니다.");
            (until_due.as_hours() >= 3_653 * 24).then_some(too_far)
        }
    }
}

/// Builds a JSON object from the remaining non-empty cells. Known fields get their English name, whatever the header
/// is.
fn json_payload(cells: &mut RowCells<'_>) -> String {
    let mut object = BTreeMap::new();
    for column in cells.columns.all().iter().filter(|column| !TriggerImport::is_request_column(column)) {
        let value = match column.field {
            Some(field @ (Field::RecipientPhone | Field::SenderPhone)) => cells.read_phone_for_payload(field),
            Some(field @ (Field::RecipientEmail | Field::SenderEmail)) => cells.read_email(field),
            Some(field @ (Field::RecipientName | Field::SenderName)) => {
                normalize_single_line(cells.read_field_or_import_default(field))
            }
            _ => normalize_multiline(cells.read_column(column)),
        };
        let name = column
            .field
            .filter(|field| *field != Field::OtherData)
            .map_or(column.header.as_str(), |field| field.name());
        if value.is_empty() {
            continue;
        }
        let header = &column.header;
        let name = name.to_lowercase().replace(' ', "_");
        if !column.has_header && column.field.is_none() {
            let error = message!(
                cli: "it has a value but no header: add one, or pass --ignore-column {header:?}",
                "it has a value but no header: add one, or enter {header} in ‘Leave out columns’",
                "머리글이 없는 열에 값이 있습니다. 머리글을 적거나 ‘제외할 열’ 칸에 다음을 입력하세요: {header}",
            );
            cells.record_error(header, &error);
        } else if object.insert(name.clone(), value.clone()).is_some_and(|earlier| earlier != value) {
            let error = message!(
                "an earlier column is also named {name} in the payload: rename one",
                "앞의 열과 페이로드에서 쓰는 이름({name})이 같습니다. 한쪽 머리글을 바꾸세요.",
            );
            cells.record_error(header, &error);
        }
    }
    if object.is_empty() { String::new() } else { serde_json::json!(object).to_string() }
}
