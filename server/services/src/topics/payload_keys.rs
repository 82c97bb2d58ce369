//! Selects the key that encrypts the new payloads of a namespace: the last one in its file.
//!
//! A leader that lacks a key makes dead letters of its triggers, and a leader with an outdated file would select a key
//! that was replaced. So if any node has several keys, all members must have the same ones.

use std::sync::Arc;
use std::time::Duration;

use node::Node;
use node::cluster::queries::NodeQuery;
use node::concurrent::join_all;
use node::error::{Error, PayloadKeyError};
use node::partition::Partition;

const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the hash of the key that the namespace should use from now on.
pub(super) async fn select_newest(node: &Node, namespace: &str) -> Result<Vec<u8>, Error> {
    let own_id = node.raft().id();
    let keys =
        node.payload_keyring().reload_keys(namespace).map_err(|why| Error::NoPayloadKey { node: own_id, why })?;
    if node.payload_keyring().has_invalid_line(namespace) {
        return Err(Error::NoPayloadKey { node: own_id, why: PayloadKeyError::Malformed(namespace.to_owned()) });
    }
    let own_hashes: Vec<&[u8]> = keys.iter().map(|key| key.hash()).collect();
    let members: Vec<u64> = node.raft().members().iter().map(|member| member.node).collect();
    let responses = join_all(members.iter().map(|id| query_member(node, *id, namespace))).await;
    if keys.len() > 1 || responses.iter().flatten().any(|response| response.hashes.len() > 1) {
        for (member, response) in members.into_iter().zip(responses) {
            let why = match response {
                Some(response) if response.hashes == own_hashes => continue,
                Some(_) => PayloadKeyError::Differs(namespace.to_owned(), own_id),
                None => PayloadKeyError::Unconfirmed(namespace.to_owned()),
            };
            return Err(Error::NoPayloadKey { node: member, why });
        }
    }
    Ok(own_hashes.last().expect("a key file has a key").to_vec())
}

/// Returns `None` if the member does not respond.
async fn query_member(node: &Node, id: u64, namespace: &str) -> Option<KeyHashes> {
    if node.unreachable_members().contains(&id) {
        return None;
    }
    let response = node.queries().query_node(id, &node.partitions()[0], KeyHashesQuery { namespace: namespace.into() });
    tokio::time::timeout(QUERY_TIMEOUT, response).await.ok()?.ok()
}

/// Asks a node for the keys that its file has now.
#[derive(prost::Message)]
pub(super) struct KeyHashesQuery {
    #[prost(string, tag = "1")]
    namespace: String,
}

#[derive(prost::Message)]
pub(super) struct KeyHashes {
    /// In the order of the file. Empty if the file is unusable.
    #[prost(bytes = "vec", repeated, tag = "1")]
    hashes: Vec<Vec<u8>>,
}

impl NodeQuery for KeyHashesQuery {
    const NAME: &'static str = "namespaces.key_hashes";
    type Response = KeyHashes;
    type State = ();

    async fn run(self, _: Arc<()>, partition: Partition) -> Result<KeyHashes, Error> {
        let keys = partition.payload_keyring().reload_keys(&self.namespace).unwrap_or_default();
        Ok(KeyHashes { hashes: keys.iter().map(|key| key.hash().to_vec()).collect() })
    }
}
