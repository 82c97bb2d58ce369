//! Chooses the command that records a refund which the provider has made and the ledger lacks.
//!
//! This happens after a restore from backup, or after a manual refund at the provider. The ledger records only refunds
//! that the cluster requests itself. So the advice is a command that is allowed in the state of the gift or order, and
//! refunds exactly the missing amount. The executor then finds the provider's balance already reduced, and completes
//! the refund without paying twice.

use client::Client;
use proto::gift::v1::{GetGiftRequest, Gift, GiftState};
use proto::payment::v1::{Payment, PaymentState, RefundState};
use proto::sale::v1::{GetOrderRequest, Order, QuoteCancelRequest};

use crate::common::failure::{Failure, none_if_not_found};

const LOOK_UP_ADVICE: &str = "look it up at the provider: it was refunded there manually";
const FINISH_PAYMENT_ADVICE: &str = "resume payment.confirm and payment.query, and compare again";
/// The part of an event's text that `payment resolve-refund` stores after the operator's name.
const MANUAL_REFUND_EVENT: &str = " gave the money back";
/// The shell inserts the operator's name.
const OPERATOR_OPTION: &str = "--operator \"$USER\"";

/// Returns what to do about a payment of which the provider has refunded `refunded_won`, or `None` if executors will
/// record that by themselves.
pub async fn missing_refund_advice(
    client: &Client,
    namespace: &str,
    payment: &Payment,
    refunded_won: u64,
) -> Result<Option<String>, Failure> {
    let missing_refund = MissingRefund { namespace, payment, provider_refunded_won: refunded_won };
    let to_failure = |error| Failure::from(error).with_prefix(&payment.id);
    let order = match find_purchase(client, &payment.id).await? {
        Purchase::Gift(gift) => return Ok(missing_refund.gift_advice(gift.state())),
        Purchase::Order(order) => order,
        Purchase::Deleted => return Ok(Some(LOOK_UP_ADVICE.to_owned())),
    };
    let cancel_options = match missing_refund.missing_won(&order) {
        0 => None,
        won => matching_cancel_options(client, &order, won).await.map_err(to_failure)?,
    };
    Ok(missing_refund.order_advice(&order, cancel_options))
}

/// Returns whether an operator has recorded a refund of this payment, which the provider then may not know.
pub async fn was_refunded_manually(client: &Client, payment: &Payment) -> Result<bool, Failure> {
    if payment.refunded_manually {
        return Ok(true);
    }
    // Before release 0.4.0, only the history recorded it.
    Ok(match find_purchase(client, &payment.id).await? {
        Purchase::Gift(gift) => gift.events.iter().any(|event| event.what.contains(MANUAL_REFUND_EVENT)),
        Purchase::Order(order) => order.events.iter().any(|event| event.what.contains(MANUAL_REFUND_EVENT)),
        Purchase::Deleted => false,
    })
}

/// The gift or order to which a payment belongs.
enum Purchase {
    Gift(Box<Gift>),
    Order(Box<Order>),
    /// Its retention has ended, and only the ledger remembers the payment.
    Deleted,
}

async fn find_purchase(client: &Client, payment_id: &str) -> Result<Purchase, Failure> {
    // The id of an order's payment is `SALE=ORDER`. A gift's payment has the id of the gift.
    let result = if let Some((sale, order)) = payment_id.split_once('=') {
        let request = GetOrderRequest { sale_id: sale.into(), order_id: order.into(), ..Default::default() };
        client.send(request).await.map(|result| Purchase::Order(Box::new(result.order.unwrap_or_default())))
    } else {
        let request = GetGiftRequest { gift_id: payment_id.into(), ..Default::default() };
        client.get_gift(request).await.map(|gift| Purchase::Gift(Box::new(gift)))
    };
    Ok(none_if_not_found(result)
        .map_err(|error| Failure::from(error).with_prefix(payment_id))?
        .unwrap_or(Purchase::Deleted))
}

/// Returns the options of an `order cancel` that would refund exactly this amount now.
async fn matching_cancel_options(client: &Client, order: &Order, won: u64) -> Result<Option<String>, client::Error> {
    // `in_full` ignores the cancellation terms, and refunds the whole price.
    for in_full in [false, true] {
        // 0 selects all units that are left.
        for units in 0..order.units - order.cancelled_units {
            let sale_id = order.sale_id.clone();
            let order_id = order.id.clone();
            match client.send(QuoteCancelRequest { sale_id, order_id, units, in_full, ..Default::default() }).await {
                Ok(quote) if quote.refund_won == won => {
                    let units = if units == 0 { String::new() } else { format!("--units {units} ") };
                    return Ok(Some(format!("{units}{}--expect {won}", if in_full { "--in-full " } else { "" })));
                }
                Err(error) if error.is_retryable() || error.reason().is_none() => return Err(error),
                _ => {}
            }
        }
    }
    Ok(None)
}

/// A payment of which the provider has refunded more than the ledger shows.
struct MissingRefund<'a> {
    namespace: &'a str,
    payment: &'a Payment,
    provider_refunded_won: u64,
}

impl MissingRefund<'_> {
    fn gift_advice(&self, state: GiftState) -> Option<String> {
        let id = [self.payment.id.as_str()];
        match state {
            _ if self.has_open_refund() => self.open_refund_advice(self.payment.captured_won),
            // The cluster never refunds a part of a gift.
            _ if self.provider_refunded_won < self.payment.amount_won => Some(LOOK_UP_ADVICE.to_owned()),
            GiftState::Sent | GiftState::Accepted => Some(self.command_line("gift refund", "--reason restore", &id)),
            GiftState::PendingPayment | GiftState::Reserved | GiftState::Sending | GiftState::SendUnknown => {
                Some(self.command_line("gift cancel", "--reason restore", &id))
            }
            _ => Some(LOOK_UP_ADVICE.to_owned()),
        }
    }

    /// Returns the advice for an order. `cancel_options` are those of an `order cancel` that refunds exactly the
    /// missing amount, if there is one.
    fn order_advice(&self, order: &Order, cancel_options: Option<String>) -> Option<String> {
        if matches!(self.payment.state(), PaymentState::InProgress | PaymentState::Unknown) {
            return Some(FINISH_PAYMENT_ADVICE.to_owned());
        }
        let won = self.missing_won(order);
        if won == 0 {
            return self.open_refund_advice(self.requested_refunds_won(order));
        }
        // With this id, a second run of the command changes nothing.
        let request_id = format!("restore-{}", self.provider_refunded_won);
        let ids = [order.sale_id.as_str(), &order.id];
        if let Some(options) = cancel_options {
            return Some(self.command_line(
                "order cancel",
                &format!("{options} --request-id {request_id} --reason restore"),
                &ids,
            ));
        }
        let has_several_gift_cards = order.units > 1 && order.vouchers.iter().any(|voucher| voucher.value_won > 0);
        let voucher_option = if has_several_gift_cards { " --voucher NUMBER" } else { "" };
        let options = format!("--amount {won}{voucher_option} --id {request_id} --reason restore {OPERATOR_OPTION}");
        let refund = self.command_line("order refund", &options, &ids);
        Some(match order.cancelled_units < order.units {
            true => format!("repeat its cancellation and compare again; if it had none: {refund}"),
            false => refund,
        })
    }

    /// Returns the sum of an order's refunds, including those that are not complete.
    fn requested_refunds_won(&self, order: &Order) -> u64 {
        // An order without vouchers was never completed. If its money was captured anyway, too late or with the wrong
        // amount, all of it is refunded, and `order.refund_won` does not count that.
        if order.vouchers.is_empty() { self.payment.captured_won } else { order.refund_won }
    }

    fn missing_won(&self, order: &Order) -> u64 {
        self.provider_refunded_won.saturating_sub(self.requested_refunds_won(order))
    }

    fn has_open_refund(&self) -> bool {
        matches!(self.payment.refund(), RefundState::Requested | RefundState::Failed)
    }

    /// Returns the advice for a payment whose refunds the ledger already owes. Returns `None` unless the refund has
    /// failed, because executors complete it.
    fn open_refund_advice(&self, owed_won: u64) -> Option<String> {
        let id = [self.payment.id.as_str()];
        (self.payment.refund() == RefundState::Failed).then(|| match self.provider_refunded_won >= owed_won {
            true => {
                let resolve =
                    self.command_line("payment resolve-refund", &format!("--note restore {OPERATOR_OPTION}"), &id);
                format!("already paid, so pay nothing: {resolve}")
            }
            false => self.command_line("payment retry-refund", OPERATOR_OPTION, &id),
        })
    }

    /// Formats a command line. Ids need no quotes, but one may look like an option.
    fn command_line(&self, name: &str, options: &str, ids: &[&str]) -> String {
        let namespace = match self.namespace {
            "" | "default" => String::new(),
            namespace => format!(" --namespace={namespace}"),
        };
        match ids.iter().any(|id| id.starts_with('-')) {
            true => format!("bosingak {name} {options}{namespace} -- {}", ids.join(" ")),
            false => format!("bosingak {name} {} {options}{namespace}", ids.join(" ")),
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::sale::v1::Voucher;

    use super::*;

    fn payment(id: &str, refund: RefundState) -> Payment {
        let state = PaymentState::Done.into();
        Payment { id: id.into(), state, amount_won: 9, captured_won: 9, refund: refund.into(), ..Payment::default() }
    }

    #[track_caller]
    fn assert_begins(advice: Option<String>, expected: Option<&str>) {
        let fits = advice.as_ref().zip(expected).is_some_and(|(advice, expected)| advice.starts_with(expected));
        assert!(fits || advice.is_none() && expected.is_none(), "{advice:?}, expected {expected:?}");
    }

    #[test]
    fn a_gift_gets_the_command_that_its_state_accepts() {
        for (state, refund, refunded_won, expected) in [
            (GiftState::Reserved, RefundState::Unspecified, 9, Some("bosingak gift cancel g ")),
            (GiftState::SendUnknown, RefundState::Unspecified, 9, Some("bosingak gift cancel g ")),
            (GiftState::Accepted, RefundState::Unspecified, 9, Some("bosingak gift refund g ")),
            (GiftState::Accepted, RefundState::Unspecified, 4, Some(LOOK_UP_ADVICE)),
            (GiftState::Used, RefundState::Unspecified, 9, Some(LOOK_UP_ADVICE)),
            (GiftState::Expired, RefundState::Requested, 9, None),
            (GiftState::Expired, RefundState::Failed, 9, Some("already paid, so pay nothing: bosingak")),
            (GiftState::Expired, RefundState::Failed, 4, Some("bosingak payment retry-refund g ")),
        ] {
            let case = MissingRefund {
                namespace: "default",
                payment: &payment("g", refund),
                provider_refunded_won: refunded_won,
            };
            assert_begins(case.gift_advice(state), expected);
        }
    }

    #[test]
    fn an_order_is_advised_to_owe_only_the_missing_amount() {
        let vouchers = vec![Voucher::default()];
        let order = Order { sale_id: "s".into(), id: "o".into(), units: 1, vouchers, ..Order::default() };
        let cancelled = Order { cancelled_units: 1, refund_won: 4, ..order.clone() };
        let unpaid = Order { vouchers: Vec::new(), ..order.clone() };
        for (order, refund, refunded_won, expected) in [
            (&order, RefundState::Unspecified, 4, Some("repeat its cancellation and compare again; if it had none: ")),
            (&cancelled, RefundState::Requested, 4, None),
            (&cancelled, RefundState::Requested, 6, Some("bosingak order refund s o --amount 2 --id restore-6 ")),
            (&cancelled, RefundState::Failed, 4, Some("already paid, so pay nothing: bosingak")),
            (&cancelled, RefundState::Failed, 3, Some("bosingak payment retry-refund s=o ")),
            (&unpaid, RefundState::Requested, 9, None),
        ] {
            let case = MissingRefund {
                namespace: "default",
                payment: &payment("s=o", refund),
                provider_refunded_won: refunded_won,
            };
            assert_begins(case.order_advice(order, None), expected);
        }
    }

    #[test]
    fn a_command_names_its_namespace_and_protects_an_id_with_a_hyphen() {
        let case = MissingRefund {
            namespace: "shop",
            payment: &payment("-g", RefundState::Unspecified),
            provider_refunded_won: 9,
        };
        assert_eq!(
            case.gift_advice(GiftState::Sent).unwrap(),
            "bosingak gift refund --reason restore --namespace=shop -- -g"
        );
    }
}
