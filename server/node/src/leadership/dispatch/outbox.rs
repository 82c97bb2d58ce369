//! The bounded queue of messages to an executor's session.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use tokio::sync::mpsc;

use super::SessionMessage;

/// The limit of unread items: deliveries, results of reports, and responses to lease extensions. It is several times
/// what an executor may hold at once, and stops an executor that keeps requesting work but never reads.
const UNREAD_MAX: usize = 262_144;

/// The dispatcher's end of the queue.
pub struct SessionOutbox {
    /// Queues a message with its number of items, and returns whether the session is connected.
    enqueue: Box<dyn Fn(SessionMessage, usize) -> bool + Send + Sync>,
    unread_items: Weak<AtomicUsize>,
}

/// The session's end of the queue. Dropping it disconnects the session.
pub struct OutboxReceiver<T = SessionMessage> {
    receiver: mpsc::UnboundedReceiver<(T, usize)>,
    unread_items: Arc<AtomicUsize>,
}

/// Creates the queue of one session.
pub fn outbox_channel() -> (SessionOutbox, OutboxReceiver) {
    encoding_outbox_channel(|message| message)
}

/// Creates a queue of encoded messages. The dispatcher calls `encode` while the rows are in the processor's cache, and
/// then uses their memory for the next rows.
pub fn encoding_outbox_channel<T: Send + 'static>(
    encode: impl Fn(SessionMessage) -> T + Send + Sync + 'static,
) -> (SessionOutbox, OutboxReceiver<T>) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let unread = Arc::new(AtomicUsize::new(0));
    let queue = Box::new(move |message: SessionMessage, count: usize| sender.send((encode(message), count)).is_ok());
    (
        SessionOutbox { enqueue: queue, unread_items: Arc::downgrade(&unread) },
        OutboxReceiver { receiver, unread_items: unread },
    )
}

impl SessionOutbox {
    /// Queues a message. Returns false if the session has disconnected or reads too slowly.
    pub fn send(&self, message: SessionMessage) -> bool {
        let count = item_count(&message);
        let unread = self.unread_items.upgrade().map(|unread| unread.fetch_add(count, Ordering::Relaxed));
        unread.is_some_and(|unread| unread <= UNREAD_MAX) && (self.enqueue)(message, count)
    }

    pub fn is_closed(&self) -> bool {
        self.unread_items.strong_count() == 0
    }
}

impl<T> OutboxReceiver<T> {
    /// Returns the next message, or `None` when the session has ended.
    pub async fn recv(&mut self) -> Option<T> {
        let (message, count) = self.receiver.recv().await?;
        self.unread_items.fetch_sub(count, Ordering::Relaxed);
        Some(message)
    }
}

fn item_count(message: &SessionMessage) -> usize {
    match message {
        SessionMessage::Deliveries(deliveries) => deliveries.len(),
        SessionMessage::OutcomeResults(results) => results.len(),
        SessionMessage::LeasesExtended(extended) => extended.extended.len() + extended.lost.len(),
        SessionMessage::ShardsAssigned { .. }
        | SessionMessage::IdleWanted { .. }
        | SessionMessage::IdleDemand(_)
        | SessionMessage::GoAway { .. } => 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message() -> SessionMessage {
        SessionMessage::ShardsAssigned { topic: "t".into(), owned: 1, version: 1 }
    }

    #[tokio::test]
    async fn unread_messages_are_bounded() {
        let (outbox, mut unread) = outbox_channel();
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
