//! Stores and lists audit entries on the leader of partition 0.
//!
//! An entry's `number` is unique, and grows in the order of storage. Its `subject` is the target of the audited call,
//! and its `key_id` names the caller's API key.

use business::audit::{self, AuditBusiness, Entry};
use node::error::Error;
use node::leadership::proposer::TurnOwner;
use node::validate::Violations;
use node::wire::{timestamp_from_proto, timestamp_to_proto};
use proto::admin::v1;
use scheduler::time::Timestamp;

use super::AuditLog;
use crate::calls::{LeaderContext, LeaderHandler};
use crate::response_size::PageBudget;

impl LeaderHandler<v1::WriteAuditRequest> for AuditLog {
    async fn handle_on_leader(
        &self,
        context: LeaderContext<'_>,
        message: v1::WriteAuditRequest,
    ) -> Result<v1::WriteAuditResponse, Error> {
        let v1::AuditEntry { time, number, key_id, address, node, method, subject, reason, operator, outcome } =
            message.entry.unwrap_or_default();
        let mut violations = Violations::new();
        let time = time.map_or(0, |time| timestamp_from_proto(&mut violations, "entry.time", &time).as_millis());
        let entry = violations.into_result(Entry {
            time,
            number,
            key_id,
            address,
            node,
            method,
            subject,
            reason,
            operator,
            outcome,
        })?;
        let command = audit::WriteEntry { entry, retention_ms: self.audit_retention_ms() };
        // An audited call waits for its entry, so a pause is only as fast as this command.
        let written = context
            .replica
            .commit_internal_as::<AuditBusiness>(TurnOwner::Operators, context.namespace, command)
            .await?;
        Ok(v1::WriteAuditResponse { entry: Some(entry_to_proto(written.answer)) })
    }
}

impl LeaderHandler<v1::ListAuditRequest> for AuditLog {
    async fn handle_on_leader(
        &self,
        context: LeaderContext<'_>,
        message: v1::ListAuditRequest,
    ) -> Result<v1::ListAuditResponse, Error> {
        let mut violations = Violations::new();
        let mut budget = PageBudget::new(violations.check_page_size("page_size", message.page_size));
        let since = message.since.map_or(0, |since| timestamp_from_proto(&mut violations, "since", &since).as_millis());
        let page_start =
            message.page_token.split_once('.').and_then(|(time, number)| time.parse().ok().zip(number.parse().ok()));
        violations.require(page_start.is_some() || message.page_token.is_empty(), "page_token", || {
            "expected the next_page_token of the previous page".into()
        });
        violations.into_result(())?;
        let retained_from = context.replica.current_time().as_millis().saturating_sub(self.audit_retention_ms());
        // Entries are ordered by (time, number). One more entry than fits is read, to find the start of the next page.
        let from = (since.max(retained_from), 0).max(page_start.unwrap_or_default());
        let entries = context.replica.read_linearizable(|rows| audit::list(rows, from, budget.items_left + 1)).await?;
        let mut page = v1::ListAuditResponse::default();
        for entry in entries {
            if budget.items_left == 0 || !budget.try_add(&entry) {
                page.next_page_token = format!("{}.{}", entry.time, entry.number);
                break;
            }
            page.entries.push(entry_to_proto(entry));
        }
        Ok(page)
    }
}

impl AuditLog {
    fn audit_retention_ms(&self) -> u64 {
        self.node.config().audit_retention.as_millis() as u64
    }
}

fn entry_to_proto(entry: Entry) -> v1::AuditEntry {
    let Entry { time, number, key_id, address, node, method, subject, reason, operator, outcome } = entry;
    let time = Some(timestamp_to_proto(Timestamp::from_millis(time)));
    v1::AuditEntry { time, number, key_id, address, node, method, subject, reason, operator, outcome }
}
