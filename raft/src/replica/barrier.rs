//! Read barriers for linearizable reads. One leadership check serves all readers that arrived before it began.
//!
//! While the leader lease is valid, the check is local. Otherwise it takes a round trip to a majority.

use std::sync::Arc;
use std::time::Duration;

use openraft::errors::{LinearizableReadError, RaftError};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::error::ReadError;
use crate::replica::Lease;
use crate::replica::gate::Gate;

type Waiter = oneshot::Sender<Result<u64, ReadError>>;

#[derive(Default)]
struct Queue {
    /// Readers that arrived after the current check began.
    next: Vec<Waiter>,
    running: bool,
}

/// Batches the read barriers of one replica.
#[derive(Default)]
pub(crate) struct Barrier {
    queue: Arc<Mutex<Queue>>,
}

impl Barrier {
    /// Waits for a leadership check that began after this call. Returns the read index.
    pub(crate) async fn pass(
        &self,
        partition: u32,
        lease: Lease,
        gate: Arc<Gate>,
        deadline: Duration,
    ) -> Result<u64, ReadError> {
        let (tx, rx) = oneshot::channel();
        let begin = {
            let mut queue = self.queue.lock();
            queue.next.push(tx);
            !std::mem::replace(&mut queue.running, true)
        };
        if begin {
            // Spawn a task, because this caller may be cancelled while others still wait.
            tokio::spawn(run(partition, self.queue.clone(), lease, gate, deadline));
        }
        rx.await.unwrap_or(Err(ReadError::ShuttingDown))
    }
}

async fn run(partition: u32, queue: Arc<Mutex<Queue>>, lease: Lease, gate: Arc<Gate>, deadline: Duration) {
    loop {
        let waiters = {
            let mut queue = queue.lock();
            if queue.next.is_empty() {
                queue.running = false;
                return;
            }
            std::mem::take(&mut queue.next)
        };
        let confirmed = tokio::time::timeout(deadline, gate.call(lease.confirm()));
        let outcome = match confirmed.await {
            Err(_) => Err(ReadError::NoQuorum),
            Ok(Ok(index)) => Ok(index),
            Ok(Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)))) => Err(ReadError::NoQuorum),
            Ok(Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)))) => {
                Err(crate::error::forwarded(forward).into())
            }
            Ok(Err(RaftError::Fatal(fatal))) => Err(ReadError::Unavailable { reason: fatal.to_string() }),
        };
        crate::metrics::read_barrier(partition, outcome.is_ok());
        for waiter in waiters {
            let _ = waiter.send(outcome.clone());
        }
    }
}
