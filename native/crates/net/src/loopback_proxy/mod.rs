//! TCP ports that are published on `[::1]`. The kernel cannot forward them, because a packet with
//! the source address `::1` cannot leave the loopback interface. The core accepts each connection
//! and passes it to the relay process, which copies the bytes to the container's IPv4 address.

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

/// Returns whether an operation's host address is `::1`.
pub fn is_loopback(address: Option<&str>) -> bool {
    address.is_some_and(|text| text.parse() == Ok(Ipv6Addr::LOCALHOST))
}

/// The ports on `[::1]`. A new core has none until the daemon publishes them again.
#[derive(Default)]
pub struct LoopbackPorts {
    targets: BTreeMap<u16, SocketAddrV4>,
    /// Started for the first port.
    acceptor: Option<Acceptor>,
}

impl LoopbackPorts {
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
        let (Protocol::Tcp, true, [target]) =
            (port.protocol, requested.direct, &requested.targets[..])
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
        if self.targets.contains_key(&number) {
            acceptor.set_target(number, target);
        } else {
            let wildcard = ipv4.wildcard(Protocol::Tcp, number);
            if requested.implied && wildcard.is_none() {
                // A listener would keep the port on all addresses from being reserved later.
                return Err(SandboxError::Conflict(format!(
                    "port {port} waits for the same port on all addresses"
                )));
            }
            match reservation::listen_on_ipv6_loopback(number, wildcard) {
                Ok(listener) => acceptor.add(number, listener, target)?,
                // A port on all addresses also works on a host without IPv6.
                Err(error) if requested.implied && reservation::lacks_ipv6(&error) => {}
                Err(error) => return Err(reservation_error::<Ipv6Addr>(port, error)),
            }
        }
        self.targets.insert(number, target);
        Ok(())
    }

    /// Closes the ports. Their established connections continue.
    pub fn remove(&mut self, requested: &[&PortRemove]) -> Vec<Result<(), SandboxError>> {
        let remove_one = |removal: &&PortRemove| {
            if removal.protocol == Protocol::Tcp
                && self.targets.remove(&removal.port).is_some()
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
        self.targets.iter().map(|(port, target)| PortSnapshot {
            protocol: Protocol::Tcp,
            port: *port,
            address: Some(Ipv6Addr::LOCALHOST.into()),
            targets: vec![SocketAddr::from(*target).into()],
            keeps_client: false,
        })
    }
}
