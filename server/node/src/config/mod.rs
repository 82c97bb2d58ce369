//! The configuration of a node. Flags override the environment, which overrides the file, which overrides the defaults.
//! All values are checked once, at startup.
//!
//! `options` lists the options, `source` collects their values, and `check` turns those into a [`Config`]. `suggest`
//! finds similar names for "did you mean" hints.

mod check;
mod definition;
pub mod networks;
mod oidc;
mod options;
mod ports;
mod source;
mod storage;
pub mod suggest;
mod tls;
pub mod units;
mod waiting_room;

use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

pub use definition::{OptionDefinition, ValueKind};
pub use networks::Networks;
pub(crate) use networks::is_loopback;
pub use oidc::OidcConfig;
pub use options::{OPTIONS, reference_toml};
pub use ports::PortLimits;
pub use source::{OptionValues, ValueOrigin};
pub use storage::process_memory_limit_bytes;
pub use tls::{CertificateFiles, TlsConfig};
pub use waiting_room::WaitingRoomConfig;

/// The highest number of replicas of a partition.
pub const REPLICAS_MAX: u32 = 9;

/// An invalid configuration.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum Error {
    /// The file cannot be read or parsed.
    #[error("{file}: {reason}")]
    File { file: String, reason: String },
    /// Each value is valid, but a node must not start with them. The text names the options.
    #[error("{0}")]
    Unusable(String),
    /// The option does not exist.
    #[error("{origin}: there is no option {key}{hint}")]
    UnknownOption {
        origin: ValueOrigin,
        key: String,
        /// A suggestion of a similar name, or empty.
        hint: String,
    },
    /// The option does not accept the value.
    #[error("{origin}: {key} = {value}: expected {expected}")]
    InvalidValue { origin: ValueOrigin, key: String, value: String, expected: String },
}

impl Error {
    /// The exit code of a process that cannot start because of its configuration: EX_CONFIG of sysexits.h.
    pub const EXIT_CODE: u8 = 78;
}

/// A checked configuration. The meaning, unit, default and bounds of each field are those of its option in
/// [`OPTIONS`]: `listen_client` is `listen.client`, and a comment names the option where the names differ.
#[derive(Clone, Debug)]
pub struct Config {
    /// `node.id`.
    pub node_id: u64,
    /// `node.data`.
    pub data_dir: PathBuf,
    /// `node.zone`; empty if it is unset.
    pub zone: String,
    /// `cluster.name`.
    pub cluster_name: String,
    /// `cluster.partitions`.
    pub partition_count: u32,
    /// `cluster.replicas`; `None` is every node. The count in force is that of the node's `Layout`.
    pub initial_replica_count: Option<u32>,
    /// `cluster.members`.
    pub initial_members: Vec<raft::Member>,
    /// `cluster.join`.
    pub joins_existing_cluster: bool,
    /// `rebalance.bandwidth`.
    pub rebalance_bytes_per_second: u64,
    /// `rebalance.peak_per_minute`: the number of due triggers that counts as a peak, when replicas should not move.
    pub peak_triggers_per_minute: u64,
    pub listen_client: SocketAddr,
    pub listen_peers: SocketAddr,
    /// The address that serves metrics and health checks.
    pub listen_admin: SocketAddr,
    /// `listen.advertise_client`.
    pub advertise_client: Option<String>,
    /// `listen.advertise_peers`.
    pub advertise_peers: Option<String>,
    /// `listen.trusted_proxies`.
    pub trusted_proxies: Networks,
    /// `tls.*`; `None`: TLS is off.
    pub tls: Option<TlsConfig>,
    /// `tls.mode` is "off": the operator has chosen plaintext.
    pub is_tls_turned_off: bool,
    /// `raft.heartbeat`.
    pub heartbeat: Duration,
    /// `raft.election_min`.
    pub election_min: Duration,
    /// `raft.election_max`.
    pub election_max: Duration,
    /// `raft.sync_delay`.
    pub simulated_sync_delay: Duration,
    /// `storage.cache`.
    pub cache_bytes: u64,
    /// `storage.write_buffer`.
    pub write_buffer_bytes: u64,
    pub storage_threads: u32,
    /// `storage.checkpoint_log`.
    pub checkpoint_log_bytes: u64,
    /// `storage.checkpoint_age`.
    pub checkpoint_age: Duration,
    /// `storage.log_max`; not below `storage.checkpoint_log`.
    pub log_max_bytes: u64,
    /// `storage.log_segment`; at least eight times `proposer.entry_bytes_max`.
    pub log_segment_bytes: u64,
    /// `storage.free_space_min`.
    pub free_space_min_bytes: u64,
    /// `storage.erase_within`: the time within which erased data is scrubbed from this node's files.
    pub erase_within: Duration,
    /// `proposer.*`.
    pub proposer: ProposerConfig,
    /// `limits.call_timeout`.
    pub call_timeout: Duration,
    /// `limits.message_bytes_max`.
    pub message_bytes_max: usize,
    /// `limits.connection_age_max`; `None` is never.
    pub connection_age_max: Option<Duration>,
    /// The limits on connections and request bodies.
    pub port_limits: PortLimits,
    /// `api.keys_file`; `None` turns authentication off.
    pub api_keys_file: Option<PathBuf>,
    /// `api.anonymous`: callers without a key have full access.
    pub allows_anonymous_access: bool,
    /// `api.public_namespaces`: those in which callers need no API key to read products and sales, sign up or log in.
    pub public_namespaces: Vec<String>,
    /// `api.user_calls_per_second`; `None` is unlimited.
    pub user_calls_per_second: Option<NonZeroU32>,
    /// `api.user_purchases_per_minute`; `None` is unlimited.
    pub user_purchases_per_minute: Option<NonZeroU32>,
    pub audit_retention: Duration,
    /// `api.allowed_origins`, as browsers send them.
    pub allowed_origins: Vec<String>,
    pub console_enabled: bool,
    /// `console.commerce`.
    pub console_shows_commerce: bool,
    /// `console.client_certificates` is "off".
    pub console_needs_no_certificate: bool,
    pub console_idle_timeout: Option<Duration>,
    /// `oidc.*`; `None` without company sign-in.
    pub oidc: Option<OidcConfig>,
    /// `seller.name`; empty if it is unset.
    pub seller_name: String,
    /// `waiting_room.*`.
    pub waiting_room: WaitingRoomConfig,
    pub wallet_enabled: bool,
    /// How long an initial member with an empty directory waits for a call from a running cluster. It has no option.
    pub wait_before_bootstrap: Duration,
    /// The most open Wait calls, including those that this node has forwarded. It leaves room for other calls on a
    /// stream of forwarded calls, and on its connection. It has no option.
    pub wait_calls_max: usize,
    /// Whether `/try` is served. It has no option: only `bosingakd dev` sets it.
    pub serves_trial_page: bool,
    /// `api.dev_hosts`, in lower case and without ports.
    pub dev_hosts: Vec<String>,
    /// `payload.key_directory`; with `None`, this node cannot seal or open payloads.
    pub payload_key_directory: Option<PathBuf>,
    /// `gift.key_file`; `None` disables gifts on this node.
    pub gift_key_file: Option<PathBuf>,
    /// `gift.link_base`; with `None`, this node neither reserves nor sends gifts.
    pub gift_link_base: Option<String>,
    /// `gift.kakao_directory`: the file that maps Kakao messenger ids to addresses.
    pub kakao_address_book_file: Option<PathBuf>,
    pub gift_id_length_min: usize,
    pub time_zone_database: Option<PathBuf>,
    /// `gift.prepare_from`: the number of gifts due in one minute in a partition from which they are prepared; 0 is
    /// never.
    pub gift_prepare_threshold_per_minute: u64,
    /// `gift.page_rate`, for each client; `None` is unlimited.
    pub gift_page_requests_per_second: Option<NonZeroU32>,
    /// `limits.event_heartbeat`.
    pub sse_heartbeat_interval: Duration,
    /// `clock.kind` is "virtual".
    pub virtual_clock: bool,
    /// `clock.behind`; zero on a virtual clock.
    pub simulated_clock_lag: Duration,
    /// `canary.interval`; `None` is never.
    pub canary_interval: Option<Duration>,
    pub alerts_namespace: Option<String>,
    /// The delay after its due time beyond which a trigger counts as late.
    pub late_bound: Duration,
    /// How long a topic without a target may wait for its executors: five minutes, or `late.bound` if that is set.
    pub default_lateness_target: Duration,
    pub shutdown_grace: Duration,
    /// `log.format` is "json".
    pub log_json: bool,
    pub log_filter: String,
}

/// `proposer.*`.
#[derive(Clone, Copy, Debug)]
pub struct ProposerConfig {
    pub entry_bytes_max: usize,
    pub entries_in_flight_max: usize,
    pub queue_bytes_max: usize,
}

#[cfg(test)]
mod tests;
