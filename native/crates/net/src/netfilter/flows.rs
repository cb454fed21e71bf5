//! Lists and deletes conntrack entries. Each entry keeps the NAT decision that was made for the
//! first packet of its flow.

use super::constants as nf;
use crate::netlink::attributes::Attributes;
use crate::netlink::constants::{AF_INET, NLA_F_NESTED};
use crate::netlink::message::Message;
use crate::netlink::socket::{NetlinkError, NetlinkSocket};
use std::net::{Ipv4Addr, SocketAddrV4};

/// A conntrack entry. The port is 0 for protocols without ports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Flow {
    pub protocol: u8,
    /// The original destination.
    pub to: SocketAddrV4,
    /// The address that replies, which is the destination after NAT.
    pub reply_source: SocketAddrV4,
    /// The raw reply tuple, which identifies the entry for deletion. The original tuple is not
    /// used, because a client may soon reuse its port for a new connection that must be kept.
    reply: Vec<u8>,
}

/// Lists all flows in the socket's namespace.
pub fn all(socket: &mut NetlinkSocket) -> Result<Vec<Flow>, NetlinkError> {
    socket.dump(&message(nf::IPCTNL_MSG_CT_GET), |body| {
        let attributes = Attributes::new(body.get(4..)?);
        let reply = attributes.get(nf::CTA_TUPLE_REPLY)?;
        let (protocol, _, to) = parse_tuple(attributes.nest(nf::CTA_TUPLE_ORIG)?)?;
        let (_, reply_source, _) = parse_tuple(Attributes::new(reply))?;
        Some(Flow {
            protocol,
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
            message(nf::IPCTNL_MSG_CT_DELETE)
                .attribute(nf::CTA_TUPLE_REPLY | NLA_F_NESTED, &flow.reply)
        })
        .collect();
    socket.request_all(&messages, libc::ENOENT)
}

/// Parses a tuple into protocol, source and destination.
fn parse_tuple(attributes: Attributes<'_>) -> Option<(u8, SocketAddrV4, SocketAddrV4)> {
    let ip = attributes.nest(nf::CTA_TUPLE_IP)?;
    let protocol = attributes.nest(nf::CTA_TUPLE_PROTO)?;
    let endpoint = |address, port| -> Option<SocketAddrV4> {
        let address: Ipv4Addr = ip.ipv4(address)?;
        Some(SocketAddrV4::new(address, protocol.be16(port).unwrap_or(0)))
    };
    Some((
        protocol.u8(nf::CTA_PROTO_NUM)?,
        endpoint(nf::CTA_IP_V4_SRC, nf::CTA_PROTO_SRC_PORT)?,
        endpoint(nf::CTA_IP_V4_DST, nf::CTA_PROTO_DST_PORT)?,
    ))
}

fn message(kind: u16) -> Message {
    Message::netfilter(nf::SUBSYSTEM_CONNTRACK, kind, 0, AF_INET)
}
