//! Load-balances the virtual IPs of services in a sandbox. The bridge holds each virtual IP, so
//! that containers can reach it, and the packet filter sends each new connection to the next
//! backend. The client's address is preserved, because replies return over the bridge, where the
//! packet filter reverses the NAT.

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
    ADDRESS, AFTER_ROUTING, BEFORE_ROUTING, CHAIN, Data, DataType, Element,
    INBOUND_AFTER_CONNTRACK, PROTOCOL_PORT, Transaction,
};
use crate::netlink::constants::{AF_INET, AF_INET6};
use crate::netlink::socket::NetlinkError;
use crate::settings;
use crate::types::{Address, Cidr, octets};
use serde::Serialize;
use std::net::{Ipv4Addr, Ipv6Addr};

/// Maps an address to the chain of its service.
const SERVICES: &str = "services";
/// Maps the protocol and port of a published port to the chain of its targets.
pub const PORTS: &str = "ports";
/// The protocols and ports that preserve the client's address even though the uplink's inbound
/// traffic is masqueraded.
pub const CLIENT_PRESERVING_PORTS: &str = "kept";
/// Holds `ADDRESS . ADDRESS` for each local container, to match connections from a container to
/// itself.
pub const CONTAINERS: &str = "containers";
/// Holds the sandbox's uplink address if inbound traffic on the uplink is masqueraded.
pub const MASQUERADED: &str = "masqueraded";
/// Jumps to the rules for routed mode, in which containers leave the host with their own addresses.
pub const ROUTED: &str = "routed";
/// Holds the host's addresses, for the rules of routed mode.
const HOST_ADDRESSES: &str = "machine";

/// The host's address on the uplink's bridge. Clients with this address are always masqueraded, because every node has it.
pub const HOST_GATEWAY: &str = "host-gateway";

const EVERY_ADDRESS: [u8; 4] = [0; 4];

/// Creates the IPv4 table of a sandbox with its fixed rules.
pub fn define_table(transaction: &mut Transaction) {
    transaction.table();
    transaction.set(SERVICES, ADDRESS, Some(CHAIN));
    transaction.set(PORTS, PROTOCOL_PORT, Some(CHAIN));
    transaction.set(CLIENT_PRESERVING_PORTS, PROTOCOL_PORT, None);
    transaction.set(CONTAINERS, ADDRESS.and(ADDRESS), None);
    transaction.set(MASQUERADED, ADDRESS, None);
    transaction.base_chain("arriving", BEFORE_ROUTING);
    transaction.rule("arriving", |rule| {
        rule.load(0, IP_DESTINATION).jump_by_map(SERVICES, 0)
    });
    transaction.rule("arriving", |rule| {
        match_interface(rule, Meta::InputName, GATEWAY)
            .to_local_address()
            .protocol_and_port()
            .jump_by_map(PORTS, 0)
    });
    add_reply_rules(transaction);
    transaction.set(ROUTED, ADDRESS, Some(CHAIN));
    transaction.set(HOST_ADDRESSES, ADDRESS, None);
    transaction.base_chain("leaving", AFTER_ROUTING);
    transaction.rule("leaving", |rule| {
        rule.put(0, &EVERY_ADDRESS).jump_by_map(ROUTED, 0)
    });
    transaction.rule("leaving", |rule| {
        match_interface(rule, Meta::OutputName, GATEWAY).masquerade()
    });
    transaction.set(HOST_GATEWAY, ADDRESS, None);
    transaction.rule("leaving", |rule| {
        rule.load(0, IP_SOURCE).in_set(HOST_GATEWAY, 0).masquerade()
    });
    // Link-local source addresses are always masqueraded, because every host uses the same ones.
    transaction.rule("leaving", |rule| {
        rule.load(0, IP_SOURCE)
            .mask(0, &[255, 255, 0, 0])
            .not_equals(0, &[169, 254, 0, 0])
            .original_destination(0)
            .in_set(MASQUERADED, 0)
            .meta(0, Meta::Protocol)
            .original_port(1)
            .in_set(CLIENT_PRESERVING_PORTS, 0)
            .verdict(NF_ACCEPT)
    });
    transaction.rule("leaving", |rule| {
        rule.original_destination(0)
            .in_set(MASQUERADED, 0)
            .masquerade()
    });
    // Masquerade connections that were load-balanced back to the client itself. The client would
    // otherwise drop the packets, because their source is its own address.
    transaction.rule("leaving", |rule| {
        rule.load(0, IP_SOURCE)
            .load(1, IP_DESTINATION)
            .in_set(CONTAINERS, 0)
            .masquerade()
    });
}

/// Creates the IPv6 table of a sandbox with its fixed rules.
pub fn define_ipv6_table(transaction: &mut Transaction) {
    let address = DataType::address::<Ipv6Addr>();
    transaction.table();
    transaction.set(SERVICES, address, Some(CHAIN));
    transaction.set(CONTAINERS, address.and(address), None);
    transaction.base_chain("arriving", BEFORE_ROUTING);
    transaction.rule("arriving", |rule| {
        rule.load(0, IPV6_DESTINATION).jump_by_map(SERVICES, 0)
    });
    transaction.base_chain("leaving", AFTER_ROUTING);
    transaction.rule("leaving", |rule| {
        match_interface(rule, Meta::OutputName, GATEWAY).masquerade()
    });
    transaction.rule("leaving", |rule| {
        rule.load(0, IPV6_SOURCE)
            .load(4, IPV6_DESTINATION)
            .in_set(CONTAINERS, 0)
            .masquerade()
    });
}

/// Sends replies to external clients back through the ingress node, because only that node knows
/// the original destination. The connection mark stores the MAC address of that node's bridge, and
/// each reply uses it as its destination MAC address.
fn add_reply_rules(transaction: &mut Transaction) {
    const CHAIN: &str = "answers";
    const STATE_ESTABLISHED: u32 = 2;
    transaction.base_chain(CHAIN, INBOUND_AFTER_CONNTRACK);
    // Most packets belong to established connections within the network, and need no route lookup.
    transaction.rule(CHAIN, |rule| {
        rule.connection(0, Connection::Mark)
            .equals(0, &[0; 4])
            .connection(0, Connection::State)
            .equals(0, &STATE_ESTABLISHED.to_ne_bytes())
            .verdict(NF_ACCEPT)
    });
    transaction.rule(CHAIN, |rule| {
        match_interface(rule, Meta::InputName, BRIDGE)
            .direction(Direction::FromClient)
            .reverse_path_device()
            .equals(0, &interface_key(GATEWAY))
            .load(0, FRAME_SOURCE)
            .set_mark(0)
    });
    transaction.rule(CHAIN, |rule| {
        match_interface(rule, Meta::InputName, BRIDGE)
            .direction(Direction::ToClient)
            .connection(0, Connection::Mark)
            .not_equals(0, &[0; 4])
            .set_frame(FRAME_DESTINATION, 0)
    });
}

fn match_interface(rule: Expressions, key: Meta, name: &str) -> Expressions {
    rule.meta(0, key).equals(0, &interface_key(name))
}

/// Sets up routing and NAT in a sandbox. This runs once each time the sandbox is opened.
pub fn prepare(sandbox: &mut NamedNetns) -> Result<(), SandboxError> {
    if !sandbox.filter.is_prepared() {
        sandbox.filter.prepare(define_table)?;
        namespace::inside(&sandbox.namespace, settings::configure_sandbox)?;
    }
    Ok(())
}

/// Enables routed mode, in which containers keep their own addresses on the uplink, or disables it
/// if `host_addresses` is `None`. Traffic to `host_addresses` is still masqueraded, because a
/// published port may lead back here and replies must take the same path.
pub fn set_routed(
    sandbox: &mut NamedNetns,
    host_addresses: Option<&[Ipv4Addr]>,
) -> Result<(), NetlinkError> {
    let jump_entries = sandbox.filter.elements(AF_INET, ROUTED)?;
    let old_addresses = sandbox.filter.elements(AF_INET, HOST_ADDRESSES)?;
    if jump_entries.is_empty() && host_addresses.is_none() {
        return Ok(());
    }
    sandbox.filter.change(define_table, |transaction| {
        transaction.remove(ROUTED, &jump_entries);
        transaction.remove(HOST_ADDRESSES, &old_addresses);
        let Some(host_addresses) = host_addresses else {
            return;
        };
        let addresses: Vec<Element> = host_addresses
            .iter()
            .map(|address| Element::new(address.octets(), Data::None))
            .collect();
        transaction.put(HOST_ADDRESSES, &addresses);
        transaction.chain(ROUTED);
        transaction.rule(ROUTED, |rule| {
            match_interface(rule, Meta::OutputName, GATEWAY)
                .load(0, IP_DESTINATION)
                .in_set(HOST_ADDRESSES, 0)
                .masquerade()
        });
        transaction.rule(ROUTED, |rule| {
            match_interface(rule, Meta::OutputName, GATEWAY).verdict(NF_ACCEPT)
        });
        transaction.put_jump(ROUTED, &EVERY_ADDRESS, ROUTED);
    })
}

/// Balances new connections to `address` across the backends, round-robin. Without backends,
/// connections are refused.
pub fn put<A: Address>(
    sandbox: &mut NamedNetns,
    address: A,
    backends: &[A],
) -> Result<(), SandboxError> {
    let bridge = require(&mut sandbox.socket, BRIDGE)?;
    if !namespace::inside(&sandbox.namespace, settings::enable_bridge_filtering)? {
        return Err(SandboxError::Missing(
            "this kernel has no br_netfilter, which service virtual IPs require; load that module, or use endpoint mode dnsrr".into(),
        ));
    }
    let chain = service_chain_name(address);
    let backends: Vec<_> = backends.iter().copied().map(octets).collect();
    let change = |transaction: &mut Transaction| {
        // The bridge answers pings itself.
        let icmp = if A::IS_IPV6 { 58 } else { 1 };
        transaction.round_robin::<A>(&chain, &backends, false, |rule| {
            rule.meta(0, Meta::Protocol).not_equals(0, &[icmp])
        });
        transaction.put_jump(SERVICES, &octets(address), &chain);
    };
    let single = Cidr::single(address);
    let mut add = link::add_address(bridge.index, single, address);
    if A::IS_IPV6 {
        sandbox.filter.commit(AF_INET6, define_ipv6_table)?;
        sandbox.filter.commit(AF_INET6, change)?;
        // A preferred lifetime of 0 keeps the sandbox from using the address as a source. The valid
        // lifetime is infinite.
        let lifetimes = [0, u32::MAX, 0, 0].map(u32::to_ne_bytes).concat();
        add = add.attribute(libc::IFA_CACHEINFO, &lifetimes);
    } else {
        prepare(sandbox)?;
        sandbox.filter.change(define_table, change)?;
    }
    if !link::addresses(&mut sandbox.socket, bridge.index)?.contains(&single) {
        sandbox.socket.request(&add)?;
    }
    Ok(())
}

/// Removes a service's virtual IP. A missing one is not an error.
pub fn remove<A: Address>(sandbox: &mut NamedNetns, address: A) -> Result<(), SandboxError> {
    if let Some(bridge) = link::find(&mut sandbox.socket, BRIDGE)? {
        link::remove_address(&mut sandbox.socket, bridge.index, Cidr::single(address))?;
    }
    let existing = sandbox.filter.find(A::FAMILY, SERVICES, &octets(address))?;
    if existing.is_empty() {
        return Ok(());
    }
    Ok(sandbox.filter.commit(A::FAMILY, |transaction| {
        transaction.remove(SERVICES, &existing);
        transaction.remove_chain(&service_chain_name(address));
    })?)
}

/// A service's virtual IP and backends, as read from the kernel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ServiceSnapshot {
    pub address: String,
    pub backends: Vec<String>,
}

/// Returns the services among a bridge's addresses, with their backends. Both are sorted by
/// address.
pub fn all<A: Address>(
    filter: &mut Filter,
    bridge_addresses: &[Cidr<A>],
) -> Result<Vec<ServiceSnapshot>, NetlinkError> {
    let service_addresses = bridge_addresses.iter().filter(|cidr| cidr.is_single());
    let mut addresses: Vec<A> = service_addresses.map(|cidr| cidr.address).collect();
    if addresses.is_empty() {
        return Ok(Vec::new());
    }
    addresses.sort_unstable();
    let maps = filter.lookups(A::FAMILY)?;
    let read = |address: A| {
        let mut backends = Vec::new();
        if let Some(map) = maps.get(&service_chain_name(address)) {
            let elements = filter.elements(A::FAMILY, map)?;
            backends.extend(
                elements
                    .iter()
                    .filter_map(|element| A::from_bytes(element.value())),
            );
        }
        backends.sort_unstable();
        Ok(ServiceSnapshot {
            address: address.to_string(),
            backends: backends.iter().map(A::to_string).collect(),
        })
    };
    addresses.into_iter().map(read).collect()
}

/// Records a local container's IPv6 address, so that it can connect to itself through a service.
/// The entry is harmless afterwards and is never removed.
pub fn add_container_ipv6(filter: &mut Filter, address: Ipv6Addr) -> Result<(), NetlinkError> {
    let pair = Element::new(address.octets().repeat(2), Data::None);
    filter.commit(AF_INET6, define_ipv6_table)?;
    filter.commit(AF_INET6, |transaction| transaction.put(CONTAINERS, &[pair]))
}

/// Records a local container, so that it can connect to itself through a service. `description`
/// must start with the container's port name. Also removes stale entries and returns their
/// addresses.
pub fn add_container(
    sandbox: &mut NamedNetns,
    address: Ipv4Addr,
    description: String,
    is_stale: impl Fn(&Element) -> bool,
) -> Result<Vec<Ipv4Addr>, NetlinkError> {
    let mut added = Element::new(address.octets().repeat(2), Data::None);
    added.comment = Some(description);
    let mut removed = sandbox.filter.elements(AF_INET, CONTAINERS)?;
    removed.retain(|entry| container_port(entry) == container_port(&added) || is_stale(entry));
    if removed == [added.clone()] {
        return Ok(Vec::new());
    }
    sandbox.filter.change(define_table, |transaction| {
        transaction.remove(CONTAINERS, &removed);
        transaction.put(CONTAINERS, std::slice::from_ref(&added));
    })?;
    Ok(container_addresses(&removed))
}

/// Removes the entries of the container on a port, and returns their addresses.
pub fn remove_container(filter: &mut Filter, port: &str) -> Result<Vec<Ipv4Addr>, NetlinkError> {
    let mut removed = filter.elements(AF_INET, CONTAINERS)?;
    removed.retain(|element| container_port(element) == Some(port));
    filter.commit(AF_INET, |transaction| {
        transaction.remove(CONTAINERS, &removed)
    })?;
    Ok(container_addresses(&removed))
}

/// Returns the port name in a container entry, which is the first word of its comment.
pub fn container_port(container: &Element) -> Option<&str> {
    container.comment.as_deref()?.split(' ').next()
}

pub fn container_addresses(containers: &[Element]) -> Vec<Ipv4Addr> {
    containers
        .iter()
        .filter_map(|element| Ipv4Addr::from_bytes(&element.key))
        .collect()
}

fn service_chain_name(address: impl Address) -> String {
    format!("service-{address}")
}
