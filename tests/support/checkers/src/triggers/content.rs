//! Checks that payload and labels arrive as they were scheduled.
//!
//! Histories hold only a checksum of them. The recorder must give each id different content, or swapped payloads would
//! go unnoticed.

use std::collections::{BTreeMap, BTreeSet};

use crate::history::{Answer, History, Key, Outcome, Request};
use crate::promise::Violation;

pub(crate) const PROMISE: &str = "payload and labels arrive unchanged";

/// Returns a checksum of a payload and its labels. The order of the labels does not matter.
#[must_use]
pub fn checksum<'a>(payload: &[u8], labels: impl IntoIterator<Item = (&'a str, &'a str)>) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    let mut add = |part: &[u8]| {
        hasher.update(&(part.len() as u64).to_be_bytes());
        hasher.update(part);
    };
    add(payload);
    let labels: BTreeMap<&str, &str> = labels.into_iter().collect();
    for (key, value) in labels {
        add(key.as_bytes());
        add(value.as_bytes());
    }
    hasher.finalize()
}

/// Compares the content of deliveries and final reads with the content that was scheduled.
#[must_use]
pub fn check(history: &History) -> Vec<Violation> {
    // An id can have several checksums if a response was lost, or if the id was reused after its retention.
    let mut asked: BTreeMap<&Key, BTreeSet<u32>> = BTreeMap::new();
    for operation in &history.operations {
        let may_count = matches!(operation.outcome, Outcome::Ok(Answer::Scheduled { .. }) | Outcome::Info { .. });
        if let Request::Schedule { content: Some(content), .. } = operation.request
            && may_count
        {
            asked.entry(&operation.trigger).or_default().insert(content);
        }
    }
    let delivered = history.deliveries.iter().map(|delivery| (&delivery.trigger, delivery.content, "delivered"));
    let read = history.final_reads.values().map(|read| (&read.trigger, read.content, "read"));
    delivered
        .chain(read)
        .filter_map(|(trigger, content, how)| {
            let (content, asked) = (content?, asked.get(trigger)?);
            (!asked.contains(&content)).then(|| Violation {
                promise: PROMISE,
                trigger: trigger.clone(),
                detail: format!("{how} with content {content:08x}, scheduled with {asked:08x?}"),
            })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture;

    /// Fails if the content of a delivery or of a final read is not compared.
    #[test]
    fn rejects_the_content_of_another_trigger() {
        let mut history = fixture::life();
        history.deliveries[0].content = Some(1);
        assert_eq!(check(&history).len(), 1);
        history.final_reads.values_mut().for_each(|read| read.content = Some(1));
        assert_eq!(check(&history).len(), 2);
    }

    /// Fails if moving bytes from one field to the next keeps the checksum, or if the order of labels changes it.
    #[test]
    fn a_checksum_distinguishes_its_parts() {
        let plain = checksum(b"ab", [("c", "d"), ("e", "f")]);
        assert_eq!(plain, checksum(b"ab", [("e", "f"), ("c", "d")]));
        for other in [checksum(b"a", [("bc", "d"), ("e", "f")]), checksum(b"ab", [("c", "de"), ("", "f")])] {
            assert_ne!(plain, other);
        }
    }
}
