//! Builds spreadsheets for the tests of the table reader and of the console.
//!
//! - [`xlsx`], [`xlsb`], [`xls`] and [`ods`] build a file from its parts.
//! - [`costly`] has files that try to exhaust a reader, and [`large`] has legitimate ones near the documented limits.

pub mod costly;
pub mod large;
pub mod ods;
pub mod xls;
pub mod xlsb;
pub mod xlsx;

use std::io::{Cursor, Write};

use zip::CompressionMethod;
use zip::write::SimpleFileOptions;

/// A file whose table has the columns `id` and `due`.
pub struct Costly {
    /// It starts with the format.
    pub name: &'static str,
    /// Builds the file for a reader that has this many MiB of memory. The programs have 256.
    pub build: fn(usize) -> Vec<u8>,
    /// A part of the reader's error, or `None` if the file is read.
    pub error: Option<&'static str>,
}

/// The date in the column `due`.
const DUE: &str = "2033-03-01";

/// Returns a zip archive of these names and contents.
pub fn zip(parts: &[(&str, &[u8])]) -> Vec<u8> {
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in parts {
        let options = match content.len() {
            ..4_096 => SimpleFileOptions::default().compression_method(CompressionMethod::Stored),
            _ => SimpleFileOptions::default().compression_level(Some(2)),
        };
        archive.start_file(*name, options).expect("started");
        archive.write_all(content).expect("written");
    }
    archive.finish().expect("finished").into_inner()
}

/// Returns the content type and the body of a form that uploads a file.
pub fn form(fields: &[(&str, &str)], file: &[u8]) -> (String, Vec<u8>) {
    const BOUNDARY: &str = "boundary-of-the-upload";
    let start = |name: &str| format!("--{BOUNDARY}\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n");
    let fields: String = fields.iter().map(|(name, value)| format!("{}{value}\r\n", start(name))).collect();
    let body =
        [fields.as_bytes(), start("file").as_bytes(), file, format!("\r\n--{BOUNDARY}--\r\n").as_bytes()].concat();
    (format!("multipart/form-data; boundary={BOUNDARY}"), body)
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}
