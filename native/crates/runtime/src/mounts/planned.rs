//! The mounts of a configuration, checked before anything is made.

use super::{PROC_ALLOWED, id_maps};
use crate::mount_options::{self, Options};
use crate::sys::{check_no_nul, file};
use crate::{rootfs_path, userns};
use shoal_protocol::oci::{IdMapping, Mount, Spec};
use shoal_protocol::{Doing, Failure};
use std::os::fd::OwnedFd;
use std::path::Path;

/// Most mounts of one container; a mount namespace of the kernel holds 100,000.
pub const MOUNTS_MAX: usize = 4096;

/// A mount with its options read and its destination split.
#[derive(Debug, Clone)]
pub struct PlannedMount {
    pub mount: Mount,
    pub options: Options,
    pub destination: Vec<String>,
    /// By what its files' owners are seen, if they are mapped.
    pub owners: Option<MountIdMapping>,
}

/// Where the mappings of a mount's owners come from.
#[derive(Debug, Clone)]
pub enum MountIdMapping {
    /// The mount's own, or the container's: of users and of groups.
    Maps(Vec<IdMapping>, Vec<IdMapping>),
    /// The user namespace at this path, which the container joins.
    Of(String),
}

impl MountIdMapping {
    /// A user namespace that has them.
    pub fn namespace(&self) -> Result<OwnedFd, Failure> {
        match self {
            Self::Maps(uids, gids) => userns::namespace(uids, gids),
            Self::Of(path) => file::open(path, libc::O_RDONLY)
                .doing(format_args!("opening user namespace {path:?}")),
        }
    }
}

/// Reads the mounts; every refusal names the mount and what is wrong with it.
/// `root` is the root's directory on the host, where it has one: a destination may be written from there.
pub fn plan(spec: &Spec, root: Option<&Path>) -> Result<Vec<PlannedMount>, Failure> {
    if spec.mounts.len() > MOUNTS_MAX {
        return Err(Failure::invalid(
            "reading mounts",
            format!(
                "{} mounts are over the limit of {MOUNTS_MAX}",
                spec.mounts.len()
            ),
        ));
    }
    spec.mounts
        .iter()
        .map(|mount| planned(mount, spec, root))
        .collect()
}

fn planned(mount: &Mount, spec: &Spec, root: Option<&Path>) -> Result<PlannedMount, Failure> {
    let refuse = |why: String| {
        Err(Failure::invalid(
            format!("reading the mount on {:?}", mount.destination),
            why,
        ))
    };
    let destination = destination(&mount.destination, root)?;
    let mut options = mount_options::parse(&mount.destination, &mount.options)?;
    options.bind |= mount.kind == "bind";
    if let Err(why) = check_no_nul([&mount.source, &mount.kind]) {
        return refuse(why);
    }
    if options.bind && !options.remount && !mount.source.starts_with('/') {
        return refuse(format!(
            "bind source {:?} is not an absolute path",
            mount.source
        ));
    }
    if !options.bind && !options.remount && mount.kind.is_empty() {
        return refuse("type is missing; name a file system, or bind".into());
    }
    check_proc(mount, &options, &destination)?;
    let mut mount = mount.clone();
    if let Some(text) = &options.id_maps {
        let container = (&spec.linux.uid_mappings[..], &spec.linux.gid_mappings[..]);
        match id_maps::read(text, container) {
            Ok(maps) => (mount.uid_mappings, mount.gid_mappings) = maps,
            Err(why) => return refuse(format!("option idmap: {why}")),
        }
    }
    let mapped = !mount.uid_mappings.is_empty() || !mount.gid_mappings.is_empty();
    if mapped && (mount.uid_mappings.is_empty() || mount.gid_mappings.is_empty()) {
        return refuse("uidMappings and gidMappings must be given both or not at all".into());
    }
    if (mapped || options.idmap.is_some()) && !options.bind {
        return refuse("only bind mounts can have their owners mapped; leave idmap out".into());
    }
    let owners = if mapped {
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
        Some(MountIdMapping::Of(path))
    } else {
        return refuse(
            "idmap needs uidMappings and gidMappings, of the mount or of the container".into(),
        );
    };
    Ok(PlannedMount {
        mount,
        options,
        destination,
        owners,
    })
}

fn joined_user_namespace(spec: &Spec) -> Option<String> {
    let mut users = spec
        .linux
        .namespaces
        .iter()
        .filter(|one| one.kind == "user");
    users.next()?.path.clone()
}

/// Ignored parts of the mounts, for warnings: data that a bind cannot tell any file system.
pub fn warnings(mounts: &[PlannedMount]) -> Vec<String> {
    mounts
        .iter()
        .filter(|planned| planned.options.bind)
        .flat_map(|planned| {
            planned.options.data.iter().map(|(key, _)| {
                format!(
                    "the mount on {:?} is a bind: its option {key:?} has no meaning and is ignored",
                    planned.mount.destination
                )
            })
        })
        .collect()
}

/// A relative destination is from the root (runtime-spec "Mounts": deprecated, still to be taken), and one that begins with the root's
/// own path is taken as below it, as runc does.
fn destination(path: &str, root: Option<&Path>) -> Result<Vec<String>, Failure> {
    let doing = "reading mounts.destination";
    let mut parts = if path.starts_with('/') || path.is_empty() {
        rootfs_path::components(doing, path)?
    } else {
        rootfs_path::components(doing, &format!("/{path}"))?
    };
    let inner = root
        .map(Path::components)
        .map(|root| root.skip(1).map(|part| part.as_os_str()))
        .filter(|root| {
            let root: Vec<_> = root.clone().collect();
            parts.len() > root.len() && root.iter().zip(&parts).all(|(a, b)| *a == b.as_str())
        })
        .map_or(0, Iterator::count);
    parts.drain(..inner);
    if parts.is_empty() {
        return Err(Failure::invalid(
            doing,
            "a mount on / would hide the root; choose another destination",
        ));
    }
    Ok(parts)
}

/// /proc itself is procfs (a bind is looked at when its source is open); in it, few files may be covered.
fn check_proc(mount: &Mount, options: &Options, destination: &[String]) -> Result<(), Failure> {
    if destination[0] != "proc" || options.remount {
        return Ok(());
    }
    let path = destination.join("/");
    let (good, why) = match destination.len() {
        1 => (options.bind || mount.kind == "proc", "not of type proc"),
        _ => (PROC_ALLOWED.contains(&path.as_str()), "inside /proc"),
    };
    if good {
        return Ok(());
    }
    Err(Failure::invalid(
        format!("reading the mount on {:?}", mount.destination),
        format!("\"/{path}\" cannot be mounted because it is {why}"),
    ))
}

#[cfg(test)]
mod tests;
