//! The changes that a restore makes to settings, so that nothing runs too early. They are all ordinary commands.

use std::collections::BTreeMap;

use business::calendar::{self, CalendarBusiness};
use commerce_rules::recovery::{self, BackupRestoreBusiness};
use node::cluster::shares::settings_with_even_share;
use node::partition::commands::wrap_business_command;
use node::replica::restored::RestoredReplica;
use node::validate::DEFAULT_NAMESPACE;
use scheduler::command::{CommandKind, DeleteTopic, PauseDetails, SetPause, SetTopic};
use scheduler::read;
use scheduler::record::Topic;
use scheduler::time::Timestamp;
use scheduler::upgrade::{LEVEL_0_3, LEVEL_0_4};

use super::Error;

const ALL_NAMESPACES: &str = "*";

/// Pauses everything, and gives every partition the newest settings of each namespace.
pub(super) fn pause_all_namespaces(
    replicas: &mut [RestoredReplica],
    old_cluster: &str,
    now: Timestamp,
) -> Result<(), Error> {
    let mut stored_settings = Vec::new();
    for replica in &*replicas {
        stored_settings.extend(read::namespaces(&replica.rows())?);
    }
    let highest_stamp = stored_settings
        .iter()
        .filter(|settings| settings.namespace == ALL_NAMESPACES)
        .map(|settings| settings.pause_stamp)
        .max();
    stored_settings.sort_by_key(|settings| settings.version);
    let mut newest: BTreeMap<_, _> =
        stored_settings.into_iter().map(|settings| (settings.namespace.clone(), settings)).collect();
    let global_settings = newest.entry(ALL_NAMESPACES.to_owned()).or_default();
    global_settings.namespace = ALL_NAMESPACES.to_owned();
    global_settings.version += 1;
    // `true` marks the stamp as that of a pause, not of a resume.
    global_settings.pause_stamp = SetPause::stamp_after(highest_stamp.unwrap_or(0), now, true);
    global_settings.pause = Some(PauseDetails {
        reason: format!("restored from cluster {old_cluster}"),
        since: now.as_millis(),
        api_key_id: String::new(),
    });
    // The newest settings may resume a namespace. That fires nothing, because `*` sorts first and is paused by then.
    for command in newest.into_values() {
        replicas
            .iter_mut()
            .try_for_each(|replica| replica.apply_command(CommandKind::SetNamespace(command.clone())))?;
    }
    Ok(())
}

/// Gives partition 0 the newest settings of each topic. The running cluster copies them to the other partitions.
pub(super) fn merge_topics_into_partition_zero(replicas: &mut [RestoredReplica]) -> Result<(), Error> {
    let partitions = replicas.len() as u32;
    let Some((partition_zero, others)) = replicas.split_first_mut() else { return Ok(()) };
    for replica in others {
        for topic in read::topics(&replica.rows())? {
            let existing = read::topic_by_name(&partition_zero.rows(), &topic.namespace, &topic.name)?;
            if topic.settings_version <= existing.map_or(0, |existing| existing.settings_version) {
                continue;
            }
            let Topic { namespace, name: topic, settings_version: version, settings, deleted, .. } = topic;
            if deleted {
                let command = DeleteTopic { namespace, topic, version, pause_stamp: settings.pause_stamp };
                partition_zero.apply_command_at_level(LEVEL_0_4, CommandKind::DeleteTopic(command))?;
            } else {
                // The stored settings include a partition's share of the topic's limits, so calculate the share of
                // partition 0.
                let settings = Some(settings_with_even_share(&settings, 0, partitions));
                partition_zero.apply_command(CommandKind::SetTopic(SetTopic {
                    namespace,
                    topic,
                    version,
                    settings,
                }))?;
            }
        }
    }
    Ok(())
}

/// Gives partition 0 the newest version of each calendar. The running cluster copies them to the other partitions.
pub(super) fn merge_calendars_into_partition_zero(replicas: &mut [RestoredReplica]) -> Result<(), Error> {
    let Some((partition_zero, others)) = replicas.split_first_mut() else { return Ok(()) };
    for replica in others {
        // Only the keys are needed: the namespaces that have ever had a calendar.
        for namespace in calendar::change_counts_by_namespace(&replica.rows())?.into_keys() {
            for copy in calendar::list_including_deleted(&replica.rows(), &namespace)? {
                if copy.version > calendar::get_or_empty(&partition_zero.rows(), &namespace, &copy.id)?.version {
                    let command = calendar::Command {
                        id: copy.id.clone(),
                        kind: Some(calendar::CommandKind::StoreIfNewer(copy)),
                    };
                    partition_zero.apply_command_at_level(
                        LEVEL_0_3,
                        wrap_business_command::<CalendarBusiness>(&namespace, &command),
                    )?;
                }
            }
        }
    }
    Ok(())
}

/// Records the backup's time, because a backup does not contain the record of its own completion.
pub(super) fn record_backup_time(partition_zero: &mut RestoredReplica, backup_at: u64) -> Result<(), Error> {
    partition_zero.apply_command(wrap_business_command::<BackupRestoreBusiness>(
        DEFAULT_NAMESPACE,
        &recovery::Command { completed_backup_time: backup_at, ..Default::default() },
    ))
}
