//! Golden-file tests for everything that this crate stores or sends to peers. Those of the log are in `log::golden`.
//!
//! `tests/support/golden/src/lib.rs` explains the files and how to add a format.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use golden::Golden;
use openraft::raft::{AppendError, AppendResult};
use prost::Message;

use crate::store::{Batch, CurrentFile, GroupDir, ReadRows, Store, StoreConfig};
use crate::types;
use crate::wire::admin_reply::Result as Answer;
use crate::wire::{self, admin_request::Action, frame::Body};

/// Returns the golden files of one folder.
pub(crate) fn golden_folder(name: &str) -> Golden {
    Golden::of(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name))
}

pub(crate) fn sample_membership() -> types::Membership {
    let member =
        |node: u64| types::Member { node, client_endpoint: format!("c{node}:1"), peer_endpoint: format!("p{node}:2") };
    // A replica's id has its node's id in the upper 32 bits, as in `node << 32 | 1`.
    let ids: Vec<u64> = (1..=4).map(|node| node << 32 | 1).collect();
    let nodes: BTreeMap<u64, types::Member> = ids.iter().map(|id| (*id, member(id >> 32))).collect();
    let configs = vec![[ids[0], ids[1]].into(), [ids[1], ids[2]].into()];
    types::Membership::new(configs, nodes).unwrap()
}

/// Fails if the format of one of these files changes: `CURRENT` (a replica's active store), `NODE` (the cluster and
/// node that the directory belongs to) or `HEARD` (the replicas that have contacted the node).
#[test]
fn small_files_are_read_and_written_the_same() {
    let mut golden = golden_folder("files");
    let dir = tempfile::tempdir().unwrap();
    let current = CurrentFile { replica_id: 7 << 32 | 1, replicas_created: 2, rows_dir_number: 13 };
    let group_dir = GroupDir::new(dir.path().join("0"));
    std::fs::create_dir(dir.path().join("0")).unwrap();
    group_dir.write_current_file(&current).unwrap();
    let golden_bytes =
        golden.assert_matches_and_read("current", &std::fs::read(group_dir.current_file_path()).unwrap());
    std::fs::write(group_dir.current_file_path(), golden_bytes).unwrap();
    assert_eq!(group_dir.read_current_file().unwrap(), Some(current));

    // The cluster's name, the node's id and the number of partitions. `&[]`: the log has no groups.
    let open = |dir: &Path| crate::identity::tests::open(dir, ("berlin", 7, 16), &[]).unwrap();
    let data_directory = open(dir.path());
    data_directory.record_sender_durably(3 << 32 | 1).unwrap();
    drop(data_directory);
    let other = tempfile::tempdir().unwrap();
    for name in ["NODE", "HEARD"] {
        let golden_bytes =
            golden.assert_matches_and_read(&name.to_lowercase(), &std::fs::read(dir.path().join(name)).unwrap());
        std::fs::write(other.path().join(name), golden_bytes).unwrap();
    }
    assert!(open(other.path()).has_heard_from_replica(3 << 32 | 1));
    golden.assert_all_files_used();
}

/// Fails if the key or the encoding of the applied log id, the membership or a counter changes.
#[test]
fn rows_of_this_crate_are_read_and_written_the_same() {
    let mut golden = golden_folder("store");
    let applied = types::log_id(3, 41);
    let members = types::StoredMembership::new(Some(types::log_id(3, 40)), sample_membership());
    let mut batch = Batch::default();
    batch.set_last_applied(applied);
    batch.set_membership(&members);
    batch.add_to_counter(&[7], -5);
    let config = StoreConfig { memory_bytes: 8 << 20, write_buffer_bytes: 1 << 20, background_threads: 1 };
    let dir = tempfile::tempdir().unwrap();
    // `None`: no compaction filter.
    let store = Store::open_standalone(dir.path(), &config, None).unwrap();
    store.write(batch).unwrap();
    let golden_values = [("applied", [0, 1].as_slice()), ("membership", &[0, 2]), ("counter", &[7])]
        .map(|(name, key)| golden.assert_matches_and_read(name, &store.get(key).unwrap().unwrap()));
    drop(store);

    let dir = tempfile::tempdir().unwrap();
    {
        // Write directly, because `Batch` rejects these reserved keys.
        let database = rocksdb::DB::open_default(dir.path()).unwrap();
        database.put([0, 1], &golden_values[0]).unwrap();
        database.put([0, 2], &golden_values[1]).unwrap();
        database.put([7], &golden_values[2]).unwrap();
    }
    let store = Store::open_standalone(dir.path(), &config, None).unwrap();
    let applied_state = store.applied_state().unwrap();
    assert_eq!((applied_state.last_applied, applied_state.membership), (Some(applied), members));
    let mut batch = Batch::default();
    batch.add_to_counter(&[7], 7);
    store.write(batch).unwrap();
    assert_eq!(store.get(&[7]).unwrap().unwrap(), 2i64.to_le_bytes()[..]);
    golden.assert_all_files_used();
}

/// Returns each kind of peer message with the name of its golden file. The field values are arbitrary. `order-` names
/// are admin requests and replies, which `raft/proto/peer.proto` documents. They have nothing to do with the orders of
/// sales.
fn sample_peer_messages() -> Vec<(&'static str, Body)> {
    let log_id = |index| Some(wire::LogId { term: 7, index });
    let vote = Some(wire::Vote { term: 7, replica: 9 << 32 | 1, committed: true });
    let data = wire::entry::Payload::Data(Bytes::from_static(b"\x00\xffbytes"));
    let members = wire::entry::Payload::Membership((&sample_membership()).into());
    let entry = |index, payload| wire::Entry { id: log_id(index), payload };
    let append = wire::Append {
        vote,
        prev: log_id(40),
        commit: log_id(39),
        entries: vec![entry(41, None), entry(42, Some(data)), entry(43, Some(members))],
    };
    let appended = |answer: AppendResult<types::TypeConfig>| Body::Appended(answer.into());
    let higher = types::Vote::from(wire::Vote { term: 7, replica: 9 << 32 | 1, committed: true });
    let ballot = wire::Ballot { vote, last: log_id(41), leadership_transfer: true };
    let member = wire::Member { node: 5, endpoint: "c5:1".into(), peer_endpoint: "p5:2".into() };
    let leader = member.clone();
    let admin_reply = |answer: Answer| {
        Body::AdminReply(wire::AdminReply {
            result: answer.into(),
            reason: "no".into(),
            leader: Some(leader.clone()),
            ..Default::default()
        })
    };
    let admin = |action: Action| Body::AdminRequest(action.into());
    let reply = wire::call_reply::Outcome::Reply(Bytes::from_static(b"answer"));
    let refused = wire::call_reply::Outcome::Refused("no".into());
    let stored = types::StoredMembership::new(Some(types::log_id(7, 41)), sample_membership());
    let view = wire::GroupView { partition: 3, term: 7, leader: 9, membership: Some((&stored).into()) };
    vec![
        ("append", Body::Append(append)),
        ("appended-success", Body::Appended(wire::Appended::default())),
        ("appended-partial", appended(Ok(Some(types::log_id(7, 41))))),
        ("appended-lease", Body::Appended(wire::Appended { lease_ms: Some(300), ..Ok(None).into() })),
        ("appended-conflict", appended(Err(AppendError::Conflict { log_id: types::log_id(7, 40), hint: None }))),
        ("appended-higher-vote", appended(Err(AppendError::HigherVote(higher)))),
        ("end", Body::End(wire::EndSession {})),
        ("vote", Body::Vote(ballot)),
        ("pre-vote", Body::PreVote(ballot)),
        ("ballot-reply", Body::BallotReply(wire::BallotReply { vote, granted: true, last: log_id(41) })),
        ("transfer", Body::Transfer(wire::Transfer { from_leader: vote, to: 5 << 32 | 1, last: log_id(41) })),
        (
            "transfer-reply",
            Body::TransferReply(wire::TransferReply { actual_vote: vote, refused: true, actual_last: log_id(4) }),
        ),
        ("call", Body::Call(wire::Call { request: Bytes::from_static(b"ask") })),
        ("call-reply", Body::CallReply(wire::CallReply { outcome: Some(reply) })),
        ("call-refused", Body::CallReply(wire::CallReply { outcome: Some(refused) })),
        ("refusal", Body::Refusal(wire::Refusal { reason: "busy".into() })),
        ("order-heard", admin(Action::Heard(5))),
        ("order-create", admin(Action::Create(5))),
        ("order-destroy", admin(Action::Destroy(5))),
        ("order-may-lead", admin(Action::MayLead(true))),
        ("order-add", admin(Action::Add(member.clone()))),
        ("order-hints", admin(Action::Hints(wire::Hints { groups: vec![view.clone()] }))),
        ("order-place", admin(Action::Place(wire::Members { members: vec![member.clone()] }))),
        ("order-join", admin(Action::Join(member.clone()))),
        ("order-describe", admin(Action::Describe(true))),
        ("order-has-replica", admin(Action::HasReplica(5))),
        ("order-is-member", admin(Action::IsMember(5))),
        ("order-bootstrap", admin(Action::Bootstrap(wire::Bootstrap { replica: 5, layout: 6 }))),
        ("order-reply-group", Body::AdminReply(wire::AdminReply { group: Some(view), ..Default::default() })),
        ("order-cluster-id", Body::AdminRequest(wire::AdminRequest { cluster_id: 9, ..Action::Create(5).into() })),
        ("order-reply-cluster-id", Body::AdminReply(wire::AdminReply { cluster_id: Some(0), ..Default::default() })),
        ("order-reply-permanent", Body::AdminReply(wire::AdminReply { permanent: true, ..Default::default() })),
        ("order-readdress", admin(Action::Readdress(member.clone()))),
        ("order-counters", admin(Action::Counters(wire::Counters { values: [(5, 6)].into(), is_outdated: true }))),
        ("order-here", admin(Action::Here(member))),
        ("order-remove", admin(Action::Remove(5))),
        ("order-transfer", admin(Action::Transfer(5))),
        ("order-may-skip", admin(Action::MaySkip(crate::wire::EntryName { index: 5, digest: 6 }))),
        ("order-skip", admin(Action::Skip(crate::wire::EntryName { index: 5, digest: 6 }))),
        ("order-has-skipped", admin(Action::HasSkipped(crate::wire::EntryName { index: 5, digest: 6 }))),
        ("order-reply-ok", admin_reply(Answer::Ok)),
        ("order-reply-no", admin_reply(Answer::No)),
        ("order-reply-not-leader", admin_reply(Answer::NotLeader)),
        ("order-reply-busy", admin_reply(Answer::Busy)),
        ("order-reply-unknown-node", admin_reply(Answer::UnknownNode)),
        ("order-reply-refused", admin_reply(Answer::Refused)),
        ("order-reply-timed-out", admin_reply(Answer::TimedOut)),
        ("order-reply-unavailable", admin_reply(Answer::Unavailable)),
    ]
}

fn sample_snapshot_messages() -> Vec<(&'static str, wire::snapshot_frame::Body)> {
    use wire::snapshot_frame::Body;
    let begin = wire::SnapshotBegin {
        group: 3,
        to: 5 << 32 | 1,
        from: 9 << 32 | 1,
        vote: Some(wire::Vote { term: 7, replica: 9 << 32 | 1, committed: true }),
        last: Some(wire::LogId { term: 7, index: 41 }),
        membership: Some((&types::StoredMembership::new(None, sample_membership())).into()),
        files: vec![wire::SnapshotFile { name: "000012.sst".into(), size: 99, crc32: 0x1234_5678 }],
    };
    vec![
        ("begin", Body::Begin(begin)),
        ("have", Body::Have(wire::SnapshotHave { bytes: vec![0, 99] })),
        ("data", Body::Data(wire::SnapshotData { file: 1, offset: 7, data: Bytes::from_static(b"\x00\xff") })),
        ("end", Body::End(wire::SnapshotEnd {})),
        (
            "installed",
            Body::Installed(wire::SnapshotInstalled {
                vote: Some(wire::Vote { term: 8, replica: 9 << 32 | 1, committed: false }),
            }),
        ),
        ("refusal", Body::Refusal(wire::Refusal { reason: "busy".into() })),
    ]
}

/// Fails if a field of a peer message changes its number or type, which would break mixed-version clusters.
#[test]
fn peer_messages_are_read_and_written_the_same() {
    let mut golden = golden_folder("peer");
    for (name, body) in sample_peer_messages() {
        let frame = wire::Frame { group: 3, to: 5, from: 9, session: 11, seq: 12, body: Some(body) };
        let golden_bytes = golden.assert_matches_and_read(name, &frame.encode_to_vec());
        assert_eq!(wire::Frame::decode(&golden_bytes[..]).unwrap(), frame, "{name}");
    }
    for (name, body) in sample_snapshot_messages() {
        let frame = wire::SnapshotFrame { body: Some(body) };
        let golden_bytes = golden.assert_matches_and_read(&format!("snapshot-{name}"), &frame.encode_to_vec());
        assert_eq!(wire::SnapshotFrame::decode(&golden_bytes[..]).unwrap(), frame, "{name}");
    }
    golden.assert_all_files_used();
}
