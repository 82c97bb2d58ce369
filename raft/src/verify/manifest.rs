//! Checks RocksDB's `CURRENT` and every record of its MANIFEST.
//!
//! RocksDB treats a record that extends past the end of the file as a torn write, and zeros as padding. It then opens
//! with fewer or older tables and reports no error. Records are `masked crc32c | length | type | payload`, in blocks of
//! 32 KiB.

use std::fs;
use std::path::{Path, PathBuf};

const BLOCK_BYTES: usize = 32 << 10;
const HEADER_BYTES: usize = 7;
/// The record types of recycled files, which have a log number after the header.
const RECYCLABLE: std::ops::RangeInclusive<u8> = 5..=8;

/// Damage found in a file.
pub(super) struct FileDamage {
    pub(super) path: PathBuf,
    pub(super) offset: Option<u64>,
    pub(super) description: String,
}

/// Checks both files. Returns the path, offset and length of the MANIFEST's torn tail, if it has one.
pub(super) fn check_and_find_torn_tail(dir: &Path) -> Result<Option<(PathBuf, u64, u64)>, FileDamage> {
    let damage = |path: &Path, offset, what: String| FileDamage { path: path.to_owned(), offset, description: what };
    let current = dir.join("CURRENT");
    let text = fs::read(&current).map_err(|e| damage(&current, None, format!("cannot be read: {e}")))?;
    let name = std::str::from_utf8(&text).ok().and_then(|text| text.strip_suffix('\n'));
    let name =
        name.filter(|name| name.strip_prefix("MANIFEST-").is_some_and(|n| n.bytes().all(|b| b.is_ascii_digit())));
    let Some(name) = name else {
        return Err(damage(&current, None, format!("names no MANIFEST: {:?}", String::from_utf8_lossy(&text))));
    };
    let path = dir.join(name);
    let bytes =
        fs::read(&path).map_err(|e| damage(&path, None, format!("is named in CURRENT, but cannot be read: {e}")))?;
    match check_records(&bytes) {
        Ok(end) if end == bytes.len() => Ok(None),
        Ok(end) => Ok(Some((path, end as u64, (bytes.len() - end) as u64))),
        Err((offset, what)) => Err(damage(&path, Some(offset as u64), what.to_owned())),
    }
}

/// Returns the offset after the last complete record. Anything beyond it was cut off by the end of the file. An error
/// has the offset and a description of the damage.
fn check_records(bytes: &[u8]) -> Result<usize, (usize, &'static str)> {
    let mut at = 0;
    // A record may have several fragments, and is complete only with the last one.
    let mut complete_records_end = 0;
    let mut is_inside_record = false;
    while at < bytes.len() {
        let block_rest = BLOCK_BYTES - at % BLOCK_BYTES;
        if block_rest < HEADER_BYTES {
            let padding = &bytes[at..bytes.len().min(at + block_rest)];
            if padding.iter().any(|byte| *byte != 0) {
                return Err((at, "the padding at the end of a block is not zero"));
            }
            at += padding.len();
            continue;
        }
        let Some(head) = bytes.get(at..at + HEADER_BYTES) else { break };
        let length = usize::from(u16::from_le_bytes([head[4], head[5]]));
        let kind = head[6];
        let size = HEADER_BYTES + length + if RECYCLABLE.contains(&kind) { 4 } else { 0 };
        if !(1..=8).contains(&kind) {
            return Err((at, "invalid record type"));
        }
        if size > block_rest {
            return Err((at, "a record is longer than its block"));
        }
        let Some(record) = bytes.get(at..at + size) else { break };
        let stored = u32::from_le_bytes([head[0], head[1], head[2], head[3]]);
        if masked(crc32c(&record[6..])) != stored {
            return Err((at, "wrong checksum"));
        }
        // The types are 1 for a whole record, and 2, 3 and 4 for its first, middle and last fragment. Recycled files
        // add 4.
        let begins = matches!(kind, 1 | 2 | 5 | 6);
        let ends = matches!(kind, 1 | 4 | 5 | 8);
        if begins == is_inside_record {
            return Err((at, "a fragment of a record is missing"));
        }
        is_inside_record = !ends;
        at += size;
        if ends {
            complete_records_end = at;
        }
    }
    // Padding after the last record belongs to it.
    Ok(if is_inside_record || at < bytes.len() { complete_records_end } else { bytes.len() })
}

/// Masks a checksum as RocksDB does, so that data with embedded checksums can be checksummed safely.
fn masked(crc: u32) -> u32 {
    crc.rotate_right(15).wrapping_add(0xa282_ead8)
}

const CRC_TABLE: [u32; 256] = {
    let mut table = [0; 256];
    let mut byte = 0;
    while byte < 256 {
        let mut crc = byte as u32;
        let mut bit = 0;
        while bit < 8 {
            crc = if crc & 1 == 1 { crc >> 1 ^ 0x82f6_3b78 } else { crc >> 1 };
            bit += 1;
        }
        table[byte] = crc;
        byte += 1;
    }
    table
};

/// Computes CRC-32C (Castagnoli). `crc32fast` implements only the IEEE polynomial.
fn crc32c(bytes: &[u8]) -> u32 {
    !bytes.iter().fold(!0, |crc: u32, byte| crc >> 8 ^ CRC_TABLE[usize::from(crc as u8 ^ byte)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_is_castagnolis() {
        assert_eq!(crc32c(b"123456789"), 0xe306_9283);
    }

    fn record(kind: u8, payload: &[u8]) -> Vec<u8> {
        let mut covered = vec![kind];
        covered.extend_from_slice(payload);
        let mut record = masked(crc32c(&covered)).to_le_bytes().to_vec();
        record.extend_from_slice(&(payload.len() as u16).to_le_bytes());
        record.extend_from_slice(&covered);
        record
    }

    /// Fails if a record of zeros is skipped, or a checksum is ignored.
    #[test]
    fn every_flipped_bit_is_reported_as_damage_or_a_torn_tail() {
        let file = [record(1, b"first"), record(2, b"second"), record(4, b"'s end"), record(1, b"third")].concat();
        assert_eq!(check_records(&file), Ok(file.len()));
        let last = file.len() - record(1, b"third").len();
        for at in 0..file.len() {
            for bit in 0..8 {
                let mut flipped = file.clone();
                flipped[at] ^= 1 << bit;
                // A length beyond the end of the file looks the same as a torn record.
                let found = check_records(&flipped);
                assert!(found.is_err() || found.is_ok_and(|end| end < file.len()), "byte {at}, bit {bit}: {found:?}");
            }
        }
        assert_eq!(check_records(&file[..file.len() - 1]), Ok(last));
        assert_eq!(
            check_records(&file[..last - 1]),
            Ok(record(1, b"first").len()),
            "no half of the second record counts"
        );
        let mut zeroed = file.clone();
        zeroed[..12].fill(0);
        assert!(check_records(&zeroed).is_err());
    }
}
