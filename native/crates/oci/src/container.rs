//! One container as a command sees it: its record, where it is in its life, and its control group.

use crate::context::Context;
use crate::error::CliError;
use crate::store::{ContainerDir, Identity, Record};
use serde::Serialize;
use shoal_protocol::oci::Status;
use shoal_protocol::{Doing, Failure};
use shoal_runtime::cgroup::{self, Driver, Existing};
use shoal_runtime::sys::{self, process};
use shoal_runtime::systemd::Scope;
use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;

/// A container that exists.
pub struct Container {
    pub state_dir: ContainerDir,
    pub record: Record,
    driver: OnceCell<Box<dyn Driver>>,
}

/// Output of `state` and `list`: the specification's state and the fields that runc adds to it.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct StateReport {
    pub oci_version: String,
    pub id: String,
    /// 0 when it has stopped.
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
    /// Finds a container; its lock is not taken, as a hook of a command that holds it may ask.
    pub fn find(context: &Context<'_>, id: &str) -> Result<Self, CliError> {
        let (state_dir, record) = context.root.find(id)?;
        Ok(Self::new(state_dir, record))
    }

    /// Finds a container and keeps other commands from changing it.
    pub fn find_locked(context: &Context<'_>, id: &str) -> Result<Self, CliError> {
        let (state_dir, record) = context.root.find_locked(id)?;
        Ok(Self::new(state_dir, record))
    }

    /// A container whose record is in hand.
    pub fn new(state_dir: ContainerDir, record: Record) -> Self {
        Self {
            state_dir,
            record,
            driver: OnceCell::new(),
        }
    }

    /// Where the container is in its life.
    pub fn status(&self) -> Status {
        match self.record.init {
            None if self.record.creator.is_alive() => return Status::Creating,
            None => return Status::Stopped,
            Some(_) => {}
        }
        if self.record.living_init().is_none() {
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

    /// Init, or the words that callers know for a container without one.
    pub fn living_init(&self) -> Result<Identity, CliError> {
        self.record
            .living_init()
            .ok_or_else(|| CliError::new("container not running"))
    }

    /// As `living_init`, with a descriptor that stands for the very process.
    pub fn pin_init(&self) -> Result<(Identity, OwnedFd), CliError> {
        let gone = || CliError::new("container not running");
        let init = self.record.init.ok_or_else(gone)?;
        let pinned = match process::pidfd(init.pid) {
            Err(error) if sys::is(&error, libc::ESRCH) => return Err(gone()),
            other => other.doing(format!("reaching init of container {:?}", self.record.id))?,
        };
        // The number may have gone to another process before it was pinned.
        Ok((self.living_init()?, pinned))
    }

    /// The driver and path of the container's group, when it has one.
    pub fn group(&self) -> Option<(&dyn Driver, &str)> {
        if self.record.cgroup.is_empty() {
            return None;
        }
        let driver = self
            .driver
            .get_or_init(|| cgroup::driver_for_callers(&self.record.groups, Existing::Keep));
        Some((driver.as_ref(), self.record.cgroup.as_str()))
    }

    /// As `group`, for a command that needs it; the refusal names the `purpose`.
    pub fn group_to(&self, purpose: &str) -> Result<(&dyn Driver, &str), String> {
        let id = &self.record.id;
        let missing = || format!("container {id:?} has no control group to {purpose}");
        self.group().ok_or_else(missing)
    }

    /// Thaws the group if it is frozen: a process of v1 that was killed dies only then.
    pub fn thaw(&self) -> Result<(), Failure> {
        match self.group() {
            Some((driver, path)) if driver.is_frozen(path) => driver.thaw(path),
            _ => Ok(()),
        }
    }

    /// The scope of the group, when systemd has made it.
    pub fn scope(&self) -> Option<Scope> {
        self.record.scope.then(|| Scope::new(&self.record.cgroup))
    }

    /// The state as it is printed.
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

    /// Whether the group is frozen, or about to be.
    pub fn is_frozen(&self) -> bool {
        self.group()
            .is_some_and(|(driver, path)| driver.is_frozen(path))
    }
}

/// The status as the specification words it.
pub fn status_word(status: Status) -> &'static str {
    match status {
        Status::Creating => "creating",
        Status::Created => "created",
        Status::Running => "running",
        Status::Paused => "paused",
        Status::Stopped => "stopped",
    }
}

/// The name of a user of this machine; `#UID` when it has none.
fn user_name(uid: u32) -> String {
    let wanted = uid.to_string();
    let users = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    users
        .lines()
        .find_map(|line| {
            let mut fields = line.split(':');
            let name = fields.next()?;
            (fields.nth(1)? == wanted).then(|| name.to_owned())
        })
        .unwrap_or_else(|| format!("#{uid}"))
}
