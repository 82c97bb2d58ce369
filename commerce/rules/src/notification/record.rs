//! The stored notifications of a gift: addressee, channels and result. They have their own row, so they change neither
//! the gift nor its version.
//!
//! A gift's *link* is its secret URL. Its *holders* are its successive recipients, numbered from 1.

use business::text::truncate;
use business::{Context, stored};
use bytes::Bytes;
use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;

use super::{Channel, NotificationKind};
use crate::base::apply_rules::ApplyRule;
use crate::base::keys;
use crate::base::triggers::{self, Purpose};

/// The most notifications kept for one gift. When the list is full, the oldest is dropped. Normal gifts have far fewer.
pub const NOTIFICATIONS_PER_GIFT_MAX: usize = 32;

/// The result of a notification.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum NotificationStatus {
    /// No result yet. The trigger has more detail for as long as it is retained.
    Pending = 0,
    /// A provider accepted it.
    Sent = 1,
    /// It became obsolete, because the gift or its link had ended, or its addressee was erased.
    Obsolete = 2,
    /// It became a dead letter, which can be requeued.
    Dead = 3,
}

/// A channel with the addressee's address on it.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct MaskedAddress {
    #[prost(enumeration = "Channel", tag = "1")]
    pub channel: i32,
    /// The masked address, or empty.
    #[prost(string, tag = "2")]
    pub address: String,
}

/// A stored notification.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Notification {
    /// The number in its trigger's id ([`crate::triggers::id`]).
    #[prost(uint64, tag = "1")]
    pub trigger_number: u64,
    /// The kind of notification, named as in the public API.
    #[prost(enumeration = "NotificationKind", tag = "2")]
    pub news: i32,
    /// The time at which it was scheduled, in replicated time.
    #[prost(uint64, tag = "3")]
    pub created_at: u64,
    /// The masked name of the addressee; empty for operators.
    #[prost(string, tag = "4")]
    pub to: String,
    /// The channels, in the order in which they are tried.
    #[prost(message, repeated, tag = "5")]
    pub addresses: Vec<MaskedAddress>,
    #[prost(enumeration = "NotificationStatus", tag = "6")]
    pub status: i32,
    /// The time of the result, in replicated time; 0 while there is none.
    #[prost(uint64, tag = "7")]
    pub ended_at: u64,
    /// The channel that accepted it; unspecified if the executor did not report one.
    #[prost(enumeration = "Channel", tag = "8")]
    pub channel: i32,
    /// The provider's id of the message; empty if there is none or it was not reported.
    #[prost(string, tag = "9")]
    pub provider_id: String,
    /// For a notification with a link: the [`Gift::holder_number`](crate::gift::Gift) that it is for; 0: unknown, or no
    /// link.
    #[prost(uint32, tag = "10")]
    pub holder_number: u32,
    /// True if the provider accepted it and later reported that it was not delivered.
    #[prost(bool, tag = "11")]
    pub is_reported_undelivered: bool,
    /// Its due time, if that is after `created_at`; otherwise 0, as always below feature level 6.
    #[prost(uint64, tag = "12")]
    pub postponed_until: u64,
}

impl Notification {
    /// Sets the result, and returns true, unless the notification has a final one.
    pub(crate) fn try_set_status(&mut self, status: NotificationStatus, now: Timestamp) -> bool {
        if matches!(self.status(), NotificationStatus::Sent | NotificationStatus::Obsolete) {
            return false;
        }
        self.status = status.into();
        self.ended_at = now.as_millis();
        true
    }

    /// Like [`try_set_status`](Self::try_set_status), for an executor's result.
    pub(crate) fn try_apply_report(&mut self, report: &NotificationReport, now: Timestamp) -> bool {
        let status = if report.is_obsolete { NotificationStatus::Obsolete } else { NotificationStatus::Sent };
        if !self.try_set_status(status, now) {
            return false;
        }
        self.channel = report.channel().into();
        self.provider_id = truncate(report.provider_id.clone(), 128);
        true
    }
}

/// The newest notifications of a gift, oldest first.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct NotificationsRow {
    #[prost(message, repeated, tag = "1")]
    pub(super) notifications: Vec<Notification>,
}

impl NotificationsRow {
    /// Appends a notification, and returns the one that was dropped for it.
    fn push(&mut self, notification: Notification) -> Option<Notification> {
        self.notifications.push(notification);
        (self.notifications.len() > NOTIFICATIONS_PER_GIFT_MAX).then(|| self.notifications.remove(0))
    }
}

/// The result of a notification, which an executor reports when it completes the trigger.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NotificationReport {
    #[prost(string, tag = "1")]
    pub gift: String,
    /// The number in the trigger's id.
    #[prost(uint64, tag = "2")]
    pub trigger_number: u64,
    /// The channel that accepted the notification.
    #[prost(enumeration = "Channel", tag = "3")]
    pub channel: i32,
    /// The provider's id of the message, cut to 128 characters.
    #[prost(string, tag = "4")]
    pub provider_id: String,
    /// True if the notification had become obsolete.
    #[prost(bool, tag = "5")]
    pub is_obsolete: bool,
}

/// Stores a new notification.
pub(crate) fn append(cx: &mut Context, gift_id: &str, notification: Notification) -> Result<(), DomainError> {
    let key = keys::notifications(cx.namespace(), gift_id);
    let mut row: NotificationsRow = cx.get("notifications", &key)?.unwrap_or_default();
    // A trigger's payload holds personal data, and an erasure finds triggers only through this row. So a notification
    // that is dropped from the row loses its trigger.
    if let Some(dropped) = row.push(notification).filter(|_| cx.has(ApplyRule::RedactTriggers)) {
        end_and_redact_trigger(cx, &triggers::id(gift_id, Purpose::Notify, dropped.trigger_number))?;
    }
    cx.put(&key, &row)
}

/// Stores the result of a notification, and returns the notification if it changed. A notification that is no longer
/// stored, or whose gift was deleted, is ignored: notifications never block anything.
fn store_result(
    cx: &mut Context,
    gift_id: &str,
    trigger_number: u64,
    try_update: impl FnOnce(&mut Notification, Timestamp) -> bool,
) -> Result<Option<Notification>, DomainError> {
    let key = keys::notifications(cx.namespace(), gift_id);
    let Some(mut row) = cx.get::<NotificationsRow>("notifications", &key)? else { return Ok(None) };
    let Some(notification) =
        row.notifications.iter_mut().find(|notification| notification.trigger_number == trigger_number)
    else {
        return Ok(None);
    };
    if !try_update(notification, cx.now()) {
        return Ok(None);
    }
    let updated = notification.clone();
    cx.put(&key, &row)?;
    Ok(Some(updated))
}

/// Stores an executor's result. Returns the notification, unless the result was known already.
pub(crate) fn apply_report(cx: &mut Context, command: NotificationReport) -> Result<Option<Notification>, DomainError> {
    let updated = store_result(cx, &command.gift, command.trigger_number, |notification, now| {
        notification.try_apply_report(&command, now)
    })?;
    // An erasure leaves the payloads of these two kinds, because they must still be sent.
    let kind = updated.as_ref().map(Notification::news);
    if matches!(kind, Some(NotificationKind::PassOn | NotificationKind::Withdrawn))
        && cx.has(ApplyRule::RedactReportedNotifications)
    {
        cx.redact_trigger_payload(&triggers::id(&command.gift, Purpose::Notify, command.trigger_number), Bytes::new())?;
    }
    // `PassOn` asks the sender to forward the link, and is sent even if the sender's data was erased. Its trigger's
    // payload was then the last copy of the address, so the files need a scrub now.
    let is_erased = |notification: &Notification| {
        notification.to.is_empty() && notification.addresses.iter().all(|masked| masked.address.is_empty())
    };
    if updated
        .as_ref()
        .is_some_and(|notification| notification.news() == NotificationKind::PassOn && is_erased(notification))
    {
        cx.request_scrub()?;
    }
    Ok(updated)
}

/// Records a dead letter. Returns the notification, unless it was sent in the meantime.
pub(crate) fn record_dead_letter(
    cx: &mut Context,
    gift_id: &str,
    trigger_number: u64,
) -> Result<Option<Notification>, DomainError> {
    store_result(cx, gift_id, trigger_number, |notification, now| {
        notification.try_set_status(NotificationStatus::Dead, now)
    })
}

/// Records a provider's report that a message was not delivered. Returns the kind of the notification, if it was to
/// deliver the link to this holder and the report is new. Also returns the channels that have failed for this holder so
/// far.
pub(crate) fn mark_undelivered(
    cx: &mut Context,
    gift_id: &str,
    holder_number: u32,
    provider_id: &str,
) -> Result<(Option<NotificationKind>, Vec<Channel>), DomainError> {
    let key = keys::notifications(cx.namespace(), gift_id);
    let mut row: NotificationsRow = cx.get("notifications", &key)?.unwrap_or_default();
    let carried_link = |notification: &&mut Notification| {
        notification.holder_number == holder_number
            && notification.news().is_first_link_delivery()
            && notification.status() == NotificationStatus::Sent
    };
    let mut failed_kind = None;
    let mut failed_channels = Vec::new();
    for notification in row.notifications.iter_mut().filter(carried_link) {
        if notification.provider_id == provider_id && !notification.is_reported_undelivered {
            notification.is_reported_undelivered = true;
            failed_kind = Some(notification.news());
        }
        if notification.is_reported_undelivered {
            failed_channels.push(notification.channel());
        }
    }
    if failed_kind.is_some() {
        cx.put(&key, &row)?;
    }
    Ok((failed_kind, failed_channels))
}

/// Returns whether this message carried the link to this holder, and is not known to have failed.
pub(crate) fn may_have_delivered_link(
    cx: &Context,
    gift_id: &str,
    holder_number: u32,
    provider_id: &str,
) -> Result<bool, DomainError> {
    let row: NotificationsRow =
        cx.get("notifications", &keys::notifications(cx.namespace(), gift_id))?.unwrap_or_default();
    let mut link_notifications = row.notifications.iter().filter(|notification| {
        notification.holder_number == holder_number && notification.news().is_first_link_delivery()
    });
    Ok(link_notifications
        .any(|notification| notification.provider_id == provider_id && !notification.is_reported_undelivered))
}

/// Removes the masked names and addresses from a gift's notifications, below feature level 4.
pub(crate) fn erase_addressees_before_level_4(cx: &mut Context, gift_id: &str) -> Result<(), DomainError> {
    let key = keys::notifications(cx.namespace(), gift_id);
    let Some(mut row) = cx.get::<NotificationsRow>("notifications", &key)? else { return Ok(()) };
    for notification in &mut row.notifications {
        notification.to.clear();
        notification.addresses.iter_mut().for_each(|masked| masked.address.clear());
    }
    cx.put(&key, &row)
}

/// Deletes the notifications of a gift, and ends their triggers, whose payloads hold names and addresses.
pub(crate) fn delete_all(cx: &mut Context, gift_id: &str) -> Result<(), DomainError> {
    for notification in list(cx, cx.namespace(), gift_id)? {
        let trigger_id = triggers::id(gift_id, Purpose::Notify, notification.trigger_number);
        if matches!(notification.status(), NotificationStatus::Pending | NotificationStatus::Dead) {
            end_and_redact_trigger(cx, &trigger_id)?;
        } else if cx.has(ApplyRule::RedactReportedNotifications) {
            cx.redact_trigger_payload(&trigger_id, Bytes::new())?;
        }
    }
    cx.delete(&keys::notifications(cx.namespace(), gift_id))
}

/// Ends the trigger of a notification in any state, and removes its payload.
pub(super) fn end_and_redact_trigger(cx: &mut Context, trigger_id: &str) -> Result<(), DomainError> {
    cx.drop_dead_letter(trigger_id)?;
    // An abort cancels a trigger even if it has fired.
    cx.abort_trigger(trigger_id)?;
    if cx.has(ApplyRule::RedactTriggers) {
        // A trigger that was completed without a result may still have its row, and so its payload.
        cx.redact_trigger_payload(trigger_id, Bytes::new())?;
    }
    Ok(())
}

/// Returns the newest [`NOTIFICATIONS_PER_GIFT_MAX`] notifications in a gift's row of notifications, oldest
/// first. Queries use [`gift::list_notifications`](crate::gift::list_notifications).
pub fn list(rows: &dyn Read, namespace: &str, gift_id: &str) -> Result<Vec<Notification>, StoreError> {
    let row: Option<NotificationsRow> = stored::read(rows, "notifications", &keys::notifications(namespace, gift_id))?;
    Ok(row.unwrap_or_default().notifications)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if the row grows without limit, or drops the newest notifications.
    #[test]
    fn the_newest_are_kept() {
        let mut found = NotificationsRow::default();
        for number in 1..=40 {
            found.push(Notification { trigger_number: number, ..Notification::default() });
        }
        assert_eq!(
            found.notifications.iter().map(|one| one.trigger_number).collect::<Vec<_>>(),
            (9..=40).collect::<Vec<_>>()
        );
    }
}
