//! The time limits of one delivery: when to extend its lease, and when to stop its handler.
//!
//! The server counts a lease from dispatch, but a handler gets its whole time from its own start. An extension makes up
//! the difference. It is requested only when half of the lease has passed, so a fast handler causes no message. The
//! exception is a topic with a maximum run time, which the server has to count from the handler's start.

use std::time::Duration;

use proto::v1::Delivery;

use super::Settings;

/// The lease of a delivery that states none.
const LEASE_DEFAULT: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Lease {
    length: Duration,
    margin: Duration,
    max_run_time: Option<Duration>,
    received: Duration,
    /// The earliest time from which the server may be counting the lease.
    renewed: Duration,
    run: Option<Run>,
    /// The server still counts the maximum run time from before the handler's start.
    start_unreported: bool,
    pending: Option<Extension>,
}

#[derive(Clone, Copy, Debug)]
struct Run {
    started: Duration,
    allowed: Duration,
}

/// An extension that the server has not answered yet.
#[derive(Clone, Copy, Debug)]
struct Extension {
    requested: Duration,
    reports_start: bool,
}

impl Lease {
    pub fn new(now: Duration, delivery: &Delivery, settings: &Settings) -> Self {
        let length = delivery.lease.and_then(|lease| lease.try_into().ok()).unwrap_or(LEASE_DEFAULT);
        let max_run_time = delivery.max_run_time.and_then(|limit| Duration::try_from(limit).ok());
        Lease {
            length,
            margin: settings.lease_margin.min(length / 4),
            max_run_time: max_run_time.filter(|limit| !limit.is_zero()),
            received: now,
            renewed: now,
            run: None,
            start_unreported: false,
            pending: None,
        }
    }

    pub fn received(&self) -> Duration {
        self.received
    }

    pub fn started(&self) -> Option<Duration> {
        self.run.map(|run| run.started)
    }

    /// Records the start of the handler, and returns its deadline.
    pub fn start(&mut self, now: Duration, settings: &Settings) -> Duration {
        // The margin absorbs a very short wait.
        if now.saturating_sub(self.received) <= self.margin / 10 {
            self.renewed = now;
        } else {
            self.start_unreported = self.max_run_time.is_some();
        }
        let wanted = self.length.max(settings.extend_up_to.unwrap_or_default());
        let allowed = wanted.min(self.max_run_time.unwrap_or(Duration::MAX));
        self.run = Some(Run { started: now, allowed });
        self.needed_until().saturating_sub(self.margin)
    }

    /// Records a request for an extension, and returns its `not_started` flag.
    pub fn request_extension(&mut self, now: Duration) -> bool {
        self.pending = Some(Extension { requested: now, reports_start: self.start_unreported });
        self.run.is_none() || self.start_unreported
    }

    /// Records that the server has granted the pending extension.
    pub fn extended(&mut self) {
        if let Some(Extension { requested, reports_start }) = self.pending.take() {
            // The server counts from some time between the request and the response.
            self.renewed = self.renewed.max(requested);
            self.start_unreported &= !reports_start;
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
        let extend_at = match self.run {
            _ if self.pending.is_some() => Duration::MAX,
            Some(run) if self.start_unreported => run.started,
            _ if self.needed_until() > self.granted_until() => self.renewed.saturating_add(self.length / 2),
            _ => Duration::MAX,
        };
        extend_at.min(self.expires_at())
    }

    /// Returns the error text for work that has expired.
    pub fn expiry_error(&self) -> String {
        let lease = self.length.as_secs_f64();
        let Some(Run { allowed, .. }) = self.run else {
            return format!("no handler was free within its lease of {lease} s");
        };
        let seconds = allowed.as_secs_f64();
        if self.needed_until() > self.granted_until() {
            format!("its lease of {lease} s could not be extended in time")
        } else if Some(allowed) == self.max_run_time {
            format!("not done within the topic's maximum run time of {seconds} s")
        } else {
            format!("not done within its lease of {seconds} s")
        }
    }

    fn granted_until(&self) -> Duration {
        self.renewed.saturating_add(self.length)
    }

    /// Waiting work needs its lease for as long as it waits.
    fn needed_until(&self) -> Duration {
        self.run.map_or(Duration::MAX, |run| run.started.saturating_add(run.allowed))
    }
}
