//! The records of a container on disk, and the messages between core and monitor.

use serde::{Deserialize, Serialize};
use shoal_protocol::Failure;
use shoal_protocol::calls::{
    ConsoleSize, ExecExit, ExecState, Exit, HealthResult, HealthStatus, Rootfs, Status,
};
use shoal_runtime::sys::socket;
use std::io;
use std::os::fd::BorrowedFd;

/// The create call as it came: the journal of a creation, and what delete needs to know.
pub const CREATE_FILE: &str = "create.json";
/// Name of the create record of a deleted container once its root directory is free for others.
pub const RETIRED_FILE: &str = "retired.json";
/// `State`, written before the directory gets its final name.
pub const STATE_FILE: &str = "state.json";
/// `ExitRecord`, durable before anybody is told.
pub const EXIT_FILE: &str = "exit.json";
/// No exit record is longer; this much is set aside for it on disk when a container is made.
pub const EXIT_RECORD_BYTES_MAX: usize = 512;
/// Where a monitor listens.
pub const MONITOR_SOCKET: &str = "mon.sock";
/// A directory of this prefix is a creation under way (or its leftover); no container id can begin with a dot.
pub const CREATING: &str = ".creating-";
/// A directory of this prefix is a prewarmed sandbox of a former version's core, with its `PrewarmRecord` in a file of that name.
pub const PARKED: &str = ".parked-";
pub const PARKED_FILE: &str = "parked.json";
/// A directory of this prefix belongs to a deleted container whose remains are being removed.
pub const DELETING: &str = ".deleting-";

/// The processes of a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct State {
    pub container_id: String,
    pub pid: i32,
    pub pid_start_time: u64,
    pub monitor_pid: i32,
    pub boot_id: String,
    pub created_at_ms: u64,
}

/// How a container ended, with what only its monitor knew.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ExitRecord {
    #[serde(flatten)]
    pub exit: Exit,
    pub started_at_ms: Option<u64>,
    /// Log records that could not be written.
    pub lost_log_records: u64,
}

/// The control group and the root of a prewarmed sandbox, which are removed with it.
#[derive(Debug, Deserialize)]
pub struct PrewarmRecord {
    pub cgroup: String,
    #[serde(default)]
    pub root: Option<Rootfs>,
}

/// Messages that bring descriptors to a new monitor, one byte each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Handoff {
    /// Of the core: the locked directory with create.json (`monitor::CreateHandoff`).
    Record = b'd',
    /// Of the core: the container's root, where it could make one.
    Root = b't',
    /// Of the zygote: the container's network namespace.
    Network = b'n',
}

impl Handoff {
    /// Sends it.
    pub fn send(self, monitor: BorrowedFd<'_>, fds: &[BorrowedFd<'_>]) -> io::Result<()> {
        socket::send_with_fds(monitor, &[self as u8], fds)
    }
}

/// Core to monitor, one message each.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "lowercase")]
pub enum Command {
    Start,
    Kill {
        signal: i32,
        all: bool,
    },
    /// Answers `Status`; this connection is told everything from now on.
    Subscribe,
    Pause,
    Resume,
    /// With the client's connection, which is the monitor's from `Done` on.
    Attach {
        attached: Attached,
    },
    /// Without `exec` the container's own terminal.
    Resize {
        exec: Option<String>,
        size: ConsoleSize,
    },
    /// With a file that holds the call, and the client's connection when one is attached. Answers `ExecStarted`.
    Exec {
        attached: Option<Attached>,
    },
    Execs,
}

/// A client whose connection becomes a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attached {
    /// The id of its request, which the monitor answers on that connection.
    pub request: u64,
    pub wanted: Wanted,
}

/// Which streams a client asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wanted {
    pub stdin: bool,
    pub stdout: bool,
    pub stderr: bool,
}

/// Monitor to core.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "monitor",
    rename_all = "lowercase",
    rename_all_fields = "camelCase"
)]
pub enum Message {
    /// The creation is committed.
    Ready(State),
    /// The program runs.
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
        /// Why the record is not on disk; None when it is.
        unwritten: Option<Failure>,
    },
    Oom,
    /// A file of the log has got a number.
    Rotated,
    /// Paused, or running again.
    Changed {
        status: Status,
    },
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
    /// One result, or the status only before the first.
    Health {
        status: HealthStatus,
        failing_streak: u32,
        result: Option<HealthResult>,
    },
}

/// The bytes of a record or message.
pub fn encode(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("records are plain data with string keys")
}

#[cfg(test)]
mod tests;
