//! The calls that start send attempts (turns). A prepared gift got its link (the recipient's secret URL) and code in
//! advance, so the first turns of such gifts can share one command per partition.

use std::collections::BTreeMap;

use commerce_rules::gift::prepared::{self, BeginFirstTurn, PreparedGiftBusiness};
use commerce_rules::gift::{self, Gift, GiftSecrets, SendProgress};
use node::call::CallContext;
use node::concurrent::join_all;
use node::error::Error;
use node::partition::Replica;
use node::wire::status;
use proto::gift::v1::batch_begin_send_result::Result as Item;
use proto::gift::v1::{self, BeginSendRequest, BeginSendResponse};
use rpc::calls::{AnyNodeHandler, LeaderContext, LeaderHandler};

use super::deliver::turn_response;
use super::turn_request;
use crate::gift::GiftHandler;

/// The maximum number of send attempts that one batch may start.
const BATCH_ITEMS_MAX: usize = prepared::BATCH_GIFTS_MAX;

/// The items of a batch that belong to one namespace in a partition that this node leads, with their indexes.
struct LocalItems {
    replica: Replica,
    namespace: String,
    items: Vec<(usize, BeginSendRequest)>,
}

type IndexedResults = Vec<(usize, Result<BeginSendResponse, Error>)>;

/// A gift, and its prepared link and code if the request is for its first turn.
type GiftWithSecrets = (Box<Gift>, Option<GiftSecrets>);

impl LeaderHandler<BeginSendRequest> for GiftHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: BeginSendRequest,
    ) -> Result<BeginSendResponse, Error> {
        let replica = leader.replica.clone();
        let namespace = leader.namespace.to_owned();
        let mut group = LocalItems { replica, namespace, items: vec![(0, message)] };
        let mut gifts = read_gifts(&group);
        if let Some((_, response)) = self.begin_prepared_turns(&group, &mut gifts).await.remove(0) {
            return response;
        }
        let local_gift = gifts.remove(0).map(|(gift, _)| *gift);
        self.begin_turn(leader.replica, leader.namespace, group.items.remove(0).1, local_gift).await
    }
}

/// Gives each item the result of a single `BeginSend` call. Items run concurrently, so those of one partition are
/// committed together.
impl AnyNodeHandler<v1::BatchBeginSendRequest> for GiftHandler {
    async fn handle_on_any_node(
        &self,
        _: &str,
        message: v1::BatchBeginSendRequest,
        call: CallContext,
    ) -> Result<v1::BatchBeginSendResponse, Error> {
        if message.items.len() > BATCH_ITEMS_MAX {
            return Err(Error::invalid(
                "items",
                format!("expected at most {BATCH_ITEMS_MAX}, got {}", message.items.len()),
            ));
        }
        let mut results = vec![v1::BatchBeginSendResult::default(); message.items.len()];
        let (groups, remote_items) = self.group_by_partition(message.items);
        let local = join_all(groups.into_iter().map(|group| self.begin_local_turns(group, call)));
        let remote = join_all(remote_items.into_iter().map(|item| self.begin_or_forward(item, None, call)));
        let (local, remote) = tokio::join!(local, remote);
        for (index, turn) in local.into_iter().flatten().chain(remote) {
            results[index].result =
                Some(turn.map_or_else(|error| Item::Error(status::to_status_proto(error)), Item::Ok));
        }
        Ok(v1::BatchBeginSendResponse { results })
    }
}

impl GiftHandler {
    /// Separates the items of partitions that this node leads from the others.
    fn group_by_partition(&self, items: Vec<BeginSendRequest>) -> (Vec<LocalItems>, Vec<(usize, BeginSendRequest)>) {
        let mut groups = BTreeMap::new();
        let mut remote_items = Vec::new();
        for (index, item) in items.into_iter().enumerate() {
            let location = self.validate_and_find_partition(&item.namespace, &item.gift_id).ok();
            match location.and_then(|(namespace, partition)| Some((namespace, partition.replica_if_leader()?))) {
                Some((namespace, partition)) => {
                    let group = groups.entry((partition.number(), namespace.clone()));
                    group
                        .or_insert(LocalItems { replica: partition, namespace, items: Vec::new() })
                        .items
                        .push((index, item));
                }
                None => remote_items.push((index, item)),
            }
        }
        (groups.into_values().collect(), remote_items)
    }

    /// Handles one item like a single call. `local_gift` is its gift from the local replica.
    async fn begin_or_forward(
        &self,
        (index, item): (usize, BeginSendRequest),
        local_gift: Option<Gift>,
        call: CallContext,
    ) -> (usize, Result<BeginSendResponse, Error>) {
        let turn = async {
            let (namespace, partition) = self.validate_and_find_partition(&item.namespace, &item.gift_id)?;
            match self.node.forward_unless_leader(partition, &item, call).await? {
                Some(response) => Ok(response),
                None => self.begin_turn(&partition.require_local_replica()?, &namespace, item, local_gift).await,
            }
        };
        (index, turn.await)
    }

    async fn begin_local_turns(&self, group: LocalItems, call: CallContext) -> IndexedResults {
        let mut gifts = read_gifts(&group);
        let mut results = self.begin_prepared_turns(&group, &mut gifts).await;
        let remaining = group.items.into_iter().zip(gifts).zip(&results).filter(|(_, result)| result.is_none());
        let remaining =
            remaining.map(|((item, gift), _)| self.begin_or_forward(item, gift.map(|(gift, _)| *gift), call));
        let remaining = join_all(remaining.collect::<Vec<_>>()).await;
        results.drain(..).flatten().chain(remaining).collect()
    }

    /// Begins the first turns of the group's prepared gifts, and takes those out of `gifts`. Returns an element for
    /// each item, which is `None` if it still needs a turn.
    async fn begin_prepared_turns(
        &self,
        group: &LocalItems,
        gifts: &mut [Option<GiftWithSecrets>],
    ) -> Vec<Option<(usize, Result<BeginSendResponse, Error>)>> {
        let mut results: Vec<_> = group.items.iter().map(|_| None).collect();
        let mut turns_to_begin = Vec::new();
        let mut requested = Vec::new();
        for (index, (stored, (_, item))) in gifts.iter().zip(&group.items).enumerate() {
            let Some((gift, Some(secrets))) = stored else { continue };
            let skipped_channels = turn_request::channels_to_skip(item, gift);
            let next = gift.next_channel(&skipped_channels);
            // `begin_turn` handles all other cases. It also replaces a link that was prepared with another gift key.
            if let Some(channel) = next.channel
                && turn_request::check_list_lengths(item).is_ok()
                && turn_request::next_channel_executor_cannot_use(item, gift, &skipped_channels).is_none()
                && let Ok(link) = self.decrypt_link_url(&group.namespace, &gift.id, Some(secrets))
                && let Ok(expiry) = self.expiry_times_if_sent_now(&group.replica, gift)
            {
                requested.push((index, expiry.expires_at, link));
                turns_to_begin.push(BeginFirstTurn {
                    gift_id: gift.id.clone(),
                    expected_version: gift.version,
                    nonce: item.nonce,
                    expires_at: expiry.expires_at,
                    remind_at: expiry.remind_at,
                    // 0 means the recipient's first channel.
                    channel: if next.skipped_channels.is_empty() { 0 } else { channel.into() },
                    skipped_channels: next.skipped_channels.into_iter().map(i32::from).collect(),
                });
            }
        }
        if turns_to_begin.is_empty() {
            return results;
        }
        let command = prepared::Command { turns_to_begin, ..Default::default() };
        // An error is ignored: each item then goes to `begin_turn`, which resumes any turn that has begun after all.
        let outcome = group.replica.commit_business_command::<PreparedGiftBusiness>(&group.namespace, command).await;
        for grant in outcome.map(|outcome| outcome.answer.granted_turns).unwrap_or_default() {
            let Some((index, expires_at, link)) = requested.get_mut(grant.request_index as usize) else { continue };
            // If the gift was prepared again since it was read, `begin_turn` resumes the turn with the new link.
            let has_same_link =
                |(_, secrets): &mut GiftWithSecrets| secrets.as_ref().is_some_and(|secrets| secrets.link == grant.link);
            let Some((mut gift, _)) = gifts[*index].take_if(has_same_link) else { continue };
            gift.expires_at = *expires_at;
            gift.send_progress = Some(SendProgress { retry_round: 1, ..SendProgress::default() });
            let response = turn_response(&group.namespace, *gift, &grant.to_send_turn(), std::mem::take(link));
            results[*index] = Some((group.items[*index].0, Ok(response)));
        }
        results
    }
}

/// Reads the gift of each item from the local replica. An element is `None` if that fails; `begin_turn` then reports
/// the reason.
fn read_gifts(group: &LocalItems) -> Vec<Option<GiftWithSecrets>> {
    let gifts = group.replica.read_few_rows_local(|rows| {
        let read_one = |(_, item): &(usize, BeginSendRequest)| {
            // `round` is the retry round, counted from 1. `turn` and `rejected` report the channels that rejected the
            // gift in an earlier turn.
            let is_first_turn = item.round == 1 && item.turn == 0 && item.rejected.is_empty();
            let stored = gift::get_for_turn(rows, &group.namespace, &item.gift_id)?;
            Ok(stored.map(|(gift, secrets)| (Box::new(gift), secrets.filter(|_| is_first_turn))))
        };
        group.items.iter().map(read_one).collect()
    });
    gifts.unwrap_or_else(|_| vec![None; group.items.len()])
}
