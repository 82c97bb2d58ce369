//! The bounded queue of messages to an executor's session.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use tokio::sync::mpsc;

use super::Outbound;

/// The limit of unread deliveries, verdicts and leases. It is several times what an executor may hold at once, and
/// stops an executor that keeps requesting work but never reads.
const UNREAD_MAX: usize = 262_144;

/// The dispatcher's end of the queue.
pub struct Outbox {
    /// Queues a message with its number of items, and returns whether the session is connected.
    queue: Box<dyn Fn(Outbound, usize) -> bool + Send + Sync>,
    unread: Weak<AtomicUsize>,
}

/// The session's end of the queue. Dropping it disconnects the session.
pub struct Unread<T = Outbound> {
    receiver: mpsc::UnboundedReceiver<(T, usize)>,
    unread: Arc<AtomicUsize>,
}

/// Creates the queue of one session.
pub fn outbox() -> (Outbox, Unread) {
    encoding_outbox(|outbound| outbound)
}

/// Creates a queue of encoded messages. The dispatcher calls `encode` while the rows are in the processor's cache, and
/// then uses their memory for the next rows.
pub fn encoding_outbox<T: Send + 'static>(
    encode: impl Fn(Outbound) -> T + Send + Sync + 'static,
) -> (Outbox, Unread<T>) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let unread = Arc::new(AtomicUsize::new(0));
    let queue = Box::new(move |outbound: Outbound, count: usize| sender.send((encode(outbound), count)).is_ok());
    (Outbox { queue, unread: Arc::downgrade(&unread) }, Unread { receiver, unread })
}

impl Outbox {
    /// Queues a message. Returns false if the session has disconnected or reads too slowly.
    pub fn send(&self, outbound: Outbound) -> bool {
        let count = items(&outbound);
        let unread = self.unread.upgrade().map(|unread| unread.fetch_add(count, Ordering::Relaxed));
        unread.is_some_and(|unread| unread <= UNREAD_MAX) && (self.queue)(outbound, count)
    }

    pub fn is_closed(&self) -> bool {
        self.unread.strong_count() == 0
    }
}

impl<T> Unread<T> {
    /// Returns the next message, or `None` when the session has ended.
    pub async fn recv(&mut self) -> Option<T> {
        let (message, count) = self.receiver.recv().await?;
        self.unread.fetch_sub(count, Ordering::Relaxed);
        Some(message)
    }
}

fn items(outbound: &Outbound) -> usize {
    match outbound {
        Outbound::Deliveries(deliveries) => deliveries.len(),
        Outbound::Results(results) => results.len(),
        Outbound::Extended(extended) => extended.extended.len() + extended.lost.len(),
        Outbound::Assigned { .. } | Outbound::GoAway { .. } => 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message() -> Outbound {
        Outbound::Assigned { topic: "t".into(), owned: 1, version: 1 }
    }

    #[tokio::test]
    async fn unread_messages_are_bounded() {
        let (outbox, mut unread) = outbox();
        for _ in 0..2 * UNREAD_MAX {
            assert!(outbox.send(message()));
            unread.recv().await.expect("it was sent");
        }
        let sent = (0..2 * UNREAD_MAX).take_while(|_| outbox.send(message())).count();
        assert_eq!(sent, UNREAD_MAX + 1);
        assert!(!outbox.is_closed());
        drop(unread);
        assert!(outbox.is_closed());
    }
}
