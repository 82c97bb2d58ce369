//! The commands and queries that backups and restores need from the businesses.
//!
//! The *lost cluster* is the one that was backed up. It ran on after the backup, so it may have sent or redeemed gifts
//! that the restored cluster does not know about. A gift's *link* is the recipient's secret URL.

use std::ops::ControlFlow;

use business::{Business, CommandOutcome, Context, stored};
use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;
use scheduler::upgrade::LEVEL_0_2;

use crate::base::apply_rules::ApplyRule;
use crate::base::keys;
use crate::gift::prepared::{self, PreparedGift};
use crate::gift::{self, Gift, GiftSecrets, State};
use crate::notification::LostPeriod;

/// The business of backups and restores.
#[derive(Clone, Copy, Debug)]
pub struct BackupRestoreBusiness;

/// Records a backup or repairs a restored gift. An empty command changes nothing: a backup proposes it to advance a
/// partition's time.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Command {
    /// The time of a backup that is complete; 0: none.
    #[prost(uint64, tag = "1")]
    pub completed_backup_time: u64,
    /// A gift that the lost cluster may have sent; empty: none.
    #[prost(string, tag = "2")]
    pub gift_id: String,
    /// The time of the restore; 0: none. Without a gift, it ends the partition's [`LostPeriod`], from feature level 8
    /// on.
    #[prost(uint64, tag = "3")]
    pub restored_at: u64,
    /// With a gift: its first link and code as feature level 3 derived them, if the lost cluster may have sent those.
    /// Ignored below feature level 4.
    #[prost(message, optional, tag = "4")]
    pub pre_restore_secrets: Option<GiftSecrets>,
    /// With a gift: true if the key that encrypts and hashes links and codes is lost. Ignored below feature level 4.
    #[prost(bool, tag = "5")]
    pub is_gift_key_lost: bool,
    /// With a gift: its redemption after the backup. Ignored below feature level 4.
    #[prost(message, optional, tag = "6")]
    pub lost_redemption: Option<LostRedemption>,
}

/// A redemption that an operator knows of, and the restored cluster does not.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LostRedemption {
    #[prost(string, tag = "1")]
    pub shop: String,
    /// The operator's name.
    #[prost(string, tag = "2")]
    pub operator: String,
}

/// The newest complete backup.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct LastBackup {
    /// Its time, in milliseconds.
    #[prost(uint64, tag = "1")]
    pub at: u64,
}

impl Business for BackupRestoreBusiness {
    const ID_IN_LOG: u32 = 5;
    const FEATURE_LEVEL: u32 = LEVEL_0_2;
    type Command = Command;
    type Answer = ();

    fn apply(cx: &mut Context, command: Command) -> Result<CommandOutcome<()>, DomainError> {
        let at = command.completed_backup_time.min(cx.now().as_millis());
        if at > last_backup_time(cx)?.map_or(0, Timestamp::as_millis) {
            cx.put(&[keys::LAST_BACKUP], &LastBackup { at })?;
        }
        if let Some(LostRedemption { shop, operator: by }) =
            command.lost_redemption.filter(|_| cx.has(ApplyRule::RestoreMarks))
        {
            gift::record_redemption_lost_in_restore(cx, &command.gift_id, shop, by)?;
        } else if command.is_gift_key_lost && cx.has(ApplyRule::RestoreMarks) {
            gift::mark_gift_key_lost(cx, &command.gift_id, command.restored_at)?;
        } else if !command.gift_id.is_empty() {
            gift::mark_possibly_sent(cx, &command.gift_id, command.restored_at, command.pre_restore_secrets)?;
        } else if command.restored_at != 0 && cx.has(ApplyRule::KeyNotifications) {
            LostPeriod::record(cx, command.restored_at)?;
        }
        Ok(CommandOutcome::applied(()))
    }
}

/// Returns the time of the newest complete backup. `rows` are those of partition 0.
pub fn last_backup_time(rows: &dyn Read) -> Result<Option<Timestamp>, StoreError> {
    let row: Option<LastBackup> = stored::read(rows, "last backup", &[keys::LAST_BACKUP])?;
    Ok(row.map(|backup| Timestamp::from_millis(backup.at)))
}

/// Returns the namespace and id of every gift that is due at `now` and not sent.
pub fn due_unsent_gifts(rows: &dyn Read, now: Timestamp) -> Result<Vec<(String, String)>, StoreError> {
    let mut due = Vec::new();
    for_each_record(rows, keys::GIFT, |namespace, gift: Gift| {
        if matches!(gift.state(), State::PendingPayment | State::Reserved | State::Sending)
            && gift.send_at <= now.as_millis()
        {
            due.push((namespace, gift.id));
        }
        ControlFlow::Continue(())
    })?;
    let mut unsent = Vec::with_capacity(due.len());
    for (namespace, id) in due {
        // `sent_entry` is the log entry that reported the send, which the gift's main row may not show yet.
        if PreparedGift::get(rows, &namespace, &id)?.is_none_or(|prepared| prepared.sent_entry.is_none()) {
            unsent.push((namespace, id));
        }
    }
    Ok(unsent)
}

/// Returns the namespace and id of every gift whose link a recipient has or may have, except for the
/// [`due_unsent_gifts`].
pub fn sent_gifts(rows: &dyn Read) -> Result<Vec<(String, String)>, StoreError> {
    let mut gifts = Vec::new();
    for_each_record(rows, keys::GIFT, |namespace, gift: Gift| {
        if gift.state().is_held_by_recipient() || gift.state() == State::SendUnknown {
            gifts.push((namespace, gift.id));
        }
        ControlFlow::Continue(())
    })?;
    // Add the prepared gifts that were sent, but whose main row does not show it yet. With the cursor 0, the list
    // starts at the first one.
    gifts.extend(
        prepared::list_unsettled(rows, 0, usize::MAX)?.into_iter().map(|(_, sent)| (sent.namespace, sent.gift_id)),
    );
    Ok(gifts)
}

/// Visits the records of a table in all namespaces, each with its namespace.
pub fn for_each_record<M: prost::Message + Default>(
    rows: &dyn Read,
    table: u8,
    mut visit: impl FnMut(String, M) -> ControlFlow<()>,
) -> Result<(), StoreError> {
    let mut result = Ok(());
    rows.scan(&[table], &[table + 1], &mut |key, value| match stored::decode("business", value) {
        Ok(record) => visit(keys::namespace_of(key), record),
        Err(error) => {
            result = Err(error);
            ControlFlow::Break(())
        }
    })?;
    result
}

/// Returns the namespaces that have ledger entries, in order.
pub fn ledger_namespaces(rows: &dyn Read) -> Result<Vec<String>, StoreError> {
    let mut namespaces: Vec<String> =
        stored::scan_counters(rows, keys::LEDGER_DAY_TOTAL)?.iter().map(|(key, _)| keys::namespace_of(key)).collect();
    namespaces.dedup();
    Ok(namespaces)
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    #[test]
    fn stored_bytes_keep_their_meaning() {
        let command = Command { completed_backup_time: 1, gift_id: "g".into(), restored_at: 2, ..Command::default() };
        assert_eq!(command.encode_to_vec(), [8, 1, 18, 1, b'g', 24, 2]);
        let command =
            Command { pre_restore_secrets: Some(GiftSecrets::default()), is_gift_key_lost: true, ..Command::default() };
        assert_eq!(command.encode_to_vec(), [34, 0, 40, 1]);
        let command = Command {
            lost_redemption: Some(LostRedemption { shop: "s".into(), operator: "b".into() }),
            ..Command::default()
        };
        assert_eq!(command.encode_to_vec(), [50, 6, 10, 1, b's', 18, 1, b'b']);
        let marks = gift::RestoreMarks {
            pre_restore_link_hash: "l".into(),
            pre_restore_code_hash: "c".into(),
            is_link_lost: true,
            new_link_decided_at: 2,
            holder_number_after_renewal: 3,
        };
        assert_eq!(
            Gift { restore_marks: Some(Box::new(marks)), ..Gift::default() }.encode_to_vec(),
            [0xe2, 3, 12, 10, 1, b'l', 18, 1, b'c', 24, 1, 32, 2, 40, 3]
        );
        assert_eq!(stored::encode(&LastBackup { at: 3 }), [1, 8, 3]);
        assert_eq!(Gift { restored_while_due_at: 4, ..Gift::default() }.encode_to_vec(), [0xc0, 2, 4]);
    }
}
