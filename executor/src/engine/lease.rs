//! The time limits of one delivery: when to extend its lease, and when to stop its handler.
//!
//! The server counts a lease from dispatch, but a handler gets its whole time from its own start. An extension makes up
//! the difference. It is requested only when half of the lease has passed, so a fast handler causes no message.
//!
//! An extension is requested at once if it has something to report: new progress, or a delayed start in a topic with a
//! maximum run time, which the server must count from that start. No extension gives the handler more time than it is
//! allowed.
//!
//! ```text
//! received    started       extension                 handler is dropped
//!    |-----------|--------------|-----------------------------|-margin-|
//!    |<------------------- first lease ------------------->|
//!                |<----------------- allowed run time ---------------->|
//! ```

use std::time::Duration;

use proto::v1::Delivery;

use super::Settings;

/// The lease of a delivery that states none.
const LEASE_DEFAULT: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Lease {
    length: Duration,
    /// How long before the end of its time a handler is dropped, so that its report arrives in time.
    margin: Duration,
    /// The time that the handler gets, and the setting that determines it.
    allowed_run_time: Duration,
    limit_source: TimeLimitSource,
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

#[derive(Clone, Copy, Debug)]
enum TimeLimitSource {
    Lease { renews_to_max_run_time: bool },
    ExtendUpToSetting,
    MaxRunTime,
}

/// An extension that the server has not answered yet.
#[derive(Clone, Copy, Debug)]
struct Extension {
    requested_at: Duration,
    reports_start: bool,
    claims_offer: bool,
}

/// Returns the length of a delivery's lease.
pub(super) fn length(delivery: &Delivery) -> Duration {
    delivery.lease.and_then(|lease| lease.try_into().ok()).unwrap_or(LEASE_DEFAULT)
}

impl Lease {
    /// Starts tracking a delivery that has just arrived. The handler gets the length of the lease, or
    /// `settings.extend_up_to` if that is longer. Without that setting, `renews_to_max_run_time` gives it the topic's
    /// maximum run time, which is the upper limit in every case.
    pub fn new(now: Duration, delivery: &Delivery, settings: &Settings, renews_to_max_run_time: bool) -> Self {
        let length = length(delivery);
        let max_run_time = delivery.max_run_time.and_then(|time| Duration::try_from(time).ok());
        let max_run_time = max_run_time.filter(|time| !time.is_zero());
        let extend_up_to = settings.extend_up_to.or(max_run_time.filter(|_| renews_to_max_run_time));
        let wanted_run_time = length.max(extend_up_to.unwrap_or_default());
        let (allowed_run_time, limit_source) = match max_run_time {
            Some(max_run_time) if max_run_time <= wanted_run_time => (max_run_time, TimeLimitSource::MaxRunTime),
            _ if settings.extend_up_to.is_some() => (wanted_run_time, TimeLimitSource::ExtendUpToSetting),
            _ => (length, TimeLimitSource::Lease { renews_to_max_run_time }),
        };
        Lease {
            length,
            margin: settings.lease_margin.min(length / 4),
            allowed_run_time,
            limit_source,
            has_max_run_time: max_run_time.is_some(),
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

    /// Records the start of the handler, and returns its deadline.
    pub fn start_and_get_deadline(&mut self, now: Duration) -> Duration {
        // After a very short wait, count the lease from now, which saves an extension. The margin covers the error.
        if now.saturating_sub(self.received_at) <= self.margin / 10 {
            self.renewed_at = now;
        } else {
            self.start_unreported = self.has_max_run_time;
        }
        self.started_at = Some(now);
        self.needed_until().saturating_sub(self.margin)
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

    /// Returns the error text for a handler whose time is up.
    pub fn expiry_error(&self) -> String {
        let lease = self.length.as_secs_f64();
        let allowed_s = self.allowed_run_time.as_secs_f64();
        if self.needed_until() > self.granted_until() {
            return format!("its lease of {lease} s could not be extended in time");
        }
        let option = "--extend-leases (extend_leases in Rust)";
        match self.limit_source {
            TimeLimitSource::MaxRunTime => format!("not done within the topic's maximum run time of {allowed_s} s"),
            TimeLimitSource::ExtendUpToSetting => {
                format!("not done within {allowed_s} s; to allow more, raise {option}")
            }
            TimeLimitSource::Lease { renews_to_max_run_time } => {
                let alternative = if renews_to_max_run_time { " or set the topic's maximum run time" } else { "" };
                format!("not done within its lease of {lease} s; to allow more, use {option}{alternative}")
            }
        }
    }

    fn granted_until(&self) -> Duration {
        self.renewed_at.saturating_add(self.length)
    }

    /// Returns the time until which the work needs its lease. There is no limit while it waits for a handler.
    fn needed_until(&self) -> Duration {
        self.started_at.map_or(Duration::MAX, |started_at| started_at.saturating_add(self.allowed_run_time))
    }
}
