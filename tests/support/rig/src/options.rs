//! The options of a world.

use std::path::PathBuf;
use std::time::Duration;

/// The kind of clock that the cluster uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Time {
    /// Time stops until [`advance_to`](crate::ClusterClock::advance_to) advances it. All nodes run in one process.
    #[default]
    Virtual,
    /// The machine's clock. Each node has its own process.
    Real,
}

/// The options of a [`World`](crate::World).
#[derive(Clone, Debug)]
pub struct Options {
    /// The number of nodes; 1 to 3 on a virtual clock. Default: 3.
    pub nodes: u64,
    /// The number of partitions. Default: 4 on real time, and the server's default on a virtual clock.
    pub partitions: Option<u32>,
    /// The number of gift executors, named `executor-1` and so on. Default: 2.
    pub executors: usize,
    /// The number of concurrent handlers in each executor. Default: 16.
    pub concurrency: usize,
    /// The kind of clock. Default: virtual.
    pub time: Time,
    /// Additional settings of every node, as `("section.key", value)`. On real time the value must be in TOML syntax.
    pub settings: Vec<(String, String)>,
    /// The access file of a cluster with TLS and keys, for [`World::around`](crate::World::around).
    pub access: Option<PathBuf>,
    /// The namespace of the client and the executors, if it is not `default`.
    pub namespace: Option<String>,
    /// The timeout of calls to SOLAPI, with a `settle_ms` that covers it. By default `settle_ms` is only 100: that is
    /// fast, but a call that is slow to arrive can send a gift twice.
    pub solapi_timeout: Option<Duration>,
    /// The time limit of a call of the client, including its retries. Default: 10 s.
    pub call_timeout: Duration,
    /// A directory for the executors' logs. By default they are removed with the world.
    pub logs: Option<PathBuf>,
    /// Whether the executors log only warnings and errors.
    pub is_quiet: bool,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            nodes: 3,
            partitions: None,
            executors: 2,
            concurrency: 16,
            time: Time::Virtual,
            settings: Vec::new(),
            access: None,
            namespace: None,
            solapi_timeout: None,
            call_timeout: Duration::from_secs(10),
            logs: None,
            is_quiet: false,
        }
    }
}
