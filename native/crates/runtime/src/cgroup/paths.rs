//! Which group `linux.cgroupsPath` means, as an absolute path below every hierarchy's mount.

use super::detect;
use crate::proc;
use shoal_protocol::{Doing, Failure};

const FIELD: &str = "reading linux.cgroupsPath";
/// Longest name of one group: a directory's (NAME_MAX).
const NAME_BYTES_MAX: usize = 255;
/// Longest path of a group, short enough for every file below it to be named (PATH_MAX is 4096).
const PATH_BYTES_MAX: usize = 3072;

/// The group of a container:
/// - `/a/b` is below the mount of every hierarchy;
/// - `a/b`, and the id when nothing is said, are below the root of the hierarchies on v1 and hybrid (as crun has it: only so
///   is the path one and the same in all of them, whoever asks later), and beside the caller's own group on v2 (as runc has
///   it: the caller's own holds the caller and can therefore not be given controllers);
/// - with `systemd`, `slice:prefix:name` is the directory that systemd would make for that unit; nothing said is
///   `system.slice:shoal:ID` for root and `user.slice:shoal:ID` for others.
///
/// Refused, with the field named: `..`, the root itself, names that a directory cannot have, and a broken slice.
pub fn resolve(cgroups_path: &str, systemd: bool, id: &str) -> Result<String, Failure> {
    let root = rustix::process::geteuid().is_root();
    let own = proc::read("/proc/self/cgroup").doing("reading /proc/self/cgroup")?;
    resolve_as(cgroups_path, systemd, id, root, &own)
}

fn resolve_as(
    cgroups_path: &str,
    systemd: bool,
    id: &str,
    root: bool,
    own: &str,
) -> Result<String, Failure> {
    let path = if systemd {
        unit(cgroups_path, id, root)?
    } else if cgroups_path.starts_with('/') {
        cgroups_path.to_owned()
    } else {
        let below = if cgroups_path.is_empty() {
            id
        } else {
            cgroups_path
        };
        format!("{}/{below}", beside(own))
    };
    Ok(format!("/{}", check(&path)?.join("/")))
}

/// Refuses a path that is not absolute, could leave the hierarchy, or cannot be made.
pub fn check(path: &str) -> Result<Vec<String>, Failure> {
    let refuse = |why: &str| Err(Failure::invalid(FIELD, format!("path {path:?} {why}")));
    let parts = crate::rootfs_path::components(FIELD, path)?;
    if parts.is_empty() {
        return refuse("is the root of the hierarchy; name a group of the container's own");
    }
    if path.len() > PATH_BYTES_MAX {
        return Err(Failure::invalid(
            FIELD,
            format!(
                "it has {} bytes, over the limit of {PATH_BYTES_MAX}",
                path.len()
            ),
        ));
    }
    if parts.iter().any(|part| part.len() > NAME_BYTES_MAX) {
        return refuse("has a name of more than 255 bytes");
    }
    if path.contains('\n') {
        return refuse("holds a line end, which the kernel refuses");
    }
    Ok(parts)
}

/// The group in which the caller's own lies, on pure v2; else the root.
fn beside(own: &str) -> &str {
    match detect::parse_unified_path(own) {
        Some(path) if own.lines().count() == 1 => path.rsplit_once('/').map_or("", |(dir, _)| dir),
        _ => "",
    }
}

/// The directory of a systemd unit.
fn unit(cgroups_path: &str, id: &str, root: bool) -> Result<String, Failure> {
    let default = if root { "system.slice" } else { "user.slice" };
    let parts: Vec<&str> = cgroups_path.split(':').collect();
    let (slice, prefix, name) = match parts[..] {
        [""] => (default, "shoal", id),
        ["", prefix, name] => (default, prefix, name),
        [slice, prefix, name] => (slice, prefix, name),
        _ => {
            return Err(Failure::invalid(
                FIELD,
                format!(
                    "expected cgroupsPath to be of format \"slice:prefix:name\" for systemd cgroups, got {cgroups_path:?} instead"
                ),
            ));
        }
    };
    let scope = match (name, prefix) {
        ("", _) => {
            return Err(Failure::invalid(
                FIELD,
                format!("{cgroups_path:?} names no unit after its last `:`"),
            ));
        }
        (name, _) if name.ends_with(".slice") => expand(name)?
            .rsplit_once('/')
            .map_or_else(String::new, |(_, last)| last.to_owned()),
        (name, "") => format!("{name}.scope"),
        (name, prefix) => format!("{prefix}-{name}.scope"),
    };
    if scope.contains('/') {
        return Err(Failure::invalid(
            FIELD,
            format!("unit {scope:?} holds a `/`"),
        ));
    }
    Ok(format!("{}/{scope}", expand(slice)?))
}

/// `a-b.slice` lies in `a.slice` (systemd.slice(5)); `-.slice` is the root.
fn expand(slice: &str) -> Result<String, Failure> {
    let invalid = || {
        Failure::invalid(
            FIELD,
            format!("invalid slice name {slice:?}: it must be like a-b.slice"),
        )
    };
    let stem = slice
        .strip_suffix(".slice")
        .filter(|stem| !stem.is_empty() && !stem.contains('/'))
        .ok_or_else(invalid)?;
    if stem == "-" {
        return Ok(String::new());
    }
    let mut path = String::new();
    let mut prefix = String::new();
    for part in stem.split('-') {
        if part.is_empty() {
            return Err(invalid());
        }
        prefix.push_str(part);
        path = format!("{path}/{prefix}.slice");
        prefix.push('-');
    }
    Ok(path)
}

#[cfg(test)]
mod tests;
