//! Interfaces of containers that stand beside one of this machine's own, each with a MAC address of its own on the wire.
//!
//! The kernel makes such an interface in the container's namespace and leaves nothing here, so the sandbox's packet filter remembers who has one.

use crate::error::SandboxError;
use crate::interface;
use crate::link::{self, BRIDGE, Link, require};
use crate::named_netns::{NamedNetns, SANDBOX_PREFIX};
use crate::namespace::{self, ContainerNamespace};
use crate::netfilter::transaction::Element;
use crate::netlink::constants as nl;
use crate::netlink::message::Message;
use crate::netlink::socket::NetlinkSocket;
use crate::operations::{Macvlan, MacvlanMode};
use crate::services::{self, CONTAINERS};
use crate::uplink::Host;
use crate::veth::{self, Endpoint};
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;

const KIND: &str = "macvlan";
const VLAN: &str = "vlan";
/// Parent for a network without one on this machine: a veth pair whose other end is unused, as the kernel wants some parent.
const OWN_PARENT: &str = "parent0";
const OWN_PARENT_END: &str = "parent1";
/// VLAN devices that we made have this text on them, and then the sandboxes that use them.
const MARK: &str = "shoal";
const VLAN_ID_MAX: u16 = 4094;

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
    let existing = link::find(&mut inner, endpoint.name)?;
    match &existing {
        Some(there) if there.kind == KIND => {}
        Some(_) => return Err(veth::name_taken(endpoint.name)),
        None => {
            let from = match wanted.parent {
                Some(_) => &mut host.socket,
                None => &mut sandbox.socket,
            };
            let mode = |data: Message| data.u32(nl::IFLA_MACVLAN_MODE, wanted.mode as u32);
            let interface = link::create(endpoint.name, KIND, 0, mode)
                .u32(nl::IFLA_LINK, parent.index)
                .attribute(nl::IFLA_ADDRESS, &endpoint.mac.0);
            from.request(&interface.namespace(container))?;
        }
    }
    let end = require(&mut inner, endpoint.name)?;
    // In mode passthru the kernel gives it the parent's.
    if end.mac != Some(endpoint.mac) {
        inner.request(&link::change(end.index).attribute(nl::IFLA_ADDRESS, &endpoint.mac.0))?;
    }
    let mtu = endpoint.mtu.min(parent.mtu);
    if let Err(error) = interface::configure(container, &mut inner, endpoint, mtu) {
        if existing.is_none() {
            link::remove(&mut inner, end.index)?;
        }
        return Err(error);
    }
    // In passthru mode, setting the MAC address would change the parent interface.
    if existing.is_none() && wanted.mode != MacvlanMode::Passthru {
        interface::announce(&mut inner, endpoint)?;
    }
    let address = endpoint.address.address;
    let note = format!("{} {container_id} {}", endpoint.port, endpoint.name);
    let same = |known: &Element| known.key.starts_with(&address.octets());
    Ok(services::add_container(sandbox, address, note, same)?)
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
    remove_endpoints(sandbox, container, |_| true)?;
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

/// Takes the interfaces of the wanted ports away, where their containers are still there.
pub fn remove_endpoints(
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
    let id = |data: Message| data.attribute(nl::IFLA_VLAN_ID, &id.to_ne_bytes());
    let device = link::create(name, VLAN, nl::IFF_UP, id)
        .u32(nl::IFLA_LINK, below.index)
        .string(nl::IFLA_IFALIAS, &format!("{MARK} {sandbox}"));
    host.socket.request(&device).map_err(|error| {
        SandboxError::Missing(format!("failed to create {name} vlan link: {error}"))
    })?;
    require(&mut host.socket, name)
}

/// The sandboxes that a VLAN device of ours was made for; None for any other device.
fn users_of(link: &Link) -> Option<Vec<String>> {
    let users = link
        .alias
        .as_deref()?
        .strip_prefix(MARK)?
        .strip_prefix(' ')?;
    let users: Vec<String> = users.split(' ').map(str::to_owned).collect();
    // An operator's own alias may also begin with the product's name.
    let is_marked = users.iter().all(|user| user.starts_with(SANDBOX_PREFIX));
    (link.kind == VLAN && is_marked).then_some(users)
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
        socket.request(&link::veth_pair(OWN_PARENT, OWN_PARENT_END, |peer| peer))?;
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
    let elements = sandbox.filter.elements(nl::AF_INET, CONTAINERS)?;
    Ok(elements
        .iter()
        .filter_map(|element| {
            let mut words = element.comment.as_deref()?.split(' ').map(str::to_owned);
            Some((words.next()?, words.next()?, words.next()?))
        })
        .collect())
}
