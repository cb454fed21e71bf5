//! Shoal's nftables table in the host's network namespace: published ports, masquerading, and the isolation of networks.

use crate::netfilter::Filter;
use crate::netfilter::constants::{NF_ACCEPT, NF_DROP};
use crate::netfilter::expressions::{
    Connection, Expressions, Field, IP_DESTINATION, IP_SOURCE, IPV6_DESTINATION, IPV6_SOURCE, Meta,
    STATE_ESTABLISHED_OR_RELATED, STATUS_REDIRECTED, TCP_FLAGS, interface_key,
};
use crate::netfilter::transaction::{
    AFTER_ROUTING, BEFORE_ROUTING, CHAIN, Data, DataType, Element, FORWARDED,
    INBOUND_BEFORE_CONNTRACK, INTERFACE, LOCAL_OUTPUT, PORT, PROTOCOL_PORT, Transaction,
};
use crate::netlink::socket::NetlinkError;
use crate::operations::{BridgeMode, Protocol};
use crate::port::Port;
use crate::types::{Address, Cidr};
use std::collections::HashMap;
use std::net::{Ipv4Addr, Ipv6Addr};

/// The prefix of uplink names. Older releases did not set the device group, and identified their
/// uplinks only by this prefix.
pub const DEVICE_PREFIX: &str = "shoal";
/// The device group of all interfaces that Shoal creates on the host: `shoa` as a number.
pub const GROUP: u32 = u32::from_be_bytes(*b"shoa");
/// The IPv6 prefix of uplinks: a unique local prefix whose global ID spells `shoal`.
pub const UPLINK_PREFIX: [u8; 12] = [0xfd, 0x73, 0x68, 0x6f, 0x61, 0x6c, 0, 0, 0, 0, 0, 0];
/// Maps protocol, port and host address to an address and port of a container or sandbox.
pub const PUBLISHED: &str = "published-ports";
/// Like `PUBLISHED`, but without the host address, for ports published on all addresses. A single
/// map with a constant in its key would work in the kernel, but the output of `nft list ruleset`
/// could then not be loaded again.
pub const PUBLISHED_ON_ALL: &str = "published-on-all-addresses";
/// Maps the name of a bridge to the chain that masquerades its containers. The comment holds the bridge's settings.
const BRIDGES: &str = "bridges";
/// Holds `BRIDGE . BRIDGE` for each bridge whose containers may reach each other.
const CONNECTED: &str = "connected-bridges";
/// Holds the bridges of internal networks.
const INTERNAL: &str = "internal-bridges";
const FORWARD_CHAIN: &str = "forwarded";
const NAT_CHAIN: &str = "leaving";

/// The filter settings of one bridge in one address family.
#[derive(Debug, Clone, Copy)]
pub struct BridgeRules<A> {
    pub gateway: Cidr<A>,
    pub mode: BridgeMode,
    pub isolated: bool,
    /// The bridge does not have the gateway address.
    pub inhibited: bool,
}

impl<A: Address> BridgeRules<A> {
    fn comment(&self) -> String {
        let isolated = if self.isolated { " isolated" } else { "" };
        let inhibited = if self.inhibited { " inhibited" } else { "" };
        format!("{} {}{isolated}{inhibited}", self.gateway, self.mode.name())
    }

    fn parse(comment: &str) -> Option<Self> {
        let mut words = comment.split(' ');
        Some(Self {
            gateway: words.next()?.parse().ok()?,
            mode: BridgeMode::from_name(words.next()?)?,
            isolated: words.clone().any(|word| word == "isolated"),
            inhibited: words.any(|word| word == "inhibited"),
        })
    }
}

/// Creates the IPv4 table, or restores its fixed rules. The elements of its sets are kept.
pub fn define_table(transaction: &mut Transaction) {
    transaction.table();
    // Drop forged packets that arrive with a loopback address. The kernel does not drop them,
    // because bridges route loopback addresses so that replies reach local clients.
    transaction.base_chain("arrived", INBOUND_BEFORE_CONNTRACK);
    transaction.rule("arrived", |rule| {
        rule.meta(0, Meta::InputName)
            .not_equals(0, &interface_key("lo"))
            .load(0, IP_DESTINATION)
            .equals(0, &[127])
            .verdict(NF_DROP)
    });
    transaction.rule("arrived", |rule| {
        match_own_interface(rule, Meta::InputGroup)
            .load(0, IP_SOURCE)
            .equals(0, &[127])
            .verdict(NF_DROP)
    });
    add_published_rules::<Ipv4Addr>(transaction, IP_DESTINATION);
    add_forward_rules(transaction);
    transaction.base_chain(NAT_CHAIN, AFTER_ROUTING);
    // Packets from a sandbox have the link-local address of its uplink.
    for device in [Meta::InputName, Meta::InputGroup] {
        transaction.rule(NAT_CHAIN, |rule| {
            match_own_interface(rule, device)
                .load(0, IP_SOURCE)
                .equals(0, &[169, 254])
                .masquerade()
        });
    }
    for device in [Meta::OutputName, Meta::OutputGroup] {
        transaction.rule(NAT_CHAIN, |rule| {
            match_own_interface(rule, device)
                .load(0, IP_SOURCE)
                .equals(0, &[127])
                .masquerade()
        });
    }
    jump_to_bridge_chains(transaction);
}

/// Creates the IPv6 table, or restores its fixed rules.
pub fn define_ipv6_table(transaction: &mut Transaction) {
    transaction.table();
    add_published_rules::<Ipv6Addr>(transaction, IPV6_DESTINATION);
    add_forward_rules(transaction);
    transaction.base_chain(NAT_CHAIN, AFTER_ROUTING);
    transaction.rule(NAT_CHAIN, |rule| {
        rule.load(0, IPV6_SOURCE)
            .equals(0, &UPLINK_PREFIX)
            .masquerade()
    });
    jump_to_bridge_chains(transaction);
}

/// Migrates the table of an earlier core to the current layout. It uses one transaction, so that
/// published ports stay reachable.
pub fn adopt<A: Address>(filter: &mut Filter) -> Result<(), NetlinkError> {
    if !is_present::<A>(filter)? {
        return Ok(());
    }
    let mut old = filter.elements(A::FAMILY, PUBLISHED)?;
    old.retain(|element| {
        Port::<A>::from_key(&element.key).is_some_and(|port| port.address.is_none())
    });
    let to_wildcard_element = |element: &Element| {
        Some(Element::new(
            Port::<A>::from_key(&element.key)?.key(),
            element.data.clone(),
        ))
    };
    let new: Vec<Element> = old.iter().filter_map(to_wildcard_element).collect();
    filter.commit(A::FAMILY, |transaction| {
        define_table_for_family::<A>(transaction);
        transaction.remove(PUBLISHED, &old);
        transaction.put(PUBLISHED_ON_ALL, &new);
    })
}

/// Creates the table unless it is present.
pub fn ensure_table<A: Address>(filter: &mut Filter) -> Result<(), NetlinkError> {
    if is_present::<A>(filter)? {
        return Ok(());
    }
    filter.commit(A::FAMILY, define_table_for_family::<A>)
}

fn define_table_for_family<A: Address>(transaction: &mut Transaction) {
    if A::IS_IPV6 {
        define_ipv6_table(transaction)
    } else {
        define_table(transaction)
    }
}

/// Returns whether the table exists and has its fixed rules. Another program may have flushed the
/// ruleset.
pub fn is_present<A: Address>(filter: &mut Filter) -> Result<bool, NetlinkError> {
    filter.has_rules_in(A::FAMILY, FORWARD_CHAIN)
}

/// Adds or replaces the rules of a bridge.
pub fn put_bridge<A: Address>(
    filter: &mut Filter,
    device: &str,
    rules: BridgeRules<A>,
) -> Result<(), NetlinkError> {
    let existing = bridge_elements::<A>(filter, device)?;
    let is_present = is_present::<A>(filter)?;
    let (name, chain) = (interface_key(device), bridge_chain_name(device));
    let source = if A::IS_IPV6 { IPV6_SOURCE } else { IP_SOURCE };
    let from_subnet = |rule: Expressions| rule.load(0, source).in_subnet(0, rules.gateway);
    filter.commit(A::FAMILY, |transaction| {
        if !is_present {
            define_table_for_family::<A>(transaction);
        }
        for (set, elements) in &existing {
            transaction.remove(set, elements);
        }
        transaction.chain(&chain);
        if rules.mode == BridgeMode::Internal {
            transaction.put(INTERNAL, &[Element::new(name.clone(), Data::None)]);
        } else {
            // Replies from a published port must return through the host, even if the client is on
            // the same bridge.
            transaction.rule(&chain, |rule| {
                let rule = match_own_interface(from_subnet(rule), Meta::OutputGroup);
                has_bits(rule, Connection::Status, STATUS_REDIRECTED).masquerade()
            });
        }
        if rules.mode == BridgeMode::Nat {
            transaction.rule(&chain, |rule| {
                from_subnet(rule)
                    .meta(0, Meta::OutputName)
                    .not_equals(0, &name)
                    .masquerade()
            });
        }
        if !rules.isolated {
            transaction.put(CONNECTED, &[Element::new(name.repeat(2), Data::None)]);
        }
        let mut entry = Element::new(name.clone(), Data::Chain(chain.clone()));
        entry.comment = Some(rules.comment());
        transaction.put(BRIDGES, &[entry]);
    })
}

/// Removes the rules of a bridge, if it has any.
pub fn remove_bridge<A: Address>(filter: &mut Filter, device: &str) -> Result<(), NetlinkError> {
    let found = bridge_elements::<A>(filter, device)?;
    filter.commit(A::FAMILY, |transaction| {
        for (set, elements) in &found {
            transaction.remove(set, elements);
            if *set == BRIDGES && !elements.is_empty() {
                transaction.remove_chain(&bridge_chain_name(device));
            }
        }
    })
}

/// Returns the active rules of each bridge, keyed by the `interface_key` of its name.
pub fn bridges<A: Address>(
    filter: &mut Filter,
) -> Result<HashMap<Vec<u8>, BridgeRules<A>>, NetlinkError> {
    if !is_present::<A>(filter)? {
        return Ok(HashMap::new());
    }
    let parse_element =
        |element: Element| Some((element.key, BridgeRules::parse(&element.comment?)?));
    let elements = filter.elements(A::FAMILY, BRIDGES)?;
    Ok(elements.into_iter().filter_map(parse_element).collect())
}

/// Returns the elements that refer to a bridge, each with the name of its set.
fn bridge_elements<A: Address>(
    filter: &mut Filter,
    device: &str,
) -> Result<[(&'static str, Vec<Element>); 3], NetlinkError> {
    let name = interface_key(device);
    Ok([
        (BRIDGES, filter.find(A::FAMILY, BRIDGES, &name)?),
        (INTERNAL, filter.find(A::FAMILY, INTERNAL, &name)?),
        (
            CONNECTED,
            filter.find(A::FAMILY, CONNECTED, &name.repeat(2))?,
        ),
    ])
}

fn bridge_chain_name(device: &str) -> String {
    format!("bridge-{device}")
}

/// Adds the rules that jump to each bridge's chain. A routed packet is matched by its input
/// interface. A bridged packet has only an output interface, which is the bridge itself.
fn jump_to_bridge_chains(transaction: &mut Transaction) {
    transaction.set(BRIDGES, INTERFACE, Some(CHAIN));
    for device in [Meta::InputName, Meta::OutputName] {
        transaction.rule(NAT_CHAIN, |rule| {
            rule.meta(0, device).jump_by_map(BRIDGES, 0)
        });
    }
}

/// Adds the map of published ports and its lookups: first for the destination address, then for all addresses.
fn add_published_rules<A: Address>(transaction: &mut Transaction, destination: Field) {
    let address = DataType::address::<A>();
    let (key, target) = (PROTOCOL_PORT.and(address), address.and(PORT));
    transaction.set(PUBLISHED, key, Some(target));
    transaction.set(PUBLISHED_ON_ALL, PROTOCOL_PORT, Some(target));
    let port = |rule: Expressions| rule.to_local_address().protocol_and_port();
    let publish = |rule: Expressions, map| rule.map(map, None, 0).redirect::<A>(true);
    for (chain, hook) in [("arriving", BEFORE_ROUTING), ("local", LOCAL_OUTPUT)] {
        transaction.base_chain(chain, hook);
        if A::IS_IPV6 && chain == "local" {
            // A packet from `::1` cannot leave the loopback interface, so the proxy serves it.
            transaction.rule(chain, |rule| {
                rule.load(0, destination)
                    .equals(0, &Ipv6Addr::LOCALHOST.octets())
                    .verdict(NF_ACCEPT)
            });
        }
        transaction.rule(chain, |rule| {
            publish(port(rule).load(2, destination), PUBLISHED)
        });
        transaction.rule(chain, |rule| publish(port(rule), PUBLISHED_ON_ALL));
    }
}

/// Filters the packets that the host forwards to and from containers.
fn add_forward_rules(transaction: &mut Transaction) {
    transaction.set(CONNECTED, INTERFACE.and(INTERFACE), None);
    transaction.set(INTERNAL, INTERFACE, None);
    transaction.base_chain(FORWARD_CHAIN, FORWARDED);
    // With br_netfilter, frames between two ports of a bridge pass this hook too.
    transaction.rule(FORWARD_CHAIN, |rule| {
        rule.meta(0, Meta::InputName)
            .meta(4, Meta::OutputName)
            .in_set(CONNECTED, 0)
            .verdict(NF_ACCEPT)
    });
    for device in [Meta::InputName, Meta::OutputName] {
        transaction.rule(FORWARD_CHAIN, |rule| {
            rule.meta(0, device).in_set(INTERNAL, 0).verdict(NF_DROP)
        });
    }
    for device in [
        Meta::InputName,
        Meta::InputGroup,
        Meta::OutputName,
        Meta::OutputGroup,
    ] {
        transaction.rule(FORWARD_CHAIN, |rule| {
            clamp_handshake(match_own_interface(rule, device))
        });
    }
    // Allow only replies and connections to published ports into a network.
    for device in [Meta::OutputGroup, Meta::OutputName] {
        for (key, bits) in [
            (Connection::State, STATE_ESTABLISHED_OR_RELATED),
            (Connection::Status, STATUS_REDIRECTED),
        ] {
            transaction.rule(FORWARD_CHAIN, |rule| {
                has_bits(match_own_interface(rule, device), key, bits).verdict(NF_ACCEPT)
            });
        }
        transaction.rule(FORWARD_CHAIN, |rule| {
            match_own_interface(rule, device).verdict(NF_DROP)
        });
    }
}

/// Fits the segment size in both directions of a TCP handshake to the path.
pub fn clamp_handshake(rule: Expressions) -> Expressions {
    const SYN: u8 = 2;
    const SYN_AND_RESET: u8 = 6;
    rule.protocol(Protocol::Tcp)
        .load(0, TCP_FLAGS)
        .mask(0, &[SYN_AND_RESET])
        .equals(0, &[SYN])
        .clamp_mss()
}

/// Matches connections that have one of these bits.
pub fn has_bits(rule: Expressions, key: Connection, bits: u32) -> Expressions {
    rule.connection(0, key)
        .mask(0, &bits.to_ne_bytes())
        .not_equals(0, &[0; 4])
}

/// Matches Shoal's interfaces by device group or by name prefix.
fn match_own_interface(rule: Expressions, key: Meta) -> Expressions {
    let rule = rule.meta(0, key);
    match key {
        Meta::InputGroup | Meta::OutputGroup => rule.equals(0, &GROUP.to_ne_bytes()),
        _ => rule.equals(0, DEVICE_PREFIX.as_bytes()),
    }
}
