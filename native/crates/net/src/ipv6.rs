//! Adds IPv6 to a network, on the same devices that carry its IPv4 traffic.
//!
//! A published port forwards directly to its container, because the host has a route to each
//! container's IPv6 address.

use crate::error::SandboxError;
use crate::host_filter::{self, UPLINK_PREFIX};
use crate::link::{self, BRIDGE, GATEWAY, VXLAN, require, set_address};
use crate::named_netns::NamedNetns;
use crate::namespace;
use crate::netlink::constants::AF_INET6;
use crate::route;
use crate::services;
use crate::settings;
use crate::types::Cidr;
use crate::uplink::{self, HOST_ADDRESS, Host};
use std::net::{Ipv4Addr, Ipv6Addr};

/// Assigns an IPv6 address to a sandbox's bridge, and sets up IPv6 egress if the sandbox has an
/// uplink.
pub fn add(
    host: &mut Host,
    name: &str,
    sandbox: &mut NamedNetns,
    address: Cidr<Ipv6Addr>,
) -> Result<(), SandboxError> {
    // The VXLAN device answers neighbor solicitations for remote containers only if it has IPv6
    // enabled itself.
    let tunnel = link::find(&mut sandbox.socket, VXLAN)?.map(|_| VXLAN);
    let devices: Vec<&str> = [BRIDGE].into_iter().chain(tunnel).collect();
    namespace::inside(&sandbox.namespace, || {
        settings::enable_ipv6_forwarding()?;
        settings::enable_ipv6_on(&devices)
    })?;
    let bridge = require(&mut sandbox.socket, BRIDGE)?.index;
    set_address(&mut sandbox.socket, bridge, address)?;
    let uplinks = uplink::all(host)?;
    let Some(host_uplink) = uplinks
        .iter()
        .find(|host_uplink| host_uplink.sandbox == name)
    else {
        return Ok(());
    };
    sandbox
        .filter
        .commit(AF_INET6, services::define_ipv6_table)?;
    host.filter
        .commit(AF_INET6, host_filter::define_ipv6_table)?;
    namespace::inside(&sandbox.namespace, || settings::enable_ipv6_on(&[GATEWAY]))?;
    namespace::inside(&host.namespace, || {
        settings::enable_ipv6_on(&[&host_uplink.device])
    })?;
    let host_index = require(&mut host.socket, &host_uplink.device)?.index;
    let sandbox_index = require(&mut sandbox.socket, GATEWAY)?.index;
    let (host_ip, sandbox_ip) = (
        link_address(HOST_ADDRESS),
        link_address(host_uplink.address),
    );
    let (inside, host_socket) = (&mut sandbox.socket, &mut host.socket);
    set_address(inside, sandbox_index, Cidr::single(sandbox_ip))?;
    inside.request(&route::direct(Cidr::single(host_ip), sandbox_index))?;
    inside.request(&route::default(host_ip, sandbox_index))?;
    set_address(host_socket, host_index, Cidr::single(host_ip))?;
    host_socket.request(&route::direct(Cidr::single(sandbox_ip), host_index))?;
    Ok(route::add_unless_present(
        host_socket,
        address,
        sandbox_ip,
        host_index,
    )?)
}

/// Returns the bridge's IPv6 subnet address. If the sandbox has an uplink, returns `None` until the
/// uplink and the host's filter rules are also set up for IPv6.
pub fn read(
    host: &mut Host,
    device: Option<&str>,
    bridge_addresses: &[Cidr<Ipv6Addr>],
) -> Result<Option<Cidr<Ipv6Addr>>, SandboxError> {
    let found = bridge_addresses
        .iter()
        .find(|cidr| !cidr.is_single())
        .copied();
    let (Some(_), Some(device)) = (found, device) else {
        return Ok(found);
    };
    let host_index = require(&mut host.socket, device)?.index;
    let uplink_addresses = link::addresses::<Ipv6Addr>(&mut host.socket, host_index);
    let has_rules = host_filter::is_present::<Ipv6Addr>(&mut host.filter)?;
    Ok(
        found
            .filter(|_| has_rules && uplink_addresses.is_ok_and(|addresses| !addresses.is_empty())),
    )
}

/// Derives the IPv6 address of one end of an uplink from its IPv4 address.
fn link_address(address: Ipv4Addr) -> Ipv6Addr {
    let mut octets = [0; 16];
    octets[..12].copy_from_slice(&UPLINK_PREFIX);
    octets[12..].copy_from_slice(&address.octets());
    Ipv6Addr::from(octets)
}
