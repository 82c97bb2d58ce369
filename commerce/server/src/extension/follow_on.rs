//! Estimates the *follow-on work* for the verdict: the triggers that gifts and sales will create in the next 24 hours.
//!
//! - **Gifts** notify their senders and report to the seller when they are sent. The topics are estimated from a
//!   sample. Reminders, delivery checks and refunds count once they are scheduled.
//! - **A sale** needs executors for its payments, approvals and events while it is open. Within a minute of its
//!   opening, it may get an order for every unit of stock, or from every buyer whom its waiting room admits.

use std::collections::BTreeMap;
use std::ops::Range;

use commerce_rules::gift::{self, SendWork};
use commerce_rules::payment::WALLET_PROVIDER;
use commerce_rules::sale::{self, Availability, Sale};
use commerce_rules::triggers::{GIFT_SEND_TOPIC, PAYMENT_CONFIRM_TOPIC};
use node::extension::Rush;
use prost::Message;
use scheduler::read::{self, ListQuery};
use scheduler::record::Topic;
use scheduler::reply::TriggerStatus;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;

/// The number of gifts that are read in each partition, starting at the span of time in which most gifts are due.
const SAMPLED_GIFTS: usize = 16;
/// The most sales that are read in each partition.
const SALES_MAX: usize = 1_000;

/// Returns the topics that get a trigger when a gift is sent: the notification of the sender, and the event for the
/// seller. Each comes with its estimated number of triggers per gift.
pub(super) fn estimate_triggers_per_gift(
    rows: &dyn Read,
    topic: &Topic,
    due_ms: Range<u64>,
) -> Result<BTreeMap<String, f64>, StoreError> {
    let mut triggers_per_gift = BTreeMap::new();
    if topic.name != GIFT_SEND_TOPIC {
        return Ok(triggers_per_gift);
    }
    let query = ListQuery {
        namespace: topic.namespace.clone(),
        topic: Some(topic.name.clone()),
        states: vec![TriggerStatus::Scheduled, TriggerStatus::Fired],
        due_from: Some(Timestamp::from_millis(due_ms.start)),
        due_to: Some(Timestamp::from_millis(due_ms.end)),
        limit: SAMPLED_GIFTS,
        ..ListQuery::default()
    };
    // The sample is the first page of the list, so there is no cursor.
    let sample = read::list(rows, &query, None)?.items;
    let sample_weight = 1.0 / sample.len() as f64;
    for view in sample {
        let Some(Ok(work)) = view.content.map(|trigger| SendWork::decode(trigger.payload)) else { continue };
        let Some(gift) = gift::get(rows, &topic.namespace, &work.gift)? else { continue };
        let notification_topic =
            gift.sender().notification_channels().first().map_or("", |channel| channel.notification_topic());
        // The product's `topic` receives the events of its gifts. An empty name means that there is no such trigger.
        for name in [notification_topic, &gift.product().topic].into_iter().filter(|name| !name.is_empty()) {
            *triggers_per_gift.entry(name.to_owned()).or_default() += sample_weight;
        }
    }
    Ok(triggers_per_gift)
}

/// Returns the payments, approvals and events of the sales that are open or about to open.
pub(super) fn estimate_sale_triggers(
    rows: &dyn Read,
    is_wanted_namespace: impl Fn(&str) -> bool,
    now: u64,
    until: u64,
) -> Result<Vec<Rush>, StoreError> {
    let is_open_within_lookahead =
        |sale: &Sale| sale.opens_at <= until && now.max(sale.opens_at) < sale.effective_closes_at();
    let mut work = Vec::new();
    for (namespace, id) in sale::find_in_all_namespaces(rows, is_open_within_lookahead, SALES_MAX)?
        .into_iter()
        .filter(|(name, _)| is_wanted_namespace(name))
    {
        let Some(sale::Answer { sale: Some(sale), items, .. }) = sale::get_with_items(rows, &namespace, &id)? else {
            continue;
        };
        let opens = sale.opens_at.max(now);
        let mut orders = BTreeMap::<&str, u64>::new();
        for item_with_counts in &items {
            let is_on_sale =
                item_with_counts.availability(&sale, Timestamp::from_millis(opens)) == Availability::OnSale;
            let Some(item) = item_with_counts.item.as_ref().filter(|_| is_on_sale) else { continue };
            let needs_provider = item.price_won > 0 && item.providers != [WALLET_PROVIDER];
            // `item.topic` receives the events of orders. An empty name means that there is no such trigger.
            for topic in [if needs_provider { PAYMENT_CONFIRM_TOPIC } else { "" }, &item.approval_topic, &item.topic] {
                *orders.entry(topic).or_default() += u64::from(item_with_counts.free_units());
            }
        }
        let admitted_buyers_max = sale.line.as_ref().map_or(u64::MAX, |line| line.active_max.into());
        for (topic, orders) in orders.into_iter().filter(|(topic, _)| !topic.is_empty()) {
            let triggers_max = orders.min(admitted_buyers_max);
            work.push(Rush {
                namespace: namespace.clone(),
                topic: topic.to_owned(),
                starts_at_ms: opens,
                triggers_max,
            });
        }
    }
    Ok(work)
}
