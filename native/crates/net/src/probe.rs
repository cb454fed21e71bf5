//! Sends pings from a sandbox or the host to test connectivity.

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
/// The number of attempts per target. Only targets that did not reply are retried.
const ATTEMPTS: u32 = 2;
/// The maximum number of targets in one call.
const TARGETS_MAX: usize = 10_000;
/// The maximum timeout of one call.
const TIMEOUT_MS_MAX: u64 = 10_000;
const PACKET_BYTES_MAX: usize = 65_535;

/// Targets to ping from one network namespace.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Probe {
    /// The sandbox to ping from, or `None` for the host.
    pub sandbox: Option<String>,
    pub targets: Vec<Target>,
    timeout_ms: u64,
}

impl Probe {
    /// Validates the request against the limits, and returns its total timeout.
    pub fn timeout(&self) -> Result<Duration, String> {
        let Self { targets, .. } = self;
        if targets.len() > TARGETS_MAX || self.timeout_ms > TIMEOUT_MS_MAX {
            return Err(format!(
                "the request has {} targets and a timeout of {} ms, but at most {TARGETS_MAX} targets and {TIMEOUT_MS_MAX} ms are allowed",
                targets.len(),
                self.timeout_ms
            ));
        }
        match targets
            .iter()
            .find(|target| target.bytes > PACKET_BYTES_MAX)
        {
            Some(target) => Err(format!(
                "a packet size of {} bytes exceeds the IP maximum",
                target.bytes
            )),
            None => Ok(Duration::from_millis(self.timeout_ms)),
        }
    }
}

/// An address to ping, and the packet size to use.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Target {
    pub address: Ipv4Addr,
    /// The size of the whole IP packet.
    pub bytes: usize,
}

/// Returns whether each target replies within `timeout`. Pings are sent from `namespace`, or from
/// the calling thread's namespace if it is `None`.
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
    // `UdpSocket` also works for a raw ICMP socket, since only `send_to`, `recv` and the read
    // timeout are needed.
    let socket = UdpSocket::from(socket);
    let identifier = RandomState::new().hash_one(0) as u16;
    let mut answered = vec![false; targets.len()];
    for _ in 0..ATTEMPTS {
        for (sequence, target) in (0u16..).zip(targets) {
            if !answered[usize::from(sequence)] {
                // A packet that is too large or has no route simply counts as unanswered.
                let _ = socket.send_to(
                    &request(identifier, sequence, target.bytes),
                    SocketAddrV4::new(target.address, 0),
                );
            }
        }
        collect_replies(&socket, identifier, &mut answered, timeout / ATTEMPTS)?;
        if answered.iter().all(|answered| *answered) {
            break;
        }
    }
    Ok(answered)
}

fn collect_replies(
    socket: &UdpSocket,
    identifier: u16,
    answered: &mut [bool],
    timeout: Duration,
) -> io::Result<()> {
    let deadline = Instant::now() + timeout;
    let mut packet = vec![0; PACKET_BYTES_MAX];
    while answered.iter().any(|answered| !answered) {
        let remaining = deadline.saturating_duration_since(Instant::now());
        if remaining.is_zero() {
            return Ok(());
        }
        socket.set_read_timeout(Some(remaining))?;
        match socket.recv(&mut packet) {
            Ok(length) => {
                if let Some(sequence) = parse_reply(&packet[..length], identifier)
                    && let Some(answered) = answered.get_mut(usize::from(sequence))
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

/// Builds an ICMP echo request that fills an IP packet of `bytes` bytes.
fn request(identifier: u16, sequence: u16, bytes: usize) -> Vec<u8> {
    let length = bytes.saturating_sub(IP_HEADER_BYTES).max(ICMP_HEADER_BYTES);
    let mut message = vec![0; length];
    message[0] = ECHO_REQUEST;
    message[4..6].copy_from_slice(&identifier.to_be_bytes());
    message[6..8].copy_from_slice(&sequence.to_be_bytes());
    let sum = checksum(&message);
    message[2..4].copy_from_slice(&sum.to_be_bytes());
    message
}

/// Returns the sequence number of an echo reply, or `None` if the packet is not a reply to this
/// probe.
fn parse_reply(packet: &[u8], identifier: u16) -> Option<u16> {
    let header = usize::from(packet.first()? & 0xf) * 4;
    let message = packet.get(header..)?;
    let field = |offset: usize| Some(u16::from_be_bytes(*message.get(offset..)?.first_chunk()?));
    (*message.first()? == ECHO_REPLY && field(4)? == identifier).then_some(field(6)?)
}

/// Computes the Internet checksum (RFC 1071).
pub(crate) fn checksum(message: &[u8]) -> u16 {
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
    fn a_request_has_the_right_size_and_its_reply_is_recognized() {
        for bytes in [0, 84, 85, 1450] {
            let mut message = request(0x1234, 7, bytes);
            assert_eq!(message.len(), bytes.max(28) - IP_HEADER_BYTES);
            assert_eq!(
                checksum(&message),
                0,
                "a message that includes its checksum sums to zero"
            );
            let packet = |message: &[u8]| [&[0x45][..], &[0; 19], message].concat();
            assert_eq!(parse_reply(&packet(&message), 0x1234), None, "a request");
            message[0] = ECHO_REPLY;
            assert_eq!(parse_reply(&packet(&message), 0x1234), Some(7));
            assert_eq!(parse_reply(&packet(&message), 0x1235), None);
            assert_eq!(
                parse_reply(&packet(&message)[..25], 0x1234),
                None,
                "truncated"
            );
        }
    }
}
