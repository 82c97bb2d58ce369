//! Tests of `raft_tuning::commits`, which batches commit notifications.

use std::time::Duration;

use futures::{FutureExt, StreamExt, stream};
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::UnboundedReceiverStream;

use crate::types::{Entry, TypeConfig, Vote, log_id};
use raft_tuning::commits::{COMMIT_INTERVAL, CommitBeat, SEND_AT_ONCE_AFTER_IDLE, delay_commit_index_until_beat};

type Append = AppendEntriesRequest<TypeConfig>;

/// Builds an append of the entries after `prev` up to `last`, with the given commit index.
fn append(prev: u64, last: u64, committed: u64) -> Append {
    let entry = |index| Entry { log_id: log_id(1, index), payload: EntryPayload::Blank };
    AppendEntriesRequest {
        vote: Vote::new(1, 1),
        prev_log_id: Some(log_id(1, prev)),
        entries: (prev + 1..=last).map(entry).collect(),
        leader_commit: Some(log_id(1, committed)),
    }
}

/// Returns the last index and the commit index of an append.
fn seen(append: Append) -> (u64, u64) {
    let last = append.entries.last().map(|entry| entry.log_id).or(append.prev_log_id);
    (last.map_or(0, |id| id.index), append.leader_commit.map_or(0, |id| id.index))
}

/// Returns a beat on which another group has just sent its commit index.
async fn just_beaten() -> CommitBeat<TypeConfig> {
    let beat = CommitBeat::default();
    let appends = stream::iter([append(0, 1, 0), append(1, 1, 1)]).chain(stream::pending());
    let begun = Instant::now();
    assert_eq!(delay_commit_index_until_beat(appends, beat.clone()).skip(1).next().await.map(seen), Some((1, 1)));
    assert_eq!(begun.elapsed(), Duration::ZERO, "an idle node sends a commit at once");
    tokio::time::advance(Duration::from_millis(1)).await;
    beat
}

/// Fails if a lightly loaded group sends its commit at once, although its node is busy.
#[tokio::test(start_paused = true)]
async fn the_groups_of_a_node_send_their_commits_on_the_same_beat() {
    let begun = Instant::now();
    let beat = just_beaten().await;
    let groups = [0, 3, 11].map(|after_ms| {
        let commit = stream::once(async move {
            tokio::time::sleep(Duration::from_millis(after_ms)).await;
            append(1, 1, 1)
        });
        let appends = stream::iter([append(0, 1, 0)]).chain(commit).chain(stream::pending());
        let mut sent = delay_commit_index_until_beat(Box::pin(appends), beat.clone()).skip(1);
        async move { (sent.next().await.map(seen), begun.elapsed()) }
    });
    assert_eq!(futures::future::join_all(groups).await, [(Some((1, 1)), COMMIT_INTERVAL); 3]);
}

#[tokio::test(start_paused = true)]
async fn a_commit_does_not_wait_for_the_beat_if_a_read_needs_it_or_its_group_was_quiet() {
    let beat = just_beaten().await;
    let (send, appends) = mpsc::unbounded_channel();
    let mut sent = delay_commit_index_until_beat(UnboundedReceiverStream::new(appends), beat.clone()).skip(1);
    let begun = Instant::now();
    send.send(append(0, 3, 0)).unwrap();
    send.send(append(3, 3, 1)).unwrap();
    assert!(sent.next().now_or_never().is_none());
    beat.send_now();
    assert_eq!((sent.next().await.map(seen), begun.elapsed()), (Some((3, 1)), Duration::ZERO));

    tokio::time::advance(SEND_AT_ONCE_AFTER_IDLE).await;
    let other = stream::iter([append(0, 1, 0), append(1, 1, 1)]).chain(stream::pending());
    delay_commit_index_until_beat(other, beat).skip(1).next().await;
    tokio::time::advance(Duration::from_millis(1)).await;
    send.send(append(3, 3, 2)).unwrap();
    assert_eq!(sent.next().now_or_never().flatten().map(seen), Some((3, 2)));
    send.send(append(3, 3, 3)).unwrap();
    assert!(sent.next().now_or_never().is_none());
}

/// Fails if each commit is sent separately, or the last one is never sent.
#[tokio::test(start_paused = true)]
async fn commits_travel_together_and_the_last_one_arrives() {
    let (send, appends) = mpsc::unbounded_channel();
    let mut sent = delay_commit_index_until_beat(UnboundedReceiverStream::new(appends), just_beaten().await);
    let begun = Instant::now();
    for number in 1..=100 {
        send.send(append(number - 1, number, number - 1)).unwrap();
        send.send(append(number, number, number)).unwrap();
    }
    for number in 1..=100 {
        assert_eq!(seen(sent.next().await.unwrap()), (number, 0));
    }
    assert_eq!(begun.elapsed(), Duration::ZERO, "entries do not wait");
    assert_eq!(seen(sent.next().await.unwrap()), (100, 100));
    assert!(begun.elapsed() >= COMMIT_INTERVAL / 2);
    // After the interval, the next append carries the new commit index.
    tokio::time::advance(COMMIT_INTERVAL).await;
    send.send(append(101, 102, 101)).unwrap();
    assert_eq!(seen(sent.next().await.unwrap()), (102, 101));
}

/// Fails if the first append is delayed, or if a delayed append is lost when the stream ends.
#[tokio::test(start_paused = true)]
async fn nothing_is_held_at_either_end() {
    let begun = Instant::now();
    // Like openraft's stream, this one panics if it is polled after its end.
    let appends = stream::unfold(5, |commit| async move { (commit < 7).then(|| (append(5, 5, commit), commit + 1)) });
    let mut sent = delay_commit_index_until_beat(Box::pin(appends), CommitBeat::default());
    assert_eq!(seen(sent.next().await.unwrap()), (5, 5));
    assert_eq!(seen(sent.next().await.unwrap()), (5, 6));
    assert!(sent.next().await.is_none());
    assert_eq!(begun.elapsed(), Duration::ZERO);
}

/// Fails if a follower that receives already committed entries does not get their commit index with them.
#[tokio::test(start_paused = true)]
async fn committed_entries_are_sent_with_their_commit_index() {
    let (send, appends) = mpsc::unbounded_channel();
    let mut sent = delay_commit_index_until_beat(UnboundedReceiverStream::new(appends), CommitBeat::default());
    send.send(append(0, 1, 0)).unwrap();
    send.send(append(1, 9, 9)).unwrap();
    assert_eq!(seen(sent.next().await.unwrap()), (1, 0));
    assert_eq!(seen(sent.next().await.unwrap()), (9, 9));
}
