//! Validates a container's filesystem configuration before anything is created, and opens the mount
//! sources that must be opened before init enters its mount namespace.

use crate::mounts::{self, MountContext, MountIdMapping, PlannedMount};
use crate::root::{self, RootSource};
use crate::sys::Syscall;
use crate::{devices, mapped_overlay, masks, mount_options, other_mount_ns, rootfs_path, sysctl};
use shoal_protocol::oci::Spec;
use shoal_protocol::{Failure, WithContext};
use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;

/// The validated filesystem configuration of a container.
#[derive(Debug, Clone)]
pub struct FilesystemPlan {
    pub source: RootSource,
    pub mounts: Vec<PlannedMount>,
    /// The devices to create in addition to the defaults, or `None` if the configuration
    /// bind-mounts /dev from the host.
    pub(super) devices: Option<Vec<devices::Node>>,
    pub(super) masked: Vec<Vec<String>>,
    pub(super) readonly_paths: Vec<Vec<String>>,
    pub(super) readonly: bool,
    pub(super) sysctl: BTreeMap<String, String>,
    /// The parsed `linux.rootfsPropagation`: the `MS_*` flag, and whether it is recursive.
    pub(super) propagation: Option<(u64, bool)>,
    pub(super) working_directory: Vec<String>,
    pub(super) mount_label: String,
    /// The namespaces that the container creates or joins, as `CLONE_NEW*` flags.
    pub(super) namespace_flags: u64,
}

/// The mount sources that had to be opened outside the container's user namespace, indexed like the
/// mount list.
#[derive(Debug, Default)]
pub struct MountSources(pub(super) Vec<Option<OwnedFd>>);

impl MountSources {
    /// Returns the descriptor numbers, so that the caller can keep them open while it closes all
    /// others.
    pub fn fds(&self) -> impl Iterator<Item = i32> {
        self.0.iter().flatten().map(std::os::fd::AsRawFd::as_raw_fd)
    }
}

impl FilesystemPlan {
    /// Validates mounts, devices, paths and sysctls. `namespace_flags` holds the `CLONE_NEW*` flags
    /// of the container's namespaces.
    pub fn new(spec: &Spec, source: RootSource, namespace_flags: u64) -> Result<Self, Failure> {
        root::validate(&source)?;
        sysctl::validate(&spec.linux.sysctl, namespace_flags)?;
        let root_path = match &source {
            RootSource::Directory(path) => Some(path.as_path()),
            RootSource::Overlay(_) => None,
        };
        let mounts = mounts::plan(spec, root_path)?;
        let bound_dev = mounts
            .iter()
            .any(|planned| planned.options.bind && planned.destination == ["dev"]);
        let nodes = devices::plan(&spec.linux.devices)?;
        if spec.linux.mount_label.contains(['\0', '\n']) {
            return Err(Failure::invalid(
                "reading linux.mountLabel",
                format!(
                    "{:?} contains a NUL byte or a newline",
                    spec.linux.mount_label
                ),
            ));
        }
        let propagation_name = &spec.linux.rootfs_propagation;
        let propagation = match (
            propagation_name.as_str(),
            mount_options::propagation(propagation_name),
        ) {
            ("", _) => None,
            (_, Some(parsed)) => Some(parsed),
            (other, None) => {
                return Err(Failure::invalid(
                    "reading linux.rootfsPropagation",
                    format!(
                        "{other:?} is not one of shared, slave, private and unbindable, with an optional r prefix"
                    ),
                ));
            }
        };
        Ok(Self {
            source,
            mounts,
            devices: if bound_dev { None } else { Some(nodes) },
            masked: parse_paths("reading linux.maskedPaths", &spec.linux.masked_paths)?,
            readonly_paths: parse_paths("reading linux.readonlyPaths", &spec.linux.readonly_paths)?,
            readonly: spec.root.readonly,
            sysctl: spec.linux.sysctl.clone(),
            propagation,
            working_directory: rootfs_path::clean(&spec.process.cwd),
            mount_label: spec.linux.mount_label.clone(),
            namespace_flags,
        })
    }

    /// Returns a warning for each part of the configuration that is ignored.
    pub fn warnings(&self) -> Vec<String> {
        mounts::warnings(&self.mounts)
    }

    /// Opens the mount sources that init could not open itself, in the caller's user and mount
    /// namespaces. This is needed only with a user namespace, for ID-mapped mounts, and for sources
    /// that belong to another process.
    pub fn sources(&self, calls: &dyn Syscall) -> Result<MountSources, Failure> {
        let has_user_namespace = self.has_namespace(libc::CLONE_NEWUSER);
        let mut trees = Vec::new();
        // Creating a user namespace takes a fork, and most mounts have the same mapping.
        let mut last_mapping: Option<(&MountIdMapping, OwnedFd)> = None;
        for planned in &self.mounts {
            let is_bind = planned.options.bind && !planned.options.remount;
            // A source under the container's root may depend on earlier mounts, which exist only in
            // the container's namespace.
            let is_inside_root =
                Path::new(&planned.mount.source).starts_with(root::mount_point(&self.source));
            let needs_parent = (has_user_namespace && !planned.options.copy_symlink)
                || planned.id_mapping.is_some();
            let tree = if is_bind && needs_parent && !is_inside_root {
                if let Some(mapping) = &planned.id_mapping
                    && last_mapping
                        .as_ref()
                        .is_none_or(|(last, _)| *last != mapping)
                {
                    last_mapping = Some((mapping, mapping.namespace()?));
                }
                let id_mapping = planned.id_mapping.as_ref().and(last_mapping.as_ref());
                self.source_tree(calls, planned, id_mapping.map(|(_, fd)| fd.as_fd()))?
            } else if is_bind {
                other_mount_ns::process_source_tree(planned)?
            } else {
                None
            };
            trees.push(tree);
        }
        Ok(MountSources(trees))
    }

    fn source_tree(
        &self,
        calls: &dyn Syscall,
        planned: &PlannedMount,
        id_mapping: Option<BorrowedFd<'_>>,
    ) -> Result<Option<OwnedFd>, Failure> {
        let source = &planned.mount.source;
        if let (RootSource::Overlay(rootfs), Some(id_mapping)) = (&self.source, id_mapping) {
            let mut images = rootfs.image_mounts.iter();
            if let Some(image) =
                images.find(|image| Path::new(source).starts_with(&image.directory))
            {
                return mapped_overlay::image(image, source, &rootfs.mount_label, id_mapping)
                    .map(Some);
            }
        }
        mounts::source_tree(calls, planned, id_mapping)
    }

    /// Returns whether the mount at `index` is a cgroup mount that no later mount overlaps, so that
    /// it can be performed last.
    pub(super) fn can_defer(&self, index: usize) -> bool {
        let planned = &self.mounts[index];
        let mount_point = &planned.destination;
        let overlaps = |other: &PlannedMount| {
            other.destination.starts_with(mount_point)
                || mount_point.starts_with(&other.destination)
        };
        is_cgroup_mount(planned) && !self.mounts[index + 1..].iter().any(overlaps)
    }

    /// Returns whether the cgroup mount at `index` can also be deferred until after the masked and
    /// read-only paths are set up. It cannot if any such path is outside `/proc` and `/sys`,
    /// because a symlink could point that path at the mount.
    pub(super) fn can_defer_past_masks(&self, index: usize) -> bool {
        let mount_point = &self.mounts[index].destination;
        let is_unrelated = |protected_path: &Vec<String>| {
            matches!(protected_path[0].as_str(), "proc" | "sys")
                && !protected_path.starts_with(mount_point)
                && !mount_point.starts_with(protected_path)
        };
        let mut protected_path = self.masked.iter().chain(&self.readonly_paths);
        self.can_defer(index)
            && protected_path.all(is_unrelated)
            && !self.working_directory.starts_with(mount_point)
    }

    /// Builds the mount tree for the container's v1 cgroups in the parent, which saves init the
    /// work. Returns `None` if that would not save work, or if the mount must be created in the
    /// container's namespaces.
    pub(crate) fn view(&self, calls: &dyn Syscall, context: &MountContext) -> Option<OwnedFd> {
        let is_eligible = self.has_namespace(libc::CLONE_NEWNS)
            && self.has_namespace(libc::CLONE_NEWCGROUP)
            && !self.has_namespace(libc::CLONE_NEWUSER);
        let mut mounts = self
            .mounts
            .iter()
            .filter(|planned| is_cgroup_mount(planned));
        mounts::bound_view(calls, context, mounts.next().filter(|_| is_eligible)?)
    }

    pub(super) fn has_namespace(&self, kind: libc::c_int) -> bool {
        self.namespace_flags & u64::from(kind.cast_unsigned()) != 0
    }

    /// Returns whether a process that has left the host's mount namespace can build the root from
    /// its `host_fds`.
    pub(crate) fn can_build_without_host_mounts(&self, context: &MountContext) -> bool {
        let root = root::mount_point(&self.source);
        let private = libc::MS_PRIVATE | libc::MS_REC;
        self.has_namespace(libc::CLONE_NEWNS)
            && !self.has_namespace(libc::CLONE_NEWUSER)
            && !context.nodev
            && self.mount_label.is_empty()
            && self.propagation.is_none()
            && self.host_propagation() == private
            && self.mounts.iter().all(|planned| {
                // Without a cgroup namespace, the cgroup mount is bind-mounted from the host.
                let is_bound_from_host =
                    is_cgroup_mount(planned) && !self.has_namespace(libc::CLONE_NEWCGROUP);
                !is_bound_from_host && mounts::can_mount_without_host(planned, root)
            })
    }

    /// Opens the host files that setup needs. `sources` holds those that the parent has already
    /// opened.
    pub(crate) fn host_fds(
        &self,
        calls: &dyn Syscall,
        sources: MountSources,
    ) -> Result<HostMountFds, Failure> {
        let mut opened = sources.0.into_iter();
        let tree = |planned: &PlannedMount| match opened.next().flatten() {
            None if planned.options.bind => mounts::clone_source_tree(calls, planned).map(Some),
            opened => Ok(opened),
        };
        let sources = self.mounts.iter().map(tree).collect::<Result<_, _>>()?;
        let null = (!self.masked.is_empty()).then(|| masks::null_tree(calls));
        Ok(HostMountFds {
            sources: MountSources(sources),
            null: null.transpose().context("opening the host's /dev/null")?,
            kcore: devices::has_kcore(calls),
        })
    }

    /// Clones the sources of shared bind mounts. This must happen while the namespace's mounts are
    /// still in the same peer groups as the host's, because afterwards only these clones stay in
    /// those groups.
    pub(super) fn with_shared_sources(
        &self,
        calls: &dyn Syscall,
        sources: MountSources,
    ) -> Result<MountSources, Failure> {
        if !matches!(self.propagation, Some((libc::MS_SHARED, _))) {
            return Ok(sources);
        }
        let root = root::mount_point(&self.source);
        let mut opened = sources.0.into_iter();
        let tree = |planned: &PlannedMount| {
            let options = &planned.options;
            let is_shared = matches!(options.propagation.last(), Some((libc::MS_SHARED, _)));
            match opened.next().flatten() {
                None if options.bind
                    && is_shared
                    && mounts::can_mount_without_host(planned, root) =>
                {
                    mounts::clone_source_tree(calls, planned).map(Some)
                }
                opened => Ok(opened),
            }
        };
        let trees = self.mounts.iter().map(tree).collect::<Result<_, _>>()?;
        Ok(MountSources(trees))
    }

    /// Returns the propagation type that is applied first to the host's mounts in the container's
    /// namespace.
    pub(super) fn host_propagation(&self) -> libc::c_ulong {
        let receives_propagation = self.mounts.iter().any(|planned| {
            let is_slave_or_shared =
                |(kind, _): &(u64, bool)| *kind == libc::MS_SLAVE || *kind == libc::MS_SHARED;
            planned.options.propagation.iter().any(is_slave_or_shared)
        });
        match self.propagation {
            Some((libc::MS_SHARED | libc::MS_SLAVE, _)) => libc::MS_SLAVE | libc::MS_REC,
            _ if receives_propagation => libc::MS_SLAVE | libc::MS_REC,
            _ => libc::MS_PRIVATE | libc::MS_REC,
        }
    }
}

/// Parses a list of masked or read-only paths and removes duplicates.
fn parse_paths(operation: &str, paths: &[String]) -> Result<Vec<Vec<String>>, Failure> {
    let (mut parsed_paths, mut seen) = (Vec::new(), BTreeSet::new());
    for path in paths {
        let parts = rootfs_path::components(operation, path)?;
        if parts.is_empty() {
            return Err(Failure::invalid(operation, format!("{path:?} is the root")));
        }
        if seen.insert(parts.clone()) {
            parsed_paths.push(parts);
        }
    }
    Ok(parsed_paths)
}

/// Mounts opened on the host for a process that leaves the host's mount namespace
/// (`empty_mount_ns`).
pub(crate) struct HostMountFds {
    pub(super) sources: MountSources,
    /// The /dev/null mount that is used to mask files. It is consumed on first use.
    pub(super) null: Option<OwnedFd>,
    pub(super) kcore: bool,
}

/// Returns whether a mount exposes the cgroup filesystem to the container.
pub(super) fn is_cgroup_mount(planned: &PlannedMount) -> bool {
    let options = &planned.options;
    planned.mount.kind.starts_with("cgroup") && !options.bind && !options.remount
}

/// Resolves relative bind mount sources against the bundle directory, as runtime-spec requires
/// ("Mounts", `source`).
pub fn resolve_sources(spec: &mut Spec, bundle: &std::path::Path) -> Result<(), Failure> {
    for entry in &mut spec.mounts {
        let bind = entry.kind == "bind"
            || entry
                .options
                .iter()
                .any(|option| option == "bind" || option == "rbind");
        if bind && !entry.source.is_empty() && !entry.source.starts_with('/') {
            entry.source = bundle
                .join(&entry.source)
                .into_os_string()
                .into_string()
                .map_err(|path| {
                    Failure::invalid(
                        format!("reading the mount on {:?}", entry.destination),
                        format!("source {path:?} is not UTF-8"),
                    )
                })?;
        }
    }
    Ok(())
}
