//! Streams a gift: its current state, and then each change until it has ended.
//!
//! Any node serves the stream from its own replica, which may lag. Such a replica cannot know that a gift does not
//! exist, because the leader may already have acknowledged its reservation. So the leader is asked before NOT_FOUND is
//! returned.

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

/// The polling interval. A replica that catches up from a snapshot does not notify watchers.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// The state of one stream.
struct Watch {
    handler: GiftHandler,
    partition: Partition,
    request: v1::GetGiftRequest,
    waiting: Waiting,
    /// The last version that was sent. Versions only increase.
    told: u64,
    over: bool,
}

impl GiftHandler {
    /// Returns a stream of the gift's current state and each change, until the gift has ended.
    pub(crate) fn watch_gift(
        &self,
        message: v1::WatchGiftRequest,
    ) -> Result<impl Stream<Item = Result<v1::WatchGiftResponse, Error>> + Send + 'static, Error> {
        let (namespace, partition) = self.place(&message.namespace, &message.gift_id)?;
        // Subscribe before the first read, so that no change is missed.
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
    /// Waits for a version that has not been sent yet. Returns `None` when the stream is over.
    async fn next(&mut self) -> Option<Result<v1::Gift, Error>> {
        if self.over {
            return None;
        }
        loop {
            match self.look().await {
                // A version that came from the leader may be newer than this replica's next one.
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

    /// Reads the gift from the local replica, or from the leader if the replica does not have it.
    async fn look(&self) -> Result<v1::Gift, Error> {
        let v1::GetGiftRequest { namespace, gift_id, sender_id } = &self.request;
        let found = self.partition.read_local(|rows| gift::get(rows, namespace, gift_id))?;
        if let Ok(gift) = of_sender(&self.partition, found, sender_id) {
            return Ok(convert::shown(gift));
        }
        let call = Call::within(self.handler.node.config().call_timeout);
        // The future is boxed because it takes kilobytes and is rarely needed.
        let asked = Box::pin(self.handler.ask(self.request.clone(), call));
        match tokio::time::timeout(call.left(), asked).await {
            Ok(answer) => Ok(answer?.gift.unwrap_or_default()),
            Err(_) => Err(Error::NoQuorum {
                partition: self.partition.number(),
                reason: "this replica does not have the gift, and the leader does not answer".into(),
            }),
        }
    }
}
