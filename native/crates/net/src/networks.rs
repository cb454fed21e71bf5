//! Applies network operations in order, continuing after failures, and reads the resulting state
//! from the kernel.

use crate::encryption::{DesiredEncryption, Encryption, EncryptionSnapshot};
use crate::error::SandboxError;
use crate::external_bridge::{self, snapshot::ExternalBridge};
use crate::host_bridge::{self, HostBridgeSnapshot};
use crate::ipv6;
use crate::link::{self, BRIDGE, Vxlan};
use crate::macvlan;
use crate::mtu;
use crate::named_netns::{self, NamedNetns};
use crate::namespace::{self, ContainerNamespace};
use crate::operations::{EndpointAdd, EndpointIpv6, Operation, VxlanAdd};
use crate::peer_run;
use crate::policy::{self, source_guard, tunnel_guard};
use crate::port_run::{self, PortBatch};
use crate::ports::{PortSnapshot, Ports};
use crate::ports_ipv6::Ipv6Ports;
use crate::sandbox;
use crate::sandboxes::Sandboxes;
use crate::services;
use crate::snapshot::{self, Snapshot};
use crate::stale::StaleFlows;
use crate::types::{self, Address, Cidr, checked_mtu};
use crate::uplink::{self, Host};
use crate::userland_proxy::ProxiedPorts;
use crate::veth::Endpoint;
use crate::vni;
use serde::Deserialize;
use serde_json::Value;
use shoal_protocol::Failure;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::OwnedFd;
use std::path::Path;

/// The maximum number of operations in one call.
pub const OPERATIONS_MAX: usize = 100_000;
const VNI_MAX: u32 = (1 << 24) - 1;

/// All networks of the node.
pub struct Networks {
    sandboxes: Sandboxes,
    host: Host,
    ports: Ports,
    ipv6_ports: Ipv6Ports,
    proxied_ports: ProxiedPorts,
    encryption: Encryption,
}

impl Networks {
    /// Adopts the sandboxes pinned in `directory` and the published ports. Tunnels terminate in the
    /// calling thread's namespace.
    pub fn new(directory: &Path) -> Result<Self, Failure> {
        let operation = || format!("preparing the sandbox directory {}", directory.display());
        let mut sandboxes =
            Sandboxes::new(directory).map_err(|error| Failure::io(operation(), &error))?;
        let mut host = Host::open(directory)
            .map_err(|error| Failure::io("opening the host's network namespace", &error))?;
        let ports = Ports::adopt(&mut host);
        let ipv6_ports = Ipv6Ports::adopt(&mut host);
        if let Err(error) = remove_overlay_routes(&mut host, &mut sandboxes) {
            let failure = error.failure("removing the host's routes to overlay networks");
            eprintln!("shoal-core: {}: {}", failure.operation, failure.message);
        }
        Ok(Self {
            sandboxes,
            host,
            ports,
            ipv6_ports,
            proxied_ports: ProxiedPorts::default(),
            encryption: Encryption::default(),
        })
    }

    /// Applies operations and returns one result for each, where `None` means success.
    pub fn apply(
        &mut self,
        values: &[Value],
        container: ContainerNamespace<'_>,
    ) -> Vec<Option<Failure>> {
        let operations: Vec<Result<Operation, Failure>> = values.iter().map(parse).collect();
        let mut failures = Vec::with_capacity(values.len());
        let mut stale = StaleFlows::default();
        while failures.len() < operations.len() {
            let rest = &operations[failures.len()..];
            let peer_batch: Vec<&Operation> = peer_run::leading_batch(rest);
            let ports = port_run::leading_batch(rest);
            if !ports.is_empty() {
                let mut batch = PortBatch {
                    host: &mut self.host,
                    sandboxes: &mut self.sandboxes,
                    ipv4: &mut self.ports,
                    ipv6: &mut self.ipv6_ports,
                    proxied: &mut self.proxied_ports,
                    stale: &mut stale,
                };
                failures.append(&mut batch.apply(&ports));
            } else if peer_batch.is_empty() {
                let outcome = match &rest[0] {
                    Ok(operation) => self
                        .apply_one(operation, container, &mut stale)
                        .map_err(|error| error.failure(operation.describe())),
                    Err(failure) => Err(failure.clone()),
                };
                failures.push(outcome.err());
            } else {
                failures.append(&mut peer_run::apply(
                    &mut self.sandboxes,
                    &peer_batch,
                    &mut stale,
                ));
            }
        }
        // Existing connections keep their old targets until their conntrack entries are deleted.
        if let (Err(failure), Some(last)) = (
            stale.delete_flows(&mut self.host, &mut self.sandboxes),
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
        let list_error = |error: SandboxError| error.failure("listing the sandboxes");
        let uplinks = uplink::all(&mut self.host).map_err(|error| list_error(error.into()))?;
        let names = self
            .sandboxes
            .names()
            .map_err(|error| list_error(error.into()))?;
        let mut snapshots = Vec::with_capacity(names.len());
        for name in names {
            let read = match self.sandboxes.get(&name) {
                Ok(Some(sandbox)) => {
                    snapshot::read(&name, &mut self.host, &uplinks, sandbox, container)
                }
                Ok(None) => continue,
                Err(error) => Err(error.into()),
            };
            snapshots
                .push(read.map_err(|error| error.failure(format!("reading sandbox {name:?}")))?);
        }
        let read_error = |error: SandboxError| error.failure("reading the published ports");
        let mut ports = self
            .ports
            .all(&mut self.host, &mut self.sandboxes, &uplinks)
            .map_err(read_error)?;
        ports.extend(self.ipv6_ports.all(&mut self.host).map_err(read_error)?);
        ports.extend(self.proxied_ports.all());
        Ok((snapshots, ports))
    }

    /// Reads the bridges on the host back from the kernel.
    pub fn dump_bridges(&mut self) -> Result<Vec<HostBridgeSnapshot>, Failure> {
        let to_failure = |error: SandboxError| error.failure("reading the host's bridges");
        let mut bridges =
            host_bridge::all(&mut self.host).map_err(|error| to_failure(error.into()))?;
        bridges.extend(external_bridge::snapshot::in_use(&mut self.host).map_err(to_failure)?);
        Ok(bridges)
    }

    /// Lists the bridges that Shoal did not create.
    pub fn dump_external_bridges(&mut self) -> Result<Vec<ExternalBridge>, Failure> {
        external_bridge::snapshot::available(&mut self.host)
            .map_err(|error| error.failure("reading the bridges of other programs"))
    }

    /// Reads the encryption between nodes back from the kernel.
    pub fn dump_encryption(&mut self) -> Result<Option<EncryptionSnapshot>, Failure> {
        self.encryption
            .dump(&mut self.host)
            .map_err(|error| error.failure("reading the encryption between nodes"))
    }

    /// Returns whether the kernel may hold rules of a network policy.
    pub fn has_policy(&mut self) -> Result<bool, Failure> {
        tunnel_guard::is_present(&mut self.host.filter)
            .map_err(|error| SandboxError::from(error).failure("reading the network policy"))
    }

    /// Returns the netlink port from which the host's table is changed.
    pub fn filter_port(&mut self) -> Option<u32> {
        self.host.filter.socket().ok()?.port().ok()
    }

    pub fn sandboxes(&mut self) -> &mut Sandboxes {
        &mut self.sandboxes
    }

    /// Returns a descriptor for the network namespace of a sandbox.
    pub fn sandbox_namespace(&mut self, name: &str) -> Result<OwnedFd, Failure> {
        let opened = match self.sandboxes.require(name) {
            Ok(sandbox) => sandbox.namespace.try_clone().map_err(SandboxError::from),
            Err(error) => Err(error),
        };
        opened.map_err(|error| error.failure(format!("opening sandbox {name:?}")))
    }

    fn apply_one(
        &mut self,
        operation: &Operation,
        container: ContainerNamespace<'_>,
        stale: &mut StaleFlows,
    ) -> Result<(), SandboxError> {
        let host = &mut self.host;
        match operation {
            Operation::EncryptionPut(put) => {
                self.encryption.put(host, DesiredEncryption::read(put)?)
            }
            Operation::EncryptionRemove {} => self.encryption.remove(host),
            Operation::PolicyPut {
                container_id,
                interfaces,
            } => policy::container::put(container_id, interfaces, container),
            Operation::TunnelGuardPut { port } => Ok(tunnel_guard::put(&mut host.filter, *port)?),
            Operation::HostBridgeAdd(add) => host_bridge::add(host, add),
            Operation::HostBridgeRemove { device } => host_bridge::remove(host, device),
            Operation::HostEndpointAdd(add) => {
                let (endpoint, namespace) = read_endpoint(add, container)?;
                if host_bridge::add_endpoint(host, &add.sandbox, &namespace, &endpoint)? {
                    let ipv6 = endpoint.ipv6.map(|(cidr, _)| cidr.address.into());
                    stale.host_addresses(ipv6.into_iter().chain([endpoint.address.address.into()]));
                }
                Ok(())
            }
            Operation::HostEndpointRemove { bridge, port } => {
                host_bridge::remove_endpoint(host, bridge, port)
            }
            _ => self.apply_in_sandbox(operation, container, stale),
        }
    }

    fn apply_in_sandbox(
        &mut self,
        operation: &Operation,
        container: ContainerNamespace<'_>,
        stale: &mut StaleFlows,
    ) -> Result<(), SandboxError> {
        let (host, sandboxes, ports) = (&mut self.host, &mut self.sandboxes, &mut self.ports);
        let name = operation.sandbox();
        if !named_netns::is_valid_name(name) {
            return Err(SandboxError::Invalid(format!(
                "{name:?} is not a valid sandbox name (1 to {} letters, digits, `_`, `.`, `-`)",
                named_netns::NAME_BYTES_MAX
            )));
        }
        if let Operation::SandboxAdd { .. } = operation {
            return Ok(sandboxes.add(name)?);
        }
        let Some(sandbox) = sandboxes.get(name)? else {
            return match operation {
                Operation::SandboxRemove { .. } => Ok(sandboxes.remove(name)?),
                _ if operation.is_removal() => Ok(()),
                _ => sandboxes.require(name).map(|_| ()),
            };
        };
        match operation {
            Operation::SandboxRemove { .. } => {
                ports.detach_sandbox(host, name)?;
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
                    None => types::derive_mac(gateway.address),
                };
                sandbox::add_bridge(sandbox, gateway, mac, checked_mtu(*mtu)?)
            }
            Operation::Ipv6Add { address, .. } => ipv6::add(host, name, sandbox, address.parse()?),
            Operation::MtuSet { mtu, ports, .. } => {
                mtu::set(sandbox, checked_mtu(*mtu)?, ports, container)
            }
            Operation::VxlanAdd(add) => {
                // Require encryption before creating the device, so that no packet is ever sent in
                // plaintext.
                if add.encrypted {
                    self.encryption.require_encryption(host, add.port)?;
                }
                add_vxlan(host, sandboxes, add)
            }
            Operation::EndpointAdd(add) => {
                let stale_addresses = add_endpoint(host, (name, sandbox), add, container)?;
                stale.addresses(name, stale_addresses);
                Ok(())
            }
            Operation::EndpointRemove { port, .. } => {
                let port = types::interface_name(port)?;
                if !sandbox::remove_port(sandbox, port)?
                    && link::find(&mut sandbox.socket, BRIDGE)?.is_none()
                {
                    macvlan::remove_endpoints(sandbox, container, |candidate| candidate == port)?;
                }
                let stale_addresses = services::remove_container(&mut sandbox.filter, port)?;
                stale.addresses(name, stale_addresses);
                Ok(())
            }
            Operation::SourceGuardPut { ports, .. } => {
                source_guard::put(&mut sandbox.filter, ports.as_deref())
            }
            Operation::UplinkAdd(add) => uplink::add(host, sandbox, add),
            Operation::UplinkRemove { device, .. } => {
                let device = types::interface_name(device)?;
                ports.detach_sandbox(host, name)?;
                uplink::remove(host, device)
            }
            Operation::ServicePut {
                address, backends, ..
            } => {
                if address.contains(':') {
                    let backends = Ipv6Addr::read_all(backends)?;
                    return services::put(sandbox, Ipv6Addr::read(address)?, &backends);
                }
                let (address, backends) = (Ipv4Addr::read(address)?, Ipv4Addr::read_all(backends)?);
                services::put(sandbox, address, &backends)?;
                stale.service(name, address, &backends);
                Ok(())
            }
            Operation::ServiceRemove { address, .. } => match types::address(address)? {
                IpAddr::V4(address) => services::remove(sandbox, address),
                IpAddr::V6(address) => services::remove(sandbox, address),
            },
            _ => unreachable!("handled above, or applied in a batch of peers or ports"),
        }
    }
}

fn remove_overlay_routes(host: &mut Host, sandboxes: &mut Sandboxes) -> Result<(), SandboxError> {
    for host_uplink in uplink::all(host)? {
        if let Some(sandbox) = sandboxes.get(&host_uplink.sandbox)? {
            uplink::remove_overlay_route(host, &host_uplink, sandbox)?;
        }
    }
    Ok(())
}

/// Adds the VXLAN device that connects a sandbox to the other nodes.
fn add_vxlan(
    host: &mut Host,
    sandboxes: &mut Sandboxes,
    add: &VxlanAdd,
) -> Result<(), SandboxError> {
    let VxlanAdd { vni, port, mtu, .. } = *add;
    if vni == 0 || vni > VNI_MAX || port == 0 {
        return Err(SandboxError::Invalid(format!(
            "VNI {vni} or port {port} is out of range (1 to {VNI_MAX}, 1 to 65535)"
        )));
    }
    let local = Ipv4Addr::read(&add.local)?;
    let config = Vxlan { vni, local, port };
    // A small overlay network works with the default table, so a failure does not stop the operation.
    if let Err(error) =
        crate::namespace::inside(&host.namespace, crate::neighbour_table::raise_thresholds)
    {
        eprintln!(
            "shoal-core: failed to raise the net.ipv4.neigh.default.gc_thresh* sysctls: {error}; large overlay networks may drop packets"
        );
    }
    vni::add_vxlan(host, sandboxes, &add.sandbox, config, checked_mtu(mtu)?)
}

/// Connects a container to a sandbox. Returns the addresses whose tracked connections are stale.
fn add_endpoint(
    host: &mut Host,
    sandbox: (&str, &mut NamedNetns),
    add: &EndpointAdd,
    container: ContainerNamespace<'_>,
) -> Result<Vec<IpAddr>, SandboxError> {
    let (endpoint, namespace) = read_endpoint(add, container)?;
    match &add.macvlan {
        Some(macvlan) => {
            let container = (add.container_id.as_str(), &namespace);
            let replaced = macvlan::add_endpoint(host, sandbox, container, &endpoint, macvlan)?;
            Ok(replaced.into_iter().map(IpAddr::from).collect())
        }
        None => sandbox::add_endpoint(sandbox.1, &namespace, &endpoint),
    }
}

/// Validates an endpoint, and opens the network namespace of its container.
fn read_endpoint<'a>(
    add: &'a EndpointAdd,
    container: ContainerNamespace<'_>,
) -> Result<(Endpoint<'a>, OwnedFd), SandboxError> {
    let container_id = &add.container_id;
    let ipv6 = match &add.ipv6 {
        Some(EndpointIpv6 { address, gateway }) => Some((
            address.parse()?,
            gateway.as_deref().map(Ipv6Addr::read).transpose()?,
        )),
        None => None,
    };
    let link_local = add.link_local.iter().map(|text| text.parse());
    let endpoint = Endpoint {
        port: types::interface_name(&add.port)?,
        name: types::interface_name(&add.name)?,
        address: add.address.parse()?,
        mac: add.mac.parse()?,
        mtu: checked_mtu(add.mtu)?,
        gateway: add.gateway.as_deref().map(Ipv4Addr::read).transpose()?,
        isolated: add.isolated,
        ipv6,
        link_local: link_local.collect::<Result<_, _>>()?,
        sysctls: add
            .sysctls
            .iter()
            .map(|text| text.parse())
            .collect::<Result<_, _>>()?,
    };
    let missing = || {
        SandboxError::Missing(format!(
            "container {container_id} has no network namespace (it has not been created, or has exited)"
        ))
    };
    let path = container(container_id).ok_or_else(missing)?;
    let namespace = match namespace::open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(missing()),
        other => other?,
    };
    Ok((endpoint, namespace))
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
