//! The kernel's packet queue (NFQUEUE) of one sandbox. The packets stay in the kernel, which drops
//! them when the socket closes.

use super::packet::{self, Syn};
use crate::error::SandboxError;
use crate::namespace;
use crate::netfilter::constants::{NF_ACCEPT, NF_DROP};
use crate::netlink::attributes::Attributes;
use crate::netlink::message::{Message, netfilter_header};
use crate::netlink::socket::NetlinkSocket;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// Queue numbers are local to a namespace.
pub const NUMBER: u16 = 0;
/// The kernel drops the packets of a sandbox beyond this many.
const PACKETS_MAX: u32 = 16_384;
/// The longest IPv4 header and the ports.
const COPIED_BYTES: u32 = 64;

// From linux/netfilter/nfnetlink_queue.h.
const SUBSYSTEM_QUEUE: u16 = 3;
const MSG_PACKET: u16 = 0;
const MSG_VERDICT: u16 = 1;
const MSG_CONFIG: u16 = 2;
const NFQA_PACKET_HDR: u16 = 1;
const NFQA_VERDICT_HDR: u16 = 2;
const NFQA_PAYLOAD: u16 = 10;
const NFQA_CFG_CMD: u16 = 1;
const NFQA_CFG_PARAMS: u16 = 2;
const NFQA_CFG_QUEUE_MAXLEN: u16 = 3;
const CMD_BIND: [u8; 4] = [1, 0, 0, 0];
const COPY_PACKET: u8 = 2;

/// What happens to the packet with an ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    Release(u32),
    Drop(u32),
}

pub struct Queue {
    socket: NetlinkSocket,
}

impl Queue {
    pub fn open(sandbox: &OwnedFd) -> Result<Self, SandboxError> {
        let mut socket = namespace::inside(sandbox, NetlinkSocket::open_netfilter)?;
        let parameters = [&COPIED_BYTES.to_be_bytes()[..], &[COPY_PACKET]].concat();
        let bind = message(MSG_CONFIG)
            .attribute(NFQA_CFG_CMD, &CMD_BIND)
            .attribute(NFQA_CFG_PARAMS, &parameters)
            .be32(NFQA_CFG_QUEUE_MAXLEN, PACKETS_MAX);
        socket.request(&bind).map_err(|error| {
            SandboxError::Missing(format!(
                "the kernel cannot queue packets: {error}; load the module nfnetlink_queue"
            ))
        })?;
        rustix::io::ioctl_fionbio(&socket, true).map_err(io::Error::from)?;
        Ok(Self { socket })
    }

    /// Returns the IDs and the addresses of the packets that have arrived. The kernel has dropped any
    /// that it could not announce.
    pub fn receive(&mut self) -> io::Result<Vec<(u32, Option<Syn>)>> {
        let mut packets = Vec::new();
        let read = |body: &[u8]| {
            let attributes = Attributes::new(body.get(4..)?);
            let id = u32::from_be_bytes(*attributes.get(NFQA_PACKET_HDR)?.first_chunk()?);
            Some((id, attributes.get(NFQA_PAYLOAD).and_then(packet::parse)))
        };
        self.socket.drain(|kind, _, body| {
            if kind == SUBSYSTEM_QUEUE << 8 | MSG_PACKET {
                packets.extend(read(body));
            }
        })?;
        Ok(packets)
    }

    pub fn send(&mut self, verdicts: &[Verdict]) -> io::Result<()> {
        let to_message = |verdict: &Verdict| {
            let (code, id) = match *verdict {
                Verdict::Release(id) => (NF_ACCEPT, id),
                Verdict::Drop(id) => (NF_DROP, id),
            };
            let header = [code.to_be_bytes(), id.to_be_bytes()].concat();
            message(MSG_VERDICT).attribute(NFQA_VERDICT_HDR, &header)
        };
        let messages: Vec<Message> = verdicts.iter().map(to_message).collect();
        self.socket.send_all(&messages)
    }
}

impl AsFd for Queue {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

fn message(kind: u16) -> Message {
    Message::new(SUBSYSTEM_QUEUE << 8 | kind, 0, &netfilter_header(0, NUMBER))
}
