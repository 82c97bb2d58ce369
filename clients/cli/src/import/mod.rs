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

pub use options::Options;

use crate::common::context::Context;
use crate::common::failure::{DENIED, Failure, PARTIAL, UNAVAILABLE, USAGE};
use crate::common::output::{remark, warn};
use crate::common::table::clean;

const LOOKUPS_AT_ONCE: usize = 128;

/// The calls that import one kind of item: triggers or gifts.
trait Kind: Rows {
    /// The name of the kind, in the plural.
    const NAME: &'static str;
    /// The number of rows that are sent together.
    const AT_ONCE: usize;

    /// Compares a request with the existing item that has its id. Fails with NOT_FOUND if there is none.
    async fn existing(client: &Client, request: &Self::Request, due: &Due) -> Result<Verdict, Error>;

    /// Completes a request whose id is unused, or returns the reason why it cannot be sent.
    async fn check_new(
        &mut self,
        client: &Client,
        request: &mut Self::Request,
        ahead: SignedDuration,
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

pub async fn run(context: &mut Context, options: Options) -> Result<u8, Failure> {
    let list = options.read().map_err(|error| unusable(&options, error))?;
    let has = |field| list.table.columns.of(field).is_some();
    if options.topic.is_some() || options.product.is_none() && has(Field::Topic) {
        let labels = options.labels.iter().cloned().collect();
        import(context, &options, &list, Triggers { labels, allow_past: options.allow_past }).await
    } else if options.product.is_none() && !has(Field::Product) {
        let expected = "a column topic or --topic for triggers, or product or --product for gifts";
        Err(unusable(&options, list.missing(Message::verbatim(expected)).into()))
    } else if options.allow_past || !options.labels.is_empty() {
        Err(Failure::usage("--label, --allow-past", "are for triggers, and the rows are gifts", "without them"))
    } else {
        import(context, &options, &list, gifts::Gifts::default()).await
    }
}

fn unusable(options: &Options, error: String) -> Failure {
    Failure::usage(&options.file.display().to_string(), error, "`bosingak import --help`")
}

async fn import<K: Kind>(context: &mut Context, options: &Options, list: &List, mut kind: K) -> Result<u8, Failure> {
    let (result_file, format) = (options.result_file()?, context.out.format);
    let entries = list.entries(&mut kind, &options.settings());
    let (mut entries, mut requests) = entries.map_err(|error| unusable(options, error.into()))?;
    list.warnings::<K>().iter().for_each(|warning| warn(format, warning.text(Audience::Cli)));
    if let Some(header) = &list.found_time {
        remark(format, &format!("the time of day is read from {header:?}"));
    }
    if let markers @ [_, ..] = &list.lunar_columns()[..] {
        remark(format, &format!("columns that mark lunar dates: {}", clean(&markers.join(", "))));
    }
    let others = list.payload_columns::<K>();
    if !others.is_empty() {
        remark(format, &format!("columns that make up the payload: {}", clean(&others.join(", "))));
    }
    check(&context.client, &mut kind, &mut entries, &mut requests).await?;
    time_warnings(&entries).iter().for_each(|warning| warn(format, warning.text(Audience::Cli)));

    let save = |entries: &[Entry]| result_file.as_deref().map_or(Ok(()), |path| report::write(path, entries));
    let is_held = !options.skip_wrong && entries.iter().any(|entry| entry.outcome == Outcome::Wrong);
    let ready: Vec<usize> = (0..entries.len()).filter(|at| entries[*at].outcome == Outcome::Ready).collect();
    let mut stopped = None;
    if !options.dry_run {
        if !is_held {
            // Save the rows as unknown first, so that the result file is correct if this process is killed.
            ready.iter().for_each(|at| entries[*at].set((Outcome::Unknown, "import the file again".to_owned())));
            save(&entries)?;
        }
        ready.iter().for_each(|at| entries[*at].set((Outcome::NotSent, String::new())));
        if !is_held {
            stopped = send::<K>(&context.client, &ready, &mut entries, &requests).await;
        }
    }
    let saved = save(&entries);
    report::print(&mut context.out, K::NAME, &entries, result_file.as_deref().filter(|_| saved.is_ok()))?;
    context.out.flush()?;
    if let Some(warning) = K::warning(&entries) {
        remark(format, &warning);
    }
    saved?;
    if let Some(failure) = stopped {
        return Err(failure.about("the import stopped, and can be repeated"));
    }
    if is_held && !options.dry_run {
        remark(format, "nothing was imported: correct the wrong rows, or skip them with --skip-wrong");
    }
    Ok(match entries.iter().all(|entry| entry.outcome.is_good()) {
        true => 0,
        false if is_held => USAGE,
        false => PARTIAL,
    })
}

/// Finds the rows that already exist, and those that the cluster would reject.
async fn check<K: Kind>(
    client: &Client,
    kind: &mut K,
    entries: &mut [Entry],
    requests: &mut [K::Request],
) -> Result<(), Failure> {
    let now = now(client).await?;
    let ready = entries.iter_mut().zip(requests).filter(|(entry, _)| entry.outcome == Outcome::Ready);
    let ready = ready.filter_map(|(entry, request)| Some((entry.due.clone()?, entry, request)));
    let lookups = ready
        .map(|(due, entry, request)| async move { (K::existing(client, request, &due).await, due, entry, request) });
    let mut lookups = futures::stream::iter(lookups).buffer_unordered(LOOKUPS_AT_ONCE);
    let mut new = Vec::new();
    while let Some((found, due, entry, request)) = lookups.next().await {
        match if_found(found)? {
            Some(verdict) => entry.set(verdict),
            None => new.push((due, entry, request)),
        }
    }
    let (mut denials, mut can_ask) = (BTreeMap::new(), true);
    for (due, entry, request) in new {
        if let Some(topic) = K::topic(request) {
            if can_ask && !denials.contains_key(topic) {
                // The import does not depend on this call, so it continues after an error.
                let answer = denial(client, topic).await;
                can_ask = answer.is_ok();
                denials.insert(topic.to_owned(), answer.ok().flatten());
            }
            if let Some(Some(why)) = denials.get(topic) {
                entry.set((Outcome::Wrong, why.clone()));
                continue;
            }
        }
        if let Some(mistake) = kind.check_new(client, request, due.timestamp().duration_since(now)).await? {
            entry.set((Outcome::Wrong, mistake));
        }
    }
    Ok(())
}

/// Returns the reason why the key may not schedule in a topic. A preview needs the same right, and changes nothing.
async fn denial(client: &Client, topic: &str) -> Result<Option<String>, Error> {
    // No trigger is due in the year 3000.
    let due_from = Some(prost_types::Timestamp { seconds: 32_503_680_000, nanos: 0 });
    let filter = Some(TriggerFilter { topic: topic.to_owned(), due_from, ..Default::default() });
    let change = Some(BulkChange { action: BulkAction::Cancel.into(), filter, ..Default::default() });
    match client.send(PreviewBulkRequest { change, ..Default::default() }).await {
        Err(error) if error.reason() == Some(&Reason::PermissionDenied) => Ok(Some(error.to_string())),
        answer => answer.map(|_| None),
    }
}

/// Returns this machine's time, or the cluster's time if that is later, as with a virtual clock.
async fn now(client: &Client) -> Result<Timestamp, Error> {
    let partitions = match client.cluster_status().await {
        Ok(status) => status.partitions,
        Err(error) if error.reason() == Some(&Reason::PermissionDenied) => Vec::new(),
        Err(error) => return Err(error),
    };
    let marks = partitions.iter().filter_map(|partition| Timestamp::from_second(partition.watermark?.seconds).ok());
    Ok(marks.fold(Timestamp::now(), Timestamp::max))
}

fn if_found<T>(answer: Result<T, Error>) -> Result<Option<T>, Error> {
    match answer {
        Err(error) if error.reason() == Some(&Reason::NotFound) => Ok(None),
        answer => answer.map(Some),
    }
}

/// Sends the rows at these indexes. Stops and returns the failure if the cluster is unavailable or denies access.
async fn send<K: Kind>(
    client: &Client,
    places: &[usize],
    entries: &mut [Entry],
    requests: &[K::Request],
) -> Option<Failure> {
    let shows_progress = std::io::stderr().is_terminal();
    for (number, chunk) in places.chunks(K::AT_ONCE).enumerate() {
        if shows_progress {
            eprint!("{} of {} sent\r", number * K::AT_ONCE, places.len());
        }
        let answers = K::send(client, chunk.iter().map(|at| requests[*at].clone()).collect()).await;
        if shows_progress {
            eprint!("\x1b[K");
        }
        let mut stop = None;
        for (at, answer) in chunk.iter().zip(answers) {
            entries[*at].set(answer.unwrap_or_else(|error| {
                let verdict = of_error(&error);
                stop = stop
                    .take()
                    .or(Some(Failure::from(error)).filter(|failure| [UNAVAILABLE, DENIED].contains(&failure.code())));
                verdict
            }));
        }
        if stop.is_some() {
            return stop;
        }
    }
    None
}

/// Returns the verdict for a row whose call failed.
fn of_error(error: &Error) -> Verdict {
    let outcome = match error.repeat() {
        Repeat::Never => Outcome::Refused,
        Repeat::NotExecuted => Outcome::NotSent,
        _ => Outcome::Unknown,
    };
    (outcome, error.to_string())
}
