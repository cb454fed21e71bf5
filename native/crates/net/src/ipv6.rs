//! IPv6 of networks, beside their IPv4 and by the same devices.
//!
//! A published port leads straight to its container, as each has an address of its own that this machine has a route to.

use crate::error::SandboxError;
use crate::link::{self, BRIDGE, GATEWAY, VXLAN, require};
use crate::named_netns::NamedNetns;
use crate::namespace;
use crate::netfilter::Filter;
use crate::netfilter::expressions::{Expressions, IPV6_DESTINATION, IPV6_SOURCE, Meta};
use crate::netfilter::transaction::{
    AFTER_ROUTING, BEFORE_ROUTING, FROM_THIS_MACHINE, IPV6_PORT, PROTOCOL_PORT_IPV6, Transaction,
};
use crate::netlink::attributes::Attributes;
use crate::netlink::constants as nl;
use crate::netlink::message::{Message, address_fixed, route_fixed};
use crate::netlink::socket::{NetlinkError, NetlinkSocket};
use crate::services::whole_name;
use crate::services_ipv6;
use crate::settings;
use crate::types::Cidr6;
use crate::uplink::{self, HOST_ADDRESS, Host, PUBLISHED};
use std::net::{Ipv4Addr, Ipv6Addr};

/// Network of the links between sandboxes and this machine: a unique local one, with `shoal` as the part that everybody chooses.
const LINK_PREFIX: [u8; 12] = [0xfd, 0x73, 0x68, 0x6f, 0x61, 0x6c, 0, 0, 0, 0, 0, 0];
const EVERYWHERE: Cidr6 = Cidr6 {
    address: Ipv6Addr::UNSPECIFIED,
    prefix_length: 0,
};

/// Gives a sandbox's bridge an IPv6 address, and its containers a way out where the sandbox has an uplink.
pub fn add(
    host: &mut Host,
    name: &str,
    sandbox: &mut NamedNetns,
    address: Cidr6,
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
    prepare(&mut sandbox.filter, in_sandbox)?;
    prepare(&mut host.filter, on_host)?;
    namespace::inside(&sandbox.namespace, || settings::of_ipv6(&[GATEWAY]))?;
    namespace::inside(&host.namespace, || {
        settings::route_ipv6()?;
        settings::of_ipv6(&[&way.device])
    })?;
    let outer = require(&mut host.socket, &way.device)?.index;
    let inner = require(&mut sandbox.socket, GATEWAY)?.index;
    let (here, there) = (link_address(HOST_ADDRESS), link_address(way.address));
    set_address(&mut sandbox.socket, inner, Cidr6::single(there))?;
    put_route(&mut sandbox.socket, Cidr6::single(here), None, inner)?;
    put_route(&mut sandbox.socket, EVERYWHERE, Some(here), inner)?;
    set_address(&mut host.socket, outer, Cidr6::single(here))?;
    put_route(&mut host.socket, Cidr6::single(there), None, outer)?;
    Ok(put_route(&mut host.socket, address, Some(there), outer)?)
}

/// Gives a container's interface, which is up, an address and, when there is a gateway, its way to everywhere else.
pub fn add_endpoint(
    socket: &mut NetlinkSocket,
    index: u32,
    address: Cidr6,
    gateway: Option<Ipv6Addr>,
) -> Result<(), NetlinkError> {
    set_address(socket, index, address)?;
    match gateway {
        Some(gateway) => put_route(socket, EVERYWHERE, Some(gateway), index),
        None => Ok(()),
    }
}

/// The bridge's IPv6 addresses.
pub fn of_bridge(sandbox: &mut NamedNetns) -> Result<Vec<Cidr6>, NetlinkError> {
    match link::find(&mut sandbox.socket, BRIDGE)? {
        Some(bridge) => addresses(&mut sandbox.socket, bridge.index),
        None => Ok(Vec::new()),
    }
}

/// The one of `addresses` that is of the bridge's network, once all that leads to it is there.
pub fn read(
    host: &mut Host,
    device: Option<&str>,
    addresses_of_bridge: &[Cidr6],
) -> Result<Option<Cidr6>, SandboxError> {
    let found = addresses_of_bridge
        .iter()
        .find(|cidr| !cidr.is_single())
        .copied();
    let (Some(_), Some(device)) = (found, device) else {
        return Ok(found);
    };
    let outer = require(&mut host.socket, device)?.index;
    Ok(found.filter(|_| addresses(&mut host.socket, outer).is_ok_and(|there| !there.is_empty())))
}

/// Our table for IPv6 in the host's namespace, without published ports.
pub fn on_host(transaction: &mut Transaction) {
    transaction.table();
    transaction.set(PUBLISHED, PROTOCOL_PORT_IPV6, Some(IPV6_PORT));
    for (chain, hook) in [("arriving", BEFORE_ROUTING), ("local", FROM_THIS_MACHINE)] {
        transaction.hooked_chain(chain, hook);
        let publish = |rule: Expressions| rule.map(PUBLISHED, None, 0).redirect_ipv6(0, Some(4));
        transaction.rule(chain, |rule| {
            let rule = rule.to_this_machine().protocol_and_port();
            publish(rule.load(2, IPV6_DESTINATION))
        });
        transaction.rule(chain, |rule| {
            let rule = rule.to_this_machine().protocol_and_port();
            publish(rule.put(2, &Ipv6Addr::UNSPECIFIED.octets()))
        });
    }
    uplink::forwarded(transaction);
    transaction.hooked_chain("leaving", AFTER_ROUTING);
    transaction.rule("leaving", |rule| {
        rule.load(0, IPV6_SOURCE)
            .equals(0, &LINK_PREFIX)
            .masquerade()
    });
}

/// Our table for IPv6 in a sandbox.
pub fn in_sandbox(transaction: &mut Transaction) {
    transaction.table();
    transaction.hooked_chain("arriving", BEFORE_ROUTING);
    services_ipv6::arriving(transaction);
    transaction.hooked_chain("leaving", AFTER_ROUTING);
    transaction.rule("leaving", |rule| {
        rule.meta(0, Meta::OutputName)
            .equals(0, &whole_name(GATEWAY))
            .masquerade()
    });
    services_ipv6::leaving(transaction);
}

/// Makes our table as `structure` says, in one step; what it holds beside its fixed rules stays.
pub fn prepare(filter: &mut Filter, structure: fn(&mut Transaction)) -> Result<(), NetlinkError> {
    let mut transaction = Transaction::begin_ipv6();
    structure(&mut transaction);
    transaction.commit(filter.socket()?)
}

/// The IPv6 address on a link between a sandbox and this machine that goes with its IPv4 one.
fn link_address(address: Ipv4Addr) -> Ipv6Addr {
    let mut octets = [0; 16];
    octets[..12].copy_from_slice(&LINK_PREFIX);
    octets[12..].copy_from_slice(&address.octets());
    Ipv6Addr::from(octets)
}

/// IPv6 addresses of a link but those that the kernel gave it.
fn addresses(socket: &mut NetlinkSocket, index: u32) -> Result<Vec<Cidr6>, NetlinkError> {
    let bodies = socket.dump(&Message::new(
        nl::RTM_GETADDR,
        0,
        &fixed_of(address_fixed(0, 0)),
    ))?;
    Ok(bodies
        .iter()
        .filter_map(|body| {
            let (fixed, attributes) = body.split_at_checked(8)?;
            let owner = u32::from_ne_bytes(fixed[4..8].try_into().ok()?);
            let octets: [u8; 16] = Attributes::new(attributes)
                .get(nl::IFA_ADDRESS)?
                .try_into()
                .ok()?;
            let address = Ipv6Addr::from(octets);
            let ours = fixed[0] == nl::AF_INET6 && owner == index;
            (ours && !address.is_unicast_link_local()).then_some(Cidr6 {
                address,
                prefix_length: fixed[1],
            })
        })
        .collect())
}

/// Makes `wanted` the only IPv6 address of a link beside the kernel's own; services' addresses stand beside that of a network.
fn set_address(socket: &mut NetlinkSocket, index: u32, wanted: Cidr6) -> Result<(), NetlinkError> {
    for cidr in addresses(socket, index)? {
        if cidr != wanted && (wanted.is_single() || !cidr.is_single()) {
            remove_address(socket, index, cidr)?;
        }
    }
    if addresses(socket, index)?.contains(&wanted) {
        return Ok(());
    }
    socket.request(&address_message(nl::RTM_NEWADDR, index, wanted))
}

/// Gives the bridge a service's address, which this machine never takes as its own source; nothing to do when it has it.
pub fn add_service(
    socket: &mut NetlinkSocket,
    index: u32,
    address: Ipv6Addr,
) -> Result<(), NetlinkError> {
    const IFA_CACHEINFO: u16 = 6;
    const FOREVER: u32 = u32::MAX;
    let wanted = Cidr6::single(address);
    if addresses(socket, index)?.contains(&wanted) {
        return Ok(());
    }
    // Preferred for no time, valid for ever.
    let lives = [0, FOREVER, 0, 0].map(u32::to_ne_bytes).concat();
    let message = address_message(nl::RTM_NEWADDR, index, wanted);
    socket.request(&message.attribute(IFA_CACHEINFO, &lives))
}

/// Takes an IPv6 address from a link; nothing to do when it is gone.
pub fn remove_address(
    socket: &mut NetlinkSocket,
    index: u32,
    cidr: Cidr6,
) -> Result<(), NetlinkError> {
    match socket.request(&address_message(nl::RTM_DELADDR, index, cidr)) {
        Err(error) if !error.is(libc::EADDRNOTAVAIL) => Err(error),
        _ => Ok(()),
    }
}

fn address_message(kind: u16, index: u32, cidr: Cidr6) -> Message {
    /// Others need not be asked whether they have it.
    const IFA_F_NODAD: u8 = 2;
    let flags = match kind {
        nl::RTM_NEWADDR => nl::NLM_F_CREATE | nl::NLM_F_REPLACE,
        _ => 0,
    };
    let mut fixed = fixed_of(address_fixed(cidr.prefix_length, index));
    fixed[2] = IFA_F_NODAD;
    Message::new(kind, flags, &fixed).attribute(nl::IFA_ADDRESS, &cidr.address.octets())
}

/// Makes a device, and a gateway behind it when there is one, the way to a network, whatever it was.
fn put_route(
    socket: &mut NetlinkSocket,
    to: Cidr6,
    gateway: Option<Ipv6Addr>,
    device: u32,
) -> Result<(), NetlinkError> {
    let message = Message::new(
        nl::RTM_NEWROUTE,
        nl::NLM_F_CREATE | nl::NLM_F_REPLACE,
        &fixed_of(route_fixed(to.prefix_length, nl::RT_SCOPE_UNIVERSE)),
    )
    .attribute(nl::RTA_DST, &to.address.octets())
    .u32(nl::RTA_OIF, device);
    socket.request(&match gateway {
        Some(gateway) => message.attribute(nl::RTA_GATEWAY, &gateway.octets()),
        None => message,
    })
}

/// The fixed part of a message about IPv4, for IPv6.
fn fixed_of<const BYTES: usize>(mut fixed: [u8; BYTES]) -> [u8; BYTES] {
    fixed[0] = nl::AF_INET6;
    fixed
}
