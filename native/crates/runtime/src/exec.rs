//! An exec process in a running container (`exec`): one setns(2) for all namespaces by the container's pidfd, a second clone into its pid
//! namespace, then the same last steps as the first process.

use crate::caps::{self, Masks};
use crate::cgroup::{Driver, SubCgroup};
use crate::channel::{self, Agent, InitMessage, Listener, ParentMessage};
use crate::labels::Labels;
use crate::lookup::StartError;
use crate::namespaces::Namespaces;
use crate::plan;
use crate::program::{self, NoReturn, Program};
use crate::streams::{self, Stdio};
use crate::sys::{affinity, file, process, socket};
use crate::{console, create, devices, rlimits, scheduling, userns};
use shoal_protocol::oci;
use shoal_protocol::{Doing, Failure};
use shoal_seccomp::Program as Filter;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};

/// Options of an exec process.
pub struct ExecOptions<'a> {
    /// The container's first process, in the caller's pid namespace, and the descriptor that proves it is still the same.
    pub pid: i32,
    pub pidfd: BorrowedFd<'a>,
    /// The container's configuration: its namespaces, personality and oom score are the process's too.
    pub spec: &'a oci::Spec,
    pub process: &'a oci::Process,
    pub driver: &'a dyn Driver,
    pub cgroup: &'a str,
    /// Groups below the container's own that the process goes to.
    pub below: &'a [SubCgroup],
    /// The container's id, by which its keyring is found.
    pub container_id: &'a str,
    pub stdio: &'a Stdio,
    /// Descriptors 3 to 3+N, which stay open in the program.
    pub preserve_fds: u32,
    pub seccomp: Option<&'a Filter>,
    /// The container's state, for the agent of a filter that notifies.
    pub state: Option<&'a oci::State>,
    pub no_new_keyring: bool,
    /// Further groups are the caller's (`plan::KEEP_GROUPS`).
    pub keep_groups: bool,
}

/// A process on its way to its program.
pub struct ExecProcess {
    /// The caller's child.
    pub pid: i32,
    pub pidfd: OwnedFd,
    /// Ends when the program runs, or first says why it will not (`channel::next_report`).
    pub channel: OwnedFd,
}

/// The part of a container's configuration that `begin` reads. It is small, as a monitor keeps it as long as the container runs.
pub fn remembered(spec: &oci::Spec) -> oci::Spec {
    let linux = &spec.linux;
    oci::Spec {
        process: oci::Process {
            oom_score_adj: spec.process.oom_score_adj,
            ..oci::Process::default()
        },
        linux: oci::Linux {
            namespaces: linux.namespaces.clone(),
            personality: linux.personality.clone(),
            memory_policy: linux.memory_policy.clone(),
            ..oci::Linux::default()
        },
        ..oci::Spec::default()
    }
}

/// Starts the process and waits until its program runs. A process that could not become its program is waited for here.
pub fn exec(options: &ExecOptions<'_>) -> Result<ExecProcess, StartError> {
    let process = begin(options)?;
    let wanted = options.spec.linux.seccomp.as_ref();
    let listener = wanted.zip(options.state).map(|(seccomp, state)| Listener {
        pid: process.pid,
        pidfd: process.pidfd.as_fd(),
        agent: Agent { seccomp, state },
    });
    channel::await_exec(process.channel.as_fd(), listener.as_ref())
        .inspect_err(|_| drop(process::wait(process.pid, 0)))?;
    Ok(process)
}

/// Starts the process; whether its program runs is told by its channel. The caller has one thread.
pub fn begin(options: &ExecOptions<'_>) -> Result<ExecProcess, Failure> {
    let mut born = Vec::new();
    enter(options, &mut born).inspect_err(|_| born.into_iter().for_each(process::end_child))
}

/// The root of the container that has this process.
pub fn root_of(pid: i32) -> Result<OwnedFd, Failure> {
    let path = format!("/proc/{pid}/root");
    file::open(path, libc::O_PATH | libc::O_DIRECTORY).doing("opening the container's root")
}

/// Arguments of the new process, which it has as a copy of its parent.
struct ExecArgs<'a> {
    options: &'a ExecOptions<'a>,
    caps: Masks,
    /// `CLONE_NEW*` to enter.
    kinds: i32,
    /// The container's root, where no mount namespace brings it.
    root: Option<OwnedFd>,
    /// The host's /dev/null, for a container that has none.
    null: Option<OwnedFd>,
    labels: Labels,
    channel: OwnedFd,
}

impl ExecArgs<'_> {
    /// Whether a second process is needed: a pid namespace holds only for children of who enters it.
    fn between(&self) -> bool {
        self.kinds & libc::CLONE_NEWPID != 0
    }

    /// Whether limits are set by the caller, as nobody in a user namespace may raise them.
    fn limited_outside(&self) -> bool {
        self.kinds & libc::CLONE_NEWUSER != 0
    }
}

fn enter(options: &ExecOptions<'_>, born: &mut Vec<i32>) -> Result<ExecProcess, Failure> {
    plan::check_process(options.process)?;
    scheduling::validate(options.process, None)?;
    let (channel, theirs) = socket::pair().doing("making the process's channel")?;
    let kinds = kinds(options)?;
    let root = (kinds & libc::CLONE_NEWNS == 0).then(|| root_of(options.pid));
    let root = root.transpose()?;
    let null = options.stdio.null()?;
    // Only v2 clones into a group.
    let cgroup = match options.below {
        [] => options.driver.join_target(options.cgroup, options.pid),
        [below, ..] => options
            .driver
            .clone_target(&format!("{}/{}", options.cgroup, below.path)),
    }?;
    let labels = create::labels_of(options.process)?;
    let args = ExecArgs {
        options,
        caps: caps::masks(&options.process.capabilities),
        kinds,
        root,
        null,
        labels,
        channel: theirs,
    };
    let side = process::clone(&process::Clone {
        cgroup: cgroup.as_ref().map(AsFd::as_fd),
        ..process::Clone::default()
    })
    .doing("cloning a process for the container")?;
    let first = match side {
        process::Side::Parent(pid) => pid,
        process::Side::Child => run(&args),
    };
    born.push(first);
    let (between, limited_outside) = (args.between(), args.limited_outside());
    drop(args);
    settle(options, first, &channel)?;
    let pid = if between {
        born.clear();
        let task = "entering the container";
        let pid = channel::await_child_pid(&channel, first, task)?.ok_or_else(|| {
            let why = "the process ended without a word; was it killed for memory?";
            Failure::system(task, why)
        })?;
        born.push(pid);
        pid
    } else {
        first
    };
    let pidfd = process::pidfd(pid).doing("pinning the process")?;
    if limited_outside {
        rlimits::apply_to(pid, &options.process.rlimits)?;
        // A process that has failed has closed its end; its report is still to be read.
        drop(ParentMessage::Start.send(channel.as_fd()));
    }
    Ok(ExecProcess {
        pid,
        pidfd,
        channel,
    })
}

/// The namespaces to enter: those that the container has for itself. Ours may not be entered again where they are the same.
fn kinds(options: &ExecOptions<'_>) -> Result<i32, Failure> {
    let mut kinds = Namespaces::read(&options.spec.linux.namespaces)?.flags();
    if kinds & libc::CLONE_NEWUSER != 0 {
        let look = |pid: &str| std::fs::read_link(format!("/proc/{pid}/ns/user"));
        let same = look("self").and_then(|ours| Ok(ours == look(&options.pid.to_string())?));
        if same.doing("looking at the container's user namespace")? {
            kinds &= !libc::CLONE_NEWUSER;
        }
    }
    Ok(kinds)
}

/// Steps that only the caller may do for the process, while it enters namespaces.
fn settle(options: &ExecOptions<'_>, pid: i32, channel: &OwnedFd) -> Result<(), Failure> {
    let score = options
        .process
        .oom_score_adj
        .or(options.spec.process.oom_score_adj);
    if let Some(score) = score {
        create::set_oom_score(pid, score)?;
    }
    let attach_fds = if options.below.is_empty() {
        options.driver.attach_fds(options.cgroup, pid)?
    } else {
        options
            .driver
            .attach_below(options.cgroup, options.below, pid)?;
        Vec::new()
    };
    // A process that has failed has closed its end; its report is still to be read.
    drop(channel::send_attached(channel.as_fd(), &attach_fds, None));
    Ok(())
}

/// Runs as the new process; never returns.
fn run(args: &ExecArgs<'_>) -> ! {
    let channel = args.channel.as_fd();
    let mut kept: Vec<RawFd> = args.options.stdio.fds();
    kept.extend([args.channel.as_raw_fd(), args.options.pidfd.as_raw_fd()]);
    kept.extend(args.root.iter().chain(&args.null).map(AsRawFd::as_raw_fd));
    kept.extend(streams::preserved(args.options.preserve_fds));
    streams::close_all_but(&mut kept);
    let first = args
        .between()
        .then(|| channel::open_intermediate_pidfd(channel));
    match go_in(args) {
        Ok(process::Side::Parent(pid)) => {
            channel::send(channel, &InitMessage::Born { pid });
            process::exit_now(0)
        }
        Ok(process::Side::Child) => {
            let Err(failed) = become_program(args);
            if let Some(first) = &first {
                channel::await_intermediate_exit(first.as_fd());
            }
            channel::exit_with_error(channel, failed)
        }
        Err(failure) => channel::exit_with_error(channel, failure),
    }
}

/// Enters the namespaces; the child goes on as the program, and the parent, where there is one, has only to end.
fn go_in(args: &ExecArgs<'_>) -> Result<process::Side, Failure> {
    let affinity = args.options.process.exec_cpu_affinity.as_ref();
    // Without one it has the CPUs of its groups, and not those that its parent happens to be bound to.
    affinity::reset();
    if let Some(affinity) = affinity {
        scheduling::apply_affinity("initial", &affinity.initial)?;
    }
    process::die_with_parent(libc::SIGKILL).doing("binding the process to its parent")?;
    // From here the container may see this process, and its memory and descriptors are the host's (CVE-2016-9962).
    process::set_undumpable().doing("hiding the process from the container")?;
    let pid = args.options.pid;
    process::join_namespace(args.options.pidfd, args.kinds)
        .doing(format_args!("entering the namespaces of process {pid}"))?;
    if let Some(root) = &args.root {
        rustix::process::fchdir(root.as_fd())
            .map_err(std::io::Error::from)
            .and_then(|()| process::change_root_to_working_directory())
            .doing("entering the container's root")?;
    }
    channel::join_cgroups(args.channel.as_fd())?;
    if let Some(affinity) = affinity {
        scheduling::apply_affinity("final", &affinity.last)?;
    }
    if !args.between() {
        return Ok(process::Side::Child);
    }
    process::clone(&process::Clone {
        sibling: true,
        ..process::Clone::default()
    })
    .doing("cloning the process into the container")
}

fn become_program(args: &ExecArgs<'_>) -> NoReturn {
    let null = surround(args)?;
    let options = args.options;
    let program = Program {
        process: options.process,
        caps: args.caps,
        personality: options.spec.linux.personality.as_ref(),
        stdio: options.stdio,
        null: null.as_ref().or(args.null.as_ref()),
        preserve_fds: options.preserve_fds,
        limits_are_set: args.limited_outside(),
        seccomp: options.seccomp,
        channel: args.channel.as_fd(),
        labels: &args.labels,
        keyring: (!options.no_new_keyring).then_some(options.container_id),
        memory_policy: options.spec.linux.memory_policy.as_ref(),
        keep_groups: options.keep_groups,
    };
    program::execute(&program, &program::prepare(&program)?, None)
}

/// Steps between the namespaces and the program; gives a stdin for programs that have none, if the container can.
fn surround(args: &ExecArgs<'_>) -> Result<Option<OwnedFd>, Failure> {
    let options = args.options;
    process::die_with_parent(libc::SIGKILL).doing("binding the process to its parent")?;
    if args.limited_outside() {
        channel::expect(args.channel.as_fd(), ParentMessage::Start);
        userns::become_root(&options.process.user)?;
        process::set_undumpable().doing("hiding the process from the container")?;
    }
    rustix::process::setsid().doing("making a session")?;
    if let Stdio::Terminal { console_socket } = options.stdio {
        let root = file::open("/", libc::O_PATH | libc::O_DIRECTORY)
            .doing("opening the container's root")?;
        let size = options.process.console_size.as_ref();
        console::open(root.as_fd(), size, console_socket.as_fd())?;
    }
    // The container's own, where it has a real one, so that the program finds stdin by a path that it has.
    Ok(args
        .null
        .as_ref()
        .and_then(|_| devices::null(libc::O_RDONLY).ok()))
}
