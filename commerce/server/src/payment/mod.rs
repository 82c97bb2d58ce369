//! The handlers of `PaymentService`: payments, refunds, and the reconciliation of the ledger.
//!
//! `deadline` derives the deadline for refunds, `resolve` has the operators' calls for manual reviews, and `wait` waits
//! for a payment's result. `merge` is a task that repairs refunds from before feature level 4: it replaces a failed
//! partial refund, and the one that waits behind it, with one full refund.

mod convert;
mod deadline;
mod list;
mod merge;
mod reconcile;
mod resolve;
mod wait;

use commerce_rules::payment;
use node::Node;
use node::error::{Error, not_found};
use node::validate::Violations;
use proto::payment::v1;
use rpc::calls::{LeaderContext, LeaderHandler};
use scheduler::store::Read;

pub(crate) use convert::payment_to_proto;
pub(crate) use deadline::with_refund_deadline_filled_in;
pub(crate) use merge::run as merge_refunds;
pub(crate) use wait::await_payment;

/// Toss Payments, the only external payment provider that executors support.
pub(crate) const TOSS_PROVIDER: &str = "toss";

/// The handler of the calls about payments.
#[derive(Clone)]
pub(crate) struct PaymentHandler {
    pub(crate) node: Node,
}

rpc::handler!(PaymentHandler: PaymentService);

/// Lets the other nodes send the queries of this module.
pub(crate) fn register_queries(node: &Node) {
    rpc::pagination::register_list_query::<list::PaymentList>(node);
    node.queries().register::<reconcile::WatermarkQuery>();
    node.queries().register::<reconcile::LedgerQuery>();
}

impl LeaderHandler<v1::GetPaymentRequest> for PaymentHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::GetPaymentRequest,
    ) -> Result<v1::GetPaymentResponse, Error> {
        // A payment's id is its subject, which must be valid in a trigger id.
        Violations::run_checks(|v| v.check_trigger_id("id", &message.id))?;
        let read = |rows: &dyn Read| match payment::get(rows, leader.namespace, &message.id)? {
            // A deleted payment leaves its amounts in the archive.
            None => payment::get_archived_summary(rows, leader.namespace, &message.id),
            stored => Ok(stored),
        };
        let stored = leader.replica.read_few_rows_linearizable(read).await?;
        let stored = stored.ok_or_else(|| not_found(leader.replica.number(), "payment"))?;
        Ok(v1::GetPaymentResponse { payment: Some(payment_to_proto(stored)) })
    }
}
