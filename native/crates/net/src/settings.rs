//! Sets sysctls under /proc/sys/net in the calling thread's network namespace.

use crate::program::output_within;
use shoal_protocol::describe;
use std::fs;
use std::io;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const DIRECTORY: &str = "/proc/sys/net";
/// Passes bridged packets through the packet filter.
const BRIDGE_FILTER_SYSCTL: &str = "bridge/bridge-nf-call-iptables";
const BRIDGE_FILTER_SYSCTL_IPV6: &str = "bridge/bridge-nf-call-ip6tables";
/// The kernel treats any value but 0 as true. This one tells Shoal's change from the operator's.
const ENABLED_BY_SHOAL: &str = "2";
const MODPROBE_TIMEOUT: Duration = Duration::from_secs(30);

/// Sets a sysctl unless it already has the value. Returns false if the kernel does not have it.
pub fn set(name: &str, value: &str) -> io::Result<bool> {
    let path = Path::new(DIRECTORY).join(name);
    match fs::read_to_string(&path) {
        Ok(current_value) if current_value.trim() == value => return Ok(true),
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

/// Configures a sandbox: enables forwarding, disables ICMP redirects and reverse path filtering,
/// and keeps half-closed connections.
pub fn configure_sandbox() -> io::Result<()> {
    // Set this first, because changing it resets other sysctls.
    set("ipv4/ip_forward", "1")?;
    for interface in ["all", "default", "br0", "gw0"] {
        for setting in ["send_redirects", "accept_redirects", "rp_filter"] {
            set(&format!("ipv4/conf/{interface}/{setting}"), "0")?;
        }
    }
    extend_close_wait()
}

/// Configures a host interface so that replies to 127.0.0.1 can arrive on it. The daemon, not the
/// core, enables forwarding on the host.
pub fn configure_host_interface(device: &str) -> io::Result<()> {
    set(&format!("ipv4/conf/{device}/route_localnet"), "1")?;
    set(&format!("ipv4/conf/{device}/send_redirects"), "0")?;
    extend_close_wait()
}

/// Lets replies to 127.0.0.1 arrive on an interface of the operator.
pub fn enable_loopback_routing(device: &str) -> io::Result<()> {
    replace(
        &format!("ipv4/conf/{device}/route_localnet"),
        "0",
        ENABLED_BY_SHOAL,
    )?;
    extend_close_wait()
}

/// Undoes `enable_loopback_routing`.
pub fn restore_loopback_routing(device: &str) -> io::Result<()> {
    replace(
        &format!("ipv4/conf/{device}/route_localnet"),
        ENABLED_BY_SHOAL,
        "0",
    )
}

/// Sets a sysctl only if it has the value `old`.
fn replace(name: &str, old: &str, new: &str) -> io::Result<()> {
    let current = fs::read_to_string(Path::new(DIRECTORY).join(name));
    if current.is_ok_and(|value| value.trim() == old) {
        set(name, new)?;
    }
    Ok(())
}

/// Enables IPv6 on statically addressed interfaces, without duplicate address detection or router
/// advertisements. Fails if the kernel has no IPv6.
pub fn enable_ipv6_on(interfaces: &[&str]) -> io::Result<()> {
    for interface in interfaces {
        for (setting, value) in [
            ("accept_dad", "0"),
            ("accept_ra", "0"),
            ("disable_ipv6", "0"),
        ] {
            let exists = set(&format!("ipv6/conf/{interface}/{setting}"), value)?;
            // Only `disable_ipv6` is required, because `lo` lacks some of the others.
            if !exists && setting == "disable_ipv6" {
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
pub fn enable_ipv6_forwarding() -> io::Result<()> {
    set("ipv6/conf/all/forwarding", "1").map(drop)
}

/// Keeps half-closed connections for an hour, unless the operator has changed the kernel's default.
fn extend_close_wait() -> io::Result<()> {
    const CLOSE_WAIT: &str = "netfilter/nf_conntrack_tcp_timeout_close_wait";
    const KERNEL_DEFAULT_SECONDS: &str = "60";
    const CLOSE_WAIT_SECONDS: &str = "3600";
    replace(CLOSE_WAIT, KERNEL_DEFAULT_SECONDS, CLOSE_WAIT_SECONDS)
}

/// Passes bridged packets through the packet filter, loading br_netfilter if necessary. Returns
/// false if it is unavailable.
pub fn enable_bridge_filtering() -> io::Result<bool> {
    Ok(load_bridge_filter()
        && set(BRIDGE_FILTER_SYSCTL, "1")?
        && set(BRIDGE_FILTER_SYSCTL_IPV6, "1")?)
}

/// Loads br_netfilter unless it is loaded. Returns false if the kernel does not have it.
pub fn load_bridge_filter() -> bool {
    let is_loaded = || Path::new(DIRECTORY).join(BRIDGE_FILTER_SYSCTL).exists();
    if is_loaded() {
        return true;
    }
    let loaded = output_within(
        Command::new("modprobe").arg("br_netfilter"),
        MODPROBE_TIMEOUT,
    );
    loaded.is_ok_and(|output| output.status.success()) && is_loaded()
}
