//! Deletes conntrack entries whose destination no longer exists. The kernel picks a flow's
//! destination at its first packet, so such flows would otherwise keep going there.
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
use std::net::{Ipv4Addr, SocketAddrV4};

const PROTOCOL_UDP: u8 = 17;

/// Collects the changes that make conntrack entries stale.
#[derive(Default)]
pub struct StaleFlows {
    sandboxes: HashMap<String, Changes>,
    /// The new destination of each changed UDP port on the host.
    host: HashMap<Port, Option<SocketAddrV4>>,
}

#[derive(Default)]
struct Changes {
    /// Addresses that are no longer in use.
    released: HashSet<Ipv4Addr>,
    /// The valid UDP backends of each service address.
    services: HashMap<Ipv4Addr, HashSet<Ipv4Addr>>,
    /// The valid UDP targets of each port.
    ports: HashMap<SocketAddrV4, HashSet<SocketAddrV4>>,
}

impl Changes {
    fn is_stale(&self, flow: &Flow) -> bool {
        let (to, reply_source) = (flow.to.ip(), flow.reply_source.ip());
        let is_invalid = |valid: Option<bool>| valid == Some(false);
        self.released.contains(to)
            || self.released.contains(reply_source)
            || flow.protocol == PROTOCOL_UDP
                && (is_invalid(
                    self.services
                        .get(to)
                        .map(|valid| valid.contains(reply_source)),
                ) || is_invalid(
                    self.ports
                        .get(&flow.to)
                        .map(|valid| valid.contains(&flow.reply_source)),
                ))
    }
}

impl StaleFlows {
    /// Records addresses that are no longer in use.
    pub fn addresses(&mut self, sandbox: &str, released: impl IntoIterator<Item = Ipv4Addr>) {
        let mut released = released.into_iter().peekable();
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
        if self.host.is_empty() {
            return Ok(());
        }
        let mut changes = Changes::default();
        for host_address in link::local_addresses(&mut host.socket)? {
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

    fn changes_for(&mut self, sandbox: &str) -> &mut Changes {
        self.sandboxes.entry(sandbox.to_owned()).or_default()
    }
}

fn delete_flows(socket: &mut NetlinkSocket, changes: &Changes) -> Result<(), NetlinkError> {
    let mut found = flows::all(socket)?;
    found.retain(|flow| changes.is_stale(flow));
    flows::delete_flows(socket, &found)
}
