//! Containers of other nodes in a sandbox: where a MAC is (forwarding entries) and which MAC an address has (neighbours, answered by the VXLAN device's proxy).

use crate::netlink::attributes::Attributes;
use crate::netlink::constants as nl;
use crate::netlink::message::{Message, neighbour_fixed};
use crate::netlink::socket::{NetlinkError, NetlinkSocket};
use crate::operations::Operation;
use crate::types::{self, Address, Mac, octets};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The request for an operation on peers, on the VXLAN device of this index.
pub fn message(operation: &Operation, vxlan: u32) -> Result<Message, String> {
    let (kind, flags) = if operation.removes() {
        (nl::RTM_DELNEIGH, 0)
    } else {
        (nl::RTM_NEWNEIGH, nl::NLM_F_CREATE | nl::NLM_F_REPLACE)
    };
    let neighbour = |address: IpAddr, state| {
        let family = match address {
            IpAddr::V4(_) => nl::AF_INET,
            IpAddr::V6(_) => nl::AF_INET6,
        };
        Message::new(kind, flags, &neighbour_fixed(family, vxlan, state, 0))
            .attribute(nl::NDA_DST, &octets(address))
    };
    Ok(match operation {
        Operation::FdbPut(entry) | Operation::FdbRemove(entry) => {
            let state = nl::NUD_PERMANENT | nl::NUD_NOARP;
            let fixed = neighbour_fixed(nl::AF_BRIDGE, vxlan, state, nl::NTF_SELF);
            Message::new(kind, flags, &fixed)
                .attribute(nl::NDA_LLADDR, &entry.mac.parse::<Mac>()?.0)
                .attribute(nl::NDA_DST, &Ipv4Addr::read(&entry.remote)?.octets())
        }
        Operation::NeighbourPut { address, mac, .. } => {
            neighbour(types::address(address)?, nl::NUD_PERMANENT)
                .attribute(nl::NDA_LLADDR, &mac.parse::<Mac>()?.0)
        }
        Operation::NeighbourRemove { address, .. } => neighbour(types::address(address)?, 0),
        _ => unreachable!("a run holds changes of peers only"),
    })
}

/// The static forwarding entries of the VXLAN device, sorted.
pub fn forwards(
    socket: &mut NetlinkSocket,
    vxlan: u32,
) -> Result<Vec<(Mac, Ipv4Addr)>, NetlinkError> {
    let request = all(nl::AF_BRIDGE);
    let mut found = socket.dump(&request, |body| {
        let (flags, mac, attributes) = entry(body, nl::AF_BRIDGE, vxlan)?;
        // Entries without NTF_SELF are the bridge's own; one without a destination is the device's own.
        let remote = attributes.ipv4(nl::NDA_DST)?;
        (flags & nl::NTF_SELF != 0 && mac.0 != [0; 6]).then_some((mac, remote))
    })?;
    found.sort_unstable();
    Ok(found)
}

/// The static neighbours of the VXLAN device, sorted.
pub fn neighbours(
    socket: &mut NetlinkSocket,
    vxlan: u32,
) -> Result<Vec<(IpAddr, Mac)>, NetlinkError> {
    let mut found = socket.dump(&all(nl::AF_INET), |body| neighbour::<Ipv4Addr>(body, vxlan))?;
    let enable_ipv6_on = |body: &[u8]| neighbour::<Ipv6Addr>(body, vxlan);
    found.extend(socket.dump(&all(nl::AF_INET6), enable_ipv6_on)?);
    found.sort_unstable();
    Ok(found)
}

fn all(family: u8) -> Message {
    Message::new(nl::RTM_GETNEIGH, 0, &neighbour_fixed(family, 0, 0, 0))
}

fn neighbour<A: Address>(body: &[u8], vxlan: u32) -> Option<(IpAddr, Mac)> {
    let (_, mac, attributes) = entry(body, A::FAMILY, vxlan)?;
    Some((A::from_bytes(attributes.get(nl::NDA_DST)?)?.into(), mac))
}

/// Flags, MAC and attributes of a permanent entry of one device and family; None for every other.
fn entry(body: &[u8], family: u8, index: u32) -> Option<(u8, Mac, Attributes<'_>)> {
    let (fixed, rest) = body.split_at_checked(12)?;
    let owner = u32::from_ne_bytes(fixed[4..8].try_into().ok()?);
    let state = u16::from_ne_bytes([fixed[8], fixed[9]]);
    if fixed[0] != family || owner != index || state & nl::NUD_PERMANENT == 0 {
        return None;
    }
    let attributes = Attributes::new(rest);
    let mac = Mac(attributes.get(nl::NDA_LLADDR)?.try_into().ok()?);
    Some((fixed[10], mac, attributes))
}
