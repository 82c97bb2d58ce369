//! Every option, with its meaning, default and bounds. docs/reference/configuration.md is generated from this list.

use super::{Kind, Opt};

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const SECOND: u64 = 1_000;
const DAY: u64 = 86_400_000;

/// All options, in the order in which they are documented.
pub const OPTIONS: &[Opt] = &[
    Opt {
        key: "node.id",
        meaning: "Id of this node in its cluster. Never reuse an id for another data directory.",
        kind: Kind::Integer(1, i32::MAX as u64),
        default: "1",
    },
    Opt {
        key: "node.data",
        meaning: "Data directory, which holds the Raft log and the state of all partitions.",
        kind: Kind::Text,
        default: "./data",
    },
    Opt {
        key: "node.zone",
        meaning: "Failure domain of this node, such as its rack or availability zone: up to 64 characters of \
                  [A-Za-z0-9._-]. The replicas of a partition are spread over the zones. If empty, the node is a zone \
                  of its own.",
        kind: Kind::Text,
        default: "",
    },
    Opt {
        key: "cluster.name",
        meaning: "Name of the cluster, 1 to 64 characters. Nodes and data directories with another name are rejected.",
        kind: Kind::Text,
        default: "bosingak",
    },
    Opt {
        key: "cluster.partitions",
        meaning: "Number of partitions. After the cluster is created, only `bosingakd restore` can raise it.",
        kind: Kind::Integer(1, 1_024),
        default: "4",
    },
    Opt {
        key: "cluster.replicas",
        meaning: "Number of nodes that store each partition of a new or restored cluster. With 0, every node stores \
                  every partition. Give all initial members the same value. An existing cluster changes only with \
                  `bosingak cluster rebalance`.",
        kind: Kind::Integer(0, super::REPLICAS_MAX as u64),
        default: "0",
    },
    Opt {
        key: "cluster.members",
        meaning: "Initial members, each as \"ID=CLIENT_HOST:PORT/PEER_HOST:PORT\". Give all of them the same list. If \
                  empty, this node forms a cluster alone. Once the cluster exists, the list is used only to find the \
                  other nodes. When you add a node, replace it with `cluster.join`.",
        kind: Kind::List,
        default: "",
    },
    Opt {
        key: "cluster.join",
        meaning: "If \"true\", the node starts empty and waits until `bosingak cluster add-node` adds it. \
                  `cluster.members` must then be empty. A node that has data starts as usual.",
        kind: Kind::OneOf(&["false", "true"]),
        default: "false",
    },
    Opt {
        key: "rebalance.bandwidth",
        meaning: "Bytes per second at which this node sends snapshots to new replicas.",
        kind: Kind::Size(64 * KIB, 1024 * GIB),
        default: "64MiB",
    },
    Opt {
        key: "rebalance.peak_per_minute",
        meaning: "Number of triggers that counts as a peak, if they are due in one minute or wait for delivery. During \
                  a peak and the two hours before it, replicas move only with --force, or to replace a lost node. Give \
                  all nodes the same value.",
        kind: Kind::Integer(1, 1_000_000_000),
        default: "10000",
    },
    Opt {
        key: "listen.client",
        meaning: "Address of the client port, which serves gRPC and HTTP to clients and executors.",
        kind: Kind::Address,
        default: "127.0.0.1:7300",
    },
    Opt {
        key: "listen.peers",
        meaning: "Address of the peer port, to which the other nodes connect.",
        kind: Kind::Address,
        default: "127.0.0.1:7301",
    },
    Opt {
        key: "listen.admin",
        meaning: "Address of the admin port, which serves /metrics, /healthz, /readyz and /canaryz.",
        kind: Kind::Address,
        default: "127.0.0.1:7302",
    },
    Opt {
        key: "listen.advertise_client",
        meaning: "HOST:PORT at which clients reach this node. If empty, the address of the client port is used.",
        kind: Kind::Text,
        default: "",
    },
    Opt {
        key: "listen.advertise_peers",
        meaning: "HOST:PORT at which the other nodes reach this node. If empty, the address of the peer port is used.",
        kind: Kind::Text,
        default: "",
    },
    Opt {
        key: "listen.trusted_proxies",
        meaning: "Addresses (\"10.0.0.7\") and networks (\"10.0.0.0/8\", \"fd00::/8\") of the proxies whose \
                  X-Forwarded-For header is trusted. Any other caller is identified by the address of its connection.",
        kind: Kind::List,
        default: "",
    },
    Opt {
        key: "tls.mode",
        meaning: "\"on\" accepts only TLS, \"migrate\" accepts TLS and plaintext, and \"off\" accepts only plaintext. \
                  \"auto\" means \"migrate\" if a certificate is set, and \"off\" otherwise.",
        kind: Kind::OneOf(&["auto", "off", "migrate", "on"]),
        default: "auto",
    },
    Opt {
        key: "tls.ca_file",
        meaning: "PEM file of the trusted CAs. All files of this section are reloaded when they change.",
        kind: Kind::Text,
        default: "",
    },
    Opt {
        key: "tls.certificate_file",
        meaning: "PEM file of this node's certificate. It must be valid for node-N.bosingak.internal, where N is \
                  `node.id`, and for the host names that callers use.",
        kind: Kind::Text,
        default: "",
    },
    Opt {
        key: "tls.private_key_file",
        meaning: "PEM file of the private key for `tls.certificate_file`.",
        kind: Kind::Text,
        default: "",
    },
    Opt {
        key: "tls.public_certificate_file",
        meaning: "PEM file of a second certificate. The client port presents it to callers that request one of its \
                  host names (SNI).",
        kind: Kind::Text,
        default: "",
    },
    Opt {
        key: "tls.public_private_key_file",
        meaning: "PEM file of the private key for `tls.public_certificate_file`.",
        kind: Kind::Text,
        default: "",
    },
    Opt {
        key: "tls.client_certificates",
        meaning: "If \"required\", a call with an API key also needs a client certificate from a trusted CA.",
        kind: Kind::OneOf(&["off", "required"]),
        default: "off",
    },
    Opt {
        key: "raft.heartbeat",
        meaning: "Interval at which a leader sends heartbeats to its followers. It may skip every second one.",
        kind: Kind::Duration(10, 5 * SECOND),
        default: "100ms",
    },
    Opt {
        key: "raft.election_min",
        meaning: "Minimum election timeout: how long a follower waits for its leader before it starts an election. It \
                  must be at least half of `raft.election_max` plus 2.5 times `raft.heartbeat`.",
        kind: Kind::Duration(50, 30 * SECOND),
        default: "700ms",
    },
    Opt {
        key: "raft.election_max",
        meaning: "Maximum election timeout. It must be greater than `raft.election_min`.",
        kind: Kind::Duration(60, 60 * SECOND),
        default: "900ms",
    },
    Opt {
        key: "raft.sync_delay",
        meaning: "Delay added to every sync of the log, to simulate a slower disk in benchmarks.",
        kind: Kind::Duration(0, SECOND),
        default: "0ms",
    },
    Opt {
        key: "storage.cache",
        meaning: "Size of the block cache, which all partitions share. 0B means an eighth of the memory of the \
                  machine or container, and at least 128 MiB.",
        kind: Kind::Size(0, 1024 * GIB),
        default: "0B",
    },
    Opt {
        key: "storage.write_buffer",
        meaning: "Memory for rows that are not yet flushed to files, which the replicas on this node share equally. It \
                  cannot exceed `storage.cache`. 0B means 1/32 of the memory, from 128 MiB to 4 GiB.",
        kind: Kind::Size(0, 64 * GIB),
        default: "0B",
    },
    Opt {
        key: "storage.threads",
        meaning: "Number of threads that compact files. Half as many more threads flush rows. 0 means half of the \
                  cores, from 2 to 32.",
        kind: Kind::Integer(0, 64),
        default: "0",
    },
    Opt {
        key: "storage.checkpoint_log",
        meaning: "Amount of log after which a partition writes a checkpoint. A restart replays the log since the last \
                  checkpoint.",
        kind: Kind::Size(KIB, 64 * GIB),
        default: "64MiB",
    },
    Opt {
        key: "storage.checkpoint_age",
        meaning: "Time after which a partition writes its next checkpoint, if it has applied any entry since the last \
                  one.",
        kind: Kind::Duration(SECOND, 86_400 * SECOND),
        default: "5m",
    },
    Opt {
        key: "storage.log_max",
        meaning: "Amount of log that a partition keeps for a node that is down. A node that has missed more receives a \
                  snapshot, and more is kept until it has caught up. It must be at least `storage.checkpoint_log`.",
        kind: Kind::Size(KIB, 1024 * GIB),
        default: "1GiB",
    },
    Opt {
        key: "storage.log_segment",
        meaning: "Size of a new log file; existing files keep their size. A node has at least two log files. The size \
                  must be at least eight times `proposer.entry_bytes_max`.",
        kind: Kind::Size(MIB, GIB),
        default: "64MiB",
    },
    Opt {
        key: "storage.free_space_min",
        meaning: "Minimum free disk space. Below it, writes are rejected with DISK_LOW, and reads continue.",
        kind: Kind::Size(0, 1024 * GIB),
        default: "512MiB",
    },
    Opt {
        key: "storage.erase_within",
        meaning: "Time after which erased personal data is in no file of this node. The node starts to remove it after \
                  half of that time, and avoids peaks.",
        kind: Kind::Duration(60 * SECOND, 30 * DAY),
        default: "1d",
    },
    Opt {
        key: "proposer.entry_bytes_max",
        meaning: "Size at which no further command is added to a log entry. A single command may be larger.",
        kind: Kind::Size(KIB, 8 * MIB),
        default: "256KiB",
    },
    Opt {
        key: "proposer.outstanding_max",
        meaning: "Maximum number of log entries that a partition has in flight.",
        kind: Kind::Integer(1, 64),
        default: "3",
    },
    Opt {
        key: "proposer.queue_bytes_max",
        meaning: "Maximum size of the commands that wait for a log entry, per partition. Further commands are rejected \
                  with OVERLOADED.",
        kind: Kind::Size(64 * KIB, 4 * GIB),
        default: "32MiB",
    },
    Opt {
        key: "limits.call_timeout",
        meaning: "Maximum duration of a unary call. If the caller sends a shorter grpc-timeout, that one applies.",
        kind: Kind::Duration(100, 600 * SECOND),
        default: "10s",
    },
    Opt {
        key: "limits.message_bytes_max",
        meaning: "Maximum size of a message from a client. Only BatchSchedule, ScheduleStream, Work and Complete \
                  accept more than 4 MiB.",
        kind: Kind::Size(128 * KIB, 256 * MIB),
        default: "72MiB",
    },
    Opt {
        key: "limits.connections_max",
        meaning: "Maximum number of open connections on the client port, at least 16. With 0, it is half of the open \
                  file limit minus 128, and at most 16384. A node lowers it while its replicas need the files.",
        kind: Kind::Integer(0, 1_000_000),
        default: "0",
    },
    Opt {
        key: "limits.anonymous_connections_max",
        meaning: "Maximum number of client connections that have not sent an API key. At the limit, a new connection \
                  closes the least recently used one.",
        kind: Kind::Integer(16, 1_000_000),
        default: "4096",
    },
    Opt {
        key: "limits.first_byte_timeout",
        meaning: "Time in which a new connection must finish its TLS handshake and send its first byte.",
        kind: Kind::Duration(100, 600 * SECOND),
        default: "10s",
    },
    Opt {
        key: "limits.idle_timeout",
        meaning: "Time after which a connection without requests is closed, unless it uses HTTP/2 with an API key. \
                  Keep it above the idle timeout of your load balancer.",
        kind: Kind::Duration(100, DAY),
        default: "2m",
    },
    Opt {
        key: "limits.body_timeout",
        meaning: "Time in which a caller must send a request body, or one message of a stream. Every 64 KiB received \
                  adds one second.",
        kind: Kind::Duration(100, 3_600 * SECOND),
        default: "30s",
    },
    Opt {
        key: "limits.body_budget",
        meaning: "Memory for all request bodies together. It must be at least twice `limits.message_bytes_max`; the \
                  default is raised to that if necessary.",
        kind: Kind::Size(256 * KIB, 1024 * GIB),
        default: "192MiB",
    },
    Opt {
        key: "limits.anonymous_body_max",
        meaning: "Maximum size of a request body from a caller without an API key. This includes signed-in users.",
        kind: Kind::Size(16 * KIB, 256 * MIB),
        default: "64KiB",
    },
    Opt {
        key: "limits.anonymous_budget",
        meaning: "Memory for the requests and responses of all connections that have not sent an API key. Above it, \
                  the connection that uses the most memory is closed.",
        kind: Kind::Size(4 * MIB, 1024 * GIB),
        default: "64MiB",
    },
    Opt {
        key: "limits.connection_age_max",
        meaning: "Age at which a client connection is asked to reconnect, which rebalances the load. 0ms means never.",
        kind: Kind::Duration(0, DAY),
        default: "0ms",
    },
    Opt {
        key: "limits.event_heartbeat",
        meaning: "Keep-alive interval of event streams over HTTP. It keeps proxies from closing an idle stream.",
        kind: Kind::Duration(SECOND, 600 * SECOND),
        default: "15s",
    },
    Opt {
        key: "api.keys_file",
        meaning: "TOML file of the API keys. Give all nodes the same file. It is reloaded when it changes. If empty, \
                  authentication is off.",
        kind: Kind::Text,
        default: "",
    },
    Opt {
        key: "api.anonymous",
        meaning: "If \"true\", callers without an API key have full access. Use it for a cluster that is meant to be \
                  open, or while you distribute keys.",
        kind: Kind::OneOf(&["false", "true"]),
        default: "false",
    },
    Opt {
        key: "api.allowed_origins",
        meaning: "Origins whose web pages may call the API (CORS) and open its WebSockets, such as \
                  \"https://tickets.example.com\".",
        kind: Kind::List,
        default: "",
    },
    Opt {
        key: "api.dev_hosts",
        meaning: "Host names that `bosingakd dev` accepts in addition to IP addresses, localhost and names that end in \
                  .internal. `bosingakd serve` accepts every name.",
        kind: Kind::List,
        default: "",
    },
    Opt {
        key: "api.public_namespaces",
        meaning: "Namespaces in which callers need no API key to read products, sales and free seats, to sign up and \
                  to log in. `gift.page_rate` limits these calls.",
        kind: Kind::List,
        default: "",
    },
    Opt {
        key: "api.user_calls_per_second",
        meaning: "Calls per second that a signed-in user may make to one node, with bursts of ten times as many. 0 \
                  means no limit.",
        kind: Kind::Integer(0, 100_000),
        default: "20",
    },
    Opt {
        key: "api.user_purchases_per_minute",
        meaning: "New gift reservations, orders and payments per minute that a signed-in user may make on one node. 0 \
                  means no limit.",
        kind: Kind::Integer(0, 100_000),
        default: "30",
    },
    Opt {
        key: "audit.retention",
        meaning: "How long entries of the audit log are kept. Use the same value on all nodes.",
        kind: Kind::Duration(DAY, 36_500 * DAY),
        default: "730d",
    },
    Opt {
        key: "wallet.enabled",
        meaning: "If \"true\", users can have prepaid wallets and pay orders from them. Use the same value on all \
                  nodes. `bosingakd dev` turns it on.",
        kind: Kind::OneOf(&["false", "true"]),
        default: "false",
    },
    Opt {
        key: "console.enabled",
        meaning: "If \"true\", the client port serves the web console at /console/.",
        kind: Kind::OneOf(&["false", "true"]),
        default: "true",
    },
    Opt {
        key: "console.commerce",
        meaning: "If \"false\", the console hides the screens of commerce, such as gifts and sales.",
        kind: Kind::OneOf(&["false", "true"]),
        default: "true",
    },
    Opt {
        key: "seller.name",
        meaning: "Name of your shop, at most 60 characters. Customers read it in messages, on gift pages and in the \
                  waiting room. Give all nodes the same name. If empty, they see no name.",
        kind: Kind::Text,
        default: "",
    },
    Opt {
        key: "waiting_room.return_urls",
        meaning: "Addresses to which the waiting room at /wait/ may send admitted users, such as \
                  \"https://tickets.example.com/buy\". Each also allows the paths below it. The first is the default. \
                  If empty, the page asks users to go back to the seller's site.",
        kind: Kind::List,
        default: "",
    },
    Opt {
        key: "waiting_room.seller",
        meaning: "Former name of seller.name. It applies if that is empty.",
        kind: Kind::Text,
        default: "",
    },
    Opt {
        key: "waiting_room.color",
        meaning: "Colour of the waiting room, as # and six hexadecimal digits. The page chooses text colours that are \
                  readable with it.",
        kind: Kind::Text,
        default: "#4f35c9",
    },
    Opt {
        key: "gift.key_file",
        meaning: "File with the key that encrypts gift codes, gift links and voucher codes, as 64 hexadecimal digits. \
                  Give all nodes the same key. If empty, gifts are disabled on this node.",
        kind: Kind::Text,
        default: "",
    },
    Opt {
        key: "gift.link_base",
        meaning: "Prefix of the links that recipients get, such as \"https://gift.example.com/g/\". It must lead to \
                  the path /g/ of the client ports.",
        kind: Kind::Text,
        default: "http://127.0.0.1:7300/g/",
    },
    Opt {
        key: "gift.kakao_directory",
        meaning: "TOML file that maps Kakao ids to addresses. If empty, no Kakao id is known.",
        kind: Kind::Text,
        default: "",
    },
    Opt {
        key: "gift.id_length_min",
        meaning: "Minimum length of a new gift's id, which is also its order id at the payment provider. Toss Payments \
                  needs 6 characters: set 6 to reject shorter ids at once, instead of declining their payments.",
        kind: Kind::Integer(1, 64),
        default: "1",
    },
    Opt {
        key: "gift.prepare_from",
        meaning: "Number of gifts that must be due in one minute in a partition for its leader to prepare them in the \
                  hour before. Prepared gifts are sent faster, and their senders are notified later. 0 means never.",
        kind: Kind::Integer(0, 1_000_000_000),
        default: "200",
    },
    Opt {
        key: "gift.page_rate",
        meaning: "Requests per second for gift pages that a client may send to one node, averaged over ten seconds. A \
                  client is an IPv4 address or an IPv6 /64 network. 0 means no limit.",
        kind: Kind::Integer(0, 100_000),
        default: "20",
    },
    Opt {
        key: "clock.kind",
        meaning: "A \"virtual\" clock stands still until the call AdvanceClock moves it. Use it only for tests and \
                  trials.",
        kind: Kind::OneOf(&["real", "virtual"]),
        default: "real",
    },
    Opt {
        key: "clock.behind",
        meaning: "How far this node's clock runs behind the system clock, until an AdvanceClock call to this node \
                  moves it forward. Use the same value on all nodes, and only for tests and load tests.",
        kind: Kind::Duration(0, 366 * DAY),
        default: "0ms",
    },
    Opt {
        key: "canary.interval",
        meaning: "Interval at which each partition runs a canary, an end-to-end test trigger. 0ms turns canaries off; \
                  any other value must be at least 1s. Use the same value on all nodes.",
        kind: Kind::Duration(0, 600 * SECOND),
        default: "10s",
    },
    Opt {
        key: "time_zone.database",
        meaning: "Directory of time zone data, such as /usr/share/zoneinfo. It is used only if it is newer than the \
                  built-in data.",
        kind: Kind::Text,
        default: "",
    },
    Opt {
        key: "payload.key_directory",
        meaning: "Directory of the keys that encrypt payloads: a file NAMESPACE.key with 64 hexadecimal digits for \
                  each sealed namespace. If empty, this node has no payload keys.",
        kind: Kind::Text,
        default: "",
    },
    Opt {
        key: "alerts.namespace",
        meaning: "Namespace in which errors, alarms and dead letters are reported as triggers of the topic \
                  operator.alert. If empty, no alerts are sent.",
        kind: Kind::Text,
        default: "",
    },
    Opt {
        key: "late.bound",
        meaning: "A trigger that is dispatched or completed more than this after its due time is counted as late, with \
                  the cause. If set, it also replaces the default target of five minutes.",
        kind: Kind::Duration(10, 3_600 * SECOND),
        default: "1s",
    },
    Opt {
        key: "shutdown.grace",
        meaning: "Time that a stopping node has to transfer leadership, and then again to finish its calls. It \
                  stops sooner if no other node can take over.",
        kind: Kind::Duration(0, 600 * SECOND),
        default: "10s",
    },
    Opt {
        key: "log.format",
        meaning: "\"text\" is for people to read. \"json\" writes one object per line, for log collectors.",
        kind: Kind::OneOf(&["text", "json"]),
        default: "text",
    },
    Opt {
        key: "log.filter",
        meaning: "Log levels by target, in the EnvFilter syntax of the Rust crate tracing. Keep `openraft=error` in it.",
        kind: Kind::Text,
        default: "info,openraft=error",
    },
];

pub fn find(key: &str) -> Option<&'static Opt> {
    OPTIONS.iter().find(|option| option.key == key)
}

/// Returns a configuration file that describes every option and sets it to its default.
pub fn reference() -> String {
    let mut text = String::from("# Every option with its default. Precedence: flag > environment > file > default.\n");
    let mut section = "";
    for option in OPTIONS {
        let (of, key) = option.key.split_once('.').unwrap_or(("", option.key));
        if of != section {
            text.push_str(&format!("\n[{of}]\n"));
            section = of;
        }
        let value = match option.kind {
            Kind::Integer(..) => option.default.to_string(),
            Kind::List => "[]".to_string(),
            _ => format!("{:?}", option.default),
        };
        let bounds = match option.kind {
            Kind::Text | Kind::List => String::new(),
            kind => format!("# Accepts {}.\n", kind.expectation()),
        };
        text.push_str(&format!("# {}\n{bounds}{key} = {value}\n", option.meaning));
    }
    text
}
