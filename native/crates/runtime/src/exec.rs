//! Starts an exec process in a running container. A single setns(2) on the container's pidfd joins
//! all namespaces, and a second clone enters the PID namespace. The remaining steps are the same as
//! for init.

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
use shoal_protocol::{Failure, WithContext};
use shoal_seccomp::Program as Filter;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};

/// The options for an exec process.
pub struct ExecOptions<'a> {
    /// The PID of the container's init in the caller's PID namespace, and a pidfd that guards
    /// against PID reuse.
    pub pid: i32,
    pub pidfd: BorrowedFd<'a>,
    /// The container's configuration. The exec process inherits its namespaces, personality and OOM
    /// score.
    pub spec: &'a oci::Spec,
    pub process: &'a oci::Process,
    pub driver: &'a dyn Driver,
    pub cgroup: &'a str,
    /// The sub-cgroups of the container's cgroup that the process joins.
    pub sub_cgroups: &'a [SubCgroup],
    /// The container ID, which is used to find its session keyring.
    pub container_id: &'a str,
    pub stdio: &'a Stdio,
    /// The number of descriptors, starting at 3, that the process inherits.
    pub preserve_fds: u32,
    pub seccomp: Option<&'a Filter>,
    /// The container's state, which is sent to the seccomp agent if the filter sends notifications.
    pub state: Option<&'a oci::State>,
    pub no_new_keyring: bool,
    /// Whether to keep the caller's supplementary groups (`plan::KEEP_GROUPS`).
    pub keep_groups: bool,
    /// Whether the process is a `reaper`, which runs the command as its child.
    pub has_reaper: bool,
}

/// An exec process that has been cloned but may not have executed its command yet.
pub struct ExecProcess {
    /// The PID of the process, which is a child of the caller.
    pub pid: i32,
    pub pidfd: OwnedFd,
    /// Reaches EOF when the command is executed, or yields the reason for a failure first
    /// (`channel::next_report`).
    pub channel: OwnedFd,
}

/// Returns the part of a container's configuration that `begin` reads. It is kept small, because
/// the monitor holds it for the lifetime of the container.
pub fn minimal_spec(spec: &oci::Spec) -> oci::Spec {
    let linux = &spec.linux;
    oci::Spec {
        process: oci::Process {
            oom_score_adj: spec.process.oom_score_adj,
            ..oci::Process::default()
        },
        linux: oci::Linux {
            namespaces: linux.namespaces.clone(),
            uid_mappings: linux.uid_mappings.clone(),
            gid_mappings: linux.gid_mappings.clone(),
            personality: linux.personality.clone(),
            memory_policy: linux.memory_policy.clone(),
            ..oci::Linux::default()
        },
        ..oci::Spec::default()
    }
}

/// Starts the process and waits until its command has been executed. If that fails, the process is
/// reaped.
pub fn exec(options: &ExecOptions<'_>) -> Result<ExecProcess, StartError> {
    let process = begin(options)?;
    let seccomp_config = options.spec.linux.seccomp.as_ref();
    let listener = seccomp_config
        .zip(options.state)
        .map(|(seccomp, state)| Listener {
            pid: process.pid,
            pidfd: process.pidfd.as_fd(),
            agent: Agent { seccomp, state },
        });
    channel::await_exec(process.channel.as_fd(), listener.as_ref())
        .inspect_err(|_| drop(process::wait(process.pid, 0)))?;
    Ok(process)
}

/// Starts the process without waiting. Its channel reports whether the command was executed. The
/// caller must be single-threaded.
pub fn begin(options: &ExecOptions<'_>) -> Result<ExecProcess, Failure> {
    let mut children = Vec::new();
    enter(options, &mut children)
        .inspect_err(|_| children.into_iter().for_each(process::kill_and_reap))
}

/// Opens the root directory of the given container process.
pub fn open_root(pid: i32) -> Result<OwnedFd, Failure> {
    let path = format!("/proc/{pid}/root");
    file::open(path, libc::O_PATH | libc::O_DIRECTORY).context("opening the container's root")
}

/// The arguments for the new process, which inherits them in its copy of the parent's memory.
struct ExecArgs<'a> {
    options: &'a ExecOptions<'a>,
    caps: Masks,
    /// The namespaces to enter, as `CLONE_NEW*` flags.
    namespace_flags: i32,
    /// The container's root directory, if the container has no mount namespace that would provide
    /// it.
    root: Option<OwnedFd>,
    /// The host's /dev/null, in case the container has none.
    null: Option<OwnedFd>,
    labels: Labels,
    channel: OwnedFd,
}

impl ExecArgs<'_> {
    /// Returns whether a second clone is needed. Joining a PID namespace affects only the children
    /// of the process that joins.
    fn needs_intermediate(&self) -> bool {
        self.namespace_flags & libc::CLONE_NEWPID != 0
    }

    /// Returns whether the caller must set the rlimits, because a process in a user namespace
    /// cannot raise them.
    fn parent_sets_rlimits(&self) -> bool {
        self.namespace_flags & libc::CLONE_NEWUSER != 0
    }
}

fn enter(options: &ExecOptions<'_>, children: &mut Vec<i32>) -> Result<ExecProcess, Failure> {
    plan::check_process(options.process)?;
    scheduling::validate(options.process, None)?;
    let (channel, child_end) = socket::pair().context("creating the channel to the process")?;
    let namespace_flags = namespaces_to_enter(options)?;
    let root = (namespace_flags & libc::CLONE_NEWNS == 0).then(|| open_root(options.pid));
    let root = root.transpose()?;
    options.stdio.give_to_mapped_root(&options.spec.linux)?;
    let null = options.stdio.null()?;
    // Only cgroup v2 supports cloning into a cgroup.
    let cgroup = match options.sub_cgroups {
        [] => options.driver.join_target(options.cgroup, options.pid),
        [sub_cgroups, ..] => options
            .driver
            .clone_target(&format!("{}/{}", options.cgroup, sub_cgroups.path)),
    }?;
    let labels = create::read_labels(options.process)?;
    let args = ExecArgs {
        options,
        caps: caps::masks(&options.process.capabilities),
        namespace_flags,
        root,
        null,
        labels,
        channel: child_end,
    };
    let side = process::clone(&process::Clone {
        cgroup: cgroup.as_ref().map(AsFd::as_fd),
        ..process::Clone::default()
    })
    .context("cloning a process for the container")?;
    let first_child = match side {
        process::Side::Parent(pid) => pid,
        process::Side::Child => run(&args),
    };
    children.push(first_child);
    let (needs_intermediate, parent_sets_rlimits) =
        (args.needs_intermediate(), args.parent_sets_rlimits());
    drop(args);
    configure_process(options, first_child, &channel)?;
    let pid = if needs_intermediate {
        children.clear();
        let operation = "entering the container";
        let pid = channel::await_child_pid(&channel, first_child, operation)?.ok_or_else(|| {
            let reason =
                "the process exited without reporting an error; it may have been OOM-killed";
            Failure::system(operation, reason)
        })?;
        children.push(pid);
        pid
    } else {
        first_child
    };
    let pidfd = process::pidfd(pid).context("opening a pidfd for the process")?;
    if parent_sets_rlimits {
        rlimits::apply_to(pid, &options.process.rlimits)?;
        // Ignore errors. If the process has failed, it has closed its end, and its report is read
        // later.
        drop(ParentMessage::Start.send(channel.as_fd()));
    }
    Ok(ExecProcess {
        pid,
        pidfd,
        channel,
    })
}

/// Returns the namespaces to enter, which are those in the container's configuration. The user
/// namespace is left out if the caller is already in it, because the kernel rejects re-entering it.
fn namespaces_to_enter(options: &ExecOptions<'_>) -> Result<i32, Failure> {
    let mut namespace_flags = Namespaces::read(&options.spec.linux.namespaces)?.flags();
    if namespace_flags & libc::CLONE_NEWUSER != 0 {
        let read_user_namespace = |pid: &str| std::fs::read_link(format!("/proc/{pid}/ns/user"));
        let is_same_namespace = read_user_namespace("self")
            .and_then(|current| Ok(current == read_user_namespace(&options.pid.to_string())?));
        if is_same_namespace.context("inspecting the container's user namespace")? {
            namespace_flags &= !libc::CLONE_NEWUSER;
        }
    }
    Ok(namespace_flags)
}

/// Sets the OOM score and cgroups of the process while it enters the namespaces. The process cannot
/// do this itself.
fn configure_process(
    options: &ExecOptions<'_>,
    pid: i32,
    channel: &OwnedFd,
) -> Result<(), Failure> {
    let score = options
        .process
        .oom_score_adj
        .or(options.spec.process.oom_score_adj);
    if let Some(score) = score {
        create::set_oom_score(pid, score)?;
    }
    let prepare_attach = if options.sub_cgroups.is_empty() {
        options.driver.prepare_attach(options.cgroup, pid)?
    } else {
        options
            .driver
            .attach_to_sub_cgroups(options.cgroup, options.sub_cgroups, pid)?;
        Vec::new()
    };
    // Ignore errors. If the process has failed, it has closed its end, and its report is read
    // later.
    drop(channel::send_attached(
        channel.as_fd(),
        &prepare_attach,
        None,
    ));
    Ok(())
}

/// The entry point of the new process. Never returns.
fn run(args: &ExecArgs<'_>) -> ! {
    let channel = args.channel.as_fd();
    let mut fds_to_keep: Vec<RawFd> = args.options.stdio.fds();
    fds_to_keep.extend([args.channel.as_raw_fd(), args.options.pidfd.as_raw_fd()]);
    fds_to_keep.extend(args.root.iter().chain(&args.null).map(AsRawFd::as_raw_fd));
    fds_to_keep.extend(streams::preserved(args.options.preserve_fds));
    streams::close_all_but(&mut fds_to_keep);
    let intermediate = args
        .needs_intermediate()
        .then(|| channel::open_intermediate_pidfd(channel));
    match enter_namespaces(args) {
        Ok(process::Side::Parent(pid)) => {
            channel::send(channel, &InitMessage::Born { pid });
            process::exit_now(0)
        }
        Ok(process::Side::Child) => {
            let Err(start_error) = execute_command(args);
            if let Some(intermediate) = &intermediate {
                channel::await_intermediate_exit(intermediate.as_fd());
            }
            channel::exit_with_error(channel, start_error)
        }
        Err(failure) => channel::exit_with_error(channel, failure),
    }
}

/// Enters the container's namespaces. On the `Child` side, the process goes on to execute the
/// command. The `Parent` side is the intermediate process, which only reports the PID and exits.
fn enter_namespaces(args: &ExecArgs<'_>) -> Result<process::Side, Failure> {
    let affinity = args.options.process.exec_cpu_affinity.as_ref();
    // Reset the affinity, so that by default the process can use all CPUs of its cgroup instead of
    // inheriting the parent's affinity.
    affinity::reset();
    if let Some(affinity) = affinity {
        scheduling::apply_affinity("initial", &affinity.initial)?;
    }
    process::set_parent_death_signal(libc::SIGKILL).context("setting the parent-death signal")?;
    // The container can soon see this process, which still holds host memory and descriptors
    // (CVE-2016-9962).
    process::set_undumpable().context("making the process non-dumpable")?;
    let pid = args.options.pid;
    process::join_namespace(args.options.pidfd, args.namespace_flags)
        .context(format_args!("entering the namespaces of process {pid}"))?;
    if let Some(root) = &args.root {
        rustix::process::fchdir(root.as_fd())
            .map_err(std::io::Error::from)
            .and_then(|()| process::change_root_to_working_directory())
            .context("entering the container's root")?;
    }
    if args.namespace_flags & libc::CLONE_NEWUSER != 0 {
        // Give up the host's IDs before the container can see a process.
        userns::become_root(&args.options.process.user)?;
        process::set_undumpable().context("making the process non-dumpable")?;
    }
    channel::join_cgroups(args.channel.as_fd())?;
    if let Some(affinity) = affinity {
        scheduling::apply_affinity("final", &affinity.last)?;
    }
    if !args.needs_intermediate() {
        return Ok(process::Side::Child);
    }
    process::clone(&process::Clone {
        sibling: true,
        ..process::Clone::default()
    })
    .context("cloning the process into the container")
}

fn execute_command(args: &ExecArgs<'_>) -> NoReturn {
    let null = set_up_process(args)?;
    let options = args.options;
    let program = Program {
        process: options.process,
        caps: args.caps,
        personality: options.spec.linux.personality.as_ref(),
        stdio: options.stdio,
        null: null.as_ref().or(args.null.as_ref()),
        preserve_fds: options.preserve_fds,
        parent_sets_rlimits: args.parent_sets_rlimits(),
        seccomp: options.seccomp,
        channel: args.channel.as_fd(),
        labels: &args.labels,
        keyring: (!options.no_new_keyring).then_some(options.container_id),
        memory_policy: options.spec.linux.memory_policy.as_ref(),
        keep_groups: options.keep_groups,
        has_reaper: options.has_reaper,
    };
    program::execute(&program, &program::prepare(&program)?, None)
}

/// Performs the setup between entering the namespaces and executing the command. If the process
/// needs /dev/null, returns the container's, provided that it is valid.
fn set_up_process(args: &ExecArgs<'_>) -> Result<Option<OwnedFd>, Failure> {
    let options = args.options;
    process::set_parent_death_signal(libc::SIGKILL).context("setting the parent-death signal")?;
    if args.parent_sets_rlimits() {
        channel::expect(args.channel.as_fd(), ParentMessage::Start);
    }
    rustix::process::setsid().context("creating a session")?;
    if let Stdio::Terminal { console_socket } = options.stdio {
        let root = file::open("/", libc::O_PATH | libc::O_DIRECTORY)
            .context("opening the container's root")?;
        let size = options.process.console_size.as_ref();
        console::open(root.as_fd(), size, console_socket.as_fd())?;
    }
    // Prefer the container's /dev/null, so that stdin has a path that exists in the container.
    Ok(args
        .null
        .as_ref()
        .and_then(|_| devices::null(libc::O_RDONLY).ok()))
}
