//! History blocks: rows that each hold the [kept rows](super::history) of many triggers that were completed in runs.
//!
//! The blocks of a lane do not overlap. A block's key is at or after its last position, so the first block from a
//! position on is the only one that can have that position.

use crate::lane::Position;
use crate::store::StoreError;
use crate::time::Timestamp;

use super::{FieldReader, encode_u64};

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct HistoryBlock<'a> {
    /// The latest end of a retention among its triggers. The runs decide which of them are visible until then.
    pub visible_until: Timestamp,
    /// In order of position.
    pub kept_rows: Vec<(Position, &'a [u8])>,
}

impl<'a> HistoryBlock<'a> {
    pub fn new(visible_until: Timestamp) -> Self {
        HistoryBlock { visible_until, kept_rows: Vec::new() }
    }

    /// Encodes the format byte and `visible_until`, and then each row after its position and its length.
    pub fn encode(&self) -> Vec<u8> {
        let mut value = encode_u64(self.visible_until.as_millis());
        for (position, row) in &self.kept_rows {
            value.extend_from_slice(&position.due.as_millis().to_be_bytes());
            value.extend_from_slice(&position.generation.number().to_be_bytes());
            value.extend_from_slice(&(row.len() as u32).to_be_bytes());
            value.extend_from_slice(row);
        }
        value
    }

    pub fn decode(value: &'a [u8]) -> Result<Self, StoreError> {
        let mut fields = FieldReader::new("history block", value)?;
        let mut block = HistoryBlock::new(Timestamp::from_millis(fields.u64()?));
        while !fields.rest.is_empty() {
            let position = fields.position()?;
            let length = fields.u32()? as usize;
            block.kept_rows.push((position, fields.bytes(length)?));
        }
        Ok(block)
    }
}
