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
use crate::replica::gate::CoreShutdownGate;
use crate::runtime::concurrent::spawn;

type Waiter = oneshot::Sender<Result<u64, ReadError>>;

#[derive(Default)]
struct WaitingReaders {
    /// Readers that arrived after the current check began.
    for_next_check: Vec<Waiter>,
    is_checking: bool,
}

/// Batches the read barriers of one replica.
#[derive(Default)]
pub(crate) struct ReadBarrier {
    queue: Arc<Mutex<WaitingReaders>>,
}

impl ReadBarrier {
    /// Waits for a leadership check that began after this call, and until this replica has applied everything that was
    /// committed before. Returns the read index.
    pub(crate) async fn wait(
        &self,
        partition: u32,
        leader_lease: Lease,
        gate: Arc<CoreShutdownGate>,
        timeout: Duration,
    ) -> Result<u64, ReadError> {
        let (tx, rx) = oneshot::channel();
        let starts_check = {
            let mut queue = self.queue.lock();
            queue.for_next_check.push(tx);
            !std::mem::replace(&mut queue.is_checking, true)
        };
        if starts_check {
            // Spawn a task, because this caller may be cancelled while others still wait.
            spawn(run_checks(partition, self.queue.clone(), leader_lease, gate, timeout));
        }
        rx.await.unwrap_or(Err(ReadError::ShuttingDown))
    }
}

async fn run_checks(
    partition: u32,
    queue: Arc<Mutex<WaitingReaders>>,
    leader_lease: Lease,
    gate: Arc<CoreShutdownGate>,
    timeout: Duration,
) {
    loop {
        let waiters = {
            let mut queue = queue.lock();
            if queue.for_next_check.is_empty() {
                queue.is_checking = false;
                return;
            }
            std::mem::take(&mut queue.for_next_check)
        };
        // Every call to openraft goes through the gate, which is closed before the replica stops.
        let confirmed = tokio::time::timeout(timeout, gate.run_unless_closed(leader_lease.read_barrier()));
        let outcome = match confirmed.await {
            Err(_) => Err(ReadError::NoQuorum),
            Ok(Ok(index)) => Ok(index),
            Ok(Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)))) => Err(ReadError::NoQuorum),
            Ok(Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)))) => {
                Err(crate::error::leader_rejection_from(forward).into())
            }
            Ok(Err(RaftError::Fatal(fatal))) => Err(ReadError::Unavailable { reason: fatal.to_string() }),
        };
        crate::metrics::count_read_barrier(partition, outcome.is_ok());
        for waiter in waiters {
            let _ = waiter.send(outcome.clone());
        }
    }
}
