//! Finds the partition of a request, and runs the request on the node that can answer it.

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use prost::Message;
use raft::concurrent::try_join_all;
use scheduler::upgrade::PREVIOUS_RELEASE_LEVEL;

use super::Node;
use crate::call::CallContext;
use crate::cluster::forward;
use crate::cluster::queries::Query;
use crate::error::Error;
use crate::partition::{Partition, Replica};
use crate::replica::routing;

type EncodedResponse<'a> = BoxFuture<'a, Result<Bytes, Error>>;

impl Node {
    /// Returns the partition that stores a trigger.
    pub fn partition_of(&self, namespace: &str, id: &str) -> &Partition {
        let number = routing::partition_of(namespace, id, self.0.config.partition_count);
        &self.0.partitions[number as usize]
    }

    /// Returns the partition of a hash slot.
    pub fn partition_of_hash_slot(&self, slot: u16) -> &Partition {
        &self.0.partitions[usize::from(slot) % self.0.partitions.len()]
    }

    /// Returns the partition with this number, or an error if there is none.
    pub fn partition(&self, number: u32) -> Result<&Partition, Error> {
        self.0.partitions.get(number as usize).ok_or_else(|| {
            let count = self.0.partitions.len();
            Error::invalid("partition", format!("expected 0 to {}, got {number}", count - 1))
        })
    }

    /// Returns the replicas of the partitions that this node leads.
    pub fn led_replicas(&self) -> Vec<Replica> {
        self.partitions().iter().filter_map(Partition::replica_if_leader).collect()
    }

    /// Returns this node's replica of partition 0, which has the settings. Every node has one. Fails while it is not
    /// open.
    pub fn settings_replica(&self) -> Result<Replica, Error> {
        let not_open = || Error::NoQuorum { partition: 0, reason: "it is not open on this node".into() };
        self.0.partitions[0].local_replica().ok_or_else(not_open)
    }

    /// Fails if this node is cut off from the leader of any partition.
    pub fn check_leaders_reachable(&self) -> Result<(), Error> {
        let cut_off = self.partitions().iter().find(|partition| self.fitness().is_cut_off_from(partition));
        cut_off.map_or(Ok(()), |partition| Err(Error::LeaderUnreachable { partition: partition.number() }))
    }

    /// Runs a query on this node's replica of a partition, or else on its leader. See [`crate::cluster::queries`].
    pub async fn query_partition<Q: Query>(
        &self,
        partition: &Partition,
        query: &Q,
        call: CallContext,
    ) -> Result<Q::Response, Error> {
        // Leave time to report which partition is unavailable.
        self.0.queries.query_partition(partition, query, call.time_left() * 9 / 10).await
    }

    /// Runs a query on all partitions concurrently, and returns the responses by partition. Fails if one fails.
    pub async fn query_all_partitions<Q: Query>(
        &self,
        query: &Q,
        call: CallContext,
    ) -> Result<Vec<Q::Response>, Error> {
        let responses: Vec<_> =
            self.partitions().iter().map(|partition| self.query_partition(partition, query, call)).collect();
        try_join_all(responses).await
    }

    /// Fails if a node may run a build below this feature level. Such a node would silently ignore the newer fields of
    /// a forwarded request.
    pub fn check_all_nodes_support_level(&self, partition: &Partition, level: u32) -> Result<(), Error> {
        // Every node runs at least the previous release.
        if level <= PREVIOUS_RELEASE_LEVEL {
            return Ok(());
        }
        // A node that has just started may not know the build of the leader yet.
        let is_unknown =
            |leader| leader != self.raft().id() && self.cluster().feature_levels.reported_by(leader).is_none();
        let may_be_older =
            partition.local_replica_feature_level() < level && partition.leader_node_id().is_some_and(is_unknown);
        if may_be_older || self.cluster().feature_levels.has_peer_below_level(level) {
            return Err(Error::UpgradeUnfinished { partition: partition.number() });
        }
        Ok(())
    }

    /// Forwards a request to the leader of a partition, and returns the response. Returns `None` if this node leads.
    pub async fn forward_unless_leader<R: proto::calls::Request>(
        &self,
        partition: &Partition,
        message: &R,
        call: CallContext,
    ) -> Result<Option<R::Response>, Error> {
        if partition.proposer().is_leading() {
            return Ok(None);
        }
        let response = self.forward_to_leader(partition, R::CALL.path, message.encode_to_vec().into(), call).await?;
        decode::<R>(response).map(Some)
    }

    /// Forwards a request to the client port of another node, and returns the response.
    pub async fn forward_to<R: proto::calls::Request>(
        &self,
        endpoint: &str,
        message: &R,
        call: CallContext,
    ) -> Result<R::Response, Error> {
        decode::<R>(self.forward_encoded(endpoint, R::CALL.path, message.encode_to_vec().into(), call).await?)
    }

    /// The part of [`Self::forward_unless_leader`] that is compiled only once.
    fn forward_to_leader<'a>(
        &'a self,
        partition: &'a Partition,
        path: &'static str,
        request: Bytes,
        call: CallContext,
    ) -> EncodedResponse<'a> {
        Box::pin(async move {
            let error = partition.not_leader_error();
            let Some(leader) = call.forwarding_address_after_error(&error) else { return Err(error) };
            let response = self.forward_encoded(&leader, path, request, call);
            self.fitness().await_unless_leader_lost(partition, response).await.map_err(|error| match error {
                Error::Remote(status) if status.code() == tonic::Code::Unimplemented => {
                    Error::UpgradeUnfinished { partition: partition.number() }
                }
                error => error,
            })
        })
    }

    /// Forwards an encoded request on the stream to a node, or else as a unary call.
    ///
    /// The future is boxed, because the compiler would otherwise prove it `Send` again for every call that may be
    /// forwarded. The future of the unary call is boxed too, because it takes kilobytes.
    fn forward_encoded<'a>(
        &'a self,
        endpoint: &'a str,
        path: &'static str,
        request: Bytes,
        call: CallContext,
    ) -> EncodedResponse<'a> {
        Box::pin(async move {
            crate::metrics::increment(crate::metrics::FORWARDED_CALLS);
            // `try_call` returns `None` if the other node has not started the call and never will, so it is safe to
            // send again.
            if let Some(stream) = self.forwarder().stream_or_start_opening(endpoint)
                && let Some(result) = stream.try_call(call.to_forwarded_call(path, request.clone())).await
            {
                return result;
            }
            let channel = self.forwarder().channel(endpoint)?;
            forward::send_retrying_if_unsent(channel, path, move || {
                call.forwarded_request_without_metric(request.clone())
            })
            .boxed()
            .await
        })
    }
}

fn decode<R: proto::calls::Request>(response: Bytes) -> Result<R::Response, Error> {
    R::Response::decode(response)
        .map_err(|error| Error::Internal(format!("cannot decode another node's response to {}: {error}", R::CALL.name)))
}
