//! Batches commit notifications to followers.
//!
//! openraft notifies every follower of every commit at once, with an empty append if it has no entries to send. That
//! costs a second round trip and a separate apply for each entry, although no request waits for a follower to apply.
//!
//! So all groups of a node send their commit indexes to a peer at common times, called **beats** ([`CommitBeat`]). The
//! notifications then share one network write, and the peer wakes up once to apply them all.

use std::sync::Arc;
use std::time::Duration;

use futures::channel::oneshot;
use futures::future::{FutureExt, Shared};
use futures::stream::{self, BoxStream, Stream, StreamExt};
use openraft::RaftTypeConfig;
use openraft::entry::RaftEntry;
use openraft::raft::AppendEntriesRequest;
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::{InstantOf, LogIdOf};
use openraft_rt::{Instant as _, Select3};
use parking_lot::Mutex;

/// How far a follower's commit index may lag, not counting network delay. A new leader must apply this backlog before
/// it serves, which takes less time than this.
pub const COMMIT_INTERVAL: Duration = Duration::from_millis(50);

/// A group that has sent no commit index for this long does not wait for the beat. So a rare change, such as one of
/// settings, reaches the followers at once.
pub const SEND_AT_ONCE_AFTER_IDLE: Duration = Duration::from_millis(500);

/// The times at which a node sends commit indexes to one peer. Clones share them.
#[derive(Clone)]
pub struct CommitBeat<C: RaftTypeConfig>(Arc<Mutex<Option<LatestBeat<C>>>>);

/// The beat that was planned last. Dropping the sender makes it happen at once.
type LatestBeat<C> = (PlannedBeat<C>, oneshot::Sender<()>);

#[derive(Clone)]
struct PlannedBeat<C: RaftTypeConfig> {
    at: InstantOf<C>,
    send_now_signal: Shared<oneshot::Receiver<()>>,
}

impl<C: RaftTypeConfig> Default for CommitBeat<C> {
    fn default() -> Self {
        CommitBeat(Arc::default())
    }
}

impl<C: RaftTypeConfig> CommitBeat<C> {
    /// Sends the waiting commit indexes at once, because a read on the peer waits for them.
    pub fn send_now(&self) {
        self.0.lock().take();
    }

    /// Returns the next beat. After a whole interval without one, it is due now.
    fn next(&self) -> PlannedBeat<C> {
        let mut latest = self.0.lock();
        let now = C::now();
        let at = match &*latest {
            Some((planned, _)) if planned.at >= now => return planned.clone(),
            Some((past, _)) => now.max(past.at + COMMIT_INTERVAL),
            None => now,
        };
        let (send_now_sender, send_now_signal) = oneshot::channel();
        latest.insert((PlannedBeat { at, send_now_signal: send_now_signal.shared() }, send_now_sender)).0.clone()
    }
}

struct CommitBatcher<C: RaftTypeConfig, S> {
    appends: S,
    beat: CommitBeat<C>,
    /// The commit index of the previous append, and when it was first sent.
    last_sent_commit: Option<(Option<LogIdOf<C>>, InstantOf<C>)>,
    /// The beat on which a newer commit index is sent.
    pending_beat: Option<PlannedBeat<C>>,
}

/// Holds each empty append until the next beat, and drops it if another append follows first. The reply to the later
/// append covers it. Between beats, an append keeps the previous append's commit index.
///
/// The first append passes unchanged, because it probes the follower's position.
pub fn delay_commit_index_until_beat<C, S>(
    appends: S,
    beat: CommitBeat<C>,
) -> BoxStream<'static, AppendEntriesRequest<C>>
where
    C: RaftTypeConfig,
    S: Stream<Item = AppendEntriesRequest<C>> + Send + Unpin + 'static,
{
    // openraft's stream panics if it is polled after its end, which would happen when the last append is delayed.
    let batcher = CommitBatcher { appends: appends.fuse(), beat, last_sent_commit: None, pending_beat: None };
    Box::pin(stream::unfold(batcher, |mut batcher| async move {
        let append = batcher.next().await?;
        Some((append, batcher))
    }))
}

impl<C, S> CommitBatcher<C, S>
where
    C: RaftTypeConfig,
    S: Stream<Item = AppendEntriesRequest<C>> + Send + Unpin,
{
    async fn next(&mut self) -> Option<AppendEntriesRequest<C>> {
        let mut append = self.appends.next().await?;
        let Some((sent_commit, sent_at)) = self.last_sent_commit.clone() else { return Some(self.record_sent(append)) };
        if !append.entries.is_empty() && append.leader_commit == sent_commit {
            return Some(append);
        }
        if C::now() >= sent_at + SEND_AT_ONCE_AFTER_IDLE {
            return Some(self.record_sent(append));
        }
        let PlannedBeat { at, send_now_signal: mut send_now } =
            self.pending_beat.get_or_insert_with(|| self.beat.next()).clone();
        while append.entries.is_empty() {
            let wait = at.saturating_duration_since(C::now());
            match C::select3(self.appends.next(), &mut send_now, C::sleep(wait)).await {
                Select3::First(Some(next)) => append = next,
                _ => return Some(self.record_sent(append)),
            }
        }
        // If these entries are already committed, no later append will carry their commit index.
        let is_all_committed = append.entries.last().is_none_or(|last| append.leader_commit >= Some(last.log_id()));
        if is_all_committed || C::now() >= at {
            return Some(self.record_sent(append));
        }
        append.leader_commit = sent_commit;
        Some(append)
    }

    fn record_sent(&mut self, append: AppendEntriesRequest<C>) -> AppendEntriesRequest<C> {
        self.last_sent_commit = Some((append.leader_commit.clone(), C::now()));
        self.pending_beat = None;
        append
    }
}
