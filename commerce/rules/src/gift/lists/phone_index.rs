//! The index of gifts by the phone numbers of their sender and their current recipient. From feature level 4 on it also
//! has the numbers of accounts of the Kakao messenger, and the recipient's id.
//!
//! Each such number or id is a search *term*. A gift has an empty row for each of its terms, so every change of its
//! people must go through [`change_parties_and_reindex`]. Until the [backfill](super::backfill) has indexed the older
//! gifts of a partition, queries read all gifts. Either way they return gifts in the order of their ids, so a page
//! token stays valid.

use business::{Context, stored};
use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};

use crate::base::apply_rules::ApplyRule;
use crate::base::keys;
use crate::gift::{Gift, Party, get, is_e164_phone, is_index_backfill_complete, list, normalized_phone};

/// Returns the numbers by which searches and erasures find a sender or a recipient, in E.164.
pub(crate) fn phones_of(party: &Party) -> impl Iterator<Item = String> {
    primary_phone(party).into_iter().chain(kakao_address_as_phone(&party.kakao))
}

fn primary_phone(party: &Party) -> Option<String> {
    (!party.phone.is_empty()).then(|| normalized_phone(&party.phone).into_owned())
}

/// Returns a Kakao address in E.164, if it is a phone number. Executors send its messages to that number.
pub(crate) fn kakao_address_as_phone(address: &str) -> Option<String> {
    let compact = address.trim().replace([' ', '-', '.', '(', ')'], "");
    let phone = match compact.strip_prefix('0') {
        Some(national) => format!("+82{national}"),
        None => normalized_phone(&compact).into_owned(),
    };
    is_e164_phone(&phone).then_some(phone)
}

/// Returns the term for a recipient's id. It cannot be a phone number.
fn id_term(id: &str) -> String {
    format!("id {id}")
}

/// Returns the terms that feature level 4 has added.
fn level_4_terms(gift: &Gift) -> impl Iterator<Item = String> {
    let id = Some(&gift.recipient().id).filter(|id| !id.is_empty()).map(|id| id_term(id));
    [gift.sender(), gift.recipient()].into_iter().filter_map(|party| kakao_address_as_phone(&party.kakao)).chain(id)
}

/// Returns the keys of a gift's rows at the feature level in force.
fn index_keys(cx: &Context, gift: &Gift) -> Vec<Vec<u8>> {
    if !cx.has(ApplyRule::GiftIndexes) {
        return Vec::new();
    }
    let mut terms: Vec<String> = [gift.sender(), gift.recipient()].into_iter().filter_map(primary_phone).collect();
    terms.dedup();
    if cx.has(ApplyRule::MoreGiftSearchTerms) {
        terms.extend(level_4_terms(gift));
    }
    terms.iter().map(|term| keys::gift_phone_index(cx.namespace(), term, &gift.id)).collect()
}

/// Adds the rows that a gift from before feature level 4 lacks.
pub(crate) fn add_level_4_index_rows(cx: &mut Context, gift: &Gift) -> Result<(), DomainError> {
    level_4_terms(gift).try_for_each(|term| cx.put_raw(&keys::gift_phone_index(cx.namespace(), &term, &gift.id), &[]))
}

/// Indexes a gift.
pub(crate) fn add(cx: &mut Context, gift: &Gift) -> Result<(), DomainError> {
    index_keys(cx, gift).iter().try_for_each(|key| cx.put_raw(key, &[]))
}

/// Removes a gift from the index.
pub(crate) fn remove(cx: &mut Context, gift: &Gift) -> Result<(), DomainError> {
    index_keys(cx, gift).iter().try_for_each(|key| cx.delete(key))
}

/// Changes the sender or the recipient of a gift, and writes only the rows that differ.
pub(crate) fn change_parties_and_reindex(
    cx: &mut Context,
    gift: &mut Gift,
    change: impl FnOnce(&mut Gift),
) -> Result<(), DomainError> {
    let old_keys = index_keys(cx, gift);
    change(gift);
    let new_keys = index_keys(cx, gift);
    old_keys.iter().filter(|key| !new_keys.contains(key)).try_for_each(|key| cx.delete(key))?;
    new_keys.iter().filter(|key| !old_keys.contains(key)).try_for_each(|key| cx.put_raw(key, &[]))
}

/// Examines at most `max` gifts whose ids follow `after`, in order. Returns the id of each, with the gift if its sender
/// or recipient has the number `phone`, in E.164. Fewer than `max` results mean that no further gift has it.
pub fn list_by_phone(
    rows: &dyn Read,
    namespace: &str,
    phone: &str,
    after: &str,
    max: usize,
) -> Result<Vec<(String, Option<Gift>)>, StoreError> {
    let has_phone =
        |gift: &Gift| phones_of(gift.sender()).chain(phones_of(gift.recipient())).any(|number| number == phone);
    list_by_term(rows, namespace, phone, &has_phone, after, max)
}

/// Like [`list_by_phone`], for the gifts whose recipient has this id.
pub(crate) fn list_by_recipient_id(
    rows: &dyn Read,
    namespace: &str,
    id: &str,
    after: &str,
    max: usize,
) -> Result<Vec<(String, Option<Gift>)>, StoreError> {
    list_by_term(rows, namespace, &id_term(id), &|gift| gift.recipient().id == id, after, max)
}

fn list_by_term(
    rows: &dyn Read,
    namespace: &str,
    term: &str,
    has_term: &dyn Fn(&Gift) -> bool,
    after: &str,
    max: usize,
) -> Result<Vec<(String, Option<Gift>)>, StoreError> {
    if !is_index_backfill_complete(rows)? {
        let examine = |gift: Gift| (gift.id.clone(), Some(gift).filter(has_term));
        return Ok(list(rows, namespace, after, max)?.into_iter().map(examine).collect());
    }
    // With an empty gift id, the key is the prefix of all rows of this term.
    let prefix = keys::gift_phone_index(namespace, term, "");
    // The appended 0 starts the range just after the id `after`. It ends at 0xff, a byte that no text contains.
    let from = [&prefix[..], after.as_bytes(), &[0]].concat();
    let to = [&prefix[..], &[0xff]].concat();
    let mut ids = Vec::new();
    rows.scan(&from, &to, &mut |key, _| {
        ids.push(String::from_utf8_lossy(&key[prefix.len()..]).into_owned());
        stored::continue_if(ids.len() < max)
    })?;
    let examine = |id: String| {
        // The key has only a short hash of the term, which another term may share.
        let gift = get(rows, namespace, &id)?.filter(has_term);
        Ok((id, gift))
    };
    ids.into_iter().map(examine).collect()
}
