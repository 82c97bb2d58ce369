//! The stored corpus: one file per target, with one hexadecimal input per line, sorted by length.
//!
//! It holds valid inputs as seeds for libFuzzer, inputs that increased coverage, and every input that found a bug.

use std::fs;
use std::path::{Path, PathBuf};

/// Returns the path of a target's corpus file.
pub fn file(target: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(format!("{target}.hex"))
}

/// Formats an input as a line of a corpus file.
pub fn line(input: &[u8]) -> String {
    let digits = golden::hex(input).replace('\n', "");
    // Write an empty input as "-", because an empty line would look like a mistake.
    if digits.is_empty() { "-".to_owned() } else { digits }
}

/// Returns the corpus of a target, which is empty if the target has no file. Panics if a line is invalid.
pub fn read(target: &str) -> Vec<Vec<u8>> {
    let Ok(text) = fs::read_to_string(file(target)) else { return Vec::new() };
    let input = |line: &str| if line == "-" { Some(Vec::new()) } else { golden::unhex(line) };
    text.lines().map(|line| input(line).unwrap_or_else(|| panic!("{target}: {line:?} is no input"))).collect()
}

/// Replaces the corpus of a target. Panics if the file cannot be written.
pub fn write(target: &str, inputs: &[Vec<u8>]) {
    let mut lines: Vec<String> = inputs.iter().map(|input| line(input)).collect();
    lines.sort_by_key(|line| (line.len(), line.clone()));
    lines.dedup();
    fs::write(file(target), lines.join("\n") + "\n").expect("the file of a target can be written");
}
