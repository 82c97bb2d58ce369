//! The recent bulk shifts of a namespace. A *shift* moves the due times of many triggers.
//!
//! Other bulk changes can be repeated without harm, but a shift that is previewed and applied again moves the triggers
//! twice. So shifts are remembered, and a preview reports them.
//!
//! A shift goes through the partitions in order. The first partition records its start, and the last one its end.

use bytes::Bytes;
use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};
use scheduler::time::{Delay, Timestamp};
use scheduler::upgrade::LEVEL_0_4;

use crate::base::business::{Business, CommandOutcome};
use crate::base::context::Context;
use crate::base::{keys, stored};

/// The number of shifts that a partition remembers for a namespace.
pub const SHIFTS_MAX: usize = 32;
/// How long a shift is remembered.
pub const RETENTION: Delay = Delay::from_secs(7 * 86_400);

/// One shift. It is stored, so its fields must keep their numbers and meanings.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Shift {
    /// The token of its preview, which identifies it.
    #[prost(string, tag = "1")]
    pub preview_token: String,
    /// The API's encoded `BulkChange`.
    #[prost(bytes = "bytes", tag = "2")]
    pub change: Bytes,
    /// The time at which this partition first recorded it, in milliseconds.
    #[prost(uint64, tag = "3")]
    pub recorded_at: u64,
    /// The time at which it first finished, in milliseconds.
    #[prost(uint64, optional, tag = "4")]
    pub finished_at: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct ShiftsRow {
    /// Oldest first.
    #[prost(message, repeated, tag = "1")]
    shifts: Vec<Shift>,
}

/// Records that a shift has started or finished.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Command {
    #[prost(string, tag = "1")]
    pub preview_token: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub change: Bytes,
    #[prost(bool, tag = "3")]
    pub is_finished: bool,
}

/// The business of shifts.
#[derive(Clone, Copy, Debug)]
pub struct BulkShiftBusiness;

impl Business for BulkShiftBusiness {
    const ID_IN_LOG: u32 = 20;
    const FEATURE_LEVEL: u32 = LEVEL_0_4;
    type Command = Command;
    type Answer = ();

    fn apply(cx: &mut Context, command: Command) -> Result<CommandOutcome<()>, DomainError> {
        let Command { preview_token: token, change, is_finished } = command;
        let now = cx.now().as_millis();
        let mut shifts = recent(cx, cx.namespace(), cx.now())?;
        let finished_at = is_finished.then_some(now);
        match shifts.iter_mut().find(|shift| shift.preview_token == token) {
            Some(shift) => shift.finished_at = shift.finished_at.or(finished_at),
            None => shifts.push(Shift { preview_token: token, change, recorded_at: now, finished_at }),
        }
        shifts.drain(..shifts.len().saturating_sub(SHIFTS_MAX));
        cx.put(&keys::bulk_shifts(cx.namespace()), &ShiftsRow { shifts })?;
        Ok(CommandOutcome::applied(()))
    }
}

/// Returns the shifts that a partition remembers at this time, oldest first.
pub fn recent(rows: &dyn Read, namespace: &str, now: Timestamp) -> Result<Vec<Shift>, StoreError> {
    let mut shifts =
        stored::read::<ShiftsRow>(rows, "shifts", &keys::bulk_shifts(namespace))?.unwrap_or_default().shifts;
    shifts.retain(|shift| Timestamp::from_millis(shift.recorded_at).after(RETENTION) > now);
    Ok(shifts)
}
