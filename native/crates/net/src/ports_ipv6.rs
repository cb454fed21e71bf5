//! Ports that are published on IPv6 addresses of this machine, each for one container.

use crate::error::SandboxError;
use crate::ipv6;
use crate::namespace;
use crate::netfilter::read;
use crate::netfilter::transaction::{Data, Element, Transaction};
use crate::netlink::socket::NetlinkError;
use crate::operations::{Protocol, Target};
use crate::port::inner_key;
use crate::ports::{PortSnapshot, TargetSnapshot};
use crate::reservation::{self, Reservation};
use crate::types;
use crate::uplink::{Host, PUBLISHED};
use std::collections::{BTreeMap, btree_map::Entry};
use std::fmt;
use std::net::{Ipv6Addr, SocketAddrV6};

/// A port of this machine on an IPv6 address; unspecified: on every one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PortOfIpv6 {
    pub protocol: Protocol,
    pub number: u16,
    pub address: Ipv6Addr,
}

impl PortOfIpv6 {
    /// The port that an operation names.
    pub fn read(protocol: Protocol, number: u16, address: &str) -> Result<Self, String> {
        Ok(Self {
            protocol,
            number,
            address: types::ipv6(address)?,
        })
    }

    /// Protocol, port and address as the packet filter compares them.
    fn key(&self) -> Vec<u8> {
        let port = inner_key(self.protocol, self.number);
        [port, self.address.octets().to_vec()].concat()
    }

    fn of_key(key: &[u8]) -> Option<Self> {
        let [protocol, _, _, _, high, low, _, _, address @ ..] = key else {
            return None;
        };
        Some(Self {
            protocol: Protocol::of_number(*protocol)?,
            number: u16::from_be_bytes([*high, *low]),
            address: Ipv6Addr::from(<[u8; 16]>::try_from(address).ok()?),
        })
    }
}

impl fmt::Display for PortOfIpv6 {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "[{}]:{}/{}",
            self.address, self.number, self.protocol
        )
    }
}

/// The ports that are published on IPv6 addresses.
#[derive(Default)]
pub struct PortsOfIpv6 {
    /// None: the socket that reserves the same port of every IPv4 address holds it, too.
    reserved: BTreeMap<PortOfIpv6, Option<Reservation>>,
}

impl PortsOfIpv6 {
    /// Reserves again what an earlier core published.
    pub fn adopt(host: &mut Host) -> Self {
        let found = published(host).unwrap_or_default();
        if !found.is_empty() {
            // An error comes again when the next port is published, and is reported then.
            let _ = ipv6::prepare(&mut host.filter, ipv6::on_host);
        }
        let reserved = found
            .into_iter()
            .map(|(port, _)| (port, reserve(host, port).ok()))
            .collect();
        Self { reserved }
    }

    /// Sends new connections to the port to its target; without one they are refused. `held`: this port of every IPv4 address is reserved.
    pub fn put(
        &mut self,
        host: &mut Host,
        port: PortOfIpv6,
        targets: &[Target],
        held: bool,
    ) -> Result<(), SandboxError> {
        let target = match targets {
            [] => None,
            [one] => Some(SocketAddrV6::new(
                types::ipv6(&one.address)?,
                one.port,
                0,
                0,
            )),
            _ => {
                return Err(SandboxError::Invalid(format!(
                    "port {port} cannot lead to {} targets: on IPv6 it leads to one",
                    targets.len()
                )));
            }
        };
        if let Entry::Vacant(place) = self.reserved.entry(port) {
            place.insert(if held && port.address.is_unspecified() {
                None
            } else {
                Some(reserve(host, port)?)
            });
        }
        ipv6::prepare(&mut host.filter, ipv6::on_host)?;
        Ok(publish(host, port, target)?)
    }

    /// Publishes the port no longer; nothing to do when it is not.
    pub fn remove(&mut self, host: &mut Host, port: PortOfIpv6) -> Result<(), SandboxError> {
        publish(host, port, None)?;
        self.reserved.remove(&port);
        Ok(())
    }

    /// All published ports, sorted, as the kernel has them.
    pub fn all(&self, host: &mut Host) -> Result<Vec<PortSnapshot>, SandboxError> {
        let mut found: BTreeMap<PortOfIpv6, Vec<TargetSnapshot>> = self
            .reserved
            .keys()
            .map(|port| (*port, Vec::new()))
            .collect();
        for (port, target) in published(host)? {
            let target = TargetSnapshot {
                address: (*target.ip()).into(),
                port: target.port(),
            };
            found.insert(port, vec![target]);
        }
        Ok(found
            .into_iter()
            .map(|(port, targets)| PortSnapshot {
                protocol: port.protocol,
                port: port.number,
                address: Some(port.address.into()),
                targets,
                keeps_client: false,
            })
            .collect())
    }
}

fn reserve(host: &Host, port: PortOfIpv6) -> Result<Reservation, SandboxError> {
    let reserve = || reservation::reserve_ipv6(port.protocol, port.address, port.number);
    namespace::inside(&host.namespace, reserve).map_err(|error| match error.raw_os_error() {
        Some(libc::EADDRINUSE) => {
            SandboxError::Conflict(format!("port {port} is used by a process of this machine"))
        }
        Some(libc::EADDRNOTAVAIL) => {
            SandboxError::Invalid(format!("this machine has no address {}", port.address))
        }
        _ => error.into(),
    })
}

/// The published ports that lead somewhere.
fn published(host: &mut Host) -> Result<Vec<(PortOfIpv6, SocketAddrV6)>, NetlinkError> {
    let elements = read::elements_ipv6(host.filter.socket()?, PUBLISHED)?;
    Ok(elements
        .iter()
        .filter_map(|element| Some((PortOfIpv6::of_key(&element.key)?, target_of(&element.data)?)))
        .collect())
}

fn publish(
    host: &mut Host,
    port: PortOfIpv6,
    to: Option<SocketAddrV6>,
) -> Result<(), NetlinkError> {
    let before = published(host)?;
    let led = before.iter().find(|(other, _)| *other == port);
    let led = led.map(|(_, target)| *target);
    if led == to {
        return Ok(());
    }
    let element = |target: SocketAddrV6| {
        let [high, low] = target.port().to_be_bytes();
        Element {
            key: port.key(),
            data: Data::Bytes([&target.ip().octets()[..], &[high, low, 0, 0]].concat()),
            comment: None,
        }
    };
    let mut transaction = Transaction::begin_ipv6();
    transaction.remove(PUBLISHED, led.map(element).as_slice());
    transaction.put(PUBLISHED, to.map(element).as_slice());
    transaction.commit(host.filter.socket()?)
}

fn target_of(data: &Data) -> Option<SocketAddrV6> {
    let Data::Bytes(bytes) = data else {
        return None;
    };
    let (address, port) = bytes.split_at_checked(16)?;
    let address = Ipv6Addr::from(<[u8; 16]>::try_from(address).ok()?);
    let port = u16::from_be_bytes([*port.first()?, *port.get(1)?]);
    Some(SocketAddrV6::new(address, port, 0, 0))
}
