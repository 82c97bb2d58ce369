//! Audits the changes of the keys file. Each node enforces its own copy of that file, so each writes its own entries.
//!
//! The file can also change while a node is stopped. The node therefore keeps the rights that it last audited in its
//! data directory. If they are missing or unreadable, it audits every key as added.

use std::collections::BTreeSet;
use std::fs;

use input::text::truncate_to_code_points;
use node::security::api_keys::RightsByKeyId;
use proto::admin::v1::AuditEntry;

use super::subject::SUBJECT_CHARS_MAX;
use super::{AuditLog, OUTCOME_OK, write_to_text_log};

const AUDITED_RIGHTS_FILE: &str = "RIGHTS";

impl AuditLog {
    /// Audits the changes since the node's last run, and then those of each reload, until dropped.
    pub(super) async fn audit_key_changes(&self) {
        let saved = fs::read(self.node.config().data_dir.join(AUDITED_RIGHTS_FILE)).unwrap_or_default();
        let mut audited: RightsByKeyId = serde_json::from_slice(&saved).unwrap_or_default();
        loop {
            let current = self.node.api_keys().describe_rights();
            if current != audited {
                self.audit_differences(&audited, &current).await;
                // This comes last, so that a crash repeats entries instead of losing them.
                self.save_audited_rights(current.clone()).await;
                audited = current;
            }
            self.node.api_keys().wait_for_reload().await;
        }
    }

    async fn audit_differences(&self, before: &RightsByKeyId, after: &RightsByKeyId) {
        let node = self.node.raft().id();
        let ids: BTreeSet<String> = before.keys().chain(after.keys()).cloned().collect();
        for id in &ids {
            let (method, rights) = match (before.get(id), after.get(id)) {
                (None, Some(new)) => ("AddKey", new.clone()),
                (Some(old), Some(new)) if old != new => ("ChangeKey", format!("{new} (was {old})")),
                (Some(old), None) => ("RemoveKey", format!("(was {old})")),
                _ => continue,
            };
            let subject = format!("node={node} id={id} {rights}");
            let entry = AuditEntry {
                node,
                method: method.to_owned(),
                subject: truncate_to_code_points(&subject, SUBJECT_CHARS_MAX).to_owned(),
                outcome: OUTCOME_OK.to_owned(),
                ..AuditEntry::default()
            };
            write_to_text_log(&entry);
            // While it waited for partition 0, this task could miss a right that is granted only briefly.
            self.store_later(entry, self.node.clock().wall_time().as_millis()).await;
        }
    }

    async fn save_audited_rights(&self, rights: RightsByKeyId) {
        let dir = self.node.config().data_dir.clone();
        let save = move || raft::write_atomically(&dir, AUDITED_RIGHTS_FILE, &serde_json::to_vec(&rights)?);
        if let Ok(Err(error)) = tokio::task::spawn_blocking(save).await {
            tracing::warn!(%error, "cannot write {AUDITED_RIGHTS_FILE}; a restart audits the changed keys again");
        }
    }
}
