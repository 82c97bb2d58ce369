//! The leaders that an operator chose with `transfer-leader`. The balancer prefers them to its own choice.
//!
//! The leader of a partition changes its pin. Every node keeps all pins in a file and sends them to the others, so a
//! pin outlives the loss of any node. Of two pins the newer wins, by the leader's term and then by a sequence number.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;

use super::protocol::TELL_PINS;
use crate::replica::machine::Adapter;
use crate::sync::lock;

/// The file in the data directory. It has the same text as the message between nodes: see [`encode`].
const FILE: &str = "PINS";
/// Well below the 5 s after which a new leader starts to balance.
const SEND_EVERY: Duration = Duration::from_secs(2);
const SEND_WITHIN: Duration = Duration::from_millis(500);

/// The pins that this node knows. Clones share them.
#[derive(Clone, Debug)]
pub struct Pins(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    dir: PathBuf,
    partitions: u32,
    known: Mutex<BTreeMap<u32, Pin>>,
    /// The text of the file. Locked while the file is written.
    saved: Mutex<String>,
}

/// Ordered from older to newer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Pin {
    term: u64,
    sequence: u64,
    /// 0 after an unpin.
    node: u64,
}

impl Pins {
    /// Reads the pins of a data directory. A damaged file is ignored, because the other nodes have copies.
    pub fn open(dir: &Path, partitions: u32) -> Pins {
        let pins = Shared { dir: dir.to_owned(), partitions, known: Mutex::default(), saved: Mutex::default() };
        let pins = Pins(Arc::new(pins));
        let read = match fs::read(dir.join(FILE)) {
            Ok(text) => pins.merge(&text),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error.to_string()),
        };
        if let Err(error) = read {
            tracing::warn!(%error, "cannot read {FILE} in the data directory; the other nodes will send their copy");
        }
        *lock(&pins.0.saved) = pins.text();
        pins
    }

    /// Returns the node to which a partition is pinned.
    pub fn of(&self, partition: u32) -> Option<u64> {
        lock(&self.0.known).get(&partition).map(|pin| pin.node).filter(|node| *node != 0)
    }

    /// Pins a partition, or unpins it with `None`. This node must have led it in `term`.
    pub async fn change(&self, raft: &raft::Node<Adapter>, partition: u32, term: u64, to: Option<u64>) {
        self.set(partition, term, to);
        self.apply(raft);
        self.save_and_send(raft).await;
    }

    /// Takes the pins that another node sent. The next round of [`run`](Self::run) saves them.
    pub fn receive(&self, raft: &raft::Node<Adapter>, text: &[u8]) -> Result<(), String> {
        self.merge(text)?;
        self.apply(raft);
        Ok(())
    }

    /// Keeps the balancer, the file and the other nodes up to date until dropped.
    pub async fn run(self, raft: raft::Node<Adapter>) {
        loop {
            self.apply(&raft);
            self.save_and_send(&raft).await;
            tokio::time::sleep(SEND_EVERY).await;
        }
    }

    fn apply(&self, raft: &raft::Node<Adapter>) {
        for (partition, pin) in lock(&self.0.known).iter() {
            raft.set_pinned(*partition, Some(pin.node).filter(|node| *node != 0));
        }
    }

    async fn save_and_send(&self, raft: &raft::Node<Adapter>) {
        let pins = self.clone();
        let text = pins.text();
        if text.is_empty() {
            return;
        }
        let message = Bytes::from([[TELL_PINS].as_slice(), text.as_bytes()].concat());
        let members = raft.members();
        let others = members.iter().filter(|member| member.node != raft.id());
        // A node that misses this message gets the next one.
        let sent = futures::future::join_all(others.map(|member| raft.call(member.node, message.clone(), SEND_WITHIN)));
        let (saved, _) = tokio::join!(tokio::task::spawn_blocking(move || pins.save()), sent);
        if let Ok(Err(error)) = saved {
            tracing::warn!(%error, "cannot write {FILE} in the data directory; this will be retried");
        }
    }

    fn set(&self, partition: u32, term: u64, node: Option<u64>) {
        let mut known = lock(&self.0.known);
        let pin = known.entry(partition).or_default();
        *pin = Pin { term: term.max(pin.term), sequence: pin.sequence.saturating_add(1), node: node.unwrap_or(0) };
    }

    fn merge(&self, text: &[u8]) -> Result<(), String> {
        let theirs = decode(text).ok_or("expected lines of four numbers")?;
        let mut known = lock(&self.0.known);
        for (partition, pin) in theirs.into_iter().filter(|(partition, _)| *partition < self.0.partitions) {
            let ours = known.entry(partition).or_default();
            *ours = pin.max(*ours);
        }
        Ok(())
    }

    fn text(&self) -> String {
        encode(&lock(&self.0.known))
    }

    /// Writes the file if the pins have changed. Blocks.
    fn save(&self) -> io::Result<()> {
        let mut saved = lock(&self.0.saved);
        let text = self.text();
        if text != *saved {
            let temporary = self.0.dir.join(format!("{FILE}.tmp"));
            let mut file = File::create(&temporary)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(&temporary, self.0.dir.join(FILE))?;
            File::open(&self.0.dir)?.sync_all()?;
            *saved = text;
        }
        Ok(())
    }
}

/// Returns one line for each pin: partition, term, sequence number and node.
fn encode(pins: &BTreeMap<u32, Pin>) -> String {
    let line = |(partition, pin): (&u32, &Pin)| format!("{partition} {} {} {}\n", pin.term, pin.sequence, pin.node);
    pins.iter().map(line).collect()
}

fn decode(text: &[u8]) -> Option<Vec<(u32, Pin)>> {
    let pin = |line: &str| {
        let numbers: Vec<u64> = line.split(' ').map(|word| word.parse().ok()).collect::<Option<_>>()?;
        let [partition, term, sequence, node] = numbers[..] else { return None };
        Some((u32::try_from(partition).ok()?, Pin { term, sequence, node }))
    };
    std::str::from_utf8(text).ok()?.lines().map(pin).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newer_pin_wins_and_an_unpin_is_not_revived() {
        let dir = tempfile::tempdir().unwrap();
        let pins = Pins::open(dir.path(), 2);
        pins.merge(b"0 5 9 3\n7 1 1 1\n").unwrap();
        assert_eq!((pins.of(0), pins.of(7)), (Some(3), None));
        pins.merge(b"0 6 1 2\n").unwrap();
        assert_eq!(pins.of(0), Some(2));
        pins.set(0, 6, None);
        pins.merge(b"0 6 1 2\n").unwrap();
        assert_eq!(pins.of(0), None);
    }

    /// The text is stored and sent between nodes, so it must not change.
    #[test]
    fn pins_are_read_back_and_a_damaged_file_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let pins = Pins::open(dir.path(), 2);
        pins.set(1, 4, Some(3));
        pins.save().unwrap();
        assert_eq!(fs::read_to_string(dir.path().join(FILE)).unwrap(), "1 4 1 3\n");
        assert_eq!(Pins::open(dir.path(), 2).of(1), Some(3));
        fs::write(dir.path().join(FILE), "1 4 1").unwrap();
        assert_eq!(Pins::open(dir.path(), 2).of(1), None);
    }
}
