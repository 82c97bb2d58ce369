//! `bosingak executor`: runs and lists executors, the worker processes that handle triggers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ::executor::options::WorkerOptions;
use ::executor::{Delivery, Outcome, Reloader, Summary, Trouble};
use clap::Subcommand;
use parking_lot::Mutex;
use proto::admin::v1::{ExecutorStatus, StatusResponse};
use serde_json::json;
use tokio::sync::{Notify, mpsc};

use crate::common::failure::{EXIT_PARTIAL_OR_UNHEALTHY, EXIT_UNAVAILABLE, Failure};
use crate::common::output::{Format, print_note, warn};
use crate::common::table::{Table, escape_controls, truncate_to_width};
use crate::common::{Context, json, timestamp};
use crate::scheduling::trigger::format_payload;

#[derive(Subcommand)]
pub enum ExecutorSubcommand {
    /// Lists the executors that are connected to each partition, and names the partitions that did not respond.
    List,
    /// Handles the triggers of a topic until it is interrupted.
    ///
    /// If it cannot get work, it logs the reason to standard error, at once and then every minute, and keeps trying.
    ///
    /// Exit codes: 0 after a clean shutdown, and 5 if unfinished deliveries were left to other executors. If it never
    /// connected: 6 (unavailable), 7 (denied), or the code of another error.
    ///
    /// SIGINT or SIGTERM lets the running jobs finish. A second signal stops them, as --drain-timeout does.
    ///
    /// SIGHUP reloads the files of --gift, --header and --sign-key-file.
    Run {
        #[command(flatten)]
        run: Box<WorkerOptions>,
        /// Prints each delivery to standard output, and reports success.
        #[arg(long, group = "work", conflicts_with_all = ["headers", "retry_status", "keep_output"])]
        print: bool,
        /// Stops after this many results are durable; 0 means no limit.
        #[arg(long, default_value_t = 0, value_name = "N")]
        count: u64,
    },
}

pub async fn run(context: &mut Context, subcommand: ExecutorSubcommand) -> Result<u8, Failure> {
    match subcommand {
        ExecutorSubcommand::List => list(context).await,
        ExecutorSubcommand::Run { run, print, count } => run_executor(context, *run, print, count).await,
    }
}

async fn list(context: &mut Context) -> Result<u8, Failure> {
    let status = context.cluster_status_from_member().await?;
    let executors = all_executors(&status);
    let unconfirmed = partitions_missing_from_executor_list(&status);
    if context.out.format == Format::Json {
        context.out.write_json(&json!({ "executors": json::to_values(&executors)?, "unconfirmed": unconfirmed }))?;
    } else {
        context.out.print_json_or_table("executors", &executors, table)?;
    }
    if !unconfirmed.is_empty() {
        context.out.flush()?;
        warn(context.out.format, &format!("the list lacks the executors of partitions {unconfirmed:?}"));
    }
    Ok(0)
}

/// Returns all executors in a status, by partition.
pub fn all_executors(status: &StatusResponse) -> Vec<ExecutorStatus> {
    let mut all = [status.executors.as_slice(), &status.remote_executors].concat();
    all.sort_by_key(|executor| executor.partition);
    all
}

/// Returns the partitions whose executors a status lacks.
pub fn partitions_missing_from_executor_list(status: &StatusResponse) -> Vec<u32> {
    // `executor_partitions` has the partitions whose leaders have reported their executors.
    let partitions = status.partitions.iter().map(|partition| partition.partition);
    partitions.filter(|partition| !status.executor_partitions.contains(partition)).collect()
}

async fn run_executor(
    context: &mut Context,
    options: WorkerOptions,
    prints_deliveries: bool,
    stop_after_results: u64,
) -> Result<u8, Failure> {
    let durable_results = Arc::new(AtomicU64::new(0));
    let stop_signal = Arc::new(Notify::new());
    let stop_at_count = stop_signal.clone();
    // The problem, if any, that currently keeps the executor from getting work.
    let current_trouble = Arc::new(Mutex::new(None));
    let trouble_writer = current_trouble.clone();
    let mut builder = options
        .builder(context.client.clone(), &context.namespace)
        // Runs for each result that has become durable.
        .observe(move |_| {
            if stop_after_results > 0 && durable_results.fetch_add(1, Ordering::Relaxed) + 1 >= stop_after_results {
                stop_at_count.notify_one();
            }
        })
        .observe_trouble(move |current| *trouble_writer.lock() = current.cloned());
    let (deliveries, mut print_queue) = mpsc::channel(64);
    if prints_deliveries {
        for topic in &options.run.topics {
            let deliveries = deliveries.clone();
            builder = builder.handler(topic, move |delivery: Delivery| {
                let deliveries = deliveries.clone();
                async move {
                    // Report success only after printing, so that no delivery is lost if the output fails.
                    let (acknowledge, acknowledged) = tokio::sync::oneshot::channel();
                    let _ = deliveries.send((delivery.clone(), acknowledge)).await;
                    let snooze_unprinted =
                        |_| delivery.snooze(Duration::from_millis(1), "the executor's output has failed");
                    acknowledged.await.map_or_else(snooze_unprinted, |()| Outcome::Success)
                }
            });
        }
    } else {
        builder = options.with_handlers(builder).map_err(handler_option_error)?.ok_or_else(|| {
            Failure::usage(
                "executor run",
                "a handler is required",
                "--exec COMMAND, --http URL, --gift FILE or --print",
            )
        })?;
    }
    drop(deliveries);
    // The reloader runs the executor, and replaces its handlers on SIGHUP.
    let reloader = Reloader::new(options, &mut builder)?;
    let executor = builder
        .build()
        .map_err(|error| Failure::usage(&format!("--{}", error.field), error.message, "another value"))?;
    print_note(context.out.format, &format!("{} works on {}", executor.name(), executor.topics().join(", ")));
    // The executor has its own task, so that it renews its leases while a full pipe blocks the printing.
    let mut running = tokio::spawn(reloader.run(executor, stop_signal.clone().notified_owned()));
    let mut is_queue_open = true;
    let mut print_result = Ok(());
    let summary = loop {
        tokio::select! {
            ended = &mut running => break ended.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic())),
            delivery = print_queue.recv(), if is_queue_open => match delivery {
                Some((delivery, acknowledge)) => {
                    print_result = print_result.and_then(|()| print_delivery(context, &delivery));
                    if print_result.is_ok() {
                        let _ = acknowledge.send(());
                    } else {
                        // A closed pipe ends the command, once the unprinted deliveries have been handed back.
                        stop_signal.notify_one();
                    }
                }
                None => is_queue_open = false,
            },
        }
    };
    print_result?;
    let trouble = current_trouble.lock().take();
    let code = print_summary(context, summary, prints_deliveries)?;
    // `summary.partitions` counts the partitions to which the executor has ever connected. With none, it exits with the
    // reason.
    match trouble {
        Some(Trouble { error: Some(error), .. }) if summary.partitions == 0 => Err(error.into()),
        Some(Trouble { error: None, .. }) if summary.partitions == 0 => Ok(EXIT_UNAVAILABLE),
        _ => Ok(code),
    }
}

fn print_delivery(context: &mut Context, delivery: &Delivery) -> Result<(), Failure> {
    if context.out.is_json() {
        return context.out.write_json_line_and_flush(&json::to_value(delivery.as_proto())?);
    }
    let message = delivery.as_proto();
    let line = format!(
        "{} {} {} attempt {} {}",
        timestamp::format(message.fired),
        escape_controls(delivery.topic()),
        escape_controls(delivery.id()),
        delivery.attempt(),
        truncate_to_width(&format_payload(delivery.payload()), 60)
    );
    context.out.write_line(line.trim_end())?;
    context.out.flush()
}

/// Converts an error in the options of the built-in handlers into a failure that names the option.
fn handler_option_error(error: ::executor::Error) -> Failure {
    match error.field {
        "gift" => Failure::usage("--gift", error.message, "a TOML file with providers"),
        "header" => Failure::usage("--header", error.message, "--header 'NAME: VALUE', or --header @FILE"),
        "metrics" => Failure::usage("--metrics", error.message, "a free address, such as 127.0.0.1:7303"),
        "sign_key_file" => Failure::usage("--sign-key-file", error.message, "a file with the signing key"),
        _ => Failure::usage("--http", error.message, "--http http://host:port/path"),
    }
}

/// Prints the counts of an executor that has stopped, and returns the exit code. `accepted` counts the reports that the
/// server accepted, and `aborted` the handlers that were dropped at their time limit or lost their lease.
fn print_summary(context: &mut Context, summary: Summary, prints_deliveries: bool) -> Result<u8, Failure> {
    let Summary { started, accepted, already_decided, superseded, refused, aborted, streams, partitions, left } =
        summary;
    if context.out.is_json() && !prints_deliveries {
        context.out.write_json(&json!({
            "started": started, "accepted": accepted, "alreadyDecided": already_decided, "superseded": superseded,
            "refused": refused, "aborted": aborted, "streams": streams, "partitions": partitions, "left": left,
        }))?;
    } else {
        let text = format!("{started} started, {accepted} accepted, {aborted} aborted, {left} left to others");
        print_note(context.out.format, &text);
    }
    Ok(if left == 0 { 0 } else { EXIT_PARTIAL_OR_UNHEALTHY })
}

/// Returns the table of executors that `executor list` and `cluster status` print.
pub fn table(executors: &[ExecutorStatus]) -> Table {
    let mut table = Table::new(&["EXECUTOR", "PARTITION", "TOPICS", "IN FLIGHT", "CREDIT"]);
    for executor in executors {
        table.add_row([
            executor.executor.clone(),
            executor.partition.to_string(),
            // `topics` lacks the topics that have had no trigger in this partition.
            executor.subscribed.join(","),
            executor.in_flight.to_string(),
            // An executor that polls has no credit between its polls.
            if executor.polls { "polls".to_owned() } else { executor.credit.to_string() },
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use proto::admin::v1::PartitionStatus;

    use super::*;

    #[test]
    fn partitions_without_a_report_are_unconfirmed() {
        let partitions = (0..3).map(|partition| PartitionStatus { partition, ..PartitionStatus::default() }).collect();
        let status = StatusResponse { partitions, executor_partitions: vec![1], ..StatusResponse::default() };
        assert_eq!(partitions_missing_from_executor_list(&status), [0, 2]);
    }
}
