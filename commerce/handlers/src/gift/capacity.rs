//! Divides the handlers of `gift.send` among the providers, so that a slow one delays only its own gifts.
//!
//! Each provider has a number of *permits*, one for each concurrent send, and a queue for them.
//!
//! Before it sends, a handler requests a turn from the cluster. Only the response names the gift's channel, and a
//! granted turn cannot be returned. So the handler first takes a permit of every provider that has a free one, and its
//! request names the other channels as busy. It then keeps only the permit that it needs.
//!
//! A gift for a busy provider waits in the queue. It is postponed instead, which frees its handler, in two cases:
//!
//! - The provider is *congested*, because it has kept a gift waiting for [`CONGESTED_AFTER`], and the queue is full.
//! - The provider is *failing*: its last call had an unknown outcome, or was throttled. Only one gift a second then
//!   probes it, so that a hung provider does not put all gifts in doubt.
//!
//! A provider is *degraded* in both cases.

use std::hash::{BuildHasher, RandomState};
use std::pin::pin;
use std::time::Duration;

use parking_lot::Mutex;
use proto::gift::v1::Channel;
use providers::message::SendOutcome;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

use crate::messengers::Messengers;

/// The channels of the provider for phone numbers.
pub(crate) const PHONE_CHANNELS: &[Channel] = &[Channel::Kakao, Channel::Sms];
/// The channels of the provider for e-mail addresses.
pub(crate) const MAIL_CHANNELS: &[Channel] = &[Channel::Email];

/// The length of a provider's queue for each of its permits.
const QUEUE_LENGTH_PER_PERMIT: usize = 16;
const QUEUE_LENGTH_MAX: usize = 256;
/// A wait for a permit that lasts this long is a sign of congestion.
const CONGESTED_AFTER: Duration = Duration::from_secs(1);
/// The longest wait in the queue of a congested provider.
const WAIT_MAX: Duration = Duration::from_secs(30);
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The upper limit of the pause that a throttling provider can ask for. The cluster has the same limit.
const PAUSE_MAX: Duration = Duration::from_secs(3_600);
/// A gift is postponed by a quarter of the time that its provider has been degraded, within these bounds. A trigger can
/// be snoozed 1,000 times, which then lasts 16 hours.
const POSTPONE_MIN: Duration = Duration::from_secs(2);
const POSTPONE_MAX: Duration = Duration::from_secs(60);
/// A failure that no gift has probed for this long is forgotten, so that it cannot delay the next burst.
const FAILURE_RETENTION: Duration = Duration::from_secs(120);

/// The permits of all providers of gifts: first the one for phones, then the one for e-mail.
pub(super) struct ProviderCapacity(Vec<ProviderGate>);

/// The permits and the queue of one provider.
struct ProviderGate {
    channels: &'static [Channel],
    permit_count: usize,
    permits: Semaphore,
    state: Mutex<GateState>,
}

#[derive(Default)]
struct GateState {
    /// The number of handlers that wait for a permit.
    queued_handlers: usize,
    /// The number of permit holders that wait for the provider, and not for the cluster.
    calls_in_flight: usize,
    /// The time since which `calls_in_flight` has been at least half of all permits.
    occupied_since: Option<Instant>,
    is_congested: bool,
    /// The time of the next probe, while the provider is failing.
    next_probe_at: Option<Instant>,
    /// The time since which the provider has been congested or failing.
    degraded_since: Option<Instant>,
}

/// The permits that one handler holds.
pub(super) struct HeldPermits<'a> {
    capacity: &'a ProviderCapacity,
    held: Vec<(&'a ProviderGate, SemaphorePermit<'a>)>,
}

/// A guard that counts a handler as calling a provider. It is empty if the channel has no provider.
pub(super) struct ProviderCallGuard<'a>(Option<CounterGuard<'a>>);

/// A guard that decrements one of a gate's counters when it is dropped.
struct CounterGuard<'a> {
    gate: &'a ProviderGate,
    counter: fn(&mut GateState) -> &mut usize,
}

impl ProviderCapacity {
    /// Gives each provider `concurrency` permits, or else as many as keep it busy.
    pub(super) fn new(messengers: &Messengers, concurrency: Option<usize>) -> Self {
        let gate = |channels: &'static [Channel]| {
            let provider_default = messengers.default_concurrency(channels)?;
            let permit_count = concurrency.unwrap_or(provider_default);
            // If the executor crashes, every e-mail that has a turn is in doubt, even one that still waits for a
            // connection. So the mail relay never gets more permits than its default.
            Some(ProviderGate::new(
                channels,
                if channels == MAIL_CHANNELS { permit_count.min(provider_default) } else { permit_count },
            ))
        };
        ProviderCapacity([PHONE_CHANNELS, MAIL_CHANNELS].into_iter().filter_map(gate).collect())
    }

    /// Returns the number of handlers that uses all permits and fills all queues.
    pub(super) fn pool_size(&self) -> usize {
        self.0.iter().map(|gate| gate.permit_count + gate.queue_capacity()).sum::<usize>().max(1)
    }

    /// Waits for a permit of the first provider, which is the one for phones if there is one, unless it is degraded.
    /// Most gifts need that provider, and would otherwise have to request their turn twice.
    pub(super) async fn acquire_first_provider_permit(&self) -> HeldPermits<'_> {
        let mut held = Vec::new();
        if let Some(gate) = self.0.first() {
            // `false`: it is not known yet whether the gift needs this provider.
            held.extend(gate.acquire_permit(false).await.map(|permit| (gate, permit)));
        }
        HeldPermits { capacity: self, held }
    }

    fn gate_of(&self, channel: Channel) -> Option<&ProviderGate> {
        self.0.iter().find(|gate| gate.channels.contains(&channel))
    }
}

impl<'a> HeldPermits<'a> {
    /// Takes a permit of every provider that has a free one. Returns the channels of the others.
    pub(super) fn acquire_free_and_list_busy(&mut self) -> Vec<Channel> {
        let mut busy = Vec::new();
        for gate in &self.capacity.0 {
            if self.held.iter().any(|(held, _)| held.channels == gate.channels) {
                continue;
            }
            // The handler has not waited, and must not probe a failing provider (`false`).
            match gate.permits.try_acquire().ok().and_then(|permit| gate.admit(permit, Duration::ZERO, false)) {
                Some(permit) => self.held.push((gate, permit)),
                None => busy.extend(gate.channels),
            }
        }
        busy
    }

    /// Keeps or waits for a permit for this channel, and frees the others. The error is the delay by which to postpone
    /// the gift.
    pub(super) async fn acquire_and_release_others(&mut self, channel: Channel) -> Result<(), Duration> {
        let Some(gate) = self.capacity.gate_of(channel) else { return Ok(()) };
        self.held.retain(|(held, _)| held.channels == gate.channels);
        if self.held.is_empty() {
            // `true`: the gift is known to need this provider.
            self.held.push((gate, gate.acquire_permit(true).await.ok_or_else(|| gate.postponement_delay())?));
        }
        Ok(())
    }

    /// Counts a call to this channel's provider as in flight, until the result is dropped.
    pub(super) fn count_call_in_flight(&self, channel: Channel) -> ProviderCallGuard<'a> {
        ProviderCallGuard(
            self.capacity.gate_of(channel).map(|gate| gate.increment_while_held(|state| &mut state.calls_in_flight)),
        )
    }
}

impl ProviderCallGuard<'_> {
    /// Records what the outcome of a send shows about the provider.
    pub(super) fn record_outcome(&self, outcome: &SendOutcome) {
        let pause = match outcome {
            SendOutcome::Later { after, .. } if outcome.is_throttled() => {
                after.unwrap_or(PROBE_INTERVAL).min(PAUSE_MAX)
            }
            SendOutcome::Unknown { .. } => Duration::ZERO,
            // The message was certainly not sent, so further calls put no gift in doubt.
            SendOutcome::Later { .. } => return,
            // The provider works, even if it rejects the message or the address no longer exists (`Unregistered`).
            SendOutcome::Accepted { .. } | SendOutcome::Rejected { .. } | SendOutcome::Unregistered => {
                return self.record_success();
            }
        };
        self.update_state(|state| state.next_probe_at = state.next_probe_at.max(Some(Instant::now() + pause)));
    }

    /// Records that the provider has processed a message.
    pub(super) fn record_success(&self) {
        self.update_state(|state| state.next_probe_at = None);
    }

    fn update_state(&self, change: impl FnOnce(&mut GateState)) {
        if let Some(guard) = &self.0 {
            guard.gate.update_state(change);
        }
    }
}

impl ProviderGate {
    fn new(channels: &'static [Channel], permit_count: usize) -> Self {
        // Avoid a panic of the semaphore. The executor's builder rejects such a large concurrency later.
        let permit_count = permit_count.min(Semaphore::MAX_PERMITS);
        ProviderGate { channels, permit_count, permits: Semaphore::new(permit_count), state: Mutex::default() }
    }

    fn queue_capacity(&self) -> usize {
        self.permit_count.saturating_mul(QUEUE_LENGTH_PER_PERMIT).min(QUEUE_LENGTH_MAX)
    }

    /// Waits for a permit, or returns `None` if the provider is degraded and the gift must not wait.
    ///
    /// `gift_needs_provider` is false while the gift's channel is unknown. Such a gift neither queues for a degraded
    /// provider nor probes it.
    async fn acquire_permit(&self, gift_needs_provider: bool) -> Option<SemaphorePermit<'_>> {
        if let Ok(permit) = self.permits.try_acquire() {
            return self.admit(permit, Duration::ZERO, gift_needs_provider);
        }
        let began = Instant::now();
        let _waiting = self.increment_while_held(|state| &mut state.queued_handlers);
        let mut pending_permit = pin!(self.permits.acquire());
        while self.may_wait(began.elapsed(), gift_needs_provider) {
            if let Ok(permit) = tokio::time::timeout(CONGESTED_AFTER, &mut pending_permit).await {
                return self.admit(permit.ok()?, began.elapsed(), gift_needs_provider);
            }
            // The permits may be taken because the cluster is slow, and postponing gifts would then add to its load. So
            // the provider counts as congested only if the holders of its permits are waiting for it.
            let is_occupied = |since: Instant| since.elapsed() >= CONGESTED_AFTER / 2;
            self.update_state(|state| state.is_congested |= state.occupied_since.is_some_and(is_occupied));
        }
        None
    }

    fn may_wait(&self, waited: Duration, gift_needs_provider: bool) -> bool {
        let state = self.state.lock();
        let fits_in_queue = gift_needs_provider && state.queued_handlers <= self.queue_capacity() && waited < WAIT_MAX;
        state.next_probe_at.is_none() && (!state.is_congested || fits_in_queue)
    }

    /// Returns the permit if the handler may use it. While the provider is failing, only a probe that is due may.
    fn admit<'a>(&self, permit: SemaphorePermit<'a>, waited: Duration, may_probe: bool) -> Option<SemaphorePermit<'a>> {
        let now = Instant::now();
        self.update_state(|state| {
            state.is_congested &= waited >= CONGESTED_AFTER;
            match &mut state.next_probe_at {
                Some(probe_at) if may_probe && *probe_at <= now => *probe_at = now + PROBE_INTERVAL,
                Some(_) => return None,
                None => {}
            }
            Some(permit)
        })
    }

    /// Returns the delay of a postponed gift. It varies, so that the gifts do not all return at once.
    fn postponement_delay(&self) -> Duration {
        let state = self.state.lock();
        let now = Instant::now();
        let degraded_for = state.degraded_since.map_or(Duration::ZERO, |since| now - since);
        let jitter_percent = 50 + (RandomState::new().hash_one(()) % 100) as u32;
        let until_next_probe =
            state.next_probe_at.map_or(Duration::ZERO, |probe_at| probe_at.saturating_duration_since(now));
        until_next_probe + (degraded_for / 4).clamp(POSTPONE_MIN, POSTPONE_MAX) * jitter_percent / 100
    }

    fn increment_while_held(&self, counter: fn(&mut GateState) -> &mut usize) -> CounterGuard<'_> {
        self.update_state(|state| *counter(state) += 1);
        CounterGuard { gate: self, counter }
    }

    /// Applies a change to the state, and updates the timestamps that depend on it.
    fn update_state<T>(&self, change: impl FnOnce(&mut GateState) -> T) -> T {
        let mut state = self.state.lock();
        if state.next_probe_at.take_if(|probe_at| probe_at.elapsed() > FAILURE_RETENTION).is_some() {
            state.degraded_since = None;
        }
        let result = change(&mut state);
        let is_occupied = state.calls_in_flight * 2 >= self.permit_count;
        state.occupied_since = is_occupied.then(|| state.occupied_since.unwrap_or_else(Instant::now));
        let is_degraded = state.is_congested || state.next_probe_at.is_some();
        state.degraded_since = is_degraded.then(|| state.degraded_since.unwrap_or_else(Instant::now));
        result
    }
}

impl Drop for CounterGuard<'_> {
    fn drop(&mut self) {
        self.gate.update_state(|state| *(self.counter)(state) -= 1);
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;
    use tokio::time::sleep;

    use super::*;

    fn capacity() -> ProviderCapacity {
        ProviderCapacity(vec![ProviderGate::new(PHONE_CHANNELS, 2_048), ProviderGate::new(MAIL_CHANNELS, 16)])
    }

    /// Handles a gift like `gift.send`, with a cluster and a provider that take this long. Returns whether it was sent.
    async fn handle(capacity: &ProviderCapacity, channel: Channel, cluster: Duration, provider: Duration) -> bool {
        let mut slots = capacity.acquire_first_provider_permit().await;
        loop {
            let is_busy = slots.acquire_free_and_list_busy().contains(&channel);
            sleep(cluster).await;
            if slots.acquire_and_release_others(channel).await.is_err() {
                return false;
            }
            if !is_busy {
                let _call = slots.count_call_in_flight(channel);
                sleep(provider).await;
                return true;
            }
        }
    }

    const FAST: Duration = Duration::from_millis(40);

    #[tokio::test(start_paused = true)]
    async fn a_gift_overtakes_thousands_that_wait_for_a_hung_provider() {
        for (hung, healthy) in [(Channel::Kakao, Channel::Email), (Channel::Email, Channel::Sms)] {
            let (capacity, began) = (&capacity(), Instant::now());
            let gifts = std::iter::repeat_n((hung, PAUSE_MAX), 5_000).chain([(healthy, FAST)]);
            let gifts =
                gifts.map(|(channel, time)| async move { (channel, handle(capacity, channel, FAST, time).await) });
            let mut ended = futures::stream::iter(gifts).buffer_unordered(capacity.pool_size());
            while ended.next().await.expect("the last gift is sent") != (healthy, true) {}
            assert!(began.elapsed() < 3 * CONGESTED_AFTER, "{hung:?}: {:?}", began.elapsed());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_burst_is_not_postponed_by_a_healthy_provider_or_a_slow_cluster() {
        for cluster in [FAST, 3 * CONGESTED_AFTER] {
            let capacity = capacity();
            let gifts = (0..6_000).map(|_| handle(&capacity, Channel::Kakao, cluster, 5 * FAST));
            let sent: Vec<bool> = futures::stream::iter(gifts).buffer_unordered(capacity.pool_size()).collect().await;
            assert!(!sent.contains(&false), "{cluster:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_failing_provider_gets_one_gift_a_second_after_its_delay() {
        let capacity = capacity();
        let enters =
            async || capacity.acquire_first_provider_permit().await.acquire_and_release_others(Channel::Sms).await;
        let slots = capacity.acquire_first_provider_permit().await;
        let (call, delay) = (slots.count_call_in_flight(Channel::Sms), Duration::from_secs(20));
        call.record_outcome(&SendOutcome::Unknown { error: String::new() });
        assert_eq!([enters().await.is_ok(), enters().await.is_ok()], [true, false]);
        assert_eq!(capacity.acquire_first_provider_permit().await.acquire_free_and_list_busy(), PHONE_CHANNELS);

        call.record_outcome(&SendOutcome::throttled(Some(delay), ""));
        sleep(delay / 2).await;
        assert!(enters().await.is_err_and(|after| after > delay / 2));
        sleep(delay / 2).await;
        assert_eq!([enters().await.is_ok(), enters().await.is_ok()], [true, false]);

        call.record_outcome(&SendOutcome::Unregistered);
        assert_eq!([enters().await, enters().await], [Ok(()), Ok(())]);

        call.record_outcome(&SendOutcome::Unknown { error: String::new() });
        sleep(2 * FAILURE_RETENTION).await;
        assert_eq!([enters().await, enters().await], [Ok(()), Ok(())]);
    }
}
