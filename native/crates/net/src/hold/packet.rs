//! Reads the addresses of a queued packet.

use crate::types::Address;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// The first packet of a TCP connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Syn {
    pub from: SocketAddr,
    pub to: SocketAddr,
}

/// Returns `None` for a packet that is truncated, is not TCP, or has IPv6 extension headers.
pub fn parse(packet: &[u8]) -> Option<Syn> {
    let first = *packet.first()?;
    let (protocol, from, to, header_bytes) = match first >> 4 {
        4 => {
            let address = |at| Ipv4Addr::from_bytes(packet.get(at..)?).map(IpAddr::from);
            let header_bytes = usize::from(first & 15) * 4;
            (*packet.get(9)?, address(12)?, address(16)?, header_bytes)
        }
        6 => {
            let address = |at| Ipv6Addr::from_bytes(packet.get(at..)?).map(IpAddr::from);
            (*packet.get(6)?, address(8)?, address(24)?, 40)
        }
        _ => return None,
    };
    let [a, b, c, d] = *packet.get(header_bytes..)?.first_chunk()?;
    (i32::from(protocol) == libc::IPPROTO_TCP).then(|| Syn {
        from: SocketAddr::new(from, u16::from_be_bytes([a, b])),
        to: SocketAddr::new(to, u16::from_be_bytes([c, d])),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_both_families_and_rejects_every_truncation() {
        let ports = [0x9c, 0x40, 0, 80];
        let ipv4 = [0x46, 0, 0, 0, 0, 0, 0, 0, 64, 6, 0, 0];
        let ipv4 = [&ipv4[..], &[10, 0, 0, 1, 10, 0, 0, 2], &[0; 4], &ports].concat();
        let [one, two] = [1, 2].map(|last| Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, last).octets());
        let ipv6 = [&[0x60, 0, 0, 0, 0, 0, 6, 64][..], &one, &two, &ports].concat();
        for (packet, from, to) in [
            (ipv4, "10.0.0.1:40000", "10.0.0.2:80"),
            (ipv6, "[fd00::1]:40000", "[fd00::2]:80"),
        ] {
            let (from, to) = (from.parse().unwrap(), to.parse().unwrap());
            assert_eq!(parse(&packet), Some(Syn { from, to }));
            assert!((0..packet.len()).all(|length| parse(&packet[..length]).is_none()));
        }
    }
}
