//! Published ports. This machine sends a port's connections to the sandbox that has its containers, and that sandbox to the containers in turn.

use crate::error::SandboxError;
use crate::named_netns::NamedNetns;
use crate::namespace;
use crate::netfilter::transaction::{Data, Element, Transaction};
use crate::netlink::constants::AF_INET;
use crate::netlink::socket::NetlinkError;
use crate::operations::{PortPut, Protocol, Target};
use crate::port::{Port, inner_key};
use crate::reservation::{self, Reservation};
use crate::sandboxes::Sandboxes;
use crate::services::{self, KEPT, PORTS};
use crate::stale::Stale;
use crate::types::{Address, octets};
use crate::uplink::{self, Host, PUBLISHED, Way};
use serde::Serialize;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};

/// The published ports of this machine.
pub struct Ports {
    reserved: BTreeMap<Port, Reservation>,
}

/// A published port and where it leads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PortSnapshot {
    pub protocol: Protocol,
    pub port: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<IpAddr>,
    pub targets: Vec<TargetSnapshot>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keeps_client: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct TargetSnapshot {
    pub address: IpAddr,
    pub port: u16,
}

impl From<SocketAddr> for TargetSnapshot {
    fn from(target: SocketAddr) -> Self {
        let (address, port) = (target.ip(), target.port());
        Self { address, port }
    }
}

impl Ports {
    /// Reserves again what an earlier core published, and puts its rules in the form of this one. What fails, as when somebody took a port meanwhile,
    /// is told when the port is next published.
    pub fn adopt(host: &mut Host) -> Self {
        let published = adopted(host).unwrap_or_default();
        let reserved = published
            .into_iter()
            .filter_map(|(port, _)| {
                let reserved =
                    namespace::inside(&host.namespace, || reservation::reserve(port)).ok()?;
                Some((port, reserved))
            })
            .collect();
        Self { reserved }
    }

    /// Sends new connections to the port to the targets in turn; without any they are refused.
    pub fn put(
        &mut self,
        host: &mut Host,
        sandboxes: &mut Sandboxes,
        wanted: &PortPut,
        stale: &mut Stale,
    ) -> Result<(), SandboxError> {
        let port = Port::read(wanted.protocol, wanted.port, wanted.address.as_deref())?;
        if port.number == 0 {
            return Err(SandboxError::Invalid("there is no port 0".into()));
        }
        let targets = wanted.targets.iter().map(Target::read::<Ipv4Addr>);
        let targets = targets.collect::<Result<Vec<_>, _>>()?;
        let ways = uplink::all(host)?;
        let way = way_to(&ways, wanted.sandbox.as_deref(), &targets)?;
        self.reserve(host, port)?;
        let before = published(host)?;
        let after = way.map(|way| {
            let inner = inner_port(&before, port, way.address);
            (way, SocketAddrV4::new(way.address, inner))
        });
        if let Some((way, inner)) = after {
            let sandbox = sandboxes.require(&way.sandbox)?;
            let at = (port.protocol, inner.port());
            put_targets(sandbox, at, &targets, wanted.keeps_client)?;
            if port.protocol == Protocol::Udp {
                stale.port(&way.sandbox, inner, &targets);
            }
        }
        let after = after.map(|(_, inner)| inner);
        let led = publish(host, &before, port, after)?;
        if port.protocol == Protocol::Udp {
            stale.published(port, after);
        }
        if led != after {
            remove_targets(sandboxes, &ways, port.protocol, led)?;
        }
        Ok(())
    }

    /// Whether this port of every address is reserved.
    pub fn has_all(&self, protocol: Protocol, number: u16) -> bool {
        self.reserved.contains_key(&Port {
            protocol,
            number,
            address: None,
        })
    }

    /// Has no process of this machine, and no other published port, take its connections.
    fn reserve(&mut self, host: &Host, port: Port) -> Result<(), SandboxError> {
        if self.reserved.contains_key(&port) {
            return Ok(());
        }
        if let Some(other) = self.reserved.keys().find(|other| other.overlaps(&port)) {
            return Err(SandboxError::Conflict(format!(
                "port {port} is taken: {other} is published already"
            )));
        }
        let reserved = namespace::inside(&host.namespace, || reservation::reserve(port))
            .map_err(|error| not_reserved(port, error))?;
        self.reserved.insert(port, reserved);
        Ok(())
    }

    /// Publishes the port no longer; nothing to do when it is not.
    pub fn remove(
        &mut self,
        host: &mut Host,
        sandboxes: &mut Sandboxes,
        port: Port,
        stale: &mut Stale,
    ) -> Result<(), SandboxError> {
        let before = published(host)?;
        let led = publish(host, &before, port, None)?;
        if port.protocol == Protocol::Udp {
            stale.published(port, None);
        }
        remove_targets(sandboxes, &uplink::all(host)?, port.protocol, led)?;
        self.reserved.remove(&port);
        Ok(())
    }

    /// A sandbox goes away: connections to its ports are refused from now on.
    pub fn lose_sandbox(&mut self, host: &mut Host, name: &str) -> Result<(), SandboxError> {
        let ways = uplink::all(host)?;
        let Some(way) = ways.iter().find(|way| way.sandbox == name) else {
            return Ok(());
        };
        let mut lost = host.filter.elements(AF_INET, PUBLISHED)?;
        lost.retain(|element| element.value().starts_with(&way.address.octets()));
        let remove = |transaction: &mut Transaction| transaction.remove(PUBLISHED, &lost);
        Ok(host.filter.commit(AF_INET, remove)?)
    }

    /// All published ports, sorted, as the kernel has them.
    pub fn all(
        &self,
        host: &mut Host,
        sandboxes: &mut Sandboxes,
        ways: &[Way],
    ) -> Result<Vec<PortSnapshot>, SandboxError> {
        let mut found: BTreeMap<Port, (Vec<TargetSnapshot>, bool)> = self
            .reserved
            .keys()
            .map(|port| (*port, Default::default()))
            .collect();
        // Each sandbox is read once: the maps of targets by chain, and the ports whose clients keep their addresses.
        let mut known = HashMap::new();
        for (port, inner) in published::<Ipv4Addr>(host)? {
            let way = ways.iter().find(|way| way.address == *inner.ip());
            let mut targets = Vec::new();
            let mut keeps_client = false;
            if let Some(way) = way
                && let Some(sandbox) = sandboxes.get(&way.sandbox)?
            {
                let filter = &mut sandbox.filter;
                if !known.contains_key(way.sandbox.as_str()) {
                    let kept = filter.elements(AF_INET, KEPT)?;
                    let kept: HashSet<_> = kept.into_iter().map(|one| one.key).collect();
                    known.insert(way.sandbox.as_str(), (filter.lookups(AF_INET)?, kept));
                }
                let (maps, kept) = &known[way.sandbox.as_str()];
                keeps_client = kept.contains(&inner_key(port.protocol, inner.port()));
                if let Some(map) = maps.get(&chain_of(port.protocol, inner.port())) {
                    let elements = filter.elements(AF_INET, map)?;
                    let read = elements.iter().filter_map(target_of::<Ipv4Addr>);
                    targets.extend(read.map(SocketAddr::from).map(TargetSnapshot::from));
                    targets.sort_unstable();
                }
            }
            found.insert(port, (targets, keeps_client));
        }
        Ok(found
            .into_iter()
            .map(|(port, (targets, keeps_client))| PortSnapshot {
                protocol: port.protocol,
                port: port.number,
                address: port.address.map(IpAddr::from),
                targets,
                keeps_client,
            })
            .collect())
    }
}

/// Ports that an earlier core published.
fn adopted(host: &mut Host) -> Result<Vec<(Port, SocketAddrV4)>, NetlinkError> {
    if !host.filter.has_table()? {
        return Ok(Vec::new());
    }
    host.filter.prepare(uplink::structure)?;
    published(host)
}

/// Published ports, each with where it leads: to a sandbox, on IPv6 to a container.
type Published<A> = Vec<(Port<A>, <A as Address>::Socket)>;

/// The published ports that lead somewhere.
pub fn published<A: Address>(host: &mut Host) -> Result<Published<A>, NetlinkError> {
    let elements = host.filter.elements(A::FAMILY, PUBLISHED)?;
    let read = |one: &Element| Some((Port::of_key(&one.key)?, target_of::<A>(one)?));
    Ok(elements.iter().filter_map(read).collect())
}

/// The number by which a sandbox knows a published port. Ports of one number on two addresses have two there: the one it has already, its own, or
/// the highest that no other has.
fn inner_port(published: &[(Port, SocketAddrV4)], port: Port, sandbox: Ipv4Addr) -> u16 {
    let there = || published.iter().filter(|(_, inner)| *inner.ip() == sandbox);
    if let Some((_, inner)) = there().find(|(other, _)| *other == port) {
        return inner.port();
    }
    let used: HashSet<u16> = there()
        .filter(|(other, _)| other.protocol == port.protocol)
        .map(|(_, inner)| inner.port())
        .collect();
    std::iter::once(port.number)
        .chain((1..=u16::MAX).rev())
        .find(|number| !used.contains(number))
        .unwrap_or(port.number)
}

/// The sandbox that has all targets, the one of this name when it is given; None when there are no targets.
fn way_to<'a>(
    ways: &'a [Way],
    sandbox: Option<&str>,
    targets: &[SocketAddrV4],
) -> Result<Option<&'a Way>, SandboxError> {
    let Some(first) = targets.first() else {
        return Ok(None);
    };
    let way = ways
        .iter()
        .find(|way| {
            sandbox.is_none_or(|name| way.sandbox == name) && way.subnet.contains(*first.ip())
        })
        .ok_or_else(|| {
            SandboxError::Missing(format!(
                "no sandbox with an uplink has {}; add its uplink first",
                first.ip()
            ))
        })?;
    match targets
        .iter()
        .find(|target| !way.subnet.contains(*target.ip()))
    {
        Some(other) => Err(SandboxError::Invalid(format!(
            "{} and {} are on different networks; a port leads to one",
            first.ip(),
            other.ip()
        ))),
        None => Ok(Some(way)),
    }
}

fn put_targets(
    sandbox: &mut NamedNetns,
    (protocol, inner): (Protocol, u16),
    targets: &[SocketAddrV4],
    keeps_client: bool,
) -> Result<(), SandboxError> {
    services::prepare(sandbox)?;
    let chain = chain_of(protocol, inner);
    let key = inner_key(protocol, inner);
    let before = sandbox.filter.find(AF_INET, KEPT, &key)?;
    let targets: Vec<_> = targets.iter().copied().map(target_bytes).collect();
    Ok(sandbox.filter.change(services::structure, |transaction| {
        transaction.round_robin::<Ipv4Addr>(&chain, &targets, true, |rule| rule.protocol(protocol));
        transaction.put_jump(PORTS, &key, &chain);
        if keeps_client {
            transaction.put(KEPT, &[Element::new(key.clone(), Data::None)]);
        } else {
            transaction.remove(KEPT, &before);
        }
    })?)
}

/// Removes the targets of a port that a sandbox had at this address.
fn remove_targets(
    sandboxes: &mut Sandboxes,
    ways: &[Way],
    protocol: Protocol,
    inner: Option<SocketAddrV4>,
) -> Result<(), SandboxError> {
    let Some(inner) = inner else {
        return Ok(());
    };
    let way = ways.iter().find(|way| way.address == *inner.ip());
    let Some(sandbox) = way.map_or(Ok(None), |way| sandboxes.get(&way.sandbox))? else {
        return Ok(());
    };
    let key = inner_key(protocol, inner.port());
    let gone = sandbox.filter.find(AF_INET, PORTS, &key)?;
    if gone.is_empty() {
        return Ok(());
    }
    let kept = sandbox.filter.find(AF_INET, KEPT, &key)?;
    Ok(sandbox.filter.commit(AF_INET, |transaction| {
        transaction.remove(KEPT, &kept);
        transaction.remove(PORTS, &gone);
        transaction.remove_chain(&chain_of(protocol, inner.port()));
    })?)
}

/// Has the port lead to a target, or nowhere; gives where it led before.
pub fn publish<A: Address>(
    host: &mut Host,
    before: &Published<A>,
    port: Port<A>,
    to: Option<A::Socket>,
) -> Result<Option<A::Socket>, SandboxError> {
    let led = before.iter().find(|(other, _)| *other == port);
    let led = led.map(|(_, inner)| *inner);
    if led != to {
        let element = |target| Element::new(port.key(), Data::Bytes(target_bytes(target)));
        host.filter.commit(A::FAMILY, |transaction| {
            transaction.remove(PUBLISHED, led.map(element).as_slice());
            transaction.put(PUBLISHED, to.map(element).as_slice());
        })?;
    }
    Ok(led)
}

fn chain_of(protocol: Protocol, inner: u16) -> String {
    format!("port-{inner}-{protocol}")
}

/// Address and port as the packet filter has them: each fills whole registers.
fn target_bytes(target: impl Into<SocketAddr>) -> Vec<u8> {
    let target = target.into();
    let [high, low] = target.port().to_be_bytes();
    [octets(target.ip()), vec![high, low, 0, 0]].concat()
}

fn target_of<A: Address>(element: &Element) -> Option<A::Socket> {
    let (address, [high, low, _, _]) = element.value().split_last_chunk()?;
    Some(A::from_bytes(address)?.with_port(u16::from_be_bytes([*high, *low])))
}

/// The reason why a port could not be reserved.
pub fn not_reserved<A: Address>(port: Port<A>, error: io::Error) -> SandboxError {
    match (error.raw_os_error(), port.address) {
        (Some(libc::EADDRINUSE), _) => {
            SandboxError::Conflict(format!("port {port} is used by a process of this machine"))
        }
        (Some(libc::EADDRNOTAVAIL), Some(address)) => {
            SandboxError::Invalid(format!("this machine has no address {address}"))
        }
        _ => error.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn port(address: Option<&str>, number: u16) -> Port {
        Port::read(Protocol::Tcp, number, address).expect("an address")
    }

    #[test]
    fn a_sandbox_knows_two_ports_of_one_number_by_two() {
        let (sandbox, other) = (Ipv4Addr::new(169, 254, 1, 1), Ipv4Addr::new(169, 254, 1, 2));
        let (one, two) = (port(Some("127.0.0.1"), 80), port(Some("10.0.0.1"), 80));
        let published = [
            (one, SocketAddrV4::new(sandbox, 80)),
            (port(None, 81), SocketAddrV4::new(sandbox, u16::MAX)),
        ];
        for (port, at, wanted) in [
            (one, sandbox, 80),
            (two, sandbox, u16::MAX - 1),
            (two, other, 80),
            (port(None, 81), sandbox, u16::MAX),
            (port(None, 82), sandbox, 82),
        ] {
            assert_eq!(inner_port(&published, port, at), wanted, "{port} {at}");
        }
    }
}
