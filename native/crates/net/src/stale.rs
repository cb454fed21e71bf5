//! Deletes conntrack entries whose destination no longer exists. The kernel picks a flow's
//! destination at its first packet, so such flows would otherwise keep going there.
//!
//! The same applies to an address that passes to another container. The filters accept the packets
//! of a known flow, so that container would inherit the rights of the previous one.
//!
//! TCP connections to a backend that was only removed from load balancing are kept, because they
//! close on their own. UDP flows never close, so they are deleted.

use crate::error::SandboxError;
use crate::link;
use crate::netfilter::flows::{self, Flow};
use crate::netlink::socket::{NetlinkError, NetlinkSocket};
use crate::port::Port;
use crate::sandboxes::Sandboxes;
use crate::uplink::Host;
use shoal_protocol::Failure;
use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};

const PROTOCOL_UDP: u8 = 17;
/// For more addresses, one listing of all flows is faster than a flush for each.
const FLUSHED_ADDRESSES_MAX: usize = 16;

/// Collects the changes that make conntrack entries stale.
#[derive(Default)]
pub struct StaleFlows {
    sandboxes: HashMap<String, Changes>,
    /// The new destination of each changed UDP port on the host.
    host: HashMap<Port, Option<SocketAddrV4>>,
    /// The addresses on the host's bridges that have just been given to a container.
    host_addresses: HashSet<IpAddr>,
}

#[derive(Default)]
struct Changes {
    /// Addresses whose previous owner is gone.
    released: HashSet<IpAddr>,
    /// The valid UDP backends of each service address.
    services: HashMap<Ipv4Addr, HashSet<Ipv4Addr>>,
    /// The valid UDP targets of each port.
    ports: HashMap<SocketAddrV4, HashSet<SocketAddrV4>>,
}

impl Changes {
    fn is_stale(&self, flow: &Flow) -> bool {
        if flow
            .addresses()
            .iter()
            .any(|address| self.released.contains(address))
        {
            return true;
        }
        let (PROTOCOL_UDP, SocketAddr::V4(to), SocketAddr::V4(reply_source)) =
            (flow.protocol, flow.to, flow.reply_source)
        else {
            return false;
        };
        self.services
            .get(to.ip())
            .is_some_and(|valid| !valid.contains(reply_source.ip()))
            || self
                .ports
                .get(&to)
                .is_some_and(|valid| !valid.contains(&reply_source))
    }
}

impl StaleFlows {
    /// Records the addresses of a new container on one of the host's bridges.
    pub fn host_addresses(&mut self, assigned: impl IntoIterator<Item = IpAddr>) {
        self.host_addresses.extend(assigned);
    }

    /// Records addresses whose previous owner is gone.
    pub fn addresses<A: Into<IpAddr>>(
        &mut self,
        sandbox: &str,
        released: impl IntoIterator<Item = A>,
    ) {
        let mut released = released.into_iter().map(A::into).peekable();
        if released.peek().is_some() {
            self.changes_for(sandbox).released.extend(released);
        }
    }

    /// Records the new backends of a service.
    pub fn service(&mut self, sandbox: &str, address: Ipv4Addr, backends: &[Ipv4Addr]) {
        let valid = backends.iter().copied().collect();
        self.changes_for(sandbox).services.insert(address, valid);
    }

    /// Records the new targets of a UDP port on the sandbox's own address.
    pub fn port(&mut self, sandbox: &str, port: SocketAddrV4, targets: &[SocketAddrV4]) {
        let valid = targets.iter().copied().collect();
        self.changes_for(sandbox).ports.insert(port, valid);
    }

    /// Records the new destination of a UDP port on the host, or `None` if it has none.
    pub fn published(&mut self, port: Port, sandbox: Option<SocketAddrV4>) {
        self.host.insert(port, sandbox);
    }

    /// Deletes all stale conntrack entries.
    pub fn delete_flows(self, host: &mut Host, sandboxes: &mut Sandboxes) -> Result<(), Failure> {
        let to_failure = |error: SandboxError| error.failure("deleting stale conntrack entries");
        for (name, changes) in &self.sandboxes {
            if let Some(sandbox) = sandboxes
                .get(name)
                .map_err(|error| to_failure(error.into()))?
            {
                sandbox
                    .filter
                    .socket()
                    .and_then(|socket| delete_flows(socket, changes))
                    .map_err(|error| to_failure(error.into()))?;
            }
        }
        self.delete_host_flows(host)
            .map_err(|error| to_failure(error.into()))
    }

    fn delete_host_flows(&self, host: &mut Host) -> Result<(), NetlinkError> {
        if self.host.is_empty() && self.flush_host_addresses(host)? {
            return Ok(());
        }
        let mut changes = Changes::default();
        changes.released.extend(&self.host_addresses);
        let local_addresses = if self.host.is_empty() {
            Vec::new()
        } else {
            link::local_addresses(&mut host.socket)?
        };
        for host_address in local_addresses {
            let is_on_address =
                |port: &Port| port.address.is_none_or(|address| address == host_address);
            for (port, sandbox) in self.host.iter().filter(|(port, _)| is_on_address(port)) {
                let destination = SocketAddrV4::new(host_address, port.number);
                changes
                    .ports
                    .entry(destination)
                    .or_default()
                    .extend(sandbox);
            }
        }
        delete_flows(host.filter.socket()?, &changes)
    }

    /// Returns false if the flows must be listed instead.
    fn flush_host_addresses(&self, host: &mut Host) -> Result<bool, NetlinkError> {
        if self.host_addresses.is_empty() {
            return Ok(true);
        }
        let to_ipv4 = |address: &IpAddr| match address {
            IpAddr::V4(address) => Some(*address),
            IpAddr::V6(_) => None,
        };
        let addresses: Option<Vec<_>> = self.host_addresses.iter().map(to_ipv4).collect();
        match addresses.filter(|addresses| addresses.len() <= FLUSHED_ADDRESSES_MAX) {
            Some(addresses) => Ok(flows::flush_addresses(host.filter.socket()?, &addresses)),
            None => Ok(false),
        }
    }

    fn changes_for(&mut self, sandbox: &str) -> &mut Changes {
        self.sandboxes.entry(sandbox.to_owned()).or_default()
    }
}

fn delete_flows(socket: &mut NetlinkSocket, changes: &Changes) -> Result<(), NetlinkError> {
    let mut found = flows::all(socket)?;
    found.retain(|flow| changes.is_stale(flow));
    flows::delete_flows(socket, &found)
}
