//! Services' addresses in a sandbox. The bridge has the address, so that containers find it, and the packet filter sends each new connection to the
//! next backend. The client's address stays: the answer comes back over the bridge, where the packet filter undoes the change.

use crate::error::SandboxError;
use crate::link::{self, BRIDGE, GATEWAY, require};
use crate::named_netns::NamedNetns;
use crate::namespace;
use crate::netfilter::constants::NF_ACCEPT;
use crate::netfilter::expressions::{
    Connection, Direction, Expressions, FRAME_DESTINATION, FRAME_SOURCE, IP_DESTINATION,
    IP_PROTOCOL, IP_SOURCE, Meta,
};
use crate::netfilter::read;
use crate::netfilter::transaction::{
    ADDRESS, ADDRESS_PAIR, AFTER_ROUTING, ARRIVED_ON_CONNECTION, BEFORE_ROUTING, CHAIN, Data,
    Element, PROTOCOL_PORT, Transaction,
};
use crate::netlink::socket::NetlinkError;
use crate::settings;
use crate::types::Cidr;
use std::collections::HashMap;
use std::net::Ipv4Addr;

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
const PROTOCOL_ICMP: u8 = 1;

const EVERY_ADDRESS: [u8; 4] = [0; 4];

/// Our table in a sandbox, without services and ports.
pub fn structure(transaction: &mut Transaction) {
    transaction.table();
    transaction.set(SERVICES, ADDRESS, Some(CHAIN));
    transaction.set(PORTS, PROTOCOL_PORT, Some(CHAIN));
    transaction.set(KEPT, PROTOCOL_PORT, None);
    transaction.set(CONTAINERS, ADDRESS_PAIR, None);
    transaction.set(MASQUERADED, ADDRESS, None);
    transaction.hooked_chain("arriving", BEFORE_ROUTING);
    transaction.rule("arriving", |rule| {
        rule.load(0, IP_DESTINATION).follow(SERVICES, 0)
    });
    transaction.rule("arriving", |rule| {
        by_name(rule, Meta::InputName, GATEWAY)
            .to_this_machine()
            .protocol_and_port()
            .follow(PORTS, 0)
    });
    answers(transaction);
    transaction.set(ROUTED, ADDRESS, Some(CHAIN));
    transaction.set(MACHINE, ADDRESS, None);
    transaction.hooked_chain("leaving", AFTER_ROUTING);
    transaction.rule("leaving", |rule| {
        rule.put(0, &EVERY_ADDRESS).follow(ROUTED, 0)
    });
    transaction.rule("leaving", |rule| {
        by_name(rule, Meta::OutputName, GATEWAY).masquerade()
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

/// Sends answers to clients outside the network back through the node that let the request in: it alone knows the address that the client asked.
/// The connection's mark remembers that node's bridge, and becomes the target address of the answer's frame.
fn answers(transaction: &mut Transaction) {
    const CHAIN: &str = "answers";
    transaction.hooked_chain(CHAIN, ARRIVED_ON_CONNECTION);
    transaction.rule(CHAIN, |rule| {
        by_name(rule, Meta::InputName, BRIDGE)
            .direction(Direction::FromClient)
            .way_back()
            .equals(0, &whole_name(GATEWAY))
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
    rule.meta(0, key).equals(0, &whole_name(name))
}

/// The name of a device as the packet filter compares it.
pub fn whole_name(name: &str) -> Vec<u8> {
    let mut whole = name.as_bytes().to_vec();
    whole.resize(16, 0);
    whole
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
    let filter = sandbox.filter.socket()?;
    let (switch, before) = (
        read::elements(filter, ROUTED)?,
        read::elements(filter, MACHINE)?,
    );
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
            .map(|address| single(address.octets().to_vec()))
            .collect();
        transaction.put(MACHINE, &addresses);
        transaction.chain(ROUTED);
        transaction.clear_chain(ROUTED);
        transaction.rule(ROUTED, |rule| {
            by_name(rule, Meta::OutputName, GATEWAY)
                .load(0, IP_DESTINATION)
                .is_in(MACHINE, 0)
                .masquerade()
        });
        transaction.rule(ROUTED, |rule| {
            by_name(rule, Meta::OutputName, GATEWAY).verdict(NF_ACCEPT)
        });
        transaction.put(ROUTED, &[leads_to(&EVERY_ADDRESS, ROUTED)]);
    })
}

/// Sends new connections to `address` to the backends in turn; without any they are refused.
pub fn put(
    sandbox: &mut NamedNetns,
    address: Ipv4Addr,
    backends: &[Ipv4Addr],
) -> Result<(), SandboxError> {
    let bridge = require(&mut sandbox.socket, BRIDGE)?;
    prepare(sandbox)?;
    if !namespace::inside(&sandbox.namespace, settings::filter_bridged)? {
        return Err(SandboxError::Missing(
            "this kernel has no br_netfilter, which services' addresses need; load that module, or have the services resolve to their tasks (endpoint mode dnsrr)".into(),
        ));
    }
    let chain = chain_of(address);
    sandbox.filter.change(structure, |transaction| {
        transaction.chain(&chain);
        transaction.clear_chain(&chain);
        if let Ok(count @ 1..) = u32::try_from(backends.len()) {
            let (map, identity) = transaction.map_of_rule(
                ADDRESS,
                numbered(backends.iter().map(|backend| backend.octets().to_vec())),
            );
            transaction.rule(&chain, |rule| {
                // The bridge answers pings itself.
                rule.load(0, IP_PROTOCOL)
                    .differs(0, &[PROTOCOL_ICMP])
                    .count(0, count)
                    .map(map, Some(identity), 0)
                    .redirect(0, None)
            });
            // A packet that is under way while this chain is replaced no longer finds anything in the map.
            transaction.rule(&chain, |rule| {
                rule.load(0, IP_PROTOCOL)
                    .differs(0, &[PROTOCOL_ICMP])
                    .put(0, &backends[0].octets())
                    .redirect(0, None)
            });
        }
        transaction.put(SERVICES, &[leads_to(&address.octets(), &chain)]);
    })?;
    let single = Cidr::single(address);
    if !link::addresses(&mut sandbox.socket, bridge.index)?.contains(&single) {
        link::add_address(&mut sandbox.socket, bridge.index, single, address)?;
    }
    Ok(())
}

/// Removes a service's address; nothing to do when it is gone.
pub fn remove(sandbox: &mut NamedNetns, address: Ipv4Addr) -> Result<(), SandboxError> {
    if let Some(bridge) = link::find(&mut sandbox.socket, BRIDGE)? {
        link::remove_address(&mut sandbox.socket, bridge.index, Cidr::single(address))?;
    }
    let filter = sandbox.filter.socket()?;
    let key = address.octets();
    let there = read::elements(filter, SERVICES)?
        .into_iter()
        .find(|element| element.key == key);
    let Some(element) = there else {
        return Ok(());
    };
    let mut transaction = Transaction::begin();
    transaction.remove(SERVICES, &[element]);
    transaction.remove_chain(&chain_of(address));
    Ok(transaction.commit(filter)?)
}

/// The services of a sandbox with their backends, both in the order of addresses.
pub fn all(sandbox: &mut NamedNetns) -> Result<Vec<(Ipv4Addr, Vec<Ipv4Addr>)>, SandboxError> {
    let Some(bridge) = link::find(&mut sandbox.socket, BRIDGE)? else {
        return Ok(Vec::new());
    };
    let mut found: Vec<(Ipv4Addr, Vec<Ipv4Addr>)> =
        link::addresses(&mut sandbox.socket, bridge.index)?
            .into_iter()
            .filter(|cidr| cidr.is_single())
            .map(|cidr| (cidr.address, Vec::new()))
            .collect();
    found.sort_unstable();
    if found.is_empty() {
        return Ok(found);
    }
    let filter = sandbox.filter.socket()?;
    let maps: HashMap<String, String> = read::lookups(filter)?.into_iter().collect();
    for (address, backends) in &mut found {
        if let Some(map) = maps.get(&chain_of(*address)) {
            *backends = read::elements(filter, map)?
                .iter()
                .filter_map(|element| match &element.data {
                    Data::Bytes(bytes) => address_of(bytes),
                    _ => None,
                })
                .collect();
            backends.sort_unstable();
        }
    }
    Ok(found)
}

/// Remembers a local container, so that it can be a client of itself. Forgets those whose ports are gone, and gives their addresses.
pub fn add_container(
    sandbox: &mut NamedNetns,
    port: &str,
    address: Ipv4Addr,
) -> Result<Vec<Ipv4Addr>, NetlinkError> {
    let links = link::all(&mut sandbox.socket)?;
    let mut gone = read::elements(sandbox.filter.socket()?, CONTAINERS)?;
    gone.retain(|element| {
        let known = element.comment.as_deref();
        known == Some(port) || !links.iter().any(|link| Some(link.name.as_str()) == known)
    });
    let added = Element {
        key: [address.octets(), address.octets()].concat(),
        data: Data::None,
        comment: Some(port.to_owned()),
    };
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
pub fn remove_container(
    sandbox: &mut NamedNetns,
    port: &str,
) -> Result<Vec<Ipv4Addr>, NetlinkError> {
    let filter = sandbox.filter.socket()?;
    let mut gone = read::elements(filter, CONTAINERS)?;
    gone.retain(|element| port_of(element) == Some(port));
    let mut transaction = Transaction::begin();
    transaction.remove(CONTAINERS, &gone);
    transaction.commit(filter)?;
    Ok(addresses_of(&gone))
}

/// The port that a container was remembered with; other words may follow it.
pub fn port_of(container: &Element) -> Option<&str> {
    container.comment.as_deref()?.split(' ').next()
}

pub fn addresses_of(containers: &[Element]) -> Vec<Ipv4Addr> {
    containers
        .iter()
        .filter_map(|element| address_of(&element.key))
        .collect()
}

/// Backends by their number, as the counter of new connections gives it.
pub fn numbered(backends: impl IntoIterator<Item = Vec<u8>>) -> Vec<Element> {
    (0u32..)
        .zip(backends)
        .map(|(number, backend)| Element {
            key: number.to_ne_bytes().to_vec(),
            data: Data::Bytes(backend),
            comment: None,
        })
        .collect()
}

/// An element of a set.
pub fn single(key: Vec<u8>) -> Element {
    Element {
        key,
        data: Data::None,
        comment: None,
    }
}

pub fn leads_to(key: &[u8], chain: &str) -> Element {
    Element {
        key: key.to_vec(),
        data: Data::Chain(chain.to_owned()),
        comment: None,
    }
}

/// The address that a value of the packet filter begins with.
pub fn address_of(bytes: &[u8]) -> Option<Ipv4Addr> {
    Some(Ipv4Addr::from(<[u8; 4]>::try_from(bytes.get(..4)?).ok()?))
}

fn chain_of(address: Ipv4Addr) -> String {
    format!("service-{address}")
}
