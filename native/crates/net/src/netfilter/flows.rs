//! Connections and UDP flows that the kernel remembers, with the changes of address that were decided at their first packet.

use super::constants as nf;
use crate::netlink::attributes::Attributes;
use crate::netlink::constants::{AF_INET, NLA_F_NESTED};
use crate::netlink::message::Message;
use crate::netlink::socket::{NetlinkError, NetlinkSocket};
use std::net::{Ipv4Addr, SocketAddrV4};

/// One flow. Protocols without ports have port 0.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Flow {
    pub protocol: u8,
    /// Where the client sent its first packet.
    pub to: SocketAddrV4,
    /// The side that answers.
    pub by: SocketAddrV4,
    /// The answer's direction in the kernel's words, by which the flow is found: a client soon takes the same port for the same service again, and
    /// that connection must stay.
    reply: Vec<u8>,
}

/// All flows of the socket's namespace.
pub fn all(socket: &mut NetlinkSocket) -> Result<Vec<Flow>, NetlinkError> {
    socket.dump(&message(nf::IPCTNL_MSG_CT_GET), |body| {
        let attributes = Attributes::new(body.get(4..)?);
        let reply = attributes.get(nf::CTA_TUPLE_REPLY)?;
        let (protocol, _, to) = tuple(attributes.nest(nf::CTA_TUPLE_ORIG)?)?;
        let (_, by, _) = tuple(Attributes::new(reply))?;
        Some(Flow {
            protocol,
            to,
            by,
            reply: reply.to_vec(),
        })
    })
}

/// Forgets flows, so that their next packet is as a first one.
pub fn forget(socket: &mut NetlinkSocket, flows: &[Flow]) -> Result<(), NetlinkError> {
    let messages: Vec<Message> = flows
        .iter()
        .map(|flow| {
            message(nf::IPCTNL_MSG_CT_DELETE)
                .attribute(nf::CTA_TUPLE_REPLY | NLA_F_NESTED, &flow.reply)
        })
        .collect();
    socket.request_all(&messages, libc::ENOENT)
}

/// Protocol, source and destination.
fn tuple(attributes: Attributes<'_>) -> Option<(u8, SocketAddrV4, SocketAddrV4)> {
    let ip = attributes.nest(nf::CTA_TUPLE_IP)?;
    let protocol = attributes.nest(nf::CTA_TUPLE_PROTO)?;
    let end = |address, port| -> Option<SocketAddrV4> {
        let address: Ipv4Addr = ip.ipv4(address)?;
        Some(SocketAddrV4::new(address, protocol.be16(port).unwrap_or(0)))
    };
    Some((
        protocol.u8(nf::CTA_PROTO_NUM)?,
        end(nf::CTA_IP_V4_SRC, nf::CTA_PROTO_SRC_PORT)?,
        end(nf::CTA_IP_V4_DST, nf::CTA_PROTO_DST_PORT)?,
    ))
}

fn message(kind: u16) -> Message {
    Message::netfilter(nf::SUBSYSTEM_CONNTRACK, kind, 0, AF_INET)
}
