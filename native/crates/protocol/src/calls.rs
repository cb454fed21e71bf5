//! The types of the requests, responses and events exchanged between shoald and the core.

use crate::Failure;
use crate::oci::{Process, Resources, Spec};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The fields common to all requests. The rest of the frame depends on `call`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct RequestHeader {
    pub id: u64,
    pub call: CallName,
}

/// The calls that the core supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CallName {
    Hello,
    Create,
    Run,
    Start,
    Kill,
    Delete,
    State,
    List,
    Pids,
    DirectorySize,
    Exec,
    Execs,
    Attach,
    Resize,
    Pause,
    Resume,
    Lease,
    BootTime,
    Features,
    Update,
    Stats,
    Network,
    NetworkDump,
    NetworkFeatures,
    FirewallChanges,
    FirewallState,
    NetworkProbe,
    HoldPut,
    HoldList,
    ConnectionsCount,
    MeshPut,
    MeshRead,
    MeshUpdate,
    MeshRemove,
    Resolver,
    Unpack,
    Diff,
    Export,
    Shutdown,
}

impl CallName {
    /// Returns whether a connection that starts with this call can become a stream.
    pub fn is_stream(self) -> bool {
        matches!(
            self,
            Self::Attach | Self::Exec | Self::Unpack | Self::Diff | Self::Export
        )
    }
}

/// The first request on a connection.
#[derive(Debug, Deserialize)]
pub struct Hello {
    pub version: u32,
}

/// The body of `create` and `run`. It fully describes a container, and the core stores it on disk
/// for crash recovery.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Create {
    pub container_id: String,
    pub spec: Spec,
    pub rootfs: Rootfs,
    pub log: Option<Log>,
    /// The receiver to which the log records are sent, whether or not `log` also stores them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_forward: Option<Box<crate::log_forward::LogForward>>,
    #[serde(default)]
    pub stdin: Stdin,
    /// The initial terminal size, if `spec.process.terminal` is set.
    #[serde(default)]
    pub console_size: Option<ConsoleSize>,
    #[serde(default)]
    pub seccomp: Seccomp,
    #[serde(default)]
    pub health: Option<Healthcheck>,
    /// The path of a file with NUL-terminated `NAME=value` entries, which the monitor appends to
    /// `spec.process.env`. It keeps secrets out of this request, which is stored on disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub env_file: Option<String>,
    /// The OCI runtime that runs the container instead of the built-in one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runtime: Option<Box<Runtime>>,
}

/// A program with the command line of runc.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Runtime {
    pub name: String,
    /// An absolute path, or a name to look up in the core's PATH.
    pub path: String,
    /// The arguments that precede those of every command.
    pub args: Vec<String>,
    /// Whether the runtime may give the container a kernel of its own, as gVisor does.
    pub allows_sandbox: bool,
}

/// How the standard input of a container is connected.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stdin {
    /// Stdin is /dev/null.
    #[default]
    Closed,
    /// A pipe that stays open when a client disconnects.
    Open,
    /// A pipe that closes when the first attached client closes its input (Docker's `StdinOnce`).
    Once,
}

/// The size of a terminal in characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsoleSize {
    pub rows: u16,
    pub columns: u16,
}

/// The seccomp profile of a container. With `Unconfined`, `spec.linux.seccomp` applies if it is
/// set.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Seccomp {
    /// Docker's default profile, adjusted to the container's capabilities.
    Default,
    #[default]
    Unconfined,
    /// A JSON profile in Docker's format.
    Profile(String),
}

/// A health check, with the same fields and semantics as in Docker. A value of 0 selects Docker's
/// default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Healthcheck {
    /// `["CMD", ARG...]`, `["CMD-SHELL", COMMAND]` or `["NONE"]`.
    pub test: Vec<String>,
    pub interval_ms: u64,
    pub timeout_ms: u64,
    pub start_period_ms: u64,
    pub start_interval_ms: u64,
    pub retries: u32,
}

/// An overlay root: unpacked layers, lowest first, and the directory that holds `upper` and `work`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rootfs {
    pub layers: Vec<String>,
    pub directory: String,
    /// Whether `upper` is kept when the container is deleted. A kept directory may already exist,
    /// and its contents survive a host crash.
    #[serde(default)]
    pub keep: bool,
    /// The SELinux label of all files in the overlay.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub mount_label: String,
    /// The overlays that contain sources of idmapped mounts. They are mounted again with idmapped
    /// layers, because few kernels can map an overlay itself.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub image_mounts: Vec<ImageMount>,
}

/// A read-only overlay that is mounted on `directory`, and its layers, lowest first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageMount {
    pub directory: String,
    pub layers: Vec<String>,
}

/// The settings of a json-file log. `max_files` includes the current file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Log {
    pub path: String,
    pub max_size_bytes: Option<u64>,
    pub max_files: u32,
    #[serde(default)]
    pub mode: LogMode,
    /// The size of the buffer used in non-blocking mode, in bytes.
    #[serde(default = "buffer_bytes_default")]
    pub max_buffer_bytes: u64,
    /// Whether rotated files are compressed to `PATH.N.gz`.
    #[serde(default)]
    pub compress: bool,
    /// Written into every record as `attrs`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<String, String>,
    /// Records are also sent to the systemd journal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub journal: Option<JournalLog>,
    /// Each file of the log is also linked into this directory, as `SEQUENCE.log`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive_directory: Option<String>,
}

/// The journal's socket, and the fields of every entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalLog {
    pub socket: String,
    pub fields: BTreeMap<String, String>,
}

/// Whether a slow log blocks the container, or causes records to be dropped and counted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LogMode {
    #[default]
    Blocking,
    NonBlocking,
}

/// Docker's default for `max-buffer-size`.
fn buffer_bytes_default() -> u64 {
    1024 * 1024
}

/// The body of `start`, `state`, `pids`, `execs`, `resume` and `stats`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ContainerRef {
    pub container_id: String,
}

/// The body of `directory-size`.
#[derive(Debug, Deserialize)]
pub struct DirectorySize {
    pub path: String,
}

/// The body of `pause`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Pause {
    pub container_id: String,
    /// If set, the monitor resumes the container after this time.
    #[serde(default)]
    pub resume_after_ms: Option<u32>,
}

/// The body of `lease`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Lease {
    pub container_id: String,
    /// The time on CLOCK_BOOTTIME at which the monitor kills the container.
    pub deadline_ms: u64,
    /// How long before the deadline the monitor sends `stop_signal`.
    pub grace_ms: u64,
    pub stop_signal: String,
}

/// The body of `kill`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Kill {
    pub container_id: String,
    pub signal: String,
    pub all: bool,
}

/// The body of `delete`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Delete {
    pub container_id: String,
    pub force: bool,
}

/// The body of `exec`, which starts a process in a running container. If any stream is attached,
/// the connection then carries the streams.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Exec {
    pub container_id: String,
    /// An ID chosen by the caller, unique within the container.
    pub exec_id: String,
    pub process: Process,
    pub console_size: Option<ConsoleSize>,
    pub stdin: bool,
    pub stdout: bool,
    pub stderr: bool,
    /// Whether the process and its children are ended when the caller disconnects.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ends_with_client: bool,
}

impl Exec {
    /// Returns whether the caller's connection carries any of the process's streams.
    pub fn attached(&self) -> bool {
        self.stdin || self.stdout || self.stderr
    }
}

/// The body of `attach`. The connection then carries the container's streams.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Attach {
    pub container_id: String,
    pub stdin: bool,
    pub stdout: bool,
    pub stderr: bool,
}

/// The body of `resize`. Without `exec_id`, it resizes the container's own terminal.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Resize {
    pub container_id: String,
    pub exec_id: Option<String>,
    pub rows: u16,
    pub columns: u16,
}

/// The body of `update`. Null limits are left unchanged.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Update {
    pub container_id: String,
    pub resources: Resources,
}

/// An exec as reported by `execs`. A limited number of exited execs are kept, and the oldest is
/// dropped first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ExecState {
    pub exec_id: String,
    /// The PID in the core's PID namespace, or 0 after the process has exited.
    pub pid: i32,
    pub started_at_ms: u64,
    /// `None` while the process is running.
    pub exit: Option<ExecExit>,
}

/// The exit status of an exec.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ExecExit {
    /// The exit code from 0 to 255, or 128 plus the signal number if a signal killed the process.
    pub exit_code: i32,
    pub signal: Option<String>,
    pub finished_at_ms: u64,
}

/// The health of a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Health {
    pub status: HealthStatus,
    /// The number of consecutive failures.
    pub failing_streak: u32,
    /// The most recent results, oldest first.
    pub results: Vec<HealthResult>,
}

/// A health status, as in Docker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HealthStatus {
    Starting,
    Healthy,
    Unhealthy,
}

/// One run of a health check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HealthResult {
    pub started_at_ms: u64,
    pub ended_at_ms: u64,
    /// -1 if the check timed out or could not be started.
    pub exit_code: i32,
    pub output: String,
}

/// The lifecycle state of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    Created,
    Running,
    Paused,
    Stopped,
}

/// The exit status of a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Exit {
    /// The exit code from 0 to 255, or 128 plus the signal number if a signal killed the process.
    pub exit_code: i32,
    /// False if the monitor died, so that the real exit code is unknown.
    pub exit_code_known: bool,
    pub signal: Option<String>,
    pub oom_killed: bool,
    /// After an OOM kill, whether the container had reached its own memory limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_memory_limit: Option<bool>,
    pub finished_at_ms: u64,
    /// Whether the monitor stopped the container because its lease was not renewed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lease_expired: bool,
}

/// A container as reported by `state` and `list`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Container {
    pub container_id: String,
    pub status: Status,
    /// The PID of init in the core's PID namespace, or 0 once the container has stopped.
    pub pid: i32,
    pub created_at_ms: u64,
    pub started_at_ms: Option<u64>,
    pub exit: Option<Exit>,
    /// `None` if the container has no health check.
    pub health: Option<Health>,
}

/// An event that the core pushes to its clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "event",
    rename_all = "kebab-case",
    rename_all_fields = "camelCase"
)]
pub enum Event {
    Exit {
        container_id: String,
        #[serde(flatten)]
        exit: Exit,
    },
    Oom {
        container_id: String,
    },
    /// The monitor resumed the container because the time limit of its pause had passed.
    PauseExpired {
        container_id: String,
    },
    /// An exec has exited. A client that missed the event can get the result from `execs`.
    ExecExit {
        container_id: String,
        exec_id: String,
        #[serde(flatten)]
        exit: ExecExit,
    },
    /// The health status has changed. The check results are available from `state`.
    Health {
        container_id: String,
        status: HealthStatus,
    },
    /// A hold that had no packet got one. A client that missed the event can use `hold-list`.
    Held {
        id: String,
        client: String,
    },
}

/// Parses the body of a call.
pub fn parse<T: serde::de::DeserializeOwned>(call: &str, body: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(body)
        .map_err(|error| Failure::invalid(format!("reading the call {call}"), error.to_string()))
}

/// Serializes the response to request `id`.
pub fn reply(id: u64, result: &Result<serde_json::Value, Failure>) -> Vec<u8> {
    #[derive(Serialize)]
    struct Reply<'a> {
        id: u64,
        ok: bool,
        #[serde(skip_serializing_if = "Option::is_none")]
        value: Option<&'a serde_json::Value>,
        #[serde(flatten)]
        failure: Option<&'a Failure>,
    }
    let reply = Reply {
        id,
        ok: result.is_ok(),
        value: result.as_ref().ok(),
        failure: result.as_ref().err(),
    };
    serde_json::to_vec(&reply).expect("responses are plain data with string keys")
}

#[cfg(test)]
mod tests;
