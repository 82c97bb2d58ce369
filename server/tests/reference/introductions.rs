//! The text that opens each reference page.

pub const CONFIGURATION: &str = r#"# Configuration

This page lists every option of `bosingakd serve`. `bosingakd options` prints the same list as a configuration file.

An option can be set in three places. A flag overrides the environment, and the environment overrides the file.

| place | example |
|---|---|
| flag | `--set raft.heartbeat=80ms` |
| environment | `BOSINGAK__RAFT__HEARTBEAT=80ms` |
| TOML file of `--config` | `heartbeat = "80ms"` in the section `[raft]` |

- A duration has the units `ms`, `s`, `m`, `h`, `d` or `w`, as in `500ms` or `1m30s`.
- A size is a whole number with `B`, `KiB`, `MiB`, `GiB` or `TiB`, as in `64MiB`.
- A list is an array in the file. In a flag or in the environment, separate its items with commas.
- An empty environment variable counts as unset. To clear an option of the file, use a flag such as `--set node.zone=`.
- With port 0 in an address, the system chooses a free port.
- A relative path of a key or certificate is looked up in the working directory, then beside the file that sets it.

Options are read once, at startup. An unknown option or an invalid value stops the node with exit code 78.
"#;

pub const ERRORS: &str = r#"# Errors

This page lists the reasons for which a call can fail. Programs should branch on the reason, because the text of a
message may change.

- **gRPC.** The reason is in the detail `google.rpc.ErrorInfo`, whose domain is `bosingak`. `BadRequest` lists invalid
  fields. `RetryInfo` is present if the same request may succeed later. A conflict with an earlier decision about a
  trigger has that decision's `bosingak.v1.Receipt`.
- **HTTP.** The reason is the field `reason` of the [problem](http.md#problems), and `RetryInfo` becomes `retryAfter`.

Names such as `leader_endpoint` and `opensAt` are keys of the error's `metadata`.

After OUTCOME_UNKNOWN, the call may have taken effect. After OVERLOADED, DISK_LOW and every other reason with the code
UNAVAILABLE, it had none. A watch that falls too far behind gets STALE_CURSOR as an event.

The guides explain the reasons that concern [gifts](../commerce/gift.md), [sales](../commerce/sales.md#orders),
[vouchers and refunds](../commerce/vouchers.md) and [quotas](../operations/namespaces.md#quotas).
"#;

pub const METRICS: &str = r#"# Metrics

This page lists the Prometheus metrics of a node and of the executor. A node serves them at `/metrics` on its admin
port. The [dashboards and alerts](../../grafana/README.md) are built on them.

- Every metric of a node also has the labels `cluster` and `node`.
- A name ends in its unit, such as `_seconds` or `_bytes`. A histogram has the series `_bucket`, `_sum` and `_count`.
- A series may be absent until its first event, and some are reported only by the leader of a partition.
- Canaries, the cluster's own test triggers, have their own metrics. They are not counted in those of triggers,
  deliveries and executors.
- The metrics under [Executor](#executor) come from an [executor](../commerce/executors-gift.md#monitoring) that is
  started with `--metrics ADDRESS`.
"#;
