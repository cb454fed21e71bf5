//! Published IPv4 ports. The host forwards a port's connections either to a container on one of its
//! bridges, or to a sandbox that balances them across its containers.

use crate::error::SandboxError;
use crate::host_filter::{self, PUBLISHED, PUBLISHED_ON_ALL};
use crate::named_netns::NamedNetns;
use crate::namespace;
use crate::netfilter::expressions::Expressions;
use crate::netfilter::transaction::{Data, Element};
use crate::netlink::constants::AF_INET;
use crate::netlink::socket::NetlinkError;
use crate::operations::{PortPut, PortRemove, Protocol, Target};
use crate::port::{Port, sandbox_port_key};
use crate::port_run::BatchResult;
use crate::reservation::{self, Ipv6Side, Reservation};
use crate::sandboxes::Sandboxes;
use crate::services::{self, CLIENT_PRESERVING_PORTS, PORTS};
use crate::stale::StaleFlows;
use crate::types::{Address, octets};
use crate::uplink::{self, Host, HostUplink};
use serde::Serialize;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};

/// The host's published IPv4 ports.
pub struct Ports {
    reserved: BTreeMap<Port, Reservation>,
}

/// A published port and its targets.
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
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub implied: bool,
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
    /// Reserves the ports that the previous core published, and migrates their rules. A failure,
    /// for example because another process has taken a port, is reported when that port is next
    /// published.
    pub fn adopt(host: &mut Host) -> Self {
        let published = adopt_published(host).unwrap_or_default();
        let reserved = published
            .into_keys()
            .filter_map(|port| {
                let reserve = || reservation::reserve(port, Ipv6Side::Optional);
                Some((port, namespace::inside(&host.namespace, reserve).ok()?))
            })
            .collect();
        Self { reserved }
    }

    /// Balances new connections to each port over its targets. A port without targets refuses connections.
    pub fn put(
        &mut self,
        host: &mut Host,
        sandboxes: &mut Sandboxes,
        requested: &[&PortPut],
        stale: &mut StaleFlows,
    ) -> BatchResult {
        if requested.is_empty() {
            return Ok(Vec::new());
        }
        let uplinks = uplink::all(host)?;
        let before = published(host)?;
        let mut used = used_sandbox_ports(&before);
        let mut changes = Vec::new();
        let mut by_sandbox: BTreeMap<&str, Vec<SandboxPort>> = BTreeMap::new();
        let mut plan = |requested: &&PortPut| {
            let port = Port::read(
                requested.protocol,
                requested.port,
                requested.address.as_deref(),
            )?;
            if port.number == 0 {
                return Err(SandboxError::Invalid("port 0 cannot be published".into()));
            }
            let targets = requested.targets.iter().map(Target::read::<Ipv4Addr>);
            let targets = targets.collect::<Result<Vec<_>, _>>()?;
            if requested.direct {
                let [target] = targets[..] else {
                    return Err(SandboxError::Invalid(format!(
                        "port {port} has {} targets, but a container port must have exactly one",
                        targets.len()
                    )));
                };
                // Like dockerd, refuse a container's port if a process has its IPv6 side.
                self.reserve(host, port, Ipv6Side::Required)?;
                changes.push(Change::new(&before, port, Some(target)));
                return Ok(());
            }
            let host_uplink = find_uplink(&uplinks, requested.sandbox.as_deref(), &targets)?;
            self.reserve(host, port, Ipv6Side::Optional)?;
            let after = host_uplink.map(|host_uplink| {
                let destination = choose_sandbox_port(&before, &used, port, host_uplink.address);
                let destination = SocketAddrV4::new(host_uplink.address, destination);
                used.insert((port.protocol, destination));
                if port.protocol == Protocol::Udp {
                    stale.port(&host_uplink.sandbox, destination, &targets);
                }
                by_sandbox
                    .entry(&host_uplink.sandbox)
                    .or_default()
                    .push(SandboxPort {
                        protocol: port.protocol,
                        number: destination.port(),
                        targets,
                        keeps_client: requested.keeps_client,
                    });
                destination
            });
            changes.push(Change::new(&before, port, after));
            Ok(())
        };
        let results = requested.iter().map(&mut plan).collect();
        for (name, ports) in by_sandbox {
            put_targets(sandboxes.require(name)?, &ports)?;
        }
        apply_changes(host, sandboxes, &uplinks, &changes, stale)?;
        Ok(results)
    }

    /// Returns the reservation of this port on all addresses.
    pub fn wildcard(&self, protocol: Protocol, number: u16) -> Option<&Reservation> {
        self.reserved.get(&Port {
            protocol,
            number,
            address: None,
        })
    }

    /// Reserves a port, so that no host process or other published port can use it.
    fn reserve(&mut self, host: &Host, port: Port, ipv6: Ipv6Side) -> Result<(), SandboxError> {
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
                "port {port} is taken: {other} is already published"
            )));
        }
        let reserved = namespace::inside(&host.namespace, || reservation::reserve(port, ipv6))
            .map_err(|error| reservation_error(port, error))?;
        self.reserved.insert(port, reserved);
        Ok(())
    }

    /// Unpublishes the ports. Ports that are not published are skipped.
    pub fn remove(
        &mut self,
        host: &mut Host,
        sandboxes: &mut Sandboxes,
        requested: &[&PortRemove],
        stale: &mut StaleFlows,
    ) -> BatchResult {
        if requested.is_empty() {
            return Ok(Vec::new());
        }
        let (mut changes, results) = removals(&published(host)?, requested);
        // Skip ports that Shoal never published, because their conntrack entries belong to a host
        // process.
        changes
            .retain(|change| change.before.is_some() || self.reserved.contains_key(&change.port));
        let uplinks = uplink::all(host)?;
        apply_changes(host, sandboxes, &uplinks, &changes, stale)?;
        for change in changes {
            self.reserved.remove(&change.port);
        }
        Ok(results)
    }

    /// Stops forwarding ports to a sandbox that is being removed. Connections to them are then
    /// refused.
    pub fn detach_sandbox(&mut self, host: &mut Host, name: &str) -> Result<(), SandboxError> {
        let uplinks = uplink::all(host)?;
        let Some(host_uplink) = uplinks
            .iter()
            .find(|host_uplink| host_uplink.sandbox == name)
        else {
            return Ok(());
        };
        let before = published::<Ipv4Addr>(host)?;
        let affected = before
            .iter()
            .filter(|(_, to)| *to.ip() == host_uplink.address);
        let changes: Vec<_> = affected
            .map(|(port, _)| Change::new(&before, *port, None))
            .collect();
        Ok(publish(host, &changes)?)
    }

    /// Reads all published ports from the kernel, in sorted order.
    pub fn all(
        &self,
        host: &mut Host,
        sandboxes: &mut Sandboxes,
        uplinks: &[HostUplink],
    ) -> Result<Vec<PortSnapshot>, SandboxError> {
        let mut found: BTreeMap<Port, (Vec<TargetSnapshot>, bool)> = self
            .reserved
            .keys()
            .map(|port| (*port, Default::default()))
            .collect();
        // Cache per sandbox: each chain's target map or single target, and the ports that preserve
        // the client's address.
        let mut sandbox_cache = HashMap::new();
        for (port, destination) in published::<Ipv4Addr>(host)? {
            let host_uplink = uplinks
                .iter()
                .find(|host_uplink| host_uplink.address == *destination.ip());
            let mut targets = Vec::new();
            let mut keeps_client = false;
            if let Some(host_uplink) = host_uplink
                && let Some(sandbox) = sandboxes.get(&host_uplink.sandbox)?
            {
                let filter = &mut sandbox.filter;
                if !sandbox_cache.contains_key(host_uplink.sandbox.as_str()) {
                    let client_preserving = filter.elements(AF_INET, CLIENT_PRESERVING_PORTS)?;
                    let client_preserving: HashSet<_> = client_preserving
                        .into_iter()
                        .map(|element| element.key)
                        .collect();
                    sandbox_cache.insert(
                        host_uplink.sandbox.as_str(),
                        (
                            filter.lookups(AF_INET)?,
                            filter.constants(AF_INET)?,
                            client_preserving,
                        ),
                    );
                }
                let (maps, single_targets, client_preserving) =
                    &sandbox_cache[host_uplink.sandbox.as_str()];
                keeps_client = client_preserving
                    .contains(&sandbox_port_key(port.protocol, destination.port()));
                let chain = port_chain_name(port.protocol, destination.port());
                if let Some(map) = maps.get(&chain) {
                    let elements = filter.elements(AF_INET, map)?;
                    let read = elements.iter().filter_map(parse_target::<Ipv4Addr>);
                    targets.extend(read.map(SocketAddr::from).map(TargetSnapshot::from));
                    targets.sort_unstable();
                } else if let Some(&[a, b, c, d, high, low]) =
                    single_targets.get(&chain).map(Vec::as_slice)
                {
                    let target = SocketAddr::from(([a, b, c, d], u16::from_be_bytes([high, low])));
                    targets.push(target.into());
                }
            } else if host_uplink.is_none() {
                targets.push(SocketAddr::from(destination).into());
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
                implied: false,
            })
            .collect())
    }
}

/// Migrates the previous core's table, and returns the ports published in it.
fn adopt_published(host: &mut Host) -> Result<Published<Ipv4Addr>, NetlinkError> {
    host_filter::adopt::<Ipv4Addr>(&mut host.filter)?;
    published(host)
}

/// The destination of each published port: a sandbox or a container.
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
    requested: &[&PortRemove],
) -> (Vec<Change<A>>, Vec<Result<(), SandboxError>>) {
    let mut changes = Vec::new();
    let plan = |requested: &&PortRemove| {
        let port = Port::read(
            requested.protocol,
            requested.port,
            requested.address.as_deref(),
        )?;
        changes.push(Change::new(published, port, None));
        Ok(())
    };
    let results = requested.iter().map(plan).collect();
    (changes, results)
}

/// Reads the published ports that have a destination.
pub fn published<A: Address>(host: &mut Host) -> Result<Published<A>, NetlinkError> {
    let mut elements = host.filter.elements(A::FAMILY, PUBLISHED)?;
    elements.extend(host.filter.elements(A::FAMILY, PUBLISHED_ON_ALL)?);
    let read =
        |element: &Element| Some((Port::from_key(&element.key)?, parse_target::<A>(element)?));
    Ok(elements.iter().filter_map(read).collect())
}

/// Chooses the port number that represents a published port inside its sandbox. If the same number
/// is published on two host addresses, each needs its own sandbox port. The current number is
/// preferred, then the published number, then the highest free number.
fn choose_sandbox_port(
    published: &Published<Ipv4Addr>,
    used: &HashSet<(Protocol, SocketAddrV4)>,
    port: Port,
    sandbox: Ipv4Addr,
) -> u16 {
    if let Some(destination) = published
        .get(&port)
        .filter(|destination| *destination.ip() == sandbox)
    {
        return destination.port();
    }
    std::iter::once(port.number)
        .chain((1..=u16::MAX).rev())
        .find(|number| !used.contains(&(port.protocol, SocketAddrV4::new(sandbox, *number))))
        .unwrap_or(port.number)
}

/// Returns the sandbox ports that are in use.
fn used_sandbox_ports(published: &Published<Ipv4Addr>) -> HashSet<(Protocol, SocketAddrV4)> {
    published
        .iter()
        .map(|(port, destination)| (port.protocol, *destination))
        .collect()
}

/// Finds the uplink of the sandbox that contains all targets, restricted to `sandbox` if given.
/// Returns `None` if there are no targets.
fn find_uplink<'a>(
    uplinks: &'a [HostUplink],
    sandbox: Option<&str>,
    targets: &[SocketAddrV4],
) -> Result<Option<&'a HostUplink>, SandboxError> {
    let Some(first) = targets.first() else {
        return Ok(None);
    };
    let host_uplink = uplinks
        .iter()
        .find(|host_uplink| {
            sandbox.is_none_or(|name| host_uplink.sandbox == name)
                && host_uplink.subnet.contains(*first.ip())
        })
        .ok_or_else(|| {
            SandboxError::Missing(format!(
                "no sandbox with an uplink contains {}; add its uplink first",
                first.ip()
            ))
        })?;
    match targets
        .iter()
        .find(|target| !host_uplink.subnet.contains(*target.ip()))
    {
        Some(other) => Err(SandboxError::Invalid(format!(
            "{} and {} are on different networks; all targets of a port must be on one network",
            first.ip(),
            other.ip()
        ))),
        None => Ok(Some(host_uplink)),
    }
}

fn put_targets(sandbox: &mut NamedNetns, ports: &[SandboxPort]) -> Result<(), SandboxError> {
    services::prepare(sandbox)?;
    let port_key = |port: &SandboxPort| sandbox_port_key(port.protocol, port.number);
    let masqueraded = ports
        .iter()
        .filter(|port| !port.keeps_client)
        .map(port_key)
        .collect();
    let no_longer_preserving = find_all(sandbox, CLIENT_PRESERVING_PORTS, &masqueraded)?;
    Ok(sandbox
        .filter
        .change(services::define_table, |transaction| {
            for port in ports {
                let chain = port_chain_name(port.protocol, port.number);
                let targets: Vec<_> = port.targets.iter().copied().map(target_bytes).collect();
                let matcher = |rule: Expressions| rule.protocol(port.protocol);
                // The kernel scans all sets to add one, so a map for every port of a large range would take quadratic time.
                if let [target] = &targets[..] {
                    transaction.chain(&chain);
                    transaction.redirect_rule::<Ipv4Addr>(&chain, target, true, matcher);
                } else {
                    transaction.round_robin::<Ipv4Addr>(&chain, &targets, true, matcher);
                }
                transaction.put_jump(PORTS, &port_key(port), &chain);
                if port.keeps_client {
                    transaction.put(
                        CLIENT_PRESERVING_PORTS,
                        &[Element::new(port_key(port), Data::None)],
                    );
                }
            }
            transaction.remove(CLIENT_PRESERVING_PORTS, &no_longer_preserving);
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
fn apply_changes(
    host: &mut Host,
    sandboxes: &mut Sandboxes,
    uplinks: &[HostUplink],
    changes: &[Change<Ipv4Addr>],
    stale: &mut StaleFlows,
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
        if let Some(destination) = before.filter(|_| before != after) {
            let keys = unused.entry(*destination.ip()).or_default();
            keys.insert(sandbox_port_key(port.protocol, destination.port()));
        }
    }
    for host_uplink in uplinks {
        if let Some(keys) = unused.get(&host_uplink.address)
            && let Some(sandbox) = sandboxes.get(&host_uplink.sandbox)?
        {
            remove_targets(sandbox, keys)?;
        }
    }
    Ok(())
}

/// Removes the rules of the sandbox ports with these keys.
fn remove_targets(sandbox: &mut NamedNetns, keys: &HashSet<Vec<u8>>) -> Result<(), NetlinkError> {
    let jumps = find_all(sandbox, PORTS, keys)?;
    let client_preserving = find_all(sandbox, CLIENT_PRESERVING_PORTS, keys)?;
    sandbox.filter.commit(AF_INET, |transaction| {
        transaction.remove(CLIENT_PRESERVING_PORTS, &client_preserving);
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

fn port_chain_name(protocol: Protocol, destination: u16) -> String {
    format!("port-{destination}-{protocol}")
}

/// Encodes an address and port as an nftables value. Each is padded to whole registers.
fn target_bytes(target: impl Into<SocketAddr>) -> Vec<u8> {
    let target = target.into();
    let [high, low] = target.port().to_be_bytes();
    [octets(target.ip()), vec![high, low, 0, 0]].concat()
}

fn parse_target<A: Address>(element: &Element) -> Option<A::Socket> {
    let (address, [high, low, _, _]) = element.value().split_last_chunk()?;
    Some(A::from_bytes(address)?.with_port(u16::from_be_bytes([*high, *low])))
}

/// Converts a failure to reserve a port into a descriptive error.
pub fn reservation_error<A: Address>(port: Port<A>, error: io::Error) -> SandboxError {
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
    fn the_same_port_on_two_addresses_gets_two_inner_ports() {
        let (sandbox, other) = (Ipv4Addr::new(169, 254, 1, 1), Ipv4Addr::new(169, 254, 1, 2));
        let (one, two) = (port(Some("127.0.0.1"), 80), port(Some("10.0.0.1"), 80));
        let published = Published::from([
            (one, SocketAddrV4::new(sandbox, 80)),
            (port(None, 81), SocketAddrV4::new(sandbox, u16::MAX)),
        ]);
        let used = used_sandbox_ports(&published);
        for (port, at, expected) in [
            (one, sandbox, 80),
            (two, sandbox, u16::MAX - 1),
            (two, other, 80),
            (port(None, 81), sandbox, u16::MAX),
            (port(None, 82), sandbox, 82),
        ] {
            assert_eq!(
                choose_sandbox_port(&published, &used, port, at),
                expected,
                "{port} {at}"
            );
        }
    }
}
