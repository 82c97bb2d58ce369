//! The accounts and days of the ledger. Money is *captured* when the payment provider collects it from the payer.

use scheduler::time::Timestamp;

/// Ledger days begin at midnight in Korea, this long before those of UTC. Korea has had this offset since 1988.
const KOREA_OFFSET_MS: u64 = 9 * 3_600_000;
const DAY_MS: u64 = 86_400_000;

/// An account of the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum Account {
    /// Never stored.
    Unspecified = 0,
    /// The payers. Money leaves this account when it is captured.
    Payer = 1,
    /// Captured, and the gift is not sent yet.
    Held = 2,
    /// The gift is being sent, or a refund is in flight.
    InTransit = 3,
    /// The recipient has the gift, or the buyer has the order's vouchers.
    Delivered = 4,
    /// Refunded to the payer.
    Refunded = 5,
    /// In the wallet of a user.
    Wallet = 6,
}

impl Account {
    pub const ALL: [Account; 6] =
        [Account::Payer, Account::Held, Account::InTransit, Account::Delivered, Account::Refunded, Account::Wallet];
}

/// A day of the ledger, counted from 1970-01-01, in Korea's time (UTC+9).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KoreanDay(pub u32);

impl KoreanDay {
    /// Returns the day of a timestamp.
    pub fn containing(time: Timestamp) -> KoreanDay {
        // Timestamps end in the year 10000, which is within 32 bits of days.
        KoreanDay(u32::try_from(time.as_millis().saturating_add(KOREA_OFFSET_MS) / DAY_MS).unwrap_or(u32::MAX))
    }

    /// Returns the first timestamp of the day. For day 0, which begins before the epoch, that is the epoch.
    pub fn start(self) -> Timestamp {
        Timestamp::from_millis((u64::from(self.0) * DAY_MS).saturating_sub(KOREA_OFFSET_MS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_begin_at_midnight_in_korea() {
        // 2027-02-13T15:00:00Z is 2027-02-14T00:00:00+09:00.
        let midnight = Timestamp::from_millis(1_802_530_800_000);
        assert_eq!(KoreanDay::containing(midnight).start(), midnight);
        assert_eq!(
            KoreanDay::containing(Timestamp::from_millis(midnight.as_millis() - 1)).0 + 1,
            KoreanDay::containing(midnight).0
        );
        assert_eq!(KoreanDay(0).start(), Timestamp::MIN);
    }
}
