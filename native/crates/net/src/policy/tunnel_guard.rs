//! Keeps containers from sending to the VXLAN port of this node or another. Such a datagram could
//! carry a frame with any source address into an overlay network.

use crate::host_filter::GROUP;
use crate::netfilter::Filter;
use crate::netfilter::constants::NF_DROP;
use crate::netfilter::expressions::{DESTINATION_PORT, Expressions, Meta};
use crate::netfilter::transaction::{FORWARDED, LOCAL_INPUT};
use crate::netlink::socket::NetlinkError;
use crate::operations::Protocol;

const INPUT_CHAIN: &str = "tunnel-guard-input";
const FORWARD_CHAIN: &str = "tunnel-guard-forward";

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
        return host.commit(family, |transaction| {
            transaction.remove_chain(INPUT_CHAIN);
            transaction.remove_chain(FORWARD_CHAIN);
        });
    };
    let from_container = |rule: Expressions| {
        rule.meta(0, Meta::InputGroup)
            .equals(0, &GROUP.to_ne_bytes())
            .protocol(Protocol::Udp)
            .load(0, DESTINATION_PORT)
            .equals(0, &port.to_be_bytes())
    };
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
    })
}
