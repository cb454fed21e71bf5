//! Manages a sandbox's entries for containers on other nodes. Forwarding entries map a MAC address
//! to a node. Neighbor entries map an IP address to a MAC address, which the VXLAN device uses to
//! answer ARP and NDP requests.

use crate::netlink::attributes::Attributes;
use crate::netlink::constants as nl;
use crate::netlink::message::{Message, neighbour_header};
use crate::netlink::socket::{NetlinkError, NetlinkSocket};
use crate::operations::Operation;
use crate::types::{self, Address, Mac, octets};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Builds the request for a peer operation on the VXLAN device with this index.
pub fn message(operation: &Operation, vxlan: u32) -> Result<Message, String> {
    let (kind, flags) = if operation.is_removal() {
        (nl::RTM_DELNEIGH, 0)
    } else {
        (nl::RTM_NEWNEIGH, nl::NLM_F_CREATE | nl::NLM_F_REPLACE)
    };
    let neighbour = |address: IpAddr, state| {
        let family = match address {
            IpAddr::V4(_) => nl::AF_INET,
            IpAddr::V6(_) => nl::AF_INET6,
        };
        Message::new(kind, flags, &neighbour_header(family, vxlan, state, 0))
            .attribute(nl::NDA_DST, &octets(address))
    };
    Ok(match operation {
        Operation::FdbPut(entry) | Operation::FdbRemove(entry) => {
            let state = nl::NUD_PERMANENT | nl::NUD_NOARP;
            let header = neighbour_header(nl::AF_BRIDGE, vxlan, state, nl::NTF_SELF);
            Message::new(kind, flags, &header)
                .attribute(nl::NDA_LLADDR, &entry.mac.parse::<Mac>()?.0)
                .attribute(nl::NDA_DST, &Ipv4Addr::read(&entry.remote)?.octets())
        }
        Operation::NeighbourPut { address, mac, .. } => {
            neighbour(types::address(address)?, nl::NUD_PERMANENT)
                .attribute(nl::NDA_LLADDR, &mac.parse::<Mac>()?.0)
        }
        Operation::NeighbourRemove { address, .. } => neighbour(types::address(address)?, 0),
        _ => unreachable!("a batch has only peer operations"),
    })
}

/// Builds the request that tells the bridge that a peer is behind the VXLAN device. Without that
/// entry, the bridge visits all of its ports for each frame before it reaches the same device. An
/// existing entry is kept, because it may belong to a local container.
pub fn bridge_message(operation: &Operation, vxlan: u32) -> Option<Message> {
    let (kind, flags, entry) = match operation {
        Operation::FdbPut(entry) => (nl::RTM_NEWNEIGH, nl::NLM_F_CREATE | nl::NLM_F_EXCL, entry),
        Operation::FdbRemove(entry) => (nl::RTM_DELNEIGH, 0, entry),
        _ => return None,
    };
    let header = neighbour_header(nl::AF_BRIDGE, vxlan, nl::NUD_NOARP, nl::NTF_MASTER);
    let mac = entry.mac.parse::<Mac>().ok()?;
    Some(Message::new(kind, flags, &header).attribute(nl::NDA_LLADDR, &mac.0))
}

/// Returns the sorted static forwarding entries of the VXLAN device.
pub fn fdb_entries(
    socket: &mut NetlinkSocket,
    vxlan: u32,
) -> Result<Vec<(Mac, Ipv4Addr)>, NetlinkError> {
    let request = dump_request(nl::AF_BRIDGE);
    let mut found = socket.dump(&request, |body| {
        let (flags, mac, attributes) = entry(body, nl::AF_BRIDGE, vxlan)?;
        // Entries without NTF_SELF belong to the bridge, and one without a destination is the
        // device's own address.
        let remote = attributes.ipv4(nl::NDA_DST)?;
        (flags & nl::NTF_SELF != 0 && mac.0 != [0; 6]).then_some((mac, remote))
    })?;
    found.sort_unstable();
    Ok(found)
}

/// Returns the sorted static neighbor entries of the VXLAN device.
pub fn neighbours(
    socket: &mut NetlinkSocket,
    vxlan: u32,
) -> Result<Vec<(IpAddr, Mac)>, NetlinkError> {
    let mut found = socket.dump(&dump_request(nl::AF_INET), |body| {
        neighbour::<Ipv4Addr>(body, vxlan)
    })?;
    let parse_ipv6 = |body: &[u8]| neighbour::<Ipv6Addr>(body, vxlan);
    found.extend(socket.dump(&dump_request(nl::AF_INET6), parse_ipv6)?);
    found.sort_unstable();
    Ok(found)
}

fn dump_request(family: u8) -> Message {
    Message::new(nl::RTM_GETNEIGH, 0, &neighbour_header(family, 0, 0, 0))
}

fn neighbour<A: Address>(body: &[u8], vxlan: u32) -> Option<(IpAddr, Mac)> {
    let (_, mac, attributes) = entry(body, A::FAMILY, vxlan)?;
    Some((A::from_bytes(attributes.get(nl::NDA_DST)?)?.into(), mac))
}

/// Parses a permanent entry of this device and family into its flags, MAC address and attributes.
/// Returns `None` for any other entry.
fn entry(body: &[u8], family: u8, index: u32) -> Option<(u8, Mac, Attributes<'_>)> {
    let (header, rest) = body.split_at_checked(12)?;
    let link_index = u32::from_ne_bytes(header[4..8].try_into().ok()?);
    let state = u16::from_ne_bytes([header[8], header[9]]);
    if header[0] != family || link_index != index || state & nl::NUD_PERMANENT == 0 {
        return None;
    }
    let attributes = Attributes::new(rest);
    let mac = Mac(attributes.get(nl::NDA_LLADDR)?.try_into().ok()?);
    Some((header[10], mac, attributes))
}
