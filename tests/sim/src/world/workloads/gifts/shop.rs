//! The providers that the shop of a run lacks, and the one that hangs.

use std::ops::Range;

use commerce_rules::notification::Channel;

use crate::events::{Micros, SECOND};
use crate::rng::Rng;
use crate::world::workloads::sales;

/// The channels that a shop may have no provider for.
const OPTIONAL: [Channel; 4] = [Channel::Kakao, Channel::Sms, Channel::Email, Channel::Push];

/// The providers of a run.
#[derive(Clone, Debug, Default)]
pub struct Shop {
    /// The channels without a provider.
    pub missing: Vec<Channel>,
    /// Whether the first executor has providers for them anyway, as during a change of the settings.
    pub is_mixed: bool,
    /// Whether requests for turns have nonces. Without them, as in release 0.3.0, every retry leaves a gift in doubt.
    pub has_nonces: bool,
    pub hang: Option<Hang>,
}

/// A time in which one provider responds to no request.
#[derive(Clone, Debug)]
pub struct Hang {
    /// The provider's channel, or `None` for the payment provider.
    pub channel: Option<Channel>,
    pub during: Range<Micros>,
    /// Whether the requests still take effect.
    pub executes: bool,
}

impl Shop {
    /// Selects the providers of a seed. Half of the seeds have a random subset of them, and in half one hangs.
    #[must_use]
    pub fn of(seed: u64) -> Shop {
        // Use a separate generator, so that these choices do not shift the other random numbers of the run.
        let mut rng = Rng::new(seed ^ 0x7368_6f70);
        let has_all = rng.coin();
        let missing: Vec<Channel> = OPTIONAL.into_iter().filter(|_| rng.coin() && !has_all).collect();
        let is_mixed = rng.coin();
        let channels = OPTIONAL.into_iter().filter(|channel| !missing.contains(channel));
        let mut providers = vec![None];
        if !sales::has_sale(seed) {
            providers.extend(channels.map(Some));
        }
        let (channel, from) = (rng.pick(&providers).copied().flatten(), rng.between(2, 22) * SECOND);
        let hang = Hang { channel, during: from..from + rng.between(3, 12) * SECOND, executes: rng.coin() };
        Shop { missing, is_mixed, hang: rng.coin().then_some(hang), has_nonces: rng.coin() }
    }

    /// Returns the channels for which an executor has no provider.
    #[must_use]
    pub fn missing_at(&self, worker: usize) -> Vec<Channel> {
        if self.is_mixed && worker == 0 { Vec::new() } else { self.missing.clone() }
    }
}
