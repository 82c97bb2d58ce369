//! Legitimate files near the documented limits. For 256 MiB they have 100,000 rows, or 50,000 in xls.

use std::ops::Range;

use crate::xlsx::{self, Xlsx};
use crate::{Costly, DUE, ods, xls, xlsb};

const HEADER: [&str; 3] = ["id", "due", "message"];

pub const FILES: &[Costly] = &[
    Costly { name: "csv of 31 MiB", build: csv, error: None },
    Costly { name: "xlsx with 240 MiB of shared texts", build: shared_texts, error: None },
    Costly { name: "xlsx with 240 MiB of texts in its cells", build: own_texts, error: None },
    Costly { name: "xlsb", build: xlsb, error: None },
    Costly { name: "xls", build: xls, error: None },
    Costly { name: "ods", build: ods, error: None },
    Costly { name: "html", build: html, error: None },
];

/// Returns the indexes of the rows below the header.
fn rows(mib: usize) -> Range<usize> {
    1..100_000 * mib / 256 + 1
}

/// Returns the header and the rows, each with a message of this length.
fn table(mib: usize, length: usize, row: impl Fn(&[&str]) -> String) -> String {
    let message = "x".repeat(length);
    std::iter::once(row(&HEADER)).chain(rows(mib).map(|at| row(&[&format!("id-{at}"), DUE, &message]))).collect()
}

fn csv(mib: usize) -> Vec<u8> {
    table(mib, 305, |cells| cells.join(",") + "\r\n").into()
}

fn shared_texts(mib: usize) -> Vec<u8> {
    let message = "x".repeat(2_500);
    let texts: String = rows(mib).map(|at| format!("<si><t>{at} {message}</t></si>")).collect();
    let row = |at: usize| {
        format!(r#"<row>{}{}<c t="s"><v>{}</v></c></row>"#, xlsx::cell(&format!("id-{at}")), xlsx::cell(DUE), at - 1)
    };
    let sheet = format!("<sheetData>{}{}</sheetData>", xlsx::row(&HEADER), String::from_iter(rows(mib).map(row)));
    Xlsx { sheets: &[&sheet], texts: &texts, ..Xlsx::default() }.build()
}

fn own_texts(mib: usize) -> Vec<u8> {
    Xlsx { sheets: &[&format!("<sheetData>{}</sheetData>", table(mib, 2_500, xlsx::row))], ..Xlsx::default() }.build()
}

fn xlsb(mib: usize) -> Vec<u8> {
    let rows = rows(mib).map(|at| xlsb::row(at as u32, &[&format!("id-{at}"), DUE, "생일을 축하합니다"]));
    xlsb::build(&[], &[], &xlsb::sheet(&[xlsb::row(0, &HEADER), Vec::from_iter(rows).concat()].concat()))
}

fn xls(mib: usize) -> Vec<u8> {
    let rows = rows(mib / 2).map(|at| xls::row(at as u16, &[&format!("id-{at}"), DUE, "생일을 축하합니다"]));
    xls::build(&[], 1, &[xls::row(0, &HEADER), Vec::from_iter(rows).concat()].concat())
}

fn ods(mib: usize) -> Vec<u8> {
    ods::build(&[&table(mib, 300, ods::row)])
}

fn html(mib: usize) -> Vec<u8> {
    format!("<table>{}</table>", table(mib, 280, |cells| format!("<tr><td>{}", cells.join("<td>")))).into()
}
