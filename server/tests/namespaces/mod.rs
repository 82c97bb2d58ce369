//! Namespace quotas, encrypted (sealed) payloads and reserved topics.

mod calls;
mod pools;
mod purchases;
mod quotas;
mod reserved;
mod rotation;
mod sealed;
mod turns;
mod usage;

use proto::v1;
use proto::v1::namespace_service_client::NamespaceServiceClient;
use tonic::transport::Channel;

use crate::support::{HOUR, within};

/// Updates a namespace. A request without a name updates `default`.
async fn update(channel: &Channel, request: v1::UpdateNamespaceRequest) -> v1::Namespace {
    let mut client = NamespaceServiceClient::new(channel.clone());
    within(client.update_namespace(request)).await.unwrap().into_inner().namespace.unwrap()
}

fn pending_max(max: u64) -> v1::UpdateNamespaceRequest {
    v1::UpdateNamespaceRequest { pending_max: Some(max), ..Default::default() }
}
