//! Builds xls files.

use std::io::{Cursor, Write};

/// Returns a compound file with one stream.
pub fn container(name: &str, stream: &[u8]) -> Vec<u8> {
    let mut file = cfb::CompoundFile::create_with_version(cfb::Version::V3, Cursor::new(Vec::new())).expect("created");
    file.create_stream(name).expect("a stream").write_all(stream).expect("written");
    file.into_inner().into_inner()
}

/// Returns the stream of a workbook with the records `globals`. All its sheets name the same records `cells`.
pub fn stream(globals: &[u8], sheets: usize, cells: &[u8]) -> Vec<u8> {
    let (start, end) = (record(0x809, &[&[0, 6, 0, 0]]), record(0x0a, &[]));
    let sheet = |at: usize, offset: usize| {
        record(0x85, &[&(offset as u32).to_le_bytes(), &[0, 0, 4, 0], format!("{at:04}").as_bytes()])
    };
    let offset = start.len() + sheets * sheet(0, 0).len() + globals.len() + end.len();
    let list: Vec<u8> = (0..sheets).flat_map(|at| sheet(at, offset)).collect();
    [&start[..], &list, globals, &end, &start, cells, &end].concat()
}

pub fn build(globals: &[u8], sheets: usize, cells: &[u8]) -> Vec<u8> {
    container("Workbook", &stream(globals, sheets, cells))
}

pub fn record(kind: u16, fields: &[&[u8]]) -> Vec<u8> {
    let content = fields.concat();
    [&kind.to_le_bytes()[..], &(content.len() as u16).to_le_bytes(), &content].concat()
}

/// Returns the record of a cell in the first style.
pub fn cell(kind: u16, (row, column): (u16, u16), value: &[u8]) -> Vec<u8> {
    record(kind, &[&row.to_le_bytes(), &column.to_le_bytes(), &[0, 0], value])
}

pub fn text(text: &str) -> Vec<u8> {
    let units = crate::utf16(text);
    [&(units.len() as u16 / 2).to_le_bytes()[..], &[1], &units].concat()
}

/// Returns the records of a row of texts.
pub fn row(index: u16, texts: &[&str]) -> Vec<u8> {
    Vec::from_iter((0..).zip(texts).map(|(column, content)| cell(0x204, (index, column), &text(content)))).concat()
}
