//! Reports the provider errors that need an operator to the cluster, which raises an alarm.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::Client;
use futures::FutureExt;
use parking_lot::Mutex;
use proto::notification::v1::ReportProviderErrorRequest;
use tokio::time::Instant;

use super::payment::payments::Payments;
use crate::delivery::Delivery;
use crate::handler::Handler;
use crate::outcome::Outcome;

/// The shortest time between two reports about one provider. In a burst, thousands of jobs get the same error.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(super) struct ProviderAlarm {
    client: Client,
    last_report_at: Arc<Mutex<BTreeMap<&'static str, Instant>>>,
}

impl ProviderAlarm {
    pub(super) fn new(client: &Client) -> Self {
        ProviderAlarm { client: client.clone(), last_report_at: Arc::default() }
    }

    /// Logs an error, and reports it in the background. If the report fails, the job's retry makes another.
    pub(super) fn raise(&self, delivery: &Delivery, provider: &'static str, code: &str) {
        let mut last_report_at = self.last_report_at.lock();
        if last_report_at.get(provider).is_some_and(|at| at.elapsed() < REPORT_INTERVAL) {
            return;
        }
        last_report_at.insert(provider, Instant::now());
        let request = ReportProviderErrorRequest {
            namespace: delivery.namespace().to_owned(),
            trigger_id: delivery.id().to_owned(),
            provider: provider.to_owned(),
            code: code.chars().filter(|c| !c.is_control()).take(64).collect(),
        };
        tracing::warn!(id = delivery.id(), provider, code, "the provider fails; see the runbook BosingakProviderFails");
        let client = self.client.clone();
        tokio::spawn(async move {
            if let Err(error) = client.send(request).await {
                tracing::info!(provider, %error, "the provider's error was not reported");
            }
        });
    }

    /// Creates a payment handler that raises the alarm when it retries because of the merchant's account.
    pub(super) fn watch<H: Handler>(self, payments: Payments, new_handler: fn(Payments) -> H) -> impl Handler {
        let handler = new_handler(payments.clone());
        move |delivery: Delivery| {
            let alarm = self.clone();
            let payments = payments.clone();
            handler.handle(delivery.clone()).inspect(move |outcome| {
                if let Outcome::Retry { error, .. } = outcome
                    && let Some((provider, code)) = payments.find_account_error(error)
                {
                    alarm.raise(&delivery, provider, code);
                }
            })
        }
    }
}
