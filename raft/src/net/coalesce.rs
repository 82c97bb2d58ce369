//! Lets the frames (messages to a peer) of several Raft groups share one write to a socket.

use futures::{FutureExt, Stream, StreamExt, stream};

/// Returns the same frames, in bursts. The first frame after a pause yields once to the other ready tasks, which may
/// add their frames. The connection then writes them all together.
pub(super) fn coalesce_writes<S: Stream + Unpin>(frames: S) -> impl Stream<Item = S::Item> {
    stream::unfold(frames, |mut frames| async move {
        if let Some(ready) = frames.next().now_or_never() {
            return Some((ready?, frames));
        }
        let first = frames.next().await?;
        tokio::task::yield_now().await;
        Some((first, frames))
    })
}
