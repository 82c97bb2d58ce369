//! The ids, topics and retry policies of the triggers of commerce.
//!
//! Executors run external triggers, and report a result with the completion. Internal triggers are in
//! [`INTERNAL_TOPIC`]. Their payload is a [`Command`](crate::Command), with which the leader completes them.
//!
//! A trigger's [`subject`] is the text that identifies its gift, order or sale.

use business::Context;
pub use business::triggers::{INTERNAL_TOPIC, cancel_and_clear_id, cancel_if_possible, retry_policy};
use scheduler::command::{Label, LocalTime, RetryPolicy, Schedule, When};
use scheduler::domain::DomainError;
use scheduler::lane::Class;
use scheduler::time::Timestamp;

use crate::base::subject;

/// The topic of cross-partition steps ([`remote`](crate::remote)), which the node runs itself.
pub const REMOTE_STEP_TOPIC: &str = "bosingak.remote";
/// The topic for confirming payments.
pub const PAYMENT_CONFIRM_TOPIC: &str = "payment.confirm";
/// The topic for querying payments whose result is unknown.
pub const PAYMENT_QUERY_TOPIC: &str = "payment.query";
/// The topic for full refunds.
pub const PAYMENT_REFUND_TOPIC: &str = "payment.refund";
/// The topic for partial refunds.
pub const PARTIAL_REFUND_TOPIC: &str = "payment.refund-part";
/// The topic for sending gifts.
pub const GIFT_SEND_TOPIC: &str = "gift.send";
/// The topic for checking whether a gift's message was sent or delivered.
pub const GIFT_SEND_CHECK_TOPIC: &str = "gift.find";

/// The kind of record that a trigger belongs to, as its id shows. Clients cannot create these ids. The part in braces
/// puts the trigger into the partition of that record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OwningRecordKind {
    /// `bosingak.gift.{GIFT}.PURPOSE.NUMBER`.
    Gift,
    /// `bosingak.shop.{SHOP}.PURPOSE.NUMBER`: the alert about a locked terminal.
    Shop,
    /// `bosingak.order.{SALE}.ORDER.PURPOSE.NUMBER`.
    Order,
    /// `bosingak.sale.{SALE}.PURPOSE.NUMBER`: a trigger of a sale or its line.
    Sale,
}

impl OwningRecordKind {
    pub const ALL: [OwningRecordKind; 4] =
        [OwningRecordKind::Gift, OwningRecordKind::Shop, OwningRecordKind::Order, OwningRecordKind::Sale];

    /// Returns `None` for a trigger of a client or of the server itself.
    pub fn from_trigger_id(id: &str) -> Option<OwningRecordKind> {
        OwningRecordKind::ALL.into_iter().find(|owner| id.starts_with(owner.prefix()))
    }

    /// Returns the prefix of its trigger ids.
    fn prefix(self) -> &'static str {
        match self {
            OwningRecordKind::Gift => "bosingak.gift.{",
            OwningRecordKind::Shop => "bosingak.shop.{",
            OwningRecordKind::Order => "bosingak.order.{",
            OwningRecordKind::Sale => "bosingak.sale.{",
        }
    }
}

/// The purpose of a trigger of a gift, an order or a sale.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// Confirm the payment.
    ConfirmPayment,
    /// Query the result of the payment.
    QueryPayment,
    /// Send the gift.
    Send,
    /// Check whether the gift was sent or delivered.
    CheckSend,
    /// Refund the payment.
    Refund,
    /// Remind the recipient.
    Remind,
    /// Expire the gift.
    Expire,
    /// Send a notification.
    Notify,
    /// End the time for which an unpaid order reserves its units.
    EndOrderHold,
    /// Run a sale's housekeeping: admit the first users of its line, or delete its old rows.
    Housekeeping,
    /// Expire the offers to enter a sale that users in its line have not taken up.
    ExpireOffers,
    /// End a place in a line.
    EndPlaceInLine,
    /// Ask the seller to approve an order.
    ApproveOrder,
    /// Report a change of a gift, or the rejected orders of a sale, to the seller. The events of orders use
    /// [`Purpose::Notify`].
    GiftOrSaleEvent,
}

impl Purpose {
    pub const ALL: [Purpose; 14] = [
        Purpose::ConfirmPayment,
        Purpose::QueryPayment,
        Purpose::Send,
        Purpose::CheckSend,
        Purpose::Refund,
        Purpose::Remind,
        Purpose::Expire,
        Purpose::Notify,
        Purpose::EndOrderHold,
        Purpose::Housekeeping,
        Purpose::ExpireOffers,
        Purpose::EndPlaceInLine,
        Purpose::ApproveOrder,
        Purpose::GiftOrSaleEvent,
    ];

    /// Returns the name that trigger ids use.
    pub fn name(self) -> &'static str {
        match self {
            Purpose::ConfirmPayment => "pay",
            Purpose::QueryPayment => "query",
            Purpose::Send => "send",
            Purpose::CheckSend => "find",
            Purpose::Refund => "refund",
            Purpose::Remind => "remind",
            Purpose::Expire => "expire",
            Purpose::Notify => "notify",
            Purpose::EndOrderHold => "end",
            Purpose::Housekeeping => "tend",
            Purpose::ExpireOffers => "offer",
            Purpose::EndPlaceInLine => "end-place",
            Purpose::ApproveOrder => "approve",
            Purpose::GiftOrSaleEvent => "event",
        }
    }
}

/// A parsed trigger id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParsedTriggerId {
    /// The [`subject`] of the gift, order or sale.
    pub subject: String,
    pub purpose: Purpose,
    /// The number that distinguishes triggers with the same purpose.
    pub number: u64,
}

/// Returns the id of a trigger for a [`subject`].
pub fn id(subject: &str, purpose: Purpose, number: u64) -> String {
    let purpose = purpose.name();
    match subject::parse_sale_and_order(subject) {
        // The subject of a sale is that of an order with an empty order id.
        Some((sale, "")) => format!("{}{sale}}}.{purpose}.{number}", OwningRecordKind::Sale.prefix()),
        Some((sale, order)) => format!("{}{sale}}}.{order}.{purpose}.{number}", OwningRecordKind::Order.prefix()),
        None => format!("{}{subject}}}.{purpose}.{number}", OwningRecordKind::Gift.prefix()),
    }
}

/// Returns the id of a trigger that alerts operators about a shop. The braces put it into the shop's partition.
pub fn shop_alert_id(shop: &str, number: u64) -> String {
    format!("{}{shop}}}.notify.{number}", OwningRecordKind::Shop.prefix())
}

/// Parses an id that [`id`] returned. Returns `None` for any other id.
pub fn parse_id(id: &str) -> Option<ParsedTriggerId> {
    let owner = OwningRecordKind::from_trigger_id(id)?;
    let (tag, rest) = id.strip_prefix(owner.prefix())?.split_once("}.")?;
    let (subject, rest) = match owner {
        OwningRecordKind::Gift => (tag.to_owned(), rest),
        OwningRecordKind::Order => {
            let (order, rest) = rest.split_once('.')?;
            (subject::id_of_order(tag, order), rest)
        }
        OwningRecordKind::Sale => (subject::id_of_sale(tag), rest),
        OwningRecordKind::Shop => return None,
    };
    let (name, number) = rest.split_once('.')?;
    let purpose = Purpose::ALL.into_iter().find(|purpose| purpose.name() == name)?;
    Some(ParsedTriggerId { subject, purpose, number: number.parse().ok()? })
}

/// Checks that an operator may requeue the dead letter of a business. The error is advice for the operator: the gift or
/// order has changed since, so a requeue could move money or send twice.
pub fn check_dead_letter_requeue(id: &str) -> Result<(), &'static str> {
    match parse_id(id).map(|parsed_id| parsed_id.purpose) {
        Some(Purpose::ConfirmPayment | Purpose::QueryPayment) => {
            Err("see `payment get`, and use `payment resolve` if it stays UNKNOWN")
        }
        Some(Purpose::Refund) => Err("use `payment retry-refund` or `payment resolve-refund`"),
        Some(Purpose::Send | Purpose::CheckSend) => Err("see `gift get`, and use `gift resolve` if it is SEND_UNKNOWN"),
        _ => Ok(()),
    }
}

/// Checks that an operator may drop the dead letter of a business. The error is advice for the operator: nothing else
/// would do the trigger's work.
pub fn check_dead_letter_drop(id: &str) -> Result<(), &'static str> {
    match parse_id(id).map(|parsed_id| parsed_id.purpose) {
        Some(Purpose::Remind | Purpose::Expire | Purpose::EndPlaceInLine) => {
            Err("requeue it, or its gift or place never ends")
        }
        _ => Ok(()),
    }
}

/// A trigger to be scheduled.
pub(crate) struct TriggerPlan<'a> {
    /// The [`subject`] of the gift, order or sale.
    pub subject: &'a str,
    pub purpose: Purpose,
    pub topic: &'a str,
    /// A time that has passed means at once.
    pub due: Timestamp,
    /// `due` as the caller gave it, if that was a local time.
    pub local_time: Option<LocalTime>,
    pub payload: Vec<u8>,
    /// The priority.
    pub class: Class,
    pub retry: RetryPolicy,
}

/// Schedules a trigger and returns its id.
pub(crate) fn schedule(cx: &mut Context, plan: TriggerPlan<'_>) -> Result<String, DomainError> {
    let trigger = to_schedule_command(cx, plan);
    let id = trigger.id.clone();
    cx.schedule(trigger)?;
    Ok(id)
}

/// Returns the command for a trigger. Schedule it before preparing another, which could otherwise get the same id.
pub(crate) fn to_schedule_command(cx: &Context, plan: TriggerPlan<'_>) -> Schedule {
    let when = if plan.due > cx.now() { When::At(plan.due.as_millis()) } else { When::After(0) };
    Schedule {
        namespace: cx.namespace().to_owned(),
        id: id(plan.subject, plan.purpose, cx.generation().number()),
        topic: plan.topic.to_owned(),
        when: Some(when),
        // One executor handles all work on a gift or an order.
        shard_key: plan.subject.to_owned(),
        payload: plan.payload.into(),
        labels: labels(plan.subject),
        priority: plan.class as u32,
        retry: Some(plan.retry),
        local_time: plan.local_time,
        ..Schedule::default()
    }
}

/// Returns the labels by which operators find the triggers of a subject.
fn labels(subject: &str) -> Vec<Label> {
    let label = |key: &str, value: &str| Label { key: key.to_owned(), value: value.to_owned() };
    match subject::parse_sale_and_order(subject) {
        Some((sale, "")) => vec![label("sale", sale)],
        Some((sale, order)) => vec![label("order", order), label("sale", sale)],
        None => vec![label("gift", subject)],
    }
}

/// Schedules a command, encoded with [`stored::encode_command`](business::stored), to be applied at `due`.
pub(crate) fn schedule_command_to_apply(
    cx: &mut Context,
    subject: &str,
    purpose: Purpose,
    due: Timestamp,
    payload: Vec<u8>,
) -> Result<String, DomainError> {
    // 100 attempts, with a backoff from one second to one minute.
    let retry = retry_policy(100, 1_000, 60_000);
    // The timers of orders and sales free units and places for which other users wait. They get a high priority, so
    // that the many gifts that expire at midnight do not delay them.
    let class = if subject::parse_sale_and_order(subject).is_some() { Class::High } else { Class::Normal };
    schedule(cx, TriggerPlan { subject, purpose, topic: INTERNAL_TOPIC, due, local_time: None, payload, class, retry })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_read_back_and_others_are_not() {
        for (subject, purpose) in
            Purpose::ALL.into_iter().flat_map(|purpose| [("g-1", purpose), ("s-1=o_2", purpose), ("s-1=", purpose)])
        {
            let named = ParsedTriggerId { subject: subject.into(), purpose, number: u64::MAX };
            let id = id(subject, purpose, u64::MAX);
            assert_eq!(parse_id(&id), Some(named), "{id}");
        }
        let order = subject::id_of_order(&"s".repeat(24), &"o".repeat(36));
        let longest = [&"g".repeat(64), &order].map(|subject| id(subject, Purpose::Refund, u64::MAX));
        for longest in longest.into_iter().chain([shop_alert_id(&"s".repeat(64), u64::MAX)]) {
            assert!(longest.len() <= 128, "{} bytes", longest.len());
        }
        assert_eq!(
            (parse_id(&shop_alert_id("s", 7)), OwningRecordKind::from_trigger_id(&shop_alert_id("s", 7))),
            (None, Some(OwningRecordKind::Shop))
        );
        assert_eq!(OwningRecordKind::from_trigger_id(&id("g-1", Purpose::Send, 7)), Some(OwningRecordKind::Gift));
        assert_eq!(
            OwningRecordKind::from_trigger_id(&id("s=o", Purpose::EndOrderHold, 7)),
            Some(OwningRecordKind::Order)
        );
        for other in ["", "g-1", "bosingak.gift.{g-1}", "bosingak.gift.{g-1}.send", "bosingak.gift.{g-1}.sent.1"] {
            assert_eq!(parse_id(other), None, "{other}");
        }
    }
}
