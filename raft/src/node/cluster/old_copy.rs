//! Stops a node that runs on an older copy of its data directory.
//!
//! Each directory has a counter that rises while its log changes. This task raises it, stores the [counters] of all
//! nodes, and sends them to the peers. If a peer knows a higher value for this directory, the directory is outdated.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::error::Error;
use crate::identity::counters;
use crate::net::TrafficLane;
use crate::node::host::NodeInner;
use crate::types::{LogId, Vote};
use crate::wire::admin_request::Action;
use crate::wire::frame::Body;
use crate::wire::{Counters, Frame};

const INTERVAL: Duration = Duration::from_secs(1);

/// The task that alone writes the counters' file.
pub(crate) struct OldCopyDetector {
    node: Arc<NodeInner>,
    stored: Counters,
    /// The state of the log that the stored counter covers. A restart alone must not raise the counter, or an old copy
    /// could catch up with it.
    counted_log_state: Vec<(Vote, Option<LogId>)>,
}

impl OldCopyDetector {
    /// Loads the counters. Call it before any contact with peers.
    pub(crate) fn open(node: Arc<NodeInner>) -> Result<Self, Error> {
        let dir = node.config.dir.clone();
        let stored = counters::read(&dir).map_err(|reason| Error::UnusableDirectory { dir, reason })?;
        node.directory_counters.merge(stored.clone());
        let task = OldCopyDetector { counted_log_state: node.log()?.votes_and_last_log_ids(), stored, node };
        task.refresh_directory_id()?;
        Ok(task)
    }

    pub(crate) async fn run(mut self) {
        let node = self.node.clone();
        while node.shutdown_token.run_until_cancelled(node.ticker.wait_for_tick(INTERVAL)).await.is_some() {
            // The flag is read before the counters are stored, so the file has it when the node stops.
            let is_outdated = node.directory_counters.latest.lock().is_outdated;
            let storing = tokio::task::spawn_blocking(move || {
                if let Err(error) = self.raise_and_store() {
                    tracing::warn!(%error, "cannot store the counters");
                }
                self
            });
            let Ok(task) = storing.await else { return };
            self = task;
            if is_outdated {
                return node.report_fatal(counters::OUTDATED_COPY_ERROR.into());
            }
            for member in node.members().iter().filter(|member| member.node != node.id()) {
                if let Ok(connection) = node
                    .peer_connections
                    .get_or_create(member.node, &member.peer_endpoint, TrafficLane::Control)
                    .get_or_connect()
                {
                    let request = Action::Counters(self.stored.clone()).into();
                    connection
                        .send_without_waiting(Frame { body: Some(Body::AdminRequest(request)), ..Frame::default() });
                }
            }
        }
    }

    /// Updates and returns the id of this directory in the map of counters, or `None` without a replica of partition 0.
    /// The id combines that replica's id with the cluster's, so a node that joins again, or joins another cluster,
    /// starts a new counter.
    fn refresh_directory_id(&self) -> Result<Option<u64>, Error> {
        // The file `CURRENT` names the replica in a partition's directory.
        let current = self.node.group_dir(0).read_current_file()?.filter(|current| current.replica_id != 0);
        let directory_id = current.map(|current| current.replica_id ^ (self.node.cluster_id.get() >> 32));
        self.node.directory_counters.own_directory_id.store(directory_id.unwrap_or(0), Ordering::SeqCst);
        Ok(directory_id)
    }

    fn raise_and_store(&mut self) -> Result<(), Error> {
        let Some(directory_id) = self.refresh_directory_id()? else { return Ok(()) };
        let log_state = self.node.log()?.votes_and_last_log_ids();
        let mut next = self.node.directory_counters.latest.lock().clone();
        *next.values.entry(directory_id).or_default() += u64::from(log_state != self.counted_log_state);
        if next != self.stored {
            counters::write(&self.node.config.dir, &next).map_err(|e| Error::io("write COUNTERS", e))?;
            self.node.directory_counters.latest.lock().values.insert(directory_id, next.values[&directory_id]);
            self.stored = next;
            self.counted_log_state = log_state;
        }
        Ok(())
    }
}
