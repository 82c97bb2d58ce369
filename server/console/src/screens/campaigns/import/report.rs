//! The result of a dry run or an import, on the page and as a file.

use std::collections::BTreeMap;

use base64::Engine;
use input::number::format_with_commas;
use tables::import::entry::{RowOutcome, RowReportEntry, to_csv, to_translated_csv};
use tables::import::triggers::TriggerImport;
use tables::message::Audience;

use super::form::{MESSAGE_CHARS_MAX, translate_message};
use super::rows::ImportRows;
use crate::context::Cx;
use crate::format::to_proto_time;
use crate::view::{Block, Cell, Figure, Notice, NoticeLine, Tone};

const PROBLEM_ROWS_SHOWN_MAX: usize = 50;
/// The limit on the ids and error texts of invalid rows in the result file, which is embedded in the page.
const ERROR_DETAILS_BYTES_MAX: usize = 16 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ImportStage {
    /// Nothing is sent, because some rows are invalid.
    HasInvalidRows,
    /// The dry run has passed.
    AwaitingConfirmation,
    ConfirmedAndRun,
}

/// Returns the blocks of the result. `topic_warning` is the warning about its topics.
pub fn blocks(cx: &Cx, rows: &ImportRows, stage: ImportStage, topic_warning: Option<Notice>) -> Vec<Block> {
    let mut blocks = vec![summary(cx, rows, stage).into()];
    blocks.extend(topic_warning.map(Block::from));
    blocks.extend(cancelled_rows_warning(cx, rows).filter(|_| stage != ImportStage::ConfirmedAndRun).map(Block::from));
    blocks.extend(dead_letters_warning(cx, rows).map(Block::from));
    if !rows.warnings.is_empty() {
        let title =
            cx.t("파일을 이렇게 읽었습니다. 의도와 맞는지 확인하세요.", "Check that the file was read as you intend.");
        blocks.push(
            Notice::new(Tone::Warning, title, rows.warnings.iter().map(|warning| translate_message(cx, warning)))
                .into(),
        );
    }
    blocks.extend([outcome_counts_block(cx, rows, stage), file_details_block(cx, rows)]);
    let problem_rows: Vec<&RowReportEntry> =
        rows.entries.iter().filter(|entry| !entry.outcome.is_ready_or_imported()).collect();
    if !problem_rows.is_empty() {
        let row = |entry: &&RowReportEntry| {
            let cells = [
                Cell::text(entry.row_number.to_string()),
                Cell::Id(input::text::truncate_to_code_points(&entry.id, 60).into()),
                Cell::Badge(Tone::Bad, outcome_name(cx, entry.outcome).into()),
                Cell::text(&entry.detail),
            ];
            // The first element is the table row's key.
            (entry.row_number.to_string(), cells)
        };
        let headers = [cx.t("행", "Row"), "ID", cx.t("결과", "Result"), cx.t("원인", "Cause")];
        let label = cx.t("문제가 있는 행", "Rows with problems");
        // The last argument is the text for a table without rows, which cannot occur here.
        blocks.push(Block::table(label, headers, problem_rows.iter().take(PROBLEM_ROWS_SHOWN_MAX).map(row), ""));
    }
    if problem_rows.len() > PROBLEM_ROWS_SHOWN_MAX {
        let text = cx.t("나머지 행은 결과 파일에 있습니다.", "The result file lists the other rows.");
        blocks.push(Block::Text(text.into()));
    }
    blocks
}

fn summary(cx: &Cx, rows: &ImportRows, stage: ImportStage) -> Notice {
    let count = cx.format_trigger_count(rows.count_with_outcome(RowOutcome::Scheduled) as u64);
    let (tone, title) = match stage {
        ImportStage::ConfirmedAndRun
            if rows.count_with_outcome(RowOutcome::EffectUnknown) + rows.count_with_outcome(RowOutcome::NotSent)
                > 0 =>
        {
            (
                Tone::Bad,
                tr!(
                    cx,
                    "{count}만 예약했습니다. 같은 파일을 다시 가져오면 나머지를 예약합니다.",
                    "Scheduled only {count}. Import the same file again for the rest."
                ),
            )
        }
        ImportStage::ConfirmedAndRun if rows.count_with_outcome(RowOutcome::Rejected) > 0 => (
            Tone::Bad,
            tr!(
                cx,
                "{count}만 예약했습니다. 아래 행은 거부되었습니다.",
                "Scheduled only {count}. The rows below were rejected."
            ),
        ),
        ImportStage::ConfirmedAndRun => (Tone::Good, tr!(cx, "{count}를 예약했습니다.", "Scheduled {count}.")),
        ImportStage::HasInvalidRows => (
            Tone::Bad,
            tr!(
                cx,
                "아무것도 예약하지 않았습니다. 잘못된 행을 고친 뒤 파일을 다시 선택하세요.",
                "Nothing is scheduled. Correct the wrong rows, and choose the file again."
            ),
        ),
        ImportStage::AwaitingConfirmation if rows.count_with_outcome(RowOutcome::ReadyToSend) == 0 => {
            (Tone::Info, tr!(cx, "새로 예약할 행이 없습니다.", "The file has no new rows."))
        }
        ImportStage::AwaitingConfirmation => (
            Tone::Info,
            tr!(
                cx,
                "아직 예약하지 않았습니다. 시각을 확인한 뒤 아래 버튼을 누르세요.",
                "Nothing is scheduled yet. Check the times, and confirm below."
            ),
        ),
    };
    let conflict = rows.conflicting_campaign_and_topic.as_ref().map(|(name, topic)| {
        let text = tr!(
            cx,
            "이 파일의 ID가 {name} 캠페인에 이미 예약되어 있습니다. 그 캠페인을 이 파일로 바꾸려면 먼저 취소하세요.",
            "The campaign {name} has scheduled ids of this file. To replace it with this file, cancel it first.",
        );
        let params = [
            ("topic", topic.as_str()),
            ("label", &crate::search_text::format_label("campaign", name)),
            ("action", "cancel"),
        ];
        NoticeLine::new(
            text,
            cx.link_if_permitted(tr!(cx, "{name} 캠페인 취소", "Cancel the campaign {name}"), "bulk", &params),
        )
    });
    Notice::new(tone, title, conflict)
}

/// Returns the warning about rows that were cancelled, with the history of the first.
fn cancelled_rows_warning(cx: &Cx, rows: &ImportRows) -> Option<Notice> {
    let RowReportEntry { row_number: row, detail, .. } =
        &rows.entries[*rows.restartable_cancelled_rows.keys().next()?];
    let count = cx.format_count_with_unit(rows.restartable_cancelled_rows.len() as u64, "개", "row");
    let title = tr!(cx, "이전에 취소된 행: {count}", "Cancelled before: {count}");
    let advice = tr!(
        cx,
        "다시 예약하면 이 파일의 내용으로 발송됩니다. 수신 거부 등으로 일부러 취소한 행은 파일에서 빼세요.",
        "If you schedule them again, they are sent as this file has them. Remove any that were cancelled on purpose, \
         for example after an opt-out.",
    );
    let example = tr!(cx, "예를 들어 {row}행은 {detail}", "Row {row}, for example: {detail}");
    Some(Notice::new(Tone::Warning, title, [advice, example]))
}

/// Returns the warning about rows that have failed, which a repeated import does not send.
fn dead_letters_warning(cx: &Cx, rows: &ImportRows) -> Option<Notice> {
    let count = cx.format_count_with_unit(rows.dead_letter_count, "개", "row");
    let advice = tr!(
        cx,
        "같은 파일을 다시 가져와도 발송되지 않습니다. 운영자에게 재처리를 요청하거나, 파일에 그 행만 남기고 ‘ID 접두사’를 \
         입력하세요. 어느 행인지는 결과 파일에 있습니다.",
        "Importing the same file does not send them. Ask an operator to requeue them, or keep only those rows in the \
         file and enter a ‘Prefix for ids’. The result file shows which they are.",
    );
    let title = tr!(cx, "발송에 실패한 행: {count}", "Failed before: {count}");
    (rows.dead_letter_count > 0).then(|| Notice::new(Tone::Warning, title, [advice]))
}

fn outcome_counts_block(cx: &Cx, rows: &ImportRows, stage: ImportStage) -> Block {
    let success_outcome =
        if stage == ImportStage::ConfirmedAndRun { RowOutcome::Scheduled } else { RowOutcome::ReadyToSend };
    let mut counts = BTreeMap::from([(success_outcome, 0), (RowOutcome::AlreadyExists, 0), (RowOutcome::Invalid, 0)]);
    for (index, entry) in rows.entries.iter().enumerate() {
        let is_cancelled =
            entry.outcome == RowOutcome::ReadyToSend && rows.restartable_cancelled_rows.contains_key(&index);
        *counts.entry(if is_cancelled { RowOutcome::CancelledEarlier } else { entry.outcome }).or_default() += 1;
    }
    Block::figures(
        counts.into_iter().map(|(outcome, count)| Figure::new(outcome_name(cx, outcome), format_with_commas(count))),
    )
}

fn file_details_block(cx: &Cx, rows: &ImportRows) -> Block {
    let good_rows = || rows.entries.iter().filter(|entry| entry.outcome.is_ready_or_imported());
    let due_times = || good_rows().filter_map(|entry| Some(entry.due.as_ref()?.timestamp()));
    let truncated_cell = |text: &str| Cell::text(input::text::truncate_to_code_points(text, MESSAGE_CHARS_MAX));
    let table = &rows.file.table;
    let topics = Vec::from_iter(rows.topics.iter().map(String::as_str));
    Block::non_empty_facts([
        (cx.t("토픽", "Topics"), Cell::text(input::text::truncate_to_code_points(&topics.join(", "), 300))),
        (cx.t("첫 예정 시각", "First due"), Cell::Text(cx.format_long_time(due_times().min().and_then(to_proto_time)))),
        (
            cx.t("마지막 예정 시각", "Last due"),
            Cell::Text(cx.format_long_time(due_times().max().and_then(to_proto_time))),
        ),
        (
            cx.t("시각을 읽은 열", "Column with the time of day"),
            truncated_cell(table.detected_time_header.as_deref().unwrap_or_default()),
        ),
        (
            cx.t("음력 여부를 읽은 열", "Columns that mark lunar dates"),
            truncated_cell(&table.lunar_marker_headers().join(", ")),
        ),
        (
            cx.t("페이로드가 되는 열", "Columns of the payload"),
            truncated_cell(&table.payload_headers::<TriggerImport>().join(", ")),
        ),
        (
            cx.t("첫 행의 페이로드", "Payload of the first row"),
            Cell::Id(rows.first_payload_preview.clone().unwrap_or_default()),
        ),
    ])
}

fn outcome_name(cx: &Cx, outcome: RowOutcome) -> &'static str {
    let (korean, english) = outcome_names(outcome);
    cx.t(korean, english)
}

fn outcome_names(outcome: RowOutcome) -> (&'static str, &'static str) {
    match outcome {
        RowOutcome::ReadyToSend => ("예약 가능", "Ready"),
        RowOutcome::Scheduled | RowOutcome::GiftReserved => ("예약됨", "Scheduled"),
        RowOutcome::AlreadyExists => ("이미 있음", "Existing"),
        RowOutcome::CancelledEarlier => ("이전에 취소됨", "Cancelled before"),
        RowOutcome::AbortedEarlier => ("중단됨", "Aborted"),
        RowOutcome::Invalid => ("잘못됨", "Wrong"),
        RowOutcome::Rejected | RowOutcome::GiftFailed => ("거부됨", "Rejected"),
        RowOutcome::EffectUnknown | RowOutcome::PaymentPending => ("알 수 없음", "Unknown"),
        RowOutcome::NotSent => ("보내지 않음", "Not sent"),
    }
}

/// Returns the result file as a `data:` URL. In English, it has the same columns and values as the CLI's result file.
pub fn result_csv_data_url(rows: ImportRows) -> std::io::Result<String> {
    let ImportRows { file: source, mut entries, .. } = rows;
    let is_korean = source.settings.audience == Audience::Korean;
    drop(source);
    limit_error_details(&mut entries, ERROR_DETAILS_BYTES_MAX);
    let file = match is_korean {
        true => to_translated_csv(&entries, ["행", "ID", "결과", "발송일시", "설명"], |outcome| {
            outcome_names(outcome).0
        })?,
        false => to_csv(&entries)?,
    };
    let mut url = "data:text/csv;base64,".to_owned();
    base64::engine::general_purpose::STANDARD.encode_string(file, &mut url);
    Ok(url)
}

/// Clears the ids and error texts of the failed rows, once those before them have used up `bytes_max`.
fn limit_error_details(entries: &mut [RowReportEntry], bytes_max: usize) {
    let mut bytes = 0;
    for entry in entries.iter_mut().filter(|entry| !entry.outcome.is_ready_or_imported()) {
        bytes += entry.id.len() + entry.detail.len();
        if bytes > bytes_max {
            entry.id = String::new();
            entry.detail = String::new();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_late_causes_of_wrong_rows_are_left_out_of_the_result() {
        let entry =
            |outcome| RowReportEntry { row_number: 2, id: "id".into(), due: None, outcome, detail: "cause".into() };
        let mut entries = [
            RowOutcome::Invalid,
            RowOutcome::AlreadyExists,
            RowOutcome::Invalid,
            RowOutcome::Invalid,
            RowOutcome::ReadyToSend,
        ]
        .map(entry);
        limit_error_details(&mut entries, 14);
        assert_eq!(entries.map(|entry| entry.id.len() + entry.detail.len()), [7, 7, 7, 0, 7]);
    }
}
