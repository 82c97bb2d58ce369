//! A user-space switch between the namespaces. It forwards, delays or drops each packet, separately for each direction.
//!
//! It exists because kernels without netem cannot delay or drop packets themselves.

use std::collections::{BinaryHeap, HashSet};
use std::fs::File;
use std::io::{Read, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// The largest packet the interfaces send.
pub const MTU: usize = 8_000;

/// The behaviour of the link from one port to another.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Line {
    /// Whether all packets are dropped.
    pub cut: bool,
    /// The delay of every packet.
    pub delay: Duration,
    /// The maximum additional random delay, which reorders packets.
    pub jitter: Duration,
    /// The number of packets lost per 1,000.
    pub loss_per_mille: u32,
    /// A rule that drops some packets.
    pub filter: Option<Filter>,
    /// Whether only connections that are opened from now on work, as behind a firewall that has lost its state.
    pub drops_old_connections: bool,
    /// The only destination port to which all of the above applies.
    pub only_port: Option<u16>,
}

/// A rule that drops the packets to one TCP port, as a firewall or a link with too small an MTU does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Filter {
    pub port: u16,
    /// The size of the largest packet that still passes. 0 blocks the port.
    pub bytes_max: usize,
}

impl Filter {
    fn drops(self, packet: &[u8]) -> bool {
        packet.len() > self.bytes_max && is_to_port(packet, self.port)
    }
}

/// The fields of a TCP header that the switch uses.
struct TcpHeader {
    source_port: u16,
    destination_port: u16,
    is_syn: bool,
}

impl TcpHeader {
    fn of(packet: &[u8]) -> Option<TcpHeader> {
        // It follows the IP header, whose length is given in words.
        let start = usize::from(packet.first()? & 0x0f) * 4;
        let header = packet.get(start..start + 14)?;
        Some(TcpHeader {
            source_port: u16::from_be_bytes([header[0], header[1]]),
            destination_port: u16::from_be_bytes([header[2], header[3]]),
            is_syn: header[13] & 0x02 != 0,
        })
    }
}

fn is_to_port(packet: &[u8], port: u16) -> bool {
    TcpHeader::of(packet).is_some_and(|header| header.destination_port == port)
}

/// One direction of a TCP connection.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Flow {
    from: usize,
    to: usize,
    source_port: u16,
    destination_port: u16,
}

/// Packet counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Packets that were forwarded, with or without delay.
    pub passed: u64,
    /// Forwarded packets that were delayed.
    pub delayed: u64,
    /// Packets that were dropped at random.
    pub lost: u64,
    /// Packets that were dropped because the link was cut or filtered.
    pub cut: u64,
}

struct State {
    lines: Vec<Vec<Line>>,
    /// The baseline state of each link, which healing restores.
    weather: Vec<Vec<Line>>,
    /// The flows that began while their link dropped old connections.
    new_flows: HashSet<Flow>,
    rng: StdRng,
    counts: Counts,
    late: BinaryHeap<Late>,
    order: u64,
}

struct Late {
    at: Instant,
    order: u64,
    to: usize,
    packet: Vec<u8>,
}

impl PartialEq for Late {
    fn eq(&self, other: &Self) -> bool {
        (self.at, self.order) == (other.at, other.order)
    }
}

impl Eq for Late {}

impl PartialOrd for Late {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Late {
    /// Orders the earliest packet as the greatest, because `BinaryHeap` is a max-heap.
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (other.at, other.order).cmp(&(self.at, self.order))
    }
}

struct Shared {
    ports: Vec<(u8, File)>,
    state: Mutex<State>,
    more: Condvar,
}

/// The switch; its threads run until the process ends.
#[derive(Clone)]
pub struct Switch(Arc<Shared>);

impl std::fmt::Debug for Switch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Switch").field("ports", &self.0.ports.len()).finish_non_exhaustive()
    }
}

/// The switch's decision for a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Now,
    After(Duration),
    Gone,
}

impl Switch {
    /// Connects TUN files, each identified by the last byte of its IPv4 address. The seed selects the lost packets.
    #[must_use]
    pub fn start(ports: Vec<(u8, File)>, seed: u64) -> Switch {
        let lines = vec![vec![Line::default(); ports.len()]; ports.len()];
        let state = State {
            weather: lines.clone(),
            lines,
            new_flows: HashSet::new(),
            rng: StdRng::seed_from_u64(seed),
            counts: Counts::default(),
            late: BinaryHeap::new(),
            order: 0,
        };
        let switch = Switch(Arc::new(Shared { ports, state: Mutex::new(state), more: Condvar::new() }));
        for port in 0..switch.0.ports.len() {
            let shared = switch.0.clone();
            std::thread::spawn(move || shared.forward(port));
        }
        let shared = switch.0.clone();
        std::thread::spawn(move || shared.deliver_late());
        switch
    }

    /// Sets the link from one port to another, in that direction only.
    pub fn set(&self, from: u8, to: u8, line: Line) {
        if let (Some(from), Some(to)) = (self.0.port(from), self.0.port(to)) {
            self.0.state.lock().lines[from][to] = line;
        }
    }

    /// Sets the link from one port to another, and makes that its baseline state.
    pub fn set_weather(&self, from: u8, to: u8, line: Line) {
        if let (Some(from), Some(to)) = (self.0.port(from), self.0.port(to)) {
            let mut state = self.0.state.lock();
            state.weather[from][to] = line;
            state.lines[from][to] = line;
        }
    }

    /// Resets all links to their baseline state.
    pub fn heal(&self) {
        let state = &mut *self.0.state.lock();
        state.lines.clone_from(&state.weather);
        state.new_flows.clear();
    }

    /// Returns the packet counts so far.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.0.state.lock().counts
    }
}

impl Shared {
    fn port(&self, address: u8) -> Option<usize> {
        self.ports.iter().position(|(last, _)| *last == address)
    }

    fn forward(&self, from: usize) {
        let mut buffer = vec![0; MTU + 100];
        loop {
            // The read fails when the interface is removed with its namespace.
            let Ok(length) = (&self.ports[from].1).read(&mut buffer) else { return };
            let packet = &buffer[..length];
            let Some(to) = destination(packet).and_then(|last| self.port(last)) else { continue };
            let fate = self.state.lock().fate(from, to, packet);
            match fate {
                Fate::Gone => {}
                Fate::Now => self.put(to, packet),
                Fate::After(delay) => {
                    let mut state = self.state.lock();
                    state.order += 1;
                    let late = Late { at: Instant::now() + delay, order: state.order, to, packet: packet.to_vec() };
                    state.late.push(late);
                    self.more.notify_one();
                }
            }
        }
    }

    fn put(&self, to: usize, packet: &[u8]) {
        // If the interface's queue is full, the packet is lost, as on a real switch.
        drop((&self.ports[to].1).write(packet));
    }

    fn deliver_late(&self) {
        let mut state = self.state.lock();
        loop {
            let now = Instant::now();
            let wait = state.late.peek().map(|late| late.at.saturating_duration_since(now));
            match wait {
                Some(Duration::ZERO) => {
                    if let Some(late) = state.late.pop() {
                        MutexGuard::unlocked(&mut state, || self.put(late.to, &late.packet));
                    }
                }
                Some(wait) => _ = self.more.wait_for(&mut state, wait),
                None => self.more.wait(&mut state),
            }
        }
    }
}

impl State {
    /// Records the flow of a packet that opens a connection. Returns whether the packet's flow is recorded.
    fn track_flow(&mut self, from: usize, to: usize, packet: &[u8]) -> bool {
        let Some(TcpHeader { source_port, destination_port, is_syn }) = TcpHeader::of(packet) else { return false };
        let flow = Flow { from, to, source_port, destination_port };
        if is_syn {
            self.new_flows.insert(flow);
        }
        self.new_flows.contains(&flow)
    }

    fn fate(&mut self, from: usize, to: usize, packet: &[u8]) -> Fate {
        let mut line = self.lines[from][to];
        if line.only_port.is_some_and(|port| !is_to_port(packet, port)) {
            line = Line::default();
        }
        let is_forgotten = line.drops_old_connections && !self.track_flow(from, to, packet);
        if line.cut || is_forgotten || line.filter.is_some_and(|filter| filter.drops(packet)) {
            self.counts.cut += 1;
            return Fate::Gone;
        }
        if line.loss_per_mille > 0 && self.rng.random_range(0..1_000) < line.loss_per_mille {
            self.counts.lost += 1;
            return Fate::Gone;
        }
        self.counts.passed += 1;
        if line.delay.is_zero() && line.jitter.is_zero() {
            return Fate::Now;
        }
        self.counts.delayed += 1;
        Fate::After(line.delay + line.jitter.mul_f64(self.rng.random_range(0.0..1.0)))
    }
}

/// Returns the last byte of an IPv4 packet's destination address.
fn destination(packet: &[u8]) -> Option<u8> {
    (packet.first()? >> 4 == 4).then(|| packet.get(19).copied())?
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(line: Line) -> State {
        State {
            lines: vec![vec![Line::default(), line], vec![Line::default(); 2]],
            weather: vec![vec![Line::default(); 2]; 2],
            new_flows: HashSet::new(),
            rng: StdRng::seed_from_u64(7),
            counts: Counts::default(),
            late: BinaryHeap::new(),
            order: 0,
        }
    }

    /// Fails if a cut affects both directions, or neither.
    #[test]
    fn a_cut_is_one_way() {
        let mut state = state(Line { cut: true, ..Line::default() });
        assert_eq!((state.fate(0, 1, &[]), state.fate(1, 0, &[])), (Fate::Gone, Fate::Now));
        assert_eq!(state.counts, Counts { passed: 1, cut: 1, ..Counts::default() });
    }

    /// Fails if a filter drops short packets, or those to another port.
    #[test]
    fn a_filter_drops_long_packets_to_its_port() {
        let mut state = state(Line { filter: Some(Filter { port: 7301, bytes_max: 100 }), ..Line::default() });
        for (port, bytes, fate) in [(7301u16, 101, Fate::Gone), (7301, 100, Fate::Now), (7300, 101, Fate::Now)] {
            let mut packet = vec![0; bytes];
            packet[0] = 0x45;
            packet[22..24].copy_from_slice(&port.to_be_bytes());
            assert_eq!(state.fate(0, 1, &packet), fate, "{bytes} bytes to port {port}");
        }
    }

    fn packet_to(port: u16, is_syn: bool) -> [u8; 40] {
        let mut packet = [0; 40];
        packet[0] = 0x45;
        packet[22..24].copy_from_slice(&port.to_be_bytes());
        packet[33] = if is_syn { 0x02 } else { 0x10 };
        packet
    }

    #[test]
    fn the_fault_of_one_port_spares_the_others() {
        let mut state = state(Line { cut: true, only_port: Some(7301), ..Line::default() });
        assert_eq!(state.fate(0, 1, &packet_to(7301, false)), Fate::Gone);
        assert_eq!(state.fate(0, 1, &packet_to(7300, false)), Fate::Now);
    }

    #[test]
    fn new_connections_work_while_old_ones_are_dropped() {
        let mut state = state(Line { drops_old_connections: true, ..Line::default() });
        assert_eq!(state.fate(0, 1, &packet_to(7300, true)), Fate::Now);
        assert_eq!(state.fate(0, 1, &packet_to(7300, false)), Fate::Now);
        assert_eq!(state.fate(0, 1, &packet_to(7301, false)), Fate::Gone);
    }

    /// Fails if the loss rate is far from the requested one, or if packets are not delayed.
    #[test]
    fn packets_are_lost_and_late_as_asked() {
        let delay = Duration::from_millis(20);
        let mut state = state(Line { delay, jitter: delay, loss_per_mille: 100, ..Line::default() });
        let fates: Vec<Fate> = (0..10_000).map(|_| state.fate(0, 1, &[])).collect();
        let lost = fates.iter().filter(|fate| **fate == Fate::Gone).count();
        assert!((800..1_200).contains(&lost), "{lost}");
        let late = |fate: &Fate| matches!(fate, Fate::After(by) if (delay..delay * 2).contains(by));
        assert!(fates.iter().all(|fate| *fate == Fate::Gone || late(fate)));
        assert_eq!(state.counts.delayed, 10_000 - lost as u64);
    }

    #[test]
    fn the_earliest_comes_first() {
        let begin = Instant::now();
        let mut heap = BinaryHeap::new();
        for (order, ms) in [(1, 30), (2, 10), (3, 20), (4, 10)] {
            let at = begin + Duration::from_millis(ms);
            heap.push(Late { at, order, to: 0, packet: Vec::new() });
        }
        let orders: Vec<u64> = std::iter::from_fn(|| heap.pop()).map(|late| late.order).collect();
        assert_eq!(orders, [2, 4, 3, 1]);
    }

    #[test]
    fn only_ipv4_is_forwarded() {
        let mut packet = vec![0; 20];
        packet[0] = 0x45;
        packet[19] = 3;
        assert_eq!(destination(&packet), Some(3));
        packet[0] = 0x60;
        assert_eq!(destination(&packet), None);
        assert_eq!(destination(&[0x45, 0, 0]), None);
    }
}
