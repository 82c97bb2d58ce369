//! Reports of the ledger's balances as of a time. A *movement* is one transfer between two accounts, and the *journal*
//! lists them. Days are in Korea's time (UTC+9).

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use business::stored;
use scheduler::overlay::decode_counter;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;

use super::{Account, KoreanDay, Movement};
use crate::base::keys;

/// The balances of the ledger, in won. `captured` is the sum of the other five.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// All money that was ever captured (collected) from payers.
    pub captured: i64,
    /// Paid for gifts that are not sent yet.
    pub held: i64,
    /// Gifts that are being sent, and refunds in flight.
    pub in_transit: i64,
    /// Gifts that their recipients have, and paid orders.
    pub delivered: i64,
    /// Refunded to the payers.
    pub refunded: i64,
    /// In the wallets of users.
    pub wallet: i64,
    /// The changes of each day, in order. Days without a movement are left out.
    pub days: Vec<DayReport>,
}

/// The net change of each account on one day, in won.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DayReport {
    pub day: KoreanDay,
    pub captured: i64,
    pub held: i64,
    pub in_transit: i64,
    pub delivered: i64,
    pub wallet: i64,
    pub refunded: i64,
}

impl DayReport {
    fn account_total_mut(&mut self, account: Account) -> Option<&mut i64> {
        match account {
            Account::Payer => Some(&mut self.captured),
            Account::Held => Some(&mut self.held),
            Account::InTransit => Some(&mut self.in_transit),
            Account::Delivered => Some(&mut self.delivered),
            Account::Refunded => Some(&mut self.refunded),
            Account::Wallet => Some(&mut self.wallet),
            Account::Unspecified => None,
        }
    }

    fn add(&mut self, account: Account, won: i64) {
        // A capture lowers the payer account, but the report shows it as the positive sum `captured`.
        let won = if account == Account::Payer { -won } else { won };
        if let Some(sum) = self.account_total_mut(account) {
            *sum = sum.saturating_add(won);
        }
    }
}

impl Report {
    /// Returns the imbalance, which is zero unless money was created or lost.
    pub fn imbalance(&self) -> i64 {
        self.captured - self.held - self.in_transit - self.delivered - self.refunded - self.wallet
    }

    /// Adds the report of another partition.
    pub fn merge(&mut self, other: Report) {
        let mut days: BTreeMap<KoreanDay, DayReport> = self.days.drain(..).map(|day| (day.day, day)).collect();
        for other_day in other.days {
            let day = days.entry(other_day.day).or_insert(DayReport { day: other_day.day, ..DayReport::default() });
            day.captured += other_day.captured;
            day.held += other_day.held;
            day.in_transit += other_day.in_transit;
            day.delivered += other_day.delivered;
            day.refunded += other_day.refunded;
            day.wallet += other_day.wallet;
        }
        *self = Report::from_days(days.into_values().collect());
    }

    fn from_days(days: Vec<DayReport>) -> Report {
        let sum = |field: fn(&DayReport) -> i64| days.iter().map(field).sum();
        Report {
            captured: sum(|day| day.captured),
            held: sum(|day| day.held),
            in_transit: sum(|day| day.in_transit),
            delivered: sum(|day| day.delivered),
            refunded: sum(|day| day.refunded),
            wallet: sum(|day| day.wallet),
            days,
        }
    }
}

/// Returns a namespace's balances in this partition, including all movements up to `as_of`. That must not be after the
/// partition's watermark.
///
/// Earlier days are read from their totals, and the last day from its movements.
pub fn report(rows: &dyn Read, namespace: &str, as_of: Timestamp) -> Result<Report, StoreError> {
    let last_day = KoreanDay::containing(as_of);
    let mut days: BTreeMap<KoreanDay, DayReport> = BTreeMap::new();
    let mut is_damaged = false;
    let first_key = keys::ledger_day_totals_start(namespace, 0);
    rows.scan(&first_key, &keys::ledger_day_totals_start(namespace, last_day.0), &mut |key, value| {
        match keys::ledger_day_total_fields(key)
            .and_then(|(day, account)| Some((KoreanDay(day), Account::try_from(i32::from(account)).ok()?)))
        {
            Some((day, account)) => {
                let entry = days.entry(day).or_insert(DayReport { day, ..DayReport::default() });
                entry.add(account, decode_counter(value));
            }
            None => is_damaged = true,
        }
        ControlFlow::Continue(())
    })?;
    let mut last_day_report = DayReport { day: last_day, ..DayReport::default() };
    let mut has_movements = false;
    let to = keys::ledger_movements_start(namespace, as_of.after(scheduler::time::Delay::from_millis(1)));
    rows.scan(&keys::ledger_movements_start(namespace, last_day.start()), &to, &mut |_, value| {
        match stored::decode::<Movement>("journal", value) {
            // An amount above the limit of a payment means that the row is damaged.
            Ok(movement) if movement.won > super::PAYMENT_WON_MAX => is_damaged = true,
            Ok(movement) => {
                let won = movement.won as i64;
                last_day_report.add(movement.from(), -won);
                last_day_report.add(movement.to(), won);
                has_movements = true;
            }
            Err(_) => is_damaged = true,
        }
        ControlFlow::Continue(())
    })?;
    if is_damaged {
        return Err(StoreError("a row of the ledger cannot be read".to_owned()));
    }
    if has_movements {
        days.insert(last_day, last_day_report);
    }
    Ok(Report::from_days(days.into_values().collect()))
}
