//! Fuzz targets for the parsers of peer messages and files. Each returns whether its input was valid, and panics on a
//! bug.
//!
//! Compiled only for this crate's tests and with the feature `fuzzing`, which the workspace build never enables.

#[cfg(test)]
pub(crate) mod tests;

use fuzz::Target;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteResponse};
use prost::Message;

use crate::files::scratch::ScratchDir;
use crate::files::{checksummed, write_atomically};
use crate::identity::offline;
use crate::store::GroupDir;
use crate::types::{self, TypeConfig};
use crate::wire::frame::Body;
use crate::wire::{self, MalformedField};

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
pub const PEER: Target = Target::new("raft-peer", fuzz_peer_message);

/// Memberships, as encoded in the log, in a store and on the wire.
pub const MEMBERS: Target = Target::new("raft-members", fuzz_membership);

/// The small files of a data directory. The first byte selects the file. A test run generates 4,000 inputs.
pub const SMALL_FILES: Target = Target::new("raft-small-files", fuzz_small_file).input_count(4_000);

/// Asserts that a valid message survives a round trip. Returns whether it is valid.
fn assert_round_trip<M, T>(message: M) -> bool
where
    M: Clone + PartialEq + std::fmt::Debug + From<T> + TryInto<T, Error = MalformedField>,
{
    let Ok(decoded) = message.try_into() else { return false };
    let written = M::from(decoded);
    let again: T = written.clone().try_into().expect("what was written is read");
    assert_eq!(M::from(again), written);
    true
}

fn fuzz_peer_message(bytes: &[u8]) -> bool {
    let Ok(frame) = wire::Frame::decode(bytes) else { return false };
    let again = wire::Frame::decode(&frame.encode_to_vec()[..]).expect("what was written is read");
    assert_eq!(again, frame);
    // `Appended` is the reply to `Append`, and `BallotReply` is the reply to a vote request.
    match frame.body {
        Some(Body::Append(body)) => assert_round_trip::<_, AppendEntriesRequest<TypeConfig>>(body),
        Some(Body::Appended(body)) => {
            let decode = |reply: wire::Appended| reply.into_result(Some(types::log_id(1, 1)), None);
            decode(body).map(|result| assert_eq!(decode(result.clone().into()), Ok(result))).is_ok()
        }
        Some(Body::Vote(body) | Body::PreVote(body)) => {
            let decode = |ballot: wire::Ballot| ballot.into_request(types::Vote::new_committed(1, 1));
            decode(body).map(|request| assert_eq!(decode(request.clone().into()), Ok(request))).is_ok()
        }
        Some(Body::BallotReply(body)) => assert_round_trip::<_, VoteResponse<TypeConfig>>(body),
        Some(Body::Transfer(body)) => assert_round_trip::<_, TransferLeaderRequest<TypeConfig>>(body),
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

fn fuzz_membership(bytes: &[u8]) -> bool {
    let mut is_valid = false;
    if let Ok(members) = crate::log::decode_membership(bytes) {
        is_valid = true;
        let mut written = Vec::new();
        crate::log::encode_membership(&members, &mut written);
        assert_eq!(crate::log::decode_membership(&written).as_ref(), Ok(&members));
        // The log and the wire use different encodings of the same membership.
        let sent = wire::Membership::from(&members);
        assert_eq!(types::Membership::try_from(sent), Ok(members));
    }
    if let Ok(stored) = wire::StoredMembership::decode(bytes)
        && let Ok(stored) = types::StoredMembership::try_from(stored)
    {
        is_valid = true;
        let written = wire::StoredMembership::from(&stored).encode_to_vec();
        let again = wire::StoredMembership::decode(&written[..]).expect("what was written is read");
        assert_eq!(types::StoredMembership::try_from(again), Ok(stored));
    }
    is_valid
}

fn fuzz_small_file(input: &[u8]) -> bool {
    let Some((file_selector, text)) = input.split_first() else { return false };
    let scratch = ScratchDir::new("files");
    let dir = scratch.path();
    let write_input_to = |name: &str| std::fs::write(dir.join(name), text).expect("a file can be written");
    if let Ok(line) = std::str::from_utf8(text)
        && let Some(line) = line.strip_suffix('\n')
        && let Ok(verified_text) = checksummed::verify_line(line)
    {
        assert_eq!(
            checksummed::verify_line(checksummed::encode_line(verified_text).trim_end_matches('\n')),
            Ok(verified_text)
        );
    }
    match file_selector % 3 {
        0 => {
            // `CURRENT` names a partition's replica and store.
            write_input_to("CURRENT");
            let group_dir = GroupDir::new(dir.to_owned());
            let Ok(Some(current)) = group_dir.read_current_file() else { return false };
            group_dir.write_current_file(&current).expect("a file can be written");
            assert_eq!(group_dir.read_current_file().expect("what was written is read"), Some(current));
            true
        }
        1 => {
            // `NODE` names the cluster and the node that own the directory.
            write_input_to("NODE");
            let Ok(owner) = offline::read_node_file(dir) else { return false };
            let offline::DirectoryOwner { cluster, node, partitions } = &owner;
            assert!((1..=crate::types::PARTITIONS_MAX).contains(partitions));
            let text = format!("format 1\nnode {node}\npartitions {partitions}\ncluster {cluster}\n");
            let text = format!("{text}checksum {:08x}\n", crc32fast::hash(text.as_bytes()));
            write_atomically(dir, "NODE", text.as_bytes()).expect("a file can be written");
            assert_eq!(offline::read_node_file(dir), Ok(owner));
            true
        }
        _ => {
            // `HEARD` lists the replicas that have contacted the node. A crash can leave its last line torn.
            write_input_to("HEARD");
            let Ok(torn_line_bytes) = offline::check_heard_file(dir) else { return false };
            // An invalid UTF-8 byte becomes a three-byte replacement character.
            assert!(torn_line_bytes <= text.len() * 3);
            true
        }
    }
}
