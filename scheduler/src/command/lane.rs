//! Commands with which the leader lets the triggers of a rate-limited lane fire, and removes ended rows.
//! [`crate::lane`] explains the marks that they move. `due`, in milliseconds, and `generation` together are a position.

/// Moves the released mark of a lane, which lets the lane fire up to and including that position.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Release {
    #[prost(uint32, tag = "1")]
    pub lane: u32,
    #[prost(uint64, tag = "2")]
    pub due: u64,
    #[prost(uint64, tag = "3")]
    pub generation: u64,
}

/// Raises the floor of a lane to (`due`, `generation`), the first position that may not have ended. Apply checks that
/// everything before it has ended.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RaiseFloor {
    #[prost(uint32, tag = "1")]
    pub lane: u32,
    #[prost(uint64, tag = "2")]
    pub due: u64,
    #[prost(uint64, tag = "3")]
    pub generation: u64,
}

/// Removes completed rows from a first-attempt lane whose floor cannot rise because an earlier row has not ended.
///
/// The range starts at (`from_due`, `from_generation`) and ends before (`due`, `generation`).
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ClearCompleted {
    #[prost(uint32, tag = "1")]
    pub lane: u32,
    #[prost(uint64, tag = "2")]
    pub from_due: u64,
    #[prost(uint64, tag = "3")]
    pub from_generation: u64,
    #[prost(uint64, tag = "4")]
    pub due: u64,
    #[prost(uint64, tag = "5")]
    pub generation: u64,
    /// Minimum number of consecutive completed rows to remove. Shorter stretches stay, because every range delete slows
    /// down later scans.
    #[prost(uint32, tag = "6")]
    pub consecutive_rows_min: u32,
}
