//! Value types for network operations: MAC addresses, IP addresses with a prefix length, and
//! interface names.

use crate::netlink::constants::{AF_INET, AF_INET6};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6};
use std::str::FromStr;

/// The maximum length of an interface name (IFNAMSIZ without the NUL).
const INTERFACE_NAME_BYTES_MAX: usize = 15;

/// From the smallest MTU that IPv4 allows to the largest that a link accepts.
const MTU_RANGE: std::ops::RangeInclusive<u32> = 68..=65535;

/// Returns the MTU if a link accepts it.
pub fn checked_mtu(mtu: u32) -> Result<u32, String> {
    if MTU_RANGE.contains(&mtu) {
        return Ok(mtu);
    }
    Err(format!(
        "MTU {mtu} is out of range ({} to {})",
        MTU_RANGE.start(),
        MTU_RANGE.end()
    ))
}

/// An Ethernet address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Mac(pub [u8; 6]);

impl FromStr for Mac {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let mut mac = [0; 6];
        let mut parts = text.split(':');
        for byte in &mut mac {
            let part = parts.next().filter(|part| {
                part.len() == 2 && part.bytes().all(|digit| digit.is_ascii_hexdigit())
            });
            *byte = part
                .and_then(|part| u8::from_str_radix(part, 16).ok())
                .ok_or_else(|| {
                    format!("{text:?} is not a MAC address (write it as 02:42:0a:00:01:03)")
                })?;
        }
        if parts.next().is_some() {
            return Err(format!(
                "{text:?} is not a MAC address (it has more than six bytes)"
            ));
        }
        if mac[0] & 1 != 0 || mac == [0; 6] {
            return Err(format!("{text:?} is not a unicast MAC address"));
        }
        Ok(Self(mac))
    }
}

impl fmt::Display for Mac {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [a, b, c, d, e, f] = self.0;
        write!(formatter, "{a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}:{f:02x}")
    }
}

/// An IPv4 or IPv6 address, for code that is the same in both families.
pub trait Address: Copy + Ord + FromStr + fmt::Display + Into<IpAddr> {
    /// `AF_INET` or `AF_INET6`.
    const FAMILY: u8;
    const IS_IPV6: bool = Self::FAMILY == AF_INET6;
    const BITS: u8;
    const ANY: Self;
    type Socket: Copy + Eq + Into<SocketAddr>;

    /// Reads an address from the start of `bytes`.
    fn from_bytes(bytes: &[u8]) -> Option<Self>;
    fn with_port(self, port: u16) -> Self::Socket;

    fn read(text: &str) -> Result<Self, String> {
        let version = if Self::IS_IPV6 { 6 } else { 4 };
        text.parse()
            .map_err(|_| format!("{text:?} is not an IPv{version} address"))
    }

    fn read_all(texts: &[String]) -> Result<Vec<Self>, String> {
        texts.iter().map(|text| Self::read(text)).collect()
    }
}

impl Address for Ipv4Addr {
    const FAMILY: u8 = AF_INET;
    const BITS: u8 = 32;
    const ANY: Self = Self::UNSPECIFIED;
    type Socket = SocketAddrV4;

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        bytes.first_chunk::<4>().copied().map(Self::from)
    }

    fn with_port(self, port: u16) -> SocketAddrV4 {
        SocketAddrV4::new(self, port)
    }
}

impl Address for Ipv6Addr {
    const FAMILY: u8 = AF_INET6;
    const BITS: u8 = 128;
    const ANY: Self = Self::UNSPECIFIED;
    type Socket = SocketAddrV6;

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        bytes.first_chunk::<16>().copied().map(Self::from)
    }

    fn with_port(self, port: u16) -> SocketAddrV6 {
        SocketAddrV6::new(self, port, 0, 0)
    }
}

/// Returns the bytes of an address in network order.
pub fn octets(address: impl Into<IpAddr>) -> Vec<u8> {
    match address.into() {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}

/// An address with a prefix length, such as `10.0.1.3/24` or `fd00::2/64`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cidr<A = Ipv4Addr> {
    pub address: A,
    pub prefix_length: u8,
}

impl<A: Address> Cidr<A> {
    pub fn new(address: A, prefix_length: u8) -> Self {
        Self {
            address,
            prefix_length,
        }
    }

    /// Returns the single-host prefix (/32 or /128) of an address.
    pub fn single(address: A) -> Self {
        Self::new(address, A::BITS)
    }

    pub fn is_single(self) -> bool {
        self.prefix_length == A::BITS
    }
}

impl Cidr {
    /// Returns whether an address is in this network.
    pub fn contains(self, address: Ipv4Addr) -> bool {
        let shift = 32 - u32::from(self.prefix_length);
        let network = |address: Ipv4Addr| address.to_bits().checked_shr(shift);
        network(self.address) == network(address)
    }

    /// Whether the two networks have an address in common.
    pub fn overlaps(self, other: Self) -> bool {
        self.contains(other.address) || other.contains(self.address)
    }
}

impl<A: Address> FromStr for Cidr<A> {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parsed = text.split_once('/').and_then(|(address, length)| {
            let length = length.parse().ok().filter(|length| *length <= A::BITS)?;
            Some(Self::new(address.parse().ok()?, length))
        });
        let expected = if A::IS_IPV6 {
            "IPv6 address with a prefix length (write it as fd00::2/64)"
        } else {
            "IPv4 address with a prefix length (write it as 10.0.1.3/24)"
        };
        parsed.ok_or_else(|| format!("{text:?} is not an {expected}"))
    }
}

impl<A: Address> fmt::Display for Cidr<A> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.address, self.prefix_length)
    }
}

/// Parses an IPv4 or IPv6 address.
pub fn address(text: &str) -> Result<IpAddr, String> {
    if text.contains(':') {
        Ipv6Addr::read(text).map(IpAddr::from)
    } else {
        Ipv4Addr::read(text).map(IpAddr::from)
    }
}

/// Validates an interface name as the kernel does. It also rejects `%`, which the kernel would
/// treat as a template.
pub fn interface_name(text: &str) -> Result<&str, String> {
    let is_valid = !text.is_empty()
        && text.len() <= INTERFACE_NAME_BYTES_MAX
        && text != "."
        && text != ".."
        && text
            .bytes()
            .all(|byte| byte.is_ascii_graphic() && byte != b'/' && byte != b':' && byte != b'%');
    if is_valid {
        Ok(text)
    } else {
        Err(format!(
            "{text:?} is not a valid interface name (1 to {INTERFACE_NAME_BYTES_MAX} printable ASCII characters other than space, /, : and %)"
        ))
    }
}

/// Derives a MAC address from an IPv4 address: `02:42` followed by its four bytes.
pub fn derive_mac(address: Ipv4Addr) -> Mac {
    let [a, b, c, d] = address.octets();
    Mac([0x02, 0x42, a, b, c, d])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mac_addresses_are_read_strictly() {
        assert_eq!(
            "02:42:0A:00:01:ff".parse(),
            Ok(Mac([2, 0x42, 10, 0, 1, 255]))
        );
        assert_eq!(
            Mac([2, 0x42, 10, 0, 1, 255]).to_string(),
            "02:42:0a:00:01:ff"
        );
        for text in [
            "",
            "02:42",
            "02:42:0a:00:01:03:04",
            "2:42:0a:00:01:03",
            "02:42:0a:00:01:+3",
            "01:00:5e:00:00:01",
            "00:00:00:00:00:00",
        ] {
            assert!(text.parse::<Mac>().is_err(), "{text}");
        }
    }

    #[test]
    fn cidrs_are_read_strictly() {
        assert_eq!(
            "10.0.1.3/24".parse::<Cidr>().map(|cidr| cidr.to_string()),
            Ok("10.0.1.3/24".into())
        );
        for text in [
            "10.0.1.3",
            "10.0.1/24",
            "10.0.1.3/33",
            "10.0.1.3/",
            "::1/64",
            "10.0.1.3/-1",
        ] {
            assert!(text.parse::<Cidr>().is_err(), "{text}");
        }
    }

    #[test]
    fn interface_names_follow_the_kernels_rules() {
        for (name, is_valid) in [
            ("eth0", true),
            ("v0123456789abcd", true),
            ("v0123456789abcde", false),
            ("", false),
            ("a/b", false),
            ("eth%d", false),
            ("..", false),
            ("a b", false),
        ] {
            assert_eq!(interface_name(name).is_ok(), is_valid, "{name}");
        }
    }
}
