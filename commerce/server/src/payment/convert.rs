//! Converts payments and ledger reports to the public protocol.

use commerce_rules::ledger::{DayReport, Report};
use commerce_rules::payment::{CompletedRefund, Payment, PaymentState, RefundState};
use proto::payment::v1;

use super::deadline::with_refund_deadline_filled_in;
use crate::times::optional_proto_time;

fn refund_to_proto(refund: CompletedRefund) -> v1::CompletedRefund {
    v1::CompletedRefund { at: optional_proto_time(refund.at), amount_won: refund.won }
}

pub(crate) fn payment_to_proto(payment: Payment) -> v1::Payment {
    let payment = with_refund_deadline_filled_in(payment);
    let state = same_variant!(payment.state(), PaymentState => v1::PaymentState, [
        Ready, InProgress, Done, Fail, Unknown,
    ]);
    let refund = match payment.refund() {
        RefundState::None => v1::RefundState::Unspecified,
        RefundState::Requested => v1::RefundState::Requested,
        RefundState::Done => v1::RefundState::Done,
        RefundState::Failed => v1::RefundState::Failed,
    };
    v1::Payment {
        state: state.into(),
        refund: refund.into(),
        captured_at: optional_proto_time(payment.captured_at),
        refunded_at: optional_proto_time(payment.refunded_at),
        refunded_won: payment.refunded_won(),
        completed_refunds: payment.completed_refunds().into_iter().map(refund_to_proto).collect(),
        // `owed_won` is the refund that is in progress or has failed. `owed_next_won` is requested after that one.
        owed_won: payment.total_owed_refund_won().saturating_sub(payment.queued_refund_won),
        owed_next_won: payment.queued_refund_won,
        whole_refund_only: payment.rejects_partial_refunds(),
        refundable_until: optional_proto_time(payment.refundable_until),
        refunded_manually: payment.refunded_manually,
        id: payment.id,
        provider: payment.provider,
        payment_key: payment.payment_key,
        order_id: payment.order_id,
        amount_won: payment.amount_won,
        captured_won: payment.captured_won,
        method: payment.method,
        error: payment.error,
    }
}

/// Converts the sums of the ledger's accounts. Money is `held` until its gift is sent, `in_transit` while the gift or a
/// refund is in flight, and `delivered` once the customer has what was paid for.
pub(crate) fn report_to_proto(as_of: prost_types::Timestamp, report: Report) -> v1::ReconcileResponse {
    let day = |day: &DayReport| v1::DayBalance {
        date: format_day(day),
        change: Some(v1::Balance {
            captured_won: day.captured,
            held_won: day.held,
            in_transit_won: day.in_transit,
            delivered_won: day.delivered,
            refunded_won: day.refunded,
            wallet_won: day.wallet,
        }),
    };
    v1::ReconcileResponse {
        as_of: Some(as_of),
        difference_won: report.imbalance(),
        total: Some(v1::Balance {
            captured_won: report.captured,
            held_won: report.held,
            in_transit_won: report.in_transit,
            delivered_won: report.delivered,
            refunded_won: report.refunded,
            wallet_won: report.wallet,
        }),
        days: report.days.iter().map(day).collect(),
    }
}

/// Formats a day of the ledger, which counts days from 1970-01-01.
fn format_day(day: &DayReport) -> String {
    let epoch = jiff::civil::date(1970, 1, 1);
    let date = epoch.checked_add(jiff::Span::new().try_days(i64::from(day.day.0)).unwrap_or_default());
    date.map_or_else(|_| String::new(), |date| date.to_string())
}
