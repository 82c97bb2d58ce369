//! Reads the input files of commands.

use std::io::Read;
use std::path::Path;

use tables::spreadsheet::{FILE_MIB_MAX, Field, ReadOptions, Table};

/// Reads a text file of at most 4 MiB; `-` is standard input. The error names the file.
pub fn read(path: &Path) -> Result<String, String> {
    let text = read_bytes(path, 4).and_then(|bytes| {
        input::file::decode_text(&bytes).map_err(|error| format!("{error}; save a spreadsheet as CSV"))
    });
    text.map_err(|error| format!("{}: {error}", path.display()))
}

/// Reads a CSV file or a workbook; `-` is standard input. `F` is the enum of the columns that the command knows.
pub fn read_table<F: Field>(path: &Path, options: &ReadOptions<F>) -> Result<Table<F>, String> {
    Ok(Table::from_bytes(&read_bytes(path, FILE_MIB_MAX)?, options)?)
}

/// Reads a file of at most `mib_max` MiB; `-` is standard input.
pub fn read_bytes(path: &Path, mib_max: u64) -> Result<Vec<u8>, String> {
    let source = open(path).map_err(|error| error.to_string())?;
    let mut bytes = Vec::new();
    source.take((mib_max << 20) + 1).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
    if bytes.len() as u64 > mib_max << 20 {
        return Err(format!("expected at most {mib_max} MiB"));
    }
    Ok(bytes)
}

/// Reads a file of any size; `-` is standard input.
pub fn read_unlimited(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    open(path)?.read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn open(path: &Path) -> std::io::Result<Box<dyn Read>> {
    Ok(if path == Path::new("-") { Box::new(std::io::stdin()) } else { Box::new(std::fs::File::open(path)?) })
}
