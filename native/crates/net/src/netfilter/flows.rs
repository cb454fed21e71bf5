//! Lists and deletes conntrack entries. Each entry keeps the NAT decision that was made for the
//! first packet of its flow.

use super::constants as nf;
use crate::netlink::attributes::Attributes;
use crate::netlink::constants::{AF_INET, AF_INET6, NLA_F_NESTED};
use crate::netlink::message::Message;
use crate::netlink::socket::{NetlinkError, NetlinkSocket};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

const ALL_FAMILIES: u8 = 0;
/// From TCP_CONNTRACK_SYN_SENT to TCP_CONNTRACK_CLOSE_WAIT.
const OPEN_TCP_STATES: std::ops::RangeInclusive<u8> = 1..=5;

/// A conntrack entry. The port is 0 for protocols without ports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Flow {
    pub protocol: u8,
    /// The original source and destination.
    pub from: SocketAddr,
    pub to: SocketAddr,
    /// The address that replies, which is the destination after NAT.
    pub reply_source: SocketAddr,
    /// Distinguishes the entry from an earlier one with the same addresses.
    pub id: u32,
    /// True for a TCP connection that is being opened, or is open in at least one direction.
    pub is_open: bool,
    /// The raw reply tuple, which identifies the entry for deletion. The original tuple is not
    /// used, because a client may soon reuse its port for a new connection that must be kept.
    reply: Vec<u8>,
}

impl Flow {
    /// Returns a flow with the ID 1.
    #[cfg(test)]
    pub fn for_test(
        protocol: u8,
        [from, to, reply_source]: [SocketAddr; 3],
        is_open: bool,
    ) -> Self {
        Self {
            protocol,
            from,
            to,
            reply_source,
            id: 1,
            is_open,
            reply: Vec::new(),
        }
    }

    /// Returns the addresses of both ends, before and after destination NAT.
    pub fn addresses(&self) -> [IpAddr; 3] {
        [self.from, self.to, self.reply_source].map(|end| end.ip())
    }
}

/// Lists all IPv4 and IPv6 flows in the socket's namespace.
pub fn all(socket: &mut NetlinkSocket) -> Result<Vec<Flow>, NetlinkError> {
    socket.dump(&message(nf::IPCTNL_MSG_CT_GET, ALL_FAMILIES), |body| {
        let attributes = Attributes::new(body.get(4..)?);
        let reply = attributes.get(nf::CTA_TUPLE_REPLY)?;
        let (protocol, from, to) = parse_tuple(attributes.nest(nf::CTA_TUPLE_ORIG)?)?;
        let (_, reply_source, _) = parse_tuple(Attributes::new(reply))?;
        let details = attributes.nest(nf::CTA_PROTOINFO);
        let tcp = details.and_then(|details| details.nest(nf::CTA_PROTOINFO_TCP));
        let state = tcp.and_then(|tcp| tcp.u8(nf::CTA_PROTOINFO_TCP_STATE));
        Some(Flow {
            id: attributes.u32(nf::CTA_ID).unwrap_or(0),
            is_open: state.is_some_and(|state| OPEN_TCP_STATES.contains(&state)),
            protocol,
            from,
            to,
            reply_source,
            reply: reply.to_vec(),
        })
    })
}

/// Deletes flows, so that their next packet is treated as a new connection.
pub fn delete_flows(socket: &mut NetlinkSocket, flows: &[Flow]) -> Result<(), NetlinkError> {
    let messages: Vec<Message> = flows
        .iter()
        .map(|flow| {
            let family = if flow.to.is_ipv4() { AF_INET } else { AF_INET6 };
            message(nf::IPCTNL_MSG_CT_DELETE, family)
                .attribute(nf::CTA_TUPLE_REPLY | NLA_F_NESTED, &flow.reply)
        })
        .collect();
    socket.request_all(&messages, libc::ENOENT)
}

/// Deletes the flows that start or end at these addresses, without listing all flows, which is some
/// 40 times slower. Returns false if the kernel cannot, as before Linux 6.12. It rejects the
/// incomplete tuple then.
pub fn flush_addresses(socket: &mut NetlinkSocket, addresses: &[Ipv4Addr]) -> bool {
    /// With version 0, the kernel ignores the family.
    const HEADER: [u8; 4] = [AF_INET, 1, 0, 0];
    let directions = [
        (nf::CTA_TUPLE_ORIG, nf::CTA_FILTER_ORIG_FLAGS),
        (nf::CTA_TUPLE_REPLY, nf::CTA_FILTER_REPLY_FLAGS),
    ];
    let kind = nf::SUBSYSTEM_CONNTRACK << 8 | nf::IPCTNL_MSG_CT_DELETE;
    addresses.iter().all(|address| {
        let source = |ip: Message| ip.attribute(nf::CTA_IP_V4_SRC, &address.octets());
        directions.into_iter().all(|(tuple, flags)| {
            let request = Message::new(kind, 0, &HEADER)
                .nest(tuple, |tuple| tuple.nest(nf::CTA_TUPLE_IP, source))
                .nest(nf::CTA_FILTER, |filter| {
                    filter.u32(flags, nf::CTA_FILTER_FLAG_IP_SRC)
                });
            socket.request(&request).is_ok()
        })
    })
}

/// Parses a tuple into protocol, source and destination.
fn parse_tuple(attributes: Attributes<'_>) -> Option<(u8, SocketAddr, SocketAddr)> {
    let ip = attributes.nest(nf::CTA_TUPLE_IP)?;
    let protocol = attributes.nest(nf::CTA_TUPLE_PROTO)?;
    let endpoint = |ipv4, ipv6, port| -> Option<SocketAddr> {
        let address = match ip.ipv4(ipv4) {
            Some(address) => IpAddr::from(address),
            None => IpAddr::from(*ip.get(ipv6)?.first_chunk::<16>()?),
        };
        Some(SocketAddr::new(address, protocol.be16(port).unwrap_or(0)))
    };
    Some((
        protocol.u8(nf::CTA_PROTO_NUM)?,
        endpoint(nf::CTA_IP_V4_SRC, nf::CTA_IP_V6_SRC, nf::CTA_PROTO_SRC_PORT)?,
        endpoint(nf::CTA_IP_V4_DST, nf::CTA_IP_V6_DST, nf::CTA_PROTO_DST_PORT)?,
    ))
}

fn message(kind: u16, family: u8) -> Message {
    Message::netfilter(nf::SUBSYSTEM_CONNTRACK, kind, 0, family)
}
