//! News: what senders, recipients and operators are told. Each is a trigger of its own, which is retried and dead-lettered on
//! its own and never changes a gift, but for one thing: when the link to a gift reaches nobody, the gift waits for a human until it
//! does. What was told and what became of it is kept beside the gift ([`list`]).

mod channel;
mod mask;
mod news;
mod party;
mod record;

pub use channel::Channel;
pub use news::News;
pub use party::Party;
pub use record::{Fate, KEPT_MAX, Notification, Told, Way, list};
pub(crate) use record::{dead_lettered, delete_all, erase_addressees, may_have_brought_link, not_delivered, told};

use prost::Message;
use scheduler::domain::DomainError;
use scheduler::lane::Class;
use scheduler::time::Timestamp;

use crate::context::Context;
use crate::triggers::{self, Planned, Purpose};

/// Payload of the triggers. The same bytes as `bosingak.notification.v1.Notice`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Notice {
    /// What about.
    #[prost(string, tag = "1")]
    pub gift: String,
    /// What.
    #[prost(enumeration = "News", tag = "2")]
    pub news: i32,
    /// To whom; absent for operators.
    #[prost(message, optional, tag = "3")]
    pub to: Option<Party>,
    /// The channels in the order in which they are tried.
    #[prost(enumeration = "Channel", repeated, tag = "4")]
    pub channels: Vec<i32>,
    /// Name of the product.
    #[prost(string, tag = "5")]
    pub product: String,
    /// Its brand.
    #[prost(string, tag = "6")]
    pub brand: String,
    /// Its price.
    #[prost(uint64, tag = "7")]
    pub price_won: u64,
    /// Who gives.
    #[prost(string, tag = "8")]
    pub sender_name: String,
    /// Who gets it.
    #[prost(string, tag = "9")]
    pub recipient_name: String,
    /// When it is sent.
    #[prost(uint64, tag = "10")]
    pub send_at: u64,
    /// When it expires; 0: not known yet.
    #[prost(uint64, tag = "11")]
    pub expires_at: u64,
    /// Why, of what went wrong.
    #[prost(string, tag = "12")]
    pub reason: String,
    /// Of a terminal that is locked: its shop.
    #[prost(string, tag = "13")]
    pub shop: String,
    /// Which terminal of the shop.
    #[prost(string, tag = "14")]
    pub terminal: String,
    /// Until when.
    #[prost(uint64, tag = "15")]
    pub until: u64,
    /// With a link: whose it is, as [`Gift::holder`](crate::gift::Gift). Once the gift is somebody else's there is nothing left to tell.
    #[prost(uint32, tag = "16")]
    pub holder: u32,
}

/// Tells somebody something, at once, by the first of the channels that takes it. False when nobody will be told: there is no channel, or no room for the
/// trigger.
pub(crate) fn schedule(cx: &mut Context<'_, '_, '_, '_>, notice: &Notice) -> Result<bool, DomainError> {
    let Some(first) = notice.channels().next() else { return Ok(false) };
    let nobody = Party::default();
    let reader = notice.to.as_ref().unwrap_or(&nobody);
    let way = |channel: Channel| Way { channel: channel.into(), address: mask::address(reader, channel) };
    let ways = notice.channels().map(way).collect();
    let now: Timestamp = cx.now();
    let (number, left_out) = (cx.generation().number(), cx.left_out());
    triggers::plan(
        cx,
        Planned {
            subject: &notice.gift,
            purpose: Purpose::Notify,
            topic: first.topic(),
            due: now,
            local: None,
            payload: notice.encode_to_vec(),
            class: Class::Low,
            retry: notice.news().retry(),
        },
    )?;
    if cx.left_out() > left_out {
        return Ok(false);
    }
    let to = mask::name(&reader.name);
    let holder = if cx.is_corrected() { notice.holder } else { 0 };
    let (news, at) = (notice.news, now.as_millis());
    record::keep(cx, &notice.gift, Notification { number, news, at, to, ways, holder, ..Notification::default() })?;
    Ok(true)
}
