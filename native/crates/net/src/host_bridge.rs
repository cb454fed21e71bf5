//! Bridge networks in the host's network namespace. The bridge has the gateway address, and each
//! container is connected to it by a veth pair.
//!
//! A bridge belongs to this core if it is in Shoal's device group and its alias identifies this
//! core. No other interface is changed or removed. `external_bridge` handles the operator's bridges.

use crate::error::SandboxError;
use crate::external_bridge;
use crate::host_filter::{self, BridgeRules, GROUP};
use crate::link::{self, Link, require};
use crate::namespace;
use crate::netfilter::expressions::interface_key;
use crate::netlink::constants as nl;
use crate::netlink::socket::NetlinkError;
use crate::operations::{BridgeMode, HostBridgeAdd};
use crate::route;
use crate::settings;
use crate::types::{self, Address, Cidr};
use crate::uplink::Host;
use crate::veth::{self, BridgePort, Endpoint, PortFlags};
use serde::Serialize;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::os::fd::OwnedFd;

/// The state of a bridge in the kernel (`NativeHostBridge` in src/wire/native.ts).
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct HostBridgeSnapshot {
    pub device: String,
    /// None if the bridge is down, or lacks its address or its filter rules.
    pub settings: Option<HostBridgeSettings>,
    pub ports: Vec<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub external: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct HostBridgeSettings {
    pub address: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ipv6: Option<String>,
    pub mtu: u32,
    pub mode: BridgeMode,
    pub isolated: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub inhibit_ipv4: bool,
}

/// Creates a bridge, or changes it in place.
pub fn add(host: &mut Host, desired: &HostBridgeAdd) -> Result<(), SandboxError> {
    let device = types::interface_name(&desired.device)?;
    let gateway: Cidr = desired.address.parse()?;
    let ipv6: Option<Cidr<Ipv6Addr>> = desired.ipv6.as_deref().map(str::parse).transpose()?;
    let local_route = desired.local_route.as_deref().map(Ipv4Addr::read);
    let mtu = types::checked_mtu(desired.mtu)?;
    let (mode, isolated) = (desired.mode, desired.isolated);
    if desired.external {
        return external_bridge::add(host, desired);
    }
    if find(host, device)?.is_none() {
        let mut bridge = link::create(device, "bridge", 0, |data| {
            data.u32(nl::IFLA_BR_STP_STATE, 0)
                .u8(nl::IFLA_BR_MCAST_SNOOPING, 0)
        });
        // The bridges of several hosts may share a segment and its gateway.
        if !desired.inhibit_ipv4 {
            bridge = bridge.attribute(nl::IFLA_ADDRESS, &types::derive_mac(gateway.address).0);
        }
        host.socket.request(&bridge.u32(nl::IFLA_GROUP, GROUP))?;
    }
    let index = require(&mut host.socket, device)?.index;
    let set_alias = link::message(nl::RTM_SETLINK, index).string(nl::IFLA_IFALIAS, &host.owner);
    host.socket.request(&set_alias)?;
    // The rules come before the addresses, so that the network is never reachable without its isolation.
    let rules = BridgeRules {
        gateway,
        mode,
        isolated,
        inhibited: desired.inhibit_ipv4,
    };
    host_filter::put_bridge(&mut host.filter, device, rules)?;
    let is_routed = mode != BridgeMode::Internal;
    namespace::inside(&host.namespace, || {
        if is_routed {
            settings::configure_host_interface(device)?;
        }
        if ipv6.is_none() {
            return namespace::disable_ipv6(device);
        }
        settings::enable_ipv6_on(&[device])
    })?;
    if isolated && has_bridge_filter(host)? {
        let enable_filtering = link::change_kind(index, "bridge", |data| {
            data.u8(nl::IFLA_BR_NF_CALL_IPTABLES, 1)
                .u8(nl::IFLA_BR_NF_CALL_IP6TABLES, 1)
        });
        host.socket.request(&enable_filtering)?;
    }
    // Set the MTU after creation, so that it persists when the last port is removed.
    host.socket
        .request(&link::change(index).u32(nl::IFLA_MTU, mtu))?;
    if !desired.inhibit_ipv4 {
        link::set_address(&mut host.socket, index, gateway)?;
    }
    if let Some(address) = local_route.transpose()? {
        route::add_local(&mut host.socket, address, index)?;
    }
    let Some(gateway) = ipv6 else {
        return Ok(host_filter::remove_bridge::<Ipv6Addr>(
            &mut host.filter,
            device,
        )?);
    };
    let rules = BridgeRules {
        gateway,
        mode,
        isolated,
        inhibited: false,
    };
    host_filter::put_bridge(&mut host.filter, device, rules)?;
    Ok(link::set_address(&mut host.socket, index, gateway)?)
}

/// Removes a bridge and the ports of its containers. A missing bridge is not an error.
pub fn remove(host: &mut Host, device: &str) -> Result<(), SandboxError> {
    let device = types::interface_name(device)?;
    if external_bridge::remove(host, device)? {
        return Ok(());
    }
    if let Some(bridge) = find(host, device)? {
        for port in link::all(&mut host.socket)? {
            if is_container_port(&port, &bridge) {
                link::remove(&mut host.socket, port.index)?;
            }
        }
        link::remove(&mut host.socket, bridge.index)?;
    }
    host_filter::remove_bridge::<Ipv4Addr>(&mut host.filter, device)?;
    Ok(host_filter::remove_bridge::<Ipv6Addr>(
        &mut host.filter,
        device,
    )?)
}

/// Connects a container to a bridge.
/// Returns whether the pair is new.
pub fn add_endpoint(
    host: &mut Host,
    device: &str,
    container: &OwnedFd,
    endpoint: &Endpoint<'_>,
) -> Result<bool, SandboxError> {
    if let Some(network) = host.external_bridges.get(device).cloned() {
        return external_bridge::add_endpoint(host, &network, container, endpoint);
    }
    let bridge = require_managed_bridge(host, device)?;
    find_managed_port(host, endpoint.port)?;
    let flags = port_flags(host, endpoint.isolated)?;
    let Host {
        namespace, socket, ..
    } = host;
    let configure_port =
        |port: &str| namespace::inside(namespace, || namespace::disable_ipv6(port));
    veth::connect(
        socket,
        &bridge,
        container,
        endpoint,
        BridgePort {
            flags,
            group: GROUP,
            mac: None,
            mtu: endpoint.mtu,
        },
        configure_port,
    )
}

/// Removes a container's veth pair. A missing pair is not an error.
pub fn remove_endpoint(host: &mut Host, device: &str, port: &str) -> Result<(), SandboxError> {
    let port = types::interface_name(port)?;
    if host.external_bridges.contains_key(device) {
        return external_bridge::remove_endpoint(host, port);
    }
    match find_managed_port(host, port)? {
        Some(found) => Ok(link::remove(&mut host.socket, found.index)?),
        None => Ok(()),
    }
}

/// Returns the flags for a bridge port. With br_netfilter, the packet filter isolates containers,
/// so that they can still reach each other's published ports. Without it, the bridge's port
/// isolation is used.
pub fn port_flags(host: &Host, isolated: bool) -> Result<PortFlags, SandboxError> {
    Ok(PortFlags {
        learning: true,
        unknown_unicast: true,
        hairpin: true,
        isolated: isolated && !has_bridge_filter(host)?,
    })
}

/// Returns all bridges of this core, sorted by name.
pub fn all(host: &mut Host) -> Result<Vec<HostBridgeSnapshot>, NetlinkError> {
    let links = link::all(&mut host.socket)?;
    let mut bridges: Vec<&Link> = links
        .iter()
        .filter(|link| is_managed_bridge(host, link))
        .collect();
    if bridges.is_empty() {
        return Ok(Vec::new());
    }
    bridges.sort_by_key(|bridge| &bridge.name);
    let rules = host_filter::bridges::<Ipv4Addr>(&mut host.filter)?;
    let rules_ipv6 = host_filter::bridges::<Ipv6Addr>(&mut host.filter)?;
    let addresses = link::addresses_by_link::<Ipv4Addr>(&mut host.socket)?;
    let addresses_ipv6 = link::addresses_by_link::<Ipv6Addr>(&mut host.socket)?;
    let read = |bridge: &Link| {
        let key = interface_key(&bridge.name);
        let rules = rules.get(&key).filter(|rules| {
            bridge.up && (rules.inhibited || addresses.contains(&(bridge.index, rules.gateway)))
        });
        let ipv6 = rules_ipv6
            .get(&key)
            .filter(|rules| addresses_ipv6.contains(&(bridge.index, rules.gateway)));
        let ports = links
            .iter()
            .filter(|port| port.up && is_container_port(port, bridge));
        let mut ports: Vec<String> = ports.map(|port| port.name.clone()).collect();
        ports.sort();
        HostBridgeSnapshot {
            device: bridge.name.clone(),
            settings: rules.map(|rules| HostBridgeSettings {
                address: rules.gateway.to_string(),
                ipv6: ipv6.map(|rules| rules.gateway.to_string()),
                mtu: bridge.mtu,
                mode: rules.mode,
                isolated: rules.isolated,
                inhibit_ipv4: rules.inhibited,
            }),
            ports,
            external: false,
        }
    };
    Ok(bridges.into_iter().map(read).collect())
}

/// Returns a bridge of this core, which an earlier operation must have created.
pub fn require_managed_bridge(host: &mut Host, device: &str) -> Result<Link, SandboxError> {
    find(host, types::interface_name(device)?)?.ok_or_else(|| {
        SandboxError::Missing(format!("the host has no bridge {device}; add it first"))
    })
}

/// Returns the bridge of this name, or a conflict if another interface has the name.
fn find(host: &mut Host, device: &str) -> Result<Option<Link>, SandboxError> {
    match link::find(&mut host.socket, device)? {
        Some(link) if !is_managed_bridge(host, &link) => Err(name_in_use(device)),
        found => Ok(found),
    }
}

/// Returns whether a link is one of this core's bridges. A bridge without an alias also counts: the
/// alias is set by a separate request after the bridge is created, and the core may have crashed in
/// between.
fn is_managed_bridge(host: &Host, link: &Link) -> bool {
    link.kind == "bridge"
        && link.group == GROUP
        && link.alias.as_ref().is_none_or(|alias| *alias == host.owner)
}

/// Returns whether a port belongs to a container. Uplinks have an alias, and ports that the
/// operator added are in another device group.
fn is_container_port(port: &Link, bridge: &Link) -> bool {
    port.master == Some(bridge.index) && is_container_veth(port)
}

fn is_container_veth(link: &Link) -> bool {
    link.kind == "veth" && link.group == GROUP && link.alias.is_none()
}

fn find_managed_port(host: &mut Host, port: &str) -> Result<Option<Link>, SandboxError> {
    match link::find(&mut host.socket, port)? {
        Some(link) if !is_container_veth(&link) => Err(name_in_use(port)),
        found => Ok(found),
    }
}

fn has_bridge_filter(host: &Host) -> Result<bool, SandboxError> {
    Ok(namespace::inside(&host.namespace, || {
        Ok(settings::load_bridge_filter())
    })?)
}

/// The error for an interface name that another program uses.
pub fn name_in_use(name: &str) -> SandboxError {
    SandboxError::Conflict(format!(
        "the host has another interface named {name}; remove it, or choose another name"
    ))
}
