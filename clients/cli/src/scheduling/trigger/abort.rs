//! `bosingak trigger abort`: stops triggers that have fired, and cancels those that have not.

use futures::StreamExt;
use proto::v1::{AbortRequest, Execution, Outcome, Receipt};

use super::batch::{BatchResults, TriggerIds, describe_children_left};
use crate::common::Context;
use crate::common::failure::Failure;
use crate::common::output::print_note;
use crate::common::table::escape_controls;

const CALLS_IN_FLIGHT_MAX: usize = 64;

pub async fn run(context: &mut Context, options: TriggerIds) -> Result<u8, Failure> {
    let ids = options.read_from_args_or_stdin()?;
    let client = context.client.clone();
    let calls = ids.iter().map(|id| {
        client.abort(AbortRequest { id: id.clone(), expected_generation: options.expected, ..Default::default() })
    });
    let responses: Vec<_> = futures::stream::iter(calls).buffered(CALLS_IN_FLIGHT_MAX).collect().await;
    let mut results = BatchResults::new();
    for (id, response) in ids.iter().zip(responses) {
        results.record(id, response, |response| {
            describe_outcome(id, &response.receipt.unwrap_or_default())
                + &describe_children_left(id, response.children_left)
        })?;
    }
    if ids.len() != 1 {
        print_note(
            context.out.format,
            &format!("{} stopped, {} refused", results.success_count, results.failure_count()),
        );
    }
    results.print_and_get_exit_code(context)
}

fn describe_outcome(id: &str, receipt: &Receipt) -> String {
    match receipt.outcome() {
        Outcome::Cancelled => format!("{} is cancelled: it had not fired", escape_controls(id)),
        _ => format!("{} is aborted: {}", escape_controls(id), describe_whether_delivered(receipt)),
    }
}

/// Describes whether the work of an aborted trigger has reached an executor. `receipt` records how the trigger ended;
/// the text is empty if it was not aborted.
pub(super) fn describe_whether_delivered(receipt: &Receipt) -> &'static str {
    match (receipt.outcome(), receipt.execution()) {
        (Outcome::Aborted, Execution::NeverDelivered) => "its work was never delivered",
        (Outcome::Aborted, _) => "its work may have run",
        _ => "",
    }
}
