//! Keeps track of who has set the retry policy of a topic.
//!
//! A file or an application *declares* a policy, under the name of its *source*. The topic remembers the declared
//! fields, so that a field returns to its default once the source no longer has it. Without that record, a removed line
//! would stay in force, because it looks the same as a value that an operator has set by hand.

use node::Node;
use node::error::Error;
use node::validate::Violations;
use proto::v1;
use scheduler::command::{RetryOrigin, RetryPolicy, TopicSettings};
use scheduler::record;
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_7, LEVEL_0_8};

use crate::convert;

/// The source that responses name for a policy that nobody has chosen. Up to release 0.7.0, any change of a topic
/// stored the default policy of that time.
const FORMER_DEFAULT_SOURCE: &str = "former-default";
const SOURCE_BYTES_MAX: usize = 255;
/// The most topics that the warning about the former default names.
const NAMED_TOPICS_MAX: usize = 20;

/// Validates a request, and returns the settings with its changes and with the origin of their retry policy.
pub(crate) fn apply_update(
    before: &TopicSettings,
    request: &v1::UpdateTopicRequest,
    feature_level: u32,
) -> Result<TopicSettings, Error> {
    let limits = request.limits.unwrap_or_default();
    let source = &request.retry_source;
    let mut v = Violations::new();
    v.require(source.len() <= SOURCE_BYTES_MAX, "retry_source", || {
        format!("expected at most {SOURCE_BYTES_MAX} bytes, got {}", source.len())
    });
    v.into_result(())?;

    let mut settings = before.clone();
    let default = record::default_retry_policy(FEATURE_LEVEL);
    let origin = before.retry_origin.as_deref().cloned().unwrap_or_default();
    let has_source = !source.is_empty();
    let is_withdrawn = has_source && limits.retry.is_none() && origin.source == *source;
    if request.reset_retry || is_withdrawn {
        settings.retry = Some(default);
        settings.retry_origin = None;
    } else if has_source && limits.retry.is_some() {
        reset_declared_fields(settings.retry.get_or_insert_default(), origin.declared.unwrap_or_default(), default);
    }

    let mut settings = convert::updated_topic_settings(&settings, &limits)?;

    // Below this level, apply would not store the origin.
    if let Some(requested) = limits.retry.filter(|_| feature_level >= LEVEL_0_8) {
        if has_source {
            let declared = Violations::run_checks(|v| convert::parse_retry_policy(v, "limits.retry", &requested))?;
            settings.retry_origin = Some(Box::new(RetryOrigin { source: source.clone(), declared: Some(declared) }));
        } else {
            // A change by hand leaves the policy with its source, if it has one.
            settings.retry_origin.get_or_insert_default();
        }
    }
    Ok(settings)
}

/// Returns the source of a topic's policy for a response. It is empty for the default and for a policy set by hand.
pub(crate) fn source_name(settings: &TopicSettings, feature_level: u32) -> String {
    match &settings.retry_origin {
        Some(origin) => origin.source.clone(),
        None if has_former_default(settings, feature_level) => FORMER_DEFAULT_SOURCE.to_owned(),
        None => String::new(),
    }
}

/// Returns the warning for `cluster status` that names the topics with the former default policy.
pub(super) fn former_default_warning(node: &Node) -> Option<String> {
    let replica = node.settings_replica().ok()?;
    let level = replica.local_replica_feature_level();
    let mut names = Vec::new();
    for topic in replica.published_state().topics().iter() {
        // The jobs of built-in topics have their own policies.
        let is_affected = topic.has_explicit_settings() && !record::is_built_in_topic(&topic.name);
        if is_affected && has_former_default(&topic.settings, level) {
            names.push(format!("{}/{}", topic.namespace, topic.name));
        }
    }
    if names.is_empty() {
        return None;
    }

    names.sort();
    let mut list = names[..names.len().min(NAMED_TOPICS_MAX)].join(", ");
    if names.len() > NAMED_TOPICS_MAX {
        list += &format!(" and {} more", names.len() - NAMED_TOPICS_MAX);
    }
    Some(format!(
        "these topics have the default retry policy of 0.7.0, which gives up after about 15 seconds: {list}; to retry \
         for a day, run `bosingak topic update TOPIC -n NAMESPACE --default-retry`, or keep the policy with \
         `--max-attempts 5`"
    ))
}

fn has_former_default(settings: &TopicSettings, feature_level: u32) -> bool {
    let former_default = record::default_retry_policy(LEVEL_0_7);
    feature_level >= LEVEL_0_8 && settings.retry_origin.is_none() && settings.retry == Some(former_default)
}

/// Undoes the previous declaration, and keeps the fields that were only set by hand.
fn reset_declared_fields(policy: &mut RetryPolicy, declared: RetryPolicy, default: RetryPolicy) {
    if declared.max_attempts != 0 {
        policy.max_attempts = default.max_attempts;
    }
    if declared.max_backoff_ms != 0 {
        policy.max_backoff_ms = default.max_backoff_ms;
    }
    if declared.initial_backoff_ms != 0 {
        // A maximum that was set by hand may be below the default of the initial backoff.
        policy.initial_backoff_ms = default.initial_backoff_ms.min(policy.max_backoff_ms);
    }
    if declared.multiplier_percent != 0 {
        policy.multiplier_percent = default.multiplier_percent;
    }
    if declared.jitter_percent_plus_one != 0 {
        policy.jitter_percent_plus_one = default.jitter_percent_plus_one;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a request from a source. 0 leaves a field out, and two of them leave out the policy.
    fn request(source: &str, max_attempts: u32, multiplier_percent: u32) -> v1::UpdateTopicRequest {
        let retry = v1::RetryPolicy { max_attempts, multiplier_percent, ..Default::default() };
        let retry = (retry != v1::RetryPolicy::default()).then_some(retry);
        let limits = Some(v1::TopicLimits { retry, ..Default::default() });
        v1::UpdateTopicRequest { limits, retry_source: source.into(), ..Default::default() }
    }

    /// Applies the requests in order, and checks the attempts, the multiplier and the source after each.
    fn assert_steps(mut settings: TopicSettings, steps: &[(v1::UpdateTopicRequest, (u32, u32, &str))]) {
        for (request, expected) in steps {
            settings = apply_update(&settings, request, LEVEL_0_8).unwrap();
            let policy = settings.retry.unwrap();
            let source = source_name(&settings, LEVEL_0_8);
            assert_eq!((policy.max_attempts, policy.multiplier_percent, &*source), *expected, "{request:?}");
        }
    }

    #[test]
    fn what_a_source_no_longer_declares_returns_to_the_default() {
        let steps = [
            (request("a", 1, 300), (1, 300, "a")),
            (request("a", 0, 300), (36, 300, "a")),
            (request("b", 0, 0), (36, 300, "a")),
            (request("b", 2, 0), (2, 200, "b")),
            (request("", 0, 400), (2, 400, "b")),
            (request("b", 3, 0), (3, 400, "b")),
            (request("b", 0, 0), (36, 200, "")),
            (request("", 9, 0), (9, 200, "")),
            (request("b", 0, 0), (9, 200, "")),
        ];
        assert_steps(record::default_topic_settings(), &steps);
    }

    #[test]
    fn the_former_default_stays_until_it_is_reset_or_chosen() {
        let retry = Some(record::default_retry_policy(LEVEL_0_7));
        let stored = || TopicSettings { retry, ..record::default_topic_settings() };
        let reset = v1::UpdateTopicRequest { reset_retry: true, ..Default::default() };
        assert_steps(stored(), &[(request("a", 0, 0), (5, 200, "former-default")), (reset, (36, 200, ""))]);
        assert_steps(stored(), &[(request("", 5, 0), (5, 200, ""))]);
        assert_eq!(source_name(&stored(), LEVEL_0_7), "");
    }

    #[test]
    fn no_origin_is_proposed_below_level_8() {
        let stored = record::default_topic_settings();
        assert_eq!(apply_update(&stored, &request("a", 1, 0), LEVEL_0_7).unwrap().retry_origin, None);
    }
}
