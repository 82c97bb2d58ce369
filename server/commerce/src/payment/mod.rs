//! The handlers of `PaymentService`: payments, refunds, and the reconciliation of the ledger.

mod convert;
mod list;
mod resolve;
mod wait;

use domain::ledger::{self, Report};
use domain::payment;
use node::Node;
use node::call::Call;
use node::error::{Error, not_found};
use node::validate::Violations;
use node::wire::{moment, moment_of};
use proto::payment::v1;
use rpc::calls::{Anywhere, At, Lead};
use scheduler::store::Read;
use scheduler::time::Timestamp;

pub(crate) use convert::shown;
pub(crate) use wait::settled;

/// The only external payment provider that executors support.
pub(crate) const PROVIDER: &str = "toss";

/// The handler of the calls about payments.
#[derive(Clone)]
pub(crate) struct PaymentHandler {
    pub(crate) node: Node,
}

rpc::handler!(PaymentHandler: PaymentService);

impl Lead<v1::GetPaymentRequest> for PaymentHandler {
    async fn lead(&self, at: At<'_>, message: v1::GetPaymentRequest) -> Result<v1::GetPaymentResponse, Error> {
        Violations::check(|v| v.id("id", &message.id))?;
        let read = |rows: &dyn Read| match payment::get(rows, at.namespace, &message.id)? {
            None => payment::archived(rows, at.namespace, &message.id),
            found => Ok(found),
        };
        let found = at.partition.find(read).await?;
        let found = found.ok_or_else(|| not_found(at.partition.number(), "payment"))?;
        Ok(v1::GetPaymentResponse { payment: Some(shown(found)) })
    }
}

/// Reads this node's replicas. Applied entries are committed, and nothing can be added before the watermark. So every
/// node can serve the call, and returns the same report for the same time.
impl Anywhere<v1::ReconcileRequest> for PaymentHandler {
    async fn anywhere(
        &self,
        namespace: &str,
        message: v1::ReconcileRequest,
        call: Call,
    ) -> Result<v1::ReconcileResponse, Error> {
        let asked = Violations::check(|v| message.as_of.map(|as_of| moment_of(v, "as_of", &as_of)))?;
        node::peers::read_index::catch_up(&self.node, call).await;
        let mut reached = Timestamp::MAX;
        for partition in self.node.partitions() {
            reached = reached.min(partition.feed().watermark());
        }
        if asked.is_some_and(|asked| asked > reached) {
            return Err(Error::invalid(
                "as_of",
                format!("expected a time that every partition has reached, at most {} ms", reached.as_millis()),
            ));
        }
        // More entries may still arrive in the watermark's own millisecond.
        let as_of = asked.unwrap_or(Timestamp::from_millis(reached.as_millis().saturating_sub(1)));
        let mut total = Report::default();
        for partition in self.node.partitions() {
            total.merge(partition.read_local(|rows| ledger::report(rows, namespace, as_of))?);
        }
        Ok(convert::reconciled(moment(as_of), total))
    }
}
