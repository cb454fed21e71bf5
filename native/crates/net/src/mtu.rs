//! Changes the MTU of an overlay network's devices while containers stay connected.

use crate::error::SandboxError;
use crate::link::{self, BRIDGE, Link, VXLAN, require};
use crate::named_netns::NamedNetns;
use crate::namespace::{self, ContainerNamespace};
use crate::netlink::constants as nl;
use crate::netlink::socket::{NetlinkError, NetlinkSocket, ignore};
use crate::operations::ConnectedPort;
use std::io;
use std::path::Path;

/// Sets the MTU of both ends of each veth pair, of the bridge and of the VXLAN device. The VXLAN device comes last, so after
/// an interruption its old MTU makes the daemon repeat the operation.
pub fn set(
    sandbox: &mut NamedNetns,
    mtu: u32,
    ports: &[ConnectedPort],
    find_container_netns: ContainerNamespace<'_>,
) -> Result<(), SandboxError> {
    let socket = &mut sandbox.socket;
    for ConnectedPort { port, container_id } in ports {
        let Some(port) = link::find(socket, port)? else {
            continue;
        };
        if let Some(path) = find_container_netns(container_id) {
            set_in_container(&path, &port, mtu)?;
        }
        set_link_mtu(socket, port.index, mtu)?;
    }
    for name in [BRIDGE, VXLAN] {
        let index = require(socket, name)?.index;
        set_link_mtu(socket, index, mtu)?;
    }
    Ok(())
}

/// Sets the MTU of the container's end of a port. It is found by index, because the container may
/// have renamed it.
fn set_in_container(path: &Path, port: &Link, mtu: u32) -> Result<(), SandboxError> {
    let namespace = match namespace::open(path) {
        // The container has exited.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        other => other?,
    };
    let mut container_socket = namespace::inside(&namespace, NetlinkSocket::open)?;
    for container_link in link::all(&mut container_socket)? {
        if port.peer == Some(container_link.index) && container_link.peer == Some(port.index) {
            set_link_mtu(&mut container_socket, container_link.index, mtu)?;
        }
    }
    Ok(())
}

/// Sets a link's MTU. It is not an error if the link was just removed with its container.
fn set_link_mtu(socket: &mut NetlinkSocket, index: u32, mtu: u32) -> Result<(), NetlinkError> {
    let request = link::message(nl::RTM_SETLINK, index).u32(nl::IFLA_MTU, mtu);
    ignore(libc::ENODEV, socket.request(&request))
}
