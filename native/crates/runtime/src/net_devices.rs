//! Moves host network interfaces into a container (runtime-spec 1.3, config-linux.md "Network
//! Devices").
//!
//! The parent moves the interfaces and brings them up once init is in its network namespace, before
//! the host-side hooks run. They keep their MTU and hardware address. The kernel drops the IP
//! addresses of a moved interface, so permanent addresses with global scope are added again. If the
//! creation fails later, the interfaces are moved back.

use crate::sys::{file, process};
use shoal_net::link::{self, Link};
use shoal_net::netlink::attributes::Attributes;
use shoal_net::netlink::constants as nl;
use shoal_net::netlink::message::{Message, address_header};
use shoal_net::netlink::socket::{NetlinkError, NetlinkSocket};
use shoal_protocol::oci::NetDevice;
use shoal_protocol::{Failure, FailureCode, WithContext};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::MetadataExt;

/// The maximum length of an interface name, excluding the NUL (IFNAMSIZ in <linux/if.h>).
pub const NAME_BYTES_MAX: usize = 15;
/// The placeholder in a name that is replaced with the lowest free number, as in the kernel.
const TEMPLATE: &str = "%d";
/// The address flags that are preserved (<linux/if_addr.h>): NODAD, HOMEADDRESS, MANAGETEMPADDR,
/// NOPREFIXROUTE and MCAUTOJOIN. The other flags only report state.
const ADDRESS_FLAGS_KEPT: u32 = 0x02 | 0x10 | 0x100 | 0x200 | 0x400;

/// Rejects interface names that are invalid for the kernel, and duplicate names in the container.
pub fn validate(devices: &BTreeMap<String, NetDevice>) -> Result<(), Failure> {
    let mut used_names = BTreeSet::new();
    for (name, device) in devices {
        let operation = format!("reading linux.netDevices {name:?}");
        let invalid_name = |value: &str| {
            format!(
                "invalid network device name {value:?}: it must be 1 to {NAME_BYTES_MAX} bytes long, must not contain whitespace, '/' or ':', and may contain '%' only in a single {TEMPLATE:?}"
            )
        };
        if !is_valid_interface_name(name) || name.contains('%') {
            return Err(Failure::invalid(operation, invalid_name(name)));
        }
        let target_name = name_in_container(name, device);
        let plain_name = target_name.replacen(TEMPLATE, "", 1);
        if !is_valid_interface_name(target_name) || plain_name.contains('%') {
            return Err(Failure::invalid(operation, invalid_name(target_name)));
        }
        if !target_name.contains('%') && !used_names.insert(target_name) {
            return Err(Failure::invalid(
                operation,
                format!("another device is also named {target_name:?} in the container"),
            ));
        }
    }
    Ok(())
}

/// Returns whether the kernel accepts this interface name (dev_valid_name in net/core/dev.c).
fn is_valid_interface_name(name: &str) -> bool {
    let is_forbidden =
        |byte: u8| matches!(byte, b'/' | b':' | 0 | 0x0b) || byte.is_ascii_whitespace();
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && !matches!(name, "." | "..")
        && !name.bytes().any(is_forbidden)
}

/// Returns the name of the interface in the container.
fn name_in_container<'a>(name: &'a str, device: &'a NetDevice) -> &'a str {
    match device.name.as_str() {
        "" => name,
        other => other,
    }
}

/// Expands a name template to the first unused name. Returns `None` if no such name is available.
fn free_name(requested: &str, existing_names: &BTreeSet<String>) -> Option<String> {
    if !requested.contains(TEMPLATE) {
        return (!existing_names.contains(requested)).then(|| requested.to_owned());
    }
    (0..=u32::from(u16::MAX))
        .map(|number| requested.replacen(TEMPLATE, &number.to_string(), 1))
        .take_while(|name| name.len() <= NAME_BYTES_MAX)
        .find(|name| !existing_names.contains(name))
}

/// An interface address, with the header fields and attributes that are needed to add it again.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Address {
    family: u8,
    prefix_length: u8,
    flags: u32,
    attributes: Vec<(u16, Vec<u8>)>,
}

impl Address {
    /// Parses an address from a netlink response. Returns it only if it belongs to the interface,
    /// is permanent and has global scope. Other addresses are valid only in their namespace or for
    /// a limited time.
    fn read(body: &[u8], index: u32) -> Option<Self> {
        let (fixed, rest) = body.split_at_checked(8)?;
        let attributes = Attributes::new(rest);
        let link_index = u32::from_ne_bytes([fixed[4], fixed[5], fixed[6], fixed[7]]);
        let flags = attributes
            .u32(nl::IFA_FLAGS)
            .unwrap_or_else(|| fixed[2].into());
        let is_ip = matches!(fixed[0], nl::AF_INET | nl::AF_INET6);
        if !is_ip
            || link_index != index
            || fixed[3] != nl::RT_SCOPE_UNIVERSE
            || flags & nl::IFA_F_PERMANENT == 0
        {
            return None;
        }
        let copied_attributes = [nl::IFA_ADDRESS, nl::IFA_LOCAL, nl::IFA_BROADCAST];
        Some(Self {
            family: fixed[0],
            prefix_length: fixed[1],
            flags: flags & ADDRESS_FLAGS_KEPT,
            attributes: copied_attributes
                .into_iter()
                .filter_map(|kind| Some((kind, attributes.get(kind)?.to_vec())))
                .collect(),
        })
    }

    fn request(&self, index: u32) -> Message {
        let fixed = address_header(self.family, self.prefix_length, index);
        let flags = nl::NLM_F_CREATE | nl::NLM_F_REPLACE;
        let header = Message::new(nl::RTM_NEWADDR, flags, &fixed).u32(nl::IFA_FLAGS, self.flags);
        self.attributes
            .iter()
            .fold(header, |message, (kind, bytes)| {
                message.attribute(*kind, bytes)
            })
    }
}

/// An interface that has been moved.
struct Device {
    /// The interface as it was on the host.
    host_link: Link,
    addresses: Vec<Address>,
    /// The interface's name in the container.
    name: String,
}

/// The interfaces that were moved into a container, tracked so that they can be moved back on
/// failure.
pub(crate) struct MovedDevices {
    host_socket: NetlinkSocket,
    host_namespace: OwnedFd,
    container_socket: NetlinkSocket,
    namespace: OwnedFd,
    devices: Vec<Device>,
}

/// Moves the devices into the network namespace of `pid` and brings them up. On failure, all of
/// them are moved back. The caller must be single-threaded and in the devices' current namespace.
pub(crate) fn move_in(
    pid: i32,
    devices: &BTreeMap<String, NetDevice>,
) -> Result<MovedDevices, Failure> {
    let mut moved = MovedDevices::open(pid)?;
    for (name, device) in devices {
        if let Err(failure) = moved.move_device(name, name_in_container(name, device)) {
            moved.move_back();
            return Err(failure);
        }
    }
    Ok(moved)
}

impl MovedDevices {
    fn open(pid: i32) -> Result<Self, Failure> {
        let operation = "moving linux.netDevices into the container";
        let (own_path, container_path) = ("/proc/self/ns/net", format!("/proc/{pid}/ns/net"));
        let identity = |path: &str| fs::metadata(path).map(|meta| (meta.dev(), meta.ino()));
        let is_same_namespace =
            || io::Result::Ok(identity(own_path)? == identity(&container_path)?);
        if is_same_namespace().context(operation)? {
            return Err(Failure::invalid(
                "reading linux.netDevices",
                "unable to move network devices without a NET namespace: the container joins the host's network namespace; specify a different one in linux.namespaces",
            ));
        }
        let open = || -> io::Result<Self> {
            let host_namespace = file::open(own_path, libc::O_RDONLY)?;
            let namespace = file::open(&container_path, libc::O_RDONLY)?;
            let host_socket = NetlinkSocket::open()?;
            // A socket stays bound to the namespace in which it was opened.
            process::join_namespace(namespace.as_fd(), libc::CLONE_NEWNET)?;
            let container_socket = NetlinkSocket::open();
            process::join_namespace(host_namespace.as_fd(), libc::CLONE_NEWNET)?;
            Ok(Self {
                host_socket,
                host_namespace,
                container_socket: container_socket?,
                namespace,
                devices: Vec::new(),
            })
        };
        open().context(operation)
    }

    fn move_device(&mut self, name: &str, requested: &str) -> Result<(), Failure> {
        let operation = || format!("moving linux.netDevices {name:?} into the container");
        let to_failure = |error: NetlinkError| Failure::system(operation(), error.to_string());
        let host_link = find(&mut self.host_socket, name)
            .map_err(to_failure)?
            .ok_or_else(|| {
                Failure::not_found(
                    operation(),
                    format!("link not found for interface {name} on the host"),
                )
            })?;
        let addresses = addresses(&mut self.host_socket, host_link.index).map_err(to_failure)?;
        let existing_names = link::all(&mut self.container_socket).map_err(to_failure)?;
        let existing_names = existing_names.into_iter().map(|link| link.name).collect();
        // Check the name first, because the kernel would move the interface before it rejects the
        // name.
        let new_name = free_name(requested, &existing_names).ok_or_else(|| {
            Failure::new(
                FailureCode::AlreadyExists,
                operation(),
                format!("the name {requested:?} is taken in the container's network namespace"),
            )
        })?;
        let request_message = change_namespace(host_link.index, &new_name, &self.namespace);
        let outcome = self.host_socket.request(&request_message);
        let mut device = Device {
            host_link,
            addresses,
            name: new_name,
        };
        if let Err(error) = outcome {
            if let Ok(None) = link::find(&mut self.host_socket, name) {
                name.clone_into(&mut device.name);
                self.devices.push(device);
            }
            return Err(to_failure(error));
        }
        let configured = configure_link(
            &mut self.container_socket,
            &device.name,
            &device.addresses,
            true,
        );
        self.devices.push(device);
        configured.map_err(to_failure)
    }

    /// Moves the devices back to the host and restores their state. A device that cannot be moved
    /// is left in place. The kernel returns or destroys it along with the namespace
    /// (config-linux.md "Namespace Lifecycle and Container Termination").
    pub(crate) fn move_back(mut self) {
        for device in self.devices.iter().rev() {
            let Ok(Some(link)) = find(&mut self.container_socket, &device.name) else {
                continue;
            };
            let request =
                change_namespace(link.index, &device.host_link.name, &self.host_namespace);
            if self.container_socket.request(&request).is_ok() {
                // Ignore errors, so that the original failure is reported.
                drop(configure_link(
                    &mut self.host_socket,
                    &device.host_link.name,
                    &device.addresses,
                    device.host_link.up,
                ));
            }
        }
    }
}

/// Finds a link by its primary name. The kernel's lookup would also match alternative names.
fn find(socket: &mut NetlinkSocket, name: &str) -> Result<Option<Link>, NetlinkError> {
    Ok(link::find(socket, name)?.filter(|link| link.name == name))
}

fn addresses(socket: &mut NetlinkSocket, index: u32) -> Result<Vec<Address>, NetlinkError> {
    let dump_request = Message::new(nl::RTM_GETADDR, 0, &[0; 8]);
    socket.dump(&dump_request, |body| Address::read(body, index))
}

/// Builds a request that moves a link into a namespace and renames it.
fn change_namespace(index: u32, name: &str, namespace: &OwnedFd) -> Message {
    link::message(nl::RTM_NEWLINK, index)
        .string(nl::IFLA_IFNAME, name)
        .namespace(namespace)
}

/// Adds the addresses to a moved link again, and brings it up if `up` is set.
fn configure_link(
    socket: &mut NetlinkSocket,
    name: &str,
    addresses: &[Address],
    up: bool,
) -> Result<(), NetlinkError> {
    let index = link::find(socket, name)?.map_or(0, |link| link.index);
    for address in addresses {
        socket.request(&address.request(index))?;
    }
    if up {
        socket.request(&link::change(index))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
