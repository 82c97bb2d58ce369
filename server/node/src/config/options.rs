//! Every option, with its meaning, default and bounds. docs/reference/configuration.md is generated from this list.
//!
//! The two numbers of a `ValueKind` are its minimum and maximum. Durations are in milliseconds, and sizes in bytes.

use super::{OptionDefinition, ValueKind};

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const SECOND: u64 = 1_000;
const DAY: u64 = 86_400_000;

/// All options, in the order in which they are documented.
pub const OPTIONS: &[OptionDefinition] = &[
    OptionDefinition {
        key: "node.id",
        meaning: "Id of this node in its cluster. Never reuse an id for another data directory.",
        kind: ValueKind::Integer(1, i32::MAX as u64),
        default: "1",
    },
    OptionDefinition {
        key: "node.data",
        meaning: "Data directory, which holds the Raft log and the state of all partitions.",
        kind: ValueKind::Text,
        default: "./data",
    },
    OptionDefinition {
        key: "node.zone",
        meaning: "Failure domain of this node, such as its rack or availability zone: up to 64 characters of \
                  [A-Za-z0-9._-]. The replicas of a partition are spread over the zones. If empty, the node is a zone \
                  of its own.",
        kind: ValueKind::Text,
        default: "",
    },
    OptionDefinition {
        key: "cluster.name",
        meaning: "Name of the cluster, 1 to 64 characters. Nodes and data directories with another name are rejected.",
        kind: ValueKind::Text,
        default: "bosingak",
    },
    OptionDefinition {
        key: "cluster.partitions",
        meaning: "Number of partitions. After the cluster is created, only `bosingakd restore` can raise it.",
        kind: ValueKind::Integer(1, 1_024),
        default: "4",
    },
    OptionDefinition {
        key: "cluster.replicas",
        meaning: "Number of nodes that store each partition of a new or restored cluster. With 0, every node stores \
                  every partition. Give all initial members the same value. An existing cluster changes only with \
                  `bosingak cluster rebalance`.",
        kind: ValueKind::Integer(0, super::REPLICAS_MAX as u64),
        default: "0",
    },
    OptionDefinition {
        key: "cluster.members",
        meaning: "Initial members, each as \"ID=CLIENT_HOST:PORT/PEER_HOST:PORT\". Give all of them the same list. If \
                  empty, this node forms a cluster alone. Once the cluster exists, the list is used only to find the \
                  other nodes. When you add a node, replace it with `cluster.join`.",
        kind: ValueKind::List,
        default: "",
    },
    OptionDefinition {
        key: "cluster.join",
        meaning: "If \"true\", the node starts empty and waits until `bosingak cluster add-node` adds it. \
                  `cluster.members` must then be empty. A node that has data starts as usual.",
        kind: ValueKind::OneOf(&["false", "true"]),
        default: "false",
    },
    OptionDefinition {
        key: "rebalance.bandwidth",
        meaning: "Bytes per second at which this node sends snapshots to new replicas.",
        kind: ValueKind::Size(64 * KIB, 1024 * GIB),
        default: "64MiB",
    },
    OptionDefinition {
        key: "rebalance.peak_per_minute",
        meaning: "Number of triggers that counts as a peak, if they are due in one minute or wait for delivery. During \
                  a peak and the two hours before it, replicas move only with --force, or to replace a lost node. Give \
                  all nodes the same value.",
        kind: ValueKind::Integer(1, 1_000_000_000),
        default: "10000",
    },
    OptionDefinition {
        key: "listen.client",
        meaning: "Address of the client port, which serves gRPC and HTTP to clients and executors.",
        kind: ValueKind::Address,
        default: "127.0.0.1:7300",
    },
    OptionDefinition {
        key: "listen.peers",
        meaning: "Address of the peer port, to which the other nodes connect.",
        kind: ValueKind::Address,
        default: "127.0.0.1:7301",
    },
    OptionDefinition {
        key: "listen.admin",
        meaning: "Address of the admin port, which serves /metrics, /healthz, /readyz and /canaryz.",
        kind: ValueKind::Address,
        default: "127.0.0.1:7302",
    },
    OptionDefinition {
        key: "listen.advertise_client",
        meaning: "HOST:PORT at which clients reach this node. If empty, the address of the client port is used.",
        kind: ValueKind::Text,
        default: "",
    },
    OptionDefinition {
        key: "listen.advertise_peers",
        meaning: "HOST:PORT at which the other nodes reach this node. If empty, the address of the peer port is used.",
        kind: ValueKind::Text,
        default: "",
    },
    OptionDefinition {
        key: "listen.trusted_proxies",
        meaning: "Addresses (\"10.0.0.7\") and networks (\"10.0.0.0/8\", \"fd00::/8\") of the proxies whose \
                  X-Forwarded-For header is trusted. Any other caller is identified by the address of its connection.",
        kind: ValueKind::List,
        default: "",
    },
    OptionDefinition {
        key: "tls.mode",
        meaning: "\"on\" accepts only TLS, \"migrate\" accepts TLS and plaintext, and \"off\" accepts only plaintext. \
                  \"auto\" means \"on\" if a certificate is set. Without one, it allows plaintext only on loopback.",
        kind: ValueKind::OneOf(&["auto", "off", "migrate", "on"]),
        default: "auto",
    },
    OptionDefinition {
        key: "tls.ca_file",
        meaning: "PEM file of the trusted CAs. All files of this section are reloaded when they change.",
        kind: ValueKind::Text,
        default: "",
    },
    OptionDefinition {
        key: "tls.certificate_file",
        meaning: "PEM file of this node's certificate. It must be valid for node-N.bosingak.internal, where N is \
                  `node.id`, and for the host names that callers use.",
        kind: ValueKind::Text,
        default: "",
    },
    OptionDefinition {
        key: "tls.private_key_file",
        meaning: "PEM file of the private key for `tls.certificate_file`.",
        kind: ValueKind::Text,
        default: "",
    },
    OptionDefinition {
        key: "tls.public_certificate_file",
        meaning: "PEM file of a second certificate. The client port presents it to callers that request one of its \
                  host names (SNI).",
        kind: ValueKind::Text,
        default: "",
    },
    OptionDefinition {
        key: "tls.public_private_key_file",
        meaning: "PEM file of the private key for `tls.public_certificate_file`.",
        kind: ValueKind::Text,
        default: "",
    },
    OptionDefinition {
        key: "tls.client_certificates",
        meaning: "If \"required\", a call with an API key also needs a client certificate from a trusted CA.",
        kind: ValueKind::OneOf(&["off", "required"]),
        default: "off",
    },
    OptionDefinition {
        key: "raft.heartbeat",
        meaning: "Interval at which a leader sends heartbeats to its followers. It may skip every second one.",
        kind: ValueKind::Duration(10, 5 * SECOND),
        default: "100ms",
    },
    OptionDefinition {
        key: "raft.election_min",
        meaning: "Minimum election timeout: how long a follower waits for its leader before it starts an election. It \
                  must be at least half of `raft.election_max` plus 2.5 times `raft.heartbeat`.",
        kind: ValueKind::Duration(50, 30 * SECOND),
        default: "700ms",
    },
    OptionDefinition {
        key: "raft.election_max",
        meaning: "Maximum election timeout. It must be greater than `raft.election_min`.",
        kind: ValueKind::Duration(60, 60 * SECOND),
        default: "900ms",
    },
    OptionDefinition {
        key: "raft.sync_delay",
        meaning: "Delay added to every sync of the log, to simulate a slower disk in benchmarks.",
        kind: ValueKind::Duration(0, SECOND),
        default: "0ms",
    },
    OptionDefinition {
        key: "storage.cache",
        meaning: "Size of the block cache, which all partitions share. 0B means an eighth of the memory of the \
                  machine or container, and at least 128 MiB.",
        kind: ValueKind::Size(0, 1024 * GIB),
        default: "0B",
    },
    OptionDefinition {
        key: "storage.write_buffer",
        meaning: "Memory for rows that are not yet flushed to files, which the replicas on this node share equally. It \
                  cannot exceed `storage.cache`. 0B means 1/32 of the memory, from 128 MiB to 4 GiB.",
        kind: ValueKind::Size(0, 64 * GIB),
        default: "0B",
    },
    OptionDefinition {
        key: "storage.threads",
        meaning: "Number of threads that compact files. Half as many more threads flush rows. 0 means half of the \
                  cores, from 2 to 32.",
        kind: ValueKind::Integer(0, 64),
        default: "0",
    },
    OptionDefinition {
        key: "storage.checkpoint_log",
        meaning: "Amount of log after which a partition writes a checkpoint. A restart replays the log since the last \
                  checkpoint.",
        kind: ValueKind::Size(KIB, 64 * GIB),
        default: "64MiB",
    },
    OptionDefinition {
        key: "storage.checkpoint_age",
        meaning: "Time after which a partition writes its next checkpoint, if it has applied any entry since the last \
                  one.",
        kind: ValueKind::Duration(SECOND, 86_400 * SECOND),
        default: "5m",
    },
    OptionDefinition {
        key: "storage.log_max",
        meaning: "Amount of log that a partition keeps for a node that is down. A node that has missed more receives a \
                  snapshot, and more is kept until it has caught up. It must be at least `storage.checkpoint_log`.",
        kind: ValueKind::Size(KIB, 1024 * GIB),
        default: "1GiB",
    },
    OptionDefinition {
        key: "storage.log_segment",
        meaning: "Size of a new log file; existing files keep their size. A node has at least two log files. The size \
                  must be at least eight times `proposer.entry_bytes_max`.",
        kind: ValueKind::Size(MIB, GIB),
        default: "64MiB",
    },
    OptionDefinition {
        key: "storage.free_space_min",
        meaning: "Minimum free disk space. Below it, new data is rejected with DISK_LOW. Reads and removals continue.",
        kind: ValueKind::Size(0, 1024 * GIB),
        default: "512MiB",
    },
    OptionDefinition {
        key: "storage.erase_within",
        meaning: "Time after which erased personal data is in no file of this node. The node starts to remove it after \
                  half of that time, and avoids peaks.",
        kind: ValueKind::Duration(60 * SECOND, 30 * DAY),
        default: "1d",
    },
    OptionDefinition {
        key: "proposer.entry_bytes_max",
        meaning: "Size at which no further command is added to a log entry. A single command may be larger.",
        kind: ValueKind::Size(KIB, 8 * MIB),
        default: "256KiB",
    },
    OptionDefinition {
        key: "proposer.outstanding_max",
        meaning: "Maximum number of log entries that a partition has in flight.",
        kind: ValueKind::Integer(1, 64),
        default: "3",
    },
    OptionDefinition {
        key: "proposer.queue_bytes_max",
        meaning: "Maximum size of the commands that wait for a log entry, per partition. Further commands are rejected \
                  with OVERLOADED.",
        kind: ValueKind::Size(64 * KIB, 4 * GIB),
        default: "32MiB",
    },
    OptionDefinition {
        key: "limits.call_timeout",
        meaning: "Maximum duration of a unary call. If the caller sends a shorter grpc-timeout, that one applies.",
        kind: ValueKind::Duration(100, 600 * SECOND),
        default: "10s",
    },
    OptionDefinition {
        key: "limits.message_bytes_max",
        meaning: "Maximum size of a message from a client. Only BatchSchedule, ScheduleStream, Work and Complete \
                  accept more than 4 MiB.",
        kind: ValueKind::Size(128 * KIB, 256 * MIB),
        default: "72MiB",
    },
    OptionDefinition {
        key: "limits.connections_max",
        meaning: "Maximum number of open connections on the client port, at least 16. With 0, it is half of the open \
                  file limit minus 128, and at most 16384. A node lowers it while its replicas need the files.",
        kind: ValueKind::Integer(0, 1_000_000),
        default: "0",
    },
    OptionDefinition {
        key: "limits.anonymous_connections_max",
        meaning: "Maximum number of client connections that have not sent an API key. At the limit, a new connection \
                  closes the least recently used one.",
        kind: ValueKind::Integer(16, 1_000_000),
        default: "4096",
    },
    OptionDefinition {
        key: "limits.first_byte_timeout",
        meaning: "Time in which a new connection must finish its TLS handshake and send its first byte.",
        kind: ValueKind::Duration(100, 600 * SECOND),
        default: "10s",
    },
    OptionDefinition {
        key: "limits.idle_timeout",
        meaning: "Time after which a connection without requests is closed, unless it uses HTTP/2 with an API key. \
                  Keep it above the idle timeout of your load balancer.",
        kind: ValueKind::Duration(100, DAY),
        default: "2m",
    },
    OptionDefinition {
        key: "limits.body_timeout",
        meaning: "Time in which a caller must send a request body, or one message of a stream. Every 64 KiB received \
                  adds one second.",
        kind: ValueKind::Duration(100, 3_600 * SECOND),
        default: "30s",
    },
    OptionDefinition {
        key: "limits.body_budget",
        meaning: "Memory for all request bodies together. It must be at least twice `limits.message_bytes_max`; the \
                  default is raised to that if necessary. With 1 GiB of memory or less, the default is 144 MiB.",
        kind: ValueKind::Size(256 * KIB, 1024 * GIB),
        default: "192MiB",
    },
    OptionDefinition {
        key: "limits.anonymous_body_max",
        meaning: "Maximum size of a request body from a caller without an API key. This includes signed-in users.",
        kind: ValueKind::Size(16 * KIB, 256 * MIB),
        default: "64KiB",
    },
    OptionDefinition {
        key: "limits.anonymous_budget",
        meaning: "Memory for the requests and responses of all connections that have not sent an API key. Above it, \
                  the connection that uses the most memory is closed.",
        kind: ValueKind::Size(4 * MIB, 1024 * GIB),
        default: "64MiB",
    },
    OptionDefinition {
        key: "limits.connection_age_max",
        meaning: "Age at which a client connection is asked to reconnect, which rebalances the load. 0ms means never.",
        kind: ValueKind::Duration(0, DAY),
        default: "0ms",
    },
    OptionDefinition {
        key: "limits.event_heartbeat",
        meaning: "Keep-alive interval of event streams over HTTP. It keeps proxies from closing an idle stream.",
        kind: ValueKind::Duration(SECOND, 600 * SECOND),
        default: "15s",
    },
    OptionDefinition {
        key: "api.keys_file",
        meaning: "TOML file of the API keys. Give all nodes the same file. It is reloaded when it changes. If empty, \
                  authentication is off, which beyond loopback needs `api.anonymous`.",
        kind: ValueKind::Text,
        default: "",
    },
    OptionDefinition {
        key: "api.anonymous",
        meaning: "If \"true\", callers without an API key have full access. Use it for a cluster that is meant to be \
                  open, or while you distribute keys.",
        kind: ValueKind::OneOf(&["false", "true"]),
        default: "false",
    },
    OptionDefinition {
        key: "api.allowed_origins",
        meaning: "Origins whose web pages may call the API (CORS) and open its WebSockets, such as \
                  \"https://tickets.example.com\".",
        kind: ValueKind::List,
        default: "",
    },
    OptionDefinition {
        key: "api.dev_hosts",
        meaning: "Host names that a node accepts if it needs no API key, and listens on or advertises loopback, as \
                  `bosingakd dev` does. It always accepts IP addresses, localhost and names that end in .internal. \
                  Other nodes accept every name.",
        kind: ValueKind::List,
        default: "",
    },
    OptionDefinition {
        key: "api.public_namespaces",
        meaning: "Namespaces in which callers need no API key to read products, sales and free seats, to sign up and \
                  to log in. `gift.page_rate` limits these calls.",
        kind: ValueKind::List,
        default: "",
    },
    OptionDefinition {
        key: "api.user_calls_per_second",
        meaning: "Calls per second that a signed-in user may make to one node, with bursts of ten times as many. 0 \
                  means no limit.",
        kind: ValueKind::Integer(0, 100_000),
        default: "20",
    },
    OptionDefinition {
        key: "api.user_purchases_per_minute",
        meaning: "New gift reservations, orders and payments per minute that a signed-in user may make on one node. 0 \
                  means no limit.",
        kind: ValueKind::Integer(0, 100_000),
        default: "30",
    },
    OptionDefinition {
        key: "audit.retention",
        meaning: "How long entries of the audit log are kept. Use the same value on all nodes.",
        kind: ValueKind::Duration(DAY, 36_500 * DAY),
        default: "730d",
    },
    OptionDefinition {
        key: "wallet.enabled",
        meaning: "If \"true\", users can have prepaid wallets and pay orders from them. Use the same value on all \
                  nodes. `bosingakd dev` turns it on.",
        kind: ValueKind::OneOf(&["false", "true"]),
        default: "false",
    },
    OptionDefinition {
        key: "console.enabled",
        meaning: "If \"true\", the client port serves the web console at /console/.",
        kind: ValueKind::OneOf(&["false", "true"]),
        default: "true",
    },
    OptionDefinition {
        key: "console.commerce",
        meaning: "If \"false\", the console hides the screens of commerce, such as gifts and sales.",
        kind: ValueKind::OneOf(&["false", "true"]),
        default: "true",
    },
    OptionDefinition {
        key: "console.client_certificates",
        meaning: "If \"off\", the console is exempt from `tls.client_certificates`, so an API key alone signs in.",
        kind: ValueKind::OneOf(&["inherit", "off"]),
        default: "inherit",
    },
    OptionDefinition {
        key: "console.idle_timeout",
        meaning: "Time without input after which a sign-in to the console ends: at least 1m, or \"0ms\" for never. \
                  Use the same value on all nodes.",
        kind: ValueKind::Duration(0, DAY / 2),
        default: "30m",
    },
    OptionDefinition {
        key: "oidc.issuer",
        meaning: "URL of the OpenID Connect provider through which staff sign in to the console, exactly as the \
                  provider spells it. If empty, only API keys sign in.",
        kind: ValueKind::Text,
        default: "",
    },
    OptionDefinition {
        key: "oidc.client_id",
        meaning: "Id under which the console is registered at the provider.",
        kind: ValueKind::Text,
        default: "",
    },
    OptionDefinition {
        key: "oidc.client_secret_file",
        meaning: "File with the secret of that client. It is read at each sign-in.",
        kind: ValueKind::Text,
        default: "",
    },
    OptionDefinition {
        key: "oidc.redirect_url",
        meaning: "Address of /console/oidc-callback as browsers see it. Register it at the provider.",
        kind: ValueKind::Text,
        default: "",
    },
    OptionDefinition {
        key: "oidc.ca_file",
        meaning: "PEM file with the CAs of the provider's certificate. If empty, the system's CAs are trusted.",
        kind: ValueKind::Text,
        default: "",
    },
    OptionDefinition {
        key: "seller.name",
        meaning: "Name of your shop, at most 60 characters. Customers read it in messages, on gift pages and in the \
                  waiting room. Give all nodes the same name. If empty, they see no name.",
        kind: ValueKind::Text,
        default: "",
    },
    OptionDefinition {
        key: "waiting_room.return_urls",
        meaning: "Addresses to which the waiting room at /wait/ may send admitted users, such as \
                  \"https://tickets.example.com/buy\". Each also allows the paths below it. The first is the default. \
                  If empty, the page asks users to go back to the seller's site.",
        kind: ValueKind::List,
        default: "",
    },
    OptionDefinition {
        key: "waiting_room.seller",
        meaning: "Former name of seller.name. It applies if that is empty.",
        kind: ValueKind::Text,
        default: "",
    },
    OptionDefinition {
        key: "waiting_room.color",
        meaning: "Colour of the waiting room, as # and six hexadecimal digits. The page chooses text colours that are \
                  readable with it.",
        kind: ValueKind::Text,
        default: "#4f35c9",
    },
    OptionDefinition {
        key: "gift.key_file",
        meaning: "File with the key that encrypts gift codes, gift links and voucher codes, as 64 hexadecimal digits. \
                  `bosingak key add` appends further keys. Give all nodes the same file. \
                  If empty, gifts are disabled on this node.",
        kind: ValueKind::Text,
        default: "",
    },
    OptionDefinition {
        key: "gift.link_base",
        meaning: "Prefix of the links that recipients get, such as \"https://gift.example.com/g/\". It must lead to \
                  the path /g/ of the client ports. If empty, reservations fail, and reserved gifts wait. \
                  `bosingakd dev` uses the address of its first node.",
        kind: ValueKind::Text,
        default: "",
    },
    OptionDefinition {
        key: "gift.kakao_directory",
        meaning: "TOML file that maps Kakao ids to addresses. If empty, no Kakao id is known.",
        kind: ValueKind::Text,
        default: "",
    },
    OptionDefinition {
        key: "gift.id_length_min",
        meaning: "Minimum length of a new gift's id, which is also its order id at the payment provider. Toss Payments \
                  needs 6 characters: set 6 to reject shorter ids at once, instead of declining their payments.",
        kind: ValueKind::Integer(1, 64),
        default: "1",
    },
    OptionDefinition {
        key: "gift.prepare_from",
        meaning: "Number of gifts that must be due in one minute in a partition for its leader to prepare them in the \
                  hour before. Prepared gifts are sent faster, and their senders are notified later. 0 means never.",
        kind: ValueKind::Integer(0, 1_000_000_000),
        default: "200",
    },
    OptionDefinition {
        key: "gift.page_rate",
        meaning: "Requests per second for gift pages that a client may send to one node, averaged over ten seconds. A \
                  client is an IPv4 address or an IPv6 /64 network. 0 means no limit.",
        kind: ValueKind::Integer(0, 100_000),
        default: "20",
    },
    OptionDefinition {
        key: "clock.kind",
        meaning: "A \"virtual\" clock stands still until the call AdvanceClock moves it. Use it only for tests and \
                  trials.",
        kind: ValueKind::OneOf(&["real", "virtual"]),
        default: "real",
    },
    OptionDefinition {
        key: "clock.behind",
        meaning: "How far this node's clock runs behind the system clock, until an AdvanceClock call to this node \
                  moves it forward. Use the same value on all nodes, and only for tests and load tests.",
        kind: ValueKind::Duration(0, 366 * DAY),
        default: "0ms",
    },
    OptionDefinition {
        key: "canary.interval",
        meaning: "Interval at which each partition runs a canary, an end-to-end test trigger. 0ms turns canaries off; \
                  any other value must be at least 1s. Use the same value on all nodes.",
        kind: ValueKind::Duration(0, 600 * SECOND),
        default: "10s",
    },
    OptionDefinition {
        key: "time_zone.database",
        meaning: "Directory of time zone data, such as /usr/share/zoneinfo. It is used only if it is newer than the \
                  built-in data.",
        kind: ValueKind::Text,
        default: "",
    },
    OptionDefinition {
        key: "payload.key_directory",
        meaning: "Directory of the keys that encrypt payloads: a file NAMESPACE.key for each sealed namespace, with \
                  64 hexadecimal digits on each line. If empty, this node has no payload keys.",
        kind: ValueKind::Text,
        default: "",
    },
    OptionDefinition {
        key: "alerts.namespace",
        meaning: "Namespace in which errors, alarms, jobs that keep failing and dead letters are reported as triggers \
                  of the topic operator.alert. If empty, no alerts are sent.",
        kind: ValueKind::Text,
        default: "",
    },
    OptionDefinition {
        key: "late.bound",
        meaning: "A trigger that is dispatched or completed more than this after its due time is counted as late, with \
                  the cause. If set, it also replaces the default target of five minutes.",
        kind: ValueKind::Duration(10, 3_600 * SECOND),
        default: "1s",
    },
    OptionDefinition {
        key: "shutdown.grace",
        meaning: "Time that a stopping node has to transfer leadership, and then again to finish its calls. It \
                  stops sooner if no other node can take over.",
        kind: ValueKind::Duration(0, 600 * SECOND),
        default: "10s",
    },
    OptionDefinition {
        key: "log.format",
        meaning: "\"text\" is for people to read. \"json\" writes one object per line, for log collectors.",
        kind: ValueKind::OneOf(&["text", "json"]),
        default: "text",
    },
    OptionDefinition {
        key: "log.filter",
        meaning: "Log levels by target, in the EnvFilter syntax of the Rust crate tracing. Keep `openraft=error` in it.",
        kind: ValueKind::Text,
        default: "info,openraft=error",
    },
];

pub fn find(key: &str) -> Option<&'static OptionDefinition> {
    OPTIONS.iter().find(|option| option.key == key)
}

/// Returns a configuration file that describes every option and sets it to its default.
pub fn reference_toml() -> String {
    let mut text = String::from("# Every option with its default. Precedence: flag > environment > file > default.\n");
    let mut section = "";
    for option in OPTIONS {
        let (option_section, key) = option.key.split_once('.').unwrap_or(("", option.key));
        if option_section != section {
            text.push_str(&format!("\n[{option_section}]\n"));
            section = option_section;
        }
        let value = match option.kind {
            ValueKind::Integer(..) => option.default.to_string(),
            ValueKind::List => "[]".to_string(),
            _ => format!("{:?}", option.default),
        };
        let bounds = match option.kind {
            ValueKind::Text | ValueKind::List => String::new(),
            kind => format!("# Accepts {}.\n", kind.describe_accepted_values()),
        };
        text.push_str(&format!("# {}\n{bounds}{key} = {value}\n", option.meaning));
    }
    text
}
