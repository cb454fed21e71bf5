//! Implements `create` in the monitor: reads the create record, spawns an init that waits for the
//! start, and commits the container.

use super::commands::respond;
use super::execs::Execs;
use super::health::Health;
use super::hooks::{self, LateHooks};
use super::streams::{HostStdio, Sink, Streams};
use super::{Connection, Container, Monitor, StartWaiter, external};
use crate::external::{ExternalRuntime, Spawned};
use crate::logs::sink::LogSink;
use crate::records::{self, Handoff, Message, State};
use crate::{bundle, seccomp, validate};
use shoal_protocol::calls::{Create, Runtime, Status, Stdin};
use shoal_protocol::oci::Hooks;
use shoal_protocol::{Failure, WithContext};
use shoal_runtime::cgroup::{self, Access, Driver, detect::Layout};
use shoal_runtime::channel::ParentMessage;
use shoal_runtime::create::{self, CreatedInit, Options, StartGate};
use shoal_runtime::plan::Plan;
use shoal_runtime::sys::{file, process, socket};
use shoal_runtime::{Filter, exec, mapped_overlay, proc, root};
use std::borrow::Cow;
use std::cell::Cell;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::PathBuf;
use std::time::Duration;

/// How long the monitor yields the CPU after starting the container process. Meanwhile, the core
/// responds to its client and output is buffered in the pipe.
const YIELD_DURATION: Duration = Duration::from_millis(2);

/// The message that the core sends to a new monitor once create.json is written.
pub struct CreateHandoff {
    /// The locked state directory of the container being created.
    pub dir: OwnedFd,
    /// The write end of a pipe that closes when init executes the container process. Set only if
    /// the container starts immediately.
    pub exec: Option<OwnedFd>,
}

impl CreateHandoff {
    /// Sends the descriptors to the monitor and closes the local copies.
    pub fn send(self, control: BorrowedFd<'_>) -> io::Result<()> {
        let fds = [Some(&self.dir), self.exec.as_ref()];
        let fds: Vec<_> = fds.into_iter().flatten().map(AsFd::as_fd).collect();
        Handoff::Record.send(control, &fds)
    }

    /// Returns `None` if the core could not write the record or has exited.
    pub(super) fn receive(control: &OwnedFd) -> Option<Self> {
        let (_, fds) = socket::receive_with_fds(control.as_fd(), &mut [0u8; 1]).ok()?;
        let mut fds = fds.into_iter();
        Some(Self {
            dir: fds.next()?,
            exec: fds.next(),
        })
    }
}

fn open_sink(create: &Create) -> Result<Sink, Failure> {
    Ok(LogSink::open(create)?.map_or(Sink::Discard, |sink| Sink::Log(Box::new(sink))))
}

/// Creates the container, and also starts it if the core sent an `exec` pipe. Where possible, the
/// core provides the root file system and the zygote provides the network namespace.
// Not inlined, because the caller's stack frame stays allocated as long as the container runs.
#[inline(never)]
pub(super) fn create(
    layout: &Layout,
    control: &OwnedFd,
    network: Option<OwnedFd>,
) -> Result<Box<Monitor>, Failure> {
    let sigchld_fd = become_monitor().context("starting a monitor")?;
    let clone_control = || control.try_clone().context("starting a monitor");
    let driver = cgroup::driver(layout);
    let Some(CreateHandoff { dir, exec }) = CreateHandoff::receive(control) else {
        process::exit_now(0);
    };
    let core = Connection::new(clone_control()?, true);
    let start_waiter = exec.as_ref().map(|_| clone_control()).transpose()?;
    let mut create = read_record(&dir)?;
    append_env_file(&mut create)?;
    hooks::set_timeouts(&mut create.spec.hooks);
    let plan = validate::plan(&mut create)?;
    let health = match &create.health {
        Some(check) => Health::new(check, &plan.spec.process)?,
        None => None,
    };
    let request = Request {
        create: &create,
        plan: &plan,
        driver: driver.as_ref(),
        dir: &dir,
        root: receive_root(control, &create)?,
    };
    let Created {
        init,
        host_stdio,
        prepared: (sink, (listener, ready)),
        seccomp,
        runtime,
        hooks,
    } = match &create.runtime {
        Some(runtime) => create_external(&request, runtime, network)?,
        None => create_built_in(request, exec, network)?,
    };

    let commit_operation = format!("committing container {}", plan.container_id);
    let mut streams = Streams::new(create.stdin == Stdin::Once, sink);
    streams
        .open(host_stdio)
        .context("opening the standard streams")
        .and_then(|()| commit(dir.as_fd(), &plan.container_id).context(&commit_operation))
        .inspect_err(|_| process::kill_and_reap(init.pid))?;
    if let (Some(_), Some(channel)) = (&start_waiter, &init.channel) {
        // Ignore errors: if init has exited, its closed channel is detected later and reported as a
        // failed start.
        drop(ParentMessage::Start.send(channel.as_fd()));
    }
    respond(control, &ready);
    if start_waiter.is_some() {
        // Yield the CPUs to the core and the container. The main loop polls both descriptors again.
        let mut fds = [&sigchld_fd, &listener].map(|fd| process::watch(fd, libc::POLLIN));
        drop(process::poll_for(&mut fds, YIELD_DURATION));
    }
    Ok(Box::new(Monitor {
        oom: driver.oom_watch(&plan.cgroup),
        container: Container {
            has_pid_namespace: plan.creates(libc::CLONE_NEWPID),
            spec: exec::minimal_spec(&plan.spec),
            id: plan.container_id,
            cgroup: plan.cgroup,
        },
        driver,
        runtime,
        hooks,
        dir,
        pid: init.pid,
        pidfd: init.pidfd,
        sigchld_fd,
        channel: init.channel,
        listener,
        connections: vec![core],
        streams,
        execs: Execs::default(),
        health,
        lease: None,
        resume_at: None,
        seccomp,
        status: Status::Created,
        started_at_ms: None,
        start_waiter: start_waiter.map(|socket| StartWaiter {
            socket,
            has_exec_pipe: true,
        }),
        start_failure: None,
        buffer: Vec::new(),
        is_idle: false,
    }))
}

/// Everything that a runtime needs to create the container.
struct Request<'a> {
    create: &'a Create,
    plan: &'a Plan,
    driver: &'a dyn Driver,
    dir: &'a OwnedFd,
    root: Option<OwnedFd>,
}

/// The log, and the result of `write_records`.
type Prepared = (Sink, (OwnedFd, Message));

/// A container that exists, but has not been committed.
struct Created {
    init: CreatedInit,
    host_stdio: HostStdio,
    prepared: Prepared,
    seccomp: Option<Cow<'static, Filter>>,
    runtime: Option<Box<ExternalRuntime>>,
    hooks: Option<Box<LateHooks>>,
}

impl Request<'_> {
    fn prepare(&self, pid: i32, sandboxed: bool) -> Result<Prepared, Failure> {
        let id = &self.plan.container_id;
        let sink = open_sink(self.create)?;
        let written = write_records(self.dir.as_fd(), id, pid, sandboxed);
        Ok((
            sink,
            written.context(format_args!("committing container {id}"))?,
        ))
    }

    fn create_bundle(&self) -> Result<PathBuf, Failure> {
        let core_root = std::fs::canonicalize(file::proc_path(self.dir) + "/..");
        let core_root = core_root.context("finding the core's directory")?;
        bundle::create(&core_root, &self.plan.container_id)
    }
}

/// Consumes `exec`, so that only init holds the pipe afterwards.
fn create_built_in(
    mut request: Request<'_>,
    exec: Option<OwnedFd>,
    network: Option<OwnedFd>,
) -> Result<Created, Failure> {
    let Request { create, plan, .. } = request;
    let nodev = !request.driver.limits_devices();
    let mapped_root = mapped_overlay::root(&create.rootfs, &plan.spec.linux, nodev)?;
    let root = mapped_root.or(request.root.take());
    let seccomp = seccomp::filter(create, plan)?;
    let stdio_result = HostStdio::new(plan.spec.process.terminal, create.stdin != Stdin::Closed);
    let (stdio, host_stdio) = stdio_result.context("creating the standard streams")?;
    let hooks = (plan.spec.hooks != Hooks::default())
        .then(|| LateHooks::prepare(&request.create_bundle()?, plan, &create.rootfs.directory))
        .transpose()?;
    let prepared = Cell::new(None);
    // Init holds the lock on `dir` until it calls exec.
    let held_fds: Vec<_> = exec.iter().chain([request.dir]).map(AsFd::as_fd).collect();
    let options = Options {
        driver: request.driver,
        access: Access::Required,
        stdio,
        preserve_fds: 0,
        start_gate: match &exec {
            Some(exec) => StartGate::Immediately { exec: exec.as_fd() },
            None => StartGate::Channel,
        },
        state: hooks.as_ref().map(LateHooks::state),
        seccomp: seccomp.as_deref(),
        held: &held_fds,
        no_pivot: false,
        no_new_keyring: false,
        scope: None,
        on_init_mounting: &|pid| {
            prepared.set(Some(request.prepare(pid, false)?));
            Ok(())
        },
        root,
        network,
    };
    let init = create::create(plan, &options)?;
    // Close the local copies, so that only init holds the container's ends of the standard streams.
    drop(options);
    Ok(Created {
        init,
        host_stdio,
        prepared: prepared.take().expect("`on_init_mounting` has run"),
        seccomp,
        runtime: None,
        hooks: hooks.map(Box::new),
    })
}

fn create_external(
    request: &Request<'_>,
    runtime: &Runtime,
    network: Option<OwnedFd>,
) -> Result<Created, Failure> {
    let Request { create, plan, .. } = *request;
    let bundle = request.create_bundle()?;
    let runtime = ExternalRuntime::new(runtime.clone(), &bundle, &plan.container_id)?;
    let init = external::create(&runtime, &bundle, (create, plan), request.driver, network)?;
    let Spawned { pid, pidfd, .. } = init.process;
    let prepared = request.prepare(pid, init.is_sandboxed);
    Ok(Created {
        prepared: prepared.inspect_err(|_| process::kill_and_reap(pid))?,
        init: CreatedInit {
            pid,
            pidfd,
            channel: None,
        },
        host_stdio: init.stdio,
        seccomp: None,
        runtime: Some(Box::new(runtime)),
        hooks: None,
    })
}

/// Sets this process up as a monitor, and returns a signalfd for SIGCHLD.
fn become_monitor() -> io::Result<OwnedFd> {
    rustix::process::setsid()?;
    process::set_umask(0o022);
    rustix::thread::set_name(c"shoal-mon")?;
    process::become_subreaper()?;
    for signal in [libc::SIGTERM, libc::SIGINT, libc::SIGHUP, libc::SIGPIPE] {
        process::ignore_signal(signal);
    }
    process::block_only(&[libc::SIGCHLD])?;
    process::signal_fd(&[libc::SIGCHLD])
}

fn read_record(dir: &OwnedFd) -> Result<Create, Failure> {
    let read = file::read_at(dir.as_fd(), records::CREATE_FILE);
    serde_json::from_slice(&read.context("reading create.json")?)
        .map_err(|error| Failure::invalid("parsing create.json", error.to_string()))
}

/// Adds the variables of `env_file` to the process. Health checks inherit them.
fn append_env_file(create: &mut Create) -> Result<(), Failure> {
    let Some(path) = &create.env_file else {
        return Ok(());
    };
    let text = std::fs::read_to_string(path).context(format_args!("reading envFile {path:?}"))?;
    let entries = text.split_terminator('\0').map(str::to_owned);
    create.spec.process.env.extend(entries);
    Ok(())
}

/// Receives the root file system that the core has mounted, if any. It always waits for the core's
/// message, which guarantees that the core has stopped modifying the root.
fn receive_root(control: &OwnedFd, create: &Create) -> Result<Option<OwnedFd>, Failure> {
    let root = socket::receive_fd(control.as_fd());
    if root.is_none() {
        // The core sent no root. Prepare it here, so that any error is reported.
        root::remove_dirs(&create.rootfs)?;
        root::prepare(&create.rootfs)?;
    }
    Ok(root)
}

/// Writes the container's state files. Returns the monitor's listening socket and the message to
/// send to the core after the commit.
fn write_records(
    dir: BorrowedFd<'_>,
    id: &str,
    pid: i32,
    sandboxed: bool,
) -> io::Result<(OwnedFd, Message)> {
    // Reserve space now, so that the exit record can be written even if the disk fills up.
    file::reserve_durable_at(dir, records::EXIT_FILE, records::EXIT_RECORD_BYTES_MAX)?;
    // The core's root directory has mode 0700, so other users cannot reach the socket.
    let listener = socket::listen(dir, records::MONITOR_SOCKET, libc::SOCK_SEQPACKET, 16)?;
    let state = State {
        container_id: id.to_owned(),
        pid,
        pid_start_time: proc::start_time(pid)?,
        monitor_pid: i32::try_from(std::process::id()).unwrap_or(0),
        boot_id: proc::boot_id()?.to_owned(),
        created_at_ms: process::now_ms(),
        sandboxed,
    };
    file::write_at(dir, records::STATE_FILE, &records::encode(&state))?;
    Ok((listener, Message::Ready(state)))
}

/// Commits the creation by renaming the directory. The container exists from this point on.
fn commit(dir: BorrowedFd<'_>, id: &str) -> io::Result<()> {
    let parent = file::openat(dir, "..", libc::O_RDONLY | libc::O_DIRECTORY, 0)?;
    file::rename_new(parent.as_fd(), &format!("{}{id}", records::CREATING), id)?;
    file::unlock(dir)
}
