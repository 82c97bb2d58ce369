//! `bosingakd restore`: creates the data directory of a new cluster's node from a backup, from the data directories
//! of surviving nodes, or from both.
//!
//! 1. `sources` verifies the directories, and picks the newest copy of each partition. `key_fingerprint` checks the
//!    *gift key*, the secret that encrypts voucher codes and the URLs for gift recipients.
//! 2. Each copy is opened without Raft, and `split` may divide the partitions.
//! 3. `changes` pauses all work. [`commerce::restore`] protects money, sales and gifts from the lost writes, except
//!    after a `planned` stop, which loses none.
//! 4. The Raft state is written, for one node or for the layout of `placement`. The operator gets a `report`.
//!
//! Each restore begins a new **epoch**: its time in seconds, or more if the old epoch was not lower. The new log
//! indexes and terms derive from it, so that they exceed those of the old cluster.
//!
//! A surviving node's whole log is applied, even entries that it did not know to be committed: their callers may
//! already have been told of success.
//!
//! Each partition comes from its newest copy, by term and index, whether that is in a data directory or in the backup.
//! All partitions still start a new cluster, because the epoch and the name belong to the whole cluster.

mod changes;
mod key_fingerprint;
mod placement;
mod planned;
mod report;
mod sources;
mod split;

use std::path::PathBuf;

use commerce::restore::{gift_key, records, wallets};
use commerce_rules::AllBusinesses;
use node::config::Config;
use node::replica::restored::RestoredReplica;
use raft::restore::RestoreTarget;
use scheduler::time::Timestamp;

pub use node::replica::restored::Error;
pub use placement::PlacementOptions;
pub use report::Report;

use node::time::format_rfc3339;
use sources::Sources;

/// The choices of the operator.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The number of partitions of the new cluster: that of the source, times a power of two. `None` keeps the number.
    pub partitions: Option<u32>,
    /// The source has every write of the old cluster. Login sessions and sales stay open, and no gift is marked as
    /// possibly sent.
    pub planned: bool,
    /// The old gift key is not required. Gifts whose secret URLs are lost with it are sent anew or listed for manual
    /// review.
    pub gift_key_lost: bool,
    /// Restores this node's part of a cluster of all `cluster.members`, instead of a cluster of one node.
    pub placement: Option<PlacementOptions>,
}

/// Restores each partition from its newest copy in a backup or in the data directories of stopped nodes. The sources do
/// not change, and after an error the target is unchanged too.
///
/// `config` belongs to the new node. It gives the data directory, the node's id and addresses, the new cluster name and
/// the gift key.
pub fn restore(from: &[PathBuf], config: &Config, options: Options, now: Timestamp) -> Result<Report, Error> {
    let Options { partitions, planned, gift_key_lost, placement } = options;
    RestoreTarget::check_dir_is_usable(&config.data_dir).map_err(
        |error| match raft::Config::was_data_dir_ever_used(&config.data_dir) {
            true => {
                Error::InvalidUsage(format!("{error}. If this restore has finished before, start the node instead"))
            }
            false => error.into(),
        },
    )?;
    let sources = Sources::open(from)?;
    if sources.old_cluster_name == config.cluster_name {
        let name = &sources.old_cluster_name;
        return Err(Error::InvalidUsage(format!(
            "--cluster: expected a new name, not {name:?}, so that old nodes cannot join"
        )));
    }
    if planned {
        planned::reject_mixed_sources(&sources)?;
    }
    let used_keys = key_fingerprint::recorded_in(&sources);
    let key_check = key_fingerprint::check(config, &used_keys);
    // Keys that are certainly those of the old cluster are not lost, whatever the option says.
    let is_key_lost = gift_key_lost && (used_keys.is_empty() || key_check.is_err());
    if !gift_key_lost {
        key_check?;
    }

    let old_partition_count = sources.newest_copy_by_partition.len() as u32;
    let partitions = split::new_partition_count(partitions, old_partition_count)?;
    let is_split = partitions > old_partition_count;
    let layout =
        placement.as_ref().map(|placement| placement.layout(config, &sources, partitions, planned, is_key_lost));
    let layout = layout.transpose()?;
    let target = RestoreTarget::create(raft::Config { partitions, ..raft_config(config) })?;
    let mut replicas = Vec::new();
    for (partition, (source, copy)) in (0..).zip(&sources.newest_copy_by_partition) {
        let belongs_to_other_nodes =
            layout.as_ref().is_some_and(|layout| !layout.has_replica(partition, config.node_id));
        if belongs_to_other_nodes && copy.is_backup && !is_split {
            replicas.push(RestoredReplica::open_read_only(&AllBusinesses, partition, source)?);
            continue;
        }
        let store = if is_split {
            target.copy_partition_to_split(partition, source)
        } else {
            target.copy_partition(partition, source)
        }?;
        replicas.push(RestoredReplica::open_and_replay_log(&AllBusinesses, partition, store, source)?);
    }
    let newest_watermark = replicas.iter().map(RestoredReplica::watermark).max().unwrap_or(Timestamp::MIN);
    if now < newest_watermark {
        let now = format_rfc3339(now.as_millis());
        let newest_watermark = format_rfc3339(newest_watermark.as_millis());
        return Err(Error::InvalidUsage(format!(
            "this machine's clock ({now}) is behind the newest data ({newest_watermark}): set the clock"
        )));
    }
    // With `placement`, all nodes must use the same time, so the operator's replaces this machine's.
    let now = placement.map_or(Ok(now), |placement| placement.validated_restore_time(newest_watermark, now))?;
    if !gift_key_lost {
        let copies = replicas.iter().zip(&sources.newest_copy_by_partition);
        let unchecked = copies.filter(|(_, (_, copy))| !copy.is_backup || used_keys.is_empty());
        gift_key::check_decrypts_stored_secrets(config, unchecked.map(|(replica, _)| replica))?;
    }
    if sources.backup_manifest().is_some() && planned {
        planned::check_backup_was_paused(&replicas)?;
    }
    let wallet_differences =
        if sources.has_data_directories() { wallets::find_differences(&replicas)? } else { Vec::new() };
    if is_split {
        replicas = split::divide(&target, replicas, partitions)?;
    }

    let epoch = replicas.iter().map(|replica| replica.epoch() + 1).fold(now.as_millis() / 1_000, u64::max);
    let mut report = Report::new(config, &sources, &replicas, epoch, now);
    report.wallet_differences = wallet_differences;
    for replica in &mut replicas {
        if planned {
            records::keep_login_sessions(replica, epoch)?;
        }
        replica.begin_epoch(epoch, scheduler::record::Meta::log_index_before_epoch(epoch))?;
    }
    let old_feature_levels = replicas.iter().map(RestoredReplica::feature_level).collect::<Result<Vec<_>, _>>()?;
    changes::pause_all_namespaces(&mut replicas, &sources.old_cluster_name, now)?;
    changes::merge_topics_into_partition_zero(&mut replicas)?;
    changes::merge_calendars_into_partition_zero(&mut replicas)?;
    let gift_keys =
        gift_key::open_vault(config).ok().map(|all| records::RestoreKeys { used: all.restricted_to(&used_keys), all });
    for (replica, level) in replicas.iter_mut().zip(old_feature_levels) {
        if !planned {
            report.closed_sales.extend(records::close_sales(replica)?);
            records::record_lost_period(replica, level, now)?;
        }
        if is_key_lost {
            records::mark_gifts_with_lost_key(replica, now, report.lost_key.get_or_insert_default())?;
        } else if !planned {
            report.gifts_in_doubt += records::mark_possibly_sent_gifts(replica, gift_keys.as_ref(), level, now)?;
        }
    }
    if let (Some(manifest), Some(partition_zero)) = (sources.backup_manifest(), replicas.first_mut()) {
        changes::record_backup_time(partition_zero, manifest.time_ms)?;
    }
    for survivor in sources.survivor_dirs() {
        let copied = rpc::copy_pending_audit(survivor, &config.data_dir);
        copied.map_err(|error| Error::Failed(format!("copy the audit entries of {}: {error}", survivor.display())))?;
    }
    key_fingerprint::record_for_new_node(config, &sources, is_key_lost);
    // Running clients ignore a leader whose term is lower than one that they have seen, so exceed all old terms.
    let term = sources
        .newest_copy_by_partition
        .iter()
        .map(|(source, _)| source.last_term_and_index().0 + 1)
        .fold(epoch, u64::max);
    let stores = replicas.into_iter().map(RestoredReplica::into_store_and_applied_index).collect();
    match layout.zip(config.initial_replica_count) {
        Some((layout, count)) => {
            let written = node::cluster::layout::Layout::write_initial_replica_count(&config.data_dir, count);
            written.map_err(|error| Error::Failed(format!("write to {}: {error}", config.data_dir.display())))?;
            report.set_layout(&layout);
            target.finish_with_layout(term, stores, &layout)?;
        }
        None => target.finish_as_single_node(term, stores)?,
    }
    Ok(report)
}

/// Returns the Raft configuration of the new node. If the node later starts at other addresses, it updates them itself.
fn raft_config(config: &Config) -> raft::Config {
    let member = raft::Member {
        node: config.node_id,
        client_endpoint: config.advertise_client.clone().unwrap_or_else(|| config.listen_client.to_string()),
        peer_endpoint: config.advertise_peers.clone().unwrap_or_else(|| config.listen_peers.to_string()),
    };
    let log = raft::LogConfig { segment_bytes: config.log_segment_bytes, ..Default::default() };
    raft::Config { log, ..raft::Config::new(&config.cluster_name, member, &config.data_dir) }
}
