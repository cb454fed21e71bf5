//! The container's first process (init), from clone to exec: it builds the root, waits for the start, then becomes the program.
//!
//! Its parent has one thread (the monitor or the command line), so that a child may allocate before exec.

use crate::channel::{self, InitMessage, NO_PROGRAM, ParentMessage};
use crate::filesystem::{Filesystem, MountSources};
use crate::hooks::Prepared;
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
use shoal_protocol::{Doing, Failure};
use shoal_seccomp::Program as Filter;
use std::cell::Cell;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};

/// A namespace to join, opened by the parent, which can reach its path.
pub(crate) struct NamespaceFd {
    pub kind: i32,
    pub path: String,
    pub fd: OwnedFd,
}

/// Arguments of init, which has them as a copy of its parent's memory.
pub(crate) struct InitArgs<'a> {
    pub plan: &'a Plan,
    pub context: &'a MountContext,
    /// Mounts that the parent had to open; taken once.
    pub sources: Cell<MountSources>,
    /// The container's root if it is mounted already, attached nowhere.
    pub root: Cell<Option<OwnedFd>>,
    /// The socket that delivers the network namespace (`Options::network`).
    pub network: Cell<Option<OwnedFd>>,
    /// The empty mount namespace that init copies instead of the host's.
    pub empty_mounts: Option<BorrowedFd<'a>>,
    /// `CLONE_NEW*` of the namespaces that init is cloned into. The others it enters later.
    pub cloned: i32,
    pub joins: &'a [NamespaceFd],
    pub stdio: &'a Stdio,
    /// Init's end of the channel. It closes with init, or at exec.
    pub channel: OwnedFd,
    /// The socket of `StartGate::Socket`.
    pub listener: Option<OwnedFd>,
    /// A v2 group to start in.
    pub cgroup: Option<OwnedFd>,
    /// Descriptors that init only holds.
    pub held: &'a [BorrowedFd<'a>],
    pub preserve_fds: u32,
    pub state: Option<&'a State>,
    pub seccomp: Option<&'a Filter>,
    pub no_pivot: bool,
    pub new_keyring: bool,
    /// The pipe of `StartGate::Immediately`: the start follows at once.
    pub exec: Option<BorrowedFd<'a>>,
    pub labels: &'a Labels,
}

/// Runs as the process between parent and init: enters what holds only for children, clones init as its sibling, and ends.
pub(crate) fn run_between(args: &InitArgs<'_>) -> ! {
    let channel = args.channel.as_fd();
    let first = channel::open_intermediate_pidfd(channel);
    match enter_and_clone(args) {
        Ok(process::Side::Child) => {
            channel::await_intermediate_exit(first.as_fd());
            drop(first);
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
    process::set_undumpable().doing("hiding init from the container")?;
    let kinds = &args.plan.namespaces;
    join(args, |kind| {
        !matches!(kind, libc::CLONE_NEWNS | libc::CLONE_NEWCGROUP)
    })?;
    let mut new = args.cloned;
    if kinds.makes(NEWTIME) {
        new &= !NEWTIME;
        process::unshare(NEWTIME).doing("making a time namespace")?;
        userns::set_time_offsets(&args.plan.spec.linux.time_offsets)?;
    }
    process::clone(&process::Clone {
        namespaces: new,
        cgroup: args.cgroup.as_ref().map(AsFd::as_fd),
        sibling: true,
    })
    .map_err(|error| userns::cloning_failed(kinds, &error))
}

/// Joins the wanted kinds. The host's privilege may be needed for some, that of a joined user namespace for others.
fn join(args: &InitArgs<'_>, wanted: impl Fn(i32) -> bool) -> Result<(), Failure> {
    let enter = |opened: &NamespaceFd| {
        process::join_namespace(opened.fd.as_fd(), opened.kind).doing(format_args!(
            "joining {} namespace {:?}",
            namespaces::name(opened.kind),
            opened.path
        ))
    };
    let joins = args.joins.iter().filter(|opened| wanted(opened.kind));
    let user = joins.clone().find(|one| one.kind == libc::CLONE_NEWUSER);
    let mut later = Vec::new();
    for opened in joins.filter(|one| one.kind != libc::CLONE_NEWUSER) {
        match enter(opened) {
            Err(failure) if user.is_some() && failure.errno == Some(libc::EPERM) => {
                later.push(opened);
            }
            other => other?,
        }
    }
    user.map_or(Ok(()), enter)?;
    later.into_iter().try_for_each(enter)
}

/// Runs as the new process; never returns. The reader of `exec` is told when there will be no program.
pub(crate) fn run(args: &InitArgs<'_>) -> ! {
    let channel = args.channel.as_fd();
    close_others(args);
    let null = setup(args).unwrap_or_else(|failure| channel::exit_with_error(channel, failure));
    if args.listener.is_some() {
        outlive_parent(args.plan)
            .unwrap_or_else(|failed| channel::exit_with_error(channel, failed));
    }
    channel::send(channel, &InitMessage::Ready);
    let starter = args.exec.is_none().then(|| await_start(args)).flatten();
    let starter = starter.as_ref().map_or(channel, AsFd::as_fd);
    let Err(failed) = start(args, null.as_ref(), starter);
    if let Some(exec) = args.exec {
        // Nobody may wait for it any more.
        drop(file::write(exec, NO_PROGRAM));
    }
    channel::exit_with_error(starter, failed)
}

/// Forgets everything of the parent's that is not init's.
fn close_others(args: &InitArgs<'_>) {
    let mut kept: Vec<RawFd> = args.stdio.fds();
    kept.push(args.channel.as_raw_fd());
    kept.extend(args.listener.iter().map(AsRawFd::as_raw_fd));
    kept.extend(args.held.iter().map(AsRawFd::as_raw_fd));
    for given in [&args.root, &args.network] {
        let fd = given.take();
        kept.extend(fd.iter().map(AsRawFd::as_raw_fd));
        given.set(fd);
    }
    kept.extend(args.empty_mounts.iter().map(AsRawFd::as_raw_fd));
    kept.extend(args.joins.iter().map(|opened| opened.fd.as_raw_fd()));
    kept.extend(streams::preserved(args.preserve_fds));
    let sources = args.sources.take();
    kept.extend(sources.fds());
    args.sources.set(sources);
    streams::close_all_but(&mut kept);
}

/// Waits for the start; gives whom to answer when that is not the channel.
fn await_start(args: &InitArgs<'_>) -> Option<OwnedFd> {
    let Some(listener) = &args.listener else {
        channel::expect(args.channel.as_fd(), ParentMessage::Start);
        return None;
    };
    loop {
        let Ok(starter) = socket::accept(listener.as_fd()) else {
            process::exit_now(1);
        };
        let mut word = [0u8; 8];
        // A connection that closes without a word is no start.
        if let Ok(length) = socket::receive(starter.as_fd(), &mut word)
            && ParentMessage::Start.is(&word[..length])
        {
            return Some(starter);
        }
    }
}

/// Everything that needs the host's view or full privilege; gives a stdin for a program that has none.
fn setup(args: &InitArgs<'_>) -> Result<Option<OwnedFd>, Failure> {
    let plan = args.plan;
    let spec = &plan.spec;
    if plan.makes(libc::CLONE_NEWUSER) {
        channel::expect(args.channel.as_fd(), ParentMessage::Mapped);
    }
    if plan.namespaces.has(libc::CLONE_NEWUSER) {
        userns::become_root(&spec.process.user)?;
    }
    process::die_with_parent(libc::SIGKILL).doing("binding init to its parent")?;
    process::set_undumpable().doing("hiding init from the container")?;
    rustix::process::setsid().doing("making a session")?;
    process::set_umask(0);
    let between = plan.namespaces.need_two_steps();
    join(args, |kind| match kind {
        libc::CLONE_NEWCGROUP => false,
        libc::CLONE_NEWNS => true,
        _ => !between,
    })?;
    let stdin = args.stdio.null()?;
    files(args)?;
    // The container's own /dev/null, where it has a real one, so that the program finds stdin by a path that it has.
    Ok(stdin.map(|stdin| devices::null(libc::O_RDONLY).unwrap_or(stdin)))
}

/// Builds the root and enters it.
fn files(args: &InitArgs<'_>) -> Result<(), Failure> {
    let plan = args.plan;
    let sources = args.sources.take();
    let root = args.root.take();
    let mut files = match (root, args.empty_mounts) {
        (Some(root), Some(empty_mounts)) => {
            let host_fds = plan.files.host_fds(&Kernel, sources)?;
            empty_mount_ns::enter(empty_mounts).doing("leaving the host's mounts")?;
            Filesystem::begin_detached(&Kernel, &plan.files, args.context, host_fds, root)?
        }
        (root, _) => Filesystem::begin(&Kernel, &plan.files, args.context, sources, root)?,
    };
    let ask = |index| channel::request_source(args.channel.as_fd(), index);
    files.set_source_provider(&ask);
    let mut enter = || enter_cgroup(args);
    let shown = is_shown(args);
    files.mount_all(&mut || enter_network(args), &mut enter, shown)?;
    set_names(plan)?;
    if let Stdio::Terminal { console_socket } = args.stdio {
        let size = plan.spec.process.console_size.as_ref();
        let slave = console::open(files.root(), size, console_socket.as_fd())?;
        files.bind_console(slave.as_fd())?;
    }
    run_creation_hooks(args, files.root())?;
    files.finish(&mut enter)?;
    files.enter(args.no_pivot)
}

fn set_names(plan: &Plan) -> Result<(), Failure> {
    let spec = &plan.spec;
    if !spec.hostname.is_empty() {
        rustix::system::sethostname(spec.hostname.as_bytes())
            .doing(format_args!("setting hostname {:?}", spec.hostname))?;
    }
    if !spec.domainname.is_empty() {
        rustix::system::setdomainname(spec.domainname.as_bytes())
            .doing(format_args!("setting domainname {:?}", spec.domainname))?;
    }
    Ok(())
}

/// Enters the network namespace that somebody has made, or makes one; lo is up then.
fn enter_network(args: &InitArgs<'_>) -> Result<(), Failure> {
    if !args.plan.makes(libc::CLONE_NEWNET) {
        return Ok(());
    }
    if let Some(giver) = args.network.take() {
        if let Some(network) = socket::receive_fd(giver.as_fd()) {
            return process::join_namespace(network.as_fd(), libc::CLONE_NEWNET)
                .doing("entering the network namespace");
        }
        process::unshare(libc::CLONE_NEWNET).doing("making a network namespace")?;
    }
    process::loopback_up().doing("bringing lo up")
}

fn enter_cgroup(args: &InitArgs<'_>) -> Result<Option<OwnedFd>, Failure> {
    let view = channel::join_cgroups(args.channel.as_fd())?;
    // Here the parent has done what it does to this process from outside.
    affinity::reset();
    if args.plan.makes(libc::CLONE_NEWCGROUP) {
        process::unshare(libc::CLONE_NEWCGROUP).doing("making a cgroup namespace")?;
    }
    join(args, |kind| kind == libc::CLONE_NEWCGROUP)?;
    Ok(view)
}

/// Whether somebody sees the container before it is finished: hooks, and who moves network devices in.
fn is_shown(args: &InitArgs<'_>) -> bool {
    is_shown_to_parent(args) || !args.plan.spec.hooks.create_container.is_empty()
}

fn is_shown_to_parent(args: &InitArgs<'_>) -> bool {
    let spec = &args.plan.spec;
    let hooks = &spec.hooks;
    !hooks.prestart.is_empty()
        || !hooks.create_runtime.is_empty()
        || !spec.linux.net_devices.is_empty()
}

/// The host's hooks are run by the parent, those of the container's namespaces here, while the host's programs can still be reached.
fn run_creation_hooks(args: &InitArgs<'_>, root: BorrowedFd<'_>) -> Result<(), Failure> {
    let wanted = &args.plan.spec.hooks;
    if is_shown_to_parent(args) {
        channel::send(args.channel.as_fd(), &InitMessage::Mounted);
        channel::expect(args.channel.as_fd(), ParentMessage::HooksDone);
    }
    let Some(state) = args.state.filter(|_| !wanted.create_container.is_empty()) else {
        return Ok(());
    };
    // Where runc has them begin, so that a hook can say `./lib` for the container's /lib.
    rustix::process::fchdir(root).doing("entering the container's root")?;
    let state = inside(state, Status::Creating);
    hooks::run("createContainer", &wanted.create_container, &state)
}

/// The state as the container sees it: its own pid namespace has another pid for init.
fn inside(state: &State, status: Status) -> State {
    State {
        status,
        pid: i32::try_from(std::process::id()).unwrap_or(0),
        ..state.clone()
    }
}

/// Prepares a start by socket, before which the parent ends. The program is looked up, so that a creation that could never be started fails.
fn outlive_parent(plan: &Plan) -> Result<(), StartError> {
    // A configuration without a process can be created; only its start fails.
    if let Some(name) = plan.spec.process.args.first() {
        lookup::find(name, &plan.spec.process.env)?;
    }
    process::die_with_parent(0).doing("unbinding init from its parent")?;
    // As with runc, SIGTERM ends a created container.
    process::end_on_signals();
    Ok(())
}

/// Becomes the program; returns only with the reason why not.
fn start(args: &InitArgs<'_>, null: Option<&OwnedFd>, channel: BorrowedFd<'_>) -> NoReturn {
    let plan = args.plan;
    let spec = &plan.spec;
    // Where a hook names no environment it has the program's, as with runc, on which hooks have come to rely.
    let mut wanted = spec.hooks.start_container.clone();
    for hook in wanted.iter_mut().filter(|hook| hook.env.is_empty()) {
        hook.env = environment::complete(&spec.process.env, spec.process.user.uid);
    }
    let state = args.state.filter(|_| !wanted.is_empty());
    let prepare = |state| Prepared::new("startContainer", &wanted, &inside(state, Status::Created));
    let hooks = state.map(prepare).transpose()?;
    let program = Program {
        process: &spec.process,
        caps: plan.caps,
        personality: spec.linux.personality.as_ref(),
        stdio: args.stdio,
        null,
        preserve_fds: args.preserve_fds,
        limits_are_set: plan.namespaces.has(libc::CLONE_NEWUSER),
        seccomp: args.seccomp,
        channel,
        labels: args.labels,
        keyring: args.new_keyring.then_some(&plan.container_id),
        memory_policy: spec.linux.memory_policy.as_ref(),
        keep_groups: plan.keep_groups,
    };
    let ready = program::prepare(&program)?;
    if args.exec.is_some() {
        // Until here it was done while the parent commits. Who waits longer for its start keeps the host's privilege, and fails at the start only.
        channel::expect(channel, ParentMessage::Start);
    }
    program::execute(&program, &ready, hooks)
}
