//! The flow control of one stream.
//!
//! Each stream has an equal part of the executor's `max_in_flight`, its *base credit*. A busy stream can get further
//! credit as a *loan*: see the module `credit_loans`. *Unused* credit has been granted to the server, and *withheld*
//! credit has not been granted again yet. If there is no loan, the base credit has three parts:
//!
//! ```text
//! base credit = held deliveries + unused credit + withheld credit
//! ```

use std::time::Duration;

use proto::v1::Credit;

/// A partition that leaves its credit unused for this long has no work, so further credit goes to the others.
const IDLE_AFTER: Duration = Duration::from_millis(50);
/// A loan that is unused after this time expires.
const LOAN_DURATION: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub(super) struct CreditWindow {
    /// The deliveries that the stream may hold without a loan.
    base_credit: u32,
    /// The stream's `max_in_flight` at the server.
    max_in_flight: u32,
    /// Deliveries that have not ended.
    held_deliveries: u32,
    /// Credit that the server has not used yet, including `unsent_changes`.
    unused_credit: u32,
    /// The changes for the next `Credit` message to the server.
    unsent_changes: Credit,
    /// The time of the last delivery, or of the grant that followed it.
    last_active_at: Duration,
    /// The time at which the last loan expires. `None` once it is used up or has expired.
    loan_expires_at: Option<Duration>,
    /// The limit of the next loan, if it is above `base_credit`. It doubles with each loan that is used up before it
    /// expires.
    next_loan_max: u32,
}

impl CreditWindow {
    /// Creates the window of a stream whose first message, the hello, asks for `base_credit` deliveries.
    pub fn new(base_credit: u32) -> Self {
        CreditWindow { base_credit, max_in_flight: base_credit, ..CreditWindow::default() }
    }

    /// Accounts for the leases that the server adopted in its first message, the welcome. `unfinished` counts those
    /// among them that still need their credit.
    pub fn on_welcome(&mut self, now: Duration, adopted: usize, unfinished: usize) {
        let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        self.unused_credit = self.max_in_flight.saturating_sub(count(adopted));
        self.held_deliveries = count(unfinished);
        self.last_active_at = now;
    }

    pub fn on_delivery(&mut self, now: Duration) {
        self.unused_credit = self.unused_credit.saturating_sub(1);
        self.held_deliveries = self.held_deliveries.saturating_add(1);
        self.last_active_at = now;
        if self.unused_credit == 0 && self.loan_expires_at.take().is_some() {
            self.next_loan_max = self.next_loan_max().saturating_mul(2);
        }
    }

    /// Counts a delivery that responds to a report of occupancy.
    pub fn on_delivery_without_credit(&mut self) {
        self.held_deliveries += 1;
    }

    /// Takes back the credit of a delivery that has ended.
    pub fn on_delivery_ended(&mut self) {
        self.held_deliveries = self.held_deliveries.saturating_sub(1);
    }

    pub fn max_in_flight(&self) -> u32 {
        self.max_in_flight
    }

    pub fn unused_credit(&self) -> u32 {
        self.unused_credit
    }

    /// Returns the part of the base credit that has not been granted again. Ended work repays loans first.
    pub fn withheld_credit(&self) -> u32 {
        self.base_credit.saturating_sub(self.held_deliveries.saturating_add(self.unused_credit))
    }

    /// Returns whether the stream's deliveries take up its whole base credit, and it has no credit left.
    pub fn is_exhausted(&self) -> bool {
        self.unused_credit == 0 && self.withheld_credit() == 0
    }

    pub fn grant(&mut self, now: Duration, credit: u32) {
        if self.unused_credit == 0 {
            self.last_active_at = now;
        }
        self.unsent_changes.deliveries = self.unsent_changes.deliveries.saturating_add(credit);
        self.unused_credit = self.unused_credit.saturating_add(credit);
    }

    pub fn next_loan_max(&self) -> u32 {
        self.next_loan_max.max(self.base_credit)
    }

    /// Grants credit beyond the base credit.
    pub fn lend(&mut self, now: Duration, credit: u32) {
        self.grant(now, credit);
        self.loan_expires_at = Some(now.saturating_add(LOAN_DURATION));
    }

    /// Raises the stream's `max_in_flight` at the server.
    pub fn raise_max_in_flight(&mut self, max_in_flight: u32) {
        if max_in_flight > self.max_in_flight {
            self.max_in_flight = max_in_flight;
            self.unsent_changes.max_in_flight = max_in_flight;
        }
    }

    /// Returns the deliveries that a current loan may still bring.
    pub fn unused_loan_credit(&self) -> u32 {
        self.loan_expires_at.map_or(0, |_| self.unused_credit)
    }

    pub fn loan_expires_at(&self) -> Option<Duration> {
        self.loan_expires_at
    }

    /// Ends a loan that has expired, and withdraws the unused credit beyond the base credit.
    pub fn expire_loan(&mut self, now: Duration) {
        if self.loan_expires_at.take_if(|ends| *ends <= now).is_some() {
            let surplus = self.unused_credit.saturating_sub(self.base_credit);
            self.unused_credit -= surplus;
            self.next_loan_max = 0;
            self.unsent_changes.withdrawn += surplus;
        }
    }

    pub fn take_unsent(&mut self) -> Option<Credit> {
        Some(std::mem::take(&mut self.unsent_changes)).filter(|credit| *credit != Credit::default())
    }

    /// Returns the time from which unused credit means that the partition has no work.
    pub fn idle_at(&self) -> Option<Duration> {
        (self.unused_credit > 0).then(|| self.last_active_at.saturating_add(IDLE_AFTER))
    }

    pub fn is_idle(&self, now: Duration) -> bool {
        self.idle_at().is_some_and(|at| at <= now)
    }
}
