//! Resolves `linux.cgroupsPath` to an absolute path within each cgroup hierarchy.

use super::detect;
use crate::proc;
use shoal_protocol::{Failure, WithContext};

const FIELD: &str = "reading linux.cgroupsPath";
/// The maximum length of a cgroup name (NAME_MAX).
const NAME_BYTES_MAX: usize = 255;
/// The maximum length of a cgroup path. It leaves room for the control file names within PATH_MAX
/// (4096).
const PATH_BYTES_MAX: usize = 3072;

/// Resolves the cgroup path of a container:
/// - An absolute path (`/a/b`) is relative to the mount point of each hierarchy.
/// - A relative path (`a/b`) defaults to the container ID. On v1 and hybrid hosts, it is relative
///   to the hierarchy root, as in crun, so that it is the same in every hierarchy and for every
///   caller. On v2, it is relative to the parent of the caller's cgroup, as in runc, because a
///   cgroup that contains the caller cannot delegate controllers.
/// - With `systemd`, `slice:prefix:name` resolves to the directory that systemd would create for
///   the unit. The default is `system.slice:shoal:ID` for root and `user.slice:shoal:ID` for other
///   users.
///
/// Rejects `..`, the hierarchy root, invalid directory names and malformed slice names. Errors name
/// the field.
pub fn resolve(cgroups_path: &str, systemd: bool, id: &str) -> Result<String, Failure> {
    let is_root = rustix::process::geteuid().is_root();
    let self_cgroup = proc::read("/proc/self/cgroup").context("reading /proc/self/cgroup")?;
    resolve_as(cgroups_path, systemd, id, is_root, &self_cgroup)
}

fn resolve_as(
    cgroups_path: &str,
    systemd: bool,
    id: &str,
    is_root: bool,
    self_cgroup: &str,
) -> Result<String, Failure> {
    let path = if systemd {
        unit_path(cgroups_path, id, is_root)?
    } else if cgroups_path.starts_with('/') {
        cgroups_path.to_owned()
    } else {
        let relative = if cgroups_path.is_empty() {
            id
        } else {
            cgroups_path
        };
        format!("{}/{relative}", relative_base(self_cgroup))
    };
    Ok(format!("/{}", check(&path)?.join("/")))
}

/// Splits a path into components. Rejects a path that is relative, could escape the hierarchy, or
/// cannot be created.
pub fn check(path: &str) -> Result<Vec<String>, Failure> {
    let refuse = |reason: &str| Err(Failure::invalid(FIELD, format!("path {path:?} {reason}")));
    let parts = crate::rootfs_path::components(FIELD, path)?;
    if parts.is_empty() {
        return refuse(
            "is the root of the hierarchy; specify a dedicated cgroup for the container",
        );
    }
    if path.len() > PATH_BYTES_MAX {
        return Err(Failure::invalid(
            FIELD,
            format!(
                "the path is {} bytes long, which exceeds the limit of {PATH_BYTES_MAX}",
                path.len()
            ),
        ));
    }
    if parts.iter().any(|part| part.len() > NAME_BYTES_MAX) {
        return refuse("has a component longer than 255 bytes");
    }
    if path.contains('\n') {
        return refuse("contains a newline, which the kernel rejects");
    }
    Ok(parts)
}

/// Returns the parent of the caller's cgroup on a v2-only host, and the root otherwise.
fn relative_base(self_cgroup: &str) -> &str {
    match detect::parse_unified_path(self_cgroup) {
        Some(path) if self_cgroup.lines().count() == 1 => {
            path.rsplit_once('/').map_or("", |(dir, _)| dir)
        }
        _ => "",
    }
}

/// Returns the cgroup path of a systemd unit.
fn unit_path(cgroups_path: &str, id: &str, is_root: bool) -> Result<String, Failure> {
    let default = if is_root {
        "system.slice"
    } else {
        "user.slice"
    };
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
                format!("{cgroups_path:?} has no unit name after the last `:`"),
            ));
        }
        (name, _) if name.ends_with(".slice") => expand_slice(name)?
            .rsplit_once('/')
            .map_or_else(String::new, |(_, last)| last.to_owned()),
        (name, "") => format!("{name}.scope"),
        (name, prefix) => format!("{prefix}-{name}.scope"),
    };
    if scope.contains('/') {
        return Err(Failure::invalid(
            FIELD,
            format!("unit {scope:?} contains a `/`"),
        ));
    }
    Ok(format!("{}/{scope}", expand_slice(slice)?))
}

/// Expands a slice name to its path. `a-b.slice` is nested in `a.slice`, and `-.slice` is the root
/// (systemd.slice(5)).
fn expand_slice(slice: &str) -> Result<String, Failure> {
    let invalid = || {
        Failure::invalid(
            FIELD,
            format!("invalid slice name {slice:?}: expected a name such as a-b.slice"),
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
