//! TCP ports that are reached over IPv6 although their targets have only IPv4, and those on `[::1]`,
//! because a packet with that source address cannot leave the loopback interface. The kernel can
//! forward neither. The core accepts each connection and passes it to the relay process, which
//! copies the bytes to an IPv4 address: that of a container, or the same port on 127.0.0.1, where
//! the kernel balances the connection like any other.

mod acceptor;
pub mod relay;

use crate::error::SandboxError;
use crate::namespace;
use crate::operations::{PortPut, PortRemove, Protocol};
use crate::port::Port;
use crate::port_run::BatchResult;
use crate::ports::{PortSnapshot, Ports, reservation_error};
use crate::reservation;
use crate::uplink::Host;
use acceptor::Acceptor;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4};

/// Returns whether the proxy serves the port of an operation.
pub fn is_proxied(address: Option<&str>, implied: bool) -> bool {
    implied || address.is_some_and(|text| text.parse() == Ok(Ipv6Addr::LOCALHOST))
}

/// The proxied ports. A new core has none until the daemon publishes them again.
#[derive(Default)]
pub struct ProxiedPorts {
    ports: BTreeMap<u16, ProxiedPort>,
    /// Started for the first port.
    acceptor: Option<Acceptor>,
}

struct ProxiedPort {
    address: Ipv6Addr,
    target: SocketAddrV4,
    implied: bool,
}

impl ProxiedPorts {
    /// Sends each port's new connections to its target.
    pub fn put(&mut self, host: &Host, requested: &[&PortPut], ipv4: &Ports) -> BatchResult {
        if requested.is_empty() {
            return Ok(Vec::new());
        }
        // The acceptor's thread and the relay process inherit the namespace.
        let put_all = || {
            Ok(requested
                .iter()
                .map(|put| self.put_one(put, ipv4))
                .collect())
        };
        Ok(namespace::inside(&host.namespace, put_all)?)
    }

    fn put_one(&mut self, requested: &PortPut, ipv4: &Ports) -> Result<(), SandboxError> {
        let number = requested.port;
        let port = Port::read(requested.protocol, number, requested.address.as_deref())?;
        let address = port.address.unwrap_or(Ipv6Addr::UNSPECIFIED);
        let implied = requested.implied;
        let is_reachable = requested.direct || implied;
        let (Protocol::Tcp, true, [target]) = (port.protocol, is_reachable, &requested.targets[..])
        else {
            return Err(SandboxError::Invalid(format!(
                "port {port} must be a TCP port of one container whose network has a bridge on the host; publish it on 127.0.0.1 instead"
            )));
        };
        let target = target.read::<Ipv4Addr>()?;
        let acceptor = match &mut self.acceptor {
            Some(acceptor) => acceptor,
            empty => empty.insert(Acceptor::start()?),
        };
        if let Some(existing) = self.ports.get(&number) {
            if existing.address != address {
                return Err(SandboxError::Conflict(format!(
                    "port {port} is taken: it is already published on {}",
                    existing.address
                )));
            }
            acceptor.set_target(number, target);
        } else {
            let wildcard = ipv4.wildcard(Protocol::Tcp, number);
            if implied && wildcard.is_none() {
                // A listener would keep the port on all addresses from being reserved later.
                return Err(SandboxError::Conflict(format!(
                    "port {port} waits for the same port on all addresses"
                )));
            }
            match reservation::listen_on_ipv6(address, number, wildcard) {
                Ok(listener) => acceptor.add(number, listener, target)?,
                // A port on all addresses also works on a host without IPv6.
                Err(error) if implied && reservation::lacks_ipv6(&error) => {}
                Err(error) => return Err(reservation_error::<Ipv6Addr>(port, error)),
            }
        }
        let proxied = ProxiedPort {
            address,
            target,
            implied,
        };
        self.ports.insert(number, proxied);
        Ok(())
    }

    /// Closes the ports. Their established connections continue.
    pub fn remove(&mut self, requested: &[&PortRemove]) -> Vec<Result<(), SandboxError>> {
        let remove_one = |removal: &&PortRemove| {
            let address = removal
                .address
                .as_deref()
                .and_then(|text| text.parse().ok());
            if removal.protocol == Protocol::Tcp
                && self.ports.get(&removal.port).map(|port| port.address) == address
                && self.ports.remove(&removal.port).is_some()
                && let Some(acceptor) = &self.acceptor
            {
                acceptor.remove(removal.port);
            }
            Ok(())
        };
        requested.iter().map(remove_one).collect()
    }

    /// Returns all ports in sorted order.
    pub fn all(&self) -> impl Iterator<Item = PortSnapshot> {
        self.ports.iter().map(|(number, port)| PortSnapshot {
            protocol: Protocol::Tcp,
            port: *number,
            address: Some(port.address.into()),
            targets: vec![SocketAddr::from(port.target).into()],
            keeps_client: false,
            implied: port.implied,
        })
    }
}
