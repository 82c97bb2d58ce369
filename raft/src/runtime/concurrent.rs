//! Runs futures concurrently, as tokio and `futures` do, but boxes them first.
//!
//! Both libraries compile hundreds of functions for each type of future. Boxed futures share one copy.

use std::any::Any;

use futures::future::{self, BoxFuture};
use tokio::task::JoinHandle;

type AnyOutput = Box<dyn Any + Send>;

/// Starts a task, like [`tokio::spawn`].
pub fn spawn<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(Box::pin(work) as BoxFuture<'static, T>)
}

/// Returns the outputs of all futures in their order, like [`future::join_all`].
pub fn join_all<'a, T: Send + 'static>(
    futures: impl IntoIterator<Item: Future<Output = T> + Send + 'a>,
) -> BoxFuture<'a, Vec<T>> {
    let mut boxed: Vec<BoxFuture<'a, AnyOutput>> = Vec::new();
    for future in futures {
        boxed.push(Box::pin(async { erase(future.await) }));
    }
    let joined = future::join_all(boxed);
    Box::pin(async { downcast_all(joined.await) })
}

/// Like [`join_all`], but ends with an error as [`future::try_join_all`] does.
pub fn try_join_all<'a, T: Send + 'static, E: Send + 'a>(
    futures: impl IntoIterator<Item: Future<Output = Result<T, E>> + Send + 'a>,
) -> BoxFuture<'a, Result<Vec<T>, E>> {
    let mut boxed: Vec<BoxFuture<'a, Result<AnyOutput, E>>> = Vec::new();
    for future in futures {
        boxed.push(Box::pin(async { future.await.map(erase) }));
    }
    let joined = future::try_join_all(boxed);
    Box::pin(async { joined.await.map(downcast_all) })
}

fn erase(output: impl Any + Send) -> AnyOutput {
    Box::new(output)
}

fn downcast_all<T: 'static>(outputs: Vec<AnyOutput>) -> Vec<T> {
    let mut typed = Vec::with_capacity(outputs.len());
    for output in outputs {
        typed.push(*output.downcast().expect("the type that was erased"));
    }
    typed
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::sync::Barrier;

    use super::*;

    #[tokio::test]
    async fn futures_run_concurrently_and_keep_their_order() {
        // `futures` polls long lists in another way.
        for count in [0, 3, 100] {
            let all_started = &Barrier::new(count);
            let outputs = join_all((0..count).map(|index| all_started.wait().map(move |_| index))).await;
            assert_eq!(outputs, Vec::from_iter(0..count));
        }
    }

    #[tokio::test]
    async fn an_error_does_not_wait_for_the_other_futures() {
        assert_eq!(try_join_all([1, 2].map(future::ok::<u8, ()>)).await, Ok(vec![1, 2]));
        let futures = [future::pending().boxed(), future::err::<u8, _>("failed").boxed()];
        assert_eq!(try_join_all(futures).now_or_never(), Some(Err("failed")));
    }
}
