//! Reads the state of a sandbox from the kernel, in the same terms as the operations
//! (`NativeSandbox` in src/wire/native.ts).

use crate::error::SandboxError;
use crate::ipv6;
use crate::link::{self, BRIDGE, Link, VXLAN};
use crate::macvlan;
use crate::named_netns::NamedNetns;
use crate::namespace::ContainerNamespace;
use crate::peers;
use crate::services::{self, ServiceSnapshot};
use crate::uplink::{self, Host, HostUplink, UplinkSnapshot};
use serde::Serialize;
use std::net::{Ipv4Addr, Ipv6Addr};

/// The state of one sandbox. A device that is down, or a VXLAN device that is not attached to the
/// bridge, is reported as absent, so that the daemon adds it again and thereby repairs it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Snapshot {
    pub sandbox: String,
    pub bridge: Option<BridgeSnapshot>,
    pub vxlan: Option<VxlanSnapshot>,
    pub ports: Vec<String>,
    pub fdb: Vec<FdbEntry>,
    pub neighbours: Vec<Neighbour>,
    pub uplink: Option<UplinkSnapshot>,
    pub services: Vec<ServiceSnapshot>,
    /// The bridge's IPv6 address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ipv6: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct BridgeSnapshot {
    pub address: String,
    pub mtu: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct VxlanSnapshot {
    pub vni: u32,
    pub local: String,
    pub port: u16,
    pub mtu: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct FdbEntry {
    pub mac: String,
    pub remote: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Neighbour {
    pub address: String,
    pub mac: String,
}

/// Reads the state of a sandbox from the kernel.
pub fn read(
    name: &str,
    host: &mut Host,
    uplinks: &[HostUplink],
    sandbox: &mut NamedNetns,
    container: ContainerNamespace<'_>,
) -> Result<Snapshot, SandboxError> {
    let links = link::all(&mut sandbox.socket)?;
    let find_link = |link_name: &str| links.iter().find(|link| link.name == link_name);
    let mut snapshot = Snapshot {
        sandbox: name.to_owned(),
        uplink: uplink::read(uplinks, name, sandbox)?,
        ..Snapshot::default()
    };
    let Some(bridge) = find_link(BRIDGE) else {
        snapshot.ports = macvlan::ports(sandbox, container)?;
        return Ok(snapshot);
    };
    let socket = &mut sandbox.socket;
    let ipv4_addresses = link::addresses::<Ipv4Addr>(socket, bridge.index)?;
    let ipv6_addresses = link::addresses::<Ipv6Addr>(socket, bridge.index)?;
    let device = snapshot.uplink.as_ref().map(|uplink| &*uplink.device);
    snapshot.ipv6 = ipv6::read(host, device, &ipv6_addresses)?.map(|address| address.to_string());
    let filter = &mut sandbox.filter;
    snapshot.services = services::all(filter, &ipv4_addresses)?;
    snapshot
        .services
        .extend(services::all(filter, &ipv6_addresses)?);
    let on_bridge = |link: &Link| link.up && link.master == Some(bridge.index);
    if let Some(address) = ipv4_addresses
        .iter()
        .find(|cidr| !cidr.is_single() && bridge.up)
    {
        snapshot.bridge = Some(BridgeSnapshot {
            address: address.to_string(),
            mtu: bridge.mtu,
        });
    }
    snapshot.ports = links
        .iter()
        .filter(|link| link.kind == "veth" && on_bridge(link))
        .map(|link| link.name.clone())
        .collect();
    snapshot.ports.sort();
    if let Some(device) = find_link(VXLAN) {
        if let Some(vxlan) = device.vxlan.filter(|_| on_bridge(device)) {
            snapshot.vxlan = Some(VxlanSnapshot {
                vni: vxlan.vni,
                local: vxlan.local.to_string(),
                port: vxlan.port,
                mtu: device.mtu,
            });
        }
        snapshot.fdb = peers::fdb_entries(socket, device.index)?
            .into_iter()
            .map(|(mac, remote)| FdbEntry {
                mac: mac.to_string(),
                remote: remote.to_string(),
            })
            .collect();
        snapshot.neighbours = peers::neighbours(socket, device.index)?
            .into_iter()
            .map(|(address, mac)| Neighbour {
                address: address.to_string(),
                mac: mac.to_string(),
            })
            .collect();
    }
    Ok(snapshot)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_serializes_like_the_shared_fixture() {
        let text = include_str!("../../../testdata/replies.json");
        let frames: Vec<serde_json::Value> = serde_json::from_str(text).expect("fixture");
        let frame = frames
            .iter()
            .find(|frame| !frame["value"]["sandboxes"].is_null())
            .expect("frame");
        let (mac, remote) = ("02:42:0a:00:01:06".to_owned(), "192.168.0.3".to_owned());
        let full = Snapshot {
            sandbox: "n1".into(),
            bridge: Some(BridgeSnapshot {
                address: "10.0.1.1/24".into(),
                mtu: 1450,
            }),
            vxlan: Some(VxlanSnapshot {
                vni: 4097,
                local: "192.168.0.2".into(),
                port: 4789,
                mtu: 1450,
            }),
            ports: vec!["v1".into()],
            fdb: vec![FdbEntry {
                mac: mac.clone(),
                remote,
            }],
            neighbours: vec![Neighbour {
                address: "10.0.1.6".into(),
                mac,
            }],
            uplink: Some(UplinkSnapshot {
                device: "shoal001001".into(),
                address: "169.254.128.1".into(),
                subnet: "10.0.1.0/24".into(),
                masquerade: true,
                routed: false,
                bridge: None,
            }),
            services: vec![ServiceSnapshot {
                address: "10.0.1.9".into(),
                backends: vec!["10.0.1.5".into(), "10.0.1.6".into()],
            }],
            ipv6: Some("fd00::1/64".into()),
        };
        let empty = Snapshot {
            sandbox: "n2".into(),
            bridge: None,
            vxlan: None,
            ports: vec![],
            fdb: vec![],
            neighbours: vec![],
            uplink: None,
            services: vec![],
            ipv6: None,
        };
        let written = serde_json::to_value([full, empty]).expect("plain data");
        assert_eq!(written, frame["value"]["sandboxes"]);
    }
}
