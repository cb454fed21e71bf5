//! The driver for cgroup v1 and hybrid hosts. It creates a cgroup only in the hierarchies that the
//! container needs.

mod prepare;

use super::detect::Hierarchy;
use super::devices::{self, List};
use super::files::Files;
use super::group::{self, CreatedDirs, Existing, join};
use super::settings::{self};
use super::{
    Access, Driver, OomWatch, Stats, SubCgroup, check, enter, flat_keyed_value, freeze,
    handle_permission_error, is_privileged, limits_v1, self_attach, stats_v1, v2,
};
use crate::sys::file;
use rustix::event::{EventfdFlags, eventfd};
use shoal_protocol::{Failure, oci::Resources};
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};

/// The controllers that every container uses. Each additional one costs about 60 us per container,
/// so cpuset, blkio, hugetlb, net_* and rdma are used only if a limit needs them. perf_event is
/// never used.
const DEFAULT_CONTROLLERS: [&str; 6] = ["memory", "pids", "cpu", "cpuacct", "devices", "freezer"];

/// The maximum number of passes when moving a container's processes, which may fork in the
/// meantime. The bound is needed because an exiting process cannot be moved.
const MOVE_ROUNDS_MAX: u32 = 8;

/// The cgroup v1 driver.
pub struct V1 {
    pub hierarchies: Vec<Hierarchy>,
    pub files: &'static dyn Files,
    /// The v2 hierarchy of a hybrid host. A container also gets a cgroup there if it needs a
    /// feature that only v2 provides.
    pub unified: Option<v2::V2>,
    /// Whether every container gets a v2 cgroup, even without limits, as callers of the OCI command
    /// line expect.
    pub runc_compatible: bool,
    pub existing: Existing,
}

impl V1 {
    fn hierarchy(&self, controller: &str) -> Option<&Hierarchy> {
        self.hierarchies
            .iter()
            .find(|hierarchy| hierarchy.has(controller))
    }

    fn directory(&self, controller: &str, path: &str) -> Option<PathBuf> {
        Some(join(&self.hierarchy(controller)?.mount, path))
    }

    /// Returns the hierarchies that this driver manages. In other hierarchies, a container has a
    /// cgroup only on explicit request.
    fn managed_hierarchies(&self) -> impl Iterator<Item = &Hierarchy> {
        self.hierarchies.iter().filter(|hierarchy| {
            DEFAULT_CONTROLLERS
                .iter()
                .chain(&limits_v1::CONTROLLERS)
                .any(|name| hierarchy.has(name))
        })
    }

    /// Returns the hierarchies in which a container with these limits needs a cgroup.
    fn needed_hierarchies(&self, resources: &Resources) -> impl Iterator<Item = &Hierarchy> {
        self.managed_hierarchies().filter(|hierarchy| {
            hierarchy.controllers.iter().any(|name| {
                DEFAULT_CONTROLLERS.contains(&name.as_str())
                    || !limits_v1::writes(name, resources).is_empty()
            })
        })
    }

    /// Returns the first controller that has a required limit.
    fn first_limited_controller(resources: &Resources) -> Option<&'static str> {
        limits_v1::CONTROLLERS.into_iter().find(|controller| {
            limits_v1::writes(controller, resources)
                .iter()
                .any(|write| write.required)
        })
    }

    /// Returns the limits that the v2 hierarchy must enforce. Rejects limits that no hierarchy on
    /// the host can enforce.
    fn unified_limits(&self, resources: &Resources) -> Result<Resources, Failure> {
        let unified_has = |controller: &str| {
            self.unified
                .as_ref()
                .is_some_and(|unified| unified.provides_controller(controller))
        };
        for name in resources.unified.keys() {
            let controller = name.split('.').next().unwrap_or_default();
            if self.hierarchy(controller).is_some() || !unified_has(controller) {
                return Err(Failure::invalid(
                    "reading linux.resources.unified",
                    format!("invalid configuration: cannot use unified ({name}) on cgroup v1"),
                ));
            }
        }
        let mut v2_resources = Resources {
            unified: resources.unified.clone(),
            ..Resources::default()
        };
        for controller in limits_v1::CONTROLLERS {
            let writes = limits_v1::writes(controller, resources);
            let Some(write) = writes.iter().find(|write| write.required) else {
                continue;
            };
            if self.hierarchy(controller).is_some() {
                continue;
            }
            match controller {
                "hugetlb" if unified_has("hugetlb") => {
                    v2_resources.hugepage_limits = resources.hugepage_limits.clone();
                }
                "rdma" if unified_has("rdma") => v2_resources.rdma = resources.rdma.clone(),
                "blkio" if unified_has("io") => v2_resources.block_io = resources.block_io.clone(),
                "memory" if unified_has("memory") => v2_resources.memory = resources.memory.clone(),
                "pids" if unified_has("pids") => v2_resources.pids = resources.pids.clone(),
                "cpu" | "cpuset" if unified_has("cpu") && unified_has("cpuset") => {
                    v2_resources.cpu = resources.cpu.clone();
                }
                _ => {
                    return Err(Failure::system(
                        format!("setting linux.resources.{}", write.field),
                        format!(
                            "cannot set {controller} limit: container could not join or create cgroup: this host has no {controller} hierarchy"
                        ),
                    ));
                }
            }
        }
        Ok(v2_resources)
    }

    fn build(
        &self,
        path: &str,
        resources: &Resources,
        v2_resources: &Resources,
        rules: &List,
        created: &mut CreatedDirs,
    ) -> Result<(), Failure> {
        if self.runc_compatible {
            self.prepare_cpuset(path)?;
        }
        for hierarchy in self.needed_hierarchies(resources) {
            self.create_in_hierarchy(hierarchy, path, resources, created)?;
            if hierarchy.has("devices") {
                self.allow_devices(&join(&hierarchy.mount, path), None, rules)?;
            }
        }
        match self.unified_if_needed(v2_resources) {
            Some(unified) => unified
                .build(path, v2_resources, created)
                .or_else(|failure| {
                    // Ignore a permission error if the v2 cgroup has no limits to enforce.
                    let is_ignorable =
                        *v2_resources == Resources::default() && super::is_denied(&failure);
                    if is_ignorable { Ok(()) } else { Err(failure) }
                }),
            None => Ok(()),
        }
    }

    /// Returns the v2 driver if the container needs a v2 cgroup: for limits that v1 cannot enforce
    /// (`v2_resources`), for device rules, or for freezing.
    fn unified_if_needed(&self, v2_resources: &Resources) -> Option<&v2::V2> {
        self.unified.as_ref().filter(|unified| {
            *v2_resources != Resources::default()
                || unified.limits_devices()
                || self.hierarchy("freezer").is_none()
        })
    }

    /// Creates the cgroup in one hierarchy and applies the limits of that hierarchy's controllers.
    fn create_in_hierarchy(
        &self,
        hierarchy: &Hierarchy,
        path: &str,
        resources: &Resources,
        created: &mut CreatedDirs,
    ) -> Result<(), Failure> {
        let dir = group::create(self.files, &hierarchy.mount, path, created)?;
        if hierarchy.has("cpuset") {
            for dir in group::parents(&hierarchy.mount, path).iter().chain([&dir]) {
                self.inherit_cpuset(dir)?;
            }
        }
        for controller in &hierarchy.controllers {
            let writes = limits_v1::writes(controller, resources);
            settings::apply(self.files, &dir, &writes)?;
        }
        Ok(())
    }

    /// Returns the container's v2 cgroup directory, if it exists.
    fn unified_dir(&self, path: &str) -> Option<PathBuf> {
        self.unified
            .as_ref()
            .map(|unified| join(&unified.mount, path))
            .filter(|dir| self.files.exists(&dir.join("cgroup.procs")))
    }

    /// Returns the directory that is used for freezing, and whether it is a v1 cgroup.
    fn freezer(&self, path: &str) -> Result<(PathBuf, bool), Failure> {
        if let Some(dir) = self.directory("freezer", path) {
            return Ok((dir, true));
        }
        self.unified_dir(path)
            .map(|dir| (dir, false))
            .ok_or_else(|| {
                Failure::system(
                    format!("freezing cgroup {path}"),
                    "this host has no freezer hierarchy",
                )
            })
    }
}

impl Driver for V1 {
    fn create_with(
        &self,
        path: &str,
        resources: &Resources,
        access: Access,
    ) -> Result<(), Failure> {
        check::check(resources)?;
        let v2_resources = self.unified_limits(resources)?;
        let rules = List::new(&devices::rules(&resources.devices)?)?;
        let mut created = CreatedDirs::new(self.existing);
        self.build(path, resources, &v2_resources, &rules, &mut created)
            .or_else(|failure| {
                created.undo(self.files);
                handle_permission_error(access, Self::first_limited_controller(resources), failure)
            })
    }

    fn can_clone_into_cgroup(&self, resources: &Resources) -> bool {
        // Errors are ignored here, because `create_with` reports them.
        self.unified_limits(resources)
            .is_ok_and(|v2_resources| self.unified_if_needed(&v2_resources).is_some())
    }

    fn clone_target(&self, path: &str) -> Result<Option<OwnedFd>, Failure> {
        Ok(self.unified.as_ref().and_then(|unified| {
            // A container that needs no v2 features has no v2 cgroup.
            super::open_dir(&join(&unified.mount, path)).ok()
        }))
    }

    fn create_empty(&self, path: &str) -> Result<Option<OwnedFd>, Failure> {
        let Some(unified) = self.unified.as_ref().filter(|_| self.runc_compatible) else {
            return Ok(None);
        };
        let mut created = CreatedDirs::default();
        let dir = group::create(self.files, &unified.mount, path, &mut created);
        match dir.inspect_err(|_| created.undo(self.files)) {
            // This cgroup enforces nothing, so the container can run without it.
            Err(failure) if super::is_denied(&failure) => Ok(None),
            other => super::open_dir(&other?).map(Some),
        }
    }

    fn remove_empty(&self, path: &str) {
        if let Some(unified) = &self.unified {
            // If it cannot be removed, another container is using it by now.
            drop(group::remove_tree(self.files, &join(&unified.mount, path)));
        }
    }

    fn prepare_attach(&self, path: &str, pid: i32) -> Result<Vec<OwnedFd>, Failure> {
        // Join the freezer last. If it is frozen, the process could not go on to join the other
        // cgroups.
        let (freezers, others): (Vec<_>, Vec<_>) = self
            .hierarchies
            .iter()
            .partition(|hierarchy| hierarchy.has("freezer"));
        let dirs = others
            .into_iter()
            .chain(freezers)
            .map(|hierarchy| join(&hierarchy.mount, path));
        match self_attach::open(self.files, dirs) {
            Ok(fds) if !fds.is_empty() => {
                if let (Some(unified), Some(_)) = (&self.unified, self.unified_dir(path)) {
                    // This does nothing if the process was already cloned into the v2 cgroup.
                    unified.attach(path, pid)?;
                }
                Ok(fds)
            }
            // If the files are missing or cannot be opened, fall back to `attach`, which reports
            // any error.
            _ => self.attach(path, pid).map(|()| Vec::new()),
        }
    }

    fn attach(&self, path: &str, pid: i32) -> Result<(), Failure> {
        let mut entered = self.hierarchies.is_empty();
        for dir in self.directories(path) {
            match enter(self.files, &dir, pid) {
                // The container has no cgroup in hierarchies that its limits do not need.
                Err(failure) if failure.errno == Some(libc::ENOENT) => {}
                other => {
                    other?;
                    entered = true;
                }
            }
        }
        if entered || !is_privileged() {
            return Ok(());
        }
        Err(Failure::not_found(
            format!("adding pid {pid} to cgroup {path}"),
            "there is no such cgroup",
        ))
    }

    fn attach_to_sub_cgroups(
        &self,
        path: &str,
        sub_cgroups: &[SubCgroup],
        pid: i32,
    ) -> Result<(), Failure> {
        for controller in sub_cgroups
            .iter()
            .flat_map(|sub_cgroups| &sub_cgroups.controllers)
        {
            if self.hierarchy(controller).is_none() {
                return Err(Failure::invalid(
                    "reading --cgroup",
                    format!("unknown controller {controller}: this host has no hierarchy for it"),
                ));
            }
        }
        let default_sub_cgroup = sub_cgroups
            .iter()
            .find(|sub_cgroups| sub_cgroups.controllers.is_empty());
        let mut targets: Vec<(PathBuf, bool)> = Vec::new();
        for hierarchy in self.hierarchies.iter() {
            let container_dir = join(&hierarchy.mount, path);
            let explicit_match = sub_cgroups.iter().find(|sub_cgroups| {
                sub_cgroups
                    .controllers
                    .iter()
                    .any(|name| hierarchy.has(name))
            });
            let Some(sub_cgroup) = explicit_match.or(default_sub_cgroup) else {
                targets.push((container_dir, false));
                continue;
            };
            let has_cgroup = self.ensure_cgroup(hierarchy, path, explicit_match.is_some())?;
            targets.push((
                container_dir.join(sub_cgroup.path.trim_matches('/')),
                has_cgroup,
            ));
        }
        if let Some(unified) = &self.unified {
            let container_dir = join(&unified.mount, path);
            targets.push(match default_sub_cgroup {
                Some(sub_cgroup) => {
                    let has_cgroup = self.ensure_unified_cgroup(unified, path)?;
                    (
                        container_dir.join(sub_cgroup.path.trim_matches('/')),
                        has_cgroup,
                    )
                }
                None => (container_dir, false),
            });
        }
        for (dir, needed) in targets {
            match enter(self.files, &dir, pid) {
                // If the container has no cgroup in this hierarchy, it has no sub-cgroup there
                // either.
                Err(failure) if failure.errno == Some(libc::ENOENT) && !needed => {}
                other => other?,
            }
        }
        Ok(())
    }

    fn update(&self, path: &str, resources: &Resources) -> Result<(), Failure> {
        check::check(resources)?;
        let v2_resources = self.unified_limits(resources)?;
        for hierarchy in self.managed_hierarchies() {
            let dir = join(&hierarchy.mount, path);
            for controller in &hierarchy.controllers {
                let writes = limits_v1::writes(controller, resources);
                if writes.is_empty() {
                    continue;
                }
                self.ensure_cgroup(hierarchy, path, true)?;
                settings::apply(self.files, &dir, &writes)?;
            }
        }
        if !resources.devices.is_empty()
            && let Some(dir) = self.directory("devices", path)
        {
            let desired = List::new(&devices::rules(&resources.devices)?)?;
            let current = self.files.text(&dir, "devices.list");
            self.allow_devices(&dir, List::parse(&current).as_ref(), &desired)?;
        }
        match &self.unified {
            Some(unified) if v2_resources != Resources::default() => {
                self.ensure_unified_cgroup(unified, path)?;
                unified.update(path, &v2_resources)
            }
            _ => Ok(()),
        }
    }

    fn freeze(&self, path: &str) -> Result<(), Failure> {
        match self.freezer(path)? {
            (dir, true) => freeze::freeze_v1(self.files, &dir),
            (dir, false) => freeze::freeze_v2(self.files, &dir),
        }
    }

    fn thaw(&self, path: &str) -> Result<(), Failure> {
        match self.freezer(path)? {
            (dir, true) => freeze::thaw_v1(self.files, &dir),
            (dir, false) => freeze::thaw_v2(self.files, &dir),
        }
    }

    fn is_frozen(&self, path: &str) -> bool {
        match self.freezer(path) {
            Ok((dir, true)) => freeze::is_frozen_v1(self.files, &dir),
            Ok((dir, false)) => freeze::is_frozen_v2(self.files, &dir),
            Err(_) => false,
        }
    }

    fn stats(&self, path: &str) -> Stats {
        let mut stats = stats_v1::read(self.files, &|controller| self.directory(controller, path));
        if let Some(dir) = self.unified_dir(path)
            && self.hierarchy("hugetlb").is_none()
        {
            stats.hugetlb = stats_v1::hugetlb(self.files, &dir, "current", "peak");
        }
        stats
    }

    fn directories(&self, path: &str) -> Vec<PathBuf> {
        self.hierarchies
            .iter()
            .map(|hierarchy| &hierarchy.mount)
            .chain(self.unified.as_ref().map(|unified| &unified.mount))
            .map(|mount| join(mount, path))
            .collect()
    }

    fn oom_kills(&self, path: &str) -> u64 {
        self.directory("memory", path)
            .and_then(|dir| self.files.read(&dir.join("memory.oom_control")).ok())
            .map_or(0, |text| flat_keyed_value(&text, "oom_kill"))
    }

    fn is_stalled_by_oom(&self, path: &str) -> bool {
        self.directory("memory", path)
            .and_then(|dir| self.files.read(&dir.join("memory.oom_control")).ok())
            .is_some_and(|text| {
                flat_keyed_value(&text, "oom_kill_disable") > 0
                    && flat_keyed_value(&text, "under_oom") > 0
            })
    }

    /// Cgroup v1 counts no OOM events, so this tells only whether a charge has ever hit the limit.
    fn has_reached_memory_limit(&self, path: &str) -> bool {
        self.directory("memory", path).is_some_and(|dir| {
            let read = |name: &str| {
                let text = self.files.read(&dir.join(name)).ok()?;
                text.trim().parse::<u64>().ok()
            };
            let peak = read("memory.max_usage_in_bytes");
            peak.zip(read("memory.limit_in_bytes"))
                .is_some_and(|(peak, limit)| peak >= limit - limit / 50)
        })
    }

    fn oom_watch(&self, path: &str) -> Option<OomWatch> {
        let dir = self.directory("memory", path)?;
        let control = file::open(dir.join("memory.oom_control"), libc::O_RDONLY).ok()?;
        let event = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK).ok()?;
        let line = format!("{} {}", event.as_raw_fd(), control.as_raw_fd());
        self.files
            .write(&dir.join("cgroup.event_control"), &line)
            .ok()?;
        Some(OomWatch::EventFd { event, control })
    }

    fn cgroup_mounts(&self, resources: &Resources) -> Option<Vec<(String, String)>> {
        Some(
            self.needed_hierarchies(resources)
                .filter_map(|hierarchy| {
                    let name = hierarchy.mount.file_name()?.to_string_lossy().into_owned();
                    Some((name, hierarchy.controllers.join(",")))
                })
                .collect(),
        )
    }

    fn limits_devices(&self) -> bool {
        self.hierarchy("devices").is_some()
            || self.unified.as_ref().is_some_and(v2::V2::limits_devices)
    }
}

impl V1 {
    /// Creates the container's cgroup in an additional hierarchy and moves its processes there.
    /// Returns whether the cgroup exists afterwards. A permission error is fatal only if `required`
    /// is set.
    fn ensure_cgroup(
        &self,
        hierarchy: &Hierarchy,
        path: &str,
        required: bool,
    ) -> Result<bool, Failure> {
        let dir = join(&hierarchy.mount, path);
        if self.files.exists(&dir.join("cgroup.procs")) {
            return Ok(true);
        }
        let mut created = CreatedDirs::default();
        let result = self
            .create_in_hierarchy(hierarchy, path, &Resources::default(), &mut created)
            .and_then(|()| self.move_processes(&dir, path));
        match result.inspect_err(|_| created.undo(self.files)) {
            Err(failure) if !required && super::is_denied(&failure) => Ok(false),
            other => other.map(|()| true),
        }
    }

    /// Like `ensure_cgroup`, but for the v2 hierarchy.
    fn ensure_unified_cgroup(&self, unified: &v2::V2, path: &str) -> Result<bool, Failure> {
        if self.unified_dir(path).is_some() {
            return Ok(true);
        }
        let mut created = CreatedDirs::default();
        let result = unified
            .build(path, &Resources::default(), &mut created)
            .and_then(|()| self.move_processes(&join(&unified.mount, path), path));
        result
            .map(|()| true)
            .inspect_err(|_| created.undo(self.files))
    }

    /// Moves all of a container's processes into an additional cgroup. Repeats until none are
    /// missing, because they may fork in the meantime.
    fn move_processes(&self, dir: &Path, path: &str) -> Result<(), Failure> {
        for _ in 0..MOVE_ROUNDS_MAX {
            let moved = group::pids(&[dir.to_path_buf()]);
            let mut remaining = self.pids(path);
            remaining.retain(|pid| !moved.contains(pid));
            if remaining.is_empty() {
                break;
            }
            for pid in remaining {
                match enter(self.files, dir, pid) {
                    // The process has exited in the meantime.
                    Err(failure) if failure.errno == Some(libc::ESRCH) => {}
                    other => other?,
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
