//! The kinds of fault of `--sick-node`.

use clap::ValueEnum;

/// A kind of fault: a name for `--only`, and a row of the final table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Kind {
    SlowDisk,
    HungDisk,
    ShortDelay,
    LongDelay,
    Loss,
    BlockedPort,
    BrokenLink,
    CutOff,
    DroppedConnections,
    Frozen,
    BlockedLog,
    Flapping,
    AllLinksSlow,
    AllDisksSlow,
}
