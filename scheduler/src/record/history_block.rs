//! History blocks: rows that each hold the [kept rows](super::history) of many triggers that were completed in runs.
//!
//! The blocks of a lane do not overlap. A block's key is at or after its last position, so the first block from a
//! position on is the only one that can have that position.
//!
//! A block has the format byte and `visible_until`, and then each kept row as its difference from the previous one:
//!
//! | field | encoding |
//! |---|---|
//! | increase of the due time | varint |
//! | increase of the generation, wrapping | varint |
//! | length of the start that both rows share, which is mostly a part of the id | one byte |
//! | rest of the row | its length as a varint, and its bytes |

use std::ops::Range;

use prost::encoding::{decode_varint, encode_varint};

use crate::lane::Position;
use crate::store::StoreError;
use crate::time::Timestamp;

use super::{FieldReader, corrupt_row_error, encode_u64};

/// Encodes a block. The kept rows are in order of position.
pub(crate) fn encode_history_block(visible_until: Timestamp, kept_rows: &[(Position, &[u8])]) -> Vec<u8> {
    let mut value = encode_u64(visible_until.as_millis());
    value.reserve(kept_rows.iter().map(|(_, row)| row.len()).sum());
    let mut previous = Position::MIN;
    let mut previous_row: &[u8] = &[];
    for &(position, row) in kept_rows {
        let shared = row.iter().zip(previous_row).take(u8::MAX.into()).take_while(|(new, old)| new == old).count();
        encode_varint(position.due.as_millis().wrapping_sub(previous.due.as_millis()), &mut value);
        encode_varint(position.generation.number().wrapping_sub(previous.generation.number()), &mut value);
        value.push(shared as u8);
        encode_varint((row.len() - shared) as u64, &mut value);
        value.extend_from_slice(&row[shared..]);
        previous = position;
        previous_row = row;
    }
    value
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct HistoryBlock {
    /// The latest end of a retention among its triggers. The runs decide which of them are visible until then.
    pub visible_until: Timestamp,
    row_bytes: Vec<u8>,
    row_ranges: Vec<(Position, Range<usize>)>,
}

impl HistoryBlock {
    pub fn decode(value: &[u8]) -> Result<Self, StoreError> {
        let corrupt = || corrupt_row_error("history block");
        let varint = |fields: &mut FieldReader<'_>| decode_varint(&mut fields.rest).map_err(|_| corrupt());
        let mut fields = FieldReader::new("history block", value)?;
        let visible_until = Timestamp::from_millis(fields.u64()?);
        let mut row_bytes = Vec::with_capacity(2 * value.len());
        let mut row_ranges = Vec::new();
        let mut position = Position::MIN;
        let mut row = 0..0;
        while !fields.rest.is_empty() {
            position = Position::from_due_ms_and_generation(
                position.due.as_millis().wrapping_add(varint(&mut fields)?),
                position.generation.number().wrapping_add(varint(&mut fields)?),
            );
            let shared = usize::from(fields.u8()?);
            if shared > row.len() {
                return Err(corrupt());
            }
            row_bytes.extend_from_within(row.start..row.start + shared);
            let rest_length = varint(&mut fields)? as usize;
            row_bytes.extend_from_slice(fields.bytes(rest_length)?);
            row = row.end..row_bytes.len();
            row_ranges.push((position, row.clone()));
        }
        Ok(HistoryBlock { visible_until, row_bytes, row_ranges })
    }

    /// Returns the kept rows in order of position.
    pub fn kept_rows(&self) -> impl DoubleEndedIterator<Item = (Position, &[u8])> {
        self.row_ranges.iter().map(|(position, range)| (*position, &self.row_bytes[range.clone()]))
    }

    pub fn kept_row_at(&self, position: Position) -> Option<&[u8]> {
        self.kept_rows().find(|(found, _)| *found == position).map(|(_, row)| row)
    }
}
