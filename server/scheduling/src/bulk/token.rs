//! The token of a preview, and the place where a bulk call goes on.

use bytes::Bytes;
use node::error::Error;
use prost::Message;
use scheduler::read::Cursor;

use super::plan::Plan;
use super::total::Tally;

/// How far the log of a partition had come at the preview.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Mark {
    /// The applied index.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// The watermark.
    #[prost(uint64, tag = "2")]
    pub time: u64,
    /// The triggers that the preview counted in this partition. Unset after a node of 0.2.0 has written the token.
    #[prost(uint64, optional, tag = "3")]
    pub counted: Option<u64>,
}

/// Not secret and not stored: whoever may make the call may change these triggers anyway.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Token {
    /// Of the namespace and the change.
    #[prost(uint64, tag = "1")]
    pub digest: u64,
    /// One for each partition that the preview has begun.
    #[prost(message, repeated, tag = "2")]
    pub marks: Vec<Mark>,
    /// Where the next page is.
    #[prost(uint32, tag = "3")]
    pub partition: u32,
    /// The cursor in that partition; empty at its beginning.
    #[prost(bytes = "bytes", tag = "4")]
    pub after: Bytes,
    /// The counts of the earlier pages of a change. Unset after a node of 0.2.0 has written the token.
    #[prost(message, optional, tag = "5")]
    pub tally: Option<Tally>,
}

impl Token {
    /// Reads a token that must be for this plan. An empty text is the beginning of a preview.
    pub fn read(field: &str, text: &str, plan: &Plan) -> Result<Token, Error> {
        if text.is_empty() {
            return Ok(Token { digest: plan.digest, ..Token::default() });
        }
        let token = hex::decode(text.trim()).ok().and_then(|bytes| Token::decode(&bytes[..]).ok());
        let fits = |token: &Token| token.digest == plan.digest && token.partition as usize <= token.marks.len();
        token.filter(fits).ok_or_else(|| {
            Error::invalid(field, "expected the token of an earlier answer about the same filter and change")
        })
    }

    pub fn text(&self) -> String {
        hex::encode(&self.encode_to_vec())
    }

    pub fn cursor(&self) -> Option<Cursor> {
        Cursor::from_bytes(&self.after)
    }

    /// The token of the next page; empty after the last one.
    pub fn next(&self, cursor: Option<Cursor>, partitions: u32) -> String {
        let partition = self.partition + u32::from(cursor.is_none());
        let after = cursor.map(|cursor| cursor.to_bytes().to_vec().into()).unwrap_or_default();
        if partition < partitions { Token { partition, after, ..self.clone() }.text() } else { String::new() }
    }
}
