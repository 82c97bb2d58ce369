//! The call `Backup`, which streams the files of the checkpoints and then their manifest.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use node::error::Error;
use node::wire::moment;
use proto::admin::v1::backup_response::Part;
use proto::admin::v1::recovery_service_server::RecoveryService;
use proto::admin::v1::{BackupChunk, BackupManifest, BackupRequest, BackupResponse};
use rpc::calls::Answers;
use scheduler::time::Timestamp;
use sha2::{Digest, Sha256};
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::cut::{self, failed};
use super::manifest::{self, Manifest};
use crate::admin::AdminHandler;

const CHUNK_BYTES: usize = 1 << 20;
/// Checkpoints keep old files on the disk, so a caller that stops reading is dropped.
const STALL_MAX: Duration = Duration::from_secs(300);

type Parts = mpsc::Sender<Result<BackupResponse, Status>>;

#[tonic::async_trait]
impl RecoveryService for AdminHandler {
    async fn backup(&self, _: Request<BackupRequest>) -> Result<Response<Answers<BackupResponse>>, Status> {
        if let Some(partition) = self.node.partitions().iter().find(|partition| !partition.has_leader()) {
            let reason = "this node does not know its leader".into();
            return Err(Error::NoQuorum { partition: partition.number(), reason }.into());
        }
        let (handler, (parts, stream)) = (self.clone(), mpsc::channel(2));
        // A separate task releases the held steps even if the caller disconnects.
        tokio::spawn(async move {
            let result = tokio::select! {
                result = send_all(&handler, &parts) => result,
                () = handler.node.stopping() => Err(Error::ShuttingDown),
            };
            if let Err(error) = result {
                tracing::warn!(%error, "a backup did not finish");
                if !parts.is_closed() {
                    let _ = parts.send_timeout(Err(error.into()), STALL_MAX).await;
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
    }
}

async fn send_all(handler: &AdminHandler, parts: &Parts) -> Result<(), Error> {
    let (node, checkpoints) = (handler.node.clone(), cut::take(handler).await?);
    let describe = move || Manifest::of(&node, &checkpoints).map(|manifest| (manifest, checkpoints));
    let (mut manifest, checkpoints) = tokio::task::spawn_blocking(describe).await.map_err(failed)?.map_err(failed)?;
    for (partition, checkpoint) in (0..).zip(checkpoints) {
        for file in checkpoint.files().map_err(failed)? {
            let path = manifest::folder(partition).join(file.file_name().unwrap_or_default()).display().to_string();
            manifest.files.push(send_file(&file, path, parts).await?);
        }
    }
    let last = BackupManifest {
        json: manifest.text().map_err(failed)?,
        time: Some(moment(Timestamp::from_millis(manifest.time_ms))),
        needs_gift_key: manifest.gift_key_fingerprint.is_some(),
        cluster: manifest.cluster,
    };
    send(parts, Part::Manifest(last)).await
}

async fn send_file(file: &Path, path: String, parts: &Parts) -> Result<manifest::File, Error> {
    let mut file = tokio::fs::File::open(file).await.map_err(failed)?;
    let (mut hash, mut bytes) = (Sha256::new(), 0);
    loop {
        let mut data = Vec::with_capacity(CHUNK_BYTES);
        if file.read_buf(&mut data).await.map_err(failed)? == 0 {
            break;
        }
        hash.update(&data);
        bytes += data.len() as u64;
        send(parts, Part::Chunk(BackupChunk { path: path.clone(), data: data.into(), sha256: Bytes::new() })).await?;
    }
    let hash = hash.finalize();
    send(parts, Part::Chunk(BackupChunk { path: path.clone(), data: Bytes::new(), sha256: hash.to_vec().into() }))
        .await?;
    Ok(manifest::File { path, bytes, sha256: hex::encode(hash) })
}

async fn send(parts: &Parts, part: Part) -> Result<(), Error> {
    let sent = parts.send_timeout(Ok(BackupResponse { part: Some(part) }), STALL_MAX).await;
    sent.map_err(|_| Error::OutcomeUnknown { reason: "the caller stopped reading the backup".into() })
}
