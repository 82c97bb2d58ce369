//! `bosingak import`: creates triggers or gifts from a spreadsheet.
//!
//! It reads all rows, compares them with the cluster's data, and only then sends them. A dry run skips the last step.

mod gifts;
mod options;
mod report;
#[cfg(test)]
mod tests;
mod triggers;
mod verdicts;

use std::collections::BTreeMap;
use std::io::IsTerminal;

use client::{Client, Error, Reason, Repeat};
use futures::StreamExt;
use jiff::{SignedDuration, Timestamp};
use proto::v1::{BulkAction, BulkChange, PreviewBulkRequest, TriggerFilter};
use tables::import::columns::Field;
use tables::import::due::Due;
use tables::import::entry::{Entry, Outcome, Verdict, time_warnings};
use tables::import::triggers::Triggers;
use tables::import::{List, Rows};
use tables::message::{Audience, Message};

pub use options::ImportOptions;

use crate::common::Context;
use crate::common::failure::{DENIED, Failure, PARTIAL, UNAVAILABLE, USAGE, none_if_not_found};
use crate::common::output::{Format, print_note, warn};
use crate::common::table::sanitize;

const CONCURRENT_LOOKUPS: usize = 128;

/// The calls that import one kind of item: triggers or gifts.
trait ImportTarget: Rows {
    /// The name of the kind, in the plural.
    const NAME: &'static str;
    /// The number of rows that are sent together.
    const BATCH_ROWS: usize;

    /// Compares a request with the existing item that has its id. Fails with NOT_FOUND if there is none.
    async fn compare_with_existing(client: &Client, request: &Self::Request, due: &Due) -> Result<Verdict, Error>;

    /// Completes a request whose id is unused, or returns the reason why it cannot be sent.
    async fn check_new(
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
    fn warning(_: &[Entry]) -> Option<String> {
        None
    }

    /// Sends the requests, and returns their results in the same order.
    async fn send(client: &Client, requests: Vec<Self::Request>) -> Vec<Result<Verdict, Error>>;
}

pub async fn run(context: &mut Context, options: ImportOptions) -> Result<u8, Failure> {
    let list = options.read().map_err(|error| file_error(&options, error))?;
    let has_column = |field| list.table.columns.for_field(field).is_some();
    if options.topic.is_some() || options.product.is_none() && has_column(Field::Topic) {
        let labels = options.labels.iter().cloned().collect();
        import(context, &options, &list, Triggers { labels, allow_past: options.allow_past }).await
    } else if options.product.is_none() && !has_column(Field::Product) {
        let expected = "a column topic or --topic for triggers, or product or --product for gifts";
        Err(file_error(&options, list.missing(Message::verbatim(expected)).into()))
    } else if options.allow_past || !options.labels.is_empty() {
        Err(Failure::usage("--label, --allow-past", "are for triggers, and the rows are gifts", "without them"))
    } else {
        import(context, &options, &list, gifts::Gifts::default()).await
    }
}

fn file_error(options: &ImportOptions, error: String) -> Failure {
    Failure::usage(&options.file.display().to_string(), error, "`bosingak import --help`")
}

async fn import<K: ImportTarget>(
    context: &mut Context,
    options: &ImportOptions,
    list: &List,
    mut kind: K,
) -> Result<u8, Failure> {
    let result_file = options.result_file()?;
    let format = context.out.format;
    let entries = list.entries(&mut kind, &options.settings());
    let (mut entries, mut requests) = entries.map_err(|error| file_error(options, error.into()))?;
    print_column_notes::<K>(list, format);
    check_against_cluster(&context.client, &mut kind, &mut entries, &mut requests).await?;
    time_warnings(&entries).iter().for_each(|warning| warn(format, warning.text(Audience::Cli)));

    let save = |entries: &[Entry]| result_file.as_deref().map_or(Ok(()), |path| report::write(path, entries));
    let is_blocked_by_errors = !options.skip_wrong && entries.iter().any(|entry| entry.outcome == Outcome::Wrong);
    let ready: Vec<usize> = (0..entries.len()).filter(|index| entries[*index].outcome == Outcome::Ready).collect();
    let mut fatal_failure = None;
    if !options.dry_run {
        if !is_blocked_by_errors {
            // Save the rows as unknown first, so that the result file is correct if this process is killed.
            ready.iter().for_each(|index| entries[*index].set((Outcome::Unknown, "import the file again".to_owned())));
            save(&entries)?;
        }
        ready.iter().for_each(|index| entries[*index].set((Outcome::NotSent, String::new())));
        if !is_blocked_by_errors {
            fatal_failure = send::<K>(&context.client, &ready, &mut entries, &requests).await;
        }
    }
    let saved = save(&entries);
    report::print(&mut context.out, K::NAME, &entries, result_file.as_deref().filter(|_| saved.is_ok()))?;
    context.out.flush()?;
    if let Some(warning) = K::warning(&entries) {
        print_note(format, &warning);
    }
    saved?;
    if let Some(failure) = fatal_failure {
        return Err(failure.with_subject("the import stopped, and can be repeated"));
    }
    if is_blocked_by_errors && !options.dry_run {
        print_note(format, "nothing was imported: correct the wrong rows, or skip them with --skip-wrong");
    }
    Ok(match entries.iter().all(|entry| entry.outcome.is_good()) {
        true => 0,
        false if is_blocked_by_errors => USAGE,
        false => PARTIAL,
    })
}

/// Prints the warnings about the file, and how its columns are used.
fn print_column_notes<K: ImportTarget>(list: &List, format: Format) {
    list.warnings::<K>().iter().for_each(|warning| warn(format, warning.text(Audience::Cli)));
    if let Some(header) = &list.detected_time_header {
        print_note(format, &format!("the time of day is read from {header:?}"));
    }
    if let markers @ [_, ..] = &list.lunar_columns()[..] {
        print_note(format, &format!("columns that mark lunar dates: {}", sanitize(&markers.join(", "))));
    }
    let payload_columns = list.payload_columns::<K>();
    if !payload_columns.is_empty() {
        print_note(format, &format!("columns that make up the payload: {}", sanitize(&payload_columns.join(", "))));
    }
}

/// Finds the rows that already exist, and those that the cluster would reject.
async fn check_against_cluster<K: ImportTarget>(
    client: &Client,
    kind: &mut K,
    entries: &mut [Entry],
    requests: &mut [K::Request],
) -> Result<(), Failure> {
    let now = now(client).await?;
    let ready = entries.iter_mut().zip(requests).filter(|(entry, _)| entry.outcome == Outcome::Ready);
    let ready = ready.filter_map(|(entry, request)| Some((entry.due.clone()?, entry, request)));
    let lookups = ready.map(|(due, entry, request)| async move {
        (K::compare_with_existing(client, request, &due).await, due, entry, request)
    });
    let mut lookups = futures::stream::iter(lookups).buffer_unordered(CONCURRENT_LOOKUPS);
    let mut new_rows = Vec::new();
    while let Some((lookup, due, entry, request)) = lookups.next().await {
        match none_if_not_found(lookup)? {
            Some(verdict) => entry.set(verdict),
            None => new_rows.push((due, entry, request)),
        }
    }
    let mut denials = BTreeMap::new();
    let mut can_probe = true;
    for (due, entry, request) in new_rows {
        if let Some(topic) = K::topic(request) {
            if can_probe && !denials.contains_key(topic) {
                // The import does not depend on this call, so it continues after an error.
                let response = topic_denial(client, topic).await;
                can_probe = response.is_ok();
                denials.insert(topic.to_owned(), response.ok().flatten());
            }
            if let Some(Some(reason)) = denials.get(topic) {
                entry.set((Outcome::Wrong, reason.clone()));
                continue;
            }
        }
        if let Some(error) = kind.check_new(client, request, due.timestamp().duration_since(now)).await? {
            entry.set((Outcome::Wrong, error));
        }
    }
    Ok(())
}

/// Returns the reason why the API key may not schedule in a topic. It probes with the preview of a bulk cancel, which
/// needs the same right and changes nothing.
async fn topic_denial(client: &Client, topic: &str) -> Result<Option<String>, Error> {
    // No trigger is due in the year 3000.
    let due_from = Some(prost_types::Timestamp { seconds: 32_503_680_000, nanos: 0 });
    let filter = Some(TriggerFilter { topic: topic.to_owned(), due_from, ..Default::default() });
    let change = Some(BulkChange { action: BulkAction::Cancel.into(), filter, ..Default::default() });
    match client.send(PreviewBulkRequest { change, ..Default::default() }).await {
        Err(error) if error.reason() == Some(&Reason::PermissionDenied) => Ok(Some(error.to_string())),
        response => response.map(|_| None),
    }
}

/// Returns this machine's time, or the cluster's time if that is later, as with a virtual clock.
async fn now(client: &Client) -> Result<Timestamp, Error> {
    let partitions = match client.cluster_status().await {
        Ok(status) => status.partitions,
        Err(error) if error.reason() == Some(&Reason::PermissionDenied) => Vec::new(),
        Err(error) => return Err(error),
    };
    let watermarks =
        partitions.iter().filter_map(|partition| Timestamp::from_second(partition.watermark?.seconds).ok());
    Ok(watermarks.fold(Timestamp::now(), Timestamp::max))
}

/// Sends the rows at these indexes. Stops and returns the failure if the cluster is unavailable or denies access.
async fn send<K: ImportTarget>(
    client: &Client,
    indexes: &[usize],
    entries: &mut [Entry],
    requests: &[K::Request],
) -> Option<Failure> {
    let shows_progress = std::io::stderr().is_terminal();
    for (number, chunk) in indexes.chunks(K::BATCH_ROWS).enumerate() {
        if shows_progress {
            eprint!("{} of {} sent\r", number * K::BATCH_ROWS, indexes.len());
        }
        let responses = K::send(client, chunk.iter().map(|index| requests[*index].clone()).collect()).await;
        if shows_progress {
            eprint!("\x1b[K");
        }
        let mut fatal_failure = None;
        for (index, response) in chunk.iter().zip(responses) {
            entries[*index].set(response.unwrap_or_else(|error| {
                let verdict = verdict_for_error(&error);
                fatal_failure = fatal_failure
                    .take()
                    .or(Some(Failure::from(error)).filter(|failure| [UNAVAILABLE, DENIED].contains(&failure.code())));
                verdict
            }));
        }
        if fatal_failure.is_some() {
            return fatal_failure;
        }
    }
    None
}

/// Returns the verdict for a row whose call failed.
fn verdict_for_error(error: &Error) -> Verdict {
    let outcome = match error.repeat() {
        Repeat::Never => Outcome::Refused,
        Repeat::NotExecuted => Outcome::NotSent,
        _ => Outcome::Unknown,
    };
    (outcome, error.to_string())
}
