//! The zip archive of an xlsx, xlsb or ods file. Only the parts that are needed are unpacked.
//!
//! A part is a file inside the archive, such as `xl/styles.xml`.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::{self, BufReader, Cursor, Read, Seek, SeekFrom};
use std::rc::Rc;

use zip::ZipArchive;

use super::damaged_file_error;
use crate::message::{Audience, LocalizedMessage};
use crate::spreadsheet::budget::{BUFFERED_ITEM_BYTES_MAX, FileReadBudget, check_buffered_item_size};

const PARTS_MAX: u64 = 65_535;
/// The work that is charged to the file's resource [`FileReadBudget`] for a compressed byte. Reading it takes time even
/// if it unpacks to nothing.
const WORK_PER_PACKED_BYTE: usize = 4;

pub struct Archive<'a> {
    pub budget: &'a FileReadBudget,
    zip: ZipArchive<LimitedSource<'a>>,
    /// The index of each part, by its normalized name.
    parts: BTreeMap<Vec<u8>, usize>,
    file_bytes: u64,
}

impl<'a> Archive<'a> {
    pub fn open(bytes: &'a [u8], budget: &'a FileReadBudget) -> Result<Self, LocalizedMessage> {
        let too_many = || {
            message!(
                "expected at most {PARTS_MAX} parts in its archive: copy the table to a new file",
                "통합 문서에 든 요소가 {PARTS_MAX}개를 넘습니다. 표만 새 파일에 복사하세요.",
            )
        };
        // The zip library reserves memory for the declared number of parts, unless the file is too small for that many.
        if declared_part_counts(bytes).any(|count| count > PARTS_MAX && count <= bytes.len() as u64) {
            return Err(too_many());
        }
        // An ods file starts with its media type.
        let is_ods = memchr::memmem::find(&bytes[..bytes.len().min(128)], b"opendocument").is_some();
        let format = if is_ods { "ods" } else { "xlsx" };
        let bytes_left = Rc::new(Cell::new(BUFFERED_ITEM_BYTES_MAX));
        let zip = ZipArchive::new(LimitedSource { bytes: Cursor::new(bytes), bytes_left: bytes_left.clone() });
        // The read limit is only for the zip's central directory, so lift it now. 0 means that the directory used it
        // up.
        if bytes_left.replace(usize::MAX) == 0 {
            return Err(damaged_file_error(format, "the directory of its archive is too large"));
        }
        let zip = zip.map_err(|error| damaged_file_error(format, error))?;
        // The declared sizes may be wrong or missing, so `Part` counts too.
        budget.check_declared_unpacked_size(zip.decompressed_size().unwrap_or(0))?;
        let parts = zip.file_names_raw().map(normalize_name).zip(0..).collect();
        Ok(Archive { budget, zip, parts, file_bytes: bytes.len() as u64 })
    }

    pub fn has_part(&self, name: &str) -> bool {
        self.find_part_index(name).is_some()
    }

    /// Returns the index of a part.
    pub fn find_part_index(&self, name: &str) -> Option<usize> {
        self.parts.get(&normalize_name(name.as_bytes())).copied()
    }

    pub fn require_part_index(&self, name: &str) -> Result<usize, LocalizedMessage> {
        self.find_part_index(name).ok_or_else(|| damaged_file_error("a workbook", format!("{name} is missing")))
    }

    /// Returns the name of the format if the archive is clearly no workbook.
    pub fn non_workbook_format(&self) -> Option<LocalizedMessage> {
        if self.has_part("Index/Document.iwa") {
            Some(message!("a Numbers document", "Numbers 문서"))
        } else if self.has_part("word/document.xml") {
            Some(message!("a Word document", "Word 문서"))
        } else {
            let has_workbook = self.parts.keys().any(|name| String::from_utf8_lossy(name).contains("workbook"));
            (!has_workbook && !self.has_part("_rels/.rels")).then(|| message!("a zip archive", "zip 압축 파일"))
        }
    }

    pub fn open_part(&mut self, index: usize) -> Result<BufReader<Part<'_>>, LocalizedMessage> {
        let file = self.zip.by_index(index).map_err(|error| damaged_file_error("a workbook", error))?;
        self.budget.charge_cpu_work(WORK_PER_PACKED_BYTE * file.compressed_size().min(self.file_bytes) as usize)?;
        Ok(BufReader::new(Part { file: Box::new(file), budget: self.budget, buffered_item_bytes: 0 }))
    }
}

/// The unpacked bytes of a part. Its errors are explained by [`read_error_message`].
pub struct Part<'a> {
    file: Box<dyn Read + 'a>,
    budget: &'a FileReadBudget,
    buffered_item_bytes: usize,
}

impl Part<'_> {
    /// Marks the start of a tag, text or record, whose size is limited.
    pub fn restart_item_size_count(&mut self) {
        self.buffered_item_bytes = 0;
    }
}

impl Read for Part<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.file.read(buffer)?;
        self.buffered_item_bytes += length;
        let counted = self
            .budget
            .charge_unpacked_bytes(length)
            .and_then(|()| check_buffered_item_size(self.buffered_item_bytes, "a text or tag"));
        counted.map_err(|error| io::Error::new(io::ErrorKind::QuotaExceeded, BudgetExceeded(error)))?;
        Ok(length)
    }
}

/// The limit that a [`Part`] has exceeded, as the content of an I/O error.
#[derive(Debug)]
struct BudgetExceeded(LocalizedMessage);

impl std::fmt::Display for BudgetExceeded {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.0.text(Audience::Cli))
    }
}

impl std::error::Error for BudgetExceeded {}

/// Returns the message for an error of a [`Part`].
pub fn read_error_message(error: &io::Error) -> LocalizedMessage {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(BudgetExceeded(message)) => message.clone(),
        None => damaged_file_error("a workbook", error),
    }
}

/// The bytes of the file. The zip library keeps the archive's whole directory in memory, so `bytes_left` limits how
/// much it can read while it opens the archive.
struct LimitedSource<'a> {
    bytes: Cursor<&'a [u8]>,
    bytes_left: Rc<Cell<usize>>,
}

impl Read for LimitedSource<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.bytes.by_ref().take(self.bytes_left.get() as u64).read(buffer)?;
        self.bytes_left.set(self.bytes_left.get() - length);
        Ok(length)
    }
}

impl Seek for LimitedSource<'_> {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        self.bytes.seek(position)
    }
}

/// Returns the two numbers of parts in everything that looks like the end record of a Zip64 archive.
fn declared_part_counts(bytes: &[u8]) -> impl Iterator<Item = u64> {
    let offsets = memchr::memmem::find_iter(bytes, b"PK\x06\x06").flat_map(|offset| [offset + 24, offset + 32]);
    offsets.filter_map(|offset| bytes.get(offset..)?.first_chunk().copied().map(u64::from_le_bytes))
}

/// Some programs write names in another case, or with backslashes.
fn normalize_name(name: &[u8]) -> Vec<u8> {
    name.iter().map(|byte| if *byte == b'\\' { b'/' } else { byte.to_ascii_lowercase() }).collect()
}
