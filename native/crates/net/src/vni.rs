//! Handles VNI conflicts. The kernel allows each combination of VNI and UDP port only once per
//! underlay namespace.

use crate::error::SandboxError;
use crate::link::VXLAN;
use crate::link::{self, Vxlan};
use crate::sandbox;
use crate::sandboxes::Sandboxes;
use crate::uplink::Host;
use std::thread;
use std::time::{Duration, Instant};

/// How long to retry. A VNI stays in use until the kernel has finished destroying a deleted
/// namespace.
const VNI_WAIT: Duration = Duration::from_secs(2);
const VNI_RETRY: Duration = Duration::from_millis(10);

/// Adds the VXLAN device to an existing sandbox. If the VNI is in use, the error names its holder.
pub fn add_vxlan(
    host: &mut Host,
    sandboxes: &mut Sandboxes,
    name: &str,
    config: Vxlan,
    mtu: u32,
) -> Result<(), SandboxError> {
    let deadline = Instant::now() + VNI_WAIT;
    loop {
        match sandbox::add_vxlan(&mut host.socket, sandboxes.require(name)?, config, mtu) {
            Err(SandboxError::Kernel(error)) if error.has_errno(libc::EEXIST) => {
                if let Some(holder) = holder(host, sandboxes, name, config)? {
                    return Err(SandboxError::Conflict(format!(
                        "VNI {} on port {} is taken by {holder}; remove that first",
                        config.vni, config.port
                    )));
                }
                // No holder was found, so the kernel is probably still destroying a deleted
                // namespace.
                if Instant::now() >= deadline {
                    return Err(SandboxError::Conflict(format!(
                        "VNI {} on port {} is still taken, after {} s, by a device in a network namespace that Shoal does not manage ({error})",
                        config.vni,
                        config.port,
                        VNI_WAIT.as_secs()
                    )));
                }
                thread::sleep(VNI_RETRY);
            }
            other => return other,
        }
    }
}

/// Finds what holds the VNI: a device in the host's namespace, or another sandbox.
fn holder(
    host: &mut Host,
    sandboxes: &mut Sandboxes,
    requesting_sandbox: &str,
    config: Vxlan,
) -> Result<Option<String>, SandboxError> {
    let links = link::all(&mut host.socket)?;
    if let Some(link) = links.iter().find(|link| conflicts_with(link.vxlan, config)) {
        return Ok(Some(format!("the device {} of the host", link.name)));
    }
    for name in sandboxes.names()? {
        if name != requesting_sandbox
            && let Some(sandbox) = sandboxes.get(&name)?
            && link::find(&mut sandbox.socket, VXLAN)?
                .is_some_and(|link| conflicts_with(link.vxlan, config))
        {
            return Ok(Some(format!("sandbox {name:?}")));
        }
    }
    Ok(None)
}

/// Returns whether a device has the same VNI and port, which prevents creating another.
fn conflicts_with(device: Option<Vxlan>, config: Vxlan) -> bool {
    device.is_some_and(|device| device.vni == config.vni && device.port == config.port)
}
