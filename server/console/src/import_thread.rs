//! A thread for the work on uploaded files, which would stall the async threads.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc;

use node::error::Error;
use tokio::sync::oneshot;

type Job = Box<dyn FnOnce() + Send>;

/// Runs jobs one by one. The allocator keeps freed memory for the thread that allocated it, so on a pool of threads the
/// memory of successive files would add up.
#[derive(Default)]
pub struct ImportThread(Option<mpsc::Sender<Job>>);

impl ImportThread {
    /// Returns the result of a job. A panic is an error.
    pub async fn run<T: Send + 'static>(&mut self, job: impl FnOnce() -> T + Send + 'static) -> Result<T, Error> {
        let jobs = match &mut self.0 {
            Some(jobs) => jobs,
            none => none.insert(spawn_thread().map_err(|error| Error::Internal(error.to_string()))?),
        };
        let (sender, result) = oneshot::channel();
        // Any failure drops the sender.
        let _ = jobs.send(Box::new(move || drop(sender.send(job()))));
        result.await.map_err(|_| Error::Internal("the file could not be processed: save it as xlsx or CSV".to_owned()))
    }
}

fn spawn_thread() -> std::io::Result<mpsc::Sender<Job>> {
    let (sender, jobs) = mpsc::channel::<Job>();
    let work = move || jobs.iter().for_each(|job| drop(catch_unwind(AssertUnwindSafe(job))));
    std::thread::Builder::new().name("import".to_owned()).spawn(work).map(|_| sender)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_is_an_error_and_the_same_thread_continues() {
        let (mut worker, id) = (ImportThread::default(), || std::thread::current().id());
        let first = worker.run(id).await.expect("run");
        assert_ne!(first, id());
        assert!(matches!(worker.run::<()>(|| panic!("in a reader")).await, Err(Error::Internal(_))));
        assert_eq!(worker.run(id).await.expect("run"), first);
    }
}
