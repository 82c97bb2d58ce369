//! The observations of a run. All times are durations since its start.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::admin::v1::StatusResponse;

#[derive(Debug, Default)]
pub struct History {
    pub writes: Vec<Write>,
    /// The time at which each job first reached its worker, by id.
    pub arrivals: BTreeMap<String, Duration>,
    /// The samples, in the order in which they began.
    pub samples: Vec<Sample>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Worker {
    Streaming,
    Polling,
}

impl Worker {
    pub const ALL: [Worker; 2] = [Worker::Streaming, Worker::Polling];

    /// Returns its name, which is also that of its topic.
    pub fn name(self) -> &'static str {
        match self {
            Worker::Streaming => "streaming",
            Worker::Polling => "polling",
        }
    }
}

/// A write to one partition, which is repeated until it succeeds.
#[derive(Debug)]
pub struct Write {
    pub partition: u32,
    pub began: Duration,
    /// The job, once the write has succeeded.
    pub job: Option<Job>,
}

#[derive(Debug)]
pub struct Job {
    pub id: String,
    pub worker: Worker,
    pub acknowledged: Duration,
    pub due: Duration,
}

/// The result of asking all nodes for their status at the same time.
#[derive(Debug)]
pub struct Sample {
    pub began: Duration,
    /// The time of the last response.
    pub ended: Duration,
    /// The status of each node, or `None` if it did not respond.
    pub statuses: BTreeMap<u8, Option<StatusResponse>>,
}

impl Sample {
    pub fn responses(&self) -> impl Iterator<Item = (u8, &StatusResponse)> {
        self.statuses.iter().filter_map(|(node, status)| Some((*node, status.as_ref()?)))
    }

    /// Returns the highest term that any node reports, by partition.
    pub fn terms(&self) -> BTreeMap<u32, u64> {
        let mut terms = BTreeMap::new();
        for partition in self.responses().flat_map(|(_, status)| &status.partitions) {
            let highest = terms.entry(partition.partition).or_default();
            *highest = partition.term.max(*highest);
        }
        terms
    }
}
