//! BatchSchedule: sorts the items by how they reach their partitions, runs all groups concurrently, and returns the
//! results in the order of the items.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use node::admission::NamespaceAdmission;
use node::call::CallContext;
use node::concurrent::join_all;
use node::error::Error;
use node::partition::commands::require_feature_level;
use node::partition::{Partition, Replica};
use node::peers::topic_allowance::DeniedTopics;
use node::validate::Violations;
use node::wire::status;
use proto::v1;
use proto::v1::batch_schedule_result::Result as ItemResult;
use proto::v1::scheduler_service_client::SchedulerServiceClient;
use scheduler::upgrade::PREVIOUS_RELEASE_LEVEL;
use tonic::Response;

use super::TriggerHandler;
use super::propose::{BulkProposal, ScheduleResult};
use super::service::{timeout_error, with_generated_id_if_missing};
use crate::convert;
use crate::convert::old_due_times::validate_schedule_on_leader;
use crate::convert::prefix_invalid_field_paths;

/// Items, each with its index in the batch.
type IndexedItems = Vec<(usize, v1::ScheduleRequest)>;

/// A batch whose items are sorted by how they are scheduled.
#[derive(Default)]
struct RoutedBatch {
    /// One element for each item. So far, only the rejected items have a result.
    results: Vec<Option<ItemResult>>,
    /// The fast path: items for partitions that this node leads, which need neither encryption nor a quota check. Each
    /// is tagged with its index in the batch.
    bulk: BulkProposal<usize>,
    /// The other items for partitions that this node leads.
    one_by_one: Vec<(usize, Replica, v1::ScheduleRequest)>,
    /// Used instead of `bulk` and `single` if any item has links. The key is the partition.
    ordered: BTreeMap<u32, (Replica, IndexedItems)>,
    /// The items for other nodes, by the address of the leader.
    remote: BTreeMap<String, IndexedItems>,
}

impl TriggerHandler {
    pub(super) async fn schedule_batch(
        &self,
        message: v1::BatchScheduleRequest,
        call: CallContext,
    ) -> Result<v1::BatchScheduleResponse, Error> {
        Violations::run_checks(|v| v.check_batch_size("items", message.items.len()))?;
        let batch = self.route_items(message.items, call).await?;
        let results = self.schedule_routed(batch, call).await;
        // If this node is unfit to serve and every item is unavailable, the whole call fails, so that the client
        // retries it at another node.
        self.node.fitness().fail_batch_if_unfit(results.iter().map(|result| match result {
            Some(ItemResult::Error(error)) => Some(error),
            _ => None,
        }))?;
        let results = results
            .into_iter()
            .map(|result| v1::BatchScheduleResult { result: result.or_else(|| item_result(Err(timeout_error()))) });
        Ok(v1::BatchScheduleResponse { results: results.collect() })
    }

    /// Sorts the items into groups, without proposing any.
    async fn route_items(&self, items: Vec<v1::ScheduleRequest>, call: CallContext) -> Result<RoutedBatch, Error> {
        // An API key that is restricted to topic patterns may create only a limited number of topics.
        let denied = DeniedTopics::claim_topics_for_api_key(&self.node, call, &items).await?;
        let has_links = items.iter().any(v1::ScheduleRequest::has_links);
        let mut batch = RoutedBatch { results: vec![None; items.len()], ..RoutedBatch::default() };
        // All items of a partition take the same route, even if its leader changes meanwhile.
        let mut routes = BTreeMap::new();
        for (index, item) in items.into_iter().enumerate() {
            let mut item = with_generated_id_if_missing(item);
            call.fill_traceparent(&mut item.traceparent);
            let (namespace, partition) = self.namespace_and_partition(&item);
            let number = partition.number();
            if let Err(error) = denied.reject_if_denied(number, &item) {
                batch.results[index] = item_result(Err(error));
                continue;
            }
            let route = match routes.entry(number) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => entry.insert(leading_replica(partition).await),
            };
            if let Err(error) = self.check_feature_level(partition, route.as_ref().ok(), &item) {
                batch.results[index] = item_result(Err(error));
                continue;
            }
            match route {
                Ok(replica) if has_links => {
                    let (_, items) = batch.ordered.entry(number).or_insert_with(|| (replica.clone(), Vec::new()));
                    items.push((index, item));
                }
                Ok(replica)
                    if NamespaceAdmission::needs_no_encryption_or_checks(
                        &self.node,
                        replica,
                        namespace,
                        &item.topic,
                    ) =>
                {
                    // The field prefix is empty here, and is added only if there is an error.
                    match validate_schedule_on_leader(replica, item, self.node.time_zones(), "") {
                        Ok(validated) => batch.bulk.add(replica, validated, index),
                        Err(error) => {
                            batch.results[index] =
                                item_result(Err(prefix_invalid_field_paths(&format!("items[{index}]."), error)))
                        }
                    }
                }
                Ok(replica) => batch.one_by_one.push((index, replica.clone(), item)),
                Err(error) => match call.forwarding_address_after_error(error) {
                    Some(leader) => batch.remote.entry(leader).or_default().push((index, item)),
                    None => batch.results[index] = item_result(Err(error.clone())),
                },
            }
        }
        Ok(batch)
    }

    /// Rejects an item with a field that some node would ignore. `leader` is this node's replica, if it leads.
    fn check_feature_level(
        &self,
        partition: &Partition,
        leader: Option<&Replica>,
        item: &v1::ScheduleRequest,
    ) -> Result<(), Error> {
        let level = convert::level_needed_for_schedule(item);
        match leader {
            _ if level <= PREVIOUS_RELEASE_LEVEL => Ok(()),
            Some(replica) => require_feature_level(replica, level),
            None => self.node.check_all_nodes_support_level(partition, level),
        }
    }

    /// Schedules all groups concurrently, and returns the result of each item.
    async fn schedule_routed(&self, batch: RoutedBatch, call: CallContext) -> Vec<Option<ItemResult>> {
        let RoutedBatch { mut results, bulk, one_by_one: single, ordered, remote } = batch;
        let queued = bulk.propose().await;
        // Await the groups in sequence. All are already in flight, and this avoids a wake-up for each of them.
        let bulk = async {
            for group in queued {
                // `pending()` means that this wait has no deadline of its own.
                group.await_results(std::future::pending(), |index, result| results[index] = item_result(result)).await;
            }
        };
        // Run these concurrently, because an item at a quota waits for the results of earlier items.
        let single = single.into_iter().map(|(index, replica, item)| async move {
            (index, self.schedule_one(&replica, item, &format!("items[{index}].")).await)
        });
        let ordered = ordered.into_values().map(|(replica, items)| self.schedule_in_order(replica, items));
        let remote = remote.into_iter().map(|(leader, items)| async move {
            let (indexes, items): (Vec<usize>, Vec<_>) = items.into_iter().unzip();
            (indexes, self.forward_batch(&leader, items, call).await)
        });
        let (remote, (), single, ordered) = tokio::join!(join_all(remote), bulk, join_all(single), join_all(ordered));

        for (index, result) in single.into_iter().chain(ordered.into_iter().flatten()) {
            results[index] = item_result(result);
        }
        for (indexes, response) in remote {
            match response {
                Ok(response) => {
                    indexes.into_iter().zip(response.results).for_each(|(index, item)| results[index] = item.result)
                }
                Err(error) => indexes.into_iter().for_each(|index| results[index] = item_result(Err(error.clone()))),
            }
        }
        results
    }

    /// Sends items to the node that leads their partitions. There must be at least one.
    async fn forward_batch(
        &self,
        leader: &str,
        items: Vec<v1::ScheduleRequest>,
        call: CallContext,
    ) -> Result<v1::BatchScheduleResponse, Error> {
        // A node that fails loses all its partitions, so watching the leadership of one of them is enough.
        let (_, partition) = self.namespace_and_partition(&items[0]);
        let forward = async {
            let channel = self.node.forwarder().channel(leader)?;
            let bytes_max = self.node.config().message_bytes_max;
            let mut client = SchedulerServiceClient::new(channel).max_decoding_message_size(bytes_max);
            let response = client.batch_schedule(call.forwarded_request(v1::BatchScheduleRequest { items })).await;
            response.map(Response::into_inner).map_err(node::cluster::forward::error_from_status)
        };
        self.node.fitness().await_unless_leader_lost(partition, forward).await
    }
}

/// Returns this node's replica if it leads the partition. A new leader must catch up first. Otherwise later items could
/// take the fast path and overtake earlier ones.
async fn leading_replica(partition: &Partition) -> Result<Replica, Error> {
    let replica = partition.replica_if_leader().ok_or_else(|| partition.not_leader_error())?;
    partition.wait_until_leader_ready().await?;
    Ok(replica)
}

fn item_result(result: ScheduleResult) -> Option<ItemResult> {
    Some(result.map_or_else(|error| ItemResult::Error(status::to_status_proto(error)), ItemResult::Ok))
}
