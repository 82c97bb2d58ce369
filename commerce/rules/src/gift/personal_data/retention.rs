//! Deletes gifts that ended longer ago than their namespace's retention.
//!
//! A *link* is a recipient's secret URL, and an index maps its hash to the gift. A deletion must remove the index row
//! of every link. A gift that was transferred to another recipient no longer stores its first link, so the leader finds
//! that one by scanning the index ([`scan_pre_transfer_links`]).

use std::collections::BTreeSet;
use std::ops::{ControlFlow, RangeInclusive};

use business::{Context, Refusal, stored};
use bytes::Bytes;
use scheduler::domain::DomainError;
use scheduler::lane::Generation;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;
use scheduler::upgrade::LEVEL_0_8;

use crate::base::apply_rules::ApplyRule;
use crate::base::{idempotency, keys};
use crate::gift::lists::{phone_index, time_index};
use crate::gift::{Gift, get, watch_id};
use crate::{notification, payment};

/// The retention of a namespace that has set none: five years, as for orders.
const DEFAULT_RETENTION_DAYS: u32 = 1_827;
/// The shortest and the longest retention. Even the shortest outlasts a gift's last notifications, and the last status
/// queries to its providers.
pub const RETENTION_DAYS_RANGE: RangeInclusive<u32> = 7..=36_500;
/// The most gifts that one command deletes. Each has up to 12 rows and 32 notifications, besides its idempotency
/// records.
pub const DELETE_GIFTS_MAX: usize = 20;
/// The most idempotency records that one command deletes.
const IDEMPOTENCY_RECORDS_MAX: usize = 100;
const DAY_MS: u64 = 86_400_000;

/// Deletes those of the listed gifts that are past the retention, and whose payment is settled: no money is owed, and
/// the provider is no longer asked about it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteGifts {
    /// The retention that partition 0 had when the leader proposed this.
    #[prost(uint32, tag = "1")]
    pub keep_days: u32,
    /// At most [`DELETE_GIFTS_MAX`] gifts.
    #[prost(message, repeated, tag = "2")]
    pub gifts: Vec<GiftToDelete>,
}

/// A gift to delete.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GiftToDelete {
    #[prost(string, tag = "1")]
    pub id: String,
    /// For a transferred gift, the hash of its first recipient's link, which the gift itself does not store.
    #[prost(bytes = "bytes", tag = "2")]
    pub pre_transfer_link_hash: Bytes,
}

impl Gift {
    /// Returns whether the gift has ended, needs no review, and has had no event for this many days.
    pub fn is_past_retention(&self, keep_days: u32, now: Timestamp) -> bool {
        let last_event = self.events.last().map_or(self.created_at, |event| event.at);
        let kept_until = last_event.saturating_add(u64::from(keep_days) * DAY_MS);
        self.has_ended() && !self.needs_review && kept_until <= now.as_millis()
    }
}

/// Returns the days that a namespace keeps ended gifts; 0: forever. `rows` and `feature_level` are those of
/// partition 0.
pub fn retention_days(rows: &dyn Read, namespace: &str, feature_level: u32) -> Result<u32, StoreError> {
    // Below level 8, a missing row may be the choice to keep gifts forever, and an operator could not store it.
    let default_days = if feature_level >= LEVEL_0_8 { DEFAULT_RETENTION_DAYS } else { 0 };
    Ok(stored::read(rows, "gift retention", &keys::gift_retention(namespace))?.unwrap_or(default_days))
}

/// Returns the namespaces that have gifts in a partition. It reads one row of each.
pub fn namespaces_with_gifts(rows: &dyn Read) -> Result<Vec<String>, StoreError> {
    let mut namespaces = Vec::new();
    let mut from = vec![keys::GIFT];
    loop {
        let mut next = None;
        rows.scan(&from, &[keys::GIFT + 1], &mut |key, _| {
            next = Some(keys::namespace_of(key));
            ControlFlow::Break(())
        })?;
        let Some(namespace) = next else { return Ok(namespaces) };
        (_, from) = keys::namespace_range(keys::GIFT, &namespace);
        namespaces.push(namespace);
    }
}

/// Links that were found, each with its gift, and the last hash that was read if there may be more.
pub type PreTransferLinksPage = (Vec<GiftToDelete>, Option<Bytes>);

/// Reads up to `max` rows of the link index, starting after the hash `after`. Returns the links among them that the
/// `transferred` gifts had before their transfer.
pub fn scan_pre_transfer_links(
    rows: &dyn Read,
    namespace: &str,
    transferred: &BTreeSet<String>,
    after: &[u8],
    max: usize,
) -> Result<PreTransferLinksPage, StoreError> {
    let (start, end) = keys::namespace_range(keys::GIFT_OF_LINK, namespace);
    // Appending a zero byte gives the first possible key after that of `after`.
    let from = [&start[..], after, &[0]].concat();
    let mut links = Vec::new();
    let mut rows_read = 0;
    let mut last_hash = None;
    rows.scan(&from, &end, &mut |key, value| {
        let hash = || Bytes::copy_from_slice(&key[start.len()..]);
        if let Some(id) = std::str::from_utf8(value).ok().and_then(|id| transferred.get(id)) {
            links.push(GiftToDelete { id: id.clone(), pre_transfer_link_hash: hash() });
        }
        rows_read += 1;
        if rows_read < max {
            return ControlFlow::Continue(());
        }
        last_hash = Some(hash());
        ControlFlow::Break(())
    })?;
    // The index also has each gift's current link, and may have one from before a restore from backup. The gift stores
    // both itself, so leave them out.
    let mut pre_transfer_links = Vec::new();
    for link in links {
        let gift =
            get(rows, namespace, &link.id)?.filter(|gift| !gift.is_pre_restore_link(&link.pre_transfer_link_hash));
        let current = gift.and_then(|gift| gift.secrets?.link);
        if current.is_some_and(|current| current.hash != link.pre_transfer_link_hash) {
            pre_transfer_links.push(link);
        }
    }
    Ok((pre_transfer_links, last_hash))
}

/// Sets the namespace's retention. 0 keeps gifts forever.
pub(crate) fn set_keep_days(cx: &mut Context, keep_days: u32) -> Result<(), DomainError> {
    let key = keys::gift_retention(cx.namespace());
    if keep_days != 0 {
        check_days(keep_days)?;
    } else if !cx.has(ApplyRule::StoreUnlimitedGiftRetention) {
        return cx.delete(&key);
    }
    cx.put(&key, &keep_days)
}

fn check_days(keep_days: u32) -> Result<(), Refusal> {
    if RETENTION_DAYS_RANGE.contains(&keep_days) {
        return Ok(());
    }
    let expected =
        format!("{} to {} days, or 0 to keep gifts forever", RETENTION_DAYS_RANGE.start(), RETENTION_DAYS_RANGE.end());
    Err(Refusal::invalid("keep_days", expected))
}

/// Deletes the listed gifts that are past the retention. Returns false if it stopped at the limit of idempotency
/// records, so that the command must be repeated.
pub(crate) fn delete_gifts_past_retention(cx: &mut Context, command: &DeleteGifts) -> Result<bool, DomainError> {
    check_days(command.keep_days)?;
    if command.gifts.len() > DELETE_GIFTS_MAX {
        return Err(Refusal::invalid("gifts", format!("at most {DELETE_GIFTS_MAX}")).into());
    }
    let mut record_deletions_left = IDEMPOTENCY_RECORDS_MAX;
    for candidate in &command.gifts {
        let Some(gift) = get(cx, cx.namespace(), &candidate.id)? else { continue };
        if !gift.is_past_retention(command.keep_days, cx.now()) || !payment::is_fully_settled(cx, &gift.id)? {
            continue;
        }
        record_deletions_left -= idempotency::delete_records(cx, &gift.id, record_deletions_left)?;
        if record_deletions_left == 0 {
            return Ok(false);
        }
        delete_rows(cx, &gift, &candidate.pre_transfer_link_hash)?;
    }
    Ok(true)
}

fn delete_rows(cx: &mut Context, gift: &Gift, pre_transfer_link_hash: &[u8]) -> Result<(), DomainError> {
    let namespace = cx.namespace();
    let mut secret_keys = vec![keys::gift_link_index(namespace, pre_transfer_link_hash)];
    if let Some((link, code)) = gift.secrets.as_ref().and_then(crate::gift::GiftSecrets::link_and_code_if_valid) {
        secret_keys
            .extend([keys::gift_link_index(namespace, &link.hash), keys::gift_code_index(namespace, &code.hash)]);
    }
    // After a restore from backup, the gift may also have the link and the code that it had before.
    if let Some(restored) = &gift.restore_marks {
        secret_keys.extend([
            keys::gift_link_index(namespace, &restored.pre_restore_link_hash),
            keys::gift_code_index(namespace, &restored.pre_restore_code_hash),
        ]);
    }
    for key in secret_keys {
        // A gift that could not be sent has released its code, and another gift may have it now.
        if cx.get_raw(&key)?.is_some_and(|indexed_gift_id| indexed_gift_id == gift.id.as_bytes()) {
            cx.delete(&key)?;
        }
    }
    notification::delete_all(cx, &gift.id)?;
    if cx.has(ApplyRule::RedactTriggers) {
        // The send trigger's error may quote the recipient's address, and without the gift no later erasure could find
        // it.
        cx.drop_dead_letter(&gift.send_trigger_id)?;
        cx.abort_trigger(&gift.send_trigger_id)?;
    }
    // Before feature level 4, the texts of the gift's events are the only record of a manual refund.
    payment::archive_and_delete(cx, &gift.id, gift.events.iter().map(|event| event.description.as_str()))?;
    cx.delete(&keys::gift_with_unknown_payment(namespace, &gift.id))?;
    cx.delete(&keys::gift_sender_index(
        namespace,
        &gift.sender().id,
        Generation::from_number(gift.created_generation),
    ))?;
    time_index::remove(cx, gift)?;
    phone_index::remove(cx, gift)?;
    cx.delete(&keys::gift(namespace, &gift.id))?;
    cx.notify_watchers(&watch_id(&gift.id));
    cx.request_scrub()
}
