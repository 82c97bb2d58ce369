//! `bosingak trigger abort`: stops triggers that have fired.

use futures::StreamExt;
use proto::v1::{AbortRequest, Execution, Outcome, Receipt};

use super::batch::{Ids, Results};
use crate::common::context::Context;
use crate::common::failure::Failure;
use crate::common::output::remark;
use crate::common::table::clean;

const CALLS_IN_FLIGHT_MAX: usize = 64;

pub async fn run(context: &mut Context, options: Ids) -> Result<u8, Failure> {
    let (ids, client) = (options.read()?, context.client.clone());
    let calls = ids.iter().map(|id| {
        client.abort(AbortRequest { id: id.clone(), expected_generation: options.expected, ..Default::default() })
    });
    let answers: Vec<_> = futures::stream::iter(calls).buffered(CALLS_IN_FLIGHT_MAX).collect().await;
    let mut results = Results::new();
    for (id, answer) in ids.iter().zip(answers) {
        results.record(id, answer, |answer| sentence(id, &answer.receipt.unwrap_or_default()))?;
    }
    if ids.len() != 1 {
        remark(context.out.format, &format!("{} stopped, {} refused", results.done, results.refused()));
    }
    results.print(context)
}

fn sentence(id: &str, receipt: &Receipt) -> String {
    match receipt.outcome() {
        Outcome::Cancelled => format!("{} is cancelled: it had not fired", clean(id)),
        _ => format!("{} is aborted: {}", clean(id), execution(receipt)),
    }
}

/// Describes whether the work of an aborted trigger has reached an executor. Empty for other receipts.
pub(super) fn execution(receipt: &Receipt) -> &'static str {
    match (receipt.outcome(), receipt.execution()) {
        (Outcome::Aborted, Execution::NeverDelivered) => "its work was never delivered",
        (Outcome::Aborted, _) => "its work may have run",
        _ => "",
    }
}
