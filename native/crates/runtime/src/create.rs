//! Creates a container: the parent's side of its first process (init), from the clone over control groups and hooks to the start.

use crate::cgroup::{Access, Driver};
use crate::channel::{self, Agent, CREATE_TIMEOUT_MS, InitMessage, Listener, ParentMessage};
use crate::init::{self, InitArgs, NamespaceFd};
use crate::labels::{Labels, Modules};
use crate::lookup::StartError;
use crate::mounts::MountContext;
use crate::net_devices::{self, Moved};
use crate::plan::Plan;
use crate::streams::Stdio;
use crate::sys::{Kernel, affinity, file, process, socket};
use crate::systemd::{Property, Scope};
use crate::{empty_mount_ns, hooks, namespaces, other_mount_ns, rlimits, userns};
use shoal_protocol::oci::{Hooks, Process, State, Status};
use shoal_protocol::{Doing, Failure, FailureCode};
use shoal_seccomp::Program as Filter;
use std::cell::Cell;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// How a created container is told to start.
pub enum StartGate<'a> {
    /// By the channel of `CreatedInit`. Init ends when its parent does.
    Channel,
    /// By a socket of this name in `dir` (`start_by_socket`), from any process. Init outlives its parent, and a program that is missing fails the
    /// creation already.
    Socket { dir: BorrowedFd<'a>, name: &'a str },
    /// By the channel, as soon as init is ready, which prepares the program meanwhile. `exec` is the write end of a pipe that closes when the
    /// program runs, after a byte (`NO_PROGRAM`) when it never will.
    Immediately { exec: BorrowedFd<'a> },
}

/// Arguments of `create` besides the plan.
pub struct Options<'a> {
    pub driver: &'a dyn Driver,
    pub access: Access,
    pub stdio: Stdio,
    /// Descriptors 3 to 3+N, which stay open in the program. The caller has seen that they are.
    pub preserve_fds: u32,
    pub start_gate: StartGate<'a>,
    /// The state that hooks get on stdin; pid and status are filled in. Without it no hook runs.
    pub state: Option<State>,
    pub seccomp: Option<&'a Filter>,
    /// Descriptors that init holds until it is the program (a lock, say).
    pub held: &'a [BorrowedFd<'a>],
    pub no_pivot: bool,
    pub no_new_keyring: bool,
    /// The scope in which systemd makes the control group, with the properties for its start. The driver then joins (`Existing::Join`).
    pub scope: Option<(&'a Scope, Vec<Property>)>,
    /// Called while init (the pid) mounts, for work of the caller; its failure is the creation's.
    pub meanwhile: &'a dyn Fn(i32) -> Result<(), Failure>,
    /// The container's root, if it is mounted already (`root::detached`). Only for a container with a new mount namespace and no user namespace.
    pub root: Option<OwnedFd>,
    /// A socket that delivers a new network namespace with lo up; when it closes without one, init makes it. Not used by a container that shares
    /// a network, or has a user namespace, which must own it.
    pub network: Option<OwnedFd>,
}

/// A container whose init waits for the start.
pub struct CreatedInit {
    /// In the parent's pid namespace.
    pub pid: i32,
    pub pidfd: OwnedFd,
    /// Without `StartGate::Socket`: takes `ParentMessage::Start`, then gives the reason of a failed start or end of file.
    pub channel: Option<OwnedFd>,
}

impl CreatedInit {
    /// Starts the program and waits until it runs. Only with `StartGate::Channel`.
    pub fn start(self) -> Result<(), StartError> {
        self.start_with(None)
    }

    /// As `start`, for a filter that notifies.
    pub fn start_with(mut self, agent: Option<Agent<'_>>) -> Result<(), StartError> {
        let channel = self.channel.take().ok_or_else(|| {
            Failure::conflict("starting the program", "it waits for a start by socket")
        })?;
        let listener = agent.map(|agent| Listener {
            pid: self.pid,
            pidfd: self.pidfd.as_fd(),
            agent,
        });
        say_start(channel, listener.as_ref())
    }
}

/// Starts the container whose init listens at the socket `name` in `dir`, and waits until the program runs. The name is gone afterwards.
/// NotFound when there is no such socket, Conflict when nobody listens at it. `listener` is for a filter that notifies.
pub fn start_by_socket(
    dir: BorrowedFd<'_>,
    name: &str,
    listener: Option<&Listener<'_>>,
) -> Result<(), StartError> {
    let connected = socket::connect(dir, name).map_err(|error| {
        let mut failure = Failure::io("reaching the container's init", &error);
        match error.raw_os_error() {
            Some(libc::ENOENT) => failure.code = FailureCode::NotFound,
            Some(libc::ECONNREFUSED) => failure.code = FailureCode::Conflict,
            _ => {}
        }
        failure
    })?;
    let outcome = say_start(connected, listener);
    // Init does not wait any more, even if the start has failed.
    drop(file::remove_at(dir, name));
    outcome
}

fn say_start(channel: OwnedFd, listener: Option<&Listener<'_>>) -> Result<(), StartError> {
    ParentMessage::Start
        .send(channel.as_fd())
        .doing("starting the program")?;
    channel::await_exec(channel.as_fd(), listener)
}

/// Resources made so far, which are removed when the creation fails.
#[derive(Default)]
struct Rollback {
    children: Vec<i32>,
    group: bool,
    /// A group that is only a name has been made (`Driver::create_empty`).
    place: bool,
    socket: bool,
    /// The host's network devices that are in the container.
    moved: Option<Moved>,
}

/// Creates the container, whose init then waits for the start. On failure nothing of it is left. The caller has one thread, and only children of its
/// own to wait for.
pub fn create(plan: &Plan, options: &Options<'_>) -> Result<CreatedInit, Failure> {
    let mut made = Rollback::default();
    let init = make(plan, options, &mut made);
    if init.is_err() {
        made.children.into_iter().for_each(process::end_child);
        if let Some(moved) = made.moved {
            moved.back();
        }
        if made.group {
            // The first failure is the one to tell.
            drop(options.driver.remove(&plan.cgroup));
            if let Some((scope, _)) = &options.scope {
                drop(scope.stop());
            }
        } else if made.place {
            options.driver.remove_empty(&plan.cgroup);
        }
        if let StartGate::Socket { dir, name } = &options.start_gate
            && made.socket
        {
            drop(file::remove_at(*dir, name));
        }
    }
    init
}

fn make(plan: &Plan, options: &Options<'_>, made: &mut Rollback) -> Result<CreatedInit, Failure> {
    let driver = options.driver;
    let resources = &plan.spec.linux.resources;
    let context = MountContext {
        cgroups: driver.cgroup_mounts(resources),
        groups: driver.directories(&plan.cgroup),
        group: plan.cgroup.clone(),
        nodev: !driver.limits_devices(),
    };
    let sources = plan.files.sources(&Kernel)?;
    let labels = labels_of(&plan.spec.process)?;
    let joins = open_joins(plan)?;
    let kinds = &plan.namespaces;
    let network = options
        .network
        .as_ref()
        .filter(|_| kinds.makes(libc::CLONE_NEWNET) && !kinds.has(libc::CLONE_NEWUSER));
    let hooked = plan.spec.hooks != Hooks::default() || !plan.spec.linux.net_devices.is_empty();
    let leaves = options.root.is_some() && !options.no_pivot && !hooked && joins.is_empty();
    let empty_mounts =
        empty_mount_ns::namespace().filter(|_| leaves && plan.files.can_leave(&context));
    let later =
        network.map_or(0, |_| libc::CLONE_NEWNET) | empty_mounts.map_or(0, |_| libc::CLONE_NEWNS);
    // Init closes its own when they have served: the program's directory must not be found through them.
    let own = |given: Option<&OwnedFd>| {
        let copy = given.map(OwnedFd::try_clone).transpose();
        copy.doing("giving init what was made for it")
            .map(Cell::new)
    };
    let listener = match &options.start_gate {
        StartGate::Channel | StartGate::Immediately { .. } => None,
        StartGate::Socket { dir, name } => {
            let listening = socket::listen(*dir, name, libc::SOCK_SEQPACKET, 1);
            let listener = listening.doing("making the socket for the start")?;
            made.socket = true;
            Some(listener)
        }
    };
    // Only v2 clones into its group and needs it first; groups of v1 are made while init mounts, and systemd needs init for one.
    let cgroup = if options.scope.is_some() {
        None
    } else if driver.clones_into(resources) {
        driver.create_with(&plan.cgroup, resources, options.access)?;
        made.group = true;
        driver.clone_target(&plan.cgroup)?
    } else {
        let place = driver.create_empty(&plan.cgroup)?;
        made.place = place.is_some();
        place
    };
    let (channel, theirs) = socket::pair().doing("making init's channel")?;
    let args = InitArgs {
        plan,
        context: &context,
        sources: Cell::new(sources),
        root: own(options.root.as_ref())?,
        network: own(network)?,
        empty_mounts,
        cloned: kinds.new & !libc::CLONE_NEWCGROUP & !later,
        joins: &joins,
        stdio: &options.stdio,
        channel: theirs,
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
    let pid = clone_init(args, &channel, &mut made.children)?;
    let pidfd = process::pidfd(pid).doing("pinning init")?;
    if let Err(failure) = settle(plan, options, &context, pid, &channel, &mut made.group) {
        // Init that has ended meanwhile cannot be attached: its own word tells why.
        return Err(early_failure(&channel).unwrap_or(failure));
    }
    (options.meanwhile)(pid)?;
    await_ready(plan, options, pid, &channel, &mut made.moved)?;
    if plan.namespaces.has(libc::CLONE_NEWUSER) {
        rlimits::apply_to(pid, &plan.spec.process.rlimits)?;
    }
    Ok(CreatedInit {
        pid,
        pidfd,
        channel: (!matches!(options.start_gate, StartGate::Socket { .. })).then_some(channel),
    })
}

/// The checked labels of a process; the machine is asked about its modules only where one is wanted.
pub(crate) fn labels_of(process: &Process) -> Result<Labels, Failure> {
    if process.apparmor_profile.is_empty() && process.selinux_label.is_empty() {
        return Ok(Labels::default());
    }
    Labels::read(process, Modules::of_host(&Kernel))
}

fn open_joins(plan: &Plan) -> Result<Vec<NamespaceFd>, Failure> {
    plan.namespaces
        .joins
        .iter()
        .map(|join| {
            let kind = namespaces::name(join.kind);
            let fd = file::open(&join.path, libc::O_RDONLY)
                .doing(format_args!("opening {kind} namespace {:?}", join.path))?;
            Ok(NamespaceFd {
                kind: join.kind,
                path: join.path.clone(),
                fd,
            })
        })
        .collect()
}

/// Clones init, by a process in between where the namespaces need one; gives its pid.
fn clone_init(args: InitArgs<'_>, channel: &OwnedFd, born: &mut Vec<i32>) -> Result<i32, Failure> {
    let kinds = &args.plan.namespaces;
    let between = kinds.need_two_steps();
    let side = process::clone(&process::Clone {
        namespaces: if between { 0 } else { args.cloned },
        cgroup: args.cgroup.as_ref().map(AsFd::as_fd).filter(|_| !between),
        sibling: false,
    })
    .map_err(|error| userns::cloning_failed(kinds, &error))?;
    let first = match side {
        process::Side::Parent(pid) => {
            // Its parent goes on with the groups.
            affinity::move_child_off_cpu(pid);
            pid
        }
        process::Side::Child if between => init::run_between(&args),
        process::Side::Child => init::run(&args),
    };
    drop(args);
    if !between {
        born.push(first);
        return Ok(first);
    }
    let pid = channel::await_child_pid(channel, first, "cloning init")?.ok_or_else(wordless)?;
    born.push(pid);
    Ok(pid)
}

/// Sets what init may not set itself: ids, OOM score and control groups.
fn settle(
    plan: &Plan,
    options: &Options<'_>,
    context: &MountContext,
    pid: i32,
    channel: &OwnedFd,
    has_group: &mut bool,
) -> Result<(), Failure> {
    if let Some(score) = plan.spec.process.oom_score_adj {
        set_oom_score(pid, score)?;
    }
    if plan.makes(libc::CLONE_NEWUSER) {
        let linux = &plan.spec.linux;
        userns::write_maps(pid, &linux.uid_mappings, &linux.gid_mappings)?;
        ParentMessage::Mapped
            .send(channel.as_fd())
            .doing("telling init its ids")?;
    }
    let driver = options.driver;
    if !*has_group {
        if let Some((scope, properties)) = &options.scope {
            expect_empty(driver, &plan.cgroup)?;
            scope.start(pid, properties)?;
            *has_group = true;
        }
        driver.create_with(&plan.cgroup, &plan.spec.linux.resources, options.access)?;
        *has_group = true;
    }
    let attach_fds = driver.attach_fds(&plan.cgroup, pid)?;
    let view = if attach_fds.is_empty() {
        None
    } else {
        plan.files.view(&Kernel, context)
    };
    // Init that has already failed has closed its end; its report is still to be read.
    drop(channel::send_attached(
        channel.as_fd(),
        &attach_fds,
        view.as_ref(),
    ));
    Ok(())
}

/// Refuses a group that somebody uses; systemd would put init beside.
fn expect_empty(driver: &dyn Driver, path: &str) -> Result<(), Failure> {
    match driver.pids(path).len() {
        0 => Ok(()),
        count => Err(Failure::conflict(
            format!("making cgroup {path}"),
            format!("container's cgroup is not empty: {count} process(es) found"),
        )),
    }
}

/// Sets how likely the kernel is to kill a process for memory. A score below ours needs CAP_SYS_RESOURCE; where the machine forbids it,
/// ours stays.
pub fn set_oom_score(pid: i32, score: i32) -> Result<(), Failure> {
    match std::fs::write(format!("/proc/{pid}/oom_score_adj"), score.to_string()) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        other => other.doing(format_args!("setting process.oomScoreAdj to {score}")),
    }
}

/// The failure that init has reported already, if any.
fn early_failure(channel: &OwnedFd) -> Option<Failure> {
    match channel::next_report(channel.as_fd(), 0) {
        Ok(Some(InitMessage::Failed { failure, .. })) => Some(failure),
        _ => None,
    }
}

fn wordless() -> Failure {
    Failure::system(
        "building the container",
        "init ended without a word; was it killed for memory?",
    )
}

fn await_ready(
    plan: &Plan,
    options: &Options<'_>,
    pid: i32,
    channel: &OwnedFd,
    moved: &mut Option<Moved>,
) -> Result<(), Failure> {
    let task = "building the container";
    loop {
        let report = channel::next_report(channel.as_fd(), CREATE_TIMEOUT_MS);
        match report {
            Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                return Err(Failure::system(
                    task,
                    format!(
                        "it took longer than {CREATE_TIMEOUT_MS} ms; look at the mounts' sources"
                    ),
                ));
            }
            Err(error) => return Err(Failure::io(task, &error)),
            Ok(Some(InitMessage::Ready)) => return Ok(()),
            Ok(Some(InitMessage::Failed { failure, .. })) => return Err(failure),
            Ok(Some(InitMessage::Mounted)) => {
                let devices = &plan.spec.linux.net_devices;
                if !devices.is_empty() {
                    *moved = Some(net_devices::move_in(pid, devices)?);
                }
                run_host_hooks(plan, options, pid)?;
                ParentMessage::HooksDone.send(channel.as_fd()).doing(task)?;
            }
            Ok(Some(InitMessage::Source { index })) => {
                let tree = other_mount_ns::idmapped(&plan.files.mounts, index, pid)?;
                ParentMessage::Source
                    .send_with(channel.as_fd(), &[tree.as_fd()])
                    .doing(task)?;
            }
            Ok(Some(InitMessage::Born { .. } | InitMessage::Listening { .. }) | None) => {
                return Err(wordless());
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
    let wanted = &plan.spec.hooks;
    // Of the time when they ran after `create` (config.md "Prestart").
    let created = State {
        status: Status::Created,
        ..state.clone()
    };
    hooks::run("prestart", &wanted.prestart, &created)?;
    hooks::run("createRuntime", &wanted.create_runtime, &state)
}
