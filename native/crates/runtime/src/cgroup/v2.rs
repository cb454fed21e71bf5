//! The cgroup v2 driver. A container has a single cgroup, which it enters through clone3. Device
//! rules are enforced by a BPF program.

use super::files::Files;
use super::group::{self, CreatedDirs, Existing, join};
use super::limits_v2::{self, CurrentLimits};
use super::settings::{self, Write};
use super::{
    Access, Driver, OomWatch, Stats, SubCgroup, check, detect, devices, ebpf, enter,
    flat_keyed_value, freeze, handle_permission_error, is_privileged, open_dir, stats_v2,
};
use crate::sys::{file, has_errno};
use shoal_protocol::{Failure, WithContext, describe, oci::Resources};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};

/// The name of the leaf cgroup that the runtime moves itself into if its presence prevents its
/// cgroup from delegating controllers.
const LEAF: &str = "shoal-self";

/// How the v2 hierarchy is used. `devices` is whether it enforces device rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum V2Role {
    /// v2 is the only hierarchy. As in runc, the container gets every available controller.
    Standalone { devices: bool },
    /// v2 supplements v1 on a hybrid host. Only the controllers that limits need are enabled.
    Hybrid { devices: bool },
}

/// The cgroup v2 driver.
pub struct V2 {
    pub mount: PathBuf,
    pub files: &'static dyn Files,
    pub role: V2Role,
    pub existing: Existing,
}

impl V2 {
    fn dir(&self, path: &str) -> PathBuf {
        join(&self.mount, path)
    }

    fn read_words(&self, file: &Path) -> Vec<String> {
        self.files
            .read(file)
            .unwrap_or_default()
            .split_whitespace()
            .map(str::to_owned)
            .collect()
    }

    /// Returns whether the hierarchy provides the controller.
    pub(super) fn provides_controller(&self, controller: &str) -> bool {
        self.read_words(&self.mount.join("cgroup.controllers"))
            .iter()
            .any(|name| name == controller)
    }

    /// Returns the controllers that have a required limit, each with the name of the configuration
    /// field.
    fn required_controllers(resources: &Resources) -> Vec<(String, String)> {
        let mut requested = Vec::new();
        for controller in limits_v2::CONTROLLERS {
            // Ignore errors here. Settings that depend on current values are validated when they
            // are applied.
            let writes = limits_v2::writes(controller, resources, &CurrentLimits::default());
            if let Some(write) = writes.into_iter().flatten().find(|write| write.required) {
                requested.push((controller.to_owned(), write.field));
            }
        }
        for name in resources.unified.keys() {
            let controller = name.split('.').next().unwrap_or_default();
            if controller != "cgroup" {
                requested.push((controller.to_owned(), format!("unified.{name}")));
            }
        }
        requested
    }

    /// Creates the cgroup and applies its limits. New directories are recorded in `created` for
    /// rollback.
    pub(super) fn build(
        &self,
        path: &str,
        resources: &Resources,
        created: &mut CreatedDirs,
    ) -> Result<(), Failure> {
        let dir = group::create(self.files, &self.mount, path, created)?;
        self.enable(path, &dir, &Self::required_controllers(resources))?;
        self.apply_limits(&dir, resources, &CurrentLimits::default())?;
        if self.limits_devices() {
            let rules = devices::rules(&resources.devices)?;
            if !ebpf::allows_everything(&rules) {
                self.install(&dir, &rules)?;
            }
        }
        Ok(())
    }

    fn install(&self, dir: &Path, rules: &[devices::Rule]) -> Result<(), Failure> {
        let group = file::open_dir(dir);
        match group.and_then(|group| ebpf::install(group.as_fd(), rules)) {
            // Device nodes cannot be created in a user namespace, so ignoring this error grants no
            // access.
            Err(error) if has_errno(&error, libc::EPERM) && !is_privileged() => Ok(()),
            other => other.context(format_args!(
                "setting linux.resources.devices: attaching the device program to {}",
                dir.display()
            )),
        }
    }

    /// Enables controllers for the cgroup, from the root down. An unavailable controller is an
    /// error only if a limit requires it.
    fn enable(
        &self,
        path: &str,
        dir: &Path,
        requested: &[(String, String)],
    ) -> Result<(), Failure> {
        if requested.is_empty() && matches!(self.role, V2Role::Hybrid { .. }) {
            return Ok(());
        }
        let needed = match self.role {
            V2Role::Standalone { .. } => self.read_words(&self.mount.join("cgroup.controllers")),
            V2Role::Hybrid { .. } => requested.iter().map(|(name, _)| name.clone()).collect(),
        };
        self.make_threaded_if_needed(dir, requested)?;
        let controllers_file = dir.join("cgroup.controllers");
        let has = |names: &[String], name: &String| names.contains(name);
        let enabled = self.read_words(&controllers_file);
        let missing: Vec<&String> = needed.iter().filter(|name| !has(&enabled, name)).collect();
        let mut delegation_error = None;
        if !missing.is_empty() {
            let ancestors = group::parents(&self.mount, path);
            for parent in std::iter::once(&self.mount).chain(&ancestors) {
                if let Err(error) = self.delegate(parent, &missing) {
                    delegation_error = Some((parent.clone(), error));
                }
            }
        }
        if requested.iter().all(|(name, _)| has(&enabled, name)) {
            return Ok(());
        }
        let enabled = self.read_words(&controllers_file);
        let Some((controller, field)) = requested.iter().find(|(name, _)| !has(&enabled, name))
        else {
            return Ok(());
        };
        let operation = format!("setting linux.resources.{field}");
        let dir = dir.display();
        let unavailable_message = format!("controller {controller:?} not available in {dir}");
        let Some((parent, error)) = delegation_error else {
            return Err(Failure::system(operation, unavailable_message));
        };
        let (parent, reason) = (parent.display(), describe(&error));
        let mut message = format!("{unavailable_message}: enabling it in {parent}: {reason}");
        if has_errno(&error, libc::EBUSY) {
            message += " (that cgroup contains processes; set cgroupsPath to a cgroup outside it)";
        }
        Err(Failure {
            message,
            ..Failure::io(operation, &error)
        })
    }

    /// Enables controllers for a cgroup's children. Tries all of them in one write, and falls back
    /// to enabling them one at a time.
    fn delegate(&self, parent: &Path, controllers: &[&String]) -> io::Result<()> {
        let control = parent.join("cgroup.subtree_control");
        let all: Vec<String> = controllers.iter().map(|name| format!("+{name}")).collect();
        let mut result = self.files.write(&control, &all.join(" "));
        if result
            .as_ref()
            .is_err_and(|error| has_errno(error, libc::EBUSY))
            && self.move_self_to_leaf(parent)
        {
            result = self.files.write(&control, &all.join(" "));
        }
        match result {
            Err(error) if all.len() > 1 && !has_errno(&error, libc::EACCES) => {
                let mut last = Ok(());
                for entry in &all {
                    last = self.files.write(&control, entry).and(last);
                }
                last
            }
            other => other,
        }
    }

    /// Moves this process into a leaf cgroup if it is the only process in `parent`, and returns
    /// whether it did. A cgroup that contains processes cannot delegate controllers.
    fn move_self_to_leaf(&self, parent: &Path) -> bool {
        let own_pid = std::process::id().to_string();
        let leaf = parent.join(LEAF);
        let is_only_process = self.read_words(&parent.join("cgroup.procs")) == [own_pid.clone()];
        let dir_exists = |result: io::Result<()>| match result {
            Err(error) => error.kind() == io::ErrorKind::AlreadyExists,
            Ok(()) => true,
        };
        is_only_process
            && dir_exists(self.files.make_dir(&leaf))
            && self
                .files
                .write(&leaf.join("cgroup.procs"), &own_pid)
                .is_ok()
    }

    /// Makes the cgroup threaded if its parent is, because it cannot accept processes otherwise.
    /// Fails if a limit requires a domain controller, which a threaded cgroup cannot use.
    fn make_threaded_if_needed(
        &self,
        dir: &Path,
        requested: &[(String, String)],
    ) -> Result<(), Failure> {
        if self.files.text(dir, "cgroup.type").trim() != "domain invalid" {
            return Ok(());
        }
        const DOMAIN_CONTROLLERS: [&str; 4] = ["memory", "io", "hugetlb", "rdma"];
        if let Some((controller, field)) = requested
            .iter()
            .find(|(name, _)| DOMAIN_CONTROLLERS.contains(&name.as_str()))
        {
            return Err(Failure::conflict(
                format!("setting linux.resources.{field}"),
                format!(
                    "cannot enter cgroupv2 {:?} with domain controllers ({controller}) -- it is in an invalid state, because the parent cgroup is threaded",
                    dir.display()
                ),
            ));
        }
        self.files
            .write(&dir.join("cgroup.type"), "threaded")
            .context(format_args!("making cgroup {} threaded", dir.display()))
    }

    fn apply_limits(
        &self,
        dir: &Path,
        resources: &Resources,
        current: &CurrentLimits,
    ) -> Result<(), Failure> {
        for controller in limits_v2::CONTROLLERS {
            let writes = limits_v2::writes(controller, resources, current)?;
            settings::apply(self.files, dir, &writes)?;
        }
        // Apply these last, so that they override the converted values.
        let unified: Vec<Write> = resources
            .unified
            .iter()
            .map(|(name, value)| Write::new(format!("unified.{name}"), name.clone(), value))
            .collect();
        settings::apply(self.files, dir, &unified)
    }

    /// If `checkBeforeUpdate` is set, rejects memory limits below the current usage, which would
    /// trigger the OOM killer.
    fn check_usage(&self, dir: &Path, resources: &Resources) -> Result<(), Failure> {
        let Some(memory) = resources
            .memory
            .as_ref()
            .filter(|memory| memory.check_before_update == Some(true))
        else {
            return Ok(());
        };
        let used = |name: &str| self.files.text(dir, name).trim().parse().unwrap_or(0i64);
        let current = used("memory.current");
        let total = current + used("memory.swap.current");
        let refuse = |kind: &str, limit: i64, used: i64| {
            Err(Failure::invalid(
                format!(
                    "setting linux.resources.memory.{}",
                    if kind == "memory" { "limit" } else { "swap" }
                ),
                format!("rejecting {kind} limit {limit}, because it's less than usage {used}"),
            ))
        };
        match (memory.limit, memory.swap) {
            (_, Some(swap)) if swap > 0 && swap < total => refuse("memory+swap", swap, total),
            (Some(limit), _) if limit > 0 && limit < current => refuse("memory", limit, current),
            _ => Ok(()),
        }
    }
}

impl Driver for V2 {
    fn create_with(
        &self,
        path: &str,
        resources: &Resources,
        access: Access,
    ) -> Result<(), Failure> {
        check::check(resources)?;
        reject_unsupported(resources)?;
        let mut created = CreatedDirs::new(self.existing);
        self.build(path, resources, &mut created)
            .or_else(|failure| {
                created.undo(self.files);
                let requested = Self::required_controllers(resources);
                handle_permission_error(
                    access,
                    requested.first().map(|(name, _)| name.as_str()),
                    failure,
                )
            })
    }

    fn can_clone_into_cgroup(&self, _resources: &Resources) -> bool {
        true
    }

    fn clone_target(&self, path: &str) -> Result<Option<OwnedFd>, Failure> {
        match open_dir(&self.dir(path)) {
            Err(failure) if failure.errno == Some(libc::ENOENT) && !is_privileged() => Ok(None),
            other => other.map(Some),
        }
    }

    fn join_target(&self, path: &str, init: i32) -> Result<Option<OwnedFd>, Failure> {
        let delegated = self.read_words(&self.dir(path).join("cgroup.subtree_control"));
        if delegated.is_empty() {
            return self.clone_target(path);
        }
        let text = std::fs::read_to_string(format!("/proc/{init}/cgroup"))
            .context(format_args!("reading /proc/{init}/cgroup"))?;
        match detect::parse_unified_path(&text) {
            // Use init's cgroup only if it is the container's cgroup or one of its descendants.
            Some(init_cgroup) if Path::new(init_cgroup).starts_with(path) => {
                self.clone_target(init_cgroup)
            }
            _ => self.clone_target(path),
        }
    }

    fn attach(&self, path: &str, pid: i32) -> Result<(), Failure> {
        // Skip the write if the process is already in the cgroup, because the write would wait for
        // an RCU grace period.
        let is_attached = std::fs::read_to_string(format!("/proc/{pid}/cgroup"))
            .is_ok_and(|text| detect::parse_unified_path(&text) == Some(path));
        if is_attached {
            return Ok(());
        }
        match enter(self.files, &self.dir(path), pid) {
            Err(failure) if failure.errno == Some(libc::ENOENT) && !is_privileged() => Ok(()),
            other => other,
        }
    }

    fn attach_to_sub_cgroups(
        &self,
        path: &str,
        sub_cgroups: &[SubCgroup],
        pid: i32,
    ) -> Result<(), Failure> {
        let mut dir = self.dir(path);
        match sub_cgroups {
            [] => {}
            [entry] if entry.controllers.is_empty() => dir.push(entry.path.trim_matches('/')),
            _ => {
                return Err(Failure::invalid(
                    "reading --cgroup",
                    "on cgroup v2, specify it once, as a path without controllers",
                ));
            }
        }
        enter(self.files, &dir, pid)
    }

    fn update(&self, path: &str, resources: &Resources) -> Result<(), Failure> {
        check::check(resources)?;
        reject_unsupported(resources)?;
        let dir = self.dir(path);
        self.check_usage(&dir, resources)?;
        let read_current = |name: &str| self.files.text(&dir, name);
        self.enable(path, &dir, &Self::required_controllers(resources))?;
        self.apply_limits(
            &dir,
            resources,
            &CurrentLimits {
                cpu_max: read_current("cpu.max"),
                memory_max: read_current("memory.max"),
            },
        )?;
        if self.limits_devices() && !resources.devices.is_empty() {
            self.install(&dir, &devices::rules(&resources.devices)?)?;
        }
        Ok(())
    }

    fn freeze(&self, path: &str) -> Result<(), Failure> {
        freeze::freeze_v2(self.files, &self.dir(path))
    }

    fn thaw(&self, path: &str) -> Result<(), Failure> {
        freeze::thaw_v2(self.files, &self.dir(path))
    }

    fn is_frozen(&self, path: &str) -> bool {
        freeze::is_frozen_v2(self.files, &self.dir(path))
    }

    fn stats(&self, path: &str) -> Stats {
        stats_v2::read(self.files, &self.dir(path))
    }

    fn kill_atomically(&self, path: &str) -> Result<bool, Failure> {
        let dir = self.dir(path);
        // cgroup.kill also kills frozen processes and processes that are being forked.
        match self.files.write(&dir.join("cgroup.kill"), "1") {
            Ok(()) => Ok(true),
            // cgroup.kill is missing on older kernels and is not supported in threaded cgroups.
            Err(error)
                if error.kind() == io::ErrorKind::NotFound
                    || has_errno(&error, libc::EOPNOTSUPP) =>
            {
                Ok(false)
            }
            Err(error) => Err(error).context(format_args!("killing cgroup {}", dir.display())),
        }
    }

    fn directories(&self, path: &str) -> Vec<PathBuf> {
        vec![self.dir(path)]
    }

    fn oom_kills(&self, path: &str) -> u64 {
        let events = self.files.text(&self.dir(path), "memory.events");
        flat_keyed_value(&events, "oom_kill")
    }

    fn has_reached_memory_limit(&self, path: &str) -> bool {
        let events = self.files.text(&self.dir(path), "memory.events");
        flat_keyed_value(&events, "oom") > 0
    }

    fn oom_watch(&self, path: &str) -> Option<OomWatch> {
        let events = std::fs::File::open(self.dir(path).join("memory.events")).ok()?;
        let watch = OomWatch::EventsFile(events.into());
        // Read the file once, because a file that has never been read polls as changed.
        watch.consume().then_some(watch)
    }

    fn limits_devices(&self) -> bool {
        let (V2Role::Standalone { devices } | V2Role::Hybrid { devices }) = self.role;
        devices
    }
}

fn reject_unsupported(resources: &Resources) -> Result<(), Failure> {
    match limits_v2::unsupported_field(resources) {
        None => Ok(()),
        Some(field) => Err(Failure::invalid(
            format!("setting linux.resources.{field}"),
            "cgroup v2 does not support this setting",
        )),
    }
}

#[cfg(test)]
mod tests;
