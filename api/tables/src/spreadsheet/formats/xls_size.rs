//! Estimates the memory of an xls file. calamine copies a shared text into every cell while it opens the file.

use std::io::{Cursor, Read};

const SHARED_TEXTS: usize = 0x00fc;
const CONTINUATION: usize = 0x003c;
const SHARED_TEXT_CELL: usize = 0x00fd;

/// Returns the bytes of shared text in all cells, or `None` if the file is not xls.
pub fn text_bytes(file: &[u8]) -> Option<usize> {
    let mut container = cfb::CompoundFile::open(Cursor::new(file)).ok()?;
    let mut stream = Vec::new();
    container.open_stream("Workbook").ok()?.take(file.len() as u64).read_to_end(&mut stream).ok()?;
    let (mut texts, mut starts) = (Vec::new(), Vec::new());
    let shared = records(&stream).skip_while(|(kind, _)| *kind != SHARED_TEXTS);
    for (_, part) in shared.take_while(|(kind, _)| [SHARED_TEXTS, CONTINUATION].contains(kind)) {
        starts.push(texts.len());
        texts.extend_from_slice(part);
    }
    // Two counts come before the first text.
    let mut at = 8;
    let sizes: Vec<usize> = std::iter::from_fn(|| skip_text(&texts, &starts, &mut at)).collect();
    let cells = records(&stream).filter(|(kind, _)| *kind == SHARED_TEXT_CELL);
    Some(cells.filter_map(|(_, cell)| sizes.get(number(cell, &mut 6, 4)?)).sum())
}

/// Returns the kind and the content of each record.
fn records(stream: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    let mut at = 0;
    std::iter::from_fn(move || {
        let (kind, length) = (number(stream, &mut at, 2)?, number(stream, &mut at, 2)?);
        at += length;
        Some((kind, stream.get(at - length..at)?))
    })
}

/// Moves past one text, and returns its largest size in UTF-8. `starts` are the offsets at which records start.
fn skip_text(texts: &[u8], starts: &[usize], at: &mut usize) -> Option<usize> {
    let (mut left, mut flags) = (number(texts, at, 2)?, number(texts, at, 1)?);
    let font_runs = number(texts, at, if flags & 8 == 0 { 0 } else { 2 })?;
    let phonetic_bytes = number(texts, at, if flags & 4 == 0 { 0 } else { 4 })?;
    let mut size = 0;
    while left > 0 {
        // A text that continues in another record states the width of its characters again.
        let next = starts.partition_point(|start| *start <= *at);
        if starts[next - 1] == *at {
            flags = number(texts, at, 1)?;
        }
        let width = 1 + (flags & 1);
        let count = left.min(starts.get(next).unwrap_or(&texts.len()).checked_sub(*at)? / width);
        if count == 0 {
            return None;
        }
        *at += count * width;
        left -= count;
        size += count * if width == 1 { 1 } else { 3 };
    }
    *at += 4 * font_runs + phonetic_bytes;
    Some(size)
}

/// Reads a little-endian number of `length` bytes, and moves past it.
fn number(bytes: &[u8], at: &mut usize, length: usize) -> Option<usize> {
    let found = bytes.get(*at..*at + length)?;
    *at += length;
    Some(found.iter().rev().fold(0, |sum, byte| (sum << 8) | usize::from(*byte)))
}
