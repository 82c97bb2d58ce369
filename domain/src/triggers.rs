//! The triggers of the domains: what they are called, which topics they are of, and how they are retried.
//!
//! External ones are done by executors, which report what came of it with the completion. Internal ones are on
//! [`INTERNAL`]: their payload is a [`Command`](crate::Command), and the node that leads completes them with it.

use scheduler::command::{Label, LocalTime, RetryPolicy, Schedule, When};
use scheduler::domain::DomainError;
use scheduler::lane::Class;
use scheduler::time::Timestamp;

use crate::context::Context;
use crate::subject;

/// Topic of pure changes of state, run by the node itself.
pub const INTERNAL: &str = "bosingak.internal";
/// Topic of steps to another partition ([`remote`](crate::remote)), run by the node itself.
pub const REMOTE: &str = "bosingak.remote";
/// Topic of payments to be confirmed.
pub const PAYMENT_CONFIRM: &str = "payment.confirm";
/// Topic of payments whose fate is not known.
pub const PAYMENT_QUERY: &str = "payment.query";
/// Topic of payments to be given back.
pub const PAYMENT_REFUND: &str = "payment.refund";
/// Topic of payments to be given back in part.
pub const PAYMENT_REFUND_PART: &str = "payment.refund-part";
/// Topic of gifts to be sent.
pub const GIFT_SEND: &str = "gift.send";
/// Topic of gifts of which it is not known whether they were sent.
pub const GIFT_FIND: &str = "gift.find";

/// Whose a trigger is. All have ids that clients cannot make: `bosingak.gift.{GIFT}.PURPOSE.NUMBER`, `bosingak.shop.{SHOP}.PURPOSE.NUMBER`,
/// `bosingak.order.{SALE}.ORDER.PURPOSE.NUMBER`, `bosingak.sale.{SALE}.PURPOSE.NUMBER`.
/// What stands in the braces puts the trigger into the partition of its subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Business {
    /// A gift's.
    Gift,
    /// A shop's: operators are told that a terminal is locked.
    Shop,
    /// An order's.
    Order,
    /// A sale's, or that of its line.
    Sale,
}

impl Business {
    /// All of them.
    pub const ALL: [Business; 4] = [Business::Gift, Business::Shop, Business::Order, Business::Sale];

    /// Whose the trigger with this id is; `None`: a client's, or the server's own.
    pub fn of(id: &str) -> Option<Business> {
        Business::ALL.into_iter().find(|business| id.starts_with(business.prefix()))
    }

    /// What the ids of its triggers begin with.
    fn prefix(self) -> &'static str {
        match self {
            Business::Gift => "bosingak.gift.{",
            Business::Shop => "bosingak.shop.{",
            Business::Order => "bosingak.order.{",
            Business::Sale => "bosingak.sale.{",
        }
    }
}

/// What a trigger of a gift or an order is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// Confirm the payment.
    Pay,
    /// Ask what became of the payment.
    Query,
    /// Send the gift.
    Send,
    /// Ask whether the gift was sent.
    Find,
    /// Give the money back.
    Refund,
    /// Remind the recipient.
    Remind,
    /// Let the gift expire.
    Expire,
    /// Tell somebody something.
    Notify,
    /// Let an order that is not paid fail.
    End,
    /// Admit the first users of a line, or delete what is left of an old sale.
    Tend,
    /// End old offers to enter.
    Offer,
    /// End a place in a line.
    EndPlace,
    /// Ask the seller to approve an order.
    Approve,
}

impl Purpose {
    /// All of them.
    pub const ALL: [Purpose; 13] = [
        Purpose::Pay,
        Purpose::Query,
        Purpose::Send,
        Purpose::Find,
        Purpose::Refund,
        Purpose::Remind,
        Purpose::Expire,
        Purpose::Notify,
        Purpose::End,
        Purpose::Tend,
        Purpose::Offer,
        Purpose::EndPlace,
        Purpose::Approve,
    ];

    /// As it stands in ids.
    pub fn name(self) -> &'static str {
        match self {
            Purpose::Pay => "pay",
            Purpose::Query => "query",
            Purpose::Send => "send",
            Purpose::Find => "find",
            Purpose::Refund => "refund",
            Purpose::Remind => "remind",
            Purpose::Expire => "expire",
            Purpose::Notify => "notify",
            Purpose::End => "end",
            Purpose::Tend => "tend",
            Purpose::Offer => "offer",
            Purpose::EndPlace => "end-place",
            Purpose::Approve => "approve",
        }
    }
}

/// A trigger's id, read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Named {
    /// The gift, or the order by the id of its payment.
    pub subject: String,
    /// What for.
    pub purpose: Purpose,
    /// Tells triggers of one purpose apart.
    pub number: u64,
}

/// The id of a trigger of a gift, or of an order ([`subject::of_order`]).
pub fn id(subject: &str, purpose: Purpose, number: u64) -> String {
    let purpose = purpose.name();
    match subject::order_of(subject) {
        Some((sale, "")) => format!("{}{sale}}}.{purpose}.{number}", Business::Sale.prefix()),
        Some((sale, order)) => format!("{}{sale}}}.{order}.{purpose}.{number}", Business::Order.prefix()),
        None => format!("{}{subject}}}.{purpose}.{number}", Business::Gift.prefix()),
    }
}

/// The id of a trigger that tells operators about a shop: in the braces the shop, which puts it into the shop's partition.
pub fn id_of_shop(shop: &str, number: u64) -> String {
    format!("{}{shop}}}.notify.{number}", Business::Shop.prefix())
}

/// What an id of [`id`] says; `None` when it is another trigger's.
pub fn parse(id: &str) -> Option<Named> {
    let business = Business::of(id)?;
    let (first, rest) = id.strip_prefix(business.prefix())?.split_once("}.")?;
    let (subject, rest) = match business {
        Business::Gift => (first.to_owned(), rest),
        Business::Order => {
            let (order, rest) = rest.split_once('.')?;
            (subject::of_order(first, order), rest)
        }
        Business::Sale => (subject::of_sale(first), rest),
        Business::Shop => return None,
    };
    let (name, number) = rest.split_once('.')?;
    let purpose = Purpose::ALL.into_iter().find(|purpose| purpose.name() == name)?;
    Some(Named { subject, purpose, number: number.parse().ok()? })
}

/// Checks that an operator may requeue the dead letter of a business.
///
/// # Errors
///
/// Advice for the operator. The gift or order has changed since, so a requeue could move money or send twice.
pub fn check_requeue(id: &str) -> Result<(), &'static str> {
    match parse(id).map(|named| named.purpose) {
        Some(Purpose::Pay | Purpose::Query) => Err("see `payment get`, and use `payment resolve` if it stays UNKNOWN"),
        Some(Purpose::Refund) => Err("use `payment retry-refund` or `payment resolve-refund`"),
        Some(Purpose::Send | Purpose::Find) => Err("see `gift get`, and use `gift resolve` if it is SEND_UNKNOWN"),
        _ => Ok(()),
    }
}

/// Checks that an operator may drop the dead letter of a business.
///
/// # Errors
///
/// Advice for the operator. The trigger cannot be dropped, because nothing else would do its work.
pub fn check_drop(id: &str) -> Result<(), &'static str> {
    match parse(id).map(|named| named.purpose) {
        Some(Purpose::Remind | Purpose::Expire | Purpose::EndPlace) => {
            Err("requeue it, or its gift or place never ends")
        }
        _ => Ok(()),
    }
}

/// A trigger to be scheduled.
pub(crate) struct Planned<'a> {
    /// As of [`id`].
    pub subject: &'a str,
    pub purpose: Purpose,
    pub topic: &'a str,
    /// Not after now: at once.
    pub due: Timestamp,
    pub local: Option<LocalTime>,
    pub payload: Vec<u8>,
    pub class: Class,
    pub retry: RetryPolicy,
}

/// Schedules it and answers its id.
pub(crate) fn plan(cx: &mut Context<'_, '_, '_, '_>, planned: Planned<'_>) -> Result<String, DomainError> {
    let id = id(planned.subject, planned.purpose, cx.generation().number());
    let when = if planned.due > cx.now() { When::At(planned.due.as_millis()) } else { When::After(0) };
    cx.schedule(Schedule {
        namespace: cx.namespace().to_owned(),
        id: id.clone(),
        topic: planned.topic.to_owned(),
        when: Some(when),
        // Work on one gift, or one order, is one executor's.
        shard_key: planned.subject.to_owned(),
        payload: planned.payload.into(),
        labels: labels(planned.subject),
        priority: planned.class as u32,
        retry: Some(planned.retry),
        local: planned.local,
        ..Schedule::default()
    })?;
    Ok(id)
}

/// By which people find the triggers of a gift or an order.
fn labels(subject: &str) -> Vec<Label> {
    let label = |key: &str, value: &str| Label { key: key.to_owned(), value: value.to_owned() };
    match subject::order_of(subject) {
        Some((sale, "")) => vec![label("sale", sale)],
        Some((sale, order)) => vec![label("order", order), label("sale", sale)],
        None => vec![label("gift", subject)],
    }
}

/// Schedules a command ([`stored::command`](crate::stored)) to be applied at a moment.
pub(crate) fn plan_internal(
    cx: &mut Context<'_, '_, '_, '_>,
    subject: &str,
    purpose: Purpose,
    due: Timestamp,
    payload: Vec<u8>,
) -> Result<String, DomainError> {
    let retry = retry(100, 1_000, 60_000);
    // Others wait for the units of an order, or for a place. A midnight of gifts that expire does not hold them up.
    let class = if subject::order_of(subject).is_some() { Class::High } else { Class::Normal };
    plan(cx, Planned { subject, purpose, topic: INTERNAL, due, local: None, payload, class, retry })
}

/// Cancels a trigger of which it does not matter any more whether it has fired, or is there at all.
pub(crate) fn drop_quietly(cx: &mut Context<'_, '_, '_, '_>, id: &str) -> Result<(), DomainError> {
    if !id.is_empty() {
        cx.drop_trigger(id)?;
    }
    Ok(())
}

/// So many attempts, the pause between them doubling up to a bound, a fifth of it left to chance.
pub(crate) fn retry(max_attempts: u32, initial_backoff_ms: u64, max_backoff_ms: u64) -> RetryPolicy {
    RetryPolicy {
        max_attempts,
        initial_backoff_ms,
        max_backoff_ms,
        multiplier_percent: 200,
        jitter_percent_plus_one: 21,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_read_back_and_others_are_not() {
        for (subject, purpose) in
            Purpose::ALL.into_iter().flat_map(|purpose| [("g-1", purpose), ("s-1=o_2", purpose), ("s-1=", purpose)])
        {
            let named = Named { subject: subject.into(), purpose, number: u64::MAX };
            let id = id(subject, purpose, u64::MAX);
            assert_eq!(parse(&id), Some(named), "{id}");
        }
        let order = subject::of_order(&"s".repeat(24), &"o".repeat(36));
        let longest = [&"g".repeat(64), &order].map(|subject| id(subject, Purpose::Refund, u64::MAX));
        for longest in longest.into_iter().chain([id_of_shop(&"s".repeat(64), u64::MAX)]) {
            assert!(longest.len() <= 128, "{} bytes", longest.len());
        }
        assert_eq!((parse(&id_of_shop("s", 7)), Business::of(&id_of_shop("s", 7))), (None, Some(Business::Shop)));
        assert_eq!(Business::of(&id("g-1", Purpose::Send, 7)), Some(Business::Gift));
        assert_eq!(Business::of(&id("s=o", Purpose::End, 7)), Some(Business::Order));
        for other in ["", "g-1", "bosingak.gift.{g-1}", "bosingak.gift.{g-1}.send", "bosingak.gift.{g-1}.sent.1"] {
            assert_eq!(parse(other), None, "{other}");
        }
    }
}
