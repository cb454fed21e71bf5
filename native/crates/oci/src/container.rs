//! Gives commands access to a container's record, status and cgroup.

use crate::context::Context;
use crate::error::CliError;
use crate::store::{ContainerDir, ProcessIdentity, Record};
use serde::Serialize;
use shoal_protocol::oci::Status;
use shoal_protocol::{Failure, WithContext};
use shoal_runtime::cgroup::{self, Driver, Existing};
use shoal_runtime::sys::{self, process};
use shoal_runtime::systemd::Scope;
use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;

/// An existing container.
pub struct Container {
    pub state_dir: ContainerDir,
    pub record: Record,
    driver: OnceCell<Box<dyn Driver>>,
}

/// The output of `state` and `list`: the OCI state plus the fields that runc adds.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct StateReport {
    pub oci_version: String,
    pub id: String,
    /// The PID of init, or 0 if the container has stopped.
    pub pid: i32,
    pub status: Status,
    pub bundle: String,
    pub rootfs: String,
    pub created: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    pub owner: String,
}

impl Container {
    /// Finds a container without locking it, so that a hook can query it while the hook's parent
    /// command holds the lock.
    pub fn find(context: &Context<'_>, id: &str) -> Result<Self, CliError> {
        let (state_dir, record) = context.root.find(id)?;
        Ok(Self::new(state_dir, record))
    }

    /// Finds a container and locks it against changes by other commands.
    pub fn find_locked(context: &Context<'_>, id: &str) -> Result<Self, CliError> {
        let (state_dir, record) = context.root.find_locked(id)?;
        Ok(Self::new(state_dir, record))
    }

    /// Creates a `Container` from an already loaded record.
    pub fn new(state_dir: ContainerDir, record: Record) -> Self {
        Self {
            state_dir,
            record,
            driver: OnceCell::new(),
        }
    }

    /// Returns the container's lifecycle status.
    pub fn status(&self) -> Status {
        match self.record.init {
            None if self.record.creator.is_alive() => return Status::Creating,
            None => return Status::Stopped,
            Some(_) => {}
        }
        if self.record.running_init().is_none() {
            return Status::Stopped;
        }
        if self.state_dir.awaits_start() {
            return Status::Created;
        }
        if self.is_frozen() {
            return Status::Paused;
        }
        Status::Running
    }

    /// Returns the init process, or the standard "container not running" error.
    pub fn running_init(&self) -> Result<ProcessIdentity, CliError> {
        self.record
            .running_init()
            .ok_or_else(|| CliError::new("container not running"))
    }

    /// Like `running_init`, but also opens a pidfd, which is safe against PID reuse.
    pub fn open_init_pidfd(&self) -> Result<(ProcessIdentity, OwnedFd), CliError> {
        let not_running = || CliError::new("container not running");
        let init = self.record.init.ok_or_else(not_running)?;
        let init_pidfd = match process::pidfd(init.pid) {
            Err(error) if sys::has_errno(&error, libc::ESRCH) => return Err(not_running()),
            other => other.context(format!(
                "opening a pidfd for init of container {:?}",
                self.record.id
            ))?,
        };
        // Check that init is alive after opening the pidfd, because the PID may have been reused
        // before that.
        Ok((self.running_init()?, init_pidfd))
    }

    /// Returns the driver and path of the container's cgroup, if it has one.
    pub fn cgroup_location(&self) -> Option<(&dyn Driver, &str)> {
        if self.record.cgroup.is_empty() {
            return None;
        }
        let driver = self
            .driver
            .get_or_init(|| cgroup::runc_compatible_driver(&self.record.groups, Existing::Keep));
        Some((driver.as_ref(), self.record.cgroup.as_str()))
    }

    /// Like `cgroup_location`, but returns an error that mentions `purpose` if there is no cgroup.
    pub fn require_cgroup(&self, purpose: &str) -> Result<(&dyn Driver, &str), String> {
        let id = &self.record.id;
        let missing = || format!("container {id:?} has no cgroup to {purpose}");
        self.cgroup_location().ok_or_else(missing)
    }

    /// Thaws the cgroup if it is frozen. On cgroup v1, a killed process does not exit until it is
    /// thawed.
    pub fn thaw(&self) -> Result<(), Failure> {
        match self.cgroup_location() {
            Some((driver, path)) if driver.is_frozen(path) => driver.thaw(path),
            _ => Ok(()),
        }
    }

    /// Returns the cgroup's systemd scope, if systemd created one.
    pub fn scope(&self) -> Option<Scope> {
        self.record.scope.then(|| Scope::new(&self.record.cgroup))
    }

    /// Returns the state that `state` and `list` print.
    pub fn report(&self) -> StateReport {
        let record = &self.record;
        let status = self.status();
        let pid = record.state(status).pid;
        let uid = std::fs::metadata(&self.state_dir.path).map_or(0, |meta| meta.uid());
        StateReport {
            oci_version: record.oci_version.clone(),
            id: record.id.clone(),
            pid,
            status,
            bundle: record.bundle.clone(),
            rootfs: record.rootfs.clone(),
            created: record.created.clone(),
            annotations: record.annotations.clone(),
            owner: user_name(uid),
        }
    }

    /// Returns whether the cgroup is frozen or freezing.
    pub fn is_frozen(&self) -> bool {
        self.cgroup_location()
            .is_some_and(|(driver, path)| driver.is_frozen(path))
    }
}

/// Returns the name of a status, as used in the OCI state.
pub fn status_name(status: Status) -> &'static str {
    match status {
        Status::Creating => "creating",
        Status::Created => "created",
        Status::Running => "running",
        Status::Paused => "paused",
        Status::Stopped => "stopped",
    }
}

/// Returns the name of a host user, or `#UID` if the user has no name.
fn user_name(uid: u32) -> String {
    let uid_text = uid.to_string();
    let users = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    users
        .lines()
        .find_map(|line| {
            let mut fields = line.split(':');
            let name = fields.next()?;
            (fields.nth(1)? == uid_text).then(|| name.to_owned())
        })
        .unwrap_or_else(|| format!("#{uid}"))
}
