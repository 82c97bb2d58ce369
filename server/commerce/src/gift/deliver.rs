//! The calls that executors make while they send gifts: starting a send attempt (a turn), and getting a gift's link.

use domain::Kind;
use domain::gift::{self, Attempt, Gift};
use futures::future::join_all;
use node::call::Call;
use node::error::{Error, not_found};
use node::partition::Replica;
use node::wire::{moment, status};
use proto::gift::v1;
use rpc::calls::{Anywhere, At, Lead};
use scheduler::store::Read;
use scheduler::time::Timestamp;

use super::manage::check_id;
use super::{GiftHandler, calendar, convert, link, people, restored};
use crate::collisions;

/// The maximum number of channel rejections that one call may report.
const REJECTED_MAX: usize = 8;
/// The maximum number of send attempts that one batch may start.
const TURNS_MAX: usize = 100;

/// Returns the time at which a gift counts as sent, given that an executor holds its send trigger. A new leader's
/// watermark may still be before the send time. At midnight that is the previous day, and the gift would expire a day
/// early.
fn sent_at(gift: &Gift, watermark: Timestamp) -> Timestamp {
    watermark.max(Timestamp::from_millis(gift.send_at))
}

impl Lead<v1::BeginSendRequest> for GiftHandler {
    async fn lead(&self, at: At<'_>, message: v1::BeginSendRequest) -> Result<v1::BeginSendResponse, Error> {
        self.turn(at.partition, at.namespace, message, None).await
    }
}

impl GiftHandler {
    /// Starts or resumes a send attempt. `known` is the gift from the local replica, if the caller has already read it.
    async fn turn(
        &self,
        partition: &Replica,
        namespace: &str,
        message: v1::BeginSendRequest,
        known: Option<Gift>,
    ) -> Result<v1::BeginSendResponse, Error> {
        let vault = self.node.gift_vault()?;
        check_id(&message.gift_id)?;
        if message.rejected.len() > REJECTED_MAX {
            return Err(Error::invalid("rejected", format!("expected at most {REJECTED_MAX}")));
        }
        // A stale read is enough. A gift's product never changes, its recipient cannot change in the last hour before
        // sending, and apply checks the command against the current state.
        let look = |rows: &dyn Read| gift::get(rows, namespace, &message.gift_id);
        let found = match known {
            Some(gift) => Some(gift),
            None => match partition.find_local(look)? {
                Some(gift) => Some(gift),
                None => partition.find(look).await?,
            },
        };
        let gift = found.ok_or_else(|| not_found(partition.number(), "gift"))?;
        let sent = sent_at(&gift, partition.feed().watermark());
        let moments = calendar::moments(self.node.zones(), &gift.recipient().zone, gift.product(), sent)?;
        let rejected: Vec<Attempt> = message
            .rejected
            .iter()
            .map(|one| Attempt {
                channel: node::wire::channel_of(one.channel).into(),
                error: one.error.clone(),
                account: one.account,
                ..Attempt::default()
            })
            .collect();
        let attempt = |draws| {
            let command = Kind::BeginSend(gift::BeginSend {
                gift: gift.id.clone(),
                round: message.round,
                rejected: rejected.clone(),
                draw: Some(restored::first_draw(vault, namespace, &gift, draws)),
                expires_at: moments.expires_at,
                remind_at: moments.remind_at.clone(),
                turn: message.turn,
            });
            partition.commit(namespace, command)
        };
        let reply = collisions::retry(attempt).await?;
        let turn = reply.turn.unwrap_or_default();
        let gift = reply.gift.unwrap_or_default();
        if turn.over {
            return Ok(v1::BeginSendResponse { over: true, ..Default::default() });
        }
        // An older executor would take a response without a channel to mean that the sender must forward
        // the gift.
        if turn.later && !message.can_wait {
            return Err(Error::WaitsForAccount);
        }
        if turn.later {
            return Ok(v1::BeginSendResponse { later: true, turn: turn.number, ..Default::default() });
        }
        Ok(v1::BeginSendResponse {
            over: false,
            later: false,
            turn: turn.number,
            channel: convert::shown_channel(turn.channel()).into(),
            resumed: turn.resumed || gift.restored_at != 0,
            lost: restored::lost_sends(namespace, &gift, turn.resumed),
            begun: Some(restored::begun(&gift, turn.begun_at)),
            idempotency_key: key(namespace, &gift, turn.channel().name()),
            link: self.link_of(namespace, &gift)?,
            sender_name: gift.sender.unwrap_or_default().name,
            product: Some(crate::product::shown(gift.product.unwrap_or_default())),
            expires_at: Some(moment(Timestamp::from_millis(gift.expires_at))),
            recipient: Some(people::shown(gift.recipient.unwrap_or_default())),
            message: gift.message,
        })
    }

    /// Reads the requested gifts from the partitions that this node leads, with one snapshot per partition. An element
    /// is `None` if its gift cannot be read here; the send attempt then reports the reason.
    fn gifts_here(&self, items: &[v1::BeginSendRequest]) -> Vec<Option<Gift>> {
        let mut known = vec![None; items.len()];
        let mut places: Vec<(Replica, usize, String)> = Vec::with_capacity(items.len());
        for (place, item) in items.iter().enumerate() {
            if let Ok((namespace, partition)) = self.place(&item.namespace, &item.gift_id)
                && let Some(partition) = partition.led_here()
            {
                places.push((partition, place, namespace));
            }
        }
        places.sort_by_key(|(partition, ..)| partition.number());
        for places in places.chunk_by(|(one, ..), (other, ..)| one.number() == other.number()) {
            let gifts = places[0].0.find_local(|rows| {
                let gifts =
                    places.iter().map(|(_, place, namespace)| gift::get(rows, namespace, &items[*place].gift_id));
                gifts.collect::<Result<Vec<_>, _>>()
            });
            for ((_, place, _), gift) in places.iter().zip(gifts.unwrap_or_default()) {
                known[*place] = gift;
            }
        }
        known
    }

    fn link_of(&self, namespace: &str, gift: &Gift) -> Result<String, Error> {
        let vault = self.node.gift_vault()?;
        let secret = gift.draw.as_ref().and_then(|draw| draw.link.as_ref());
        let token = link::open(vault, "link", namespace, &gift.id, secret)?;
        Ok(format!("{}{}", self.node.config().gift_link_base, link::last_part(namespace, &token)))
    }
}

/// Handles each item like a single `BeginSend` call. Items run concurrently, so those of one partition are committed
/// together.
impl Anywhere<v1::BatchBeginSendRequest> for GiftHandler {
    async fn anywhere(
        &self,
        _: &str,
        message: v1::BatchBeginSendRequest,
        call: Call,
    ) -> Result<v1::BatchBeginSendResponse, Error> {
        use v1::batch_begin_send_result::Result as Item;
        if message.items.len() > TURNS_MAX {
            return Err(Error::invalid("items", format!("expected at most {TURNS_MAX}, got {}", message.items.len())));
        }
        let known = self.gifts_here(&message.items);
        let turns = message.items.into_iter().zip(known).map(async |(item, known)| {
            let (namespace, partition) = self.place(&item.namespace, &item.gift_id)?;
            match self.node.forward_to_leader(partition, &item, call).await? {
                Some(answer) => Ok(answer),
                None => self.turn(&partition.replica()?, &namespace, item, known).await,
            }
        });
        let results = join_all(turns).await.into_iter().map(|turn| {
            let result = turn.map_or_else(|error| Item::Error(status::rpc_status(error)), Item::Ok);
            v1::BatchBeginSendResult { result: Some(result) }
        });
        Ok(v1::BatchBeginSendResponse { results: results.collect() })
    }
}

impl Lead<v1::GetLinkRequest> for GiftHandler {
    async fn lead(&self, at: At<'_>, message: v1::GetLinkRequest) -> Result<v1::GetLinkResponse, Error> {
        self.node.gift_vault()?;
        check_id(&message.gift_id)?;
        let found = at.partition.find(|rows| gift::get(rows, at.namespace, &message.gift_id)).await?;
        let gift = found.ok_or_else(|| not_found(at.partition.number(), "gift"))?;
        let attempt = gift.sending.clone().and_then(|sending| sending.begun.or(sending.sent)).unwrap_or_default();
        let is_theirs = message.holder == 0 || message.holder == gift.holder;
        let link = if gift.state().is_held() && is_theirs { self.link_of(at.namespace, &gift)? } else { String::new() };
        Ok(v1::GetLinkResponse {
            link,
            channel: convert::shown_channel(attempt.channel()).into(),
            begun: (attempt.at != 0).then(|| restored::begun(&gift, attempt.at)),
            idempotency_key: key(at.namespace, &gift, attempt.channel().name()),
            recipient: Some(people::shown(gift.recipient.unwrap_or_default())),
        })
    }
}

/// Returns the idempotency key, which all attempts for one gift, channel and retry round share. A new round starts only
/// if the previous message was certainly not accepted.
fn key(namespace: &str, gift: &Gift, channel: &str) -> String {
    let round = gift.sending.as_ref().map_or(0, |sending| sending.round);
    format!("{}{round}", restored::key_prefix(namespace, gift, channel))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if the day of sending is taken from a watermark that lags.
    #[test]
    fn a_gift_of_midnight_is_sent_on_the_day_that_begins() {
        let midnight = 1_802_530_800_000;
        let gift = Gift { send_at: midnight, ..Gift::default() };
        let sent = |watermark| sent_at(&gift, Timestamp::from_millis(watermark)).as_millis();
        assert_eq!([midnight - 5, midnight, midnight + 5].map(sent), [midnight, midnight, midnight + 5]);
    }
}
