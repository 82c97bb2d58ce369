//! Text files as people save them: UTF-8, UTF-16 with a byte order mark, or CP949 from a Korean Windows.

use std::io::Read;
use std::path::Path;

use encoding_rs::{EUC_KR, UTF_8};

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
    decode(&bytes).ok_or_else(|| wrong("expected text in UTF-8, UTF-16 or CP949; save a spreadsheet as CSV".to_owned()))
}

fn decode(bytes: &[u8]) -> Option<String> {
    // `decode` follows a byte order mark, whichever encoding is asked.
    let mut tries = [UTF_8, EUC_KR].into_iter().map(|encoding| encoding.decode(bytes));
    tries.find(|(text, _, is_malformed)| !is_malformed && !text.contains('\0')).map(|(text, ..)| text.into_owned())
}

#[cfg(test)]
mod tests {
    use super::decode;

    #[test]
    fn the_encoding_is_found() {
        for bytes in [&b"\xea\xb0\x801"[..], b"\xef\xbb\xbf\xea\xb0\x801", b"\xff\xfe\x00\xac1\x00", b"\xb0\xa11"] {
            assert_eq!(decode(bytes).as_deref(), Some("가1"), "{bytes:?}");
        }
        assert_eq!(decode(b"PK\x03\x04\x14\x00"), None);
    }
}
