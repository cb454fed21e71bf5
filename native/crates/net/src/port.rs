//! A published host port, and its encoding as an nftables key.

use crate::operations::Protocol;
use crate::types::{Address, octets};
use std::fmt;
use std::net::Ipv4Addr;

/// A port on the host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Port<A = Ipv4Addr> {
    pub protocol: Protocol,
    pub number: u16,
    /// The address that the port is published on, or `None` for all addresses.
    pub address: Option<A>,
}

impl<A: Address> Port<A> {
    /// Parses the port from the fields of an operation.
    pub fn read(protocol: Protocol, number: u16, address: Option<&str>) -> Result<Self, String> {
        let address = address.map(A::read).transpose()?;
        Ok(Self {
            protocol,
            number,
            address: address.filter(|address| *address != A::ANY),
        })
    }

    /// Returns whether a connection could match both ports.
    pub fn overlaps(&self, other: &Self) -> bool {
        let addresses_overlap = match (self.address, other.address) {
            (Some(first), Some(second)) => first == second,
            _ => true,
        };
        addresses_overlap && (self.protocol, self.number) == (other.protocol, other.number)
    }

    /// Encodes the protocol, port and optional address as an nftables key. Each is padded to whole
    /// registers.
    pub fn key(&self) -> Vec<u8> {
        let address = self.address.map(octets).unwrap_or_default();
        [sandbox_port_key(self.protocol, self.number), address].concat()
    }

    pub fn from_key(key: &[u8]) -> Option<Self> {
        let [protocol, _, _, _, high, low, _, _, address @ ..] = key else {
            return None;
        };
        Some(Self {
            protocol: Protocol::from_number(*protocol)?,
            number: u16::from_be_bytes([*high, *low]),
            address: A::from_bytes(address).filter(|address| *address != A::ANY),
        })
    }
}

impl<A: Address> fmt::Display for Port<A> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if A::IS_IPV6 {
            write!(formatter, "[{}]:", self.address.unwrap_or(A::ANY))?;
        } else if let Some(address) = self.address {
            write!(formatter, "{address}:")?;
        }
        write!(formatter, "{}/{}", self.number, self.protocol)
    }
}

/// Encodes a protocol and port as a key for a sandbox's packet filter.
pub fn sandbox_port_key(protocol: Protocol, port_number: u16) -> Vec<u8> {
    let [high, low] = port_number.to_be_bytes();
    vec![protocol.number(), 0, 0, 0, high, low, 0, 0]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn port(address: Option<&str>, number: u16) -> Port {
        Port::read(Protocol::Tcp, number, address).expect("an address")
    }

    #[test]
    fn a_wildcard_port_overlaps_with_the_same_port_on_any_address() {
        let (first, second) = (Some("127.0.0.1"), Some("10.0.0.1"));
        for (a, b, overlap) in [
            (port(None, 80), port(first, 80), true),
            (port(Some("0.0.0.0"), 80), port(first, 80), true),
            (port(first, 80), port(first, 80), true),
            (port(first, 80), port(second, 80), false),
            (port(None, 80), port(first, 81), false),
        ] {
            assert_eq!(
                (a.overlaps(&b), b.overlaps(&a)),
                (overlap, overlap),
                "{a} {b}"
            );
            assert_eq!(Port::from_key(&a.key()), Some(a));
        }
    }
}
