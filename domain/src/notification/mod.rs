//! Notifications ("news") to senders, recipients and operators.
//!
//! Each is a trigger with its own retries and dead letter. A notification never changes a gift, with one exception: a
//! gift whose link is not delivered needs manual review until it is. Notifications and their results are stored beside
//! the gift ([`list`]).

mod channel;
pub mod mask;
mod news;
mod party;
mod record;
mod redact;

pub use channel::Channel;
pub use news::News;
pub use party::Party;
pub use record::{Fate, KEPT_MAX, Notification, Told, Way, list};
pub(crate) use record::{dead_lettered, delete_all, erase_addressees, may_have_brought_link, not_delivered, told};
pub(crate) use redact::{Current, redact};

use prost::Message;
use scheduler::domain::DomainError;
use scheduler::lane::Class;

use crate::base::context::Context;
use crate::base::triggers::{self, Planned, Purpose};

/// The payload of a notification's trigger. It has the same encoding as `bosingak.notification.v1.Notice`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Notice {
    /// The id of the gift. For an order in manual review: the id of its payment.
    #[prost(string, tag = "1")]
    pub gift: String,
    #[prost(enumeration = "News", tag = "2")]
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
    /// For a locked terminal: its shop.
    #[prost(string, tag = "13")]
    pub shop: String,
    /// For a locked terminal: its id.
    #[prost(string, tag = "14")]
    pub terminal: String,
    /// For a locked terminal: the end of the lock.
    #[prost(uint64, tag = "15")]
    pub until: u64,
    /// For a notification with a link: the [`Gift::holder`](crate::gift::Gift) that it is for. It is obsolete once the
    /// gift has another holder.
    #[prost(uint32, tag = "16")]
    pub holder: u32,
    /// True in the payload of [`News::Withdrawn`], whose `news` is [`News::ExpiresSoon`].
    #[prost(bool, tag = "20")]
    pub withdrawn: bool,
}

impl Notice {
    /// Encodes the notice for executors. Those of release 0.3.0 fail an unknown kind until it is a dead letter, but
    /// drop a reminder whose link no longer works. So a withdrawal looks like such a reminder to them.
    fn payload(&self) -> Vec<u8> {
        if self.news() == News::Withdrawn {
            return Notice { news: News::ExpiresSoon.into(), withdrawn: true, ..self.clone() }.encode_to_vec();
        }
        self.encode_to_vec()
    }
}

/// Schedules a notification for now, to be sent on the first channel that accepts it. Returns false if there is no
/// channel, or no room for the trigger.
pub(crate) fn schedule(cx: &mut Context, notice: &Notice) -> Result<bool, DomainError> {
    let Some(first) = notice.channels().next() else { return Ok(false) };
    let nobody = Party::default();
    let reader = notice.to.as_ref().unwrap_or(&nobody);
    let way = |channel: Channel| Way { channel: channel.into(), address: mask::address(reader, channel) };
    let ways = notice.channels().map(way).collect();
    let (number, left_out) = (cx.generation().number(), cx.left_out());
    plan_trigger(cx, notice, first)?;
    if cx.left_out() > left_out {
        return Ok(false);
    }
    let to = mask::name(&reader.name);
    let holder = if cx.has_level_0_2() { notice.holder } else { 0 };
    let news = notice.news;
    let at = cx.now().as_millis();
    record::keep(cx, &notice.gift, Notification { number, news, at, to, ways, holder, ..Notification::default() })?;
    Ok(true)
}

/// Schedules the trigger of a notification in the topic of `channel`, without storing a record of it.
pub(crate) fn plan_trigger(cx: &mut Context, notice: &Notice, channel: Channel) -> Result<(), DomainError> {
    let planned = Planned {
        subject: &notice.gift,
        purpose: Purpose::Notify,
        topic: channel.topic(),
        due: cx.now(),
        local: None,
        payload: notice.payload(),
        class: Class::Low,
        retry: notice.news().retry(),
    };
    triggers::plan(cx, planned).map(drop)
}
