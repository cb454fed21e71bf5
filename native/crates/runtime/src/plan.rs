//! Validates a whole container configuration before anything is created. A configuration that
//! passes can fail later only because of the state of the host.

use crate::caps::{self, Masks};
use crate::namespaces::{self, Namespaces};
use crate::sys::check_no_nul;
use crate::{cgroup, filesystem, hooks, net_devices, rlimits, scheduling, user, userns};

pub use crate::root::RootSource;
use shoal_protocol::Failure;
use shoal_protocol::oci::{self, Spec};

/// The maximum length of a hostname or domain name that the kernel accepts.
pub const HOSTNAME_BYTES_MAX: usize = 64;

/// crun's annotation for keeping the caller's supplementary groups. The value `1` enables it.
pub const KEEP_GROUPS: &str = "run.oci.keep_original_groups";

/// Returns whether the configuration requests the caller's supplementary groups.
pub fn keeps_groups(spec: &Spec) -> bool {
    spec.annotations
        .get(KEEP_GROUPS)
        .is_some_and(|value| value == "1")
}

/// The arguments for `Plan::new`.
#[derive(Debug, Clone)]
pub struct Input {
    /// The caller validates the ID, because callers have different rules for it.
    pub container_id: String,
    pub spec: Spec,
    pub root: RootSource,
    /// The cgroup path, which is absolute within each hierarchy.
    pub cgroup: String,
}

/// Everything that is needed to create a container.
#[derive(Debug, Clone)]
pub struct Plan {
    pub container_id: String,
    pub spec: Spec,
    /// The root filesystem, mounts, devices and masked paths.
    pub files: filesystem::FilesystemPlan,
    pub cgroup: String,
    pub caps: Masks,
    pub namespaces: Namespaces,
    /// Whether to keep the caller's supplementary groups (`KEEP_GROUPS`). `new` never sets this. It
    /// is safe only if the container's owner already has the caller's groups.
    pub keep_groups: bool,
}

impl Plan {
    /// Validates a configuration and builds the plan. Errors name the field and its value.
    pub fn new(input: Input) -> Result<Self, Failure> {
        let spec = input.spec;
        cgroup::check_path(&input.cgroup)?;
        check_process(&spec.process)?;
        check_names(&spec)?;
        scheduling::validate(&spec.process, spec.linux.personality.as_ref())?;
        hooks::validate(&spec.hooks)?;
        cgroup::check(&spec.linux.resources)?;
        if let Some(policy) = &spec.linux.memory_policy {
            scheduling::validate_memory_policy(policy)?;
        }
        net_devices::validate(&spec.linux.net_devices)?;
        userns::validate("linux.uidMappings", &spec.linux.uid_mappings)?;
        userns::validate("linux.gidMappings", &spec.linux.gid_mappings)?;
        let namespaces = Namespaces::read(&spec.linux.namespaces)?;
        check_namespaces(&spec, &namespaces)?;
        let namespace_flags = namespaces.flags().cast_unsigned().into();
        let files = filesystem::FilesystemPlan::new(&spec, input.root, namespace_flags)?;
        let caps = caps::masks(&spec.process.capabilities);
        Ok(Self {
            container_id: input.container_id,
            caps,
            namespaces,
            files,
            cgroup: input.cgroup,
            keep_groups: false,
            spec,
        })
    }

    /// Returns a warning for each setting that has no effect, using runc's wording where there is
    /// one.
    pub fn warnings(&self) -> Vec<String> {
        let mut lines = cgroup::warnings(&self.spec.linux.resources);
        lines.extend(caps::warnings(&self.spec.process.capabilities));
        lines.extend(self.files.warnings());
        lines
    }

    /// Returns whether the container creates a new namespace of this type (`CLONE_NEW*`).
    pub fn creates(&self, kind: i32) -> bool {
        self.namespaces.creates(kind)
    }
}

/// Validates the configuration of an init or exec process. Empty args are accepted here, and are
/// rejected later if a command is needed.
pub fn check_process(process: &oci::Process) -> Result<(), Failure> {
    let operation = "reading process";
    let texts = process.args.iter().chain(&process.env);
    check_no_nul(texts).map_err(|reason| Failure::invalid(operation, reason))?;
    let cwd = &process.cwd;
    if !cwd.is_empty() && (!cwd.starts_with('/') || cwd.contains('\0')) {
        return Err(Failure::invalid(
            "reading process.cwd",
            format!("{cwd:?} is not an absolute path; it must start with /"),
        ));
    }
    rlimits::validate(&process.rlimits)?;
    if let Some(score) = process
        .oom_score_adj
        .filter(|score| !(-1000..=1000).contains(score))
    {
        return Err(Failure::invalid(
            operation,
            format!("oomScoreAdj {score} is not in -1000..1000"),
        ));
    }
    let user = &process.user;
    for (field, id) in [("uid", user.uid), ("gid", user.gid)].into_iter().chain(
        user.additional_gids
            .iter()
            .map(|gid| ("additionalGids", *gid)),
    ) {
        // setresuid(2) treats -1 as "unchanged", which would leave the process running as root.
        if id > user::ID_MAX {
            return Err(Failure::invalid(
                format!("reading process.user.{field}"),
                format!("{id} exceeds the maximum ID {}", user::ID_MAX),
            ));
        }
    }
    if let Some(umask) = user.umask.filter(|umask| *umask > 0o777) {
        return Err(Failure::invalid(
            operation,
            format!("user.umask {umask} exceeds 511 (0777)"),
        ));
    }
    Ok(())
}

fn check_names(spec: &Spec) -> Result<(), Failure> {
    for (field, value) in [
        ("hostname", &spec.hostname),
        ("domainname", &spec.domainname),
    ] {
        if value.len() > HOSTNAME_BYTES_MAX || value.contains('\0') {
            return Err(Failure::invalid(
                format!("reading {field}"),
                format!(
                    "{value:?} is longer than {HOSTNAME_BYTES_MAX} bytes or contains a NUL byte"
                ),
            ));
        }
    }
    Ok(())
}

/// Rejects settings that require a namespace that the container does not have.
fn check_namespaces(spec: &Spec, namespaces: &Namespaces) -> Result<(), Failure> {
    let linux = &spec.linux;
    let is_mapped = !linux.uid_mappings.is_empty() || !linux.gid_mappings.is_empty();
    let has_masked_paths = !linux.masked_paths.is_empty();
    let has_readonly_paths = !linux.readonly_paths.is_empty();
    let has_propagation = !linux.rootfs_propagation.is_empty();
    let has_time_offsets = !linux.time_offsets.is_empty();
    let has_domain = !spec.domainname.is_empty();
    for (kind, field, is_used) in [
        (libc::CLONE_NEWUTS, "hostname", !spec.hostname.is_empty()),
        (libc::CLONE_NEWUTS, "domainname", has_domain),
        (libc::CLONE_NEWNS, "linux.maskedPaths", has_masked_paths),
        (libc::CLONE_NEWNS, "linux.readonlyPaths", has_readonly_paths),
        (
            libc::CLONE_NEWNS,
            "linux.rootfsPropagation",
            has_propagation,
        ),
        (libc::CLONE_NEWUSER, "linux.uidMappings", is_mapped),
        (namespaces::NEWTIME, "linux.timeOffsets", has_time_offsets),
    ] {
        if is_used && !namespaces.has(kind) {
            let name = namespaces::name(kind);
            return Err(Failure::invalid(
                format!("reading {field}"),
                format!(
                    "this setting requires a separate {name} namespace; add {{\"type\":\"{name}\"}} to linux.namespaces"
                ),
            ));
        }
    }
    if !linux.net_devices.is_empty() && !namespaces.has(libc::CLONE_NEWNET) {
        return Err(Failure::invalid(
            "reading linux.netDevices",
            "unable to move network devices without a NET namespace; add {\"type\":\"network\"} to linux.namespaces",
        ));
    }
    if namespaces.creates(libc::CLONE_NEWUSER)
        && (linux.uid_mappings.is_empty() || linux.gid_mappings.is_empty())
    {
        return Err(Failure::invalid(
            "reading linux.uidMappings",
            "a new user namespace needs linux.uidMappings and linux.gidMappings",
        ));
    }
    if namespaces.joins(namespaces::NEWTIME) && has_time_offsets {
        return Err(Failure::invalid(
            "reading linux.timeOffsets",
            "offsets of a time namespace that is joined by path cannot be changed; remove linux.timeOffsets",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
