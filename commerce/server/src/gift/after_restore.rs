//! Lets gifts survive a restore from a backup. The restored cluster derives the same link (the recipient's secret URL)
//! and redemption code. It gives executors the idempotency keys with which they ask providers for messages that were
//! sent after the backup.
//!
//! The *lost cluster* is the one that was backed up. It went on working after the backup, so it may have sent gifts
//! that the restored rows still show as unsent.
//!
//! A key contains the channel and the retry round, and executors search for every key that the lost cluster could have
//! used. The key of the current attempt alone would miss a gift that was sent in a later round, after an outage.

use business::Reason;
use bytes::Bytes;
use commerce_rules::gift::{self, Gift, GiftSecrets, State};
use commerce_rules::notification::Channel;
use commerce_rules::recovery::{self, BackupRestoreBusiness, LostRedemption};
use commerce_rules::{CommandKind, Reply};
use node::error::Error;
use node::partition::Partition;
use node::security::api_keys::SHOP_CHARS_MAX;
use node::security::gift_vault::GiftVault;
use node::validate::Violations;
use proto::gift::v1;
use rpc::calls::LeaderContext;
use scheduler::store::{Read, StoreError};

use super::convert;
use super::derivation::{
    derive_first_link_and_code, derive_secrets, fingerprint_in_seed, idempotency_key_prefix, key_of_gift,
};
use crate::collisions::UNIQUE_SECRET_ATTEMPTS_MAX;
use crate::commands::EnumStyleCommands;
use crate::times::proto_time;

/// The gift keys with which a restore derives links and codes.
pub struct RestoreKeys {
    /// The keys of the new cluster.
    pub all: GiftVault,
    /// The keys that the lost cluster is known to have used.
    pub used: GiftVault,
}

/// Returns another link and code that the lost cluster may have sent for a gift that `rows`, its last known rows, show
/// as unsent.
///
/// Below feature level 4, a link is derived from the gift's fingerprint, the hash of its reservation request. After an
/// upgrade or an erasure, 0 is used instead. The rows cannot show whether either happened before the gift was sent, so
/// a restore lets both versions work. This is the version with the fingerprint.
///
/// Likewise, a gift's key may have reached the lost cluster after its start time, or never. Then this is the version
/// of the key before it.
pub fn pre_restore_secrets(
    keys: &RestoreKeys,
    rows: &dyn Read,
    feature_level: u32,
    namespace: &str,
    id: &str,
) -> Result<Option<GiftSecrets>, StoreError> {
    let Some((gift, prepared)) = gift::get_with_prepared_secrets(rows, namespace, id)? else { return Ok(None) };
    if let Some(prepared) = prepared {
        // These secrets were stored in advance, perhaps below level 4. They matter only if they differ from the usual
        // ones, which are derived with fingerprint 0 in attempt 1.
        let link = |secrets: &GiftSecrets| secrets.link.as_ref().map(|link| link.hash.clone());
        return Ok((link(&prepared) != link(&derive_secrets(&keys.all, namespace, &gift, 0, 1))).then_some(prepared));
    }
    let is_key_certain = key_of_gift(&keys.used, &gift).fingerprint() == key_of_gift(&keys.all, &gift).fingerprint();
    if gift.secrets.is_some() || (is_key_certain && fingerprint_in_seed(&gift, feature_level) == 0) {
        return Ok(None);
    }
    // A code that another gift has is derived again in the next attempt, so find the first unused one.
    for attempt_number in 1..=UNIQUE_SECRET_ATTEMPTS_MAX {
        let secrets = derive_first_link_and_code(&keys.used, namespace, &gift, feature_level, attempt_number);
        let code = secrets.code.as_ref().map_or(&[][..], |code| &code.hash);
        if gift::get_by_code_hash(rows, namespace, code)?.is_none() {
            return Ok(Some(secrets));
        }
    }
    Ok(None)
}

/// Returns the earliest time at which a message may have been sent, given that the recorded attempt began at
/// `begun_ms`.
pub(super) fn earliest_possible_send_time(gift: &Gift, begun_ms: u64) -> prost_types::Timestamp {
    // `restored_while_due_at` is the time of a restore that found the gift due and unsent, or 0 if there was none.
    proto_time(if gift.restored_while_due_at == 0 { begun_ms } else { begun_ms.min(gift.send_at) })
}

/// Describes the send attempts that the lost cluster may have made. Returns `None` if the gift was not restored.
/// `resumed` means that an earlier attempt on the channel has an unknown outcome, regardless of the restore.
pub(super) fn possible_sends_by_lost_cluster(namespace: &str, gift: &Gift, resumed: bool) -> Option<v1::LostSends> {
    let keys = |channel: Channel| v1::lost_sends::Keys {
        channel: convert::channel_to_proto(channel).into(),
        prefix: idempotency_key_prefix(namespace, gift, channel.name()),
    };
    (gift.restored_while_due_at != 0).then(|| v1::LostSends {
        keys: gift.recipient().gift_delivery_channels().into_iter().map(keys).collect(),
        last_round: commerce_rules::gift::max_send_rounds_within(
            gift.restored_while_due_at.saturating_sub(gift.send_at),
        ),
        restored_at: Some(proto_time(gift.restored_while_due_at)),
        resumed,
    })
}

/// Redeems a code. Only accepting a gift reveals its code. So if a restored cluster gets the code of a gift that is
/// still SENT, the restore has lost the acceptance, and this repeats it first.
pub(super) async fn redeem_accepting_if_restored(
    partition: &Partition,
    namespace: &str,
    command: gift::Redeem,
) -> Result<Reply, Error> {
    let result = partition.commit_enum_style_command(namespace, CommandKind::Redeem(command.clone())).await;
    if !matches!(&result, Err(Error::BusinessRefused { refusal, .. }) if refusal.reason() == Reason::WrongState) {
        return result;
    }
    let unaccepted_link = |rows: &dyn Read| {
        let is_restored = was_restored_from_backup(rows)?;
        let gift = gift::get_by_code_hash(rows, namespace, &command.code_hash)?;
        Ok(gift.filter(|gift| is_restored && gift.state() == State::Sent).and_then(|gift| gift.secrets?.link))
    };
    let Some(link) = partition.read_few_rows_linearizable(unaccepted_link).await? else { return result };
    partition
        .commit_enum_style_command(
            namespace,
            CommandKind::Accept(gift::Accept { link_hash: link.hash, request_id: Bytes::new() }),
        )
        .await?;
    partition.commit_enum_style_command(namespace, CommandKind::Redeem(command)).await
}

/// Records a redemption that a restore has lost. `v` has the violations of the request's other fields.
pub(super) async fn record_redemption_lost_in_restore(
    LeaderContext { replica: partition, namespace, .. }: LeaderContext<'_>,
    mut v: Violations,
    operator: String,
    message: v1::ResolveGiftRequest,
) -> Result<v1::ResolveGiftResponse, Error> {
    let shop = v.check_and_normalize_single_line("shop", &message.shop, 1..=SHOP_CHARS_MAX);
    v.require(message.was_sent, "was_sent", || "expected true when shop is set".into());
    v.require(partition.read_few_rows_linearizable(was_restored_from_backup).await?, "shop", || {
        "expected none, because the cluster was never restored: redeem the gift's code".into()
    });
    v.into_result(())?;
    let lost_redemption = Some(LostRedemption { shop, operator });
    let command = recovery::Command { gift_id: message.gift_id.clone(), lost_redemption, ..Default::default() };
    partition.commit_business_command::<BackupRestoreBusiness>(namespace, command).await?;
    let gift = partition.read_few_rows_linearizable(|rows| gift::get(rows, namespace, &message.gift_id)).await?;
    Ok(v1::ResolveGiftResponse { gift: gift.map(convert::gift_to_proto) })
}

fn was_restored_from_backup(rows: &dyn Read) -> Result<bool, StoreError> {
    // Every restore raises the cluster epoch.
    Ok(scheduler::read::meta(rows)?.epoch > 1)
}
