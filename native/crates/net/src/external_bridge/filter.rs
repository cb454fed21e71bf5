//! The filter rules for containers on external bridges. They match a container's address, never the
//! whole bridge or subnet, so other machines on the bridge are neither filtered nor masqueraded.

use crate::host_filter::{self, has_bits};
use crate::netfilter::Filter;
use crate::netfilter::constants::{NF_ACCEPT, NF_DROP};
use crate::netfilter::expressions::{
    Connection, Expressions, Field, IP_DESTINATION, IP_SOURCE, IPV6_DESTINATION, IPV6_SOURCE, Meta,
    STATE_ESTABLISHED_OR_RELATED, STATUS_REDIRECTED, interface_key,
};
use crate::netfilter::transaction::{
    AFTER_ROUTING, CHAIN, Data, DataType, Element, FORWARDED, INBOUND_BEFORE_CONNTRACK, INTERFACE,
    Transaction,
};
use crate::netlink::socket::NetlinkError;
use crate::operations::{BridgeMode, HostBridgeAdd};
use crate::types::{Address, Cidr, Mac, octets};
use std::collections::HashSet;

/// Holds `BRIDGE . ADDRESS` for each container, with its `PortRecord` as the comment.
const ENDPOINTS: &str = "external-endpoints";
/// Each of these names a base chain, and its map from `BRIDGE . ADDRESS` to a container's chain.
const FORWARD: &str = "external-forwarded";
const NAT: &str = "external-leaving";
/// A container's chain does not return, so the receiver's rules need a base chain of their own.
const FORWARD_TO_RECEIVER: &str = "external-received";
const LOOPBACK_GUARD: &str = "external-arrived";

/// What is needed to clean up after a port has disappeared.
#[derive(Debug, Clone)]
pub struct PortRecord {
    pub bridge: String,
    pub port: String,
    /// The bridge's MAC address and MTU, if it had no ports of the operator.
    pub original: Option<(Mac, u32)>,
}

impl PortRecord {
    fn comment(&self) -> String {
        let original = self.original.map(|(mac, mtu)| format!(" {mac} {mtu}"));
        format!(
            "{} {}{}",
            self.bridge,
            self.port,
            original.unwrap_or_default()
        )
    }

    fn parse(comment: &str) -> Option<Self> {
        let mut words = comment.split(' ');
        let (bridge, port) = (words.next()?.to_owned(), words.next()?.to_owned());
        let mac = words.next().and_then(|mac| mac.parse().ok());
        let original = mac.zip(words.next().and_then(|mtu| mtu.parse().ok()));
        Some(Self {
            bridge,
            port,
            original,
        })
    }

    fn key<A: Address>(&self, address: A) -> Vec<u8> {
        [interface_key(&self.bridge), octets(address)].concat()
    }

    fn chain(&self, base: &str) -> String {
        format!("{base}-{}", self.port)
    }
}

/// Returns the address and the record of each container that has rules.
pub fn records<A: Address>(filter: &mut Filter) -> Result<Vec<(A, PortRecord)>, NetlinkError> {
    let read = |element: Element| {
        let address = A::from_bytes(element.key.get(libc::IFNAMSIZ..)?)?;
        Some((address, PortRecord::parse(&element.comment?)?))
    };
    let elements = filter.elements(A::FAMILY, ENDPOINTS)?;
    Ok(elements.into_iter().filter_map(read).collect())
}

/// Returns the ports whose rules are active. Flushing the table removes rules but keeps records.
pub fn filtered_ports<A: Address>(filter: &mut Filter) -> Result<HashSet<String>, NetlinkError> {
    if !filter.has_rules_in(A::FAMILY, FORWARD)? {
        return Ok(HashSet::new());
    }
    Ok(records::<A>(filter)?
        .into_iter()
        .map(|(_, record)| record.port)
        .collect())
}

/// Adds or replaces the rules of a container.
pub fn put<A: Address>(
    filter: &mut Filter,
    network: &HostBridgeAdd,
    record: &PortRecord,
    cidr: Cidr<A>,
) -> Result<(), NetlinkError> {
    let key = record.key(cidr.address);
    let mut replaced = records::<A>(filter)?;
    replaced.retain(|(address, other)| other.port == record.port || other.key(*address) == key);
    host_filter::ensure_table::<A>(filter)?;
    filter.commit(A::FAMILY, |transaction| {
        remove(transaction, &replaced);
        define_base_chains::<A>(transaction);
        define_forward_chain::<A>(transaction, &record.chain(FORWARD), network);
        define_nat_chain(transaction, &record.chain(NAT), network, cidr);
        for base in [FORWARD, NAT] {
            transaction.put_jump(base, &key, &record.chain(base));
        }
        let mut element = Element::new(key, Data::None);
        element.comment = Some(record.comment());
        transaction.put(ENDPOINTS, &[element]);
    })
}

pub fn remove_where<A: Address>(
    filter: &mut Filter,
    is_stale: impl Fn(&PortRecord) -> bool,
) -> Result<(), NetlinkError> {
    let mut stale = records::<A>(filter)?;
    stale.retain(|(_, record)| is_stale(record));
    filter.commit(A::FAMILY, |transaction| remove(transaction, &stale))
}

fn remove<A: Address>(transaction: &mut Transaction, records: &[(A, PortRecord)]) {
    for (address, record) in records {
        let element = [Element::new(record.key(*address), Data::None)];
        transaction.remove(ENDPOINTS, &element);
        for base in [FORWARD, NAT] {
            transaction.remove(base, &element);
            transaction.remove_chain(&record.chain(base));
        }
    }
}

fn define_base_chains<A: Address>(transaction: &mut Transaction) {
    let key = INTERFACE.and(DataType::address::<A>());
    transaction.set(ENDPOINTS, key, None);
    for (base, hook) in [(FORWARD, FORWARDED), (NAT, AFTER_ROUTING)] {
        transaction.set(base, key, Some(CHAIN));
        transaction.base_chain(base, hook);
        transaction.rule(base, |rule| load_sender::<A>(rule).jump_by_map(base, 0));
    }
    transaction.base_chain(FORWARD_TO_RECEIVER, FORWARDED);
    for (chain, map) in [(FORWARD_TO_RECEIVER, FORWARD), (NAT, NAT)] {
        transaction.rule(chain, |rule| load_receiver::<A>(rule).jump_by_map(map, 0));
    }
    if !A::IS_IPV6 {
        // The bridge routes loopback addresses, so the kernel no longer drops forged ones.
        transaction.base_chain(LOOPBACK_GUARD, INBOUND_BEFORE_CONNTRACK);
        transaction.rule(LOOPBACK_GUARD, |rule| {
            let rule = rule
                .meta(0, Meta::InputName)
                .not_equals(0, &interface_key("lo"));
            rule.load(0, IP_SOURCE).equals(0, &[127]).verdict(NF_DROP)
        });
    }
}

/// Allows only replies and connections to published ports from other interfaces.
fn define_forward_chain<A: Address>(
    transaction: &mut Transaction,
    chain: &str,
    network: &HostBridgeAdd,
) {
    let bridge = interface_key(&network.device);
    let drop_other =
        |rule: Expressions, side| rule.meta(0, side).not_equals(0, &bridge).verdict(NF_DROP);
    transaction.chain(chain);
    if network.mode == BridgeMode::Internal {
        transaction.rule(chain, |rule| drop_other(rule, Meta::OutputName));
    } else {
        transaction.rule(chain, host_filter::clamp_handshake);
        for (key, bits) in [
            (Connection::State, STATE_ESTABLISHED_OR_RELATED),
            (Connection::Status, STATUS_REDIRECTED),
        ] {
            transaction.rule(chain, |rule| has_bits(rule, key, bits).verdict(NF_ACCEPT));
        }
    }
    transaction.rule(chain, |rule| drop_other(rule, Meta::InputName));
    if network.isolated {
        // Port isolation does not cover the packets that the host routes back to the bridge.
        transaction.rule(chain, |rule| {
            let rule = load_sender::<A>(rule).in_set(ENDPOINTS, 0);
            load_receiver::<A>(rule)
                .in_set(ENDPOINTS, 0)
                .verdict(NF_DROP)
        });
    }
}

fn define_nat_chain<A: Address>(
    transaction: &mut Transaction,
    chain: &str,
    network: &HostBridgeAdd,
    cidr: Cidr<A>,
) {
    let bridge = interface_key(&network.device);
    transaction.chain(chain);
    if network.mode == BridgeMode::Nat {
        transaction.rule(chain, |rule| {
            rule.meta(0, Meta::OutputName)
                .not_equals(0, &bridge)
                .masquerade()
        });
    }
    // Replies from a published port must return through the host, even if the client is on the
    // same bridge or has a loopback address.
    let published =
        |rule| has_bits(rule, Connection::Status, STATUS_REDIRECTED).load(0, source::<A>());
    transaction.rule(chain, |rule| {
        published(rule).in_subnet(0, cidr).masquerade()
    });
    if !A::IS_IPV6 {
        transaction.rule(chain, |rule| published(rule).equals(0, &[127]).masquerade());
    }
}

fn source<A: Address>() -> Field {
    if A::IS_IPV6 { IPV6_SOURCE } else { IP_SOURCE }
}

fn load_sender<A: Address>(rule: Expressions) -> Expressions {
    rule.meta(0, Meta::InputName).load(4, source::<A>())
}

fn load_receiver<A: Address>(rule: Expressions) -> Expressions {
    let destination = if A::IS_IPV6 {
        IPV6_DESTINATION
    } else {
        IP_DESTINATION
    };
    rule.meta(0, Meta::OutputName).load(4, destination)
}
