//! The requests that nodes send each other outside Raft. The first byte names the request. An unknown request returns
//! an error.

use bytes::Bytes;
use prost::Message;
use scheduler::command::{SetNamespace, SetTopic};

/// Requests the node's clock. The response has these parts:
///
/// - The time, in eight bytes.
/// - For each partition that the node leads and that has canaries: its number and the canary's age in milliseconds, in
///   four bytes each.
/// - [`DRAINED`], if the node is drained.
pub(crate) const ASK_CLOCK: u8 = b'c';
/// The last byte of a drained node's clock response.
pub(crate) const DRAINED: u8 = b'd';
/// Requests the node's warnings and the hashes of its key files.
pub(crate) const ASK_REPORT: u8 = b'h';
/// Requests the feature level of the node's build, in four bytes. Every release answers it, and every connection
/// begins with it.
pub(crate) const ASK_LEVEL: u8 = b'l';
/// Requests the node's last applied index of each partition, in eight bytes each.
pub(crate) const ASK_APPLIED: u8 = b'a';
/// Asks a leader to propose topic settings. Followed by the partition in four bytes, and the command.
pub(crate) const ASK_SET_TOPIC: u8 = b't';
/// Like [`ASK_SET_TOPIC`], for namespace settings.
pub(crate) const ASK_SET_NAMESPACE: u8 = b'n';
/// Followed by the number of schedules that the sender admitted in each namespace with a rate quota. The response is
/// empty.
pub(crate) const TELL_SCHEDULED: u8 = b'q';
/// Requests a health report.
pub const ASK_HEALTH: u8 = b's';
/// Followed by the sender's pins. The response is empty.
pub(crate) const TELL_PINS: u8 = b'p';
/// Followed by reports on shares of limits, for the leader of partition 0. The response is empty.
pub(crate) const TELL_SHARE_REPORTS: u8 = b'w';
/// Followed by orders that change shares of limits, for the leaders of their partitions. The response is empty.
pub(crate) const TELL_SHARE_ORDERS: u8 = b'o';
/// Followed by the sender's replica count. The response is empty.
pub(crate) const TELL_REPLICAS: u8 = b'R';
/// Requests the options that the initial members of a cluster must agree on.
pub const ASK_FOUNDER: u8 = b'F';

/// Encodes a request that asks the leader of a partition to propose topic settings.
pub fn set_topic(partition: u32, command: &SetTopic) -> Bytes {
    proposal(ASK_SET_TOPIC, partition, command)
}

/// Encodes a request that asks the leader of a partition to propose namespace settings.
pub fn set_namespace(partition: u32, command: &SetNamespace) -> Bytes {
    proposal(ASK_SET_NAMESPACE, partition, command)
}

fn proposal(question: u8, partition: u32, command: &impl Message) -> Bytes {
    let mut request = vec![question];
    request.extend(partition.to_be_bytes());
    request.extend(command.encode_to_vec());
    request.into()
}
