//! Snapshot transfer. It sends the files of a checkpoint, resumes an interrupted attempt, and verifies and syncs the
//! files before installing them.
//!
//! ```text
//! leader                                          receiver
//! Begin: names, sizes and checksums of files  ->
//!                                             <-  Have: the bytes of each file left from an earlier attempt
//! Data, Data, ..., End                        ->  verifies, syncs and installs the files
//!                                             <-  Installed, or Refusal
//! ```

#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;

use std::collections::{HashMap, HashSet};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::StreamExt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::bandwidth::BandwidthLimiter;
use super::client::ReplicaClient;
use super::{LocalNode, link};
use crate::crash;
use crate::files::sync_dir;
use crate::metrics;
use crate::replica::RunningReplica;
use crate::replica::adapter::{CheckpointWithState, ReplicaRows, SnapshotData};
use crate::replica::copies::SnapshotAttempt;
use crate::types::{Vote, node_of_replica};
use crate::wire::snapshot_frame::Body;
use crate::wire::{
    self, Refusal, SnapshotBegin, SnapshotData as Chunk, SnapshotEnd, SnapshotFile, SnapshotFrame, SnapshotHave,
    SnapshotInstalled,
};

const CHUNK_BYTES: usize = 256 << 10;
const FILES_MAX: usize = 100_000;

/// How long either side waits for the next frame.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// How long the receiver may take to verify the files of an earlier attempt, or to verify and install all files.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(600);

/// The reason for rejecting a second transfer. The sender recognizes this text, so it must not change.
const RECEIVER_BUSY: &str = "another snapshot is being received";

/// Why a snapshot was not installed.
pub(super) enum SendError {
    /// The receiver is unreachable or busy. This does not count as a failed transfer, so it causes no backoff.
    NotBegun(String),
    TransferFailed(String),
}

impl SendError {
    /// Classifies the receiver's error in reply to `Begin` by its text, because a `Refusal` has no error code. The
    /// previous release sends the same texts.
    fn parse_refusal(reason: String) -> Self {
        if reason == RECEIVER_BUSY { SendError::NotBegun(reason) } else { SendError::TransferFailed(reason) }
    }
}

impl<T: Into<String>> From<T> for SendError {
    fn from(reason: T) -> Self {
        SendError::TransferFailed(reason.into())
    }
}

fn frame(body: Body) -> SnapshotFrame {
    SnapshotFrame { body: Some(body) }
}

/// Sends the current rows, and returns the receiver's vote once it has installed them. In openraft, a vote is a term
/// and its leader or candidate.
pub(super) async fn send(
    client: &ReplicaClient,
    vote: Vote,
    rows: Arc<ReplicaRows>,
    bandwidth_limiter: Option<&BandwidthLimiter>,
    transfer: &SnapshotAttempt<'_>,
) -> Result<Vote, SendError> {
    // `factory` has the state that all clients of this replica share. Its `host` is this node.
    let partition = client.factory.partition;
    let prepared = tokio::task::spawn_blocking(move || {
        let prepared = rows.create_checkpoint_dir()?;
        let files = list_files(&prepared.checkpoint.dir)?;
        Ok::<_, io::Error>((prepared, files))
    });
    let (prepared, files) = prepared.await.map_err(|e| e.to_string())?.map_err(|e| format!("checkpoint: {e}"))?;
    let CheckpointWithState { checkpoint, applied_state } = prepared;
    // Tests can kill the process at such named points.
    crash::point("snapshot-made");
    // The rows may now include entries of a newer leader. They must not be sent under the older `vote`.
    if applied_state.last_applied.is_some_and(|id| id.leader_id.term > vote.leader_id.term) {
        return Err("this replica is no longer the leader".into());
    }
    let total: u64 = files.iter().map(|file| file.size).sum();
    let applied = applied_state.last_applied;
    tracing::info!(partition, files = files.len(), bytes = total, ?applied, "sending a snapshot");

    let (out, frames) = mpsc::channel(8);
    let begin = SnapshotBegin {
        group: partition,
        to: client.target_replica_id,
        from: client.factory.own_replica_id,
        vote: Some(vote.into()),
        last: applied_state.last_applied.map(Into::into),
        membership: Some((&applied_state.membership).into()),
        files: files.clone(),
    };
    send_frame(&out, Body::Begin(begin)).await?;
    let connecting = async {
        let mut peer = link::connect(
            client.factory.peer_connections.dialer(),
            node_of_replica(client.target_replica_id),
            &client.address,
        )
        .await?;
        let request = client
            .factory
            .peer_connections
            .dialer()
            .request_with_headers(node_of_replica(client.target_replica_id), ReceiverStream::new(frames));
        let replies = peer.snapshot(request).await.map_err(|e| e.message().to_owned())?.into_inner();
        Ok::<_, String>((peer, replies))
    };
    let connected = tokio::time::timeout(IDLE_TIMEOUT, connecting).await;
    let connected = connected.unwrap_or_else(|_| Err(format!("no answer within {IDLE_TIMEOUT:?}")));
    let (_peer, mut replies) = connected.map_err(SendError::NotBegun)?;

    let present_bytes = match tokio::time::timeout(INSTALL_TIMEOUT, next_body(&mut replies)).await {
        Ok(Ok(Body::Have(have))) if have.bytes.len() == files.len() => have.bytes,
        // The receiver has these entries already, or knows a later leader.
        Ok(Ok(Body::Installed(SnapshotInstalled { vote: Some(vote) }))) => {
            // Before a replica's message is used, this node must have a durable record that the replica has sent one.
            client.factory.local_node.record_sender_durably(client.target_replica_id)?;
            return Ok(vote.into());
        }
        Ok(Ok(_)) => return Err("unexpected reply type".into()),
        Ok(Err(reason)) => return Err(SendError::parse_refusal(reason)),
        Err(_) => return Err(format!("no answer within {INSTALL_TIMEOUT:?}").into()),
    };
    // The second argument is the bytes that the receiver has from an earlier attempt.
    transfer.record_receiver_accepted(total, total - missing_bytes(&files, &present_bytes), Instant::now());
    let sent = send_files(&out, &checkpoint.dir, &files, &present_bytes, bandwidth_limiter, transfer).await;
    drop(out);
    // Read the receiver's reply even after an error. It gives the reason, which a broken pipe does not.
    let installed = tokio::time::timeout(INSTALL_TIMEOUT, next_body(&mut replies)).await;
    let vote = match installed.map_err(|_| format!("the receiver did not install it within {INSTALL_TIMEOUT:?}"))? {
        Ok(Body::Installed(SnapshotInstalled { vote: Some(vote) })) => vote.into(),
        Ok(_) => return Err("unexpected reply type".into()),
        Err(reason) => return Err(sent.err().map_or(reason.clone(), |e| format!("{e}: {reason}")).into()),
    };
    let bytes = sent?;
    client.factory.local_node.record_sender_durably(client.target_replica_id)?;
    metrics::count_snapshot_sent(partition, bytes);
    tracing::info!(partition, bytes, resumed = total - bytes, "a snapshot was installed by its receiver");
    Ok(vote)
}

/// Returns the bytes of `files` that a receiver lacks if it has the first `present_bytes` of each.
fn missing_bytes(files: &[SnapshotFile], present_bytes: &[u64]) -> u64 {
    files
        .iter()
        .zip(present_bytes)
        .map(|(file, present_bytes)| file.size.saturating_sub(*present_bytes))
        .fold(0, u64::saturating_add)
}

async fn send_frame(out: &mpsc::Sender<SnapshotFrame>, body: Body) -> Result<(), String> {
    match tokio::time::timeout(IDLE_TIMEOUT, out.send(frame(body))).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_)) => Err("the receiver closed the connection".into()),
        Err(_) => Err(format!("the receiver accepted no data for {IDLE_TIMEOUT:?}")),
    }
}

async fn next_body(replies: &mut Streaming<SnapshotFrame>) -> Result<Body, String> {
    match replies.next().await {
        Some(Ok(SnapshotFrame { body: Some(Body::Refusal(refusal)) })) => Err(refusal.reason),
        Some(Ok(SnapshotFrame { body: Some(body) })) => Ok(body),
        Some(Ok(_)) => Err("an empty frame".into()),
        Some(Err(status)) => Err(status.message().to_owned()),
        None => Err("the peer closed the connection".into()),
    }
}

async fn send_files(
    out: &mpsc::Sender<SnapshotFrame>,
    dir: &Path,
    files: &[SnapshotFile],
    present_bytes: &[u64],
    bandwidth_limiter: Option<&BandwidthLimiter>,
    transfer: &SnapshotAttempt<'_>,
) -> Result<u64, String> {
    let mut sent = 0;
    for (number, (file, &present_bytes)) in files.iter().zip(present_bytes).enumerate() {
        let number = u32::try_from(number).map_err(|_| "too many files")?;
        let mut offset = present_bytes.min(file.size);
        let mut source = {
            let path = dir.join(&file.name);
            let mut source = File::open(&path).map_err(|e| format!("{}: {e}", path.display()))?;
            source.seek(SeekFrom::Start(offset)).map_err(|e| e.to_string())?;
            source
        };
        while offset < file.size {
            let (returned_source, data) = tokio::task::spawn_blocking(move || {
                let mut data = Vec::with_capacity(CHUNK_BYTES);
                let read = (&mut source).take(CHUNK_BYTES as u64).read_to_end(&mut data);
                read.map(|_| (source, data))
            })
            .await
            .map_err(|e| e.to_string())?
            .map_err(|e| e.to_string())?;
            source = returned_source;
            if data.is_empty() {
                return Err(format!("{} became shorter", file.name));
            }
            let length = data.len() as u64;
            if let Some(limiter) = bandwidth_limiter {
                limiter.wait_to_send(length).await;
            }
            let chunk = Chunk { file: number, offset, data: Bytes::from(data) };
            send_frame(out, Body::Data(chunk)).await?;
            offset += length;
            sent += length;
            transfer.record_sent(length);
            crash::point("snapshot-half-sent");
        }
    }
    send_frame(out, Body::End(SnapshotEnd {})).await?;
    Ok(sent)
}

fn list_files(dir: &Path) -> io::Result<Vec<SnapshotFile>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|n| n.to_str()).unwrap_or_default();
        if !path.is_file() || !is_safe_file_name(name) || is_lock_or_info_log(name) {
            continue;
        }
        files.push(SnapshotFile { name: name.to_owned(), size: path.metadata()?.len(), crc32: checksum(&path)? });
    }
    files.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(files)
}

/// Returns whether this is RocksDB's lock file or diagnostic log, which need not be sent.
fn is_lock_or_info_log(name: &str) -> bool {
    name == "LOCK" || name.starts_with("LOG")
}

fn is_safe_file_name(name: &str) -> bool {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    !name.is_empty() && name.len() <= 128 && !name.starts_with('.') && name.chars().all(plain)
}

fn checksum(path: &Path) -> io::Result<u32> {
    let mut file = File::open(path)?;
    let mut hasher = crc32fast::Hasher::new();
    let mut buffer = vec![0; CHUNK_BYTES];
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(hasher.finalize()),
            n => hasher.update(&buffer[..n]),
        }
    }
}

type Outgoing = mpsc::Sender<Result<SnapshotFrame, Status>>;

/// Receives and installs one snapshot, and sends the result on `out`. `host` is this node.
pub(super) async fn receive<H: LocalNode>(
    host: Arc<H>,
    sender_node: u64,
    mut frames: Streaming<SnapshotFrame>,
    out: Outgoing,
) {
    let body = match receive_and_install(&*host, sender_node, &mut frames, &out).await {
        Ok(vote) => Body::Installed(SnapshotInstalled { vote: Some(vote.into()) }),
        Err(reason) => {
            tracing::warn!(reason, "cannot receive a snapshot");
            Body::Refusal(Refusal { reason })
        }
    };
    let _ = out.send(Ok(frame(body))).await;
}

/// A guard that allows one transfer per replica at a time.
struct ReceiveGuard(Arc<RunningReplica>);

impl ReceiveGuard {
    fn try_acquire(replica: Arc<RunningReplica>) -> Result<ReceiveGuard, String> {
        let busy = &replica.rows.progress.is_receiving_snapshot;
        if busy.swap(true, Ordering::AcqRel) {
            return Err(RECEIVER_BUSY.into());
        }
        Ok(ReceiveGuard(replica))
    }
}

impl Drop for ReceiveGuard {
    fn drop(&mut self) {
        self.0.rows.progress.is_receiving_snapshot.store(false, Ordering::Release);
    }
}

async fn receive_and_install<H: LocalNode>(
    host: &H,
    sender_node: u64,
    frames: &mut Streaming<SnapshotFrame>,
    out: &Outgoing,
) -> Result<Vote, String> {
    let Ok(Body::Begin(begin)) = next_with_timeout(frames).await? else {
        return Err("a transfer must begin with its list of files".into());
    };
    super::check_replica_is_on_node(sender_node, begin.from)?;
    let vote: Vote = begin.vote.ok_or("no vote")?.into();
    let meta = wire::snapshot_meta(begin.last, begin.membership).map_err(|e| e.to_string())?;
    let last = meta.last_log_id.ok_or("an empty snapshot")?;
    if last.leader_id.term > vote.leader_id.term {
        return Err(format!(
            "rows of term {} cannot come from a leader of term {}",
            last.leader_id.term, vote.leader_id.term
        ));
    }
    let names: HashSet<&str> = begin.files.iter().map(|file| file.name.as_str()).collect();
    if begin.files.len() > FILES_MAX || names.len() != begin.files.len() || !names.iter().all(|n| is_safe_file_name(n))
    {
        return Err("the list of files is malformed".into());
    }
    let replica = host.replica(begin.group, begin.to)?;
    host.record_sender_durably(begin.from)?;
    let guard = ReceiveGuard::try_acquire(replica)?;
    let replica = guard.0.clone();
    // Check before deleting or writing anything, so that a stale leader cannot disturb a newer leader's transfer.
    if replica.current_vote() > vote {
        return Ok(replica.current_vote());
    }
    if replica.has_durable_entries_up_to(&vote, &last) {
        tracing::info!(partition = begin.group, ?last, "ignoring a snapshot of entries that this replica already has");
        return Ok(vote);
    }

    let dir = replica.rows.group_dir.incoming_snapshot_dir();
    let files = begin.files;
    let (present_bytes, writer) = {
        let dir = dir.clone();
        let files = files.clone();
        tokio::task::spawn_blocking(move || ChunkWriter::open(dir, files))
            .await
            .map_err(|e| e.to_string())?
            .map_err(|e| format!("prepare for a snapshot: {e}"))?
    };
    // Check the disk space only for a new replica. One that has rows is needed for the majority, and the snapshot
    // replaces those rows.
    let missing = missing_bytes(&files, &present_bytes);
    let spare = host.spare_disk_bytes();
    if missing > spare && replica.raft_metrics().last_applied.is_none() {
        let missing = missing.div_ceil(1 << 20);
        let spare = spare >> 20;
        return Err(format!("the receiver has room for {spare} MiB, and needs {missing} MiB"));
    }
    let reply = Body::Have(SnapshotHave { bytes: present_bytes });
    out.send(Ok(frame(reply))).await.map_err(|_| "the sender closed the connection")?;

    receive_chunks(frames, writer).await?;
    crash::point("snapshot-received");
    let dir_to_verify = dir.clone();
    tokio::task::spawn_blocking(move || verify_and_sync(&dir_to_verify, &files))
        .await
        .map_err(|e| e.to_string())?
        .map_err(|e| format!("check a snapshot: {e}"))?;
    crash::point("snapshot-sealed");
    let snapshot = openraft::Snapshot { meta, snapshot: SnapshotData::Received { dir } };
    // Keep `guard` until the installation ends, so that no other transfer replaces its files.
    // The gate rejects the call if openraft's main task, its core, is being stopped.
    let _entered = replica.core_shutdown_gate.enter().map_err(|e| e.to_string())?;
    let response = replica.raft.install_full_snapshot(vote, snapshot).await;
    Ok(response.map_err(|e| e.to_string())?.vote)
}

/// Passes the chunks of a transfer to `writer`, on a blocking thread, and waits until it has written the last one.
async fn receive_chunks(frames: &mut Streaming<SnapshotFrame>, writer: ChunkWriter) -> Result<(), String> {
    let (chunks, inbox) = mpsc::channel(8);
    let writing = tokio::task::spawn_blocking(move || writer.run(inbox));
    let complete = loop {
        match next_with_timeout(frames).await? {
            Ok(Body::Data(chunk)) => {
                if chunks.send(chunk).await.is_err() {
                    break false;
                }
            }
            Ok(Body::End(_)) => break true,
            Ok(_) => return Err("unexpected frame during the transfer".into()),
            Err(reason) => return Err(reason),
        }
    };
    drop(chunks);
    writing.await.map_err(|e| e.to_string())?.map_err(|e| format!("write a snapshot: {e}"))?;
    if !complete {
        return Err("the writer stopped early".into());
    }
    Ok(())
}

/// Returns the body of the next frame. The outer error is the timeout; the inner one is a rejection or a broken stream.
async fn next_with_timeout(frames: &mut Streaming<SnapshotFrame>) -> Result<Result<Body, String>, String> {
    tokio::time::timeout(IDLE_TIMEOUT, next_body(frames))
        .await
        .map_err(|_| format!("the sender sent nothing for {IDLE_TIMEOUT:?}"))
}

/// Writes received chunks to their files.
struct ChunkWriter {
    dir: PathBuf,
    files: Vec<SnapshotFile>,
    /// Each open file and its length so far, by its index in `files`.
    open_files: HashMap<u32, (File, u64)>,
}

impl ChunkWriter {
    /// Keeps the usable files of an earlier attempt. Returns how many bytes of each listed file are already there.
    fn open(dir: PathBuf, files: Vec<SnapshotFile>) -> io::Result<(Vec<u64>, ChunkWriter)> {
        fs::create_dir_all(&dir)?;
        let wanted: HashMap<&str, &SnapshotFile> = files.iter().map(|file| (file.name.as_str(), file)).collect();
        for entry in fs::read_dir(&dir)? {
            let path = entry?.path();
            let name = path.file_name().and_then(|n| n.to_str()).unwrap_or_default();
            let length = path.metadata()?.len();
            let keep = wanted.get(name).is_some_and(|file| {
                if length == file.size {
                    checksum(&path).is_ok_and(|crc| crc == file.crc32)
                } else {
                    // Only table files are immutable, so only they can be resumed.
                    length < file.size && name.ends_with(".sst")
                }
            });
            if path.is_dir() {
                fs::remove_dir_all(&path)?;
            } else if !keep {
                fs::remove_file(&path)?;
            }
        }
        let length = |file: &SnapshotFile| dir.join(&file.name).metadata().map_or(0, |m| m.len());
        let present_bytes = files.iter().map(length).collect();
        let open = HashMap::new();
        Ok((present_bytes, ChunkWriter { dir, files, open_files: open }))
    }

    fn run(mut self, mut chunks: mpsc::Receiver<Chunk>) -> io::Result<()> {
        while let Some(chunk) = chunks.blocking_recv() {
            self.write(&chunk)?;
        }
        for file in &self.files {
            // An empty file has no chunks.
            OpenOptions::new().create(true).append(true).open(self.dir.join(&file.name))?;
        }
        for (file, _) in self.open_files.values() {
            file.sync_all()?;
        }
        sync_dir(&self.dir)
    }

    fn write(&mut self, chunk: &Chunk) -> io::Result<()> {
        let invalid_data = |what: &str| io::Error::new(io::ErrorKind::InvalidData, what.to_owned());
        let file =
            self.files.get(chunk.file as usize).ok_or_else(|| invalid_data("a chunk of a file that is not listed"))?;
        let (target, length) = match self.open_files.entry(chunk.file) {
            std::collections::hash_map::Entry::Occupied(found) => found.into_mut(),
            std::collections::hash_map::Entry::Vacant(vacant) => {
                let path = self.dir.join(&file.name);
                let target = OpenOptions::new().create(true).append(true).open(path)?;
                let length = target.metadata()?.len();
                vacant.insert((target, length))
            }
        };
        let end = length.saturating_add(chunk.data.len() as u64);
        if chunk.offset != *length || end > file.size {
            return Err(invalid_data("a chunk that does not follow the one before"));
        }
        target.write_all(&chunk.data)?;
        crash::point("snapshot-half-received");
        *length = end;
        Ok(())
    }
}

/// Verifies and syncs every file. Deletes the first damaged one, so that the next attempt sends it again.
fn verify_and_sync(dir: &Path, files: &[SnapshotFile]) -> io::Result<()> {
    for file in files {
        let path = dir.join(&file.name);
        if path.metadata()?.len() != file.size || checksum(&path)? != file.crc32 {
            fs::remove_file(&path)?;
            return Err(io::Error::new(io::ErrorKind::InvalidData, format!("{} arrived damaged", file.name)));
        }
        // Files kept from an earlier attempt may not have been synced.
        File::open(&path)?.sync_all()?;
    }
    sync_dir(dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(name: &str, content: &[u8]) -> SnapshotFile {
        SnapshotFile { name: name.into(), size: content.len() as u64, crc32: crc32fast::hash(content) }
    }

    /// Fails if `ChunkWriter::open` keeps a complete file without checking its checksum.
    #[test]
    fn an_attempt_is_resumed_from_what_fits() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::write(at("1.sst"), b"whole").unwrap();
        fs::write(at("2.sst"), b"ha").unwrap();
        fs::write(at("3.sst"), b"other").unwrap();
        fs::write(at("MANIFEST-4"), b"ha").unwrap();
        fs::write(at("9.sst"), b"stranger").unwrap();
        let files =
            vec![file("1.sst", b"whole"), file("2.sst", b"half"), file("3.sst", b"wrong"), file("MANIFEST-4", b"half")];
        let (present_bytes, mut writer) = ChunkWriter::open(dir.path().to_owned(), files.clone()).unwrap();
        assert_eq!(present_bytes, [5, 2, 0, 0]);
        assert!(!at("9.sst").exists());
        for (file, offset, data) in [(1, 2, "lf"), (2, 0, "wrong"), (3, 0, "half")] {
            let data = Bytes::from_static(data.as_bytes());
            writer.write(&Chunk { file, offset, data }).unwrap();
        }
        verify_and_sync(dir.path(), &files).unwrap();
    }

    #[test]
    fn chunks_out_of_place_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        let files = vec![file("1.sst", b"whole")];
        let (_, mut writer) = ChunkWriter::open(dir.path().to_owned(), files).unwrap();
        let chunk = |file, offset, data: &'static [u8]| Chunk { file, offset, data: Bytes::from_static(data) };
        assert!(writer.write(&chunk(1, 0, b"x")).is_err(), "not listed");
        assert!(writer.write(&chunk(0, 1, b"x")).is_err(), "a gap");
        assert!(writer.write(&chunk(0, 0, b"too long")).is_err());
    }

    #[test]
    fn names_that_leave_the_directory_are_refused() {
        for name in ["", ".", "..", "../x", "a/b", "a\\b", "a\0"] {
            assert!(!is_safe_file_name(name), "{name:?}");
        }
        assert!(is_safe_file_name("MANIFEST-000005") && is_safe_file_name("000123.sst"));
    }

    #[test]
    fn a_damaged_file_is_deleted_before_the_installation() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("1.sst"), b"whale").unwrap();
        assert!(verify_and_sync(dir.path(), &[file("1.sst", b"whole")]).is_err());
        assert!(!dir.path().join("1.sst").exists(), "sent again next time");
    }
}
