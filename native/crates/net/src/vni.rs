//! Holders of VXLAN network numbers: the kernel takes each once in a namespace of tunnels.

use crate::error::SandboxError;
use crate::link::VXLAN;
use crate::link::{self, Vxlan};
use crate::sandbox;
use crate::sandboxes::Sandboxes;
use crate::uplink::Host;
use std::thread;
use std::time::{Duration, Instant};

/// A VNI is busy until the kernel has taken down a namespace that ended; it is asked again for this long.
const VNI_WAIT: Duration = Duration::from_secs(2);
const VNI_RETRY: Duration = Duration::from_millis(10);

/// Adds the VXLAN device to a sandbox that is there. When the VNI is taken, the error names the device that has it.
pub fn add_vxlan(
    host: &mut Host,
    sandboxes: &mut Sandboxes,
    name: &str,
    wanted: Vxlan,
    mtu: u32,
) -> Result<(), SandboxError> {
    let deadline = Instant::now() + VNI_WAIT;
    loop {
        match sandbox::add_vxlan(&mut host.socket, sandboxes.require(name)?, wanted, mtu) {
            Err(SandboxError::Kernel(error)) if error.is(libc::EEXIST) => {
                if let Some(holder) = holder(host, sandboxes, name, wanted)? {
                    return Err(SandboxError::Conflict(format!(
                        "VNI {} on port {} is taken by {holder}; remove that first",
                        wanted.vni, wanted.port
                    )));
                }
                // Neither here nor in a sandbox: a namespace that has ended is still being taken down by the kernel.
                if Instant::now() >= deadline {
                    return Err(SandboxError::Conflict(format!(
                        "VNI {} on port {} is still taken, after {} s, by a device in a network namespace that is not ours ({error})",
                        wanted.vni,
                        wanted.port,
                        VNI_WAIT.as_secs()
                    )));
                }
                thread::sleep(VNI_RETRY);
            }
            other => return other,
        }
    }
}

/// The holder of the VNI: a device in the host's namespace, or another sandbox.
fn holder(
    host: &mut Host,
    sandboxes: &mut Sandboxes,
    own: &str,
    wanted: Vxlan,
) -> Result<Option<String>, SandboxError> {
    let links = link::all(&mut host.socket)?;
    if let Some(link) = links.iter().find(|link| holds(link.vxlan, wanted)) {
        return Ok(Some(format!("the device {} of the host", link.name)));
    }
    for name in sandboxes.names()? {
        if name != own
            && let Some(sandbox) = sandboxes.get(&name)?
            && link::find(&mut sandbox.socket, VXLAN)?.is_some_and(|link| holds(link.vxlan, wanted))
        {
            return Ok(Some(format!("sandbox {name:?}")));
        }
    }
    Ok(None)
}

/// Whether a device keeps another with these settings from being made: the kernel wants VNI and port unique per namespace of the tunnel.
fn holds(device: Option<Vxlan>, wanted: Vxlan) -> bool {
    device.is_some_and(|device| device.vni == wanted.vni && device.port == wanted.port)
}
