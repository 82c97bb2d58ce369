//! The configuration of a node. Flags override the environment, which overrides the file, which overrides the defaults.
//! All values are checked once, at startup.

pub mod networks;
mod options;
mod ports;
mod source;
mod storage;
pub(crate) mod suggest;
mod tls;
pub mod units;
mod waiting_room;

use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

pub use networks::Networks;
pub use options::{Kind, OPTIONS, Opt, reference};
pub use ports::PortLimits;
pub use source::{Origin, Values};
pub use storage::memory_limit;
pub use tls::{PairFiles, TlsConfig};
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
    Unknown {
        origin: Origin,
        key: String,
        /// A suggestion of a similar name, or empty.
        hint: String,
    },
    /// The option does not accept the value.
    #[error("{origin}: {key} = {value}: expected {expected}")]
    Value { origin: Origin, key: String, value: String, expected: String },
}

impl Error {
    /// The exit code of a process that cannot start because of its configuration: EX_CONFIG of sysexits.h.
    pub const EXIT_CODE: u8 = 78;
}

/// A checked configuration. The meaning, unit, default and bounds of each field are those of the option of the same
/// name in [`OPTIONS`].
#[derive(Clone, Debug)]
pub struct Config {
    /// `node.id`.
    pub node: u64,
    /// `node.data`.
    pub data: PathBuf,
    /// `node.zone`; empty if it is unset.
    pub zone: String,
    /// `cluster.name`.
    pub cluster: String,
    /// `cluster.partitions`.
    pub partitions: u32,
    /// `cluster.replicas`; `None` is every node. The count in force is that of the node's `Layout`.
    pub replicas: Option<u32>,
    /// `cluster.members`.
    pub members: Vec<raft::Member>,
    /// `cluster.join`.
    pub join: bool,
    /// `rebalance.bandwidth`.
    pub move_bytes_per_second: u64,
    /// `rebalance.peak_per_minute`.
    pub peak_per_minute: u64,
    /// `listen.client`.
    pub listen_client: SocketAddr,
    /// `listen.peers`.
    pub listen_peers: SocketAddr,
    /// `listen.admin`.
    pub listen_admin: SocketAddr,
    /// `listen.advertise_client`.
    pub advertise_client: Option<String>,
    /// `listen.advertise_peers`.
    pub advertise_peers: Option<String>,
    /// `listen.trusted_proxies`.
    pub trusted_proxies: Networks,
    /// `tls.*`; `None`: TLS is off.
    pub tls: Option<TlsConfig>,
    /// `tls.mode` is not "auto".
    pub tls_mode_is_set: bool,
    /// `raft.heartbeat`.
    pub heartbeat: Duration,
    /// `raft.election_min`.
    pub election_min: Duration,
    /// `raft.election_max`.
    pub election_max: Duration,
    /// `raft.sync_delay`.
    pub sync_delay: Duration,
    /// `storage.cache`.
    pub cache_bytes: u64,
    /// `storage.write_buffer`.
    pub write_buffer_bytes: u64,
    /// `storage.threads`.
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
    /// `storage.erase_within`.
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
    pub anonymous: bool,
    /// `api.public_namespaces`.
    pub public_namespaces: Vec<String>,
    /// `api.user_calls_per_second`; `None` is unlimited.
    pub user_calls_per_second: Option<NonZeroU32>,
    /// `api.user_purchases_per_minute`; `None` is unlimited.
    pub user_purchases_per_minute: Option<NonZeroU32>,
    /// `audit.retention`.
    pub audit_retention: Duration,
    /// `api.allowed_origins`, as browsers send them.
    pub allowed_origins: Vec<String>,
    /// `console.enabled`.
    pub console_enabled: bool,
    /// `waiting_room.*`.
    pub waiting_room: WaitingRoomConfig,
    /// `wallet.enabled`.
    pub wallet_enabled: bool,
    /// How long an initial member with an empty directory waits for a call from a running cluster. It has no option.
    pub founder_wait: Duration,
    /// Whether `/try` is served. It has no option: only `bosingakd dev` sets it.
    pub trial_page: bool,
    /// Whether the `Host` header is checked against DNS rebinding. Only `bosingakd dev` sets it.
    pub loopback_hosts_only: bool,
    /// `api.dev_hosts`, in lower case and without ports.
    pub dev_hosts: Vec<String>,
    /// `payload.key_directory`; with `None`, this node cannot seal or open payloads.
    pub payload_key_directory: Option<PathBuf>,
    /// `gift.key_file`; `None` disables gifts on this node.
    pub gift_key_file: Option<PathBuf>,
    /// `gift.link_base`.
    pub gift_link_base: String,
    /// `gift.kakao_directory`.
    pub gift_kakao_directory: Option<PathBuf>,
    /// `gift.id_length_min`.
    pub gift_id_length_min: usize,
    /// `time_zone.database`.
    pub time_zone_database: Option<PathBuf>,
    /// `gift.prepare_from`; 0 is never.
    pub gift_prepare_from: u64,
    /// `gift.page_rate`; `None` is unlimited.
    pub gift_page_rate: Option<NonZeroU32>,
    /// `limits.event_heartbeat`.
    pub event_heartbeat: Duration,
    /// `clock.kind` is "virtual".
    pub virtual_clock: bool,
    /// `clock.behind`; zero on a virtual clock.
    pub clock_behind: Duration,
    /// `canary.interval`; `None` is never.
    pub canary_interval: Option<Duration>,
    /// `alerts.namespace`.
    pub alerts_namespace: Option<String>,
    /// `late.bound`.
    pub late_bound: Duration,
    /// `shutdown.grace`.
    pub shutdown_grace: Duration,
    /// `log.format` is "json".
    pub log_json: bool,
    /// `log.filter`.
    pub log_filter: String,
}

/// `proposer.*`.
#[derive(Clone, Copy, Debug)]
pub struct ProposerConfig {
    /// `proposer.entry_bytes_max`.
    pub entry_bytes_max: usize,
    /// `proposer.outstanding_max`.
    pub outstanding_max: usize,
    /// `proposer.queue_bytes_max`.
    pub queue_bytes_max: usize,
}

impl Config {
    /// Checks each value, and the rules between values. Returns the first error.
    pub fn check(values: &Values) -> Result<Config, Error> {
        let heartbeat = values.duration("raft.heartbeat")?;
        let election_min = values.duration("raft.election_min")?;
        let election_max = values.duration("raft.election_max")?;
        let least = election_max / 2 + heartbeat * 5 / 2;
        if election_min < least {
            let least = units::format_duration(least);
            let expected =
                format!("at least half of raft.election_max plus two and a half times raft.heartbeat, {least}");
            return Err(values.refuse("raft.election_min", expected));
        }
        if election_max <= election_min {
            let expected = format!("more than raft.election_min, {}", units::format_duration(election_min));
            return Err(values.refuse("raft.election_max", expected));
        }
        let cluster = values.text("cluster.name")?;
        if cluster.is_empty() || cluster.len() > 64 {
            return Err(values.refuse("cluster.name", "1 to 64 characters".into()));
        }
        let node = values.integer("node.id")?;
        let members =
            values.list("cluster.members")?.iter().map(|text| member(values, text)).collect::<Result<Vec<_>, _>>()?;
        let join = values.text("cluster.join")? == "true";
        if join && !members.is_empty() {
            return Err(values.refuse("cluster.join", "\"false\" when cluster.members is given".into()));
        }
        if !members.is_empty() && !members.iter().any(|member| member.node == node) {
            return Err(values.refuse("cluster.members", format!("a list that includes this node, node.id = {node}")));
        }
        let mut numbers: Vec<u64> = members.iter().map(|member| member.node).collect();
        numbers.sort_unstable();
        numbers.dedup();
        if numbers.len() != members.len() {
            return Err(values.refuse("cluster.members", "each node id only once".into()));
        }
        let virtual_clock = values.text("clock.kind")? == "virtual";
        let clock_behind = values.duration("clock.behind")?;
        if virtual_clock && !clock_behind.is_zero() {
            return Err(values.refuse("clock.behind", "0ms when clock.kind is \"virtual\"".into()));
        }
        if virtual_clock && members.len() > 1 {
            let expected =
                "\"real\" in a cluster of several processes; `bosingakd dev --clock virtual` has one clock for all";
            return Err(values.refuse("clock.kind", expected.into()));
        }
        let connection_age_max = values.duration("limits.connection_age_max")?;
        let (checkpoint_log_bytes, log_max_bytes) =
            (values.size("storage.checkpoint_log")?, values.size("storage.log_max")?);
        if log_max_bytes < checkpoint_log_bytes {
            let least = units::format_size(checkpoint_log_bytes);
            return Err(values.refuse("storage.log_max", format!("at least storage.checkpoint_log, {least}")));
        }
        let (log_segment_bytes, entry_bytes_max) =
            (values.size("storage.log_segment")?, values.size("proposer.entry_bytes_max")?);
        // An entry must fit into a quarter of a segment, and it can exceed entry_bytes_max by one command.
        if log_segment_bytes < 8 * entry_bytes_max {
            let least = units::format_size(8 * entry_bytes_max);
            let expected = format!("at least eight times proposer.entry_bytes_max, {least}");
            return Err(values.refuse("storage.log_segment", expected));
        }
        let storage = storage::Storage::check(values, storage::Machine::this())?;
        let canary_interval = values.duration("canary.interval")?;
        if !canary_interval.is_zero() && canary_interval < Duration::from_secs(1) {
            return Err(values.refuse("canary.interval", "\"0ms\" for never, or from 1s to 10m".into()));
        }
        Ok(Config {
            node,
            data: values.text("node.data")?.into(),
            zone: zone(values)?,
            cluster,
            partitions: u32::try_from(values.integer("cluster.partitions")?).unwrap_or(u32::MAX),
            replicas: Some(values.integer("cluster.replicas")? as u32).filter(|count| *count > 0),
            members,
            join,
            move_bytes_per_second: values.size("rebalance.bandwidth")?,
            peak_per_minute: values.integer("rebalance.peak_per_minute")?,
            listen_client: values.address("listen.client")?,
            listen_peers: values.address("listen.peers")?,
            listen_admin: values.address("listen.admin")?,
            advertise_client: Some(values.text("listen.advertise_client")?).filter(|text| !text.is_empty()),
            advertise_peers: Some(values.text("listen.advertise_peers")?).filter(|text| !text.is_empty()),
            trusted_proxies: trusted_proxies(values)?,
            tls: TlsConfig::check(values)?,
            tls_mode_is_set: values.text("tls.mode")? != "auto",
            heartbeat,
            election_min,
            election_max,
            sync_delay: values.duration("raft.sync_delay")?,
            cache_bytes: storage.cache_bytes,
            write_buffer_bytes: storage.write_buffer_bytes,
            storage_threads: storage.threads,
            checkpoint_log_bytes,
            checkpoint_age: values.duration("storage.checkpoint_age")?,
            log_max_bytes,
            log_segment_bytes,
            free_space_min_bytes: values.size("storage.free_space_min")?,
            erase_within: values.duration("storage.erase_within")?,
            proposer: ProposerConfig {
                entry_bytes_max: entry_bytes_max as usize,
                outstanding_max: values.integer("proposer.outstanding_max")? as usize,
                queue_bytes_max: values.size("proposer.queue_bytes_max")? as usize,
            },
            call_timeout: values.duration("limits.call_timeout")?,
            message_bytes_max: values.size("limits.message_bytes_max")? as usize,
            connection_age_max: Some(connection_age_max).filter(|age| !age.is_zero()),
            port_limits: PortLimits::check(values)?,
            api_keys_file: values.file("api.keys_file")?,
            anonymous: values.text("api.anonymous")? == "true",
            public_namespaces: public_namespaces(values)?,
            user_calls_per_second: NonZeroU32::new(values.integer("api.user_calls_per_second")? as u32),
            user_purchases_per_minute: NonZeroU32::new(values.integer("api.user_purchases_per_minute")? as u32),
            audit_retention: values.duration("audit.retention")?,
            allowed_origins: allowed_origins(values)?,
            console_enabled: values.text("console.enabled")? == "true",
            waiting_room: WaitingRoomConfig::check(values)?,
            wallet_enabled: values.text("wallet.enabled")? == "true",
            // Members call each other at least once per election timeout. None can know a port that is chosen anew.
            founder_wait: if values.address("listen.peers")?.port() == 0 { Duration::ZERO } else { election_max * 2 },
            trial_page: false,
            loopback_hosts_only: false,
            dev_hosts: dev_hosts(values)?,
            payload_key_directory: values.file("payload.key_directory")?,
            gift_key_file: values.file("gift.key_file")?,
            gift_link_base: link_base(values)?,
            gift_kakao_directory: path(values, "gift.kakao_directory")?,
            gift_id_length_min: values.integer("gift.id_length_min")? as usize,
            time_zone_database: path(values, "time_zone.database")?,
            gift_prepare_from: values.integer("gift.prepare_from")?,
            gift_page_rate: u32::try_from(values.integer("gift.page_rate")?).ok().and_then(NonZeroU32::new),
            event_heartbeat: values.duration("limits.event_heartbeat")?,
            virtual_clock,
            clock_behind,
            canary_interval: Some(canary_interval).filter(|interval| !interval.is_zero()),
            alerts_namespace: alerts_namespace(values)?,
            late_bound: values.duration("late.bound")?,
            shutdown_grace: values.duration("shutdown.grace")?,
            log_json: values.text("log.format")? == "json",
            log_filter: values.text("log.filter")?,
        })
    }

    /// Returns a configuration for tests: a single node with this data directory and free ports on loopback.
    pub fn for_tests(data: PathBuf) -> Config {
        let mut values = Values::defaults();
        for key in ["listen.client", "listen.peers", "listen.admin"] {
            values.set(key, "127.0.0.1:0".into(), Origin::Flag);
        }
        values.set("storage.free_space_min", "0B".into(), Origin::Flag);
        values.set("storage.cache", "128MiB".into(), Origin::Flag);
        values.set("storage.log_segment", "8MiB".into(), Origin::Flag);
        let mut config = Config::check(&values).expect("defaults are allowed");
        config.data = data;
        config
    }
}

fn path(values: &Values, key: &str) -> Result<Option<PathBuf>, Error> {
    Ok(Some(values.text(key)?).filter(|text| !text.is_empty()).map(PathBuf::from))
}

fn zone(values: &Values) -> Result<String, Error> {
    let zone = values.text("node.zone")?.trim().to_owned();
    if zone.len() > 64 || !zone.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte)) {
        return Err(values.refuse("node.zone", "up to 64 characters of [A-Za-z0-9._-]".into()));
    }
    Ok(zone)
}

fn alerts_namespace(values: &Values) -> Result<Option<String>, Error> {
    let name = values.text("alerts.namespace")?;
    let mut v = crate::validate::Violations::new();
    v.not_reserved_namespace("", &name);
    v.namespace("", name.clone());
    let refuse = |_| {
        values.refuse(
            "alerts.namespace",
            "1 to 64 characters of [a-z0-9-] other than bosingak, or an empty string".into(),
        )
    };
    v.finish(Some(name).filter(|name| !name.is_empty())).map_err(refuse)
}

fn link_base(values: &Values) -> Result<String, Error> {
    let base = values.text("gift.link_base")?;
    let web = base.starts_with("https://") || base.starts_with("http://");
    if !web || !base.ends_with('/') {
        return Err(values.refuse("gift.link_base", "an http:// or https:// address that ends with /".into()));
    }
    let sends = !values.text("gift.key_file")?.is_empty();
    let is_default = base == Values::defaults().text("gift.link_base")?;
    if sends && is_default && !values.address("listen.client")?.ip().is_loopback() {
        let expected =
            "the public URL of /g/ on the client ports; the default would send recipients to their own phones";
        return Err(values.refuse("gift.link_base", expected.into()));
    }
    Ok(base)
}

fn public_namespaces(values: &Values) -> Result<Vec<String>, Error> {
    let checked = |given: &String| {
        let mut v = crate::validate::Violations::new();
        let name = v.namespace("", given.trim().to_owned());
        let name = v.finish(name).ok().filter(|name| name == given.trim());
        name.ok_or_else(|| {
            values.refuse("api.public_namespaces", format!("namespaces such as \"shop\", not {given:?}"))
        })
    };
    values.list("api.public_namespaces")?.iter().map(checked).collect()
}

/// Normalizes origins to the form that browsers send: no trailing slash and no default port. People often copy them
/// from the address bar, with the slash.
fn allowed_origins(values: &Values) -> Result<Vec<String>, Error> {
    let origin = |given: &String| {
        let text = given.trim().trim_end_matches('/').to_ascii_lowercase();
        let is_host = |host: &str| host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-:[]".contains(&byte));
        match text.split_once("://").filter(|(_, host)| is_host(host)) {
            Some(("https", _)) => Ok(text.trim_end_matches(":443").to_owned()),
            Some(("http", _)) => Ok(text.trim_end_matches(":80").to_owned()),
            _ => Err(values.refuse(
                "api.allowed_origins",
                format!("sites such as \"https://tickets.example.com\", not {given:?}"),
            )),
        }
    };
    values.list("api.allowed_origins")?.iter().map(origin).collect()
}

/// Also accepts a name with a port, and the URL of a site.
fn dev_hosts(values: &Values) -> Result<Vec<String>, Error> {
    let name = |given: &String| {
        let uri = given.trim().parse::<http::Uri>().ok();
        let host = uri.as_ref().and_then(http::Uri::host).unwrap_or_default().trim_end_matches('.');
        let is_label = |label: &str| {
            !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
        };
        if !host.split('.').all(is_label) {
            return Err(values.refuse("api.dev_hosts", format!("host names such as \"bosingak.test\", not {given:?}")));
        }
        Ok(host.to_ascii_lowercase())
    };
    values.list("api.dev_hosts")?.iter().map(name).collect()
}

fn trusted_proxies(values: &Values) -> Result<Networks, Error> {
    let given = values.list("listen.trusted_proxies")?;
    given.iter().map(|text| networks::parse(text.trim()).ok_or(text)).collect::<Result<Networks, _>>().map_err(
        |wrong| {
            values.refuse(
                "listen.trusted_proxies",
                format!("addresses and networks such as \"10.0.0.0/8\", not {wrong:?}"),
            )
        },
    )
}

fn member(values: &Values, text: &str) -> Result<raft::Member, Error> {
    let parts = || {
        let (node, addresses) = text.split_once('=')?;
        let (endpoint, peer_endpoint) = addresses.split_once('/')?;
        let node = node.trim().parse::<u64>().ok().filter(|node| *node > 0 && *node <= i32::MAX as u64)?;
        let has_port = |address: &str| {
            address.rsplit_once(':').is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
        };
        (has_port(endpoint.trim()) && has_port(peer_endpoint.trim())).then(|| raft::Member {
            node,
            endpoint: endpoint.trim().into(),
            peer_endpoint: peer_endpoint.trim().into(),
        })
    };
    parts().ok_or_else(|| {
        values.refuse("cluster.members", format!("\"ID=CLIENT_HOST:PORT/PEER_HOST:PORT\", not {text:?}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(file: &str) -> Result<Config, Error> {
        let mut values = Values::defaults();
        values.read_text("wheel.toml", file)?;
        Config::check(&values)
    }

    #[test]
    fn defaults_are_allowed_and_the_reference_says_them() {
        let values = {
            let mut values = Values::defaults();
            values.read_text("reference", &reference()).expect("the reference is a configuration");
            values
        };
        let config = Config::check(&values).expect("allowed");
        assert_eq!(config.heartbeat, Duration::from_millis(100));
        assert_eq!(config.partitions, 4);
    }

    #[test]
    fn a_file_is_read_as_it_was_saved() {
        let text = "\u{feff}[node]\r\nid\u{a0}= 2 # 가\r\n";
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for saved in [text.as_bytes(), &utf16, b"[node]\r# \xb0\xa1\rid = 2"] {
            let (file, mut values) = (tempfile::NamedTempFile::new().expect("a file"), Values::defaults());
            std::fs::write(&file, saved).expect("written");
            values.read_file(&file.path().to_string_lossy()).expect("read");
            assert_eq!(Config::check(&values).expect("allowed").node, 2);
        }
    }

    #[test]
    fn flag_beats_environment_beats_file_beats_default() {
        let mut values = Values::defaults();
        values.read_text("wheel.toml", "[node]\nid = 2\n[raft]\nheartbeat = \"70ms\"\n").expect("file");
        values
            .read_environment([
                ("BOSINGAK__RAFT__HEARTBEAT".into(), "80ms".into()),
                ("BOSINGAK_PORT".into(), "tcp://10.0.0.1:7300".into()),
            ])
            .expect("environment");
        values.set("raft.heartbeat", "90ms".into(), Origin::Flag);
        let config = Config::check(&values).expect("allowed");
        assert_eq!((config.node, config.heartbeat), (2, Duration::from_millis(90)));
    }

    /// Fails if recipients can be sent loopback links, which lead to their own phones.
    #[test]
    fn who_sends_gifts_from_elsewhere_says_where_links_lead() {
        let sends = "[gift]\nkey_file = \"key\"\n";
        let elsewhere = "[listen]\nclient = \"10.0.0.1:7300\"\n";
        assert!(config(sends).is_ok() && config(elsewhere).is_ok());
        let error = config(&format!("{sends}{elsewhere}")).expect_err("refused").to_string();
        assert!(error.contains("gift.link_base") && error.contains("their own phones"), "{error}");
        let said = format!("{sends}link_base = \"https://gift.example/g/\"\n{elsewhere}");
        assert!(config(&said).is_ok());
    }

    #[test]
    fn errors_name_file_key_value_and_expectation() {
        let error = config("[raft]\nheartbeat = \"fast\"\n").expect_err("refused").to_string();
        for part in ["wheel.toml", "raft.heartbeat", "fast", "from 10ms to 5s"] {
            assert!(error.contains(part), "{error}");
        }
        let error = config("[raft]\nhartbeat = \"1s\"\n").expect_err("refused").to_string();
        assert!(error.contains("did you mean raft.heartbeat?"), "{error}");
        let error = config("[raft]\nelection_min = \"690ms\"\n").expect_err("refused").to_string();
        assert!(error.contains("two and a half times raft.heartbeat, 700ms"), "{error}");
        let error = config("[storage]\nlog_max = \"1MiB\"\n").expect_err("refused").to_string();
        assert!(
            error.contains("storage.log_max") && error.contains("at least storage.checkpoint_log, 64MiB"),
            "{error}"
        );
        let error = config("[storage]\nlog_segment = \"1MiB\"\n").expect_err("refused").to_string();
        assert!(
            error.contains("storage.log_segment")
                && error.contains("at least eight times proposer.entry_bytes_max, 2MiB"),
            "{error}"
        );
        let error = config("[canary]\ninterval = \"999ms\"\n").expect_err("refused").to_string();
        assert!(error.contains("from 1s to 10m"), "{error}");
        let error =
            config("[listen]\ntrusted_proxies = [\"10.0.0.1\", \"10.0.0.0/33\"]\n").expect_err("refused").to_string();
        assert!(error.contains("listen.trusted_proxies") && error.contains("not \"10.0.0.0/33\""), "{error}");
        let origins =
            |text: &str| config(&format!("[api]\nallowed_origins = [{text:?}]\n")).map(|config| config.allowed_origins);
        assert_eq!(origins(" https://Shop.example:443/").expect("allowed"), ["https://shop.example"]);
        assert!(
            ["*", "shop.example", "https://shop.example/a", "https://"].into_iter().all(|text| origins(text).is_err())
        );
        let hosts = |text: &str| config(&format!("[api]\ndev_hosts = [{text:?}]\n")).map(|config| config.dev_hosts);
        for text in ["My_Box.test", " my_box.test:7300", "http://my_box.test.:7300/"] {
            assert_eq!(hosts(text).expect(text), ["my_box.test"]);
        }
        for text in ["*", "*.test", ".test", "two names", "/"] {
            assert!(hosts(text).expect_err(text).to_string().contains("api.dev_hosts"));
        }
        assert_eq!(config("[gift]\npage_rate = 0\n").expect("allowed").gift_page_rate, None);
        assert_eq!(config("[canary]\ninterval = \"0ms\"\n").expect("allowed").canary_interval, None);
        let error = config("[clock]\nkind = \"virtual\"\nbehind = \"1h\"\n").expect_err("refused").to_string();
        assert!(error.contains("clock.behind") && error.contains("0ms when clock.kind is"), "{error}");
        assert_eq!(config("[clock]\nbehind = \"1h\"\n").expect("allowed").clock_behind, Duration::from_secs(3_600));
        let error = config("[node]\nzone = \"rack 1\"\n").expect_err("refused").to_string();
        assert!(error.contains("node.zone") && error.contains("[A-Za-z0-9._-]"), "{error}");
        let error = config("[node]\nid = 0\n").expect_err("refused").to_string();
        assert!(error.contains("from 1 to 2147483647"), "{error}");
        let error = config("[node\n").expect_err("refused").to_string();
        assert!(error.contains("wheel.toml"), "{error}");
        let error = config("[cluster]\nmembers = [\"1=a:1\"]\n").expect_err("refused").to_string();
        assert!(error.contains("ID=CLIENT_HOST:PORT/PEER_HOST:PORT"), "{error}");
    }

    #[test]
    fn members_hold_this_node_once() {
        let list = "members = [\"1=a:1/a:2\", \"2=b:1/b:2\"]";
        assert_eq!(config(&format!("[cluster]\n{list}\n")).expect("allowed").members.len(), 2);
        assert!(config(&format!("[node]\nid = 3\n[cluster]\n{list}\n")).is_err());
        assert!(config("[cluster]\nmembers = [\"1=a:1/a:2\", \"1=b:1/b:2\"]\n").is_err());
    }
}
