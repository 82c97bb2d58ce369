//! Reserves ports that stay the same across restarts of a node.
//!
//! Members must know each other's addresses before they start, and keep them when they are killed, so the system cannot
//! choose the ports. A block of ports belongs to the process that holds the lock on its file. All blocks are below the
//! range of ephemeral ports.

use std::fs::{self, File, Permissions};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt;

use crate::{Error, Result};

const FIRST: u16 = 12_000;
/// The blocks end below 27,300, where the nodes of the recorded releases listen.
const BLOCKS: u16 = 600;

/// The number of ports in a block, which is enough for eight nodes.
pub const BLOCK: u16 = 24;

/// A locked block of loopback ports.
#[derive(Debug)]
pub struct Ports {
    first: u16,
    used: u16,
    // Closing the file releases the lock. The system does that if the process dies.
    _lock: File,
}

impl Ports {
    /// Reserves an unused block.
    pub fn reserve() -> Result<Self> {
        // Parallel tests begin at different blocks, so that they seldom try the same one.
        let start = u16::try_from(std::process::id() % u32::from(BLOCKS)).unwrap_or(0);
        let blocks = (0..BLOCKS).map(|turn| (start + turn) % BLOCKS);
        Self::reserve_any(blocks)?.ok_or_else(|| Error::new("no block of free loopback ports"))
    }

    /// Reserves the block that begins at this port. Fails if it is in use.
    pub fn reserve_at(first: u16) -> Result<Self> {
        let block = (0..BLOCKS).filter(|block| FIRST + block * BLOCK == first);
        Self::reserve_any(block)?.ok_or_else(|| Error(format!("no block of free loopback ports begins at {first}")))
    }

    fn reserve_any(blocks: impl Iterator<Item = u16>) -> Result<Option<Self>> {
        let directory = std::env::temp_dir().join("bosingak-ports");
        fs::create_dir_all(&directory)?;
        // All users share the ports, and so the locks. Only the folder's owner can change its mode.
        let _ = fs::set_permissions(&directory, Permissions::from_mode(0o1777));
        for block in blocks {
            let path = directory.join(block.to_string());
            let lock = File::open(&path).or_else(|_| File::create(&path))?;
            if lock.try_lock().is_err() {
                continue;
            }
            let first = FIRST + block * BLOCK;
            if (first..first + BLOCK).all(is_free) {
                return Ok(Some(Self { first, used: 0, _lock: lock }));
            }
        }
        Ok(None)
    }

    /// Returns the next port of the block. Fails if the block is used up.
    pub fn take(&mut self) -> Result<SocketAddr> {
        if self.used == BLOCK {
            return Err(Error::new("too many nodes for one block of ports"));
        }
        self.used += 1;
        Ok(SocketAddr::from((Ipv4Addr::LOCALHOST, self.first + self.used - 1)))
    }
}

fn is_free(port: u16) -> bool {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_do_not_overlap() {
        let mut one = Ports::reserve().unwrap();
        let mut two = Ports::reserve().unwrap();
        assert_ne!(one.take().unwrap(), two.take().unwrap());
        assert_ne!(one.take().unwrap(), one.take().unwrap());
        assert!(Ports::reserve_at(one.first).is_err());
    }
}
