//! The zip archive of an xlsx, xlsb or ods file, and the XML in it.

use std::io::{self, BufReader, Cursor, Read};

use quick_xml::events::{BytesStart, Event};
use zip::ZipArchive;

use super::unreadable;

const UNPACKED_MIB_MAX: u64 = 512;

pub struct Archive<'a>(ZipArchive<Cursor<&'a [u8]>>);

/// A piece of an XML document. An empty element has a start and an end.
pub enum Xml<'a> {
    /// The name without its prefix, and the element.
    Start(&'a str, &'a BytesStart<'a>),
    End(&'a str),
    Text(&'a str),
}

impl<'a> Archive<'a> {
    /// Opens an archive, and rejects it if it unpacks to more than the limit.
    pub fn open(bytes: &'a [u8]) -> Result<Self, String> {
        let mut zip = ZipArchive::new(Cursor::new(bytes)).map_err(|error| unreadable("xlsx", error))?;
        let too_large = || format!("expected at most {UNPACKED_MIB_MAX} MiB when unpacked: split the file");
        let mut left = UNPACKED_MIB_MAX << 20;
        if zip.decompressed_size().is_some_and(|size| size > u128::from(left)) {
            return Err(too_large());
        }
        // The declared sizes may be wrong or missing.
        for index in 0..zip.len() {
            // A broken part is reported when it is needed.
            let Ok(part) = zip.by_index(index) else { continue };
            let mut part = part.take(left + 1);
            let _ = io::copy(&mut part, &mut io::sink());
            left = part.limit().checked_sub(1).ok_or_else(too_large)?;
        }
        Ok(Archive(zip))
    }

    pub fn has(&self, part: &str) -> bool {
        self.0.index_for_name(part).is_some()
    }

    /// Returns whether it is an ods file with a password.
    pub fn is_encrypted(&mut self) -> bool {
        let mut found = false;
        // Other formats have no manifest.
        let _ = self.walk("META-INF/manifest.xml", |piece| {
            found |= matches!(piece, Xml::Start("encryption-data", _));
            Ok(())
        });
        found
    }

    /// Returns the name of the format if the archive is clearly no workbook.
    pub fn other_format(&self) -> Option<&'static str> {
        if self.has("Index/Document.iwa") {
            Some("a Numbers document")
        } else if self.has("word/document.xml") {
            Some("a Word document")
        } else {
            let has_workbook = self.0.file_names().flatten().any(|name| name.to_lowercase().contains("workbook"));
            (!has_workbook && !self.has("_rels/.rels")).then_some("a zip archive")
        }
    }

    /// Calls `visit` for each piece of an XML part, and stops at its first error.
    pub fn walk(&mut self, part: &str, mut visit: impl FnMut(Xml<'_>) -> Result<(), String>) -> Result<(), String> {
        let broken = |error: &dyn std::fmt::Display| unreadable("a workbook", format!("{part}: {error}"));
        let file = self.0.by_name(part).map_err(|error| broken(&error))?;
        let mut reader = quick_xml::Reader::from_reader(BufReader::new(file));
        reader.config_mut().expand_empty_elements = true;
        let mut buffer = Vec::new();
        loop {
            buffer.clear();
            match reader.read_event_into(&mut buffer).map_err(|error| broken(&error))? {
                Event::Start(element) => visit(Xml::Start(element.local_name().into_inner(), &element))?,
                Event::End(element) => visit(Xml::End(element.local_name().into_inner()))?,
                Event::Text(text) => visit(Xml::Text(&text))?,
                Event::CData(text) => visit(Xml::Text(&text))?,
                Event::GeneralRef(name) => visit(Xml::Text(&unescaped(&format!("&{};", &*name))))?,
                Event::Eof => return Ok(()),
                _ => {}
            }
        }
    }
}

/// Returns the value of an attribute, whatever its prefix is.
pub fn attribute(element: &BytesStart<'_>, name: &str) -> Option<String> {
    let found = element.attributes().flatten().find(|one| one.key.local_name().into_inner() == name)?;
    Some(unescaped(&found.value))
}

/// Resolves character references and the five entities of XML. A text with other entities stays as it is.
pub fn unescaped(text: &str) -> String {
    quick_xml::escape::unescape(text).map_or_else(|_| text.to_owned(), |text| text.into_owned())
}
