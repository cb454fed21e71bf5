//! Settings of the calling thread's network namespace, under /proc/sys/net.

use shoal_protocol::describe;
use std::fs;
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};

const DIRECTORY: &str = "/proc/sys/net";
/// Lets the packet filter see what a bridge passes on.
const BRIDGED: &str = "bridge/bridge-nf-call-iptables";
const BRIDGED_IPV6: &str = "bridge/bridge-nf-call-ip6tables";

/// Gives a setting its value, unless it has it. False when the kernel has no such setting.
pub fn set(name: &str, value: &str) -> io::Result<bool> {
    let path = Path::new(DIRECTORY).join(name);
    match fs::read_to_string(&path) {
        Ok(now) if now.trim() == value => return Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        _ => {}
    }
    fs::write(&path, value).map(|()| true).map_err(|error| {
        io::Error::new(
            error.kind(),
            format!(
                "setting {} to {value}: {}",
                path.display(),
                describe(&error)
            ),
        )
    })
}

/// A sandbox routes between its bridge and this machine, tells nobody a shorter way, and keeps half-closed connections.
pub fn of_sandbox() -> io::Result<()> {
    // First: it resets others.
    set("ipv4/ip_forward", "1")?;
    for interface in ["all", "default", "br0", "gw0"] {
        for setting in ["send_redirects", "accept_redirects", "rp_filter"] {
            set(&format!("ipv4/conf/{interface}/{setting}"), "0")?;
        }
    }
    of_connections()
}

/// Prepares a host interface, through which replies to 127.0.0.1 can arrive. The daemon, not the core, enables forwarding on the host.
pub fn of_host(device: &str) -> io::Result<()> {
    set(&format!("ipv4/conf/{device}/route_localnet"), "1")?;
    set(&format!("ipv4/conf/{device}/send_redirects"), "0")?;
    of_connections()
}

/// Switches IPv6 on for interfaces whose addresses nobody else gives: they are used at once and no router changes them. A kernel without IPv6 is told.
pub fn enable_ipv6_on(interfaces: &[&str]) -> io::Result<()> {
    for interface in interfaces {
        for (setting, value) in [
            ("accept_dad", "0"),
            ("accept_ra", "0"),
            ("disable_ipv6", "0"),
        ] {
            let there = set(&format!("ipv6/conf/{interface}/{setting}"), value)?;
            // `lo` is made without some of them.
            if !there && setting == "disable_ipv6" {
                return Err(io::Error::new(
                    io::ErrorKind::Unsupported,
                    "this kernel has no IPv6 (CONFIG_IPV6, or it was booted with ipv6.disable=1)",
                ));
            }
        }
    }
    Ok(())
}

/// Enables IPv6 forwarding in a sandbox.
pub fn route_ipv6() -> io::Result<()> {
    set("ipv6/conf/all/forwarding", "1").map(drop)
}

/// Keeps half-closed connections for an hour, unless the operator has changed the kernel's default.
fn of_connections() -> io::Result<()> {
    const CLOSE_WAIT: &str = "netfilter/nf_conntrack_tcp_timeout_close_wait";
    const KERNEL_DEFAULT_SECONDS: &str = "60";
    const CLOSE_WAIT_SECONDS: &str = "3600";
    let current = fs::read_to_string(Path::new(DIRECTORY).join(CLOSE_WAIT));
    if current.is_ok_and(|seconds| seconds.trim() == KERNEL_DEFAULT_SECONDS) {
        set(CLOSE_WAIT, CLOSE_WAIT_SECONDS)?;
    }
    Ok(())
}

/// Has the packet filter see bridged packets, loading the kernel's module for it when need be. False when there is none.
pub fn filter_bridged() -> io::Result<bool> {
    Ok(load_bridge_filter() && set(BRIDGED, "1")? && set(BRIDGED_IPV6, "1")?)
}

/// Loads br_netfilter unless it is loaded. Returns false if the kernel does not have it.
pub fn load_bridge_filter() -> bool {
    let is_loaded = || Path::new(DIRECTORY).join(BRIDGED).exists();
    if is_loaded() {
        return true;
    }
    let loaded = Command::new("modprobe")
        .arg("br_netfilter")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status();
    loaded.is_ok_and(|status| status.success()) && is_loaded()
}
