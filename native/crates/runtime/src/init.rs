//! The container's init process, from clone to exec. It sets up the root filesystem, waits to be
//! started, and then executes the container's command.
//!
//! Its parent (the monitor or the command line) is single-threaded, so the child can safely
//! allocate memory before exec.

use crate::channel::{self, EXEC_FAILED_MARKER, InitMessage, ParentMessage};
use crate::filesystem::{Filesystem, MountSources};
use crate::hooks::PreparedHooks;
use crate::labels::Labels;
use crate::lookup::{self, StartError};
use crate::mounts::MountContext;
use crate::namespaces::{self, NEWTIME};
use crate::plan::Plan;
use crate::program::{self, NoReturn, Program};
use crate::streams::{self, Stdio};
use crate::sys::{Kernel, affinity, file, process, socket};
use crate::{console, devices, empty_mount_ns, environment, hooks, userns};
use shoal_protocol::oci::{State, Status};
use shoal_protocol::{Failure, WithContext};
use shoal_seccomp::Program as Filter;
use std::cell::Cell;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};

/// A namespace to join. The parent opens it, because init may not be able to access its path.
pub(crate) struct NamespaceFd {
    pub kind: i32,
    pub path: String,
    pub fd: OwnedFd,
}

/// The arguments for init, which inherits them in its copy of the parent's memory.
pub(crate) struct InitArgs<'a> {
    pub plan: &'a Plan,
    pub context: &'a MountContext,
    /// The mount sources that the parent had to open. They are consumed on first use.
    pub sources: Cell<MountSources>,
    /// The container's root filesystem as a detached mount, if it has been mounted in advance.
    pub root: Cell<Option<OwnedFd>>,
    /// The socket that delivers the network namespace (`Options::network`).
    pub network: Cell<Option<OwnedFd>>,
    /// The empty mount namespace that init copies instead of the host's.
    pub empty_mounts: Option<BorrowedFd<'a>>,
    /// The `CLONE_NEW*` flags that init is cloned with. It enters the other namespaces later.
    pub cloned: i32,
    pub joins: &'a [NamespaceFd],
    pub stdio: &'a Stdio,
    /// Init's end of the channel. It is closed when init exits or executes the command.
    pub channel: OwnedFd,
    /// The listening socket for `StartGate::Socket`.
    pub listener: Option<OwnedFd>,
    /// The v2 cgroup to clone init into.
    pub cgroup: Option<OwnedFd>,
    /// Descriptors that init keeps open but does not use.
    pub held: &'a [BorrowedFd<'a>],
    pub preserve_fds: u32,
    pub state: Option<&'a State>,
    pub seccomp: Option<&'a Filter>,
    pub no_pivot: bool,
    pub new_keyring: bool,
    /// The pipe for `StartGate::Immediately`. If it is set, the start message follows immediately.
    pub exec: Option<BorrowedFd<'a>>,
    pub labels: &'a Labels,
}

/// The entry point of the intermediate process. It enters the namespaces that take effect only for
/// children, clones init as its sibling, and exits.
pub(crate) fn run_intermediate(args: &InitArgs<'_>) -> ! {
    let channel = args.channel.as_fd();
    let intermediate = channel::open_intermediate_pidfd(channel);
    match enter_and_clone(args) {
        Ok(process::Side::Child) => {
            channel::await_intermediate_exit(intermediate.as_fd());
            drop(intermediate);
            run(args)
        }
        Ok(process::Side::Parent(pid)) => {
            channel::send(channel, &InitMessage::Born { pid });
            process::exit_now(0)
        }
        Err(failure) => channel::exit_with_error(channel, failure),
    }
}

fn enter_and_clone(args: &InitArgs<'_>) -> Result<process::Side, Failure> {
    process::set_undumpable().context("making init non-dumpable")?;
    let namespace_config = &args.plan.namespaces;
    join(args, |kind| {
        !matches!(kind, libc::CLONE_NEWNS | libc::CLONE_NEWCGROUP)
    })?;
    let mut clone_flags = args.cloned;
    if namespace_config.creates(NEWTIME) {
        clone_flags &= !NEWTIME;
        process::unshare(NEWTIME).context("creating a time namespace")?;
        userns::set_time_offsets(&args.plan.spec.linux.time_offsets)?;
    }
    process::clone(&process::Clone {
        namespaces: clone_flags,
        cgroup: args.cgroup.as_ref().map(AsFd::as_fd),
        sibling: true,
    })
    .map_err(|error| userns::cloning_failed(namespace_config, &error))
}

/// Joins the namespaces that `should_join` selects. Some require host privileges and others require
/// the joined user namespace, so a join that fails with EPERM is retried after joining the user
/// namespace.
fn join(args: &InitArgs<'_>, should_join: impl Fn(i32) -> bool) -> Result<(), Failure> {
    let enter = |opened: &NamespaceFd| {
        process::join_namespace(opened.fd.as_fd(), opened.kind).context(format_args!(
            "joining {} namespace {:?}",
            namespaces::name(opened.kind),
            opened.path
        ))
    };
    let joins = args.joins.iter().filter(|opened| should_join(opened.kind));
    let user = joins
        .clone()
        .find(|namespace| namespace.kind == libc::CLONE_NEWUSER);
    let mut retries = Vec::new();
    for opened in joins.filter(|namespace| namespace.kind != libc::CLONE_NEWUSER) {
        match enter(opened) {
            Err(failure) if user.is_some() && failure.errno == Some(libc::EPERM) => {
                retries.push(opened);
            }
            other => other?,
        }
    }
    user.map_or(Ok(()), enter)?;
    retries.into_iter().try_for_each(enter)
}

/// The entry point of init. Never returns. If the command cannot be executed, it notifies the
/// reader of the `exec` pipe.
pub(crate) fn run(args: &InitArgs<'_>) -> ! {
    let channel = args.channel.as_fd();
    close_unneeded_fds(args);
    let null = setup(args).unwrap_or_else(|failure| channel::exit_with_error(channel, failure));
    if args.listener.is_some() {
        outlive_parent(args.plan)
            .unwrap_or_else(|start_error| channel::exit_with_error(channel, start_error));
    }
    channel::send(channel, &InitMessage::Ready);
    let reply_socket = args.exec.is_none().then(|| await_start(args)).flatten();
    let reply_socket = reply_socket.as_ref().map_or(channel, AsFd::as_fd);
    let Err(start_error) = start(args, null.as_ref(), reply_socket);
    if let Some(exec) = args.exec {
        // Ignore errors, because the pipe may no longer have a reader.
        drop(file::write(exec, EXEC_FAILED_MARKER));
    }
    channel::exit_with_error(reply_socket, start_error)
}

/// Closes all inherited descriptors that init does not need.
fn close_unneeded_fds(args: &InitArgs<'_>) {
    let mut fds_to_keep: Vec<RawFd> = args.stdio.fds();
    fds_to_keep.push(args.channel.as_raw_fd());
    fds_to_keep.extend(args.listener.iter().map(AsRawFd::as_raw_fd));
    fds_to_keep.extend(args.held.iter().map(AsRawFd::as_raw_fd));
    for slot in [&args.root, &args.network] {
        let fd = slot.take();
        fds_to_keep.extend(fd.iter().map(AsRawFd::as_raw_fd));
        slot.set(fd);
    }
    fds_to_keep.extend(args.empty_mounts.iter().map(AsRawFd::as_raw_fd));
    fds_to_keep.extend(args.joins.iter().map(|opened| opened.fd.as_raw_fd()));
    fds_to_keep.extend(streams::preserved(args.preserve_fds));
    let sources = args.sources.take();
    fds_to_keep.extend(sources.fds());
    args.sources.set(sources);
    streams::close_all_but(&mut fds_to_keep);
}

/// Waits for the start message. Returns the connection to reply on if the message arrived through
/// the socket.
fn await_start(args: &InitArgs<'_>) -> Option<OwnedFd> {
    let Some(listener) = &args.listener else {
        channel::expect(args.channel.as_fd(), ParentMessage::Start);
        return None;
    };
    loop {
        let Ok(reply_socket) = socket::accept(listener.as_fd()) else {
            process::exit_now(1);
        };
        let mut message = [0u8; 8];
        // Ignore connections that close without sending the start message.
        if let Ok(length) = socket::receive(reply_socket.as_fd(), &mut message)
            && ParentMessage::Start.matches(&message[..length])
        {
            return Some(reply_socket);
        }
    }
}

/// Performs the setup that needs access to the host or full privileges. Returns /dev/null if the
/// process needs it as stdin.
fn setup(args: &InitArgs<'_>) -> Result<Option<OwnedFd>, Failure> {
    let plan = args.plan;
    let spec = &plan.spec;
    if plan.creates(libc::CLONE_NEWUSER) {
        channel::expect(args.channel.as_fd(), ParentMessage::Mapped);
    }
    if plan.namespaces.has(libc::CLONE_NEWUSER) {
        userns::become_root(&spec.process.user)?;
    }
    process::set_parent_death_signal(libc::SIGKILL)
        .context("setting init's parent-death signal")?;
    process::set_undumpable().context("making init non-dumpable")?;
    rustix::process::setsid().context("creating a session")?;
    process::set_umask(0);
    let has_intermediate = plan.namespaces.needs_intermediate_process();
    join(args, |kind| match kind {
        libc::CLONE_NEWCGROUP => false,
        libc::CLONE_NEWNS => true,
        _ => !has_intermediate,
    })?;
    let stdin = args.stdio.null()?;
    set_up_rootfs(args)?;
    // Prefer the container's /dev/null if it is valid, so that stdin has a path that exists in the
    // container.
    Ok(stdin.map(|stdin| devices::null(libc::O_RDONLY).unwrap_or(stdin)))
}

/// Sets up the root filesystem and enters it.
fn set_up_rootfs(args: &InitArgs<'_>) -> Result<(), Failure> {
    let plan = args.plan;
    let sources = args.sources.take();
    let root = args.root.take();
    let mut files = match (root, args.empty_mounts) {
        (Some(root), Some(empty_mounts)) => {
            let host_fds = plan.files.host_fds(&Kernel, sources)?;
            empty_mount_ns::enter(empty_mounts).context("leaving the host's mounts")?;
            Filesystem::begin_detached(&Kernel, &plan.files, args.context, host_fds, root)?
        }
        (root, _) => Filesystem::begin(&Kernel, &plan.files, args.context, sources, root)?,
    };
    let fetch_source = |index| channel::request_source(args.channel.as_fd(), index);
    files.set_source_provider(&fetch_source);
    let mut enter = || enter_cgroup(args);
    let visible_early = is_visible_during_setup(args);
    files.mount_all(&mut || enter_network(args), &mut enter, visible_early)?;
    set_host_and_domain_name(plan)?;
    if let Stdio::Terminal { console_socket } = args.stdio {
        let size = plan.spec.process.console_size.as_ref();
        let slave = console::open(files.root(), size, console_socket.as_fd())?;
        files.bind_console(slave.as_fd())?;
    }
    run_creation_hooks(args, files.root())?;
    files.finish(&mut enter)?;
    files.enter(args.no_pivot)
}

fn set_host_and_domain_name(plan: &Plan) -> Result<(), Failure> {
    let spec = &plan.spec;
    if !spec.hostname.is_empty() {
        rustix::system::sethostname(spec.hostname.as_bytes())
            .context(format_args!("setting hostname {:?}", spec.hostname))?;
    }
    if !spec.domainname.is_empty() {
        rustix::system::setdomainname(spec.domainname.as_bytes())
            .context(format_args!("setting domainname {:?}", spec.domainname))?;
    }
    Ok(())
}

/// Enters the network namespace that was prepared in advance, or creates one. In both cases, the
/// loopback interface is up afterwards.
fn enter_network(args: &InitArgs<'_>) -> Result<(), Failure> {
    if !args.plan.creates(libc::CLONE_NEWNET) {
        return Ok(());
    }
    if let Some(provider) = args.network.take() {
        if let Some(network) = socket::receive_fd(provider.as_fd()) {
            return process::join_namespace(network.as_fd(), libc::CLONE_NEWNET)
                .context("entering the network namespace");
        }
        process::unshare(libc::CLONE_NEWNET).context("creating a network namespace")?;
    }
    process::loopback_up().context("bringing lo up")
}

fn enter_cgroup(args: &InitArgs<'_>) -> Result<Option<OwnedFd>, Failure> {
    let view = channel::join_cgroups(args.channel.as_fd())?;
    // The parent has finished configuring this process, so the CPU affinity can be reset.
    affinity::reset();
    if args.plan.creates(libc::CLONE_NEWCGROUP) {
        process::unshare(libc::CLONE_NEWCGROUP).context("creating a cgroup namespace")?;
    }
    join(args, |kind| kind == libc::CLONE_NEWCGROUP)?;
    Ok(view)
}

/// Returns whether hooks or the network device setup can see the container before its filesystem is
/// complete.
fn is_visible_during_setup(args: &InitArgs<'_>) -> bool {
    is_visible_to_parent(args) || !args.plan.spec.hooks.create_container.is_empty()
}

fn is_visible_to_parent(args: &InitArgs<'_>) -> bool {
    let spec = &args.plan.spec;
    let hooks = &spec.hooks;
    !hooks.prestart.is_empty()
        || !hooks.create_runtime.is_empty()
        || !spec.linux.net_devices.is_empty()
}

/// Has the parent run the host-side hooks, then runs the createContainer hooks. This happens before
/// the pivot, while the host's executables are still accessible.
fn run_creation_hooks(args: &InitArgs<'_>, root: BorrowedFd<'_>) -> Result<(), Failure> {
    let hooks_config = &args.plan.spec.hooks;
    if is_visible_to_parent(args) {
        channel::send(args.channel.as_fd(), &InitMessage::Mounted);
        channel::expect(args.channel.as_fd(), ParentMessage::HooksDone);
    }
    let Some(state) = args
        .state
        .filter(|_| !hooks_config.create_container.is_empty())
    else {
        return Ok(());
    };
    // Run the hooks from the container's root, as runc does, so that `./lib` refers to the
    // container's /lib.
    rustix::process::fchdir(root).context("entering the container's root")?;
    let state = state_in_container(state, Status::Creating);
    hooks::run("createContainer", &hooks_config.create_container, &state)
}

/// Returns the state as seen from inside the container, where init has a different PID.
fn state_in_container(state: &State, status: Status) -> State {
    State {
        status,
        pid: i32::try_from(std::process::id()).unwrap_or(0),
        ..state.clone()
    }
}

/// Prepares for a start through the socket, which happens after the parent has exited. Looks up the
/// executable now, so that a container that could never start fails at creation.
fn outlive_parent(plan: &Plan) -> Result<(), StartError> {
    // A container without a process can be created. It fails only when it is started.
    if let Some(name) = plan.spec.process.args.first() {
        lookup::find(name, &plan.spec.process.env)?;
    }
    process::set_parent_death_signal(0).context("clearing init's parent-death signal")?;
    // As with runc, SIGTERM terminates a created container.
    process::exit_on_signals();
    Ok(())
}

/// Executes the container's command. Returns only on failure.
fn start(args: &InitArgs<'_>, null: Option<&OwnedFd>, channel: BorrowedFd<'_>) -> NoReturn {
    let plan = args.plan;
    let spec = &plan.spec;
    // As in runc, a hook without its own environment gets that of the container process. Existing
    // hooks rely on this.
    let mut start_hooks = spec.hooks.start_container.clone();
    for hook in start_hooks.iter_mut().filter(|hook| hook.env.is_empty()) {
        hook.env = environment::complete(&spec.process.env, spec.process.user.uid);
    }
    let state = args.state.filter(|_| !start_hooks.is_empty());
    let prepare = |state| {
        PreparedHooks::new(
            "startContainer",
            &start_hooks,
            &state_in_container(state, Status::Created),
        )
    };
    let hooks = state.map(prepare).transpose()?;
    let program = Program {
        process: &spec.process,
        caps: plan.caps,
        personality: spec.linux.personality.as_ref(),
        stdio: args.stdio,
        null,
        preserve_fds: args.preserve_fds,
        parent_sets_rlimits: plan.namespaces.has(libc::CLONE_NEWUSER),
        seccomp: args.seccomp,
        channel,
        labels: args.labels,
        keyring: args.new_keyring.then_some(&plan.container_id),
        memory_policy: spec.linux.memory_policy.as_ref(),
        keep_groups: plan.keep_groups,
        has_reaper: false,
    };
    let ready = program::prepare(&program)?;
    if args.exec.is_some() {
        // The preparation above ran while the parent was committing the container. With the other
        // start gates, init keeps its host privileges while it waits, and preparation errors are
        // reported at start.
        channel::expect(channel, ParentMessage::Start);
    }
    program::execute(&program, &ready, hooks)
}
