//! Manages the devices of one sandbox: the bridge, the VXLAN device, and a veth pair for each
//! container.
//!
//! MAC learning and flooding to other nodes are disabled. Local containers have static entries on
//! the bridge, and remote ones on the VXLAN device, so a delayed or forged frame cannot redirect
//! traffic.

use crate::error::SandboxError;
use crate::link::{self, BRIDGE, VXLAN, Vxlan, require};
use crate::named_netns::NamedNetns;
use crate::netlink::constants as nl;
use crate::netlink::message::Message;
use crate::netlink::socket::{NetlinkSocket, ignore};
use crate::services;
use crate::types::{Cidr, Mac};
use crate::veth::{self, Endpoint, PortFlags};
use std::net::IpAddr;
use std::os::fd::OwnedFd;

/// The IP TTL of VXLAN packets between nodes.
const VXLAN_TTL: u8 = 64;

/// Ensures that the bridge exists and is up, with this MAC address and exactly this IP address.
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
        // It is fine if another process created the bridge after the check.
        ignore(libc::EEXIST, socket.request(&settings(bridge)))?;
    }
    let bridge = require(socket, BRIDGE)?;
    if bridge.mtu != mtu || bridge.mac != Some(mac) || !bridge.up {
        socket.request(&settings(link::change(bridge.index)))?;
    }
    link::set_address(socket, bridge.index, gateway)?;
    Ok(())
}

/// Ensures that the VXLAN device exists as a non-learning bridge port, with its tunnel socket in
/// the host's namespace. A device with different settings is replaced, which discards its entries.
pub fn add_vxlan(
    host: &mut NetlinkSocket,
    sandbox: &mut NamedNetns,
    config: Vxlan,
    mtu: u32,
) -> Result<(), SandboxError> {
    let bridge = require(&mut sandbox.socket, BRIDGE)?;
    if let Some(found) = link::find(&mut sandbox.socket, VXLAN)?
        && found.vxlan != Some(config)
    {
        link::remove(&mut sandbox.socket, found.index)?;
    }
    if link::find(&mut sandbox.socket, VXLAN)?.is_none() {
        // Send the request in the host's namespace with the sandbox as the target. The kernel then
        // creates the device in the sandbox and its socket on the host in one step, so a crash
        // cannot leave the device on the host.
        let device = link::create(VXLAN, "vxlan", 0, |data| {
            data.u32(nl::IFLA_VXLAN_ID, config.vni)
                .attribute(nl::IFLA_VXLAN_LOCAL, &config.local.octets())
                .attribute(nl::IFLA_VXLAN_PORT, &config.port.to_be_bytes())
                .u8(nl::IFLA_VXLAN_TTL, VXLAN_TTL)
                .u8(nl::IFLA_VXLAN_LEARNING, 0)
                .u8(nl::IFLA_VXLAN_PROXY, 1)
        });
        host.request(&device.u32(nl::IFLA_MTU, mtu).namespace(&sandbox.namespace))?;
    }
    let socket = &mut sandbox.socket;
    let vxlan = require(socket, VXLAN)?;
    veth::enslave(socket, &vxlan, &bridge, mtu)?;
    // Frames for unknown MAC addresses go to this port, which drops those that it has no entry for.
    let flags = PortFlags {
        learning: false,
        unknown_unicast: true,
        hairpin: false,
        isolated: false,
    };
    Ok(veth::set_flags(socket, vxlan.index, flags)?)
}

/// Connects a container to the bridge with a veth pair, and configures the container's end. Returns
/// the addresses whose tracked connections are stale.
pub fn add_endpoint(
    sandbox: &mut NamedNetns,
    container: &OwnedFd,
    endpoint: &Endpoint<'_>,
) -> Result<Vec<IpAddr>, SandboxError> {
    let bridge = require(&mut sandbox.socket, BRIDGE)?;
    let flags = PortFlags {
        learning: false,
        unknown_unicast: false,
        hairpin: true,
        isolated: endpoint.isolated,
    };
    let is_new = veth::connect(
        &mut sandbox.socket,
        &bridge,
        container,
        endpoint,
        veth::BridgePort {
            flags,
            group: 0,
            mac: None,
            mtu: endpoint.mtu,
        },
        |_| Ok(()),
    )?;
    if let Some((address, _)) = endpoint.ipv6 {
        services::add_container_ipv6(&mut sandbox.filter, address.address)?;
    }
    services::prepare(sandbox)?;
    let links = link::all(&mut sandbox.socket)?;
    let (address, description) = (endpoint.address.address, endpoint.port.to_owned());
    let replaced = services::add_container(sandbox, address, description, |element| {
        let port = element.comment.as_ref();
        links.iter().all(|link| Some(&link.name) != port)
    })?;
    // The removal of a container reports only its IPv4 address.
    let ipv6 = endpoint
        .ipv6
        .filter(|_| is_new)
        .map(|(cidr, _)| cidr.address.into());
    Ok(replaced.into_iter().map(IpAddr::from).chain(ipv6).collect())
}

/// Removes a bridge port, and with it the container's interface. Returns false if the port does not
/// exist.
pub fn remove_port(sandbox: &mut NamedNetns, port: &str) -> Result<bool, SandboxError> {
    let Some(found) = link::find(&mut sandbox.socket, port)? else {
        return Ok(false);
    };
    if found.kind != "veth" {
        return Err(SandboxError::Conflict(format!(
            "{port} is a {} device, not a container port",
            found.kind
        )));
    }
    link::remove(&mut sandbox.socket, found.index)?;
    Ok(true)
}

/// Removes all links of the sandbox synchronously, so that the VNI is free on return. Destroying
/// the namespace would remove them asynchronously. The links are deleted as one device group,
/// because every separate removal waits for in-flight packets.
pub fn clear(sandbox: &mut NamedNetns) -> Result<(), SandboxError> {
    const GROUP: u32 = 1;
    let group = |kind, index| link::message(kind, index).u32(nl::IFLA_GROUP, GROUP);
    let links = link::all(&mut sandbox.socket)?;
    let set_group_requests: Vec<Message> = links
        .iter()
        .filter(|link| !link.kind.is_empty())
        .map(|link| group(nl::RTM_SETLINK, link.index))
        .collect();
    sandbox
        .socket
        .request_all(&set_group_requests, libc::ENODEV)?;
    let removed = sandbox.socket.request(&group(nl::RTM_DELLINK, 0));
    Ok(ignore(libc::ENODEV, removed)?)
}
