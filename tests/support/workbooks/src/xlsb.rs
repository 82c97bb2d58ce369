//! Builds xlsb files with one sheet.

/// Returns a file with these records in the parts of the styles, the shared texts and the sheet.
pub fn build(styles: &[u8], texts: &[u8], sheet: &[u8]) -> Vec<u8> {
    let relation = crate::xlsx::relation(0, "worksheet", "worksheets/0.bin");
    crate::zip(&[
        ("xl/workbook.bin", &record(0x9c, &[&[0; 8], &text("r0"), &text("S0")])),
        ("xl/_rels/workbook.bin.rels", format!("<Relationships>{relation}</Relationships>").as_bytes()),
        ("xl/styles.bin", styles),
        ("xl/sharedStrings.bin", texts),
        ("xl/worksheets/0.bin", sheet),
    ])
}

pub fn record(kind: usize, fields: &[&[u8]]) -> Vec<u8> {
    let content = fields.concat();
    [varint(kind), varint(content.len()), content].concat()
}

pub fn text(text: &str) -> Vec<u8> {
    let units = crate::utf16(text);
    [&(units.len() as u32 / 2).to_le_bytes()[..], &units].concat()
}

/// Returns the records of a row of texts.
pub fn row(index: u32, texts: &[&str]) -> Vec<u8> {
    let cell = |(column, content): (u32, &&str)| record(0x06, &[&column.to_le_bytes(), &[0; 4], &text(content)]);
    record(0x00, &[&index.to_le_bytes()]).into_iter().chain((0..).zip(texts).flat_map(cell)).collect()
}

/// Returns the records of a sheet with these rows.
pub fn sheet(rows: &[u8]) -> Vec<u8> {
    [&record(0x91, &[]), rows, &record(0x92, &[])].concat()
}

fn varint(number: usize) -> Vec<u8> {
    if number < 0x80 { vec![number as u8] } else { [vec![number as u8 | 0x80], varint(number >> 7)].concat() }
}
