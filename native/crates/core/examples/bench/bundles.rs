//! Creates the OCI bundles that all benchmarked runtimes share. They are based on the output of
//! `runc spec`; the `dockerlike` bundles add Docker's default options.

use serde_json::{Map, Value, json};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

const BUSYBOX: &str = "/usr/bin/busybox";
/// Docker's default seccomp profile, from the Debian package golang-github-containers-common.
const SECCOMP: &str = "/usr/share/containers/seccomp.json";

/// Docker's default capabilities.
pub const CAPS: [&str; 14] = [
    "CAP_AUDIT_WRITE",
    "CAP_CHOWN",
    "CAP_DAC_OVERRIDE",
    "CAP_FOWNER",
    "CAP_FSETID",
    "CAP_KILL",
    "CAP_MKNOD",
    "CAP_NET_BIND_SERVICE",
    "CAP_NET_RAW",
    "CAP_SETFCAP",
    "CAP_SETGID",
    "CAP_SETPCAP",
    "CAP_SETUID",
    "CAP_SYS_CHROOT",
];

/// Returns the path of the root file system that `make_rootfs` creates.
pub fn rootfs(dir: &Path) -> PathBuf {
    dir.join("rootfs")
}

/// Creates a root file system that contains only a static busybox.
pub fn make_rootfs(dir: &Path) -> Result<(), String> {
    let root = rootfs(dir);
    let make = || -> std::io::Result<()> {
        for name in ["bin", "dev", "etc", "proc", "sys", "tmp"] {
            fs::create_dir_all(root.join(name))?;
        }
        fs::copy(BUSYBOX, root.join("bin/busybox"))?;
        for applet in ["true", "sleep", "sh"] {
            symlink("busybox", root.join("bin").join(applet))?;
        }
        Ok(())
    };
    make().map_err(|error| format!("creating {}: {error}", root.display()))
}

/// Writes the bundles `base`, `dockerlike`, `sleep` and `dockerlike-sleep` under `dir`.
pub fn make(dir: &Path) -> Result<(), String> {
    let base = base_spec(dir)?;
    let docker = dockerlike(base.clone())?;
    for (name, spec) in [("base", base), ("dockerlike", docker)] {
        write(dir, name, &spec)?;
        let mut sleeping = spec;
        sleeping["process"]["args"] = json!(["/bin/sleep", "1d"]);
        let name = if name == "base" {
            "sleep".to_owned()
        } else {
            format!("{name}-sleep")
        };
        write(dir, &name, &sleeping)?;
    }
    Ok(())
}

fn write(dir: &Path, name: &str, spec: &Value) -> Result<(), String> {
    let bundle = dir.join(name);
    let write_config = || -> std::io::Result<()> {
        fs::create_dir_all(&bundle)?;
        fs::write(bundle.join("config.json"), serde_json::to_vec_pretty(spec)?)
    };
    write_config().map_err(|error| format!("writing the bundle {}: {error}", bundle.display()))
}

fn base_spec(dir: &Path) -> Result<Value, String> {
    let spec_dir = dir.join("spec");
    fs::create_dir_all(&spec_dir).map_err(|error| format!("{}: {error}", spec_dir.display()))?;
    let result = Command::new("runc")
        .arg("spec")
        .arg("-b")
        .arg(&spec_dir)
        .status();
    if !result.is_ok_and(|status| status.success()) {
        return Err("`runc spec` failed: is Debian's runc installed?".into());
    }
    let mut spec = read(&spec_dir.join("config.json"))?;
    spec["process"]["terminal"] = json!(false);
    spec["process"]["args"] = json!(["/bin/true"]);
    spec["root"]["path"] = json!(rootfs(dir));
    Ok(spec)
}

fn dockerlike(mut spec: Value) -> Result<Value, String> {
    for kind in ["bounding", "effective", "permitted"] {
        spec["process"]["capabilities"][kind] = json!(CAPS);
    }
    if let Some(sets) = spec["process"]["capabilities"].as_object_mut() {
        sets.remove("ambient");
    }
    spec["process"]["noNewPrivileges"] = json!(false);
    spec["root"]["readonly"] = json!(false);
    spec["linux"]["seccomp"] = seccomp()?;
    let mut devices = vec![json!({"allow": false, "access": "rwm"})];
    for (major, minor) in [(1, 5), (1, 3), (1, 9), (1, 8), (5, 0), (5, 1)] {
        devices.push(
            json!({"allow": true, "type": "c", "major": major, "minor": minor, "access": "rwm"}),
        );
    }
    spec["linux"]["resources"]["devices"] = Value::Array(devices);
    if let Some(masked) = spec["linux"]["maskedPaths"].as_array_mut() {
        masked.push(json!("/sys/devices/virtual/powercap"));
    }
    Ok(spec)
}

/// Resolves Docker's seccomp profile for the default capabilities and this architecture, as dockerd
/// does for config.json.
fn seccomp() -> Result<Value, String> {
    let profile = read(Path::new(SECCOMP))?;
    let mut out = Map::new();
    out.insert("defaultAction".into(), profile["defaultAction"].clone());
    if let Some(errno) = profile.get("defaultErrnoRet") {
        out.insert("defaultErrnoRet".into(), errno.clone());
    }
    out.insert("architectures".into(), architectures());
    let rules = profile["syscalls"].as_array().cloned().unwrap_or_default();
    let applicable: Vec<Value> = rules
        .iter()
        .filter(|rule| applies(rule))
        .map(to_oci_rule)
        .collect();
    out.insert("syscalls".into(), Value::Array(applicable));
    Ok(Value::Object(out))
}

fn architectures() -> Value {
    if cfg!(target_arch = "x86_64") {
        json!(["SCMP_ARCH_X86_64", "SCMP_ARCH_X86", "SCMP_ARCH_X32"])
    } else {
        json!(["SCMP_ARCH_AARCH64", "SCMP_ARCH_ARM"])
    }
}

fn applies(rule: &Value) -> bool {
    let arch = if cfg!(target_arch = "x86_64") {
        "amd64"
    } else {
        "arm64"
    };
    let names = |section: &str, list: &str| -> Vec<String> {
        let found = rule[section][list].as_array().cloned().unwrap_or_default();
        found
            .iter()
            .filter_map(|name| Some(name.as_str()?.to_owned()))
            .collect()
    };
    let has_capability = |cap: &String| CAPS.contains(&cap.as_str());
    let included = names("includes", "arches");
    (included.is_empty() || included.iter().any(|name| name == arch))
        && names("includes", "caps").iter().all(has_capability)
        && !names("excludes", "arches").iter().any(|name| name == arch)
        && !names("excludes", "caps").iter().any(has_capability)
}

/// Converts a rule from Docker's profile format to the runtime-spec format.
fn to_oci_rule(rule: &Value) -> Value {
    let mut out = Map::new();
    for key in ["names", "action", "args"] {
        if let Some(value) = rule.get(key).filter(|value| !value.is_null()) {
            out.insert(key.into(), value.clone());
        }
    }
    if rule["action"] == "SCMP_ACT_ERRNO"
        && let Some(errno) = rule.get("errnoRet")
    {
        out.insert("errnoRet".into(), errno.clone());
    }
    Value::Object(out)
}

fn read(path: &Path) -> Result<Value, String> {
    let text = fs::read(path).map_err(|error| format!("{}: {error}", path.display()))?;
    serde_json::from_slice(&text).map_err(|error| format!("{}: {error}", path.display()))
}
