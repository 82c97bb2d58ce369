//! Detects duplicate requests. The row of a trigger's id stores the latest request ids that changed it, with their
//! replies.
//!
//! A request id has 16 bytes. A UUIDv7 contains its creation time, so it is rejected if it is too old to be recognised
//! as a duplicate. Any other request id is remembered for the same window, counted from when it was applied.

use bytes::Bytes;

use crate::command::LocalTime;
use crate::keys::{self, IdHash};
use crate::record::{IdRecord, Remembered, StoredReceipt, Tail, corrupt};
use crate::reply::{Receipt, Refusal, Reply};
use crate::store::{Read, StoreError};
use crate::time::Timestamp;
use crate::upgrade::LEVEL_0_2;

use super::{ApplyContext, REQUEST_WINDOW, Stop};

/// Maximum number of requests remembered per id. They take about 3 KiB.
pub(crate) const REMEMBERED_MAX: usize = 32;

/// The same limit below [`LEVEL_0_2`].
const REMEMBERED_MAX_FIRST: usize = 4;

const REQUEST_BYTES: usize = 16;

/// Commands that take a request id, by their number in [`Kind`](crate::command::Kind).
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestKind {
    Replace = 1,
    Cancel = 2,
    Reschedule = 3,
    RunNow = 4,
    Requeue = 12,
    Drop = 13,
    Transact = 19,
    Abort = 20,
    RetryNow = 21,
    CloseChildren = 25,
}

/// The original reply to a request.
pub(crate) struct FirstReply {
    pub receipt: Receipt,
    /// Whether the request was a Schedule that kept or replaced a trigger.
    pub existed: bool,
}

impl FirstReply {
    pub fn of(remembered: &Remembered) -> Result<FirstReply, Stop> {
        let stored = remembered.receipt.as_ref().ok_or_else(|| corrupt("id"))?;
        Ok(FirstReply { receipt: stored.receipt()?, existed: remembered.existed })
    }

    /// Returns the reply to a duplicate Schedule.
    pub fn scheduled_again(self, local: Option<LocalTime>) -> Reply {
        match self.existed {
            true => Reply::Existed { receipt: self.receipt, replayed: true, local },
            false => Reply::Scheduled { receipt: self.receipt, replayed: true, local },
        }
    }
}

pub(super) fn too_old() -> Stop {
    Refusal::RequestTooOld { window_ms: REQUEST_WINDOW.as_millis() }.into()
}

/// Returns the time in a UUIDv7, or `None` for any other request id.
fn time_of(request: &[u8]) -> Option<Timestamp> {
    match request {
        [a, b, c, d, e, f, version, ..] if request.len() == REQUEST_BYTES && version >> 4 == 7 => {
            Some(Timestamp::from_millis(u64::from_be_bytes([0, 0, *a, *b, *c, *d, *e, *f])))
        }
        _ => None,
    }
}

fn decided(remembered: &Remembered) -> Timestamp {
    Timestamp::from_millis(remembered.receipt.as_ref().map_or(0, |receipt| receipt.decided).max(remembered.asked_ms))
}

fn is_past_window(remembered: &Remembered, now: Timestamp) -> bool {
    let since = time_of(&remembered.request).unwrap_or_else(|| decided(remembered));
    now.since(since) > REQUEST_WINDOW
}

/// Returns whether a command with this request id would count as a duplicate for the trigger at `now`.
pub fn remembers_request(
    store: &dyn Read,
    namespace: &str,
    id: &str,
    request: &[u8],
    now: Timestamp,
) -> Result<bool, StoreError> {
    let Some(value) = store.get(&keys::id(IdHash::of(namespace, id)))? else { return Ok(false) };
    let requests = IdRecord::decode(&value)?.tail.requests;
    Ok(requests.iter().any(|remembered| remembered.request == request && !is_past_window(remembered, now)))
}

impl ApplyContext<'_, '_> {
    /// Rejects a request id that is malformed, or so old that its reply may have been forgotten.
    pub(super) fn check_request(&self, request: &[u8]) -> Result<(), Stop> {
        match time_of(request) {
            _ if request.is_empty() => Ok(()),
            Some(time) if self.now.since(time) > REQUEST_WINDOW => Err(too_old()),
            Some(_) => Ok(()),
            None if self.level < LEVEL_0_2 => {
                let expected = "a UUIDv7; others are taken once every node of the cluster runs the newer version";
                Err(Refusal::Invalid { field: "request_id", expected }.into())
            }
            None if request.len() == REQUEST_BYTES => Ok(()),
            None => Err(Refusal::Invalid { field: "request_id", expected: "16 bytes" }.into()),
        }
    }

    /// Returns the original receipt if the request is a duplicate.
    pub(super) fn recall(&self, record: &IdRecord, request: &[u8], kind: RequestKind) -> Result<Option<Receipt>, Stop> {
        Ok(self.recall_content(record, request, kind, 0)?.map(|first| first.receipt))
    }

    /// Like [`recall`](Self::recall), for a request with content. Different content under the same request id is
    /// rejected, because it would be silently lost.
    pub(super) fn recall_content(
        &self,
        record: &IdRecord,
        request: &[u8],
        kind: RequestKind,
        fingerprint: u64,
    ) -> Result<Option<FirstReply>, Stop> {
        if request.is_empty() {
            return Ok(None);
        }
        let mut remembered = record.tail.requests.iter().filter(|remembered| !self.is_over(remembered));
        let Some(remembered) = remembered.find(|remembered| remembered.request == request) else {
            // If the request is no newer than an evicted one, it may have been evicted too, so its outcome is unknown.
            let forgotten = time_of(request).is_some_and(|time| time.as_millis() < record.tail.forgotten_before_ms);
            return if forgotten { Err(too_old()) } else { Ok(None) };
        };
        if remembered.kind != kind as u32 || remembered.fingerprint != fingerprint {
            return Err(Refusal::Invalid { field: "request_id", expected: "one that no other command has used" }.into());
        }
        FirstReply::of(remembered).map(Some)
    }

    /// Stores the reply to a request with content, in the id row that the request has just used.
    pub(super) fn remember_content(
        &mut self,
        hash: IdHash,
        request: &Bytes,
        kind: RequestKind,
        fingerprint: u64,
        reply: &Reply,
    ) -> Result<(), Stop> {
        if request.is_empty() {
            return Ok(());
        }
        let (receipt, existed) = match reply {
            Reply::Existed { receipt, .. } => (receipt, true),
            Reply::Scheduled { receipt, .. } | Reply::Moved(receipt) | Reply::Ended(receipt) => (receipt, false),
            other => return Err(Stop::Halt(format!("{other:?} is not a reply about one trigger"))),
        };
        let mut record = IdRecord::decode(&self.overlay.get(&keys::id(hash))?.ok_or_else(|| corrupt("id"))?)?;
        self.remember(&mut record.tail, request, kind, receipt);
        if let Some(newest) = record.tail.requests.last_mut() {
            (newest.fingerprint, newest.existed) = (fingerprint, existed);
            newest.asked_ms = self.now.as_millis();
        }
        self.put_id(hash, &record);
        Ok(())
    }

    /// Stores the reply to a request, evicting the oldest one if necessary.
    pub(super) fn remember(&self, tail: &mut Tail, request: &Bytes, kind: RequestKind, receipt: &Receipt) {
        if request.is_empty() {
            return;
        }
        tail.requests.retain(|remembered| !self.is_over(remembered));
        let corrected = self.level >= LEVEL_0_2;
        let max = if corrected { REMEMBERED_MAX } else { REMEMBERED_MAX_FIRST };
        if tail.requests.len() >= max {
            let forgotten = tail.requests.remove(0);
            if let Some(time) = time_of(&forgotten.request) {
                // One client with a fast clock must not make the requests of all others too old.
                let time = if corrected { time.min(decided(&forgotten)) } else { time };
                tail.forgotten_before_ms = tail.forgotten_before_ms.max(time.as_millis() + 1);
            }
        }
        let receipt = Some(StoredReceipt::from(receipt));
        // Copied, because the command's bytes share the memory of the whole entry.
        let request = Bytes::copy_from_slice(request);
        tail.requests.push(Remembered { request, kind: kind as u32, receipt, ..Remembered::default() });
    }

    /// Returns whether the deduplication window of this request has passed.
    fn is_over(&self, remembered: &Remembered) -> bool {
        self.level >= LEVEL_0_2 && is_past_window(remembered, self.now)
    }
}
