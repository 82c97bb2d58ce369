//! The links of a `Schedule` command, and the command that closes a parent: it declares that all children are
//! scheduled.

use bytes::Bytes;

/// The conditions that a trigger waits for besides its due time. All ids are of its namespace and partition.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Links {
    #[prost(string, repeated, tag = "1")]
    pub depends_on: Vec<String>,
    /// If set, the trigger stops waiting for a dependency however that ends, and also when it becomes a dead letter.
    #[prost(bool, tag = "2")]
    pub ignore_failed_dependencies: bool,
    /// The id of the trigger that waits for this one, or empty.
    #[prost(string, tag = "3")]
    pub parent: String,
    /// Set for a parent.
    #[prost(message, optional, tag = "4")]
    pub options_as_parent: Option<ParentOptions>,
    #[prost(message, optional, tag = "5")]
    pub concurrency: Option<Concurrency>,
}

impl Links {
    pub const DEPENDENCIES_MAX: usize = 32;
    /// Maximum number of triggers that wait for one dependency.
    pub const DEPENDENTS_MAX: usize = 100;
    pub const CHILDREN_MAX: u32 = 1_000_000;
    pub const CONCURRENCY_LIMIT_MAX: u32 = 100;
}

/// The rule by which a parent waits for its children.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ParentOptions {
    /// If set, the parent keeps waiting for a child that is a dead letter, unless that child is dropped.
    #[prost(bool, tag = "1")]
    pub wait_for_dead_letters: bool,
}

/// A concurrency key: at most `limit` of its triggers hold a slot, from before they fire until they end.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Concurrency {
    #[prost(string, tag = "1")]
    pub key: String,
    /// From 1 to [`Links::CONCURRENCY_LIMIT_MAX`].
    #[prost(uint32, tag = "2")]
    pub limit: u32,
    /// If set, the trigger keeps its slot while it is a dead letter.
    #[prost(bool, tag = "3")]
    pub strict: bool,
}

/// Lets a parent fire once its children have ended.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CloseChildren {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub id: String,
    /// 0 matches any generation.
    #[prost(uint64, tag = "3")]
    pub expected_generation: u64,
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "4")]
    pub request_id: Bytes,
}
