//! One-time passes that bring older gifts up to date with a feature level.

use bytes::Bytes;
use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};
use scheduler::upgrade::{LEVEL_0_3, LEVEL_0_4};

use super::{phone_index, time_index};
use crate::base::business::{Answered, Business};
use crate::base::context::Context;
use crate::base::{keys, stored};
use crate::gift::personal_data::scrub;
use crate::gift::sending::undelivered;
use crate::gift::{Gift, save};

/// The number of gifts that one command reads.
const BACKFILL_GIFTS: usize = 200;
/// The key of the progress of [`Backfill`].
const INDEXED: &[u8] = &[keys::GIFT_BACKFILL];
/// The key of the progress of [`Cleanup`].
const CLEANED: &[u8] = &[keys::GIFT_BACKFILL, 1];

/// Adds the partition's next gifts, in all namespaces, to the indexes by send time and by phone number. It answers
/// whether the indexes are complete.
#[derive(Clone, Copy, Debug)]
pub struct Backfill;

/// Removes from the partition's next gifts, in all namespaces, the erased people and former recipients that feature
/// levels below 4 left, indexes the terms that are new at that level, and ends the review of gifts that had arrived. It
/// answers whether all gifts are done.
#[derive(Clone, Copy, Debug)]
pub struct Cleanup;

/// The stored progress of a pass.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Progress {
    /// The key of the next gift. Empty: the first gift.
    #[prost(bytes = "bytes", tag = "1")]
    next: Bytes,
    #[prost(bool, tag = "2")]
    is_complete: bool,
}

impl Business for Backfill {
    const NUMBER: u32 = 11;
    const LEVEL: u32 = LEVEL_0_3;
    type Command = ();
    type Answer = bool;

    fn apply(cx: &mut Context, (): ()) -> Result<Answered<bool>, DomainError> {
        advance(cx, INDEXED, |cx, gift| {
            cx.put(&time_index::key(cx.namespace(), &gift), &gift.send_at)?;
            phone_index::add(cx, &gift)
        })
    }
}

impl Business for Cleanup {
    const NUMBER: u32 = 19;
    const LEVEL: u32 = LEVEL_0_4;
    type Command = ();
    type Answer = bool;

    fn apply(cx: &mut Context, (): ()) -> Result<Answered<bool>, DomainError> {
        advance(cx, CLEANED, |cx, mut gift| {
            phone_index::add_newer_terms(cx, &gift)?;
            // The row of a RESERVED gift does not change here, so a prepared one need not be settled.
            let is_settled = undelivered::settle_if_arrived(cx, &mut gift)?;
            if scrub::catch_up(cx, &mut gift)? || is_settled { save(cx, &mut gift) } else { Ok(()) }
        })
    }
}

/// Visits the next gifts of the pass whose progress is at `key`, each in its namespace.
fn advance(
    cx: &mut Context,
    key: &[u8],
    visit: impl Fn(&mut Context, Gift) -> Result<(), DomainError>,
) -> Result<Answered<bool>, DomainError> {
    let before = progress(cx, key)?;
    if before.is_complete {
        return Ok(Answered::again(true));
    }
    let from = Some(&before.next[..]).filter(|key| !key.is_empty());
    let (gifts, next) = stored::page::<Gift>(cx, "gift", keys::GIFT, from, BACKFILL_GIFTS)?;
    for (namespace, gift) in gifts {
        visit(&mut cx.in_namespace(&namespace), gift)?;
    }
    let after = Progress { is_complete: next.is_none(), next: next.unwrap_or_default().into() };
    cx.put(key, &after)?;
    Ok(Answered::now(after.is_complete))
}

fn progress(rows: &dyn Read, key: &[u8]) -> Result<Progress, StoreError> {
    Ok(stored::read(rows, "gift backfill", key)?.unwrap_or_default())
}

/// Returns whether every gift of the partition is in the indexes, now and from now on.
pub fn is_indexed(rows: &dyn Read) -> Result<bool, StoreError> {
    Ok(progress(rows, INDEXED)?.is_complete)
}

/// Returns whether [`Cleanup`] has finished in the partition.
pub fn is_cleaned(rows: &dyn Read) -> Result<bool, StoreError> {
    Ok(progress(rows, CLEANED)?.is_complete)
}

/// Returns whether the partition has a gift in any namespace.
pub fn has_gifts(rows: &dyn Read) -> Result<bool, StoreError> {
    Ok(!stored::page::<Gift>(rows, "gift", keys::GIFT, None, 1)?.0.is_empty())
}
