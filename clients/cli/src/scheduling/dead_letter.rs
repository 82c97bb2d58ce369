//! `bosingak dead-letter`: lists, summarizes, requeues and drops dead-lettered triggers.

use clap::Subcommand;
use proto::v1::{
    DeadLetterFilter, DropDeadLetterRequest, ErrorGroup, ListDeadLettersRequest, RequeueDeadLetterRequest,
    SummarizeDeadLettersRequest, Trigger,
};

use crate::common::failure::Failure;
use crate::common::output::{Format, print_note, warn};
use crate::common::table::{Table, escape_controls, truncate_to_width};
use crate::common::{ConfirmOption, Context, paging, plural, timestamp};
pub use crate::scheduling::trigger::dead_letter_conditions::DeadLetterConditions;
use crate::scheduling::trigger::list::OrderOption;
use crate::scheduling::trigger::{BatchResults, require_one_id_if_generation_given};

#[derive(Subcommand)]
pub enum DeadLetterSubcommand {
    /// Lists dead letters in the order in which they were dead-lettered, by default one partition after another.
    List {
        /// Only dead letters of this topic.
        #[arg(long)]
        topic: Option<String>,
        #[command(flatten)]
        conditions: DeadLetterConditions,
        /// The order of the list.
        #[arg(long, value_enum, ignore_case = true, default_value_t)]
        order: OrderOption,
        #[command(flatten)]
        limit: paging::LimitOption,
    },
    /// Counts dead letters by topic and error. Errors that differ only in ids, times and long numbers are one group.
    Summary {
        /// Only dead letters of this topic.
        #[arg(long)]
        topic: Option<String>,
        #[command(flatten)]
        conditions: DeadLetterConditions,
    },
    /// Requeues dead letters by id. `bosingak bulk requeue` takes a filter.
    Requeue {
        /// The ids of the triggers.
        #[arg(required = true, value_name = "ID")]
        ids: Vec<String>,
        /// Fails if the trigger has another generation; 0 skips the check. Only for a single id.
        #[arg(long, default_value_t = 0, value_name = "GENERATION")]
        expected: u64,
    },
    /// Drops dead letters by id. `bosingak bulk drop` takes a filter.
    Drop {
        /// The ids of the triggers.
        #[arg(required = true, value_name = "ID")]
        ids: Vec<String>,
        /// Fails if the trigger has another generation; 0 skips the check. Only for a single id.
        #[arg(long, default_value_t = 0, value_name = "GENERATION")]
        expected: u64,
        /// The reason, for the audit log. Do not put a name or an address into it.
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
        #[command(flatten)]
        confirm: ConfirmOption,
    },
}

/// Runs the subcommand, and returns the exit code.
pub async fn run(context: &mut Context, subcommand: DeadLetterSubcommand) -> Result<u8, Failure> {
    let mut results = BatchResults::new();
    match subcommand {
        DeadLetterSubcommand::List { topic, conditions, order, limit } => {
            return list(context, topic, conditions, order, limit).await;
        }
        DeadLetterSubcommand::Summary { topic, conditions } => return summary(context, topic, conditions).await,
        DeadLetterSubcommand::Requeue { ids, expected } => {
            require_one_id_if_generation_given(&ids, expected)?;
            for id in ids {
                let request = RequeueDeadLetterRequest {
                    id: id.clone(),
                    expected_generation: expected,
                    ..RequeueDeadLetterRequest::default()
                };
                let response = context.client.requeue_dead_letter(request).await;
                results.record(&id, response, |response| {
                    format!("{} is requeued, generation {}", escape_controls(&id), response.generation)
                })?;
            }
        }
        DeadLetterSubcommand::Drop { ids, expected, reason, confirm } => {
            require_one_id_if_generation_given(&ids, expected)?;
            confirm.require_confirmation(&format!("dropping {}", plural(ids.len(), "dead letter")))?;
            for id in ids {
                let request = DropDeadLetterRequest {
                    id: id.clone(),
                    expected_generation: expected,
                    reason: reason.clone().unwrap_or_default(),
                    ..DropDeadLetterRequest::default()
                };
                let response = context.client.drop_dead_letter(request).await;
                results.record(&id, response, |_| format!("{} is dropped", escape_controls(&id)))?;
            }
        }
    }
    results.print_and_get_exit_code(context)
}

async fn list(
    context: &mut Context,
    topic: Option<String>,
    conditions: DeadLetterConditions,
    order: OrderOption,
    limit: paging::LimitOption,
) -> Result<u8, Failure> {
    let limit = limit.for_output(&context.out);
    let DeadLetterFilter { error_contains, error_group, died_from, died_to } =
        conditions.to_proto()?.unwrap_or_default();
    let dead_letters = context.client.list_all_dead_letters(ListDeadLettersRequest {
        topic: topic.unwrap_or_default(),
        page_size: paging::page_size_for_limit(limit),
        error_contains,
        error_group,
        died_from,
        died_to,
        order: order.into(),
        ..Default::default()
    });
    // "triggers" is the name of the list in JSON output.
    paging::print_stream(&mut context.out, "triggers", dead_letters, limit, dead_letters_table).await?;
    Ok(0)
}

async fn summary(
    context: &mut Context,
    topic: Option<String>,
    conditions: DeadLetterConditions,
) -> Result<u8, Failure> {
    let DeadLetterFilter { error_contains, error_group, died_from, died_to } =
        conditions.to_proto()?.unwrap_or_default();
    let topic = topic.unwrap_or_default();
    let request =
        SummarizeDeadLettersRequest { topic, error_contains, error_group, died_from, died_to, ..Default::default() };
    let summary = context.client.send(request).await?;
    match context.out.format {
        Format::Json => context.out.write_as_json(&summary)?,
        _ => context.out.print_json_or_table("groups", &summary.groups, groups_table)?,
    }
    let total = summary.total.unwrap_or_default();
    let unlisted = total.count.saturating_sub(summary.groups.iter().map(|group| group.count).sum());
    if unlisted > 0 {
        print_note(context.out.format, &format!("smaller groups have {unlisted} more"));
    }
    // `at_least` means that the count is only a lower bound.
    if total.at_least {
        let text =
            "only the oldest dead letters were read, so there may be more: narrow it with --topic or --died-from";
        warn(context.out.format, text);
    }
    Ok(0)
}

fn groups_table(groups: &[ErrorGroup]) -> Table {
    let mut table = Table::new(&["COUNT", "TOPIC", "FIRST", "LAST", "EXAMPLE", "ERROR"]);
    for group in groups {
        table.add_row([
            group.count.to_string(),
            group.topic.clone(),
            timestamp::format(group.first),
            timestamp::format(group.last),
            group.example_id.clone(),
            group.error.clone(),
        ]);
    }
    table
}

fn dead_letters_table(triggers: &[Trigger]) -> Table {
    let mut table = Table::new(&["ID", "TOPIC", "DUE", "DIED", "FAILED", "LAST ERROR"]);
    for trigger in triggers {
        table.add_row([
            trigger.id.clone(),
            trigger.topic.clone(),
            timestamp::format(trigger.due),
            timestamp::format_relative(trigger.receipt.as_ref().and_then(|receipt| receipt.decided)),
            // `attempt` is the number of failed attempts.
            trigger.attempt.to_string(),
            truncate_to_width(&escape_controls(&trigger.last_error), 60),
        ]);
    }
    table
}
