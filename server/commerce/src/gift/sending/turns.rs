//! The calls that start send attempts (turns). The first turns of prepared gifts share one command per partition.

use std::collections::BTreeMap;

use domain::gift::prepared::{self, Begin, Preparation};
use domain::gift::{self, Gift, GiftSecrets, SendProgress};
use futures::future::join_all;
use node::call::Call;
use node::error::Error;
use node::partition::Replica;
use node::wire::status;
use proto::gift::v1::batch_begin_send_result::Result as Item;
use proto::gift::v1::{self, BeginSendRequest, BeginSendResponse};
use rpc::calls::{AnyNodeHandler, LeaderContext, LeaderHandler};

use super::deliver::granted;
use super::turn_request;
use crate::gift::GiftHandler;

/// The maximum number of send attempts that one batch may start.
const TURNS_MAX: usize = prepared::GIFTS_MAX;

/// The items of a batch that belong to one namespace in a partition that this node leads, with their indexes.
struct Group {
    partition: Replica,
    namespace: String,
    items: Vec<(usize, BeginSendRequest)>,
}

type Results = Vec<(usize, Result<BeginSendResponse, Error>)>;

/// A gift, and its prepared link and code if the request is for its first turn.
type Found = (Box<Gift>, Option<GiftSecrets>);

impl LeaderHandler<BeginSendRequest> for GiftHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: BeginSendRequest,
    ) -> Result<BeginSendResponse, Error> {
        let (partition, namespace) = (at.partition.clone(), at.namespace.to_owned());
        let mut group = Group { partition, namespace, items: vec![(0, message)] };
        let mut gifts = read(&group);
        if let Some((_, response)) = self.prepared_turns(&group, &mut gifts).await.remove(0) {
            return response;
        }
        let known = gifts.remove(0).map(|(gift, _)| *gift);
        self.turn(at.partition, at.namespace, group.items.remove(0).1, known).await
    }
}

/// Gives each item the result of a single `BeginSend` call. Items run concurrently, so those of one partition are
/// committed together.
impl AnyNodeHandler<v1::BatchBeginSendRequest> for GiftHandler {
    async fn handle_on_any_node(
        &self,
        _: &str,
        message: v1::BatchBeginSendRequest,
        call: Call,
    ) -> Result<v1::BatchBeginSendResponse, Error> {
        if message.items.len() > TURNS_MAX {
            return Err(Error::invalid("items", format!("expected at most {TURNS_MAX}, got {}", message.items.len())));
        }
        let mut results = vec![v1::BatchBeginSendResult::default(); message.items.len()];
        let (groups, others) = self.group(message.items);
        let here = join_all(groups.into_iter().map(|group| self.turns_here(group, call)));
        let elsewhere = join_all(others.into_iter().map(|item| self.turn_anywhere(item, None, call)));
        let (here, elsewhere) = tokio::join!(here, elsewhere);
        for (index, turn) in here.into_iter().flatten().chain(elsewhere) {
            results[index].result = Some(turn.map_or_else(|error| Item::Error(status::rpc_status(error)), Item::Ok));
        }
        Ok(v1::BatchBeginSendResponse { results })
    }
}

impl GiftHandler {
    /// Separates the items of partitions that this node leads from the others.
    fn group(&self, items: Vec<BeginSendRequest>) -> (Vec<Group>, Vec<(usize, BeginSendRequest)>) {
        let (mut groups, mut others) = (BTreeMap::new(), Vec::new());
        for (index, item) in items.into_iter().enumerate() {
            let place = self.place(&item.namespace, &item.gift_id).ok();
            match place.and_then(|(namespace, partition)| Some((namespace, partition.led_here()?))) {
                Some((namespace, partition)) => {
                    let group = groups.entry((partition.number(), namespace.clone()));
                    group.or_insert(Group { partition, namespace, items: Vec::new() }).items.push((index, item));
                }
                None => others.push((index, item)),
            }
        }
        (groups.into_values().collect(), others)
    }

    /// Handles one item like a single call. `known` is its gift from the local replica.
    async fn turn_anywhere(
        &self,
        (index, item): (usize, BeginSendRequest),
        known: Option<Gift>,
        call: Call,
    ) -> (usize, Result<BeginSendResponse, Error>) {
        let turn = async {
            let (namespace, partition) = self.place(&item.namespace, &item.gift_id)?;
            match self.node.forward_to_leader(partition, &item, call).await? {
                Some(response) => Ok(response),
                None => self.turn(&partition.replica()?, &namespace, item, known).await,
            }
        };
        (index, turn.await)
    }

    async fn turns_here(&self, group: Group, call: Call) -> Results {
        let mut gifts = read(&group);
        let mut results = self.prepared_turns(&group, &mut gifts).await;
        let left = group.items.into_iter().zip(gifts).zip(&results).filter(|(_, result)| result.is_none());
        let left = left.map(|((item, gift), _)| self.turn_anywhere(item, gift.map(|(gift, _)| *gift), call));
        let left = join_all(left.collect::<Vec<_>>()).await;
        results.drain(..).flatten().chain(left).collect()
    }

    /// Begins the first turns of the group's prepared gifts, and takes those gifts. Returns an element for each item,
    /// which is `None` if it still needs a turn.
    async fn prepared_turns(
        &self,
        group: &Group,
        gifts: &mut [Option<Found>],
    ) -> Vec<Option<(usize, Result<BeginSendResponse, Error>)>> {
        let mut results: Vec<_> = group.items.iter().map(|_| None).collect();
        let (mut begin, mut asked) = (Vec::new(), Vec::new());
        for (at, (found, (_, item))) in gifts.iter().zip(&group.items).enumerate() {
            let Some((gift, Some(draw))) = found else { continue };
            let without_provider = turn_request::without_provider(item, gift);
            let next = gift.next_channel(&without_provider);
            // The usual way handles all other cases. It also replaces a link that was prepared with another gift key.
            if let Some(channel) = next.channel
                && turn_request::check(item).is_ok()
                && turn_request::busy(item, gift, &without_provider).is_none()
                && let Ok(link) = self.link_of(&group.namespace, &gift.id, Some(draw))
                && let Ok(moments) = self.moments(&group.partition, gift)
            {
                asked.push((at, moments.expires_at, link));
                begin.push(Begin {
                    gift: gift.id.clone(),
                    version: gift.version,
                    nonce: item.nonce,
                    expires_at: moments.expires_at,
                    remind_at: moments.remind_at,
                    channel: if next.passed_over.is_empty() { 0 } else { channel.into() },
                    passed_over: next.passed_over.into_iter().map(i32::from).collect(),
                });
            }
        }
        if begin.is_empty() {
            return results;
        }
        self.last_turn.record();
        let command = prepared::Command { begin, ..Default::default() };
        // If the outcome is unknown, the usual command resumes any turn that has begun.
        let answered = group.partition.commit_as::<Preparation>(&group.namespace, command).await;
        for grant in answered.map(|answered| answered.answer.granted).unwrap_or_default() {
            let Some((at, expires_at, link)) = asked.get_mut(grant.place as usize) else { continue };
            // If the gift was prepared again since it was read, the usual command resumes the turn with the new link.
            let is_as_read = |(_, draw): &mut Found| draw.as_ref().is_some_and(|draw| draw.link == grant.link);
            let Some((mut gift, _)) = gifts[*at].take_if(is_as_read) else { continue };
            gift.expires_at = *expires_at;
            gift.sending = Some(SendProgress { round: 1, ..SendProgress::default() });
            let response = granted(&group.namespace, *gift, &grant.turn(), std::mem::take(link));
            results[*at] = Some((group.items[*at].0, Ok(response)));
        }
        results
    }
}

/// Reads the gift of each item from the local replica. An element is `None` if that fails; the usual way of starting a
/// turn then reports the reason.
fn read(group: &Group) -> Vec<Option<Found>> {
    let gifts = group.partition.find_local(|rows| {
        let one = |(_, item): &(usize, BeginSendRequest)| {
            let is_first = item.round == 1 && item.turn == 0 && item.rejected.is_empty();
            let found = gift::get_with_preparation(rows, &group.namespace, &item.gift_id)?;
            Ok(found.map(|(gift, draw)| (Box::new(gift), draw.filter(|_| is_first))))
        };
        group.items.iter().map(one).collect()
    });
    gifts.unwrap_or_else(|_| vec![None; group.items.len()])
}
