//! Requests, answers and events of one connection between shoald and the core, typed.

use crate::Failure;
use crate::oci::{Process, Resources, Spec};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The fields of every request; the rest of the frame is read by the call it names.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct RequestHeader {
    pub id: u64,
    pub call: CallName,
}

/// The calls, a closed set.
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
    Exec,
    Execs,
    Attach,
    Resize,
    Pause,
    Resume,
    Update,
    Stats,
    Network,
    NetworkDump,
    NetworkFeatures,
    FirewallChanges,
    FirewallState,
    NetworkProbe,
    Resolver,
    Unpack,
    Diff,
    Export,
    Shutdown,
}

impl CallName {
    /// Whether a connection that begins with this call can become a stream.
    pub fn is_stream(self) -> bool {
        matches!(
            self,
            Self::Attach | Self::Exec | Self::Unpack | Self::Diff | Self::Export
        )
    }
}

/// First frame of a connection.
#[derive(Debug, Deserialize)]
pub struct Hello {
    pub version: u32,
}

/// Body of create and run: everything that a container is made from; kept beside the container as its journal.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Create {
    pub container_id: String,
    pub spec: Spec,
    pub rootfs: Rootfs,
    pub log: Option<Log>,
    #[serde(default)]
    pub stdin: Stdin,
    /// Size of the terminal at the start, when `spec.process.terminal`.
    #[serde(default)]
    pub console_size: Option<ConsoleSize>,
    #[serde(default)]
    pub seccomp: Seccomp,
    #[serde(default)]
    pub health: Option<Healthcheck>,
}

/// Standard input of a program: nothing, or the input of attached clients.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stdin {
    /// /dev/null.
    #[default]
    Closed,
    /// A pipe that stays open when a client goes.
    Open,
    /// A pipe that is closed when the first attached client's input ends (docker's StdinOnce).
    Once,
}

/// Character cells of a terminal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsoleSize {
    pub rows: u16,
    pub columns: u16,
}

/// Which system calls a container may make; what `spec.linux.seccomp` says counts when this is `unconfined`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Seccomp {
    /// Docker's default profile, by the container's capabilities.
    Default,
    #[default]
    Unconfined,
    /// The text of a profile in docker's format.
    Profile(String),
}

/// How the health of a container is found out; docker's words and meanings. A number of 0 is docker's default.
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
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rootfs {
    pub layers: Vec<String>,
    pub directory: String,
    /// `upper` is the caller's: it may be there already, outlives the container, and what is written to it survives a crash of the machine.
    #[serde(default)]
    pub keep: bool,
}

/// A json-file log; `max_files` counts the current file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Log {
    pub path: String,
    pub max_size_bytes: Option<u64>,
    pub max_files: u32,
    #[serde(default)]
    pub mode: LogMode,
    /// Room between the program and a slow disk in non-blocking mode, in bytes.
    #[serde(default = "buffer_bytes_default")]
    pub max_buffer_bytes: u64,
    /// Rotated files become `PATH.N.gz`.
    #[serde(default)]
    pub compress: bool,
    /// Written into every record as `attrs`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<String, String>,
    /// Records are also sent to the systemd journal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub journal: Option<JournalLog>,
}

/// The journal's socket, and the fields of every entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalLog {
    pub socket: String,
    pub fields: BTreeMap<String, String>,
}

/// Effect of a full log buffer: the program waits, or records are dropped and counted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LogMode {
    #[default]
    Blocking,
    NonBlocking,
}

/// Docker's max-buffer-size.
fn buffer_bytes_default() -> u64 {
    1024 * 1024
}

/// Body of start, state, pids, execs, pause, resume and stats.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ContainerRef {
    pub container_id: String,
}

/// Body of kill.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Kill {
    pub container_id: String,
    pub signal: String,
    pub all: bool,
}

/// Body of delete.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Delete {
    pub container_id: String,
    pub force: bool,
}

/// Body of exec: an exec process in a running container. With a stream attached the connection becomes that stream.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Exec {
    pub container_id: String,
    /// The caller's name for it; unique in the container.
    pub exec_id: String,
    pub process: Process,
    pub console_size: Option<ConsoleSize>,
    pub stdin: bool,
    pub stdout: bool,
    pub stderr: bool,
}

impl Exec {
    /// Whether the caller's connection becomes the program's streams.
    pub fn attached(&self) -> bool {
        self.stdin || self.stdout || self.stderr
    }
}

/// Body of attach; the connection becomes the container's streams.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Attach {
    pub container_id: String,
    pub stdin: bool,
    pub stdout: bool,
    pub stderr: bool,
}

/// Body of resize; without `exec_id` the container's own terminal.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Resize {
    pub container_id: String,
    pub exec_id: Option<String>,
    pub rows: u16,
    pub columns: u16,
}

/// Body of update: limits that are null stay as they are.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Update {
    pub container_id: String,
    pub resources: Resources,
}

/// One exec as `execs` tells it; kept after its end until its container goes, the oldest ended ones first beyond a limit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ExecState {
    pub exec_id: String,
    /// In the core's pid namespace; 0 once it has ended.
    pub pid: i32,
    pub started_at_ms: u64,
    /// None while it runs.
    pub exit: Option<ExecExit>,
}

/// How an exec ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ExecExit {
    /// 0..255; 128+signal when killed by one.
    pub exit_code: i32,
    pub signal: Option<String>,
    pub finished_at_ms: u64,
}

/// Outcome of health checks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Health {
    pub status: HealthStatus,
    /// Failures in a row.
    pub failing_streak: u32,
    /// The last ones, oldest first.
    pub results: Vec<HealthResult>,
}

/// Docker's three words.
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
    /// -1 when it took too long or could not be started.
    pub exit_code: i32,
    pub output: String,
}

/// Where a container is in its life.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    Created,
    Running,
    Paused,
    Stopped,
}

/// How a container ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Exit {
    /// 0..255; 128+signal when killed by one.
    pub exit_code: i32,
    /// False when the monitor itself died and nobody could know.
    pub exit_code_known: bool,
    pub signal: Option<String>,
    pub oom_killed: bool,
    pub finished_at_ms: u64,
}

/// One container as state and list tell it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Container {
    pub container_id: String,
    pub status: Status,
    /// Init's pid in the core's pid namespace; 0 once stopped.
    pub pid: i32,
    pub created_at_ms: u64,
    pub started_at_ms: Option<u64>,
    pub exit: Option<Exit>,
    /// None without a health check.
    pub health: Option<Health>,
}

/// Events, which the core sends without being asked.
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
    /// `execs` has it too, for those who were away.
    ExecExit {
        container_id: String,
        exec_id: String,
        #[serde(flatten)]
        exit: ExecExit,
    },
    /// The status has changed; `state` has the results.
    Health {
        container_id: String,
        status: HealthStatus,
    },
}

/// Reads the body of a call.
pub fn parse<T: serde::de::DeserializeOwned>(call: &str, body: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(body)
        .map_err(|error| Failure::invalid(format!("reading the call {call}"), error.to_string()))
}

/// The bytes of an answer to request `id`.
pub fn reply(id: u64, answer: &Result<serde_json::Value, Failure>) -> Vec<u8> {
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
        ok: answer.is_ok(),
        value: answer.as_ref().ok(),
        failure: answer.as_ref().err(),
    };
    serde_json::to_vec(&reply).expect("answers are plain data with string keys")
}

#[cfg(test)]
mod tests;
