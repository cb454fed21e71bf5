//! Network operations as they come in frames (NetworkOp of src/wire/native.ts).

use crate::macvlan::Macvlan;
use serde::{Deserialize, Serialize};
use std::fmt;

/// One step; all are idempotent.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(
    tag = "op",
    rename_all = "kebab-case",
    rename_all_fields = "camelCase",
    deny_unknown_fields
)]
pub enum Operation {
    SandboxAdd {
        sandbox: String,
    },
    SandboxRemove {
        sandbox: String,
    },
    BridgeAdd {
        sandbox: String,
        address: String,
        /// None: the MAC that stands for the address.
        mac: Option<String>,
        mtu: u32,
    },
    /// The bridge's IPv6 address, once its bridge and its uplink are there.
    Ipv6Add {
        sandbox: String,
        address: String,
    },
    UplinkAdd {
        sandbox: String,
        device: String,
        address: String,
        subnet: String,
        masquerade: bool,
        /// Containers leave this machine with their own addresses.
        #[serde(default)]
        routed: bool,
    },
    UplinkRemove {
        sandbox: String,
        device: String,
    },
    ServicePut {
        sandbox: String,
        address: String,
        backends: Vec<String>,
    },
    ServiceRemove {
        sandbox: String,
        address: String,
    },
    PortPut {
        protocol: Protocol,
        port: u16,
        /// None: every address of this machine.
        address: Option<String>,
        /// None: told from the targets' addresses.
        sandbox: Option<String>,
        targets: Vec<Target>,
        /// The targets see the client's address also where it is masqueraded otherwise.
        #[serde(default)]
        keeps_client: bool,
    },
    PortRemove {
        protocol: Protocol,
        port: u16,
        address: Option<String>,
    },
    VxlanAdd {
        sandbox: String,
        vni: u32,
        local: String,
        port: u16,
        mtu: u32,
        /// Packets to the port leave and arrive encrypted, or not at all.
        #[serde(default)]
        encrypted: bool,
    },
    /// The keys for encrypted networks, for all nodes that this one has such a network in common with.
    EncryptionPut {
        port: u16,
        local: String,
        remotes: Vec<String>,
        secrets: Vec<EncryptionSecret>,
        sending: u32,
    },
    /// No network here is encrypted any more.
    EncryptionRemove {},
    EndpointAdd {
        sandbox: String,
        port: String,
        container_id: String,
        name: String,
        address: String,
        mac: String,
        mtu: u32,
        gateway: Option<String>,
        #[serde(default)]
        isolated: bool,
        /// None: it has no IPv6.
        #[serde(default)]
        ipv6: Option<EndpointIpv6>,
        /// None: its other end is a port of the sandbox's bridge.
        #[serde(default)]
        macvlan: Option<Macvlan>,
    },
    EndpointRemove {
        sandbox: String,
        port: String,
    },
    FdbPut {
        sandbox: String,
        mac: String,
        remote: String,
    },
    FdbRemove {
        sandbox: String,
        mac: String,
        remote: String,
    },
    NeighbourPut {
        sandbox: String,
        address: String,
        mac: String,
    },
    NeighbourRemove {
        sandbox: String,
        address: String,
    },
}

/// Protocol of a published port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    Tcp,
    Udp,
    Sctp,
}

impl Protocol {
    const ALL: [Self; 3] = [Self::Tcp, Self::Udp, Self::Sctp];

    /// Its number in IP packets.
    pub fn number(self) -> u8 {
        match self {
            Self::Tcp => 6,
            Self::Udp => 17,
            Self::Sctp => 132,
        }
    }

    pub fn of_number(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|known| known.number() == number)
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::Sctp => "sctp",
        })
    }
}

/// A container's IPv6 on a network.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EndpointIpv6 {
    /// With its prefix length.
    pub address: String,
    pub gateway: Option<String>,
}

/// A secret that keys are derived from.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EncryptionSecret {
    pub number: u32,
    /// 64 hexadecimal digits. They are never printed.
    pub secret: String,
}

impl fmt::Debug for EncryptionSecret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "EncryptionSecret({})", self.number)
    }
}

/// Where a published port leads.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Target {
    pub address: String,
    pub port: u16,
}

impl Operation {
    /// The sandbox that it is about; empty when it is about this machine.
    pub fn sandbox(&self) -> &str {
        match self {
            Self::PortPut { .. }
            | Self::PortRemove { .. }
            | Self::EncryptionPut { .. }
            | Self::EncryptionRemove {} => "",
            Self::SandboxAdd { sandbox }
            | Self::SandboxRemove { sandbox }
            | Self::BridgeAdd { sandbox, .. }
            | Self::Ipv6Add { sandbox, .. }
            | Self::UplinkAdd { sandbox, .. }
            | Self::UplinkRemove { sandbox, .. }
            | Self::ServicePut { sandbox, .. }
            | Self::ServiceRemove { sandbox, .. }
            | Self::VxlanAdd { sandbox, .. }
            | Self::EndpointAdd { sandbox, .. }
            | Self::EndpointRemove { sandbox, .. }
            | Self::FdbPut { sandbox, .. }
            | Self::FdbRemove { sandbox, .. }
            | Self::NeighbourPut { sandbox, .. }
            | Self::NeighbourRemove { sandbox, .. } => sandbox,
        }
    }

    /// Whether it takes something away, so that a sandbox that is gone makes it done.
    pub fn removes(&self) -> bool {
        matches!(
            self,
            Self::SandboxRemove { .. }
                | Self::EndpointRemove { .. }
                | Self::FdbRemove { .. }
                | Self::NeighbourRemove { .. }
                | Self::UplinkRemove { .. }
                | Self::ServiceRemove { .. }
                | Self::PortRemove { .. }
        )
    }

    /// The operation and its value, for failures.
    pub fn doing(&self) -> String {
        match self {
            Self::SandboxAdd { sandbox } => format!("adding sandbox {sandbox:?}"),
            Self::SandboxRemove { sandbox } => format!("removing sandbox {sandbox:?}"),
            Self::Ipv6Add { sandbox, address } => {
                format!("giving the bridge of sandbox {sandbox:?} the address {address}")
            }
            Self::BridgeAdd {
                sandbox, address, ..
            } => format!("adding the bridge with {address} to sandbox {sandbox:?}"),
            Self::UplinkAdd {
                sandbox,
                device,
                subnet,
                ..
            } => {
                format!("connecting sandbox {sandbox:?} ({subnet}) with this machine by {device:?}")
            }
            Self::UplinkRemove { sandbox, device } => {
                format!("removing the link {device:?} between this machine and sandbox {sandbox:?}")
            }
            Self::ServicePut {
                sandbox,
                address,
                backends,
            } => format!(
                "giving {address} in sandbox {sandbox:?} {} backends",
                backends.len()
            ),
            Self::ServiceRemove { sandbox, address } => {
                format!("removing {address} from sandbox {sandbox:?}")
            }
            Self::PortPut {
                protocol,
                port,
                address,
                ..
            } => format!(
                "publishing port {}{port}/{protocol}",
                before_port(address.as_deref())
            ),
            Self::PortRemove {
                protocol,
                port,
                address,
            } => {
                format!(
                    "no longer publishing port {}{port}/{protocol}",
                    before_port(address.as_deref())
                )
            }
            Self::VxlanAdd {
                sandbox,
                vni,
                local,
                port,
                ..
            } => format!(
                "adding the VXLAN device of VNI {vni} ({local} port {port}) to sandbox {sandbox:?}"
            ),
            Self::EncryptionPut {
                local,
                remotes,
                secrets,
                sending,
                ..
            } => format!(
                "encrypting between {local} and {} nodes with secret {sending} of {}",
                remotes.len(),
                secrets.len()
            ),
            Self::EncryptionRemove {} => "ending the encryption between nodes".into(),
            Self::EndpointAdd {
                sandbox,
                port,
                container_id,
                name,
                address,
                ..
            } => {
                format!(
                    "joining container {container_id} as {name} with {address} to sandbox {sandbox:?} by port {port:?}"
                )
            }
            Self::EndpointRemove { sandbox, port } => {
                format!("removing port {port:?} of sandbox {sandbox:?}")
            }
            Self::FdbPut {
                sandbox,
                mac,
                remote,
            } => format!("forwarding {mac} to {remote} in sandbox {sandbox:?}"),
            Self::FdbRemove {
                sandbox,
                mac,
                remote,
            } => format!("no longer forwarding {mac} to {remote} in sandbox {sandbox:?}"),
            Self::NeighbourPut {
                sandbox,
                address,
                mac,
            } => format!("answering that {address} is {mac} in sandbox {sandbox:?}"),
            Self::NeighbourRemove { sandbox, address } => {
                format!("no longer answering for {address} in sandbox {sandbox:?}")
            }
        }
    }
}

fn before_port(address: Option<&str>) -> String {
    address.map(|text| format!("{text}:")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn frames_become_operations() {
        let value = json!({"op": "endpoint-add", "sandbox": "s", "port": "p", "containerId": "c", "name": "eth0", "address": "10.0.1.2/24", "mac": "02:42:0a:00:01:02", "mtu": 1450, "gateway": null});
        let operation = Operation::deserialize(&value).unwrap();
        assert_eq!(operation.sandbox(), "s");
        assert!(!operation.removes());
        assert!(matches!(
            operation,
            Operation::EndpointAdd { mtu: 1450, .. }
        ));
        for bad in [
            json!({"op": "bridge-add", "sandbox": "s"}),
            json!({"op": "no-such", "sandbox": "s"}),
            json!({"sandbox": "s"}),
            json!({"op": "vxlan-add", "sandbox": "s", "vni": -1, "local": "", "port": 1, "mtu": 1}),
        ] {
            assert!(Operation::deserialize(&bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn every_operation_of_the_shared_fixture_is_read() {
        let text = include_str!("../../../testdata/requests.json");
        let frames: Vec<serde_json::Value> = serde_json::from_str(text).expect("fixture");
        let frame = frames
            .iter()
            .find(|frame| frame["call"] == "network")
            .expect("frame");
        let operations = frame["ops"].as_array().expect("ops");
        assert_eq!(operations.len(), 19, "one of each kind");
        for operation in operations {
            let read = Operation::deserialize(operation);
            assert!(read.is_ok(), "{operation}: {read:?}");
        }
    }
}
