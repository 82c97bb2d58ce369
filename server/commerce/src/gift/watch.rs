//! Watching a gift: as it is, then after every change, until it has ended.
//!
//! Any node tells it, from its own replica, which may be a moment behind. That a gift is not there is nothing such a replica can know:
//! somebody may have been answered by the leader that it is reserved. So the leader is asked before anybody is told so.

use std::time::Duration;

use domain::gift;
use futures::Stream;
use node::call::Call;
use node::error::Error;
use node::partition::Partition;
use node::replica::record_watchers::Waiting;
use proto::gift::v1;
use rpc::calls::Lead;

use super::manage::of_sender;
use super::{GiftHandler, convert};

/// A replica that was far behind gets a change with all its rows at once, and not as one that anybody is told of.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// A gift that somebody looks at.
struct Watch {
    handler: GiftHandler,
    partition: Partition,
    request: v1::GetGiftRequest,
    waiting: Waiting,
    /// Version that was told last. They grow.
    told: u64,
    over: bool,
}

impl GiftHandler {
    /// The gift as it is, then after every change, until it has ended.
    pub(crate) fn watch_gift(
        &self,
        message: v1::WatchGiftRequest,
    ) -> Result<impl Stream<Item = Result<v1::WatchGiftResponse, Error>> + Send + 'static, Error> {
        let (namespace, partition) = self.place(&message.namespace, &message.gift_id)?;
        // Before the first look, so that no change is missed.
        let waiting = partition.feed().records().wait_for(&namespace, &gift::watched(&message.gift_id));
        let request = v1::GetGiftRequest { namespace, gift_id: message.gift_id, sender_id: message.sender_id };
        let watch =
            Watch { handler: self.clone(), partition: partition.clone(), request, waiting, told: 0, over: false };
        Ok(futures::stream::unfold(watch, async |mut watch| {
            let answer = watch.next().await?;
            watch.over = answer.as_ref().map_or(true, |gift| gift.ended);
            Some((answer.map(|gift| v1::WatchGiftResponse { gift: Some(gift) }), watch))
        }))
    }
}

impl Watch {
    /// The next state that was not told.
    async fn next(&mut self) -> Option<Result<v1::Gift, Error>> {
        if self.over {
            return None;
        }
        loop {
            match self.look().await {
                // What the leader said may be newer than what this replica comes to next.
                Ok(gift) if gift.version > self.told => {
                    self.told = gift.version;
                    return Some(Ok(gift));
                }
                Ok(_) => {}
                Err(error) => return Some(Err(error)),
            }
            tokio::select! {
                () = self.waiting.changed() => {}
                () = tokio::time::sleep(LOOK_EVERY) => {}
                () = self.handler.node.stopping() => return Some(Err(Error::ShuttingDown)),
            }
        }
    }

    /// The gift as it is here, or as the leader knows it when it is not here.
    async fn look(&self) -> Result<v1::Gift, Error> {
        let v1::GetGiftRequest { namespace, gift_id, sender_id } = &self.request;
        let found = self.partition.read_local(|rows| gift::get(rows, namespace, gift_id))?;
        if let Ok(gift) = of_sender(&self.partition, found, sender_id) {
            return Ok(convert::shown(gift));
        }
        let call = Call::within(self.handler.node.config().call_timeout);
        // Rare, and its future is kilobytes.
        let asked = Box::pin(self.handler.ask(self.request.clone(), call));
        match tokio::time::timeout(call.left(), asked).await {
            Ok(answer) => Ok(answer?.gift.unwrap_or_default()),
            Err(_) => Err(Error::NoQuorum {
                partition: self.partition.number(),
                reason: "the gift is not here, and the leader does not answer".into(),
            }),
        }
    }
}
