//! The rate limit of each IP address, for gift pages and public calls.

use std::net::IpAddr;
use std::num::NonZeroU32;
use std::time::Duration;

/// The size of the fixed table into which addresses are hashed. It takes 256 KiB.
const TABLE_CELLS: usize = 1 << 15;
/// The burst size, as a duration at the full rate.
const BURST: Duration = Duration::from_secs(10);

/// A rate limit for each IP address.
pub struct AddressRateLimit(super::RateLimit);

impl AddressRateLimit {
    /// Returns a limit with this rate, and a burst of ten seconds at that rate.
    pub fn new(per_second: NonZeroU32) -> AddressRateLimit {
        AddressRateLimit(super::RateLimit::new(per_second, BURST, TABLE_CELLS))
    }

    /// Counts a request, or returns the time until the next one is allowed.
    pub fn try_acquire(&self, client: IpAddr, now: Duration) -> Result<(), Duration> {
        self.0.try_acquire(client_key(client), now)
    }
}

/// Returns the key of a client: its IPv4 address, or its IPv6 /64 prefix, because one client owns a whole /64.
fn client_key(address: IpAddr) -> u64 {
    match address.to_canonical() {
        IpAddr::V4(address) => u64::from(address.to_bits()),
        IpAddr::V6(address) => (address.to_bits() >> 64) as u64,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(number: u32) -> IpAddr {
        IpAddr::V4(std::net::Ipv4Addr::from_bits(number))
    }

    fn limit(per_second: u32) -> AddressRateLimit {
        AddressRateLimit::new(NonZeroU32::new(per_second).expect("not 0"))
    }

    fn taken(limit: &AddressRateLimit, client: IpAddr, now: Duration) -> usize {
        (0..1_000).take_while(|_| limit.try_acquire(client, now).is_ok()).count()
    }

    #[test]
    fn a_burst_of_ten_seconds_is_allowed_and_then_the_rate() {
        let (limit, client) = (limit(5), of(7));
        let start = Duration::from_secs(3);
        assert_eq!(taken(&limit, client, start), 50);
        let wait = limit.try_acquire(client, start).expect_err("refused");
        assert_eq!(wait, Duration::from_millis(200));
        // The rejected request was not counted.
        assert_eq!(taken(&limit, client, start + wait), 1);
        assert_eq!(taken(&limit, client, start + wait + Duration::from_secs(4)), 20);
        assert_eq!(taken(&limit, client, start + Duration::from_secs(3_600)), 50);
        assert_eq!(taken(&limit, of(8), start), 50, "somebody else");
    }

    #[test]
    fn many_clients_do_not_limit_each_other() {
        let limit = limit(5);
        let now = Duration::ZERO;
        for busy in 0..100 {
            taken(&limit, of(busy), now);
        }
        // Each of 2,000 other clients shares both cells with busy ones with a probability of 1 in 25,000.
        let refused = (1_000..3_000).filter(|other| limit.try_acquire(of(*other), now).is_err()).count();
        assert!(refused <= 5, "{refused}");
    }

    #[test]
    fn half_an_address_of_ipv6_is_a_client() {
        let limit = limit(5);
        let address = |text: &str| -> IpAddr { text.parse().expect("an address") };
        assert_eq!(taken(&limit, address("2001:db8:0:1::1"), Duration::ZERO), 50);
        assert_eq!(taken(&limit, address("2001:db8:0:1:ffff::2"), Duration::ZERO), 0);
        assert_eq!(taken(&limit, address("2001:db8:0:2::1"), Duration::ZERO), 50);
        assert_eq!(taken(&limit, address("192.0.2.1"), Duration::ZERO), 50);
        assert_eq!(taken(&limit, address("::ffff:192.0.2.1"), Duration::ZERO), 0);
    }
}
