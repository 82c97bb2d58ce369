//! `bosingak alert`: tests the delivery of operator alerts.

use std::time::Duration;

use clap::Subcommand;
use proto::admin::v1::TestAlertRequest;
use proto::v1::{GetRequest, TriggerState};
use tokio::time::Instant;

use crate::common::Context;
use crate::common::failure::{EXIT_PARTIAL_OR_UNHEALTHY, Failure};
use crate::common::table::escape_controls;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Subcommand)]
pub enum AlertSubcommand {
    /// Sends a test alert. Exits with 0 if an executor delivers it within --timeout, and with 5 otherwise.
    Test,
}

pub async fn run(context: &mut Context, AlertSubcommand::Test: AlertSubcommand) -> Result<u8, Failure> {
    let alert = context.client.send(TestAlertRequest {}).await?;
    let request = GetRequest { namespace: alert.namespace, id: alert.id, ..Default::default() };
    // `total` is the client's time limit for a whole call, including retries.
    let deadline = Instant::now() + context.client.policy().total;
    let trigger = loop {
        let trigger = context.client.get(request.clone()).await?;
        if !matches!(trigger.state(), TriggerState::Scheduled | TriggerState::Fired) || Instant::now() >= deadline {
            break trigger;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    let delivered = trigger.state() == TriggerState::Completed;
    // The receipt records how the trigger ended, and which executor completed it.
    let text = match &trigger.receipt {
        Some(receipt) if delivered => format!("the alert was delivered by {}", receipt.executor),
        _ => format!("the alert was not delivered: bosingak -n {} trigger explain {}", request.namespace, request.id),
    };
    context.out.print_json_or_line(&trigger, &escape_controls(&text))?;
    Ok(if delivered { 0 } else { EXIT_PARTIAL_OR_UNHEALTHY })
}
