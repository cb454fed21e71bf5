//! Services' addresses in a sandbox. The bridge has the address, so that containers find it, and the packet filter sends each new connection to the
//! next backend. The client's address stays: the answer comes back over the bridge, where the packet filter undoes the change.

use crate::error::SandboxError;
use crate::link::{self, BRIDGE, GATEWAY, require};
use crate::named_netns::NamedNetns;
use crate::namespace;
use crate::netfilter::Filter;
use crate::netfilter::constants::NF_ACCEPT;
use crate::netfilter::expressions::{
    Connection, Direction, Expressions, FRAME_DESTINATION, FRAME_SOURCE, IP_DESTINATION, IP_SOURCE,
    IPV6_DESTINATION, IPV6_SOURCE, Meta, interface_key,
};
use crate::netfilter::transaction::{
    ADDRESS, AFTER_ROUTING, BEFORE_ROUTING, CHAIN, Data, Element, INBOUND_AFTER_CONNTRACK, Kind,
    PROTOCOL_PORT, Transaction,
};
use crate::netlink::constants::{AF_INET, AF_INET6};
use crate::netlink::socket::NetlinkError;
use crate::settings;
use crate::types::{Address, Cidr, octets};
use serde::Serialize;
use std::net::{Ipv4Addr, Ipv6Addr};

/// Maps an address to the chain of its service.
const SERVICES: &str = "services";
/// Maps protocol and port, as published by this machine, to the chain of its targets.
pub const PORTS: &str = "ports";
/// Protocols and ports whose clients keep their addresses, although what comes in by the uplink is masqueraded.
pub const KEPT: &str = "kept";
/// Pairs of each local container's address with itself.
pub const CONTAINERS: &str = "containers";
/// The sandbox's own address on its uplink, when what comes in there is masqueraded.
pub const MASQUERADED: &str = "masqueraded";
/// Leads to the rules of a sandbox whose containers leave this machine with their own addresses.
pub const ROUTED: &str = "routed";
/// Addresses of this machine, for those rules.
const MACHINE: &str = "machine";

/// The host's address on the uplink's bridge. Clients with this address are always masqueraded, because every node has it.
pub const HOST_GATEWAY: &str = "host-gateway";

const EVERY_ADDRESS: [u8; 4] = [0; 4];

/// Our table in a sandbox, without services and ports.
pub fn structure(transaction: &mut Transaction) {
    transaction.table();
    transaction.set(SERVICES, ADDRESS, Some(CHAIN));
    transaction.set(PORTS, PROTOCOL_PORT, Some(CHAIN));
    transaction.set(KEPT, PROTOCOL_PORT, None);
    transaction.set(CONTAINERS, ADDRESS.and(ADDRESS), None);
    transaction.set(MASQUERADED, ADDRESS, None);
    transaction.base_chain("arriving", BEFORE_ROUTING);
    transaction.rule("arriving", |rule| {
        rule.load(0, IP_DESTINATION).follow(SERVICES, 0)
    });
    transaction.rule("arriving", |rule| {
        by_name(rule, Meta::InputName, GATEWAY)
            .to_local_address()
            .protocol_and_port()
            .follow(PORTS, 0)
    });
    answers(transaction);
    transaction.set(ROUTED, ADDRESS, Some(CHAIN));
    transaction.set(MACHINE, ADDRESS, None);
    transaction.base_chain("leaving", AFTER_ROUTING);
    transaction.rule("leaving", |rule| {
        rule.put(0, &EVERY_ADDRESS).follow(ROUTED, 0)
    });
    transaction.rule("leaving", |rule| {
        by_name(rule, Meta::OutputName, GATEWAY).masquerade()
    });
    transaction.set(HOST_GATEWAY, ADDRESS, None);
    transaction.rule("leaving", |rule| {
        rule.load(0, IP_SOURCE).is_in(HOST_GATEWAY, 0).masquerade()
    });
    // Every machine has the same link-local address, so that one never goes to another machine.
    transaction.rule("leaving", |rule| {
        rule.load(0, IP_SOURCE)
            .mask(0, &[255, 255, 0, 0])
            .differs(0, &[169, 254, 0, 0])
            .original_destination(0)
            .is_in(MASQUERADED, 0)
            .meta(0, Meta::Protocol)
            .original_port(1)
            .is_in(KEPT, 0)
            .verdict(NF_ACCEPT)
    });
    transaction.rule("leaving", |rule| {
        rule.original_destination(0)
            .is_in(MASQUERADED, 0)
            .masquerade()
    });
    // A container that was sent to itself would drop packets from its own address.
    transaction.rule("leaving", |rule| {
        rule.load(0, IP_SOURCE)
            .load(1, IP_DESTINATION)
            .is_in(CONTAINERS, 0)
            .masquerade()
    });
}

/// Our table for IPv6 in a sandbox, without services.
pub fn structure_ipv6(transaction: &mut Transaction) {
    let address = Kind::address::<Ipv6Addr>();
    transaction.table();
    transaction.set(SERVICES, address, Some(CHAIN));
    transaction.set(CONTAINERS, address.and(address), None);
    transaction.base_chain("arriving", BEFORE_ROUTING);
    transaction.rule("arriving", |rule| {
        rule.load(0, IPV6_DESTINATION).follow(SERVICES, 0)
    });
    transaction.base_chain("leaving", AFTER_ROUTING);
    transaction.rule("leaving", |rule| {
        by_name(rule, Meta::OutputName, GATEWAY).masquerade()
    });
    transaction.rule("leaving", |rule| {
        rule.load(0, IPV6_SOURCE)
            .load(4, IPV6_DESTINATION)
            .is_in(CONTAINERS, 0)
            .masquerade()
    });
}

/// Sends answers to clients outside the network back through the node that let the request in: it alone knows the address that the client asked.
/// The connection's mark remembers that node's bridge, and becomes the target address of the answer's frame.
fn answers(transaction: &mut Transaction) {
    const CHAIN: &str = "answers";
    transaction.base_chain(CHAIN, INBOUND_AFTER_CONNTRACK);
    transaction.rule(CHAIN, |rule| {
        by_name(rule, Meta::InputName, BRIDGE)
            .direction(Direction::FromClient)
            .reverse_path_device()
            .equals(0, &interface_key(GATEWAY))
            .load(0, FRAME_SOURCE)
            .set_mark(0)
    });
    transaction.rule(CHAIN, |rule| {
        by_name(rule, Meta::InputName, BRIDGE)
            .direction(Direction::ToClient)
            .connection(0, Connection::Mark)
            .differs(0, &[0; 4])
            .set_frame(FRAME_DESTINATION, 0)
    });
}

fn by_name(rule: Expressions, key: Meta, name: &str) -> Expressions {
    rule.meta(0, key).equals(0, &interface_key(name))
}

/// Makes the sandbox ready to route and to change addresses, once for each time that it is opened.
pub fn prepare(sandbox: &mut NamedNetns) -> Result<(), SandboxError> {
    if !sandbox.filter.is_prepared() {
        sandbox.filter.prepare(structure)?;
        namespace::inside(&sandbox.namespace, settings::of_sandbox)?;
    }
    Ok(())
}

/// Has containers keep their own addresses when they leave by the uplink, but for those who ask this machine, whose addresses these are: its
/// ports may lead back here, and the answer has to take the way of the question. None: they have the uplink's.
pub fn set_routed(
    sandbox: &mut NamedNetns,
    machine: Option<&[Ipv4Addr]>,
) -> Result<(), NetlinkError> {
    let switch = sandbox.filter.elements(AF_INET, ROUTED)?;
    let before = sandbox.filter.elements(AF_INET, MACHINE)?;
    if switch.is_empty() && machine.is_none() {
        return Ok(());
    }
    sandbox.filter.change(structure, |transaction| {
        transaction.remove(ROUTED, &switch);
        transaction.remove(MACHINE, &before);
        let Some(machine) = machine else {
            return;
        };
        let addresses: Vec<Element> = machine
            .iter()
            .map(|address| Element::new(address.octets(), Data::None))
            .collect();
        transaction.put(MACHINE, &addresses);
        transaction.chain(ROUTED);
        transaction.rule(ROUTED, |rule| {
            by_name(rule, Meta::OutputName, GATEWAY)
                .load(0, IP_DESTINATION)
                .is_in(MACHINE, 0)
                .masquerade()
        });
        transaction.rule(ROUTED, |rule| {
            by_name(rule, Meta::OutputName, GATEWAY).verdict(NF_ACCEPT)
        });
        transaction.put_jump(ROUTED, &EVERY_ADDRESS, ROUTED);
    })
}

/// Sends new connections to `address` to the backends in turn; without any they are refused.
pub fn put<A: Address>(
    sandbox: &mut NamedNetns,
    address: A,
    backends: &[A],
) -> Result<(), SandboxError> {
    let bridge = require(&mut sandbox.socket, BRIDGE)?;
    if !namespace::inside(&sandbox.namespace, settings::filter_bridged)? {
        return Err(SandboxError::Missing(
            "this kernel has no br_netfilter, which services' addresses need; load that module, or have the services resolve to their tasks (endpoint mode dnsrr)".into(),
        ));
    }
    let chain = chain_of(address);
    let backends: Vec<_> = backends.iter().copied().map(octets).collect();
    let change = |transaction: &mut Transaction| {
        // The bridge answers pings itself.
        let icmp = if A::IS_IPV6 { 58 } else { 1 };
        transaction.round_robin::<A>(&chain, &backends, false, |rule| {
            rule.meta(0, Meta::Protocol).differs(0, &[icmp])
        });
        transaction.put_jump(SERVICES, &octets(address), &chain);
    };
    let single = Cidr::single(address);
    let mut add = link::add_address(bridge.index, single, address);
    if A::IS_IPV6 {
        sandbox.filter.commit(AF_INET6, structure_ipv6)?;
        sandbox.filter.commit(AF_INET6, change)?;
        // The address is preferred for no time and valid for ever, so that the sandbox never takes it as its own source.
        let lifetimes = [0, u32::MAX, 0, 0].map(u32::to_ne_bytes).concat();
        add = add.attribute(libc::IFA_CACHEINFO, &lifetimes);
    } else {
        prepare(sandbox)?;
        sandbox.filter.change(structure, change)?;
    }
    if !link::addresses(&mut sandbox.socket, bridge.index)?.contains(&single) {
        sandbox.socket.request(&add)?;
    }
    Ok(())
}

/// Removes a service's address; nothing to do when it is gone.
pub fn remove<A: Address>(sandbox: &mut NamedNetns, address: A) -> Result<(), SandboxError> {
    if let Some(bridge) = link::find(&mut sandbox.socket, BRIDGE)? {
        link::remove_address(&mut sandbox.socket, bridge.index, Cidr::single(address))?;
    }
    let there = sandbox.filter.find(A::FAMILY, SERVICES, &octets(address))?;
    if there.is_empty() {
        return Ok(());
    }
    Ok(sandbox.filter.commit(A::FAMILY, |transaction| {
        transaction.remove(SERVICES, &there);
        transaction.remove_chain(&chain_of(address));
    })?)
}

/// A service as the kernel has it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ServiceSnapshot {
    pub address: String,
    pub backends: Vec<String>,
}

/// The services among a bridge's addresses with their backends, both in the order of addresses.
pub fn all<A: Address>(
    filter: &mut Filter,
    of_bridge: &[Cidr<A>],
) -> Result<Vec<ServiceSnapshot>, NetlinkError> {
    let singles = of_bridge.iter().filter(|cidr| cidr.is_single());
    let mut addresses: Vec<A> = singles.map(|cidr| cidr.address).collect();
    if addresses.is_empty() {
        return Ok(Vec::new());
    }
    addresses.sort_unstable();
    let maps = filter.lookups(A::FAMILY)?;
    let read = |address: A| {
        let mut backends = Vec::new();
        if let Some(map) = maps.get(&chain_of(address)) {
            let elements = filter.elements(A::FAMILY, map)?;
            backends.extend(elements.iter().filter_map(|one| A::from_bytes(one.value())));
        }
        backends.sort_unstable();
        Ok(ServiceSnapshot {
            address: address.to_string(),
            backends: backends.iter().map(A::to_string).collect(),
        })
    };
    addresses.into_iter().map(read).collect()
}

/// Remembers a local container's IPv6 address, so that it can be a client of itself. It stays when the container goes: nobody else is meant by it.
pub fn add_container_ipv6(filter: &mut Filter, address: Ipv6Addr) -> Result<(), NetlinkError> {
    let pair = Element::new(address.octets().repeat(2), Data::None);
    filter.commit(AF_INET6, structure_ipv6)?;
    filter.commit(AF_INET6, |transaction| transaction.put(CONTAINERS, &[pair]))
}

/// Remembers a local container, so that it can be a client of itself. The note begins with its port. Forgets those that are gone, and gives their addresses.
pub fn add_container(
    sandbox: &mut NamedNetns,
    address: Ipv4Addr,
    note: String,
    is_gone: impl Fn(&Element) -> bool,
) -> Result<Vec<Ipv4Addr>, NetlinkError> {
    let mut added = Element::new(address.octets().repeat(2), Data::None);
    added.comment = Some(note);
    let mut gone = sandbox.filter.elements(AF_INET, CONTAINERS)?;
    gone.retain(|known| port_of(known) == port_of(&added) || is_gone(known));
    if gone == [added.clone()] {
        return Ok(Vec::new());
    }
    sandbox.filter.change(structure, |transaction| {
        transaction.remove(CONTAINERS, &gone);
        transaction.put(CONTAINERS, std::slice::from_ref(&added));
    })?;
    Ok(addresses_of(&gone))
}

/// Forgets the container behind a port; gives the addresses it had.
pub fn remove_container(filter: &mut Filter, port: &str) -> Result<Vec<Ipv4Addr>, NetlinkError> {
    let mut gone = filter.elements(AF_INET, CONTAINERS)?;
    gone.retain(|element| port_of(element) == Some(port));
    filter.commit(AF_INET, |transaction| transaction.remove(CONTAINERS, &gone))?;
    Ok(addresses_of(&gone))
}

/// The port that a container was remembered with; other words may follow it.
pub fn port_of(container: &Element) -> Option<&str> {
    container.comment.as_deref()?.split(' ').next()
}

pub fn addresses_of(containers: &[Element]) -> Vec<Ipv4Addr> {
    containers
        .iter()
        .filter_map(|element| Ipv4Addr::from_bytes(&element.key))
        .collect()
}

fn chain_of(address: impl Address) -> String {
    format!("service-{address}")
}
