//! Checks the values of the options, and builds the configuration from them.

use super::*;
use crate::validate::{SERVER_INTERNAL_NAMESPACE, Violations};

const SELLER_CHARS_MAX: usize = 60;
const EXPECTED_NETWORKS_TEXT: &str = "addresses and networks such as \"10.0.0.0/8\"";

impl Config {
    /// Checks each value, and the rules between values. Returns the first error. [`OPTIONS`] describes each option.
    pub fn from_options(values: &OptionValues) -> Result<Config, Error> {
        let raft::Timing { heartbeat, election_min, election_max } = raft_timing(values)?;
        let cluster_name = values.text("cluster.name")?;
        if cluster_name.is_empty() || cluster_name.len() > 64 {
            return Err(values.invalid_value_error("cluster.name", "1 to 64 characters".into()));
        }
        let node_id = values.integer("node.id")?;
        let members = initial_members(values, node_id)?;
        check_clock(values, &members)?;
        let connection_age_max = values.duration("limits.connection_age_max")?;
        check_log_sizes(values)?;
        let storage = storage::StorageSizes::from_options(values, storage::MachineResources::measure())?;
        let canary_interval = values.duration("canary.interval")?;
        if !canary_interval.is_zero() && canary_interval < Duration::from_secs(1) {
            return Err(values.invalid_value_error("canary.interval", "\"0ms\" for never, or from 1s to 10m".into()));
        }
        Ok(Config {
            node_id,
            data_dir: values.text("node.data")?.into(),
            zone: availability_zone(values)?,
            cluster_name,
            partition_count: u32::try_from(values.integer("cluster.partitions")?).unwrap_or(u32::MAX),
            initial_replica_count: Some(values.integer("cluster.replicas")? as u32).filter(|count| *count > 0),
            initial_members: members,
            joins_existing_cluster: values.is_true("cluster.join")?,
            rebalance_bytes_per_second: values.size_in_bytes("rebalance.bandwidth")?,
            peak_triggers_per_minute: values.integer("rebalance.peak_per_minute")?,
            listen_client: values.address("listen.client")?,
            listen_peers: values.address("listen.peers")?,
            listen_admin: values.address("listen.admin")?,
            advertise_client: Some(values.text("listen.advertise_client")?).filter(|text| !text.is_empty()),
            advertise_peers: Some(values.text("listen.advertise_peers")?).filter(|text| !text.is_empty()),
            trusted_proxies: values.parse_list("listen.trusted_proxies", EXPECTED_NETWORKS_TEXT, networks::parse)?,
            tls: TlsConfig::from_options(values)?,
            is_tls_turned_off: values.text("tls.mode")? == "off",
            heartbeat,
            election_min,
            election_max,
            simulated_sync_delay: values.duration("raft.sync_delay")?,
            cache_bytes: storage.cache_bytes,
            write_buffer_bytes: storage.write_buffer_bytes,
            storage_threads: storage.threads,
            checkpoint_log_bytes: values.size_in_bytes("storage.checkpoint_log")?,
            checkpoint_age: values.duration("storage.checkpoint_age")?,
            log_max_bytes: values.size_in_bytes("storage.log_max")?,
            log_segment_bytes: values.size_in_bytes("storage.log_segment")?,
            free_space_min_bytes: values.size_in_bytes("storage.free_space_min")?,
            erase_within: values.duration("storage.erase_within")?,
            proposer: ProposerConfig {
                entry_bytes_max: values.size_in_bytes("proposer.entry_bytes_max")? as usize,
                entries_in_flight_max: values.integer("proposer.outstanding_max")? as usize,
                queue_bytes_max: values.size_in_bytes("proposer.queue_bytes_max")? as usize,
            },
            call_timeout: values.duration("limits.call_timeout")?,
            message_bytes_max: values.size_in_bytes("limits.message_bytes_max")? as usize,
            connection_age_max: Some(connection_age_max).filter(|age| !age.is_zero()),
            port_limits: PortLimits::from_options(values)?,
            api_keys_file: values.credential_file_path("api.keys_file")?,
            allows_anonymous_access: values.is_true("api.anonymous")?,
            public_namespaces: values.parse_list(
                "api.public_namespaces",
                "namespaces such as \"shop\"",
                parse_namespace,
            )?,
            user_calls_per_second: NonZeroU32::new(values.integer("api.user_calls_per_second")? as u32),
            user_purchases_per_minute: NonZeroU32::new(values.integer("api.user_purchases_per_minute")? as u32),
            audit_retention: values.duration("audit.retention")?,
            allowed_origins: values.parse_list(
                "api.allowed_origins",
                "sites such as \"https://tickets.example.com\"",
                parse_origin,
            )?,
            console_enabled: values.is_true("console.enabled")?,
            console_shows_commerce: values.is_true("console.commerce")?,
            console_needs_no_certificate: values.text("console.client_certificates")? == "off",
            console_idle_timeout: console_idle_timeout(values)?,
            oidc: OidcConfig::from_options(values)?,
            seller_name: seller_name(values)?,
            waiting_room: WaitingRoomConfig::from_options(values)?,
            wallet_enabled: values.is_true("wallet.enabled")?,
            // Before it bootstraps, a node waits to learn whether its cluster already runs. A running cluster calls its
            // members at least once per election timeout. With port 0, the cluster cannot know this node's address, so
            // waiting is useless.
            wait_before_bootstrap: if values.address("listen.peers")?.port() == 0 {
                Duration::ZERO
            } else {
                election_max * 2
            },
            // These two have no option. The first limits the open calls of the method Wait.
            wait_calls_max: 10_000,
            serves_trial_page: false,
            dev_hosts: values.parse_list("api.dev_hosts", "host names such as \"bosingak.test\"", parse_host)?,
            payload_key_directory: values.credential_file_path("payload.key_directory")?,
            gift_key_file: values.credential_file_path("gift.key_file")?,
            gift_link_base: gift_link_base(values)?,
            kakao_address_book_file: values.path("gift.kakao_directory")?,
            gift_id_length_min: values.integer("gift.id_length_min")? as usize,
            time_zone_database: values.path("time_zone.database")?,
            gift_prepare_threshold_per_minute: values.integer("gift.prepare_from")?,
            gift_page_requests_per_second: u32::try_from(values.integer("gift.page_rate")?)
                .ok()
                .and_then(NonZeroU32::new),
            sse_heartbeat_interval: values.duration("limits.event_heartbeat")?,
            virtual_clock: values.text("clock.kind")? == "virtual",
            simulated_clock_lag: values.duration("clock.behind")?,
            canary_interval: Some(canary_interval).filter(|interval| !interval.is_zero()),
            alerts_namespace: alerts_namespace(values)?,
            // A trigger counts as late this long after its due time. If the option is set, it is also the default
            // lateness target of topics.
            late_bound: values.duration("late.bound")?,
            default_lateness_target: match values.is_left_unset("late.bound") {
                true => Duration::from_secs(300),
                false => values.duration("late.bound")?,
            },
            shutdown_grace: values.duration("shutdown.grace")?,
            log_json: values.text("log.format")? == "json",
            log_filter: values.text("log.filter")?,
        })
    }

    /// Returns a configuration for tests: a single node with this data directory and free ports on loopback.
    pub fn for_tests(data: PathBuf) -> Config {
        let mut values = OptionValues::defaults();
        for key in ["listen.client", "listen.peers", "listen.admin"] {
            values.set(key, "127.0.0.1:0".into(), ValueOrigin::Flag);
        }
        values.set("storage.free_space_min", "0B".into(), ValueOrigin::Flag);
        values.set("storage.cache", "128MiB".into(), ValueOrigin::Flag);
        values.set("storage.log_segment", "8MiB".into(), ValueOrigin::Flag);
        values.set("gift.link_base", "https://gift.test/g/".into(), ValueOrigin::Flag);
        Config { data_dir: data, ..Config::from_options(&values).expect("defaults are allowed") }
    }
}

fn raft_timing(values: &OptionValues) -> Result<raft::Timing, Error> {
    let heartbeat = values.duration("raft.heartbeat")?;
    let election_min = values.duration("raft.election_min")?;
    let election_max = values.duration("raft.election_max")?;
    let minimum = election_max / 2 + heartbeat * 5 / 2;
    if election_min < minimum {
        let minimum = units::format_duration(minimum);
        let expected =
            format!("at least half of raft.election_max plus two and a half times raft.heartbeat, {minimum}");
        return Err(values.invalid_value_error("raft.election_min", expected));
    }
    if election_max <= election_min {
        let expected = format!("more than raft.election_min, {}", units::format_duration(election_min));
        return Err(values.invalid_value_error("raft.election_max", expected));
    }
    Ok(raft::Timing { heartbeat, election_min, election_max })
}

fn initial_members(values: &OptionValues, node: u64) -> Result<Vec<raft::Member>, Error> {
    let members: Vec<_> =
        values.parse_list("cluster.members", "\"ID=CLIENT_HOST:PORT/PEER_HOST:PORT\"", parse_member)?;
    let join = values.is_true("cluster.join")?;
    if join && !members.is_empty() {
        return Err(values.invalid_value_error("cluster.join", "\"false\" when cluster.members is given".into()));
    }
    if !members.is_empty() && !members.iter().any(|member| member.node == node) {
        return Err(
            values.invalid_value_error("cluster.members", format!("a list that includes this node, node.id = {node}"))
        );
    }
    let mut node_ids: Vec<u64> = members.iter().map(|member| member.node).collect();
    node_ids.sort_unstable();
    node_ids.dedup();
    if node_ids.len() != members.len() {
        return Err(values.invalid_value_error("cluster.members", "each node id only once".into()));
    }
    Ok(members)
}

fn check_clock(values: &OptionValues, members: &[raft::Member]) -> Result<(), Error> {
    let virtual_clock = values.text("clock.kind")? == "virtual";
    let clock_behind = values.duration("clock.behind")?;
    if virtual_clock && !clock_behind.is_zero() {
        return Err(values.invalid_value_error("clock.behind", "0ms when clock.kind is \"virtual\"".into()));
    }
    if virtual_clock && members.len() > 1 {
        let expected =
            "\"real\" in a cluster of several processes; `bosingakd dev --clock virtual` has one clock for all";
        return Err(values.invalid_value_error("clock.kind", expected.into()));
    }
    Ok(())
}

fn check_log_sizes(values: &OptionValues) -> Result<(), Error> {
    let checkpoint_log_bytes = values.size_in_bytes("storage.checkpoint_log")?;
    let log_max_bytes = values.size_in_bytes("storage.log_max")?;
    if log_max_bytes < checkpoint_log_bytes {
        let minimum = units::format_size(checkpoint_log_bytes);
        return Err(
            values.invalid_value_error("storage.log_max", format!("at least storage.checkpoint_log, {minimum}"))
        );
    }
    let log_segment_bytes = values.size_in_bytes("storage.log_segment")?;
    let entry_bytes_max = values.size_in_bytes("proposer.entry_bytes_max")?;
    // An entry must fit into a quarter of a segment, and it can exceed entry_bytes_max by one command.
    if log_segment_bytes < 8 * entry_bytes_max {
        let minimum = units::format_size(8 * entry_bytes_max);
        let expected = format!("at least eight times proposer.entry_bytes_max, {minimum}");
        return Err(values.invalid_value_error("storage.log_segment", expected));
    }
    Ok(())
}

fn console_idle_timeout(values: &OptionValues) -> Result<Option<Duration>, Error> {
    match values.duration("console.idle_timeout")? {
        Duration::ZERO => Ok(None),
        timeout if timeout >= Duration::from_secs(60) => Ok(Some(timeout)),
        _ => Err(values.invalid_value_error("console.idle_timeout", "\"0ms\" for never, or from 1m to 12h".into())),
    }
}

fn availability_zone(values: &OptionValues) -> Result<String, Error> {
    let zone = values.text("node.zone")?.trim().to_owned();
    if zone.len() > 64 || !zone.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte)) {
        return Err(values.invalid_value_error("node.zone", "up to 64 characters of [A-Za-z0-9._-]".into()));
    }
    Ok(zone)
}

fn alerts_namespace(values: &OptionValues) -> Result<Option<String>, Error> {
    let name = values.text("alerts.namespace")?;
    if !name.is_empty() && (name == SERVER_INTERNAL_NAMESPACE || parse_namespace(&name).is_none()) {
        let expected = "1 to 64 characters of [a-z0-9-] other than bosingak, or an empty string";
        return Err(values.invalid_value_error("alerts.namespace", expected.into()));
    }
    Ok(Some(name).filter(|name| !name.is_empty()))
}

fn gift_link_base(values: &OptionValues) -> Result<Option<String>, Error> {
    let base = values.text("gift.link_base")?;
    if base.is_empty() {
        return Ok(None);
    }
    let is_http = base.starts_with("https://") || base.starts_with("http://");
    if !is_http || !base.ends_with('/') {
        return Err(
            values.invalid_value_error("gift.link_base", "an http:// or https:// address that ends with /".into())
        );
    }
    Ok(Some(base))
}

fn parse_namespace(text: &str) -> Option<String> {
    // The error is discarded, so it needs no field name.
    Violations::run_checks(|v| v.check_namespace_or_default("", text.to_owned())).ok()
}

/// Normalizes an origin to the form that browsers send: no trailing slash and no default port. People often copy it
/// from the address bar, with the slash.
fn parse_origin(text: &str) -> Option<String> {
    let text = text.trim_end_matches('/').to_ascii_lowercase();
    let is_host = |host: &str| host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-:[]".contains(&byte));
    match text.split_once("://").filter(|(_, host)| is_host(host))? {
        ("https", _) => Some(text.trim_end_matches(":443").to_owned()),
        ("http", _) => Some(text.trim_end_matches(":80").to_owned()),
        _ => None,
    }
}

/// Returns a host name in lower case. Also accepts a name with a port, and the URL of a site.
fn parse_host(text: &str) -> Option<String> {
    let uri = text.parse::<http::Uri>().ok()?;
    let host = uri.host()?.trim_end_matches('.');
    let is_label = |label: &str| {
        !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    host.split('.').all(is_label).then(|| host.to_ascii_lowercase())
}

fn parse_member(text: &str) -> Option<raft::Member> {
    let (node, addresses) = text.split_once('=')?;
    let (endpoint, peer_endpoint) = addresses.split_once('/')?;
    let node = node.trim().parse::<u64>().ok().filter(|node| *node > 0 && *node <= i32::MAX as u64)?;
    Some(raft::Member {
        node,
        client_endpoint: parse_endpoint(endpoint.trim())?,
        peer_endpoint: parse_endpoint(peer_endpoint.trim())?,
    })
}

fn parse_endpoint(address: &str) -> Option<String> {
    let (host, port) = address.rsplit_once(':')?;
    (!host.is_empty() && port.parse::<u16>().is_ok()).then(|| address.to_owned())
}

fn seller_name(values: &OptionValues) -> Result<String, Error> {
    // `waiting_room.seller` is the former name of the option.
    let key = if values.text("seller.name")?.trim().is_empty() { "waiting_room.seller" } else { "seller.name" };
    let name = values.text(key)?.trim().to_owned();
    if name.chars().count() > SELLER_CHARS_MAX || name.contains(char::is_control) {
        return Err(values.invalid_value_error(key, format!("one line of up to {SELLER_CHARS_MAX} characters")));
    }
    Ok(name)
}
