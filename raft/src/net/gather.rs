//! Lets the frames of several groups share one write to a socket.

use futures::{FutureExt, Stream, StreamExt, stream};

/// Returns `frames`, but after a pause the first frame waits until the other ready tasks have run. Theirs follow it
/// without a pause, so the connection writes them together. On an idle thread, nothing waits.
pub(super) fn gather<S: Stream + Unpin>(frames: S) -> impl Stream<Item = S::Item> {
    stream::unfold(frames, |mut frames| async move {
        if let Some(ready) = frames.next().now_or_never() {
            return Some((ready?, frames));
        }
        let first = frames.next().await?;
        tokio::task::yield_now().await;
        Some((first, frames))
    })
}
