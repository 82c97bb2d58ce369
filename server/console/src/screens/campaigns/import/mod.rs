//! Import: schedules a trigger for each row of a spreadsheet, after a dry run of the same file.
//!
//! `form` reads the options, `rows` the file, and `calls` compares the rows with the cluster and sends them. `topics`
//! warns about topics that would deliver nothing, and `report` shows the result.
//!
//! The browser sends the file twice: for the dry run, which the page calls the check, and then with the button that
//! confirms it. A **restart** is a row whose trigger was cancelled before, and that the import would schedule again.

mod calls;
mod form;
mod report;
mod rows;
mod topics;

use node::error::Error;
use tables::import::entry::RowOutcome;

use crate::context::Cx;
use crate::upload;
use crate::view::{Block, Link, Reply, ScreenResult, Section};
use report::ImportStage;
use rows::ImportRows;

pub fn show(cx: &Cx) -> Reply {
    // There is no result section yet.
    form::page(cx, None)
}

pub async fn submit(cx: &Cx) -> ScreenResult {
    let campaign = form::read_campaign(cx)?;
    let settings = form::read_settings(cx)?;
    let input_hash = form::file_and_options_hash(cx);
    // `None` in a dry run, and `Some("")` if only the new rows are confirmed. Any other value identifies the cancelled
    // rows that are confirmed as well.
    let confirmed_fingerprint = form::confirmed_restarts_fingerprint(cx, &input_hash)?;
    // This task goes on if the browser disconnects, so the lock is held for as long as the rows are in memory.
    let mut import_thread = cx.console.import_thread.try_lock().map_err(|_| upload::IMPORT_BUSY_ERROR)?;
    let file = cx.uploaded_file.clone();
    let name = campaign.clone();
    let allow_past = cx.has_non_empty_param("allow-past");
    let rows = import_thread.run(move || ImportRows::parse_and_check(&file.bytes, settings, name, allow_past)).await?;
    let mut rows = rows.map_err(|error| Error::invalid("file", form::translate_message(cx, &error)).translated())?;
    calls::compare_with_cluster(cx, &mut rows, &mut import_thread).await?;

    let invalid_count = rows.count_with_outcome(RowOutcome::Invalid);
    let stage = match confirmed_fingerprint {
        _ if invalid_count > 0 && !cx.has_non_empty_param("skip-wrong") => ImportStage::HasInvalidRows,
        // Rows that were cancelled after the dry run change the fingerprint, and need a new confirmation. Otherwise a
        // form that is sent twice would undo their cancellation.
        Some(fingerprint)
            if fingerprint.is_empty()
                || rows.restartable_cancelled_rows.is_empty()
                || fingerprint == rows.restarts_fingerprint() =>
        {
            ImportStage::ConfirmedAndRun
        }
        _ => ImportStage::AwaitingConfirmation,
    };
    let topic_warning = topics::undeliverable_warning(cx, &rows.topics).await;
    if stage == ImportStage::ConfirmedAndRun {
        if confirmed_fingerprint == Some("") {
            calls::skip_cancelled_rows(cx, &mut rows);
        }
        let sha256 = hex::encode(cx.uploaded_file.sha256);
        let existing = rows.count_with_outcome(RowOutcome::AlreadyExists);
        let new = rows.count_with_outcome(RowOutcome::ReadyToSend) - rows.restartable_cancelled_rows.len();
        let restarts = rows.restartable_cancelled_rows.len();
        let repeated = if restarts == 0 { String::new() } else { format!(" repeated={restarts}") };
        let audit_details = format!(
            "sha256={sha256} new={new}{repeated} existing={existing} wrong={invalid_count} campaign={campaign}"
        );
        // A failure to send is already in the results of the rows, so the returned error is only audited.
        let _ = cx
            .with_audit_entry("Import", &audit_details, calls::schedule_ready_rows(cx, &mut rows, &mut import_thread))
            .await;
    }
    let mut blocks = report::blocks(cx, &rows, stage, topic_warning);
    if stage == ImportStage::AwaitingConfirmation {
        blocks.extend(confirm_buttons(cx, &rows, &input_hash));
    }

    let topic = rows.topics.first().filter(|_| rows.topics.len() == 1).cloned().unwrap_or_default();
    let has_triggers = rows.count_with_outcome(RowOutcome::Scheduled)
        + rows.count_with_outcome(RowOutcome::EffectUnknown)
        + rows.count_with_outcome(RowOutcome::AlreadyExists)
        > 0;
    let link = |text, screen, campaign_param| {
        cx.link_if_permitted(text, screen, &[campaign_param, ("topic", topic.as_str())]).filter(|_| has_triggers)
    };
    let label = crate::search_text::format_label("campaign", &campaign);
    let name = crate::search_text::quote_if_needed(&campaign);
    let progress = link(cx.t("진행 상황 보기", "Show progress"), "campaigns", ("name", name.as_str()));
    let change = link(cx.t("이 캠페인 취소 또는 옮기기", "Cancel or shift this campaign"), "bulk", ("label", &label));
    let href = import_thread
        .run(move || report::result_csv_data_url(rows))
        .await?
        .map_err(|error| Error::Internal(error.to_string()))?;
    let download = Link {
        download: "import-result.csv",
        ..Link::new(cx.t("결과 내려받기 (CSV)", "Download result (CSV)"), href)
    };
    let title = match stage {
        ImportStage::ConfirmedAndRun => cx.t("가져오기 결과", "Result of the import"),
        ImportStage::AwaitingConfirmation | ImportStage::HasInvalidRows => cx.t("검사 결과", "Result of the check"),
    };
    let result = Section::new(title, blocks).actions([progress, Some(download), change]);
    // `is_result` gives the section the focus.
    Ok(form::page(cx, Some(Section { is_result: true, ..result })))
}

/// Returns the buttons that confirm a check. Cancelled rows have their own, so that they are never sent by accident.
fn confirm_buttons(cx: &Cx, rows: &ImportRows, input_hash: &str) -> Vec<Block> {
    let ready = rows.count_with_outcome(RowOutcome::ReadyToSend);
    let restarts = rows.restartable_cancelled_rows.len();
    let [all, new, restarted] = [ready, ready - restarts, restarts].map(|count| cx.format_trigger_count(count as u64));
    let fingerprint = rows.restarts_fingerprint();
    // Each button is a fingerprint and a text. An empty fingerprint confirms only the new rows.
    let texts = match (ready - restarts, restarts) {
        (0, 0) => vec![],
        (_, 0) => vec![("", tr!(cx, "{all} 예약", "Schedule {all}"))],
        (0, _) => vec![(&*fingerprint, tr!(cx, "취소된 {all} 다시 예약", "Schedule {all} again"))],
        _ => vec![
            ("", tr!(cx, "새 {new}만 예약", "Schedule only the new rows ({new})")),
            (
                &*fingerprint,
                tr!(cx, "취소된 {restarted}까지 모두 예약", "Schedule the new and the cancelled rows ({all})"),
            ),
        ],
    };
    let button = |(fingerprint, button)| Block::Resubmit {
        screen: "import",
        // The token of this dry run, which the browser sends back with the file.
        checked: form::confirmation_token(input_hash, fingerprint),
        button,
    };
    texts.into_iter().map(button).collect()
}
