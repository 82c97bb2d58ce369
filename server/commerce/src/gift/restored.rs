//! Lets gifts survive a restore from a backup. The restored cluster generates the same link and code, and gives
//! executors the keys to look up messages that were sent after the backup.

use domain::gift::{Draw, Gift};
use domain::notification::Channel;
use node::replica::routing;
use node::security::vault::Vault;
use node::wire::moment;
use proto::gift::v1;
use rpc::codes;
use scheduler::time::Timestamp;

use super::{convert, link};

/// Returns the first link and code of a gift. They are derived from the key, so a restored cluster generates the same
/// ones that the lost cluster sent. `number` starts at 1 and increases after each collision.
pub(super) fn first_draw(vault: &Vault, namespace: &str, gift: &Gift, number: usize) -> Draw {
    let slot = routing::slot(namespace, &gift.id);
    let seed = format!("{namespace} {} {} {} {} {number}", gift.id, gift.made, gift.created, gift.fingerprint);
    let token = link::draw_with(slot, dice(vault, "link", &seed));
    let mut bytes = dice(vault, "code", &seed);
    let code = codes::draw_with(gift.product().code_form(), slot, || u64::from_be_bytes(bytes()));
    Draw {
        link: Some(link::sealed_token(vault, namespace, &gift.id, &token)),
        code: Some(link::sealed_code(vault, namespace, &gift.id, &code)),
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
    format!("{namespace}/{}/{}/send/{channel}/", gift.id, gift.made)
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Later builds must derive the same values. Otherwise a restore would break the links that were sent before it.
    #[test]
    fn the_derivation_never_changes() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "7".repeat(64)).unwrap();
        let vault = Vault::open(file.path(), false).unwrap();
        let gift = Gift { id: "g".into(), made: 1, created: 2, fingerprint: 3, ..Gift::default() };
        let token = |number| {
            link::open(&vault, "link", "shop", "g", first_draw(&vault, "shop", &gift, number).link.as_ref()).unwrap()
        };
        assert!(token(1).ends_with("iJSShz_ly-sH0p9WOVUSY"));
        assert_ne!(token(1), token(2));
        assert_eq!(hex::encode(dice::<8>(&vault, "code", "shop g 1 2 3 1")()), "f1e050e8db29873d");
    }
}
