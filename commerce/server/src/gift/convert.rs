//! Converts gifts between their stored form and the public protocol.

use commerce_rules::Reply;
use commerce_rules::gift::{Event, Gift, State};
use commerce_rules::notification::Channel;
use node::time::zones::TimeZones;
use node::validate::Violations;
use node::wire::{local_time_from_proto, local_time_to_proto, timestamp_from_proto};
use proto::gift::v1;
use scheduler::command::LocalTime;

use super::people;
use crate::times::{optional_proto_time, proto_time};

/// Returns the sender's view of a gift.
pub(crate) fn gift_to_proto(gift: Gift) -> v1::Gift {
    let channel = gift
        .send_progress
        .as_ref()
        .and_then(|sending| sending.attempt_accepted_by_provider.as_ref())
        .map(|sent| sent.channel());
    v1::Gift {
        ended: gift.has_ended(),
        // Why the gift is delayed, has failed or needs manual review. It is empty once the problem is solved.
        trouble: gift.current_trouble().to_owned(),
        sender: Some(people::party_to_proto(gift.sender().clone())),
        recipient: Some(people::party_to_proto(gift.recipient().clone())),
        product: Some(crate::product::product_to_proto(gift.product().clone())),
        send_at: Some(proto_time(gift.send_at)),
        send_at_local: gift.send_at_local.clone().map(local_time_to_proto),
        state: state_to_proto(gift.state()).into(),
        expires_at: optional_proto_time(gift.expires_at),
        created: Some(proto_time(gift.created_at)),
        events: gift.events.into_iter().map(event_to_proto).collect(),
        channel: channel.map_or(v1::Channel::Unspecified, channel_to_proto).into(),
        id: gift.id,
        message: gift.message,
        transferred: gift.transferred,
        version: gift.version,
        // The shop that redeemed the gift.
        shop: gift.shop,
    }
}

/// Removes the holder of a transferred gift, and the shop in which that person has used it.
pub(crate) fn hide_new_holder(gift: &mut v1::Gift) {
    if gift.transferred {
        gift.recipient = Some(v1::Party::default());
        gift.shop.clear();
    }
}

/// Returns the recipient's view of a gift, which omits all contact details, the events and the details of failures.
/// After a transfer, it has nothing of the sender.
pub(crate) fn recipient_view(gift: Gift) -> v1::Gift {
    let name = gift.giver_name().to_owned();
    let message = gift.message_for_holder().to_owned();
    let recipient = gift.recipient().clone();
    let mut view = gift_to_proto(gift);
    view.sender = Some(v1::Party { name, ..v1::Party::default() });
    view.recipient = Some(v1::Party {
        name: recipient.name,
        time_zone: recipient.time_zone,
        language: recipient.language,
        ..v1::Party::default()
    });
    view.message = message;
    view.events.clear();
    view.trouble.clear();
    view.send_at_local = None;
    view
}

/// Returns a shop's view of a gift, which has no personal data.
pub(crate) fn shop_view(gift: Gift) -> v1::Gift {
    let mut view = recipient_view(gift);
    view.sender = None;
    view.recipient = None;
    view.message.clear();
    view
}

fn event_to_proto(event: Event) -> v1::GiftEvent {
    v1::GiftEvent {
        at: Some(proto_time(event.at)),
        state: state_to_proto(event.state()).into(),
        what: event.description,
        log_index: event.log_index,
    }
}

pub(crate) fn state_to_proto(state: State) -> v1::GiftState {
    same_variant!(state, State => v1::GiftState, [
        Unspecified, PendingPayment, Reserved, Sending, Sent, Accepted, Used, Expired, Refunded, Cancelled, Failed,
        SendUnknown,
    ])
}

pub(crate) fn channel_to_proto(channel: Channel) -> v1::Channel {
    same_variant!(channel, Channel => v1::Channel, [Unspecified, Kakao, Sms, Email, Push, Operator])
}

/// Converts a channel number of the protocol. An unknown number becomes `Unspecified`.
pub(crate) fn channel_from_proto(number: i32) -> Channel {
    let channel = v1::Channel::try_from(number).unwrap_or(v1::Channel::Unspecified);
    same_variant!(channel, v1::Channel => Channel, [Unspecified, Kakao, Sms, Email, Push, Operator])
}

/// Returns the API's receipt: the partition, log index and time of the entry that produced `reply`.
pub(crate) fn commit_receipt(partition: u32, reply: &Reply) -> v1::GiftReceipt {
    let decided = Some(proto_time(reply.decided_at_ms));
    v1::GiftReceipt { partition, log_index: reply.log_index, decided }
}

/// Resolves the send time of a gift, given as a timestamp or a local time. A local time without a zone is in
/// `recipient_zone`. A date without a time means the start of that day.
///
/// Returns the timestamp in milliseconds, and the local time if one was given. `(0, None)` is a placeholder after a
/// violation.
pub(crate) fn resolve_send_time(
    violations: &mut Violations,
    given: Option<v1::SendTime>,
    recipient_zone: &str,
    zones: &TimeZones,
) -> (u64, Option<LocalTime>) {
    use v1::send_time::When;
    match given.and_then(|given| given.when) {
        None => {
            violations.push("send", "expected one of at, local, got none");
            (0, None)
        }
        Some(When::At(at)) => (timestamp_from_proto(violations, "send.at", &at).as_millis(), None),
        // The recipient's zone has already been reported as invalid.
        Some(When::Local(local)) if local.time_zone.is_empty() && recipient_zone.is_empty() => (0, None),
        Some(When::Local(mut local)) => {
            local.date_time =
                input::time::parse_date(&local.date_time).map_or(local.date_time, |day| format!("{day}T00:00"));
            if local.time_zone.is_empty() {
                recipient_zone.clone_into(&mut local.time_zone);
            }
            local_time_from_proto(violations, "send.local", &local, zones)
                .map_or((0, None), |(at, local)| (at, Some(local)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn local(date_time: &str, zone: &str) -> Option<v1::SendTime> {
        let local = proto::v1::LocalTime { date_time: date_time.into(), time_zone: zone.into(), ..Default::default() };
        Some(v1::SendTime { when: Some(v1::send_time::When::Local(local)) })
    }

    fn resolved(given: Option<v1::SendTime>, zone: &str) -> Result<String, String> {
        let mut v = Violations::new();
        let (ms, _) = resolve_send_time(&mut v, given, zone, &TimeZones::bundled());
        v.into_result(()).map_err(|error| error.to_string())?;
        Ok(jiff::Timestamp::from_millisecond(ms as i64).expect("a moment").to_string())
    }

    /// Covers standard time, daylight saving time, and the day of a clock change.
    #[test]
    fn a_date_is_its_midnight_where_the_recipient_is() {
        assert_eq!(resolved(local("2027-02-14", ""), "Asia/Seoul").as_deref(), Ok("2027-02-13T15:00:00Z"));
        assert_eq!(resolved(local("2027-02-14", ""), "America/New_York").as_deref(), Ok("2027-02-14T05:00:00Z"));
        assert_eq!(resolved(local("2027-07-04", ""), "America/New_York").as_deref(), Ok("2027-07-04T04:00:00Z"));
        // Santiago moves its clocks forward at midnight, so this day starts at 01:00.
        assert_eq!(resolved(local("2027-09-05", ""), "America/Santiago").as_deref(), Ok("2027-09-05T04:00:00Z"));
        let there = local("2027-02-14T09:30", "Europe/Paris");
        assert_eq!(resolved(there, "Asia/Seoul").as_deref(), Ok("2027-02-14T08:30:00Z"));
    }

    #[test]
    fn an_invalid_time_is_rejected_by_field() {
        assert!(resolved(None, "Asia/Seoul").expect_err("none").contains("send: expected one of"));
        assert!(resolved(local("2027-02-30", ""), "Asia/Seoul").expect_err("no day").contains("send.local.date_time"));
        assert!(resolved(local("2027-02-14", "KST"), "").expect_err("no zone").contains("Asia/Seoul"));
    }
}
