//! Filters the incoming connections of one container, in the container's network namespace.
//!
//! Only the first packet of a TCP connection is checked. Conntrack starts with the filter, so it
//! cannot know the direction of older connections. Connections that are no longer allowed are
//! closed through their sockets instead.

use super::{SetContents, Table, address_bytes, connections};
use crate::error::SandboxError;
use crate::namespace::{self, ContainerNamespace};
use crate::netfilter::constants::{NF_ACCEPT, NFPROTO_INET};
use crate::netfilter::expressions::{
    Connection, DESTINATION_PORT, Direction, Expressions, Field, ICMP_TYPE, IP_SOURCE, IPV6_SOURCE,
    Meta, Rejection, TCP_FLAGS, interface_key,
};
use crate::netfilter::transaction::{DataType, INTERFACE, LOCAL_INPUT, PROTOCOL_PORT, Transaction};
use crate::netfilter::{Filter, flows};
use crate::netlink::socket::NetlinkError;
use crate::operations::Protocol;
use crate::port::sandbox_port_key;
use crate::types::{self, Address};
use serde::Deserialize;
use std::collections::HashSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::OwnedFd;

const CHAIN: &str = "policy";
/// Holds the names of the interfaces that are filtered.
const INTERFACES: &str = "protected-interfaces";
/// Holds `INTERFACE . PROTOCOL . PORT` for the ports that every client may use.
const OPEN_PORTS: &str = "open-ports";
/// Hold `INTERFACE . ADDRESS` for the IPv4 and IPv6 clients that may use every port.
const CLIENTS: [&str; 2] = ["clients", "clients-ipv6"];
/// Hold `INTERFACE . ADDRESS . PROTOCOL . PORT` for the other IPv4 and IPv6 clients.
const CLIENT_PORTS: [&str; 2] = ["client-ports", "client-ports-ipv6"];

const TABLE: Table = Table {
    family: NFPROTO_INET,
    chain: CHAIN,
    define_sets,
    define_rules,
};

/// An interface that refuses all incoming connections except the listed ones.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ProtectedInterface {
    name: String,
    /// The container's own addresses on the interface.
    addresses: Vec<IpAddr>,
    open_ports: Vec<AllowedPort>,
    clients: Vec<AllowedClients>,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
struct AllowedClients {
    addresses: Vec<IpAddr>,
    /// `None` allows every protocol and port.
    ports: Option<Vec<AllowedPort>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
struct AllowedPort {
    protocol: Protocol,
    port: u16,
}

/// Replaces the container's policy, and closes the TCP connections that it does not allow. Without
/// interfaces, the filter is removed.
pub fn put(
    container_id: &str,
    interfaces: &[ProtectedInterface],
    container: ContainerNamespace<'_>,
) -> Result<(), SandboxError> {
    let sets = build_sets(interfaces)?;
    let Some(namespace) = open_namespace(container_id, container)? else {
        if interfaces.is_empty() {
            return Ok(());
        }
        return Err(SandboxError::Missing(format!(
            "container {container_id} has no network namespace (it has not been created, or has exited)"
        )));
    };
    let mut filter = namespace::inside(&namespace, || Ok(Filter::open()))?;
    let outcome = if interfaces.is_empty() {
        TABLE.remove(&mut filter)
    } else {
        TABLE
            .put(&mut filter, &sets)
            .and_then(|removed| forget_former_clients(&mut filter, &removed))
    };
    // Closing the socket waits until the kernel has freed the removed elements, which would delay
    // the next container by many milliseconds. If no thread can be created, it is closed here.
    drop(std::thread::Builder::new().spawn(move || drop(filter)));
    outcome?;
    if !interfaces.is_empty() {
        connections::close_incoming(&namespace, |client, server| {
            !is_allowed(interfaces, &sets, client.ip(), server)
        })?;
    }
    Ok(())
}

/// Deletes the container's own flows to addresses that are no longer clients. The next owner of such
/// an address could otherwise keep sending packets that count as replies.
fn forget_former_clients(filter: &mut Filter, removed: &[SetContents]) -> Result<(), NetlinkError> {
    let mut former = HashSet::new();
    for (family, address_length) in [4, 16].into_iter().enumerate() {
        let is_client_set = |set| set == CLIENTS[family] || set == CLIENT_PORTS[family];
        let client_sets = removed.iter().filter(|(set, _)| is_client_set(*set));
        let keys = client_sets.flat_map(|(_, keys)| keys);
        former.extend(keys.filter_map(|key| key.get(libc::IFNAMSIZ..)?.get(..address_length)));
    }
    if former.is_empty() {
        return Ok(());
    }
    let socket = filter.socket()?;
    let mut stale = flows::all(socket)?;
    stale.retain(|flow| {
        flow.protocol != Protocol::Tcp.number()
            && former.contains(address_bytes(flow.to.ip()).as_slice())
    });
    flows::delete_flows(socket, &stale)
}

fn open_namespace(id: &str, container: ContainerNamespace<'_>) -> io::Result<Option<OwnedFd>> {
    match container(id).map(|path| namespace::open(&path)) {
        Some(Err(error)) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.transpose(),
    }
}

/// Returns whether the filter would accept a TCP connection, by the lookups that its rules make.
fn is_allowed(
    interfaces: &[ProtectedInterface],
    sets: &[SetContents],
    client: IpAddr,
    server: SocketAddr,
) -> bool {
    let find = |address| interfaces.iter().find(|i| i.addresses.contains(&address));
    let Some(interface) = find(server.ip()) else {
        return true;
    };
    // A connection from one of the container's own addresses uses the loopback interface.
    if client.is_loopback() || find(client).is_some() {
        return true;
    }
    let contains = |name: &str, key: &[&[u8]]| {
        sets.iter()
            .any(|(set, keys)| *set == name && keys.contains(&key.concat()))
    };
    let (name, address) = (interface_key(&interface.name), address_bytes(client));
    let port = sandbox_port_key(Protocol::Tcp, server.port());
    let family = usize::from(client.is_ipv6());
    contains(OPEN_PORTS, &[&name, &port])
        || contains(CLIENTS[family], &[&name, &address])
        || contains(CLIENT_PORTS[family], &[&name, &address, &port])
}

fn build_sets(interfaces: &[ProtectedInterface]) -> Result<Vec<SetContents>, SandboxError> {
    let (mut names, mut open_ports) = (HashSet::new(), HashSet::new());
    let mut clients = CLIENTS.map(|set| (set, HashSet::new()));
    let mut client_ports = CLIENT_PORTS.map(|set| (set, HashSet::new()));
    let with_port = |prefix: &[u8], allowed: &AllowedPort| {
        [prefix, &sandbox_port_key(allowed.protocol, allowed.port)].concat()
    };
    for interface in interfaces {
        let name = interface_key(types::interface_name(&interface.name)?);
        open_ports.extend(interface.open_ports.iter().map(|p| with_port(&name, p)));
        for AllowedClients { addresses, ports } in &interface.clients {
            for address in addresses {
                let family = usize::from(address.is_ipv6());
                let key = [name.clone(), address_bytes(*address)].concat();
                match ports {
                    None => clients[family].1.extend([key]),
                    Some(ports) => client_ports[family]
                        .1
                        .extend(ports.iter().map(|port| with_port(&key, port))),
                }
            }
        }
        names.insert(name);
    }
    // The interfaces come last, so that an interface is filtered only once its clients are known.
    let others = [(OPEN_PORTS, open_ports), (INTERFACES, names)];
    Ok(clients
        .into_iter()
        .chain(client_ports)
        .chain(others)
        .collect())
}

fn define_sets(transaction: &mut Transaction) {
    transaction.set(INTERFACES, INTERFACE, None);
    transaction.set(OPEN_PORTS, INTERFACE.and(PROTOCOL_PORT), None);
    let addresses = [
        DataType::address::<Ipv4Addr>(),
        DataType::address::<Ipv6Addr>(),
    ];
    for (family, address) in addresses.into_iter().enumerate() {
        let client = INTERFACE.and(address);
        transaction.set(CLIENTS[family], client, None);
        transaction.set(CLIENT_PORTS[family], client.and(PROTOCOL_PORT), None);
    }
}

fn define_rules(transaction: &mut Transaction) {
    const SYN: u8 = 0x02;
    const SYN_AND_ACK: u8 = 0x12;
    const STATE_RELATED: u32 = 4;
    const NEIGHBOR_DISCOVERY_TYPES: [u8; 2] = [135, 136];
    transaction.base_chain(CHAIN, LOCAL_INPUT);
    accept(transaction, |rule| {
        rule.protocol(Protocol::Tcp)
            .load(0, TCP_FLAGS)
            .mask(0, &[SYN_AND_ACK])
            .not_equals(0, &[SYN])
    });
    add_client_rules::<Ipv4Addr>(transaction, IP_SOURCE);
    add_client_rules::<Ipv6Addr>(transaction, IPV6_SOURCE);
    accept(transaction, |rule| rule.direction(Direction::ToClient));
    accept(transaction, |rule| {
        rule.connection(0, Connection::State)
            .equals(0, &STATE_RELATED.to_ne_bytes())
    });
    accept(transaction, |rule| {
        with_port(rule.meta(0, Meta::InputName), 4).in_set(OPEN_PORTS, 0)
    });
    for kind in NEIGHBOR_DISCOVERY_TYPES {
        accept(transaction, |rule| {
            rule.meta(0, Meta::Protocol)
                .equals(0, &[libc::IPPROTO_ICMPV6 as u8])
                .load(0, ICMP_TYPE)
                .equals(0, &[kind])
        });
    }
    let protected = |rule: Expressions| rule.meta(0, Meta::InputName).in_set(INTERFACES, 0);
    transaction.rule(CHAIN, |rule| {
        protected(rule)
            .protocol(Protocol::Tcp)
            .reject(Rejection::TcpReset)
    });
    transaction.rule(CHAIN, |rule| {
        protected(rule).reject(Rejection::PortUnreachable)
    });
}

fn add_client_rules<A: Address>(transaction: &mut Transaction, source: Field) {
    let family = usize::from(A::IS_IPV6);
    let client = |rule: Expressions| {
        rule.meta(0, Meta::Family)
            .equals(0, &[A::FAMILY])
            .meta(0, Meta::InputName)
            .load(4, source)
    };
    accept(transaction, |rule| client(rule).in_set(CLIENTS[family], 0));
    accept(transaction, |rule| {
        with_port(client(rule), 4 + u32::from(A::BITS / 32)).in_set(CLIENT_PORTS[family], 0)
    });
}

/// Loads the protocol and the destination port, starting at `register`.
fn with_port(rule: Expressions, register: u32) -> Expressions {
    rule.meta(register, Meta::Protocol)
        .load(register + 1, DESTINATION_PORT)
}

fn accept(transaction: &mut Transaction, matcher: impl FnOnce(Expressions) -> Expressions) {
    transaction.rule(CHAIN, |rule| matcher(rule).verdict(NF_ACCEPT));
}
