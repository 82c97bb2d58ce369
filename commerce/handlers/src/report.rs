//! Decodes the payloads of the server's triggers, and builds the outcomes of their handlers.

use std::fmt::Display;
use std::time::Duration;

use client::{Error, Reason};
use executor_runtime::{Delivery, Outcome};
use prost::Message;
use prost_types::Any;
use providers::TemporaryError;
use tonic::Code;

use super::origin;

/// The number of characters of an error that are reported. The server stores no more.
const ERROR_CHARS_MAX: usize = 256;
/// The attempt at which an executor that lacks the right provider gives a job up. Before that it asks for a retry, so
/// that another executor can take the job. Retries rotate among the executors, and these attempts take half a minute.
pub(super) const ATTEMPTS_WITHOUT_PROVIDER_MAX: u32 = 6;

/// The shortest wait for a provider. A provider may ask for no delay, and a trigger's backoff may be short too. The
/// trigger would then soon use up its 1,000 snoozes.
const PROVIDER_WAIT_MIN: Duration = Duration::from_secs(1);

/// A message of the business services that an executor can report.
pub(super) trait Report: Message + Sized {
    /// The full protobuf name of the message.
    const NAME: &'static str;

    /// Returns the outcome that carries this message.
    fn to_outcome(&self) -> Outcome {
        let type_url = format!("type.googleapis.com/{}", Self::NAME);
        Outcome::Result(Any { type_url, value: self.encode_to_vec() })
    }
}

macro_rules! reports {
    ($($message:ty = $name:literal;)*) => {
        $(impl Report for $message { const NAME: &'static str = $name; })*
    };
}

reports! {
    proto::payment::v1::PaymentOutcome = "bosingak.payment.v1.PaymentOutcome";
    proto::payment::v1::RefundOutcome = "bosingak.payment.v1.RefundOutcome";
    proto::gift::v1::Sent = "bosingak.gift.v1.Sent";
    proto::gift::v1::SendLater = "bosingak.gift.v1.SendLater";
    proto::gift::v1::SendUnknown = "bosingak.gift.v1.SendUnknown";
    // The result of looking up at the provider whether a gift was sent.
    proto::gift::v1::SendFound = "bosingak.gift.v1.SendFound";
    // The result of sending a notification.
    proto::notification::v1::Told = "bosingak.notification.v1.Told";
}

/// Returns the payload of a trigger that the server created. A payload that cannot be decoded fails permanently.
pub(super) fn decode_payload<M: Message + Default>(delivery: &Delivery) -> Result<M, Outcome> {
    origin::snooze_unless_business_trigger(delivery)?;
    M::decode(delivery.payload().clone()).map_err(|error| {
        let name = std::any::type_name::<M>().rsplit("::").next().unwrap_or("message");
        Outcome::fail(format!("payload: expected an encoded {name}: {error}"))
    })
}

/// Returns the outcome for a failed call to the cluster.
pub(super) fn outcome_of_cluster_error(delivery: &Delivery, error: &Error) -> Outcome {
    if error.reason() == Some(&Reason::NotConfigured) {
        // Only an operator can set the node's option. A retry would use up the attempts, and the gift would fail.
        let overdue = delivery.due().elapsed().unwrap_or_default();
        return delivery.throttled(Some(wait_for_operator(overdue)), error);
    }
    match error.refusal().map(|refusal| refusal.code) {
        // A retry would get the same error. An operator can fix any other error while the trigger waits, including a
        // node of another version.
        Some(Code::InvalidArgument | Code::NotFound) => Outcome::fail(error),
        Some(Code::ResourceExhausted) => {
            retry_or_throttle(delivery, error.retry_after(), TemporaryError::throttled(error))
        }
        _ => retry_or_throttle(delivery, error.retry_after(), error.to_string().into()),
    }
}

/// Returns the pause of work that waits for an operator. It grows with the wait, so that a quick fix takes effect soon,
/// and the trigger's 1,000 snoozes still last for more than a month.
fn wait_for_operator(overdue: Duration) -> Duration {
    (overdue / 10).clamp(Duration::from_secs(10), Duration::from_secs(3_600))
}

/// Returns the outcome for a temporary failure: a retry, or a *throttle* if the other system's rate limit caused it. Both
/// run the job again later, but only the retry uses an attempt. `after` is the delay that the other system asks for,
/// and can only lengthen the backoff.
pub(super) fn retry_or_throttle(delivery: &Delivery, after: Option<Duration>, error: TemporaryError) -> Outcome {
    match after {
        _ if error.is_throttled => snooze_for_provider(delivery, after, error),
        Some(after) => delivery.retry_at_least(after, error),
        None => Outcome::retry(error),
    }
}

/// Returns the outcome for work that waits until a provider works again. Like a throttle, that uses no attempt.
pub(super) fn snooze_for_provider(delivery: &Delivery, after: Option<Duration>, error: impl Display) -> Outcome {
    delivery.throttled(Some(after.unwrap_or_default().max(PROVIDER_WAIT_MIN)), error)
}

/// Returns the outcome of a check that has worked, but has no final result yet. That is no failure. The next delivery
/// has `reason` as its `last_error`.
pub(super) fn check_again_after(delivery: &Delivery, after: Duration, reason: &str) -> Outcome {
    // Only a throttle is certain to use no attempt of a gift's or a payment's trigger.
    delivery.throttled(Some(after), reason)
}

/// Shortens an error to the length that the server stores.
pub(super) fn truncate_error(text: String) -> String {
    executor_runtime::internal::truncate_chars(text, ERROR_CHARS_MAX)
}

/// Implements `Handler` with an async method that returns `Result<Outcome, Outcome>`, so that `?` can end it early.
macro_rules! impl_handler {
    ($type:ident::$method:ident) => {
        impl executor_runtime::Handler for $type {
            fn handle(&self, delivery: Delivery) -> futures::future::BoxFuture<'static, Outcome> {
                let handler = self.clone();
                Box::pin(async move { handler.$method(delivery).await.unwrap_or_else(|outcome| outcome) })
            }
        }
    };
}
pub(super) use impl_handler;

#[cfg(test)]
mod tests {
    use super::*;
    use prost::bytes::Bytes;
    use prost_reflect::DescriptorPool;
    use proto::gift::v1::{Channel, SendWork, Sent};
    use tonic::Status;
    use tonic_types::{ErrorDetails, StatusExt};

    fn delivery(payload: &'static [u8]) -> Delivery {
        let (id, payload) = ("bosingak.gift.{g}.send.7".into(), Bytes::from_static(payload));
        Delivery::from_proto(proto::v1::Delivery { id, payload, ..Default::default() })
    }

    #[test]
    fn work_that_a_node_is_not_configured_for_uses_no_attempt() {
        for (reason, is_snoozed) in [("NOT_CONFIGURED", true), ("WRONG_STATE", false)] {
            let details = ErrorDetails::with_error_info(reason, "bosingak", []);
            let status = Status::with_error_details(Code::FailedPrecondition, "no", details);
            let delivery = delivery(b"");
            let outcome = outcome_of_cluster_error(&delivery, &Error::from_status(&status, "node", Duration::ZERO));
            assert!(matches!(outcome, Outcome::Retry { .. }), "{outcome:?}");
            assert_eq!(delivery.is_snoozed(), is_snoozed, "{reason}");
        }
    }

    #[test]
    fn the_snoozes_of_a_wait_for_an_operator_last_a_month() {
        let waited = (0..1_000).fold(Duration::ZERO, |waited, _| waited + wait_for_operator(waited));
        assert!(waited > Duration::from_secs(31 * 86_400), "{waited:?}");
    }

    /// Fails if a name is misspelled: the server could not decode the report.
    #[test]
    fn every_name_is_in_the_protocol() {
        let pool = DescriptorPool::decode(proto::DESCRIPTORS).expect("descriptors");
        for name in [
            <proto::payment::v1::PaymentOutcome as Report>::NAME,
            <proto::payment::v1::RefundOutcome as Report>::NAME,
            <Sent as Report>::NAME,
            <proto::gift::v1::SendLater as Report>::NAME,
            <proto::gift::v1::SendUnknown as Report>::NAME,
            <proto::gift::v1::SendFound as Report>::NAME,
        ] {
            assert!(pool.get_message_by_name(name).is_some(), "{name}");
        }
        let sent = Sent { gift: "g".into(), round: 1, channel: Channel::Sms.into(), provider_id: "p".into() };
        let Outcome::Result(any) = sent.to_outcome() else { panic!("a result") };
        assert_eq!(any.type_url, "type.googleapis.com/bosingak.gift.v1.Sent");
        assert_eq!(Sent::decode(any.value.as_slice()), Ok(sent));
    }

    #[test]
    fn a_wait_never_replaces_the_backoff() {
        use proto::v1::{SnoozeCause, delivery_outcome::Outcome as Sent};
        let seconds = |delay: Option<prost_types::Duration>| delay.map_or(0, |delay| delay.seconds);
        for (after_s, error, expected) in [
            (None, "down".into(), ("backoff", 0)),
            (Some(7), "throttled: only its text".into(), ("at least", 7)),
            (Some(7), TemporaryError::throttled("HTTP 429"), ("throttled", 7)),
            (Some(0), TemporaryError::throttled("HTTP 429"), ("throttled", 1)),
            (None, TemporaryError::throttled("HTTP 429"), ("throttled", 1)),
        ] {
            let delivery = Delivery::from_proto(proto::v1::Delivery::default());
            let sent =
                match delivery.report(retry_or_throttle(&delivery, after_s.map(Duration::from_secs), error.clone())) {
                    Sent::Retry(retry) => {
                        (if retry.at_least { "at least" } else { "backoff" }, seconds(retry.retry_after))
                    }
                    Sent::Snooze(snooze) if snooze.cause() == SnoozeCause::Throttled => {
                        ("throttled", seconds(snooze.after))
                    }
                    other => panic!("{other:?}"),
                };
            assert_eq!(sent, expected, "{after_s:?}: {error}");
        }
    }

    #[test]
    fn an_unreadable_payload_fails_permanently() {
        let Err(Outcome::Fail { error }) = decode_payload::<SendWork>(&delivery(b"\xff")) else { panic!("a failure") };
        assert!(error.starts_with("payload: expected an encoded SendWork"), "{error}");
        assert_eq!(
            decode_payload::<SendWork>(&delivery(b"\x0a\x01g\x10\x02")),
            Ok(SendWork { gift: "g".into(), round: 2, ..SendWork::default() })
        );
    }
}
