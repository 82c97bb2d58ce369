//! The fields and values that the records of xls and xlsb have in common. An error is a [`LocalizedMessage`], a text
//! for the user.

use crate::message::LocalizedMessage;
use crate::spreadsheet::formats::damaged_file_error;

/// The unread bytes of a record. Numbers are little-endian.
pub struct FieldReader<'a>(pub &'a [u8]);

impl<'a> FieldReader<'a> {
    pub fn bytes(&mut self, count: usize) -> Result<&'a [u8], LocalizedMessage> {
        self.0.split_off(..count).ok_or_else(record_too_short_error)
    }

    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], LocalizedMessage> {
        self.bytes(N)?.try_into().map_err(|_| record_too_short_error())
    }

    pub fn u8(&mut self) -> Result<u8, LocalizedMessage> {
        self.array().map(u8::from_le_bytes)
    }

    /// Reads a number of 16 bits.
    pub fn u16_as_u32(&mut self) -> Result<u32, LocalizedMessage> {
        self.array().map(u16::from_le_bytes).map(u32::from)
    }

    pub fn u32(&mut self) -> Result<u32, LocalizedMessage> {
        self.array().map(u32::from_le_bytes)
    }

    pub fn f64(&mut self) -> Result<f64, LocalizedMessage> {
        self.array().map(f64::from_le_bytes)
    }

    /// Reads an RK number, Excel's compact form. Bit 0 means "divide by 100". Bit 1 means that the other 30 bits are an
    /// integer; otherwise they are the high bits of a float.
    pub fn packed_number(&mut self) -> Result<f64, LocalizedMessage> {
        let bits = self.u32()?;
        let number =
            if bits & 2 == 0 { f64::from_bits(u64::from(bits & !3) << 32) } else { f64::from(bits as i32 >> 2) };
        Ok(if bits & 1 == 0 { number } else { number / 100.0 })
    }
}

pub fn record_too_short_error() -> LocalizedMessage {
    damaged_file_error("a workbook", "a record is too short")
}

pub fn utf16_units(bytes: &[u8]) -> impl Iterator<Item = u16> {
    bytes.as_chunks().0.iter().copied().map(u16::from_le_bytes)
}

pub fn utf16_text(units: impl IntoIterator<Item = u16>) -> String {
    char::decode_utf16(units).map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER)).collect()
}

pub fn cell_error_text(code: u8) -> &'static str {
    match code {
        0x00 => "#NULL!",
        0x07 => "#DIV/0!",
        0x0f => "#VALUE!",
        0x17 => "#REF!",
        0x1d => "#NAME?",
        0x24 => "#NUM!",
        0x2a => "#N/A",
        0x2b => "#GETTING_DATA",
        _ => "#UNKNOWN!",
    }
}
