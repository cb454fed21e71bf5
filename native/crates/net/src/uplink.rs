//! The uplink of a sandbox: a veth pair to the host, through which the sandbox routes.
//!
//! The uplink of the ingress sandbox is a port of `docker_gwbridge`. Any other uplink is a point-to-point link with link-local
//! addresses. It serves containers that earlier releases started, and subnets that overlap a network of the host.

use crate::error::SandboxError;
use crate::host_bridge;
use crate::host_filter::{self, DEVICE_PREFIX, GROUP};
use crate::link::{self, GATEWAY, Link, VXLAN, require};
use crate::named_netns::{NamedNetns, SANDBOX_PREFIX};
use crate::namespace;
use crate::netfilter::Filter;
use crate::netfilter::transaction::{Data, Element};
use crate::netlink::constants as nl;
use crate::netlink::socket::{NetlinkError, NetlinkSocket};
use crate::operations::UplinkAdd;
use crate::route;
use crate::services::{self, HOST_GATEWAY, MASQUERADED, ROUTED};
use crate::settings;
use crate::types::{self, Address, Cidr};
use crate::veth;
use serde::Serialize;
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;
use std::path::Path;

/// The host's address on every point-to-point uplink.
pub const HOST_ADDRESS: Ipv4Addr = Ipv4Addr::new(169, 254, 127, 1);
/// A point-to-point uplink limits no packet; the networks at both ends have their own MTU.
const MTU: u32 = 65_535;
/// The kernel's limit for the alias of a link.
const ALIAS_BYTES_MAX: usize = 255;

/// The host's network namespace.
pub struct Host {
    pub namespace: OwnedFd,
    pub socket: NetlinkSocket,
    pub filter: Filter,
    /// The alias of this core's bridges, which tells them from those of another daemon on the host.
    pub owner: String,
}

/// An uplink as the kernel has it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct UplinkSnapshot {
    pub device: String,
    pub address: String,
    pub subnet: String,
    pub masquerade: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub routed: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bridge: Option<String>,
}

impl Host {
    /// The calling thread's namespace, for the core that keeps its sandboxes in `directory`.
    pub fn open(directory: &Path) -> io::Result<Self> {
        let mut owner = format!("shoal {}", directory.display());
        while owner.len() > ALIAS_BYTES_MAX {
            owner.pop();
        }
        Ok(Self {
            owner,
            namespace: namespace::open(Path::new("/proc/thread-self/ns/net"))?,
            socket: NetlinkSocket::open()?,
            filter: Filter::open(),
        })
    }
}

/// A name alone proves nothing: an uplink has our device group or, from a release before that, the alias `SANDBOX SUBNET`.
fn is_ours(link: &Link) -> bool {
    let alias = link
        .alias
        .as_deref()
        .and_then(|alias| alias.split_once(' '));
    let has_alias = alias.is_some_and(|(sandbox, subnet)| {
        sandbox.starts_with(SANDBOX_PREFIX) && subnet.parse::<Cidr>().is_ok()
    });
    link.kind == "veth"
        && (link.group == GROUP || (link.name.starts_with(DEVICE_PREFIX) && has_alias))
}

/// Connects a sandbox with this machine.
pub fn add(
    host: &mut Host,
    sandbox: &mut NamedNetns,
    wanted: &UplinkAdd,
) -> Result<(), SandboxError> {
    let device = types::interface_name(&wanted.device)?;
    let address = Ipv4Addr::read(&wanted.address)?;
    let subnet: Cidr = wanted.subnet.parse()?;
    let bridge = wanted
        .bridge
        .as_deref()
        .map(|name| host_bridge::require_own(host, name))
        .transpose()?;
    services::prepare(sandbox)?;
    host.filter.prepare(host_filter::structure)?;
    let there = link::find(&mut host.socket, device)?;
    let inner = link::find(&mut sandbox.socket, GATEWAY)?;
    let same = match (&there, &inner) {
        (Some(there), Some(inner)) => {
            there.peer == Some(inner.index)
                && inner.peer == Some(there.index)
                && there.master == bridge.as_ref().map(|bridge| bridge.index)
        }
        _ => false,
    };
    if !same {
        if let Some(inner) = inner {
            link::remove(&mut sandbox.socket, inner.index)?;
        }
        remove(host, device)?;
        let pair = link::veth_pair(device, GATEWAY, |peer| {
            peer.u32(nl::IFLA_MTU, MTU).namespace(&sandbox.namespace)
        });
        let pair = pair.u32(nl::IFLA_GROUP, GROUP).u32(nl::IFLA_MTU, MTU);
        host.socket.request(&pair)?;
    }
    namespace::inside(&sandbox.namespace, settings::configure_sandbox)?;
    let outer = require(&mut host.socket, device)?;
    let inner = require(&mut sandbox.socket, GATEWAY)?.index;
    let gateway = match &bridge {
        Some(bridge) => join_bridge(host, (&outer, bridge), sandbox, (inner, address))?,
        None => {
            namespace::inside(&host.namespace, || {
                settings::configure_host_interface(device)
            })?;
            connect(&mut sandbox.socket, inner, address, HOST_ADDRESS)?;
            connect(&mut host.socket, outer.index, HOST_ADDRESS, address)?;
            HOST_ADDRESS
        }
    };
    let outer = outer.index;
    sandbox.socket.request(&route::default(gateway, inner))?;
    for (set, wanted) in [
        (MASQUERADED, wanted.masquerade.then_some(address)),
        (HOST_GATEWAY, bridge.as_ref().map(|_| gateway)),
    ] {
        let before = sandbox.filter.elements(nl::AF_INET, set)?;
        let after = wanted.map(|address| Element::new(address.octets(), Data::None));
        sandbox.filter.commit(nl::AF_INET, |transaction| {
            transaction.remove(set, &before);
            transaction.put(set, after.as_slice());
        })?;
    }
    let mut machine = link::own_addresses(&mut host.socket)?;
    machine.sort_unstable();
    machine.dedup();
    services::set_routed(sandbox, wanted.routed.then_some(machine.as_slice()))?;
    // The host gets a route to a network of this node, unless that would hide another network. It never gets one to an overlay network.
    let taken = route::all(&mut host.socket)?.into_iter().any(|route| {
        route.to.prefix_length != 0 && route.device != outer && route.to.overlaps(subnet)
    });
    if !taken && bridge.is_none() && !is_overlay(sandbox)? {
        route::add_unless_present(&mut host.socket, subnet, address, outer)?;
    }
    // Last, as it tells that all is there.
    let mut alias = format!("{} {}", wanted.sandbox, subnet);
    if bridge.is_some() {
        alias = format!("{alias} {address}");
    }
    Ok(host
        .socket
        .request(&link::change(outer).string(nl::IFLA_IFALIAS, &alias))?)
}

/// Makes the host's end a port of the bridge, and gives the sandbox an address in the bridge's subnet. Returns the gateway.
fn join_bridge(
    host: &mut Host,
    (outer, bridge): (&Link, &Link),
    sandbox: &mut NamedNetns,
    (inner, address): (u32, Ipv4Addr),
) -> Result<Ipv4Addr, SandboxError> {
    let gateway = link::addresses::<Ipv4Addr>(&mut host.socket, bridge.index)?
        .into_iter()
        .find(|gateway| gateway.contains(address))
        .ok_or_else(|| {
            format!(
                "{address} is not in the subnet of the bridge {}",
                bridge.name
            )
        })?;
    namespace::inside(&host.namespace, || namespace::disable_ipv6(&outer.name))?;
    veth::enslave(&mut host.socket, outer, bridge, bridge.mtu)?;
    let flags = host_bridge::port_flags(host, true)?;
    veth::set_flags(&mut host.socket, outer.index, flags)?;
    // A fixed MAC address keeps the host's ARP entry valid when the sandbox is created again.
    let end = link::change(inner).attribute(nl::IFLA_ADDRESS, &types::derive_mac(address).0);
    sandbox.socket.request(&end.u32(nl::IFLA_MTU, bridge.mtu))?;
    link::set_address(
        &mut sandbox.socket,
        inner,
        Cidr::new(address, gateway.prefix_length),
    )?;
    veth::wait_for_carrier(&mut host.socket, &outer.name)?;
    Ok(gateway.address)
}

fn is_overlay(sandbox: &mut NamedNetns) -> Result<bool, NetlinkError> {
    Ok(link::find(&mut sandbox.socket, VXLAN)?.is_some())
}

/// Removes the route to an overlay network that an earlier release gave the host, where it hid other hosts with such addresses.
pub fn remove_overlay_route(
    host: &mut Host,
    way: &HostUplink,
    sandbox: &mut NamedNetns,
) -> Result<(), SandboxError> {
    if way.bridge.is_some() || !is_overlay(sandbox)? {
        return Ok(());
    }
    let device = require(&mut host.socket, &way.device)?.index;
    Ok(route::remove(
        &mut host.socket,
        way.subnet,
        way.address,
        device,
    )?)
}

/// Removes the link; nothing to do when it is gone.
pub fn remove(host: &mut Host, device: &str) -> Result<(), SandboxError> {
    match link::find(&mut host.socket, device)? {
        None => Ok(()),
        Some(link) if is_ours(&link) => Ok(link::remove(&mut host.socket, link.index)?),
        Some(link) => Err(host_bridge::name_in_use(&link.name)),
    }
}

/// This machine's end of an uplink, as the kernel has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostUplink {
    pub device: String,
    pub sandbox: String,
    /// The sandbox's address on the link.
    pub address: Ipv4Addr,
    pub subnet: Cidr,
    /// The bridge of which it is a port. None for a point-to-point link.
    pub bridge: Option<String>,
}

/// All uplinks that are whole at this machine's end.
pub fn all(host: &mut Host) -> Result<Vec<HostUplink>, NetlinkError> {
    // Somebody may have flushed the packet filter: then nothing is whole.
    if !host_filter::is_present::<Ipv4Addr>(&mut host.filter)? {
        return Ok(Vec::new());
    }
    let links = link::all(&mut host.socket)?;
    let peers = link::peers(&mut host.socket)?;
    let read = |link: &Link| {
        let mut words = link.alias.as_deref()?.split(' ');
        let (sandbox, subnet) = (words.next()?, words.next()?);
        let (address, bridge) = match words.next() {
            Some(address) => {
                let bridge = links
                    .iter()
                    .find(|other| Some(other.index) == link.master)?;
                (address.parse().ok()?, Some(bridge.name.clone()))
            }
            None => (*peers.get(&link.index)?, None),
        };
        Some(HostUplink {
            device: link.name.clone(),
            sandbox: sandbox.to_owned(),
            address,
            subnet: subnet.parse().ok()?,
            bridge,
        })
    };
    let uplinks = links.iter().filter(|link| link.up && is_ours(link));
    Ok(uplinks.filter_map(read).collect())
}

/// Reads an uplink back. None unless it is whole.
pub fn read(
    ways: &[HostUplink],
    name: &str,
    sandbox: &mut NamedNetns,
) -> Result<Option<UplinkSnapshot>, SandboxError> {
    let Some(way) = ways.iter().find(|way| way.sandbox == name) else {
        return Ok(None);
    };
    let Some(inner) = link::find(&mut sandbox.socket, GATEWAY)?.filter(|link| link.up) else {
        return Ok(None);
    };
    let addressed = link::addresses::<Ipv4Addr>(&mut sandbox.socket, inner.index)?
        .iter()
        .any(|cidr| cidr.address == way.address);
    if !addressed || !sandbox.filter.has_table()? {
        return Ok(None);
    }
    let filter = &mut sandbox.filter;
    Ok(Some(UplinkSnapshot {
        device: way.device.clone(),
        address: way.address.to_string(),
        subnet: way.subnet.to_string(),
        masquerade: !filter.elements(nl::AF_INET, MASQUERADED)?.is_empty(),
        routed: !filter.elements(nl::AF_INET, ROUTED)?.is_empty(),
        bridge: way.bridge.clone(),
    }))
}

/// Gives one end its only address, and tells it who is at the other.
fn connect(
    socket: &mut NetlinkSocket,
    index: u32,
    own: Ipv4Addr,
    other: Ipv4Addr,
) -> Result<(), NetlinkError> {
    for cidr in link::addresses::<Ipv4Addr>(socket, index)? {
        if cidr.address != own {
            link::remove_address(socket, index, cidr)?;
        }
    }
    socket.request(&link::change(index).u32(nl::IFLA_MTU, MTU))?;
    socket.request(&link::add_address(index, Cidr::single(own), other))
}
