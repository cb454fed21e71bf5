//! The state directory. Each container has a subdirectory that holds its record and serves as its
//! lock.
//!
//! `ROOT/ID/` is created with a single mkdir, so only one of two concurrent `create` commands
//! succeeds. A container exists once `state.json` exists. That file is written under a temporary
//! name and renamed, so readers never see a partial record. A directory without it was left behind
//! by a `create` that was killed.

use crate::resctrl::Assignment;
use serde::{Deserialize, Serialize};
use shoal_protocol::oci::{self, Hook, Linux, Spec, State, Status};
use shoal_protocol::{Failure, FailureCode, WithContext, ignore_missing};
use shoal_runtime::cgroup::detect::Layout;
use shoal_runtime::sys::file;
use shoal_runtime::{id, proc, sys};
use shoal_seccomp::Program;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::PathBuf;
use std::time::Duration;

/// The maximum length of a container ID, in bytes. This is the limit that runc uses.
pub const ID_BYTES_MAX: usize = 1024;
/// The file that holds the container's record.
pub const STATE_FILE: &str = "state.json";
/// The file that holds the part of the configuration that exec processes need.
pub const EXEC_FILE: &str = "exec.json";
/// The file that holds the compiled seccomp filter for exec processes.
pub const FILTER_FILE: &str = "seccomp.bpf";
/// The socket on which init waits for `start`. It is removed when the container starts.
pub const START_SOCKET: &str = "start.sock";
/// How long a command waits for another command to release the container's lock.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);
/// The statfs(2) magic numbers of filesystems whose contents do not survive a reboot.
const TMPFS_MAGIC: i64 = 0x0102_1994;
const RAMFS_MAGIC: i64 = 0x8584_58f6;

/// Identifies a process by PID and start time, so that PID reuse can be detected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProcessIdentity {
    pub pid: i32,
    /// The start time, from field 22 of /proc/PID/stat.
    pub start_time: u64,
}

impl ProcessIdentity {
    /// Reads the identity of a running process.
    pub fn for_pid(pid: i32) -> Result<Self, Failure> {
        let start_time = proc::start_time(pid).context(format_args!("inspecting process {pid}"))?;
        Ok(Self { pid, start_time })
    }

    /// Returns whether this exact process still exists and is not a zombie.
    pub fn is_alive(&self) -> bool {
        proc::is_alive(self.pid, self.start_time)
    }
}

/// The container state that is persisted between commands.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Record {
    pub oci_version: String,
    pub id: String,
    /// The absolute path of the bundle.
    pub bundle: String,
    pub rootfs: String,
    /// The creation time, in RFC 3339 format with nanoseconds.
    pub created: String,
    #[serde(default)]
    pub annotations: BTreeMap<String, String>,
    /// The container's init process, or `None` while the container is being created.
    pub init: Option<ProcessIdentity>,
    /// The process that creates the container.
    pub creator: ProcessIdentity,
    /// The ID of the boot in which the processes were started, or `None` if the state directory
    /// cannot survive a reboot.
    pub boot_id: Option<String>,
    /// The cgroup path, relative to each hierarchy's mount point. Empty if the container has no
    /// cgroup.
    pub cgroup: String,
    /// Whether systemd created the cgroup as a scope.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub scope: bool,
    /// The host's cgroup layout.
    pub groups: Layout,
    /// Whether the container's processes run under a seccomp filter.
    pub filtered: bool,
    /// Whether the container has its own PID namespace, so that all its processes die when init
    /// exits.
    pub own_pid_namespace: bool,
    /// The resctrl assignment (linux.intelRdt).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resctrl: Option<Assignment>,
    #[serde(default)]
    pub poststart: Vec<Hook>,
    #[serde(default)]
    pub poststop: Vec<Hook>,
}

impl Record {
    /// Returns the OCI state, which is passed to hooks.
    pub fn state(&self, status: Status) -> State {
        State {
            oci_version: self.oci_version.clone(),
            id: self.id.clone(),
            status,
            pid: match (status, self.init) {
                (Status::Stopped, _) | (_, None) => 0,
                (_, Some(init)) => init.pid,
            },
            bundle: self.bundle.clone(),
            annotations: self.annotations.clone(),
        }
    }

    /// Returns the init process, unless it has exited or belongs to an earlier boot.
    pub fn running_init(&self) -> Option<ProcessIdentity> {
        let is_current_boot =
            self.boot_id.is_none() || self.boot_id.as_deref() == proc::boot_id().ok();
        self.init.filter(|init| is_current_boot && init.is_alive())
    }
}

/// The state directory that holds all containers.
#[derive(Debug, Clone)]
pub struct Root {
    pub path: PathBuf,
}

/// The state directory of one container.
#[derive(Debug)]
pub struct ContainerDir {
    pub id: String,
    pub path: PathBuf,
    dir: OwnedFd,
}

/// Returns the `container "x" does not exist` error. Podman and containerd match this wording.
pub fn missing(id: &str) -> Failure {
    Failure::not_found(
        "looking up the container",
        format!("container {id:?} does not exist"),
    )
}

/// Rejects an ID that does not match `[A-Za-z0-9_+-][A-Za-z0-9_+.-]*`.
pub fn check_id(id: &str) -> Result<(), Failure> {
    if id::is_valid_id(id, ID_BYTES_MAX) {
        return Ok(());
    }
    /// The maximum number of characters of an invalid ID to include in the error.
    const SHOWN_CHARS_MAX: usize = 80;
    let truncated_id: String = id.chars().take(SHOWN_CHARS_MAX).collect();
    Err(Failure::invalid(
        "validating the container ID",
        format!(
            "invalid container ID format: {truncated_id:?} is not [A-Za-z0-9_+-][A-Za-z0-9_+.-]* of at most {ID_BYTES_MAX} bytes"
        ),
    ))
}

impl Root {
    /// Creates and locks the directory of a new container. Fails if the ID is in use.
    pub fn reserve(&self, id: &str) -> Result<ContainerDir, Failure> {
        check_id(id)?;
        let already_exists = || {
            Failure::new(
                FailureCode::AlreadyExists,
                format!("creating container {id:?}"),
                "container with given ID already exists",
            )
        };
        let path = self.path.join(id);
        let operation = format!("creating state directory {}", path.display());
        // Retry if the state directory is missing, or if another command removes the container's
        // directory between two steps.
        for _ in 0..3 {
            match std::fs::DirBuilder::new().mode(0o711).create(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    std::fs::DirBuilder::new()
                        .recursive(true)
                        .mode(0o700)
                        .create(&self.path)
                        .context(&operation)?;
                    continue;
                }
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                    if path.join(STATE_FILE).exists() {
                        return Err(already_exists());
                    }
                }
                other => other.context(&operation)?,
            }
            let dir = match file::open_dir(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                other => other.context(&operation)?,
            };
            if !file::try_lock(dir.as_fd(), Duration::ZERO).context(&operation)? {
                return Err(already_exists());
            }
            let state_dir = ContainerDir {
                id: id.to_owned(),
                path: path.clone(),
                dir,
            };
            if state_dir.is_removed() {
                continue;
            }
            if path.join(STATE_FILE).exists() {
                return Err(already_exists());
            }
            return Ok(state_dir);
        }
        Err(already_exists())
    }

    /// Returns the directory and record of a container.
    pub fn find(&self, id: &str) -> Result<(ContainerDir, Record), Failure> {
        check_id(id)?;
        let path = self.path.join(id);
        let dir = file::open_dir(&path).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => missing(id),
            _ => Failure::io(
                format!("opening state directory {}", path.display()),
                &error,
            ),
        })?;
        let state_dir = ContainerDir {
            id: id.to_owned(),
            path,
            dir,
        };
        let record = state_dir.record()?;
        Ok((state_dir, record))
    }

    /// Like `find`, but also acquires the lock.
    pub fn find_locked(&self, id: &str) -> Result<(ContainerDir, Record), Failure> {
        let (state_dir, _) = self.find(id)?;
        state_dir.lock()?;
        // Read the record again, because it may have changed or been deleted before the lock was
        // acquired.
        let record = state_dir.record()?;
        Ok((state_dir, record))
    }

    /// Returns the sorted IDs of all containers. A missing state directory is an error only if
    /// `required` is set.
    pub fn ids(&self, required: bool) -> Result<Vec<String>, Failure> {
        let entries = match std::fs::read_dir(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && !required => {
                return Ok(Vec::new());
            }
            other => other.context(format_args!("reading --root {}", self.path.display()))?,
        };
        let mut ids: Vec<String> = entries
            .flatten()
            .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
            .filter_map(|entry| entry.file_name().into_string().ok())
            .filter(|id| check_id(id).is_ok())
            .collect();
        ids.sort_unstable();
        Ok(ids)
    }
}

impl ContainerDir {
    /// Returns the directory's file descriptor.
    pub fn dir(&self) -> BorrowedFd<'_> {
        self.dir.as_fd()
    }

    /// Returns the current boot ID, or `None` if the directory cannot survive a reboot.
    pub fn boot_id(&self) -> Result<Option<String>, Failure> {
        let magic = file::file_system(self.dir())
            .context(format_args!("inspecting {}", self.path.display()))?;
        if matches!(magic, TMPFS_MAGIC | RAMFS_MAGIC) {
            return Ok(None);
        }
        proc::boot_id()
            .map(|id| Some(id.to_owned()))
            .context("reading the boot ID")
    }

    /// Acquires the lock. Fails if another command holds it for longer than `LOCK_TIMEOUT`.
    pub fn lock(&self) -> Result<(), Failure> {
        let operation = format!("locking container {:?}", self.id);
        if file::try_lock(self.dir(), LOCK_TIMEOUT).context(&operation)? {
            return Ok(());
        }
        Err(Failure::conflict(
            operation,
            "another command holds the lock",
        ))
    }

    /// Releases the lock, including for any process that inherited the descriptor.
    pub fn unlock(&self) {
        // This can fail only for an invalid descriptor.
        drop(file::unlock(self.dir()));
    }

    /// Reads the current record.
    pub fn record(&self) -> Result<Record, Failure> {
        let operation = format!("reading {}", self.path.join(STATE_FILE).display());
        let bytes = match file::read_at(self.dir(), STATE_FILE) {
            Err(error) if sys::has_errno(&error, libc::ENOENT) => return Err(missing(&self.id)),
            other => other.context(&operation)?,
        };
        serde_json::from_slice(&bytes)
            .map_err(|error| Failure::invalid(operation, error.to_string()))
    }

    /// Writes the record atomically.
    pub fn write(&self, record: &Record) -> Result<(), Failure> {
        const TEMP_NAME: &str = ".state.json.new";
        let bytes = serde_json::to_vec(record).expect("a record is plain data");
        file::write_at(self.dir(), TEMP_NAME, &bytes)
            .and_then(|()| file::rename(self.dir(), TEMP_NAME, STATE_FILE))
            .context(format_args!(
                "writing {}",
                self.path.join(STATE_FILE).display()
            ))
    }

    /// Saves what exec processes need, because the bundle may be changed or deleted later.
    pub fn write_for_exec(&self, spec: &Spec, filter: Option<&Program>) -> Result<(), Failure> {
        let bytes =
            serde_json::to_vec(&spec_for_exec(spec)).expect("a configuration is plain data");
        self.write_file(EXEC_FILE, &bytes)?;
        match filter {
            Some(filter) => self.write_file(FILTER_FILE, &filter.to_bytes()),
            None => Ok(()),
        }
    }

    fn write_file(&self, name: &str, bytes: &[u8]) -> Result<(), Failure> {
        file::write_at(self.dir(), name, bytes)
            .context(format_args!("writing {}", self.path.join(name).display()))
    }

    /// Reads the files that `write_for_exec` saved. An unreadable filter is an error, so that no
    /// process runs unfiltered.
    pub fn read_for_exec(&self, filtered: bool) -> Result<(Spec, Option<Program>), Failure> {
        let read = |name: &str| {
            file::read_at(self.dir(), name)
                .context(format_args!("reading {}", self.path.join(name).display()))
        };
        let spec = Spec::parse(&read(EXEC_FILE)?)?;
        if !filtered {
            return Ok((spec, None));
        }
        let filter = Program::from_bytes(&read(FILTER_FILE)?).ok_or_else(|| {
            Failure::invalid(
                format!("reading {}", self.path.join(FILTER_FILE).display()),
                "the file is not a seccomp filter compiled by this version",
            )
        })?;
        Ok((spec, Some(filter)))
    }

    /// Returns whether the container still exists.
    pub fn exists(&self) -> bool {
        self.path.join(STATE_FILE).exists() && !self.is_removed()
    }

    /// Returns whether the container is still waiting for `start`.
    pub fn awaits_start(&self) -> bool {
        self.path.join(START_SOCKET).exists()
    }

    /// Removes the directory. The record is removed first, so that the container disappears
    /// atomically.
    pub fn remove(&self) -> Result<(), Failure> {
        let operation = format!("removing state directory {}", self.path.display());
        ignore_missing(std::fs::remove_file(self.path.join(STATE_FILE))).context(&operation)?;
        ignore_missing(std::fs::remove_dir_all(&self.path)).context(operation)
    }

    fn is_removed(&self) -> bool {
        let at_path = std::fs::metadata(&self.path);
        let opened = std::fs::metadata(file::proc_path(&self.dir));
        match (at_path, opened) {
            (Ok(at_path), Ok(opened)) => {
                (at_path.dev(), at_path.ino()) != (opened.dev(), opened.ino())
            }
            _ => true,
        }
    }
}

/// Returns the configuration without the fields that are only needed at creation.
fn spec_for_exec(spec: &Spec) -> Spec {
    let linux = &spec.linux;
    Spec {
        oci_version: spec.oci_version.clone(),
        process: spec.process.clone(),
        annotations: spec.annotations.clone(),
        linux: Linux {
            namespaces: linux.namespaces.clone(),
            uid_mappings: linux.uid_mappings.clone(),
            gid_mappings: linux.gid_mappings.clone(),
            cgroups_path: linux.cgroups_path.clone(),
            personality: linux.personality.clone(),
            memory_policy: linux.memory_policy.clone(),
            mount_label: linux.mount_label.clone(),
            // Keep the listener address. The rules are already in the compiled filter.
            seccomp: linux.seccomp.as_ref().map(|seccomp| oci::Seccomp {
                syscalls: Vec::new(),
                architectures: Vec::new(),
                ..seccomp.clone()
            }),
            ..Linux::default()
        },
        ..Spec::default()
    }
}

#[cfg(test)]
mod tests;
