//! A three-node cluster that accepts every request to skip an entry.

use proto::admin::v1::recovery_service_server::RecoveryService;
use proto::admin::v1::*;
use tonic::Request;

use super::{Answer, Fake, ok};

#[tonic::async_trait]
impl RecoveryService for Fake {
    async fn skip_entry(&self, _: Request<SkipEntryRequest>) -> Answer<SkipEntryResponse> {
        ok(SkipEntryResponse { nodes: vec![1, 2, 3] })
    }
}
