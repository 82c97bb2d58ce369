//! The cluster's clock. The clock of the message providers follows it.

use std::time::Duration;

use anyhow::{Context, Result};
use client::Client;
use client::retry::Policy;
use jiff::{SignedDuration, Timestamp};
use proto::admin::v1::{AdvanceClockRequest, advance_clock_request::Target};

/// The time limit for processing everything that falls due during one advance.
const ADVANCE_WITHIN: Duration = Duration::from_secs(300);

/// Reads and advances the clock of a cluster. Cheap to clone.
#[derive(Clone)]
pub struct ClusterClock {
    client: Client,
    providers: fakes::Clock,
    is_virtual: bool,
}

impl ClusterClock {
    pub(crate) fn new(client: &Client, providers: fakes::Clock, is_virtual: bool) -> Self {
        // An advance is not retried, and it takes as long as the work that falls due.
        let policy = Policy { total: ADVANCE_WITHIN, attempt: ADVANCE_WITHIN, ..client.policy() };
        ClusterClock { client: client.with_policy(policy), providers, is_virtual }
    }

    /// Returns whether the clock can be advanced.
    pub fn is_virtual(&self) -> bool {
        self.is_virtual
    }

    /// Returns the time of the virtual clock, or of this machine if the cluster uses real time.
    pub async fn now(&self) -> Result<Timestamp> {
        if !self.is_virtual {
            return Ok(Timestamp::now());
        }
        self.moved(Target::By(prost_types::Duration::default())).await.context("read the cluster's clock")
    }

    /// Advances a virtual clock, and the providers' clock with it. When this returns, everything that fell due has
    /// fired at its own due time and has been handled by executors. A time in the past does not change the cluster's
    /// clock.
    ///
    /// Fails if the cluster uses real time, or if no node responds within five minutes.
    pub async fn advance_to(&self, to: Timestamp) -> Result<Timestamp> {
        // Set the providers' clock first. A message that is sent during the advance must not appear older at the
        // provider than its send attempt, and no attempt is later than `to`.
        self.providers.set(to);
        let at = prost_types::Timestamp { seconds: to.as_second(), nanos: to.subsec_nanosecond() };
        self.moved(Target::To(at)).await.with_context(|| format!("move the cluster's clock to {to}"))
    }

    /// Like [`ClusterClock::advance_to`], with a duration.
    pub async fn advance_by(&self, by: SignedDuration) -> Result<Timestamp> {
        self.advance_to(self.now().await? + by).await
    }

    async fn moved(&self, target: Target) -> Result<Timestamp> {
        let answer = self.client.advance_clock(AdvanceClockRequest { target: Some(target) }).await?;
        let now = answer.now.unwrap_or_default();
        Ok(Timestamp::new(now.seconds, now.nanos)?)
    }
}
