//! Warns of a gift whose payment can no longer be refunded when the gift expires.

use commerce_rules::gift::{Gift, State};
use commerce_rules::payment::Payment;
use node::time::zones::TimeZones;
use scheduler::time::Timestamp;

use super::expiry;
use crate::payment::with_refund_deadline_filled_in;
use crate::times::proto_time;

/// Returns the warning for a gift that waits to be sent, if it can outlive its provider's deadline for refunds.
///
/// Such a refund cannot be automatic. Mobile carriers cancel a charge only in its month, and Toss Payments refunds to a
/// bank account only for virtual accounts. A wallet is no substitute: the sender did not agree to store credit, cannot
/// pay for gifts with it, and needs an operator to get it paid out.
pub(super) fn refund_deadline_warning(zones: &TimeZones, gift: &Gift, payment: Option<&Payment>) -> Option<String> {
    let Payment { refundable_until, method, .. } = with_refund_deadline_filled_in(payment?.clone());
    let sent = Timestamp::from_millis(gift.send_at);
    let expires_at = expiry::expiry_times(zones, &gift.recipient().time_zone, gift.product(), sent).ok()?.expires_at;
    // A `refundable_until` of 0 means that no deadline is known.
    if gift.state() != State::Reserved || !(1..=expires_at).contains(&refundable_until) {
        return None;
    }

    let risk = if gift.send_at >= refundable_until {
        "the gift is sent after that, so not even a failure to send it can be refunded there".to_owned()
    } else {
        format!("the gift is valid until {}", proto_time(expires_at))
    };
    Some(format!(
        "the provider refunds this payment ({method}) only until {}, but {risk}; an operator must pay a later refund \
         by other means",
        proto_time(refundable_until)
    ))
}
