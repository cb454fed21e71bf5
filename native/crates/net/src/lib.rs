//! The node's networks: bridges on the host, sandboxes of bridge, VXLAN and veth, and the resolver that containers ask at 127.0.0.11.

pub mod encryption;
mod error;
pub mod host_bridge;
pub mod host_filter;
mod host_firewall;
pub mod interface;
pub mod ipv6;
pub mod link;
pub mod macvlan;
mod mtu;
pub mod named_netns;
pub mod namespace;
mod neighbour_table;
pub mod netfilter;
pub mod netlink;
pub mod networks;
pub mod operations;
pub mod peer_run;
pub mod peers;
mod port;
mod port_run;
pub mod ports;
pub mod ports_ipv6;
pub mod probe;
pub mod reservation;
pub mod resolver;
pub mod route;
pub mod sandbox;
pub mod sandboxes;
pub mod services;
pub mod settings;
pub mod snapshot;
pub mod stale;
pub mod types;
pub mod uplink;
pub mod veth;
pub mod vni;

use error::SandboxError;
use host_firewall::HostFirewall;
use networks::{Networks, OPERATIONS_MAX};
use probe::Probe;
use resolver::Resolver;
use serde::Deserialize;
use serde_json::{Value, json};
use shoal_protocol::{Failure, FailureCode};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

/// Tells where a container's network namespace is (`/proc/PID/ns/net`); None when it has none.
pub type ContainerNetns = Box<dyn Fn(&str) -> Option<PathBuf> + Send + Sync>;

/// Where things are.
pub struct NetConfig {
    /// Holds one pin per sandbox; becomes a mount point of its own.
    pub netns_dir: PathBuf,
    /// Holds the resolver's tables, so that a restarted core answers at once.
    pub state_dir: PathBuf,
    pub container_netns: ContainerNetns,
}

/// The networks of one node. Calls may come from any thread.
pub struct NetHandler {
    networks: Mutex<Networks>,
    firewall: Mutex<HostFirewall>,
    resolver: Resolver,
    container_netns: Arc<ContainerNetns>,
}

impl NetHandler {
    /// Adopts the sandboxes and resolver tables that an earlier core left, and answers DNS from then on.
    /// The calling thread must be in the host's network namespace: tunnels end there, and names are asked from there.
    pub fn new(config: NetConfig) -> Result<Self, Failure> {
        let container_netns = Arc::new(config.container_netns);
        let mut networks = Networks::new(&config.netns_dir)?;
        let firewall = HostFirewall::open(networks.filter_port())
            .map_err(|error| Failure::io("observing the host's firewall", &error))?;
        let resolver = Resolver::new(&config.state_dir, Arc::clone(&container_netns))?;
        Ok(Self {
            networks: Mutex::new(networks),
            firewall: Mutex::new(firewall),
            resolver,
            container_netns,
        })
    }

    /// Applies `{ops}` in order, going on after failures; answers `{failures}`, one for each, null for success.
    pub fn network(&self, body: &Value) -> Result<Value, Failure> {
        let doing = "applying network operations";
        let operations = body
            .get("ops")
            .and_then(Value::as_array)
            .ok_or_else(|| Failure::invalid(doing, "`ops` is missing or is no list"))?;
        if operations.len() > OPERATIONS_MAX {
            let message = format!(
                "{} operations are over the limit of {OPERATIONS_MAX} in one call; send them in several",
                operations.len()
            );
            return Err(Failure::new(FailureCode::Invalid, doing, message));
        }
        // A panic in another call leaves the kernel as the authority: every operation looks before it acts.
        let mut networks = self.networks.lock().unwrap_or_else(PoisonError::into_inner);
        let failures = networks.apply(operations, &|id| (self.container_netns)(id));
        Ok(json!({ "failures": failures }))
    }

    /// Reads all networks back from the kernel: `{sandboxes, bridges, ports}`.
    pub fn network_dump(&self) -> Result<Value, Failure> {
        let mut networks = self.networks.lock().unwrap_or_else(PoisonError::into_inner);
        let (sandboxes, ports) = networks.dump(&|id| (self.container_netns)(id))?;
        let mut answer =
            json!({ "sandboxes": sandboxes, "bridges": networks.dump_bridges()?, "ports": ports });
        if let Some(encryption) = networks.dump_encryption()? {
            answer["encryption"] = json!(encryption);
        }
        Ok(answer)
    }

    /// Tells what this machine's kernel can do for networks: `{encryption}`, null or why it cannot encrypt.
    pub fn network_features(&self) -> Value {
        json!({ "encryption": encryption::problem() })
    }

    /// Returns what other programs have changed in the host's firewall since the previous call.
    pub fn firewall_changes(&self) -> Result<Value, Failure> {
        let mut firewall = self.firewall.lock().unwrap_or_else(PoisonError::into_inner);
        let changes = firewall.changes().map_err(SandboxError::from);
        Ok(json!(changes.map_err(|error| {
            error.failure("reading the changes of the host's firewall")
        })?))
    }

    /// Returns the host's interfaces and nftables tables that matter for its firewall.
    pub fn firewall_state(&self) -> Result<Value, Failure> {
        let mut firewall = self.firewall.lock().unwrap_or_else(PoisonError::into_inner);
        let state = firewall.state().map_err(SandboxError::from);
        Ok(json!(state.map_err(|error| error.failure(
            "reading the host's interfaces and nftables tables"
        ))?))
    }

    /// Pings `{targets}` out of a sandbox or of this machine, and answers `{answered}`, true or false for each.
    pub fn network_probe(&self, body: &Value) -> Result<Value, Failure> {
        let doing = "pinging";
        let invalid = |why: String| Failure::invalid(doing, why);
        let probe = Probe::deserialize(body).map_err(|error| invalid(error.to_string()))?;
        let timeout = probe.timeout().map_err(invalid)?;
        let namespace = match &probe.sandbox {
            Some(name) => {
                // Let go before the packets are waited for.
                let mut networks = self.networks.lock().unwrap_or_else(PoisonError::into_inner);
                Some(networks.namespace_of(name)?)
            }
            None => None,
        };
        let answered = probe::ping(namespace.as_ref(), &probe.targets, timeout)
            .map_err(|error| Failure::io(doing, &error))?;
        Ok(json!({ "answered": answered }))
    }

    /// Applies `{zones, clients, removeZones, removeClients}`: upserts, then removals.
    pub fn resolver(&self, body: &Value) -> Result<Value, Failure> {
        self.resolver.update(body)?;
        Ok(json!({}))
    }

    /// A container's namespace is there: when it is a client, its resolver listens from now on. A failure to listen is told by the
    /// next `resolver` call that names the client, and tried again by it.
    pub fn container_started(&self, id: &str) {
        self.resolver.container_started(id);
    }

    /// A container is gone: its sockets are closed and it is forgotten as a client.
    pub fn container_removed(&self, id: &str) {
        self.resolver.container_removed(id);
    }
}
