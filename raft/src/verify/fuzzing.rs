//! Fuzzes the check of RocksDB's MANIFEST.

use fuzz::Target;

use super::manifest;
use crate::files::scratch::ScratchDir;

/// The fuzz target whose input is the content of a MANIFEST.
pub const MANIFEST: Target = Target::new("raft-manifest", check).input_count(4_000);

/// Returns whether the input is a valid MANIFEST, apart from a torn tail: an incomplete last write.
fn check(input: &[u8]) -> bool {
    let scratch = ScratchDir::new("manifest");
    let dir = scratch.path();
    std::fs::write(dir.join("CURRENT"), "MANIFEST-000001\n").expect("a file can be written");
    std::fs::write(dir.join("MANIFEST-000001"), input).expect("a file can be written");
    match manifest::check_and_find_torn_tail(dir) {
        // Valid, and without a torn tail.
        Ok(None) => true,
        Ok(Some((_, valid_bytes, torn_bytes))) => {
            assert!(
                torn_bytes > 0 && valid_bytes + torn_bytes == input.len() as u64,
                "{valid_bytes} and {torn_bytes} of {}",
                input.len()
            );
            // The part before the torn tail must be valid.
            std::fs::write(dir.join("MANIFEST-000001"), &input[..valid_bytes as usize]).expect("a file can be written");
            assert!(matches!(manifest::check_and_find_torn_tail(dir), Ok(None)), "the part that counts is whole");
            true
        }
        Err(damage) => {
            assert!(damage.offset.is_none_or(|offset| offset < input.len() as u64), "the place is in the file");
            false
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{Batch, Store, StoreConfig};

    #[test]
    fn any_manifest_is_read_or_refused() {
        let dir = tempfile::tempdir().unwrap();
        let config = StoreConfig { memory_bytes: 8 << 20, write_buffer_bytes: 1 << 20, background_threads: 1 };
        let store = Store::open_standalone(dir.path(), &config, None).unwrap();
        let mut batch = Batch::default();
        batch.put(b"key", b"value");
        store.write(batch).unwrap();
        store.flush().unwrap();
        drop(store);
        let name = std::fs::read_to_string(dir.path().join("CURRENT")).unwrap();
        fuzz::sweep(&MANIFEST, &[std::fs::read(dir.path().join(name.trim_end())).unwrap()]);
    }
}
