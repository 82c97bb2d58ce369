//! Commands about series, as logs have them. Fields keep their numbers and meanings.

use bytes::Bytes;

use super::record::{Counts, Date, ManualRun, NotRun, Series, Settings};

/// One command about one series.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Command {
    /// Its id.
    #[prost(string, tag = "1")]
    pub series: String,
    /// What to do.
    #[prost(oneof = "Kind", tags = "2, 3, 4, 5, 6, 7, 8, 9")]
    pub kind: Option<Kind>,
}

/// The kinds of command.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Kind {
    /// Creates or changes it.
    #[prost(message, tag = "2")]
    Put(Box<Put>),
    /// Its timer has fired.
    #[prost(message, tag = "3")]
    Occur(Box<Occur>),
    /// Removes its timer.
    #[prost(message, tag = "4")]
    Pause(()),
    /// Gives it a timer again.
    #[prost(message, tag = "5")]
    Resume(Resume),
    /// Leaves out a date, or takes that back.
    #[prost(message, tag = "6")]
    Exclude(Exclude),
    /// Removes it.
    #[prost(message, tag = "7")]
    Delete(()),
    /// Gives its next date another moment.
    #[prost(message, tag = "8")]
    Move(Move),
    /// Runs its work once, outside its schedule. Since feature level 3.
    #[prost(message, tag = "9")]
    RunNow(RunNow),
}

/// Runs the work of a series once.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RunNow {
    /// The request id in 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "1")]
    pub request: Bytes,
}

/// Creates or changes a series.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Put {
    /// All of them.
    #[prost(message, required, tag = "1")]
    pub settings: Settings,
    /// 0: any.
    #[prost(uint64, tag = "2")]
    pub expected_version: u64,
    /// The leader's time. Dates of a new rule count from then on.
    #[prost(uint64, tag = "3")]
    pub since: u64,
    /// The first date after it; absent when there is none within ten years.
    #[prost(message, optional, tag = "4")]
    pub next: Option<Date>,
    /// W3C trace context of the call, or empty. It is no part of the settings: another one alone changes nothing.
    #[prost(string, tag = "5")]
    pub traceparent: String,
}

/// What the leader found when a timer fired. The dates are in order: those that are passed over, `run`, `next`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Occur {
    /// Id of the timer.
    #[prost(string, tag = "1")]
    pub timer: String,
    /// Of the series that the dates were calculated from.
    #[prost(uint64, tag = "2")]
    pub revision: u64,
    /// How many dates are passed over.
    #[prost(message, required, tag = "3")]
    pub passed: Counts,
    /// The newest of them.
    #[prost(message, repeated, tag = "4")]
    pub not_run: Vec<NotRun>,
    /// The date that runs, unless the work before it is in the way.
    #[prost(message, optional, tag = "5")]
    pub run: Option<Date>,
    /// It is a missed date that has to run: it waits for the work before it, and those after it wait too.
    #[prost(bool, tag = "6")]
    pub catches_up: bool,
    /// Absent when there is none within ten years.
    #[prost(message, optional, tag = "7")]
    pub next: Option<Date>,
}

/// Ends a pause.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Resume {
    /// The dates of the pause count.
    #[prost(bool, tag = "1")]
    pub catch_up: bool,
}

/// Leaves out a date.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Exclude {
    /// Which.
    #[prost(message, required, tag = "1")]
    pub date: Date,
    /// Takes that back; only the name of the date is read.
    #[prost(bool, tag = "2")]
    pub undo: bool,
}

/// New zone data has changed the moment of the next date. Nothing happens if the series has changed or gone on since it was read.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Move {
    /// Id of the timer that was read.
    #[prost(string, tag = "1")]
    pub timer: String,
    /// The revision that was read.
    #[prost(uint64, tag = "2")]
    pub revision: u64,
    /// The next date now.
    #[prost(message, required, tag = "3")]
    pub next: Date,
}

/// The answer to a command.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Answer {
    /// As it is now. Absent after [`Occur`], [`Move`] and a deletion.
    #[prost(message, optional, tag = "1")]
    pub series: Option<Series>,
    /// The result of [`RunNow`].
    #[prost(message, optional, tag = "2")]
    pub run: Option<ManualRun>,
}
