//! Control groups v2: one directory, entered by clone3, limits in the unified files, device rules as a BPF program.

use super::files::Files;
use super::group::{self, CreatedDirs, Existing, join};
use super::limits_v2::{self, CurrentLimits};
use super::settings::{self, Write};
use super::{
    Access, Driver, OomWatch, Stats, SubCgroup, check, denied, detect, devices, ebpf, enter,
    flat_keyed_value, freeze, is_privileged, open_dir, stats_v2,
};
use crate::sys::{file, is};
use shoal_protocol::{Doing, Failure, describe, oci::Resources};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};

/// The group below a caller's own into which it goes when it stands in the way of controllers for the groups beside.
const LEAF: &str = "shoal-self";

/// Use of the mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum V2Role {
    /// All: every controller that is there is given to the container, as runc does.
    Everything { devices: bool },
    /// Only features that the v1 hierarchies lack (hybrid): only the controllers that are asked for.
    BesideV1 { devices: bool },
}

/// The v2 driver.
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

    fn words(&self, file: &Path) -> Vec<String> {
        self.files
            .read(file)
            .unwrap_or_default()
            .split_whitespace()
            .map(str::to_owned)
            .collect()
    }

    /// Whether the mount has the controller.
    pub(super) fn offers(&self, controller: &str) -> bool {
        self.words(&self.mount.join("cgroup.controllers"))
            .iter()
            .any(|name| name == controller)
    }

    /// Controllers of which a limit is asked that must be kept, each with its field.
    fn asked(resources: &Resources) -> Vec<(String, String)> {
        let mut asked = Vec::new();
        for controller in limits_v2::CONTROLLERS {
            // A setting that depends on a present value is judged when that is known.
            let writes = limits_v2::writes(controller, resources, &CurrentLimits::default());
            if let Some(write) = writes.into_iter().flatten().find(|write| write.required) {
                asked.push((controller.to_owned(), write.field));
            }
        }
        for name in resources.unified.keys() {
            let controller = name.split('.').next().unwrap_or_default();
            if controller != "cgroup" {
                asked.push((controller.to_owned(), format!("unified.{name}")));
            }
        }
        asked
    }

    /// Makes the group with its limits; `made` says what is to be taken back when it fails.
    pub(super) fn build(
        &self,
        path: &str,
        resources: &Resources,
        made: &mut CreatedDirs,
    ) -> Result<(), Failure> {
        let dir = group::create(self.files, &self.mount, path, made)?;
        self.enable(path, &dir, &Self::asked(resources))?;
        self.limit(&dir, resources, &CurrentLimits::default())?;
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
            // In a user namespace nodes cannot be made at all, so that nothing is opened by this.
            Err(error) if is(&error, libc::EPERM) && !is_privileged() => Ok(()),
            other => other.doing(format_args!(
                "setting linux.resources.devices: attaching the device program to {}",
                dir.display()
            )),
        }
    }

    /// Gives the group its controllers from the top down. One that cannot be had is an error only when it was asked for.
    fn enable(&self, path: &str, dir: &Path, asked: &[(String, String)]) -> Result<(), Failure> {
        if asked.is_empty() && matches!(self.role, V2Role::BesideV1 { .. }) {
            return Ok(());
        }
        let needed = match self.role {
            V2Role::Everything { .. } => self.words(&self.mount.join("cgroup.controllers")),
            V2Role::BesideV1 { .. } => asked.iter().map(|(name, _)| name.clone()).collect(),
        };
        self.leave_invalid(dir, asked)?;
        let held = dir.join("cgroup.controllers");
        let has = |held: &[String], name: &String| held.contains(name);
        let have = self.words(&held);
        let missing: Vec<&String> = needed.iter().filter(|name| !has(&have, name)).collect();
        let mut why = None;
        if !missing.is_empty() {
            let above = group::parents(&self.mount, path);
            for parent in std::iter::once(&self.mount).chain(&above) {
                if let Err(error) = self.delegate(parent, &missing) {
                    why = Some((parent.clone(), error));
                }
            }
        }
        if asked.iter().all(|(name, _)| has(&have, name)) {
            return Ok(());
        }
        let have = self.words(&held);
        let Some((controller, field)) = asked.iter().find(|(name, _)| !has(&have, name)) else {
            return Ok(());
        };
        let doing = format!("setting linux.resources.{field}");
        let dir = dir.display();
        let absent = format!("controller {controller:?} not available in {dir}");
        let Some((parent, error)) = why else {
            return Err(Failure::system(doing, absent));
        };
        let (parent, words) = (parent.display(), describe(&error));
        let mut message = format!("{absent}: enabling it in {parent}: {words}");
        if is(&error, libc::EBUSY) {
            message += " (it holds processes itself; name a group beside them in cgroupsPath)";
        }
        Err(Failure {
            message,
            ..Failure::io(doing, &error)
        })
    }

    /// Lets the groups below have controllers: all in one write, or else each that can be had.
    fn delegate(&self, parent: &Path, controllers: &[&String]) -> io::Result<()> {
        let control = parent.join("cgroup.subtree_control");
        let all: Vec<String> = controllers.iter().map(|name| format!("+{name}")).collect();
        let mut done = self.files.write(&control, &all.join(" "));
        if done.as_ref().is_err_and(|error| is(error, libc::EBUSY)) && self.step_aside(parent) {
            done = self.files.write(&control, &all.join(" "));
        }
        match done {
            Err(error) if all.len() > 1 && !is(&error, libc::EACCES) => {
                let mut last = Ok(());
                for one in &all {
                    last = self.files.write(&control, one).and(last);
                }
                last
            }
            other => other,
        }
    }

    /// A group with processes of its own gives no controllers to those below. When the only one in it is the caller, it goes
    /// into a leaf beside.
    fn step_aside(&self, parent: &Path) -> bool {
        let own = std::process::id().to_string();
        let leaf = parent.join(LEAF);
        let alone = self.words(&parent.join("cgroup.procs")) == [own.clone()];
        let made = |made: io::Result<()>| match made {
            Err(error) => error.kind() == io::ErrorKind::AlreadyExists,
            Ok(()) => true,
        };
        alone
            && made(self.files.make_dir(&leaf))
            && self.files.write(&leaf.join("cgroup.procs"), &own).is_ok()
    }

    /// A group below a threaded one takes processes only once it is threaded too, and then no controller of whole processes.
    fn leave_invalid(&self, dir: &Path, asked: &[(String, String)]) -> Result<(), Failure> {
        if self.files.text(dir, "cgroup.type").trim() != "domain invalid" {
            return Ok(());
        }
        const DOMAIN: [&str; 4] = ["memory", "io", "hugetlb", "rdma"];
        if let Some((controller, field)) = asked
            .iter()
            .find(|(name, _)| DOMAIN.contains(&name.as_str()))
        {
            return Err(Failure::conflict(
                format!("setting linux.resources.{field}"),
                format!(
                    "cannot enter cgroupv2 {:?} with domain controllers ({controller}) -- it is in an invalid state, because the group above is threaded",
                    dir.display()
                ),
            ));
        }
        self.files
            .write(&dir.join("cgroup.type"), "threaded")
            .doing(format_args!("making cgroup {} threaded", dir.display()))
    }

    fn limit(
        &self,
        dir: &Path,
        resources: &Resources,
        held: &CurrentLimits,
    ) -> Result<(), Failure> {
        for controller in limits_v2::CONTROLLERS {
            let writes = limits_v2::writes(controller, resources, held)?;
            settings::apply(self.files, dir, &writes)?;
        }
        // Last, so that they overrule what was converted.
        let unified: Vec<Write> = resources
            .unified
            .iter()
            .map(|(name, value)| Write::new(format!("unified.{name}"), name.clone(), value))
            .collect();
        settings::apply(self.files, dir, &unified)
    }

    /// Refuses limits below what is used now, when the configuration asks for that (the kernel would kill).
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
        let both = current + used("memory.swap.current");
        let refuse = |what: &str, limit: i64, used: i64| {
            Err(Failure::invalid(
                format!(
                    "setting linux.resources.memory.{}",
                    if what == "memory" { "limit" } else { "swap" }
                ),
                format!("rejecting {what} limit {limit}, because it's less than usage {used}"),
            ))
        };
        match (memory.limit, memory.swap) {
            (_, Some(swap)) if swap > 0 && swap < both => refuse("memory+swap", swap, both),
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
        refuse_unknown(resources)?;
        let mut made = CreatedDirs::new(self.existing);
        self.build(path, resources, &mut made).or_else(|failure| {
            made.undo(self.files);
            let asked = Self::asked(resources);
            denied(
                access,
                asked.first().map(|(name, _)| name.as_str()),
                failure,
            )
        })
    }

    fn clones_into(&self, _resources: &Resources) -> bool {
        true
    }

    fn clone_target(&self, path: &str) -> Result<Option<OwnedFd>, Failure> {
        match open_dir(&self.dir(path)) {
            Err(failure) if failure.errno == Some(libc::ENOENT) && !is_privileged() => Ok(None),
            other => other.map(Some),
        }
    }

    fn join_target(&self, path: &str, init: i32) -> Result<Option<OwnedFd>, Failure> {
        let given = self.words(&self.dir(path).join("cgroup.subtree_control"));
        if given.is_empty() {
            return self.clone_target(path);
        }
        let text = std::fs::read_to_string(format!("/proc/{init}/cgroup"))
            .doing(format_args!("reading /proc/{init}/cgroup"))?;
        match detect::parse_unified_path(&text) {
            // Init's own group, if it is the container's or below it: nobody else's.
            Some(of_init) if Path::new(of_init).starts_with(path) => self.clone_target(of_init),
            _ => self.clone_target(path),
        }
    }

    fn attach(&self, path: &str, pid: i32) -> Result<(), Failure> {
        // Writing what is already so would wait for every processor (an RCU grace period).
        let there = std::fs::read_to_string(format!("/proc/{pid}/cgroup"))
            .is_ok_and(|text| detect::parse_unified_path(&text) == Some(path));
        if there {
            return Ok(());
        }
        match enter(self.files, &self.dir(path), pid) {
            Err(failure) if failure.errno == Some(libc::ENOENT) && !is_privileged() => Ok(()),
            other => other,
        }
    }

    fn attach_below(&self, path: &str, below: &[SubCgroup], pid: i32) -> Result<(), Failure> {
        let mut dir = self.dir(path);
        match below {
            [] => {}
            [one] if one.controllers.is_empty() => dir.push(one.path.trim_matches('/')),
            _ => {
                return Err(Failure::invalid(
                    "reading --cgroup",
                    "on control groups v2 it is given once, as a path without controllers",
                ));
            }
        }
        enter(self.files, &dir, pid)
    }

    fn update(&self, path: &str, resources: &Resources) -> Result<(), Failure> {
        check::check(resources)?;
        refuse_unknown(resources)?;
        let dir = self.dir(path);
        self.check_usage(&dir, resources)?;
        let held = |name: &str| self.files.text(&dir, name);
        self.enable(path, &dir, &Self::asked(resources))?;
        self.limit(
            &dir,
            resources,
            &CurrentLimits {
                cpu_max: held("cpu.max"),
                memory_max: held("memory.max"),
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
        // Reaches what is frozen too, and what forks meanwhile.
        match self.files.write(&dir.join("cgroup.kill"), "1") {
            Ok(()) => Ok(true),
            // A threaded group has no kill of its own.
            Err(error)
                if error.kind() == io::ErrorKind::NotFound || is(&error, libc::EOPNOTSUPP) =>
            {
                Ok(false)
            }
            Err(error) => Err(error).doing(format_args!("killing cgroup {}", dir.display())),
        }
    }

    fn directories(&self, path: &str) -> Vec<PathBuf> {
        vec![self.dir(path)]
    }

    fn oom_kills(&self, path: &str) -> u64 {
        let events = self.files.text(&self.dir(path), "memory.events");
        flat_keyed_value(&events, "oom_kill")
    }

    fn oom_watch(&self, path: &str) -> Option<OomWatch> {
        let events = std::fs::File::open(self.dir(path).join("memory.events")).ok()?;
        let watch = OomWatch::EventsFile(events.into());
        // A file that has never been read counts as changed.
        watch.consume().then_some(watch)
    }

    fn limits_devices(&self) -> bool {
        let (V2Role::Everything { devices } | V2Role::BesideV1 { devices }) = self.role;
        devices
    }
}

fn refuse_unknown(resources: &Resources) -> Result<(), Failure> {
    match limits_v2::unsupported_field(resources) {
        None => Ok(()),
        Some(field) => Err(Failure::invalid(
            format!("setting linux.resources.{field}"),
            "control groups v2 have no controller for it",
        )),
    }
}

#[cfg(test)]
mod tests;
