//! The way between a sandbox and this machine: a veth pair with link-local addresses, so that no address of the user's is taken.
//!
//! Packets that leave a sandbox have the sandbox's own address on that link, and those that leave the machine the machine's. This machine needs no route to
//! the containers' network for it, so a network of the same addresses beside the machine stays reachable.

use crate::error::SandboxError;
use crate::link::{self, GATEWAY, Link, require};
use crate::named_netns::{NamedNetns, SANDBOX_PREFIX};
use crate::namespace;
use crate::netfilter::Filter;
use crate::netfilter::constants::{NF_ACCEPT, NF_DROP};
use crate::netfilter::expressions::{
    Connection, Expressions, Field, IP_DESTINATION, IP_SOURCE, Meta, STATE_KNOWN,
    STATUS_REDIRECTED, TCP_FLAGS,
};
use crate::netfilter::transaction::{
    AFTER_ROUTING, ARRIVED, BEFORE_ROUTING, Data, Element, FORWARDED, FROM_THIS_MACHINE, Kind,
    PORT, PROTOCOL_PORT, Transaction,
};
use crate::netlink::constants as nl;
use crate::netlink::socket::{NetlinkError, NetlinkSocket};
use crate::operations::{Protocol, UplinkAdd};
use crate::route;
use crate::services::{self, MASQUERADED, ROUTED};
use crate::settings;
use crate::types::{self, Address, Cidr, octets};
use serde::Serialize;
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;
use std::path::Path;

/// Names of our devices in the host's namespace begin so, unless a user chose them.
pub const DEVICE_PREFIX: &str = "shoal";
/// Group of our devices, whatever their names: `shoa` as a number.
const GROUP: u32 = u32::from_be_bytes(*b"shoa");
/// This machine's address on every such link.
pub const HOST_ADDRESS: Ipv4Addr = Ipv4Addr::new(169, 254, 127, 1);
/// No packet is too long for the link itself; the networks at both ends have their own limits.
const MTU: u32 = 65_535;
/// Maps protocol, port and address (0.0.0.0: every one) to an address and port of the sandbox whose containers have it.
pub const PUBLISHED: &str = "published-ports";

/// The host's network namespace.
pub struct Host {
    pub namespace: OwnedFd,
    pub socket: NetlinkSocket,
    pub filter: Filter,
}

/// An uplink as the kernel has it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct UplinkSnapshot {
    pub device: String,
    pub address: String,
    pub subnet: String,
    pub masquerade: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub routed: bool,
}

impl Host {
    /// The calling thread's namespace.
    pub fn open() -> io::Result<Self> {
        Ok(Self {
            namespace: namespace::open(Path::new("/proc/thread-self/ns/net"))?,
            socket: NetlinkSocket::open()?,
            filter: Filter::open(),
        })
    }
}

/// Our table in the host's namespace, without published ports.
pub fn structure(transaction: &mut Transaction) {
    let link_local = |rule: Expressions| {
        rule.load(0, IP_SOURCE)
            .mask(0, &[255, 255, 0, 0])
            .equals(0, &[169, 254, 0, 0])
    };
    transaction.table();
    // Answers may go to 127.0.0.1. Nobody outside this machine may: a port that is published there is for its own processes.
    transaction.hooked_chain("arrived", ARRIVED);
    transaction.rule("arrived", |rule| {
        rule.meta(0, Meta::InputName)
            .differs(0, b"lo\0")
            .load(0, IP_DESTINATION)
            .equals(0, &[127])
            .verdict(NF_DROP)
    });
    published::<Ipv4Addr>(transaction, IP_DESTINATION);
    forwarded(transaction);
    transaction.hooked_chain("leaving", AFTER_ROUTING);
    transaction.rule("leaving", |rule| link_local(rule).masquerade());
    for device in [Meta::OutputName, Meta::OutputGroup] {
        transaction.rule("leaving", |rule| {
            ours(rule, device)
                .load(0, IP_SOURCE)
                .equals(0, &[127])
                .masquerade()
        });
    }
}

/// The map of published ports, and the rules that look into it: for the address that was asked, then for every one.
pub fn published<A: Address>(transaction: &mut Transaction, destination: Field) {
    let address = Kind::address::<A>();
    let (key, target) = (PROTOCOL_PORT.and(address), address.and(PORT));
    transaction.set(PUBLISHED, key, Some(target));
    let port = |rule: Expressions| rule.to_this_machine().protocol_and_port();
    let publish = |rule: Expressions| rule.map(PUBLISHED, None, 0).redirect::<A>(true);
    for (chain, hook) in [("arriving", BEFORE_ROUTING), ("local", FROM_THIS_MACHINE)] {
        transaction.hooked_chain(chain, hook);
        transaction.rule(chain, |rule| publish(port(rule).load(2, destination)));
        transaction.rule(chain, |rule| publish(port(rule).put(2, &octets(A::ANY))));
    }
}

/// Packets between this machine's other networks and the sandboxes.
pub fn forwarded(transaction: &mut Transaction) {
    transaction.hooked_chain("forwarded", FORWARDED);
    for device in [
        Meta::InputName,
        Meta::InputGroup,
        Meta::OutputName,
        Meta::OutputGroup,
    ] {
        transaction.rule("forwarded", |rule| {
            const SYN: u8 = 2;
            const SYN_AND_RESET: u8 = 6;
            ours(rule, device)
                .protocol(Protocol::Tcp)
                .load(0, TCP_FLAGS)
                .mask(0, &[SYN_AND_RESET])
                .equals(0, &[SYN])
                .clamp_segments()
        });
    }
    // Into a sandbox comes what a published port sent there, and answers.
    for device in [Meta::OutputName, Meta::OutputGroup] {
        for (key, bits) in [
            (Connection::State, STATE_KNOWN),
            (Connection::Status, STATUS_REDIRECTED),
        ] {
            transaction.rule("forwarded", |rule| {
                ours(rule, device)
                    .connection(0, key)
                    .mask(0, &bits.to_ne_bytes())
                    .differs(0, &[0; 4])
                    .verdict(NF_ACCEPT)
            });
        }
        transaction.rule("forwarded", |rule| ours(rule, device).verdict(NF_DROP));
    }
}

/// Matches our devices by group or by prefix: earlier releases set no group, and names that users chose have no prefix.
fn ours(rule: Expressions, key: Meta) -> Expressions {
    let rule = rule.meta(0, key);
    match key {
        Meta::InputGroup | Meta::OutputGroup => rule.equals(0, &GROUP.to_ne_bytes()),
        _ => rule.equals(0, DEVICE_PREFIX.as_bytes()),
    }
}

/// A name alone proves nothing: an uplink has our device group or, from a release before that, the alias `SANDBOX SUBNET`.
fn is_ours(link: &Link) -> bool {
    let alias = link
        .alias
        .as_deref()
        .and_then(|alias| alias.split_once(' '));
    let has_alias = alias.is_some_and(|(sandbox, subnet)| {
        sandbox.starts_with(SANDBOX_PREFIX) && subnet.parse::<Cidr>().is_ok()
    });
    link.kind == "veth"
        && (link.group == GROUP || (link.name.starts_with(DEVICE_PREFIX) && has_alias))
}

/// Connects a sandbox with this machine.
pub fn add(
    host: &mut Host,
    sandbox: &mut NamedNetns,
    wanted: &UplinkAdd,
) -> Result<(), SandboxError> {
    let device = types::interface_name(&wanted.device)?;
    let address = Ipv4Addr::read(&wanted.address)?;
    let subnet: Cidr = wanted.subnet.parse()?;
    services::prepare(sandbox)?;
    host.filter.prepare(structure)?;
    let there = link::find(&mut host.socket, device)?;
    let inner = link::find(&mut sandbox.socket, GATEWAY)?;
    let same = match (&there, &inner) {
        (Some(there), Some(inner)) => {
            there.peer == Some(inner.index) && inner.peer == Some(there.index)
        }
        _ => false,
    };
    if !same {
        if let Some(inner) = inner {
            link::remove(&mut sandbox.socket, inner.index)?;
        }
        remove(host, device)?;
        let pair = link::veth_pair(device, GATEWAY, |peer| {
            peer.u32(nl::IFLA_MTU, MTU).namespace(&sandbox.namespace)
        });
        let pair = pair.u32(nl::IFLA_GROUP, GROUP).u32(nl::IFLA_MTU, MTU);
        host.socket.request(&pair)?;
    }
    namespace::inside(&sandbox.namespace, settings::of_sandbox)?;
    namespace::inside(&host.namespace, || settings::of_host(device))?;
    let outer = require(&mut host.socket, device)?.index;
    let inner = require(&mut sandbox.socket, GATEWAY)?.index;
    connect(&mut sandbox.socket, inner, address, HOST_ADDRESS)?;
    connect(&mut host.socket, outer, HOST_ADDRESS, address)?;
    sandbox
        .socket
        .request(&route::default(HOST_ADDRESS, inner))?;
    let before = sandbox.filter.elements(nl::AF_INET, MASQUERADED)?;
    sandbox.filter.commit(nl::AF_INET, |transaction| {
        transaction.remove(MASQUERADED, &before);
        if wanted.masquerade {
            transaction.put(MASQUERADED, &[Element::new(address.octets(), Data::None)]);
        }
    })?;
    let mut machine = link::own_addresses(&mut host.socket)?;
    machine.sort_unstable();
    machine.dedup();
    services::set_routed(sandbox, wanted.routed.then_some(machine.as_slice()))?;
    // This machine reaches containers by their own addresses too, where that takes no other network's place.
    let taken = route::all(&mut host.socket)?.into_iter().any(|route| {
        route.to.prefix_length != 0 && route.device != outer && route.to.overlaps(subnet)
    });
    if !taken {
        route::add_unless_present(&mut host.socket, subnet, address, outer)?;
    }
    // Last, as it tells that all is there.
    let alias = format!("{} {}", wanted.sandbox, subnet);
    Ok(host
        .socket
        .request(&link::change(outer).string(nl::IFLA_IFALIAS, &alias))?)
}

/// Removes the link; nothing to do when it is gone.
pub fn remove(host: &mut Host, device: &str) -> Result<(), SandboxError> {
    match link::find(&mut host.socket, device)? {
        None => Ok(()),
        Some(link) if is_ours(&link) => Ok(link::remove(&mut host.socket, link.index)?),
        Some(link) => Err(SandboxError::Conflict(format!(
            "this machine has another interface named {}; remove that, or choose another name",
            link.name
        ))),
    }
}

/// This machine's end of an uplink, as the kernel has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Way {
    pub device: String,
    pub sandbox: String,
    /// The sandbox's address on the link.
    pub address: Ipv4Addr,
    pub subnet: Cidr,
}

/// All uplinks that are whole at this machine's end.
pub fn all(host: &mut Host) -> Result<Vec<Way>, NetlinkError> {
    // Somebody may have flushed the packet filter: then nothing is whole.
    if !host.filter.has_table()? {
        return Ok(Vec::new());
    }
    let links = link::all(&mut host.socket)?;
    let peers = link::peers(&mut host.socket)?;
    Ok(links
        .into_iter()
        .filter(|link| link.up && is_ours(link))
        .filter_map(|link| {
            let alias = link.alias?;
            let (sandbox, subnet) = alias.split_once(' ')?;
            Some(Way {
                device: link.name,
                sandbox: sandbox.to_owned(),
                address: *peers.get(&link.index)?,
                subnet: subnet.parse().ok()?,
            })
        })
        .collect())
}

/// Reads an uplink back. None unless it is whole.
pub fn read(
    ways: &[Way],
    name: &str,
    sandbox: &mut NamedNetns,
) -> Result<Option<UplinkSnapshot>, SandboxError> {
    let Some(way) = ways.iter().find(|way| way.sandbox == name) else {
        return Ok(None);
    };
    let Some(inner) = link::find(&mut sandbox.socket, GATEWAY)?.filter(|link| link.up) else {
        return Ok(None);
    };
    let addressed = link::addresses::<Ipv4Addr>(&mut sandbox.socket, inner.index)?
        .iter()
        .any(|cidr| cidr.address == way.address);
    if !addressed || !sandbox.filter.has_table()? {
        return Ok(None);
    }
    let filter = &mut sandbox.filter;
    Ok(Some(UplinkSnapshot {
        device: way.device.clone(),
        address: way.address.to_string(),
        subnet: way.subnet.to_string(),
        masquerade: !filter.elements(nl::AF_INET, MASQUERADED)?.is_empty(),
        routed: !filter.elements(nl::AF_INET, ROUTED)?.is_empty(),
    }))
}

/// Gives one end its only address, and tells it who is at the other.
fn connect(
    socket: &mut NetlinkSocket,
    index: u32,
    own: Ipv4Addr,
    other: Ipv4Addr,
) -> Result<(), NetlinkError> {
    for cidr in link::addresses::<Ipv4Addr>(socket, index)? {
        if cidr.address != own {
            link::remove_address(socket, index, cidr)?;
        }
    }
    socket.request(&link::change(index).u32(nl::IFLA_MTU, MTU))?;
    socket.request(&link::add_address(index, Cidr::single(own), other))
}
