//! The node's WireGuard interface, which carries the traffic between the nodes of a swarm with the
//! mesh. The daemon decides on peers and paths. This module keeps no state of its own, so the mesh
//! outlives the core.

mod filter;
mod interface;
mod kernel;
mod pings;
mod userspace;
mod wireguard;

use crate::error::SandboxError;
use crate::link::{self, Link};
use crate::netfilter::Filter;
use crate::netlink::socket::NetlinkSocket;
use filter::Detour;
use pings::{Ping, Pings, Reply};
use serde::{Deserialize, Serialize};
use std::io;
use std::net::Ipv4Addr;
use wireguard::{Change, Key, PeerChange, PeerState};

pub use filter::TABLE;

/// The prefix of the interface's name. The rest is unique to the node, because wireguard-go names its
/// socket after the interface, in a directory that network namespaces share.
pub const DEVICE_PREFIX: &str = "wg-shoal-";

/// The settings of the interface and its packet filter.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Settings {
    device: String,
    private_key: Key,
    /// The UDP port of WireGuard, and the TCP port that other nodes may connect to.
    port: u16,
    mtu: u32,
    /// The largest packet that all paths carry.
    path_mtu: u32,
    /// The node's address in the first /20 of the mesh's /16.
    address: Ipv4Addr,
    /// The node's address in the /20 of each relay.
    relay_addresses: Vec<Ipv4Addr>,
    is_relay: bool,
    vxlan_ports: Vec<u16>,
    /// If true, VXLAN packets outside the mesh are dropped.
    is_exclusive: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Update {
    device: String,
    peers: Vec<PeerChange>,
    /// All detours, or `None` to keep them.
    detours: Option<Vec<Detour>>,
    pings: Vec<Ping>,
}

#[derive(Deserialize)]
pub struct Read {
    device: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct State {
    is_kernel: bool,
    /// False if another program has removed the interface's address or rules, or has set it down.
    is_intact: bool,
    peers: Vec<PeerState>,
    detours: Vec<Detour>,
    /// The replies to pings since the previous call.
    replies: Vec<Reply>,
}

/// The sockets with which the mesh is configured, in the namespace of the thread that opened them.
pub struct Mesh {
    links: NetlinkSocket,
    filter: Filter,
    pings: Option<Pings>,
}

impl Mesh {
    pub fn open() -> io::Result<Self> {
        Ok(Self {
            links: NetlinkSocket::open()?,
            filter: Filter::open_table(TABLE),
            pings: None,
        })
    }

    /// Creates or updates the interface. The rules come first, so that it is never unfiltered.
    pub fn put(&mut self, settings: &Settings) -> Result<(), SandboxError> {
        let name = checked_name(&settings.device)?;
        filter::put(&mut self.filter, settings)?;
        self.remove_links(Some(name))?;
        let link = interface::find_or_create(&mut self.links, name, settings.port)?;
        let identity = Some((&settings.private_key, settings.port));
        let change = Change {
            identity,
            peers: &[],
        };
        wireguard::change(&link, &change)
            .and_then(|()| interface::configure(&mut self.links, &link, settings))
            .map_err(|error| interface::explain_port(error, settings.port))
    }

    /// Returns `None` if the interface does not exist.
    pub fn read(&mut self, Read { device }: &Read) -> Result<Option<State>, SandboxError> {
        let Some(link) = link::find(&mut self.links, checked_name(device)?)? else {
            return Ok(None);
        };
        let has_address = !link::addresses::<Ipv4Addr>(&mut self.links, link.index)?.is_empty();
        Ok(Some(State {
            is_kernel: wireguard::is_kernel(&link),
            is_intact: link.up && has_address && filter::is_present(&mut self.filter)?,
            peers: wireguard::peers(&link)?,
            detours: filter::detours(&mut self.filter)?,
            replies: self.pings.as_ref().map(Pings::receive).unwrap_or_default(),
        }))
    }

    pub fn update(&mut self, update: &Update) -> Result<(), SandboxError> {
        if !update.peers.is_empty() {
            let link = link::require(&mut self.links, checked_name(&update.device)?)?;
            let change = Change {
                identity: None,
                peers: &update.peers,
            };
            wireguard::change(&link, &change)?;
        }
        if let Some(detours) = &update.detours {
            filter::set_detours(&mut self.filter, detours)?;
        }
        let pings = match &self.pings {
            Some(pings) => pings,
            None => self.pings.insert(Pings::open()?),
        };
        pings.send(&update.pings);
        Ok(())
    }

    /// Removes the interface and its rules. wireguard-go exits when its interface is removed.
    pub fn remove(&mut self) -> Result<(), SandboxError> {
        self.pings = None;
        self.remove_links(None)?;
        Ok(filter::remove(&mut self.filter)?)
    }

    fn remove_links(&mut self, except: Option<&str>) -> Result<(), SandboxError> {
        for link in link::all(&mut self.links)? {
            if is_mesh_link(&link) && Some(link.name.as_str()) != except {
                link::remove(&mut self.links, link.index)?;
            }
        }
        Ok(())
    }
}

pub fn is_mesh_link(link: &Link) -> bool {
    link.name.starts_with(DEVICE_PREFIX) && ["wireguard", "tun"].contains(&link.kind.as_str())
}

fn checked_name(device: &str) -> Result<&str, String> {
    let is_valid = |rest: &str| {
        device.len() < libc::IFNAMSIZ && rest.bytes().all(|byte| byte.is_ascii_alphanumeric())
    };
    match device.strip_prefix(DEVICE_PREFIX) {
        Some(rest) if is_valid(rest) => Ok(device),
        _ => Err(format!("{device:?} is not the name of a mesh interface")),
    }
}
