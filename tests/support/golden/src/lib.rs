//! Golden files: the bytes that a crate stores or sends, recorded once and compared in every later test run.
//!
//! [`Golden`] compares encoded bytes. [`Exchanges`] (in `exchanges`) compares the JSON responses of a released build.
//!
//! A golden file is never rewritten. If its test fails, the format has changed.
//!
//! # Adding a format
//!
//! A crate's `tests/golden/NAME.1.hex` holds the bytes of format 1. A new format gets its own file, `NAME.2.hex`, and a
//! test case that decodes it to the expected value. The old case keeps its bytes, and from then on only tests decoding.
//! `GOLDEN=write cargo test … golden` writes the files that are missing.

mod exchanges;

pub use exchanges::Exchanges;

use std::collections::BTreeSet;
use std::fmt::{Debug, Write as _};
use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;

/// The golden files of one directory. Tracks which of them a test case has used.
#[derive(Debug)]
pub struct Golden {
    dir: PathBuf,
    seen: BTreeSet<String>,
}

impl Golden {
    pub fn of(dir: impl Into<PathBuf>) -> Golden {
        Golden { dir: dir.into(), seen: BTreeSet::new() }
    }

    /// Returns the golden bytes of `name`. If the file is missing, writes `today` to it when `GOLDEN=write` is set, and
    /// panics otherwise.
    pub fn read_without_comparing(&mut self, name: &str, today: &[u8]) -> Vec<u8> {
        let file = format!("{name}.1.hex");
        let path = self.dir.join(&file);
        if std::env::var_os("GOLDEN").is_some_and(|value| value == "write") && !path.exists() {
            fs::create_dir_all(&self.dir).expect("the directory of kept files can be made");
            fs::write(&path, hex(today)).expect("a kept file can be written");
        }
        self.seen.insert(file);
        read(&path)
    }

    /// Asserts that `today`, the current encoding, equals the golden bytes, and returns them.
    pub fn assert_matches_and_read(&mut self, name: &str, today: &[u8]) -> Vec<u8> {
        let kept = self.read_without_comparing(name, today);
        assert_eq!(hex(today), hex(&kept), "{name}: what is written today differs from what was");
        kept
    }

    /// Asserts that `value` encodes to the golden bytes, and that the golden bytes decode to `value`.
    pub fn value<T: Debug + PartialEq>(
        &mut self,
        name: &str,
        value: T,
        encode: impl Fn(&T) -> Vec<u8>,
        decode: impl Fn(Bytes) -> T,
    ) {
        let kept = self.assert_matches_and_read(name, &encode(&value));
        assert_eq!(decode(Bytes::from(kept)), value, "{name}: what was written means something else today");
    }

    /// Asserts that a test case has used every file: a format that was once written must stay readable.
    pub fn assert_all_files_used(self) {
        let there: BTreeSet<String> = files(&self.dir).iter().map(|path| name(path)).collect();
        assert_eq!(there, self.seen, "every file has a case, and every case a file");
    }
}

/// Returns the name and bytes of every golden file in `dir`, sorted by name. Panics if there are no files, or if one is
/// not hexadecimal.
pub fn all(dir: &Path) -> Vec<(String, Vec<u8>)> {
    let all: Vec<_> = files(dir).iter().map(|path| (name(path), read(path))).collect();
    assert!(!all.is_empty(), "{} holds no kept bytes", dir.display());
    all
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).unwrap_or_else(|error| panic!("{}: {error}", dir.display()));
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.expect("an entry can be read").path()).collect();
    files.retain(|path| path.is_file());
    files.sort();
    files
}

fn name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

fn read(path: &Path) -> Vec<u8> {
    let text = fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    unhex(&text).unwrap_or_else(|| panic!("{} is not hexadecimal", path.display()))
}

/// Returns the name and tag of each table that the source text of a `keys.rs` declares, for tests that must cover all
/// tables. Panics if a tag is not a hexadecimal literal.
pub fn table_tags(source: &str) -> Vec<(&str, u8)> {
    let constants = source.lines().filter_map(|line| line.split_once("const ")?.1.split_once(": u8 = "));
    let tag = |text: &str| u8::from_str_radix(text.strip_prefix("0x")?.split(';').next()?, 16).ok();
    constants.map(|(name, text)| (name, tag(text).unwrap_or_else(|| panic!("{name} is not a table tag")))).collect()
}

/// Formats bytes as hexadecimal, 32 bytes per line, so that a diff shows where they changed.
pub fn hex(bytes: &[u8]) -> String {
    let mut text = String::new();
    for line in bytes.chunks(32) {
        for byte in line {
            // Writing to a String cannot fail.
            let _ = write!(text, "{byte:02x}");
        }
        text.push('\n');
    }
    text
}

/// Parses the output of [`hex`]. Returns `None` for invalid text.
pub fn unhex(text: &str) -> Option<Vec<u8>> {
    let digits: Option<Vec<u8>> =
        text.chars().filter(|c| !c.is_whitespace()).map(|c| c.to_digit(16).map(|digit| digit as u8)).collect();
    let (pairs, rest) = digits.as_ref()?.as_chunks::<2>();
    rest.is_empty().then(|| pairs.iter().map(|pair| pair[0] << 4 | pair[1]).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hex_survives_a_round_trip_and_other_text_is_rejected() {
        let bytes: Vec<u8> = (0..=255).collect();
        assert_eq!(unhex(&hex(&bytes)), Some(bytes));
        for text in ["0", "0x", "zz"] {
            assert_eq!(unhex(text), None, "{text}");
        }
    }

    #[test]
    #[should_panic(expected = "differs from what was")]
    fn a_changed_byte_is_reported() {
        let dir = tempfile::tempdir().expect("made");
        fs::write(dir.path().join("a.1.hex"), hex(b"kept")).expect("written");
        Golden::of(dir.path()).assert_matches_and_read("a", b"kepT");
    }

    #[test]
    #[should_panic(expected = "every file has a case")]
    fn a_file_without_a_case_is_reported() {
        let dir = tempfile::tempdir().expect("made");
        fs::write(dir.path().join("b.1.hex"), hex(b"kept")).expect("written");
        Golden::of(dir.path()).assert_all_files_used();
    }
}
