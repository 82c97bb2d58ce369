//! Limits the memory and the work for reading one file.
//!
//! A small workbook can unpack to gigabytes, or repeat one cell a million times. So the readers charge a
//! [`FileReadBudget`] for what they keep, unpack and repeat. Work is counted instead of timed, so a file gives the same
//! result on every machine.

use std::cell::Cell;

use crate::message::LocalizedMessage;

/// The size limit that callers apply to a file.
pub const FILE_MIB_MAX: u64 = 32;
/// The limit on whatever is read as a whole: a row, a text, an XML tag, a binary record or the directory of an archive.
pub const BUFFERED_ITEM_BYTES_MAX: usize = 8 << 20;
/// The memory limit for a file of up to `FILE_MIB_MAX`. A larger file gets a multiple of it.
const MEMORY_MIB: usize = 256;

/// The resources that a file has used so far. Each method fails with a message for the user once its limit is exceeded.
pub struct FileReadBudget {
    /// The limit on memory. The other limits are multiples of it.
    memory_mib_max: usize,
    memory_bytes: Cell<usize>,
    unpacked_bytes: Cell<usize>,
    cpu_work: Cell<usize>,
}

impl FileReadBudget {
    pub fn for_file(bytes: &[u8]) -> FileReadBudget {
        FileReadBudget::with_memory_mib(MEMORY_MIB * bytes.len().div_ceil((FILE_MIB_MAX as usize) << 20).max(1))
    }

    pub fn with_memory_mib(mib: usize) -> FileReadBudget {
        FileReadBudget {
            memory_mib_max: mib,
            memory_bytes: Cell::new(0),
            unpacked_bytes: Cell::new(0),
            cpu_work: Cell::new(0),
        }
    }

    /// Counts memory that stays in use until it is released, or until the file has been read.
    pub fn charge_memory(&self, bytes: usize) -> Result<(), LocalizedMessage> {
        let mib = self.memory_mib_max;
        add_within_limit(&self.memory_bytes, bytes, mib).ok_or_else(|| {
            message!(
                "expected at most {mib} MiB of cells, texts and styles: copy the table to a new file, or split it",
                "셀과 서식의 크기가 {mib} MiB를 넘습니다. 표만 새 파일에 복사하거나 파일을 나누세요.",
            )
        })
    }

    pub fn release_memory(&self, bytes: usize) {
        self.memory_bytes.set(self.memory_bytes.get() - bytes);
    }

    /// Counts the uncompressed bytes that are parsed. Bytes that are read twice count twice.
    pub fn charge_unpacked_bytes(&self, bytes: usize) -> Result<(), LocalizedMessage> {
        add_within_limit(&self.unpacked_bytes, bytes, 2 * self.memory_mib_max).ok_or_else(|| self.too_large_unpacked())
    }

    /// Fails if an archive declares more bytes than may be unpacked.
    pub fn check_declared_unpacked_size(&self, bytes: u128) -> Result<(), LocalizedMessage> {
        if bytes > (2 * self.memory_mib_max as u128) << 20 { Err(self.too_large_unpacked()) } else { Ok(()) }
    }

    /// Counts work that the unpacked size does not limit, such as repeating a cell. The unit is one byte of a cell.
    pub fn charge_cpu_work(&self, work: usize) -> Result<(), LocalizedMessage> {
        let mib = 3 * self.memory_mib_max;
        add_within_limit(&self.cpu_work, work, mib).ok_or_else(|| {
            message!(
                "expected at most {mib} MiB of work on repeated, merged and labelled cells in all sheets: copy the \
                 table to a new file, or split it",
                "반복되거나 병합된 셀이 너무 많습니다. 표만 새 파일에 복사하거나 파일을 나누세요.",
            )
        })
    }

    /// Fails if the cells of a sheet are too large. A shared text counts once for each cell that uses it.
    pub fn check_sheet_size(&self, bytes: usize) -> Result<(), LocalizedMessage> {
        let mib = self.memory_mib_max;
        if bytes > mib << 20 {
            return Err(message!(
                "expected at most {mib} MiB of cells: split the file",
                "셀의 크기가 모두 합해 {mib} MiB를 넘습니다. 파일을 나누세요.",
            ));
        }
        Ok(())
    }

    /// Fails if a workbook has too many styles. Excel allows 65,490.
    pub fn check_style_count(&self, count: usize) -> Result<(), LocalizedMessage> {
        let count_max = 2_000 * self.memory_mib_max;
        if count > count_max {
            return Err(message!(
                "expected at most {count_max} styles: copy the values to a new workbook",
                "셀 서식이 {count_max}개를 넘습니다. 값만 새 통합 문서에 복사하세요.",
            ));
        }
        Ok(())
    }

    /// Fails if the limit on unpacking or on work is exceeded. Unlike memory, neither is released with a sheet.
    pub fn check_unpack_and_cpu_limits(&self) -> Result<(), LocalizedMessage> {
        self.charge_unpacked_bytes(0).and_then(|()| self.charge_cpu_work(0))
    }

    fn too_large_unpacked(&self) -> LocalizedMessage {
        let mib = 2 * self.memory_mib_max;
        message!(
            "expected at most {mib} MiB when unpacked: split the file",
            "압축을 푼 크기가 {mib} MiB를 넘습니다. 파일을 나누세요.",
        )
    }
}

/// Adds to a counter. Returns `None` if it then exceeds the limit.
fn add_within_limit(counter: &Cell<usize>, amount: usize, mib_max: usize) -> Option<()> {
    counter.set(counter.get().saturating_add(amount));
    (counter.get() <= mib_max << 20).then_some(())
}

/// Fails if `what`, such as "a row", is larger than [`BUFFERED_ITEM_BYTES_MAX`].
pub fn check_buffered_item_size(bytes: usize, what: &str) -> Result<(), LocalizedMessage> {
    if bytes > BUFFERED_ITEM_BYTES_MAX {
        let mib = BUFFERED_ITEM_BYTES_MAX >> 20;
        return Err(message!(
            "expected at most {mib} MiB in {what}: shorten it, or copy the table to a new file",
            "{mib} MiB를 넘는 행이나 셀이 있습니다. 내용을 줄이거나 표만 새 파일에 복사하세요.",
        ));
    }
    Ok(())
}
