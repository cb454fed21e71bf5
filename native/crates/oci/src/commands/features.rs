//! `features`: what this runtime supports, as features.md and features-linux.md of the runtime specification have it.

use super::print_json;
use crate::error::CliError;
use crate::help;
use serde_json::{Value, json};
use shoal_protocol::oci::{VERSION, VERSION_MIN};
use shoal_runtime::{caps, mount_options, namespaces, plan, scheduling};
use shoal_seccomp::names as seccomp;

pub fn run() -> Result<u8, CliError> {
    print_json(&features())
}

fn features() -> Value {
    let yes = json!({"enabled": true});
    let mut kinds = namespaces::KINDS.map(|(name, _)| name);
    kinds.sort_unstable();
    let capabilities = caps::names().map(|name| format!("CAP_{name}"));
    let flags = seccomp::FLAGS.map(|(name, _)| name);
    let (modes, mode_flags) = scheduling::memory_policy_names();
    json!({
        "ociVersionMin": VERSION_MIN,
        "ociVersionMax": VERSION,
        "hooks": [
            "prestart", "createRuntime", "createContainer", "startContainer", "poststart", "poststop",
        ],
        "mountOptions": mount_options::names(),
        "linux": {
            "namespaces": kinds,
            "capabilities": capabilities.collect::<Vec<_>>(),
            // systemd: by a scope for root where it runs; else by the path that the scope would have.
            "cgroup": {"v1": true, "v2": true, "systemd": true, "systemdUser": false, "rdma": true},
            "seccomp": {
                "enabled": true,
                "actions": seccomp::ACTIONS,
                "operators": seccomp::OPERATORS,
                "archs": shoal_seccomp::arch::known(),
                "knownFlags": flags,
                "supportedFlags": flags,
            },
            "apparmor": yes,
            "selinux": yes,
            "intelRdt": {"enabled": true, "schemata": true, "monitoring": true},
            "memoryPolicy": {"modes": modes, "flags": mode_flags},
            "mountExtensions": {"idmap": yes},
            "netDevices": yes,
        },
        "annotations": {
            "io.shoal.commit": help::COMMIT.unwrap_or("unknown"),
            "io.shoal.version": env!("CARGO_PKG_VERSION"),
            // Callers of runc and crun look here before they offer checkpoints.
            "org.opencontainers.runc.checkpoint.enabled": "false",
            "run.oci.crun.checkpoint.enabled": "false",
        },
        "potentiallyUnsafeConfigAnnotations": [plan::KEEP_GROUPS],
    })
}

#[cfg(test)]
mod tests;
