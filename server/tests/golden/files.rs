//! Converts a data directory to and from the text of a golden file.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use golden::{hex, unhex};

/// The length from which a run of zeros is left out.
const GAP: usize = 24;

/// Reads every file under a directory.
pub fn tree(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            files.extend(tree(&path));
        } else {
            files.insert(path.clone(), fs::read(&path).expect("a file"));
        }
    }
    files
}

/// Returns the files as text: a header line for each file, then its bytes by offset. Long runs of zeros, which fill
/// most of a log segment, are left out. A file with the same bytes as an earlier one has the line `copy PATH` instead.
pub fn packed(dir: &Path) -> String {
    let mut text = String::new();
    let mut earlier: BTreeMap<Vec<u8>, PathBuf> = BTreeMap::new();
    for (path, bytes) in tree(dir) {
        let path = path.strip_prefix(dir).expect("below it");
        let name = path.file_name().expect("a file").to_string_lossy();
        // Skip RocksDB's diagnostic logs, which it recreates. Keep its OPTIONS files, because a backup's manifest lists
        // them.
        if name.starts_with("LOG") {
            continue;
        }
        // Writing to a String cannot fail.
        let _ = writeln!(text, "file {} {}", path.display(), bytes.len());
        if let Some(original) = earlier.get(&bytes).filter(|_| !bytes.is_empty()) {
            let _ = writeln!(text, "copy {}", original.display());
            continue;
        }
        let mut at = 0;
        while let Some(start) = bytes[at..].iter().position(|byte| *byte != 0).map(|zeros| at + zeros) {
            let run = &bytes[start..];
            let length = run.windows(GAP).position(|window| window == [0; GAP]).unwrap_or(run.len());
            let _ = writeln!(text, "{start} {}", hex(&run[..length]).replace('\n', ""));
            at = start + length;
        }
        earlier.insert(bytes, path.to_owned());
    }
    for path in empty_directories(dir) {
        let _ = writeln!(text, "directory {}", path.strip_prefix(dir).expect("below it").display());
    }
    text
}

/// A node has an empty directory for each partition that it does not store, and does not start without it.
fn empty_directories(dir: &Path) -> BTreeSet<PathBuf> {
    let entries: Vec<_> =
        fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("an entry").path()).collect();
    if entries.is_empty() {
        return BTreeSet::from([dir.to_owned()]);
    }
    entries.iter().filter(|path| path.is_dir()).flat_map(|path| empty_directories(path)).collect()
}

/// Writes the files of a [`packed`] text into a directory.
pub fn unpack(text: &str, dir: &Path) {
    let mut files: Vec<(PathBuf, Vec<u8>)> = Vec::new();
    for line in text.lines() {
        if let Some(file) = line.strip_prefix("file ") {
            let (path, length) = file.rsplit_once(' ').expect("a path and a length");
            files.push((dir.join(path), vec![0; length.parse().expect("a length")]));
        } else if let Some(path) = line.strip_prefix("directory ") {
            fs::create_dir_all(dir.join(path)).expect("made");
        } else if let Some(original) = line.strip_prefix("copy ") {
            let (_, content) = files.iter().find(|(path, _)| *path == dir.join(original)).expect("an earlier file");
            let content = content.clone();
            files.last_mut().expect("a file").1 = content;
        } else {
            let (offset, bytes) = line.split_once(' ').expect("an offset and bytes");
            let (offset, bytes) = (offset.parse::<usize>().expect("an offset"), unhex(bytes).expect("bytes"));
            let (_, content) = files.last_mut().expect("a file");
            content[offset..offset + bytes.len()].copy_from_slice(&bytes);
        }
    }
    for (path, content) in files {
        fs::create_dir_all(path.parent().expect("below the directory")).expect("made");
        fs::write(path, content).expect("written");
    }
}
