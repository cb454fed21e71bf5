//! Ports published on the host's IPv6 addresses. Each forwards to a single container.

use crate::error::SandboxError;
use crate::host_filter;
use crate::namespace;
use crate::netlink::constants::AF_INET6;
use crate::operations::{PortPut, PortRemove};
use crate::port::Port;
use crate::port_run::BatchResult;
use crate::ports::{
    Change, PortSnapshot, Ports, TargetSnapshot, publish, published, removals, reservation_error,
};
use crate::reservation::{self, Reservation};
use crate::uplink::Host;
use std::collections::{BTreeMap, btree_map::Entry};
use std::net::{Ipv6Addr, SocketAddr};

/// The ports that are published on IPv6 addresses.
#[derive(Default)]
pub struct Ipv6Ports {
    /// The reservation is `None` if the dual-stack socket of the IPv4 wildcard port already covers
    /// it.
    reserved: BTreeMap<Port<Ipv6Addr>, Option<Reservation>>,
}

impl Ipv6Ports {
    /// Reserves the ports that the previous core published.
    pub fn adopt(host: &mut Host) -> Self {
        // Ignore errors: they recur, and are reported, when the next port is published.
        let _ = host_filter::adopt::<Ipv6Addr>(&mut host.filter);
        let found = published(host).unwrap_or_default();
        let reserved = found
            .into_keys()
            .map(|port| (port, reserve(host, port).ok()))
            .collect();
        Self { reserved }
    }

    /// Forwards each port's new connections to that port's target. A port without a target refuses
    /// connections.
    pub fn put(&mut self, host: &mut Host, requested: &[&PortPut], ipv4: &Ports) -> BatchResult {
        if requested.is_empty() {
            return Ok(Vec::new());
        }
        let before = published(host)?;
        let mut changes = Vec::new();
        let plan = |requested: &&PortPut| {
            let port = Port::read(
                requested.protocol,
                requested.port,
                requested.address.as_deref(),
            )?;
            let target = match &requested.targets[..] {
                [] => None,
                [only_target] => Some(only_target.read::<Ipv6Addr>()?),
                targets => {
                    return Err(SandboxError::Invalid(format!(
                        "port {port} has {} targets, but an IPv6 port supports only one",
                        targets.len()
                    )));
                }
            };
            if let Entry::Vacant(slot) = self.reserved.entry(port) {
                let wildcard = ipv4.wildcard(port.protocol, port.number);
                let is_covered_by_ipv4 =
                    port.address.is_none() && wildcard.is_some_and(Reservation::is_dual_stack);
                slot.insert(if is_covered_by_ipv4 {
                    None
                } else {
                    Some(reserve(host, port)?)
                });
            }
            changes.push(Change::new(&before, port, target));
            Ok(())
        };
        let results = requested.iter().map(plan).collect();
        if !changes.is_empty() {
            host.filter
                .commit(AF_INET6, host_filter::define_ipv6_table)?;
            publish(host, &changes)?;
        }
        Ok(results)
    }

    /// Unpublishes the ports. Ports that are not published are skipped.
    pub fn remove(&mut self, host: &mut Host, requested: &[&PortRemove]) -> BatchResult {
        if requested.is_empty() {
            return Ok(Vec::new());
        }
        let (changes, results) = removals(&published(host)?, requested);
        publish(host, &changes)?;
        for change in changes {
            self.reserved.remove(&change.port);
        }
        Ok(results)
    }

    /// Reads all published ports from the kernel, in sorted order.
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
                implied: false,
            })
            .collect())
    }
}

fn reserve(host: &Host, port: Port<Ipv6Addr>) -> Result<Reservation, SandboxError> {
    let address = port.address.unwrap_or(Ipv6Addr::UNSPECIFIED);
    let reserve = || reservation::reserve_ipv6(port.protocol, address, port.number);
    namespace::inside(&host.namespace, reserve).map_err(|error| reservation_error(port, error))
}
