//! Detects duplicate requests. The *id row* of a trigger, its [`IdRecord`], stores the latest request ids that changed
//! the trigger, with their replies.
//!
//! A request id has 16 bytes. A UUIDv7 contains its creation time, so it is rejected if it is too old to be recognised
//! as a duplicate. Any other request id is remembered for the same window, counted from when it was applied.
//!
//! A Schedule that may replace a trigger, or a Transact (an atomic change of several triggers), has **content**, whose
//! hash, the **fingerprint**, is stored with its request id.

use bytes::Bytes;

use crate::command::LocalTime;
use crate::keys::IdHash;
use crate::record::{IdExtras, IdRecord, PastRequestAndReply, StoredReceipt, corrupt_row_error};
use crate::reply::{Receipt, Refusal, Reply};
use crate::store::{Read, StoreError};
use crate::time::Timestamp;
use crate::upgrade::ApplyRule;

use super::{ApplyContext, CommandError, REQUEST_ID_RETENTION, invalid};

/// Maximum number of requests remembered per id. They take about 3 KiB.
pub(crate) const REMEMBERED_REQUESTS_MAX: usize = 32;

/// The same limit without [`ApplyRule::RememberMoreRequests`].
const REMEMBERED_REQUESTS_MAX_AT_LEVEL_1: usize = 4;

const REQUEST_ID_BYTES: usize = 16;

/// Commands that take a request id, by their number in [`CommandKind`](crate::command::CommandKind).
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestKind {
    /// A Schedule that may replace a trigger.
    Replace = 1,
    Cancel = 2,
    Reschedule = 3,
    RunNow = 4,
    /// Schedules a dead letter again.
    Requeue = 12,
    /// Discards a dead letter.
    Drop = 13,
    Transact = 19,
    /// Cancels a trigger, even if it has fired.
    Abort = 20,
    RetryNow = 21,
    /// Stops a parent from accepting more children.
    CloseChildren = 25,
}

/// The reply that a request got when it was first applied.
pub(crate) struct OriginalReply {
    pub receipt: Receipt,
    /// Whether the request was a Schedule that kept or replaced a trigger.
    pub trigger_existed: bool,
}

impl OriginalReply {
    pub fn from_past_request(past_request: &PastRequestAndReply) -> Result<OriginalReply, CommandError> {
        let stored = past_request.receipt.as_ref().ok_or_else(|| corrupt_row_error("id"))?;
        Ok(OriginalReply { receipt: stored.to_receipt()?, trigger_existed: past_request.trigger_existed })
    }

    /// Returns the reply to a duplicate Schedule.
    pub fn into_schedule_reply(self, local_time: Option<LocalTime>) -> Reply {
        match self.trigger_existed {
            true => Reply::KeptOrReplaced { receipt: self.receipt, replayed: true, local_time },
            false => Reply::Scheduled { receipt: self.receipt, replayed: true, local_time },
        }
    }
}

pub(super) fn request_too_old() -> CommandError {
    Refusal::RequestTooOld { window_ms: REQUEST_ID_RETENTION.as_millis() }.into()
}

/// Returns the time in a UUIDv7, or `None` for any other request id.
fn uuid_time(request_id: &[u8]) -> Option<Timestamp> {
    match request_id {
        [a, b, c, d, e, f, version, ..] if request_id.len() == REQUEST_ID_BYTES && version >> 4 == 7 => {
            Some(Timestamp::from_millis(u64::from_be_bytes([0, 0, *a, *b, *c, *d, *e, *f])))
        }
        _ => None,
    }
}

/// Returns the time at which a request was applied.
fn applied_at(past_request: &PastRequestAndReply) -> Timestamp {
    Timestamp::from_millis(
        past_request.receipt.as_ref().map_or(0, |receipt| receipt.decided_ms).max(past_request.applied_ms),
    )
}

fn is_past_window(past_request: &PastRequestAndReply, now: Timestamp) -> bool {
    let window_start = uuid_time(&past_request.request_id).unwrap_or_else(|| applied_at(past_request));
    now.saturating_since(window_start) > REQUEST_ID_RETENTION
}

/// Returns whether a command with this request id would count as a duplicate for the trigger at `now`.
pub fn is_duplicate_request_id(
    store: &dyn Read,
    namespace: &str,
    id: &str,
    request_id: &[u8],
    now: Timestamp,
) -> Result<bool, StoreError> {
    let Some(record) = IdRecord::load(store, IdHash::of(namespace, id))? else { return Ok(false) };
    Ok(record
        .extras
        .recent_requests
        .iter()
        .any(|past_request| past_request.request_id == request_id && !is_past_window(past_request, now)))
}

/// Recognises and records request ids in an id row, as of one entry.
pub(super) struct DeduplicationWindow {
    /// The time of the entry.
    pub now: Timestamp,
    /// The feature level in force.
    pub feature_level: u32,
}

impl DeduplicationWindow {
    /// Rejects a request id that is malformed, or so old that its reply may have been forgotten.
    pub(super) fn reject_malformed_or_too_old(&self, request_id: &[u8]) -> Result<(), CommandError> {
        match uuid_time(request_id) {
            _ if request_id.is_empty() => Ok(()),
            Some(time) if self.now.saturating_since(time) > REQUEST_ID_RETENTION => Err(request_too_old()),
            Some(_) => Ok(()),
            None if !ApplyRule::RequestIdsWithoutTime.applies_at(self.feature_level) => {
                let expected = "a UUIDv7; others are taken once every node of the cluster runs the newer version";
                Err(invalid("request_id", expected))
            }
            None if request_id.len() == REQUEST_ID_BYTES => Ok(()),
            None => Err(invalid("request_id", "16 bytes")),
        }
    }

    /// Returns the original receipt if the request is a duplicate.
    pub(super) fn receipt_if_duplicate(
        &self,
        record: &IdRecord,
        request_id: &[u8],
        kind: RequestKind,
    ) -> Result<Option<Receipt>, CommandError> {
        // A request without content has the fingerprint 0.
        Ok(self.reply_if_duplicate(record, request_id, kind, 0)?.map(|first| first.receipt))
    }

    /// Like [`receipt_if_duplicate`](Self::receipt_if_duplicate), for a request with content. Different content under
    /// the same request id is rejected, because it would be silently lost.
    pub(super) fn reply_if_duplicate(
        &self,
        record: &IdRecord,
        request_id: &[u8],
        kind: RequestKind,
        fingerprint: u64,
    ) -> Result<Option<OriginalReply>, CommandError> {
        if request_id.is_empty() {
            return Ok(None);
        }
        let mut recent_requests =
            record.extras.recent_requests.iter().filter(|past_request| !self.has_expired(past_request));
        let Some(past_request) = recent_requests.find(|past_request| past_request.request_id == request_id) else {
            // If the request is no newer than an evicted one, it may have been evicted too, so its outcome is unknown.
            let may_be_evicted =
                uuid_time(request_id).is_some_and(|time| time.as_millis() < record.extras.requests_evicted_before_ms);
            return if may_be_evicted { Err(request_too_old()) } else { Ok(None) };
        };
        if past_request.kind != kind as u32 || past_request.fingerprint != fingerprint {
            return Err(invalid("request_id", "one that no other command has used"));
        }
        OriginalReply::from_past_request(past_request).map(Some)
    }

    /// Stores the reply to a request, evicting the oldest one if necessary.
    pub(super) fn store_reply_for_retries(
        &self,
        extras: &mut IdExtras,
        request_id: &Bytes,
        kind: RequestKind,
        receipt: &Receipt,
    ) {
        if request_id.is_empty() {
            return;
        }
        extras.recent_requests.retain(|past_request| !self.has_expired(past_request));
        let remembers_more = ApplyRule::RememberMoreRequests.applies_at(self.feature_level);
        let max = if remembers_more { REMEMBERED_REQUESTS_MAX } else { REMEMBERED_REQUESTS_MAX_AT_LEVEL_1 };
        if extras.recent_requests.len() >= max {
            let evicted_request = extras.recent_requests.remove(0);
            if let Some(time) = uuid_time(&evicted_request.request_id) {
                // One client with a fast clock must not make the requests of all others too old.
                let time = if remembers_more { time.min(applied_at(&evicted_request)) } else { time };
                extras.requests_evicted_before_ms = extras.requests_evicted_before_ms.max(time.as_millis() + 1);
            }
        }
        let receipt = Some(StoredReceipt::from(receipt));
        // Copied, because the command's bytes share the memory of the whole entry.
        let request_id = Bytes::copy_from_slice(request_id);
        extras.recent_requests.push(PastRequestAndReply {
            request_id,
            kind: kind as u32,
            receipt,
            ..PastRequestAndReply::default()
        });
    }

    /// Returns whether the deduplication window of this request has passed.
    fn has_expired(&self, past_request: &PastRequestAndReply) -> bool {
        ApplyRule::RequestIdsWithoutTime.applies_at(self.feature_level) && is_past_window(past_request, self.now)
    }
}

impl ApplyContext<'_, '_> {
    /// Stores the reply to a request with content, in the id row that the request has just used.
    pub(super) fn remember_reply(
        &mut self,
        hash: IdHash,
        request_id: &Bytes,
        kind: RequestKind,
        fingerprint: u64,
        reply: &Reply,
    ) -> Result<(), CommandError> {
        if request_id.is_empty() {
            return Ok(());
        }
        let (receipt, trigger_existed) = match reply {
            Reply::KeptOrReplaced { receipt, .. } => (receipt, true),
            // `Moved` is the reply to Reschedule, RunNow, Requeue and RetryNow.
            Reply::Scheduled { receipt, .. } | Reply::Moved(receipt) | Reply::Ended(receipt) => (receipt, false),
            other => return Err(CommandError::Halt(format!("{other:?} is not a reply about one trigger"))),
        };
        let mut record = IdRecord::load(self.partition.buffered_store, hash)?.ok_or_else(|| corrupt_row_error("id"))?;
        self.deduplication_window.store_reply_for_retries(&mut record.extras, request_id, kind, receipt);
        if let Some(newest) = record.extras.recent_requests.last_mut() {
            newest.fingerprint = fingerprint;
            newest.trigger_existed = trigger_existed;
            newest.applied_ms = self.partition.now.as_millis();
        }
        self.partition.put_id_record(hash, &record);
        Ok(())
    }
}
