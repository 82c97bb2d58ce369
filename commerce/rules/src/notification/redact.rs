//! Removes from a gift's notifications the names, addresses and errors that the gift itself no longer has, for example
//! after an erasure. Needs feature level 4.
//!
//! The field `news` is the kind of a notification, and a [`Notice`] is the payload of its trigger.

use business::Context;
use bytes::Bytes;
use prost::Message;
use scheduler::domain::DomainError;

use super::record::{NotificationsRow, end_and_redact_trigger};
use super::{Notice, Notification, NotificationKind, NotificationStatus, Party, mask};
use crate::base::keys;
use crate::base::triggers::{self, Purpose};

/// The personal data that a gift has now.
pub(crate) struct CurrentPersonalData<'a> {
    pub gift_id: &'a str,
    pub sender: &'a Party,
    pub recipient: &'a Party,
    /// The name that notifications to the recipient have instead of the sender's, if the gift was transferred.
    pub transferred_by: Option<&'a str>,
    /// The gift's reason for a failure or review. It may be a provider's error, which can contain personal data.
    pub failure_reason: &'a str,
}

impl CurrentPersonalData<'_> {
    /// Returns the person who gets this kind of notification, or `None` if it is not for the sender or the recipient.
    /// `PassOn` asks the sender to forward the gift's secret URL to a recipient who has no address.
    fn addressee(&self, kind: NotificationKind) -> Option<&Party> {
        match kind {
            NotificationKind::Arrived | NotificationKind::ExpiresSoon | NotificationKind::Withdrawn => {
                Some(self.recipient)
            }
            NotificationKind::Reserved
            | NotificationKind::Sent
            | NotificationKind::Received
            | NotificationKind::Failed
            | NotificationKind::PassOn => Some(self.sender),
            NotificationKind::Refunded | NotificationKind::Declined => Some(self.sender),
            NotificationKind::Attention | NotificationKind::TerminalLocked | NotificationKind::Unspecified => None,
        }
    }
}

/// Redacts the stored notifications and their triggers, and returns whether anything changed.
///
/// A notification's trigger is ended if its addressee no longer matches the gift's sender or recipient. If
/// `must_still_be_sent` returns true, the trigger may go on running instead, and is ended only if it is a dead letter.
pub(crate) fn redact(
    cx: &mut Context,
    current: &CurrentPersonalData<'_>,
    must_still_be_sent: impl Fn(&Notification) -> bool,
) -> Result<bool, DomainError> {
    let key = keys::notifications(cx.namespace(), current.gift_id);
    let Some(before) = cx.get::<NotificationsRow>("notifications", &key)? else { return Ok(false) };
    let mut after = before.clone();
    let mut has_changed = false;
    for notification in &mut after.notifications {
        let addressee = current.addressee(notification.news());
        if let Some(addressee) = addressee {
            redact_masked_fields(notification, addressee);
        }
        let trigger_id = triggers::id(current.gift_id, Purpose::Notify, notification.trigger_number);
        let Some(payload) = cx.trigger_payload(&trigger_id)?.filter(|payload| !payload.is_empty()) else { continue };
        let unreadable = |_| DomainError::Halt(format!("the payload of {trigger_id} cannot be read"));
        let notice = Notice::decode(payload).map_err(unreadable)?;
        // `Some(false)` means that the trigger exists and can still run.
        if notice.to.as_ref() == addressee
            || must_still_be_sent(notification) && cx.has_trigger_ended_or_is_dead(&trigger_id)? == Some(false)
        {
            let redacted = redact_notice(notice.clone(), current);
            has_changed |=
                redacted != notice && cx.redact_trigger_payload(&trigger_id, Bytes::from(redacted.encode_to_vec()))?;
        } else {
            if cx.has_trigger_ended_or_is_dead(&trigger_id)? == Some(false) || cx.is_dead_letter(&trigger_id)? {
                notification.status = NotificationStatus::Obsolete.into();
                notification.ended_at = cx.now().as_millis();
            }
            end_and_redact_trigger(cx, &trigger_id)?;
            has_changed = true;
        }
    }
    if after != before {
        cx.put(&key, &after)?;
    }
    Ok(has_changed || after != before)
}

/// A notification keeps its addressee's name and addresses in masked form, for support staff. Clears those that no
/// longer match the addressee.
fn redact_masked_fields(notification: &mut Notification, addressee: &Party) {
    // Naming every field makes a new one a compile error, so that it cannot be overlooked.
    #[rustfmt::skip]
    let Notification {
        to, addresses: masked_addresses,
        // No personal data.
        trigger_number: _, news: _, created_at: _, status: _, ended_at: _, channel: _, provider_id: _,
        holder_number: _, is_reported_undelivered: _, postponed_until: _,
    } = notification;
    // `to` is the masked name.
    if *to != mask::name(&addressee.name) {
        to.clear();
    }
    for masked in
        masked_addresses.iter_mut().filter(|masked| masked.address != mask::address(addressee, masked.channel()))
    {
        masked.address.clear();
    }
}

fn redact_notice(mut notice: Notice, current: &CurrentPersonalData<'_>) -> Notice {
    let is_for_operators = notice.to.is_none();
    let is_for_recipient = notice.news().is_for_recipient();
    #[rustfmt::skip]
    let Notice {
        sender_name, recipient_name, reason,
        // The caller has checked the addressee.
        to: _,
        // No personal data.
        gift: _, news: _, channels: _, product: _, brand: _, price_won: _, send_at: _, expires_at: _, shop: _,
        terminal: _, until: _, holder: _, withdrawn: _, message_key: _, lost_period: _,
    } = &mut notice;
    match current.transferred_by {
        // The name is never added, because the notification may be for a recipient from before the transfer.
        Some(former_holder) if is_for_recipient => {
            if sender_name != former_holder {
                sender_name.clear();
            }
        }
        _ => sender_name.clone_from(&current.sender.name),
    }
    // The text would be untrue with the name of another recipient.
    if *recipient_name != current.recipient.name {
        recipient_name.clear();
    }
    // A provider's error can contain personal data. Operators get only reasons for manual review, which never are such
    // errors.
    if !is_for_operators && reason != current.failure_reason {
        reason.clear();
    }
    notice
}
