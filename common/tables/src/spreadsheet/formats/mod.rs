//! Detects the format of a file, and reads the sheet that holds the table.
//!
//! Each reader streams its format into a `Sheet`, and charges the file's `FileReadBudget` of memory and work for
//! whatever else it keeps or repeats. It skips what a table does not need, such as formulas, fonts and defined names.
//! No spreadsheet library is used, because a library would load all of those without a limit.

mod archive;
mod chooser;
mod delimited;
mod excel;
mod html;
mod ods;
mod xml;

use super::budget::FileReadBudget;
use super::sheet::{HeaderScorer, Sheet};
use crate::message::LocalizedMessage;
use archive::Archive;
use chooser::BestSheetChooser;

/// Returns the sheet named `sheet_name`, or else the only visible one that has a header.
pub fn read<'a>(
    bytes: &[u8],
    sheet_name: Option<&'a str>,
    rows_max: usize,
    score_header: HeaderScorer<'a>,
    budget: &'a FileReadBudget,
) -> Result<Sheet<'a>, LocalizedMessage> {
    let mut chooser = BestSheetChooser::new(sheet_name, rows_max, score_header, budget);
    // xlsx, xlsb and ods files start with the signature of a zip archive, and xls files with that of a compound file.
    if bytes.starts_with(b"PK\x03\x04") {
        let mut archive = Archive::open(bytes, budget)?;
        if ods::is_encrypted(&mut archive) {
            return Err(password_error());
        } else if archive.has_part("content.xml") {
            ods::read(&mut archive, &mut chooser)?;
        } else if archive.has_part("xl/workbook.bin") {
            excel::xlsb::read(&mut archive, &mut chooser)?;
        } else if let Some(name) = archive.non_workbook_format() {
            return Err(unsupported_format_error(name));
        } else {
            excel::xlsx::read(&mut archive, &mut chooser)?;
        }
    } else if bytes.starts_with(b"\xd0\xcf\x11\xe0") {
        excel::xls::read(bytes, &mut chooser)?;
    } else if bytes.starts_with(b"%PDF-") {
        return Err(unsupported_format_error(message!("a PDF file", "PDF")));
    } else {
        let text = decode_text(bytes)?;
        let start = text.trim_start().chars().take(2_000).collect::<String>().to_ascii_lowercase();
        let is_markup = start.starts_with('<');
        if is_markup && start.contains("<workbook") {
            return Err(unsupported_format_error(message!("an XML Spreadsheet 2003", "XML 스프레드시트 2003")));
        } else if start.starts_with("mime-version:") {
            return Err(unsupported_format_error(message!("a web archive (MHTML)", "웹 보관 파일, MHTML")));
        } else if is_markup && ["<html", "<table", "<meta", "<style"].iter().any(|tag| start.contains(tag)) {
            html::read(&text, &mut chooser)?;
        } else if start.starts_with("<?xml") {
            return Err(unsupported_format_error(message!("an XML file", "XML")));
        } else if sheet_name.is_some() {
            return Err(message!(
                // The texts are for the CLI, the console in English, and the console in Korean.
                cli: "a CSV file has no sheets: leave out --sheet",
                "a CSV file has no sheets: leave the field ‘Sheet’ empty",
                "CSV 파일에는 시트가 없습니다. ‘시트’ 칸을 비워 두세요.",
            ));
        } else {
            return delimited::read(&text, rows_max, score_header, budget);
        }
    }
    chooser.choose()
}

fn decode_text(bytes: &[u8]) -> Result<String, LocalizedMessage> {
    if let Some(page) = html::decode_with_declared_charset(bytes) {
        return Ok(input::text::normalize_line_endings(&page));
    }
    input::file::decode_text(bytes).map_err(|error| {
        message!(
            "{error}, or a workbook such as xlsx",
            "표로 읽을 수 없는 파일입니다. xlsx 또는 ‘CSV UTF-8’ 형식으로 저장하세요.",
        )
    })
}

fn password_error() -> LocalizedMessage {
    message!(
        cli: "it has a password: save it without one",
        "the file has a password: save it without one",
        "암호가 걸린 파일입니다. 암호 없이 다시 저장하세요.",
    )
}

fn unsupported_format_error(name: LocalizedMessage) -> LocalizedMessage {
    message!(
        [name] cli: "it is {name}, which cannot be read: save the table as xlsx or CSV",
        "the file is {name}, which cannot be read: save the table as xlsx or CSV",
        "읽을 수 없는 형식({name})입니다. 표를 xlsx나 CSV로 저장하세요.",
    )
}

fn damaged_file_error(format: &str, error: impl std::fmt::Display) -> LocalizedMessage {
    // The error may quote the file.
    let error = error.to_string();
    let error = input::text::truncate_to_code_points(&error, 200);
    message!(
        cli: "it cannot be read as {format} ({error}): save it as xlsx or CSV, without a password",
        "the file is damaged, or is not a spreadsheet: save it as xlsx or CSV, without a password",
        "파일이 손상되었거나 스프레드시트가 아닙니다. 암호 없이 xlsx나 CSV로 다시 저장하세요.",
    )
}
