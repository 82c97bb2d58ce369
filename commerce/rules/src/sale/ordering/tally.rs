//! Counts the orders that the leader answered without a log entry.
//!
//! The leader answers rejections and duplicates directly, and proposes their counts once a second, as *tallies*.
//! Tallies are numbered within the leader's term, so one that is proposed again counts once.

use business::{CommandOutcome, Context};
use scheduler::domain::DomainError;

use super::rejections::{self, RejectedOrder};
use crate::base::apply_rules::ApplyRule;
use crate::base::keys;
use crate::sale::command::Answer;
use crate::sale::record::{ItemCounts, RejectionCount, TallyId};

/// The most rejection reasons that are counted for an item.
const REASONS_MAX: usize = 16;

/// Adds the orders that the leader answered without a log entry to the counters of a sale.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UnloggedOrderTally {
    #[prost(string, tag = "1")]
    pub sale: String,
    /// The term of the leader that counted.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The sequence number of this tally. It grows within the term, with gaps.
    #[prost(uint64, tag = "3")]
    pub number: u64,
    #[prost(message, repeated, tag = "4")]
    pub items: Vec<TallyOfItem>,
    /// The rejected orders, for an event to the seller. Empty if the sale has no topic for such events.
    #[prost(message, repeated, tag = "5")]
    pub rejections: Vec<RejectedOrder>,
    /// The number of orders rejected as CLOSED because the sale had sold out. They are reported to the seller from
    /// feature level 5 on.
    #[prost(uint64, tag = "6")]
    pub closed_as_sold_out: u64,
}

/// The counts of a [`UnloggedOrderTally`] for one item.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TallyOfItem {
    #[prost(string, tag = "1")]
    pub item: String,
    /// Duplicate orders.
    #[prost(uint64, tag = "2")]
    pub duplicate_requests: u64,
    /// Rejections by reason.
    #[prost(message, repeated, tag = "3")]
    pub refused: Vec<RejectionCount>,
}

pub(crate) fn add_to_counts(
    cx: &mut Context,
    command: UnloggedOrderTally,
) -> Result<CommandOutcome<Answer>, DomainError> {
    let UnloggedOrderTally { sale, term, number, items, rejections: listed_rejections, closed_as_sold_out } = command;
    // The id of the last tally is stored among the items' counters, under an empty item id.
    let last_tally_key = keys::item_counts(cx.namespace(), &sale, "");
    let last_tally = cx.get::<TallyId>("tallied", &last_tally_key)?.unwrap_or_default();
    let this_tally = TallyId { term, number };
    if this_tally <= last_tally {
        return Ok(CommandOutcome::replayed(Answer::default()));
    }
    cx.put(&last_tally_key, &this_tally)?;
    let reported = items
        .iter()
        .flat_map(|item| &item.refused)
        .filter(|rejection| rejections::is_rejection_reported_to_seller(&rejection.reason));
    let closed_count = if cx.has(ApplyRule::AnnounceSoldOutRejections) { closed_as_sold_out } else { 0 };
    rejections::schedule_event(
        cx,
        &sale,
        &listed_rejections,
        reported.map(|rejection| rejection.count).sum::<u64>() + closed_count,
    )?;
    for TallyOfItem { item, duplicate_requests: repeated, refused } in items {
        // Skip an item that was removed.
        if cx.get_raw(&keys::item_of_sale(cx.namespace(), &sale, &item))?.is_none() {
            continue;
        }
        let key = keys::item_counts(cx.namespace(), &sale, &item);
        let mut counts: ItemCounts = cx.get("counts", &key)?.unwrap_or_default();
        counts.duplicate_requests += repeated;
        for rejection in refused {
            match counts.refused.binary_search_by(|stored| stored.reason.cmp(&rejection.reason)) {
                Ok(index) => counts.refused[index].count += rejection.count,
                Err(index) if counts.refused.len() < REASONS_MAX => counts.refused.insert(index, rejection),
                Err(_) => {}
            }
        }
        cx.put(&key, &counts)?;
    }
    Ok(CommandOutcome::applied(Answer::default()))
}
