//! The rules that send packets to a sandbox's queue. They come before connection tracking, so a
//! released packet is balanced by the rules of that moment. They stay when the last hold ends, because
//! the kernel drops all queued packets of a namespace when a hook is removed.

use super::queue::NUMBER;
use super::waiting::Hold;
use crate::link::GATEWAY;
use crate::netfilter::Filter;
use crate::netfilter::expressions::{
    DESTINATION_PORT, Expressions, IP_DESTINATION, IPV6_DESTINATION, Meta, interface_key,
};
use crate::netfilter::transaction::{
    Data, DataType, Element, INBOUND_BEFORE_CONNTRACK, SINGLE_PORT, Transaction,
};
use crate::netlink::socket::NetlinkError;
use crate::types::{Address, octets};
use std::collections::HashSet;
use std::net::{Ipv4Addr, Ipv6Addr};

const CHAIN: &str = "held";
/// Holds the virtual IPs whose new connections are queued.
const ADDRESSES: &str = "held-addresses";
/// Holds the published ports whose new connections are queued.
const PORTS: &str = "held-ports";

/// Makes the sets contain the destinations of the holds, and no others unless `keeps_others` is set.
pub fn put(filter: &mut Filter, holds: &[Hold], keeps_others: bool) -> Result<(), NetlinkError> {
    let addresses = |is_ipv6: bool| {
        let all = holds.iter().flat_map(|hold| &hold.addresses);
        let of_family = all.filter(|address| address.is_ipv6() == is_ipv6);
        of_family.map(|address| octets(*address)).collect()
    };
    let ports = holds.iter().flat_map(|hold| &hold.ports);
    let ports = ports.map(|port| port.to_be_bytes().to_vec()).collect();
    put_set::<Ipv4Addr>(filter, ADDRESSES, addresses(false), keeps_others)?;
    put_set::<Ipv4Addr>(filter, PORTS, ports, keeps_others)?;
    put_set::<Ipv6Addr>(filter, ADDRESSES, addresses(true), keeps_others)
}

fn put_set<A: Address>(
    filter: &mut Filter,
    set: &str,
    mut keys: HashSet<Vec<u8>>,
    keeps_others: bool,
) -> Result<(), NetlinkError> {
    let mut removed = filter.elements(A::FAMILY, set)?;
    removed.retain(|element| !keys.remove(&element.key) && !keeps_others);
    if !keys.is_empty() && !filter.has_rules_in(A::FAMILY, CHAIN)? {
        // Some kernels have only the target of iptables, and others only the expression of nftables.
        filter
            .commit(A::FAMILY, |all| define::<A>(all, Expressions::queue))
            .or_else(|_| {
                filter.commit(A::FAMILY, |all| define::<A>(all, Expressions::queue_target))
            })?;
    }
    let to_element = |key| Element::new(key, Data::None);
    let added: Vec<Element> = keys.into_iter().map(to_element).collect();
    filter.commit(A::FAMILY, |transaction| {
        transaction.put(set, &added);
        transaction.remove(set, &removed);
    })
}

fn define<A: Address>(transaction: &mut Transaction, queue: fn(Expressions, u16) -> Expressions) {
    let destination = if A::IS_IPV6 {
        IPV6_DESTINATION
    } else {
        IP_DESTINATION
    };
    transaction.table();
    transaction.set(ADDRESSES, DataType::address::<A>(), None);
    transaction.base_chain(CHAIN, INBOUND_BEFORE_CONNTRACK);
    transaction.rule(CHAIN, |rule| {
        let rule = rule.tcp_syn().load(0, destination).in_set(ADDRESSES, 0);
        queue(rule, NUMBER)
    });
    if A::IS_IPV6 {
        return;
    }
    transaction.set(PORTS, SINGLE_PORT, None);
    transaction.rule(CHAIN, |rule| {
        let rule = rule.tcp_syn().load(0, DESTINATION_PORT).in_set(PORTS, 0);
        let rule = rule.meta(0, Meta::InputName);
        let rule = rule.equals(0, &interface_key(GATEWAY)).to_local_address();
        queue(rule, NUMBER)
    });
}
