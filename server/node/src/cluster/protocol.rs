//! The requests that nodes send each other beside Raft. The first byte names the request.

use bytes::Bytes;
use prost::Message;
use scheduler::command::{SetNamespace, SetTopic};

/// What a node asks, in the first byte. Answered with the time in eight bytes, and for each partition led there that
/// has canaries its number and how old its canary is, in milliseconds, four bytes each; then with [`DRAINED`] if that node is.
/// A node that does not know of the last byte passes it over. The answer to a question that
/// is not known is an error, so that a newer node can ask an older one.
pub(crate) const ASK_CLOCK: u8 = b'c';
/// Ends the answer of a node that is drained.
pub(crate) const DRAINED: u8 = b'd';
/// Answered with the hashes of its key files and its warnings.
pub(crate) const ASK_REPORT: u8 = b'h';
/// Answered with the feature level its build knows, in four bytes.
pub(crate) const ASK_LEVEL: u8 = b'l';
/// Answered with the last index applied there, in eight bytes for each partition.
pub(crate) const ASK_APPLIED: u8 = b'a';
/// Then the partition in four bytes and the command.
pub(crate) const ASK_SET_TOPIC: u8 = b't';
/// The same for a namespace.
pub(crate) const ASK_SET_NAMESPACE: u8 = b'n';
/// Then how many schedules the node admitted in namespaces with a rate. The answer is empty.
pub(crate) const TELL_SCHEDULED: u8 = b'q';
/// Answered with a health report.
pub(crate) const ASK_HEALTH: u8 = b's';
/// Followed by the sender's pins. The answer is empty.
pub(crate) const TELL_PINS: u8 = b'p';
/// The start of the error for a question that the build does not know, in every release.
pub(crate) const UNKNOWN_QUESTION: &str = "unknown question";

/// Asks the leader of a partition to propose settings of a topic.
pub fn set_topic(partition: u32, command: &SetTopic) -> Bytes {
    proposal(ASK_SET_TOPIC, partition, command)
}

/// Asks the leader of a partition to propose settings of a namespace.
pub fn set_namespace(partition: u32, command: &SetNamespace) -> Bytes {
    proposal(ASK_SET_NAMESPACE, partition, command)
}

fn proposal(question: u8, partition: u32, command: &impl Message) -> Bytes {
    let mut request = vec![question];
    request.extend(partition.to_be_bytes());
    request.extend(command.encode_to_vec());
    request.into()
}
