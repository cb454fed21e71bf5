//! Links and their addresses as the kernel tells them.

use crate::error::SandboxError;
use crate::netlink::attributes::Attributes;
use crate::netlink::constants as nl;
use crate::netlink::message::{Message, address_fixed, link_fixed};
use crate::netlink::socket::{NetlinkError, NetlinkSocket};
use crate::types::{Cidr, Mac};
use std::collections::HashMap;
use std::net::Ipv4Addr;

/// Devices of a sandbox: its bridge, its tunnel to the other nodes, and its end of the link to this machine.
pub const BRIDGE: &str = "br0";
pub const VXLAN: &str = "vxlan0";
pub const GATEWAY: &str = "gw0";

/// A link, the part of it that we set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    pub index: u32,
    pub name: String,
    pub up: bool,
    pub mtu: u32,
    pub mac: Option<Mac>,
    /// Index of the bridge that it is a port of.
    pub master: Option<u32>,
    /// Index of the link at its other end, in that end's namespace.
    pub peer: Option<u32>,
    /// `veth`, `bridge`, `vxlan`; empty for hardware.
    pub kind: String,
    pub vxlan: Option<Vxlan>,
    /// A text that whoever made it left on it.
    pub alias: Option<String>,
    /// A number by which the packet filter knows links of one kind.
    pub group: u32,
}

/// Properties by which a VXLAN device is the one that is wanted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Vxlan {
    pub vni: u32,
    pub local: Ipv4Addr,
    pub port: u16,
}

/// The link of this name; None when there is none.
pub fn find(socket: &mut NetlinkSocket, name: &str) -> Result<Option<Link>, NetlinkError> {
    let request = Message::new(nl::RTM_GETLINK, 0, &link_fixed(nl::AF_UNSPEC, 0, 0, 0))
        .string(nl::IFLA_IFNAME, name);
    match socket.get(&request) {
        Ok(body) => Ok(parse(&body)),
        Err(error) if error.is(libc::ENODEV) => Ok(None),
        Err(error) => Err(error),
    }
}

/// All links of the namespace.
pub fn all(socket: &mut NetlinkSocket) -> Result<Vec<Link>, NetlinkError> {
    let bodies = socket.dump(&Message::new(
        nl::RTM_GETLINK,
        0,
        &link_fixed(nl::AF_UNSPEC, 0, 0, 0),
    ))?;
    Ok(bodies.iter().filter_map(|body| parse(body)).collect())
}

/// Removes a link; nothing to do when it is gone.
pub fn remove(socket: &mut NetlinkSocket, index: u32) -> Result<(), NetlinkError> {
    match socket.request(&Message::new(
        nl::RTM_DELLINK,
        0,
        &link_fixed(nl::AF_UNSPEC, index, 0, 0),
    )) {
        Err(error) if error.is(libc::ENODEV) => Ok(()),
        other => other,
    }
}

/// A request that changes a link: up, and what the caller adds.
pub fn change(index: u32) -> Message {
    Message::new(
        nl::RTM_NEWLINK,
        0,
        &link_fixed(nl::AF_UNSPEC, index, nl::IFF_UP, nl::IFF_UP),
    )
}

/// IPv4 addresses of a link, in the kernel's order.
pub fn addresses(socket: &mut NetlinkSocket, index: u32) -> Result<Vec<Cidr>, NetlinkError> {
    let bodies = socket.dump(&Message::new(nl::RTM_GETADDR, 0, &address_fixed(0, 0)))?;
    Ok(bodies
        .iter()
        .filter_map(|body| {
            let (fixed, attributes) = body.split_at_checked(8)?;
            let owner = u32::from_ne_bytes([fixed[4], fixed[5], fixed[6], fixed[7]]);
            (fixed[0] == nl::AF_INET && owner == index).then_some(())?;
            Some(Cidr {
                address: Attributes::new(attributes).ipv4(nl::IFA_LOCAL)?,
                prefix_length: fixed[1],
            })
        })
        .collect())
}

/// All IPv4 addresses of the namespace.
pub fn own_addresses(socket: &mut NetlinkSocket) -> Result<Vec<Ipv4Addr>, NetlinkError> {
    let bodies = socket.dump(&Message::new(nl::RTM_GETADDR, 0, &address_fixed(0, 0)))?;
    Ok(bodies
        .iter()
        .filter(|body| body.first() == Some(&nl::AF_INET))
        .filter_map(|body| Attributes::new(body.get(8..)?).ipv4(nl::IFA_LOCAL))
        .collect())
}

/// By link, the IPv4 address at its other end, where that was told.
pub fn peers(socket: &mut NetlinkSocket) -> Result<HashMap<u32, Ipv4Addr>, NetlinkError> {
    let bodies = socket.dump(&Message::new(nl::RTM_GETADDR, 0, &address_fixed(0, 0)))?;
    Ok(bodies
        .iter()
        .filter_map(|body| {
            let (fixed, rest) = body.split_at_checked(8)?;
            let owner = u32::from_ne_bytes(fixed[4..8].try_into().ok()?);
            let attributes = Attributes::new(rest);
            let peer = attributes.ipv4(nl::IFA_ADDRESS)?;
            (fixed[0] == nl::AF_INET && attributes.ipv4(nl::IFA_LOCAL)? != peer)
                .then_some((owner, peer))
        })
        .collect())
}

/// Makes `wanted` the only IPv4 address of a link that is of a network; services' addresses stand beside it.
pub fn set_address(
    socket: &mut NetlinkSocket,
    index: u32,
    wanted: Cidr,
) -> Result<(), NetlinkError> {
    let mut there = false;
    for cidr in addresses(socket, index)? {
        if cidr == wanted {
            there = true;
        } else if !cidr.is_single() {
            remove_address(socket, index, cidr)?;
        }
    }
    if there {
        Ok(())
    } else {
        add_address(socket, index, wanted, wanted.address)
    }
}

/// Gives a link an address; `peer` is at the other end, or the address itself.
pub fn add_address(
    socket: &mut NetlinkSocket,
    index: u32,
    cidr: Cidr,
    peer: Ipv4Addr,
) -> Result<(), NetlinkError> {
    socket.request(
        &Message::new(
            nl::RTM_NEWADDR,
            nl::NLM_F_CREATE | nl::NLM_F_REPLACE,
            &address_fixed(cidr.prefix_length, index),
        )
        .attribute(nl::IFA_LOCAL, &cidr.address.octets())
        .attribute(nl::IFA_ADDRESS, &peer.octets()),
    )
}

/// Takes an address from a link; nothing to do when it is gone.
pub fn remove_address(
    socket: &mut NetlinkSocket,
    index: u32,
    cidr: Cidr,
) -> Result<(), NetlinkError> {
    let request = Message::new(
        nl::RTM_DELADDR,
        0,
        &address_fixed(cidr.prefix_length, index),
    )
    .attribute(nl::IFA_LOCAL, &cidr.address.octets());
    match socket.request(&request) {
        Err(error) if !error.is(libc::EADDRNOTAVAIL) => Err(error),
        _ => Ok(()),
    }
}

fn parse(body: &[u8]) -> Option<Link> {
    let (fixed, rest) = body.split_at_checked(16)?;
    let attributes = Attributes::new(rest);
    let info = attributes.nest(nl::IFLA_LINKINFO);
    let kind = info
        .and_then(|info| info.string(nl::IFLA_INFO_KIND))
        .unwrap_or_default()
        .to_owned();
    let data = info.and_then(|info| info.nest(nl::IFLA_INFO_DATA));
    let vxlan = data.filter(|_| kind == "vxlan").and_then(|data| {
        Some(Vxlan {
            vni: data.u32(nl::IFLA_VXLAN_ID)?,
            local: data
                .ipv4(nl::IFLA_VXLAN_LOCAL)
                .unwrap_or(Ipv4Addr::UNSPECIFIED),
            port: data.be16(nl::IFLA_VXLAN_PORT)?,
        })
    });
    Some(Link {
        index: u32::from_ne_bytes(fixed[4..8].try_into().ok()?),
        name: attributes.string(nl::IFLA_IFNAME)?.to_owned(),
        up: u32::from_ne_bytes(fixed[8..12].try_into().ok()?) & nl::IFF_UP != 0,
        mtu: attributes.u32(nl::IFLA_MTU).unwrap_or(0),
        mac: attributes
            .get(nl::IFLA_ADDRESS)
            .and_then(|bytes| bytes.try_into().ok())
            .map(Mac),
        master: attributes.u32(nl::IFLA_MASTER).filter(|index| *index != 0),
        peer: attributes.u32(nl::IFLA_LINK).filter(|index| *index != 0),
        kind,
        vxlan,
        alias: attributes.string(nl::IFLA_IFALIAS).map(str::to_owned),
        group: attributes.u32(nl::IFLA_GROUP).unwrap_or(0),
    })
}

/// The link of this name, which an earlier operation must have made.
pub fn require(socket: &mut NetlinkSocket, name: &str) -> Result<Link, SandboxError> {
    find(socket, name)?
        .ok_or_else(|| SandboxError::Missing(format!("it has no {name}; add that first")))
}
