//! Decides when a backlog must be held back for the sake of other namespaces.
//!
//! A command can overtake a backlog in the queue, but not the entries in flight. Those of all partitions share the log
//! and the threads that apply, so their total size determines how long the command takes. A partition sees that size
//! only in the time of its own entries. So after a slow entry its backlogs *rest*, and the slower the longer. That
//! shortens the queues inside the node, and ends by itself when they are empty.

use std::time::Duration;

/// How long after its last command a namespace is expected to queue another.
const RECENT: Duration = Duration::from_secs(10);
/// An entry is slow if it takes this much more than twice the time of the term's fastest entry.
const SLOW_ENTRY_MARGIN: Duration = Duration::from_millis(3);
/// A rest lasts this many times the delay by which its entry was slow.
const REST_PER_DELAY: u32 = 6;
/// The longest rest. It limits the loss of throughput if something else, such as another process, delays the entries.
const REST_MAX: Duration = Duration::from_millis(100);

/// The recent use of one partition.
#[derive(Debug, Default)]
pub(super) struct Contention {
    latest_namespace: String,
    latest_queued_at: Option<Duration>,
    /// When a namespace other than `latest_namespace` last queued a command.
    other_queued_at: Option<Duration>,
    fastest_entry: Option<Duration>,
    /// When the rest after the last entry ends. `None` if that entry was not slow.
    rest_ends_at: Option<Duration>,
}

impl Contention {
    pub(super) fn record_queued(&mut self, now: Duration, namespace: &str) {
        if namespace != self.latest_namespace {
            namespace.clone_into(&mut self.latest_namespace);
            self.other_queued_at = self.latest_queued_at;
        }
        self.latest_queued_at = Some(now);
    }

    pub(super) fn record_entry_applied(&mut self, now: Duration, took: Duration) {
        let fastest = self.fastest_entry.map_or(took, |fastest| fastest.min(took));
        self.fastest_entry = Some(fastest);
        let delay = took.checked_sub(2 * fastest + SLOW_ENTRY_MARGIN);
        self.rest_ends_at = delay.map(|delay| now + REST_MAX.min(delay * REST_PER_DELAY));
    }

    /// Returns whether several namespaces have queued commands recently.
    pub(super) fn has_several_namespaces(&self, now: Duration) -> bool {
        self.other_queued_at.is_some_and(|at| now < at + RECENT)
    }

    /// Returns whether entries wait for each other. More entries in flight then add delay, and little throughput. A
    /// slow link or disk alone does not count, because it also slows the fastest entry.
    pub(super) fn is_congested(&self) -> bool {
        self.rest_ends_at.is_some()
    }

    /// Returns when the current rest ends, if there is one.
    pub(super) fn rest_ends_at(&self, now: Duration) -> Option<Duration> {
        self.rest_ends_at.filter(|at| now < *at)
    }
}
