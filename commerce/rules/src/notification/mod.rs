//! Notifications to senders, recipients and operators. As in the protocol, fields named `news` hold a
//! [`NotificationKind`].
//!
//! Each is a trigger with its own retries and dead letter. A notification never changes a gift, with one exception: a
//! gift whose *link* (its secret URL) is not delivered needs manual review until it is. Notifications and their results
//! are stored beside the gift ([`list`]).
//!
//! Only outcomes are stored. The executor's result ([`NotificationReport`]) gives the channel and the provider's id, or
//! reports that the notification is no longer needed. Exhausted retries are stored too. Attempts, errors and the next
//! retry are read from the trigger while it exists. A completion without a result counts as notified.
//!
//! A retry requeues the dead letter, through a call of the notification service.
//!
//! Addresses are masked and stored when the notification is created. So a list of notifications is not sensitive, and
//! stays correct after the recipient changes.
//!
//! A [`Party`] is a sender or a recipient, with a name and addresses. `redact` removes from notifications the personal
//! data that their gift no longer has.

mod channel;
mod kind;
mod lost_period;
pub mod mask;
mod party;
mod record;
mod redact;

pub use channel::Channel;
pub use kind::NotificationKind;
pub use lost_period::LostPeriod;
pub use party::Party;
pub use record::{
    MaskedAddress, NOTIFICATIONS_PER_GIFT_MAX, Notification, NotificationReport, NotificationStatus, list,
};
pub(crate) use record::{
    append, apply_report, delete_all, erase_addressees_before_level_4, mark_undelivered, may_have_delivered_link,
    record_dead_letter,
};
pub(crate) use redact::{CurrentPersonalData, redact};

use business::Context;
use prost::Message;
use scheduler::domain::DomainError;
use scheduler::lane::Class;
use scheduler::time::{Delay, Timestamp};

use crate::base::apply_rules::ApplyRule;
use crate::base::triggers::{self, Purpose, TriggerPlan};

/// The head start of a postponed notification over the next one to the same person.
const ORDER_GAP: Delay = Delay::from_secs(2);

/// The payload of a notification's trigger. It has the same encoding as `bosingak.notification.v1.Notice`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Notice {
    /// The id of the gift. For an order in manual review: the id of its payment.
    #[prost(string, tag = "1")]
    pub gift: String,
    #[prost(enumeration = "NotificationKind", tag = "2")]
    pub news: i32,
    /// The addressee; absent for operators.
    #[prost(message, optional, tag = "3")]
    pub to: Option<Party>,
    /// The channels in the order in which they are tried.
    #[prost(enumeration = "Channel", repeated, tag = "4")]
    pub channels: Vec<i32>,
    /// The name of the product.
    #[prost(string, tag = "5")]
    pub product: String,
    #[prost(string, tag = "6")]
    pub brand: String,
    #[prost(uint64, tag = "7")]
    pub price_won: u64,
    #[prost(string, tag = "8")]
    pub sender_name: String,
    #[prost(string, tag = "9")]
    pub recipient_name: String,
    /// The time to send the gift.
    #[prost(uint64, tag = "10")]
    pub send_at: u64,
    /// The expiry of the gift; 0: not known yet.
    #[prost(uint64, tag = "11")]
    pub expires_at: u64,
    /// The cause, if the notification is about a failure.
    #[prost(string, tag = "12")]
    pub reason: String,
    /// For a shop's terminal that was locked after too many failed attempts: its shop.
    #[prost(string, tag = "13")]
    pub shop: String,
    /// For a locked terminal: its id.
    #[prost(string, tag = "14")]
    pub terminal: String,
    /// For a locked terminal: the end of the lock.
    #[prost(uint64, tag = "15")]
    pub until: u64,
    /// For a notification with a link: the [`Gift::holder_number`](crate::gift::Gift) that it is for. It is obsolete
    /// once the gift has another holder, for example after a transfer.
    #[prost(uint32, tag = "16")]
    pub holder: u32,
    /// True in the payload of [`NotificationKind::Withdrawn`], whose `news` is [`NotificationKind::ExpiresSoon`].
    #[prost(bool, tag = "20")]
    pub withdrawn: bool,
    /// The name of this notification among those of its gift id, which is the same after a restore; or empty.
    #[prost(string, tag = "24")]
    pub message_key: String,
    /// The period in which a cluster that a restore has replaced may have sent this notification.
    #[prost(message, optional, tag = "25")]
    pub lost_period: Option<LostPeriod>,
}

impl Notice {
    /// Encodes the notice for executors.
    ///
    /// The kind `Withdrawn` ("your link no longer works") is encoded as `ExpiresSoon` with a flag. Apply stores these
    /// bytes, and executors read the flag.
    fn encode_for_executors(&self) -> Vec<u8> {
        if self.news() == NotificationKind::Withdrawn {
            return Notice { news: NotificationKind::ExpiresSoon.into(), withdrawn: true, ..self.clone() }
                .encode_to_vec();
        }
        self.encode_to_vec()
    }
}

/// Schedules a notification, to be sent on the first channel that accepts it. Returns false if there is no
/// channel, or if the trigger was skipped: while a dead letter is handled, a trigger that cannot be scheduled is
/// skipped instead of failing the command.
pub(crate) fn schedule(cx: &mut Context, notice: &Notice) -> Result<bool, DomainError> {
    let Some(notification) = schedule_and_return_record(cx, notice, due_time(cx, notice)?)? else { return Ok(false) };
    append(cx, &notice.gift, notification)?;
    Ok(true)
}

/// Returns the present time, unless the notice would then overtake a postponed one. Only `Sent` is ever postponed.
fn due_time(cx: &Context, notice: &Notice) -> Result<Timestamp, DomainError> {
    if !matches!(notice.news(), NotificationKind::Received | NotificationKind::Refunded) {
        return Ok(cx.now());
    }
    let earlier = list(cx, cx.namespace(), &notice.gift)?;
    let postponed = earlier.iter().find(|notification| notification.postponed_until != 0);
    Ok(postponed.map_or(cx.now(), |sent| Timestamp::from_millis(sent.postponed_until).after(ORDER_GAP).max(cx.now())))
}

/// Like [`schedule`], for the time `due`. The caller must store the record.
pub(crate) fn schedule_and_return_record(
    cx: &mut Context,
    notice: &Notice,
    due: Timestamp,
) -> Result<Option<Notification>, DomainError> {
    let Some(first_channel) = notice.channels().next() else { return Ok(None) };
    let empty_party = Party::default();
    let addressee = notice.to.as_ref().unwrap_or(&empty_party);
    let masked_address =
        |channel: Channel| MaskedAddress { channel: channel.into(), address: mask::address(addressee, channel) };
    let addresses = notice.channels().map(masked_address).collect();
    // The id of the trigger that is scheduled next contains this number, which ties the record to it.
    let number = cx.generation().number();
    let skipped_before = cx.skipped_trigger_count();
    schedule_without_record(cx, notice, first_channel, due)?;
    if cx.skipped_trigger_count() > skipped_before {
        return Ok(None);
    }
    Ok(Some(Notification {
        trigger_number: number,
        news: notice.news,
        created_at: cx.now().as_millis(),
        to: mask::name(&addressee.name),
        addresses,
        postponed_until: if due > cx.now() { due.as_millis() } else { 0 },
        holder_number: if cx.has(ApplyRule::TrackUndeliveredLink) { notice.holder } else { 0 },
        ..Notification::default()
    }))
}

/// Schedules the trigger of a notification in the topic of `channel`, without storing a record of it.
pub(crate) fn schedule_without_record(
    cx: &mut Context,
    notice: &Notice,
    channel: Channel,
    due: Timestamp,
) -> Result<(), DomainError> {
    let plan = TriggerPlan {
        subject: &notice.gift,
        purpose: Purpose::Notify,
        topic: channel.notification_topic(),
        due,
        local_time: None,
        payload: notice.encode_for_executors(),
        class: Class::Low,
        retry: notice.news().retry_policy(),
    };
    triggers::schedule(cx, plan).map(drop)
}
