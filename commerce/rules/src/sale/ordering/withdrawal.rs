//! Finds the payment that a leader tries to withdraw when an order's *hold*, its time to pay, ends.
//!
//! If no executor has received the payment's trigger, the provider was never called. The payment can then be
//! *withdrawn*: deleted, so that the order fails and its units are free. Only the leader's dispatcher knows what it has
//! delivered, so apply cannot decide this.

use business::stored;
use scheduler::dispatcher::Withdrawal;
use scheduler::read;
use scheduler::store::{Read, StoreError};

use crate::base::triggers::{self, Purpose};
use crate::payment::{self, Outcome, Payment, SettlePayment};

/// Returns the withdrawal to pass to the dispatcher before the internal trigger `trigger_id` is completed. There is one
/// if the trigger ends the hold of an order whose payment still waits for the result of its first *confirmation*, the
/// call to the provider that captures the money.
pub fn find_capture_trigger_to_withdraw(
    rows: &dyn Read,
    namespace: &str,
    trigger_id: &str,
) -> Result<Option<Withdrawal>, StoreError> {
    let Some(parsed_id) = triggers::parse_id(trigger_id).filter(|parsed_id| parsed_id.purpose == Purpose::EndOrderHold)
    else {
        return Ok(None);
    };
    // The subject is the order, and its payment is stored under the same id.
    let Some(payment) = payment::get(rows, namespace, &parsed_id.subject)?.filter(Payment::awaits_first_confirmation)
    else {
        return Ok(None);
    };
    let Some(confirm_trigger) = read::get_trigger(rows, namespace, &payment.confirm_or_query_trigger_id)? else {
        return Ok(None);
    };
    // `NotReached` reports that the provider was never called.
    let settle = SettlePayment { payment: payment.id, outcome: Outcome::NotReached.into(), ..SettlePayment::default() };
    let business = stored::encode_command(SettlePayment::COMMAND_FIELD_NUMBER, &settle).into();
    Ok(Some(Withdrawal {
        namespace: namespace.to_owned(),
        id: payment.confirm_or_query_trigger_id,
        generation: confirm_trigger.generation,
        business_command: business,
    }))
}
