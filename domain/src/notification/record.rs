//! The stored notifications of a gift: addressee, channels and result. They have their own row, so they change neither
//! the gift nor its version.

use bytes::Bytes;
use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};
use scheduler::upgrade::LEVEL_0_4;

use crate::base::context::Context;
use crate::base::text::cut;
use crate::base::triggers::{self, Purpose};
use crate::base::{keys, stored};

use super::{Channel, News};

/// The most notifications kept for one gift. When the list is full, the oldest is dropped. Normal gifts have far fewer.
pub const KEPT_MAX: usize = 32;

/// The result of a notification.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum Fate {
    /// No result yet. The trigger has more detail for as long as it is retained.
    Open = 0,
    /// A provider accepted it.
    Told = 1,
    /// It became obsolete, because the gift or its link had ended, or its addressee was erased.
    Moot = 2,
    /// It became a dead letter, which can be requeued.
    Dead = 3,
}

/// A channel with the addressee's address on it.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Way {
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
    pub number: u64,
    #[prost(enumeration = "News", tag = "2")]
    pub news: i32,
    /// The time at which it was scheduled, in replicated time.
    #[prost(uint64, tag = "3")]
    pub at: u64,
    /// The masked name of the addressee; empty for operators.
    #[prost(string, tag = "4")]
    pub to: String,
    /// The channels, in the order in which they are tried.
    #[prost(message, repeated, tag = "5")]
    pub ways: Vec<Way>,
    #[prost(enumeration = "Fate", tag = "6")]
    pub fate: i32,
    /// The time of the result, in replicated time; 0 while there is none.
    #[prost(uint64, tag = "7")]
    pub since: u64,
    /// The channel that accepted it; unspecified if the executor did not report one.
    #[prost(enumeration = "Channel", tag = "8")]
    pub channel: i32,
    /// The provider's id of the message; empty if there is none or it was not reported.
    #[prost(string, tag = "9")]
    pub provider_id: String,
    /// For a notification with a link: the [`Gift::holder`](crate::gift::Gift) that it is for; 0: unknown, or no link.
    #[prost(uint32, tag = "10")]
    pub holder: u32,
    /// True if the provider accepted it and later reported that it was not delivered.
    #[prost(bool, tag = "11")]
    pub undelivered: bool,
}

/// The newest notifications of a gift, in order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Notifications {
    #[prost(message, repeated, tag = "1")]
    pub(super) kept: Vec<Notification>,
}

impl Notifications {
    /// Appends a notification, and returns the one that was dropped for it.
    fn push(&mut self, notification: Notification) -> Option<Notification> {
        self.kept.push(notification);
        (self.kept.len() > KEPT_MAX).then(|| self.kept.remove(0))
    }
}

/// The result of a notification, which an executor reports when it completes the trigger.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Told {
    #[prost(string, tag = "1")]
    pub gift: String,
    /// The number in the trigger's id.
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// The channel that accepted the notification.
    #[prost(enumeration = "Channel", tag = "3")]
    pub channel: i32,
    /// The provider's id of the message, cut to 128 characters.
    #[prost(string, tag = "4")]
    pub provider_id: String,
    /// True if the notification had become obsolete.
    #[prost(bool, tag = "5")]
    pub moot: bool,
}

/// Stores a new notification.
pub(super) fn keep(cx: &mut Context, gift: &str, notification: Notification) -> Result<(), DomainError> {
    let key = keys::notifications(cx.namespace(), gift);
    let mut found: Notifications = cx.get("notifications", &key)?.unwrap_or_default();
    // An erasure finds only the triggers of stored notifications.
    if let Some(dropped) = found.push(notification).filter(|_| cx.level() >= LEVEL_0_4) {
        end_trigger(cx, &triggers::id(gift, Purpose::Notify, dropped.number))?;
    }
    cx.put(&key, &found)
}

/// Stores the result of a notification, and returns the notification if it changed. A notification that is no longer
/// stored, or whose gift was deleted, is ignored: notifications never block anything.
fn decide(
    cx: &mut Context,
    gift: &str,
    number: u64,
    fate: Fate,
    by: impl FnOnce(&mut Notification),
) -> Result<Option<Notification>, DomainError> {
    let key = keys::notifications(cx.namespace(), gift);
    let Some(mut found) = cx.get::<Notifications>("notifications", &key)? else { return Ok(None) };
    let now = cx.now().as_millis();
    let Some(one) = found.kept.iter_mut().find(|one| one.number == number) else { return Ok(None) };
    // These results are final.
    if matches!(one.fate(), Fate::Told | Fate::Moot) {
        return Ok(None);
    }
    (one.fate, one.since) = (fate.into(), now);
    by(one);
    let news = one.clone();
    cx.put(&key, &found)?;
    Ok(Some(news))
}

/// Stores an executor's result. Returns the notification, unless the result was known already.
pub(crate) fn told(cx: &mut Context, command: Told) -> Result<Option<Notification>, DomainError> {
    let fate = if command.moot { Fate::Moot } else { Fate::Told };
    let channel = command.channel();
    let provider_id = cut(command.provider_id, 128);
    let decided = decide(cx, &command.gift, command.number, fate, |one| {
        (one.channel, one.provider_id) = (channel.into(), provider_id);
    })?;
    // Its payload had the last copy of an erased sender's address.
    let is_erased = |one: &Notification| one.to.is_empty() && one.ways.iter().all(|way| way.address.is_empty());
    if decided.as_ref().is_some_and(|one| one.news() == News::PassOn && is_erased(one)) {
        cx.erased()?;
    }
    Ok(decided)
}

/// Records a dead letter. Returns the notification, unless it was sent in the meantime.
pub(crate) fn dead_lettered(cx: &mut Context, gift: &str, number: u64) -> Result<Option<Notification>, DomainError> {
    decide(cx, gift, number, Fate::Dead, |_| {})
}

/// Records a provider's report that a message was not delivered. Returns the kind of the notification, if it was to
/// deliver the link to this holder and the report is new. Also returns the channels that have failed for this holder so
/// far.
pub(crate) fn not_delivered(
    cx: &mut Context,
    gift: &str,
    holder: u32,
    provider_id: &str,
) -> Result<(Option<News>, Vec<Channel>), DomainError> {
    let key = keys::notifications(cx.namespace(), gift);
    let mut found: Notifications = cx.get("notifications", &key)?.unwrap_or_default();
    let own = |one: &&mut Notification| one.holder == holder && one.news().brings_gift() && one.fate() == Fate::Told;
    let (mut news, mut failed) = (None, Vec::new());
    for one in found.kept.iter_mut().filter(own) {
        if one.provider_id == provider_id && !one.undelivered {
            (one.undelivered, news) = (true, Some(one.news()));
        }
        if one.undelivered {
            failed.push(one.channel());
        }
    }
    if news.is_some() {
        cx.put(&key, &found)?;
    }
    Ok((news, failed))
}

/// Returns whether this message carried the link to this holder, and is not known to have failed.
pub(crate) fn may_have_brought_link(
    cx: &Context,
    gift: &str,
    holder: u32,
    provider_id: &str,
) -> Result<bool, DomainError> {
    let found: Notifications = cx.get("notifications", &keys::notifications(cx.namespace(), gift))?.unwrap_or_default();
    let mut links = found.kept.iter().filter(|one| one.holder == holder && one.news().brings_gift());
    Ok(links.any(|one| one.provider_id == provider_id && !one.undelivered))
}

/// Removes the masked names and addresses from a gift's notifications, below feature level 4.
pub(crate) fn erase_addressees(cx: &mut Context, gift: &str) -> Result<(), DomainError> {
    let key = keys::notifications(cx.namespace(), gift);
    let Some(mut found) = cx.get::<Notifications>("notifications", &key)? else { return Ok(()) };
    for news in &mut found.kept {
        news.to.clear();
        news.ways.iter_mut().for_each(|way| way.address.clear());
    }
    cx.put(&key, &found)
}

/// Deletes the notifications of a gift, and ends their triggers, whose payloads hold names and addresses.
pub(crate) fn delete_all(cx: &mut Context, gift: &str) -> Result<(), DomainError> {
    for news in list(cx, cx.namespace(), gift)? {
        if matches!(news.fate(), Fate::Open | Fate::Dead) {
            end_trigger(cx, &triggers::id(gift, Purpose::Notify, news.number))?;
        }
    }
    cx.delete(&keys::notifications(cx.namespace(), gift))
}

/// Ends the trigger of a notification in any state, and removes its payload.
pub(super) fn end_trigger(cx: &mut Context, trigger: &str) -> Result<(), DomainError> {
    cx.drop_dead_letter(trigger)?;
    cx.abort_trigger(trigger)?;
    if cx.level() >= LEVEL_0_4 {
        // One that was completed without a result may still have its row.
        cx.redact(trigger, Bytes::new())?;
    }
    Ok(())
}

/// Returns the newest [`KEPT_MAX`] notifications of a gift, in order.
pub fn list(rows: &dyn Read, namespace: &str, gift: &str) -> Result<Vec<Notification>, StoreError> {
    let found: Option<Notifications> = stored::read(rows, "notifications", &keys::notifications(namespace, gift))?;
    Ok(found.unwrap_or_default().kept)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if the row grows without limit, or drops the newest notifications.
    #[test]
    fn the_newest_are_kept() {
        let mut found = Notifications::default();
        for number in 1..=40 {
            found.push(Notification { number, ..Notification::default() });
        }
        assert_eq!(found.kept.iter().map(|one| one.number).collect::<Vec<_>>(), (9..=40).collect::<Vec<_>>());
    }
}
