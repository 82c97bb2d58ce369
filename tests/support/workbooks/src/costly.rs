//! Files that try to make a reader take far more memory or time than their size suggests. None exceeds 32 MiB.

use crate::xlsx::{self, Xlsx};
use crate::{Costly, DUE, ods, xls, xlsb, zip};

const CELLS: Option<&str> = Some("MiB of cells");
const UNPACKED: Option<&str> = Some("MiB when unpacked");
const WORK: Option<&str> = Some("MiB of work");
const HEADER: [&str; 2] = ["id", "due"];
/// The length of a long text. Sixteen of them have 1 MiB.
const LONG: usize = 64 << 10;
/// A length above the limit for one row, text or tag.
const HUGE: usize = 9 << 20;

const fn file(name: &'static str, build: fn(usize) -> Vec<u8>, error: Option<&'static str>) -> Costly {
    Costly { name, build, error }
}

pub const FILES: &[Costly] = &[
    file("xlsx with many styles", many_styles, Some("styles: copy the values")),
    file("xlsx with a long format in many styles", long_format, None),
    file("xlsx with many fonts and defined names", fonts_and_names, None),
    file("xlsx with many shared texts", many_texts, Some("MiB of cells, texts and styles")),
    file("xlsx with a long shared text in many cells", long_text, CELLS),
    file("xlsx with many long cells", long_cells, CELLS),
    file("xlsx with a text of many runs", many_runs, Some("8 MiB in a text")),
    file("xlsx with many sheets that name one part", one_part, UNPACKED),
    file("xlsx with large other sheets", other_sheets, None),
    file("xlsx with overlapping merged cells", merged_cells, CELLS),
    file("xlsx with a far cell", far_cell, None),
    file("xlsx with a huge tag", huge_tag, Some("8 MiB in a text or tag")),
    file("xlsx with deep XML", deep_xml, Some("nested too deeply")),
    file("zip that declares many parts", declared_parts, Some("at most 65535 parts")),
    file("zip with a huge directory", huge_directory, Some("directory of its archive is too large")),
    file("ods with nested entities", entities, None),
    file("ods with repeated cells", repeated_cells, CELLS),
    file("ods with repeated cells in other sheets", repeated_sheets, None),
    file("ods with runs of spaces", spaces, WORK),
    file("xlsb that declares a huge record", huge_record, Some("8 MiB in a record")),
    file("xlsb with a long shared text in many cells", xlsb_long_text, CELLS),
    file("xls with a long shared text in many cells", xls_long_text, CELLS),
    file("xls with many sheets that name one offset", one_offset, UNPACKED),
    file("xls with a far cell", xls_far_cell, None),
    file("xls with a loop of sectors", sector_loop, Some("cannot be read as xls")),
    file("csv with empty cells", empty_cells, None),
    file("csv with one line of separators", separators, Some("at most 16384 columns")),
    file("csv with a wide header and short rows", wide_header, Some("rows times columns")),
    file("csv with a long header", long_header, WORK),
    file("csv with an open quotation mark", open_quote, Some("8 MiB in a row")),
    file("html with a long cell that spans many rows", spans, CELLS),
    file("html with a long text", long_html_text, Some("8 MiB in a text")),
    file("html with many attributes", many_html_attributes, None),
    file("html with many tables", many_tables, Some("at most 1000 sheets")),
];

/// Returns the cells of a sheet with the header, one valid row and these rows.
fn table(rows: &str) -> String {
    ["<sheetData>", &xlsx::row(&HEADER), &xlsx::row(&["a", DUE]), rows, "</sheetData>"].concat()
}

fn with_sheet(content: &str) -> Vec<u8> {
    Xlsx { sheets: &[content], ..Xlsx::default() }.build()
}

fn with_styles(styles: &str) -> Vec<u8> {
    Xlsx { sheets: &[&table("")], styles, ..Xlsx::default() }.build()
}

fn long() -> String {
    "x".repeat(LONG)
}

fn many_styles(mib: usize) -> Vec<u8> {
    with_styles(&format!("<cellXfs>{}</cellXfs>", "<xf/>".repeat(12_000 * mib)))
}

fn long_format(mib: usize) -> Vec<u8> {
    let (format, styles) = (long(), r#"<xf numFmtId="164"/>"#.repeat(250 * mib));
    with_styles(&format!(
        r#"<numFmts><numFmt numFmtId="164" formatCode="{format}"/></numFmts><cellXfs>{styles}</cellXfs>"#
    ))
}

fn fonts_and_names(mib: usize) -> Vec<u8> {
    let properties = &r#"<definedName name="n">A1</definedName>"#.repeat(1_000 * mib);
    let styles = &format!("<fonts>{}</fonts>", "<font/>".repeat(1_000 * mib));
    Xlsx { properties, sheets: &[&table("")], styles, ..Xlsx::default() }.build()
}

fn many_texts(mib: usize) -> Vec<u8> {
    let texts = &format!("<si><t>{}</t></si>", "x".repeat(4_096)).repeat(257 * mib);
    Xlsx { sheets: &[&table("")], texts, ..Xlsx::default() }.build()
}

fn long_text(mib: usize) -> Vec<u8> {
    let rows = format!("<row>{}</row>", r#"<c t="s"><v>0</v></c>"#.repeat(16)).repeat(10 * mib);
    Xlsx { sheets: &[&table(&rows)], texts: &format!("<si><t>{}</t></si>", long()), ..Xlsx::default() }.build()
}

fn long_cells(mib: usize) -> Vec<u8> {
    with_sheet(&table(&xlsx::row(&[long().as_str(); 16]).repeat(mib + 1)))
}

fn many_runs(_: usize) -> Vec<u8> {
    let runs = format!("<r><t>{}</t></r>", long()).repeat(HUGE / LONG);
    with_sheet(&table(&format!("<row><c><is>{runs}</is></c></row>")))
}

fn one_part(mib: usize) -> Vec<u8> {
    Xlsx { sheets: &[&table(""), &" ".repeat(mib << 14)], aliases: 998, ..Xlsx::default() }.build()
}

fn other_sheets(mib: usize) -> Vec<u8> {
    let other = format!("<sheetData>{}</sheetData>", xlsx::row(&["x"; 5]).repeat(300 * mib));
    Xlsx { sheets: &[&table(""), &other], aliases: 3 * mib, ..Xlsx::default() }.build()
}

fn merged_cells(mib: usize) -> Vec<u8> {
    let rows = xlsx::row(&[&"x".repeat(500)]).repeat(1_000);
    with_sheet(&(table(&rows) + &r#"<mergeCell ref="A3:A1048576"/>"#.repeat(100 * mib)))
}

fn far_cell(_: usize) -> Vec<u8> {
    with_sheet(&format!(r#"<dimension ref="A1:XFD1048576"/>{}"#, table(r#"<row><c r="IV1048576"><v>1</v></c></row>"#)))
}

fn huge_tag(_: usize) -> Vec<u8> {
    with_sheet(&table(&format!("<row {}/>", r#"a="" "#.repeat(HUGE / 5))))
}

fn deep_xml(mib: usize) -> Vec<u8> {
    with_sheet(&table(&"<a>".repeat(10_000 * mib)))
}

fn declared_parts(mib: usize) -> Vec<u8> {
    let start = (mib << 16) as u64;
    let numbers = [start - 1, start - 1, 46 * start, start].map(u64::to_le_bytes).concat();
    let end = [&b"PK\x06\x06"[..], &44_u64.to_le_bytes(), &[45, 0, 45, 0], &[0; 8], &numbers].concat();
    let locator = [&b"PK\x06\x07"[..], &[0; 4], &(start + 4).to_le_bytes(), &[1, 0, 0, 0]].concat();
    let old_end = [&b"PK\x05\x06"[..], &[0; 4], &[0xff; 12], &[0; 2]].concat();
    [&b"PK\x03\x04"[..], &vec![0; start as usize - 4], b"PK\x01\x02", &end, &locator, &old_end].concat()
}

fn huge_directory(_: usize) -> Vec<u8> {
    let names: Vec<String> = (0..HUGE / 60_000).map(|at| format!("{at}{}", "x".repeat(60_000))).collect();
    zip(&Vec::from_iter(names.iter().map(|name| (name.as_str(), &[][..]))))
}

fn ods_table() -> String {
    ods::row(&HEADER) + &ods::row(&["a", DUE])
}

fn entities(_: usize) -> Vec<u8> {
    let declared: String =
        (1..30).map(|at| format!(r#"<!ENTITY e{at} "{}">"#, format!("&e{};", at - 1).repeat(10))).collect();
    let rows = ods_table() + &ods::row(&["&e29;", DUE]);
    let content = format!(r#"<!DOCTYPE d [<!ENTITY e0 "x">{declared}]><d><table name="S">{rows}</table></d>"#);
    zip(&[("content.xml", content.as_bytes())])
}

fn repeated_cells(_: usize) -> Vec<u8> {
    ods::build(&[&(ods_table() + &ods::repeated("x", 90_000, 256))])
}

fn repeated_sheets(mib: usize) -> Vec<u8> {
    let (table, other) = (ods_table(), ods::repeated("x", 100_000, 100));
    ods::build(&[vec![table.as_str()], vec![other.as_str(); 3 * mib]].concat())
}

fn spaces(mib: usize) -> Vec<u8> {
    let cell = r#"<table-cell value-type="float" value="1"><p><s c="1000000"/></p></table-cell>"#;
    ods::build(&[&(ods_table() + &format!("<table-row>{cell}</table-row>").repeat(100 * mib))])
}

fn huge_record(_: usize) -> Vec<u8> {
    xlsb::build(&[], &[0x13, 0xff, 0xff, 0xff, 0x7f], &xlsb::sheet(&xlsb::row(0, &HEADER)))
}

fn xlsb_long_text(mib: usize) -> Vec<u8> {
    let cells = xlsb::record(0x12, &[&[0; 8]]).repeat(16);
    let rows = (1..10 * mib as u32).flat_map(|at| [xlsb::row(at, &[]), cells.clone()].concat());
    let sheet = xlsb::sheet(&Vec::from_iter(xlsb::row(0, &HEADER).into_iter().chain(rows)));
    xlsb::build(&[], &xlsb::record(0x13, &[&[0], &xlsb::text(&long())]), &sheet)
}

fn xls_long_text(mib: usize) -> Vec<u8> {
    let texts = xls::record(0xfc, &[&[0xff; 8], &xls::text(&"x".repeat(32_000))]);
    let cells = (1..50 * mib as u16).flat_map(|at| xls::cell(0xfd, (at, 0), &[0; 4]));
    xls::build(&texts, 1, &Vec::from_iter(xls::row(0, &HEADER).into_iter().chain(cells)))
}

fn one_offset(mib: usize) -> Vec<u8> {
    xls::build(&[], 1_000, &xls::record(0xec, &[&[0; 8_000]]).repeat(2 * mib))
}

fn xls_far_cell(_: usize) -> Vec<u8> {
    let far = xls::cell(0x203, (65_535, 255), &1_f64.to_le_bytes());
    xls::build(&[], 1, &[xls::row(0, &HEADER), xls::row(1, &["a", DUE]), far].concat())
}

/// The first sector of the directory names itself as its successor.
fn sector_loop(mib: usize) -> Vec<u8> {
    let mut file = xls_far_cell(mib);
    let number = |at: usize| u32::from_le_bytes(*file[at..].first_chunk().expect("a header"));
    let (directory, table) = (number(48), number(76));
    let entry = 512 * (1 + table as usize) + 4 * directory as usize;
    file[entry..entry + 4].copy_from_slice(&directory.to_le_bytes());
    file
}

fn empty_cells(mib: usize) -> Vec<u8> {
    let rows: String = (0..7 * mib).map(|at| format!("id-{at},{DUE}{}\n", ",".repeat(16_382))).collect();
    format!("id,due\n{rows}").into()
}

fn separators(mib: usize) -> Vec<u8> {
    format!("id,due\n{}", ",".repeat(120_000 * mib)).into()
}

fn wide_header(_: usize) -> Vec<u8> {
    let header: String = (0..4_000).map(|at| format!(",c{at}")).collect();
    format!("id,due{header}\n{}", "a\n".repeat(10_000)).into()
}

fn long_header(mib: usize) -> Vec<u8> {
    format!("id,due,{}\n{}", long(), format!("a,{DUE},x\n").repeat(300 * mib)).into()
}

fn open_quote(_: usize) -> Vec<u8> {
    format!("id,due\n\"{}", "x".repeat(HUGE)).into()
}

fn spans(mib: usize) -> Vec<u8> {
    format!("<table><tr><td>id<td>due<tr><td rowspan=65535>{}{}</table>", long(), "<tr><td>x".repeat(100 * mib)).into()
}

fn long_html_text(_: usize) -> Vec<u8> {
    format!("<table><tr><td>id<td>due<tr><td>{}</table>", "x".repeat(HUGE)).into()
}

fn many_html_attributes(mib: usize) -> Vec<u8> {
    let attributes: String = (0..10_000 * mib).map(|number| format!(" a{number}")).collect();
    format!("<table><tr><td>id<td>due<tr><td{attributes}>a<td>{DUE}</table>").into()
}

fn many_tables(mib: usize) -> Vec<u8> {
    "<table><td>x</table>".repeat(1_000 * mib).into()
}
