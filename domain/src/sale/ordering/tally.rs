//! Counts the orders that the leader answered without a log entry.
//!
//! The leader answers rejections and duplicates directly, and proposes their numbers once a second. Tallies are
//! numbered within the leader's term, so one that is proposed again counts once.

use scheduler::domain::DomainError;
use scheduler::upgrade::LEVEL_0_5;

use super::rejections::{self, Rejection};
use crate::base::business::Answered;
use crate::base::context::Context;
use crate::base::keys;
use crate::sale::command::Answer;
use crate::sale::record::{Counts, Refused, Tallied};

/// The most rejection reasons that are counted for an item.
const REASONS_MAX: usize = 16;

/// Adds the leader's direct answers to the counters of a sale.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Tally {
    #[prost(string, tag = "1")]
    pub sale: String,
    /// The term of the leader that counted.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The number of this tally in the term, from 1.
    #[prost(uint64, tag = "3")]
    pub number: u64,
    #[prost(message, repeated, tag = "4")]
    pub items: Vec<TallyOfItem>,
    /// The first of the rejections that are announced, if the sale has a topic for them.
    #[prost(message, repeated, tag = "5")]
    pub rejections: Vec<Rejection>,
    /// The rejections as CLOSED by a sale that had sold out. They are announced from feature level 5 on.
    #[prost(uint64, tag = "6")]
    pub closed_as_sold_out: u64,
}

/// The leader's direct answers for one item.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TallyOfItem {
    #[prost(string, tag = "1")]
    pub item: String,
    /// Duplicate orders.
    #[prost(uint64, tag = "2")]
    pub repeated: u64,
    /// Rejections by reason.
    #[prost(message, repeated, tag = "3")]
    pub refused: Vec<Refused>,
}

pub(crate) fn add(cx: &mut Context, command: Tally) -> Result<Answered<Answer>, DomainError> {
    let Tally { sale, term, number, items, rejections: listed, closed_as_sold_out } = command;
    let mark = keys::counts_of_sale(cx.namespace(), &sale, "");
    let (before, this) = (cx.get::<Tallied>("tallied", &mark)?.unwrap_or_default(), Tallied { term, number });
    if this <= before {
        return Ok(Answered::again(Answer::default()));
    }
    cx.put(&mark, &this)?;
    let announced = items.iter().flat_map(|item| &item.refused).filter(|one| rejections::is_announced(&one.reason));
    let closed = if cx.level() >= LEVEL_0_5 { closed_as_sold_out } else { 0 };
    rejections::announce(cx, &sale, &listed, announced.map(|one| one.count).sum::<u64>() + closed)?;
    for TallyOfItem { item, repeated, refused } in items {
        // Skip an item that was removed.
        if cx.raw(&keys::item_of_sale(cx.namespace(), &sale, &item))?.is_none() {
            continue;
        }
        let key = keys::counts_of_sale(cx.namespace(), &sale, &item);
        let mut counts: Counts = cx.get("counts", &key)?.unwrap_or_default();
        counts.repeated += repeated;
        for one in refused {
            match counts.refused.binary_search_by(|known| known.reason.cmp(&one.reason)) {
                Ok(at) => counts.refused[at].count += one.count,
                Err(at) if counts.refused.len() < REASONS_MAX => counts.refused.insert(at, one),
                Err(_) => {}
            }
        }
        cx.put(&key, &counts)?;
    }
    Ok(Answered::now(Answer::default()))
}
