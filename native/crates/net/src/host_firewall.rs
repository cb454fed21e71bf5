//! Observes the firewall of the host's network namespace, so that the daemon runs `iptables` only after a change.

use crate::external_bridge::{PORT_GROUP, filter::records};
use crate::host_filter::{DEVICE_PREFIX, GROUP};
use crate::link::{self, Link};
use crate::mesh;
use crate::netfilter::Filter;
use crate::netfilter::constants as nf;
use crate::netfilter::transaction::TABLE;
use crate::netlink::attributes::Attributes;
use crate::netlink::constants as nl;
use crate::netlink::message::Message;
use crate::netlink::socket::{NetlinkError, NetlinkSocket};
use crate::types::Address;
use rustix::net::{self, AddressFamily, SocketFlags, SocketType};
use serde::Serialize;
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::os::fd::AsRawFd;
use std::{fs, io};

const NFNLGRP_NFTABLES: u32 = 7;
const NFT_MSG_GETCHAIN: u16 = 4;
const NFT_MSG_NEWGEN: u16 = 15;
/// Every nf_tables object names its table in this attribute.
const NFTA_TABLE: u16 = 1;
const NF_INET_LOCAL_IN: u32 = 1;
const NF_INET_FORWARD: u32 = 2;
/// `IPT_SO_GET_INFO` and `IP6T_SO_GET_INFO`, and the size of their `struct ipt_getinfo`.
const SO_GET_INFO: i32 = 64;
const INFO_BYTES: usize = 84;

/// The changes since the previous call.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Changes {
    /// Another program changed Shoal's nftables table.
    pub own_table: bool,
    /// Other rules changed, or the set of other programs' bridges changed.
    pub host: bool,
    /// Notifications were lost, so anything may have changed.
    pub overflow: bool,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct State {
    /// Shoal's interfaces, without bridge ports.
    pub interfaces: BTreeSet<String>,
    pub foreign_bridges: BTreeSet<String>,
    /// The tables of other programs that have an input or forward chain, as `FAMILY NAME`.
    pub tables: BTreeSet<String>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub external_endpoints: BTreeSet<ExternalEndpoint>,
}

/// The address of a container on one of the operator's bridges.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct ExternalEndpoint {
    bridge: String,
    address: String,
}

pub struct HostFirewall {
    links: NetlinkSocket,
    /// The sockets for requests and for notifications. None if the kernel has no nfnetlink.
    netfilter: Option<(NetlinkSocket, NetlinkSocket)>,
    /// The netlink port from which the core changes its own table.
    own_port: Option<u32>,
    /// The legacy iptables tables and the bridges of other programs, as of the previous call. They
    /// are polled because they produce no nf_tables notifications.
    last_polled: ([Option<[u8; INFO_BYTES]>; 2], BTreeSet<String>),
}

impl HostFirewall {
    /// Observes the calling thread's namespace. Later calls must come from the same namespace.
    pub fn open(own_port: Option<u32>) -> io::Result<Self> {
        let sockets = || {
            let notifications = NetlinkSocket::open_netfilter()?;
            notifications.subscribe(NFNLGRP_NFTABLES)?;
            io::Result::Ok((NetlinkSocket::open_netfilter()?, notifications))
        };
        Ok(Self {
            links: NetlinkSocket::open()?,
            netfilter: sockets().ok(),
            own_port,
            last_polled: Default::default(),
        })
    }

    pub fn changes(&mut self) -> Result<Changes, NetlinkError> {
        let last_polled = (legacy_tables(), self.foreign_bridges()?);
        let mut changes = Changes {
            host: last_polled != self.last_polled,
            ..Changes::default()
        };
        self.last_polled = last_polled;
        let Some((_, notifications)) = &mut self.netfilter else {
            return Ok(changes);
        };
        changes.overflow = notifications.drain(|kind, port, body| {
            let kind = kind & 0xff;
            if kind == NFT_MSG_NEWGEN || Some(port) == self.own_port {
                return;
            }
            let table = body.get(4..).map(Attributes::new);
            if table.and_then(|attributes| attributes.string(NFTA_TABLE)) == Some(TABLE) {
                changes.own_table = true;
            } else if !matches!(kind, nf::NFT_MSG_NEWSETELEM | nf::NFT_MSG_DELSETELEM) {
                // Ignore changes to set elements. Programs such as fail2ban make them constantly,
                // and they never remove a rule.
                changes.host = true;
            }
        })?;
        Ok(changes)
    }

    pub fn state(&mut self) -> Result<State, NetlinkError> {
        let links = link::all(&mut self.links)?;
        let mut external_endpoints = BTreeSet::new();
        if links.iter().any(|link| link.group == PORT_GROUP) {
            let mut filter = Filter::open();
            external_endpoints.extend(read_endpoints::<Ipv4Addr>(&mut filter)?);
            external_endpoints.extend(read_endpoints::<Ipv6Addr>(&mut filter)?);
        }
        Ok(State {
            external_endpoints,
            interfaces: links
                .into_iter()
                .filter(|link| is_shoal_link(link) && link.master.is_none())
                .map(|link| link.name)
                .collect(),
            foreign_bridges: self.foreign_bridges()?,
            tables: self.filtering_tables()?,
        })
    }

    fn foreign_bridges(&mut self) -> Result<BTreeSet<String>, NetlinkError> {
        // The kernel filters the dump, so its cost does not grow with the number of containers.
        let request = link::message(nl::RTM_GETLINK, 0).nest(nl::IFLA_LINKINFO, |info| {
            info.string(nl::IFLA_INFO_KIND, "bridge")
        });
        let links = self.links.dump(&request, link::parse)?.into_iter();
        Ok(links
            .filter(|link| link.kind == "bridge" && !is_shoal_link(link))
            .map(|link| link.name)
            .collect())
    }

    fn filtering_tables(&mut self) -> Result<BTreeSet<String>, NetlinkError> {
        let Some((socket, _)) = &mut self.netfilter else {
            return Ok(BTreeSet::new());
        };
        let request = Message::netfilter(nf::SUBSYSTEM_NFTABLES, NFT_MSG_GETCHAIN, 0, 0);
        match socket.dump(&request, filtering_table) {
            // The kernel has no nf_tables.
            Err(error) if error.has_errno(libc::EINVAL) => Ok(BTreeSet::new()),
            tables => Ok(tables?.into_iter().collect()),
        }
    }
}

fn read_endpoints<A: Address>(filter: &mut Filter) -> Result<Vec<ExternalEndpoint>, NetlinkError> {
    let records = records::<A>(filter)?.into_iter();
    Ok(records
        .map(|(address, record)| ExternalEndpoint {
            bridge: record.bridge,
            address: address.to_string(),
        })
        .collect())
}

fn is_shoal_link(link: &Link) -> bool {
    link.group == GROUP
        || mesh::is_mesh_link(link)
        || (link.kind == "veth" && link.name.starts_with(DEVICE_PREFIX) && link.alias.is_some())
}

/// Returns the table of a chain if it belongs to another program and the chain is at the input or forward hook.
fn filtering_table(chain: &[u8]) -> Option<String> {
    let family = match i32::from(*chain.first()?) {
        libc::NFPROTO_INET => "inet",
        libc::NFPROTO_IPV4 => "ip",
        libc::NFPROTO_IPV6 => "ip6",
        _ => return None,
    };
    let attributes = Attributes::new(chain.get(4..)?);
    let hook = attributes.nest(nf::NFTA_CHAIN_HOOK)?;
    let hook = u32::from_be(hook.u32(nf::NFTA_HOOK_HOOKNUM)?);
    let table = attributes.string(NFTA_TABLE)?;
    (![TABLE, mesh::TABLE].contains(&table) && matches!(hook, NF_INET_LOCAL_IN | NF_INET_FORWARD))
        .then(|| format!("{family} {table}"))
}

/// Returns the sizes and chain offsets of the legacy filter tables for IPv4 and IPv6.
fn legacy_tables() -> [Option<[u8; INFO_BYTES]>; 2] {
    [
        ("ip", AddressFamily::INET, libc::IPPROTO_IP),
        ("ip6", AddressFamily::INET6, libc::IPPROTO_IPV6),
    ]
    .map(|(prefix, family, level)| {
        // Querying a table that does not exist would create it.
        let names = fs::read_to_string(format!("/proc/thread-self/net/{prefix}_tables_names"));
        names.ok()?.lines().find(|name| *name == "filter")?;
        let raw = Some(net::ipproto::RAW);
        let socket = net::socket_with(family, SocketType::RAW, SocketFlags::CLOEXEC, raw).ok()?;
        let mut info = [0; INFO_BYTES];
        info[..6].copy_from_slice(b"filter");
        let mut length = INFO_BYTES as libc::socklen_t;
        let (fd, value) = (socket.as_raw_fd(), info.as_mut_ptr().cast());
        // SAFETY: the buffer outlives the call, and `length` is its size.
        let result = unsafe { libc::getsockopt(fd, level, SO_GET_INFO, value, &raw mut length) };
        (result == 0).then_some(info)
    })
}
