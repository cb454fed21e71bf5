//! The devices of one sandbox: the bridge, the VXLAN device, and a veth pair to each container.
//!
//! Nothing learns and nothing floods to the other nodes: the addresses of local containers are static entries of the bridge, those of
//! others are static entries of the VXLAN device, so a late frame or a forged one cannot redirect traffic.

use crate::error::SandboxError;
use crate::link::{self, BRIDGE, VXLAN, Vxlan, require};
use crate::named_netns::NamedNetns;
use crate::netlink::constants as nl;
use crate::netlink::message::Message;
use crate::netlink::socket::{NetlinkSocket, ignore};
use crate::services;
use crate::types::{Cidr, Mac};
use crate::veth::{self, Endpoint, PortFlags};
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;

/// Hops that a packet between nodes may take.
const VXLAN_TTL: u8 = 64;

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
    veth::enslave(socket, &vxlan, &bridge, mtu)?;
    // Frames to addresses that no local port has go to this port, which drops them unless it has an entry for them.
    let flags = PortFlags {
        learning: false,
        unknown_unicast: true,
        hairpin: false,
        isolated: false,
    };
    Ok(veth::set_flags(socket, vxlan.index, flags)?)
}

/// Joins a container: a port on the bridge here, and its other end in the container's namespace, up and addressed. Gives the addresses of
/// containers that were found to be gone.
pub fn add_endpoint(
    sandbox: &mut NamedNetns,
    container: &OwnedFd,
    endpoint: &Endpoint<'_>,
) -> Result<Vec<Ipv4Addr>, SandboxError> {
    let bridge = require(&mut sandbox.socket, BRIDGE)?;
    let flags = PortFlags {
        learning: false,
        unknown_unicast: false,
        hairpin: true,
        isolated: endpoint.isolated,
    };
    veth::connect(
        &mut sandbox.socket,
        &bridge,
        container,
        endpoint,
        (flags, 0),
        |_| Ok(()),
    )?;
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
