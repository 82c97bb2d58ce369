//! Queries for gifts. A gift's *secrets* are its link (the recipient's secret URL) and its redemption code.

use business::stored;
use scheduler::lane::Generation;
use scheduler::store::{Read, StoreError};

use crate::base::keys;
use crate::gift::prepared::PreparedGift;
use crate::gift::{Gift, GiftSecrets, State};
use crate::notification::{self, NOTIFICATIONS_PER_GIFT_MAX, Notification};

/// Returns the gift with this id.
pub fn get(rows: &dyn Read, namespace: &str, id: &str) -> Result<Option<Gift>, StoreError> {
    Ok(get_with_prepared_secrets(rows, namespace, id)?.map(|(gift, _)| gift))
}

/// Like [`get`]. For a prepared gift whose sending has not begun, it also returns the link and the code that it will
/// get.
pub fn get_with_prepared_secrets(
    rows: &dyn Read,
    namespace: &str,
    id: &str,
) -> Result<Option<(Gift, Option<GiftSecrets>)>, StoreError> {
    let Some(mut gift) = stored::read(rows, "gift", &keys::gift(namespace, id))? else { return Ok(None) };
    let secrets = merge_prepared_row(rows, namespace, &mut gift)?;
    Ok(Some((gift, secrets)))
}

/// Like [`get_with_prepared_secrets`], but a gift that is prepared for its first turn may lack its history. That saves
/// the read of its own row.
pub fn get_for_turn(
    rows: &dyn Read,
    namespace: &str,
    id: &str,
) -> Result<Option<(Gift, Option<GiftSecrets>)>, StoreError> {
    if let Some(mut row) = PreparedGift::get(rows, namespace, id)?
        && row.first_turn_start.is_none()
        && let Some(gift) = row.take_gift_copy()?
    {
        return Ok(Some((gift, row.secrets)));
    }
    get_with_prepared_secrets(rows, namespace, id)
}

/// Returns the newest [`NOTIFICATIONS_PER_GIFT_MAX`] notifications of a gift, oldest first.
pub fn list_notifications(rows: &dyn Read, namespace: &str, id: &str) -> Result<Vec<Notification>, StoreError> {
    let mut notifications = notification::list(rows, namespace, id)?;
    if let Some(row) = PreparedGift::get(rows, namespace, id)? {
        notifications.extend(row.sender_notification(rows)?);
    }
    Ok(notifications.split_off(notifications.len().saturating_sub(NOTIFICATIONS_PER_GIFT_MAX)))
}

/// Updates `gift` with the progress of sending that only its prepared row records. If sending has not begun, returns
/// the link and code that the gift will get.
fn merge_prepared_row(rows: &dyn Read, namespace: &str, gift: &mut Gift) -> Result<Option<GiftSecrets>, StoreError> {
    let prepared = if gift.state() == State::Reserved { PreparedGift::get(rows, namespace, &gift.id)? } else { None };
    match prepared {
        Some(PreparedGift { first_turn_start: None, secrets, .. }) => return Ok(secrets),
        Some(prepared) => prepared.merge_into(gift),
        None => {}
    }
    Ok(None)
}

/// Returns the gift of a link, by the hash of its token. The link may be an earlier recipient's.
pub fn get_by_link_hash(rows: &dyn Read, namespace: &str, hash: &[u8]) -> Result<Option<Gift>, StoreError> {
    get_by_index_key(rows, namespace, &keys::gift_link_index(namespace, hash))
}

/// Returns the gift of a code, by the hash of the code.
pub fn get_by_code_hash(rows: &dyn Read, namespace: &str, hash: &[u8]) -> Result<Option<Gift>, StoreError> {
    get_by_index_key(rows, namespace, &keys::gift_code_index(namespace, hash))
}

fn get_by_index_key(rows: &dyn Read, namespace: &str, key: &[u8]) -> Result<Option<Gift>, StoreError> {
    match rows.get(key)? {
        // The link and code of a prepared gift are already indexed, but must not work before sending begins.
        Some(id) => Ok(get(rows, namespace, decode_id(&id)?)?.filter(|gift| gift.secrets.is_some())),
        None => Ok(None),
    }
}

/// Returns at most `max` gifts whose ids follow `after`, in order.
pub fn list(rows: &dyn Read, namespace: &str, after: &str, max: usize) -> Result<Vec<Gift>, StoreError> {
    let (_, to) = keys::namespace_range(keys::GIFT, namespace);
    // Appending a zero byte gives the first key after that of `after`.
    let mut gifts = stored::scan(rows, "gift", &[keys::gift(namespace, after), vec![0]].concat(), &to, max)?;
    gifts.iter_mut().try_for_each(|gift| merge_prepared_row(rows, namespace, gift).map(drop))?;
    Ok(gifts)
}

/// Returns at most `max` of a sender's gifts in this partition, newest first. Unless `before_generation` is 0, they
/// were created before the command with that generation.
pub fn list_by_sender(
    rows: &dyn Read,
    namespace: &str,
    sender_id: &str,
    before_generation: u64,
    max: usize,
) -> Result<Vec<Gift>, StoreError> {
    let start = keys::gift_sender_index_prefix(namespace, sender_id);
    let mut end = start.clone();
    // Nine bytes sort after every eight-byte generation.
    end.extend_from_slice(&[0xff; 9]);
    let from = match before_generation {
        0 => start,
        before => keys::gift_sender_index(namespace, sender_id, Generation::from_number(before.saturating_sub(1))),
    };
    list_from_index(rows, namespace, &from, &end, max, |_, value| decode_id(value).map(str::to_owned))
}

/// Returns at most `max` gifts that need manual review and whose ids follow `after`, in order.
pub fn list_needing_review(rows: &dyn Read, namespace: &str, after: &str, max: usize) -> Result<Vec<Gift>, StoreError> {
    let (mut from, to) = keys::namespace_range(keys::GIFT_NEEDING_REVIEW, namespace);
    let prefix_len = from.len();
    if !after.is_empty() {
        from = keys::gift_needing_review(namespace, after);
        from.push(0);
    }
    list_from_index(rows, namespace, &from, &to, max, |key, _| decode_id(&key[prefix_len..]).map(str::to_owned))
}

fn list_from_index(
    rows: &dyn Read,
    namespace: &str,
    from: &[u8],
    to: &[u8],
    max: usize,
    id_of: impl Fn(&[u8], &[u8]) -> Result<String, StoreError>,
) -> Result<Vec<Gift>, StoreError> {
    let mut ids = Vec::new();
    rows.scan(from, to, &mut |key, value| {
        ids.push(id_of(key, value));
        stored::continue_if(ids.len() < max)
    })?;
    let mut gifts = Vec::with_capacity(ids.len());
    for id in ids {
        gifts.extend(get(rows, namespace, &id?)?);
    }
    Ok(gifts)
}

fn decode_id(id: &[u8]) -> Result<&str, StoreError> {
    std::str::from_utf8(id).map_err(|_| StoreError("the id of a gift cannot be read".to_owned()))
}
