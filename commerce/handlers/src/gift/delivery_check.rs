//! Checks whether a message that a provider has accepted has reached its recipient.
//!
//! A message to a phone that is switched off stays pending for hours. That is no failure, so the check is snoozed. Only
//! a provider that cannot be asked costs an attempt. The reason of a snooze passes a finding on to the next check.

use std::time::Duration;

use executor_runtime::{Delivery, Outcome};
use proto::gift::v1::{SendFound, SendWork, send_found::Kind};
use providers::message::{DeliveryStatus, FailureCause, FindOutcome, REPLACEMENT_WAIT};

use crate::messengers::Messengers;
use crate::provider_alarm::ProviderAlarm;
use crate::report::{self, Report};

/// The number of checks after which the gift goes to manual review. They take about a day.
const CHECKS_MAX: u32 = 28;
/// The pauses after the first checks, in minutes. The last one repeats.
const PAUSE_MINUTES: [u64; 5] = [5, 10, 20, 40, 60];

const PENDING_REASON: &str = "the delivery is still pending";
const UNREPLACED_REASON: &str = "the provider lists no replacing message";

/// Runs one check of the message with the id `work.provider_id`.
pub(super) async fn check(
    messengers: &Messengers,
    alarm: &ProviderAlarm,
    delivery: &Delivery,
    work: SendWork,
) -> Outcome {
    let Some(provider) = messengers.provider_for_lookup(work.channel()) else {
        let reason = format!("this executor has no provider for {:?}", work.channel()).into();
        return outcome_of_status(delivery, work, FindOutcome::CannotTell { reason }.into());
    };
    let mut status = provider.delivery_status(&work.provider_id).await;
    let last_error = &delivery.as_proto().last_error;
    // The replacement may have been sent unlisted. But a second message with the same link is better than none.
    if let Some(cause) = status.unreplaced_failure
        && last_error.starts_with(UNREPLACED_REASON)
    {
        status.outcome = FindOutcome::Found { provider_id: work.provider_id.clone(), delivered: Some(false) };
        status.is_account_failure = cause == FailureCause::Account;
    }

    let code = status.failure_code.as_deref().unwrap_or_default();
    if status.is_account_failure {
        let code = if provider.is_account_error(code) { code } else { "accepted and not delivered" };
        alarm.raise(delivery, provider.account_name(), code);
        tracing::debug!(gift = work.gift, provider_id = work.provider_id, "not delivered because of the account");
    } else if !last_error.ends_with(code) {
        // Report a code only once. Otherwise a pending replacement would keep up the alarm after the repair.
        alarm.raise_if_seller_must_act(delivery, provider, code);
    }
    outcome_of_status(delivery, work, status)
}

fn outcome_of_status(delivery: &Delivery, work: SendWork, status: DeliveryStatus) -> Outcome {
    let check_number = delivery.attempt() + delivery.as_proto().snoozes.unwrap_or(0);
    let may_check_again = check_number < CHECKS_MAX;
    let pause_index = (check_number.saturating_sub(1) as usize).min(PAUSE_MINUTES.len() - 1);
    let pause = Duration::from_mins(PAUSE_MINUTES[pause_index]);

    let SendWork { gift, mut provider_id, .. } = work;
    let kind = match status.outcome {
        FindOutcome::Found { delivered: Some(true), .. } => Kind::Sent,
        FindOutcome::Found { delivered: Some(false), .. } => Kind::NotSent,
        FindOutcome::Found { delivered: None, .. } if may_check_again => {
            let (pause, reason) = match status.unreplaced_failure {
                Some(_) => (REPLACEMENT_WAIT, UNREPLACED_REASON),
                None => (pause, PENDING_REASON),
            };
            let failure = status.failure_code.map(|code| format!(", after the error {code}")).unwrap_or_default();
            return report::check_again_after(delivery, pause, &format!("{reason}{failure}"));
        }
        FindOutcome::CannotTell { reason } if may_check_again => {
            return report::retry_or_throttle(delivery, Some(pause), reason);
        }
        FindOutcome::Found { .. } | FindOutcome::CannotTell { .. } => Kind::Unspecified,
        // This provider never reports deliveries. Without the message's id, the report starts no manual review.
        FindOutcome::NotFound => {
            provider_id.clear();
            Kind::Unspecified
        }
    };
    SendFound { gift, kind: kind.into(), provider_id, account: status.is_account_failure }.to_outcome()
}
