//! The limits of an account: its daily quota, and its calls within five seconds. None applies by default.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use serde::Deserialize;

const WINDOW: Duration = Duration::from_secs(5);

/// The limits of the account.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Limits {
    /// Messages left in the daily quota. The group of a call with more fails, and its messages stay at status 2000.
    pub quota: Option<usize>,
    /// The response to such a call does not show the failure yet. Only a read of the group does.
    pub fails_later: bool,
    /// The maximum number of send calls within five seconds. Further ones get 429.
    pub send_calls: Option<usize>,
    /// The maximum number of read calls within five seconds.
    pub read_calls: Option<usize>,
}

/// The limits and their use.
#[derive(Default)]
pub(super) struct Usage {
    pub(super) limits: Limits,
    sends: VecDeque<Instant>,
    reads: VecDeque<Instant>,
    /// Calls that got 429.
    pub(super) throttled: u64,
    /// Reads of the list that named no message id and no group.
    pub(super) searches: u64,
    /// The ids in reads of the list that belonged to no message.
    pub(super) unknown_ids: u64,
}

impl Usage {
    /// Counts a call, or returns the seconds until it would be admitted.
    pub(super) fn admit(&mut self, is_read: bool, now: Instant) -> Result<(), u64> {
        let (limit, calls) = match is_read {
            true => (self.limits.read_calls, &mut self.reads),
            false => (self.limits.send_calls, &mut self.sends),
        };
        let Some(limit) = limit else { return Ok(()) };
        calls.retain(|at| now < *at + WINDOW);
        if calls.len() < limit {
            calls.push_back(now);
            return Ok(());
        }
        self.throttled += 1;
        Err(calls.front().map_or(WINDOW, |first| *first + WINDOW - now).as_secs_f64().ceil() as u64)
    }

    /// Takes messages from the quota. Returns false, and takes none, if it is too small.
    pub(super) fn spend(&mut self, messages: usize) -> bool {
        let Some(quota) = &mut self.limits.quota else { return true };
        quota.checked_sub(messages).map(|left| *quota = left).is_some()
    }
}
