//! IPv6 of networks, beside their IPv4 and by the same devices.
//!
//! A published port leads straight to its container, as each has an address of its own that this machine has a route to.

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

/// Gives a sandbox's bridge an IPv6 address, and its containers a way out where the sandbox has an uplink.
pub fn add(
    host: &mut Host,
    name: &str,
    sandbox: &mut NamedNetns,
    address: Cidr<Ipv6Addr>,
) -> Result<(), SandboxError> {
    // The VXLAN device answers for containers of other nodes, which it does by IPv6 only where it has it itself.
    let tunnel = link::find(&mut sandbox.socket, VXLAN)?.map(|_| VXLAN);
    let devices: Vec<&str> = [BRIDGE].into_iter().chain(tunnel).collect();
    namespace::inside(&sandbox.namespace, || {
        settings::route_ipv6()?;
        settings::of_ipv6(&devices)
    })?;
    let bridge = require(&mut sandbox.socket, BRIDGE)?.index;
    set_address(&mut sandbox.socket, bridge, address)?;
    let ways = uplink::all(host)?;
    let Some(way) = ways.iter().find(|way| way.sandbox == name) else {
        return Ok(());
    };
    sandbox.filter.commit(AF_INET6, services::structure_ipv6)?;
    host.filter.commit(AF_INET6, host_filter::structure_ipv6)?;
    namespace::inside(&sandbox.namespace, || settings::of_ipv6(&[GATEWAY]))?;
    namespace::inside(&host.namespace, || settings::of_ipv6(&[&way.device]))?;
    let outer = require(&mut host.socket, &way.device)?.index;
    let inner = require(&mut sandbox.socket, GATEWAY)?.index;
    let (here, there) = (link_address(HOST_ADDRESS), link_address(way.address));
    let (inside, outside) = (&mut sandbox.socket, &mut host.socket);
    set_address(inside, inner, Cidr::single(there))?;
    inside.request(&route::direct(Cidr::single(here), inner))?;
    inside.request(&route::default(here, inner))?;
    set_address(outside, outer, Cidr::single(here))?;
    outside.request(&route::direct(Cidr::single(there), outer))?;
    Ok(route::add_unless_present(outside, address, there, outer)?)
}

/// The one of `addresses` that is of the bridge's network, once all that leads to it is there.
pub fn read(
    host: &mut Host,
    device: Option<&str>,
    addresses_of_bridge: &[Cidr<Ipv6Addr>],
) -> Result<Option<Cidr<Ipv6Addr>>, SandboxError> {
    let found = addresses_of_bridge
        .iter()
        .find(|cidr| !cidr.is_single())
        .copied();
    let (Some(_), Some(device)) = (found, device) else {
        return Ok(found);
    };
    let outer = require(&mut host.socket, device)?.index;
    let of_uplink = link::addresses::<Ipv6Addr>(&mut host.socket, outer);
    let has_rules = host_filter::is_present::<Ipv6Addr>(&mut host.filter)?;
    Ok(found.filter(|_| has_rules && of_uplink.is_ok_and(|there| !there.is_empty())))
}

/// The IPv6 address on a link between a sandbox and this machine that goes with its IPv4 one.
fn link_address(address: Ipv4Addr) -> Ipv6Addr {
    let mut octets = [0; 16];
    octets[..12].copy_from_slice(&UPLINK_PREFIX);
    octets[12..].copy_from_slice(&address.octets());
    Ipv6Addr::from(octets)
}
