//! Published ports. The host sends a port's connections to a container on one of its bridges, or to the sandbox that balances them over its containers.

use crate::error::SandboxError;
use crate::host_filter::{self, PUBLISHED, PUBLISHED_ON_ALL};
use crate::named_netns::NamedNetns;
use crate::namespace;
use crate::netfilter::expressions::Expressions;
use crate::netfilter::transaction::{Data, Element};
use crate::netlink::constants::AF_INET;
use crate::netlink::socket::NetlinkError;
use crate::operations::{PortPut, PortRemove, Protocol, Target};
use crate::port::{Port, inner_key};
use crate::port_run::BatchResult;
use crate::reservation::{self, Reservation};
use crate::sandboxes::Sandboxes;
use crate::services::{self, KEPT, PORTS};
use crate::stale::Stale;
use crate::types::{Address, octets};
use crate::uplink::{self, Host, Way};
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
            .into_keys()
            .filter_map(|port| {
                let reserved =
                    namespace::inside(&host.namespace, || reservation::reserve(port)).ok()?;
                Some((port, reserved))
            })
            .collect();
        Self { reserved }
    }

    /// Balances new connections to each port over its targets. A port without targets refuses connections.
    pub fn put(
        &mut self,
        host: &mut Host,
        sandboxes: &mut Sandboxes,
        wanted: &[&PortPut],
        stale: &mut Stale,
    ) -> BatchResult {
        if wanted.is_empty() {
            return Ok(Vec::new());
        }
        let ways = uplink::all(host)?;
        let before = published(host)?;
        let mut used = inner_ports(&before);
        let mut changes = Vec::new();
        let mut by_sandbox: BTreeMap<&str, Vec<SandboxPort>> = BTreeMap::new();
        let mut plan = |wanted: &&PortPut| {
            let port = Port::read(wanted.protocol, wanted.port, wanted.address.as_deref())?;
            if port.number == 0 {
                return Err(SandboxError::Invalid("there is no port 0".into()));
            }
            let targets = wanted.targets.iter().map(Target::read::<Ipv4Addr>);
            let targets = targets.collect::<Result<Vec<_>, _>>()?;
            if wanted.direct {
                let [target] = targets[..] else {
                    return Err(SandboxError::Invalid(format!(
                        "port {port} has {} targets, but a port of a container has one",
                        targets.len()
                    )));
                };
                self.reserve(host, port)?;
                changes.push(Change::new(&before, port, Some(target)));
                return Ok(());
            }
            let way = way_to(&ways, wanted.sandbox.as_deref(), &targets)?;
            self.reserve(host, port)?;
            let after = way.map(|way| {
                let inner = inner_port(&before, &used, port, way.address);
                let inner = SocketAddrV4::new(way.address, inner);
                used.insert((port.protocol, inner));
                if port.protocol == Protocol::Udp {
                    stale.port(&way.sandbox, inner, &targets);
                }
                by_sandbox
                    .entry(&way.sandbox)
                    .or_default()
                    .push(SandboxPort {
                        protocol: port.protocol,
                        number: inner.port(),
                        targets,
                        keeps_client: wanted.keeps_client,
                    });
                inner
            });
            changes.push(Change::new(&before, port, after));
            Ok(())
        };
        let results = wanted.iter().map(&mut plan).collect();
        for (name, ports) in by_sandbox {
            put_targets(sandboxes.require(name)?, &ports)?;
        }
        switch(host, sandboxes, &ways, &changes, stale)?;
        Ok(results)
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
        // Ports are sorted by protocol and number, and the wildcard address sorts first.
        let first = Port {
            address: None,
            ..port
        };
        let last = Port {
            address: Some(Ipv4Addr::BROADCAST),
            ..port
        };
        let mut same_number = self.reserved.range(first..=last).map(|(other, _)| other);
        if let Some(other) = same_number.find(|other| other.overlaps(&port)) {
            return Err(SandboxError::Conflict(format!(
                "port {port} is taken: {other} is published already"
            )));
        }
        let reserved = namespace::inside(&host.namespace, || reservation::reserve(port))
            .map_err(|error| not_reserved(port, error))?;
        self.reserved.insert(port, reserved);
        Ok(())
    }

    /// Unpublishes the ports. Ports that are not published are skipped.
    pub fn remove(
        &mut self,
        host: &mut Host,
        sandboxes: &mut Sandboxes,
        wanted: &[&PortRemove],
        stale: &mut Stale,
    ) -> BatchResult {
        if wanted.is_empty() {
            return Ok(Vec::new());
        }
        let (mut changes, results) = removals(&published(host)?, wanted);
        // The flows of any other port belong to a process of the host.
        changes
            .retain(|change| change.before.is_some() || self.reserved.contains_key(&change.port));
        let ways = uplink::all(host)?;
        switch(host, sandboxes, &ways, &changes, stale)?;
        for change in changes {
            self.reserved.remove(&change.port);
        }
        Ok(results)
    }

    /// A sandbox goes away: connections to its ports are refused from now on.
    pub fn detach_sandbox(&mut self, host: &mut Host, name: &str) -> Result<(), SandboxError> {
        let ways = uplink::all(host)?;
        let Some(way) = ways.iter().find(|way| way.sandbox == name) else {
            return Ok(());
        };
        let before = published::<Ipv4Addr>(host)?;
        let lost = before.iter().filter(|(_, to)| *to.ip() == way.address);
        let changes: Vec<_> = lost
            .map(|(port, _)| Change::new(&before, *port, None))
            .collect();
        Ok(publish(host, &changes)?)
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
        // Each sandbox is read once: the maps of targets and the single targets by chain, and the ports whose clients keep their addresses.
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
                    known.insert(
                        way.sandbox.as_str(),
                        (filter.lookups(AF_INET)?, filter.constants(AF_INET)?, kept),
                    );
                }
                let (maps, singles, kept) = &known[way.sandbox.as_str()];
                keeps_client = kept.contains(&inner_key(port.protocol, inner.port()));
                let chain = chain_of(port.protocol, inner.port());
                if let Some(map) = maps.get(&chain) {
                    let elements = filter.elements(AF_INET, map)?;
                    let read = elements.iter().filter_map(target_of::<Ipv4Addr>);
                    targets.extend(read.map(SocketAddr::from).map(TargetSnapshot::from));
                    targets.sort_unstable();
                } else if let Some(&[a, b, c, d, high, low]) =
                    singles.get(&chain).map(Vec::as_slice)
                {
                    let target = SocketAddr::from(([a, b, c, d], u16::from_be_bytes([high, low])));
                    targets.push(target.into());
                }
            } else if way.is_none() {
                targets.push(SocketAddr::from(inner).into());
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
fn adopted(host: &mut Host) -> Result<Published<Ipv4Addr>, NetlinkError> {
    host_filter::adopt::<Ipv4Addr>(&mut host.filter)?;
    published(host)
}

/// Published ports, each with where it leads: to a sandbox, on IPv6 to a container.
pub type Published<A> = BTreeMap<Port<A>, <A as Address>::Socket>;

/// A change of the destination of one host port.
pub struct Change<A: Address> {
    pub port: Port<A>,
    before: Option<A::Socket>,
    after: Option<A::Socket>,
}

impl<A: Address> Change<A> {
    pub fn new(published: &Published<A>, port: Port<A>, after: Option<A::Socket>) -> Self {
        let before = published.get(&port).copied();
        Self {
            port,
            before,
            after,
        }
    }
}

/// A published port inside its sandbox.
struct SandboxPort {
    protocol: Protocol,
    number: u16,
    targets: Vec<SocketAddrV4>,
    keeps_client: bool,
}

/// Returns the changes that unpublish the valid ports, and a result for every port.
pub fn removals<A: Address>(
    published: &Published<A>,
    wanted: &[&PortRemove],
) -> (Vec<Change<A>>, Vec<Result<(), SandboxError>>) {
    let mut changes = Vec::new();
    let plan = |wanted: &&PortRemove| {
        let port = Port::read(wanted.protocol, wanted.port, wanted.address.as_deref())?;
        changes.push(Change::new(published, port, None));
        Ok(())
    };
    let results = wanted.iter().map(plan).collect();
    (changes, results)
}

/// The published ports that lead somewhere.
pub fn published<A: Address>(host: &mut Host) -> Result<Published<A>, NetlinkError> {
    let mut elements = host.filter.elements(A::FAMILY, PUBLISHED)?;
    elements.extend(host.filter.elements(A::FAMILY, PUBLISHED_ON_ALL)?);
    let read = |one: &Element| Some((Port::from_key(&one.key)?, target_of::<A>(one)?));
    Ok(elements.iter().filter_map(read).collect())
}

/// The number by which a sandbox knows a published port. Ports of one number on two addresses have two there: the one it has already, its own, or
/// the highest that no other has.
fn inner_port(
    published: &Published<Ipv4Addr>,
    used: &HashSet<(Protocol, SocketAddrV4)>,
    port: Port,
    sandbox: Ipv4Addr,
) -> u16 {
    if let Some(inner) = published.get(&port).filter(|inner| *inner.ip() == sandbox) {
        return inner.port();
    }
    std::iter::once(port.number)
        .chain((1..=u16::MAX).rev())
        .find(|number| !used.contains(&(port.protocol, SocketAddrV4::new(sandbox, *number))))
        .unwrap_or(port.number)
}

/// Returns the sandbox ports that are in use.
fn inner_ports(published: &Published<Ipv4Addr>) -> HashSet<(Protocol, SocketAddrV4)> {
    published
        .iter()
        .map(|(port, inner)| (port.protocol, *inner))
        .collect()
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

fn put_targets(sandbox: &mut NamedNetns, ports: &[SandboxPort]) -> Result<(), SandboxError> {
    services::prepare(sandbox)?;
    let key_of = |port: &SandboxPort| inner_key(port.protocol, port.number);
    let masqueraded = ports
        .iter()
        .filter(|port| !port.keeps_client)
        .map(key_of)
        .collect();
    let no_longer_kept = find_all(sandbox, KEPT, &masqueraded)?;
    Ok(sandbox.filter.change(services::structure, |transaction| {
        for port in ports {
            let chain = chain_of(port.protocol, port.number);
            let targets: Vec<_> = port.targets.iter().copied().map(target_bytes).collect();
            let wanted = |rule: Expressions| rule.protocol(port.protocol);
            // The kernel scans all sets to add one, so a map for every port of a large range would take quadratic time.
            if let [target] = &targets[..] {
                transaction.chain(&chain);
                transaction.redirect_rule::<Ipv4Addr>(&chain, target, true, wanted);
            } else {
                transaction.round_robin::<Ipv4Addr>(&chain, &targets, true, wanted);
            }
            transaction.put_jump(PORTS, &key_of(port), &chain);
            if port.keeps_client {
                transaction.put(KEPT, &[Element::new(key_of(port), Data::None)]);
            }
        }
        transaction.remove(KEPT, &no_longer_kept);
    })?)
}

/// Returns the elements of a sandbox's set that have one of these keys.
fn find_all(
    sandbox: &mut NamedNetns,
    set: &str,
    keys: &HashSet<Vec<u8>>,
) -> Result<Vec<Element>, NetlinkError> {
    let mut found = sandbox.filter.elements(AF_INET, set)?;
    found.retain(|element| keys.contains(&element.key));
    Ok(found)
}

/// Points the host ports at their new destinations, then removes the sandbox rules that became unused.
fn switch(
    host: &mut Host,
    sandboxes: &mut Sandboxes,
    ways: &[Way],
    changes: &[Change<Ipv4Addr>],
    stale: &mut Stale,
) -> Result<(), SandboxError> {
    publish(host, changes)?;
    let mut unused: BTreeMap<Ipv4Addr, HashSet<Vec<u8>>> = BTreeMap::new();
    for Change {
        port,
        before,
        after,
    } in changes
    {
        if port.protocol == Protocol::Udp {
            stale.published(*port, *after);
        }
        if let Some(inner) = before.filter(|_| before != after) {
            let keys = unused.entry(*inner.ip()).or_default();
            keys.insert(inner_key(port.protocol, inner.port()));
        }
    }
    for way in ways {
        if let Some(keys) = unused.get(&way.address)
            && let Some(sandbox) = sandboxes.get(&way.sandbox)?
        {
            remove_targets(sandbox, keys)?;
        }
    }
    Ok(())
}

/// Removes the rules of the sandbox ports with these keys.
fn remove_targets(sandbox: &mut NamedNetns, keys: &HashSet<Vec<u8>>) -> Result<(), NetlinkError> {
    let jumps = find_all(sandbox, PORTS, keys)?;
    let kept = find_all(sandbox, KEPT, keys)?;
    sandbox.filter.commit(AF_INET, |transaction| {
        transaction.remove(KEPT, &kept);
        transaction.remove(PORTS, &jumps);
        for jump in &jumps {
            if let Data::Chain(chain) = &jump.data {
                transaction.remove_chain(chain);
            }
        }
    })
}

/// Applies the changes to the host's map of published ports in one transaction.
pub fn publish<A: Address>(host: &mut Host, changes: &[Change<A>]) -> Result<(), NetlinkError> {
    host.filter.commit(A::FAMILY, |transaction| {
        for (map, has_address) in [(PUBLISHED, true), (PUBLISHED_ON_ALL, false)] {
            let (mut old, mut new) = (Vec::new(), Vec::new());
            for change in changes {
                if change.before == change.after || change.port.address.is_some() != has_address {
                    continue;
                }
                let element =
                    |target| Element::new(change.port.key(), Data::Bytes(target_bytes(target)));
                old.extend(change.before.map(element));
                new.extend(change.after.map(element));
            }
            transaction.remove(map, &old);
            transaction.put(map, &new);
        }
    })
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
        let published = Published::from([
            (one, SocketAddrV4::new(sandbox, 80)),
            (port(None, 81), SocketAddrV4::new(sandbox, u16::MAX)),
        ]);
        let used = inner_ports(&published);
        for (port, at, wanted) in [
            (one, sandbox, 80),
            (two, sandbox, u16::MAX - 1),
            (two, other, 80),
            (port(None, 81), sandbox, u16::MAX),
            (port(None, 82), sandbox, 82),
        ] {
            assert_eq!(
                inner_port(&published, &used, port, at),
                wanted,
                "{port} {at}"
            );
        }
    }
}
