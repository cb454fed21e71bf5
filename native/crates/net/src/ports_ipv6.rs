//! Ports that are published on IPv6 addresses of this machine, each for one container.

use crate::error::SandboxError;
use crate::host_filter;
use crate::namespace;
use crate::netlink::constants::AF_INET6;
use crate::operations::{PortPut, PortRemove};
use crate::port::Port;
use crate::port_run::BatchResult;
use crate::ports::{
    Change, PortSnapshot, Ports, TargetSnapshot, not_reserved, publish, published, removals,
};
use crate::reservation::{self, Reservation};
use crate::uplink::Host;
use std::collections::{BTreeMap, btree_map::Entry};
use std::net::{Ipv6Addr, SocketAddr};

/// The ports that are published on IPv6 addresses.
#[derive(Default)]
pub struct Ipv6Ports {
    /// None: the socket that reserves the same port of every IPv4 address holds it, too.
    reserved: BTreeMap<Port<Ipv6Addr>, Option<Reservation>>,
}

impl Ipv6Ports {
    /// Reserves again what an earlier core published.
    pub fn adopt(host: &mut Host) -> Self {
        // An error comes again when the next port is published, and is reported then.
        let _ = host_filter::adopt::<Ipv6Addr>(&mut host.filter);
        let found = published(host).unwrap_or_default();
        let reserved = found
            .into_keys()
            .map(|port| (port, reserve(host, port).ok()))
            .collect();
        Self { reserved }
    }

    /// Sends new connections to each port to its target. A port without a target refuses connections.
    pub fn put(&mut self, host: &mut Host, wanted: &[&PortPut], ipv4: &Ports) -> BatchResult {
        if wanted.is_empty() {
            return Ok(Vec::new());
        }
        let before = published(host)?;
        let mut changes = Vec::new();
        let plan = |wanted: &&PortPut| {
            let port = Port::read(wanted.protocol, wanted.port, wanted.address.as_deref())?;
            let target = match &wanted.targets[..] {
                [] => None,
                [one] => Some(one.read::<Ipv6Addr>()?),
                targets => {
                    return Err(SandboxError::Invalid(format!(
                        "port {port} cannot lead to {} targets: on IPv6 it leads to one",
                        targets.len()
                    )));
                }
            };
            if let Entry::Vacant(place) = self.reserved.entry(port) {
                let held = port.address.is_none() && ipv4.has_all(port.protocol, port.number);
                place.insert(if held {
                    None
                } else {
                    Some(reserve(host, port)?)
                });
            }
            changes.push(Change::new(&before, port, target));
            Ok(())
        };
        let results = wanted.iter().map(plan).collect();
        if !changes.is_empty() {
            host.filter.commit(AF_INET6, host_filter::structure_ipv6)?;
            publish(host, &changes)?;
        }
        Ok(results)
    }

    /// Unpublishes the ports. Ports that are not published are skipped.
    pub fn remove(&mut self, host: &mut Host, wanted: &[&PortRemove]) -> BatchResult {
        if wanted.is_empty() {
            return Ok(Vec::new());
        }
        let (changes, results) = removals(&published(host)?, wanted);
        publish(host, &changes)?;
        for change in changes {
            self.reserved.remove(&change.port);
        }
        Ok(results)
    }

    /// All published ports, sorted, as the kernel has them.
    pub fn all(&self, host: &mut Host) -> Result<Vec<PortSnapshot>, SandboxError> {
        let mut found: BTreeMap<Port<Ipv6Addr>, Vec<TargetSnapshot>> = self
            .reserved
            .keys()
            .map(|port| (*port, Vec::new()))
            .collect();
        for (port, target) in published::<Ipv6Addr>(host)? {
            found.insert(port, vec![SocketAddr::from(target).into()]);
        }
        Ok(found
            .into_iter()
            .map(|(port, targets)| PortSnapshot {
                protocol: port.protocol,
                port: port.number,
                address: Some(port.address.unwrap_or(Ipv6Addr::UNSPECIFIED).into()),
                targets,
                keeps_client: false,
            })
            .collect())
    }
}

fn reserve(host: &Host, port: Port<Ipv6Addr>) -> Result<Reservation, SandboxError> {
    let address = port.address.unwrap_or(Ipv6Addr::UNSPECIFIED);
    let reserve = || reservation::reserve_ipv6(port.protocol, address, port.number);
    namespace::inside(&host.namespace, reserve).map_err(|error| not_reserved(port, error))
}
