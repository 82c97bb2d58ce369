//! Short, deterministic runs of the fuzz targets.

use std::path::Path;

use fuzz::allocations::Counted;

use super::*;
use crate::golden::sample_membership;

#[global_allocator]
static COUNTED: Counted = Counted;

/// Returns the contents of the golden files in folder `name` that `wanted` selects.
pub(crate) fn golden(name: &str, wanted: impl Fn(&str) -> bool) -> Vec<Vec<u8>> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name);
    golden::all(&dir).into_iter().filter(|(name, _)| wanted(name)).map(|(_, bytes)| bytes).collect()
}

/// Fails if a message is misread, such as a reply of an unknown kind as success.
#[test]
fn any_peer_message_is_read_or_refused() {
    fuzz::sweep(&PEER, &golden("peer", |name| !name.starts_with("snapshot-")));
}

#[test]
fn any_membership_is_read_or_refused() {
    let mut own = Vec::new();
    crate::log::encode_membership(&sample_membership(), &mut own);
    fuzz::sweep(&MEMBERS, &[&[own], &golden("store", |name| name.starts_with("membership"))[..]].concat());
}

#[test]
fn any_small_file_is_read_or_refused() {
    let files: Vec<Vec<u8>> = [(0, "current"), (1, "node"), (2, "heard")]
        .into_iter()
        .flat_map(|(which, of)| {
            let kept = golden("files", |name| name.starts_with(of));
            kept.into_iter().map(move |bytes| [&[which], &bytes[..]].concat())
        })
        .collect();
    assert_eq!(files.len(), 3);
    fuzz::sweep(&SMALL_FILES, &files);
}
