//! Fuzzes the snapshot receiver. It must write only inside its directory and accept only intact files.

use fuzz::Target;
use prost::Message;

use super::*;
use crate::files::scratch::ScratchDir;

/// The fuzz target whose input is the frames of a transfer. It gets 3,000 inputs, and may allocate 1 MiB for any of
/// them, plus an allowance for its length.
pub const SNAPSHOT: Target =
    Target::new("raft-snapshot", fuzz_transfer).input_count(3_000).allocated_bytes_max(1 << 20);

/// Most files in one input.
const INPUT_FILES_MAX: usize = 8;

/// Returns whether the input was well-formed and the receiver accepted all its chunks.
fn fuzz_transfer(input: &[u8]) -> bool {
    let Ok(frames) = EncodedFrames::decode(input) else { return false };
    let mut frames = frames.items.iter().map(|frame| decode_checking_round_trip(frame));
    let Some(Some(Body::Begin(begin))) = frames.next() else { return false };
    // Converting the snapshot's last log id and membership may fail, but must not panic.
    let _ = wire::snapshot_meta(begin.last, begin.membership);
    let names: HashSet<&str> = begin.files.iter().map(|f| f.name.as_str()).collect();
    if names.len() != begin.files.len()
        || begin.files.len() > INPUT_FILES_MAX
        || !names.iter().all(|n| is_safe_file_name(n))
    {
        return false;
    }
    let scratch = ScratchDir::new("snapshot");
    let dir = scratch.path().join("incoming");
    let files = begin.files.clone();
    let Ok((present_bytes, mut writer)) = ChunkWriter::open(dir.clone(), files.clone()) else { return false };
    assert!(present_bytes.iter().zip(&files).all(|(have, file)| *have <= file.size), "kept more than the whole");
    let mut all_chunks_accepted = true;
    for frame in frames {
        let Some(Body::Data(chunk)) = frame else { break };
        if writer.write(&chunk).is_err() {
            all_chunks_accepted = false;
            break;
        }
    }
    drop(writer);
    let is_verified = verify_and_sync(&dir, &files).is_ok();
    for entry in fs::read_dir(&dir).expect("the directory of a transfer") {
        let path = entry.expect("an entry").path();
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let file = files.iter().find(|file| file.name == name).expect("only what was listed is there");
        let bytes = fs::read(&path).expect("a file that was written");
        assert!(bytes.len() as u64 <= file.size, "a file grew beyond its size");
        if is_verified {
            assert_eq!((bytes.len() as u64, crc32fast::hash(&bytes)), (file.size, file.crc32), "damage was sealed");
        }
    }
    all_chunks_accepted
}

/// Decodes a snapshot frame and asserts that it survives a round trip.
fn decode_checking_round_trip(bytes: &[u8]) -> Option<wire::snapshot_frame::Body> {
    let frame = wire::SnapshotFrame::decode(bytes).ok()?;
    let again = wire::SnapshotFrame::decode(&frame.encode_to_vec()[..]).expect("what was written is read");
    assert_eq!(again, frame);
    frame.body
}

/// A list of encoded messages.
#[derive(Clone, PartialEq, prost::Message)]
struct EncodedFrames {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    items: Vec<Bytes>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fuzzing::tests::golden;

    fn file(name: &str, content: &[u8]) -> SnapshotFile {
        SnapshotFile { name: name.into(), size: content.len() as u64, crc32: crc32fast::hash(content) }
    }

    /// Fails if a chunk is written at the wrong place, or a file name escapes the directory.
    #[test]
    fn any_transfer_is_taken_or_refused() {
        let begin = |files| {
            let Some(Body::Begin(begin)) =
                decode_checking_round_trip(&golden("peer", |name| name.starts_with("snapshot-begin"))[0])
            else {
                panic!("the kept beginning of a transfer")
            };
            Body::Begin(SnapshotBegin { files, ..begin })
        };
        let data =
            |file, offset, data: &'static [u8]| Body::Data(Chunk { file, offset, data: Bytes::from_static(data) });
        let all = |bodies: Vec<Body>| {
            let each = bodies.into_iter().map(|body| Bytes::from(frame(body).encode_to_vec())).collect();
            EncodedFrames { items: each }.encode_to_vec()
        };
        let files = vec![file("000001.sst", b"whole"), file("MANIFEST-000002", b"half"), file("CURRENT", b"")];
        let whole = vec![
            begin(files.clone()),
            data(0, 0, b"who"),
            data(0, 3, b"le"),
            data(1, 0, b"half"),
            Body::End(SnapshotEnd {}),
        ];
        fuzz::sweep(&SNAPSHOT, &[all(whole), all(vec![begin(files), Body::End(SnapshotEnd {})])]);
    }
}
