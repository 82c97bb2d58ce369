//! The topics of the built-in executors, and the namespaces in which callers may not use them.
//!
//! A topic is reserved only where a business that uses it has a record, so a namespace that only schedules triggers
//! keeps all names. The check reads this node's replicas and may be a moment late. It exists to give callers a clear
//! error: the executors protect themselves, by ignoring triggers that the server did not create.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use domain::keys::{self, PRODUCT, SALE, SHOP};
use domain::notification::Channel;
use domain::triggers::{GIFT_FIND, GIFT_SEND, PAYMENT_CONFIRM, PAYMENT_QUERY, PAYMENT_REFUND, PAYMENT_REFUND_PART};
use scheduler::store::{Read, StoreError};

use crate::partition::Partition;

/// How long the result of a search is reused. A search reads every partition, which is too slow for each trigger.
const CACHED_FOR: Duration = Duration::from_secs(1);
const CACHED_NAMESPACES_MAX: usize = 4_096;

/// A cache of the businesses that each namespace uses.
#[derive(Default)]
pub(crate) struct ReservedTopics(Mutex<BTreeMap<String, (Instant, Businesses)>>);

/// The kinds of records that a namespace has.
#[derive(Clone, Copy)]
struct Businesses {
    products: bool,
    sales: bool,
    shops: bool,
}

impl ReservedTopics {
    /// Returns whether a business of the namespace uses this topic.
    pub fn contains(&self, partitions: &[Partition], namespace: &str, topic: &str) -> bool {
        let for_people = [Channel::Kakao, Channel::Sms, Channel::Email, Channel::Push].map(Channel::topic);
        let is_used_by: fn(Businesses) -> bool = match topic {
            PAYMENT_CONFIRM | PAYMENT_QUERY | PAYMENT_REFUND | PAYMENT_REFUND_PART => |has| has.products || has.sales,
            GIFT_SEND | GIFT_FIND => |has| has.products,
            _ if for_people.contains(&topic) => |has| has.products,
            _ if topic == Channel::Operator.topic() => |has| has.products || has.shops,
            _ => return false,
        };
        is_used_by(self.businesses(partitions, namespace))
    }

    fn businesses(&self, partitions: &[Partition], namespace: &str) -> Businesses {
        let cache = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let cached = cache().get(namespace).copied();
        if let Some((_, businesses)) = cached.filter(|(at, _)| at.elapsed() < CACHED_FOR) {
            return businesses;
        }
        // A replica that is not open counts as empty.
        let has =
            |table| partitions.iter().any(|it| it.read_local(|rows| has_row(rows, table, namespace)).unwrap_or(false));
        let businesses = Businesses { products: has(PRODUCT), sales: has(SALE), shops: has(SHOP) };
        let mut cache = cache();
        if cache.len() >= CACHED_NAMESPACES_MAX {
            cache.clear();
        }
        cache.insert(namespace.to_owned(), (Instant::now(), businesses));
        businesses
    }
}

fn has_row(rows: &dyn Read, table: u8, namespace: &str) -> Result<bool, StoreError> {
    let (from, to) = keys::namespace_range(table, namespace);
    let mut found = false;
    rows.scan(&from, &to, &mut |_, _| {
        found = true;
        ControlFlow::Break(())
    })?;
    Ok(found)
}
