//! Takes what leaders proposed out of the log of a node that was stopped, for the kept logs of `domain/tests/golden/log`: a file for each
//! partition beside the data directory.
//!
//! Usage: `take_log DATA`. `server/tests/golden/record.py` shows how to build it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

const PREAMBLE: usize = 64;
const HEAD: usize = 13;

/// Index and bytes of each entry, by partition. Of a log of format 1 (`raft/src/log/frame.rs`) that is whole.
fn proposed(dir: &Path) -> io::Result<BTreeMap<u32, BTreeMap<u64, Vec<u8>>>> {
    let mut segments: Vec<PathBuf> = fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>()?;
    segments.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    segments.sort();
    let mut logs = BTreeMap::<_, BTreeMap<_, _>>::new();
    for segment in segments {
        let bytes = fs::read(segment)?;
        let mut rest = &bytes[PREAMBLE..];
        while let Some((head, after)) = rest.split_at_checked(HEAD).filter(|(head, _)| *head != [0; HEAD]) {
            let number = |at: usize| u32::from_le_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
            let (body, next) = after.split_at(number(4) as usize);
            // An entry: its term and index, and 1 when it was proposed and is not raft's own.
            if head[12] == 3 && body[16] == 1 {
                let index = body[8..16].iter().rev().fold(0, |index, byte| index << 8 | u64::from(*byte));
                // One that was replaced is written again.
                logs.entry(number(8)).or_default().insert(index, body[17..].to_vec());
            }
            rest = next;
        }
    }
    Ok(logs)
}

fn main() -> io::Result<()> {
    let data = std::env::args_os().nth(1).map(PathBuf::from);
    let data = data.ok_or_else(|| io::Error::other("expected the data directory of a node that was stopped"))?;
    for (partition, entries) in proposed(&data.join("log"))? {
        let lines = entries.iter().map(|(index, bytes)| format!("{index} {}\n", golden::hex(bytes).replace('\n', "")));
        fs::write(data.with_extension(format!("{partition}.txt")), lines.collect::<String>())?;
    }
    Ok(())
}
