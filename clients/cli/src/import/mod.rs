//! `bosingak import`: creates triggers or gifts from a spreadsheet.
//!
//! It reads all rows, compares them with the cluster's data, and only then sends them. A dry run skips the last step.

mod gifts;
mod options;
mod report;
#[cfg(test)]
mod tests;
mod triggers;
mod used_ids;

use std::collections::BTreeMap;
use std::io::IsTerminal;

use client::{Client, Error, Reason, Repeat};
use futures::StreamExt;
use jiff::{SignedDuration, Timestamp};
use proto::v1::{BulkAction, BulkChange, PreviewBulkRequest, TriggerFilter};
use tables::import::columns::Field;
use tables::import::due::DueTime;
use tables::import::entry::{
    RowOutcome, RowOutcomeAndNote, RowReportEntry, ambiguous_time_warnings, ready_indexes, set_results,
};
use tables::import::sending::{BatchResults, BatchSender, send_rows};
use tables::import::triggers::TriggerImport;
use tables::import::{ImportTable, RowKind};
use tables::message::{Audience, LocalizedMessage};

pub use options::ImportOptions;

use crate::common::Context;
use crate::common::failure::{
    EXIT_DENIED, EXIT_PARTIAL_OR_UNHEALTHY, EXIT_UNAVAILABLE, EXIT_USAGE, Failure, none_if_not_found,
};
use crate::common::output::{Format, print_note, warn};
use crate::common::table::escape_controls;

const CONCURRENT_LOOKUPS: usize = 128;

/// The calls that import one kind of item: triggers or gifts.
trait ImportTarget: RowKind {
    /// The name of the kind, in the plural.
    const NAME: &'static str;
    /// The number of rows that are sent together.
    const BATCH_ROWS: usize;

    /// Compares a request with the existing item that has its id. Fails with NOT_FOUND if there is none.
    async fn compare_with_existing(
        client: &Client,
        request: &Self::Request,
        due: &DueTime,
    ) -> Result<RowOutcomeAndNote, Error>;

    /// Completes a request whose id is unused. Returns the reason why it cannot be sent, or `None` if it can.
    async fn fill_request_or_return_rejection(
        &mut self,
        client: &Client,
        request: &mut Self::Request,
        until_due: SignedDuration,
    ) -> Result<Option<String>, Error>;

    /// Returns the topic of a request, if it has one.
    fn topic(_: &Self::Request) -> Option<&str> {
        None
    }

    /// Returns a warning about the results, if one is needed.
    fn results_warning(_: &[RowReportEntry]) -> Option<String> {
        None
    }

    /// Sends the requests, and returns their results in the same order.
    async fn send(client: &Client, requests: Vec<Self::Request>) -> Vec<Result<RowOutcomeAndNote, Error>>;
}

pub async fn run(context: &mut Context, options: ImportOptions) -> Result<u8, Failure> {
    let spreadsheet = options.read_spreadsheet().map_err(|error| file_error(&options, error))?;
    let has_column = |field| spreadsheet.table.columns.for_field(field).is_some();
    if options.topic.is_some() || options.product.is_none() && has_column(Field::Topic) {
        let labels = options.labels.iter().cloned().collect();
        import(context, &options, &spreadsheet, TriggerImport { labels, allow_past: options.allow_past }).await
    } else if options.product.is_none() && !has_column(Field::Product) {
        let expected = "a column topic or --topic for triggers, or product or --product for gifts";
        Err(file_error(&options, spreadsheet.missing_column_error(LocalizedMessage::untranslated(expected)).into()))
    } else if options.allow_past || !options.labels.is_empty() {
        // The arguments are the wrong options, the message, and a hint on what to try.
        Err(Failure::usage("--label, --allow-past", "are for triggers, and the rows are gifts", "without them"))
    } else {
        import(context, &options, &spreadsheet, gifts::GiftImport::default()).await
    }
}

fn file_error(options: &ImportOptions, error: String) -> Failure {
    Failure::usage(&options.file.display().to_string(), error, "`bosingak import --help`")
}

async fn import<K: ImportTarget>(
    context: &mut Context,
    options: &ImportOptions,
    spreadsheet: &ImportTable,
    mut kind: K,
) -> Result<u8, Failure> {
    let result_file = options.result_file_path()?;
    let format = context.out.format;
    let entries = spreadsheet.entries_and_requests(&mut kind, &options.settings());
    let (mut entries, mut requests) = entries.map_err(|error| file_error(options, error.into()))?;
    print_column_notes::<K>(spreadsheet, format);
    check_against_cluster(&context.client, &mut kind, &mut entries, &mut requests).await?;
    ambiguous_time_warnings(&entries).iter().for_each(|warning| warn(format, warning.text(Audience::Cli)));

    let save = |entries: &[RowReportEntry]| {
        result_file.as_deref().map_or(Ok(()), |path| report::write_result_file(path, entries))
    };
    let is_blocked_by_errors = !options.skip_wrong && entries.iter().any(|entry| entry.outcome == RowOutcome::Invalid);
    let ready = ready_indexes(&entries);
    let mut send_result = Ok(());
    if !options.dry_run {
        if !is_blocked_by_errors {
            // Save the rows as unknown first, so that the result file is correct if this process is killed.
            set_results(&mut entries, &ready, RowOutcome::EffectUnknown, "import the file again");
            save(&entries)?;
        }
        // Each row counts as not sent, without a detail text, until it gets its result.
        set_results(&mut entries, &ready, RowOutcome::NotSent, "");
        if !is_blocked_by_errors {
            let mut sender =
                ClientSender::<K> { client: &context.client, requests, sent_count: 0, ready_count: ready.len() };
            send_result = send_rows(&mut sender, &mut entries, &ready).await;
        }
    }
    let save_result = save(&entries);
    report::print(&mut context.out, K::NAME, &entries, result_file.as_deref().filter(|_| save_result.is_ok()))?;
    context.out.flush()?;
    if let Some(warning) = K::results_warning(&entries) {
        warn(format, &warning);
    }
    save_result?;
    send_result.map_err(|error| Failure::from(error).with_prefix("the import stopped, and can be repeated"))?;
    if is_blocked_by_errors && !options.dry_run {
        print_note(format, "nothing was imported: correct the wrong rows, or skip them with --skip-wrong");
    }
    Ok(match entries.iter().all(|entry| entry.outcome.is_ready_or_imported()) {
        true => 0,
        false if is_blocked_by_errors => EXIT_USAGE,
        false => EXIT_PARTIAL_OR_UNHEALTHY,
    })
}

/// Prints the warnings about the file, and how its columns are used.
fn print_column_notes<K: ImportTarget>(spreadsheet: &ImportTable, format: Format) {
    spreadsheet.warnings::<K>().iter().for_each(|warning| warn(format, warning.text(Audience::Cli)));
    if let Some(header) = &spreadsheet.detected_time_header {
        print_note(format, &format!("the time of day is read from {header:?}"));
    }
    if let markers @ [_, ..] = &spreadsheet.lunar_marker_headers()[..] {
        print_note(format, &format!("columns that mark lunar dates: {}", escape_controls(&markers.join(", "))));
    }
    let payload_columns = spreadsheet.payload_headers::<K>();
    if !payload_columns.is_empty() {
        print_note(
            format,
            &format!("columns that make up the payload: {}", escape_controls(&payload_columns.join(", "))),
        );
    }
}

/// Finds the rows that already exist, and those that the cluster would reject.
async fn check_against_cluster<K: ImportTarget>(
    client: &Client,
    kind: &mut K,
    entries: &mut [RowReportEntry],
    requests: &mut [K::Request],
) -> Result<(), Failure> {
    let now = latest_known_time(client).await?;
    let ready = entries.iter_mut().zip(requests).filter(|(entry, _)| entry.outcome == RowOutcome::ReadyToSend);
    let ready = ready.filter_map(|(entry, request)| Some((entry.due.clone()?, entry, request)));
    let lookups = ready.map(|(due, entry, request)| async move {
        (K::compare_with_existing(client, request, &due).await, due, entry, request)
    });
    let mut lookups = futures::stream::iter(lookups).buffer_unordered(CONCURRENT_LOOKUPS);
    let mut new_rows = Vec::new();
    while let Some((lookup, due, entry, request)) = lookups.next().await {
        match none_if_not_found(lookup)? {
            Some(row_result) => entry.set_result(row_result),
            None => new_rows.push((due, entry, request)),
        }
    }
    let mut denial_by_topic = BTreeMap::new();
    let mut can_probe = true;
    for (due, entry, request) in new_rows {
        if let Some(topic) = K::topic(request) {
            if can_probe && !denial_by_topic.contains_key(topic) {
                // The import does not depend on this call, so it continues after an error.
                let response = probe_topic_denial(client, topic).await;
                can_probe = response.is_ok();
                denial_by_topic.insert(topic.to_owned(), response.ok().flatten());
            }
            if let Some(Some(reason)) = denial_by_topic.get(topic) {
                entry.set_result((RowOutcome::Invalid, reason.clone()));
                continue;
            }
        }
        if let Some(error) =
            kind.fill_request_or_return_rejection(client, request, due.timestamp().duration_since(now)).await?
        {
            entry.set_result((RowOutcome::Invalid, error));
        }
    }
    Ok(())
}

/// Returns the reason why the API key may not schedule in a topic. It probes with the preview of a bulk cancel, which
/// needs the same right and changes nothing.
async fn probe_topic_denial(client: &Client, topic: &str) -> Result<Option<String>, Error> {
    // No trigger is due in the year 3000, so the preview has nothing to count.
    let due_from = Some(prost_types::Timestamp { seconds: 32_503_680_000, nanos: 0 });
    let filter = Some(TriggerFilter { topic: topic.to_owned(), due_from, ..Default::default() });
    let change = Some(BulkChange { action: BulkAction::Cancel.into(), filter, ..Default::default() });
    match client.send(PreviewBulkRequest { change, ..Default::default() }).await {
        Err(error) if error.reason() == Some(&Reason::PermissionDenied) => Ok(Some(error.to_string())),
        response => response.map(|_| None),
    }
}

/// Returns this machine's time, or the cluster's time if that is later, as with a virtual clock.
async fn latest_known_time(client: &Client) -> Result<Timestamp, Error> {
    let partitions = match client.cluster_status().await {
        Ok(status) => status.partitions,
        Err(error) if error.reason() == Some(&Reason::PermissionDenied) => Vec::new(),
        Err(error) => return Err(error),
    };
    let watermarks =
        partitions.iter().filter_map(|partition| Timestamp::from_second(partition.watermark?.seconds).ok());
    Ok(watermarks.fold(Timestamp::now(), Timestamp::max))
}

/// Sends rows through the client, and shows the progress on a terminal.
struct ClientSender<'a, K: ImportTarget> {
    client: &'a Client,
    requests: Vec<K::Request>,
    sent_count: usize,
    ready_count: usize,
}

impl<K: ImportTarget> BatchSender for ClientSender<'_, K> {
    type Error = Error;
    const BATCH_ROWS: usize = K::BATCH_ROWS;

    async fn send(&mut self, _: &[RowReportEntry], batch: &[usize]) -> BatchResults<Error> {
        let shows_progress = std::io::stderr().is_terminal();
        if shows_progress {
            eprint!("{} of {} sent\r", self.sent_count, self.ready_count);
        }
        let results = K::send(self.client, batch.iter().map(|index| self.requests[*index].clone()).collect()).await;
        self.sent_count += batch.len();
        if shows_progress {
            eprint!("\x1b[K");
        }
        Ok(results)
    }

    fn row_result_for_error(&mut self, error: &Error) -> RowOutcomeAndNote {
        // `repeat` classifies an error by whether a retry is safe.
        let outcome = match error.repeat() {
            Repeat::Never => RowOutcome::Rejected,
            Repeat::NotExecuted => RowOutcome::NotSent,
            _ => RowOutcome::EffectUnknown,
        };
        (outcome, error.to_string())
    }

    fn should_stop_import(error: &Error) -> bool {
        matches!(Failure::from(error.clone()).exit_code(), EXIT_UNAVAILABLE | EXIT_DENIED)
    }
}
