//! `bosingak cluster backup`: stores the files of a backup, reads them back, and writes `BACKUP.json` last.
//!
//! The manifest starts as the locked file `partitions/UNFINISHED`, the draft, and is renamed to `BACKUP.json` when all
//! other files are synced. So a directory with a manifest is complete, and one with a draft can be reused.

use std::fs::{self, File, TryLockError};
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Component, Path, PathBuf};

use client::Client;
use proto::admin::v1::backup_response::Part;
use proto::admin::v1::{BackupChunk, BackupManifest, RecordBackupRequest};
use sha2::{Digest, Sha256};

use crate::common::failure::{EXIT_PARTIAL_OR_UNHEALTHY, Failure};
use crate::common::output::warn;
use crate::common::table::escape_controls;
use crate::common::{Context, private_file, timestamp};

const PARTITIONS_DIR: &str = "partitions";
const MANIFEST_FILE: &str = "BACKUP.json";

/// Writes a backup into `dir`, and returns the exit code.
pub async fn run(context: &mut Context, dir: &Path) -> Result<u8, Failure> {
    let locked_draft = claim_directory(dir)
        .map_err(|error| Failure::usage("DIR", format!("{}: {error}", dir.display()), "a new or empty directory"))?;
    let (manifest, bytes) = receive_files(&context.client, dir).await.inspect_err(|_| {
        let _ = remove_received_files(dir).and_then(|()| fs::remove_dir_all(dir.join(PARTITIONS_DIR)));
    })?;
    commit_manifest(dir, locked_draft, &manifest.json).map_err(failure_with_path(&dir.join(MANIFEST_FILE)))?;
    // The cluster remembers the time of its latest backup.
    let record_result = context.client.send(RecordBackupRequest { time: manifest.time }).await;

    if context.out.is_json() {
        context.out.write_json(&serde_json::from_str(&manifest.json).map_err(io::Error::from)?)?;
    } else {
        let cluster = escape_controls(&manifest.cluster);
        let time = timestamp::format(manifest.time);
        let bytes = input::number::format_with_commas(bytes);
        context
            .out
            .write_line(&format!("backup of cluster {cluster} as of {time}: {bytes} bytes in {}", dir.display()))?;
        if manifest.needs_gift_key {
            context.out.write_line("A restore also needs the key in gift.key_file. Store it separately.")?;
        }
    }
    let Err(error) = record_result else { return Ok(0) };
    warn(context.out.format, &format!("the backup is complete, but the cluster may not have recorded it: {error}"));
    Ok(EXIT_PARTIAL_OR_UNHEALTHY)
}

/// Claims an empty directory, or one that an interrupted backup has left. Returns the locked draft of the manifest.
fn claim_directory(dir: &Path) -> io::Result<File> {
    let not_empty = || match dir.join(MANIFEST_FILE).exists() {
        true => io::Error::other("it is not empty: it holds a complete backup"),
        false => io::Error::other("it is not empty"),
    };
    fs::create_dir_all(dir)?;
    let partitions = dir.join(PARTITIONS_DIR);
    let draft = draft_path(dir);
    let is_interrupted = draft.exists();
    let has_foreign_files = !is_interrupted && partitions.exists() && fs::read_dir(&partitions)?.next().is_some();
    if has_foreign_files
        || fs::read_dir(dir)?.flatten().any(|entry| entry.path() != partitions && entry.file_name() != "lost+found")
    {
        return Err(not_empty());
    }
    // A backup contains personal data, so only the owner may read it.
    private_file::restrict_to_owner(File::open(dir)?);
    private_file::create_dir_all(&partitions)?;
    let file = private_file::options().create_new(!is_interrupted).open(&draft)?;
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => return Err(io::Error::other("another backup is writing to it")),
        // On a file system without locks, only the command that created the draft may continue.
        Err(TryLockError::Error(_)) if is_interrupted => return Err(not_empty()),
        _ => {}
    }
    // Another backup may have finished since the directory was listed.
    if dir.join(MANIFEST_FILE).exists() {
        let _ = fs::remove_file(&draft);
        return Err(not_empty());
    }
    remove_received_files(dir).map(|()| file)
}

/// Returns the path of the file that marks an unfinished backup, and becomes its manifest.
fn draft_path(dir: &Path) -> PathBuf {
    dir.join(PARTITIONS_DIR).join("UNFINISHED")
}

/// Removes the received files. The draft stays, so that this step can be interrupted too.
fn remove_received_files(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir.join(PARTITIONS_DIR))? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

/// Stores the files that the node streams. Returns the manifest and the number of bytes.
async fn receive_files(client: &Client, dir: &Path) -> Result<(BackupManifest, u64), Failure> {
    let mut backup = client.backup().await?;
    let mut open_file = None;
    let mut bytes = 0;
    loop {
        match backup.next().await? {
            Some(Part::Chunk(chunk)) => {
                store_chunk(dir, &mut open_file, &chunk).map_err(failure_with_path(&dir.join(&chunk.path)))?;
                bytes += chunk.data.len() as u64;
            }
            Some(Part::Manifest(manifest)) if open_file.is_none() => return Ok((manifest, bytes)),
            _ => return Err(Failure::error("the node ended the backup before it was complete")),
        }
    }
}

/// Appends a chunk to its file. After the last chunk, syncs the file and verifies its checksum.
fn store_chunk(dir: &Path, open_file: &mut Option<File>, chunk: &BackupChunk) -> io::Result<()> {
    let name = Path::new(&chunk.path);
    if !name.starts_with(PARTITIONS_DIR) || !name.components().all(|part| matches!(part, Component::Normal(_))) {
        return Err(io::Error::other("the node named a file outside the backup"));
    }
    let path = dir.join(name);
    let folder = path.parent().unwrap_or(dir);
    let mut file = match open_file.take() {
        Some(file) => file,
        None => {
            private_file::create_dir_all(folder).and_then(|()| private_file::options().create_new(true).open(&path))?
        }
    };
    file.write_all(&chunk.data)?;
    // Only the last chunk of a file has a checksum.
    if chunk.sha256.is_empty() {
        *open_file = Some(file);
        return Ok(());
    }
    file.sync_all()?;
    if sha256(&path)? != chunk.sha256 {
        return Err(io::Error::other("it differs from what the node sent"));
    }
    sync(folder)
}

/// Writes the manifest into the draft, and renames it. This completes the backup.
fn commit_manifest(dir: &Path, mut draft_file: File, json: &str) -> io::Result<()> {
    draft_file.set_len(0)?;
    draft_file.write_all(json.as_bytes())?;
    draft_file.sync_all()?;
    [&dir.join(PARTITIONS_DIR), dir].into_iter().try_for_each(sync)?;
    fs::rename(draft_path(dir), dir.join(MANIFEST_FILE))?;
    sync(dir)
}

fn sha256(path: &Path) -> io::Result<Vec<u8>> {
    let mut file = BufReader::with_capacity(1 << 20, File::open(path)?);
    let mut hash = Sha256::new();
    while !file.fill_buf()?.is_empty() {
        hash.update(file.buffer());
        file.consume(file.buffer().len());
    }
    Ok(hash.finalize().to_vec())
}

fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

fn failure_with_path(path: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::error(format!("{}: {error}", escape_controls(&path.display().to_string())))
}
