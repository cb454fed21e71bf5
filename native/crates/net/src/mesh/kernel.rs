//! Configures the kernel's WireGuard over generic netlink (linux/wireguard.h).

use super::wireguard::{Change, KEEPALIVE_SECONDS, Key, PeerChange, PeerState};
use crate::netlink::attributes::Attributes;
use crate::netlink::constants::{AF_INET, AF_INET6};
use crate::netlink::message::Message;
use crate::netlink::socket::{NetlinkError, NetlinkSocket};
use std::io;
use std::net::{IpAddr, SocketAddr};

const GENL_ID_CTRL: u16 = 0x10;
const CTRL_CMD_GETFAMILY: u8 = 3;
const CTRL_ATTR_FAMILY_ID: u16 = 1;
const CTRL_ATTR_FAMILY_NAME: u16 = 2;
/// The size of `struct genlmsghdr`.
const FIXED_BYTES: usize = 4;

const WG_CMD_GET_DEVICE: u8 = 0;
const WG_CMD_SET_DEVICE: u8 = 1;
const WGDEVICE_A_IFINDEX: u16 = 1;
const WGDEVICE_A_PRIVATE_KEY: u16 = 3;
const WGDEVICE_A_LISTEN_PORT: u16 = 6;
const WGDEVICE_A_PEERS: u16 = 8;
const WGPEER_A_PUBLIC_KEY: u16 = 1;
const WGPEER_A_FLAGS: u16 = 3;
const WGPEER_A_ENDPOINT: u16 = 4;
const WGPEER_A_PERSISTENT_KEEPALIVE_INTERVAL: u16 = 5;
const WGPEER_A_RX_BYTES: u16 = 7;
const WGPEER_A_TX_BYTES: u16 = 8;
const WGPEER_A_ALLOWEDIPS: u16 = 9;
const WGPEER_F_REMOVE_ME: u32 = 1;
const WGPEER_F_REPLACE_ALLOWEDIPS: u32 = 2;
const WGALLOWEDIP_A_FAMILY: u16 = 1;
const WGALLOWEDIP_A_IPADDR: u16 = 2;
const WGALLOWEDIP_A_CIDR_MASK: u16 = 3;
/// The number of peers in one message, because an attribute is limited to 64 KiB.
const PEERS_PER_MESSAGE: usize = 100;

pub fn change(index: u32, change: &Change<'_>) -> Result<(), NetlinkError> {
    let (mut socket, family) = open()?;
    let set = || request(family, WG_CMD_SET_DEVICE).u32(WGDEVICE_A_IFINDEX, index);
    if let Some((key, port)) = change.identity {
        let message = set().attribute(WGDEVICE_A_PRIVATE_KEY, &key.0);
        socket.request(&message.attribute(WGDEVICE_A_LISTEN_PORT, &port.to_ne_bytes()))?;
    }
    for peers in change.peers.chunks(PEERS_PER_MESSAGE) {
        socket.request(&set().nest(WGDEVICE_A_PEERS, |list| peers.iter().fold(list, add_peer)))?;
    }
    Ok(())
}

pub fn peers(index: u32) -> Result<Vec<PeerState>, NetlinkError> {
    let (mut socket, family) = open()?;
    let message = request(family, WG_CMD_GET_DEVICE).u32(WGDEVICE_A_IFINDEX, index);
    let lists = socket.dump(&message, |body| {
        let list = Attributes::new(body.get(FIXED_BYTES..)?).nest(WGDEVICE_A_PEERS)?;
        let read = |(_, peer)| read_peer(Attributes::new(peer));
        Some(list.iter().filter_map(read).collect::<Vec<_>>())
    })?;
    let mut peers: Vec<PeerState> = Vec::new();
    for peer in lists.into_iter().flatten() {
        match peers.last_mut() {
            // A peer that does not fit into one message continues in the next.
            Some(last) if last.key == peer.key => last.allowed.extend(peer.allowed),
            _ => peers.push(peer),
        }
    }
    Ok(peers)
}

/// Returns a socket and the number of WireGuard's family, which changes when its module is reloaded.
fn open() -> Result<(NetlinkSocket, u16), NetlinkError> {
    let mut socket = NetlinkSocket::open_generic()?;
    let lookup = request(GENL_ID_CTRL, CTRL_CMD_GETFAMILY);
    let body = socket.get(&lookup.string(CTRL_ATTR_FAMILY_NAME, "wireguard"))?;
    let attributes = Attributes::new(body.get(FIXED_BYTES..).unwrap_or_default());
    let family = attributes.get(CTRL_ATTR_FAMILY_ID);
    let family = family.and_then(|bytes| bytes.first_chunk().copied());
    let family = family.ok_or_else(|| io::Error::other("the kernel named no netlink family"))?;
    Ok((socket, u16::from_ne_bytes(family)))
}

fn request(family: u16, command: u8) -> Message {
    const VERSION: u8 = 1;
    Message::new(family, 0, &[command, VERSION, 0, 0])
}

fn add_peer(list: Message, peer: &PeerChange) -> Message {
    list.nest(0, |item| {
        let item = item.attribute(WGPEER_A_PUBLIC_KEY, &peer.key.0);
        let Some(allowed) = &peer.allowed else {
            return item.u32(WGPEER_A_FLAGS, WGPEER_F_REMOVE_ME);
        };
        let item = match peer.endpoint {
            Some(endpoint) => item.attribute(WGPEER_A_ENDPOINT, &encode_endpoint(endpoint)),
            None => item,
        };
        let keepalive = KEEPALIVE_SECONDS.to_ne_bytes();
        item.u32(WGPEER_A_FLAGS, WGPEER_F_REPLACE_ALLOWEDIPS)
            .attribute(WGPEER_A_PERSISTENT_KEEPALIVE_INTERVAL, &keepalive)
            .nest(WGPEER_A_ALLOWEDIPS, |list| {
                allowed.iter().fold(list, |list, (address, length)| {
                    list.nest(0, |prefix| {
                        prefix
                            .attribute(WGALLOWEDIP_A_FAMILY, &u16::from(AF_INET).to_ne_bytes())
                            .attribute(WGALLOWEDIP_A_IPADDR, &address.octets())
                            .u8(WGALLOWEDIP_A_CIDR_MASK, *length)
                    })
                })
            })
    })
}

fn read_peer(peer: Attributes<'_>) -> Option<PeerState> {
    let count = |kind| Some(u64::from_ne_bytes(*peer.get(kind)?.first_chunk()?));
    let prefixes = peer.nest(WGPEER_A_ALLOWEDIPS).into_iter();
    let allowed = prefixes.flat_map(Attributes::iter).filter_map(|(_, item)| {
        let item = Attributes::new(item);
        let length = item.u8(WGALLOWEDIP_A_CIDR_MASK)?;
        Some((item.ipv4(WGALLOWEDIP_A_IPADDR)?, length))
    });
    Some(PeerState {
        key: Key(peer.get(WGPEER_A_PUBLIC_KEY)?.try_into().ok()?),
        allowed: allowed.collect(),
        endpoint: peer.get(WGPEER_A_ENDPOINT).and_then(decode_endpoint),
        received_bytes: count(WGPEER_A_RX_BYTES).unwrap_or(0),
        sent_bytes: count(WGPEER_A_TX_BYTES).unwrap_or(0),
    })
}

/// Encodes a `struct sockaddr_in` or a `struct sockaddr_in6`.
fn encode_endpoint(endpoint: SocketAddr) -> Vec<u8> {
    let (family, rest) = match endpoint.ip() {
        IpAddr::V4(ip) => (AF_INET, [&ip.octets()[..], &[0; 8]].concat()),
        IpAddr::V6(ip) => (AF_INET6, [&[0; 4][..], &ip.octets(), &[0; 4]].concat()),
    };
    let (family, port) = (u16::from(family), endpoint.port());
    [&family.to_ne_bytes()[..], &port.to_be_bytes(), &rest].concat()
}

fn decode_endpoint(bytes: &[u8]) -> Option<SocketAddr> {
    let (&[a, b, c, d], rest) = bytes.split_first_chunk()?;
    let ip = if u16::from_ne_bytes([a, b]) == u16::from(AF_INET) {
        IpAddr::from(*rest.first_chunk::<4>()?)
    } else {
        IpAddr::from(*rest.get(4..)?.first_chunk::<16>()?)
    };
    Some(SocketAddr::new(ip, u16::from_be_bytes([c, d])))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::netlink::message::HEADER_BYTES;

    #[test]
    fn a_peer_is_read_as_it_was_written() {
        for (endpoint, size) in [("192.0.2.7:2377", 16), ("[2001:db8::7]:40000", 28)] {
            let endpoint: SocketAddr = endpoint.parse().unwrap();
            assert_eq!(encode_endpoint(endpoint).len(), size);
            let allowed = vec![([247, 0, 0, 3].into(), 32), ([247, 0, 16, 0].into(), 20)];
            let change = PeerChange {
                key: Key([7; 32]),
                allowed: Some(allowed.clone()),
                endpoint: Some(endpoint),
            };
            let mut bytes = Vec::new();
            add_peer(Message::new(0, 0, &[]), &change).write(&mut bytes, 0, 0);
            let item = Attributes::new(&bytes[HEADER_BYTES..]).nest(0).unwrap();
            let peer = read_peer(item).unwrap();
            assert_eq!(peer.key.0, [7; 32]);
            assert_eq!((peer.allowed, peer.endpoint), (allowed, Some(endpoint)));
        }
    }
}
