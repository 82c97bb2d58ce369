//! Waits for the result of the payment that a call has started.

use std::time::Duration;

use commerce_rules::payment::{Payment, PaymentState};
use node::call::CallContext;
use node::error::Error;
use node::partition::Partition;
use node::replica::record_watchers::RecordWatcher;

/// The time before the call's deadline at which waiting ends, so that the response still arrives.
const RESPONSE_MARGIN: Duration = Duration::from_millis(300);

/// Waits until the payment of a gift or an order is no longer in progress, and returns the gift or order with its
/// payment. The payment's state may be UNKNOWN, in which the customer may or may not have been charged. Near the call's
/// deadline it returns their current state: the payment continues, and a retry gets its result.
pub(crate) async fn await_payment<T>(
    partition: &Partition,
    call: CallContext,
    mut changes: RecordWatcher,
    read: impl Fn() -> Result<(T, Option<Payment>), Error>,
    is_unpaid: impl Fn(&T) -> bool,
) -> Result<(T, Option<Payment>), Error> {
    // The replica may move to another node during the wait. Its missing rows or its error would then suggest that
    // nothing happened, although the command is committed. So report an unknown outcome instead.
    let read = || {
        let current = read();
        let moved_away =
            || Error::OutcomeUnknown { reason: "the partition has left this node during the payment".into() };
        partition.member_replica_with_data().ok_or_else(moved_away).and(current)
    };
    let wait = async {
        loop {
            match read()? {
                (record, Some(payment)) if is_unpaid(&record) && payment.state() == PaymentState::InProgress => {}
                current => return Ok(current),
            }
            changes.changed().await;
        }
    };
    tokio::time::timeout(call.time_left().saturating_sub(RESPONSE_MARGIN), wait).await.unwrap_or_else(|_| read())
}
