//! The state directory: one directory a container, its record, and the lock under which commands change it.
//!
//! `ROOT/ID/` is made by one mkdir, so that of two creators one wins. A container exists from the moment that `state.json` is there;
//! it is written beside and renamed, so that nobody reads half of it. A directory without it is the remains of a killed creator.

use crate::resctrl::Assignment;
use serde::{Deserialize, Serialize};
use shoal_protocol::oci::{self, Hook, Linux, Spec, State, Status};
use shoal_protocol::{Doing, Failure, FailureCode, ignore_missing};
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

/// Longest container id, in bytes: what runc takes, and every file system.
pub const ID_BYTES_MAX: usize = 1024;
/// The record of a container.
pub const STATE_FILE: &str = "state.json";
/// The part of the configuration that an exec process needs.
pub const EXEC_FILE: &str = "exec.json";
/// The compiled filter, for an exec process.
pub const FILTER_FILE: &str = "seccomp.bpf";
/// At which init waits for `start`; gone once it is released.
pub const START_SOCKET: &str = "start.sock";
/// How long a command waits for another one on the same container.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);
/// File systems whose contents do not outlive a boot (statfs(2)).
const TMPFS_MAGIC: i64 = 0x0102_1994;
const RAMFS_MAGIC: i64 = 0x8584_58f6;

/// A process, told apart from a later one with its number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Identity {
    pub pid: i32,
    /// Field 22 of /proc/PID/stat.
    pub start_time: u64,
}

impl Identity {
    /// The identity of a process that is alive.
    pub fn of(pid: i32) -> Result<Self, Failure> {
        let start_time = proc::start_time(pid).doing(format_args!("looking at process {pid}"))?;
        Ok(Self { pid, start_time })
    }

    /// Whether this very process is still there and no zombie.
    pub fn is_alive(&self) -> bool {
        proc::is_alive(self.pid, self.start_time)
    }
}

/// State of a container between commands.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Record {
    pub oci_version: String,
    pub id: String,
    /// Absolute.
    pub bundle: String,
    pub rootfs: String,
    /// RFC 3339 with nanoseconds.
    pub created: String,
    #[serde(default)]
    pub annotations: BTreeMap<String, String>,
    /// The container's first process; none while it is being made.
    pub init: Option<Identity>,
    /// The process that makes the container.
    pub creator: Identity,
    /// The boot in which the processes live; none where the directory cannot outlive one.
    pub boot_id: Option<String>,
    /// The group's path below each hierarchy's mount; empty when the container has none.
    pub cgroup: String,
    /// Whether systemd has made the group, as a scope.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub scope: bool,
    /// Where groups are on this machine.
    pub groups: Layout,
    /// Whether every process of the container is under a filter.
    pub filtered: bool,
    /// Whether the end of init ends everything in the container.
    pub own_pid_namespace: bool,
    /// Where it is in resctrl (linux.intelRdt).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resctrl: Option<Assignment>,
    #[serde(default)]
    pub poststart: Vec<Hook>,
    #[serde(default)]
    pub poststop: Vec<Hook>,
}

impl Record {
    /// The state of the specification, as hooks get it.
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

    /// Init, unless it is gone or of another boot.
    pub fn running_init(&self) -> Option<Identity> {
        let current = self.boot_id.is_none() || self.boot_id.as_deref() == proc::boot_id().ok();
        self.init.filter(|init| current && init.is_alive())
    }
}

/// The directory of all containers.
#[derive(Debug, Clone)]
pub struct Root {
    pub path: PathBuf,
}

/// One container's directory.
#[derive(Debug)]
pub struct ContainerDir {
    pub id: String,
    pub path: PathBuf,
    dir: OwnedFd,
}

/// `container "x" does not exist`, the words that podman and containerd look for.
pub fn missing(id: &str) -> Failure {
    Failure::not_found(
        "looking the container up",
        format!("container {id:?} does not exist"),
    )
}

/// Refuses an id that is not `[A-Za-z0-9_+-][A-Za-z0-9_+.-]*`.
pub fn check_id(id: &str) -> Result<(), Failure> {
    if id::is_name(id, ID_BYTES_MAX) {
        return Ok(());
    }
    /// As much of a refused id as is worth showing.
    const SHOWN: usize = 80;
    let shown: String = id.chars().take(SHOWN).collect();
    Err(Failure::invalid(
        "checking the container id",
        format!(
            "invalid container ID format: {shown:?} is not [A-Za-z0-9_+-][A-Za-z0-9_+.-]* of at most {ID_BYTES_MAX} bytes"
        ),
    ))
}

impl Root {
    /// Makes the directory of a new container and locks it. Fails when the id is taken.
    pub fn reserve(&self, id: &str) -> Result<ContainerDir, Failure> {
        check_id(id)?;
        let taken = || {
            Failure::new(
                FailureCode::AlreadyExists,
                format!("creating container {id:?}"),
                "container with given ID already exists",
            )
        };
        let path = self.path.join(id);
        let making = format!("making state directory {}", path.display());
        // Once more for a creator or remover that was killed, or came between two of the steps.
        for _ in 0..3 {
            match std::fs::DirBuilder::new().mode(0o711).create(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    std::fs::DirBuilder::new()
                        .recursive(true)
                        .mode(0o700)
                        .create(&self.path)
                        .doing(&making)?;
                    continue;
                }
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                    if path.join(STATE_FILE).exists() {
                        return Err(taken());
                    }
                }
                other => other.doing(&making)?,
            }
            let dir = match file::open_dir(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                other => other.doing(&making)?,
            };
            if !file::try_lock(dir.as_fd(), Duration::ZERO).doing(&making)? {
                return Err(taken());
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
                return Err(taken());
            }
            return Ok(state_dir);
        }
        Err(taken())
    }

    /// The directory and record of a container.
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

    /// As `find`, with the lock held.
    pub fn find_locked(&self, id: &str) -> Result<(ContainerDir, Record), Failure> {
        let (state_dir, _) = self.find(id)?;
        state_dir.lock()?;
        // A record that was read before the lock may have changed, or gone.
        let record = state_dir.record()?;
        Ok((state_dir, record))
    }

    /// Ids of everything in the directory, in order; none when it is not there and need not be.
    pub fn ids(&self, required: bool) -> Result<Vec<String>, Failure> {
        let entries = match std::fs::read_dir(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && !required => {
                return Ok(Vec::new());
            }
            other => other.doing(format_args!("reading --root {}", self.path.display()))?,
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
    /// The directory itself.
    pub fn dir(&self) -> BorrowedFd<'_> {
        self.dir.as_fd()
    }

    /// The id of this boot, where the directory can outlive one.
    pub fn boot_id(&self) -> Result<Option<String>, Failure> {
        let magic = file::file_system(self.dir())
            .doing(format_args!("looking at {}", self.path.display()))?;
        if matches!(magic, TMPFS_MAGIC | RAMFS_MAGIC) {
            return Ok(None);
        }
        proc::boot_id()
            .map(|known| Some(known.to_owned()))
            .doing("reading the boot's id")
    }

    /// Waits for the lock; fails when another command holds it for long.
    pub fn lock(&self) -> Result<(), Failure> {
        let doing = format!("locking container {:?}", self.id);
        if file::try_lock(self.dir(), LOCK_TIMEOUT).doing(&doing)? {
            return Ok(());
        }
        Err(Failure::conflict(doing, "another command is working on it"))
    }

    /// Gives the lock up, for this process and for whoever has inherited the descriptor.
    pub fn unlock(&self) {
        // It can fail only for a descriptor that is none.
        drop(file::unlock(self.dir()));
    }

    /// The record as it is now.
    pub fn record(&self) -> Result<Record, Failure> {
        let doing = format!("reading {}", self.path.join(STATE_FILE).display());
        let bytes = match file::read_at(self.dir(), STATE_FILE) {
            Err(error) if sys::is(&error, libc::ENOENT) => return Err(missing(&self.id)),
            other => other.doing(&doing)?,
        };
        serde_json::from_slice(&bytes).map_err(|error| Failure::invalid(doing, error.to_string()))
    }

    /// Writes the record so that it is seen whole or not at all.
    pub fn write(&self, record: &Record) -> Result<(), Failure> {
        const DRAFT: &str = ".state.json.new";
        let bytes = serde_json::to_vec(record).expect("a record is plain data");
        file::write_at(self.dir(), DRAFT, &bytes)
            .and_then(|()| file::rename(self.dir(), DRAFT, STATE_FILE))
            .doing(format_args!(
                "writing {}",
                self.path.join(STATE_FILE).display()
            ))
    }

    /// Keeps what an exec process needs, as the bundle may be changed or gone later.
    pub fn write_for_exec(&self, spec: &Spec, filter: Option<&Program>) -> Result<(), Failure> {
        let bytes =
            serde_json::to_vec(&spec_for_exec(spec)).expect("a configuration is plain data");
        self.keep(EXEC_FILE, &bytes)?;
        match filter {
            Some(filter) => self.keep(FILTER_FILE, &filter.to_bytes()),
            None => Ok(()),
        }
    }

    fn keep(&self, name: &str, bytes: &[u8]) -> Result<(), Failure> {
        file::write_at(self.dir(), name, bytes)
            .doing(format_args!("writing {}", self.path.join(name).display()))
    }

    /// The files of `write_for_exec`. A filter that cannot be read is an error: nothing runs without it.
    pub fn for_exec(&self, filtered: bool) -> Result<(Spec, Option<Program>), Failure> {
        let read = |name: &str| {
            file::read_at(self.dir(), name)
                .doing(format_args!("reading {}", self.path.join(name).display()))
        };
        let spec = Spec::parse(&read(EXEC_FILE)?)?;
        if !filtered {
            return Ok((spec, None));
        }
        let filter = Program::from_bytes(&read(FILTER_FILE)?).ok_or_else(|| {
            Failure::invalid(
                format!("reading {}", self.path.join(FILTER_FILE).display()),
                "it is no filter of this version",
            )
        })?;
        Ok((spec, Some(filter)))
    }

    /// Whether the container is still there.
    pub fn exists(&self) -> bool {
        self.path.join(STATE_FILE).exists() && !self.is_removed()
    }

    /// Whether the container still waits for `start`.
    pub fn awaits_start(&self) -> bool {
        self.path.join(START_SOCKET).exists()
    }

    /// Removes the directory; the record goes first, so that the container is gone whole.
    pub fn remove(&self) -> Result<(), Failure> {
        let removing = format!("removing state directory {}", self.path.display());
        ignore_missing(std::fs::remove_file(self.path.join(STATE_FILE))).doing(&removing)?;
        ignore_missing(std::fs::remove_dir_all(&self.path)).doing(removing)
    }

    fn is_removed(&self) -> bool {
        let now = std::fs::metadata(&self.path);
        let ours = std::fs::metadata(file::proc_path(&self.dir));
        match (now, ours) {
            (Ok(now), Ok(ours)) => (now.dev(), now.ino()) != (ours.dev(), ours.ino()),
            _ => true,
        }
    }
}

/// The configuration without what only the creation reads.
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
            // The listener's address; the rules are in the compiled filter.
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
