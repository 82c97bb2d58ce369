//! Searches all files of a directory for texts, also inside the LZ4 blocks of RocksDB's tables.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// The kind of place where a text was found.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    Log,
    Table,
    CompressedBlock,
    Other(String),
}

/// Returns each of the `texts` that is below `dir`, with its places.
pub fn search(dir: &Path, texts: &[&'static str]) -> BTreeSet<(&'static str, Place)> {
    let mut found = BTreeSet::new();
    // A running node may delete a file at any time.
    for path in fs::read_dir(dir).into_iter().flatten().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            found.extend(search(&path, texts));
        }
        let Ok(bytes) = fs::read(&path) else { continue };
        let mut look = |bytes: &[u8], place: Place| {
            let contained = texts.iter().filter(|text| memchr::memmem::find(bytes, text.as_bytes()).is_some());
            found.extend(contained.map(|text| (*text, place.clone())));
        };
        if path.extension().is_some_and(|extension| extension == "sst") {
            look(&bytes, Place::Table);
            // Trying every offset needs no index, so it also reads a table that is only partly written.
            (0..bytes.len())
                .filter_map(|at| block(&bytes[at..]))
                .for_each(|block| look(&block, Place::CompressedBlock));
        } else {
            look(&bytes, if dir.ends_with("log") { Place::Log } else { Place::Other(path.display().to_string()) });
        }
    }
    found
}

/// Decodes the block at the start of `input`: its size as a varint, LZ4 sequences, and RocksDB's number for LZ4.
fn block(mut input: &[u8]) -> Option<Vec<u8>> {
    let size = usize::try_from(prost::encoding::decode_varint(&mut input).ok()?).ok()?;
    let mut output = Vec::new();
    loop {
        let token = *input.split_off_first()?;
        let literals = length(token >> 4, &mut input)?;
        output.extend_from_slice(input.split_off(..literals)?);
        if output.len() >= size {
            return (output.len() == size && input.first() == Some(&4)).then_some(output);
        }
        let distance = usize::from(u16::from_le_bytes(input.split_off(..2)?.try_into().ok()?));
        let start = output.len().checked_sub(distance).filter(|_| distance > 0)?;
        for at in start..start + 4 + length(token & 15, &mut input)? {
            output.push(output[at]);
        }
    }
}

fn length(nibble: u8, input: &mut &[u8]) -> Option<usize> {
    let (mut length, mut continues) = (usize::from(nibble), nibble == 15);
    while continues {
        let byte = *input.split_off_first()?;
        length += usize::from(byte);
        continues = byte == 255;
    }
    Some(length)
}
