//! The time limits of one delivery: when to extend its lease, and when to stop its handler.
//!
//! A lease is extended for as long as its handler may run, which is forever unless the handler has a *time limit*. An
//! extension is requested only when half of the lease has passed, so a fast handler causes no message.
//!
//! The server counts a lease from dispatch, but a time limit counts from the handler's start.
//!
//! An extension is requested at once if it has something to report: new progress, or a delayed start in a topic with a
//! maximum run time, which the server must count from that start. No extension gives the handler more time than it is
//! allowed.
//!
//! ```text
//! received    started       extension                 handler is dropped
//!    |-----------|--------------|-----------------------------|-margin-|
//!    |<------------------- first lease ------------------->|
//!                |<---------------- time limit ---------------->|
//! ```

use std::time::Duration;

use proto::v1::Delivery;

use super::Settings;
use super::time_limit::{self, TimeLimit};

/// The lease of a delivery that states none.
const LEASE_DEFAULT: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Lease {
    length: Duration,
    /// How long before the end of its time a handler is dropped, so that its report arrives in time.
    margin: Duration,
    time_limit: Option<TimeLimit>,
    has_max_run_time: bool,
    received_at: Duration,
    /// The earliest time from which the server may be counting the lease.
    renewed_at: Duration,
    started_at: Option<Duration>,
    /// The server still counts the maximum run time from before the handler's start.
    start_unreported: bool,
    progress_unsent: bool,
    /// The delivery is an offer, which may start only with the server's consent. The next extension asks for that.
    is_claiming_offer: bool,
    pending_extension: Option<Extension>,
}

/// An extension that the server has not answered yet.
#[derive(Clone, Copy, Debug)]
struct Extension {
    requested_at: Duration,
    reports_start: bool,
    claims_offer: bool,
}

/// The reason why a handler's time is up.
pub(super) enum Expiry {
    TimeLimit(TimeLimit),
    /// The server has not extended the lease, as during an outage.
    NotExtended {
        length: Duration,
    },
}

/// Returns the length of a delivery's lease.
pub(super) fn length(delivery: &Delivery) -> Duration {
    delivery.lease.and_then(|lease| lease.try_into().ok()).unwrap_or(LEASE_DEFAULT)
}

impl Lease {
    /// Starts tracking a delivery that has just arrived.
    pub fn new(now: Duration, delivery: &Delivery, settings: &Settings, time_limit: Option<TimeLimit>) -> Self {
        let length = length(delivery);
        Lease {
            length,
            margin: settings.lease_margin.min(length / 4),
            time_limit,
            has_max_run_time: time_limit::max_run_time(delivery).is_some(),
            received_at: now,
            renewed_at: now,
            started_at: None,
            start_unreported: false,
            progress_unsent: false,
            is_claiming_offer: false,
            pending_extension: None,
        }
    }

    pub fn received_at(&self) -> Duration {
        self.received_at
    }

    pub fn started_at(&self) -> Option<Duration> {
        self.started_at
    }

    /// Records the start of the handler, and returns its deadline if it has a time limit.
    pub fn start_and_get_deadline(&mut self, now: Duration) -> Option<Duration> {
        // After a very short wait, count the lease from now, which saves an extension. The margin covers the error.
        if now.saturating_sub(self.received_at) <= self.margin / 10 {
            self.renewed_at = now;
        } else {
            self.start_unreported = self.has_max_run_time;
        }
        self.started_at = Some(now);
        self.time_limit.map(|_| self.needed_until().saturating_sub(self.margin))
    }

    /// Returns the end of a running handler's time limit. If it has none, returns the end of its first lease.
    pub fn expected_end(&self) -> Option<Duration> {
        let run_time = self.time_limit.map_or(self.length, TimeLimit::duration);
        Some(self.started_at?.saturating_add(run_time))
    }

    pub fn begin_claiming_offer(&mut self) {
        self.is_claiming_offer = true;
    }

    pub fn is_claiming_offer(&self) -> bool {
        self.is_claiming_offer
    }

    /// Makes an extension due at once, or after the response to the pending one.
    pub fn mark_progress_unsent(&mut self) {
        self.progress_unsent = true;
    }

    /// Records a request for an extension, and returns the value for the request's `not_started` flag. That flag makes
    /// the server count the maximum run time anew.
    pub fn record_extension_request(&mut self, now: Duration) -> bool {
        self.pending_extension = Some(Extension {
            requested_at: now,
            reports_start: self.start_unreported,
            claims_offer: self.is_claiming_offer,
        });
        self.progress_unsent = false;
        self.started_at.is_none() && !self.is_claiming_offer || self.start_unreported
    }

    /// Records that the server has granted the pending extension.
    pub fn on_extended(&mut self) {
        if let Some(Extension { requested_at, reports_start, claims_offer: claims }) = self.pending_extension.take() {
            // The server counts from some time between the request and the response.
            self.renewed_at = self.renewed_at.max(requested_at);
            self.start_unreported &= !reports_start;
            self.is_claiming_offer &= !claims;
        }
    }

    /// Forgets the pending extension, when the lease moves to a new stream: the stream that carried it is gone.
    pub fn forget_pending_extension(&mut self) {
        self.pending_extension = None;
    }

    /// Returns the time by which the work must have ended.
    pub fn expires_at(&self) -> Duration {
        self.granted_until().min(self.needed_until()).saturating_sub(self.margin)
    }

    /// Returns the time of the next extension, or of the expiry if that comes first.
    pub fn next_timer_at(&self) -> Duration {
        let extend_at = match self.started_at {
            _ if self.pending_extension.is_some() => Duration::MAX,
            _ if self.is_claiming_offer => self.received_at,
            Some(started_at) if self.start_unreported || self.progress_unsent => started_at,
            _ if self.needed_until() > self.granted_until() => self.renewed_at.saturating_add(self.length / 2),
            _ => Duration::MAX,
        };
        extend_at.min(self.expires_at())
    }

    /// Returns why a handler's time is up.
    pub fn expiry(&self) -> Expiry {
        match self.time_limit {
            Some(time_limit) if self.needed_until() <= self.granted_until() => Expiry::TimeLimit(time_limit),
            _ => Expiry::NotExtended { length: self.length },
        }
    }

    fn granted_until(&self) -> Duration {
        self.renewed_at.saturating_add(self.length)
    }

    /// Returns the time until which the work needs its lease. There is no limit while it waits for a handler.
    fn needed_until(&self) -> Duration {
        match (self.started_at, self.time_limit) {
            (Some(started_at), Some(time_limit)) => started_at.saturating_add(time_limit.duration()),
            _ => Duration::MAX,
        }
    }
}
