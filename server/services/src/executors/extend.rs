//! Renews leases by unary calls.
//!
//! A polling worker has no open stream, so its renewals are also reported to the partitions as a sign of its
//! *presence*: that it is still connected.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{FutureExt, TryFutureExt};
use node::call::CallContext;
use node::cluster::forward;
use node::concurrent::{join_all, spawn};
use node::error::Error;
use node::leadership::dispatch::{DispatchEvent, PollerActivity, PollerName};
use node::validate::Violations;
use proto::v1;
use proto::v1::executor_service_client::ExecutorServiceClient;
use rpc::auth::caller::Caller;
use scheduler::dispatcher::ExecutorLeaseRef;
use tokio::sync::oneshot;

use super::ExecutorHandler;
use super::lease_topics::LeasedTrigger;
use crate::convert;

/// The timeout of a call that only reports a worker's presence to another node.
const PRESENCE_TIMEOUT: Duration = Duration::from_secs(1);

impl ExecutorHandler {
    pub(crate) async fn renew_leases(
        &self,
        message: v1::ExtendLeasesRequest,
        caller: &Caller,
        call: CallContext,
    ) -> Result<v1::ExtendLeasesResponse, Error> {
        caller.check_namespace_access(&message.namespace)?;
        self.node.fairness().count_call(&message.namespace, call.forwarded);
        let mut violations = Violations::new();
        violations.check_executor_name("executor", &message.executor);
        let namespace = violations.check_namespace_or_default("namespace", message.namespace);
        violations.reject_reserved_namespace("namespace", &namespace);
        violations.check_batch_size("leases", message.leases.len());
        violations.into_result(())?;
        let mut response = v1::ExtendLeasesResponse::default();
        let mut by_partition: BTreeMap<u32, Vec<ExecutorLeaseRef>> = BTreeMap::new();
        let mut leases = message.leases;
        let mut parsed_leases = Vec::new();
        for (index, lease) in leases.iter_mut().enumerate() {
            let field = format!("leases[{index}]");
            if !lease.namespace.is_empty() && lease.namespace != namespace {
                return Err(Error::invalid(format!("{field}.namespace"), format!("expected {namespace:?} or nothing")));
            }
            lease.namespace.clone_from(&namespace);
            parsed_leases.push(convert::parse_lease(lease.clone(), &field)?);
        }
        // The caller's API key may be limited to some topics.
        let allowed = self.may_hold_leases(caller, &leases).await;
        for ((lease, parsed_lease), allowed) in leases.into_iter().zip(parsed_leases).zip(allowed) {
            match allowed {
                Ok(true) => {
                    by_partition
                        .entry(self.node.partition_of(&namespace, &lease.id).number())
                        .or_default()
                        .push(parsed_lease);
                }
                Ok(false) => response.lost.push(convert::lease_to_proto_without_progress(parsed_lease)),
                // The topic cannot be looked up now, so the lease is reported neither as extended nor as lost.
                Err(_) => {}
            }
        }
        if let Some(lease) = by_partition.values().flatten().next() {
            let name = PollerName { namespace: lease.namespace.clone(), executor: message.executor.as_str().into() };
            self.report_presence_here(&name, lease);
            if !call.is_forwarded() {
                self.report_presence_elsewhere(
                    &name,
                    &convert::lease_to_proto_without_progress(lease.clone()),
                    message.not_started,
                    by_partition.keys().copied(),
                );
            }
        }
        // One partition that does not respond must not make the whole call time out.
        let parts = by_partition.into_iter().map(|(partition, leases)| {
            tokio::time::timeout(
                call.time_left() / 2,
                self.renew_in_partition(partition, &message.executor, &namespace, leases, message.not_started, call),
            )
            .map(move |part| (partition, part))
        });
        for (partition, part) in join_all(parts).await {
            if let Ok(Some(part)) = part {
                response.extended.extend(part.extended);
                response.lost.extend(part.lost);
            } else if self.node.fitness().is_cut_off_from(self.node.partition(partition)?) {
                return Err(Error::LeaderUnreachable { partition });
            }
        }
        Ok(response)
    }

    /// Reports a worker to all partitions that this node leads. A worker serves every partition, but a call of it may
    /// reach only one.
    fn report_presence_here(&self, name: &PollerName, lease: &ExecutorLeaseRef) {
        let handler = self.clone();
        let name = name.clone();
        let trigger = LeasedTrigger {
            namespace: lease.namespace.to_string(),
            id: lease.id.to_string(),
            generation: lease.generation.number(),
        };
        // In the background, because the topic may have to come from another node.
        spawn(async move {
            let dispatchers: Vec<_> =
                handler.node.led_replicas().iter().filter_map(|replica| replica.dispatcher()).collect();
            if !dispatchers.is_empty() {
                let activity = PollerActivity::Renewal(handler.topic_of_renewal(trigger).await.ok().flatten());
                for dispatcher in dispatchers {
                    dispatcher.send_or_drop(DispatchEvent::PollerSeen(name.clone(), activity.clone()));
                }
            }
        });
    }

    /// Reports a worker to the other nodes that lead a partition outside `reached_partitions`, in the background.
    ///
    /// The report is a forwarded renewal of a lease that the worker holds. Every release accepts that call, and a node
    /// that does not lead the lease's partition changes nothing. It repeats the worker's `not_started`, because a
    /// renewal without that flag would claim a delivery that was only offered to the worker.
    fn report_presence_elsewhere(
        &self,
        name: &PollerName,
        lease: &v1::HeldLease,
        not_started: bool,
        reached_partitions: impl IntoIterator<Item = u32>,
    ) {
        let call = CallContext::with_timeout(PRESENCE_TIMEOUT);
        let reached_partitions = BTreeSet::from_iter(reached_partitions);
        let other_partitions =
            self.node.partitions().iter().filter(|partition| !reached_partitions.contains(&partition.number()));
        let leaders =
            other_partitions.filter_map(|partition| partition.raft_group().watch_leadership().borrow().leader.clone());
        let others = leaders.filter(|leader| leader.node != self.node.raft().id());
        for endpoint in others.map(|leader| leader.client_endpoint).collect::<BTreeSet<_>>() {
            let Ok(channel) = self.node.forwarder().channel(&endpoint) else { continue };
            let request = call.forwarded_request(v1::ExtendLeasesRequest {
                executor: name.executor.to_string(),
                namespace: name.namespace.to_string(),
                leases: vec![lease.clone()],
                not_started,
            });
            spawn(tokio::time::timeout(PRESENCE_TIMEOUT, async move {
                drop(ExecutorServiceClient::new(channel).extend_leases(request).await);
            }));
        }
    }

    /// Renews the leases of one partition. Returns `None` if no leader responds. `not_started` means that their
    /// handlers have not started, so that the renewal claims no offer.
    async fn renew_in_partition(
        &self,
        partition_number: u32,
        executor: &str,
        namespace: &str,
        leases: Vec<ExecutorLeaseRef>,
        not_started: bool,
        call: CallContext,
    ) -> Option<v1::ExtendLeasesResponse> {
        let to_messages = |leases: Vec<ExecutorLeaseRef>| -> Vec<v1::HeldLease> {
            leases.into_iter().map(convert::lease_to_proto_without_progress).collect()
        };
        let partition = self.node.partition(partition_number).ok()?;
        match partition.wait_for_dispatcher().await {
            Ok(dispatcher) => {
                let (reply, response) = oneshot::channel();
                let event = DispatchEvent::ExtendLeasesWithoutStream {
                    executor: executor.into(),
                    namespace: namespace.into(),
                    leases,
                    handlers_not_started: not_started,
                    reply,
                };
                dispatcher.send(partition_number, event).await.ok()?;
                let response = response.await.ok()?;
                Some(v1::ExtendLeasesResponse {
                    extended: to_messages(response.extended),
                    lost: to_messages(response.lost),
                })
            }
            Err(error) => {
                let channel = self.node.forwarder().channel(&call.forwarding_address_after_error(&error)?).ok()?;
                let with_progress = |lease: ExecutorLeaseRef| v1::HeldLease {
                    progress: lease.progress.as_deref().map(node::wire::progress_to_proto),
                    ..convert::lease_to_proto_without_progress(lease)
                };
                let message = v1::ExtendLeasesRequest {
                    executor: executor.into(),
                    namespace: namespace.into(),
                    leases: leases.into_iter().map(with_progress).collect(),
                    not_started,
                };
                let mut client = ExecutorServiceClient::new(channel);
                let response =
                    client.extend_leases(call.forwarded_request(message)).map_err(forward::error_from_status).boxed();
                Some(self.node.fitness().await_unless_leader_lost(partition, response).await.ok()?.into_inner())
            }
        }
    }
}
