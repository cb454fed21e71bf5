//! A subnet of either address family, for matching the sources of connections.

use crate::types::{Cidr, octets};
use serde::Deserialize;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Subnet {
    address: IpAddr,
    prefix_length: u8,
}

impl TryFrom<String> for Subnet {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let (address, prefix_length) = if text.contains(':') {
            let cidr: Cidr<Ipv6Addr> = text.parse()?;
            (cidr.address.into(), cidr.prefix_length)
        } else {
            let cidr: Cidr<Ipv4Addr> = text.parse()?;
            (cidr.address.into(), cidr.prefix_length)
        };
        Ok(Self {
            address,
            prefix_length,
        })
    }
}

impl Subnet {
    pub fn contains(&self, address: IpAddr) -> bool {
        let prefix = |address: IpAddr| {
            let mut bytes = octets(address);
            bytes.resize(16, 0);
            let bits = u128::from_be_bytes(bytes.try_into().expect("resized above"));
            bits.checked_shr(128 - u32::from(self.prefix_length))
        };
        address.is_ipv4() == self.address.is_ipv4() && prefix(address) == prefix(self.address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contains_only_addresses_of_its_family_and_prefix() {
        for (subnet, address, expected) in [
            ("10.1.0.0/17", "10.1.127.255", true),
            ("10.1.0.0/17", "10.1.128.0", false),
            ("10.1.2.3/32", "10.1.2.3", true),
            ("0.0.0.0/0", "192.0.2.1", true),
            ("0.0.0.0/0", "fd00::1", false),
            ("fd00::/64", "fd00::1", true),
            ("fd00::1/128", "fd00::2", false),
        ] {
            let parsed = Subnet::try_from(subnet.to_owned()).unwrap();
            let found = parsed.contains(address.parse().unwrap());
            assert_eq!(found, expected, "{address} in {subnet}");
        }
    }
}
