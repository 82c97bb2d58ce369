//! `bosingak dead-letter`: lists, requeues and drops dead-lettered triggers.

use clap::Subcommand;
use proto::v1::{DropDeadLetterRequest, ListDeadLettersRequest, RequeueDeadLetterRequest, Trigger};

use crate::common::confirm::Confirm;
use crate::common::context::Context;
use crate::common::failure::Failure;
use crate::common::plural::plural;
use crate::common::table::{Table, clean, cut};
use crate::common::{paging, timestamp};
use crate::scheduling::trigger::{Results, check_expected};

#[derive(Subcommand)]
pub enum Verb {
    /// Lists the dead letters of each partition in the order in which they were dead-lettered.
    List {
        /// Only dead letters of this topic.
        #[arg(long)]
        topic: Option<String>,
        /// The maximum number of results; 0 means no limit.
        #[arg(long, default_value_t = 1_000, value_name = "N")]
        limit: usize,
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
        confirm: Confirm,
    },
}

pub async fn run(context: &mut Context, verb: Verb) -> Result<u8, Failure> {
    let mut results = Results::new();
    match verb {
        Verb::List { topic, limit } => return list(context, topic, limit).await,
        Verb::Requeue { ids, expected } => {
            check_expected(&ids, expected)?;
            for id in ids {
                let request = RequeueDeadLetterRequest {
                    id: id.clone(),
                    expected_generation: expected,
                    ..RequeueDeadLetterRequest::default()
                };
                let answer = context.client.requeue_dead_letter(request).await;
                results.record(&id, answer, |answer| {
                    format!("{} is requeued, generation {}", clean(&id), answer.generation)
                })?;
            }
        }
        Verb::Drop { ids, expected, reason, confirm } => {
            check_expected(&ids, expected)?;
            confirm.ask(&format!("dropping {}", plural(ids.len(), "dead letter")))?;
            for id in ids {
                let request = DropDeadLetterRequest {
                    id: id.clone(),
                    expected_generation: expected,
                    reason: reason.clone().unwrap_or_default(),
                    ..DropDeadLetterRequest::default()
                };
                let answer = context.client.drop_dead_letter(request).await;
                results.record(&id, answer, |_| format!("{} is dropped", clean(&id)))?;
            }
        }
    }
    results.print(context)
}

async fn list(context: &mut Context, topic: Option<String>, limit: usize) -> Result<u8, Failure> {
    let (topic, page_size) = (topic.unwrap_or_default(), paging::page_size(limit));
    let found = context.client.list_all_dead_letters(ListDeadLettersRequest { topic, page_size, ..Default::default() });
    paging::print_stream(&mut context.out, "triggers", found, limit, table).await?;
    Ok(0)
}

fn table(triggers: &[Trigger]) -> Table {
    let mut table = Table::new(&["ID", "TOPIC", "DUE", "DIED", "FAILED", "LAST ERROR"]);
    for trigger in triggers {
        table.row([
            trigger.id.clone(),
            trigger.topic.clone(),
            timestamp::show(trigger.due),
            timestamp::relative(trigger.receipt.as_ref().and_then(|receipt| receipt.decided)),
            trigger.attempt.to_string(),
            cut(&clean(&trigger.last_error), 60),
        ]);
    }
    table
}
