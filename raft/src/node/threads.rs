//! The node's own threads: a runtime for the peer network and the Raft cores, and the pool that applies entries.
//!
//! The runtime is separate from the caller's runtime, so that load there never delays heartbeats or votes.

use std::io;
use std::sync::Arc;

use tokio::runtime::{Builder, Handle, Runtime};
use tokio_util::context::TokioContext;

use crate::files::RAFT_THREAD_NAME;
use crate::replica::pool::ApplyPool;
use crate::types::PARTITIONS_MAX;

pub(crate) struct Threads {
    runtime_handle: Handle,
    pub(crate) apply_pool: Arc<ApplyPool>,
    runtimes: Vec<Runtime>,
}

impl Threads {
    /// Starts a quarter as many threads as the caller's runtime has, from 1 to 4. That runtime has one for each CPU,
    /// unless `TOKIO_WORKER_THREADS` is set. With more threads, the groups share fewer syncs and packets.
    pub(crate) fn start() -> io::Result<Threads> {
        let count = Handle::current().metrics().num_workers().div_ceil(4).min(4);
        let runtime =
            Builder::new_multi_thread().worker_threads(count).thread_name(RAFT_THREAD_NAME).enable_all().build()?;
        // Only the blocking threads of this runtime are used. A Raft group runs one apply job at a time, so with one
        // thread per partition no job waits for a thread.
        let apply_runtime =
            Builder::new_current_thread().max_blocking_threads(PARTITIONS_MAX as usize).thread_name("apply").build()?;
        let handle = runtime.handle().clone();
        let pool = ApplyPool::new(apply_runtime.handle().clone());
        Ok(Threads { runtime_handle: handle, apply_pool: pool, runtimes: vec![runtime, apply_runtime] })
    }

    /// Wraps a future so that the tasks and sockets it creates belong to this runtime, wherever it is polled.
    pub(crate) fn on_runtime<F: Future>(&self, future: F) -> TokioContext<F> {
        TokioContext::new(future, self.runtime_handle().clone())
    }

    pub(crate) fn runtime_handle(&self) -> &Handle {
        &self.runtime_handle
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        // This may run on one of the runtime's own threads, which cannot wait for itself.
        self.runtimes.drain(..).for_each(Runtime::shutdown_background);
    }
}

#[cfg(test)]
mod tests {
    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_call_that_waits_for_the_disk_stops_no_other_task() {
        let threads = super::Threads::start().unwrap();
        let waiting = threads.runtime_handle().spawn(async {
            let (sender, receiver) = std::sync::mpsc::channel();
            tokio::spawn(async move { sender.send(()) });
            crate::files::run_blocking_io(|| receiver.recv_timeout(std::time::Duration::from_secs(60)))
        });
        assert_eq!(waiting.await.unwrap(), Ok(()));
    }

    #[test]
    fn the_number_of_threads_follows_the_runtime_of_the_caller() {
        for (workers, expected) in [(1, 1), (4, 1), (8, 2), (16, 4), (32, 4)] {
            let caller = super::Builder::new_multi_thread().worker_threads(workers).build().unwrap();
            let _entered = caller.enter();
            assert_eq!(super::Threads::start().unwrap().runtime_handle().metrics().num_workers(), expected);
        }
    }
}
