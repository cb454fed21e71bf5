//! Asks with an ARP probe (RFC 5227) whether a machine on a bridge already has an address.

use crate::link::Link;
use crate::types::Mac;
use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant};

/// How long a machine has to answer. It delays the start of a container.
const TIMEOUT: Duration = Duration::from_millis(50);
const ETHER_TYPE_ARP: u16 = 0x0806;
/// Ethernet, IPv4, the lengths of their addresses, and the operation "request".
const REQUEST_HEADER: [u8; 8] = [0, 1, 8, 0, 6, 4, 0, 1];
/// The offsets of the sender's addresses in a frame.
const SENDER_MAC: usize = 22;
const SENDER_ADDRESS: usize = 28;

/// Returns the MAC address of the machine that claims the address.
pub fn find_owner(bridge: &Link, address: Ipv4Addr) -> io::Result<Option<Mac>> {
    let Some(Mac(mac)) = bridge.mac.filter(|_| bridge.running) else {
        return Ok(None);
    };
    let socket = open(bridge)?;
    let ethernet = [&[0xff; 6][..], &mac, &ETHER_TYPE_ARP.to_be_bytes()].concat();
    // The sender's address is zero, so the probe changes no machine's ARP cache.
    let probe = [
        &ethernet[..],
        &REQUEST_HEADER,
        &mac,
        &[0; 10],
        &address.octets(),
    ];
    socket.send(&probe.concat())?;
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let remaining = deadline.saturating_duration_since(Instant::now());
        if remaining.is_zero() {
            return Ok(None);
        }
        socket.set_read_timeout(Some(remaining))?;
        let mut frame = [0; SENDER_ADDRESS + 4];
        match socket.recv(&mut frame) {
            Ok(_) if frame[SENDER_ADDRESS..] == address.octets() => {
                return Ok(frame[SENDER_MAC..].first_chunk().copied().map(Mac));
            }
            Err(error)
                if !matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) =>
            {
                return Err(error);
            }
            _ => {}
        }
    }
}

/// Opens a packet socket for the bridge's ARP frames. `UdpSocket` supplies `send`, `recv` and the
/// read timeout.
fn open(bridge: &Link) -> io::Result<UdpSocket> {
    let socket = socket_with(
        AddressFamily::PACKET,
        SocketType::RAW,
        SocketFlags::CLOEXEC,
        None,
    )?;
    let local = libc::sockaddr_ll {
        sll_family: libc::AF_PACKET as u16,
        sll_protocol: ETHER_TYPE_ARP.to_be(),
        sll_ifindex: bridge.index as i32,
        sll_hatype: 0,
        sll_pkttype: 0,
        sll_halen: 0,
        sll_addr: [0; 8],
    };
    let length = size_of_val(&local) as libc::socklen_t;
    // SAFETY: The socket is open, and `local` is an initialized address of `length` bytes.
    if unsafe { libc::bind(socket.as_raw_fd(), (&raw const local).cast(), length) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(UdpSocket::from(socket))
}
