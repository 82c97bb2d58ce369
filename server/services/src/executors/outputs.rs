//! An executor can attach an *output*, the job's result data, to a success. This module prepares outputs for the log:
//! it encrypts them, and limits their memory.
//!
//! A rejected success never reaches the dispatcher, so its lease continues.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use node::Node;
use node::admission::NamespaceAdmission;
use node::error::Error;
use node::fairness::{Owner, Permit, Pool};
use proto::v1;
use scheduler::dispatcher::{ExecutorLeaseRef, ReportedOutcome, WorkResult};

use super::ExecutorHandler;
use crate::convert;

/// The smallest budget of a partition. The largest output fits.
const BUDGET_BYTES_MIN: usize = 128 << 10;

/// For each partition, the bytes of further outputs that may wait for the log. Clones share them.
#[derive(Clone)]
pub(super) struct OutputBudgets(Arc<[Pool]>);

impl OutputBudgets {
    /// Gives each partition half the size of its proposer's queue, so that other commands still fit.
    pub fn new(node: &Node) -> OutputBudgets {
        let bytes = (node.config().proposer.queue_bytes_max / 2).max(BUDGET_BYTES_MIN);
        OutputBudgets(node.partitions().iter().map(|_| Pool::new(node.fairness(), bytes)).collect())
    }

    /// Returns a copy of an output that counts against the budget until its last clone is dropped. The original may
    /// keep its whole request in memory.
    fn charged_copy(&self, partition: u32, namespace: &str, output: &[u8]) -> Result<Bytes, Error> {
        let owner = Owner { namespace, is_operator: false };
        let permit = self.0[partition as usize].try_take(owner, output.len()).ok_or_else(|| {
            node::metrics::increment(node::metrics::OVERLOADED);
            Error::Overloaded { what: "the queue of outputs", retry_after: Duration::from_millis(100) }
        })?;
        Ok(Bytes::from_owner(BudgetedOutput { output: output.to_vec(), _permit: permit }))
    }
}

struct BudgetedOutput {
    output: Vec<u8>,
    _permit: Permit,
}

impl AsRef<[u8]> for BudgetedOutput {
    fn as_ref(&self) -> &[u8] {
        &self.output
    }
}

impl ExecutorHandler {
    /// Prepares the outputs of validated outcomes on the leader. Removes the rejected ones, and returns their results.
    pub(super) async fn encrypt_or_reject_outputs(
        &self,
        partition: u32,
        outcomes: &mut Vec<ReportedOutcome>,
    ) -> Vec<v1::OutcomeResult> {
        let mut rejected_indexes = Vec::new();
        let mut results = Vec::new();
        for (index, ReportedOutcome { sequence, lease, result }) in outcomes.iter_mut().enumerate() {
            if let WorkResult::Success { output, .. } = result
                && !output.is_empty()
                && let Err(error) = self.encrypt_and_charge_output(partition, lease, output).await
            {
                rejected_indexes.push(index);
                results.push(convert::outcome_error_result(*sequence, error));
            }
        }
        if !rejected_indexes.is_empty() {
            let mut is_rejected = (0..).map(|index| rejected_indexes.binary_search(&index).is_ok());
            outcomes.retain(|_| is_rejected.next() == Some(false));
        }
        results
    }

    async fn encrypt_and_charge_output(
        &self,
        partition: u32,
        lease: &ExecutorLeaseRef,
        output: &mut Bytes,
    ) -> Result<(), Error> {
        let replica = self.node.partition(partition)?.require_local_replica()?;
        // The namespace's settings decide whether outputs are encrypted, like payloads.
        let admission = NamespaceAdmission::for_namespace(&self.node, &replica, &lease.namespace).await?;
        admission.encrypt_payload_if_configured(&lease.id, output)?;
        *output = self.output_budgets.charged_copy(partition, &lease.namespace, output)?;
        Ok(())
    }
}
