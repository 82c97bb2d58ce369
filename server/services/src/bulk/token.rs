//! The preview token and the page token of bulk calls, which share one format.
//!
//! A bulk change makes one or more [passes](super::passes) over each partition. Some passes must change the last
//! trigger first, but rows can only be read forwards. Such a *backward pass* first walks to the last page and stores
//! the cursor of each page in the token. It then *turns back*, and changes the pages in reverse order.

use bytes::Bytes;
use node::error::Error;
use prost::Message;
use scheduler::read::Cursor;

use super::passes::BulkPass;
use super::plan::BulkPlan;
use super::total::ChangeTally;

/// The most pages that a backward pass covers. A later pass changes the rest.
const POSTPONED_PAGES_MAX: usize = 2_048;

/// The position of a partition's log at the time of the preview.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct PreviewLogPosition {
    #[prost(uint64, tag = "1")]
    pub applied_index: u64,
    #[prost(uint64, tag = "2")]
    pub watermark_ms: u64,
    /// The triggers that the preview counted in this partition. Even 0 is encoded, because the records of a shift are
    /// matched by the bytes of their tokens.
    #[prost(uint64, required, tag = "3")]
    pub trigger_count: u64,
}

/// The progress of a preview or a change. It is neither signed nor stored: a caller who may make the call may change
/// these triggers anyway.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct BulkToken {
    /// The hash of the namespace and the change.
    #[prost(uint64, tag = "1")]
    pub change_hash: u64,
    /// For each partition that the preview has visited so far, in order, the position of its log at that time.
    #[prost(message, repeated, tag = "2")]
    pub preview_log_positions: Vec<PreviewLogPosition>,
    /// The partition of the next page.
    #[prost(uint32, tag = "3")]
    pub partition: u32,
    /// The cursor in that partition; empty at its beginning.
    #[prost(bytes = "bytes", tag = "4")]
    pub encoded_cursor: Bytes,
    /// The counts of the earlier pages of a change.
    #[prost(message, optional, tag = "5")]
    pub tally: Option<ChangeTally>,
    /// The current pass of a change over `partition`.
    #[prost(enumeration = "BulkPass", tag = "6")]
    pub pass: i32,
    /// Whether that pass has changed a trigger.
    #[prost(bool, tag = "7")]
    pub has_pass_changed_any: bool,
    /// The earliest creation time of the triggers that a preview has counted so far, in milliseconds.
    #[prost(uint64, optional, tag = "8")]
    pub oldest_created_ms: Option<u64>,
    /// The cursors of the pages that a backward pass has not changed yet.
    #[prost(bytes = "bytes", repeated, tag = "9")]
    pub postponed_cursors: Vec<Bytes>,
    /// Whether a backward pass has found its last page.
    #[prost(bool, tag = "10")]
    pub has_turned_back: bool,
}

pub(super) fn encode_cursor(cursor: Cursor) -> Bytes {
    cursor.to_bytes().to_vec().into()
}

impl BulkToken {
    /// Parses a token, which must belong to this plan. An empty text means the first page.
    pub fn parse_for_plan(field: &str, text: &str, plan: &BulkPlan) -> Result<BulkToken, Error> {
        if text.is_empty() {
            return Ok(BulkToken { change_hash: plan.change_hash, ..BulkToken::default() });
        }
        let belongs_to_plan = |token: &BulkToken| {
            token.change_hash == plan.change_hash && token.partition as usize <= token.preview_log_positions.len()
        };
        BulkToken::parse(text).filter(belongs_to_plan).ok_or_else(|| {
            Error::invalid(field, "expected the token of an earlier response for the same filter and change")
        })
    }

    pub fn parse(text: &str) -> Option<BulkToken> {
        BulkToken::decode(&hex::decode(text.trim()).ok()?[..]).ok()
    }

    pub fn to_text(&self) -> String {
        hex::encode(self.encode_to_vec())
    }

    pub fn cursor(&self) -> Option<Cursor> {
        Cursor::from_bytes(&self.encoded_cursor)
    }

    /// Stores the cursor of the current page, so that a backward pass changes it later. Returns `false` if the page
    /// must be changed now: the pass has turned back, or the token is full.
    pub fn try_postpone_page(&mut self) -> bool {
        let postpones = !self.has_turned_back && self.postponed_cursors.len() < POSTPONED_PAGES_MAX;
        if postpones {
            self.postponed_cursors.push(self.encoded_cursor.clone());
        }
        postpones
    }

    /// Returns the cursor of the page before the current one, in a backward pass.
    pub fn pop_postponed_page(&mut self) -> Option<Bytes> {
        let previous = self.postponed_cursors.pop();
        self.has_turned_back = previous.is_some();
        previous
    }

    /// Returns the token of the next page, or an empty string after the last page. Without a cursor, the next page is
    /// the first one of the next partition.
    pub fn next_page_token(&self, cursor: Option<Bytes>, partition_count: u32) -> String {
        let partition = self.partition + u32::from(cursor.is_none());
        let after = cursor.unwrap_or_default();
        if partition < partition_count {
            BulkToken { partition, encoded_cursor: after, ..self.clone() }.to_text()
        } else {
            String::new()
        }
    }
}
