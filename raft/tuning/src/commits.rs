//! Followers hear of commits now and then, not of each.
//!
//! openraft tells every follower of every commit at once, by an append without entries when there are none to send. Nobody waits for a
//! follower to apply; so that is a second round trip per entry, and an apply by itself for each, whose rows lie far apart in memory.
//! Here what is committed travels with the appends that come anyway, at most once in [`TOLD_EVERY`], and by itself only when no entries
//! follow.

use std::time::Duration;

use futures::stream::{self, BoxStream, Stream, StreamExt};
use openraft::RaftTypeConfig;
use openraft::entry::RaftEntry;
use openraft::raft::AppendEntriesRequest;
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::{InstantOf, LogIdOf};
use openraft_rt::{Instant as _, Select2};

/// How far a follower may be behind in knowing what is committed, unless the network makes it later. A new leader has this much to apply
/// before it serves, which takes it less.
pub const TOLD_EVERY: Duration = Duration::from_millis(20);

struct Teller<C: RaftTypeConfig, S> {
    appends: S,
    told: Option<LogIdOf<C>>,
    told_at: Option<InstantOf<C>>,
}

/// The same appends, but for those that only tell of a commit and are followed by another one within [`TOLD_EVERY`]: an answer to a later
/// append is one to them too. What an append says is committed may be what the one before said.
///
/// The first append is passed on as it is: whoever asks how far a follower is wants to know.
pub fn told_together<C, S>(appends: S) -> BoxStream<'static, AppendEntriesRequest<C>>
where
    C: RaftTypeConfig,
    S: Stream<Item = AppendEntriesRequest<C>> + Send + Unpin + 'static,
{
    // openraft's stream panics when it is asked again after its end, which is what follows when an append is held at the end.
    let teller = Teller { appends: appends.fuse(), told: None, told_at: None };
    Box::pin(stream::unfold(teller, |mut teller| async move {
        let append = teller.next().await?;
        Some((append, teller))
    }))
}

impl<C, S> Teller<C, S>
where
    C: RaftTypeConfig,
    S: Stream<Item = AppendEntriesRequest<C>> + Send + Unpin,
{
    async fn next(&mut self) -> Option<AppendEntriesRequest<C>> {
        let mut append = self.appends.next().await?;
        let Some(told_at) = self.told_at else { return Some(self.tell(append)) };
        let due = told_at + TOLD_EVERY;
        while append.entries.is_empty() {
            let wait = due.saturating_duration_since(C::now());
            match C::select2(self.appends.next(), C::sleep(wait)).await {
                Select2::First(Some(next)) => append = next,
                Select2::First(None) | Select2::Second(()) => return Some(self.tell(append)),
            }
        }
        // For what is committed already no other append will say so.
        let ends = append.entries.last().is_none_or(|last| append.leader_commit >= Some(last.log_id()));
        if ends || C::now() >= due {
            return Some(self.tell(append));
        }
        append.leader_commit = self.told.clone();
        Some(append)
    }

    fn tell(&mut self, append: AppendEntriesRequest<C>) -> AppendEntriesRequest<C> {
        self.told = append.leader_commit.clone();
        self.told_at = Some(C::now());
        append
    }
}
