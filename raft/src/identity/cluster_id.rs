//! The files of a data directory that name its cluster.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use crate::error::Error;
use crate::files::{checksummed, read_text_if_exists, write_atomically};
use crate::group::GroupInner;
use crate::types::Member;

pub(crate) const FILE: &str = "CLUSTER";

/// The file that a node writes if it bootstraps a new cluster and then learns that an earlier cluster counts it as a
/// member. It names the node of that cluster that has contacted this one, and blocks later starts: otherwise a service
/// manager would restart the node, which would acknowledge writes until the next such contact.
pub(crate) const CONFLICT_FILE: &str = "CONFLICT";
/// Follows the id in the file of a *founder*: a node that took part in the bootstrap.
const FOUNDER_SUFFIX: &str = " founder";

/// This node's knowledge of its cluster's id. The id 0 stands for none, in the file and on the wire too.
#[derive(Debug, Default)]
pub(crate) struct ClusterId {
    dir: PathBuf,
    id: AtomicU64,
    /// Whether this node got the id at the bootstrap.
    pub(crate) got_id_at_bootstrap: AtomicBool,
    /// Set from the start of a bootstrap until its id is decided and its replicas exist.
    pub(crate) is_bootstrapping: AtomicBool,
    /// Set while this node, as the leader of partition 0, decides whether to choose the id.
    pub(crate) is_choosing_id: AtomicBool,
    /// Partition 0, whose membership lists all nodes.
    partition_zero: Weak<GroupInner>,
}

impl ClusterId {
    pub(crate) fn open(dir: &Path, partition_zero: &Arc<GroupInner>) -> Result<Self, Error> {
        let (id, is_founder) =
            read_id_and_founder_flag(dir).map_err(|reason| Error::UnusableDirectory { dir: dir.to_owned(), reason })?;
        let dir = dir.to_owned();
        let partition_zero = Arc::downgrade(partition_zero);
        Ok(ClusterId {
            dir,
            id: id.into(),
            got_id_at_bootstrap: is_founder.into(),
            partition_zero,
            ..Default::default()
        })
    }

    pub(crate) fn get(&self) -> u64 {
        self.id.load(Ordering::SeqCst)
    }

    /// Stores the id durably, and uses it from then on.
    pub(crate) fn store_durably(&self, id: u64, is_founder: bool) -> Result<(), Error> {
        let is_founder = is_founder && id != 0;
        if (id, is_founder) == (self.get(), self.got_id_at_bootstrap.load(Ordering::SeqCst)) {
            return Ok(());
        }
        let line = checksummed::encode_line(&format!("{id:016x}{}", if is_founder { FOUNDER_SUFFIX } else { "" }));
        write_atomically(&self.dir, FILE, line.as_bytes()).map_err(|e| Error::io("write CLUSTER", e))?;
        self.id.store(id, Ordering::SeqCst);
        self.got_id_at_bootstrap.store(is_founder, Ordering::SeqCst);
        tracing::info!(id = format!("{id:016x}"), "stored the id of the cluster");
        Ok(())
    }

    /// Returns `node` as this node's replica of partition 0 lists it. Memberships that leaders announce (hints) do not
    /// count, because an empty node accepts those of any cluster.
    pub(crate) fn member_in_local_partition_0(&self, node: u64) -> Option<Member> {
        let membership = self.partition_zero.upgrade()?.local_replica_membership()?;
        membership.nodes().map(|(_, member)| member).find(|member| member.node == node).cloned()
    }
}

/// Returns the id in a data directory, and whether the node took part in the bootstrap.
pub(crate) fn read_id_and_founder_flag(dir: &Path) -> Result<(u64, bool), String> {
    let text =
        read_text_if_exists(&dir.join(FILE)).map_err(|error| format!("its file {FILE} cannot be read: {error}"))?;
    text.map_or(Ok((0, false)), |text| parse(&text)).map_err(|reason| {
        format!("its file {FILE} is damaged: {reason}. Replace it with the file of another node of the cluster")
    })
}

fn parse(text: &str) -> Result<(u64, bool), String> {
    let line = checksummed::verify_line(text.strip_suffix('\n').ok_or("it ends in the middle of a line")?)?;
    let digits = line.strip_suffix(FOUNDER_SUFFIX).unwrap_or(line);
    let id = u64::from_str_radix(digits, 16).ok().filter(|_| digits.len() == 16);
    Ok((id.ok_or_else(|| format!("an invalid line {line:?}"))?, digits != line))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_stable_and_every_flipped_bit_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(read_id_and_founder_flag(dir.path()), Ok((0, false)));
        let id = ClusterId { dir: dir.path().to_owned(), ..Default::default() };
        for (is_founder, text) in [(false, "00000000000abcde"), (true, "00000000000abcde founder")] {
            id.store_durably(0xabcde, is_founder).unwrap();
            let written = std::fs::read(dir.path().join(FILE)).unwrap();
            assert_eq!(written, format!("{text} crc={:08x}\n", crc32fast::hash(text.as_bytes())).as_bytes());
            assert_eq!(read_id_and_founder_flag(dir.path()), Ok((0xabcde, is_founder)));
            for bit in 0..written.len() * 8 {
                let mut damaged = written.clone();
                damaged[bit / 8] ^= 1 << (bit % 8);
                assert!(parse(&String::from_utf8_lossy(&damaged)).is_err(), "bit {bit}");
            }
        }
    }
}
