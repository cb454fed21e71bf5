//! Applies operations in order, going on after a failure, and reads everything back.

use crate::encryption::{Encryption, EncryptionSnapshot, Wanted};
use crate::error::SandboxError;
use crate::ipv6;
use crate::link::Vxlan;
use crate::macvlan;
use crate::named_netns::{self, NamedNetns};
use crate::namespace;
use crate::operations::{EndpointIpv6, Operation};
use crate::peer_run;
use crate::port::Port;
use crate::ports::{PortSnapshot, Ports, Publication};
use crate::ports_ipv6::{PortOfIpv6, PortsOfIpv6};
use crate::sandbox::{self, Endpoint};
use crate::sandboxes::Sandboxes;
use crate::services;
use crate::services_ipv6;
use crate::snapshot::{self, Snapshot};
use crate::stale::Stale;
use crate::types::{self, Cidr};
use crate::uplink::{self, Host, Uplink};
use crate::vni;
use serde::Deserialize;
use serde_json::Value;
use shoal_protocol::Failure;
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

/// Most operations in one call.
pub const OPERATIONS_MAX: usize = 100_000;
const VNI_MAX: u32 = (1 << 24) - 1;
/// Least MTU that IPv4 allows, and the most a link takes.
const MTU_RANGE: std::ops::RangeInclusive<u32> = 68..=65535;

/// The network namespace file of a container that is there.
pub type ContainerNamespace<'a> = &'a dyn Fn(&str) -> Option<PathBuf>;

/// All networks of the node.
pub struct Networks {
    sandboxes: Sandboxes,
    host: Host,
    ports: Ports,
    ports_of_ipv6: PortsOfIpv6,
    encryption: Encryption,
}

impl Networks {
    /// Adopts the sandboxes that are pinned in the directory, and the published ports. The calling thread's namespace is where tunnels end.
    pub fn new(directory: &Path) -> Result<Self, Failure> {
        let doing = || format!("preparing the sandbox directory {}", directory.display());
        let sandboxes = Sandboxes::new(directory).map_err(|error| Failure::io(doing(), &error))?;
        let mut host = Host::open()
            .map_err(|error| Failure::io("opening the host's network namespace", &error))?;
        let ports = Ports::adopt(&mut host);
        let ports_of_ipv6 = PortsOfIpv6::adopt(&mut host);
        Ok(Self {
            sandboxes,
            host,
            ports,
            ports_of_ipv6,
            encryption: Encryption::default(),
        })
    }

    /// Applies operations and tells what became of each: None is success.
    pub fn apply(
        &mut self,
        values: &[Value],
        container: ContainerNamespace<'_>,
    ) -> Vec<Option<Failure>> {
        let operations: Vec<Result<Operation, Failure>> = values.iter().map(parse).collect();
        let mut failures = Vec::with_capacity(values.len());
        let mut stale = Stale::default();
        while failures.len() < operations.len() {
            let rest = &operations[failures.len()..];
            let run: Vec<&Operation> = peer_run::front(rest);
            if run.is_empty() {
                let outcome = match &rest[0] {
                    Ok(operation) => self
                        .one(operation, container, &mut stale)
                        .map_err(|error| error.failure(operation.doing())),
                    Err(failure) => Err(failure.clone()),
                };
                failures.push(outcome.err());
            } else {
                failures.append(&mut peer_run::apply(&mut self.sandboxes, &run, &mut stale));
            }
        }
        // New targets count for new connections only, until the old ones are forgotten.
        if let (Err(failure), Some(last)) = (
            stale.forget(&mut self.host, &mut self.sandboxes),
            failures.last_mut(),
        ) {
            last.get_or_insert(failure);
        }
        failures
    }

    /// Reads every sandbox and every published port back from the kernel.
    pub fn dump(
        &mut self,
        container: ContainerNamespace<'_>,
    ) -> Result<(Vec<Snapshot>, Vec<PortSnapshot>), Failure> {
        let listing = |error: SandboxError| error.failure("listing the sandboxes");
        let ways = uplink::all(&mut self.host).map_err(|error| listing(error.into()))?;
        let names = self
            .sandboxes
            .names()
            .map_err(|error| listing(error.into()))?;
        let mut snapshots = Vec::with_capacity(names.len());
        for name in names {
            let read = match self.sandboxes.get(&name) {
                Ok(Some(sandbox)) => {
                    snapshot::read(&name, &mut self.host, &ways, sandbox, container)
                }
                Ok(None) => continue,
                Err(error) => Err(error.into()),
            };
            snapshots
                .push(read.map_err(|error| error.failure(format!("reading sandbox {name:?}")))?);
        }
        let reading = |error: SandboxError| error.failure("reading the published ports");
        let mut ports = self
            .ports
            .all(&mut self.host, &mut self.sandboxes, &ways)
            .map_err(reading)?;
        ports.extend(self.ports_of_ipv6.all(&mut self.host).map_err(reading)?);
        Ok((snapshots, ports))
    }

    /// Reads the encryption between nodes back from the kernel.
    pub fn dump_encryption(&mut self) -> Result<Option<EncryptionSnapshot>, Failure> {
        self.encryption
            .dump(&mut self.host)
            .map_err(|error| error.failure("reading the encryption between nodes"))
    }

    /// The network namespace of a sandbox.
    pub fn namespace_of(&mut self, name: &str) -> Result<OwnedFd, Failure> {
        let opened = match self.sandboxes.require(name) {
            Ok(sandbox) => sandbox.namespace.try_clone().map_err(SandboxError::from),
            Err(error) => Err(error),
        };
        opened.map_err(|error| error.failure(format!("opening sandbox {name:?}")))
    }

    fn one(
        &mut self,
        operation: &Operation,
        container: ContainerNamespace<'_>,
        stale: &mut Stale,
    ) -> Result<(), SandboxError> {
        match operation {
            Operation::PortPut { .. } | Operation::PortRemove { .. } => {
                return self.change_port(operation, stale);
            }
            Operation::EncryptionPut { .. } | Operation::EncryptionRemove {} => {
                return self.change_encryption(operation);
            }
            _ => {}
        }
        let Self {
            sandboxes,
            host,
            ports,
            encryption,
            ..
        } = self;
        let name = operation.sandbox();
        if !named_netns::is_name(name) {
            return Err(SandboxError::Invalid(format!(
                "{name:?} cannot name a sandbox (1 to {} letters, digits, `_`, `.`, `-`)",
                named_netns::NAME_BYTES_MAX
            )));
        }
        if let Operation::SandboxAdd { .. } = operation {
            return Ok(sandboxes.add(name)?);
        }
        let Some(sandbox) = sandboxes.get(name)? else {
            return match operation {
                Operation::SandboxRemove { .. } => Ok(sandboxes.remove(name)?),
                _ if operation.removes() => Ok(()),
                _ => sandboxes.require(name).map(|_| ()),
            };
        };
        match operation {
            Operation::SandboxRemove { .. } => {
                ports.lose_sandbox(host, name)?;
                macvlan::clear(host, (name, sandbox), container)?;
                sandbox::clear(sandbox)?;
                Ok(sandboxes.remove(name)?)
            }
            Operation::BridgeAdd {
                address, mac, mtu, ..
            } => {
                let gateway: Cidr = address.parse()?;
                let mac = match mac {
                    Some(mac) => mac.parse()?,
                    None => types::mac_of(gateway.address),
                };
                sandbox::add_bridge(sandbox, gateway, mac, checked_mtu(*mtu)?)
            }
            Operation::Ipv6Add { address, .. } => ipv6::add(host, name, sandbox, address.parse()?),
            Operation::VxlanAdd {
                port, encrypted, ..
            } => {
                // First, so that no packet is ever sent as it is.
                if *encrypted {
                    encryption.guard(host, *port)?;
                }
                add_vxlan(host, sandboxes, operation)
            }
            Operation::EndpointAdd { .. } => {
                let gone = add_endpoint(host, (name, sandbox), operation, container)?;
                stale.addresses(name, gone);
                Ok(())
            }
            Operation::EndpointRemove { port, .. } => {
                let port = types::interface_name(port)?;
                let gone = sandbox::remove_endpoint(sandbox, port, container)?;
                stale.addresses(name, gone);
                Ok(())
            }
            Operation::UplinkAdd {
                device,
                address,
                subnet,
                masquerade,
                routed,
                ..
            } => {
                let wanted = Uplink {
                    sandbox: name,
                    device: types::interface_name(device)?,
                    address: types::ipv4(address)?,
                    subnet: subnet.parse()?,
                    masquerade: *masquerade,
                    routed: *routed,
                };
                uplink::add(host, sandbox, wanted)
            }
            Operation::UplinkRemove { device, .. } => {
                let device = types::interface_name(device)?;
                ports.lose_sandbox(host, name)?;
                uplink::remove(host, device)
            }
            Operation::ServicePut { .. } | Operation::ServiceRemove { .. } => {
                change_service((name, sandbox), operation, stale)
            }
            Operation::SandboxAdd { .. }
            | Operation::PortPut { .. }
            | Operation::PortRemove { .. }
            | Operation::EncryptionPut { .. }
            | Operation::EncryptionRemove {}
            | Operation::FdbPut { .. }
            | Operation::FdbRemove { .. }
            | Operation::NeighbourPut { .. }
            | Operation::NeighbourRemove { .. } => {
                unreachable!("done above, or applied in a run of peers")
            }
        }
    }

    /// Changes the keys between this node and others, or ends their use.
    fn change_encryption(&mut self, operation: &Operation) -> Result<(), SandboxError> {
        let Operation::EncryptionPut {
            port,
            local,
            remotes,
            secrets,
            sending,
        } = operation
        else {
            return self.encryption.remove(&mut self.host);
        };
        let wanted = Wanted::read(*port, local, remotes, secrets, *sending)?;
        self.encryption.put(&mut self.host, wanted)
    }

    /// Publishes a port, or ends that.
    fn change_port(
        &mut self,
        operation: &Operation,
        stale: &mut Stale,
    ) -> Result<(), SandboxError> {
        let Self {
            sandboxes,
            host,
            ports,
            ports_of_ipv6,
            ..
        } = self;
        match operation {
            Operation::PortPut {
                protocol,
                port,
                address: Some(address),
                targets,
                ..
            } if address.contains(':') => {
                let held = ports.has_all(*protocol, *port);
                let port = PortOfIpv6::read(*protocol, *port, address)?;
                ports_of_ipv6.put(host, port, targets, held)
            }
            Operation::PortRemove {
                protocol,
                port,
                address: Some(address),
            } if address.contains(':') => {
                let port = PortOfIpv6::read(*protocol, *port, address)?;
                ports_of_ipv6.remove(host, port)
            }
            Operation::PortPut {
                protocol,
                port,
                address,
                sandbox,
                targets,
                keeps_client,
            } => {
                let port = Port::read(*protocol, *port, address.as_deref())?;
                let wanted = Publication {
                    port,
                    sandbox: sandbox.as_deref(),
                    targets,
                    keeps_client: *keeps_client,
                };
                ports.put(host, sandboxes, wanted, stale)
            }
            Operation::PortRemove {
                protocol,
                port,
                address,
            } => {
                let port = Port::read(*protocol, *port, address.as_deref())?;
                ports.remove(host, sandboxes, port, stale)
            }
            _ => unreachable!("only published ports come here"),
        }
    }
}

/// Adds the device that leads to the other nodes.
fn add_vxlan(
    host: &mut Host,
    sandboxes: &mut Sandboxes,
    operation: &Operation,
) -> Result<(), SandboxError> {
    let Operation::VxlanAdd {
        sandbox,
        vni,
        local,
        port,
        mtu,
        ..
    } = operation
    else {
        unreachable!("only new devices come here")
    };
    if *vni == 0 || *vni > VNI_MAX || *port == 0 {
        return Err(SandboxError::Invalid(format!(
            "VNI {vni} or port {port} is out of range (1 to {VNI_MAX}, 1 to 65535)"
        )));
    }
    let wanted = Vxlan {
        vni: *vni,
        local: types::ipv4(local)?,
        port: *port,
    };
    vni::add_vxlan(host, sandboxes, sandbox, wanted, checked_mtu(*mtu)?)
}

/// Gives a container its interface in a sandbox. Gives the addresses of containers that were found to be gone.
fn add_endpoint(
    host: &mut Host,
    sandbox: (&str, &mut NamedNetns),
    operation: &Operation,
    container: ContainerNamespace<'_>,
) -> Result<Vec<Ipv4Addr>, SandboxError> {
    let Operation::EndpointAdd {
        port,
        container_id,
        name: interface,
        address,
        mac,
        mtu,
        gateway,
        isolated,
        ipv6,
        macvlan,
        ..
    } = operation
    else {
        unreachable!("only new endpoints come here")
    };
    let ipv6 = match ipv6 {
        Some(EndpointIpv6 { address, gateway }) => Some((
            address.parse()?,
            gateway.as_deref().map(types::ipv6).transpose()?,
        )),
        None => None,
    };
    let endpoint = Endpoint {
        port: types::interface_name(port)?,
        name: types::interface_name(interface)?,
        address: address.parse()?,
        mac: mac.parse()?,
        mtu: checked_mtu(*mtu)?,
        gateway: gateway.as_deref().map(types::ipv4).transpose()?,
        isolated: *isolated,
        ipv6,
    };
    let missing = || {
        SandboxError::Missing(format!(
            "container {container_id} has no network namespace (it is not created, or it ended)"
        ))
    };
    let path = container(container_id).ok_or_else(missing)?;
    let namespace = match namespace::open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(missing()),
        other => other?,
    };
    match macvlan {
        Some(macvlan) => {
            let container = (container_id.as_str(), &namespace);
            macvlan::add_endpoint(host, sandbox, container, &endpoint, macvlan)
        }
        None => sandbox::add_endpoint(sandbox.1, &namespace, &endpoint),
    }
}

/// Sends a virtual address to other backends, or to none.
fn change_service(
    (name, sandbox): (&str, &mut NamedNetns),
    operation: &Operation,
    stale: &mut Stale,
) -> Result<(), SandboxError> {
    match operation {
        Operation::ServicePut {
            address, backends, ..
        } if address.contains(':') => {
            let backends = backends
                .iter()
                .map(|text| types::ipv6(text))
                .collect::<Result<Vec<_>, _>>()?;
            services_ipv6::put(sandbox, types::ipv6(address)?, &backends)
        }
        Operation::ServiceRemove { address, .. } if address.contains(':') => {
            services_ipv6::remove(sandbox, types::ipv6(address)?)
        }
        Operation::ServicePut {
            address, backends, ..
        } => {
            let address = types::ipv4(address)?;
            let backends = backends
                .iter()
                .map(|text| types::ipv4(text))
                .collect::<Result<Vec<_>, _>>()?;
            services::put(sandbox, address, &backends)?;
            stale.service(name, address, &backends);
            Ok(())
        }
        Operation::ServiceRemove { address, .. } => {
            services::remove(sandbox, types::ipv4(address)?)
        }
        _ => unreachable!("only services come here"),
    }
}

fn parse(value: &Value) -> Result<Operation, Failure> {
    Operation::deserialize(value).map_err(|error| {
        let kind = value
            .get("op")
            .and_then(Value::as_str)
            .unwrap_or("without an `op`");
        Failure::invalid(
            format!("reading a network operation {kind}"),
            error.to_string(),
        )
    })
}

fn checked_mtu(mtu: u32) -> Result<u32, String> {
    if MTU_RANGE.contains(&mtu) {
        Ok(mtu)
    } else {
        Err(format!(
            "MTU {mtu} is out of range ({} to {})",
            MTU_RANGE.start(),
            MTU_RANGE.end()
        ))
    }
}
