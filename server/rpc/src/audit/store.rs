//! Stores and lists audit entries on the leader of partition 0.

use domain::audit::{self, Audit, Entry};
use node::error::Error;
use node::validate::Violations;
use node::wire::{moment, moment_of};
use proto::admin::v1;
use scheduler::time::Timestamp;

use super::AuditLog;
use crate::calls::{At, Lead};
use crate::response_size::Room;

impl Lead<v1::WriteAuditRequest> for AuditLog {
    async fn lead(&self, at: At<'_>, message: v1::WriteAuditRequest) -> Result<v1::WriteAuditResponse, Error> {
        let v1::AuditEntry { time, number, key_id, address, node, method, subject, reason, operator, outcome } =
            message.entry.unwrap_or_default();
        let mut v = Violations::new();
        let time = time.map_or(0, |time| moment_of(&mut v, "entry.time", &time).as_millis());
        let entry =
            v.finish(Entry { time, number, key_id, address, node, method, subject, reason, operator, outcome })?;
        let command = audit::Write { entry, retention_ms: self.audit_retention_ms() };
        let written = at.partition.commit_despite_disk::<Audit>(at.namespace, command).await?;
        Ok(v1::WriteAuditResponse { entry: Some(shown(written.answer)) })
    }
}

impl Lead<v1::ListAuditRequest> for AuditLog {
    async fn lead(&self, at: At<'_>, message: v1::ListAuditRequest) -> Result<v1::ListAuditResponse, Error> {
        let mut v = Violations::new();
        let mut room = Room::of(v.page_size("page_size", message.page_size));
        let since = message.since.map_or(0, |since| moment_of(&mut v, "since", &since).as_millis());
        let next =
            message.page_token.split_once('.').and_then(|(time, number)| time.parse().ok().zip(number.parse().ok()));
        v.require(next.is_some() || message.page_token.is_empty(), "page_token", || {
            "expected the next_page_token of the previous page".into()
        });
        v.finish(())?;
        let kept_from = at.partition.present().as_millis().saturating_sub(self.audit_retention_ms());
        let from = (since.max(kept_from), 0).max(next.unwrap_or_default());
        let found = at.partition.read(|rows| audit::list(rows, from, room.items + 1)).await?;
        let mut page = v1::ListAuditResponse::default();
        for entry in found {
            if room.items == 0 || !room.takes(&entry) {
                page.next_page_token = format!("{}.{}", entry.time, entry.number);
                break;
            }
            page.entries.push(shown(entry));
        }
        Ok(page)
    }
}

impl AuditLog {
    fn audit_retention_ms(&self) -> u64 {
        self.node.config().audit_retention.as_millis() as u64
    }
}

fn shown(entry: Entry) -> v1::AuditEntry {
    let Entry { time, number, key_id, address, node, method, subject, reason, operator, outcome } = entry;
    let time = Some(moment(Timestamp::from_millis(time)));
    v1::AuditEntry { time, number, key_id, address, node, method, subject, reason, operator, outcome }
}
