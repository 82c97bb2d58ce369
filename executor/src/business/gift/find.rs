//! `gift.find`: finds out whether a gift was sent, and whether an accepted message reached its recipient.

use std::time::{Duration, SystemTime};

use client::Client;
use proto::gift::v1::{Channel, GetLinkRequest, SendFound, SendWork, send_found::Kind};

use crate::delivery::Delivery;
use crate::outcome::Outcome;
use crate::providers::message::{DeliveryStatus, FindOutcome};

use super::turns;
use crate::business::messengers::Messengers;
use crate::business::recipient;
use crate::business::report::{self, Report};

/// The attempts in which a provider may fail to respond before the gift goes to manual review. With the trigger's
/// backoff, they take about two hours.
const ATTEMPTS_MAX: u32 = 19;
/// The attempts in which an executor with the right provider may get the gift. They take about a minute.
const ATTEMPTS_WITHOUT_PROVIDER: u32 = 5;
/// The attempts in which a delivery may stay pending before the gift goes to manual review. They take about a day.
const RESULT_ATTEMPTS_MAX: u32 = 28;

/// The handler of `gift.find`. It searches the provider for a message that may have been sent, and reports
/// [`SendFound`].
///
/// A message counts as sent if the provider lists it and does not report it as failed. If the provider does not respond
/// for some hours, the gift goes to manual review. With SMTP, which cannot be queried, that happens at once, and
/// without a provider for the channel after a minute. A message counts as not sent only if it is still not listed once
/// the call of the gift's last turn would be.
///
/// If the payload has a provider id, the message was accepted, and the handler checks its delivery. It reports "not
/// sent" if the delivery failed. While the delivery is pending, it retries for a day, and then reports an unknown
/// outcome, which starts a manual review.
#[derive(Clone)]
pub struct FindGift {
    client: Client,
    messengers: Messengers,
    settle: Duration,
}

impl FindGift {
    /// Creates the handler for these providers. `settle` is explained at
    /// [`Services::settle`](crate::business::Services::settle).
    pub fn new(client: Client, messengers: Messengers, settle: Duration) -> Self {
        FindGift { client, messengers, settle }
    }

    async fn result(&self, delivery: &Delivery, work: &SendWork) -> Outcome {
        let DeliveryStatus { outcome: response, is_account_failure } = match self.messengers.lookup_on(work.channel()) {
            Some(provider) => provider.delivery_status(&work.provider_id).await,
            None => {
                FindOutcome::CannotTell { reason: format!("this executor has no provider for {:?}", work.channel()) }
                    .into()
            }
        };
        let open = match response {
            FindOutcome::Found { delivered: None, .. } => Some("the delivery is still pending".to_owned()),
            FindOutcome::CannotTell { ref reason } => Some(reason.clone()),
            _ => None,
        };
        if let Some(error) = open.filter(|_| delivery.attempt() < RESULT_ATTEMPTS_MAX) {
            return report::wait(delivery, None, error);
        }
        let kind = match response {
            FindOutcome::Found { delivered: Some(false), .. } => Kind::NotSent,
            FindOutcome::Found { delivered: Some(true), .. } => Kind::Sent,
            _ => Kind::Unspecified,
        };
        // This provider never reports results. Without the message's id, the report starts no manual review.
        let provider_id = if response == FindOutcome::NotFound { String::new() } else { work.provider_id.clone() };
        if is_account_failure {
            tracing::warn!(
                gift = work.gift,
                provider_id,
                "not delivered: check the account's balance, quota and sender"
            );
        }
        SendFound { gift: work.gift.clone(), kind: kind.into(), provider_id, account: is_account_failure }.report()
    }

    async fn find(self, delivery: Delivery) -> Result<Outcome, Outcome> {
        let work: SendWork = report::work(&delivery)?;
        if !work.provider_id.is_empty() {
            return Ok(self.result(&delivery, &work).await);
        }
        let (namespace, gift_id) = (delivery.namespace().to_owned(), work.gift.clone());
        let request = GetLinkRequest { namespace, gift_id, holder: 0 };
        let about = self.client.get_link(request).await.map_err(|error| report::refused(&delivery, &error))?;
        let found = |kind: Kind, provider_id| {
            SendFound { gift: work.gift.clone(), kind: kind.into(), provider_id, account: false }.report()
        };
        let retry_until = |attempts_max: u32, error: String| match delivery.attempt() < attempts_max {
            true => Err(report::wait(&delivery, None, error)),
            false => Ok(found(Kind::Unspecified, String::new())),
        };
        if about.channel() == Channel::Unspecified {
            // Either no send has begun, or the gift's outcome is already decided. In the second case the report changes
            // nothing.
            return Ok(found(Kind::Unspecified, String::new()));
        }
        let recipient = about.recipient.clone().unwrap_or_default();
        let provider = self.messengers.lookup_on(about.channel());
        let (Some(provider), Some(to)) = (provider, recipient::address(&recipient, about.channel())) else {
            let error = format!("this executor has no provider or no address for {:?}", about.channel());
            return retry_until(ATTEMPTS_WITHOUT_PROVIDER, error);
        };
        let begun = about.begun.and_then(|at| at.try_into().ok()).unwrap_or(SystemTime::UNIX_EPOCH);
        // `begun` is the time of the first turn. The last one may be much newer, so the pause counts from now.
        match provider.query_settled(&about.idempotency_key, &to, begun, turns::listed_within(self.settle)).await {
            FindOutcome::Found { delivered: Some(false), provider_id } => Ok(found(Kind::NotSent, provider_id)),
            FindOutcome::Found { provider_id, .. } => Ok(found(Kind::Sent, provider_id)),
            FindOutcome::NotFound => Ok(found(Kind::NotSent, String::new())),
            FindOutcome::CannotTell { .. } if !provider.supports_lookup() => {
                Ok(found(Kind::Unspecified, String::new()))
            }
            FindOutcome::CannotTell { reason } => retry_until(ATTEMPTS_MAX, reason),
        }
    }
}

report::impl_handler!(FindGift::find);
