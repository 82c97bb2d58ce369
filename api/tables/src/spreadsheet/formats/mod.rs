//! Detects the format of a file, and chooses the sheet that holds the table.

mod archive;
mod delimited;
mod excel;
mod html;
mod ods;
mod xls_size;

use super::sheet::{Row, Sheet};
use archive::Archive;

const SHEETS_MAX: usize = 1_000;
const HAS_PASSWORD: &str = "it has a password: save it without one";

/// A function that returns the number of known columns in the best header among these rows.
pub type Score<'a> = &'a dyn Fn(&[Row]) -> usize;

/// Returns the sheet named `wanted`, or else the only visible one that has a header.
pub fn read(bytes: &[u8], wanted: Option<&str>, rows_max: usize, score: Score<'_>) -> Result<Sheet, String> {
    let mut book = Book { wanted, score, rows_max, sheets: Vec::new(), best: None };
    if bytes.starts_with(b"PK\x03\x04") {
        let mut archive = Archive::open(bytes)?;
        if archive.is_encrypted() {
            return Err(HAS_PASSWORD.to_owned());
        } else if archive.has("content.xml") {
            ods::read(&mut archive, &mut book)?;
        } else if archive.has("xl/workbook.bin") {
            excel::read_xlsb(bytes, &mut book)?;
        } else if let Some(name) = archive.other_format() {
            return Err(unsupported(name));
        } else {
            excel::read_xlsx(bytes, &mut archive, &mut book)?;
        }
    } else if bytes.starts_with(b"\xd0\xcf\x11\xe0") {
        // An xlsx file with a password has the same container as xls.
        if cfb::CompoundFile::open(std::io::Cursor::new(bytes)).is_ok_and(|file| file.exists("EncryptedPackage")) {
            return Err(HAS_PASSWORD.to_owned());
        }
        excel::read_xls(bytes, &mut book)?;
    } else if bytes.starts_with(b"%PDF-") {
        return Err(unsupported("a PDF file"));
    } else {
        let text = input::file::decode(bytes).map_err(|error| format!("{error}, or a workbook such as xlsx"))?;
        let start = text.trim_start().chars().take(2_000).collect::<String>().to_ascii_lowercase();
        let is_markup = start.starts_with('<');
        if is_markup && start.contains("<workbook") {
            return Err(unsupported("an XML Spreadsheet 2003"));
        } else if start.starts_with("mime-version:") {
            return Err(unsupported("a web archive (MHTML)"));
        } else if is_markup && ["<html", "<table", "<meta", "<style"].iter().any(|tag| start.contains(tag)) {
            html::read(&text, &mut book)?;
        } else if start.starts_with("<?xml") {
            return Err(unsupported("an XML file"));
        } else if wanted.is_some() {
            return Err("a CSV file has no sheets: leave out --sheet".to_owned());
        } else {
            return delimited::read(&text, rows_max, score);
        }
    }
    book.choose()
}

fn unsupported(name: &str) -> String {
    format!("it is {name}, which cannot be read: save the table as xlsx or CSV")
}

fn unreadable(format: &str, error: impl std::fmt::Display) -> String {
    format!("it cannot be read as {format} ({error}): save it as xlsx or CSV, without a password")
}

/// Receives the sheets of a file one by one, and keeps the cells of only the best one.
struct Book<'a> {
    wanted: Option<&'a str>,
    score: Score<'a>,
    rows_max: usize,
    sheets: Vec<Summary>,
    best: Option<Sheet>,
}

struct Summary {
    name: String,
    is_hidden: bool,
    is_empty: bool,
    fits: bool,
}

impl Book<'_> {
    fn is_wanted(&self, name: &str) -> Option<bool> {
        let normal = |name: &str| input::text::line(name).to_lowercase();
        self.wanted.map(|wanted| normal(wanted) == normal(name))
    }

    fn new_sheet(&self, name: &str, is_hidden: bool) -> Sheet {
        let mut sheet = Sheet::new(name, self.rows_max);
        sheet.is_hidden = is_hidden;
        sheet
    }

    fn add(&mut self, sheet: Sheet) -> Result<(), String> {
        if self.sheets.len() == SHEETS_MAX {
            return Err(format!("expected at most {SHEETS_MAX} sheets"));
        }
        let (is_hidden, is_empty) = (sheet.is_hidden, sheet.rows.is_empty() && sheet.error.is_none());
        let fits = self.is_wanted(&sheet.name).unwrap_or_else(|| !is_hidden && (self.score)(&sheet.rows) > 0);
        self.sheets.push(Summary { name: sheet.name.clone(), is_hidden, is_empty, fits });
        // A sheet without a header is kept for the error message.
        if fits || self.best.is_none() && !is_hidden {
            self.best = Some(sheet);
        }
        Ok(())
    }

    fn choose(self) -> Result<Sheet, String> {
        let names = |keep: &dyn Fn(&Summary) -> bool| -> Vec<&str> {
            self.sheets.iter().filter(|sheet| keep(sheet)).map(|sheet| sheet.name.as_str()).collect()
        };
        let offered = names(&|sheet| self.wanted.is_some() || !sheet.is_hidden);
        let fitting = names(&|sheet| sheet.fits).len();
        let is_clear = fitting == 1 || self.wanted.is_none() && offered.len() == 1;
        let Some(mut sheet) = self.best.filter(|_| is_clear) else {
            return Err(if offered.is_empty() {
                "it has no visible table".to_owned()
            } else {
                format!("choose one of the sheets {offered:?} with --sheet")
            });
        };
        if let Some(error) = sheet.error.take() {
            return Err(error);
        }
        let others = names(&|other| !other.is_empty && other.name != sheet.name);
        if self.wanted.is_none() && !others.is_empty() {
            sheet.warnings.push(format!("only the sheet {:?} is read, not {others:?}", sheet.name));
        }
        Ok(sheet)
    }
}
