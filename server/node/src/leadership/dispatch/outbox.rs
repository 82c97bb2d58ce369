//! What an executor's session is to be sent, until it is.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::mpsc;

use super::Outbound;

/// Deliveries, verdicts and leases that may wait to be read: some times what an executor may hold at once. One that goes on asking
/// and never reads gets no more.
const UNREAD_MAX: usize = 262_144;

/// Where a dispatcher puts them.
pub struct Outbox {
    sender: mpsc::UnboundedSender<Outbound>,
    unread: Arc<AtomicUsize>,
}

/// Where a session takes them from. Whoever drops it has hung up.
pub struct Unread {
    receiver: mpsc::UnboundedReceiver<Outbound>,
    unread: Arc<AtomicUsize>,
}

/// For one session.
pub fn outbox() -> (Outbox, Unread) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let unread = Arc::new(AtomicUsize::new(0));
    (Outbox { sender, unread: unread.clone() }, Unread { receiver, unread })
}

impl Outbox {
    /// Puts something in; false when nobody reads it, or not fast enough.
    pub fn send(&self, outbound: Outbound) -> bool {
        let count = items(&outbound);
        if self.unread.fetch_add(count, Ordering::Relaxed) > UNREAD_MAX {
            return false;
        }
        self.sender.send(outbound).is_ok()
    }

    /// Whether the session has hung up.
    pub fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }
}

impl Unread {
    /// The next message; `None` when the session is over.
    pub async fn recv(&mut self) -> Option<Outbound> {
        let outbound = self.receiver.recv().await?;
        self.unread.fetch_sub(items(&outbound), Ordering::Relaxed);
        Some(outbound)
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

    fn told() -> Outbound {
        Outbound::Assigned { topic: "t".into(), owned: 1, version: 1 }
    }

    /// Red when `send` does not count, or `recv` does not take off.
    #[tokio::test]
    async fn what_nobody_reads_is_bounded() {
        let (outbox, mut unread) = outbox();
        for _ in 0..2 * UNREAD_MAX {
            assert!(outbox.send(told()));
            unread.recv().await.expect("it was sent");
        }
        let sent = (0..2 * UNREAD_MAX).take_while(|_| outbox.send(told())).count();
        assert_eq!(sent, UNREAD_MAX + 1);
    }
}
