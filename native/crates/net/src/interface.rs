//! Configures a container's end of an endpoint: sysctls, addresses, default routes, and the announcement of its MAC address.

use crate::error::SandboxError;
use crate::link::{self, require};
use crate::namespace;
use crate::netlink::constants as nl;
use crate::netlink::socket::NetlinkSocket;
use crate::route;
use crate::settings;
use crate::veth::Endpoint;
use std::os::fd::OwnedFd;
use std::str::FromStr;

/// A sysctl of one interface, written as `net.ipv4.conf.IFNAME.forwarding=1`.
#[derive(Debug, PartialEq, Eq)]
pub struct Sysctl {
    /// For example `ipv4/conf`.
    directory: String,
    name: String,
    value: String,
}

impl FromStr for Sysctl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || format!("{text:?} is not an interface sysctl (net.X.Y.IFNAME.Z=VALUE)");
        let (key, value) = text.split_once('=').ok_or_else(invalid)?;
        match key.split('.').collect::<Vec<_>>()[..] {
            ["net", family, group, "IFNAME", name] if !key.contains('/') => Ok(Self {
                directory: format!("{family}/{group}"),
                name: name.to_owned(),
                value: value.to_owned(),
            }),
            _ => Err(invalid()),
        }
    }
}

impl Sysctl {
    /// Sets the value in the network namespace of the calling thread.
    fn apply(&self, interface: &str) -> Result<(), SandboxError> {
        let path = format!("{}/{interface}/{}", self.directory, self.name);
        match settings::set(&path, &self.value) {
            Ok(true) => Ok(()),
            Ok(false) => Err(format!("/proc/sys/net/{path} is not a sysctl file").into()),
            Err(error) => Err(error.to_string().into()),
        }
    }
}

/// Brings the interface up with its sysctls, addresses and default routes. `container_socket` is a
/// netlink socket in the container's namespace.
pub fn configure(
    container: &OwnedFd,
    container_socket: &mut NetlinkSocket,
    endpoint: &Endpoint<'_>,
    mtu: u32,
) -> Result<(), SandboxError> {
    let name = endpoint.name;
    // The interface is still down, so it gets no link-local address unless it has IPv6.
    namespace::inside(container, || {
        settings::set(&format!("ipv4/conf/{name}/arp_notify"), "1")?;
        if endpoint.ipv6.is_some() {
            settings::enable_ipv6_on(&[name])?;
            settings::set(&format!("ipv6/conf/{name}/ndisc_notify"), "1")?;
        } else {
            namespace::disable_ipv6(name)?;
        }
        Ok(endpoint
            .sysctls
            .iter()
            .try_for_each(|sysctl| sysctl.apply(name)))
    })??;
    let container_link = require(container_socket, name)?;
    if !container_link.up || container_link.mtu != mtu {
        container_socket.request(&link::change(container_link.index).u32(nl::IFLA_MTU, mtu))?;
    }
    link::set_address(container_socket, container_link.index, endpoint.address)?;
    for &cidr in &endpoint.link_local {
        container_socket.request(&link::add_address(container_link.index, cidr, cidr.address))?;
    }
    if let Some(gateway) = endpoint.gateway {
        container_socket.request(&route::default(gateway, container_link.index))?;
    }
    if let Some((address, gateway)) = endpoint.ipv6 {
        link::set_address(container_socket, container_link.index, address)?;
        if let Some(gateway) = gateway {
            container_socket.request(&route::default(gateway, container_link.index))?;
        }
    }
    Ok(())
}

/// Updates neighbors that have cached a different MAC address for the interface's IP addresses.
/// With `arp_notify` and `ndisc_notify`, the kernel sends a gratuitous ARP request and an
/// unsolicited neighbor advertisement whenever the MAC address is set.
pub fn announce(
    container_socket: &mut NetlinkSocket,
    endpoint: &Endpoint<'_>,
) -> Result<(), SandboxError> {
    let index = require(container_socket, endpoint.name)?.index;
    let set_mac = link::change(index).attribute(nl::IFLA_ADDRESS, &endpoint.mac.0);
    Ok(container_socket.request(&set_mac)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sysctls_of_the_interface_are_accepted() {
        for (text, valid) in [
            ("net.ipv4.conf.IFNAME.forwarding=1", true),
            ("net.ipv4.conf.IFNAME.forwarding", false),
            ("net.ipv4.conf.all.forwarding=1", false),
            ("net.ipv4.conf.IFNAME.../../ip_forward=1", false),
            ("net.ipv4.conf.IFNAME.a/b=1", false),
            ("kernel.a.b.IFNAME.c=1", false),
        ] {
            assert_eq!(text.parse::<Sysctl>().is_ok(), valid, "{text}");
        }
    }
}
