//! Adds older gifts to the indexes by send time and by phone number, which commands maintain from feature level 3 on.

use bytes::Bytes;
use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};
use scheduler::upgrade::LEVEL_CONTROL;

use super::{Gift, phone_index, time_index};
use crate::business::{Answered, Business};
use crate::context::Context;
use crate::{keys, stored};

/// The number of gifts that one [`Backfill`] command indexes.
const BACKFILL_GIFTS: usize = 200;

/// Indexes the partition's next gifts, in all namespaces. It answers whether the indexes are complete.
#[derive(Clone, Copy, Debug)]
pub struct Backfill;

/// The stored progress of [`Backfill`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Progress {
    /// The key from which gifts may lack their index rows. Empty: the first gift.
    #[prost(bytes = "bytes", tag = "1")]
    next: Bytes,
    #[prost(bool, tag = "2")]
    is_complete: bool,
}

impl Business for Backfill {
    const NUMBER: u32 = 11;
    const LEVEL: u32 = LEVEL_CONTROL;
    type Command = ();
    type Answer = bool;

    fn apply(cx: &mut Context<'_, '_, '_, '_>, (): ()) -> Result<Answered<bool>, DomainError> {
        let before = progress(cx)?;
        if before.is_complete {
            return Ok(Answered::again(true));
        }
        let from = Some(&before.next[..]).filter(|key| !key.is_empty());
        let (gifts, next) = stored::page::<Gift>(cx, "gift", keys::GIFT, from, BACKFILL_GIFTS)?;
        for (namespace, gift) in &gifts {
            cx.put(&time_index::key(namespace, gift), &gift.send_at)?;
            phone_index::keys_of(namespace, gift).iter().try_for_each(|key| cx.put_raw(key, &[]))?;
        }
        let after = Progress { is_complete: next.is_none(), next: next.unwrap_or_default().into() };
        cx.put(&[keys::GIFT_BACKFILL], &after)?;
        Ok(Answered::now(after.is_complete))
    }
}

fn progress(rows: &dyn Read) -> Result<Progress, StoreError> {
    Ok(stored::read(rows, "gift backfill", &[keys::GIFT_BACKFILL])?.unwrap_or_default())
}

/// Returns whether every gift of the partition is in the indexes, now and from now on.
pub fn is_indexed(rows: &dyn Read) -> Result<bool, StoreError> {
    Ok(progress(rows)?.is_complete)
}

/// Returns whether the partition has a gift in any namespace.
pub fn has_gifts(rows: &dyn Read) -> Result<bool, StoreError> {
    Ok(!stored::page::<Gift>(rows, "gift", keys::GIFT, None, 1)?.0.is_empty())
}
