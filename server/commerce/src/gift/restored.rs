//! Lets gifts survive a restore from a backup. The restored cluster generates the same link and code, and gives
//! executors the keys to look up messages that were sent after the backup.

use bytes::Bytes;
use domain::gift::{self, Draw, Gift, State};
use domain::notification::Channel;
use domain::recovery::{self, LostUse, Recovery};
use domain::{Kind, Reason, Reply};
use node::error::Error;
use node::partition::Partition;
use node::partition::commands::require_level;
use node::replica::routing;
use node::security::api_keys::SHOP_CHARS_MAX;
use node::security::vault::Vault;
use node::validate::Violations;
use node::wire::moment;
use proto::gift::v1;
use rpc::calls::At;
use rpc::codes;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;
use scheduler::upgrade::LEVEL_FOURTH;

use super::{convert, link};
use crate::collisions::DRAWS_MAX;

/// Returns the first link and code of a gift at a feature level. They are derived from the key, so a restored cluster
/// generates the same ones that the lost cluster sent. `number` starts at 1 and increases after each collision.
pub(super) fn first_draw(vault: &Vault, namespace: &str, gift: &Gift, level: u32, number: usize) -> Draw {
    derive(vault, namespace, gift, fingerprint_in_seed(gift, level), number)
}

/// Returns the fingerprint from which a gift's link is derived. An erasure sets it to 0, so from feature level 4 on it
/// always counts as 0. The exception is a gift that a restore at an earlier level has marked.
fn fingerprint_in_seed(gift: &Gift, level: u32) -> u64 {
    let was_marked_earlier = gift.restored_at != 0 && gift.restored.is_none();
    if level < LEVEL_FOURTH || was_marked_earlier { gift.fingerprint } else { 0 }
}

/// Returns the link and code that a lost cluster may have derived from the fingerprint of an unsent gift. `rows` are
/// its last known rows, and `level` is their feature level.
///
/// The rows cannot show whether an erasure or an upgrade came before the gift was sent, so a restore lets these work
/// beside the ones that it derives without the fingerprint.
pub fn former_draw(
    vault: &Vault,
    rows: &dyn Read,
    level: u32,
    namespace: &str,
    id: &str,
) -> Result<Option<Draw>, StoreError> {
    let Some((gift, prepared)) = gift::get_with_preparation(rows, namespace, id)? else { return Ok(None) };
    if let Some(prepared) = prepared {
        // It may have been prepared before the level rose.
        let link = |draw: &Draw| draw.link.as_ref().map(|link| link.hash.clone());
        return Ok((link(&prepared) != link(&derive(vault, namespace, &gift, 0, 1))).then_some(prepared));
    }
    if gift.draw.is_some() || fingerprint_in_seed(&gift, level) == 0 {
        return Ok(None);
    }
    for number in 1..=DRAWS_MAX {
        let draw = first_draw(vault, namespace, &gift, level, number);
        let code = draw.code.as_ref().map_or(&[][..], |code| &code.hash);
        if gift::by_code(rows, namespace, code)?.is_none() {
            return Ok(Some(draw));
        }
    }
    Ok(None)
}

fn derive(vault: &Vault, namespace: &str, gift: &Gift, fingerprint: u64, number: usize) -> Draw {
    let slot = routing::slot(namespace, &gift.id);
    let seed = format!("{namespace} {} {} {} {fingerprint} {number}", gift.id, edition(gift), gift.created);
    let token = link::draw_with(slot, dice(vault, "link", &seed));
    let mut bytes = dice(vault, "code", &seed);
    let code = codes::draw_with(gift.product().code_form(), slot, || u64::from_be_bytes(bytes()));
    Draw {
        link: Some(link::sealed_token(vault, namespace, &gift.id, &token)),
        code: Some(link::sealed_code(vault, namespace, &gift.id, &code)),
    }
}

/// Returns the part of seeds and idempotency keys that changes when a gift is sent anew. Its message then has another
/// link, and does not count as a duplicate.
fn edition(gift: &Gift) -> String {
    match gift.restored.as_ref().map_or(0, |restored| restored.sent_anew_at) {
        0 => gift.made.to_string(),
        at => format!("{}-{at}", gift.made),
    }
}

fn dice<const N: usize>(vault: &Vault, purpose: &str, seed: &str) -> impl FnMut() -> [u8; N] {
    let mut throws = 0_u32;
    move || {
        throws += 1;
        let bytes = vault.draw(&[purpose, seed, &throws.to_string()]);
        std::array::from_fn(|at| bytes[at])
    }
}

/// Returns the idempotency key of a message, without its retry round.
pub(super) fn key_prefix(namespace: &str, gift: &Gift, channel: &str) -> String {
    format!("{namespace}/{}/{}/send/{channel}/", gift.id, edition(gift))
}

/// Returns the earliest time at which a message may have been sent, given that the recorded attempt began at
/// `begun_ms`.
pub(super) fn begun(gift: &Gift, begun_ms: u64) -> prost_types::Timestamp {
    moment(Timestamp::from_millis(if gift.restored_at == 0 { begun_ms } else { begun_ms.min(gift.send_at) }))
}

/// Describes the send attempts that the lost cluster may have made. Returns `None` if the gift was not restored.
pub(super) fn lost_sends(namespace: &str, gift: &Gift, resumed: bool) -> Option<v1::LostSends> {
    let keys = |channel: Channel| v1::lost_sends::Keys {
        channel: convert::shown_channel(channel).into(),
        prefix: key_prefix(namespace, gift, channel.name()),
    };
    (gift.restored_at != 0).then(|| v1::LostSends {
        keys: gift.recipient().gift_channels().into_iter().map(keys).collect(),
        last_round: domain::gift::rounds_within(gift.restored_at.saturating_sub(gift.send_at)),
        restored_at: Some(moment(Timestamp::from_millis(gift.restored_at))),
        resumed,
    })
}

/// Redeems a code. A restored cluster first accepts a SENT gift: only an acceptance reveals the code, so the restore
/// has lost it.
pub(super) async fn redeem(partition: &Partition, namespace: &str, command: gift::Redeem) -> Result<Reply, Error> {
    let answer = partition.commit(namespace, Kind::Redeem(command.clone())).await;
    if !matches!(&answer, Err(Error::Domain { refusal, .. }) if refusal.reason() == Reason::WrongState) {
        return answer;
    }
    let unaccepted_link = |rows: &dyn Read| {
        let is_restored = is_restored(rows)?;
        let gift = gift::by_code(rows, namespace, &command.code)?;
        Ok(gift.filter(|gift| is_restored && gift.state() == State::Sent).and_then(|gift| gift.draw?.link))
    };
    let Some(link) = partition.find(unaccepted_link).await? else { return answer };
    partition.commit(namespace, Kind::Accept(gift::Accept { link: link.hash, request: Bytes::new() })).await?;
    partition.commit(namespace, Kind::Redeem(command)).await
}

/// Records a redemption that a restore has lost. `v` has the violations of the request's other fields, and `by` is the
/// operator's name.
pub(super) async fn record_use(
    At { partition, namespace, .. }: At<'_>,
    mut v: Violations,
    by: String,
    message: v1::ResolveGiftRequest,
) -> Result<v1::ResolveGiftResponse, Error> {
    let shop = v.name("shop", &message.shop, 1..=SHOP_CHARS_MAX);
    v.require(message.was_sent, "was_sent", || "expected true when shop is set".into());
    v.require(partition.find(is_restored).await?, "shop", || {
        "expected none, because the cluster was never restored: redeem the gift's code".into()
    });
    v.finish(())?;
    require_level(partition, LEVEL_FOURTH)?;
    let lost_use = Some(LostUse { shop, by });
    let command = recovery::Command { gift: message.gift_id.clone(), lost_use, ..Default::default() };
    partition.commit_as::<Recovery>(namespace, command).await?;
    let gift = partition.find(|rows| gift::get(rows, namespace, &message.gift_id)).await?;
    Ok(v1::ResolveGiftResponse { gift: gift.map(convert::shown) })
}

fn is_restored(rows: &dyn Read) -> Result<bool, StoreError> {
    Ok(scheduler::read::status(rows)?.epoch > 1)
}

#[cfg(test)]
mod tests {
    use scheduler::upgrade::LEVEL_CONTROL;

    use super::*;

    fn token(gift: &Gift, level: u32, number: usize) -> String {
        let vault = Vault::new([0x77; 32]);
        let draw = first_draw(&vault, "shop", gift, level, number);
        link::open(&vault, "link", "shop", "g", draw.link.as_ref()).unwrap()
    }

    fn reserved() -> Gift {
        Gift { id: "g".into(), made: 1, created: 2, fingerprint: 3, ..Gift::default() }
    }

    /// Later builds must derive the same values. Otherwise a restore would break the links that were sent before it.
    #[test]
    fn the_derivation_never_changes() {
        assert!(token(&reserved(), LEVEL_CONTROL, 1).ends_with("iJSShz_ly-sH0p9WOVUSY"));
        assert!(token(&reserved(), LEVEL_FOURTH, 1).ends_with("kCyctJbgqj2u3HJsIkZHS"));
        assert_ne!(token(&reserved(), LEVEL_FOURTH, 1), token(&reserved(), LEVEL_FOURTH, 2));
        assert_eq!(hex::encode(dice::<8>(&Vault::new([0x77; 32]), "code", "shop g 1 2 3 1")()), "f1e050e8db29873d");
    }

    #[test]
    fn an_erasure_changes_no_link() {
        let erased = Gift { fingerprint: 0, ..reserved() };
        let marked = Gift { restored_at: 1, restored: Some(Box::default()), ..reserved() };
        for gift in [&erased, &marked, &reserved()] {
            assert_eq!(token(gift, LEVEL_FOURTH, 1), token(&erased, LEVEL_CONTROL, 1));
        }
    }

    #[test]
    fn a_gift_that_is_sent_anew_has_another_link_and_other_keys() {
        let restored = Some(Box::new(gift::Restored { sent_anew_at: 9, ..Default::default() }));
        let anew = Gift { restored, ..reserved() };
        assert_ne!(token(&anew, LEVEL_FOURTH, 1), token(&reserved(), LEVEL_FOURTH, 1));
        let keys = [&reserved(), &anew].map(|gift| key_prefix("shop", gift, "SMS"));
        assert_eq!(keys, ["shop/g/1/send/SMS/", "shop/g/1-9/send/SMS/"]);
    }

    #[test]
    fn an_upgrade_keeps_the_link_of_a_gift_that_an_earlier_restore_has_marked() {
        let marked = Gift { restored_at: 1, ..reserved() };
        assert_eq!(token(&marked, LEVEL_FOURTH, 1), token(&reserved(), LEVEL_CONTROL, 1));
    }
}
