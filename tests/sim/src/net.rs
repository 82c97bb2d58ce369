//! The simulated network. Each ordered pair of addresses is a separate link, which can delay, lose or duplicate
//! messages, or be cut.

use crate::events::{MS, Micros};
use crate::rng::Rng;

/// A network address. The nodes come first, then the callers, then the executors.
pub type Address = usize;

/// The network conditions of a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Weather {
    /// The minimum delay of a message.
    pub delay: Micros,
    /// The maximum random delay that is added to every message.
    pub jitter: Micros,
    /// Messages per million that get a long additional delay.
    pub tail_ppm: u32,
    /// The maximum of that additional delay.
    pub tail: Micros,
    /// Messages per million that are lost.
    pub loss_ppm: u32,
    /// Messages per million that arrive twice.
    pub double_ppm: u32,
}

/// All links.
#[derive(Debug)]
pub struct Net {
    weather: Weather,
    addresses: usize,
    cut: Vec<bool>,
    slowdowns: Vec<Slowdown>,
    rng: Rng,
}

/// An additional delay of every message on one link.
#[derive(Clone, Copy, Debug, Default)]
struct Slowdown {
    delay: Micros,
    until: Micros,
}

/// The arrival times of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arrivals {
    /// `None` if the message is lost.
    pub first: Option<Micros>,
    /// The arrival of a duplicate.
    pub second: Option<Micros>,
}

impl Net {
    /// Creates a network in which no link is cut.
    pub fn new(weather: Weather, addresses: usize, rng: Rng) -> Self {
        let links = addresses * addresses;
        Net { weather, addresses, cut: vec![false; links], slowdowns: vec![Slowdown::default(); links], rng }
    }

    pub fn set_weather(&mut self, weather: Weather) {
        self.weather = weather;
    }

    /// Cuts or restores a link, in one direction only.
    pub fn set_cut(&mut self, from: Address, to: Address, cut: bool) {
        self.cut[from * self.addresses + to] = cut;
    }

    /// Delays the messages that are sent before `until`, in one direction only.
    pub fn slow_down(&mut self, from: Address, to: Address, delay: Micros, until: Micros) {
        self.slowdowns[from * self.addresses + to] = Slowdown { delay, until };
    }

    /// Restores every cut link.
    pub fn mend(&mut self) {
        self.cut.fill(false);
    }

    /// Returns whether the link is cut in this direction.
    pub fn is_cut(&self, from: Address, to: Address) -> bool {
        self.cut[from * self.addresses + to]
    }

    /// Returns whether messages get through in both directions.
    pub fn is_joined(&self, one: Address, other: Address) -> bool {
        one == other || !self.is_cut(one, other) && !self.is_cut(other, one)
    }

    /// Returns the arrival times of a datagram sent at `now`. Datagrams may be reordered.
    pub fn send(&mut self, now: Micros, from: Address, to: Address) -> Arrivals {
        if from == to {
            return Arrivals { first: Some(now), second: None };
        }
        if self.is_cut(from, to) || self.rng.chance(self.weather.loss_ppm) {
            return Arrivals { first: None, second: None };
        }
        let first = now + self.delay(now, from, to);
        let second = self.rng.chance(self.weather.double_ppm).then(|| first + self.delay(now, from, to));
        Arrivals { first: Some(first), second }
    }

    /// Returns the arrival time of a stream segment sent at `now`, or `None` if the link is cut. `last` is the arrival
    /// time of the previous segment. A lost segment is retransmitted, so it arrives late but in order.
    pub fn stream(&mut self, now: Micros, last: Micros, from: Address, to: Address) -> Option<Micros> {
        if self.is_cut(from, to) {
            return None;
        }
        let mut delay = self.delay(now, from, to);
        while self.rng.chance(self.weather.loss_ppm) && delay < 2_000 * MS {
            delay += 200 * MS;
        }
        Some(last.max(now + delay))
    }

    fn delay(&mut self, now: Micros, from: Address, to: Address) -> Micros {
        let mut delay = self.weather.delay + self.rng.below(self.weather.jitter + 1);
        if self.rng.chance(self.weather.tail_ppm) {
            delay += self.rng.below(self.weather.tail + 1);
        }
        let slowdown = self.slowdowns[from * self.addresses + to];
        if now < slowdown.until {
            delay += slowdown.delay;
        }
        delay
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_cut_one_way() {
        let mut net = Net::new(Weather { delay: 5, ..Weather::default() }, 3, Rng::new(1));
        net.set_cut(0, 1, true);
        assert_eq!(net.send(10, 0, 1).first, None);
        assert_eq!(net.send(10, 1, 0).first, Some(15));
        assert!(!net.is_joined(0, 1) && net.is_joined(1, 2));
        assert_eq!(net.stream(10, 0, 0, 1), None);
        net.mend();
        assert_eq!(net.stream(10, 40, 0, 1), Some(40));
    }

    #[test]
    fn a_faulty_network_loses_and_duplicates_messages() {
        let weather = Weather { delay: 5, jitter: 5, loss_ppm: 200_000, double_ppm: 200_000, ..Weather::default() };
        let mut net = Net::new(weather, 2, Rng::new(1));
        let sent: Vec<Arrivals> = (0..1_000).map(|_| net.send(0, 0, 1)).collect();
        let lost = sent.iter().filter(|arrivals| arrivals.first.is_none()).count();
        let doubled = sent.iter().filter(|arrivals| arrivals.second.is_some()).count();
        assert!((150..250).contains(&lost) && (110..210).contains(&doubled), "{lost} {doubled}");
        assert!(sent.iter().all(|arrivals| arrivals.first.is_none_or(|at| (5..=10).contains(&at))));
    }
}
