//! The devices of one sandbox: the bridge, the VXLAN device, and a veth pair to each container.
//!
//! Nothing learns and nothing floods to the other nodes: the addresses of local containers are static entries of the bridge, those of
//! others are static entries of the VXLAN device, so a late frame or a forged one cannot redirect traffic.

use crate::error::SandboxError;
use crate::interface::{self, Sysctl};
use crate::link::{self, BRIDGE, Link, VXLAN, Vxlan, require};
use crate::named_netns::NamedNetns;
use crate::namespace;
use crate::netlink::constants as nl;
use crate::netlink::message::{Message, link_fixed, neighbour_fixed};
use crate::netlink::socket::{NetlinkError, NetlinkSocket, ignore};
use crate::services;
use crate::types::{Cidr, Mac};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::os::fd::OwnedFd;
use std::thread;
use std::time::Duration;

/// Hops that a packet between nodes may take.
const VXLAN_TTL: u8 = 64;
/// Limits the wait for a new bridge port to forward frames.
const FORWARDING_POLLS_MAX: u32 = 50;
const FORWARDING_POLL: Duration = Duration::from_millis(1);

/// One container's place on a network.
pub struct Endpoint<'a> {
    pub port: &'a str,
    pub name: &'a str,
    pub address: Cidr,
    pub mac: Mac,
    pub mtu: u32,
    /// The container's way to everywhere else.
    pub gateway: Option<Ipv4Addr>,
    /// It reaches no other such port of the bridge.
    pub isolated: bool,
    /// Its IPv6 address and way to everywhere else.
    pub ipv6: Option<(Cidr<Ipv6Addr>, Option<Ipv6Addr>)>,
    pub link_local: Vec<Cidr>,
    pub sysctls: Vec<Sysctl>,
}

/// Makes the bridge with this MAC and exactly this address, up.
pub fn add_bridge(
    sandbox: &mut NamedNetns,
    gateway: Cidr,
    mac: Mac,
    mtu: u32,
) -> Result<(), SandboxError> {
    let socket = &mut sandbox.socket;
    let settings = |link: Message| {
        link.attribute(nl::IFLA_ADDRESS, &mac.0)
            .u32(nl::IFLA_MTU, mtu)
    };
    if link::find(socket, BRIDGE)?.is_none() {
        let bridge = link::create(BRIDGE, "bridge", nl::IFF_UP, |data| {
            data.u32(nl::IFLA_BR_STP_STATE, 0)
                .u8(nl::IFLA_BR_MCAST_SNOOPING, 0)
        });
        // A bridge that somebody made between our look and our request is as good.
        ignore(libc::EEXIST, socket.request(&settings(bridge)))?;
    }
    let bridge = require(socket, BRIDGE)?;
    if bridge.mtu != mtu || bridge.mac != Some(mac) || !bridge.up {
        socket.request(&settings(link::change(bridge.index)))?;
    }
    link::set_address(socket, bridge.index, gateway)?;
    Ok(())
}

/// Makes the VXLAN device, its tunnel socket in the host's namespace, as a port of the bridge that does not learn. One with other settings is replaced, and its entries are gone with it.
pub fn add_vxlan(
    host: &mut NetlinkSocket,
    sandbox: &mut NamedNetns,
    wanted: Vxlan,
    mtu: u32,
) -> Result<(), SandboxError> {
    let bridge = require(&mut sandbox.socket, BRIDGE)?;
    if let Some(found) = link::find(&mut sandbox.socket, VXLAN)?
        && found.vxlan != Some(wanted)
    {
        link::remove(&mut sandbox.socket, found.index)?;
    }
    if link::find(&mut sandbox.socket, VXLAN)?.is_none() {
        // The request goes to the host's namespace and names the sandbox: the kernel makes the device there in one step, with the
        // tunnel's socket here. So no crash can leave it half-way, in the host's namespace.
        let device = link::create(VXLAN, "vxlan", 0, |data| {
            data.u32(nl::IFLA_VXLAN_ID, wanted.vni)
                .attribute(nl::IFLA_VXLAN_LOCAL, &wanted.local.octets())
                .attribute(nl::IFLA_VXLAN_PORT, &wanted.port.to_be_bytes())
                .u8(nl::IFLA_VXLAN_TTL, VXLAN_TTL)
                .u8(nl::IFLA_VXLAN_LEARNING, 0)
                .u8(nl::IFLA_VXLAN_PROXY, 1)
        });
        host.request(&device.u32(nl::IFLA_MTU, mtu).namespace(&sandbox.namespace))?;
    }
    let socket = &mut sandbox.socket;
    let vxlan = require(socket, VXLAN)?;
    enslave(socket, &vxlan, &bridge, mtu)?;
    // Frames to addresses that no local port has go to this port, which drops them unless it has an entry for them.
    set_port(socket, vxlan.index, true, false)?;
    Ok(())
}

/// Joins a container: a port on the bridge here, and its other end in the container's namespace, up and addressed. Gives the addresses of
/// containers that were found to be gone.
pub fn add_endpoint(
    sandbox: &mut NamedNetns,
    container: &OwnedFd,
    endpoint: &Endpoint<'_>,
) -> Result<Vec<Ipv4Addr>, SandboxError> {
    let bridge = require(&mut sandbox.socket, BRIDGE)?;
    let mut inner = namespace::inside(container, NetlinkSocket::open)?;
    if let Some(port) = link::find(&mut sandbox.socket, endpoint.port)? {
        let other_end = link::find(&mut inner, endpoint.name)?;
        let same = other_end.is_some_and(|end| {
            port.kind == "veth"
                && port.peer == Some(end.index)
                && end.peer == Some(port.index)
                && end.mac == Some(endpoint.mac)
        });
        if !same {
            link::remove(&mut sandbox.socket, port.index)?;
        }
    }
    let is_new = link::find(&mut sandbox.socket, endpoint.port)?.is_none();
    if is_new {
        if link::find(&mut inner, endpoint.name)?.is_some() {
            return Err(name_taken(endpoint.name));
        }
        let pair = link::veth_pair(endpoint.port, endpoint.name, |peer| {
            peer.attribute(nl::IFLA_ADDRESS, &endpoint.mac.0)
                .u32(nl::IFLA_MTU, endpoint.mtu)
                .namespace(container)
        });
        sandbox
            .socket
            .request(&pair.u32(nl::IFLA_MTU, endpoint.mtu))?;
    }
    let port = require(&mut sandbox.socket, endpoint.port)?;
    enslave(&mut sandbox.socket, &port, &bridge, endpoint.mtu)?;
    set_port(&mut sandbox.socket, port.index, false, endpoint.isolated)?;
    sandbox.socket.request(
        &Message::new(
            nl::RTM_NEWNEIGH,
            nl::NLM_F_CREATE | nl::NLM_F_REPLACE,
            &neighbour_fixed(nl::AF_BRIDGE, port.index, nl::NUD_NOARP, nl::NTF_MASTER),
        )
        .attribute(nl::NDA_LLADDR, &endpoint.mac.0),
    )?;
    if let Err(error) = interface::configure(container, &mut inner, endpoint, endpoint.mtu) {
        // A port that stayed on the bridge would be reported as a complete endpoint.
        if is_new {
            link::remove(&mut sandbox.socket, port.index)?;
        }
        return Err(error);
    }
    if is_new {
        wait_for_forwarding(&mut sandbox.socket, endpoint.port)?;
        interface::announce(&mut inner, endpoint)?;
    }
    if let Some((address, _)) = endpoint.ipv6 {
        services::add_container_ipv6(&mut sandbox.filter, address.address)?;
    }
    services::prepare(sandbox)?;
    let links = link::all(&mut sandbox.socket)?;
    let (address, note) = (endpoint.address.address, endpoint.port.to_owned());
    Ok(services::add_container(sandbox, address, note, |known| {
        let port = known.comment.as_ref();
        links.iter().all(|link| Some(&link.name) != port)
    })?)
}

/// The bridge drops the frames of a port until the kernel has processed its carrier, which happens asynchronously.
fn wait_for_forwarding(socket: &mut NetlinkSocket, port: &str) -> Result<(), SandboxError> {
    for _ in 0..FORWARDING_POLLS_MAX {
        if require(socket, port)?.running {
            break;
        }
        thread::sleep(FORWARDING_POLL);
    }
    Ok(())
}

/// The refusal of an interface whose name a container has already.
pub fn name_taken(name: &str) -> SandboxError {
    SandboxError::Conflict(format!(
        "the container already has another interface named {name}; remove that endpoint first"
    ))
}

/// Removes a port of the bridge, and with it the interface in the container; false when there is none.
pub fn remove_port(sandbox: &mut NamedNetns, port: &str) -> Result<bool, SandboxError> {
    let Some(found) = link::find(&mut sandbox.socket, port)? else {
        return Ok(false);
    };
    if found.kind != "veth" {
        return Err(SandboxError::Conflict(format!(
            "{port} is a {} and no port of a container",
            found.kind
        )));
    }
    link::remove(&mut sandbox.socket, found.index)?;
    Ok(true)
}

/// Removes all links of the sandbox now rather than some time after the namespace is let go, so that the VNI is free on return. The kernel waits
/// for its packets once for each removal, so they go as one group.
pub fn clear(sandbox: &mut NamedNetns) -> Result<(), SandboxError> {
    const GROUP: u32 = 1;
    let group = |kind, index| link::message(kind, index).u32(nl::IFLA_GROUP, GROUP);
    let links = link::all(&mut sandbox.socket)?;
    let ours: Vec<Message> = links
        .iter()
        .filter(|link| !link.kind.is_empty())
        .map(|link| group(nl::RTM_SETLINK, link.index))
        .collect();
    sandbox.socket.request_all(&ours, libc::ENODEV)?;
    let removed = sandbox.socket.request(&group(nl::RTM_DELLINK, 0));
    Ok(ignore(libc::ENODEV, removed)?)
}

/// Makes a link an up port of the bridge. Its MTU comes first: a port with a small one would shrink the bridge's.
fn enslave(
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

/// No learning on a port, whether frames to unknown addresses leave by it, and whether it is cut off from others that are isolated.
fn set_port(
    socket: &mut NetlinkSocket,
    index: u32,
    unknown_unicast: bool,
    isolated: bool,
) -> Result<(), NetlinkError> {
    socket.request(
        &Message::new(nl::RTM_SETLINK, 0, &link_fixed(nl::AF_BRIDGE, index, 0, 0)).nest(
            nl::IFLA_PROTINFO,
            |port| {
                port.u8(nl::IFLA_BRPORT_LEARNING, 0)
                    .u8(nl::IFLA_BRPORT_UNICAST_FLOOD, u8::from(unknown_unicast))
                    // A container that asks a service for itself gets the answer by the port it came from.
                    .u8(nl::IFLA_BRPORT_HAIRPIN, u8::from(!unknown_unicast))
                    .u8(nl::IFLA_BRPORT_ISOLATED, u8::from(isolated))
            },
        ),
    )
}
