//! `gift.find`: finds out whether a gift was sent, and whether an accepted message reached its recipient.
//!
//! A report of the kind `Unspecified` means that the outcome is unknown. A provider's *listing delay* is the time until
//! a search finds a message that was sent to it.

use std::time::Duration;

use client::Client;
use executor_runtime::internal::time_or_epoch;
use executor_runtime::{Delivery, Outcome};
use proto::gift::v1::{Channel, GetLinkRequest, SendFound, SendWork, send_found::Kind};
use providers::TemporaryError;
use providers::message::FindOutcome;

use super::{delivery_check, turns};
use crate::messengers::Messengers;
use crate::provider_alarm::ProviderAlarm;
use crate::recipient;
use crate::report::{self, Report};

/// The number of attempts after which the gift goes to manual review, if its provider does not respond. With the
/// trigger's backoff, they take about two hours.
const ATTEMPTS_MAX: u32 = 19;
/// The same limit if the executor has no provider for the channel. A retry may reach an executor that has one. These
/// attempts take about a minute.
const ATTEMPTS_WITHOUT_PROVIDER_MAX: u32 = 5;

/// The handler of `gift.find`. It searches the provider for a message that may have been sent, and reports
/// [`SendFound`].
///
/// A message counts as sent if the provider lists it and does not report it as failed. If the provider does not respond
/// for some hours, the gift goes to manual review. With SMTP, which cannot be queried, that happens at once, and
/// without a provider for the channel after a minute. Providers list a message with a delay. So a message counts as not
/// sent only after a wait, by whose end the provider must have listed even the newest attempt to send it.
///
/// If the payload has the provider's id of the message, the message was accepted, and the handler checks its delivery.
/// It reports "not sent" if the delivery failed. While the delivery is pending, it checks again for a day, and then
/// reports an unknown outcome, which starts a manual review.
#[derive(Clone)]
pub struct FindGift {
    alarm: ProviderAlarm,
    client: Client,
    messengers: Messengers,
    listing_delay: Duration,
}

impl FindGift {
    /// Creates the handler for these providers. `listing_delay` is explained at
    /// [`Services::settle`](crate::Services::settle).
    pub fn new(client: Client, messengers: Messengers, listing_delay: Duration) -> Self {
        FindGift { alarm: ProviderAlarm::new(&client), client, messengers, listing_delay }
    }

    /// Runs one attempt of the job. Both `Ok` and `Err` are outcomes to report; `Err` allows an early return with `?`.
    async fn find(self, delivery: Delivery) -> Result<Outcome, Outcome> {
        let work: SendWork = report::decode_payload(&delivery)?;
        if !work.provider_id.is_empty() {
            return Ok(delivery_check::check(&self.messengers, &self.alarm, &delivery, work).await);
        }
        let namespace = delivery.namespace().to_owned();
        let gift_id = work.gift.clone();
        // Besides the recipient's secret URL (the "link"), this call returns the channel, recipient, idempotency key
        // and start of the attempt to send the gift. Holder 0 means the gift's current recipient.
        let request = GetLinkRequest { namespace, gift_id, holder: 0 };
        let last_attempt =
            self.client.get_link(request).await.map_err(|error| report::outcome_of_cluster_error(&delivery, &error))?;
        // `account` would mean that the provider or the seller's account there caused a failure.
        let report_finding = |kind: Kind, provider_id| {
            SendFound { gift: work.gift.clone(), kind: kind.into(), provider_id, account: false }.to_outcome()
        };
        let retry_until = |attempts_max: u32, error: TemporaryError| match delivery.attempt() < attempts_max {
            true => Err(report::retry_or_throttle(&delivery, None, error)),
            false => Ok(report_finding(Kind::Unspecified, String::new())),
        };
        if last_attempt.channel() == Channel::Unspecified {
            // Either no send has begun, or the gift's outcome is already decided. In the second case the report changes
            // nothing.
            return Ok(report_finding(Kind::Unspecified, String::new()));
        }
        let recipient = last_attempt.recipient.clone().unwrap_or_default();
        let provider = self.messengers.provider_for_lookup(last_attempt.channel());
        let (Some(provider), Some(to)) = (provider, recipient::address(&recipient, last_attempt.channel())) else {
            let error = format!("this executor has no provider or no address for {:?}", last_attempt.channel());
            return retry_until(ATTEMPTS_WITHOUT_PROVIDER_MAX, error.into());
        };
        let first_turn_at = time_or_epoch(last_attempt.begun);
        // The cluster may have granted another turn to send long after the first one, so the listing delay counts from
        // now.
        match provider
            .find_message_with_listing_delay(
                &last_attempt.idempotency_key,
                &to,
                first_turn_at,
                turns::listing_delay_from_turn_grant(self.listing_delay),
            )
            .await
        {
            FindOutcome::Found { delivered: Some(false), provider_id } => {
                Ok(report_finding(Kind::NotSent, provider_id))
            }
            FindOutcome::Found { provider_id, .. } => Ok(report_finding(Kind::Sent, provider_id)),
            FindOutcome::NotFound => Ok(report_finding(Kind::NotSent, String::new())),
            FindOutcome::CannotTell { .. } if !provider.supports_lookup() => {
                Ok(report_finding(Kind::Unspecified, String::new()))
            }
            FindOutcome::CannotTell { reason } => retry_until(ATTEMPTS_MAX, reason),
        }
    }
}

// Implements `Handler` with this method.
report::impl_handler!(FindGift::find);
