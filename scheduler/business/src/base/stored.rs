//! The encoding of records: a format byte, followed by Protobuf.
//!
//! The parameter `row_name` names the kind of record in the error for a damaged row. A *table* is all rows whose keys
//! begin with the same byte.

use std::ops::ControlFlow;

use bytes::Bytes;
use prost::Message;
use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};

/// The only format so far.
const FORMAT: u8 = 1;

/// Encodes a record.
pub fn encode(record: &impl Message) -> Vec<u8> {
    let mut value = Vec::with_capacity(1 + record.encoded_len());
    value.push(FORMAT);
    // `encode` would calculate the length again.
    record.encode_raw(&mut value);
    value
}

/// Decodes a record. Fails if the row is damaged or has an unknown format; the replica must then halt.
pub fn decode<M: Message + Default>(row_name: &'static str, value: &[u8]) -> Result<M, StoreError> {
    match value {
        [FORMAT, rest @ ..] => M::decode(rest).map_err(|_| corrupt_row_error(row_name)),
        _ => Err(corrupt_row_error(row_name)),
    }
}

/// Reads a record. Returns `None` if there is no row.
pub fn read<M: Message + Default>(
    rows: &dyn Read,
    row_name: &'static str,
    key: &[u8],
) -> Result<Option<M>, StoreError> {
    rows.get(key)?.map(|value| decode(row_name, &value)).transpose()
}

/// Returns at most `max` records of a key range, in order.
pub fn scan<M: Message + Default>(
    rows: &dyn Read,
    row_name: &'static str,
    from: &[u8],
    to: &[u8],
    max: usize,
) -> Result<Vec<M>, StoreError> {
    let mut records = Vec::new();
    let mut decode_error = None;
    if max == 0 {
        return Ok(records);
    }
    rows.scan(from, to, &mut |_, value| {
        match decode(row_name, value) {
            Ok(record) => records.push(record),
            Err(error) => decode_error = Some(error),
        }
        continue_if(decode_error.is_none() && records.len() < max)
    })?;
    decode_error.map_or(Ok(records), Err)
}

/// Records with their namespaces, and the key to continue at if there may be more.
pub type Page<M> = (Vec<(String, M)>, Option<Vec<u8>>);

/// Returns at most `max` records of a table in all namespaces, from the key `from` or from the start.
pub fn scan_table_page<M: Message + Default>(
    rows: &dyn Read,
    row_name: &'static str,
    table: u8,
    from: Option<&[u8]>,
    max: usize,
) -> Result<Page<M>, StoreError> {
    let mut records = Vec::new();
    let mut next_key = Ok(None);
    rows.scan(from.unwrap_or(&[table]), &[table + 1], &mut |key, value| {
        next_key = decode(row_name, value).map(|record| {
            records.push((crate::base::keys::namespace_of(key), record));
            // Appending a zero byte gives the smallest key after this one.
            (records.len() >= max).then(|| [key, &[0]].concat())
        });
        continue_if(matches!(next_key, Ok(None)))
    })?;
    Ok((records, next_key?))
}

/// Returns all counters of a table, with their keys.
pub fn scan_counters(rows: &dyn Read, table: u8) -> Result<Vec<(Vec<u8>, i64)>, StoreError> {
    let mut counters = Vec::new();
    rows.scan(&[table], &[table + 1], &mut |key, value| {
        counters.push((key.to_vec(), scheduler::overlay::decode_counter(value)));
        ControlFlow::Continue(())
    })?;
    Ok(counters)
}

pub(crate) fn decode_optional<M: Message + Default>(
    row_name: &'static str,
    value: Option<Bytes>,
) -> Result<Option<M>, DomainError> {
    Ok(value.map(|value| decode(row_name, &value)).transpose()?)
}

fn corrupt_row_error(row_name: &'static str) -> StoreError {
    StoreError(format!("{row_name} row cannot be read: damaged, or of a format this build does not know"))
}

/// Encodes a command for the log, which stores a message with one field for each kind of command.
pub fn encode_command(field_number: u32, command: &impl Message) -> Vec<u8> {
    let mut bytes = Vec::new();
    prost::encoding::message::encode(field_number, command, &mut bytes);
    bytes
}

/// Returns the result of a scan's visitor: continue with the next row, or stop.
pub fn continue_if(wants_more: bool) -> ControlFlow<()> {
    if wants_more { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_format_is_no_record() {
        let value = encode(&scheduler::command::Label { key: "a".into(), value: "b".into() });
        let label: scheduler::command::Label = decode("label", &value).expect("as written");
        assert_eq!((label.key.as_str(), label.value.as_str()), ("a", "b"));
        for broken in [&[][..], &[2, 0], &[1, 0xff]] {
            assert!(decode::<scheduler::command::Label>("label", broken).is_err(), "{broken:?}");
        }
    }
}
