//! Decodes the payloads of the server's triggers, and encodes the reports that go with their completions.

use client::Error;
use prost::Message;
use prost_types::Any;
use tonic::Code;

use super::origin;
use crate::delivery::Delivery;
use crate::outcome::Outcome;

/// A message of the business services that an executor can report.
pub(super) trait Report: Message + Sized {
    /// The full protobuf name of the message.
    const NAME: &'static str;

    /// Returns the outcome that carries this message.
    fn report(&self) -> Outcome {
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
    proto::gift::v1::SendFound = "bosingak.gift.v1.SendFound";
    proto::notification::v1::Told = "bosingak.notification.v1.Told";
}

/// Returns the payload of a trigger that the server created. A payload that cannot be decoded fails permanently.
pub(super) fn work<M: Message + Default>(delivery: &Delivery) -> Result<M, Outcome> {
    origin::check(delivery)?;
    M::decode(delivery.payload().clone()).map_err(|error| {
        let name = std::any::type_name::<M>().rsplit("::").next().unwrap_or("message");
        Outcome::fail(format!("payload: expected an encoded {name}: {error}"))
    })
}

/// Returns the outcome for a failed call to the cluster.
pub(super) fn refused(error: &Error) -> Outcome {
    match error.refusal().map(|refusal| refusal.code) {
        // A retry would get the same error. An operator can fix any other error while the trigger waits, including a
        // node of another version or one without the gift settings.
        Some(Code::InvalidArgument | Code::NotFound) => Outcome::fail(error),
        _ => Outcome::Retry { error: error.to_string(), after: error.retry_after() },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::bytes::Bytes;
    use prost_reflect::DescriptorPool;
    use proto::gift::v1::{Channel, SendWork, Sent};

    fn delivery(payload: &'static [u8]) -> Delivery {
        let (id, payload) = ("bosingak.gift.{g}.send.7".into(), Bytes::from_static(payload));
        Delivery::from_proto(proto::v1::Delivery { id, payload, ..Default::default() })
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
        let Outcome::Result(any) = sent.report() else { panic!("a result") };
        assert_eq!(any.type_url, "type.googleapis.com/bosingak.gift.v1.Sent");
        assert_eq!(Sent::decode(any.value.as_slice()), Ok(sent));
    }

    #[test]
    fn an_unreadable_payload_fails_permanently() {
        let Err(Outcome::Fail { error }) = work::<SendWork>(&delivery(b"\xff")) else { panic!("a failure") };
        assert!(error.starts_with("payload: expected an encoded SendWork"), "{error}");
        assert_eq!(
            work::<SendWork>(&delivery(b"\x0a\x01g\x10\x02")),
            Ok(SendWork { gift: "g".into(), round: 2, ..SendWork::default() })
        );
    }
}
