//! The index of gifts by the phone numbers of their sender and their current recipient.
//!
//! A gift has an empty row for each number that it contains, so every change of its people must go through
//! [`change_parties`]. Until the [backfill](super::backfill) has finished in a partition, queries read all gifts.
//! Either way they return gifts in the order of their ids, so a page token stays valid.

use std::borrow::Cow;
use std::ops::ControlFlow;

use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};

use super::{Gift, Party, get, is_indexed, list, normalized_phone};
use crate::context::Context;
use crate::keys;

/// Returns the number by which searches and erasures find a sender or a recipient.
pub(super) fn phone_of(party: &Party) -> Option<Cow<'_, str>> {
    (!party.phone.is_empty()).then(|| normalized_phone(&party.phone))
}

fn phones(gift: &Gift) -> impl Iterator<Item = Cow<'_, str>> {
    [gift.sender(), gift.recipient()].into_iter().filter_map(phone_of)
}

/// Returns the keys of a gift's rows: at most two.
pub(super) fn keys_of(namespace: &str, gift: &Gift) -> Vec<Vec<u8>> {
    let mut found: Vec<_> = phones(gift).map(|phone| keys::gift_of_phone(namespace, &phone, &gift.id)).collect();
    found.dedup();
    found
}

/// Like [`keys_of`], but returns none below feature level 3.
fn maintained(cx: &Context<'_, '_, '_, '_>, gift: &Gift) -> Vec<Vec<u8>> {
    if cx.has_control_level() { keys_of(cx.namespace(), gift) } else { Vec::new() }
}

/// Indexes a new gift.
pub(super) fn add(cx: &mut Context<'_, '_, '_, '_>, gift: &Gift) -> Result<(), DomainError> {
    maintained(cx, gift).iter().try_for_each(|key| cx.put_raw(key, &[]))
}

/// Removes a gift from the index.
pub(super) fn remove(cx: &mut Context<'_, '_, '_, '_>, gift: &Gift) -> Result<(), DomainError> {
    maintained(cx, gift).iter().try_for_each(|key| cx.delete(key))
}

/// Changes the sender or the recipient of a gift, and writes only the rows that differ.
pub(super) fn change_parties(
    cx: &mut Context<'_, '_, '_, '_>,
    gift: &mut Gift,
    change: impl FnOnce(&mut Gift),
) -> Result<(), DomainError> {
    let before = maintained(cx, gift);
    change(gift);
    let after = maintained(cx, gift);
    before.iter().filter(|key| !after.contains(key)).try_for_each(|key| cx.delete(key))?;
    after.iter().filter(|key| !before.contains(key)).try_for_each(|key| cx.put_raw(key, &[]))
}

/// Examines at most `max` gifts whose ids follow `after`, in order. Returns the id of each, with the gift if its sender
/// or recipient has the number `phone`, in E.164. Fewer than `max` results mean that no further gift has it.
pub fn list_of_phone(
    rows: &dyn Read,
    namespace: &str,
    phone: &str,
    after: &str,
    max: usize,
) -> Result<Vec<(String, Option<Gift>)>, StoreError> {
    let has_phone = |gift: &Gift| phones(gift).any(|own| own == phone);
    if !is_indexed(rows)? {
        let row = |gift: Gift| (gift.id.clone(), Some(gift).filter(has_phone));
        return Ok(list(rows, namespace, after, max)?.into_iter().map(row).collect());
    }
    let prefix = keys::gift_of_phone(namespace, phone, "");
    // No text contains the byte 0xff.
    let (from, to) = ([&prefix[..], after.as_bytes(), &[0]].concat(), [&prefix[..], &[0xff]].concat());
    let mut ids = Vec::new();
    rows.scan(&from, &to, &mut |key, _| {
        ids.push(String::from_utf8_lossy(&key[prefix.len()..]).into_owned());
        if ids.len() < max { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    let row = |id: String| {
        // Another number may have the same digest.
        let gift = get(rows, namespace, &id)?.filter(has_phone);
        Ok((id, gift))
    };
    ids.into_iter().map(row).collect()
}
