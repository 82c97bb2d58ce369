//! Detects a data directory that was replaced with an older copy, such as a snapshot of its volume.
//!
//! Such a node has forgotten votes and acknowledged entries, and nothing in its directory shows that. So each directory
//! has a counter that rises while its log changes, and all nodes store all counters. A node announces a value of its
//! own only once it is durable. If a peer knows a higher one, no crash can explain it.
//!
//! Both ends of a stream between two nodes check this before they use its first message.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fs, io};

use parking_lot::Mutex;
use prost::Message;
use tonic::metadata::{MetadataMap, MetadataValue};

use crate::files::write_atomically;
use crate::types::node_of_replica;
use crate::wire::Counters;

pub(crate) const FILE: &str = "COUNTERS";
const HEADER: &str = "bosingak-counters-bin";

pub(crate) const OUTDATED_COPY_ERROR: &str = "this node was started on an older copy of its data, and may have lost acknowledged \
    writes. Move the directory aside, start the node with cluster.join = true, and run `bosingak cluster replace-node`";

/// This node's knowledge of the counters of all data directories.
#[derive(Debug, Default)]
pub(crate) struct DirectoryCounters {
    /// The id under which `latest` has the counter of this node's directory, or 0 while the node belongs to no cluster.
    /// Its upper 32 bits are the node's id.
    pub(crate) own_directory_id: AtomicU64,
    pub(crate) latest: Mutex<Counters>,
}

impl DirectoryCounters {
    /// Takes the higher values of a peer. If the peer knows a higher value for this node's directory, marks the
    /// directory as outdated.
    pub(crate) fn merge(&self, theirs: Counters) {
        let latest = &mut *self.latest.lock();
        for (directory_id, value) in theirs.values {
            let known = latest.values.entry(directory_id).or_default();
            if value > *known {
                *known = value;
                latest.is_outdated |= directory_id == self.own_directory_id.load(Ordering::SeqCst);
            }
        }
    }

    /// Adds the counters of `peer` to the headers of a stream. Those of all nodes could exceed the size limit.
    pub(crate) fn write_header(&self, peer: u64, headers: &mut MetadataMap) {
        let mut counters = self.latest.lock().clone();
        // A directory id contains its node's id in the same bits as a replica id does.
        counters.values.retain(|directory_id, _| node_of_replica(*directory_id) == peer);
        headers.insert_bin(HEADER, MetadataValue::from_bytes(&counters.encode_to_vec()));
    }

    /// Merges the counters in a peer's headers.
    pub(crate) fn merge_from_header(&self, headers: &MetadataMap) {
        if let Some(theirs) = headers.get_bin(HEADER).and_then(|value| Counters::decode(value.to_bytes().ok()?).ok()) {
            self.merge(theirs);
        }
    }
}

/// Returns the stored counters, or the reason why no node may start on this directory.
pub(crate) fn read(dir: &Path) -> Result<Counters, String> {
    let bytes = match fs::read(dir.join(FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Counters::default()),
        bytes => bytes.map_err(|error| format!("its file {FILE} cannot be read: {error}"))?,
    };
    let intact = bytes.split_last_chunk().filter(|(body, checksum)| crc32fast::hash(body).to_le_bytes() == **checksum);
    match intact.and_then(|(body, _)| Counters::decode(body).ok()) {
        Some(counters) if counters.is_outdated => Err(OUTDATED_COPY_ERROR.into()),
        Some(counters) => Ok(counters),
        None => Err(format!("its file {FILE} is damaged")),
    }
}

pub(crate) fn write(dir: &Path, counters: &Counters) -> io::Result<()> {
    let mut bytes = counters.encode_to_vec();
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    write_atomically(dir, FILE, &bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::replica_id;

    fn counters(key: u64, value: u64) -> Counters {
        Counters { values: [(key, value)].into(), is_outdated: false }
    }

    #[test]
    fn only_a_higher_counter_of_this_directory_makes_it_outdated() {
        let own_key = replica_id(2, 9);
        for (what, theirs, is_outdated) in [
            ("a clean restart", counters(own_key, 5), false),
            ("a crash before the announcement", counters(own_key, 4), false),
            ("the directory that this one has replaced", counters(replica_id(2, 1), 6), false),
            ("the peer is outdated", Counters { is_outdated: true, ..counters(own_key, 5) }, false),
            ("an older copy", counters(own_key, 6), true),
        ] {
            let mut headers = MetadataMap::new();
            DirectoryCounters { latest: theirs.into(), ..Default::default() }.write_header(2, &mut headers);
            let known = DirectoryCounters { own_directory_id: own_key.into(), latest: counters(own_key, 5).into() };
            known.merge_from_header(&headers);
            assert_eq!(known.latest.lock().is_outdated, is_outdated, "{what}");
        }
    }

    /// A damaged value would stop the healthy node to which it belongs.
    #[test]
    fn the_file_is_stable_and_every_flipped_bit_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(read(dir.path()), Ok(Counters::default()));
        write(dir.path(), &counters(7, 5)).unwrap();
        assert_eq!(read(dir.path()), Ok(counters(7, 5)));
        let written = fs::read(dir.path().join(FILE)).unwrap();
        let body = [0x0a, 4, 0x08, 7, 0x10, 5];
        assert_eq!(written, [&body[..], &crc32fast::hash(&body).to_le_bytes()].concat());
        for bit in 0..written.len() * 8 {
            let mut damaged = written.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            fs::write(dir.path().join(FILE), damaged).unwrap();
            assert!(read(dir.path()).is_err(), "bit {bit}");
        }
    }
}
