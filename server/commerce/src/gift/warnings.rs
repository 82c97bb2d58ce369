//! Warns of a gift whose payment can no longer be refunded when the gift expires.

use domain::gift::{Gift, State};
use domain::payment::Payment;
use node::time::zones::Zones;
use node::wire::moment;
use scheduler::time::Timestamp;

use super::calendar;

/// Returns the warning for a gift that waits to be sent, if it can outlive its provider's deadline for refunds.
pub(super) fn of_refund(zones: &Zones, gift: &Gift, payment: Option<&Payment>) -> Option<String> {
    let payment = payment.filter(|payment| payment.refundable_until != 0 && gift.state() == State::Reserved)?;
    let sent = Timestamp::from_millis(gift.send_at);
    let expires_at = calendar::moments(zones, &gift.recipient().zone, gift.product(), sent).ok()?.expires_at;
    (expires_at >= payment.refundable_until).then(|| {
        let [deadline, expiry] = [payment.refundable_until, expires_at].map(|ms| moment(Timestamp::from_millis(ms)));
        format!(
            "the provider refunds this payment ({}) only until {deadline}, but the gift is valid until {expiry}; an \
             operator must pay a later refund by other means",
            payment.method
        )
    })
}
