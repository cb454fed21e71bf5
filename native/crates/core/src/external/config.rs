//! Converts a configuration to the JSON for another runtime. The core's types omit every field that
//! has its default value, but other runtimes require some of these fields, or read their absence as
//! "unrestricted".

use crate::bundle;
use serde_json::{Value, json};
use shoal_protocol::oci::{Process, Spec};
use shoal_runtime::caps;

/// The version that the configuration declares. crun before 1.9 rejects later ones.
const OCI_VERSION: &str = "1.0.2";
/// The option that makes a bind mount and the mounts below it read-only.
const RECURSIVE_READ_ONLY: &str = "rro";

pub(super) fn has_recursive_read_only(spec: &Spec) -> bool {
    let mut options = spec.mounts.iter().flat_map(|mount| &mount.options);
    options.any(|option| option == RECURSIVE_READ_ONLY)
}

/// Returns the contents of config.json. Without `has_rro`, only the top of a bind mount is
/// read-only, as in Docker.
pub(super) fn container(spec: &Spec, has_rro: bool) -> Value {
    let mut spec = spec.clone();
    spec.oci_version = OCI_VERSION.to_owned();
    spec.root.path = bundle::ROOTFS.to_owned();
    for options in spec.mounts.iter_mut().map(|mount| &mut mount.options) {
        if options.iter().any(|option| option == RECURSIVE_READ_ONLY) {
            options.retain(|option| has_rro || option != RECURSIVE_READ_ONLY);
            options.push("ro".to_owned());
        }
    }
    let mut config = json!(spec);
    config["process"] = process(&spec.process);
    let linux = &mut config["linux"];
    for device in linux["devices"].as_array_mut().into_iter().flatten() {
        set_defaults(device, &json!({"major": 0, "minor": 0}));
    }
    // Every runtime adds its own rules for the standard devices.
    let mut rules = vec![json!({"allow": false, "access": "rwm"})];
    for rule in &spec.linux.resources.devices {
        let mut rule = json!(rule);
        set_defaults(&mut rule, &json!({"allow": false}));
        rules.push(rule);
    }
    linux["resources"]["devices"] = rules.into();
    if let Some(linux) = linux.as_object_mut() {
        linux.retain(|_, value| !value.is_null());
    }
    config
}

pub(super) fn process(process: &Process) -> Value {
    let mut process = process.clone();
    // runc would fail to start a privileged container on a host that lacks a capability.
    caps::retain_available(&mut process.capabilities);
    let mut value = json!(process);
    set_defaults(&mut value, &json!({"cwd": "/"}));
    set_defaults(&mut value["user"], &json!({"uid": 0, "gid": 0}));
    let no_capabilities =
        json!({"bounding": [], "effective": [], "permitted": [], "inheritable": [], "ambient": []});
    set_defaults(&mut value["capabilities"], &no_capabilities);
    if let Some(size) = &process.console_size {
        value["consoleSize"] = json!({"height": size.height, "width": size.width});
    }
    value
}

fn set_defaults(value: &mut Value, defaults: &Value) {
    for (key, default) in defaults.as_object().into_iter().flatten() {
        if value[key].is_null() {
            value[key] = default.clone();
        }
    }
}

#[cfg(test)]
mod tests;
