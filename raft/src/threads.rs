//! The threads on which a node speaks to its peers and runs the cores of its groups.
//!
//! They are the node's own. What the layer above does on its threads, however long, keeps no heartbeat and no vote waiting.

use std::io;
use std::thread::available_parallelism;

use tokio::runtime::{Builder, Handle, Runtime, RuntimeFlavor};
use tokio_util::context::TokioContext;

/// See the module.
pub(crate) struct Threads(Option<Runtime>);

impl Threads {
    /// Half as many as there are processors: the cores of groups hand over what takes long. And no more than the caller has: a node that
    /// shares its machine is given fewer with `TOKIO_WORKER_THREADS`.
    pub(crate) fn start() -> io::Result<Threads> {
        let count = available_parallelism().map_or(1, usize::from).div_ceil(2).clamp(2, 8);
        let caller = Handle::try_current().ok().filter(|caller| caller.runtime_flavor() == RuntimeFlavor::MultiThread);
        let count = caller.map_or(count, |caller| count.min(caller.metrics().num_workers()));
        let runtime = Builder::new_multi_thread().worker_threads(count).thread_name("raft").enable_all().build()?;
        Ok(Threads(Some(runtime)))
    }

    /// The future as one of them: whoever waits for it may be anywhere, but what it starts and opens is here.
    pub(crate) fn within<F: Future>(&self, future: F) -> TokioContext<F> {
        TokioContext::new(future, self.handle().clone())
    }

    fn handle(&self) -> &Handle {
        self.0.as_ref().expect("there until dropped").handle()
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        // The last to let go may be one of them, and cannot wait for itself.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests {
    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_node_keeps_to_its_share_of_the_machine() {
        assert_eq!(super::Threads::start().unwrap().handle().metrics().num_workers(), 1);
    }
}
