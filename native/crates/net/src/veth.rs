//! The veth pair between a bridge and a container, for bridges in sandboxes and on the host.

use crate::error::SandboxError;
use crate::interface::{self, Sysctl};
use crate::link::{self, Link, require};
use crate::namespace;
use crate::netlink::constants as nl;
use crate::netlink::message::{Message, link_header, neighbour_header};
use crate::netlink::socket::{NetlinkError, NetlinkSocket};
use crate::types::{Cidr, Mac};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::os::fd::OwnedFd;
use std::thread;
use std::time::Duration;

/// The number of polls while waiting for a new bridge port to start forwarding.
const FORWARDING_POLLS_MAX: u32 = 50;
const FORWARDING_POLL: Duration = Duration::from_millis(1);

/// A container's interface on one network.
pub struct Endpoint<'a> {
    pub port: &'a str,
    pub name: &'a str,
    pub address: Cidr,
    pub mac: Mac,
    pub mtu: u32,
    /// The gateway of the container's default route, if this interface has that route.
    pub gateway: Option<Ipv4Addr>,
    /// The container cannot reach other isolated containers on the bridge.
    pub isolated: bool,
    /// The IPv6 address and default gateway.
    pub ipv6: Option<(Cidr<Ipv6Addr>, Option<Ipv6Addr>)>,
    pub link_local: Vec<Cidr>,
    pub sysctls: Vec<Sysctl>,
}

/// The settings of a bridge port.
#[derive(Debug, Clone, Copy)]
pub struct PortFlags {
    /// Without learning, the container's MAC address is a static entry of the bridge.
    pub learning: bool,
    pub unknown_unicast: bool,
    /// Allows a frame to leave by the port that it arrived on, so that a container can reach itself
    /// through NAT.
    pub hairpin: bool,
    pub isolated: bool,
}

/// The bridge's end of a pair.
#[derive(Debug, Clone, Copy)]
pub struct BridgePort {
    pub flags: PortFlags,
    pub group: u32,
    /// If `None`, the kernel chooses the address.
    pub mac: Option<Mac>,
    /// It also limits the MTU of the container's end.
    pub mtu: u32,
}

/// Creates or repairs the pair, and configures the container's end. `socket` is in the bridge's
/// namespace. `prepare` runs before a new port comes up. Returns whether the pair is new.
pub fn connect(
    socket: &mut NetlinkSocket,
    bridge: &Link,
    container: &OwnedFd,
    endpoint: &Endpoint<'_>,
    BridgePort {
        flags,
        group,
        mac,
        mtu,
    }: BridgePort,
    prepare: impl FnOnce(&str) -> io::Result<()>,
) -> Result<bool, SandboxError> {
    let mut container_socket = namespace::inside(container, NetlinkSocket::open)?;
    if let Some(port) = link::find(socket, endpoint.port)? {
        let other_end = link::find(&mut container_socket, endpoint.name)?;
        let is_reusable = other_end.is_some_and(|end| {
            port.kind == "veth"
                && port.peer == Some(end.index)
                && end.peer == Some(port.index)
                && end.mac == Some(endpoint.mac)
        });
        if !is_reusable {
            link::remove(socket, port.index)?;
        }
    }
    let is_new = link::find(socket, endpoint.port)?.is_none();
    if is_new {
        if link::find(&mut container_socket, endpoint.name)?.is_some() {
            return Err(name_conflict_error(endpoint.name));
        }
        let pair = link::veth_pair(endpoint.port, endpoint.name, |peer| {
            peer.attribute(nl::IFLA_ADDRESS, &endpoint.mac.0)
                .u32(nl::IFLA_MTU, endpoint.mtu)
                .namespace(container)
        });
        let mut pair = pair.u32(nl::IFLA_MTU, mtu);
        if let Some(mac) = mac {
            pair = pair.attribute(nl::IFLA_ADDRESS, &mac.0);
        }
        socket.request(&pair.u32(nl::IFLA_GROUP, group))?;
        prepare(endpoint.port)?;
    }
    let port = require(socket, endpoint.port)?;
    if let Some(mac) = mac.filter(|mac| port.mac != Some(*mac)) {
        socket.request(
            &link::message(nl::RTM_SETLINK, port.index).attribute(nl::IFLA_ADDRESS, &mac.0),
        )?;
    }
    enslave(socket, &port, bridge, mtu)?;
    set_flags(socket, port.index, flags)?;
    if !flags.learning {
        socket.request(
            &Message::new(
                nl::RTM_NEWNEIGH,
                nl::NLM_F_CREATE | nl::NLM_F_REPLACE,
                &neighbour_header(nl::AF_BRIDGE, port.index, nl::NUD_NOARP, nl::NTF_MASTER),
            )
            .attribute(nl::NDA_LLADDR, &endpoint.mac.0),
        )?;
    }
    if let Err(error) = interface::configure(
        container,
        &mut container_socket,
        endpoint,
        endpoint.mtu.min(mtu),
    ) {
        // Remove the new port, which would otherwise be reported as a complete endpoint.
        if is_new {
            link::remove(socket, port.index)?;
        }
        return Err(error);
    }
    if is_new {
        wait_for_carrier(socket, endpoint.port)?;
        // The bridge itself has no carrier before its first port forwards.
        if !bridge.running {
            wait_for_carrier(socket, &bridge.name)?;
        }
        interface::announce(&mut container_socket, endpoint)?;
    }
    Ok(is_new)
}

/// Waits briefly for a link's carrier. The kernel processes it asynchronously, and the link drops
/// frames until then.
pub fn wait_for_carrier(socket: &mut NetlinkSocket, name: &str) -> Result<(), SandboxError> {
    for _ in 0..FORWARDING_POLLS_MAX {
        if require(socket, name)?.running {
            break;
        }
        thread::sleep(FORWARDING_POLL);
    }
    Ok(())
}

/// The error for an interface name that the container already uses.
pub fn name_conflict_error(name: &str) -> SandboxError {
    SandboxError::Conflict(format!(
        "the container already has another interface named {name}; remove that endpoint first"
    ))
}

/// Brings a link up as a port of the bridge. The MTU is set first, because a port with a smaller
/// MTU would lower the bridge's MTU.
pub fn enslave(
    socket: &mut NetlinkSocket,
    port: &Link,
    bridge: &Link,
    mtu: u32,
) -> Result<(), NetlinkError> {
    if port.up && port.mtu == mtu && port.master == Some(bridge.index) {
        return Ok(());
    }
    socket.request(
        &link::change(port.index)
            .u32(nl::IFLA_MTU, mtu)
            .u32(nl::IFLA_MASTER, bridge.index),
    )
}

pub fn set_flags(
    socket: &mut NetlinkSocket,
    index: u32,
    flags: PortFlags,
) -> Result<(), NetlinkError> {
    let request = Message::new(nl::RTM_SETLINK, 0, &link_header(nl::AF_BRIDGE, index, 0, 0));
    socket.request(&request.nest(nl::IFLA_PROTINFO, |port| {
        port.u8(nl::IFLA_BRPORT_LEARNING, flags.learning.into())
            .u8(nl::IFLA_BRPORT_UNICAST_FLOOD, flags.unknown_unicast.into())
            .u8(nl::IFLA_BRPORT_HAIRPIN, flags.hairpin.into())
            .u8(nl::IFLA_BRPORT_ISOLATED, flags.isolated.into())
    }))
}
