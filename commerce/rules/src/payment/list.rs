//! Lists the payments of a partition by id.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use business::stored;
use scheduler::store::{Read, StoreError};

use super::{Payment, get};
use crate::base::{keys, subject};

/// Returns at most `max` payments whose ids follow `after`. With `sale`, only those of its orders.
pub fn list(
    rows: &dyn Read,
    namespace: &str,
    sale: Option<&str>,
    after: &str,
    max: usize,
) -> Result<Vec<Payment>, StoreError> {
    // The id of an order's payment starts with the id of its sale.
    let prefix = keys::payment(namespace, &sale.map(subject::id_of_sale).unwrap_or_default());
    // UTF-8 never contains the byte 0xff, so `to` is above every key with the prefix.
    let to = [&prefix[..], &[0xff]].concat();
    // Appending a zero byte gives the first possible key after that of `after`.
    let from = prefix.max([&keys::payment(namespace, after)[..], &[0]].concat());
    if from >= to { Ok(Vec::new()) } else { stored::scan(rows, "payment", &from, &to, max) }
}

/// Like [`list`], but reads only the payments that an index names as possibly UNKNOWN, the state in which the provider
/// may or may not have captured the money. The caller checks their state.
///
/// The index of gifts' UNKNOWN payments begins with feature level 3. A payment that became UNKNOWN earlier enters it
/// when the provider is next queried. If no query is left, its gift is found in the index for manual review.
pub fn list_possibly_unknown(
    rows: &dyn Read,
    namespace: &str,
    sale: Option<&str>,
    after: &str,
    max: usize,
) -> Result<Vec<Payment>, StoreError> {
    let ranges = match sale {
        Some(sale) => vec![keys::sale_or_subject_range(keys::ORDER_WITH_UNKNOWN_PAYMENT, namespace, sale)],
        None => [keys::ORDER_WITH_UNKNOWN_PAYMENT, keys::GIFT_WITH_UNKNOWN_PAYMENT, keys::GIFT_NEEDING_REVIEW]
            .map(|table| keys::namespace_range(table, namespace))
            .to_vec(),
    };
    // The indexes are small, and that of orders is not sorted by payment id.
    let mut ids = BTreeSet::new();
    for (from, to) in ranges {
        rows.scan(&from, &to, &mut |key, _| {
            let (gift_or_sale, order) = keys::two_texts_after_namespace(key);
            let id = if order.is_empty() { gift_or_sale } else { subject::id_of_order(&gift_or_sale, &order) };
            if id.as_str() > after && ids.insert(id) && ids.len() > max {
                ids.pop_last();
            }
            ControlFlow::Continue(())
        })?;
    }
    // The caller treats a short page as the last one, so a missing payment is replaced by an empty one.
    let read_payment = |id: String| Ok(get(rows, namespace, &id)?.unwrap_or(Payment { id, ..Payment::default() }));
    ids.into_iter().map(read_payment).collect()
}
