//! Reports the provider errors that need an operator to the cluster, which raises an alarm.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::Client;
use executor_runtime::{Delivery, Handler, Outcome};
use futures::FutureExt;
use parking_lot::Mutex;
use proto::notification::v1::ReportProviderErrorRequest;
use tokio::time::Instant;

use super::messengers::RateLimitedMessageProvider;
use super::payment::payments::Payments;

/// The shortest time between two reports about one provider. In a burst, thousands of jobs get the same error.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(super) struct ProviderAlarm {
    client: Client,
    last_report_at: Arc<Mutex<BTreeMap<(&'static str, Cause), Instant>>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    /// The provider or the account there, which raises an alarm.
    Provider,
    /// A rejected template. Its messages take another channel, so the verdict only gets a doubt.
    Template,
}

impl ProviderAlarm {
    pub(super) fn new(client: &Client) -> Self {
        ProviderAlarm { client: client.clone(), last_report_at: Arc::default() }
    }

    /// Raises the alarm for a provider that rejects the account or is down.
    pub(super) fn raise(&self, delivery: &Delivery, provider: &'static str, code: &str) {
        self.report(delivery, provider, Cause::Provider, code);
    }

    /// Reports the error code of a message if it is about the seller's account or template. A broken KakaoTalk
    /// channel is both, so that a doubt remains when its alarm ends.
    pub(super) fn raise_if_seller_must_act(
        &self,
        delivery: &Delivery,
        provider: &RateLimitedMessageProvider,
        code: &str,
    ) {
        if provider.is_account_error(code) {
            self.report(delivery, provider.account_name(), Cause::Provider, code);
        }
        if provider.is_template_error(code) {
            self.report(delivery, provider.account_name(), Cause::Template, code);
        }
    }

    /// Logs an error, and reports it in the background. If the report fails, the next such error makes another.
    fn report(&self, delivery: &Delivery, provider: &'static str, cause: Cause, code: &str) {
        let mut last_report_at = self.last_report_at.lock();
        if last_report_at.get(&(provider, cause)).is_some_and(|at| at.elapsed() < REPORT_INTERVAL) {
            return;
        }
        last_report_at.insert((provider, cause), Instant::now());
        let mut request = ReportProviderErrorRequest {
            namespace: delivery.namespace().to_owned(),
            trigger_id: delivery.id().to_owned(),
            provider: provider.to_owned(),
            ..ReportProviderErrorRequest::default()
        };
        let reported_code = code.chars().filter(|c| !c.is_control()).take(64).collect();
        match cause {
            Cause::Provider => request.code = reported_code,
            Cause::Template => request.template_code = reported_code,
        }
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
