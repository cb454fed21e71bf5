//! Defines a container's state files and the messages between the core and a monitor.

use serde::{Deserialize, Serialize};
use shoal_protocol::Failure;
use shoal_protocol::calls::{
    ConsoleSize, ExecExit, ExecState, Exit, HealthResult, HealthStatus, Rootfs, Status,
};
use shoal_runtime::sys::socket;
use std::io;
use std::os::fd::BorrowedFd;

/// The original create request. It serves as the journal during creation, and identifies what to
/// remove on deletion.
pub const CREATE_FILE: &str = "create.json";
/// The name of a deleted container's create record once its root directory may be reused.
pub const RETIRED_FILE: &str = "retired.json";
/// Holds `State`. It is written before the directory gets its final name.
pub const STATE_FILE: &str = "state.json";
/// Holds `ExitRecord`. It is synced to disk before the exit is reported.
pub const EXIT_FILE: &str = "exit.json";
/// The maximum size of an exit record. This much disk space is reserved when a container is
/// created.
pub const EXIT_RECORD_BYTES_MAX: usize = 512;
/// The socket on which a monitor listens.
pub const MONITOR_SOCKET: &str = "mon.sock";
/// The directory prefix for a creation that is in progress or was interrupted. Container IDs cannot
/// start with a dot.
pub const CREATING: &str = ".creating-";
/// The directory prefix for a sandbox that an older core prewarmed. Its `PrewarmRecord` is in
/// `PARKED_FILE`.
pub const PARKED: &str = ".parked-";
pub const PARKED_FILE: &str = "parked.json";
/// The directory prefix for a container's OCI bundle.
pub const BUNDLE: &str = ".bundle-";
/// The directory prefix for a deleted container whose files are still being removed.
pub const DELETING: &str = ".deleting-";

/// Identifies a container's init and monitor processes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct State {
    pub container_id: String,
    pub pid: i32,
    pub pid_start_time: u64,
    pub monitor_pid: i32,
    pub boot_id: String,
    pub created_at_ms: u64,
    /// Whether `pid` is a sandbox with a kernel of its own, such as gVisor, and not the container's
    /// init. The container's files and sockets are then not visible from the host.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sandboxed: bool,
}

/// A container's exit, with the details that only its monitor has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ExitRecord {
    #[serde(flatten)]
    pub exit: Exit,
    pub started_at_ms: Option<u64>,
    /// The number of log records that could not be written.
    pub lost_log_records: u64,
}

/// The cgroup and root file system of a prewarmed sandbox, which are removed with it.
#[derive(Debug, Deserialize)]
pub struct PrewarmRecord {
    pub cgroup: String,
    #[serde(default)]
    pub root: Option<Rootfs>,
}

/// The one-byte messages that pass descriptors to a new monitor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Handoff {
    /// From the core: the locked directory that contains create.json (`monitor::CreateHandoff`).
    Record = b'd',
    /// From the core: the container's root file system, if the core could create it.
    Root = b't',
    /// From the zygote: the container's network namespace.
    Network = b'n',
}

impl Handoff {
    /// Sends this message with `fds` attached.
    pub fn send(self, monitor: BorrowedFd<'_>, fds: &[BorrowedFd<'_>]) -> io::Result<()> {
        socket::send_with_fds(monitor, &[self as u8], fds)
    }
}

/// A command from the core to a monitor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "lowercase")]
pub enum Command {
    Start,
    Kill {
        signal: i32,
        all: bool,
    },
    /// Subscribes the connection to all events. The response is `Status`.
    Subscribe,
    Pause,
    /// Pauses the container for a limited time. This is not a field of `Pause`, because a monitor
    /// of an earlier release ignores unknown fields but rejects unknown commands.
    TimedPause {
        resume_after_ms: u32,
    },
    /// Sets or extends the container's lease. `deadline_ms` is on CLOCK_BOOTTIME.
    Lease {
        deadline_ms: u64,
        grace_ms: u64,
        stop_signal: i32,
    },
    Resume,
    /// Sent with the client's connection, which the monitor owns once it responds with `Done`.
    Attach {
        attached: Attached,
    },
    /// Resizes the terminal of an exec, or of the container if `exec` is `None`.
    Resize {
        exec: Option<String>,
        size: ConsoleSize,
    },
    /// Sent with a file that holds the request, and with the client's connection if one is
    /// attached. The response is `ExecStarted`.
    Exec {
        attached: Option<Attached>,
    },
    Execs,
}

/// A client whose connection becomes a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attached {
    /// The ID of the client's request, to which the monitor responds on that connection.
    pub request: u64,
    pub wanted: RequestedStreams,
}

/// The streams that a client requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestedStreams {
    pub stdin: bool,
    pub stdout: bool,
    pub stderr: bool,
}

/// A response or event from a monitor to the core.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "monitor",
    rename_all = "lowercase",
    rename_all_fields = "camelCase"
)]
pub enum Message {
    /// The container has been created and committed.
    Ready(State),
    /// The container process has started.
    Started {
        started_at_ms: u64,
    },
    Done,
    Failed {
        failure: Failure,
    },
    Status {
        status: Status,
        started_at_ms: Option<u64>,
    },
    Exit {
        record: ExitRecord,
        /// The error if the record could not be written to disk.
        unwritten: Option<Failure>,
    },
    Oom,
    /// The log file has been rotated.
    Rotated,
    /// The container was paused or resumed.
    Changed {
        status: Status,
    },
    /// The monitor resumed the container because the time limit of its pause had passed.
    PauseExpired,
    ExecStarted {
        pid: i32,
    },
    ExecExit {
        exec_id: String,
        exit: ExecExit,
    },
    Execs {
        execs: Vec<ExecState>,
    },
    /// The health status and one check result. `result` is `None` before the first check.
    Health {
        status: HealthStatus,
        failing_streak: u32,
        result: Option<HealthResult>,
    },
}

/// Serializes a record or message as JSON.
pub fn encode(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("records are plain data with string keys")
}

#[cfg(test)]
mod tests;
