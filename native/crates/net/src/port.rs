//! A port of this machine, and how the packet filter knows it.

use crate::operations::Protocol;
use crate::types::{Address, octets};
use std::fmt;
use std::net::Ipv4Addr;

/// A port of this machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Port<A = Ipv4Addr> {
    pub protocol: Protocol,
    pub number: u16,
    /// The one address that it is open on; None: every one.
    pub address: Option<A>,
}

impl<A: Address> Port<A> {
    /// The port that an operation names.
    pub fn read(protocol: Protocol, number: u16, address: Option<&str>) -> Result<Self, String> {
        let address = address.map(A::read).transpose()?;
        Ok(Self {
            protocol,
            number,
            address: address.filter(|address| *address != A::ANY),
        })
    }

    /// Whether a connection could be meant for either.
    pub fn overlaps(&self, other: &Self) -> bool {
        let one_address = match (self.address, other.address) {
            (Some(one), Some(two)) => one == two,
            _ => true,
        };
        one_address && (self.protocol, self.number) == (other.protocol, other.number)
    }

    /// Protocol, port and address, if it has one, as the packet filter compares them: each fills whole registers.
    pub fn key(&self) -> Vec<u8> {
        let address = self.address.map(octets).unwrap_or_default();
        [inner_key(self.protocol, self.number), address].concat()
    }

    pub fn of_key(key: &[u8]) -> Option<Self> {
        let [protocol, _, _, _, high, low, _, _, address @ ..] = key else {
            return None;
        };
        Some(Self {
            protocol: Protocol::of_number(*protocol)?,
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

/// Protocol and port as a sandbox's packet filter compares them.
pub fn inner_key(protocol: Protocol, inner: u16) -> Vec<u8> {
    let [high, low] = inner.to_be_bytes();
    vec![protocol.number(), 0, 0, 0, high, low, 0, 0]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn port(address: Option<&str>, number: u16) -> Port {
        Port::read(Protocol::Tcp, number, address).expect("an address")
    }

    #[test]
    fn a_port_of_every_address_overlaps_with_that_of_each() {
        let (one, two) = (Some("127.0.0.1"), Some("10.0.0.1"));
        for (a, b, overlap) in [
            (port(None, 80), port(one, 80), true),
            (port(Some("0.0.0.0"), 80), port(one, 80), true),
            (port(one, 80), port(one, 80), true),
            (port(one, 80), port(two, 80), false),
            (port(None, 80), port(one, 81), false),
        ] {
            assert_eq!(
                (a.overlaps(&b), b.overlaps(&a)),
                (overlap, overlap),
                "{a} {b}"
            );
            assert_eq!(Port::of_key(&a.key()), Some(a));
        }
    }
}
