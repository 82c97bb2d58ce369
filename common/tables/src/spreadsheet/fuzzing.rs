//! The fuzz target of the table reader.
//!
//! Compiled only for this crate's tests and with the feature `fuzzing`, which the workspace build never enables.

use fuzz::Target;
use workbooks::xlsx::Xlsx;
use workbooks::{ods, xls, xlsb};

use super::budget::FileReadBudget;
use super::{Field, ReadOptions, Table};

/// `input_count` is the number of generated inputs, and `allocated_bytes_max` is the fixed part of the allocation limit
/// for each. The reader's budget is only 1 MiB, so that small inputs reach it. The allocation limit is higher, because
/// a single binary record may still have 8 MiB.
pub const TARGETS: &[Target] = &[Target::new("tables-reader", read).input_count(2_000).allocated_bytes_max(16 << 20)];
/// The byte that separates the parts of a workbook in an input.
const SEPARATOR: u8 = b'~';

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Column {
    Id,
    Due,
}

impl Field for Column {
    const HEADERS: &'static [(Column, &'static [&'static str])] = &[(Column::Id, &["id"]), (Column::Due, &["due"])];
    const DATE_FIELDS: &'static [Column] = &[Column::Due];
    const ROWS_MAX: usize = 100;
}

/// Wraps the input in a valid container of the format that its first byte selects. Mutating a whole file would mostly
/// just break its checksums.
fn build_file(input: &[u8]) -> Vec<u8> {
    let Some((kind, content)) = input.split_first() else { return Vec::new() };
    let mut parts = content.splitn(4, |byte| *byte == SEPARATOR);
    let parts: [&[u8]; 4] = std::array::from_fn(|_| parts.next().unwrap_or_default());
    let [first, second, third, fourth] = &parts.map(String::from_utf8_lossy);
    match kind {
        b'X' => Xlsx { sheets: &[first], styles: second, texts: third, properties: fourth, ..Xlsx::default() }.build(),
        b'O' => ods::build(&[first, second]),
        // The arguments are the styles, the shared texts and the sheet.
        b'B' => xlsb::build(parts[1], parts[2], parts[0]),
        b'S' => xls::container("Workbook", content),
        _ => input.to_vec(),
    }
}

/// Reads the input as a table, and checks the reader's invariants. Returns whether the input was accepted.
fn read(input: &[u8]) -> bool {
    let table = match Table::<Column>::from_bytes_with_budget(
        &build_file(input),
        // No sheet is selected by name.
        &ReadOptions::for_sheet(None),
        &FileReadBudget::with_memory_mib(1),
    ) {
        Ok(table) => table,
        Err(error) => {
            assert!(!String::from(error).is_empty());
            return false;
        }
    };
    assert!(table.rows.len() <= Column::ROWS_MAX);
    for row in &table.rows {
        let cells = (0..row.width()).map(|index| row.cell(index));
        assert!(cells.filter(|cell| !cell.is_empty()).eq(row.filled_cells()), "{row:?}");
        assert!(row.filled_cells().all(|cell| cell == cell.trim()), "{row:?}");
    }
    // The closure declares every column unused.
    assert!(table.warnings_given_used_columns(|_| false).iter().all(|warning| !warning.contains(char::is_control)));
    let _ = table.parse_rows(|row| row.text(Column::Id).and(row.text(Column::Due)).map(drop));
    true
}

#[cfg(test)]
mod tests {
    use workbooks::xlsx;

    use super::*;

    fn input(kind: u8, parts: &[&[u8]]) -> Vec<u8> {
        [vec![kind], parts.join(&SEPARATOR)].concat()
    }

    fn xlsx_input() -> Vec<u8> {
        let rows = r#"<row r="3" hidden="1"><c r="A3" t="s"><v>1</v></c><c s="1"><f>1</f><v>46432.5</v></c></row>
            <row><c s="0"><v>7</v></c><c t="inlineStr"><is><t>_x000D_&#44032;</t></is></c><c t="b"><v>1</v></c></row>"#;
        let sheet = format!(r#"<sheetData>{}{rows}</sheetData><mergeCell ref="A3:A4"/>"#, xlsx::row(&["id", "due"]));
        let styles = br#"<numFmts><numFmt numFmtId="164" formatCode="000\-0"/><numFmt numFmtId="165" formatCode="[h]"/>
            </numFmts><cellXfs><xf numFmtId="164"/><xf numFmtId="22"/><xf numFmtId="165"/></cellXfs>"#;
        let texts = b"<si><t>a</t></si><si><r><t>b</t></r><rPh><t>c</t></rPh></si>";
        input(b'X', &[sheet.as_bytes(), styles, texts, br#"<workbookPr date1904="0"/>"#])
    }

    fn ods_input() -> Vec<u8> {
        let row = r#"<table-row><table-cell value-type="float" value="7" number-rows-spanned="2"><p>0<s c="2"/>7</p>
            </table-cell><table-cell value-type="time" time-value="PT09H30M00S"/></table-row>"#;
        let sheet = [&ods::row(&["id", "due"]), row, &ods::repeated("x", 3, 2)].concat();
        input(b'O', &[sheet.as_bytes(), ods::repeated("y", 60, 2).as_bytes()])
    }

    fn xlsb_input() -> Vec<u8> {
        let cells = [xlsb::record(0x12, &[&[0; 8]]), xlsb::record(0x0d, &[&[0; 4], &[2, 0, 2, 0]])].concat();
        let sheet = xlsb::sheet(&[xlsb::row(0, &["id", "due"]), xlsb::row(1, &[]), cells].concat());
        let format = xlsb::record(0x2c, &[&[164, 0], &xlsb::text("yy")]);
        let styles = [format, xlsb::record(0x269, &[]), xlsb::record(0x2f, &[&[0, 0, 164, 0]])].concat();
        input(b'B', &[&sheet, &styles, &xlsb::record(0x13, &[&[0], &xlsb::text("가")])])
    }

    fn xls_input() -> Vec<u8> {
        let globals = [
            xls::record(0xe0, &[&[0, 0, 14, 0]]),
            xls::record(0xfc, &[&[0; 8], &[2, 0, 8, 1, 0, b'a']]),
            xls::record(0x3c, &[&[1, 0, 0xac], &[0; 4]]),
        ];
        let cells = [
            xls::row(0, &["id", "due"]),
            xls::cell(0xfd, (1, 0), &[0; 4]),
            xls::cell(0xbd, (2, 0), &[2, 0, 2, 0, 0, 0, 6, 0, 2, 0, 1, 0]),
            xls::record(0xe5, &[&[1, 0, 1, 0, 2, 0, 0, 0, 0, 0]]),
        ];
        input(b'S', &[&xls::stream(&globals.concat(), 1, &cells.concat())])
    }

    #[test]
    fn the_table_reader_accepts_or_rejects_any_file() {
        let mut valid = vec![xlsx_input(), ods_input(), xlsb_input(), xls_input()];
        valid.extend([build_file(&ods_input()), build_file(&xls_input())]);
        valid.push("title\n\nid;due\n=\"01\";\"2027-02-14\n09:30\"\n합계;2;\n".into());
        valid.push("<table><tr><th>id<th>due<tr><td rowspan=2 colspan=1>&#44032;<td>1<br>2<tr><td>3</table>".into());
        fuzz::sweep(&TARGETS[0], &valid);
    }
}
