//! Throttles password guessing.
//!
//! Each address is allowed a few failed logins. After that, its next password, right or wrong, is
//! checked only after a delay that grows with each failure. Only that client's process waits.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use ferric_runtime::random::HashMap;
use ferric_runtime::sync::Mutex;

use crate::clients::{Peer, Transport};

/// Failures allowed without a delay: people mistype, and programs are misconfigured.
const FREE_FAILURES: u32 = 10;
/// The first delay, in milliseconds. Each further failure doubles it.
const FIRST_DELAY_MS: u64 = 10;
/// The maximum delay. A client with the right password must still get in while others at the same
/// address are guessing.
const MAX_DELAY_MS: u64 = 1_000;
/// An address's count is reset after this many milliseconds without a failure.
const RESET_AFTER_MS: u64 = 60_000;
/// Maximum number of tracked addresses.
const MAX_ADDRESSES: usize = 10_000;

/// Failed logins by address.
#[derive(Default)]
pub struct LoginThrottle(Mutex<HashMap<IpAddr, Failures>>);

#[derive(Clone, Copy)]
struct Failures {
    count: u32,
    last_ms: u64,
}

impl Failures {
    fn has_expired(self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.last_ms) > RESET_AFTER_MS
    }
}

impl LoginThrottle {
    /// The delay before a client's password is checked, in milliseconds.
    pub fn wait_ms(&self, peer: &Peer, now_ms: u64) -> u64 {
        let Some(address) = address(peer) else { return 0 };
        match self.0.lock().get(&address) {
            Some(failures) if failures.count > FREE_FAILURES && !failures.has_expired(now_ms) => {
                let doubled = (failures.count - FREE_FAILURES - 1).min(10);
                MAX_DELAY_MS.min(FIRST_DELAY_MS << doubled)
            }
            _ => 0,
        }
    }

    /// Records a failed login.
    pub fn failed(&self, peer: &Peer, now_ms: u64) {
        let Some(address) = address(peer) else { return };
        let mut addresses = self.0.lock();
        if addresses.len() >= MAX_ADDRESSES && !addresses.contains_key(&address) {
            addresses.retain(|_, failures| !failures.has_expired(now_ms));
            // Per-address throttling is useless against an attacker with this many addresses.
            if addresses.len() >= MAX_ADDRESSES {
                addresses.clear();
            }
        }
        let failures = addresses.entry(address).or_insert(Failures { count: 0, last_ms: now_ms });
        if failures.has_expired(now_ms) {
            failures.count = 0;
        }
        failures.count = failures.count.saturating_add(1);
        failures.last_ms = now_ms;
    }
}

/// The part of a client's address that it cannot choose: for IPv6, the /64 network. Unix sockets
/// are exempt because file permissions control access. Loopback is exempt because all local
/// clients, including those behind a proxy, share that address.
fn address(peer: &Peer) -> Option<IpAddr> {
    if peer.transport != Transport::Tcp || peer.loopback {
        return None;
    }
    let address = peer.address.parse::<SocketAddr>().ok()?.ip().to_canonical();
    Some(match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(address) => {
            let network = u128::from(address) >> 64 << 64;
            Ipv6Addr::from(network).into()
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(address: &str) -> Peer {
        let (address, local) = (address.to_owned(), String::new());
        Peer { address, local, transport: Transport::Tcp, loopback: false }
    }

    #[test]
    fn delays_grow_per_address_and_expire() {
        let attempts = LoginThrottle::default();
        let (guessing, other) = (peer("10.0.0.1:5"), peer("10.0.0.2:5"));
        (0..FREE_FAILURES).for_each(|_| attempts.failed(&guessing, 0));
        assert_eq!(attempts.wait_ms(&guessing, 0), 0);
        let mut waits = Vec::new();
        for _ in 0..9 {
            attempts.failed(&guessing, 0);
            waits.push(attempts.wait_ms(&peer("10.0.0.1:6"), 1));
        }
        assert_eq!(waits, [10, 20, 40, 80, 160, 320, 640, 1000, 1000]);
        assert_eq!(attempts.wait_ms(&other, 1), 0);
        assert_eq!(attempts.wait_ms(&guessing, RESET_AFTER_MS + 1), 0);
        attempts.failed(&guessing, RESET_AFTER_MS + 1);
        assert_eq!(attempts.wait_ms(&guessing, RESET_AFTER_MS + 1), 0);
    }

    #[test]
    fn an_ipv6_network_is_one_address() {
        let attempts = LoginThrottle::default();
        (0..=FREE_FAILURES).for_each(|n| attempts.failed(&peer(&format!("[2001:db8::{n}]:1")), 0));
        assert!(attempts.wait_ms(&peer("[2001:db8::ffff:1]:1"), 0) > 0);
        assert_eq!(attempts.wait_ms(&peer("[2001:db8:0:1::1]:1"), 0), 0);
    }

    #[test]
    fn a_bounded_number_of_addresses_is_remembered() {
        let attempts = LoginThrottle::default();
        for n in 0..MAX_ADDRESSES as u32 + 5 {
            let address = std::net::Ipv4Addr::from(n);
            attempts.failed(&peer(&format!("{address}:1")), 0);
        }
        assert!(attempts.0.lock().len() <= MAX_ADDRESSES);
    }
}
