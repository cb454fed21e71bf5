//! Services' IPv6 addresses in a sandbox: as `services` has them for IPv4.

use crate::error::SandboxError;
use crate::ipv6;
use crate::link::{self, BRIDGE, require};
use crate::named_netns::NamedNetns;
use crate::namespace;
use crate::netfilter::expressions::{IPV6_DESTINATION, IPV6_SOURCE, Meta};
use crate::netfilter::read;
use crate::netfilter::transaction::{CHAIN, Data, Element, IPV6, IPV6_PAIR, Transaction};
use crate::netlink::socket::NetlinkError;
use crate::services::{leads_to, numbered, single};
use crate::settings;
use crate::types::Cidr6;
use std::collections::HashMap;
use std::net::Ipv6Addr;

/// Maps an address to the chain of its service.
const SERVICES: &str = "services";
/// Pairs of each local container's address with itself. They stay when it goes: nobody else is meant by them.
const CONTAINERS: &str = "containers";
const PROTOCOL_ICMP: u8 = 58;

/// Sets and rules of services in a sandbox's table for IPv6.
pub fn arriving(transaction: &mut Transaction) {
    transaction.set(SERVICES, IPV6, Some(CHAIN));
    transaction.set(CONTAINERS, IPV6_PAIR, None);
    transaction.rule("arriving", |rule| {
        rule.load(0, IPV6_DESTINATION).follow(SERVICES, 0)
    });
}

/// A container that was sent to itself would drop packets from its own address.
pub fn leaving(transaction: &mut Transaction) {
    transaction.rule("leaving", |rule| {
        rule.load(0, IPV6_SOURCE)
            .load(4, IPV6_DESTINATION)
            .is_in(CONTAINERS, 0)
            .masquerade()
    });
}

/// Sends new connections to `address` to the backends in turn; without any they are refused.
pub fn put(
    sandbox: &mut NamedNetns,
    address: Ipv6Addr,
    backends: &[Ipv6Addr],
) -> Result<(), SandboxError> {
    let bridge = require(&mut sandbox.socket, BRIDGE)?.index;
    if !namespace::inside(&sandbox.namespace, settings::filter_bridged)? {
        return Err(SandboxError::Missing(
            "this kernel has no br_netfilter, which services' addresses need".into(),
        ));
    }
    ipv6::prepare(&mut sandbox.filter, ipv6::in_sandbox)?;
    let chain = chain_of(address);
    let mut transaction = Transaction::begin_ipv6();
    transaction.chain(&chain);
    transaction.clear_chain(&chain);
    if let Ok(count @ 1..) = u32::try_from(backends.len()) {
        let octets = backends.iter().map(|backend| backend.octets().to_vec());
        let (map, identity) = transaction.map_of_rule(IPV6, numbered(octets));
        transaction.rule(&chain, |rule| {
            // The bridge answers pings itself.
            rule.meta(0, Meta::Protocol)
                .differs(0, &[PROTOCOL_ICMP])
                .count(0, count)
                .map(map, Some(identity), 0)
                .redirect_ipv6(0, None)
        });
        // As for IPv4: for packets that are under way while the chain is replaced.
        transaction.rule(&chain, |rule| {
            rule.meta(0, Meta::Protocol)
                .differs(0, &[PROTOCOL_ICMP])
                .put(0, &backends[0].octets())
                .redirect_ipv6(0, None)
        });
    }
    transaction.put(SERVICES, &[leads_to(&address.octets(), &chain)]);
    transaction.commit(sandbox.filter.socket()?)?;
    Ok(ipv6::add_service(&mut sandbox.socket, bridge, address)?)
}

/// Removes a service's address; nothing to do when it is gone.
pub fn remove(sandbox: &mut NamedNetns, address: Ipv6Addr) -> Result<(), SandboxError> {
    if let Some(bridge) = link::find(&mut sandbox.socket, BRIDGE)? {
        ipv6::remove_address(&mut sandbox.socket, bridge.index, Cidr6::single(address))?;
    }
    let filter = sandbox.filter.socket()?;
    let key = address.octets();
    let mut there = read::elements_ipv6(filter, SERVICES)?;
    there.retain(|element| element.key == key);
    if there.is_empty() {
        return Ok(());
    }
    let mut transaction = Transaction::begin_ipv6();
    transaction.remove(SERVICES, &there);
    transaction.remove_chain(&chain_of(address));
    Ok(transaction.commit(filter)?)
}

/// The services of a sandbox with their backends, both in the order of addresses. `addresses` are the bridge's.
pub fn all(
    sandbox: &mut NamedNetns,
    addresses: &[Cidr6],
) -> Result<Vec<(Ipv6Addr, Vec<Ipv6Addr>)>, NetlinkError> {
    let mut found: Vec<(Ipv6Addr, Vec<Ipv6Addr>)> = addresses
        .iter()
        .filter(|cidr| cidr.is_single())
        .map(|cidr| (cidr.address, Vec::new()))
        .collect();
    found.sort_unstable();
    if found.is_empty() {
        return Ok(found);
    }
    let filter = sandbox.filter.socket()?;
    let maps: HashMap<String, String> = read::lookups_ipv6(filter)?.into_iter().collect();
    for (address, backends) in &mut found {
        if let Some(map) = maps.get(&chain_of(*address)) {
            *backends = read::elements_ipv6(filter, map)?
                .iter()
                .filter_map(|element| match &element.data {
                    Data::Bytes(bytes) => {
                        let octets: [u8; 16] = bytes.get(..16)?.try_into().ok()?;
                        Some(Ipv6Addr::from(octets))
                    }
                    _ => None,
                })
                .collect();
            backends.sort_unstable();
        }
    }
    Ok(found)
}

/// Remembers a local container, so that it can be a client of itself.
pub fn add_container(sandbox: &mut NamedNetns, address: Ipv6Addr) -> Result<(), NetlinkError> {
    let pair: Element = single([address.octets(), address.octets()].concat());
    ipv6::prepare(&mut sandbox.filter, ipv6::in_sandbox)?;
    let mut transaction = Transaction::begin_ipv6();
    transaction.put(CONTAINERS, &[pair]);
    transaction.commit(sandbox.filter.socket()?)
}

fn chain_of(address: Ipv6Addr) -> String {
    format!("service-{address}")
}
