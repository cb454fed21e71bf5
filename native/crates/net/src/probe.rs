//! Pings out of a sandbox or this machine, to find out which packets arrive.

use crate::namespace;
use rustix::net::{AddressFamily, SocketFlags, SocketType, ipproto, socket_with};
use serde::Deserialize;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

const IP_HEADER_BYTES: usize = 20;
const ICMP_HEADER_BYTES: usize = 8;
const ECHO_REQUEST: u8 = 8;
const ECHO_REPLY: u8 = 0;
/// Pings to each target: a second one where the first had no answer.
const ROUNDS: u32 = 2;
/// Most pings of one call.
const TARGETS_MAX: usize = 10_000;
/// Longest time that a call may take.
const TIMEOUT_MS_MAX: u64 = 10_000;
const PACKET_BYTES_MAX: usize = 65_535;

/// Targets to ping from one network namespace.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Probe {
    /// None: from this machine itself.
    pub sandbox: Option<String>,
    pub targets: Vec<Target>,
    timeout_ms: u64,
}

impl Probe {
    /// The time for all of them, once the request is found to be within its limits.
    pub fn timeout(&self) -> Result<Duration, String> {
        let Self { targets, .. } = self;
        if targets.len() > TARGETS_MAX || self.timeout_ms > TIMEOUT_MS_MAX {
            return Err(format!(
                "{} targets and {} ms are over the limit of {TARGETS_MAX} and {TIMEOUT_MS_MAX}",
                targets.len(),
                self.timeout_ms
            ));
        }
        match targets
            .iter()
            .find(|target| target.bytes > PACKET_BYTES_MAX)
        {
            Some(target) => Err(format!("no packet has {} bytes", target.bytes)),
            None => Ok(Duration::from_millis(self.timeout_ms)),
        }
    }
}

/// An address to ping with packets of this size.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Target {
    pub address: Ipv4Addr,
    /// Of the whole IP packet.
    pub bytes: usize,
}

/// Whether each target answers, in the time that there is. The socket belongs to the namespace, or to the calling thread's.
pub fn ping(
    namespace: Option<&OwnedFd>,
    targets: &[Target],
    timeout: Duration,
) -> io::Result<Vec<bool>> {
    let open = || {
        let kind = (SocketType::RAW, SocketFlags::CLOEXEC, Some(ipproto::ICMP));
        Ok(socket_with(AddressFamily::INET, kind.0, kind.1, kind.2)?)
    };
    let socket = match namespace {
        Some(namespace) => namespace::inside(namespace, open)?,
        None => open()?,
    };
    // UdpSocket serves for ICMP, too: it sends datagrams to an address, and receives with a time limit.
    let socket = UdpSocket::from(socket);
    let identity = RandomState::new().hash_one(0) as u16;
    let mut answered = vec![false; targets.len()];
    for _ in 0..ROUNDS {
        for (number, target) in (0u16..).zip(targets) {
            if !answered[usize::from(number)] {
                // A packet that is too long for its way, or has none, gets no answer either.
                let _ = socket.send_to(
                    &request(identity, number, target.bytes),
                    SocketAddrV4::new(target.address, 0),
                );
            }
        }
        listen(&socket, identity, &mut answered, timeout / ROUNDS)?;
        if answered.iter().all(|answered| *answered) {
            break;
        }
    }
    Ok(answered)
}

fn listen(
    socket: &UdpSocket,
    identity: u16,
    answered: &mut [bool],
    timeout: Duration,
) -> io::Result<()> {
    let end = Instant::now() + timeout;
    let mut packet = vec![0; PACKET_BYTES_MAX];
    while answered.iter().any(|answered| !answered) {
        let left = end.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Ok(());
        }
        socket.set_read_timeout(Some(left))?;
        match socket.recv(&mut packet) {
            Ok(length) => {
                if let Some(number) = reply(&packet[..length], identity)
                    && let Some(answered) = answered.get_mut(usize::from(number))
                {
                    *answered = true;
                }
            }
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::WouldBlock
                        | io::ErrorKind::TimedOut
                        | io::ErrorKind::Interrupted
                ) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// An ICMP echo request that fills an IP packet of this length.
fn request(identity: u16, number: u16, bytes: usize) -> Vec<u8> {
    let length = bytes.saturating_sub(IP_HEADER_BYTES).max(ICMP_HEADER_BYTES);
    let mut message = vec![0; length];
    message[0] = ECHO_REQUEST;
    message[4..6].copy_from_slice(&identity.to_be_bytes());
    message[6..8].copy_from_slice(&number.to_be_bytes());
    let sum = checksum(&message);
    message[2..4].copy_from_slice(&sum.to_be_bytes());
    message
}

/// The number of the request that an IP packet answers.
fn reply(packet: &[u8], identity: u16) -> Option<u16> {
    let header = usize::from(packet.first()? & 0xf) * 4;
    let message = packet.get(header..)?;
    let field = |at: usize| Some(u16::from_be_bytes(*message.get(at..)?.first_chunk()?));
    (*message.first()? == ECHO_REPLY && field(4)? == identity).then_some(field(6)?)
}

/// The checksum of the Internet (RFC 1071).
fn checksum(message: &[u8]) -> u16 {
    let mut sum: u32 = message
        .chunks(2)
        .map(|pair| u32::from(u16::from_be_bytes([pair[0], *pair.get(1).unwrap_or(&0)])))
        .sum();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !(sum as u16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_fills_its_packet_and_its_answer_is_known() {
        for bytes in [0, 84, 85, 1450] {
            let mut message = request(0x1234, 7, bytes);
            assert_eq!(message.len(), bytes.max(28) - IP_HEADER_BYTES);
            assert_eq!(
                checksum(&message),
                0,
                "with its checksum the sum is nothing"
            );
            let packet = |message: &[u8]| [&[0x45][..], &[0; 19], message].concat();
            assert_eq!(reply(&packet(&message), 0x1234), None, "a request");
            message[0] = ECHO_REPLY;
            assert_eq!(reply(&packet(&message), 0x1234), Some(7));
            assert_eq!(reply(&packet(&message), 0x1235), None);
            assert_eq!(reply(&packet(&message)[..25], 0x1234), None, "cut short");
        }
    }
}
