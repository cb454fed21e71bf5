//! The configuration of a WireGuard interface, which is the same for the kernel and for wireguard-go.

use super::{kernel, userspace};
use crate::error::SandboxError;
use crate::link::Link;
use serde::{Deserialize, Serialize};
use std::net::{Ipv4Addr, SocketAddr};

/// Keeps the mappings of NAT routers open while no daemon sends pings.
pub const KEEPALIVE_SECONDS: u16 = 25;

/// A private or public key, which is hexadecimal in JSON.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(try_from = "String", into = "String")]
pub struct Key(pub [u8; 32]);

impl TryFrom<String> for Key {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let digits: Option<Vec<u32>> = text.chars().map(|digit| digit.to_digit(16)).collect();
        let digits = digits.filter(|digits| digits.len() == 64);
        let digits = digits.ok_or("a key must have 64 hexadecimal digits")?;
        Ok(Self(std::array::from_fn(|index| {
            (digits[2 * index] * 16 + digits[2 * index + 1]) as u8
        })))
    }
}

impl From<Key> for String {
    fn from(key: Key) -> Self {
        key.0.iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

/// An IPv4 address and a prefix length.
pub type Prefix = (Ipv4Addr, u8);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PeerChange {
    pub key: Key,
    /// Replaces the peer's allowed addresses. `None` removes the peer.
    pub allowed: Option<Vec<Prefix>>,
    pub endpoint: Option<SocketAddr>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PeerState {
    pub key: Key,
    pub allowed: Vec<Prefix>,
    pub endpoint: Option<SocketAddr>,
    pub received_bytes: u64,
    pub sent_bytes: u64,
}

impl PeerState {
    pub fn new(key: Key) -> Self {
        Self {
            key,
            allowed: Vec::new(),
            endpoint: None,
            received_bytes: 0,
            sent_bytes: 0,
        }
    }
}

pub struct Change<'a> {
    /// The private key and the UDP port.
    pub identity: Option<(&'a Key, u16)>,
    /// Applied in order.
    pub peers: &'a [PeerChange],
}

pub fn is_kernel(link: &Link) -> bool {
    link.kind == "wireguard"
}

pub fn change(link: &Link, change: &Change<'_>) -> Result<(), SandboxError> {
    if is_kernel(link) {
        Ok(kernel::change(link.index, change)?)
    } else {
        Ok(userspace::change(&link.name, change)?)
    }
}

pub fn peers(link: &Link) -> Result<Vec<PeerState>, SandboxError> {
    if is_kernel(link) {
        Ok(kernel::peers(link.index)?)
    } else {
        Ok(userspace::peers(&link.name)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_64_hexadecimal_digits() {
        let text = "0f".repeat(31) + "a0";
        let key = Key::try_from(text.clone()).unwrap();
        assert_eq!((key.0[0], key.0[31]), (15, 160));
        assert_eq!(String::from(key), text);
        for text in ["", "0f", &"g".repeat(64), &"0".repeat(66), &"é".repeat(32)] {
            assert!(Key::try_from(text.to_owned()).is_err(), "{text}");
        }
    }
}
