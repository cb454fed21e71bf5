//! Keeps containers from sending to the VXLAN port of this node or another. Such a datagram could
//! carry a frame with any source address into an overlay network.

use crate::external_bridge::PORT_GROUP;
use crate::host_filter::GROUP;
use crate::netfilter::Filter;
use crate::netfilter::constants::{NF_DROP, NFPROTO_BRIDGE};
use crate::netfilter::expressions::{DESTINATION_PORT, Expressions, Meta};
use crate::netfilter::transaction::{BRIDGE_INBOUND, FORWARDED, LOCAL_INPUT};
use crate::netlink::socket::NetlinkError;
use crate::operations::Protocol;

const INPUT_CHAIN: &str = "tunnel-guard-input";
const FORWARD_CHAIN: &str = "tunnel-guard-forward";
const BRIDGE_CHAIN: &str = "tunnel-guard";

/// Returns whether the host has the guard, which it has while the node enforces any policy.
pub fn is_present(host: &mut Filter) -> Result<bool, NetlinkError> {
    host.has_rules(INPUT_CHAIN)
}

/// Guards the UDP port, or removes the guard if `port` is `None`.
pub fn put(host: &mut Filter, port: Option<u16>) -> Result<(), NetlinkError> {
    let family = crate::netlink::constants::AF_INET;
    let Some(port) = port else {
        if !is_present(host)? {
            return Ok(());
        }
        if host.has_rules_in(NFPROTO_BRIDGE, BRIDGE_CHAIN)? {
            host.commit(NFPROTO_BRIDGE, |transaction| transaction.remove_table())?;
        }
        return host.commit(family, |transaction| {
            transaction.remove_chain(INPUT_CHAIN);
            transaction.remove_chain(FORWARD_CHAIN);
        });
    };
    let from_group = |rule: Expressions, group: u32| {
        rule.meta(0, Meta::InputGroup)
            .equals(0, &group.to_ne_bytes())
            .protocol(Protocol::Udp)
            .load(0, DESTINATION_PORT)
            .equals(0, &port.to_be_bytes())
    };
    let from_container = |rule| from_group(rule, GROUP);
    host.commit(family, |transaction| {
        transaction.table();
        transaction.base_chain(INPUT_CHAIN, LOCAL_INPUT);
        transaction.rule(INPUT_CHAIN, |rule| from_container(rule).verdict(NF_DROP));
        transaction.base_chain(FORWARD_CHAIN, FORWARDED);
        // Containers on one host bridge may run a VXLAN network of their own.
        transaction.rule(FORWARD_CHAIN, |rule| {
            from_container(rule)
                .meta(0, Meta::OutputGroup)
                .not_equals(0, &GROUP.to_ne_bytes())
                .verdict(NF_DROP)
        });
    })?;
    // On the operator's bridge, only the port distinguishes a container from another node.
    host.commit(NFPROTO_BRIDGE, |transaction| {
        transaction.table();
        transaction.base_chain(BRIDGE_CHAIN, BRIDGE_INBOUND);
        transaction.rule(BRIDGE_CHAIN, |rule| {
            from_group(rule, PORT_GROUP).verdict(NF_DROP)
        });
    })
}
