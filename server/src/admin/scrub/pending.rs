//! Finds the partitions whose files on this node may still contain personal data that was erased from the rows.

use node::Node;
use node::partition::Partition;
use node::replica::machine::StoreReadAdapter;
use node::time::clock::system_time;
use scheduler::read::erasure;
use scheduler::time::Timestamp;
use scheduler::upgrade::LEVEL_0_4;

/// The partitions that need a scrub on this node.
#[derive(Default)]
pub(super) struct PendingScrubs {
    pub partitions: Vec<UnscrubbedPartition>,
    /// The reason why `partitions` may be incomplete. Empty if it is complete.
    pub incomplete_reason: String,
}

/// A partition whose files may have erased data.
pub(super) struct UnscrubbedPartition {
    pub partition: u32,
    /// The time of the oldest erasure whose data may be in any file.
    pub oldest_erasure: Timestamp,
    /// The time of the oldest erasure whose data may be in the tables of RocksDB.
    pub oldest_erasure_in_tables: Option<Timestamp>,
}

impl PendingScrubs {
    /// Reads the state of all partitions. `required_indexes` has, by partition, the log index that this node's replica
    /// must have applied. An empty list requires nothing.
    pub async fn read(node: &Node, required_indexes: Vec<u64>) -> PendingScrubs {
        let node = node.clone();
        let read = move || {
            let mut pending = PendingScrubs::default();
            for partition in node.partitions() {
                let required_index = required_indexes.get(partition.number() as usize).copied().unwrap_or(0);
                if let Err(reason) = pending.add_partition(&node, partition, required_index) {
                    pending.incomplete_reason = reason;
                }
            }
            pending
        };
        let task_failed = |error: tokio::task::JoinError| PendingScrubs {
            incomplete_reason: error.to_string(),
            ..PendingScrubs::default()
        };
        tokio::task::spawn_blocking(read).await.unwrap_or_else(task_failed)
    }

    pub fn oldest_erasure(&self) -> Option<Timestamp> {
        self.partitions.iter().map(|partition| partition.oldest_erasure).min()
    }

    /// Adds a partition if it needs a scrub. Fails if its replica cannot be read, or may have missed an erasure.
    fn add_partition(&mut self, node: &Node, partition: &Partition, required_index: u64) -> Result<(), String> {
        let number = partition.number();
        let group = partition.raft_group();
        // Check the applied index first. The rows that are read below are then at least that new.
        let is_behind = *group.watch_applied_index().borrow() < required_index;
        let level = partition.local_replica_feature_level();
        let scrubbed = node.raft().scrub_progress(number)?;
        // Abandoned files, such as the log of a deleted replica, may have erased data too. Their times come from the
        // machine's clock, which may differ from the node's, so convert them by their age.
        let abandoned_at = scrubbed.abandoned_files_since.map(|file_time| {
            let age = system_time().duration_since(file_time).unwrap_or_default();
            Timestamp::from_millis(node.current_time().as_millis().saturating_sub(age.as_millis() as u64))
        });
        let Some(store) = group.store_if_open() else {
            self.partitions.extend(abandoned_at.map(|since| UnscrubbedPartition {
                partition: number,
                oldest_erasure: since,
                oldest_erasure_in_tables: None,
            }));
            return Ok(());
        };
        let rows = StoreReadAdapter(&store);
        let first_erasure_after =
            |index| erasure::first_time_after_index(&rows, index).map_err(|error| error.to_string());
        if let Some(since) =
            first_erasure_after(scrubbed.all_files_scrubbed_index)?.into_iter().chain(abandoned_at).min()
        {
            self.partitions.push(UnscrubbedPartition {
                partition: number,
                oldest_erasure: since,
                oldest_erasure_in_tables: first_erasure_after(scrubbed.rows_scrubbed_index)?,
            });
        }
        // Entries below feature level 4 do not record their erasures.
        let may_lack_entries = level < LEVEL_0_4
            || is_behind
            || group.entries_behind_if_catching_up().is_some()
            || !group.has_live_leader();
        // Missing entries are harmless if the rows have nothing that could be erased. That does not hold for a replica
        // that is behind, because its log may have such data.
        if !may_lack_entries || (!is_behind && erasure::has_business_rows(&rows) == Ok(false)) {
            Ok(())
        } else {
            Err(format!("its replica of partition {number} may have missed an erasure"))
        }
    }
}
