//! After an update of the time zone data, leaders move the triggers, the series and the extension's records whose local
//! time now resolves to another timestamp.
//!
//! A record may change after the leader has read it, so each move is conditional. A trigger is moved by an ordinary
//! `Reschedule` with its expected generation.
//!
//! A series stores no zone version, because each occurrence is calculated again. A leader does not move series while it
//! knows of a node with newer data.
//!
//! A *pass* is one scan of a partition. The leader runs one in each term, until it has completed one while all nodes
//! had its version of the zone data. Passes resume when it sees another version. Only leaders resolve local times, so
//! no outdated time can arrive during a term.
//!
//! A pass reads pages of 1,000 rows, each from its own snapshot. Rows that change between pages were resolved by this
//! leader. Memory and commands in flight are bounded, and no snapshot delays compaction.

use std::time::Duration;

use business::series::Series;
use business::{keys, stored};
use node::Node;
use node::concurrent::try_join_all;
use node::error::Error;
use node::partition::{Partition, Replica, commands};
use node::time::zones::TimeZones;
use node::validate::INTERNAL_NAME_PREFIX;
use scheduler::command::{CommandKind, LocalTime, Reschedule, When};
use scheduler::read::{self, LocalTimeTrigger};
use scheduler::reply::Reply;

use crate::scan_pace::ScanPace;

/// The number of rows in one read, which is also the maximum number of commands in flight.
const PAGE_ROWS: usize = 1_000;
/// Pages of series are smaller, because each series needs a calculation of dates.
const SERIES_PAGE_ROWS: usize = 200;
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The maximum number of unresolvable local times that one pass logs.
const UNRESOLVED_LOGGED_MAX: u64 = 100;

/// Runs a pass in each term that this node leads, until one has run while all nodes had the same zone data.
pub(crate) async fn run(node: Node, partition: Partition, pace: ScanPace) {
    let mut dispatcher_changes = partition.watch_dispatcher();
    let mut agreement_at_last_pass = None;
    loop {
        // A partition has a dispatcher on this node only while this node leads it.
        let leads = dispatcher_changes.borrow_and_update().is_some();
        // The token is `None` unless all nodes have this node's zone data, and it changes if a node has reported other
        // data meanwhile. One pass in a term is enough, because only the leader resolves local times.
        let agreement = node::health::warnings::tzdb_agreement_token(&node);
        if leads && (agreement.is_none() || agreement != agreement_at_last_pass) {
            tokio::select! {
                () = run_pass_with_retry(&node, &partition, &pace) => agreement_at_last_pass = agreement,
                Ok(()) = dispatcher_changes.changed() => continue,
            }
        }
        if dispatcher_changes.changed().await.is_err() {
            return;
        }
    }
}

async fn run_pass_with_retry(node: &Node, partition: &Partition, pace: &ScanPace) {
    // Without a replica the term is about to end.
    let Some(replica) = &partition.local_replica() else { return std::future::pending().await };
    let number = replica.number();
    let mut pass = ZoneMovePass { node, replica, pace, zones: node.time_zones(), moved: 0, unresolved: 0 };
    while let Err(error) = pass.move_all().await {
        tracing::debug!(partition = number, %error, "cannot move local times to the new zone data; retrying");
        tokio::time::sleep(RETRY_AFTER).await;
    }
    let ZoneMovePass { zones, moved, unresolved, .. } = pass;
    if moved + unresolved > 0 {
        tracing::info!(
            partition = number,
            version = zones.version(),
            moved,
            unresolved,
            "local times follow new zone data"
        );
    }
}

/// One scan of the pending work in a partition. A moved record gets the new version of the zone data, so a pass is
/// idempotent.
struct ZoneMovePass<'a> {
    node: &'a Node,
    replica: &'a Replica,
    pace: &'a ScanPace,
    zones: &'a TimeZones,
    moved: u64,
    unresolved: u64,
}

impl ZoneMovePass<'_> {
    async fn move_all(&mut self) -> Result<(), Error> {
        self.replica.read_barrier().await?;
        self.move_records_of_extension().await?;
        // Moving a trigger may free its concurrency key and unblock another trigger. That one may enter a lane that the
        // scan has passed, so scan again until nothing moves.
        let unresolved_before = self.unresolved;
        loop {
            let moved_before = self.moved;
            self.move_triggers().await?;
            if self.moved == moved_before {
                break;
            }
            // The next scan counts the same unresolvable triggers again.
            self.unresolved = unresolved_before;
        }
        self.move_series().await
    }

    async fn move_series(&mut self) -> Result<(), Error> {
        let node = self.node;
        let replica = self.replica;
        let mut cursor = None::<Vec<u8>>;
        // A series stores no version of the zone data, so only this check keeps older data from moving it back.
        if node::health::warnings::nodes_by_tzdb_version(node).keys().any(|other| is_newer(other, self.zones.version()))
        {
            return Ok(());
        }
        loop {
            let read = || {
                replica.read_local(|rows| {
                    stored::scan_table_page::<Series>(rows, "series", keys::SERIES, cursor.as_deref(), SERIES_PAGE_ROWS)
                })
            };
            let (page, next) = self.pace.read_page(read).await?;
            let mut moves = Vec::new();
            for (namespace, series) in page.into_iter().filter(|(_, series)| !series.settings.rule.zone.is_empty()) {
                moves.push(async move {
                    match crate::series::move_next_date_if_outdated(node, replica, &namespace, &series.id).await {
                        // The series was deleted meanwhile, or this node does not know its zone, which its timer
                        // reports.
                        Err(Error::BusinessRefused { .. } | Error::Invalid(_)) => Ok(0),
                        moved => moved.map(u64::from),
                    }
                });
            }
            self.moved += try_join_all(moves).await?.into_iter().sum::<u64>();
            cursor = next;
            if cursor.is_none() {
                return Ok(());
            }
        }
    }

    async fn move_triggers(&mut self) -> Result<(), Error> {
        let mut after = None;
        loop {
            let read = || self.replica.read_local(|rows| read::local_time_triggers(rows, after, PAGE_ROWS));
            let (page, next) = self.pace.read_page(read).await?;
            let mut moves = Vec::new();
            // Internal triggers move with the record that owns them.
            for trigger in page.into_iter().filter(|trigger| !trigger.id.starts_with(INTERNAL_NAME_PREFIX)) {
                let LocalTimeTrigger { namespace, id, generation, resolved_due: resolved, local_time: local } = trigger;
                if let Some((new_due_ms, local)) = self.resolve_again(&namespace, &id, resolved.as_millis(), local) {
                    let expected_generation = generation.number();
                    let when = Some(When::At(new_due_ms));
                    let local = Some(local);
                    let command = Reschedule {
                        namespace,
                        id,
                        expected_generation,
                        when,
                        local_time: local,
                        ..Reschedule::default()
                    };
                    moves.push(self.replica.proposer().propose(CommandKind::Reschedule(command))?.wait());
                }
            }
            // A rejection means that the trigger has fired or was changed meanwhile.
            let responses = try_join_all(moves).await?;
            self.moved += responses.iter().filter(|response| matches!(response.reply, Reply::Moved(_))).count() as u64;
            after = next;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    async fn move_records_of_extension(&mut self) -> Result<(), Error> {
        let replica = self.replica;
        let pace = self.pace;
        let mut cursor = None::<Vec<u8>>;
        loop {
            let mut resolve_again =
                |namespace: &str, id: &str, old_ms, local| self.resolve_again(namespace, id, old_ms, local);
            let read = || {
                replica.read_local(|rows| {
                    replica.extension().local_time_moves(rows, cursor.as_deref(), PAGE_ROWS, &mut resolve_again)
                })
            };
            let (page, next) = pace.read_page(read).await?;
            let mut moves = Vec::new();
            for (namespace, command) in page {
                moves.push(async move {
                    match replica.commit_encoded_command(&namespace, command.encode_as_log_command().into(), 0).await {
                        // For example, the record was cancelled meanwhile.
                        Err(Error::BusinessRefused { .. }) => Ok(0),
                        reply => commands::decode_outcome::<bool>(reply?).map(|has_moved| u64::from(has_moved.answer)),
                    }
                });
            }
            self.moved += try_join_all(moves).await?.into_iter().sum::<u64>();
            cursor = next;
            if cursor.is_none() {
                return Ok(());
            }
        }
    }

    /// Returns the new timestamp of a local time, if this node's zone data is newer than the data that resolved it, and
    /// gives another result.
    fn resolve_again(
        &mut self,
        namespace: &str,
        id: &str,
        old_timestamp_ms: u64,
        local: LocalTime,
    ) -> Option<(u64, LocalTime)> {
        if !is_newer(self.zones.version(), &local.tzdb_version) {
            return None;
        }
        // `policy` decides about a local time that a clock change skips or repeats.
        match self.zones.resolve(&local.date_time, &local.zone, local.policy as i32) {
            // Compare the versions again: a zone that is missing in the zone directory comes from the built-in data,
            // which may be older.
            Ok(resolved) => (resolved.timestamp.as_millis() != old_timestamp_ms
                && is_newer(&resolved.tzdb_version, &local.tzdb_version))
            .then(|| (resolved.timestamp.as_millis(), LocalTime { tzdb_version: resolved.tzdb_version, ..local })),
            Err(error) => {
                self.unresolved += 1;
                if self.unresolved <= UNRESOLVED_LOGGED_MAX {
                    tracing::warn!(namespace, id, %error, "the new zone data cannot resolve a local time; it keeps its old timestamp");
                }
                None
            }
        }
    }
}

/// Compares versions such as `2026e`, which sort by age. Bosingak's first release stored a word if it found no version;
/// such a word counts as the oldest.
fn is_newer(version: &str, than: &str) -> bool {
    let is_dated = |version: &str| version.starts_with(|first: char| first.is_ascii_digit());
    (is_dated(version), version) > (is_dated(than), than)
}
