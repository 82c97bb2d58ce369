//! Fuzz targets for the parsers of peer messages and files. Each returns whether its input was valid, and panics on a
//! bug.
//!
//! Compiled only for this crate's tests and with the feature `fuzzing`, which the workspace build never enables.

#[cfg(test)]
pub(crate) mod tests;

use fuzz::Target;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, TransferLeaderRequest, VoteRequest, VoteResponse};
use prost::Message;

use crate::files::scratch::Scratch;
use crate::files::{checksummed, write_atomically};
use crate::identity::offline;
use crate::store::GroupDir;
use crate::types::{self, TypeConfig};
use crate::wire::frame::Body;
use crate::wire::{self, Malformed};

/// Every target of this crate.
pub const TARGETS: &[Target] = &[
    PEER,
    MEMBERS,
    SMALL_FILES,
    crate::log::fuzzing::RECORDS,
    crate::log::fuzzing::SEGMENTS,
    crate::log::fuzzing::FILE,
    crate::net::snapshot::fuzzing::SNAPSHOT,
    crate::verify::fuzzing::MANIFEST,
];

/// Peer messages, except snapshots.
pub const PEER: Target = Target::new("raft-peer", peer);

/// Memberships, as encoded in the log, in a store and on the wire.
pub const MEMBERS: Target = Target::new("raft-members", members);

/// The small files of a data directory. The first byte selects the file.
pub const SMALL_FILES: Target = Target::new("raft-small-files", small_files).rounds(4_000);

/// Asserts that a valid message survives a round trip. Returns whether it is valid.
fn meant<M, T>(message: M) -> bool
where
    M: Clone + PartialEq + std::fmt::Debug + From<T> + TryInto<T, Error = Malformed>,
{
    let Ok(meaning) = message.try_into() else { return false };
    let written = M::from(meaning);
    let again: T = written.clone().try_into().expect("what was written is read");
    assert_eq!(M::from(again), written);
    true
}

fn peer(bytes: &[u8]) -> bool {
    let Ok(frame) = wire::Frame::decode(bytes) else { return false };
    let again = wire::Frame::decode(&frame.encode_to_vec()[..]).expect("what was written is read");
    assert_eq!(again, frame);
    match frame.body {
        Some(Body::Append(body)) => meant::<_, AppendEntriesRequest<TypeConfig>>(body),
        Some(Body::Appended(body)) => meant::<_, AppendEntriesResponse<TypeConfig>>(body),
        Some(Body::Vote(body) | Body::PreVote(body)) => meant::<_, VoteRequest<TypeConfig>>(body),
        Some(Body::BallotReply(body)) => meant::<_, VoteResponse<TypeConfig>>(body),
        Some(Body::Transfer(body)) => meant::<_, TransferLeaderRequest<TypeConfig>>(body),
        Some(Body::TransferReply(body)) => {
            let request = TransferLeaderRequest::new(types::Vote::new(1, 1), 1, None);
            // A rejection must never decode as success.
            let refused = body.refused;
            assert_eq!(body.into_result(&request).is_err(), refused);
            true
        }
        body => body.is_some(),
    }
}

fn members(bytes: &[u8]) -> bool {
    let mut read = false;
    if let Ok(members) = crate::log::membership_of(bytes) {
        read = true;
        let mut written = Vec::new();
        crate::log::put_membership(&members, &mut written);
        assert_eq!(crate::log::membership_of(&written).as_ref(), Ok(&members));
        // The log and the wire use different encodings of the same membership.
        let sent = wire::Membership::from(&members);
        assert_eq!(types::Membership::try_from(sent), Ok(members));
    }
    if let Ok(stored) = wire::StoredMembership::decode(bytes)
        && let Ok(stored) = types::StoredMembership::try_from(stored)
    {
        read = true;
        let written = wire::StoredMembership::from(&stored).encode_to_vec();
        let again = wire::StoredMembership::decode(&written[..]).expect("what was written is read");
        assert_eq!(types::StoredMembership::try_from(again), Ok(stored));
    }
    read
}

fn small_files(input: &[u8]) -> bool {
    let Some((which, text)) = input.split_first() else { return false };
    let scratch = Scratch::new("files");
    let dir = scratch.path();
    let put = |name: &str| std::fs::write(dir.join(name), text).expect("a file can be written");
    if let Ok(line) = std::str::from_utf8(text)
        && let Some(line) = line.strip_suffix('\n')
        && let Ok(opened) = checksummed::verify(line)
    {
        assert_eq!(checksummed::verify(checksummed::line(opened).trim_end_matches('\n')), Ok(opened));
    }
    match which % 3 {
        0 => {
            put("CURRENT");
            let place = GroupDir::new(dir.to_owned());
            let Ok(Some(current)) = place.read() else { return false };
            place.set(&current).expect("a file can be written");
            assert_eq!(place.read().expect("what was written is read"), Some(current));
            true
        }
        1 => {
            put("NODE");
            let Ok(owner) = offline::owner(dir) else { return false };
            let offline::Owner { cluster, node, partitions } = &owner;
            assert!((1..=crate::types::PARTITIONS_MAX).contains(partitions));
            let text = format!("format 1\nnode {node}\npartitions {partitions}\ncluster {cluster}\n");
            let text = format!("{text}checksum {:08x}\n", crc32fast::hash(text.as_bytes()));
            write_atomically(dir, "NODE", text.as_bytes()).expect("a file can be written");
            assert_eq!(offline::owner(dir), Ok(owner));
            true
        }
        _ => {
            // `HEARD` lists the replicas that have contacted the node. A crash can leave its last line torn.
            put("HEARD");
            let Ok(torn) = offline::torn_heard_bytes(dir) else { return false };
            // An invalid UTF-8 byte becomes a three-byte replacement character.
            assert!(torn <= text.len() * 3);
            true
        }
    }
}
