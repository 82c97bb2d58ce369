//! Lets the notifications that a new leader has inherited share one wait for the provider's list.

use std::collections::HashMap;

use parking_lot::Mutex;
use proto::v1::FencingToken;
use tokio::time::Instant;

use crate::delivery::Delivery;

/// The token and the time of the first delivery in each partition's newest term.
#[derive(Default)]
pub(super) struct Terms(Mutex<HashMap<u32, (FencingToken, Instant)>>);

impl Terms {
    /// Records a delivery. Returns the time by which those earlier deliveries had ended that may have sent a message.
    pub(super) fn observe(&self, delivery: &Delivery) -> Instant {
        let token = delivery.fencing_token();
        let now = Instant::now();
        let mut terms = self.0.lock();
        let (first, received) = terms.entry(delivery.partition()).or_insert((token, now));
        if (token.epoch, token.term) != (first.epoch, first.term) {
            *first = token;
            *received = now;
        }
        if delivery.as_proto().inherited { *received } else { now }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_inherited_deliveries_of_one_partition_and_term_share_a_wait() {
        let terms = Terms::default();
        for (partition, epoch, term, inherited, waited_s) in [
            (0, 1, 2, false, 0),
            (0, 1, 2, true, 1),
            (0, 1, 2, false, 0),
            (1, 1, 2, true, 0),
            (0, 1, 2, true, 4),
            (0, 1, 3, true, 0),
            (0, 2, 3, true, 0),
        ] {
            let token = Some(FencingToken { epoch, term, counter: 1 });
            let delivery = proto::v1::Delivery { partition, token, inherited, ..Default::default() };
            assert_eq!(terms.observe(&Delivery::from_proto(delivery)).elapsed().as_secs(), waited_s);
            tokio::time::advance(Duration::from_secs(1)).await;
        }
    }
}
