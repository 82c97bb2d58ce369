//! Text files that commands read.

use std::io::Read;
use std::path::Path;

const BYTES_MAX: u64 = 4 << 20;

/// The text of a file; `-` is standard input. The error names the file.
pub fn read(path: &Path) -> Result<String, String> {
    let wrong = |what: String| format!("{}: {what}", path.display());
    let source: Box<dyn Read> = match path == Path::new("-") {
        true => Box::new(std::io::stdin()),
        false => Box::new(std::fs::File::open(path).map_err(|error| wrong(error.to_string()))?),
    };
    let mut bytes = Vec::new();
    source.take(BYTES_MAX + 1).read_to_end(&mut bytes).map_err(|error| wrong(error.to_string()))?;
    if bytes.len() as u64 > BYTES_MAX {
        return Err(wrong("expected at most 4 MiB".to_owned()));
    }
    input::file::decode(&bytes).map_err(|error| wrong(format!("{error}; save a spreadsheet as CSV")))
}
