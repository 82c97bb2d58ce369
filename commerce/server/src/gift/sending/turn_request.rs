//! Reads the lists of channels in an executor's request for a turn: those on which it has no provider
//! (`without_provider`) or no capacity (`busy`), and those whose provider has `rejected` the gift's message.

use commerce_rules::gift::{Gift, NextChannel, State};
use commerce_rules::notification::Channel;
use node::error::Error;
use proto::gift::v1::BeginSendRequest;

use crate::gift::channel_from_proto;

/// The maximum number of channels in each list of a request.
const CHANNELS_MAX: usize = 8;

pub(crate) fn check_list_lengths(request: &BeginSendRequest) -> Result<(), Error> {
    let lengths = [
        ("rejected", request.rejected.len()),
        ("without_provider", request.without_provider.len()),
        ("busy", request.busy.len()),
    ];
    match lengths.into_iter().find(|(_, length)| *length > CHANNELS_MAX) {
        Some((field, _)) => Err(Error::invalid(field, format!("expected at most {CHANNELS_MAX}"))),
        None => Ok(()),
    }
}

/// Returns the channels that the turn skips if it can, because the executor has no provider for them.
///
/// If no channel is left, the gift fails. A gift that was restored from a backup must not fail this way, because it may
/// already have been sent. So nothing is skipped in that case.
pub(crate) fn channels_to_skip(request: &BeginSendRequest, gift: &Gift) -> Vec<Channel> {
    let channels = unconfigured_channels(request);
    let may_have_been_sent = gift.restored_while_due_at != 0 && gift.next_channel(&channels).channel.is_none();
    if may_have_been_sent { Vec::new() } else { channels }
}

fn unconfigured_channels(request: &BeginSendRequest) -> Vec<Channel> {
    request.without_provider.iter().map(|channel| channel_from_proto(*channel)).collect()
}

/// Returns the gift's next channel if the executor cannot send on it now: it has no capacity there, or it has no
/// provider and leaves the gift to other executors. A stale `gift` can only postpone the turn.
pub(crate) fn next_channel_executor_cannot_use(
    request: &BeginSendRequest,
    gift: &Gift,
    skipped_channels: &[Channel],
) -> Option<Channel> {
    // A round is one pass over the gift's channels, counted from 1. The request has that of its trigger's payload.
    let retry_round = gift.send_progress.as_ref().map_or(1, |sending| sending.retry_round);
    let gets_turn = matches!(gift.state(), State::Reserved | State::Sending) && retry_round == request.round;
    // A provider's rejections must reach the log, because they end the previous turn.
    if !request.rejected.is_empty() || !gets_turn {
        return None;
    }
    if request.leave_to_others
        && let NextChannel { channel: None, skipped_channels: channels_without_provider } =
            gift.next_channel(&unconfigured_channels(request))
    {
        return channels_without_provider.first().copied();
    }
    let channel = gift.next_channel(skipped_channels).channel?;
    request.busy.iter().any(|busy| channel_from_proto(*busy) == channel).then_some(channel)
}
