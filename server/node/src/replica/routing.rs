//! Maps a trigger's id to its partition.

use sha2::{Digest, Sha256};

/// The number of hash slots. It must never change.
pub const HASH_SLOT_COUNT: u16 = 4_096;

/// Returns the hash tag of an id, which decides its slot. As in Redis Cluster, it is the text between the first `{` and
/// the next `}`. If that text is missing or empty, it is the whole id.
pub fn hash_tag(id: &str) -> &str {
    let Some(open) = id.find('{') else { return id };
    match id[open + 1..].find('}') {
        Some(length) if length > 0 => &id[open + 1..open + 1 + length],
        _ => id,
    }
}

/// Returns the slot of an id: the first 12 bits of SHA-256 over the namespace, a zero byte and the tag.
pub fn hash_slot(namespace: &str, id: &str) -> u16 {
    let digest = Sha256::new().chain_update(namespace).chain_update([0]).chain_update(hash_tag(id)).finalize();
    u16::from(digest[0]) << 4 | u16::from(digest[1]) >> 4
}

/// Returns the partition of an id, given the number of partitions.
pub fn partition_of(namespace: &str, id: &str, partition_count: u32) -> u32 {
    u32::from(hash_slot(namespace, id)) % partition_count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_is_the_text_in_the_first_braces() {
        for (id, expected) in [
            ("seat-{concert-7}-A12", "concert-7"),
            ("plain", "plain"),
            ("{}x", "{}x"),
            ("{open", "{open"),
            ("a}b{c}d{e}", "c"),
            ("{{x}}", "{x"),
        ] {
            assert_eq!(hash_tag(id), expected, "{id}");
        }
    }

    #[test]
    fn one_tag_is_one_slot_and_namespaces_differ() {
        assert_eq!(hash_slot("a", "x-{t}-1"), hash_slot("a", "y-{t}-2"));
        assert_eq!(hash_slot("a", "x-{t}-1"), hash_slot("a", "t"));
        assert_ne!(hash_slot("a", "t"), hash_slot("b", "t"));
        // The zero byte keeps ("ab", "c") and ("a", "bc") apart.
        assert_ne!(hash_slot("ab", "c"), hash_slot("a", "bc"));
    }

    /// Stored data depends on these values, so they must never change. They were computed with sha256sum.
    #[test]
    fn slots_never_change() {
        let known = [("hello", 0xe20), ("order-1", 0x2a2), ("order-2", 0x60a), ("order-3", 0x34f)];
        for (id, expected) in known {
            assert_eq!(hash_slot("default", id), expected, "{id}");
        }
    }

    #[test]
    fn slots_spread_over_partitions() {
        let mut counts = [0u32; 4];
        for i in 0..4_000 {
            counts[partition_of("default", &format!("order-{i}"), 4) as usize] += 1;
        }
        assert!(counts.iter().all(|count| (800..1_200).contains(count)), "{counts:?}");
    }
}
