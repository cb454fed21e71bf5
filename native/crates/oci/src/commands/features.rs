//! The `features` command: prints the supported features, as defined in features.md and
//! features-linux.md of the OCI runtime specification.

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
    let enabled = json!({"enabled": true});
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
            // With the systemd driver, a scope is created if the caller is root and systemd is
            // running. Otherwise, the cgroup is created directly at the path that the scope would
            // have.
            "cgroup": {"v1": true, "v2": true, "systemd": true, "systemdUser": false, "rdma": true},
            "seccomp": {
                "enabled": true,
                "actions": seccomp::ACTIONS,
                "operators": seccomp::OPERATORS,
                "archs": shoal_seccomp::arch::known(),
                "knownFlags": flags,
                "supportedFlags": flags,
            },
            "apparmor": enabled,
            "selinux": enabled,
            "intelRdt": {"enabled": true, "schemata": true, "monitoring": true},
            "memoryPolicy": {"modes": modes, "flags": mode_flags},
            "mountExtensions": {"idmap": enabled},
            "netDevices": enabled,
        },
        "annotations": {
            "io.shoal.commit": help::COMMIT.unwrap_or("unknown"),
            "io.shoal.version": env!("SHOAL_VERSION"),
            // Callers of runc and crun check these annotations before they offer checkpointing.
            "org.opencontainers.runc.checkpoint.enabled": "false",
            "run.oci.crun.checkpoint.enabled": "false",
        },
        "potentiallyUnsafeConfigAnnotations": [plan::KEEP_GROUPS],
    })
}

#[cfg(test)]
mod tests;
