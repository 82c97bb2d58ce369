//! The bodies of the requests and responses between nodes that are identified by an opcode. Those that are not Protobuf
//! implement [`WireFormat`] here.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use proto::admin::v1::Alarm;
use scheduler::shares;
use scheduler::time::Timestamp;

use crate::fairness::UsageSummary;
use crate::replica::disk::LargestKind;

/// The encoding of a body.
pub trait WireFormat: Sized {
    fn to_bytes(&self) -> Vec<u8>;
    fn from_bytes(bytes: &[u8]) -> Result<Self, String>;
}

impl<M: Message + Default> WireFormat for M {
    fn to_bytes(&self) -> Vec<u8> {
        self.encode_to_vec()
    }

    fn from_bytes(bytes: &[u8]) -> Result<M, String> {
        M::decode(bytes).map_err(|error| error.to_string())
    }
}

/// The health of a node: the facts that only the node itself knows.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct HealthReport {
    /// The sentences of the alarms that only this node can detect.
    #[prost(string, repeated, tag = "1")]
    pub alarms: Vec<String>,
    /// One for each partition, in order.
    #[prost(message, repeated, tag = "2")]
    pub replicas_by_partition: Vec<ReplicaReport>,
    /// The members that it cannot reach.
    #[prost(uint64, repeated, tag = "3")]
    pub unreachable_nodes: Vec<u64>,
    #[prost(bool, tag = "4")]
    pub drained: bool,
    /// Why it hands leadership to other nodes, as in "it is drained". Empty if it does not.
    #[prost(string, tag = "5")]
    pub reason_not_to_lead: String,
    /// Its alarms about nodes whose gift keys or payload keys differ from its own.
    #[prost(string, repeated, tag = "6")]
    pub key_alarms: Vec<String>,
    // Tag 7 was in use, and is reserved.
    /// Its id, which shows whether another node has taken over a member's address.
    #[prost(uint64, tag = "8")]
    pub node: u64,
    #[prost(string, tag = "9")]
    pub zone: String,
    #[prost(message, optional, tag = "10")]
    pub replication_factor: Option<ReplicationFactor>,
    /// The snapshots that it is sending to new replicas, as a leader.
    #[prost(message, repeated, tag = "75")]
    pub snapshot_copies: Vec<proto::admin::v1::ReplicaCopy>,
    /// Its free disk space above `storage.free_space_min`.
    #[prost(uint64, tag = "76")]
    pub spare_disk_bytes: u64,
    /// The size on disk of its replica of each partition.
    #[prost(uint64, repeated, tag = "77")]
    pub replica_bytes_by_partition: Vec<u64>,
    /// The partitions whose replica has halted.
    #[prost(uint32, repeated, tag = "78")]
    pub halted_partitions: Vec<u32>,
    /// The gifts that need manual review in the partitions that it leads, by namespace.
    #[prost(btree_map = "string, uint64", tag = "86")]
    pub gifts_in_review: BTreeMap<String, u64>,
    /// The same for orders.
    #[prost(btree_map = "string, uint64", tag = "87")]
    pub orders_in_review: BTreeMap<String, u64>,
    #[prost(message, repeated, tag = "88")]
    pub provider_errors: Vec<ProviderError>,
    /// The errors about templates. They have their own list, because they raise no alarm.
    #[prost(message, repeated, tag = "95")]
    pub template_errors: Vec<ProviderError>,
    #[prost(message, optional, tag = "100")]
    pub overload: Option<OverloadReport>,
    /// The kind and the figures of each of `alarms`. Nodes of 0.7.0 send neither this field nor the next.
    #[prost(message, repeated, tag = "101")]
    pub alarm_details: Vec<Alarm>,
    /// The same for `key_alarms`.
    #[prost(message, repeated, tag = "102")]
    pub key_alarm_details: Vec<Alarm>,
}

/// The signs of an overload on the reporting node, and its largest users.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct OverloadReport {
    /// The last seconds of a few namespaces. The longest wait and the rejections are 0 unless they show an overload.
    #[prost(btree_map = "string, message", tag = "1")]
    pub usage_by_namespace: BTreeMap<String, UsageSummary>,
    /// Most nodes have lacked processor time for longer than a burst takes.
    #[prost(bool, tag = "2")]
    pub lacks_processor_time: bool,
    /// The namespace that stores the most, if the disk rejects its writes. Otherwise empty.
    #[prost(string, tag = "3")]
    pub full_disk_namespace: String,
    #[prost(uint64, tag = "4")]
    pub full_disk_stored_bytes: u64,
    /// Nodes of 0.7.0 send neither this field nor the next.
    #[prost(message, optional, tag = "5")]
    pub full_disk_largest_kind: Option<LargestKind>,
    /// The time up to which that namespace's triggers were counted as due.
    #[prost(uint64, tag = "6")]
    pub full_disk_watermark_ms: u64,
}

/// An error that an executor got from a *provider*, the outside service that its jobs call.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ProviderError {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub trigger_id: String,
    #[prost(string, tag = "3")]
    pub provider: String,
    #[prost(string, tag = "4")]
    pub code: String,
    /// The provider works, but has rejected a message's template.
    #[prost(bool, tag = "5")]
    pub is_about_template: bool,
}

/// One partition on the reporting node.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ReplicaReport {
    /// The node has no data of the partition.
    #[prost(bool, tag = "1")]
    pub has_no_replica: bool,
    /// The replica runs and is a voter.
    #[prost(bool, tag = "2")]
    pub is_running_voter: bool,
    /// The replica is in contact with a leader.
    #[prost(bool, tag = "3")]
    pub has_live_leader: bool,
    /// The number of log entries that each node's replica lacks. Empty unless the reporting node leads.
    #[prost(btree_map = "uint64, uint64", tag = "4")]
    pub entries_behind_by_node: BTreeMap<u64, u64>,
    /// Why the partition's time does not follow the leader's clock, or empty.
    #[prost(string, tag = "5")]
    pub clock_alarm: String,
    #[prost(uint64, tag = "6")]
    pub term: u64,
    /// The members of the partition as this replica knows them.
    #[prost(uint64, repeated, tag = "7")]
    pub voters: Vec<u64>,
    #[prost(uint64, repeated, tag = "8")]
    pub learners: Vec<u64>,
    /// The entries that this replica has yet to apply, while it is catching up. See
    /// [`raft::Group::entries_behind_if_catching_up`].
    #[prost(uint64, optional, tag = "65")]
    pub entries_behind_if_catching_up: Option<u64>,
}

/// The warnings of a node, and the data that must be the same on all nodes.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct WarningAndConfigReport {
    /// A hash of the loaded API keys file. Empty without one.
    #[prost(bytes = "bytes", tag = "1")]
    pub api_keys_hash: Bytes,
    /// A hash of the loaded gift keys. Empty without a key.
    #[prost(bytes = "bytes", tag = "2")]
    pub gift_key_hash: Bytes,
    #[prost(string, repeated, tag = "3")]
    pub warnings: Vec<String>,
    /// The version of the node's time zone data.
    #[prost(string, tag = "50")]
    pub tzdb_version: String,
    /// The nodes with which its configuration would bootstrap a cluster.
    #[prost(uint64, repeated, tag = "60")]
    pub initial_members: Vec<u64>,
    /// A hash of the node's payload keys, for each sealed namespace.
    #[prost(btree_map = "string, uint64", tag = "61")]
    pub payload_keys_hashes: BTreeMap<String, u64>,
    /// The start of each gift key but the first, in Unix milliseconds, by fingerprint.
    #[prost(btree_map = "string, uint64", tag = "62")]
    pub later_gift_key_starts: BTreeMap<String, u64>,
    /// Whether it has the selected payload key, for each sealed namespace.
    #[prost(btree_map = "string, bool", tag = "63")]
    pub has_payload_key: BTreeMap<String, bool>,
    /// The fingerprint of the first gift key, once stored data is known to depend on it.
    #[prost(string, optional, tag = "70")]
    pub used_first_gift_key: Option<String>,
}

/// The number of replicas that each partition should have, with `term` and `sequence` as the version of that setting.
/// Ordered from older to newer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct ReplicationFactor {
    /// The term of partition 0 in which it was set, or 0 for the count of the bootstrap.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    #[prost(uint32, tag = "3")]
    pub replicas: u32,
}

/// The options from which the initial members calculate the first placement of replicas on nodes.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct BootstrapOptions {
    #[prost(string, tag = "1")]
    pub zone: String,
    /// 0 if the option is not set.
    #[prost(uint32, tag = "2")]
    pub replicas: u32,
    #[prost(uint32, tag = "3")]
    pub partitions: u32,
    /// The ids in `cluster.members`, sorted.
    #[prost(uint64, repeated, tag = "4")]
    pub members: Vec<u64>,
}

/// The triggers that a node has admitted since its last report.
#[derive(Clone, PartialEq, Message)]
pub struct QuotaReport {
    #[prost(message, repeated, tag = "1")]
    pub namespaces: Vec<NamespaceQuotaUse>,
}

/// The schedules that a node has admitted under a namespace's quota of `schedules_per_second`.
#[derive(Clone, PartialEq, Message)]
pub struct NamespaceQuotaUse {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(uint32, tag = "2")]
    pub rate_limit_per_second: u32,
    #[prost(uint64, tag = "3")]
    pub admitted_count: u64,
}

/// Partitions' reports about their shares of topics' limits, for the leader of partition 0.
#[derive(Message)]
pub struct ShareReportBatch {
    #[prost(message, repeated, tag = "1")]
    pub reports: Vec<shares::ShareReport>,
    /// The newest term of partition 0 that the sender knows. The sender does not repeat these reports within that term.
    #[prost(uint64, tag = "2")]
    pub term: u64,
}

/// The shares of topics' limits that the leader of partition 0 assigns to partitions.
#[derive(Message)]
pub struct ShareAssignmentBatch {
    #[prost(message, repeated, tag = "1")]
    pub assignments: Vec<shares::ShareAssignment>,
}

/// An operator's choice of the leader of one partition, with its version. Ordered from older to newer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaderPin {
    pub term: u64,
    pub sequence: u64,
    /// 0 after an unpin.
    pub node: u64,
}

/// The pins by partition. It is text, with a line for each: partition, term, sequence number and node.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PinTable(pub BTreeMap<u32, LeaderPin>);

impl WireFormat for PinTable {
    fn to_bytes(&self) -> Vec<u8> {
        let line =
            |(partition, pin): (&u32, &LeaderPin)| format!("{partition} {} {} {}\n", pin.term, pin.sequence, pin.node);
        self.0.iter().map(line).collect::<String>().into()
    }

    fn from_bytes(bytes: &[u8]) -> Result<Self, String> {
        let pin = |line: &str| {
            let numbers: Vec<u64> = line.split(' ').map(|word| word.parse().ok()).collect::<Option<_>>()?;
            let [partition, term, sequence, node] = numbers[..] else { return None };
            Some((u32::try_from(partition).ok()?, LeaderPin { term, sequence, node }))
        };
        let pins = std::str::from_utf8(bytes).ok().and_then(|text| text.lines().map(pin).collect());
        pins.map(PinTable).ok_or_else(|| "expected lines of four numbers".into())
    }
}

/// A node's time, and the state that is polled with it.
#[derive(Debug, PartialEq)]
pub struct ClockReport {
    /// Encoded as milliseconds, in eight bytes.
    pub wall_time: Timestamp,
    /// For each partition that the node leads and that runs canaries: its number and the age of its last canary.
    /// Encoded in four bytes each, the age in milliseconds.
    pub canary_ages: Vec<(u32, Duration)>,
    /// Encoded as a final byte `d`, which is absent if this is false.
    pub drained: bool,
}

impl WireFormat for ClockReport {
    fn to_bytes(&self) -> Vec<u8> {
        let millis = |age: &Duration| u32::try_from(age.as_millis()).unwrap_or(u32::MAX);
        let canaries = self.canary_ages.iter().flat_map(|(partition, age)| [*partition, millis(age)]);
        let wall = self.wall_time.as_millis().to_be_bytes().into_iter();
        wall.chain(canaries.flat_map(u32::to_be_bytes)).chain(self.drained.then_some(b'd')).collect()
    }

    fn from_bytes(bytes: &[u8]) -> Result<Self, String> {
        let (wall, rest) = bytes.split_first_chunk::<8>().ok_or("too short")?;
        let (canaries, rest) = rest.as_chunks::<8>();
        let canary = |&[a, b, c, d, e, f, g, h]: &[u8; 8]| {
            (u32::from_be_bytes([a, b, c, d]), Duration::from_millis(u32::from_be_bytes([e, f, g, h]).into()))
        };
        let wall = Timestamp::from_millis(u64::from_be_bytes(*wall));
        Ok(ClockReport {
            wall_time: wall,
            canary_ages: canaries.iter().map(canary).collect(),
            drained: rest.contains(&b'd'),
        })
    }
}

/// The feature level of a build, in four bytes.
pub struct MaxSupportedLevel(pub u32);

impl WireFormat for MaxSupportedLevel {
    fn to_bytes(&self) -> Vec<u8> {
        self.0.to_be_bytes().into()
    }

    fn from_bytes(bytes: &[u8]) -> Result<Self, String> {
        let level = bytes.try_into().map(u32::from_be_bytes);
        level.map(MaxSupportedLevel).map_err(|_| format!("a feature level of {} bytes", bytes.len()))
    }
}

/// A log index for each partition, in eight bytes each.
pub struct AppliedIndexes(pub Vec<u64>);

impl WireFormat for AppliedIndexes {
    fn to_bytes(&self) -> Vec<u8> {
        self.0.iter().flat_map(|index| index.to_be_bytes()).collect()
    }

    fn from_bytes(bytes: &[u8]) -> Result<Self, String> {
        Ok(AppliedIndexes(bytes.as_chunks::<8>().0.iter().copied().map(u64::from_be_bytes).collect()))
    }
}

/// A partition, in four bytes, and a command for it.
pub struct PartitionCommand<C>(pub u32, pub C);

impl<C: WireFormat> WireFormat for PartitionCommand<C> {
    fn to_bytes(&self) -> Vec<u8> {
        [self.0.to_be_bytes().to_vec(), self.1.to_bytes()].concat()
    }

    fn from_bytes(bytes: &[u8]) -> Result<Self, String> {
        let (partition, command) = bytes.split_first_chunk::<4>().ok_or("too short")?;
        Ok(PartitionCommand(u32::from_be_bytes(*partition), C::from_bytes(command)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of different builds exchange these bytes, so they must not change.
    #[test]
    fn the_encoding_is_stable() {
        let replica = ReplicaReport {
            has_no_replica: true,
            is_running_voter: true,
            has_live_leader: true,
            entries_behind_by_node: [(2, 9)].into(),
            clock_alarm: "c".into(),
            term: 5,
            voters: vec![1],
            learners: vec![2],
            entries_behind_if_catching_up: None,
        };
        let report = HealthReport {
            alarms: vec!["a".into()],
            replicas_by_partition: vec![replica],
            unreachable_nodes: vec![3],
            drained: true,
            reason_not_to_lead: "u".into(),
            key_alarms: vec!["g".into()],
            node: 4,
            zone: "z".into(),
            replication_factor: Some(ReplicationFactor { term: 1, sequence: 2, replicas: 3 }),
            ..HealthReport::default()
        };
        let bytes = b"\x0a\x01a\x12\x17\x08\x01\x10\x01\x18\x01\x22\x04\x08\x02\x10\x09\x2a\x01c\
                      \x30\x05\x3a\x01\x01\x42\x01\x02\x1a\x01\x03\x20\x01\x2a\x01u\x32\x01g\
                      \x40\x04\x4a\x01z\x52\x06\x08\x01\x10\x02\x18\x03";
        assert_eq!(report.encode_to_vec(), bytes);

        let canaries = vec![(2, Duration::from_millis(3))];
        let clock = ClockReport { wall_time: Timestamp::from_millis(1), canary_ages: canaries, drained: true };
        assert_eq!(clock.to_bytes(), b"\0\0\0\0\0\0\0\x01\0\0\0\x02\0\0\0\x03d");
        assert_eq!(ClockReport::from_bytes(&clock.to_bytes()), Ok(clock));
    }
}
