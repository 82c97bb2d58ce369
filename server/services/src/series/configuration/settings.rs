//! PreviewSettings: returns the stored and the wanted quotas, topics and calendars in the same form.

use std::collections::BTreeMap;

use business::calendar::{self, Calendar};
use node::error::Error;
use node::partition::commands::require_feature_level;
use node::partition::triggers::retry_policy_to_request;
use node::validate::Violations;
use node::wire::delay_to_proto;
use proto::series::v1;
use rpc::calls::{LeaderContext, LeaderHandler};
use scheduler::command::TopicSettings;
use scheduler::read;
use scheduler::record::{self, Topic};
use scheduler::time::Delay;
use scheduler::upgrade::PREVIOUS_RELEASE_LEVEL;

use super::calendars;
use crate::convert;
use crate::series::SeriesHandler;
use crate::topics::{
    check_deadline_allowed, check_schedules_per_second, check_topic_name, level_needed_for_limits,
    parse_lateness_target_ms, retry_origin,
};

impl LeaderHandler<v1::PreviewSettingsRequest> for SeriesHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::PreviewSettingsRequest,
    ) -> Result<v1::PreviewSettingsResponse, Error> {
        let level_needed = <Self as LeaderHandler<v1::PreviewSettingsRequest>>::feature_level_needed(&message);
        require_feature_level(leader.replica, level_needed)?;
        let namespace = leader.namespace;
        let read = leader.replica.read_linearizable(|rows| {
            let quotas = read::namespace(rows, namespace)?.settings.unwrap_or_default();
            Ok((quotas, read::topics(rows)?, calendar::list_including_deleted(rows, namespace)?))
        });
        let (quotas, topics, calendars) = read.await?;
        let is_configured =
            |topic: &Topic| topic.namespace == namespace && !topic.deleted && topic.settings_version > 0;
        let topics: BTreeMap<String, Topic> =
            topics.into_iter().filter(is_configured).map(|topic| (topic.name.clone(), topic)).collect();
        let calendars: Vec<Calendar> = calendars.into_iter().filter(calendars::is_configured).collect();

        let wanted = normalize(namespace, message.wanted.unwrap_or_default(), &topics, &calendars)?;
        let stored = v1::Settings {
            quotas: Some(v1::Quotas {
                pending_max: quotas.pending_max,
                schedules_per_second: quotas.schedules_per_second,
            }),
            topics: topics.values().map(|topic| topic_to_proto(&topic.name, &topic.settings)).collect(),
            calendars: calendars.iter().cloned().map(calendars::to_proto).collect(),
        };
        let level = leader.replica.feature_level_for_writes();
        let retry_source = |topic: &Topic| (topic.name.clone(), retry_origin::source_name(&topic.settings, level));
        Ok(v1::PreviewSettingsResponse {
            retry_sources: topics.values().map(retry_source).collect(),
            cluster: self.node.config().cluster_name.clone(),
            stored: Some(stored),
            wanted: Some(wanted),
            topic_versions: topics.into_iter().map(|(name, topic)| (name, topic.settings_version)).collect(),
            calendar_versions: calendars.into_iter().map(|calendar| (calendar.id, calendar.version)).collect(),
            default_topic: Some(topic_to_proto("", &record::default_topic_settings())),
        })
    }

    fn feature_level_needed(message: &v1::PreviewSettingsRequest) -> u32 {
        let topics = message.wanted.iter().flat_map(|wanted| &wanted.topics);
        topics.map(|topic| level_needed_for_limits(topic.limits)).max().unwrap_or(PREVIOUS_RELEASE_LEVEL)
    }
}

/// Validates the wanted settings, and returns them as they would be stored.
fn normalize(
    namespace: &str,
    wanted: v1::Settings,
    stored_topics: &BTreeMap<String, Topic>,
    stored_calendars: &[Calendar],
) -> Result<v1::Settings, Error> {
    let mut v = Violations::new();
    let rate = wanted.quotas.map_or(0, |quotas| quotas.schedules_per_second);
    check_schedules_per_second(&mut v, "wanted.quotas.schedules_per_second", rate);
    let mut topics = Vec::new();
    for (index, topic) in wanted.topics.iter().enumerate() {
        let normalized = normalize_topic(namespace, topic, stored_topics.get(&topic.name))
            .map_err(|error| convert::prefix_invalid_field_paths(&format!("wanted.topics[{index}]."), error));
        topics.extend(v.collect_violations_from(normalized)?);
    }
    let calendars = calendars::normalize_all(&mut v, "wanted.calendars", &wanted.calendars, stored_calendars);
    let calendars = calendars.into_iter().map(calendars::to_proto).collect();
    v.into_result(v1::Settings { quotas: wanted.quotas, topics, calendars })
}

fn normalize_topic(
    namespace: &str,
    wanted: &v1::TopicSettings,
    stored: Option<&Topic>,
) -> Result<v1::TopicSettings, Error> {
    check_topic_name(namespace, &wanted.name)?;
    let limits = wanted.limits.unwrap_or_default();
    let mut settings = convert::updated_topic_settings(&record::default_topic_settings(), &limits)?;
    check_deadline_allowed(&wanted.name, &settings)?;
    if let Some(stored) = stored
        && limits.retry.is_none()
        && stored.settings.retry_origin.as_ref().is_none_or(|origin| origin.source != proto::FILE_RETRY_SOURCE)
    {
        settings.retry = stored.settings.retry;
    }
    settings.lateness_target_ms = parse_lateness_target_ms(wanted.target)?;
    Ok(topic_to_proto(&wanted.name, &settings))
}

fn topic_to_proto(name: &str, settings: &TopicSettings) -> v1::TopicSettings {
    let duration = |ms| Some(delay_to_proto(Delay::from_millis(ms)));
    let limits = convert::topic_to_proto(String::new(), String::new(), settings, 0).limits.unwrap_or_default();
    // A response leaves out these forms of "none", but a request that leaves them out keeps the stored values.
    let limits = proto::v1::TopicLimits {
        retry: settings.retry.map(retry_policy_to_request),
        max_run_time: duration(settings.max_run_ms),
        skip_when_later_than: duration(settings.deadline_ms),
        ..limits
    };
    v1::TopicSettings { name: name.to_owned(), limits: Some(limits), target: duration(settings.lateness_target_ms) }
}
