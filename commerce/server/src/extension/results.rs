//! Converts the results that executors report to commands.

use commerce_rules::gift::{ReportSent, ResolveSend, SendCheckResult, SendLater, SendUnknown};
use commerce_rules::notification::NotificationReport;
use commerce_rules::payment::{Outcome, RefundOutcome, SettlePayment, SettleRefund};
use commerce_rules::{CommandKind, results};
use prost::Message;
use prost_types::Any;
use proto::gift::v1;
use proto::notification::v1 as notification;
use proto::payment::v1 as payment;
use scheduler::dispatcher::WorkResult;

use crate::gift::channel_from_proto;

/// The message types that are accepted as results.
const RESULT_TYPE_NAMES: &str = "bosingak.payment.v1.PaymentOutcome, bosingak.payment.v1.RefundOutcome, bosingak.gift.v1.Sent, \
                       bosingak.gift.v1.SendLater, bosingak.gift.v1.SendUnknown, bosingak.gift.v1.SendFound, \
                       bosingak.notification.v1.Told";

/// The maximum size of a result. A result that does not fit into a log entry could never be committed.
const RESULT_BYTES_MAX: usize = 128 << 10;

/// Converts the message that an executor reported for a business's trigger into the delivery's outcome, which carries
/// the command to apply. The message must be about the same subject as the trigger. The error states what was expected.
pub(crate) fn parse_business_result(trigger_id: &str, result: &Any) -> Result<WorkResult, String> {
    if result.value.len() > RESULT_BYTES_MAX {
        return Err(format!("expected at most {RESULT_BYTES_MAX} bytes, got {}", result.value.len()));
    }
    results::to_work_result(trigger_id, result_to_command(result)?)
}

/// Decodes a result by its type name. `SendFound` is the result of asking the provider whether a gift was sent, and
/// `Told` is the result of sending a notification. `round` is the gift's retry round, counted from 1.
fn result_to_command(result: &Any) -> Result<CommandKind, String> {
    let name = result.type_url.rsplit('/').next().unwrap_or_default();
    Ok(match name {
        "bosingak.payment.v1.PaymentOutcome" => {
            CommandKind::SettlePayment(payment_outcome_to_command(decode_result(result)?))
        }
        "bosingak.payment.v1.RefundOutcome" => {
            CommandKind::SettleRefund(refund_outcome_to_command(decode_result(result)?))
        }
        "bosingak.gift.v1.Sent" => {
            let v1::Sent { gift, round, channel, provider_id } = decode_result(result)?;
            CommandKind::Sent(ReportSent { gift, round, channel: channel_from_proto(channel).into(), provider_id })
        }
        "bosingak.gift.v1.SendLater" => {
            // `outage` means that the provider is down, so that the round does not count as a failure. `turn` is the
            // number of the turn that the report is about, or 0 if it is not given.
            let v1::SendLater { gift, round, error, outage, after_ms, turn } = decode_result(result)?;
            CommandKind::SendLater(SendLater { gift, round, error, outage, after_ms, turn })
        }
        "bosingak.gift.v1.SendUnknown" => {
            let v1::SendUnknown { gift, round, error, turn } = decode_result(result)?;
            CommandKind::SendUnknown(SendUnknown { gift, round, error, turn })
        }
        "bosingak.gift.v1.SendFound" => {
            let found: v1::SendFound = decode_result(result)?;
            let kind = match found.kind() {
                v1::send_found::Kind::Unspecified => SendCheckResult::Unknown,
                v1::send_found::Kind::Sent => SendCheckResult::Sent,
                v1::send_found::Kind::NotSent => SendCheckResult::NotSent,
            };
            let v1::SendFound { gift, provider_id, account, .. } = found;
            let reported_by = "provider".to_owned();
            CommandKind::ResolveSend(ResolveSend {
                gift,
                check_result: kind.into(),
                provider_id,
                reported_by,
                is_account_error: account,
                // Only an executor's report on its own e-mail has a nonce.
                nonce: 0,
            })
        }
        "bosingak.notification.v1.Told" => {
            let notification::Told { gift, channel, provider_id, moot } = decode_result(result)?;
            CommandKind::ReportNotification(NotificationReport {
                gift,
                // `to_work_result` takes the number from the trigger's id.
                trigger_number: 0,
                channel: channel_from_proto(channel).into(),
                provider_id,
                is_obsolete: moot,
            })
        }
        other => {
            return Err(format!(
                "expected one of {RESULT_TYPE_NAMES}, got {:?}",
                other.chars().take(64).collect::<String>()
            ));
        }
    })
}

fn decode_result<M: Message + Default>(result: &Any) -> Result<M, String> {
    M::decode(&result.value[..]).map_err(|error| format!("expected a {}: {error}", result.type_url))
}

/// Returns the command that records the provider's result. `NotReached` means that no request reached the provider.
fn payment_outcome_to_command(outcome: payment::PaymentOutcome) -> SettlePayment {
    use payment::payment_outcome::Kind;
    let kind = match outcome.kind() {
        Kind::Unspecified => Outcome::Unspecified,
        Kind::Captured => Outcome::Captured,
        Kind::Declined => Outcome::Declined,
        Kind::NotReached => Outcome::NotReached,
        Kind::Unknown => Outcome::Unknown,
    };
    SettlePayment {
        payment: outcome.payment,
        outcome: kind.into(),
        captured_won: outcome.captured_won,
        method: outcome.method,
        error: outcome.error,
        refundable_until: outcome.refundable_until_ms,
        whole_refund_only: outcome.whole_refund_only,
        // For an unknown outcome: whether the provider still waits for the payment to be confirmed.
        awaits_capture: outcome.awaits_capture,
    }
}

fn refund_outcome_to_command(outcome: payment::RefundOutcome) -> SettleRefund {
    use payment::refund_outcome::Kind;
    let kind = match outcome.kind() {
        Kind::Unspecified => RefundOutcome::Unspecified,
        Kind::Done => RefundOutcome::Done,
        Kind::Refused => RefundOutcome::Refused,
    };
    // `part` is the number of a partial refund, or 0 for the full refund.
    SettleRefund { payment: outcome.payment, outcome: kind.into(), error: outcome.error, part: outcome.part }
}

#[cfg(test)]
mod tests {
    use commerce_rules::triggers::{self, Purpose};

    use super::*;

    fn any(name: &str, value: Vec<u8>) -> Any {
        Any { type_url: format!("type.googleapis.com/{name}"), value }
    }

    fn trigger(gift: &str) -> String {
        triggers::id(gift, Purpose::Notify, 7)
    }

    #[test]
    fn every_result_is_a_command_about_its_own_gift() {
        // Field 1 of each is the gift.
        let about_g = vec![0x0a, 1, b'g'];
        for name in RESULT_TYPE_NAMES.split(", ") {
            let result = any(name, about_g.clone());
            assert!(parse_business_result(&trigger("g"), &result).is_ok(), "{name}");
            let error = parse_business_result(&trigger("h"), &result).expect_err("another gift's");
            assert!(error.contains("expected a result about \"h\""), "{error}");
            assert!(parse_business_result("mine", &result).is_err(), "{name}");
            assert!(parse_business_result(&trigger("g"), &any(name, vec![0xff])).is_err(), "{name}");
        }
    }

    /// Fails if the result of one notification is recorded for another.
    #[test]
    fn a_notification_result_belongs_to_its_trigger() {
        let told = notification::Told { gift: "g".into(), provider_id: "m".into(), ..Default::default() };
        let result = any("bosingak.notification.v1.Told", told.encode_to_vec());
        let Ok(WorkResult::Success { business_command: business, .. }) = parse_business_result(&trigger("g"), &result)
        else {
            panic!("a command")
        };
        let expected = NotificationReport {
            gift: "g".into(),
            trigger_number: 7,
            provider_id: "m".into(),
            ..NotificationReport::default()
        };
        assert_eq!(
            commerce_rules::Command::decode(business).expect("read").kind,
            Some(CommandKind::ReportNotification(expected))
        );
    }

    #[test]
    fn other_results_are_rejected() {
        let error =
            parse_business_result(&trigger("g"), &any("bosingak.gift.v1.Gift", Vec::new())).expect_err("no result");
        assert!(error.contains("bosingak.gift.v1.Sent") && error.contains("bosingak.gift.v1.Gift"), "{error}");
        assert!(parse_business_result(&trigger("g"), &Any::default()).is_err());
        let error = parse_business_result(&trigger("g"), &any("bosingak.gift.v1.Sent", vec![0; 2 << 20]))
            .expect_err("too large");
        assert!(error.contains("131072 bytes, got 2097152"), "{error}");
    }
}
