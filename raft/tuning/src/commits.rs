//! Batches commit notifications to followers.
//!
//! openraft notifies every follower of every commit at once, with an empty append if it has no entries to send. That
//! costs a second round trip per entry, and a separate apply whose rows lie far apart in memory, although no request
//! waits for a follower to apply. Here the commit index rides on regular appends and advances at most once per
//! [`COMMIT_INTERVAL`]. It is sent alone only when no entries follow.

use std::time::Duration;

use futures::stream::{self, BoxStream, Stream, StreamExt};
use openraft::RaftTypeConfig;
use openraft::entry::RaftEntry;
use openraft::raft::AppendEntriesRequest;
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::{InstantOf, LogIdOf};
use openraft_rt::{Instant as _, Select2};

/// How far a follower's commit index may lag, not counting network delay. A new leader must apply this backlog before
/// it serves, which takes less time than this.
pub const COMMIT_INTERVAL: Duration = Duration::from_millis(20);

struct Batcher<C: RaftTypeConfig, S> {
    appends: S,
    sent_commit: Option<LogIdOf<C>>,
    sent_at: Option<InstantOf<C>>,
}

/// Drops each empty append that is followed by another append within [`COMMIT_INTERVAL`]. The reply to the later append
/// covers it. An append may keep the previous append's commit index.
///
/// The first append passes unchanged, because it probes the follower's position.
pub fn batch_commits<C, S>(appends: S) -> BoxStream<'static, AppendEntriesRequest<C>>
where
    C: RaftTypeConfig,
    S: Stream<Item = AppendEntriesRequest<C>> + Send + Unpin + 'static,
{
    // openraft's stream panics if it is polled after its end, which would happen when the last append is delayed.
    let batcher = Batcher { appends: appends.fuse(), sent_commit: None, sent_at: None };
    Box::pin(stream::unfold(batcher, |mut batcher| async move {
        let append = batcher.next().await?;
        Some((append, batcher))
    }))
}

impl<C, S> Batcher<C, S>
where
    C: RaftTypeConfig,
    S: Stream<Item = AppendEntriesRequest<C>> + Send + Unpin,
{
    async fn next(&mut self) -> Option<AppendEntriesRequest<C>> {
        let mut append = self.appends.next().await?;
        let Some(sent_at) = self.sent_at else { return Some(self.send(append)) };
        let due = sent_at + COMMIT_INTERVAL;
        while append.entries.is_empty() {
            let wait = due.saturating_duration_since(C::now());
            match C::select2(self.appends.next(), C::sleep(wait)).await {
                Select2::First(Some(next)) => append = next,
                Select2::First(None) | Select2::Second(()) => return Some(self.send(append)),
            }
        }
        // If these entries are already committed, no later append will carry their commit index.
        let ends = append.entries.last().is_none_or(|last| append.leader_commit >= Some(last.log_id()));
        if ends || C::now() >= due {
            return Some(self.send(append));
        }
        append.leader_commit = self.sent_commit.clone();
        Some(append)
    }

    fn send(&mut self, append: AppendEntriesRequest<C>) -> AppendEntriesRequest<C> {
        self.sent_commit = append.leader_commit.clone();
        self.sent_at = Some(C::now());
        append
    }
}
