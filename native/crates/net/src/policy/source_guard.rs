//! Ties each port of a sandbox's bridge to the addresses of its container, so that a container
//! cannot send as another one, or attract its traffic with ARP or neighbor discovery.

use super::{Table, address_bytes};
use crate::error::SandboxError;
use crate::link::VXLAN;
use crate::netfilter::Filter;
use crate::netfilter::constants::{NF_ACCEPT, NF_DROP, NFPROTO_BRIDGE};
use crate::netfilter::expressions::{
    ARP_SENDER, Expressions, Field, ICMP_TYPE, IP_SOURCE, IPV6_SOURCE, MAC_SOURCE, Meta,
    NEIGHBOR_TARGET, interface_key,
};
use crate::netfilter::transaction::{BRIDGE_INBOUND, DataType, INTERFACE, MAC, Transaction};
use crate::types::{self, Mac};
use serde::Deserialize;
use std::collections::HashSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

const CHAIN: &str = "source-guard";
/// Hold `PORT . MAC . ADDRESS` for each address of a local container.
const SOURCES: &str = "sources";
const SOURCES_IPV6: &str = "sources-ipv6";

const TABLE: Table = Table {
    family: NFPROTO_BRIDGE,
    chain: CHAIN,
    define_sets,
    define_rules,
};

/// A bridge port and the source addresses that its container may use.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GuardedPort {
    port: String,
    mac: String,
    addresses: Vec<IpAddr>,
}

/// Drops all frames from containers except those that `ports` allows. `None` removes the guard.
pub fn put(filter: &mut Filter, ports: Option<&[GuardedPort]>) -> Result<(), SandboxError> {
    let Some(ports) = ports else {
        return Ok(TABLE.remove(filter)?);
    };
    let mut sets = [SOURCES, SOURCES_IPV6].map(|set| (set, HashSet::new()));
    for guarded in ports {
        let name = interface_key(types::interface_name(&guarded.port)?);
        let mac: Mac = guarded.mac.parse()?;
        for address in &guarded.addresses {
            let key = [&name[..], &mac.0, &[0, 0], &address_bytes(*address)].concat();
            sets[usize::from(address.is_ipv6())].1.insert(key);
        }
    }
    TABLE.put(filter, &sets)?;
    Ok(())
}

fn define_sets(transaction: &mut Transaction) {
    let port = INTERFACE.and(MAC);
    transaction.set(SOURCES, port.and(DataType::address::<Ipv4Addr>()), None);
    let ipv6 = port.and(DataType::address::<Ipv6Addr>());
    transaction.set(SOURCES_IPV6, ipv6, None);
}

fn define_rules(transaction: &mut Transaction) {
    const IPV4: u16 = 0x0800;
    const ARP: u16 = 0x0806;
    const IPV6: u16 = 0x86dd;
    const SOLICITATION: u8 = 135;
    const ADVERTISEMENT: u8 = 136;
    let frame =
        |rule: Expressions, kind: u16| rule.meta(0, Meta::EtherType).equals(0, &kind.to_be_bytes());
    let discovery = |rule: Expressions, kind: u8| {
        frame(rule, IPV6)
            .meta(0, Meta::Protocol)
            .equals(0, &[libc::IPPROTO_ICMPV6 as u8])
            .load(0, ICMP_TYPE)
            .equals(0, &[kind])
    };
    let is_own = |rule: Expressions, address: Field, set: &str| {
        rule.meta(0, Meta::InputName)
            .load(4, MAC_SOURCE)
            .load(6, address)
            .in_set(set, 0)
    };
    let is_link_local =
        |rule: Expressions, address: Field| rule.load(0, address).equals(0, &[0xfe, 0x80]);
    transaction.base_chain(CHAIN, BRIDGE_INBOUND);
    let mut add = |verdict: i32, matcher: &dyn Fn(Expressions) -> Expressions| {
        transaction.rule(CHAIN, |rule| matcher(rule).verdict(verdict));
    };
    // The sending node has checked the frames that arrive through the tunnel.
    add(NF_ACCEPT, &|rule| {
        rule.meta(0, Meta::InputName)
            .equals(0, &interface_key(VXLAN))
    });
    add(NF_ACCEPT, &|rule| {
        is_own(frame(rule, IPV4), IP_SOURCE, SOURCES)
    });
    add(NF_ACCEPT, &|rule| {
        is_own(frame(rule, ARP), ARP_SENDER, SOURCES)
    });
    add(NF_ACCEPT, &|rule| {
        is_own(
            discovery(rule, ADVERTISEMENT),
            NEIGHBOR_TARGET,
            SOURCES_IPV6,
        )
    });
    // The kernel probes its neighbors from a link-local address, which no policy allows as a client.
    add(NF_ACCEPT, &|rule| {
        is_link_local(discovery(rule, ADVERTISEMENT), NEIGHBOR_TARGET)
    });
    add(NF_ACCEPT, &|rule| {
        is_link_local(discovery(rule, SOLICITATION), IPV6_SOURCE)
    });
    add(NF_DROP, &|rule| discovery(rule, ADVERTISEMENT));
    add(NF_ACCEPT, &|rule| {
        is_own(frame(rule, IPV6), IPV6_SOURCE, SOURCES_IPV6)
    });
    add(NF_DROP, &Expressions::counter);
}
