//! Everything about the files of a container, checked before anything is made; and what can be made or taken of it before its first process is in its
//! mount namespace.

use crate::mounts::{self, MountContext, MountIdMapping, PlannedMount};
use crate::root::{self, RootSource};
use crate::sys::Syscall;
use crate::{devices, masks, mount_options, other_mount_ns, rootfs_path, sysctl};
use shoal_protocol::oci::Spec;
use shoal_protocol::{Doing, Failure};
use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

/// Everything about the files of a container, checked before anything is made.
#[derive(Debug, Clone)]
pub struct FilesystemPlan {
    pub source: RootSource,
    pub mounts: Vec<PlannedMount>,
    /// Devices in /dev besides the default ones; None where the configuration binds a /dev of the host.
    pub(super) devices: Option<Vec<devices::Node>>,
    pub(super) masked: Vec<Vec<String>>,
    pub(super) readonly_paths: Vec<Vec<String>>,
    pub(super) readonly: bool,
    pub(super) sysctl: BTreeMap<String, String>,
    /// (`MS_*`, recursive) of `linux.rootfsPropagation`.
    pub(super) propagation: Option<(u64, bool)>,
    pub(super) working_directory: Vec<String>,
    pub(super) mount_label: String,
    /// `CLONE_NEW*` of the container's own namespaces, made or joined.
    pub(super) owned: u64,
}

/// Sources of mounts that had to be opened outside the container's user namespace, by the mount's place in the list.
#[derive(Debug, Default)]
pub struct MountSources(pub(super) Vec<Option<OwnedFd>>);

impl MountSources {
    /// The descriptors' numbers, for who closes all others.
    pub fn fds(&self) -> impl Iterator<Item = i32> {
        self.0.iter().flatten().map(std::os::fd::AsRawFd::as_raw_fd)
    }
}

impl FilesystemPlan {
    /// Checks mounts, devices, paths and kernel settings. `owned` are the container's own namespaces (`CLONE_NEW*`).
    pub fn new(spec: &Spec, source: RootSource, owned: u64) -> Result<Self, Failure> {
        root::validate(&source)?;
        sysctl::validate(&spec.linux.sysctl, owned)?;
        let place = match &source {
            RootSource::Directory(path) => Some(path.as_path()),
            RootSource::Overlay(_) => None,
        };
        let mounts = mounts::plan(spec, place)?;
        let bound_dev = mounts
            .iter()
            .any(|planned| planned.options.bind && planned.destination == ["dev"]);
        let nodes = devices::plan(&spec.linux.devices)?;
        if spec.linux.mount_label.contains(['\0', '\n']) {
            return Err(Failure::invalid(
                "reading linux.mountLabel",
                format!(
                    "{:?} holds a NUL byte or a line's end",
                    spec.linux.mount_label
                ),
            ));
        }
        let word = &spec.linux.rootfs_propagation;
        let propagation = match (word.as_str(), mount_options::propagation(word)) {
            ("", _) => None,
            (_, Some(known)) => Some(known),
            (other, None) => {
                return Err(Failure::invalid(
                    "reading linux.rootfsPropagation",
                    format!(
                        "{other:?} is not one of shared, slave, private, unbindable and these with a leading r"
                    ),
                ));
            }
        };
        Ok(Self {
            source,
            mounts,
            devices: if bound_dev { None } else { Some(nodes) },
            masked: hidden("reading linux.maskedPaths", &spec.linux.masked_paths)?,
            readonly_paths: hidden("reading linux.readonlyPaths", &spec.linux.readonly_paths)?,
            readonly: spec.root.readonly,
            sysctl: spec.linux.sysctl.clone(),
            propagation,
            working_directory: rootfs_path::clean(&spec.process.cwd),
            mount_label: spec.linux.mount_label.clone(),
            owned,
        })
    }

    /// Ignored parts of the configuration, one line each, for the log.
    pub fn warnings(&self) -> Vec<String> {
        mounts::warnings(&self.mounts)
    }

    /// Opens, in the caller's user and mount namespace, what the container's first process could not. Nothing is opened
    /// where neither a user namespace nor mapped owners are asked for, but for the files of other processes.
    pub fn sources(&self, calls: &dyn Syscall) -> Result<MountSources, Failure> {
        let user = self.owns(libc::CLONE_NEWUSER);
        let mut trees = Vec::new();
        for planned in &self.mounts {
            let wanted = planned.options.bind && !planned.options.remount;
            // Below the root it is what earlier mounts have put there, which only the container's namespace has.
            let within =
                Path::new(&planned.mount.source).starts_with(root::mount_point(&self.source));
            let outside = (user && !planned.options.copy_symlink) || planned.owners.is_some();
            let tree = if wanted && outside && !within {
                let owners = planned
                    .owners
                    .as_ref()
                    .map(MountIdMapping::namespace)
                    .transpose()?;
                mounts::source_tree(calls, planned, owners.as_ref().map(AsFd::as_fd))?
            } else if wanted {
                other_mount_ns::of_process(planned)?
            } else {
                None
            };
            trees.push(tree);
        }
        Ok(MountSources(trees))
    }

    /// Whether the mount at this place in the list is the view of the control groups, and nothing after it lies below or over it: then it is as good
    /// as the last one.
    pub(super) fn can_wait(&self, index: usize) -> bool {
        let planned = &self.mounts[index];
        let at = &planned.destination;
        let concerns = |other: &PlannedMount| {
            other.destination.starts_with(at) || at.starts_with(&other.destination)
        };
        is_view(planned) && !self.mounts[index + 1..].iter().any(concerns)
    }

    /// Whether that mount can even come after the masks. Those of other directories than `/proc` and `/sys` could lead there by a link.
    pub(super) fn can_be_last(&self, index: usize) -> bool {
        let at = &self.mounts[index].destination;
        let apart = |hidden: &Vec<String>| {
            matches!(hidden[0].as_str(), "proc" | "sys")
                && !hidden.starts_with(at)
                && !at.starts_with(hidden)
        };
        let mut hidden = self.masked.iter().chain(&self.readonly_paths);
        self.can_wait(index) && hidden.all(apart) && !self.working_directory.starts_with(at)
    }

    /// The view of the container's own v1 groups, for who has made them: init, which would mount it, has enough to do. None where that is no less
    /// work, or has to be done in the container's namespaces.
    pub(crate) fn view(&self, calls: &dyn Syscall, context: &MountContext) -> Option<OwnedFd> {
        let plain = self.owns(libc::CLONE_NEWNS)
            && self.owns(libc::CLONE_NEWCGROUP)
            && !self.owns(libc::CLONE_NEWUSER);
        let mut mounts = self.mounts.iter().filter(|planned| is_view(planned));
        mounts::bound_view(calls, context, mounts.next().filter(|_| plain)?)
    }

    pub(super) fn owns(&self, kind: libc::c_int) -> bool {
        self.owned & u64::from(kind.cast_unsigned()) != 0
    }

    /// Whether the root can be built by a process that has left the host's mounts, with its `host_fds`.
    pub(crate) fn can_leave(&self, context: &MountContext) -> bool {
        let root = root::mount_point(&self.source);
        let private = libc::MS_PRIVATE | libc::MS_REC;
        self.owns(libc::CLONE_NEWNS)
            && !self.owns(libc::CLONE_NEWUSER)
            && !context.nodev
            && self.mount_label.is_empty()
            && self.propagation.is_none()
            && self.host_propagation() == private
            && self.mounts.iter().all(|planned| {
                // The view of groups that are not the container's own is bound from the host's mounts.
                let seen = is_view(planned) && !self.owns(libc::CLONE_NEWCGROUP);
                !seen && mounts::can_be_taken(planned, root)
            })
    }

    /// Opens what is needed of the host's files. `sources` are those that the parent had to open.
    pub(crate) fn host_fds(
        &self,
        calls: &dyn Syscall,
        sources: MountSources,
    ) -> Result<HostMountFds, Failure> {
        let mut given = sources.0.into_iter();
        let tree = |planned: &PlannedMount| match given.next().flatten() {
            None if planned.options.bind => mounts::taken_tree(calls, planned).map(Some),
            given => Ok(given),
        };
        let sources = self.mounts.iter().map(tree).collect::<Result<_, _>>()?;
        let null = (!self.masked.is_empty()).then(|| masks::null_tree(calls));
        Ok(HostMountFds {
            sources: MountSources(sources),
            null: null.transpose().doing("taking /dev/null along")?,
            kcore: devices::has_kcore(calls),
        })
    }

    /// Clones the sources of shared binds while the namespace's mounts are still peers of the host's. Only these clones stay peers.
    pub(super) fn with_shared_sources(
        &self,
        calls: &dyn Syscall,
        sources: MountSources,
    ) -> Result<MountSources, Failure> {
        if !matches!(self.propagation, Some((libc::MS_SHARED, _))) {
            return Ok(sources);
        }
        let root = root::mount_point(&self.source);
        let mut given = sources.0.into_iter();
        let tree = |planned: &PlannedMount| {
            let options = &planned.options;
            let is_shared = matches!(options.propagation.last(), Some((libc::MS_SHARED, _)));
            match given.next().flatten() {
                None if options.bind && is_shared && mounts::can_be_taken(planned, root) => {
                    mounts::taken_tree(calls, planned).map(Some)
                }
                given => Ok(given),
            }
        };
        let trees = self.mounts.iter().map(tree).collect::<Result<_, _>>()?;
        Ok(MountSources(trees))
    }

    /// Propagation that the host's mounts get in the container's namespace first of all.
    pub(super) fn host_propagation(&self) -> libc::c_ulong {
        let listens = self.mounts.iter().any(|planned| {
            let of = |(kind, _): &(u64, bool)| *kind == libc::MS_SLAVE || *kind == libc::MS_SHARED;
            planned.options.propagation.iter().any(of)
        });
        match self.propagation {
            Some((libc::MS_SHARED | libc::MS_SLAVE, _)) => libc::MS_SLAVE | libc::MS_REC,
            _ if listens => libc::MS_SLAVE | libc::MS_REC,
            _ => libc::MS_PRIVATE | libc::MS_REC,
        }
    }
}

/// Reads paths that are masked or read-only. One that is named twice is covered once.
fn hidden(doing: &str, paths: &[String]) -> Result<Vec<Vec<String>>, Failure> {
    let (mut read, mut seen) = (Vec::new(), BTreeSet::new());
    for path in paths {
        let parts = rootfs_path::components(doing, path)?;
        if parts.is_empty() {
            return Err(Failure::invalid(doing, format!("{path:?} is the root")));
        }
        if seen.insert(parts.clone()) {
            read.push(parts);
        }
    }
    Ok(read)
}

/// Mounts opened on the host, for a process that leaves the host's mount namespace (`empty_mount_ns`).
pub(crate) struct HostMountFds {
    pub(super) sources: MountSources,
    /// For masks; taken once.
    pub(super) null: Option<OwnedFd>,
    pub(super) kcore: bool,
}

/// Whether a mount is the view of the control groups.
pub(super) fn is_view(planned: &PlannedMount) -> bool {
    let options = &planned.options;
    planned.mount.kind.starts_with("cgroup") && !options.bind && !options.remount
}

/// Makes the sources of binds that are relative to the bundle absolute, as runtime-spec has them ("Mounts", `source`).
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
