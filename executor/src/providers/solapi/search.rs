//! Searches the account's message list by tag, for a message whose send had an unknown outcome.

use std::time::{Duration, SystemTime};

use super::number::Number;
use super::status::Progress;
use super::{LISTED_AHEAD, PAGE, Solapi, TAG_FIELD, list};
use crate::handlers::rfc3339;
use crate::providers::address::Address;
use crate::providers::message::{FindOutcome, tag};

/// The maximum number of messages to one recipient that a search examines.
const LISTED_MAX: usize = 1_000;
/// A search starts this much earlier, because the provider's clock may be behind ours.
const CLOCK_MARGIN: Duration = Duration::from_secs(600);

impl Solapi {
    /// Searches the messages to `to` for one that was sent with any of these keys and has one of these types.
    pub(super) async fn find(
        &self,
        keys: &[String],
        to: &Address,
        not_before: SystemTime,
        types: &[&str],
    ) -> FindOutcome {
        let Some(number) = Number::of(to) else { return FindOutcome::NotFound };
        let since = rfc3339(not_before.checked_sub(CLOCK_MARGIN).unwrap_or(SystemTime::UNIX_EPOCH));
        // The clock of the executor that first sent the message may be ahead of ours.
        let latest = not_before.max(SystemTime::now());
        let until = rfc3339(latest.checked_add(LISTED_AHEAD).unwrap_or(latest));
        let tags: Vec<String> = keys.iter().map(|key| tag(key)).collect();
        let mut start: Option<String> = None;
        let mut listed = Vec::new();
        let mut is_all = false;
        for _ in 0..LISTED_MAX / PAGE {
            let limit = PAGE.to_string();
            let mut query = vec![
                ("to", number.to.as_str()),
                ("dateType", "CREATED"),
                ("startDate", &since),
                ("endDate", &until),
                ("limit", &limit),
            ];
            query.extend(start.as_deref().map(|key| ("startKey", key)));
            let page = match self.read(&["list"], &query).await.and_then(|answer| list::read_page(&answer, to)) {
                Ok(page) => page,
                Err(reason) => return FindOutcome::CannotTell { reason },
            };
            listed.extend(tags.iter().flat_map(|tag| page.with_tag(TAG_FIELD, tag, types)));
            start = page.next_key;
            is_all = start.is_none();
            if is_all || listed.iter().any(|found| found.progress == Progress::Delivered) {
                break;
            }
        }
        match list::combined_status(self.without_account_failures(listed).await) {
            Some((provider_id, progress)) => FindOutcome::Found { provider_id, delivered: progress.delivered() },
            None if is_all => FindOutcome::NotFound,
            None => FindOutcome::CannotTell {
                reason: format!("more than {LISTED_MAX} messages to this address since the first attempt"),
            },
        }
    }

    /// Removes the messages that failed because of the account. They count as never sent, so that a gift waits for the
    /// account and does not lose the channel.
    async fn without_account_failures(&self, listed: Vec<list::Found>) -> Vec<list::Found> {
        let mut kept = Vec::new();
        for found in listed {
            match &found.queued_in {
                Some(group) if self.has_group_failed(group).await => {}
                _ => kept.push(found),
            }
        }
        // A failed replacement must stay beside the AlimTalk that it replaces.
        if kept.iter().all(|found| found.is_account_failure) { Vec::new() } else { kept }
    }
}
