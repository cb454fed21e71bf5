//! A configuration checked as a whole before anything is made: what passes here fails later only for the world's reasons.

use crate::caps::{self, Masks};
use crate::namespaces::{self, Namespaces};
use crate::sys::check_no_nul;
use crate::{cgroup, filesystem, hooks, net_devices, rlimits, scheduling, user, userns};

pub use crate::root::RootSource;
use shoal_protocol::Failure;
use shoal_protocol::oci::{self, Spec};

/// Longest host name and domain name the kernel takes.
pub const HOSTNAME_BYTES_MAX: usize = 64;

/// crun's annotation by which the program keeps its caller's further groups: `1`.
pub const KEEP_GROUPS: &str = "run.oci.keep_original_groups";

/// Whether a configuration asks for its caller's groups.
pub fn keeps_groups(spec: &Spec) -> bool {
    spec.annotations
        .get(KEEP_GROUPS)
        .is_some_and(|value| value == "1")
}

/// Arguments of `Plan::new`.
#[derive(Debug, Clone)]
pub struct Input {
    /// Checked by the caller: callers differ in what an id may be.
    pub container_id: String,
    pub spec: Spec,
    pub root: RootSource,
    /// The group, as an absolute path in every hierarchy.
    pub cgroup: String,
}

/// Everything needed to make one container.
#[derive(Debug, Clone)]
pub struct Plan {
    pub container_id: String,
    pub spec: Spec,
    /// The root, mounts, devices and what is hidden of them.
    pub files: filesystem::FilesystemPlan,
    pub cgroup: String,
    pub caps: Masks,
    pub namespaces: Namespaces,
    /// Further groups are the caller's (`KEEP_GROUPS`). Only for a caller whose groups the container's owner has anyway: never set here.
    pub keep_groups: bool,
}

impl Plan {
    /// Checks and reads a configuration. Every refusal names field and value.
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
        let owned = namespaces.flags().cast_unsigned().into();
        let files = filesystem::FilesystemPlan::new(&spec, input.root, owned)?;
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

    /// Parts of the configuration that do not take effect, one line each, for the log. In runc's words where it has them.
    pub fn warnings(&self) -> Vec<String> {
        let mut lines = cgroup::warnings(&self.spec.linux.resources);
        lines.extend(caps::warnings(&self.spec.process.capabilities));
        lines.extend(self.files.warnings());
        lines
    }

    /// Whether the container has a namespace of its own of this kind (`CLONE_NEW*`) that is new.
    pub fn makes(&self, kind: i32) -> bool {
        self.namespaces.makes(kind)
    }
}

/// Checks a process that is started in a container, its first or a later one. None at all (no args) is refused only where one is needed.
pub fn check_process(process: &oci::Process) -> Result<(), Failure> {
    let doing = "reading process";
    let texts = process.args.iter().chain(&process.env);
    check_no_nul(texts).map_err(|why| Failure::invalid(doing, why))?;
    let cwd = &process.cwd;
    if !cwd.is_empty() && (!cwd.starts_with('/') || cwd.contains('\0')) {
        return Err(Failure::invalid(
            "reading process.cwd",
            format!("{cwd:?} is not an absolute path; begin it with /"),
        ));
    }
    rlimits::validate(&process.rlimits)?;
    if let Some(score) = process
        .oom_score_adj
        .filter(|score| !(-1000..=1000).contains(score))
    {
        return Err(Failure::invalid(
            doing,
            format!("oomScoreAdj {score} is not in -1000..1000"),
        ));
    }
    let user = &process.user;
    for (field, id) in [("uid", user.uid), ("gid", user.gid)].into_iter().chain(
        user.additional_gids
            .iter()
            .map(|gid| ("additionalGids", *gid)),
    ) {
        // -1 means "as it is" to setresuid(2): the program would stay root.
        if id > user::ID_MAX {
            return Err(Failure::invalid(
                format!("reading process.user.{field}"),
                format!("{id} is over {}; it is nobody's", user::ID_MAX),
            ));
        }
    }
    if let Some(umask) = user.umask.filter(|umask| *umask > 0o777) {
        return Err(Failure::invalid(
            doing,
            format!("user.umask {umask} is over 511 (0777)"),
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
                format!("{value:?} is over {HOSTNAME_BYTES_MAX} bytes or holds a NUL byte"),
            ));
        }
    }
    Ok(())
}

/// Refuses settings of namespaces that the container does not have for itself.
fn check_namespaces(spec: &Spec, namespaces: &Namespaces) -> Result<(), Failure> {
    let linux = &spec.linux;
    let is_mapped = !linux.uid_mappings.is_empty() || !linux.gid_mappings.is_empty();
    let is_masked = !linux.masked_paths.is_empty();
    let is_protected = !linux.readonly_paths.is_empty();
    let is_spread = !linux.rootfs_propagation.is_empty();
    let has_clocks = !linux.time_offsets.is_empty();
    let has_domain = !spec.domainname.is_empty();
    for (kind, field, is_used) in [
        (libc::CLONE_NEWUTS, "hostname", !spec.hostname.is_empty()),
        (libc::CLONE_NEWUTS, "domainname", has_domain),
        (libc::CLONE_NEWNS, "linux.maskedPaths", is_masked),
        (libc::CLONE_NEWNS, "linux.readonlyPaths", is_protected),
        (libc::CLONE_NEWNS, "linux.rootfsPropagation", is_spread),
        (libc::CLONE_NEWUSER, "linux.uidMappings", is_mapped),
        (namespaces::NEWTIME, "linux.timeOffsets", has_clocks),
    ] {
        if is_used && !namespaces.has(kind) {
            let name = namespaces::name(kind);
            return Err(Failure::invalid(
                format!("reading {field}"),
                format!(
                    "it needs a {name} namespace of the container's own; add {{\"type\":\"{name}\"}} to linux.namespaces"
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
    if namespaces.makes(libc::CLONE_NEWUSER)
        && (linux.uid_mappings.is_empty() || linux.gid_mappings.is_empty())
    {
        return Err(Failure::invalid(
            "reading linux.uidMappings",
            "a new user namespace needs linux.uidMappings and linux.gidMappings",
        ));
    }
    if namespaces.joins(namespaces::NEWTIME) && has_clocks {
        return Err(Failure::invalid(
            "reading linux.timeOffsets",
            "offsets of a time namespace that is joined by path cannot be changed; leave them out",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
