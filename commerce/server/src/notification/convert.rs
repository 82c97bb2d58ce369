//! Converts a notification to the public protocol, from its stored record and from its trigger while that is retained.
//!
//! In the protocol, `News` is the kind of a notification, a `Way` is a channel with an address, `Told` means sent, and
//! `Moot` means no longer needed. `Dead` means that its trigger was dead-lettered, cancelled or aborted.

use commerce_rules::notification::{Notification, NotificationKind, NotificationStatus};
use commerce_rules::triggers::{self, Purpose};
use node::wire::timestamp_to_proto;
use proto::notification::v1;
use scheduler::read::TriggerView;
use scheduler::reply::TriggerStatus;

use super::NotificationWithTrigger;
use crate::gift::channel_to_proto;
use crate::times::proto_time;

pub(super) fn notification_to_proto(gift_id: &str, stored: NotificationWithTrigger) -> v1::Notification {
    let NotificationWithTrigger { notification, trigger } = stored;
    let (state, ended) = state_and_end(&notification, trigger.as_ref());

    v1::Notification {
        id: triggers::id(gift_id, Purpose::Notify, notification.trigger_number),
        gift_id: gift_id.to_owned(),
        news: kind_to_proto(notification.news()).into(),
        state: state.into(),
        created: Some(proto_time(notification.created_at)),
        ended: ended.map(proto_time),
        channel: channel_to_proto(notification.channel()).into(),
        ways: notification
            .addresses
            .into_iter()
            .map(|address| v1::Way { channel: channel_to_proto(address.channel()).into(), address: address.address })
            .collect(),
        // The masked name of the addressee, not an address.
        to: notification.to,
        provider_id: notification.provider_id,
        failures: trigger.as_ref().map_or(0, |trigger| trigger.failed_attempts),
        next_attempt: trigger.as_ref().and_then(|trigger| trigger.retry_at).map(timestamp_to_proto),
        last_error: trigger.map(|trigger| trigger.last_error).unwrap_or_default(),
    }
}

/// Returns a notification's state, and the time at which it ended. A result that an executor reported is final.
/// Otherwise the trigger is more current than the record: it may have been requeued from the dead letters, and an
/// executor need not report a result.
fn state_and_end(notification: &Notification, trigger: Option<&TriggerView>) -> (v1::NotificationState, Option<u64>) {
    use v1::NotificationState as State;
    let ended_at = Some(notification.ended_at);
    match notification.status() {
        NotificationStatus::Sent => return (State::Told, ended_at),
        NotificationStatus::Obsolete => return (State::Moot, ended_at),
        NotificationStatus::Pending | NotificationStatus::Dead => {}
    }
    match trigger.map(|trigger| (trigger.state, trigger)) {
        Some((TriggerStatus::Scheduled | TriggerStatus::Fired, _)) => (State::Waiting, None),
        Some((TriggerStatus::Retrying, _)) => (State::Retrying, None),
        Some((TriggerStatus::Completed, trigger)) => (State::Told, Some(trigger.receipt.decided_at.as_millis())),
        Some((TriggerStatus::DeadLettered | TriggerStatus::Cancelled | TriggerStatus::Aborted, trigger)) => {
            (State::Dead, Some(trigger.receipt.decided_at.as_millis()))
        }
        // The trigger's retention is over. A dead letter would have been recorded, so an executor delivered the
        // notification without reporting a result.
        None if notification.status() == NotificationStatus::Pending => (State::Told, None),
        None => (State::Dead, ended_at),
    }
}

fn kind_to_proto(kind: NotificationKind) -> v1::News {
    // `PassOn` asks the sender to forward the gift's link. `Arrived` announces a transferred or resent gift, and
    // `Withdrawn` a link that no longer works.
    same_variant!(kind, NotificationKind => v1::News, [
        Unspecified, Reserved, Sent, Received, Failed, PassOn, Refunded, Arrived, ExpiresSoon, Attention, Declined,
        Withdrawn, TerminalLocked,
    ])
}

#[cfg(test)]
mod tests {
    use super::*;
    use scheduler::time::Timestamp;

    fn kept(fate: NotificationStatus) -> NotificationWithTrigger {
        let since = if fate == NotificationStatus::Pending { 0 } else { 7 };
        let notification = Notification {
            trigger_number: 9,
            created_at: 3,
            status: fate.into(),
            ended_at: since,
            ..Notification::default()
        };
        NotificationWithTrigger { notification, trigger: None }
    }

    /// `server/tests` covers notifications that still have their triggers.
    #[test]
    fn a_recorded_result_is_shown_without_the_trigger() {
        use v1::NotificationState as State;
        let at = |millis| Some(timestamp_to_proto(Timestamp::from_millis(millis)));
        for (fate, state, ended) in [
            (NotificationStatus::Pending, State::Told, None),
            (NotificationStatus::Sent, State::Told, at(7)),
            (NotificationStatus::Obsolete, State::Moot, at(7)),
            (NotificationStatus::Dead, State::Dead, at(7)),
        ] {
            let shown = notification_to_proto("g", kept(fate));
            assert_eq!((shown.state(), shown.ended, shown.created), (state, ended, at(3)), "{fate:?}");
            assert_eq!(shown.id, "bosingak.gift.{g}.notify.9");
        }
    }

    #[test]
    fn every_kind_of_notification_has_its_number() {
        for number in 0..=11 {
            let of = NotificationKind::try_from(number).expect("known to the domain");
            assert_eq!(kind_to_proto(of) as i32, number);
        }
    }
}
