//! The time limits of one delivery: when to extend its lease, and when to stop its handler.
//!
//! The server counts a lease from dispatch, but a handler gets its whole time from its own start. An extension makes up
//! the difference. It is requested only when half of the lease has passed, so a fast handler causes no message. The
//! exception is a topic with a maximum run time, which the server has to count from the handler's start. New
//! progress also causes an extension, which carries it. No extension gives the handler more time than it is allowed.

use std::time::Duration;

use proto::v1::Delivery;

use super::Settings;

/// The lease of a delivery that states none.
const LEASE_DEFAULT: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Lease {
    length: Duration,
    margin: Duration,
    /// The time that the handler gets, and the setting that determines it.
    allowed: Duration,
    limit: Limit,
    has_max_run_time: bool,
    received: Duration,
    /// The earliest time from which the server may be counting the lease.
    renewed: Duration,
    started: Option<Duration>,
    /// The server still counts the maximum run time from before the handler's start.
    start_unreported: bool,
    progress_unsent: bool,
    /// The next extension claims the offer. The handler starts when that is granted.
    is_claiming: bool,
    pending: Option<Extension>,
}

#[derive(Clone, Copy, Debug)]
enum Limit {
    Lease { renews_to_max_run_time: bool },
    Extension,
    MaxRunTime,
}

/// An extension that the server has not answered yet.
#[derive(Clone, Copy, Debug)]
struct Extension {
    requested: Duration,
    reports_start: bool,
    claims: bool,
}

/// Returns the length of a delivery's lease.
pub(super) fn length(delivery: &Delivery) -> Duration {
    delivery.lease.and_then(|lease| lease.try_into().ok()).unwrap_or(LEASE_DEFAULT)
}

impl Lease {
    pub fn new(now: Duration, delivery: &Delivery, settings: &Settings, renews_to_max_run_time: bool) -> Self {
        let length = length(delivery);
        let max_run_time = delivery.max_run_time.and_then(|limit| Duration::try_from(limit).ok());
        let max_run_time = max_run_time.filter(|limit| !limit.is_zero());
        let extended = settings.extend_up_to.or(max_run_time.filter(|_| renews_to_max_run_time));
        let wanted = length.max(extended.unwrap_or_default());
        let (allowed, limit) = match max_run_time {
            Some(max_run_time) if max_run_time <= wanted => (max_run_time, Limit::MaxRunTime),
            _ if settings.extend_up_to.is_some() => (wanted, Limit::Extension),
            _ => (length, Limit::Lease { renews_to_max_run_time }),
        };
        Lease {
            length,
            margin: settings.lease_margin.min(length / 4),
            allowed,
            limit,
            has_max_run_time: max_run_time.is_some(),
            received: now,
            renewed: now,
            started: None,
            start_unreported: false,
            progress_unsent: false,
            is_claiming: false,
            pending: None,
        }
    }

    pub fn received(&self) -> Duration {
        self.received
    }

    pub fn started(&self) -> Option<Duration> {
        self.started
    }

    /// Records the start of the handler, and returns its deadline.
    pub fn start(&mut self, now: Duration) -> Duration {
        // The margin absorbs a very short wait.
        if now.saturating_sub(self.received) <= self.margin / 10 {
            self.renewed = now;
        } else {
            self.start_unreported = self.has_max_run_time;
        }
        self.started = Some(now);
        self.needed_until().saturating_sub(self.margin)
    }

    pub fn claim(&mut self) {
        self.is_claiming = true;
    }

    pub fn is_claiming(&self) -> bool {
        self.is_claiming
    }

    /// Makes an extension due at once, or after the response to the pending one.
    pub fn progressed(&mut self) {
        self.progress_unsent = true;
    }

    /// Records a request for an extension, and returns its `not_started` flag.
    pub fn request_extension(&mut self, now: Duration) -> bool {
        self.pending =
            Some(Extension { requested: now, reports_start: self.start_unreported, claims: self.is_claiming });
        self.progress_unsent = false;
        self.started.is_none() && !self.is_claiming || self.start_unreported
    }

    /// Records that the server has granted the pending extension.
    pub fn extended(&mut self) {
        if let Some(Extension { requested, reports_start, claims }) = self.pending.take() {
            // The server counts from some time between the request and the response.
            self.renewed = self.renewed.max(requested);
            self.start_unreported &= !reports_start;
            self.is_claiming &= !claims;
        }
    }

    /// Forgets the pending extension: the stream that carried it is gone.
    pub fn adopted(&mut self) {
        self.pending = None;
    }

    /// Returns the time by which the work must have ended.
    pub fn expires_at(&self) -> Duration {
        self.granted_until().min(self.needed_until()).saturating_sub(self.margin)
    }

    /// Returns the time of the next extension, or of the expiry if that comes first.
    pub fn next_timer(&self) -> Duration {
        let extend_at = match self.started {
            _ if self.pending.is_some() => Duration::MAX,
            _ if self.is_claiming => self.received,
            Some(started) if self.start_unreported || self.progress_unsent => started,
            _ if self.needed_until() > self.granted_until() => self.renewed.saturating_add(self.length / 2),
            _ => Duration::MAX,
        };
        extend_at.min(self.expires_at())
    }

    /// Returns the error text for work that has expired.
    pub fn expiry_error(&self) -> String {
        let (lease, allowed) = (self.length.as_secs_f64(), self.allowed.as_secs_f64());
        if self.started.is_none() {
            return format!("no handler was free within its lease of {lease} s");
        }
        if self.needed_until() > self.granted_until() {
            return format!("its lease of {lease} s could not be extended in time");
        }
        let option = "--extend-leases (extend_leases in Rust)";
        match self.limit {
            Limit::MaxRunTime => format!("not done within the topic's maximum run time of {allowed} s"),
            Limit::Extension => format!("not done within {allowed} s; to allow more, raise {option}"),
            Limit::Lease { renews_to_max_run_time } => {
                let or = if renews_to_max_run_time { " or set the topic's maximum run time" } else { "" };
                format!("not done within its lease of {lease} s; to allow more, use {option}{or}")
            }
        }
    }

    fn granted_until(&self) -> Duration {
        self.renewed.saturating_add(self.length)
    }

    /// Waiting work needs its lease for as long as it waits.
    fn needed_until(&self) -> Duration {
        self.started.map_or(Duration::MAX, |started| started.saturating_add(self.allowed))
    }
}
