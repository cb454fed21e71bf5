//! The parent's side of creating a container: clones the init process, sets up its cgroups, runs
//! the hooks and starts it.

use crate::cgroup::{Access, Driver};
use crate::channel::{self, Agent, CREATE_TIMEOUT_MS, InitMessage, Listener, ParentMessage};
use crate::init::{self, InitArgs, NamespaceFd};
use crate::labels::{Labels, Modules};
use crate::lookup::StartError;
use crate::mounts::MountContext;
use crate::net_devices::{self, MovedDevices};
use crate::plan::Plan;
use crate::streams::Stdio;
use crate::sys::{Kernel, affinity, file, process, socket};
use crate::systemd::{Property, Scope};
use crate::{empty_mount_ns, hooks, namespaces, other_mount_ns, rlimits, userns};
use shoal_protocol::oci::{Hooks, Process, State, Status};
use shoal_protocol::{Failure, FailureCode, WithContext};
use shoal_seccomp::Program as Filter;
use std::cell::Cell;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// How a created container receives the signal to start.
pub enum StartGate<'a> {
    /// Through the channel in `CreatedInit`. Init is killed if its parent exits.
    Channel,
    /// Through the socket `name` in `dir`, from any process (`start_by_socket`). Init outlives its
    /// parent. A missing executable is reported at creation.
    Socket { dir: BorrowedFd<'a>, name: &'a str },
    /// Through the channel, as soon as init is ready. Init prepares the command while it waits.
    /// `exec` is the write end of a pipe that closes when the command is executed. On failure, init
    /// first writes `EXEC_FAILED_MARKER` to the pipe.
    Immediately { exec: BorrowedFd<'a> },
}

/// The options for `create`.
pub struct Options<'a> {
    pub driver: &'a dyn Driver,
    pub access: Access,
    pub stdio: Stdio,
    /// The number of descriptors, starting at 3, that the container process inherits. The caller
    /// has verified that they are open.
    pub preserve_fds: u32,
    pub start_gate: StartGate<'a>,
    /// The state that hooks receive on stdin. The PID and status are filled in later. If this is
    /// `None`, no hooks run.
    pub state: Option<State>,
    pub seccomp: Option<&'a Filter>,
    /// Descriptors, such as a lock, that init keeps open until it executes the command.
    pub held: &'a [BorrowedFd<'a>],
    pub no_pivot: bool,
    pub no_new_keyring: bool,
    /// The systemd scope that creates the cgroup, and the properties to start it with. The driver
    /// then joins that cgroup (`Existing::Join`).
    pub scope: Option<(&'a Scope, Vec<Property>)>,
    /// Called with init's PID while init sets up its mounts, so that the caller can work in
    /// parallel. An error fails the creation.
    pub on_init_mounting: &'a dyn Fn(i32) -> Result<(), Failure>,
    /// The container's root filesystem, if it is already mounted (`root::detached` or
    /// `mapped_overlay::root`). Requires a new mount namespace.
    pub root: Option<OwnedFd>,
    /// A socket that delivers a new network namespace with the loopback interface up. If it closes
    /// without one, init creates the namespace. It is unused if the container shares a network
    /// namespace or has a user namespace, which must own the network namespace.
    pub network: Option<OwnedFd>,
}

/// A container whose init process is waiting to be started.
pub struct CreatedInit {
    /// The PID of init in the parent's PID namespace.
    pub pid: i32,
    pub pidfd: OwnedFd,
    /// The channel to init, unless `StartGate::Socket` is used. It accepts `ParentMessage::Start`,
    /// and then yields either a start failure or EOF.
    pub channel: Option<OwnedFd>,
}

impl CreatedInit {
    /// Starts the container and waits until its command has been executed. Requires
    /// `StartGate::Channel`.
    pub fn start(self) -> Result<(), StartError> {
        self.start_with(None)
    }

    /// Like `start`, for a seccomp filter that sends notifications to an agent.
    pub fn start_with(mut self, agent: Option<Agent<'_>>) -> Result<(), StartError> {
        let channel = self.channel.take().ok_or_else(|| {
            Failure::conflict(
                "starting the program",
                "the container must be started through its socket",
            )
        })?;
        let listener = agent.map(|agent| Listener {
            pid: self.pid,
            pidfd: self.pidfd.as_fd(),
            agent,
        });
        send_start(channel, listener.as_ref())
    }
}

/// Starts the container whose init listens on the socket `name` in `dir`, waits until its command
/// has been executed, and removes the socket. `listener` is needed if the seccomp filter sends
/// notifications.
///
/// Fails with NotFound if the socket does not exist, and with Conflict if no process is listening
/// on it.
pub fn start_by_socket(
    dir: BorrowedFd<'_>,
    name: &str,
    listener: Option<&Listener<'_>>,
) -> Result<(), StartError> {
    let connected = socket::connect(dir, name).map_err(|error| {
        let mut failure = Failure::io("connecting to the container's init", &error);
        match error.raw_os_error() {
            Some(libc::ENOENT) => failure.code = FailureCode::NotFound,
            Some(libc::ECONNREFUSED) => failure.code = FailureCode::Conflict,
            _ => {}
        }
        failure
    })?;
    let outcome = send_start(connected, listener);
    // Init is no longer listening, even if the start failed.
    drop(file::remove_at(dir, name));
    outcome
}

fn send_start(channel: OwnedFd, listener: Option<&Listener<'_>>) -> Result<(), StartError> {
    ParentMessage::Start
        .send(channel.as_fd())
        .context("starting the program")?;
    channel::await_exec(channel.as_fd(), listener)
}

/// The resources created so far, which are removed if the creation fails.
#[derive(Default)]
struct Rollback {
    children: Vec<i32>,
    has_cgroup: bool,
    /// Whether a cgroup without limits was created (`Driver::create_empty`).
    has_empty_cgroup: bool,
    has_socket: bool,
    /// The host network devices that were moved into the container.
    moved_devices: Option<MovedDevices>,
}

/// Creates a container whose init then waits to be started. Everything is rolled back on failure.
/// The caller must be single-threaded and must reap only its own children.
pub fn create(plan: &Plan, options: &Options<'_>) -> Result<CreatedInit, Failure> {
    let mut rollback = Rollback::default();
    let init = try_create(plan, options, &mut rollback);
    if init.is_err() {
        rollback
            .children
            .into_iter()
            .for_each(process::kill_and_reap);
        if let Some(moved_devices) = rollback.moved_devices {
            moved_devices.move_back();
        }
        if rollback.has_cgroup {
            // Ignore cleanup errors, so that the original failure is reported.
            drop(options.driver.remove(&plan.cgroup));
            if let Some((scope, _)) = &options.scope {
                drop(scope.stop());
            }
        } else if rollback.has_empty_cgroup {
            options.driver.remove_empty(&plan.cgroup);
        }
        if let StartGate::Socket { dir, name } = &options.start_gate
            && rollback.has_socket
        {
            drop(file::remove_at(*dir, name));
        }
    }
    init
}

fn try_create(
    plan: &Plan,
    options: &Options<'_>,
    rollback: &mut Rollback,
) -> Result<CreatedInit, Failure> {
    let driver = options.driver;
    let resources = &plan.spec.linux.resources;
    let context = MountContext {
        cgroups: driver.cgroup_mounts(resources),
        groups: driver.directories(&plan.cgroup),
        group: plan.cgroup.clone(),
        nodev: !driver.limits_devices(),
    };
    options.stdio.give_to_mapped_root(&plan.spec.linux)?;
    let sources = plan.files.sources(&Kernel)?;
    let labels = read_labels(&plan.spec.process)?;
    let joins = open_joins(plan)?;
    let namespace_config = &plan.namespaces;
    let network = options.network.as_ref().filter(|_| {
        namespace_config.creates(libc::CLONE_NEWNET) && !namespace_config.has(libc::CLONE_NEWUSER)
    });
    let has_hooks = plan.spec.hooks != Hooks::default() || !plan.spec.linux.net_devices.is_empty();
    let can_leave_host_mounts =
        options.root.is_some() && !options.no_pivot && !has_hooks && joins.is_empty();
    let empty_mounts = empty_mount_ns::namespace()
        .filter(|_| can_leave_host_mounts && plan.files.can_build_without_host_mounts(&context));
    let deferred_namespaces =
        network.map_or(0, |_| libc::CLONE_NEWNET) | empty_mounts.map_or(0, |_| libc::CLONE_NEWNS);
    // Init gets its own copies and closes them after use, so that the working directory cannot be
    // resolved through them.
    let duplicate = |fd: Option<&OwnedFd>| {
        let copy = fd.map(OwnedFd::try_clone).transpose();
        copy.context("duplicating a descriptor for init")
            .map(Cell::new)
    };
    let listener = match &options.start_gate {
        StartGate::Channel | StartGate::Immediately { .. } => None,
        StartGate::Socket { dir, name } => {
            let listening = socket::listen(*dir, name, libc::SOCK_SEQPACKET, 1);
            let listener = listening.context("creating the start socket")?;
            rollback.has_socket = true;
            Some(listener)
        }
    };
    // Only a v2 cgroup must exist before the clone. v1 cgroups are created while init sets up its
    // mounts, and a systemd scope needs init's PID.
    let cgroup = if options.scope.is_some() {
        None
    } else if driver.can_clone_into_cgroup(resources) {
        driver.create_with(&plan.cgroup, resources, options.access)?;
        rollback.has_cgroup = true;
        driver.clone_target(&plan.cgroup)?
    } else {
        let empty_cgroup = driver.create_empty(&plan.cgroup)?;
        rollback.has_empty_cgroup = empty_cgroup.is_some();
        empty_cgroup
    };
    let (channel, init_end) = socket::pair().context("creating the channel to init")?;
    let args = InitArgs {
        plan,
        context: &context,
        sources: Cell::new(sources),
        root: duplicate(options.root.as_ref())?,
        network: duplicate(network)?,
        empty_mounts,
        cloned: namespace_config.new & !libc::CLONE_NEWCGROUP & !deferred_namespaces,
        joins: &joins,
        stdio: &options.stdio,
        channel: init_end,
        listener,
        cgroup,
        held: options.held,
        preserve_fds: options.preserve_fds,
        state: options.state.as_ref(),
        seccomp: options.seccomp,
        no_pivot: options.no_pivot,
        new_keyring: !options.no_new_keyring,
        exec: match options.start_gate {
            StartGate::Immediately { exec } => Some(exec),
            _ => None,
        },
        labels: &labels,
    };
    let pid = clone_init(args, &channel, &mut rollback.children)?;
    let pidfd = process::pidfd(pid).context("opening a pidfd for init")?;
    if let Err(failure) = configure_init(
        plan,
        options,
        &context,
        pid,
        &channel,
        &mut rollback.has_cgroup,
    ) {
        // Attaching fails if init has already exited. In that case, init's own error is the real
        // cause.
        return Err(early_failure(&channel).unwrap_or(failure));
    }
    (options.on_init_mounting)(pid)?;
    await_ready(plan, options, pid, &channel, &mut rollback.moved_devices)?;
    if plan.namespaces.has(libc::CLONE_NEWUSER) {
        rlimits::apply_to(pid, &plan.spec.process.rlimits)?;
    }
    Ok(CreatedInit {
        pid,
        pidfd,
        channel: (!matches!(options.start_gate, StartGate::Socket { .. })).then_some(channel),
    })
}

/// Validates and returns the security labels of a process. The host's security modules are probed
/// only if a label is configured.
pub(crate) fn read_labels(process: &Process) -> Result<Labels, Failure> {
    if process.apparmor_profile.is_empty() && process.selinux_label.is_empty() {
        return Ok(Labels::default());
    }
    Labels::read(process, Modules::detect_on_host(&Kernel))
}

fn open_joins(plan: &Plan) -> Result<Vec<NamespaceFd>, Failure> {
    plan.namespaces
        .joins
        .iter()
        .map(|join| {
            let kind = namespaces::name(join.kind);
            let fd = file::open(&join.path, libc::O_RDONLY)
                .context(format_args!("opening {kind} namespace {:?}", join.path))?;
            Ok(NamespaceFd {
                kind: join.kind,
                path: join.path.clone(),
                fd,
            })
        })
        .collect()
}

/// Clones init and returns its PID. Uses an intermediate process if the namespaces require one.
fn clone_init(
    args: InitArgs<'_>,
    channel: &OwnedFd,
    children: &mut Vec<i32>,
) -> Result<i32, Failure> {
    let namespace_config = &args.plan.namespaces;
    let needs_intermediate = namespace_config.needs_intermediate_process();
    let side = process::clone(&process::Clone {
        namespaces: if needs_intermediate { 0 } else { args.cloned },
        cgroup: args
            .cgroup
            .as_ref()
            .map(AsFd::as_fd)
            .filter(|_| !needs_intermediate),
        sibling: false,
    })
    .map_err(|error| userns::cloning_failed(namespace_config, &error))?;
    let first_child = match side {
        process::Side::Parent(pid) => {
            // Let the child run on another CPU while this process sets up the cgroups.
            affinity::move_child_off_cpu(pid);
            pid
        }
        process::Side::Child if needs_intermediate => init::run_intermediate(&args),
        process::Side::Child => init::run(&args),
    };
    drop(args);
    if !needs_intermediate {
        children.push(first_child);
        return Ok(first_child);
    }
    let pid = channel::await_child_pid(channel, first_child, "cloning init")?
        .ok_or_else(silent_exit_failure)?;
    children.push(pid);
    Ok(pid)
}

/// Configures what init cannot set for itself: ID mappings, the OOM score and cgroups.
fn configure_init(
    plan: &Plan,
    options: &Options<'_>,
    context: &MountContext,
    pid: i32,
    channel: &OwnedFd,
    has_cgroup: &mut bool,
) -> Result<(), Failure> {
    if let Some(score) = plan.spec.process.oom_score_adj {
        set_oom_score(pid, score)?;
    }
    if plan.creates(libc::CLONE_NEWUSER) {
        let linux = &plan.spec.linux;
        userns::write_maps(pid, &linux.uid_mappings, &linux.gid_mappings)?;
        ParentMessage::Mapped
            .send(channel.as_fd())
            .context("notifying init of its ID mappings")?;
    }
    let driver = options.driver;
    if !*has_cgroup {
        if let Some((scope, properties)) = &options.scope {
            expect_empty(driver, &plan.cgroup)?;
            scope.start(pid, properties)?;
            *has_cgroup = true;
        }
        driver.create_with(&plan.cgroup, &plan.spec.linux.resources, options.access)?;
        *has_cgroup = true;
    }
    let prepare_attach = driver.prepare_attach(&plan.cgroup, pid)?;
    let view = if prepare_attach.is_empty() {
        None
    } else {
        plan.files.view(&Kernel, context)
    };
    // Ignore errors. If init has already failed, it has closed its end, and its report is read
    // later.
    drop(channel::send_attached(
        channel.as_fd(),
        &prepare_attach,
        view.as_ref(),
    ));
    Ok(())
}

/// Fails if the cgroup has processes, because systemd would add init to it regardless.
fn expect_empty(driver: &dyn Driver, path: &str) -> Result<(), Failure> {
    match driver.pids(path).len() {
        0 => Ok(()),
        count => Err(Failure::conflict(
            format!("creating cgroup {path}"),
            format!("container's cgroup is not empty: {count} process(es) found"),
        )),
    }
}

/// Sets the OOM score adjustment of a process. Lowering it requires CAP_SYS_RESOURCE. If that is
/// denied, the process keeps the inherited value.
pub fn set_oom_score(pid: i32, score: i32) -> Result<(), Failure> {
    match std::fs::write(format!("/proc/{pid}/oom_score_adj"), score.to_string()) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        other => other.context(format_args!("setting process.oomScoreAdj to {score}")),
    }
}

/// Returns the failure that init has already reported, if any.
fn early_failure(channel: &OwnedFd) -> Option<Failure> {
    match channel::next_report(channel.as_fd(), 0) {
        Ok(Some(InitMessage::Failed { failure, .. })) => Some(failure),
        _ => None,
    }
}

fn silent_exit_failure() -> Failure {
    Failure::system(
        "building the container",
        "init exited without reporting an error; it may have been OOM-killed",
    )
}

fn await_ready(
    plan: &Plan,
    options: &Options<'_>,
    pid: i32,
    channel: &OwnedFd,
    moved_devices: &mut Option<MovedDevices>,
) -> Result<(), Failure> {
    let operation = "building the container";
    loop {
        let report = channel::next_report(channel.as_fd(), CREATE_TIMEOUT_MS);
        match report {
            Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                return Err(Failure::system(
                    operation,
                    format!("timed out after {CREATE_TIMEOUT_MS} ms; check the mount sources"),
                ));
            }
            Err(error) => return Err(Failure::io(operation, &error)),
            Ok(Some(InitMessage::Ready)) => return Ok(()),
            Ok(Some(InitMessage::Failed { failure, .. })) => return Err(failure),
            Ok(Some(InitMessage::Mounted)) => {
                let devices = &plan.spec.linux.net_devices;
                if !devices.is_empty() {
                    *moved_devices = Some(net_devices::move_in(pid, devices)?);
                }
                run_host_hooks(plan, options, pid)?;
                ParentMessage::HooksDone
                    .send(channel.as_fd())
                    .context(operation)?;
            }
            Ok(Some(InitMessage::Source { index })) => {
                let tree = other_mount_ns::idmapped(&plan.files.mounts, index, pid)?;
                ParentMessage::Source
                    .send_with(channel.as_fd(), &[tree.as_fd()])
                    .context(operation)?;
            }
            Ok(Some(InitMessage::Born { .. } | InitMessage::Listening { .. }) | None) => {
                return Err(silent_exit_failure());
            }
        }
    }
}

fn run_host_hooks(plan: &Plan, options: &Options<'_>, pid: i32) -> Result<(), Failure> {
    let Some(state) = &options.state else {
        return Ok(());
    };
    let state = State {
        status: Status::Creating,
        pid,
        ..state.clone()
    };
    let hooks_config = &plan.spec.hooks;
    // Prestart hooks get the status `created`, because they used to run after `create` (config.md
    // "Prestart").
    let created = State {
        status: Status::Created,
        ..state.clone()
    };
    hooks::run("prestart", &hooks_config.prestart, &created)?;
    hooks::run("createRuntime", &hooks_config.create_runtime, &state)
}
