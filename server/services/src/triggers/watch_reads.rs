//! The reads in one partition for a *watch*, a client's stream of changes to triggers. They keep no state, so a watch
//! continues when a leader or a replica moves.
//!
//! `node::replica::change_buffer` keeps the changes of commands for a while, which makes a watch resumable. Triggers
//! that fire only because time passes are found by reading the rows between two watermarks. A watch
//! reads rows only after an entry that concerns its topics or its trigger, and otherwise sleeps.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::select_all;
use node::cluster::queries::{Query, RESPONSE_BYTES_MAX};
use node::concurrent::spawn;
use node::error::Error;
use node::partition::Replica;
use node::partition::triggers::trigger_to_proto;
use node::replica::change_buffer::ChangeKind;
use node::replica::change_waiters::{ChangeWaiter, Scope};
use node::replica::feed::{ApplyProgress, ChangesInScope};
use node::validate::Violations;
use prost::Message;
use proto::v1;
use scheduler::lane::{Class, LaneId, Position, TopicId};
use scheduler::read::{self, Cursor, ListQuery, TriggerView};
use scheduler::reply::TriggerStatus;
use scheduler::store::StoreError;
use scheduler::time::Timestamp;

use super::list::filter_to_query;

/// The number of rows in one read.
const ROWS_PER_READ: usize = 1_000;
/// How long a replica keeps changes for a watch on another node, unless that renews its request.
pub(super) const RETAIN_CHANGES_FOR: Duration = Duration::from_secs(10);
/// If no new entry concerns a watch of many triggers on another node, the replica responds after this delay with only
/// its new position. The watch can then continue at a new leader, whose buffer may have begun recently.
const EMPTY_RESPONSE_DELAY: Duration = Duration::from_millis(500);
/// The longest wait for a change.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// The position of a watch in one partition.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct WatchPosition {
    /// Changes up to this log index have been sent.
    #[prost(uint64, tag = "1")]
    pub(super) index: u64,
    /// Triggers that fired up to this time have been sent.
    #[prost(uint64, tag = "2")]
    pub(super) watermark_ms: u64,
}

impl WatchPosition {
    /// Moves past the entries that did not concern `waiter`, which must have begun at or before this position.
    pub(super) fn past_unrelated_entries(self, waiter: &ChangeWaiter) -> WatchPosition {
        let unchanged_until = waiter.unchanged_until();
        if unchanged_until.index > self.index { unchanged_until.into() } else { self }
    }
}

impl From<ApplyProgress> for WatchPosition {
    fn from(progress: ApplyProgress) -> WatchPosition {
        WatchPosition { index: progress.index, watermark_ms: progress.watermark.as_millis() }
    }
}

/// The triggers that a watch covers. The fields have been validated.
#[derive(Clone, Message)]
pub(super) struct WatchSelection {
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// The id of one trigger, or unset for all that match.
    #[prost(string, optional, tag = "2")]
    pub id: Option<String>,
    #[prost(message, required, tag = "3")]
    pub filter: v1::TriggerFilter,
}

impl WatchSelection {
    /// Returns the changes that concern the watch. For one trigger, they do not include its firing.
    pub fn scope(&self) -> Scope {
        let namespace = self.namespace.clone();
        match &self.id {
            Some(id) => Scope::Trigger { namespace, id: id.clone() },
            None => Scope::Topics { namespace, name: Some(self.filter.topic.clone()).filter(|name| !name.is_empty()) },
        }
    }
}

/// Asks for a replica's position, and whether it has all changes after an index.
#[derive(Message)]
pub(super) struct CheckAndRetainChangesQuery {
    /// A log index. If unset, the replica's applied index is used.
    #[prost(uint64, optional, tag = "1")]
    pub after_index: Option<u64>,
    /// Whether to keep these changes for [`RETAIN_CHANGES_FOR`].
    #[prost(bool, tag = "2")]
    pub should_retain: bool,
}

#[derive(Message)]
pub(super) struct RetainedChanges {
    #[prost(message, required, tag = "1")]
    pub position: WatchPosition,
    #[prost(bool, tag = "2")]
    pub has_all_changes: bool,
}

impl Query for CheckAndRetainChangesQuery {
    const NAME: &'static str = "watch.keep";
    type Response = RetainedChanges;

    async fn run(&self, replica: &Replica) -> Result<RetainedChanges, Error> {
        let position = WatchPosition::from(*replica.published_state().watch_apply_progress().borrow());
        let index = self.after_index.unwrap_or(position.index);
        if self.should_retain {
            let changes_pin = replica.published_state().pin_changes_after(index);
            spawn(async move {
                tokio::time::sleep(RETAIN_CHANGES_FOR).await;
                drop(changes_pin);
            });
        }
        let has_all_changes = replica.published_state().buffers_all_changes_after(index);
        replica.check_open()?;
        Ok(RetainedChanges { position, has_all_changes })
    }
}

/// Asks for a page of the current matches.
#[derive(Message)]
pub(super) struct ListPageQuery {
    #[prost(message, required, tag = "1")]
    pub selection: WatchSelection,
    /// Empty for the first page.
    #[prost(bytes = "vec", tag = "2")]
    pub after: Vec<u8>,
}

#[derive(Message)]
pub(super) struct MatchingTriggers {
    #[prost(message, repeated, tag = "1")]
    pub triggers: Vec<v1::Trigger>,
    /// The start of the next page of a list. Empty after the last.
    #[prost(bytes = "vec", tag = "2")]
    pub next: Vec<u8>,
}

impl Query for ListPageQuery {
    const NAME: &'static str = "watch.list";
    type Response = MatchingTriggers;

    async fn run(&self, replica: &Replica) -> Result<MatchingTriggers, Error> {
        let query = ListQuery {
            current_time: replica.time_for_expiry_checks(),
            ..SelectionReader::new(replica, &self.selection).query
        };
        let page = replica.read_local(|rows| read::list(rows, &query, Cursor::from_bytes(&self.after)))?;
        Ok(MatchingTriggers {
            triggers: page.items.into_iter().map(|view| trigger_to_proto(replica, view)).collect(),
            next: page.next_cursor.map(|cursor| cursor.to_bytes().to_vec()).unwrap_or_default(),
        })
    }
}

/// Asks for the triggers with these ids that match.
#[derive(Message)]
pub(super) struct TriggersByIdQuery {
    #[prost(message, required, tag = "1")]
    pub selection: WatchSelection,
    #[prost(string, repeated, tag = "2")]
    pub ids: Vec<String>,
}

impl Query for TriggersByIdQuery {
    const NAME: &'static str = "watch.get";
    type Response = MatchingTriggers;

    async fn run(&self, replica: &Replica) -> Result<MatchingTriggers, Error> {
        let reader = SelectionReader::new(replica, &self.selection);
        let mut matching = MatchingTriggers::default();
        for id in &self.ids {
            let view = reader.get(id)?.filter(|view| reader.matches(view));
            matching.triggers.extend(view.map(|view| trigger_to_proto(replica, view)));
        }
        Ok(matching)
    }
}

/// Asks for the ids of the triggers that may have changed after a position. If there are none, it waits for an entry
/// that concerns the watch, and responds with only the position before that entry.
#[derive(Message)]
pub(super) struct WaitForChangesQuery {
    #[prost(message, required, tag = "1")]
    pub selection: WatchSelection,
    #[prost(message, required, tag = "2")]
    pub after: WatchPosition,
    /// Whether the watch runs on another node.
    #[prost(bool, tag = "3")]
    pub is_from_other_node: bool,
}

#[derive(Message)]
pub(super) struct ChangedIds {
    #[prost(string, repeated, tag = "1")]
    pub ids: Vec<String>,
    #[prost(message, required, tag = "2")]
    pub position: WatchPosition,
}

impl Query for WaitForChangesQuery {
    const NAME: &'static str = "watch.changes";
    type Response = ChangedIds;

    async fn run(&self, replica: &Replica) -> Result<ChangedIds, Error> {
        let reader = SelectionReader::new(replica, &self.selection);
        let (state, scope) = (replica.published_state(), self.selection.scope());
        let mut progress = state.watch_apply_progress();
        let applied = WatchPosition::from(*progress.borrow());
        let mut position = self.after;
        // The watch's position may come from a replica that was ahead of this one.
        if applied.index > position.index {
            let ids = reader.changed_ids(position, applied);
            // A replica that was removed meanwhile has lost its changes. Report the removal, and not `StaleCursor`,
            // which means that the watch cannot continue from its position.
            replica.check_open()?;
            let changes = ChangedIds { ids: ids?, position: applied };
            if self.is_from_other_node && changes.encoded_len() > RESPONSE_BYTES_MAX {
                return Err(Error::StaleCursor);
            }
            // A watch on this node keeps the changes in its scope in the buffer until it gets a later position.
            let keeps_changes = || !self.is_from_other_node && state.may_have_changed_after(position.index, &scope);
            if !changes.ids.is_empty() || keeps_changes() {
                return Ok(changes);
            }
            position = applied;
        }

        // Register before reading the trigger, so that no change falls between the two.
        let mut waiters = vec![state.wait_for_change_after(position.index, scope)];
        waiters
            .extend(reader.scope_of_firing(position)?.map(|scope| state.wait_for_change_after(position.index, scope)));
        replica.check_open()?;
        let position_is_outdated = async {
            tokio::time::sleep(EMPTY_RESPONSE_DELAY).await;
            let _ = progress.wait_for(|applied| applied.index > self.after.index).await;
        };
        tokio::select! {
            _ = select_all(waiters.iter_mut().map(|waiter| Box::pin(waiter.changed()))) => {}
            () = position_is_outdated, if self.is_from_other_node && self.selection.id.is_none() => {}
            () = tokio::time::sleep(WAIT_MAX) => {}
        }
        let positions = waiters.iter().map(|waiter| position.past_unrelated_entries(waiter));
        Ok(ChangedIds {
            ids: Vec::new(),
            position: positions.min_by_key(|position| position.index).unwrap_or(position),
        })
    }
}

/// Reads the triggers that a watch covers from a replica.
struct SelectionReader<'a> {
    replica: &'a Replica,
    selection: &'a WatchSelection,
    query: ListQuery,
}

impl<'a> SelectionReader<'a> {
    fn new(replica: &'a Replica, selection: &'a WatchSelection) -> SelectionReader<'a> {
        // The selection has been validated, so violations are ignored.
        let query = filter_to_query(&mut Violations::new(), selection.namespace.clone(), selection.filter.clone());
        SelectionReader { replica, selection, query: ListQuery { limit: ROWS_PER_READ, ..query } }
    }

    fn get(&self, id: &str) -> Result<Option<TriggerView>, Error> {
        let now = self.replica.time_for_expiry_checks();
        self.replica.read_few_rows_local(|rows| read::get_if_retained_at(rows, &self.query.namespace, id, now))
    }

    /// For a watch of one trigger that can still fire after `position`, returns the changes that may make it fire.
    fn scope_of_firing(&self, position: WatchPosition) -> Result<Option<Scope>, Error> {
        let Some(id) = &self.selection.id else { return Ok(None) };
        let Some(view) = self.get(id)? else { return Ok(None) };
        let can_fire = view.state == TriggerStatus::Scheduled && view.lane.class().is_first_attempt();
        if can_fire && view.position.due.as_millis() > position.watermark_ms {
            return Ok(Some(Scope::Time(view.position.due)));
        }
        // Either a pause or a rate limit holds the trigger back, or its row is ahead of the position.
        let depends_on_topic = can_fire || view.receipt.log_index > position.index;
        Ok(depends_on_topic.then_some(Scope::Topics { namespace: view.namespace, name: Some(view.topic) }))
    }

    /// Returns the triggers that a command changed between two positions, or that fired between them.
    fn changed_ids(&self, from: WatchPosition, to: WatchPosition) -> Result<Vec<String>, Error> {
        let (state, scope) = (self.replica.published_state(), self.selection.scope());
        if let Some(id) = &self.selection.id {
            // A trigger's receipt records the log index of its last change, so no other trigger has to be read.
            let has_new_receipt = |view: &TriggerView| (from.index + 1..=to.index).contains(&view.receipt.log_index);
            // The exception is a change in what blocks the trigger, such as its dependencies. That leaves the receipt
            // as it is.
            let may_have_new_obstacles = |view: &TriggerView| {
                view.content.as_ref().is_some_and(|content| content.links.is_some())
                    && state.may_have_changed_after(from.index, &scope)
            };
            let is_changed = |view: &TriggerView| has_new_receipt(view) || may_have_new_obstacles(view);
            return Ok(Vec::from_iter(self.get(id)?.filter(is_changed).map(|view| view.id)));
        }
        let ChangesInScope { topics, changes } = state.changes_after(from.index, &scope).ok_or(Error::StaleCursor)?;
        let mut ids = BTreeSet::new();
        let mut released = BTreeMap::new();
        for change in changes {
            match change.kind {
                ChangeKind::TriggerChanged { id, .. } => drop(ids.insert(id)),
                // A paused or rate-limited lane has let the triggers past `after` fire. Keep the lane's first such
                // change, because it has the earliest position.
                ChangeKind::OverdueTriggersFired { lane, after } => drop(released.entry(lane).or_insert(after)),
            }
        }
        if !topics.is_empty() && (to.watermark_ms > from.watermark_ms || !released.is_empty()) {
            let [from, to] = [from, to].map(|position| Timestamp::from_millis(position.watermark_ms));
            ids.extend(self.replica.read_local(|rows| self.fired_since(rows, &topics, from, to, &released))?);
        }
        Ok(ids.into_iter().collect())
    }

    /// Returns the triggers that fired between two watermarks, because they became due or their lane released them.
    fn fired_since(
        &self,
        rows: &dyn scheduler::store::Read,
        topics: &[TopicId],
        from: Timestamp,
        to: Timestamp,
        released: &BTreeMap<LaneId, Position>,
    ) -> Result<Vec<String>, StoreError> {
        let mut ids = Vec::new();
        for topic in topics {
            for class in [Class::High, Class::Normal, Class::Low] {
                let lane = LaneId::new(*topic, class);
                let due = Position::last_possible_at(from);
                let mut after = Some(released.get(&lane).map_or(due, |released| due.min(*released)));
                while let Some(cursor) = after {
                    // `usize::MAX`: no limit on bytes.
                    let page = read::fired_unfinished_rows(
                        rows,
                        lane,
                        cursor,
                        Position::last_possible_at(to),
                        ROWS_PER_READ,
                        usize::MAX,
                    )?;
                    ids.extend(page.rows.into_iter().map(|row| row.id));
                    after = page.next_after;
                }
            }
        }
        Ok(ids)
    }

    fn matches(&self, view: &TriggerView) -> bool {
        self.query.topic.as_ref().is_none_or(|topic| *topic == view.topic)
            && self.query.matches_except_namespace_and_topic(view)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Context, Wake, Waker};

    use futures::FutureExt;
    use node::config::Config;
    use node::extension::NoExtension;
    use node::time::clock::Clock;
    use node::{Node, tasks};
    use scheduler::command::{CommandKind, Schedule, When};
    use scheduler::time::Delay;
    use tokio::net::TcpListener;

    use super::*;

    #[derive(Default)]
    struct WakeCount(AtomicUsize);

    impl Wake for WakeCount {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    async fn start(config: Config) -> Node {
        let peers = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = peers.local_addr().expect("bound").to_string();
        let member = raft::Member { node: config.node_id, client_endpoint: address.clone(), peer_endpoint: address };
        let clock = Clock::virtual_starting_now();
        let node = tasks::open_node(config, member.clone(), peers, clock, &NoExtension).await.expect("opens");
        for task in tasks::background_tasks(&node, |_| Vec::new()) {
            tokio::spawn(task);
        }
        node.raft().bootstrap(&[member]).await.expect("bootstraps");
        node.lifecycle().end_bootstrap();
        node.wait_until_ready().await;
        node
    }

    async fn schedule(replica: &Replica, namespace: &str, topic: &str, id: &str, after_ms: u64) {
        let command = Schedule {
            namespace: namespace.into(),
            topic: topic.into(),
            id: id.into(),
            when: Some(When::After(after_ms)),
            priority: 1,
            ..Default::default()
        };
        let pending = replica.proposer().propose(CommandKind::Schedule(command)).expect("proposed");
        let applied = pending.wait().await.expect("applied");
        assert!(matches!(applied.reply, scheduler::reply::Reply::Scheduled { .. }), "{:?}", applied.reply);
    }

    /// Advances the clock to the due time of a trigger, and waits until it has fired.
    async fn fire_after(node: &Node, replica: &Replica, ms: u64) {
        let due = node.clock().wall_time().after(Delay::from_millis(ms));
        node.clock().advance_to_if_virtual(due);
        let mut progress = replica.published_state().watch_apply_progress();
        progress.wait_for(|progress| progress.watermark >= due).await.map(drop).expect("open");
    }

    fn query_from_now(replica: &Replica, namespace: &str, topic: &str, id: Option<&str>) -> WaitForChangesQuery {
        let filter = v1::TriggerFilter { topic: topic.into(), ..Default::default() };
        let selection = WatchSelection { namespace: namespace.into(), id: id.map(String::from), filter };
        let after = WatchPosition::from(*replica.published_state().watch_apply_progress().borrow());
        WaitForChangesQuery { selection, after, is_from_other_node: false }
    }

    async fn only_the_concerned_watches_wake(node: &Node) {
        let replica = &node.partitions()[0].local_replica().expect("local");
        schedule(replica, "shop", "quiet", "soon", 1_000).await;
        schedule(replica, "small", "quiet", "soon", 1_000).await;
        schedule(replica, "shop", "busy", "soon-too", 1_000).await;
        // Each watch, and the trigger of its first event.
        let watches = [
            (query_from_now(replica, "shop", "quiet", None), "soon"),
            (query_from_now(replica, "small", "", None), "soon"),
            (query_from_now(replica, "shop", "", Some("soon-too")), "soon-too"),
            (query_from_now(replica, "shop", "new", None), "first"),
            (query_from_now(replica, "shop", "", Some("first")), "first"),
        ];
        let mut sleeping = Vec::new();
        for (query, _) in &watches {
            let wakes = Arc::new(WakeCount::default());
            let mut response = Box::pin(tokio::task::coop::unconstrained(query.run(replica)));
            assert!(response.poll_unpin(&mut Context::from_waker(&Waker::from(wakes.clone()))).is_pending());
            sleeping.push((response, wakes));
        }

        // One entry fires triggers of 100 different milliseconds, as it does under load.
        for ms in 1..=100 {
            schedule(replica, "shop", "busy", &format!("other-{ms}"), ms).await;
        }
        fire_after(node, replica, 100).await;
        let wake_counts = || sleeping.iter().map(|(_, wakes)| wakes.0.load(Ordering::SeqCst)).collect::<Vec<_>>();
        assert_eq!(wake_counts(), [0; 5]);

        // A watch on another node asks again and again. It gets its new position, and no trigger to read.
        let after_flood = query_from_now(replica, "shop", "quiet", None);
        let remote = WaitForChangesQuery { after: watches[0].0.after, is_from_other_node: true, ..after_flood };
        let response = remote.run(replica).await.expect("answered");
        assert!(response.ids.is_empty() && response.position.index >= after_flood.after.index, "{response:?}");

        schedule(replica, "shop", "new", "first", 1_500).await;
        fire_after(node, replica, 900).await;
        assert!(!wake_counts().contains(&0), "{:?}", wake_counts());
        for ((query, id), (response, _)) in watches.iter().zip(sleeping) {
            let after = response.await.expect("answered").position;
            assert!(after.index >= after_flood.after.index, "{query:?} has stayed at {after:?}");
            let next = WaitForChangesQuery { selection: query.selection.clone(), after, is_from_other_node: false };
            assert_eq!(next.run(replica).await.expect("answered").ids, [*id]);
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_watch_sleeps_until_an_entry_concerns_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let node = start(Config { partition_count: 1, ..Config::for_tests(dir.path().join("data")) }).await;
        tokio::time::timeout(Duration::from_secs(120), only_the_concerned_watches_wake(&node)).await.expect("in time");
        node.reject_commands_and_end_streams();
        node.raft().shutdown().await;
    }
}
