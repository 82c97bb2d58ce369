//! Estimates the *follow-on work* for the verdict: the triggers that gifts and sales will create in the next 24 hours.
//!
//! - **Gifts** notify their senders and report to the seller when they are sent. The topics are estimated from a
//!   sample. Reminders, delivery checks and refunds count once they are scheduled.
//! - **A sale** needs executors for its payments, approvals and events while it is open. Within a minute of its
//!   opening, it may get an order for every unit of stock, or from every buyer whom its waiting room admits.

use std::collections::BTreeMap;

use commerce_rules::gift::{self, SendWork};
use commerce_rules::payment::WALLET_PROVIDER;
use commerce_rules::sale::{self, Availability, Sale};
use commerce_rules::triggers::{GIFT_SEND_TOPIC, PAYMENT_CONFIRM_TOPIC};
use prost::Message;
use scheduler::read::{self, ListQuery};
use scheduler::record::Topic;
use scheduler::reply::TriggerStatus;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;

use super::LOOKAHEAD_MS;
use super::evidence::{DueCell, NamespacedTopic};

/// The number of gifts that are read in each partition, starting at the span of time in which most gifts are due.
const SAMPLED_GIFTS: usize = 16;
/// The most sales that are read in each partition.
const SALES_MAX: usize = 1_000;
/// The buyers of an opening sale are assumed to arrive evenly within this many seconds.
const OPENING_RUSH_SECONDS: u64 = 60;

/// Returns the topics that get a trigger when a gift is sent: the notification of the sender, and the event for the
/// seller. Each comes with its estimated number of triggers per gift. `cells` are the spans of time in which the
/// triggers of `topic` are due, with their counts.
pub(super) fn estimate_triggers_per_gift(
    rows: &dyn Read,
    topic: &Topic,
    cells: &[DueCell],
) -> Result<BTreeMap<String, f64>, StoreError> {
    let mut triggers_per_gift = BTreeMap::new();
    if topic.name != GIFT_SEND_TOPIC {
        return Ok(triggers_per_gift);
    }
    let Some(busiest_cell) = cells.iter().rev().max_by_key(|cell| cell.certain_count) else {
        return Ok(triggers_per_gift);
    };
    let query = ListQuery {
        namespace: topic.namespace.clone(),
        topic: Some(topic.name.clone()),
        states: vec![TriggerStatus::Scheduled, TriggerStatus::Fired],
        due_from: Some(Timestamp::from_millis(busiest_cell.from)),
        due_to: cells.iter().map(|cell| Timestamp::from_millis(cell.to + 1)).max(),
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

/// Returns the payments, approvals and events of the sales that are open or about to open. A [`DueCell`] counts the
/// triggers of a span of time that will certainly come, and those that may come. Each of a sale's topics gets one
/// certain trigger, so that the verdict requires an executor for it. A sale that has yet to open also gets its rush of
/// orders as possible triggers.
pub(super) fn estimate_sale_triggers(
    rows: &dyn Read,
    is_wanted_namespace: impl Fn(&str) -> bool,
    now: u64,
) -> Result<Vec<(NamespacedTopic, DueCell)>, StoreError> {
    let is_open_within_lookahead =
        |sale: &Sale| sale.opens_at <= now + LOOKAHEAD_MS && now.max(sale.opens_at) < sale.effective_closes_at();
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
            let name = (namespace.clone(), topic.to_owned());
            work.push((name.clone(), DueCell { from: opens, to: opens, certain_count: 1, possible_extra_count: 0 }));
            let rush_orders = if opens > now { orders.min(admitted_buyers_max).saturating_sub(1) } else { 0 };
            for second in 0..OPENING_RUSH_SECONDS {
                let at = opens + second * 1_000;
                let possible =
                    rush_orders * (second + 1) / OPENING_RUSH_SECONDS - rush_orders * second / OPENING_RUSH_SECONDS;
                work.extend((possible > 0).then(|| {
                    (name.clone(), DueCell { from: at, to: at, certain_count: 0, possible_extra_count: possible })
                }));
            }
        }
    }
    Ok(work)
}
