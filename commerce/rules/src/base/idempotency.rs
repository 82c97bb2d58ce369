//! Recognizes duplicate requests by their request id. A duplicate changes nothing, and its answer has the log index and
//! time of the original.
//!
//! A gift or an order, identified by its [`subject`](crate::subject), remembers a request in one of two ways:
//!
//! - In an *idempotency record*: a separate row that has a digest of the request's content, and lasts as long as the
//!   gift or order. This is the rule from feature level 3 on.
//! - In an *inline list* in its own row, which keeps only the newest ids and no content. This is the older way.
//!
//! A sender can edit a gift any number of times. So once a gift has many idempotency records, its edits and
//! cancellations go to the inline list. If that has forgotten one, applying its duplicate again moves no money.

use business::{CommandOutcome, Context, Refusal};
use bytes::Bytes;
use prost::Message;
use scheduler::domain::DomainError;
use sha2::{Digest, Sha256};

use crate::base::apply_rules::ApplyRule;
use crate::base::keys;

/// The most requests in an inline list. When the list is full, the oldest is dropped.
const INLINE_REQUESTS_MAX: usize = 8;
/// Once a gift has this many idempotency records, its edits and cancellations go to the inline list.
const RECORDS_MAX: usize = 100;
/// The length of a request id.
const REQUEST_ID_BYTES: usize = 16;

/// The commands that take a request id. The numbers are stored; up to 27 they match the Protobuf tags of
/// [`CommandKind`](crate::CommandKind).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestKind {
    Edit = 5,
    Cancel = 6,
    Accept = 13,
    Transfer = 14,
    Redeem = 15,
    ResolvePayment = 25,
    ResolveRefund = 26,
    RetryRefund = 27,
    CancelOrder = 28,
    RefundOrder = 29,
    ResendGift = 30,
    RefundGift = 31,
    CorrectGift = 32,
    UndoRedemption = 33,
    ReissueVoucher = 50,
}

/// The index and time of the log entry that applied a request. Zeros stand for the current entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct OriginalLogEntry {
    log_index: u64,
    time: u64,
}

impl OriginalLogEntry {
    pub fn new(log_index: u64, time: u64) -> OriginalLogEntry {
        OriginalLogEntry { log_index, time }
    }

    /// Returns the outcome of a duplicate: `answer`, with the log index and time of the original request.
    pub fn replayed_outcome<A>(self, answer: A) -> CommandOutcome<A> {
        CommandOutcome { answer, replayed: true, log_index: self.log_index, decided_at_ms: self.time }
    }
}

/// A request id, with the kind and a digest of the request that uses it.
pub(crate) struct IdempotentRequest {
    kind: RequestKind,
    id: Bytes,
    digest: Bytes,
}

/// The stored form of an [`IdempotentRequest`], with the log entry that applied it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct IdempotencyRecord {
    #[prost(bytes = "bytes", tag = "1")]
    digest: Bytes,
    #[prost(uint64, tag = "2")]
    log_index: u64,
    #[prost(uint64, tag = "3")]
    time: u64,
}

impl IdempotentRequest {
    /// Describes a request. `content` holds the fields that a duplicate must not change.
    pub fn new(kind: RequestKind, id: &Bytes, content: &impl Message) -> IdempotentRequest {
        let digest = Sha256::new().chain_update([kind as u8]).chain_update(content.encode_to_vec()).finalize();
        IdempotentRequest { kind, id: id.clone(), digest: Bytes::copy_from_slice(&digest[..16]) }
    }

    /// Returns the entry that applied the request, if one did. Rejects an id that was used with other content.
    /// `inline_list` is that of the gift or order.
    pub fn find_earlier_application(
        &self,
        cx: &Context,
        subject: &str,
        inline_list: &[Bytes],
    ) -> Result<Option<OriginalLogEntry>, DomainError> {
        match cx.get::<IdempotencyRecord>("request", &keys::idempotency_record(cx.namespace(), subject, &self.id))? {
            Some(row) if row.digest == self.digest => Ok(Some(OriginalLogEntry::new(row.log_index, row.time))),
            Some(_) => Err(Refusal::invalid("request_id", "a new one: this one was used with other content").into()),
            None => Ok(find_inline(inline_list, self.kind, &self.id)?),
        }
    }

    /// Returns the time at which this very request was applied. Unlike [`Self::find_earlier_application`], it returns
    /// `None` if the id was used with other content.
    pub fn applied_at(&self, cx: &Context, subject: &str) -> Result<Option<u64>, DomainError> {
        let row =
            cx.get::<IdempotencyRecord>("request", &keys::idempotency_record(cx.namespace(), subject, &self.id))?;
        Ok(row.filter(|row| row.digest == self.digest).map(|row| row.time))
    }

    /// Returns whether any request has used its id.
    pub fn has_any_request_used_id(
        &self,
        cx: &Context,
        subject: &str,
        inline_list: &[Bytes],
    ) -> Result<bool, DomainError> {
        let is_listed = inline_list.iter().filter_map(parse_inline_item).any(|(_, id, _)| id == self.id);
        Ok(is_listed || cx.get_raw(&keys::idempotency_record(cx.namespace(), subject, &self.id))?.is_some())
    }

    /// Records that the current entry applies the request.
    pub fn record_as_applied(
        &self,
        cx: &mut Context,
        subject: &str,
        inline_list: &mut Vec<Bytes>,
    ) -> Result<(), DomainError> {
        let is_limited =
            cx.has(ApplyRule::LimitEditRequestRows) && matches!(self.kind, RequestKind::Edit | RequestKind::Cancel);
        let is_full = is_limited && record_keys(cx, subject, RECORDS_MAX)?.len() == RECORDS_MAX;
        if is_full || !cx.has(ApplyRule::RequestIdRows) || self.id.len() != REQUEST_ID_BYTES {
            return Ok(remember_inline(cx, inline_list, self.kind, &self.id)?);
        }
        let row =
            IdempotencyRecord { digest: self.digest.clone(), log_index: cx.log_index(), time: cx.now().as_millis() };
        cx.put(&keys::idempotency_record(cx.namespace(), subject, &self.id), &row)
    }
}

/// Deletes up to `max` idempotency records of a gift or an order, and returns their number. `max` must not be 0.
pub(crate) fn delete_records(cx: &mut Context, subject: &str, max: usize) -> Result<usize, DomainError> {
    let keys = record_keys(cx, subject, max)?;
    keys.iter().try_for_each(|key| cx.delete(key))?;
    Ok(keys.len())
}

/// Returns the keys of up to `max` idempotency records of a gift or an order.
fn record_keys(cx: &Context, subject: &str, max: usize) -> Result<Vec<Vec<u8>>, DomainError> {
    cx.first_keys(keys::sale_or_subject_range(keys::IDEMPOTENCY_RECORD, cx.namespace(), subject), max)
}

/// Looks a request up in an inline list, and returns the entry that applied it.
fn find_inline(requests: &[Bytes], kind: RequestKind, request_id: &Bytes) -> Result<Option<OriginalLogEntry>, Refusal> {
    match requests.iter().filter_map(parse_inline_item).find(|(_, stored_id, _)| stored_id == request_id) {
        Some((stored_kind, _, original)) if stored_kind == kind as u8 => Ok(Some(original)),
        // The caller would mistake the answer to another command for the answer to this one.
        Some(_) => Err(Refusal::invalid("request_id", "one that no other command has used")),
        None => Ok(None),
    }
}

/// Adds a request to an inline list.
fn remember_inline(
    cx: &Context,
    requests: &mut Vec<Bytes>,
    kind: RequestKind,
    request_id: &Bytes,
) -> Result<(), Refusal> {
    if request_id.is_empty() {
        return Ok(());
    }
    if request_id.len() != REQUEST_ID_BYTES {
        return Err(Refusal::invalid("request_id", "16 bytes"));
    }
    if requests.len() >= INLINE_REQUESTS_MAX {
        requests.remove(0);
    }
    let log_index = cx.log_index().to_be_bytes();
    let time = cx.now().as_millis().to_be_bytes();
    requests.push([&[kind as u8], &request_id[..], &log_index, &time].concat().into());
    Ok(())
}

/// Parses an item of the list into kind, request id and log entry. The older, shorter format has no entry and yields
/// zeros.
fn parse_inline_item(item: &Bytes) -> Option<(u8, &[u8], OriginalLogEntry)> {
    let (kind, rest) = item.split_first()?;
    let (request_id, rest) = rest.split_at_checked(REQUEST_ID_BYTES)?;
    let mut numbers = rest.as_chunks::<8>().0.iter().map(|bytes| u64::from_be_bytes(*bytes));
    let mut next_number = || numbers.next().unwrap_or_default();
    Some((*kind, request_id, OriginalLogEntry { log_index: next_number(), time: next_number() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if a request in one of the two stored formats is no longer recognized.
    #[test]
    fn requests_in_both_stored_formats_are_recognized() {
        let request = Bytes::from(vec![7; REQUEST_ID_BYTES]);
        let short = [&[5][..], &request].concat();
        let whole = [&short[..], &9_u64.to_be_bytes(), &1_000_u64.to_be_bytes()].concat();
        for (item, expected) in
            [(short, OriginalLogEntry::default()), (whole, OriginalLogEntry { log_index: 9, time: 1_000 })]
        {
            let requests = [item.into()];
            assert_eq!(find_inline(&requests, RequestKind::Edit, &request), Ok(Some(expected)));
            assert_eq!(find_inline(&requests, RequestKind::Edit, &Bytes::from(vec![8; REQUEST_ID_BYTES])), Ok(None));
            assert_eq!(find_inline(&requests, RequestKind::Edit, &Bytes::new()), Ok(None));
            assert!(find_inline(&requests, RequestKind::Cancel, &request).is_err());
        }
        let requests = [Bytes::new(), Bytes::from_static(&[5, 7])];
        assert_eq!(find_inline(&requests, RequestKind::Edit, &request), Ok(None));
    }
}
