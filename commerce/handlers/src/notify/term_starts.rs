//! Shortens the wait of the notifications that a new leader delivers again.
//!
//! A provider's search finds a message only some time after it was sent. So a handler waits that long before it
//! concludes that no earlier delivery has sent the notification.
//!
//! A delivery is *inherited* if only a delivery of an earlier leader can have sent the message. Its wait therefore
//! counts from the first delivery of the current Raft term, and all inherited notifications share that one wait.

use std::collections::HashMap;

use executor_runtime::Delivery;
use parking_lot::Mutex;
use proto::v1::FencingToken;
use tokio::time::Instant;

/// The token and the time of the first delivery in each partition's newest term.
#[derive(Default)]
pub(super) struct TermStarts(Mutex<HashMap<u32, (FencingToken, Instant)>>);

impl TermStarts {
    /// Records a delivery. Returns the time by which all earlier attempts to send its message had ended.
    pub(super) fn earlier_sends_ended_by(&self, delivery: &Delivery) -> Instant {
        let term_start = self.first_delivery_of_term(delivery);
        if delivery.as_proto().inherited { term_start } else { Instant::now() }
    }

    /// Records a delivery. Returns the time of the first delivery of its partition and term.
    pub(super) fn first_delivery_of_term(&self, delivery: &Delivery) -> Instant {
        let token = delivery.fencing_token();
        let now = Instant::now();
        let mut terms = self.0.lock();
        let (first_token, first_received_at) = terms.entry(delivery.partition()).or_insert((token, now));
        if (token.epoch, token.term) != (first_token.epoch, first_token.term) {
            *first_token = token;
            *first_received_at = now;
        }
        *first_received_at
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_inherited_deliveries_of_one_partition_and_term_share_a_wait() {
        let terms = TermStarts::default();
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
            assert_eq!(terms.earlier_sends_ended_by(&Delivery::from_proto(delivery)).elapsed().as_secs(), waited_s);
            tokio::time::advance(Duration::from_secs(1)).await;
        }
    }
}
