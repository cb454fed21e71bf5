//! Interfaces of containers that stand beside one of this machine's own, each with a MAC address of its own on the wire.
//!
//! The kernel makes such an interface in the container's namespace and leaves nothing here, so the sandbox's packet filter remembers who has one.

use crate::error::SandboxError;
use crate::link::{self, BRIDGE, Link, require};
use crate::named_netns::NamedNetns;
use crate::namespace;
use crate::netfilter::read;
use crate::netfilter::transaction::{Data, Element};
use crate::netlink::constants as nl;
use crate::netlink::message::{Message, link_fixed};
use crate::netlink::socket::NetlinkSocket;
use crate::networks::ContainerNamespace;
use crate::sandbox::{self, Endpoint};
use crate::services::{self, CONTAINERS};
use crate::uplink::Host;
use serde::Deserialize;
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd, OwnedFd};

const KIND: &str = "macvlan";
const VLAN: &str = "vlan";
/// Parent for a network without one on this machine: a veth pair whose other end is unused, as the kernel wants some parent.
const OWN_PARENT: &str = "parent0";
const OWN_PARENT_END: &str = "parent1";
/// VLAN devices that we made have this text on them, and then the sandboxes that use them.
const MARK: &str = "shoal";
const VLAN_ID_MAX: u16 = 4094;

/// Ways between the macvlan interfaces of one parent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// None.
    Private,
    /// A switch outside, which has to send frames back.
    Vepa,
    Bridge,
    /// One interface only, which has the parent to itself.
    Passthru,
}

impl Mode {
    /// Its number in linux/if_link.h.
    fn number(self) -> u32 {
        match self {
            Self::Private => 1,
            Self::Vepa => 2,
            Self::Bridge => 4,
            Self::Passthru => 8,
        }
    }
}

/// Parent and mode of the macvlan interfaces of one network.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Macvlan {
    /// An interface of this machine. None: the network reaches nobody else.
    pub parent: Option<String>,
    pub mode: Mode,
}

/// Gives a container its interface. Gives the addresses of containers that were found to be gone.
pub fn add_endpoint(
    host: &mut Host,
    (name, sandbox): (&str, &mut NamedNetns),
    (container_id, container): (&str, &OwnedFd),
    endpoint: &Endpoint<'_>,
    wanted: &Macvlan,
) -> Result<Vec<Ipv4Addr>, SandboxError> {
    services::prepare(sandbox)?;
    let parent = match &wanted.parent {
        Some(parent) => parent_on_host(host, name, parent)?,
        None => own_parent(&mut sandbox.socket)?,
    };
    let mut inner = namespace::inside(container, NetlinkSocket::open)?;
    match link::find(&mut inner, endpoint.name)? {
        Some(there) if there.kind == KIND => {}
        Some(_) => {
            return Err(SandboxError::Conflict(format!(
                "the container already has another interface named {}; remove that endpoint first",
                endpoint.name
            )));
        }
        None => {
            let from = match wanted.parent {
                Some(_) => &mut host.socket,
                None => &mut sandbox.socket,
            };
            from.request(&interface(container, endpoint, parent.index, wanted.mode))?;
        }
    }
    let end = require(&mut inner, endpoint.name)?;
    // In mode passthru the kernel gives it the parent's.
    if end.mac != Some(endpoint.mac) {
        inner.request(&link::change(end.index).attribute(nl::IFLA_ADDRESS, &endpoint.mac.0))?;
    }
    let mtu = endpoint.mtu.min(parent.mtu);
    sandbox::address_interface(container, &mut inner, endpoint, mtu)?;
    remember(sandbox, container_id, endpoint)
}

/// Takes a container's interface away, where the container is still there.
pub fn remove_endpoint(
    sandbox: &mut NamedNetns,
    port: &str,
    container: ContainerNamespace<'_>,
) -> Result<(), SandboxError> {
    remove_where(sandbox, container, |known| known == port)
}

/// A sandbox ends: its containers lose their interfaces, and VLAN devices that were made for it alone go.
pub fn clear(
    host: &mut Host,
    (name, sandbox): (&str, &mut NamedNetns),
    container: ContainerNamespace<'_>,
) -> Result<(), SandboxError> {
    if link::find(&mut sandbox.socket, BRIDGE)?.is_some() {
        return Ok(());
    }
    remove_where(sandbox, container, |_| true)?;
    for link in link::all(&mut host.socket)? {
        let Some(mut users) = users_of(&link) else {
            continue;
        };
        let before = users.len();
        users.retain(|user| user != name);
        if users.is_empty() {
            link::remove(&mut host.socket, link.index)?;
        } else if users.len() < before {
            mark(host, link.index, &users)?;
        }
    }
    Ok(())
}

fn remove_where(
    sandbox: &mut NamedNetns,
    container: ContainerNamespace<'_>,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<(), SandboxError> {
    for (port, id, name) in remembered(sandbox)? {
        if is_wanted(&port)
            && let Some((mut inner, found)) = interface_of(container, &id, &name)?
        {
            link::remove(&mut inner, found.index)?;
        }
    }
    Ok(())
}

/// The ports whose containers have their interface.
pub fn ports(
    sandbox: &mut NamedNetns,
    container: ContainerNamespace<'_>,
) -> Result<Vec<String>, SandboxError> {
    let mut found = Vec::new();
    for (port, id, name) in remembered(sandbox)? {
        if interface_of(container, &id, &name)?.is_some_and(|(_, link)| link.up) {
            found.push(port);
        }
    }
    found.sort();
    Ok(found)
}

/// An interface of this machine, or the VLAN device `eth0.50` that its name stands for, made on `eth0`.
fn parent_on_host(host: &mut Host, sandbox: &str, name: &str) -> Result<Link, SandboxError> {
    if let Some(found) = link::find(&mut host.socket, name)? {
        if let Some(mut users) = users_of(&found)
            && !users.iter().any(|user| user == sandbox)
        {
            users.push(sandbox.to_owned());
            mark(host, found.index, &users)?;
        }
        return Ok(found);
    }
    let missing = |what: &str| {
        SandboxError::Missing(format!(
            "the requested parent interface {what} was not found on this machine"
        ))
    };
    let (below, id) = name
        .rsplit_once('.')
        .and_then(|(below, id)| Some((below, id.parse::<u16>().ok()?)))
        .filter(|(_, id)| (1..=VLAN_ID_MAX).contains(id))
        .ok_or_else(|| missing(name))?;
    let below = link::find(&mut host.socket, below)?.ok_or_else(|| missing(below))?;
    let made = host.socket.request(
        &Message::new(
            nl::RTM_NEWLINK,
            nl::NLM_F_CREATE | nl::NLM_F_EXCL,
            &link_fixed(nl::AF_UNSPEC, 0, nl::IFF_UP, nl::IFF_UP),
        )
        .string(nl::IFLA_IFNAME, name)
        .u32(nl::IFLA_LINK, below.index)
        .string(nl::IFLA_IFALIAS, &format!("{MARK} {sandbox}"))
        .nest(nl::IFLA_LINKINFO, |info| {
            info.string(nl::IFLA_INFO_KIND, VLAN)
                .nest(nl::IFLA_INFO_DATA, |data| {
                    data.attribute(nl::IFLA_VLAN_ID, &id.to_ne_bytes())
                })
        }),
    );
    made.map_err(|error| {
        SandboxError::Missing(format!("failed to create {name} vlan link: {error}"))
    })?;
    require(&mut host.socket, name)
}

/// The sandboxes that a VLAN device of ours was made for; None for any other device.
fn users_of(link: &Link) -> Option<Vec<String>> {
    let mut words = link.alias.as_deref()?.split(' ');
    (link.kind == VLAN && words.next() == Some(MARK)).then(|| words.map(str::to_owned).collect())
}

fn mark(host: &mut Host, index: u32, users: &[String]) -> Result<(), SandboxError> {
    let text = format!("{MARK} {}", users.join(" "));
    Ok(host
        .socket
        .request(&link::change(index).string(nl::IFLA_IFALIAS, &text))?)
}

/// The parent of a network without one on this machine.
fn own_parent(socket: &mut NetlinkSocket) -> Result<Link, SandboxError> {
    if link::find(socket, OWN_PARENT)?.is_none() {
        let fixed = link_fixed(nl::AF_UNSPEC, 0, 0, 0);
        socket.request(
            &Message::new(nl::RTM_NEWLINK, nl::NLM_F_CREATE | nl::NLM_F_EXCL, &fixed)
                .string(nl::IFLA_IFNAME, OWN_PARENT)
                .nest(nl::IFLA_LINKINFO, |info| {
                    info.string(nl::IFLA_INFO_KIND, "veth")
                        .nest(nl::IFLA_INFO_DATA, |data| {
                            data.nest(nl::VETH_INFO_PEER, |peer| {
                                peer.raw(&fixed).string(nl::IFLA_IFNAME, OWN_PARENT_END)
                            })
                        })
                }),
        )?;
    }
    // An end without the other one has no carrier, and passes nothing on.
    for end in [OWN_PARENT_END, OWN_PARENT] {
        let found = require(socket, end)?;
        if !found.up {
            socket.request(&link::change(found.index))?;
        }
    }
    require(socket, OWN_PARENT)
}

fn interface(container: &OwnedFd, endpoint: &Endpoint<'_>, parent: u32, mode: Mode) -> Message {
    Message::new(
        nl::RTM_NEWLINK,
        nl::NLM_F_CREATE | nl::NLM_F_EXCL,
        &link_fixed(nl::AF_UNSPEC, 0, 0, 0),
    )
    .string(nl::IFLA_IFNAME, endpoint.name)
    .u32(nl::IFLA_LINK, parent)
    .attribute(nl::IFLA_ADDRESS, &endpoint.mac.0)
    .attribute(nl::IFLA_NET_NS_FD, &container.as_raw_fd().to_ne_bytes())
    .nest(nl::IFLA_LINKINFO, |info| {
        info.string(nl::IFLA_INFO_KIND, KIND)
            .nest(nl::IFLA_INFO_DATA, |data| {
                data.u32(nl::IFLA_MACVLAN_MODE, mode.number())
            })
    })
}

/// A container's interface, and a socket of its namespace; None when either is gone.
fn interface_of(
    container: ContainerNamespace<'_>,
    id: &str,
    name: &str,
) -> Result<Option<(NetlinkSocket, Link)>, SandboxError> {
    // A container may end at any moment.
    let Some(Ok(opened)) = container(id).map(|path| namespace::open(&path)) else {
        return Ok(None);
    };
    let mut inner = namespace::inside(&opened, NetlinkSocket::open)?;
    let found = link::find(&mut inner, name)?.filter(|link| link.kind == KIND);
    Ok(found.map(|link| (inner, link)))
}

/// Port, container and interface of each that was given one.
fn remembered(sandbox: &mut NamedNetns) -> Result<Vec<(String, String, String)>, SandboxError> {
    let elements = read::elements(sandbox.filter.socket()?, CONTAINERS)?;
    Ok(elements
        .iter()
        .filter_map(|element| {
            let mut words = element.comment.as_deref()?.split(' ').map(str::to_owned);
            Some((words.next()?, words.next()?, words.next()?))
        })
        .collect())
}

fn remember(
    sandbox: &mut NamedNetns,
    container_id: &str,
    endpoint: &Endpoint<'_>,
) -> Result<Vec<Ipv4Addr>, SandboxError> {
    let address = endpoint.address.address.octets();
    let added = Element {
        key: [address, address].concat(),
        data: Data::None,
        comment: Some(format!(
            "{} {container_id} {}",
            endpoint.port, endpoint.name
        )),
    };
    let mut gone = read::elements(sandbox.filter.socket()?, CONTAINERS)?;
    gone.retain(|known| known.key == added.key || services::port_of(known) == Some(endpoint.port));
    if gone == [added.clone()] {
        return Ok(Vec::new());
    }
    sandbox.filter.change(services::structure, |transaction| {
        transaction.remove(CONTAINERS, &gone);
        transaction.put(CONTAINERS, std::slice::from_ref(&added));
    })?;
    Ok(services::addresses_of(&gone))
}
