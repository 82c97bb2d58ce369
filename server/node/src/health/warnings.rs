//! Warnings about things that work but should be changed. Nodes exchange their warnings and the hashes of their key
//! files, so that any node can report on all of them.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, Instant};

use proto::admin::v1::{Alarm, AlarmKind};
use scheduler::upgrade::LEVEL_0_8;
use sha2::{Digest, Sha256};

use super::episodes::{EpisodeChanges, EpisodeTracker, Problem};
use super::report::Survey;
use super::sentences::COPY_FILE_ADVICE;
use crate::cluster::format_noun_with_numbers;
use crate::cluster::protocol::{self, WarningAndConfigReport};
use crate::config::Config;
use crate::node::Node;
use crate::security::gift_vault::{GiftVault, read_used_fingerprints};
use crate::security::preflight::{accepts_calls_without_key, exposes_client_or_peer_port, is_client_port_exposed};
use crate::time::clock::sleep_until_process_wide_tick;

const EXCHANGE_INTERVAL: Duration = Duration::from_secs(2);

/// A warning that is logged when it starts and when it ends.
#[derive(Clone)]
pub struct Warning {
    /// A name that stays the same while the figures in the text change.
    subject: String,
    pub text: String,
}

impl Warning {
    pub(super) fn about(subject: impl Into<String>, text: String) -> Warning {
        Warning { subject: subject.into(), text }
    }

    /// Returns a warning whose text does not change while it lasts.
    pub(super) fn constant(text: String) -> Warning {
        Warning::about(text.clone(), text)
    }
}

impl Problem for Warning {
    type Identity = String;

    fn identity(&self) -> String {
        self.subject.clone()
    }
}

pub fn texts(warnings: &[Warning]) -> Vec<String> {
    warnings.iter().map(|warning| warning.text.clone()).collect()
}

/// Returns the warnings of all nodes. A warning that several nodes have is listed once.
pub fn for_cluster(node: &Node) -> Vec<String> {
    let mut by_node = BTreeMap::from([(node.raft().id(), texts(&local_warnings(node)))]);
    by_node.extend(node.cluster().warning_reports.lock().by_peer.iter().map(|(id, peer)| (*id, peer.warnings.clone())));
    let mut by_text: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (id, warnings) in by_node {
        warnings.into_iter().for_each(|text| by_text.entry(text).or_default().push(id.to_string()));
    }
    let mut all_warnings = texts(&about_differences_between_nodes(node));
    // Nodes of 0.7.0 would reject the keys file that this warning asks for.
    if node.settings_replica().is_ok_and(|replica| replica.local_replica_feature_level() >= LEVEL_0_8) {
        all_warnings.extend(node.api_keys().default_rights_warning());
    }
    for (text, ids) in by_text {
        all_warnings.push(format!("{}: {text}", format_noun_with_numbers("node", &ids)));
    }
    all_warnings
}

/// Returns the warnings that come from comparing the reports of the nodes.
pub(super) fn about_differences_between_nodes(node: &Node) -> Vec<Warning> {
    let mut warnings = api_keys_mismatch_warnings(node);
    warnings.extend(tzdb_mismatch_warning(node).map(|text| Warning::about("zone data", text)));
    let outdated_members = super::initial_members::outdated_member_config_warning(node);
    warnings.extend(outdated_members.map(|text| Warning::about("cluster.members", text)));
    warnings
}

/// Logs the warnings that have started or ended. An *episode* is the time for which one warning lasts.
pub(super) fn log_changes(changes: EpisodeChanges<Warning>) {
    changes.started.into_iter().for_each(|warning| tracing::warn!("{}", warning.text));
    changes.ended.into_iter().for_each(|warning| tracing::info!("a warning has ended: {}", warning.text));
}

/// Returns a warning for each node that an operator has drained.
pub fn about_drained_nodes(survey: &Survey) -> Vec<String> {
    let drained = survey.iter().filter(|(_, report)| report.as_ref().is_ok_and(|report| report.drained));
    drained
        .map(|(id, _)| format!("node {id} is drained; run `bosingak cluster undrain {id}` to return it to service"))
        .collect()
}

/// Returns the nodes that have each version of the time zone data, as far as this node knows.
pub fn nodes_by_tzdb_version(node: &Node) -> BTreeMap<String, Vec<u64>> {
    let mut by_version = BTreeMap::from([(node.time_zones().version().to_owned(), vec![node.raft().id()])]);
    let reports = node.cluster().warning_reports.lock();
    for (id, peer) in &reports.by_peer {
        by_version.entry(peer.tzdb_version.clone()).or_default().push(*id);
    }
    by_version
}

fn tzdb_mismatch_warning(node: &Node) -> Option<String> {
    let describe = |(version, mut ids): (String, Vec<u64>)| {
        ids.sort_unstable();
        format!("{version} on {}", format_noun_with_numbers("node", &ids))
    };
    let versions: Vec<String> = nodes_by_tzdb_version(node).into_iter().map(describe).collect();
    (versions.len() > 1)
        .then(|| format!("zone data differs between nodes: {}. Install the newest on all", versions.join("; ")))
}

/// Returns `None` unless all members are known to have this node's time zone data. Otherwise returns the number of
/// differing reports so far: if two calls return the same number, no node reported other data between them.
pub fn tzdb_agreement_token(node: &Node) -> Option<u64> {
    let members = node.raft().members();
    let reports = node.cluster().warning_reports.lock();
    let has_ours =
        |id: u64| reports.by_peer.get(&id).is_some_and(|peer| peer.tzdb_version == node.time_zones().version());
    members
        .iter()
        .all(|member| member.node == node.raft().id() || has_ours(member.node))
        .then_some(reports.tzdb_mismatch_count)
}

/// Returns the alarms for nodes whose gift keys or payload keys differ, including keys that are not in use yet. One
/// node could not decrypt what the other encrypts.
pub(crate) fn key_alarms(node: &Node) -> Vec<Alarm> {
    let own_id = node.raft().id();
    let now = node.clock().monotonic_time();
    let reports = node.cluster().warning_reports.lock();
    let mut alarms = Vec::new();
    for (&other_node, peer) in &reports.by_peer {
        let alarm = |kind| Alarm { node: own_id, other_node, ..Alarm::new(kind) };
        if peer.gift_key_mismatch.is_old_enough_to_warn(now) {
            alarms.push(alarm(AlarmKind::GiftKeysDiffer));
        }
        for (namespace, mismatch) in &peer.payload_key_mismatches {
            if mismatch.is_old_enough_to_warn(now) {
                alarms.push(Alarm { namespace: namespace.clone(), ..alarm(AlarmKind::PayloadKeysDiffer) });
            }
        }
    }
    alarms
}

fn api_keys_mismatch_warnings(node: &Node) -> Vec<Warning> {
    let own_id = node.raft().id();
    let now = node.clock().monotonic_time();
    let reports = node.cluster().warning_reports.lock();
    let mut warnings = Vec::new();
    for (id, peer) in &reports.by_peer {
        if peer.api_keys_mismatch.is_old_enough_to_warn(now) {
            let text = format!("api.keys_file differs between node {own_id} and node {id}; {COPY_FILE_ADVICE}");
            warnings.push(Warning::constant(text));
        }
    }
    warnings
}

/// Logs this node's own warnings, and exchanges reports with the other nodes, until dropped.
pub async fn exchange_with_peers(node: Node) {
    // With both delays at zero, a warning is logged as soon as it appears or disappears.
    let mut logged = EpisodeTracker::new(Duration::ZERO, Duration::ZERO);
    loop {
        let this = node.clone();
        let report = move || {
            adopt_used_gift_key(&this);
            let warnings = local_warnings(&this);
            (own_report(&this, &warnings), warnings)
        };
        let Ok((ours, warnings)) = tokio::task::spawn_blocking(report).await else { return };
        log_changes(logged.update(&warnings, Instant::now()));
        node.cluster().warning_reports.lock().own_report = Some(ours.clone());
        for (id, theirs) in protocol::GET_WARNINGS.query_all_other_nodes(node.raft(), &(), EXCHANGE_INTERVAL).await {
            node.cluster().warning_reports.record(id, theirs, &ours, node.clock().monotonic_time());
        }
        let members = node.raft().members();
        let unreachable = node.unreachable_members();
        let is_member = |id: &u64| members.iter().any(|member| member.node == *id);
        node.cluster().warning_reports.lock().by_peer.retain(|id, _| is_member(id) && !unreachable.contains(id));
        sleep_until_process_wide_tick(EXCHANGE_INTERVAL).await;
    }
}

/// Records the first gift key if another node has recorded it. Only leaders store and match secrets themselves.
fn adopt_used_gift_key(node: &Node) {
    let Ok(vault) = node.require_commerce_vault() else { return };
    let ours = Some(vault.first_fingerprint());
    let is_used = node.cluster().warning_reports.lock().by_peer.values().any(|peer| peer.used_first_gift_key == ours);
    if is_used {
        vault.record_first_key();
    }
}

fn own_report(node: &Node, warnings: &[Warning]) -> WarningAndConfigReport {
    let vault = node.require_commerce_vault().ok();
    WarningAndConfigReport {
        api_keys_hash: node.api_keys().comparison_hash(),
        gift_key_hash: vault.map(GiftVault::comparison_hash).unwrap_or_default(),
        later_gift_key_starts: vault.map(GiftVault::later_key_starts).unwrap_or_default(),
        used_first_gift_key: vault.filter(|vault| vault.is_first_key_used()).map(GiftVault::first_fingerprint),
        warnings: texts(warnings),
        tzdb_version: node.time_zones().version().to_owned(),
        initial_members: super::initial_members::from_config(node.config()),
        ..payload_keys_report(node)
    }
}

/// Returns a report with only the keys of the sealed namespaces. A missing file counts as one without keys.
fn payload_keys_report(node: &Node) -> WarningAndConfigReport {
    let mut report = WarningAndConfigReport::default();
    let Ok(settings_replica) = node.settings_replica() else { return report };
    for (namespace, settings) in settings_replica.published_state().namespaces().all_settings() {
        if !settings.encryption_key_hash.is_empty() {
            let hashes = node.payload_keyring().key_hashes(&namespace);
            let has_key = hashes.iter().any(|hash| *hash == settings.encryption_key_hash);
            let hash_of_all = Sha256::digest(hashes.concat())[..8].try_into().expect("8 of 32 bytes");
            report.has_payload_key.insert(namespace.clone(), has_key);
            report.payload_keys_hashes.insert(namespace, u64::from_le_bytes(hash_of_all));
        }
    }
    report
}

fn local_warnings(node: &Node) -> Vec<Warning> {
    let mut warnings = Vec::from_iter(about_config(node.config()).into_iter().map(Warning::constant));
    warnings.extend(about_rejected_files(node).into_iter().map(Warning::constant));
    warnings.extend(node.tls().warnings_by_option().into_iter().map(|(option, text)| Warning::about(option, text)));
    warnings.extend(node.require_commerce_vault().ok().and_then(GiftVault::warning).map(Warning::constant));
    warnings.extend(super::missing_keys::gift_key_warning(node).map(Warning::constant));
    warnings.extend(payload_key_warnings(node).into_iter().map(Warning::constant));
    // Linux adds this to the path of a running program whose file was replaced.
    if std::env::current_exe().is_ok_and(|path| path.to_string_lossy().ends_with(" (deleted)")) {
        warnings
            .push(Warning::constant("bosingakd was replaced on disk; restart the node to run the new build".into()));
    }
    warnings
}

/// Returns a warning for each file that the node reads while it runs, and has rejected at its last attempt.
pub fn about_rejected_files(node: &Node) -> Vec<String> {
    let mut warnings = node.tls().rejections();
    warnings.extend(node.require_commerce_vault().ok().and_then(GiftVault::rejection));
    warnings.extend(node.payload_keyring().rejections());
    warnings.extend(node.config().oidc.as_ref().and_then(|oidc| Some(oidc.read_client_secret().err()?.to_string())));
    // The errors of these files can quote a secret or an address, so only the log has them.
    let is_kakao_directory_rejected = node.cluster().warning_reports.lock().is_kakao_directory_rejected;
    for (option, is_rejected) in
        [("api.keys_file", node.api_keys().is_file_rejected()), ("gift.kakao_directory", is_kakao_directory_rejected)]
    {
        if is_rejected {
            warnings.push(format!("{option} is rejected, and its previous content stays in use; see the node's log"));
        }
    }
    warnings
}

/// Returns the warnings about a configuration and its files.
pub fn about_config(config: &Config) -> Vec<String> {
    let mut warnings = Vec::new();
    let tls = config.tls.as_ref();
    if exposes_client_or_peer_port(config) && tls.is_none() {
        warnings.push("no TLS: traffic can be read, and anyone can act as a node; see `bosingak setup`".into());
    }
    if is_client_port_exposed(config) && accepts_calls_without_key(config) {
        warnings.push("calls need no API key; set api.keys_file, then remove api.anonymous".into());
    }
    if config.gift_key_file.is_none() && !read_used_fingerprints(&config.data_dir).is_empty() {
        warnings.push("the stored links, codes and logins need their gift key; set gift.key_file".into());
    }
    let secrets = [
        ("api.keys_file", config.api_keys_file.as_ref()),
        ("gift.key_file", config.gift_key_file.as_ref()),
        ("tls.private_key_file", tls.map(|tls| &tls.node_certificate.private_key)),
        (
            "tls.public_private_key_file",
            tls.and_then(|tls| tls.public_certificate.as_ref()).map(|pair| &pair.private_key),
        ),
    ];
    for (option, path) in secrets {
        if let Some(path) =
            path.filter(|path| path.metadata().is_ok_and(|metadata| metadata.permissions().mode() & 0o004 != 0))
        {
            warnings.push(format!("other users can read {option}; run `chmod o= {}`", path.display()));
        }
    }
    warnings
}

/// Returns the warnings about this node's keys for the namespaces whose payloads are encrypted.
fn payload_key_warnings(node: &Node) -> Vec<String> {
    let Ok(settings_replica) = node.settings_replica() else { return Vec::new() };
    let namespaces = settings_replica.published_state().namespaces().all_settings();
    let encrypted_namespaces = namespaces.iter().filter(|(_, settings)| !settings.encryption_key_hash.is_empty());
    let keyring = node.payload_keyring();
    let warning = |namespace: &str, hash: &[u8]| match keyring.key_with_hash(namespace, hash) {
        Ok(_) if keyring.key_hashes(namespace).last().is_some_and(|last| last[..] != *hash) => Some(format!(
            "the last key in {namespace}.key is not in use; run `bosingak namespace update {namespace} --sealed`"
        )),
        Ok(_) => keyring.world_readable_file(namespace).map(|path| {
            format!("other users can read the key of namespace {namespace}; run `chmod o= {}`", path.display())
        }),
        Err(why) => Some(format!("new payloads of the sealed namespace {namespace} are refused: {why}")),
    };
    encrypted_namespaces.filter_map(|(namespace, settings)| warning(namespace, &settings.encryption_key_hash)).collect()
}
