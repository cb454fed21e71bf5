//! The `spec` command: writes a sample config.json.

use crate::args::ParsedArgs;
use crate::context::absolute;
use crate::error::CliError;
use rustix::process::{getegid, geteuid};
use serde::Serialize;
use serde_json::{Value, json};
use shoal_protocol::describe;
use shoal_protocol::oci::VERSION;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

const SAMPLE: &str = include_str!("sample.json");
const FILE: &str = "config.json";

pub fn run(parsed: &ParsedArgs) -> Result<u8, CliError> {
    let path = absolute(parsed.text("bundle").unwrap_or("."))?.join(FILE);
    let text = if parsed.is_enabled("rootless") {
        rootless(&sample(is_cgroup_v2()), effective_ids())?
    } else {
        sample(is_cgroup_v2())
    };
    let written = std::fs::OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o666)
        .open(&path)
        .and_then(|mut file| file.write_all(text.as_bytes()));
    match written {
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {
            Err(format!("File {} exists. Remove it first", path.display()).into())
        }
        Err(error) => Err(format!("writing {}: {}", path.display(), describe(&error)).into()),
        Ok(()) => Ok(0),
    }
}

fn is_cgroup_v2() -> bool {
    Path::new("/sys/fs/cgroup/cgroup.controllers").exists()
}

fn effective_ids() -> (u32, u32) {
    (geteuid().as_raw(), getegid().as_raw())
}

fn sample(is_cgroup_v2: bool) -> String {
    let cgroup = if is_cgroup_v2 {
        ",\n\t\t\t{\n\t\t\t\t\"type\": \"cgroup\"\n\t\t\t}"
    } else {
        ""
    };
    SAMPLE
        .replace("@VERSION@", VERSION)
        .replace("@CGROUP@", cgroup)
}

/// Converts the sample for rootless use. The result has no network namespace and no resource
/// limits, maps only the caller into a user namespace, and bind-mounts the host's /sys.
fn rootless(sample: &str, (uid, gid): (u32, u32)) -> Result<String, CliError> {
    let to_error = |error: serde_json::Error| CliError::new(format!("writing the sample: {error}"));
    let mut spec: Value = serde_json::from_slice(sample.as_bytes()).map_err(to_error)?;
    let linux = &mut spec["linux"];
    linux["resources"].take();
    linux["uidMappings"] = json!([{"containerID": 0, "hostID": uid, "size": 1}]);
    linux["gidMappings"] = json!([{"containerID": 0, "hostID": gid, "size": 1}]);
    for namespace in linux["namespaces"].as_array_mut().into_iter().flatten() {
        if namespace["type"] == "network" {
            namespace["type"] = "user".into();
        }
    }
    for mount in spec["mounts"].as_array_mut().into_iter().flatten() {
        if mount["destination"] == "/sys" {
            *mount = json!({
                "destination": "/sys", "type": "none", "source": "/sys",
                "options": ["rbind", "nosuid", "noexec", "nodev", "ro"],
            });
        } else if let Some(options) = mount["options"].as_array_mut() {
            // Drop uid= and gid= options, because they refer to IDs outside the single-ID mapping.
            options.retain(|option| {
                !option
                    .as_str()
                    .is_some_and(|text| text.starts_with("gid=") || text.starts_with("uid="))
            });
        }
    }
    let mut text = Vec::new();
    let tabs = serde_json::ser::PrettyFormatter::with_indent(b"\t");
    spec.serialize(&mut serde_json::Serializer::with_formatter(&mut text, tabs))
        .map_err(to_error)?;
    String::from_utf8(text).map_err(|error| CliError::new(format!("writing the sample: {error}")))
}

#[cfg(test)]
mod tests;
