//! Duplicate requests. A duplicate changes nothing and gets the receipt of the first request, from any caller and at
//! any time.

use bytes::Bytes;
use prost::Message;
use scheduler::domain::DomainError;
use scheduler::upgrade::LEVEL_0_4;
use sha2::{Digest, Sha256};

use crate::base::business::Answered;
use crate::base::context::Context;
use crate::base::keys;
use crate::base::refusal::Refusal;

/// The most requests that a record lists itself. When the list is full, the oldest is dropped.
const REQUESTS_MAX: usize = 8;
/// The number of a record's request rows from which a sender's requests get no row.
const ROWS_MAX: usize = 100;
/// The length of a request id.
const REQUEST_BYTES: usize = 16;

/// The commands that take a request id. The numbers are stored; up to 27 they match those in [`Kind`](crate::Kind).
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
    ReturnGift = 33,
    ReissueVoucher = 50,
}

/// The index and time of the log entry that applied a request. Zeros stand for the current entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Decided {
    log_index: u64,
    time: u64,
}

impl Decided {
    pub fn by(log_index: u64, time: u64) -> Decided {
        Decided { log_index, time }
    }

    /// Returns the answer to a duplicate: the current record with the receipt of the first request.
    pub fn again<A>(self, answer: A) -> Answered<A> {
        Answered { answer, replayed: true, log_index: self.log_index, time: self.time }
    }
}

/// A request with an id. From feature level 3 on it gets a row of its own, which lasts as long as its record. Before,
/// the record listed only its newest requests. That list also takes the edits and cancellations of a gift that has
/// [`ROWS_MAX`] rows, because a user can make any number of them, and a late duplicate moves no money.
pub(crate) struct Request {
    asked: RequestKind,
    id: Bytes,
    digest: Bytes,
}

/// The row of a [`Request`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Remembered {
    #[prost(bytes = "bytes", tag = "1")]
    digest: Bytes,
    #[prost(uint64, tag = "2")]
    log_index: u64,
    #[prost(uint64, tag = "3")]
    time: u64,
}

impl Request {
    /// `content` holds the fields that a repeat must not change.
    pub fn new(asked: RequestKind, id: &Bytes, content: &impl Message) -> Request {
        let digest = Sha256::new().chain_update([asked as u8]).chain_update(content.encode_to_vec()).finalize();
        Request { asked, id: id.clone(), digest: Bytes::copy_from_slice(&digest[..16]) }
    }

    /// Returns the entry that applied the request, if one did. Rejects an id that was used with other content.
    /// `listed` is the record's own list of requests.
    pub fn decided(&self, cx: &Context, subject: &str, listed: &[Bytes]) -> Result<Option<Decided>, DomainError> {
        match cx.get::<Remembered>("request", &keys::request(cx.namespace(), subject, &self.id))? {
            Some(first) if first.digest == self.digest => Ok(Some(Decided::by(first.log_index, first.time))),
            Some(_) => Err(Refusal::invalid("request_id", "a new one: this one was used with other content").into()),
            None => Ok(decided(listed, self.asked, &self.id)?),
        }
    }

    /// Returns the time at which this very request was applied. Unlike [`Self::decided`], it ignores other content.
    pub fn applied_at(&self, cx: &Context, subject: &str) -> Result<Option<u64>, DomainError> {
        let row = cx.get::<Remembered>("request", &keys::request(cx.namespace(), subject, &self.id))?;
        Ok(row.filter(|row| row.digest == self.digest).map(|row| row.time))
    }

    /// Returns whether any request has used its id.
    pub fn is_id_known(&self, cx: &Context, subject: &str, listed: &[Bytes]) -> Result<bool, DomainError> {
        let is_listed = listed.iter().filter_map(read).any(|(_, id, _)| id == self.id);
        Ok(is_listed || cx.raw(&keys::request(cx.namespace(), subject, &self.id))?.is_some())
    }

    /// Records that the current entry applies the request.
    pub fn remember(&self, cx: &mut Context, subject: &str, listed: &mut Vec<Bytes>) -> Result<(), DomainError> {
        let is_limited = cx.level() >= LEVEL_0_4 && matches!(self.asked, RequestKind::Edit | RequestKind::Cancel);
        let is_full = is_limited && rows(cx, subject, ROWS_MAX)?.len() == ROWS_MAX;
        if is_full || !cx.has_level_0_3() || self.id.len() != REQUEST_BYTES {
            return Ok(remember(cx, listed, self.asked, &self.id)?);
        }
        let row = Remembered { digest: self.digest.clone(), log_index: cx.index(), time: cx.now().as_millis() };
        cx.put(&keys::request(cx.namespace(), subject, &self.id), &row)
    }
}

/// Deletes up to `max` of a record's request rows, and returns their number. `max` must not be 0.
pub(crate) fn forget(cx: &mut Context, subject: &str, max: usize) -> Result<usize, DomainError> {
    let found = rows(cx, subject, max)?;
    found.iter().try_for_each(|key| cx.delete(key))?;
    Ok(found.len())
}

/// Returns the keys of up to `max` of a record's request rows.
fn rows(cx: &Context, subject: &str, max: usize) -> Result<Vec<Vec<u8>>, DomainError> {
    cx.keys(keys::within_sale(keys::REQUEST, cx.namespace(), subject), max)
}

/// Looks a request up in a record's own list, and returns the entry that applied it.
fn decided(requests: &[Bytes], asked: RequestKind, request: &Bytes) -> Result<Option<Decided>, Refusal> {
    match requests.iter().filter_map(read).find(|(_, known, _)| known == request) {
        Some((kind, _, decided)) if kind == asked as u8 => Ok(Some(decided)),
        // The caller would mistake the answer to another command for the answer to this one.
        Some(_) => Err(Refusal::invalid("request_id", "one that no other command has used")),
        None => Ok(None),
    }
}

/// Adds a request to a record's own list, which keeps the newest ids and no content.
fn remember(cx: &Context, requests: &mut Vec<Bytes>, asked: RequestKind, request: &Bytes) -> Result<(), Refusal> {
    if request.is_empty() {
        return Ok(());
    }
    if request.len() != REQUEST_BYTES {
        return Err(Refusal::invalid("request_id", "16 bytes"));
    }
    if requests.len() >= REQUESTS_MAX {
        requests.remove(0);
    }
    let (log_index, time) = (cx.index().to_be_bytes(), cx.now().as_millis().to_be_bytes());
    requests.push([&[asked as u8], &request[..], &log_index, &time].concat().into());
    Ok(())
}

/// Parses an item of the list into kind, request id and log entry. The older, shorter format has no entry and yields
/// zeros.
fn read(kept: &Bytes) -> Option<(u8, &[u8], Decided)> {
    let (kind, rest) = kept.split_first()?;
    let (request, rest) = rest.split_at_checked(REQUEST_BYTES)?;
    let mut numbers = rest.as_chunks::<8>().0.iter().map(|bytes| u64::from_be_bytes(*bytes));
    let mut number = || numbers.next().unwrap_or_default();
    Some((*kind, request, Decided { log_index: number(), time: number() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if a request in one of the two stored formats is no longer recognized.
    #[test]
    fn requests_in_both_stored_formats_are_recognized() {
        let request = Bytes::from(vec![7; REQUEST_BYTES]);
        let short = [&[5][..], &request].concat();
        let whole = [&short[..], &9_u64.to_be_bytes(), &1_000_u64.to_be_bytes()].concat();
        for (kept, expected) in [(short, Decided::default()), (whole, Decided { log_index: 9, time: 1_000 })] {
            let requests = [kept.into()];
            assert_eq!(decided(&requests, RequestKind::Edit, &request), Ok(Some(expected)));
            assert_eq!(decided(&requests, RequestKind::Edit, &Bytes::from(vec![8; REQUEST_BYTES])), Ok(None));
            assert_eq!(decided(&requests, RequestKind::Edit, &Bytes::new()), Ok(None));
            assert!(decided(&requests, RequestKind::Cancel, &request).is_err());
        }
        let requests = [Bytes::new(), Bytes::from_static(&[5, 7])];
        assert_eq!(decided(&requests, RequestKind::Edit, &request), Ok(None));
    }
}
