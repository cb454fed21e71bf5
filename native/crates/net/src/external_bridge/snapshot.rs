//! Reads the state of external bridges from the kernel.

use super::{bridge_of_port, clean_up, filter, has_other_ports, is_external};
use crate::error::SandboxError;
use crate::host_bridge::{HostBridgeSettings, HostBridgeSnapshot};
use crate::host_filter;
use crate::link::{self, Link};
use crate::types::{Address, Cidr};
use crate::uplink::Host;
use serde::Serialize;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr};

/// A bridge that Shoal did not create (`NativeExternalBridge` in src/wire/native-network.ts).
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ExternalBridge {
    device: String,
    mtu: u32,
    addresses: Vec<String>,
    has_other_ports: bool,
}

/// Lists the bridges that Shoal did not create, whether or not a network uses them.
pub fn available(host: &mut Host) -> Result<Vec<ExternalBridge>, SandboxError> {
    let links = link::all(&mut host.socket)?;
    if !links.iter().any(is_external) {
        return Ok(Vec::new());
    }
    let ipv4 = link::addresses_by_link::<Ipv4Addr>(&mut host.socket)?;
    let ipv6 = link::addresses_by_link::<Ipv6Addr>(&mut host.socket)?;
    let describe = |bridge: &Link| ExternalBridge {
        device: bridge.name.clone(),
        mtu: bridge.mtu,
        addresses: [addresses_of(bridge, &ipv4), addresses_of(bridge, &ipv6)].concat(),
        has_other_ports: has_other_ports(&links, bridge),
    };
    Ok(links
        .iter()
        .filter(|link| is_external(link))
        .map(describe)
        .collect())
}

fn addresses_of<A: Address>(bridge: &Link, all: &[(u32, Cidr<A>)]) -> Vec<String> {
    let own = all.iter().filter(|(index, _)| *index == bridge.index);
    own.map(|(_, cidr)| cidr.to_string()).collect()
}

/// Lists the external bridges that this core uses, after it has cleaned up behind exited
/// containers. A bridge has no settings if one of its ports needs repair.
pub fn in_use(host: &mut Host) -> Result<Vec<HostBridgeSnapshot>, SandboxError> {
    let links = link::all(&mut host.socket)?;
    let devices = host.external_bridges.keys().cloned();
    let mut bridges: BTreeMap<String, Vec<&Link>> =
        devices.map(|device| (device, Vec::new())).collect();
    for port in &links {
        if let Some(device) = bridge_of_port(host, port) {
            bridges.entry(device.to_owned()).or_default().push(port);
        }
    }
    if bridges.is_empty() && !links.iter().any(is_external) {
        return Ok(Vec::new());
    }
    clean_up(host)?;
    let filtered = filter::filtered_ports::<Ipv4Addr>(&mut host.filter)?;
    let filtered_ipv6 = filter::filtered_ports::<Ipv6Addr>(&mut host.filter)?;
    let has_table = host_filter::is_present::<Ipv4Addr>(&mut host.filter)?;
    let has_ipv6_table = host_filter::is_present::<Ipv6Addr>(&mut host.filter)?;
    let read_settings = |device: &str, ports: &[&Link]| {
        let network = host.external_bridges.get(device)?;
        if !has_table || (network.ipv6.is_some() && !has_ipv6_table) {
            return None;
        }
        let bridge = links
            .iter()
            .find(|link| link.name == device && link.up && is_external(link))?;
        let is_intact = |port: &&Link| {
            port.up
                && port.master == Some(bridge.index)
                && port.mtu == bridge.mtu
                && filtered.contains(&port.name)
                && (network.ipv6.is_none() || !filtered_ipv6.is_empty())
        };
        ports.iter().all(is_intact).then(|| HostBridgeSettings {
            address: network.address.clone(),
            ipv6: network.ipv6.clone(),
            mtu: network.mtu,
            mode: network.mode,
            isolated: network.isolated,
            inhibit_ipv4: network.inhibit_ipv4,
        })
    };
    let read = |(device, ports): (String, Vec<&Link>)| HostBridgeSnapshot {
        settings: read_settings(&device, &ports),
        ports: ports.iter().map(|port| port.name.clone()).collect(),
        external: true,
        device,
    };
    Ok(bridges.into_iter().map(read).collect())
}
