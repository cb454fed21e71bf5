//! Validates the configured mounts before anything is created.

use super::{PROC_ALLOWED, id_maps};
use crate::mount_options::{self, Options};
use crate::sys::{check_no_nul, file};
use crate::{rootfs_path, userns};
use shoal_protocol::oci::{IdMapping, Mount, Spec};
use shoal_protocol::{Failure, WithContext};
use std::os::fd::OwnedFd;
use std::path::Path;

/// The maximum number of mounts per container. The kernel allows 100,000 per mount namespace.
pub const MOUNTS_MAX: usize = 4096;

/// A mount with its options parsed and its destination split into components.
#[derive(Debug, Clone)]
pub struct PlannedMount {
    pub mount: Mount,
    pub options: Options,
    pub destination: Vec<String>,
    /// The ID mapping, if this is an ID-mapped mount.
    pub id_mapping: Option<MountIdMapping>,
}

/// The source of a mount's ID mapping.
#[derive(Debug, Clone, PartialEq)]
pub enum MountIdMapping {
    /// Explicit UID and GID mappings, from the mount or from the container.
    Maps(Vec<IdMapping>, Vec<IdMapping>),
    /// The mappings of the user namespace at this path, which the container joins.
    UserNamespace(String),
}

impl MountIdMapping {
    /// Returns a user namespace that has these mappings.
    pub fn namespace(&self) -> Result<OwnedFd, Failure> {
        match self {
            Self::Maps(uids, gids) => userns::namespace(uids, gids),
            Self::UserNamespace(path) => file::open(path, libc::O_RDONLY)
                .context(format_args!("opening user namespace {path:?}")),
        }
    }
}

/// Validates and parses the mounts. Errors name the mount and the problem. `root` is the host path
/// of the container's root, if it has one, and is stripped from destinations that start with it.
pub fn plan(spec: &Spec, root: Option<&Path>) -> Result<Vec<PlannedMount>, Failure> {
    if spec.mounts.len() > MOUNTS_MAX {
        return Err(Failure::invalid(
            "reading mounts",
            format!(
                "{} mounts exceed the limit of {MOUNTS_MAX}",
                spec.mounts.len()
            ),
        ));
    }
    spec.mounts
        .iter()
        .map(|mount| plan_mount(mount, spec, root))
        .collect()
}

fn plan_mount(mount: &Mount, spec: &Spec, root: Option<&Path>) -> Result<PlannedMount, Failure> {
    let refuse = |reason: String| {
        Err(Failure::invalid(
            format!("reading the mount on {:?}", mount.destination),
            reason,
        ))
    };
    let destination = parse_destination(&mount.destination, root)?;
    let mut options = mount_options::parse(&mount.destination, &mount.options)?;
    options.bind |= mount.kind == "bind";
    if let Err(reason) = check_no_nul([&mount.source, &mount.kind]) {
        return refuse(reason);
    }
    if options.bind && !options.remount && !mount.source.starts_with('/') {
        return refuse(format!(
            "bind source {:?} is not an absolute path",
            mount.source
        ));
    }
    if !options.bind && !options.remount && mount.kind.is_empty() {
        return refuse("type is missing; specify a filesystem type or bind".into());
    }
    check_proc(mount, &options, &destination)?;
    let mut mount = mount.clone();
    if let Some(text) = &options.id_maps {
        let container = (&spec.linux.uid_mappings[..], &spec.linux.gid_mappings[..]);
        match id_maps::read(text, container) {
            Ok(maps) => (mount.uid_mappings, mount.gid_mappings) = maps,
            Err(reason) => return refuse(format!("option idmap: {reason}")),
        }
    }
    let has_mappings = !mount.uid_mappings.is_empty() || !mount.gid_mappings.is_empty();
    if has_mappings && (mount.uid_mappings.is_empty() || mount.gid_mappings.is_empty()) {
        return refuse("uidMappings and gidMappings must be specified together".into());
    }
    if (has_mappings || options.idmap.is_some()) && !options.bind {
        return refuse("only bind mounts can be ID-mapped; remove the idmap option".into());
    }
    let id_mapping = if has_mappings {
        Some(MountIdMapping::Maps(
            mount.uid_mappings.clone(),
            mount.gid_mappings.clone(),
        ))
    } else if options.idmap.is_none() {
        None
    } else if !spec.linux.uid_mappings.is_empty() {
        Some(MountIdMapping::Maps(
            spec.linux.uid_mappings.clone(),
            spec.linux.gid_mappings.clone(),
        ))
    } else if let Some(path) = joined_user_namespace(spec) {
        Some(MountIdMapping::UserNamespace(path))
    } else {
        return refuse(
            "idmap needs uidMappings and gidMappings on the mount or on the container".into(),
        );
    };
    Ok(PlannedMount {
        mount,
        options,
        destination,
        id_mapping,
    })
}

fn joined_user_namespace(spec: &Spec) -> Option<String> {
    let mut user_namespaces = spec
        .linux
        .namespaces
        .iter()
        .filter(|namespace| namespace.kind == "user");
    user_namespaces.next()?.path.clone()
}

/// Returns a warning for each filesystem-specific option on a bind mount, because such options are
/// ignored.
pub fn warnings(mounts: &[PlannedMount]) -> Vec<String> {
    mounts
        .iter()
        .filter(|planned| planned.options.bind)
        .flat_map(|planned| {
            planned.options.data.iter().map(|(key, _)| {
                format!(
                    "the mount on {:?} is a bind mount, so its option {key:?} is ignored",
                    planned.mount.destination
                )
            })
        })
        .collect()
}

/// Splits a destination into components. A relative destination is resolved against the container's
/// root (deprecated but required by runtime-spec, "Mounts"). As in runc, the root's host path is
/// stripped if it is a prefix.
fn parse_destination(path: &str, root: Option<&Path>) -> Result<Vec<String>, Failure> {
    let operation = "reading mounts.destination";
    let mut parts = if path.starts_with('/') || path.is_empty() {
        rootfs_path::components(operation, path)?
    } else {
        rootfs_path::components(operation, &format!("/{path}"))?
    };
    let prefix_length = root
        .map(Path::components)
        .map(|root| root.skip(1).map(|part| part.as_os_str()))
        .filter(|root| {
            let root: Vec<_> = root.clone().collect();
            parts.len() > root.len() && root.iter().zip(&parts).all(|(a, b)| *a == b.as_str())
        })
        .map_or(0, Iterator::count);
    parts.drain(..prefix_length);
    if parts.is_empty() {
        return Err(Failure::invalid(
            operation,
            "a mount on / would hide the root; choose another destination",
        ));
    }
    Ok(parts)
}

/// Allows only procfs on /proc, and only the files in `PROC_ALLOWED` as mount points inside it. A
/// bind mount on /proc is checked later, when its source is open.
fn check_proc(mount: &Mount, options: &Options, destination: &[String]) -> Result<(), Failure> {
    if destination[0] != "proc" || options.remount {
        return Ok(());
    }
    let path = destination.join("/");
    let (is_allowed, reason) = match destination.len() {
        1 => (options.bind || mount.kind == "proc", "not of type proc"),
        _ => (PROC_ALLOWED.contains(&path.as_str()), "inside /proc"),
    };
    if is_allowed {
        return Ok(());
    }
    Err(Failure::invalid(
        format!("reading the mount on {:?}", mount.destination),
        format!("\"/{path}\" cannot be mounted because it is {reason}"),
    ))
}

#[cfg(test)]
mod tests;
