//! Reads small files in each format.

use workbooks::xlsx::Xlsx;
use workbooks::{xls, xlsb, zip};

use super::{Field, ReadOptions, Table};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Column {
    Id,
    Value,
}

impl Field for Column {
    const HEADERS: &'static [(Column, &'static [&'static str])] = &[(Column::Id, &["id"]), (Column::Value, &["value"])];
    const DATE_FIELDS: &'static [Column] = &[Column::Value];
    const ROWS_MAX: usize = 100;
}

/// Returns the rows as `id=value`, followed by the warnings.
fn read_sheet(bytes: impl AsRef<[u8]>, sheet: Option<&str>) -> Result<Vec<String>, String> {
    let table = Table::<Column>::from_bytes(bytes.as_ref(), &ReadOptions::for_sheet(sheet))?;
    table.require_columns(&[Column::Id, Column::Value])?;
    let rows = table.parse_rows(|row| Ok(format!("{}={}", row.text(Column::Id)?, row.text(Column::Value)?)))?;
    Ok([rows, table.warnings_given_used_columns(|column| column.field.is_some())].concat())
}

fn read(bytes: impl AsRef<[u8]>) -> Vec<String> {
    read_sheet(bytes, None).expect("a table")
}

#[track_caller]
fn assert_rejected(bytes: impl AsRef<[u8]>, expected: &str) {
    let error = read_sheet(bytes, None).expect_err(expected);
    assert!(error.contains(expected), "{expected}: {error}");
}

/// Builds a workbook from the content of its sheets. The styles 1 to 3 are patterns, and shared text 0 has 1 MiB.
fn xlsx(sheets: &[&str]) -> Vec<u8> {
    xlsx_with("", sheets)
}

fn xlsx_with(properties: &str, sheets: &[&str]) -> Vec<u8> {
    let styles = r#"<numFmts><numFmt numFmtId="164" formatCode="00000"/>
        <numFmt numFmtId="165" formatCode="000\-0000\-0000"/><numFmt numFmtId="166" formatCode="&quot;CP&quot;00"/>
        </numFmts><cellXfs><xf numFmtId="0"/><xf numFmtId="164"/><xf numFmtId="165"/><xf numFmtId="166"/></cellXfs>"#;
    let texts = &format!("<si><t>{}</t></si>", "x".repeat(1 << 20));
    Xlsx { properties, sheets, styles, texts, ..Xlsx::default() }.build()
}

/// Returns the content of a sheet with the header and these rows.
fn sheet(rows: &str) -> String {
    let header = r#"<row><c t="str"><v>id</v></c><c t="str"><v>value</v></c></row>"#;
    format!("<sheetData>{header}{rows}</sheetData>")
}

fn ods(rows: &str) -> Vec<u8> {
    workbooks::ods::build(&[&(workbooks::ods::row(&["id", "value"]) + rows)])
}

#[test]
fn xlsx_keeps_displayed_codes_and_reports_what_is_not_visible() {
    let rows = sheet(
        r#"<row><c s="1"><v>7</v></c><c s="2"><v>1012345678</v></c></row><row hidden="1"><c s="3"><v>123</v></c></row>
        <row><c s="1"><v>1.5</v></c><c><f>1+1</f><v>2</v></c><c><v>9</v></c></row>"#,
    );
    let merged = format!(r#"{rows}<mergeCells><mergeCell ref="B2:B3"/></mergeCells>"#);
    assert_eq!(
        read(xlsx(&["<sheetData><row><c><v>1</v></c></row></sheetData>", &merged, "<sheetData/>"])),
        [
            "00007=010-1234-5678",
            "CP123=010-1234-5678",
            "1.5=2",
            r#"only the sheet "S1" is read, not ["S0"]"#,
            "hidden or filtered rows are read like all others: 3",
            "columns that are not used: column C",
        ]
    );
    let two = xlsx(&[&rows, &sheet("<row><c><v>1</v></c></row>")]);
    assert_rejected(&two, r#"["S0", "S1"] with --sheet"#);
    assert_eq!(read_sheet(&two, Some("s1")).expect("chosen"), ["1="]);
}

#[test]
fn xlsx_cells_without_their_value_are_rejected() {
    for (cell, expected) in [
        ("<c><v>8801234567890120</v></c>", "row 2: id: expected all digits"),
        ("<c><f>1+1</f></c>", "the formula has no result"),
        (r#"<c t="e"><v>#N/A</v></c>"#, "error #N/A"),
    ] {
        assert_rejected(xlsx(&[&sheet(&format!("<row>{cell}</row>"))]), expected);
    }
}

#[test]
fn the_placeholder_of_a_formula_is_not_its_result() {
    let uncalculated = r#"<calcPr fullCalcOnLoad="1"/>"#;
    for (cell, expected) in [("<c><f>A1</f><v>0</v></c>", "1=0"), (r#"<c t="str"><f>A1</f><v/></c>"#, "1=")] {
        let rows = sheet(&format!("<row><c><v>1</v></c>{cell}</row>"));
        assert_rejected(xlsx_with(uncalculated, &[&rows]), "the formula has no result");
        assert_eq!(read(xlsx_with(r#"<calcPr calcId="1"/>"#, &[&rows])), [expected]);
    }
    let rows = sheet("<row><c><v>0</v></c><c><f>1+1</f><v>2</v></c></row>");
    assert_eq!(read(xlsx_with(uncalculated, &[&rows])), ["0=2"]);
}

#[test]
fn the_zero_of_apache_poi_is_not_a_result() {
    let file = |cell: &str| xlsx(&[&sheet(&format!("<row><c><v>1</v></c>{cell}</row>"))]);
    assert_rejected(file("<c><f>A1</f><v>0.0</v></c>"), "the formula has no result");
    assert_eq!(read(file("<c><v>0.0</v></c>")), ["1=0"]);
    assert_eq!(read(file("<c><f>A1</f><v>1.0</v></c>")), ["1=1"]);
    assert_eq!(read(file(r#"<c t="str"><f>TEXT(0,"0.0")</f><v>0.0</v></c>"#)), ["1=0.0"]);
}

#[test]
fn an_xls_column_whose_formulas_all_give_an_empty_text_is_rejected() {
    let empty_text = [3, 0, 0, 0, 0, 0, 0xff, 0xff];
    let file = |last_result: [u8; 8]| {
        let formulas = [xls::cell(0x06, (1, 1), &empty_text), xls::cell(0x06, (2, 1), &last_result)];
        xls::build(&[], 1, &[xls::row(0, &["id", "value"]), xls::row(1, &["a"]), formulas.concat()].concat())
    };
    assert_rejected(file(empty_text), "row 2: value: the formula has no result");
    assert_eq!(read(file(5_f64.to_le_bytes()))[..2], ["a=", "=5"]);
}

#[test]
fn an_xls_column_whose_formulas_all_give_zero_is_rejected() {
    let file = |last_result: f64| {
        let formula = |position, result: f64| xls::cell(0x06, position, &result.to_le_bytes());
        let cells =
            [xls::row(0, &["id", "value"]), formula((1, 0), 1.0), formula((1, 1), 0.0), formula((2, 1), last_result)];
        xls::build(&[], 1, &cells.concat())
    };
    assert_rejected(file(0.0), "row 2: value: the formula has no result");
    assert_eq!(read(file(5.0))[..2], ["1=0", "=5"]);
}

#[test]
fn xls_and_ods_keep_the_leading_zeros_of_a_format() {
    let styles = [xls::record(0x41e, &[&[164, 0], &xls::text("00000")]), xls::record(0xe0, &[&[0, 0, 164, 0]])];
    let cells = [xls::row(0, &["id", "value"]), xls::cell(0x203, (1, 0), &6_236_f64.to_le_bytes())];
    assert_eq!(read(xls::build(&styles.concat(), 1, &cells.concat()))[0], "06236=");
    let row = r#"<table-row><table-cell value-type="float" value="21234567"><p>(02) 123-4567</p></table-cell>
        <table-cell value-type="float" value="0.054"><p>0.05</p></table-cell></table-row>"#;
    assert_eq!(read(ods(row)), ["(02) 123-4567=0.054"]);
}

#[test]
fn exported_texts_are_read_back_unchanged() {
    use crate::csv_file::{BYTE_ORDER_MARK, encode_rows, escape_for_excel};

    let long = ["\"".repeat(600), "\"&\"🎁".repeat(200)];
    for text in ["mar-1", "TRUE", "007", "=\"a\"&\"b\"", "두 줄,\n축하", &long[0], &long[1]] {
        let lines = encode_rows([["id", "value"].map(str::to_owned), ["1", text].map(escape_for_excel)]);
        assert_eq!(read([BYTE_ORDER_MARK, &lines.expect("written")].concat()), [format!("1={text}")]);
    }
    assert_eq!(escape_for_excel(&"x".repeat(256)), format!("=\"{}\"&\"x\"", "x".repeat(255)));
}

#[test]
fn an_element_with_alternatives_is_read_once() {
    let twice = |element: &str| {
        let alternatives = format!("<mc:Choice>{element}</mc:Choice><mc:Fallback>{element}</mc:Fallback>");
        format!("<mc:AlternateContent>{alternatives}</mc:AlternateContent>")
    };
    let styles = &format!(r#"<cellXfs>{}<xf numFmtId="3"/></cellXfs>"#, twice(r#"<xf numFmtId="14"/>"#));
    let texts = &format!("<si>{}</si>", twice(&twice("<r><t>Kim</t></r>")));
    let rows = sheet(r#"<row><c t="s"><v>0</v></c><c s="1"><v>5000</v></c></row>"#);
    assert_eq!(read(Xlsx { sheets: &[&rows], styles, texts, ..Xlsx::default() }.build()), ["Kim=5000"]);
}

#[test]
fn a_code_is_formatted_by_the_first_section_of_its_format() {
    let rows = sheet("<row><c><v>7</v></c></row>");
    for (format, expected) in [("00000;@", "00007="), (r"00\;00;\-0", "00;07="), ("0;000", "7=")] {
        let formats = format!(r#"<numFmts><numFmt numFmtId="164" formatCode="{format}"/></numFmts>"#);
        let styles = &format!(r#"{formats}<cellXfs><xf numFmtId="164"/></cellXfs>"#);
        assert_eq!(read(Xlsx { sheets: &[&rows], styles, ..Xlsx::default() }.build()), [expected]);
    }
}

#[test]
fn a_day_number_is_rejected_if_the_workbook_counts_from_1904() {
    let rows = sheet("<row><c><v>1</v></c><c><v>46432</v></c></row>");
    assert_eq!(read(xlsx(&[&rows])), ["1=46432"]);
    assert_rejected(xlsx_with(r#"<workbookPr date1904="1"/>"#, &[&rows]), "row 2: its date is a bare number");
}

#[test]
fn ods_is_read_like_xlsx() {
    let rows = r#"<table-row><table-cell value-type="float" value="7" number-rows-spanned="2"><p>007</p></table-cell>
        <table-cell value-type="date" date-value="2030-03-01T18:00:00"><p>3/1</p></table-cell></table-row>
        <table-row visibility="filter"><covered-table-cell/><table-cell value-type="time" time-value="PT09H30M00S"/>
        <table-cell number-columns-repeated="16000"/></table-row><table-row number-rows-repeated="1000000"/>
        <table-row><table-cell value-type="float" value="4500"><p>4,500</p></table-cell><table-cell>
        <annotation><p>note</p></annotation><p>a<s c="2"/>&amp;<span>b</span></p><p>c</p></table-cell></table-row>"#;
    let hidden = "hidden or filtered rows are read like all others: 3";
    assert_eq!(read(ods(rows)), ["007=2030-03-01 18:00:00", "007=09:30:00", "4500=a  &b\nc", hidden]);
    assert_rejected(ods(r#"<table-row><table-cell formula="of:=1+1"/></table-row>"#), "the formula has no result");
}

#[test]
fn xls_and_xlsb_are_read_with_a_warning() {
    for (bytes, format) in
        [(&include_bytes!("samples/list.xls")[..], "xls"), (include_bytes!("samples/list.xlsb"), "xlsb")]
    {
        let rows = read(bytes);
        assert_eq!(rows[..2], ["가=2030-03-01 18:00:00", "가=4500"], "{format}");
        assert!(rows[2].starts_with(&format!("in an {format} file")), "{rows:?}");
    }
}

#[test]
fn a_web_page_is_read_like_a_workbook() {
    let page = r#"<html><style>td > b { x: "<td>" }</style><table><tr><td>Report</table><!-- <table> -->
        <TABLE><tr><th>id<th>value<tr><td rowspan="2" title="a>b">007</td><td>a &amp;
        <b>b</b>&nbsp;&#44032;<br/>1 < 2 R&D</td><tr style="display: none"><td>c</TABLE>"#;
    let warnings =
        [r#"only the sheet "table 2" is read, not ["table 1"]"#, "hidden or filtered rows are read like all others: 3"];
    assert_eq!(read(page), [["007=a & b\u{a0}가\n1 < 2 R&D", "007=c"], warnings].concat());
    let noted = "<table><tr><td>id<td>value<tr><td>1<td><comment>a <b>note</b></comment>Kim<script>1</script></table>";
    assert_eq!(read(noted), ["1=Kim"]);
    assert_rejected("<table><tr><td>id<td>value<tr><td>1", "ends inside a table");
    assert_rejected("<table><tr><td>id<td>value<tr><td>1<td><VIP> Kim</table>", "row 2: a cell has the unknown tag");
}

#[test]
fn no_text_of_a_web_page_is_changed_silently() {
    let page = |cell: &str| format!("<table><tr><td>id<td>value<tr><td>1<td>{cell}</td></table>");
    assert_eq!(read(page("Ren&eacute;&hearts; &rarr; &#x1F381; &amp;lt;")), ["1=René♥ → 🎁 &lt;"]);
    assert_eq!(read(page(r#"<a href="?a&copy">a</a><!-- b --><![if c]>d<![endif]>"#)), ["1=ad"]);
    assert_rejected(page("?a=1&currency=KRW"), "row 2: a cell has an entity without its semicolon");
    for cell in ["I </3 Mondays", "what <?> is it", "a <?b c?>"] {
        assert_rejected(page(cell), "row 2: a cell has the unknown tag");
    }
}

#[test]
fn a_web_page_is_read_in_the_charset_that_it_declares() {
    let page = |head: &str, text: &str| {
        let page = format!("{head}<table><tr><td>id<td>value<tr><td>a<td>{text}</table>");
        encoding_rs::EUC_KR.encode(&page).0.into_owned()
    };
    for head in [
        r#"<meta charset="euc-kr">"#,
        r#"<META http-equiv=Content-Type content="text/html; CHARSET=ks_c_5601-1987">"#,
        "<?xml version='1.0' encoding='MS949'?>",
    ] {
        // Without a declaration, this text is taken for windows-1252.
        assert_eq!(read(page(head, "1등")), ["a=1등"], "{head}");
    }
    // A page's template may declare another charset than its program writes.
    assert_eq!(read(page("<meta charset=utf-8>", "김보신")), ["a=김보신"]);
    assert_eq!(read("<meta charset=euc-kr><table><tr><td>id<td>value<tr><td>a<td>보신</table>"), ["a=보신"]);
}

#[test]
fn other_formats_are_named() {
    assert_rejected("%PDF-1.7", "a PDF file");
    assert_rejected("<?xml version=\"1.0\"?><Workbook><Table>", "XML Spreadsheet 2003");
    assert_rejected("MIME-Version: 1.0\n", "MHTML");
    assert_rejected(zip(&[("list.csv", b"id,value")]), "a zip archive");
    assert_rejected(b"\xd0\xcf\x11\xe0", "without a password");
    assert_rejected(b"i\0d\0", "UTF-16 with a byte order mark");
}

#[test]
fn a_cut_off_workbook_is_read_only_if_no_row_can_be_missing() {
    let content = |end: &str| format!(r#"<document><table name="S">{}{end}"#, workbooks::ods::row(&["id", "value"]));
    let media_type = &b"application/vnd.oasis.opendocument.spreadsheet"[..];
    let file = |end: &str| zip(&[("mimetype", media_type), ("content.xml", content(end).as_bytes())]);
    assert!(read(file("</table>")).is_empty());
    assert_rejected(file(""), "a part ends inside an element");
    assert_rejected(&file("</table></document>")[..150], "cannot be read as ods");
}

#[test]
fn a_password_is_named() {
    assert_rejected(xls::container("EncryptedPackage", b""), "it has a password");
    assert_rejected(xls::build(&xls::record(0x2f, &[&[0; 6]]), 1, &[]), "it has a password");
    let manifest = "<manifest><file-entry><encryption-data/></file-entry></manifest>";
    assert_rejected(zip(&[("META-INF/manifest.xml", manifest.as_bytes())]), "it has a password");
}

#[test]
fn sizes_are_limited() {
    assert_eq!(read(format!("id,value\n{}", "1,2\n".repeat(100))).len(), 100);
    assert_rejected(format!("id,value\n{}", "1,2\n".repeat(101)), "at most 100 rows");
    assert_rejected(format!("id,value\n{}", ",".repeat(16_384)), "at most 16384 columns");
    assert_rejected(xlsx(&[&sheet(r#"<row><c r="XFD1048576"><v>1</v></c></row>"#)]), "the cell XFD1048576");
    assert_eq!(read(xlsx(&[&sheet(r#"<row><c r="A1048576"><v>1</v></c></row>"#)])), ["1="]);
    let shared = |count: usize| format!("<row>{}</row>", r#"<c t="s"><v>0</v></c>"#.repeat(count));
    assert_rejected(xlsx(&[&sheet(&shared(9))]), "row 2: expected at most 8 MiB in a row");
    assert_rejected(xlsx(&[&sheet(&shared(4).repeat(64))]), "at most 256 MiB of cells");
    assert_rejected(xlsx(&["<sheetData/>"; 1_001]), "at most 1000 sheets");
    let repeated = |rows: u32, columns: u32| ods(&workbooks::ods::repeated("1", rows, columns));
    assert_rejected(repeated(u32::MAX, 1), "at most 100 rows");
    assert_rejected(repeated(1, u32::MAX), "at most 256 columns");

    // The unpacked size is 24 bytes into an entry of the archive's directory.
    let mut large = ods("");
    let entry = large.windows(4).position(|bytes| bytes == b"PK\x01\x02").expect("an entry");
    large[entry + 24..entry + 28].copy_from_slice(&(513_u32 << 20).to_le_bytes());
    assert_rejected(large, "at most 512 MiB when unpacked");
}

#[test]
fn xlsx_texts_are_read_from_their_runs() {
    let texts = r#"<si/><si><r><t xml:space="preserve">a </t></r><r><t> b_x000A_c_xD83C__xDF81_ </t></r>
        <rPh><t>guide</t></rPh></si>"#;
    let rows = sheet(
        r#"<row><c t="s"><v>1</v></c><c t="inlineStr"><is><t>_x005F_x0041_ &amp; _x1</t></is></c></row>
        <row><c t="s"><v>0</v></c><c t="b"><v>1</v></c></row><row><c><v>text</v></c><c t="str"><f>""</f><v/></c></row>"#,
    );
    let file = |rows: &str| Xlsx { sheets: &[rows], texts, ..Xlsx::default() }.build();
    assert_eq!(read(file(&rows)), ["a b\nc🎁=_x0041_ & _x1", "=TRUE", "text="]);
    assert_rejected(file(&sheet(r#"<row><c t="s"><v>2</v></c></row>"#)), "the text of a cell is missing");
}

#[test]
fn a_long_sheet_is_read_whatever_other_sheets_come_first() {
    let rows = |text: &str| workbooks::xlsx::row(&[text, "1"]).repeat(60);
    let (other, table) = (format!("<sheetData>{}</sheetData>", rows("x")), sheet(&rows("a")));
    assert_eq!(read(xlsx(&[&other, &table, &other]))[..60], ["a=1"; 60]);
    assert_eq!(read_sheet(xlsx(&[&table, &table]), Some("S1")).expect("chosen"), ["a=1"; 60]);
    // The only sheet is read to its end, because its columns can be named by their letters.
    let only = format!("<sheetData>{}{}</sheetData>", workbooks::xlsx::row(&["title"]), rows("x"));
    let only = Table::<Column>::from_bytes(&xlsx(&[&only]), &ReadOptions::for_sheet(None));
    assert_eq!(only.map(|table| table.rows.len()), Ok(60));
}

#[test]
fn xls_cells_are_read_in_any_order() {
    // The shared text has a run of a font. It continues in UTF-16, with a surrogate pair in two records.
    let texts = [
        xls::record(0xfc, &[&[0; 8], &[3, 0, 8, 1, 0, b'a']]),
        xls::record(0x3c, &[&[1, 0x3c, 0xd8]]),
        xls::record(0x3c, &[&[1, 0x81, 0xdf], &[0; 4], &xls::text("둘")]),
    ];
    let chart = [xls::record(0x809, &[&[0, 6]]), xls::row(1, &["chart"]), xls::record(0x0a, &[])];
    let cells = [
        xls::cell(0xfd, (1, 1), &[1, 0, 0, 0]),
        // 7 as an integer, and 1.5 as 150 hundredths.
        xls::cell(0xbd, (3, 0), &[30, 0, 0, 0, 0, 0, 0x5b, 2, 0, 0, 1, 0]),
        xls::cell(0xfd, (1, 0), &[0; 4]),
        chart.concat(),
        xls::cell(0x06, (2, 0), &[0, 0, 0, 0, 0, 0, 0xff, 0xff]),
        xls::record(0x207, &[&xls::text("result")]),
        xls::cell(0x205, (2, 1), &[1, 0]),
        xls::row(0, &["id", "value"]),
    ];
    assert_eq!(read(xls::build(&texts.concat(), 1, &cells.concat()))[..3], ["a🎁=둘", "result=TRUE", "7=1.5"]);
}

#[test]
fn an_old_xls_file_is_read_in_its_code_page() {
    let globals = [xls::record(0x809, &[&[0, 5]]), xls::record(0x42, &[&949_u16.to_le_bytes()])].concat();
    let text = |position, bytes: &[u8]| xls::cell(0x204, position, &[&[bytes.len() as u8, 0], bytes].concat());
    let cells = [text((0, 0), b"id"), text((0, 1), b"value"), text((1, 0), b"\xb0\xa1")].concat();
    assert_eq!(read(xls::container("Book", &xls::stream(&globals, 1, &cells)))[0], "가=");
}

#[test]
fn xlsb_cells_may_follow_each_other_without_a_column() {
    let cells = [xlsb::record(0x0c, &[&[0; 4]]), xlsb::record(0x10, &[&[0; 4], &2.5_f64.to_le_bytes()])].concat();
    let rows = [xlsb::row(0, &["id", "value"]), xlsb::row(1, &[]), cells].concat();
    assert_eq!(read(xlsb::build(&[], &[], &xlsb::sheet(&rows)))[0], "=2.5");
    let unfinished = [xlsb::record(0x91, &[]), rows].concat();
    assert_rejected(xlsb::build(&[], &[], &unfinished), "it ends inside a sheet");
}

#[test]
fn rows_that_are_not_records_are_rejected() {
    for label in ["총계", "합 계", "계", "Grand Total", "1층 소계", "VIP Total", "A 요약", "합계(3건)"] {
        assert_rejected(format!("value,id\n1,a\n2,{label}"), "row 3: it holds sums");
    }
    assert_eq!(read("id,value\n계단석,total\norder-total,1\nID,Value"), ["계단석=total", "order-total=1"]);
    for cells in ["합계,", "Total,총 3건", "Total,\"₩4,500\"", "Total,-", "Total,4.5E+09", ",합계"] {
        assert_rejected(format!("id,value\n1,a\n{cells}"), "row 3: it holds sums");
    }
    let warning = "rows with a word for a total are read like all others: 2, 3, 4";
    let rows = read("value,id\n계,kim-1\n20300301,total\n010-1234-5678,sum");
    assert_eq!(rows, ["kim-1=계", "total=20300301", "sum=010-1234-5678", warning]);
    assert_rejected("id,value\n1,a\nvalue,id\nb,2", "row 3: it is a second header");
    assert_rejected("id,value,Value\n1,a,a\n2,b,c", "both mean value, and differ in row 3");
}

#[test]
fn doubtful_parts_cause_a_warning() {
    assert_eq!(read("Title\n1,a,b\nid,value,\n2,c,"), ["2=c", "rows above the header are not read: 2"]);
    let rows = read("id,value\n1,8801234567890120\n2,8801234567890130\n3,8801234567890450");
    assert!(rows[3].ends_with("only 15 digits: value"), "{rows:?}");
}
