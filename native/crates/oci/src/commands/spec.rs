//! `spec`: a sample config.json.

use crate::args::Parsed;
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

pub fn run(parsed: &Parsed) -> Result<u8, CliError> {
    let path = absolute(parsed.text("bundle").unwrap_or("."))?.join(FILE);
    let text = if parsed.on("rootless") {
        rootless(&sample(unified()), identity())?
    } else {
        sample(unified())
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

fn unified() -> bool {
    Path::new("/sys/fs/cgroup/cgroup.controllers").exists()
}

fn identity() -> (u32, u32) {
    (geteuid().as_raw(), getegid().as_raw())
}

fn sample(unified: bool) -> String {
    let cgroup = if unified {
        ",\n\t\t\t{\n\t\t\t\t\"type\": \"cgroup\"\n\t\t\t}"
    } else {
        ""
    };
    SAMPLE
        .replace("@VERSION@", VERSION)
        .replace("@CGROUP@", cgroup)
}

/// Without a network of its own, with a user namespace of the caller alone, the host's /sys, and no limits.
fn rootless(sample: &str, (uid, gid): (u32, u32)) -> Result<String, CliError> {
    let broken = |error: serde_json::Error| CliError::new(format!("writing the sample: {error}"));
    let mut spec: Value = serde_json::from_slice(sample.as_bytes()).map_err(broken)?;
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
            // Ids of the host that a single mapping cannot give.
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
        .map_err(broken)?;
    String::from_utf8(text).map_err(|error| CliError::new(format!("writing the sample: {error}")))
}

#[cfg(test)]
mod tests;
