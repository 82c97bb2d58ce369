//! The deadline for refunds of a payment. Payments from before feature level 4 do not store it, so for them it is
//! derived from the payment method.

use commerce_rules::payment::Payment;
use jiff::tz::{Offset, TimeZone};
use jiff::{SignedDuration, Timestamp};

use super::TOSS_PROVIDER;

/// The end of the year 9999, after which a timestamp has no JSON form. An executor may report any deadline.
const DEADLINE_MS_MAX: u64 = 253_402_300_799_999;

/// Returns the payment with `refundable_until` filled in. That stays 0 if the deadline is unknown.
pub(crate) fn with_refund_deadline_filled_in(payment: Payment) -> Payment {
    let refundable_until = match payment.refundable_until {
        0 => deadline_from_method(&payment).unwrap_or_default(),
        stored => stored.min(DEADLINE_MS_MAX),
    };
    Payment { refundable_until, ..payment }
}

/// Returns the deadline that the executors of release 0.3.0 reported for Toss Payments.
fn deadline_from_method(payment: &Payment) -> Option<u64> {
    let paid = Timestamp::from_millisecond(payment.captured_at.try_into().ok()?).ok()?;
    // Korean time, UTC+9.
    let paid = paid.to_zoned(TimeZone::fixed(Offset::constant(9)));
    let until = match (payment.provider.as_str(), payment.method.as_str()) {
        // Mobile phone billing.
        (TOSS_PROVIDER, "휴대폰") => {
            paid.last_of_month().and_then(|day| day.tomorrow()).and_then(|day| day.start_of_day())
        }
        // Bank transfer.
        (TOSS_PROVIDER, "계좌이체") => paid.checked_add(SignedDuration::from_hours(180 * 24)),
        _ => return None,
    };
    until.ok()?.timestamp().as_millisecond().try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deadline_that_was_not_stored_follows_from_the_method() {
        // 2027-02-14T00:00:00+09:00.
        let captured_at = 1_802_530_800_000;
        let day = 86_400_000;
        for (method, refundable_until, expected) in [
            ("카드", 0, 0),
            ("휴대폰", 0, captured_at + 15 * day),
            ("계좌이체", 0, captured_at + 180 * day),
            ("휴대폰", 7, 7),
            ("카드", u64::MAX, DEADLINE_MS_MAX),
        ] {
            let provider = TOSS_PROVIDER.into();
            let method = method.into();
            let payment = Payment { provider, method, captured_at, refundable_until, ..Payment::default() };
            assert_eq!(with_refund_deadline_filled_in(payment).refundable_until, expected);
        }
    }
}
