//! Sends pings without waiting, and collects their replies later. The other node's kernel answers
//! them, so a path stays up while that node's daemon is stopped.

use crate::probe::checksum;
use rustix::net::{AddressFamily, SocketFlags, SocketType, ipproto, socket_with, sockopt};
use serde::{Deserialize, Serialize};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::AsRawFd;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const IP_HEADER_BYTES: usize = 20;
/// The ICMP header and the time of sending.
const MESSAGE_BYTES_MIN: usize = 16;
const ECHO_REQUEST: u8 = 8;
const ECHO_REPLY: u8 = 0;
const ICMP_FILTER: i32 = 1;
const SIOCGSTAMPNS: u32 = 0x8907;
const BUFFER_BYTES: usize = 4 * 1024 * 1024;
/// The maximum number of packets that one call reads.
const PACKETS_MAX: usize = 20_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Ping {
    address: Ipv4Addr,
    /// The size of the whole IP packet.
    bytes: u16,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Reply {
    address: Ipv4Addr,
    bytes: u16,
    round_trip_us: u64,
}

pub struct Pings {
    /// A raw socket, of which only `send_to` and `recv` are used.
    socket: UdpSocket,
    identifier: u16,
}

impl Pings {
    pub fn open() -> io::Result<Self> {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let icmp = Some(ipproto::ICMP);
        let socket = socket_with(AddressFamily::INET, SocketType::RAW, flags, icmp)?;
        sockopt::set_socket_recv_buffer_size_force(&socket, BUFFER_BYTES)?;
        sockopt::set_socket_send_buffer_size_force(&socket, BUFFER_BYTES)?;
        let pings = Self {
            socket: socket.into(),
            identifier: RandomState::new().hash_one(0) as u16,
        };
        pings.set_option(libc::SOL_RAW, ICMP_FILTER, !(1 << ECHO_REPLY))?;
        // Ignores the MTU of the route, which is the result of an earlier measurement.
        pings.set_option(libc::SOL_IP, libc::IP_MTU_DISCOVER, libc::IP_PMTUDISC_PROBE)?;
        // The first request for a time stamp switches them on.
        pings.last_arrival();
        Ok(pings)
    }

    pub fn send(&self, pings: &[Ping]) {
        for ping in pings {
            let message = request(self.identifier, ping.bytes, now());
            // A packet that is too large or has no route counts as unanswered.
            let _ = self.socket.send_to(&message, (ping.address, 0));
        }
    }

    pub fn receive(&self) -> Vec<Reply> {
        let mut packet = [0; 128];
        let mut replies = Vec::new();
        for _ in 0..PACKETS_MAX {
            let Ok(length) = self.socket.recv(&mut packet) else {
                break;
            };
            let arrival = self.last_arrival().unwrap_or_else(now);
            replies.extend(parse_reply(&packet[..length], self.identifier, arrival));
        }
        replies
    }

    /// Returns when the kernel received the packet that was read last.
    fn last_arrival(&self) -> Option<Duration> {
        let mut time = libc::timespec::default();
        // SAFETY: this request writes one `timespec`, which outlives the call.
        let result =
            unsafe { libc::ioctl(self.socket.as_raw_fd(), SIOCGSTAMPNS as _, &raw mut time) };
        let nanoseconds = time.tv_nsec.try_into().ok()?;
        (result == 0).then_some(Duration::new(time.tv_sec.try_into().ok()?, nanoseconds))
    }

    fn set_option(&self, level: i32, name: i32, value: i32) -> io::Result<()> {
        let (fd, bytes) = (self.socket.as_raw_fd(), size_of::<i32>() as libc::socklen_t);
        // SAFETY: the value outlives the call, and `bytes` is its size.
        if unsafe { libc::setsockopt(fd, level, name, (&raw const value).cast(), bytes) } < 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(())
    }
}

/// The kernel's time stamps use the wall clock.
fn now() -> Duration {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.unwrap_or_default()
}

/// The sequence number holds the packet's size, because a reply can arrive in fragments.
fn request(identifier: u16, bytes: u16, now: Duration) -> Vec<u8> {
    let length = usize::from(bytes).saturating_sub(IP_HEADER_BYTES);
    let mut message = vec![0; length.max(MESSAGE_BYTES_MIN)];
    message[0] = ECHO_REQUEST;
    message[4..6].copy_from_slice(&identifier.to_be_bytes());
    message[6..8].copy_from_slice(&bytes.to_be_bytes());
    message[8..16].copy_from_slice(&(now.as_micros() as u64).to_be_bytes());
    let sum = checksum(&message);
    message[2..4].copy_from_slice(&sum.to_be_bytes());
    message
}

fn parse_reply(packet: &[u8], identifier: u16, arrival: Duration) -> Option<Reply> {
    let message = packet.get(usize::from(packet.first()? & 0xf) * 4..)?;
    let field = |offset: usize| Some(u16::from_be_bytes(*message.get(offset..)?.first_chunk()?));
    let sent_us = u64::from_be_bytes(*message.get(8..)?.first_chunk()?);
    (message[0] == ECHO_REPLY && field(4)? == identifier).then_some(Reply {
        address: Ipv4Addr::from(*packet.get(12..)?.first_chunk::<4>()?),
        bytes: field(6)?,
        round_trip_us: (arrival.as_micros() as u64).saturating_sub(sent_us),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_tells_its_sender_its_size_and_its_round_trip() {
        let mut message = request(7, 1420, Duration::from_secs(5));
        assert_eq!((message.len(), checksum(&message)), (1400, 0));
        let header = [&[0x45][..], &[0; 11], &[247, 0, 16, 2], &[0; 4]].concat();
        let parse = |message: &[u8], identifier| {
            let packet = [&header, message].concat();
            parse_reply(&packet, identifier, Duration::from_millis(5_030))
        };
        assert_eq!(parse(&message, 7), None, "a request");
        message[0] = ECHO_REPLY;
        let reply = Reply {
            address: [247, 0, 16, 2].into(),
            bytes: 1420,
            round_trip_us: 30_000,
        };
        assert_eq!(parse(&message, 7), Some(reply));
        assert_eq!(parse(&message, 8), None, "another program's reply");
        assert_eq!(parse(&message[..12], 7), None, "truncated");
    }
}
