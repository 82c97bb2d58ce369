//! The options that triggers, series and topics have for retries.

use std::time::Duration;

use proto::v1::RetryPolicy;

use crate::common::duration;

#[derive(clap::Args)]
pub struct RetryOptions {
    /// The number of attempts before a trigger is dead-lettered; 1 means no retry.
    #[arg(long, value_name = "N")]
    max_attempts: Option<u32>,
    /// The delay before the second attempt.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    initial_backoff: Option<Duration>,
    /// The maximum delay between attempts.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    max_backoff: Option<Duration>,
}

impl RetryOptions {
    /// Returns the policy, or `None` if none of the options is given.
    pub fn policy_if_given(&self) -> Option<RetryPolicy> {
        let is_given = self.max_attempts.is_some() || self.initial_backoff.is_some() || self.max_backoff.is_some();
        is_given.then(|| RetryPolicy {
            // 0 means not set.
            max_attempts: self.max_attempts.unwrap_or(0),
            initial_backoff: self.initial_backoff.map(duration::to_proto),
            max_backoff: self.max_backoff.map(duration::to_proto),
            ..RetryPolicy::default()
        })
    }
}
