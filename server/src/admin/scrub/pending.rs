//! Finds the partitions whose files on this node may have erased data.

use node::Node;
use node::partition::Partition;
use node::replica::machine::Rows;
use node::time::clock::machine_time;
use scheduler::read::erasure;
use scheduler::time::Timestamp;
use scheduler::upgrade::LEVEL_0_4;

/// The erased data on this node.
#[derive(Default)]
pub(super) struct Pending {
    pub partitions: Vec<Unscrubbed>,
    /// The reason why there may be more. Empty if there is none.
    pub unknown: String,
}

/// A partition whose files may have erased data.
pub(super) struct Unscrubbed {
    pub partition: u32,
    /// The time of the oldest erasure whose data may be in any file.
    pub since: Timestamp,
    /// The same for the rows alone.
    pub rows_since: Option<Timestamp>,
}

impl Pending {
    /// Reads the state of all partitions. `applied` has an index that each replica must have reached, or is empty.
    pub async fn of(node: &Node, applied: Vec<u64>) -> Pending {
        let node = node.clone();
        let read = move || {
            let mut pending = Pending::default();
            for partition in node.partitions() {
                let applied = applied.get(partition.number() as usize).copied().unwrap_or(0);
                if let Err(reason) = pending.add(&node, partition, applied) {
                    pending.unknown = reason;
                }
            }
            pending
        };
        let failed = |error: tokio::task::JoinError| Pending { unknown: error.to_string(), ..Pending::default() };
        tokio::task::spawn_blocking(read).await.unwrap_or_else(failed)
    }

    pub fn oldest(&self) -> Option<Timestamp> {
        self.partitions.iter().map(|partition| partition.since).min()
    }

    /// Adds what is known of a partition, and fails if that may not be all.
    fn add(&mut self, node: &Node, partition: &Partition, applied: u64) -> Result<(), String> {
        let (number, group) = (partition.number(), partition.group());
        // Look before reading the rows, which must not be older than this.
        let is_behind = *group.applied().borrow() < applied;
        let (level, scrubbed) = (partition.level_here(), node.raft().scrubbed(number)?);
        // The node's clock may be set apart from the file system's.
        let abandoned = scrubbed.abandoned.map(|at| {
            let age = machine_time().duration_since(at).unwrap_or_default();
            Timestamp::from_millis(node.present().as_millis().saturating_sub(age.as_millis() as u64))
        });
        let Some(store) = group.store() else {
            self.partitions.extend(abandoned.map(|since| Unscrubbed { partition: number, since, rows_since: None }));
            return Ok(());
        };
        let rows = Rows(&store);
        let first_after = |index| erasure::first_after(&rows, index).map_err(|error| error.to_string());
        if let Some(since) = first_after(scrubbed.files)?.into_iter().chain(abandoned).min() {
            self.partitions.push(Unscrubbed { partition: number, since, rows_since: first_after(scrubbed.rows)? });
        }
        // Entries below level 4 record no erasures.
        let may_lack_entries = level < LEVEL_0_4 || is_behind || group.behind().is_some() || !group.is_led();
        // The log of a replica that is behind may have rows that it has yet to apply.
        if !may_lack_entries || (!is_behind && erasure::is_possible(&rows) == Ok(false)) {
            Ok(())
        } else {
            Err(format!("its replica of partition {number} may have missed an erasure"))
        }
    }
}
