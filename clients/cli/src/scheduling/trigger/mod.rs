//! `bosingak trigger`: schedules, inspects and controls triggers.
//!
//! Most child modules implement the subcommand of their name. `batch` has the commands that take many triggers, `links`
//! the options and descriptions of dependencies, parents and concurrency keys, and `dead_letter_conditions` the options
//! that select dead letters. `history` describes failures and running attempts, and `coverage` the extent of a search.
//! `listed_line` reads the output of `list` back for `schedule --batch`.

mod abort;
mod batch;
mod coverage;
pub mod dead_letter_conditions;
mod debounce;
mod explain;
pub mod history;
mod links;
pub mod list;
mod listed_line;
mod run_again;
pub mod schedule;
mod transact;
mod wait;
mod watch;

use clap::Subcommand;
use proto::v1::{
    CloseChildrenRequest, GetRequest, Priority, RescheduleRequest, RetryNowRequest, RunNowRequest, Trigger,
    TriggerState,
};
use tables::state_detail::StateDetail;

use crate::common::failure::{EXIT_NOT_FOUND, Failure};
use crate::common::table::escape_controls;
use crate::common::when::WhenOptions;
use crate::common::{Context, duration, timestamp};

pub use batch::{BatchResults, item_results, require_one_id_if_generation_given};

const NOT_FOUND_NOTE: &str = "it may have run: a trigger that has ended is kept only for its retention";

#[derive(Subcommand)]
pub enum TriggerSubcommand {
    /// Schedules one trigger, or many from a file.
    Schedule(Box<schedule::ScheduleOptions>),
    /// Merges calls with the same id into one trigger, which fires when the calls have stopped.
    Debounce(Box<debounce::DebounceOptions>),
    /// Changes up to 32 triggers atomically. Their ids must have the same {tag}.
    Transact(transact::TransactOptions),
    /// Shows a trigger, its failures, and the executor that holds it.
    #[command(visible_alias = "describe")]
    Get(LookupOptions),
    /// Waits until a trigger has ended or is a dead letter, and prints its output.
    ///
    /// A pipe or a file gets the output unchanged. With -o json, the whole trigger is printed.
    ///
    /// Exit codes: 0 if it has completed, 4 for another ending, 6 at the deadline, and 3 for an unknown id.
    Wait(wait::WaitOptions),
    /// Lets a parent fire once all its children have ended.
    CloseChildren {
        /// The id of the parent.
        id: String,
        /// Fails if the trigger has another generation; 0 skips the check.
        #[arg(long, default_value_t = 0, value_name = "GENERATION")]
        expected: u64,
    },
    /// Lists triggers, by default in order of partition, topic, priority and due time.
    ///
    /// Labels find ended triggers too, unless --state excludes them. Exits with 5 if some of those could not be
    /// searched.
    List(list::ListOptions),
    /// Explains why a trigger is waiting, and suggests what to do.
    ///
    /// If other triggers block it, they are followed to the first one that is not blocked.
    Explain(LookupOptions),
    /// Cancels triggers that have not fired.
    Cancel(batch::TriggerIds),
    /// Stops triggers that have fired: waiting, retrying or running. Cancels those that have not fired.
    ///
    /// The output shows for each trigger whether its work was never delivered or may have run. A running handler is
    /// signalled. Triggers of gifts, orders and payments cannot be aborted.
    Abort(batch::TriggerIds),
    /// Starts the next attempt of a trigger that waits for a retry or is snoozed.
    RetryNow {
        /// The id of the trigger.
        id: String,
        /// Fails if the trigger has another generation; 0 skips the check.
        #[arg(long, default_value_t = 0, value_name = "GENERATION")]
        expected: u64,
    },
    /// Changes the due time of a trigger that has not fired.
    Reschedule {
        /// The id of the trigger.
        id: String,
        #[command(flatten)]
        when: WhenOptions,
        /// Fails if the trigger has another generation; 0 skips the check.
        #[arg(long, default_value_t = 0, value_name = "GENERATION")]
        expected: u64,
    },
    /// Prints one trigger, or all triggers that match a filter, and then their changes.
    Watch(watch::WatchOptions),
    /// Fires a scheduled trigger now.
    RunNow {
        /// The id of the trigger.
        id: String,
        /// Fails if the trigger has another generation; 0 skips the check.
        #[arg(long, default_value_t = 0, value_name = "GENERATION")]
        expected: u64,
    },
    /// Runs a copy of an ended trigger now, with a new id. Its topic must have kept the payload.
    RunAgain(run_again::RunAgainOptions),
}

#[derive(clap::Args)]
pub struct LookupOptions {
    /// The id of the trigger.
    id: String,
    /// Adds the trigger's history to JSON output. Text always has it.
    #[arg(long)]
    history: bool,
}

impl LookupOptions {
    async fn fetch(self, context: &Context) -> Result<Trigger, client::Error> {
        let with_history = self.history || !context.out.is_json();
        context.client.get(GetRequest { id: self.id, with_history, ..GetRequest::default() }).await
    }
}

pub async fn run(context: &mut Context, subcommand: TriggerSubcommand) -> Result<u8, Failure> {
    // These commands may miss a dependency or a parent, and the others the trigger that they name.
    let creates_triggers = matches!(subcommand, TriggerSubcommand::Schedule(_) | TriggerSubcommand::Transact(_));
    match run_subcommand(context, subcommand).await {
        Err(failure) if failure.exit_code() == EXIT_NOT_FOUND && !creates_triggers && !context.out.is_json() => {
            Err(failure.with_note(NOT_FOUND_NOTE))
        }
        result => result,
    }
}

async fn run_subcommand(context: &mut Context, subcommand: TriggerSubcommand) -> Result<u8, Failure> {
    match subcommand {
        TriggerSubcommand::Schedule(options) => schedule::run(context, *options).await,
        TriggerSubcommand::Debounce(options) => debounce::run(context, *options).await,
        TriggerSubcommand::Transact(options) => transact::run(context, options).await,
        TriggerSubcommand::Get(options) => get(context, options).await,
        TriggerSubcommand::Wait(options) => wait::run(context, options).await,
        TriggerSubcommand::CloseChildren { id, expected } => {
            let request = CloseChildrenRequest { id: id.clone(), expected_generation: expected, ..Default::default() };
            let response = context.client.close_children(request).await?;
            let text = response.child_counts.map_or_else(|| "it has ended".to_owned(), links::describe_children);
            context.out.print_json_or_line(&response, &format!("{}: {text}", escape_controls(&id)))?;
            Ok(0)
        }
        TriggerSubcommand::Explain(options) => explain::run(context, options).await,
        TriggerSubcommand::List(options) => list::run(context, options).await,
        TriggerSubcommand::Cancel(options) => batch::cancel(context, options).await,
        TriggerSubcommand::Abort(ids) => abort::run(context, ids).await,
        TriggerSubcommand::RetryNow { id, expected } => {
            let request = RetryNowRequest { id: id.clone(), expected_generation: expected, ..Default::default() };
            let response = context.client.retry_now(request).await?;
            context
                .out
                .print_json_or_line(&response, &format!("the next attempt of {} is due now", escape_controls(&id)))?;
            Ok(0)
        }
        TriggerSubcommand::Reschedule { id, when, expected } => {
            let request = RescheduleRequest {
                id: id.clone(),
                when: Some(when.required_due_time()?),
                allow_past: when.allow_past,
                expected_generation: expected,
                ..RescheduleRequest::default()
            };
            let response = context.client.reschedule(request).await?;
            let due = timestamp::format_with_relative(response.due);
            let generation = response.generation;
            context.out.print_json_or_line(
                &response,
                &format!("{} is due {due}, generation {generation}", escape_controls(&id)),
            )?;
            Ok(0)
        }
        TriggerSubcommand::RunAgain(options) => run_again::run(context, options).await,
        TriggerSubcommand::Watch(options) => watch::run(context, options).await,
        TriggerSubcommand::RunNow { id, expected } => {
            let request = RunNowRequest { id: id.clone(), expected_generation: expected, ..RunNowRequest::default() };
            let response = context.client.run_now(request).await?;
            // The response does not show whether other triggers block this one, so read it. `RunNow` has succeeded even
            // if the read fails.
            let trigger = context.client.get(GetRequest { id: id.clone(), ..GetRequest::default() }).await;
            let text = match trigger.ok().as_ref().and_then(links::describe_blockers) {
                Some(obstacles) => {
                    format!("{id} is due now, generation {}, but waits for {obstacles}", response.generation)
                }
                None => format!("{id} fires now, generation {}", response.generation),
            };
            context.out.print_json_or_line(&response, &escape_controls(&text))?;
            Ok(0)
        }
    }
}

async fn get(context: &mut Context, options: LookupOptions) -> Result<u8, Failure> {
    let trigger = options.fetch(context).await?;
    context.out.print_json_or_fields(&trigger, &detail_rows(&trigger))?;
    Ok(0)
}

/// Formats the state for a column. Scripts compare these values, so they have no detail.
pub fn format_state(trigger: &Trigger) -> String {
    state_name(trigger.state()).to_owned()
}

/// Formats the state with its detail, as in `DEAD_LETTERED (dropped)`.
fn format_exact_state(trigger: &Trigger) -> String {
    match StateDetail::of(trigger) {
        Some(detail) => format!("{} ({})", format_state(trigger), detail_name(detail)),
        None => format_state(trigger),
    }
}

fn detail_name(detail: StateDetail) -> &'static str {
    match detail {
        StateDetail::Blocked => "blocked",
        StateDetail::Running => "delivered",
        StateDetail::Retrying => "retrying",
        StateDetail::BlocksOthers => "blocking others",
        StateDetail::Dropped => "dropped",
    }
}

/// Returns the name of a state without its prefix.
pub fn state_name(state: TriggerState) -> &'static str {
    state.as_str_name().trim_start_matches("TRIGGER_STATE_")
}

/// Formats a payload on one line: its text if it is UTF-8, and its size otherwise.
pub fn format_payload(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) => escape_controls(text),
        Err(_) => format!("{} bytes", bytes.len()),
    }
}

/// The placeholder for a payload that the server could not decrypt.
pub const UNDECRYPTABLE_PLACEHOLDER: &str = "(sealed, and the key is missing)";

/// Formats the payload of a trigger on one line, or returns [`UNDECRYPTABLE_PLACEHOLDER`].
fn format_payload_of(trigger: &Trigger) -> String {
    if trigger.unreadable { UNDECRYPTABLE_PLACEHOLDER.to_owned() } else { format_payload(&trigger.payload) }
}

fn format_labels(trigger: &Trigger) -> String {
    let labels: Vec<String> = trigger.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    escape_controls(&labels.join(" "))
}

fn detail_rows(trigger: &Trigger) -> Vec<(&'static str, String)> {
    let local = trigger
        .local_time
        .as_ref()
        .map(|local| format!("{} {} (tzdb {})", local.date_time, local.time_zone, local.tzdb_version));
    let priority = match trigger.priority() {
        Priority::High => "high",
        Priority::Low => "low",
        Priority::Normal | Priority::Unspecified => "",
    };
    let lateness_limit =
        trigger.late.and_then(|lateness_limit| duration::from_proto(lateness_limit.skip_when_later_than));
    let failed_attempts = Some(history::failed_attempts(trigger)).filter(|count| *count > 0);
    let mut rows = vec![
        ("ID", escape_controls(&trigger.id)),
        ("NAMESPACE", escape_controls(&trigger.namespace)),
        ("TOPIC", escape_controls(&trigger.topic)),
        ("STATE", format_exact_state(trigger)),
        ("DUE", timestamp::format_with_relative(trigger.due)),
        // Set only if `due` is later than the requested time, because that was in the past or links delayed the
        // trigger.
        ("REQUESTED", timestamp::format(trigger.requested_due)),
        ("LOCAL TIME", escape_controls(&local.unwrap_or_default())),
        ("GENERATION", trigger.generation.to_string()),
        ("PRIORITY", priority.to_owned()),
        ("SHARD KEY", escape_controls(&trigger.shard_key)),
        ("LABELS", format_labels(trigger)),
        ("SKIP LATE", lateness_limit.map(duration::format).unwrap_or_default()),
        ("FAILED", failed_attempts.map(|count| count.to_string()).unwrap_or_default()),
        ("LAST ERROR", escape_controls(&trigger.last_error)),
        ("RETRY AT", timestamp::format_with_relative(trigger.retry_at)),
        ("CREATED", timestamp::format(trigger.created)),
        ("TRACEPARENT", escape_controls(&trigger.traceparent)),
    ];
    rows.extend(links::detail_rows(trigger));
    if trigger.state() == TriggerState::Completed && trigger.unreadable {
        rows.push(("OUTPUT", UNDECRYPTABLE_PLACEHOLDER.to_owned()));
    } else {
        rows.extend([("PAYLOAD", format_payload_of(trigger)), ("OUTPUT", format_payload(&trigger.output))]);
    }
    if let Some(receipt) = &trigger.receipt {
        let outcome = receipt.outcome().as_str_name().trim_start_matches("OUTCOME_").to_owned();
        rows.push(("FIRED", timestamp::format_with_relative(receipt.fired)));
        rows.push(("OUTCOME", outcome));
        rows.push(("EXECUTION", abort::describe_whether_delivered(receipt).to_owned()));
        rows.push(("DECIDED", timestamp::format(receipt.decided)));
        rows.push(("EXECUTOR", escape_controls(&receipt.executor)));
        rows.push(("RECEIPT", format!("partition {}, log index {}", receipt.partition, receipt.log_index)));
    }
    rows.extend(history::detail_rows(trigger));
    rows
}
