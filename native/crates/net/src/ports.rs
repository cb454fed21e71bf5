//! Published ports. This machine sends a port's connections to the sandbox that has its containers, and that sandbox to the containers in turn.

use crate::error::SandboxError;
use crate::named_netns::NamedNetns;
use crate::namespace;
use crate::netfilter::expressions::Meta;
use crate::netfilter::read;
use crate::netfilter::transaction::{ADDRESS_PORT, Data, Element, Transaction};
use crate::netlink::socket::{NetlinkError, NetlinkSocket};
use crate::operations::{Protocol, Target};
use crate::port::{Port, inner_key};
use crate::reservation::{self, Reservation};
use crate::sandboxes::Sandboxes;
use crate::services::{self, KEPT, PORTS, address_of, leads_to, numbered, single};
use crate::stale::Stale;
use crate::types;
use crate::uplink::{self, Host, PUBLISHED, Way};
use serde::Serialize;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};

/// The published ports of this machine.
pub struct Ports {
    reserved: BTreeMap<Port, Reservation>,
}

/// Wanted properties of a published port.
pub struct Publication<'a> {
    pub port: Port,
    /// The sandbox that has the targets; None: told from their addresses.
    pub sandbox: Option<&'a str>,
    pub targets: &'a [Target],
    /// The targets see the client's address also where it is masqueraded otherwise.
    pub keeps_client: bool,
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
        wanted: Publication<'_>,
        stale: &mut Stale,
    ) -> Result<(), SandboxError> {
        let port = wanted.port;
        if port.number == 0 {
            return Err(SandboxError::Invalid("there is no port 0".into()));
        }
        let targets = wanted
            .targets
            .iter()
            .map(|target| {
                Ok(SocketAddrV4::new(
                    types::ipv4(&target.address)?,
                    target.port,
                ))
            })
            .collect::<Result<Vec<_>, String>>()?;
        let ways = uplink::all(host)?;
        let way = way_to(&ways, wanted.sandbox, &targets)?;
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
        let reserved =
            namespace::inside(&host.namespace, || reservation::reserve(port)).map_err(|error| {
                match (error.raw_os_error(), port.address) {
                    (Some(libc::EADDRINUSE), _) => SandboxError::Conflict(format!(
                        "port {port} is used by a process of this machine"
                    )),
                    (Some(libc::EADDRNOTAVAIL), Some(address)) => {
                        SandboxError::Invalid(format!("this machine has no address {address}"))
                    }
                    _ => error.into(),
                }
            })?;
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
        let mut lost = published(host)?;
        lost.retain(|(_, inner)| *inner.ip() == way.address);
        let lost: Vec<Element> = lost.into_iter().map(leads_into).collect();
        let mut transaction = Transaction::begin();
        transaction.remove(PUBLISHED, &lost);
        Ok(transaction.commit(host.filter.socket()?)?)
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
        let mut known: HashMap<&str, InSandbox> = HashMap::new();
        for (port, inner) in published(host)? {
            let way = ways.iter().find(|way| way.address == *inner.ip());
            let mut targets = Vec::new();
            let mut keeps_client = false;
            if let Some(way) = way
                && let Some(sandbox) = sandboxes.get(&way.sandbox)?
            {
                let filter = sandbox.filter.socket()?;
                if !known.contains_key(way.sandbox.as_str()) {
                    known.insert(&way.sandbox, InSandbox::read(filter)?);
                }
                let there = &known[way.sandbox.as_str()];
                keeps_client = there.kept.contains(&inner_key(port.protocol, inner.port()));
                if let Some(map) = there.maps.get(&chain_of(port.protocol, inner.port())) {
                    targets = read::elements(filter, map)?
                        .iter()
                        .filter_map(|element| socket_address_of(&element.data))
                        .map(|target| TargetSnapshot {
                            address: (*target.ip()).into(),
                            port: target.port(),
                        })
                        .collect();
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

/// The published ports in a sandbox's nftables maps.
struct InSandbox {
    /// The map of targets that each chain looks into.
    maps: HashMap<String, String>,
    /// Keys of the ports whose clients keep their addresses.
    kept: HashSet<Vec<u8>>,
}

impl InSandbox {
    fn read(filter: &mut NetlinkSocket) -> Result<Self, NetlinkError> {
        Ok(Self {
            maps: read::lookups(filter)?.into_iter().collect(),
            kept: read::elements(filter, KEPT)?
                .into_iter()
                .map(|element| element.key)
                .collect(),
        })
    }
}

/// Ports that an earlier core published.
fn adopted(host: &mut Host) -> Result<Vec<(Port, SocketAddrV4)>, NetlinkError> {
    if !read::has_table(host.filter.socket()?)? {
        return Ok(Vec::new());
    }
    host.filter.prepare(uplink::structure)?;
    published(host)
}

/// The published ports that lead somewhere, each with the address and port of a sandbox.
fn published(host: &mut Host) -> Result<Vec<(Port, SocketAddrV4)>, NetlinkError> {
    let elements = read::elements(host.filter.socket()?, PUBLISHED)?;
    Ok(elements
        .iter()
        .filter_map(|element| {
            Some((
                Port::of_key(&element.key)?,
                socket_address_of(&element.data)?,
            ))
        })
        .collect())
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
    let before = kept(sandbox.filter.socket()?, protocol, inner)?;
    let after = [single(inner_key(protocol, inner))];
    let count = u32::try_from(targets.len()).expect("a request has a limit");
    Ok(sandbox.filter.change(services::structure, |transaction| {
        transaction.chain(&chain);
        transaction.clear_chain(&chain);
        let bytes = targets.iter().copied().map(socket_address_bytes);
        let (map, identity) = transaction.map_of_rule(ADDRESS_PORT, numbered(bytes));
        transaction.rule(&chain, |rule| {
            rule.meta(0, Meta::Protocol)
                .equals(0, &[protocol.number()])
                .count(0, count)
                .map(map, Some(identity), 0)
                .redirect(0, Some(1))
        });
        // As for services: for packets that are under way while the chain is replaced.
        if let Some(first) = targets.first() {
            transaction.rule(&chain, |rule| {
                rule.meta(0, Meta::Protocol)
                    .equals(0, &[protocol.number()])
                    .put(0, &first.ip().octets())
                    .put(1, &first.port().to_be_bytes())
                    .redirect(0, Some(1))
            });
        }
        transaction.put(PORTS, &[leads_to(&inner_key(protocol, inner), &chain)]);
        if keeps_client {
            transaction.put(KEPT, &after);
        } else {
            transaction.remove(KEPT, &before);
        }
    })?)
}

/// The port's element among those whose clients keep their addresses, when it is there.
fn kept(
    filter: &mut NetlinkSocket,
    protocol: Protocol,
    inner: u16,
) -> Result<Vec<Element>, NetlinkError> {
    let key = inner_key(protocol, inner);
    let mut found = read::elements(filter, KEPT)?;
    found.retain(|element| element.key == key);
    Ok(found)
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
    let filter = sandbox.filter.socket()?;
    let key = inner_key(protocol, inner.port());
    let mut gone = read::elements(filter, PORTS)?;
    gone.retain(|element| element.key == key);
    if gone.is_empty() {
        return Ok(());
    }
    let kept = kept(filter, protocol, inner.port())?;
    let mut transaction = Transaction::begin();
    transaction.remove(KEPT, &kept);
    transaction.remove(PORTS, &gone);
    transaction.remove_chain(&chain_of(protocol, inner.port()));
    Ok(transaction.commit(filter)?)
}

/// Has the port lead into a sandbox, or nowhere; gives where it led before.
fn publish(
    host: &mut Host,
    before: &[(Port, SocketAddrV4)],
    port: Port,
    to: Option<SocketAddrV4>,
) -> Result<Option<SocketAddrV4>, SandboxError> {
    let led = before.iter().find(|(other, _)| *other == port);
    let led = led.map(|(_, inner)| *inner);
    if led != to {
        let element = |inner| leads_into((port, inner));
        let mut transaction = Transaction::begin();
        transaction.remove(PUBLISHED, led.map(element).as_slice());
        transaction.put(PUBLISHED, to.map(element).as_slice());
        transaction.commit(host.filter.socket()?)?;
    }
    Ok(led)
}

fn leads_into((port, inner): (Port, SocketAddrV4)) -> Element {
    Element {
        key: port.key(),
        data: Data::Bytes(socket_address_bytes(inner)),
        comment: None,
    }
}

fn chain_of(protocol: Protocol, inner: u16) -> String {
    format!("port-{inner}-{protocol}")
}

/// Address and port as the packet filter has them: each fills four bytes.
fn socket_address_bytes(address: SocketAddrV4) -> Vec<u8> {
    let [high, low] = address.port().to_be_bytes();
    [&address.ip().octets()[..], &[high, low, 0, 0]].concat()
}

fn socket_address_of(data: &Data) -> Option<SocketAddrV4> {
    let Data::Bytes(bytes) = data else {
        return None;
    };
    let port = u16::from_be_bytes([*bytes.get(4)?, *bytes.get(5)?]);
    Some(SocketAddrV4::new(address_of(bytes)?, port))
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
