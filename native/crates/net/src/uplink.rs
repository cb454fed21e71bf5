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
use crate::operations::{HostBridgeAdd, UplinkAdd};
use crate::route;
use crate::services::{self, HOST_GATEWAY, MASQUERADED, ROUTED};
use crate::settings;
use crate::types::{self, Address, Cidr};
use crate::veth;
use serde::Serialize;
use std::collections::HashMap;
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;
use std::path::Path;

/// The host's address on every point-to-point uplink.
pub const HOST_ADDRESS: Ipv4Addr = Ipv4Addr::new(169, 254, 127, 1);
/// A point-to-point uplink uses the maximum MTU, because the networks at both ends enforce their
/// own.
const MTU: u32 = 65_535;
/// The kernel's limit for the alias of a link.
const ALIAS_BYTES_MAX: usize = 255;

/// The host's network namespace.
pub struct Host {
    pub namespace: OwnedFd,
    pub socket: NetlinkSocket,
    pub filter: Filter,
    /// The alias of this core's bridges, which distinguishes them from those of another daemon on
    /// the host.
    pub owner: String,
    /// The settings of the networks on the operator's bridges, by device name.
    pub external_bridges: HashMap<String, HostBridgeAdd>,
}

/// The state of an uplink in the kernel.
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
    /// Opens the calling thread's namespace as the host, for the core whose sandboxes are in
    /// `directory`.
    pub fn open(directory: &Path) -> io::Result<Self> {
        Ok(Self {
            owner: fit_alias(format!("shoal {}", directory.display())),
            external_bridges: HashMap::new(),
            namespace: namespace::open(Path::new("/proc/thread-self/ns/net"))?,
            socket: NetlinkSocket::open()?,
            filter: Filter::open(),
        })
    }
}

/// Shortens a text to the length that the alias of a link may have.
pub fn fit_alias(mut text: String) -> String {
    while text.len() > ALIAS_BYTES_MAX {
        text.pop();
    }
    text
}

/// Returns whether a link is one of Shoal's uplinks. The name is not sufficient: it must have
/// Shoal's device group or, if an older release created it, the alias `SANDBOX SUBNET`.
fn is_shoal_uplink(link: &Link) -> bool {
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

/// Connects a sandbox to the host.
pub fn add(
    host: &mut Host,
    sandbox: &mut NamedNetns,
    config: &UplinkAdd,
) -> Result<(), SandboxError> {
    let device = types::interface_name(&config.device)?;
    let address = Ipv4Addr::read(&config.address)?;
    let subnet: Cidr = config.subnet.parse()?;
    let bridge = config
        .bridge
        .as_deref()
        .map(|name| host_bridge::require_managed_bridge(host, name))
        .transpose()?;
    services::prepare(sandbox)?;
    host.filter.prepare(host_filter::define_table)?;
    let existing = link::find(&mut host.socket, device)?;
    let sandbox_end = link::find(&mut sandbox.socket, GATEWAY)?;
    let is_reusable = match (&existing, &sandbox_end) {
        (Some(existing), Some(sandbox_end)) => {
            existing.peer == Some(sandbox_end.index)
                && sandbox_end.peer == Some(existing.index)
                && existing.master == bridge.as_ref().map(|bridge| bridge.index)
        }
        _ => false,
    };
    if !is_reusable {
        if let Some(sandbox_end) = sandbox_end {
            link::remove(&mut sandbox.socket, sandbox_end.index)?;
        }
        remove(host, device)?;
        let pair = link::veth_pair(device, GATEWAY, |peer| {
            peer.u32(nl::IFLA_MTU, MTU).namespace(&sandbox.namespace)
        });
        let pair = pair.u32(nl::IFLA_GROUP, GROUP).u32(nl::IFLA_MTU, MTU);
        host.socket.request(&pair)?;
    }
    namespace::inside(&sandbox.namespace, settings::configure_sandbox)?;
    let host_end = require(&mut host.socket, device)?;
    let sandbox_end = require(&mut sandbox.socket, GATEWAY)?.index;
    let gateway = match &bridge {
        Some(bridge) => join_bridge(host, (&host_end, bridge), sandbox, (sandbox_end, address))?,
        None => {
            namespace::inside(&host.namespace, || {
                settings::configure_host_interface(device)
            })?;
            connect(&mut sandbox.socket, sandbox_end, address, HOST_ADDRESS)?;
            connect(&mut host.socket, host_end.index, HOST_ADDRESS, address)?;
            HOST_ADDRESS
        }
    };
    let host_end = host_end.index;
    sandbox
        .socket
        .request(&route::default(gateway, sandbox_end))?;
    for (set, member) in [
        (MASQUERADED, config.masquerade.then_some(address)),
        (HOST_GATEWAY, bridge.as_ref().map(|_| gateway)),
    ] {
        let before = sandbox.filter.elements(nl::AF_INET, set)?;
        let after = member.map(|address| Element::new(address.octets(), Data::None));
        sandbox.filter.commit(nl::AF_INET, |transaction| {
            transaction.remove(set, &before);
            transaction.put(set, after.as_slice());
        })?;
    }
    let mut host_addresses = link::local_addresses(&mut host.socket)?;
    host_addresses.sort_unstable();
    host_addresses.dedup();
    services::set_routed(sandbox, config.routed.then_some(host_addresses.as_slice()))?;
    // Add a host route to a node-local network, unless it would shadow another route. Overlay
    // networks never get one.
    let has_conflicting_route = route::all(&mut host.socket)?.into_iter().any(|route| {
        route.to.prefix_length != 0 && route.device != host_end && route.to.overlaps(subnet)
    });
    if !has_conflicting_route && bridge.is_none() && !is_overlay(sandbox)? {
        route::add_unless_present(&mut host.socket, subnet, address, host_end)?;
    }
    // Set the alias last, because it marks the uplink as complete.
    let mut alias = format!("{} {}", config.sandbox, subnet);
    if bridge.is_some() {
        alias = format!("{alias} {address}");
    }
    Ok(host
        .socket
        .request(&link::change(host_end).string(nl::IFLA_IFALIAS, &alias))?)
}

/// Makes the host's end a port of the bridge, and gives the sandbox an address in the bridge's subnet. Returns the gateway.
fn join_bridge(
    host: &mut Host,
    (host_end, bridge): (&Link, &Link),
    sandbox: &mut NamedNetns,
    (sandbox_end, address): (u32, Ipv4Addr),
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
    namespace::inside(&host.namespace, || namespace::disable_ipv6(&host_end.name))?;
    veth::enslave(&mut host.socket, host_end, bridge, bridge.mtu)?;
    let flags = host_bridge::port_flags(host, true)?;
    veth::set_flags(&mut host.socket, host_end.index, flags)?;
    // A fixed MAC address keeps the host's ARP entry valid when the sandbox is created again.
    let end = link::change(sandbox_end).attribute(nl::IFLA_ADDRESS, &types::derive_mac(address).0);
    sandbox.socket.request(&end.u32(nl::IFLA_MTU, bridge.mtu))?;
    link::set_address(
        &mut sandbox.socket,
        sandbox_end,
        Cidr::new(address, gateway.prefix_length),
    )?;
    veth::wait_for_carrier(&mut host.socket, &host_end.name)?;
    Ok(gateway.address)
}

fn is_overlay(sandbox: &mut NamedNetns) -> Result<bool, NetlinkError> {
    Ok(link::find(&mut sandbox.socket, VXLAN)?.is_some())
}

/// Removes the host route to an overlay network that an older release added. It shadowed real hosts
/// in the same address range.
pub fn remove_overlay_route(
    host: &mut Host,
    host_uplink: &HostUplink,
    sandbox: &mut NamedNetns,
) -> Result<(), SandboxError> {
    if host_uplink.bridge.is_some() || !is_overlay(sandbox)? {
        return Ok(());
    }
    let device = require(&mut host.socket, &host_uplink.device)?.index;
    Ok(route::remove(
        &mut host.socket,
        host_uplink.subnet,
        host_uplink.address,
        device,
    )?)
}

/// Removes an uplink. A missing one is not an error.
pub fn remove(host: &mut Host, device: &str) -> Result<(), SandboxError> {
    match link::find(&mut host.socket, device)? {
        None => Ok(()),
        Some(link) if is_shoal_uplink(&link) => Ok(link::remove(&mut host.socket, link.index)?),
        Some(link) => Err(host_bridge::name_in_use(&link.name)),
    }
}

/// The host's end of an uplink, as read from the kernel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostUplink {
    pub device: String,
    pub sandbox: String,
    /// The sandbox's address on the link.
    pub address: Ipv4Addr,
    pub subnet: Cidr,
    /// The bridge that the uplink is attached to, or `None` for a point-to-point link.
    pub bridge: Option<String>,
}

/// Lists the uplinks whose host end is fully configured.
pub fn all(host: &mut Host) -> Result<Vec<HostUplink>, NetlinkError> {
    // If another program has flushed the packet filter, no uplink is complete.
    if !host_filter::is_present::<Ipv4Addr>(&mut host.filter)? {
        return Ok(Vec::new());
    }
    let links = link::all(&mut host.socket)?;
    let peers = link::peers(&mut host.socket)?;
    let parse_uplink = |link: &Link| {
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
    let uplinks = links.iter().filter(|link| link.up && is_shoal_uplink(link));
    Ok(uplinks.filter_map(parse_uplink).collect())
}

/// Reads a sandbox's uplink from the kernel. Returns `None` unless it is fully configured.
pub fn read(
    uplinks: &[HostUplink],
    name: &str,
    sandbox: &mut NamedNetns,
) -> Result<Option<UplinkSnapshot>, SandboxError> {
    let Some(host_uplink) = uplinks
        .iter()
        .find(|host_uplink| host_uplink.sandbox == name)
    else {
        return Ok(None);
    };
    let Some(sandbox_end) = link::find(&mut sandbox.socket, GATEWAY)?.filter(|link| link.up) else {
        return Ok(None);
    };
    let has_address = link::addresses::<Ipv4Addr>(&mut sandbox.socket, sandbox_end.index)?
        .iter()
        .any(|cidr| cidr.address == host_uplink.address);
    if !has_address || !sandbox.filter.has_table()? {
        return Ok(None);
    }
    let filter = &mut sandbox.filter;
    Ok(Some(UplinkSnapshot {
        device: host_uplink.device.clone(),
        address: host_uplink.address.to_string(),
        subnet: host_uplink.subnet.to_string(),
        masquerade: !filter.elements(nl::AF_INET, MASQUERADED)?.is_empty(),
        routed: !filter.elements(nl::AF_INET, ROUTED)?.is_empty(),
        bridge: host_uplink.bridge.clone(),
    }))
}

/// Configures one end of a point-to-point link with its only address and its peer's address.
fn connect(
    socket: &mut NetlinkSocket,
    index: u32,
    local: Ipv4Addr,
    peer: Ipv4Addr,
) -> Result<(), NetlinkError> {
    for cidr in link::addresses::<Ipv4Addr>(socket, index)? {
        if cidr.address != local {
            link::remove_address(socket, index, cidr)?;
        }
    }
    socket.request(&link::change(index).u32(nl::IFLA_MTU, MTU))?;
    socket.request(&link::add_address(index, Cidr::single(local), peer))
}
