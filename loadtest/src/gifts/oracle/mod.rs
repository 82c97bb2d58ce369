//! The oracle for gifts. It follows the progress of a run, and at the end passes its history to the gift checkers.
//!
//! It is independent of the product. Gift numbers, prices and phone numbers are generated here, and messages are
//! reported by the providers' process with the machine's time. Unlike the checkers, it requires that every due gift is
//! sent: a run has no fault that excuses a refund.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use checkers::gifts::history::{Answer, Call, FinalGift, Kind, Message, Outcome, Request, State};
use checkers::gifts::{About, Options, issued};
use fakes::toss::Ledger;
use proto::gift::v1::GiftState;
use proto::payment::v1::ReconcileResponse;
use rig::record;

use super::fixtures;
use crate::measure::histogram::Times;

/// The template id of the gift message, as configured in the executors.
pub const GIFT: &str = "gift";
/// The template id of the sender's notification that the gift is reserved.
pub const RESERVED: &str = "reserved";
/// The template id of the sender's notification that the gift was sent.
pub const SENT: &str = "sent";
/// The maximum number of the checkers' violations in a report.
const VIOLATIONS_MAX: usize = 10;

/// The observations about one gift.
#[derive(Clone, Debug, Default)]
struct Fate {
    /// Whether the reservation was acknowledged.
    reserved: bool,
    /// Whether it is due within the run.
    due: bool,
    /// The state from the last read.
    state: GiftState,
    /// Whether it was sent before its due time.
    early: bool,
    /// The time and the digest of the link of each message on the recipient's phone.
    messages: Vec<(i64, Option<u64>)>,
    /// The digest of the code that the recipient saw.
    code: Option<u64>,
    /// Whether each notification is on the sender's phone.
    notified_reserved: bool,
    notified_sent: bool,
    /// The templates of the other messages on the sender's phone. A text message has its title instead.
    other_notifications: Vec<String>,
}

/// The counts of a run so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Acknowledged reservations.
    pub reserved: u64,
    /// Acknowledged reservations that are due within the run.
    pub due: u64,
    /// Gifts whose message has arrived.
    pub arrived: u64,
    /// The first notifications of each kind, and all further ones.
    pub notified_reserved: u64,
    pub notified_sent: u64,
    pub notified_twice: u64,
}

/// The observations about all gifts of a run.
#[derive(Debug, Default)]
pub struct Gifts {
    pub progress: Progress,
    /// The sampled links, by gift number. They are opened at the end.
    pub links: BTreeMap<u64, String>,
    /// The reservations that failed for good or whose outcome is unknown, by reason.
    pub errors: BTreeMap<String, u64>,
    /// The retried attempts, by reason.
    pub retries: BTreeMap<String, u64>,
    /// The latencies of reservations, from the request to RESERVED.
    pub latency: Times,
    /// The times from the due time until the provider had the message.
    pub lateness: Times,
    /// The times from the due time until the gift was SENT in the log.
    pub sent_after: Times,
    /// The times from a gift's message until its sender was notified.
    pub notified_after: Times,
    /// The descriptions of violations.
    pub findings: Vec<String>,
    /// The due time by the machine's clock. While it is unknown, every gift message counts as early.
    pub due_us: Option<i64>,
    /// The start of every gift's id.
    prefix: String,
    fates: Vec<Fate>,
    /// The link of one in this many gifts is kept.
    sample: u64,
    /// Messages and reads of gifts that the run did not reserve.
    unknown: u64,
    last_message_us: i64,
    last_sent_ms: i64,
}

/// The final counts of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Reserved gifts that ended correctly: sent once and not early, or still RESERVED if they are due later.
    pub ok: u64,
    /// Reserved gifts that are neither sent nor waiting for a later due time.
    pub lost: u64,
    /// Gift messages beyond the first of each gift, missing and second links, and shared codes.
    pub duplicates: u64,
    /// Gifts that were sent before their due time.
    pub early: u64,
    /// Messages and reads of unknown gifts, and sent gifts that are due later.
    pub contradicted: u64,
    /// The sum of the differences between the cluster's ledger, the provider's, and the prices of the gifts.
    pub differing_won: u64,
}

impl Gifts {
    /// Creates an oracle that keeps the links of about `sample` of the `expected` gifts.
    #[must_use]
    pub fn new(prefix: &str, expected: u64, sample: u64) -> Self {
        Self { prefix: prefix.to_owned(), sample: (expected / sample.max(1)).max(1), ..Self::default() }
    }

    /// Returns the number of attempted reservations.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.fates.len() as u64
    }

    /// Registers a gift before its reservation, and returns its number. `due` is whether it is due within the run.
    pub fn ask(&mut self, due: bool) -> u64 {
        self.fates.push(Fate { due, ..Fate::default() });
        self.count() - 1
    }

    /// Records an acknowledged reservation. A latency of `None` is left out of the measurement.
    pub fn reserve(&mut self, number: u64, latency_us: Option<i64>) {
        let Some(fate) = self.fates.get_mut(number as usize).filter(|fate| !fate.reserved) else { return };
        fate.reserved = true;
        self.progress.reserved += 1;
        self.progress.due += u64::from(fate.due);
        if let Some(us) = latency_us {
            self.latency.add_us(us);
        }
    }

    /// Records a reservation that failed for good, or whose outcome is unknown.
    pub fn fail(&mut self, reason: &str) {
        *self.errors.entry(reason.to_owned()).or_default() += 1;
    }

    /// Records a failed attempt that will be retried.
    pub fn retry(&mut self, reason: &str) {
        *self.retries.entry(reason.to_owned()).or_default() += 1;
    }

    /// Records a message that arrived on a phone.
    pub fn record(&mut self, at_us: i64, to: &str, template: &str, link: &str) {
        // Recipients get no notifications in a run. A text message has no template, but it is their gift too.
        let template = if fixtures::number_of_recipient(to).is_some() { GIFT } else { template };
        let number = match template {
            GIFT => fixtures::number_of_recipient(to),
            RESERVED | SENT => fixtures::number_of_sender(to),
            _ => return self.record_other_notification(to, template),
        };
        let Some((number, fate)) = number.and_then(|number| Some((number, self.fates.get_mut(number as usize)?)))
        else {
            self.unknown += 1;
            return;
        };
        if template != GIFT {
            let (is_notified, count) = match template {
                RESERVED => (&mut fate.notified_reserved, &mut self.progress.notified_reserved),
                _ => (&mut fate.notified_sent, &mut self.progress.notified_sent),
            };
            let is_repeated = std::mem::replace(is_notified, true);
            *count += u64::from(!is_repeated);
            self.progress.notified_twice += u64::from(is_repeated);
            if let Some((sent_us, _)) = fate.messages.first().filter(|_| template == SENT && !is_repeated) {
                self.notified_after.add_us(at_us - sent_us);
            }
            return;
        }
        fate.early |= self.due_us.is_none_or(|due_us| at_us < due_us);
        fate.messages.push((at_us, (!link.is_empty()).then(|| record::digest(link))));
        if fate.messages.len() == 1 {
            self.progress.arrived += 1;
            self.last_message_us = self.last_message_us.max(at_us);
            if let Some(due_us) = self.due_us {
                self.lateness.add_us(at_us - due_us);
            }
            if number.is_multiple_of(self.sample) {
                self.links.insert(number, link.to_owned());
            }
        }
    }

    /// Records a notification that is not measured, and counts it only if it is a repeat.
    fn record_other_notification(&mut self, to: &str, template: &str) {
        let Some(number) = fixtures::number_of_sender(to) else { return };
        let Some(fate) = self.fates.get_mut(number as usize) else { return };
        if fate.other_notifications.iter().any(|earlier| earlier == template) {
            self.progress.notified_twice += 1;
        } else {
            fate.other_notifications.push(template.to_owned());
        }
    }

    /// Records a read of a gift. `sent_after_ms` is the replicated time from its due time until it was SENT.
    pub fn find(&mut self, number: u64, state: GiftState, sent_after_ms: Option<i64>) {
        let Some(fate) = self.fates.get_mut(number as usize) else {
            self.unknown += 1;
            return;
        };
        let is_first = fate.state != GiftState::Sent && state == GiftState::Sent;
        fate.state = state;
        if let (true, Some(after_ms)) = (is_first, sent_after_ms) {
            fate.early |= after_ms < 0;
            self.sent_after.add_us(after_ms * 1_000);
            self.last_sent_ms = self.last_sent_ms.max(after_ms);
        }
    }

    /// Records the code that a gift's recipient saw.
    pub fn see_code(&mut self, number: u64, code: &str) {
        self.fates[number as usize].code = Some(record::digest(code));
    }

    /// Counts the reserved, due gifts whose message has not arrived.
    #[must_use]
    pub fn outstanding(&self) -> u64 {
        self.progress.due.saturating_sub(self.progress.arrived)
    }

    /// Returns the numbers of the gifts whose state may still change during the run.
    #[must_use]
    pub fn unsettled(&self) -> Vec<u64> {
        let waits = |fate: &Fate| match fate.state {
            GiftState::Sent | GiftState::Refunded => false,
            GiftState::Reserved => fate.due,
            // No read has found it. That is final unless its reservation was acknowledged.
            GiftState::Unspecified => fate.reserved,
            _ => true,
        };
        (0..).zip(&self.fates).filter(|(_, fate)| waits(fate)).map(|(number, _)| number).collect()
    }

    /// Returns the seconds from the due time to the last message, and to the last gift that became SENT in the log.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "some seconds")]
    pub fn drained_s(&self) -> (f64, f64) {
        let message_us = self.due_us.map_or(0, |due_us| self.last_message_us - due_us);
        (message_us.max(0) as f64 / 1e6, self.last_sent_ms as f64 / 1e3)
    }

    /// Runs the checkers against both ledgers, adds their violations to the findings, and returns the final counts.
    pub fn judge(&mut self, ours: &ReconcileResponse, theirs: &Ledger) -> Tally {
        let end_ms = self.due_us.unwrap_or_default() / 1_000;
        let mut history = record::money(ours, theirs);
        let mut tally = Tally { contradicted: self.unknown, ..Tally::default() };
        let mut won_by_state: BTreeMap<GiftState, i64> = BTreeMap::new();
        for (number, fate) in (0..).zip(&self.fates) {
            fate.add_to(&mut history, &fixtures::id(&self.prefix, number), fixtures::price(number), end_ms);
            fate.count_in(&mut tally);
            *won_by_state.entry(fate.state).or_default() += fixtures::price(number).cast_signed();
        }
        tally.duplicates += issued::check(&About::all(&history)).len() as u64;
        let (books, price) = (history.books, |state| won_by_state.get(&state).copied().unwrap_or_default());
        for (amount, in_cluster, expected) in [
            ("captured, and the provider's", books.captured, theirs.captured_won.cast_signed()),
            ("refunded, and the provider's", books.refunded, theirs.refunded_won.cast_signed()),
            ("delivered, and the price of the sent gifts", books.delivered, price(GiftState::Sent)),
            ("held, and the price of the waiting gifts", books.held, price(GiftState::Reserved)),
            ("refunded, and the price of the refunded gifts", books.refunded, price(GiftState::Refunded)),
            ("in transit", books.in_transit, 0),
            ("imbalance", ours.difference_won, 0),
        ] {
            if in_cluster != expected {
                tally.differing_won += in_cluster.abs_diff(expected);
                self.findings.push(format!("the ledgers differ ({amount}): {in_cluster} won, expected {expected}"));
            }
        }
        let violations = checkers::gifts::check(&history, &Options { end_ms, clock_error_us: 0 });
        self.findings.extend(violations.iter().take(VIOLATIONS_MAX).map(ToString::to_string));
        tally
    }
}

impl Fate {
    fn count_in(&self, tally: &mut Tally) {
        let (arrivals, has_links) = (self.messages.len() as u64, self.messages.iter().all(|(_, link)| link.is_some()));
        let is_lost =
            if self.due { arrivals == 0 || self.state != GiftState::Sent } else { self.state != GiftState::Reserved };
        let is_well = !is_lost && arrivals == u64::from(self.due) && !self.early && has_links;
        tally.ok += u64::from(self.reserved && is_well);
        tally.lost += u64::from(self.reserved && is_lost);
        tally.duplicates += arrivals.saturating_sub(1) + u64::from(!has_links);
        tally.early += u64::from(self.early);
        tally.contradicted += u64::from(!self.due && arrivals > 0);
    }

    /// Adds the gift's records to a history that ends at the due time.
    fn add_to(&self, history: &mut checkers::gifts::history::Gifts, id: &str, won: u64, end_ms: i64) {
        let (gift, state, send_at_ms) = (record::key(id), record::state(self.state), end_ms + i64::from(!self.due));
        let call = |request, state, code| {
            let outcome = Outcome::Done(Answer { state, log_index: 0, replayed: false, code });
            Call { client: 0, gift: gift.clone(), request, invoked_us: 0, returned_us: Some(0), outcome }
        };
        history.calls.extend(self.reserved.then(|| call(Request::Reserve { won, send_at_ms }, State::Reserved, None)));
        history.calls.extend(self.code.map(|code| call(Request::Accept { link: 0 }, State::Accepted, Some(code))));
        history.messages.extend(self.messages.iter().map(|&(at_us, link)| Message {
            gift: gift.clone(),
            kind: Kind::Gift,
            channel: String::new(),
            link,
            key: String::new(),
            delivered: true,
            at_us,
        }));
        history.at_end.push(FinalGift {
            gift,
            state,
            captured_won: if matches!(state, State::Absent | State::PendingPayment | State::Failed) { 0 } else { won },
            send_at_ms,
            transferred: false,
            expired: false,
            attention: false,
            by_sender: false,
            shop: String::new(),
        });
    }
}
