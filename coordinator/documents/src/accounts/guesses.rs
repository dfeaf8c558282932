//! Limits how many wrong tokens an address can try.
//!
//! Only distinct tokens count. A program that keeps sending a revoked token is not guessing, and locks nobody out.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};

use longshore_core::journal::Millis;
use parking_lot::Mutex;

/// The number of wrong tokens allowed per window, which is more than anybody mistypes.
const GUESSES_MAX: usize = 20;
/// The length of the rate limit's window.
pub const GUESSES_MS: Millis = 60_000;

/// The most addresses that are tracked separately, which takes about 3 MB. Further addresses share one counter.
const ADDRESSES_MAX: usize = 10_000;

/// The wrong tokens that each address has tried in its current window.
#[derive(Default)]
pub struct Guesses(Mutex<HashMap<Option<IpAddr>, Tried>>);

/// When an address's rate limit window began, and a short hash of each wrong token that it has tried since.
type Tried = (Millis, Vec<u64>);

impl Guesses {
    /// Whether an address has reached its limit of wrong tokens.
    pub fn are_used_up(&self, address: IpAddr, now: Millis) -> bool {
        let all = self.0.lock();
        let own = all.get(&Some(sender(address))).or_else(|| all.get(&None).filter(|_| all.len() >= ADDRESSES_MAX));
        own.is_some_and(|(since, wrong)| now < since + GUESSES_MS && wrong.len() >= GUESSES_MAX)
    }

    /// Records that an address has sent the wrong token with this hash.
    pub fn count(&self, address: IpAddr, token: &blake3::Hash, now: Millis) {
        let mut all = self.0.lock();
        let address = Some(sender(address));
        if all.len() >= ADDRESSES_MAX {
            all.retain(|_, (since, _)| now < *since + GUESSES_MS);
        }
        let address = address.filter(|_| all.len() < ADDRESSES_MAX || all.contains_key(&address));
        let (since, wrong) = all.entry(address).or_insert((now, Vec::new()));
        if now >= *since + GUESSES_MS {
            *since = now;
            *wrong = Vec::new();
        }
        let short = u64::from_le_bytes(*token.as_bytes().first_chunk().expect("a hash has 32 bytes"));
        if wrong.len() < GUESSES_MAX && !wrong.contains(&short) {
            wrong.push(short);
        }
    }
}

/// The address under which a client's wrong tokens are counted. An IPv6 host controls a whole /64 network, so that
/// network counts as one address.
fn sender(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_wrong_tokens_of_one_sender_count_for_a_minute() {
        let guesses = Guesses::default();
        let address = |text: &str| text.parse().unwrap();
        for number in 0..GUESSES_MAX {
            assert!(!guesses.are_used_up(address("2001:db8::1"), 0));
            guesses.count(address(&format!("2001:db8::{number}")), &blake3::hash(&number.to_le_bytes()), 0);
            guesses.count(address("192.0.2.1"), &blake3::hash(b"revoked"), 0);
        }
        let used_up = |text, now| guesses.are_used_up(address(text), now);
        assert!(used_up("2001:db8::ffff", GUESSES_MS - 1) && !used_up("2001:db8::ffff", GUESSES_MS));
        assert!(!used_up("192.0.2.1", 0) && !used_up("2001:db8:0:1::1", 0));
    }
}
