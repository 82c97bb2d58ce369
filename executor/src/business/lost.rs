//! Finds a gift message that a cluster sent after its backup, and has forgotten with the restore.

use std::time::{Duration, SystemTime};

use proto::gift::v1::{BeginSendResponse, Channel, LostSends};

use super::messengers::Messengers;
use super::recipient;
use crate::providers::message::FindOutcome;

/// Searches every channel that can be queried, with the keys of every round. Returns the channel and the provider's id
/// of a message that has not failed, or an error if a provider cannot be queried now.
pub(super) async fn find(
    messengers: &Messengers,
    turn: &BeginSendResponse,
    lost: &LostSends,
    settle: Duration,
) -> Result<Option<(Channel, String)>, String> {
    let time =
        |at: Option<prost_types::Timestamp>| at.and_then(|at| at.try_into().ok()).unwrap_or(SystemTime::UNIX_EPOCH);
    // Providers list a message with a delay.
    tokio::time::sleep(settle.saturating_sub(time(lost.restored_at).elapsed().unwrap_or_default())).await;
    for keys in &lost.keys {
        let channel = keys.channel();
        let provider = messengers.on(channel).filter(|provider| provider.supports_lookup());
        let to = turn.recipient.as_ref().and_then(|recipient| recipient::address(recipient, channel));
        let (Some(provider), Some(to)) = (provider, to) else { continue };
        let keys: Vec<String> = (1..=lost.last_round).map(|round| format!("{}{round}", keys.prefix)).collect();
        match provider.query_any(&keys, &to, time(turn.begun)).await {
            FindOutcome::NotFound | FindOutcome::Found { delivered: Some(false), .. } => {}
            FindOutcome::Found { provider_id, .. } => return Ok(Some((channel, provider_id))),
            FindOutcome::CannotTell { reason } => return Err(reason),
        }
    }
    Ok(None)
}
