//! Applies changes of named calendars, the lists of days off that partition 0 stores. Each partition's leader copies
//! them from this node's replica of partition 0, and then moves the timers of the series that use them.

use std::collections::BTreeMap;
use std::time::Duration;

use business::calendar::{self, CHANGES_WATCH_KEY, CalendarBusiness, Command, CommandKind};
use business::series::Series;
use business::{keys, stored};
use node::Node;
use node::concurrent::try_join_all;
use node::error::Error;
use node::partition::{Partition, Replica};
use node::time::clock::sleep_until_process_wide_tick;

use super::timers::move_next_date_if_outdated;

/// How often to retry, and to look for changes that arrived in a snapshot and so without a notification.
const RECHECK_INTERVAL: Duration = Duration::from_secs(2);
const SERIES_PAGE_ROWS: usize = 200;

/// The number of calendar changes in partition 0, by namespace.
type ChangeCounts = BTreeMap<String, u64>;

/// Keeps the calendars and timers of a partition up to date whenever this node leads it, until dropped.
pub(crate) async fn run(node: Node, partition: Partition) {
    let mut dispatcher_changes = partition.watch_dispatcher();
    loop {
        // A partition has a dispatcher on this node only while this node is its ready leader.
        let leads = dispatcher_changes.borrow_and_update().is_some();
        tokio::select! {
            () = sync_while_leading(&node, &partition), if leads => {}
            changed = dispatcher_changes.changed() => if changed.is_err() { return },
        }
    }
}

/// Syncs the calendars during one term of leadership. The first pass covers all namespaces, because the previous leader
/// may have copied a calendar without moving the timers, or may have had other built-in holidays.
async fn sync_while_leading(node: &Node, partition: &Partition) {
    // The key is a namespace and an id that stand for every calendar.
    let mut watcher = node.partitions()[0].business_record_watchers().watch(CHANGES_WATCH_KEY.0, CHANGES_WATCH_KEY.1);
    let mut handled_counts = None;
    loop {
        match sync_changed_namespaces(node, partition, handled_counts.as_ref()).await {
            Ok(changes) => handled_counts = Some(changes),
            Err(error) => {
                tracing::debug!(partition = partition.number(), %error, "cannot follow the calendars; retrying");
            }
        }
        tokio::select! {
            () = watcher.changed() => {}
            () = sleep_until_process_wide_tick(RECHECK_INTERVAL) => {}
        }
    }
}

/// Handles the namespaces whose calendars have changed since `handled_counts`, or all namespaces if that is `None`.
/// Returns the counts that are now handled.
async fn sync_changed_namespaces(
    node: &Node,
    partition: &Partition,
    handled_counts: Option<&ChangeCounts>,
) -> Result<ChangeCounts, Error> {
    let partition_0_replica = &node.settings_replica()?;
    let replica = &partition.require_local_replica()?;
    let changes = partition_0_replica.read_local(calendar::change_counts_by_namespace)?;
    if handled_counts == Some(&changes) {
        return Ok(changes);
    }
    let is_changed =
        |namespace: &String| handled_counts.is_none_or(|handled| handled.get(namespace) != changes.get(namespace));
    replica.read_barrier().await?;
    for namespace in changes.keys() {
        if is_changed(namespace) {
            copy_calendars(partition_0_replica, replica, namespace).await?;
        }
    }
    let mut cursor = None::<Vec<u8>>;
    loop {
        let (page, next) = replica.read_local(|rows| {
            stored::scan_table_page::<Series>(rows, "series", keys::SERIES, cursor.as_deref(), SERIES_PAGE_ROWS)
        })?;
        let mut moves = Vec::new();
        for (namespace, series) in page {
            if !series.settings.rule.calendar_ids().is_empty() && is_changed(&namespace) {
                moves.push(async move {
                    match move_next_date_if_outdated(node, replica, &namespace, &series.id).await {
                        // This node does not know the time zone of the series. The error is reported when its timer
                        // fires, so skip the series here.
                        Err(Error::Invalid(_)) => Ok(false),
                        has_moved_or_error => has_moved_or_error,
                    }
                });
            }
        }
        try_join_all(moves).await?;
        cursor = next;
        if cursor.is_none() {
            return Ok(changes);
        }
        tokio::task::yield_now().await;
    }
}

async fn copy_calendars(partition_0_replica: &Replica, replica: &Replica, namespace: &str) -> Result<(), Error> {
    let calendars = partition_0_replica.read_local(|rows| calendar::list_including_deleted(rows, namespace))?;
    for newest in calendars {
        if replica.read_few_rows_local(|rows| calendar::get_or_empty(rows, namespace, &newest.id))?.version
            < newest.version
        {
            let command = Command { id: newest.id.clone(), kind: Some(CommandKind::StoreIfNewer(newest)) };
            replica.commit_business_command::<CalendarBusiness>(namespace, command).await?;
        }
    }
    Ok(())
}
