//! Detects duplicate requests. The row of a trigger's id stores the latest request ids that changed it, with their
//! replies.
//!
//! A request id has 16 bytes. A UUIDv7 contains its creation time, so it is rejected if it is too old to be recognised
//! as a duplicate. Any other request id is remembered for the same window, counted from when it was applied.
//!
//! A replacement or a Transact has **content**, whose hash, the **fingerprint**, is stored with its request id.

use bytes::Bytes;

use crate::command::LocalTime;
use crate::keys::IdHash;
use crate::record::{IdExtras, IdRecord, PastRequest, StoredReceipt, corrupt};
use crate::reply::{Receipt, Refusal, Reply};
use crate::store::{Read, StoreError};
use crate::time::Timestamp;
use crate::upgrade::LEVEL_0_2;

use super::{ApplyContext, CommandError, REQUEST_WINDOW, invalid};

/// Maximum number of requests remembered per id. They take about 3 KiB.
pub(crate) const REMEMBERED_MAX: usize = 32;

/// The same limit below [`LEVEL_0_2`].
const REMEMBERED_MAX_AT_LEVEL_1: usize = 4;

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

/// The reply that a request got when it was first applied.
pub(crate) struct FirstReply {
    pub receipt: Receipt,
    /// Whether the request was a Schedule that kept or replaced a trigger.
    pub existed: bool,
}

impl FirstReply {
    pub fn from_request(past_request: &PastRequest) -> Result<FirstReply, CommandError> {
        let stored = past_request.receipt.as_ref().ok_or_else(|| corrupt("id"))?;
        Ok(FirstReply { receipt: stored.receipt()?, existed: past_request.existed })
    }

    /// Returns the reply to a duplicate Schedule.
    pub fn into_schedule_reply(self, local: Option<LocalTime>) -> Reply {
        match self.existed {
            true => Reply::Existed { receipt: self.receipt, replayed: true, local },
            false => Reply::Scheduled { receipt: self.receipt, replayed: true, local },
        }
    }
}

pub(super) fn request_too_old() -> CommandError {
    Refusal::RequestTooOld { window_ms: REQUEST_WINDOW.as_millis() }.into()
}

/// Returns the time in a UUIDv7, or `None` for any other request id.
fn uuid_time(request: &[u8]) -> Option<Timestamp> {
    match request {
        [a, b, c, d, e, f, version, ..] if request.len() == REQUEST_BYTES && version >> 4 == 7 => {
            Some(Timestamp::from_millis(u64::from_be_bytes([0, 0, *a, *b, *c, *d, *e, *f])))
        }
        _ => None,
    }
}

/// Returns the time at which a request was applied.
fn applied_at(past_request: &PastRequest) -> Timestamp {
    Timestamp::from_millis(
        past_request.receipt.as_ref().map_or(0, |receipt| receipt.decided).max(past_request.applied_ms),
    )
}

fn is_past_window(past_request: &PastRequest, now: Timestamp) -> bool {
    let window_start = uuid_time(&past_request.request).unwrap_or_else(|| applied_at(past_request));
    now.since(window_start) > REQUEST_WINDOW
}

/// Returns whether a command with this request id would count as a duplicate for the trigger at `now`.
pub fn remembers_request(
    store: &dyn Read,
    namespace: &str,
    id: &str,
    request: &[u8],
    now: Timestamp,
) -> Result<bool, StoreError> {
    let Some(record) = IdRecord::load(store, IdHash::of(namespace, id))? else { return Ok(false) };
    Ok(record
        .extras
        .requests
        .iter()
        .any(|past_request| past_request.request == request && !is_past_window(past_request, now)))
}

/// Recognises and records request ids in an id row, as of one entry.
pub(super) struct RequestWindow {
    /// The time of the entry.
    pub now: Timestamp,
    /// The feature level in force.
    pub level: u32,
}

impl RequestWindow {
    /// Rejects a request id that is malformed, or so old that its reply may have been forgotten.
    pub(super) fn validate(&self, request: &[u8]) -> Result<(), CommandError> {
        match uuid_time(request) {
            _ if request.is_empty() => Ok(()),
            Some(time) if self.now.since(time) > REQUEST_WINDOW => Err(request_too_old()),
            Some(_) => Ok(()),
            None if self.level < LEVEL_0_2 => {
                let expected = "a UUIDv7; others are taken once every node of the cluster runs the newer version";
                Err(invalid("request_id", expected))
            }
            None if request.len() == REQUEST_BYTES => Ok(()),
            None => Err(invalid("request_id", "16 bytes")),
        }
    }

    /// Returns the original receipt if the request is a duplicate.
    pub(super) fn first_receipt(
        &self,
        record: &IdRecord,
        request: &[u8],
        kind: RequestKind,
    ) -> Result<Option<Receipt>, CommandError> {
        // A request without content has the fingerprint 0.
        Ok(self.first_reply(record, request, kind, 0)?.map(|first| first.receipt))
    }

    /// Like [`first_receipt`](Self::first_receipt), for a request with content. Different content under the same
    /// request id is rejected, because it would be silently lost.
    pub(super) fn first_reply(
        &self,
        record: &IdRecord,
        request: &[u8],
        kind: RequestKind,
        fingerprint: u64,
    ) -> Result<Option<FirstReply>, CommandError> {
        if request.is_empty() {
            return Ok(None);
        }
        let mut recent_requests = record.extras.requests.iter().filter(|past_request| !self.has_expired(past_request));
        let Some(past_request) = recent_requests.find(|past_request| past_request.request == request) else {
            // If the request is no newer than an evicted one, it may have been evicted too, so its outcome is unknown.
            let may_be_evicted =
                uuid_time(request).is_some_and(|time| time.as_millis() < record.extras.forgotten_before_ms);
            return if may_be_evicted { Err(request_too_old()) } else { Ok(None) };
        };
        if past_request.kind != kind as u32 || past_request.fingerprint != fingerprint {
            return Err(invalid("request_id", "one that no other command has used"));
        }
        FirstReply::from_request(past_request).map(Some)
    }

    /// Stores the reply to a request, evicting the oldest one if necessary.
    pub(super) fn remember(&self, extras: &mut IdExtras, request: &Bytes, kind: RequestKind, receipt: &Receipt) {
        if request.is_empty() {
            return;
        }
        extras.requests.retain(|past_request| !self.has_expired(past_request));
        let has_level_2_rules = self.level >= LEVEL_0_2;
        let max = if has_level_2_rules { REMEMBERED_MAX } else { REMEMBERED_MAX_AT_LEVEL_1 };
        if extras.requests.len() >= max {
            let evicted_request = extras.requests.remove(0);
            if let Some(time) = uuid_time(&evicted_request.request) {
                // One client with a fast clock must not make the requests of all others too old.
                let time = if has_level_2_rules { time.min(applied_at(&evicted_request)) } else { time };
                extras.forgotten_before_ms = extras.forgotten_before_ms.max(time.as_millis() + 1);
            }
        }
        let receipt = Some(StoredReceipt::from(receipt));
        // Copied, because the command's bytes share the memory of the whole entry.
        let request = Bytes::copy_from_slice(request);
        extras.requests.push(PastRequest { request, kind: kind as u32, receipt, ..PastRequest::default() });
    }

    /// Returns whether the deduplication window of this request has passed.
    fn has_expired(&self, past_request: &PastRequest) -> bool {
        self.level >= LEVEL_0_2 && is_past_window(past_request, self.now)
    }
}

impl ApplyContext<'_, '_> {
    /// Stores the reply to a request with content, in the id row that the request has just used.
    pub(super) fn remember_reply(
        &mut self,
        hash: IdHash,
        request: &Bytes,
        kind: RequestKind,
        fingerprint: u64,
        reply: &Reply,
    ) -> Result<(), CommandError> {
        if request.is_empty() {
            return Ok(());
        }
        let (receipt, existed) = match reply {
            Reply::Existed { receipt, .. } => (receipt, true),
            Reply::Scheduled { receipt, .. } | Reply::Moved(receipt) | Reply::Ended(receipt) => (receipt, false),
            other => return Err(CommandError::Halt(format!("{other:?} is not a reply about one trigger"))),
        };
        let mut record = IdRecord::load(self.partition.overlay, hash)?.ok_or_else(|| corrupt("id"))?;
        self.requests.remember(&mut record.extras, request, kind, receipt);
        if let Some(newest) = record.extras.requests.last_mut() {
            newest.fingerprint = fingerprint;
            newest.existed = existed;
            newest.applied_ms = self.partition.now.as_millis();
        }
        self.partition.put_id(hash, &record);
        Ok(())
    }
}
