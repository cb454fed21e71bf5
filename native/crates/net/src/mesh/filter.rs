//! The packet filter of the mesh. It limits what other nodes reach, and sends packets on a detour
//! through a relay.
//!
//! WireGuard accepts a source address from only one peer. Each relay therefore has its own copy of
//! the nodes' addresses, in its own /20. The sender of a detour replaces both addresses with those
//! copies, and the receiver restores them. Connections do not notice, and each node chooses its paths
//! alone. ICMP is never rewritten, so that a ping tests the path that its address names.

use super::Settings;
use crate::netfilter::Filter;
use crate::netfilter::constants::{NF_ACCEPT, NF_DROP};
use crate::netfilter::expressions::{
    Connection, DESTINATION_PORT, Expressions, IP_DESTINATION, IP_SOURCE, Meta, SOURCE_PORT,
    STATE_ESTABLISHED_OR_RELATED, TCP_FLAGS, interface_key,
};
use crate::netfilter::transaction::{
    ADDRESS, Data, Element, FORWARDED, INBOUND_BEFORE_CONNTRACK, LOCAL_INPUT,
    OUTBOUND_AFTER_CONNTRACK, OUTBOUND_AFTER_NAT, Transaction,
};
use crate::netlink::constants::{AF_INET, AF_INET6};
use crate::netlink::socket::{NetlinkError, ignore};
use crate::operations::Protocol;
use crate::types::{Address, Cidr};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::net::Ipv4Addr;

pub const TABLE: &str = "shoal-mesh";
const ARRIVING: &str = "arriving";
const INPUT: &str = "input";
const FORWARD: &str = "forward";
const OUTPUT: &str = "output";
const LEAVING: &str = "leaving";
/// Map the address of a node to the addresses with which packets to it leave.
const SOURCES: &str = "detour-sources";
const DESTINATIONS: &str = "detour-destinations";
/// Turns a relay's copy of an address into the address.
const WITHOUT_RELAY: [u8; 4] = [255, 255, 15, 255];
const SUBNET_PREFIX_LENGTH: u8 = 16;
const ICMP: u8 = 1;
/// Such a segment fits into the smallest MTU of IPv6, which many VPNs have too.
const SEGMENT_BYTES_MAX: u32 = 1220;

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Detour {
    to: Ipv4Addr,
    source: Ipv4Addr,
    destination: Ipv4Addr,
}

/// Replaces the rules, and keeps the detours.
pub fn put(filter: &mut Filter, settings: &Settings) -> Result<(), NetlinkError> {
    filter.commit(AF_INET, |change| {
        change.table();
        change.set(SOURCES, ADDRESS, Some(ADDRESS));
        change.set(DESTINATIONS, ADDRESS, Some(ADDRESS));
        add_detour_rules(change, settings);
        add_access_rules(change, settings);
        add_segment_rules(change, settings);
    })?;
    // The mesh also works on a kernel without a packet filter for IPv6.
    let _ = filter.commit(AF_INET6, |change| {
        change.table();
        add_segment_rules(change, settings);
    });
    Ok(())
}

/// Keeps the segments of connections to the cluster port small. Joins and sessions run outside the mesh,
/// and must pass a path that drops large packets before the mesh can measure it.
fn add_segment_rules(change: &mut Transaction, settings: &Settings) {
    const SYN: u8 = 2;
    let bytes = settings.path_mtu.min(SEGMENT_BYTES_MAX) as u16;
    let device = interface_key(&settings.device);
    for (chain, hook, interface, port) in [
        (
            "segments-in",
            LOCAL_INPUT,
            Meta::InputName,
            DESTINATION_PORT,
        ),
        (
            "segments-out",
            OUTBOUND_AFTER_NAT,
            Meta::OutputName,
            SOURCE_PORT,
        ),
    ] {
        change.base_chain(chain, hook);
        change.rule(chain, |rule| {
            rule.protocol(Protocol::Tcp)
                .load(0, port)
                .equals(0, &settings.port.to_be_bytes())
                .load(0, TCP_FLAGS)
                .mask(0, &[SYN])
                .equals(0, &[SYN])
                .meta(0, interface)
                .not_equals(0, &device)
                .put(0, &bytes.to_be_bytes())
                .lower_mss()
        });
    }
}

fn add_detour_rules(change: &mut Transaction, settings: &Settings) {
    let (device, loopback) = (interface_key(&settings.device), interface_key("lo"));
    let subnet = Cidr::new(settings.address, SUBNET_PREFIX_LENGTH);
    let drop_outside = |rule: Expressions, interface| {
        rule.load(0, IP_DESTINATION)
            .in_subnet(0, subnet)
            .meta(0, interface)
            .not_equals(0, &device)
            .meta(0, interface)
            .not_equals(0, &loopback)
            .verdict(NF_DROP)
    };
    let on_mesh = |rule: Expressions, interface| rule.meta(0, interface).equals(0, &device);
    change.base_chain(ARRIVING, INBOUND_BEFORE_CONNTRACK);
    change.rule(ARRIVING, |rule| drop_outside(rule, Meta::InputName));
    change.base_chain(LEAVING, OUTBOUND_AFTER_NAT);
    change.rule(LEAVING, |rule| drop_outside(rule, Meta::OutputName));
    // The kernel corrects the UDP checksum of a VXLAN packet wrongly while the inner checksum is still
    // to be computed. It therefore stays that of the original addresses, which the receiver restores.
    for (protocol, with_transport) in [(Protocol::Tcp, true), (Protocol::Udp, false)] {
        for address in &settings.relay_addresses {
            change.rule(ARRIVING, |rule| {
                let rule = rule.load(0, IP_DESTINATION).equals(0, &address.octets());
                on_mesh(rule, Meta::InputName)
                    .protocol(protocol)
                    .put(0, &settings.address.octets())
                    .set_address(IP_DESTINATION, 0, with_transport)
                    .load(0, IP_SOURCE)
                    .mask(0, &WITHOUT_RELAY)
                    .set_address(IP_SOURCE, 0, with_transport)
            });
        }
        change.rule(LEAVING, |rule| {
            on_mesh(rule, Meta::OutputName)
                .protocol(protocol)
                .load(0, IP_DESTINATION)
                .map(SOURCES, None, 0)
                .set_address(IP_SOURCE, 0, with_transport)
                .load(0, IP_DESTINATION)
                .map(DESTINATIONS, None, 0)
                .set_address(IP_DESTINATION, 0, with_transport)
        });
    }
    // A relay may see only one direction of a connection, which firewalls would drop as invalid.
    change.rule(ARRIVING, |rule| {
        on_mesh(rule, Meta::InputName)
            .load(0, IP_DESTINATION)
            .not_equals(0, &settings.address.octets())
            .untracked()
    });
}

/// Other nodes reach only the cluster port and VXLAN, and containers do not reach the mesh.
fn add_access_rules(change: &mut Transaction, settings: &Settings) {
    let device = interface_key(&settings.device);
    let from_mesh = |rule: Expressions| rule.meta(0, Meta::InputName).equals(0, &device);
    let to_mesh = |rule: Expressions| rule.meta(0, Meta::OutputName).equals(0, &device);
    let to_port = |rule: Expressions, protocol, port: u16| {
        let rule = rule.protocol(protocol).load(0, DESTINATION_PORT);
        rule.equals(0, &port.to_be_bytes())
    };
    change.base_chain(INPUT, LOCAL_INPUT);
    change.base_chain(OUTPUT, OUTBOUND_AFTER_CONNTRACK);
    change.rule(OUTPUT, |rule| to_mesh(rule).verdict(NF_ACCEPT));
    for &port in &settings.vxlan_ports {
        let vxlan = |rule| to_port(rule, Protocol::Udp, port);
        change.rule(INPUT, |rule| vxlan(from_mesh(rule)).verdict(NF_ACCEPT));
        if settings.is_exclusive {
            change.rule(INPUT, |rule| vxlan(rule).counter().verdict(NF_DROP));
            change.rule(OUTPUT, |rule| vxlan(rule).counter().verdict(NF_DROP));
        }
    }
    change.rule(INPUT, |rule| {
        to_port(from_mesh(rule), Protocol::Tcp, settings.port).verdict(NF_ACCEPT)
    });
    change.rule(INPUT, |rule| {
        from_mesh(rule)
            .meta(0, Meta::Protocol)
            .not_equals(0, &[ICMP])
            .connection(0, Connection::State)
            .mask(0, &STATE_ESTABLISHED_OR_RELATED.to_ne_bytes())
            .equals(0, &[0; 4])
            .verdict(NF_DROP)
    });
    change.base_chain(FORWARD, FORWARDED);
    if settings.is_relay {
        change.rule(FORWARD, |rule| {
            to_mesh(from_mesh(rule)).counter().verdict(NF_ACCEPT)
        });
    }
    change.rule(FORWARD, |rule| from_mesh(rule).verdict(NF_DROP));
    change.rule(FORWARD, |rule| to_mesh(rule).verdict(NF_DROP));
}

pub fn is_present(filter: &mut Filter) -> Result<bool, NetlinkError> {
    filter.has_rules(INPUT)
}

pub fn remove(filter: &mut Filter) -> Result<(), NetlinkError> {
    if !filter.has_table()? {
        return Ok(());
    }
    let _ = filter.commit(AF_INET6, Transaction::remove_table);
    ignore(
        libc::ENOENT,
        filter.commit(AF_INET, Transaction::remove_table),
    )
}

pub fn detours(filter: &mut Filter) -> Result<Vec<Detour>, NetlinkError> {
    let mut read = |map| -> Result<HashMap<Ipv4Addr, Ipv4Addr>, NetlinkError> {
        let pair = |element: &Element| {
            Ipv4Addr::from_bytes(&element.key).zip(Ipv4Addr::from_bytes(element.value()))
        };
        let elements = filter.elements(AF_INET, map)?;
        Ok(elements.iter().filter_map(pair).collect())
    };
    let (sources, destinations) = (read(SOURCES)?, read(DESTINATIONS)?);
    let detour = |(to, destination)| {
        Some(Detour {
            to,
            source: *sources.get(&to)?,
            destination,
        })
    };
    Ok(destinations.into_iter().filter_map(detour).collect())
}

/// Makes the maps equal to `detours` in one transaction, without touching the elements that stay.
pub fn set_detours(filter: &mut Filter, detours: &[Detour]) -> Result<(), NetlinkError> {
    let mut changes = Vec::new();
    for map in [SOURCES, DESTINATIONS] {
        let element = |detour: &Detour| {
            let value = match map {
                SOURCES => detour.source,
                _ => detour.destination,
            };
            Element::new(detour.to.octets(), Data::Bytes(value.octets().to_vec()))
        };
        let wanted: Vec<Element> = detours.iter().map(element).collect();
        let mut stale = filter.elements(AF_INET, map)?;
        stale.retain(|element| !wanted.contains(element));
        changes.push((map, stale, wanted));
    }
    filter.commit(AF_INET, |change| {
        for (map, stale, wanted) in &changes {
            change.remove(map, stale);
            change.put(map, wanted);
        }
    })
}
