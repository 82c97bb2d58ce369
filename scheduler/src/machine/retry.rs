//! Computes the backoff after a failed attempt.

use crate::command::RetryPolicy;
use crate::lane::Generation;
use crate::time::Delay;
use crate::upgrade::ApplyRule;

/// The most times that throttling multiplies the backoff. A delivery is throttled if its receiver is overloaded. It is
/// then snoozed: postponed without using an attempt. Work that is always throttled ends only after 1,000 snoozes, so
/// their delays must not grow without limit.
const THROTTLE_STEPS_MAX: u32 = 6;

/// A trigger whose lease has expired this often probably crashes its executors.
const EXPIRED_LEASES_MAX: u32 = 5;

/// Returns whether a trigger must not crash a further executor. One with its own limit of attempts may use them all.
pub(super) fn has_too_many_expired_leases(own_policy: Option<&RetryPolicy>, expired_leases: u32) -> bool {
    expired_leases >= EXPIRED_LEASES_MAX && own_policy.is_none_or(|policy| policy.max_attempts == 0)
}

/// Returns a trigger's retry policy, with unset fields taken from its topic. The topic's maximum never shortens the
/// trigger's own initial backoff.
pub fn effective_policy(trigger: Option<&RetryPolicy>, topic: &RetryPolicy, feature_level: u32) -> RetryPolicy {
    let Some(own) = trigger else { return *topic };
    let inherit_u64 = |own: u64, topic: u64| if own == 0 { topic } else { own };
    let inherit_u32 = |own: u32, topic: u32| if own == 0 { topic } else { own };
    let inherited_max_at_least_ms =
        if ApplyRule::KeepOwnInitialBackoff.applies_at(feature_level) { own.initial_backoff_ms } else { 0 };
    RetryPolicy {
        max_attempts: inherit_u32(own.max_attempts, topic.max_attempts),
        initial_backoff_ms: inherit_u64(own.initial_backoff_ms, topic.initial_backoff_ms),
        max_backoff_ms: inherit_u64(own.max_backoff_ms, topic.max_backoff_ms.max(inherited_max_at_least_ms)),
        multiplier_percent: inherit_u32(own.multiplier_percent, topic.multiplier_percent),
        jitter_percent_plus_one: inherit_u32(own.jitter_percent_plus_one, topic.jitter_percent_plus_one),
    }
}

/// Returns the delay after this failed attempt, counted from 1. The delay is at least a millisecond.
///
/// It grows by the multiplier up to the maximum, and then the jitter is subtracted. The jitter is a hash of the
/// generation and the attempt, so it is the same on every replica.
pub fn backoff(policy: &RetryPolicy, generation: Generation, attempt: u32) -> Delay {
    let delay_max = policy.max_backoff_ms.max(1);
    let mut delay = policy.initial_backoff_ms.clamp(1, delay_max);
    for _ in 1..attempt {
        if delay >= delay_max || policy.multiplier_percent <= 100 {
            break;
        }
        let next_delay = u128::from(delay) * u128::from(policy.multiplier_percent) / 100;
        let next_delay = u64::try_from(next_delay).unwrap_or(u64::MAX).min(delay_max);
        if next_delay == delay {
            break;
        }
        delay = next_delay;
    }
    // The percentage is stored plus one, because 0 means "inherit from the topic".
    let percent = policy.jitter_percent_plus_one.saturating_sub(1).min(100);
    let jitter_max = (u128::from(delay) * u128::from(percent) / 100) as u64;
    let jitter = mix(generation.number() ^ u64::from(attempt) << 57) % (jitter_max.saturating_add(1));
    Delay::from_millis((delay - jitter).max(1))
}

/// Returns the attempt whose backoff applies to work that was throttled this many times without using an attempt.
///
/// The backoff grows by one step whenever that number doubles. So a receiver that stays overloaded is asked less and
/// less often, and a few throttles in a burst delay the work only a little.
pub fn backoff_attempt_after_throttles(attempt: u32, throttles: u32) -> u32 {
    attempt.saturating_add(throttles.checked_ilog2().unwrap_or(0).min(THROTTLE_STEPS_MAX))
}

/// The finalizer of splitmix64: every input bit affects every output bit.
fn mix(input: u64) -> u64 {
    let mut bits = input.wrapping_add(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ bits >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ bits >> 31
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::upgrade::LEVEL_0_5;

    const PLAIN: RetryPolicy = RetryPolicy {
        max_attempts: 5,
        initial_backoff_ms: 1_000,
        max_backoff_ms: 60_000,
        multiplier_percent: 200,
        jitter_percent_plus_one: 1,
    };

    #[test]
    fn doubles_up_to_the_bound() {
        let delays: Vec<u64> =
            (1..=8).map(|attempt| backoff(&PLAIN, Generation::new(7, 0), attempt).as_millis()).collect();
        assert_eq!(delays, [1_000, 2_000, 4_000, 8_000, 16_000, 32_000, 60_000, 60_000]);
    }

    #[test]
    fn throttles_raise_the_backoff_slowly_and_up_to_a_bound() {
        assert_eq!(
            [0, 1, 2, 3, 4, 63, 64, 1_000].map(|throttles| backoff_attempt_after_throttles(2, throttles)),
            [2, 2, 3, 3, 4, 7, 8, 8]
        );
    }

    #[test]
    fn unset_fields_of_a_trigger_come_from_its_topic() {
        let own = RetryPolicy { max_attempts: 2, jitter_percent_plus_one: 1, ..RetryPolicy::default() };
        let topic = RetryPolicy { jitter_percent_plus_one: 51, ..PLAIN };
        assert_eq!(effective_policy(Some(&own), &topic, LEVEL_0_5), RetryPolicy { max_attempts: 2, ..PLAIN });
        assert_eq!(effective_policy(None, &topic, LEVEL_0_5), topic);
    }

    #[test]
    fn an_explicit_backoff_beats_that_of_the_topic() {
        for (initial_backoff_ms, max_backoff_ms, level, expected_ms) in [
            (3_600_000, 0, LEVEL_0_5, 3_600_000),
            (3_600_000, 0, LEVEL_0_5 - 1, 60_000),
            (3_600_000, 5_000, LEVEL_0_5, 5_000),
            (0, 10, LEVEL_0_5, 10),
        ] {
            let own = RetryPolicy { initial_backoff_ms, max_backoff_ms, ..RetryPolicy::default() };
            let delay = backoff(&effective_policy(Some(&own), &PLAIN, level), Generation::new(7, 0), 1);
            assert_eq!(delay.as_millis(), expected_ms, "{own:?} at level {level}");
        }
    }

    proptest! {
        /// Fails if the jitter is added instead of subtracted.
        #[test]
        fn jitter_is_taken_off_within_its_share(index in 1u64..1 << 40, attempt in 1u32..200, percent in 0u32..=100) {
            let policy = RetryPolicy { jitter_percent_plus_one: percent + 1, ..PLAIN };
            let full = backoff(&PLAIN, Generation::new(index, 0), attempt).as_millis();
            let delay = backoff(&policy, Generation::new(index, 0), attempt).as_millis();
            prop_assert!(delay <= full && delay >= (full - full * u64::from(percent) / 100).max(1));
        }

        #[test]
        fn any_policy_has_an_answer(max_attempts: u32, initial: u64, max: u64, multiplier: u32, jitter: u32, attempt: u32, number: u64) {
            let policy = RetryPolicy { max_attempts, initial_backoff_ms: initial, max_backoff_ms: max, multiplier_percent: multiplier, jitter_percent_plus_one: jitter };
            prop_assert!(backoff(&policy, Generation::from_number(number), attempt.min(1_000)).as_millis() >= 1);
        }
    }
}
