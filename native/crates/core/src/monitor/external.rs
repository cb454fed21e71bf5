//! Creates and starts a monitor's container with an external runtime.

use super::commands::respond;
use super::streams::HostStdio;
use super::{Monitor, StartWaiter};
use crate::external::{ExternalRuntime, ProcessStdio, Spawned, shared_path};
use crate::records::Message;
use crate::{bundle, seccomp};
use shoal_protocol::calls::{Create, Status, Stdin};
use shoal_protocol::{Failure, WithContext};
use shoal_runtime::cgroup::Driver;
use shoal_runtime::plan::Plan;
use shoal_runtime::root;
use shoal_runtime::streams::Stdio;
use shoal_runtime::sys::{Kernel, file, process, socket};
use std::fs;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Instant;

/// The init process of a container that an external runtime has created.
pub(super) struct ExternalInit {
    pub(super) process: Spawned,
    pub(super) stdio: HostStdio,
    /// See `State::sandboxed`.
    pub(super) is_sandboxed: bool,
}

/// Mounts the root file system in the bundle and creates the container. After a failure, the core's
/// rollback removes the bundle and the cgroup.
pub(super) fn create(
    runtime: &ExternalRuntime,
    bundle: &Path,
    (create, plan): (&Create, &Plan),
    driver: &dyn Driver,
    network: Option<OwnedFd>,
) -> Result<ExternalInit, Failure> {
    let rootfs = bundle.join(bundle::ROOTFS);
    fs::create_dir(&rootfs).context("creating the mount point of the root")?;
    let root = root::mount_overlay(&Kernel, &create.rootfs, &rootfs.to_string_lossy(), 0)?;
    let mut spec = plan.spec.clone();
    spec.linux.seccomp = seccomp::profile(create, plan)?;
    // The runtime joins the zygote's network namespace. One that a sandbox creates itself belongs to
    // the sandbox's user namespace, where the core could not set up the resolver.
    let netns = network.and_then(|network| socket::receive_fd(network.as_fd()));
    for namespace in &mut spec.linux.namespaces {
        if let ("network", Some(netns)) = (namespace.kind.as_str(), &netns) {
            namespace.path = Some(shared_path(netns));
        }
    }
    let has_stdin = create.stdin != Stdin::Closed;
    let (process, stdio) = with_stdio(spec.process.terminal, has_stdin, |stdio| {
        runtime.create(&spec, stdio)
    })?;
    if !driver.pids(&plan.cgroup).contains(&process.pid) {
        process::kill_and_reap(process.pid);
        return Err(Failure::invalid(
            format!("creating container {}", plan.container_id),
            format!(
                "the runtime {} did not put the container in the cgroup {}, which Shoal needs for limits and statistics; remove options such as --systemd-cgroup from its runtimeArgs",
                runtime.name(),
                plan.cgroup
            ),
        ));
    }
    let device_of = |path: String| fs::metadata(path).map(|metadata| metadata.dev()).ok();
    let init_root = device_of(format!("/proc/{}/root", process.pid));
    let is_sandboxed = init_root != device_of(file::proc_path(root.as_fd()));
    if is_sandboxed && !runtime.allows_sandbox() {
        process::kill_and_reap(process.pid);
        return Err(Failure::invalid(
            format!("creating container {}", plan.container_id),
            format!(
                "the runtime {} runs containers in a sandbox, where network policy and service discovery do not work; select another runtime for this service with the label shoal.runtime",
                runtime.name()
            ),
        ));
    }
    Ok(ExternalInit {
        is_sandboxed,
        process,
        stdio,
    })
}

/// Creates the standard streams for a process that `spawn` starts. Returns the process and the
/// monitor's ends of the streams.
pub(super) fn with_stdio(
    terminal: bool,
    stdin: bool,
    spawn: impl FnOnce(ProcessStdio<'_>) -> Result<Spawned, Failure>,
) -> Result<(Spawned, HostStdio), Failure> {
    match HostStdio::new(terminal, stdin).context("creating the standard streams")? {
        (Stdio::Fds(process), HostStdio::Pipes(pipes)) => {
            let errors = &pipes.stderr;
            let spawned = spawn(ProcessStdio::Pipes { process, errors })?;
            Ok((spawned, HostStdio::Pipes(pipes)))
        }
        _ => {
            let mut spawned = spawn(ProcessStdio::Terminal)?;
            let console = spawned.console.take().expect("a terminal was requested");
            Ok((spawned, HostStdio::Console(console)))
        }
    }
}

impl Monitor {
    /// Reports the result of the runtime's `start` command to `waiter`.
    pub(super) fn finish_external_start(
        &mut self,
        started_at_ms: u64,
        result: Result<(), Failure>,
        waiter: StartWaiter,
    ) {
        if let Err(failure) = result {
            // The response follows the exit record, as with the built-in runtime.
            (self.start_failure, self.start_waiter) = (Some(failure), Some(waiter));
            drop(process::signal_pidfd(self.pidfd.as_fd(), libc::SIGKILL));
            return;
        }
        (self.status, self.started_at_ms) = (Status::Running, Some(started_at_ms));
        respond(&waiter.socket, &Message::Started { started_at_ms });
        if let Some(health) = &mut self.health {
            health.begin(Instant::now());
        }
    }
}
