//! Replays the interleaving behind openraft issue 2116 against one follower.
//!
//! Under load, replies are late, so a leader assumes that a follower lags. It sends a snapshot although the follower
//! has later entries. Installing it takes longer than the leader waits. The leader retries, learns that the snapshot is
//! known, and sends the entries after it. These time out too, so it purges and sends a later snapshot.
//!
//! Meanwhile the follower queues three things:
//!
//! 1. The purge, which waits for the installation.
//! 2. The entries that it already has. They write nothing, and are only marked as flushed, one request at a time
//!    (`Command::UpdateIOProgress`).
//! 3. The second installation. It changes the core's memory at once: log ids are purged, and the commit mark becomes
//!    that of the snapshot.
//!
//! After the first queued request is marked, and while the second still waits, `Command::SaveCommittedAndApply` runs,
//! because it is derived from progress and not queued. It tries to apply entries whose ids are gone, and panics in
//! `get_log_id(already_applied.next_index()).unwrap()`.
//!
//! A node avoids the bug, because it receives only one snapshot per replica at a time, until that is installed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use openraft::alias::{EntryOf, LogIdOf, SnapshotOf, VoteOf};
use openraft::entry::RaftEntry;
use openraft::errors::{Fatal, RPCError, ReplicationClosed, StreamingError};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::storage::Snapshot;
use openraft::vote::leader_id_std::{CommittedLeaderId, LeaderId};
use openraft::{Config, EntryPayload, Membership, OptionalSend, Raft, SnapshotMeta, StoredMembership};
use raft::log::{FileIo, Log, LogConfig};
use raft::types::{Member, Payload, TypeConfig};
use tokio::sync::Notify;

use crate::log_suite::Nothing;

const OLD: LeaderId<u64, u64> = LeaderId { term: 5, voted_for: 2 };
const NEW: LeaderId<u64, u64> = LeaderId { term: 6, voted_for: 3 };
const ENTRIES: u64 = 200;
const COMMITTED: u64 = 10;

/// Returns a log id in the term of the old leader, which wrote every entry.
fn log_id(index: u64) -> LogIdOf<TypeConfig> {
    LogIdOf::<TypeConfig> { leader_id: CommittedLeaderId::new(OLD.term), index }
}

fn members() -> Membership<u64, Member> {
    let ids = BTreeSet::from([1, 2, 3]);
    let nodes: BTreeMap<_, _> = ids.iter().map(|id| (*id, Member { node: *id, ..Member::default() })).collect();
    Membership::new(vec![ids], nodes).expect("valid")
}

fn entry(index: u64) -> EntryOf<TypeConfig> {
    let payload = match index {
        0 => EntryPayload::Membership(members()),
        _ => EntryPayload::Normal(Payload(Bytes::from(index.to_string()))),
    };
    EntryOf::<TypeConfig>::new(log_id(index), payload)
}

fn append(leader_id: LeaderId<u64, u64>, range: std::ops::Range<u64>) -> AppendEntriesRequest<TypeConfig> {
    AppendEntriesRequest {
        vote: VoteOf::<TypeConfig> { leader_id, committed: true },
        prev_log_id: range.start.checked_sub(1).map(log_id),
        entries: range.map(entry).collect(),
        leader_commit: Some(log_id(COMMITTED)),
    }
}

async fn install(core: Raft<TypeConfig, Nothing>, index: u64) -> Result<(), Fatal<TypeConfig>> {
    let last_membership = StoredMembership::new(Some(log_id(0)), members());
    let snapshot = Snapshot { meta: SnapshotMeta { last_log_id: Some(log_id(index)), last_membership }, snapshot: () };
    core.install_full_snapshot(VoteOf::<TypeConfig> { leader_id: NEW, committed: true }, snapshot).await.map(drop)
}

/// The network of a follower, which sends no requests.
struct Unused;

impl RaftNetworkFactory<TypeConfig> for Unused {
    type Network = Unused;

    async fn new_client(&mut self, _: u64, _: &Member) -> Unused {
        Unused
    }
}

impl RaftNetworkV2<TypeConfig> for Unused {
    type SnapshotData = ();

    async fn append_entries(
        &mut self,
        _: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        unreachable!("only a leader sends entries")
    }

    async fn vote(
        &mut self,
        _: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        unreachable!("elections are off")
    }

    async fn full_snapshot(
        &mut self,
        _: VoteOf<TypeConfig>,
        _: SnapshotOf<TypeConfig, ()>,
        _: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        unreachable!("only a leader sends snapshots")
    }
}

/// Replays the interleaving, and returns the result of the next append. Time is paused, so each sleep ends as soon as
/// the core is idle.
async fn replay(overlaps: bool) -> Result<(), Fatal<TypeConfig>> {
    let dir = tempfile::tempdir().unwrap();
    let config = LogConfig { segment_bytes: 1 << 20, ..LogConfig::default() };
    let log = Log::open(dir.path(), config, Box::new(FileIo)).unwrap();
    let installing = Arc::new(Notify::new());
    let config = Arc::new(Config { enable_elect: false, ..Config::default() });
    let core = Raft::new(1, config, Unused, log.group(1), Nothing::slow(installing.clone())).await.unwrap();
    core.append_entries(append(OLD, 0..ENTRIES)).await.unwrap().unwrap();

    let first = tokio::spawn(install(core.clone(), 50));
    installing.notified().await;
    let again = (51..91).step_by(10).map(|index| append(NEW, index..index + 10));
    let replies = core.stream_append(futures::stream::iter(again.collect::<Vec<_>>()));
    let appended = tokio::spawn(replies.for_each(|_| async {}));
    // The clock is paused, so this returns as soon as the core has queued all that it can.
    tokio::time::sleep(Duration::from_secs(1)).await;
    if !overlaps {
        first.await.unwrap()?;
        appended.await.unwrap();
    }
    install(core.clone(), 100).await?;
    core.append_entries(append(NEW, ENTRIES..ENTRIES + 1)).await.map(drop).map_err(|error| error.into_fatal().unwrap())
}

#[tokio::test(start_paused = true)]
async fn the_core_survives_a_second_snapshot() {
    assert_eq!(replay(false).await, Ok(()));
    assert_eq!(replay(true).await, Ok(()));
}
