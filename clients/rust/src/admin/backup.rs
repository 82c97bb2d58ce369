//! Streaming backups.

use std::time::Duration;

use proto::admin::v1::backup_response::Part;
use proto::admin::v1::recovery_service_client::RecoveryServiceClient;
use proto::admin::v1::{BackupRequest, BackupResponse};

use crate::call::{CallOptions, Client, MESSAGE_BYTES_MAX};
use crate::error::Error;

/// A backup that is being streamed from one node. It cannot be resumed after an error.
pub struct Backup(tonic::Streaming<BackupResponse>);

impl Client {
    /// Starts a backup on any node that knows all leaders.
    pub async fn backup(&self) -> Result<Backup, Error> {
        let open = |channel, request| async move {
            RecoveryServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX).backup(request).await
        };
        self.call_with_retries(CallOptions::idempotent(), BackupRequest {}, open).await.map(Backup)
    }
}

impl Backup {
    /// Returns the next part. The backup is complete only if the last part is its manifest.
    pub async fn next(&mut self) -> Result<Option<Part>, Error> {
        let message = self.0.message().await;
        // The last two arguments stand in for the endpoint and the time limit, which only describe the error.
        let message =
            message.map_err(|status| Error::from_status(&status, "the node that sends the backup", Duration::ZERO))?;
        Ok(message.and_then(|message| message.part))
    }
}
