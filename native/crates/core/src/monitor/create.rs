//! The monitor's side of `create`: from the create record to an init that waits for its start, up to the commit.

use super::commands::answer;
use super::execs::{self, Execs, HostStdio};
use super::health::Health;
use super::streams::{Sink, Streams};
use super::{Connection, Container, Monitor, Starter, poll_for};
use crate::logs::sink::LogSink;
use crate::records::{self, Handoff, Message, State};
use crate::seccomp;
use crate::validate;
use shoal_protocol::calls::{Create, Status, Stdin};
use shoal_protocol::{Doing, Failure};
use shoal_runtime::Filter;
use shoal_runtime::cgroup::{self, Access, Driver, detect::Layout};
use shoal_runtime::channel::ParentMessage;
use shoal_runtime::create::{self, CreatedInit, Options, StartGate};
use shoal_runtime::plan::Plan;
use shoal_runtime::streams::Stdio;
use shoal_runtime::sys::{arena, file, process, socket};
use shoal_runtime::{exec, proc, root};
use std::borrow::Cow;
use std::cell::Cell;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::time::Duration;

/// Longest that a monitor rests after it has started the program. The core answers its client meanwhile, and output waits in its pipe.
const GIVE_WAY: Duration = Duration::from_millis(2);

/// The monitor before there is a container.
pub(super) struct MonitorSetup {
    driver: Box<dyn Driver>,
    /// The locked directory of the creation.
    dir: OwnedFd,
    children: OwnedFd,
}

/// The container to be made, read from create.json.
struct CreateRecord {
    /// Without its configuration, which is the plan's.
    create: Create,
    plan: Plan,
    seccomp: Option<Cow<'static, Filter>>,
    health: Option<Health>,
}

/// A created container.
struct Made {
    init: CreatedInit,
    streams: Streams,
    committed: Committed,
}

/// The monitor's ends of the program's streams, before there is a program.
struct Pipes {
    /// The end of the first client's input is the program's.
    once: bool,
    ours: HostStdio,
}

/// Message from the core to its new monitor, sent once create.json is written.
pub struct CreateHandoff {
    /// The locked directory of the creation.
    pub dir: OwnedFd,
    /// Write end of a pipe that closes when the program runs. Only for a program that starts at once.
    pub exec: Option<OwnedFd>,
}

impl CreateHandoff {
    /// Sends the descriptors; from then on the monitor alone has them.
    pub fn send(self, control: BorrowedFd<'_>) -> io::Result<()> {
        let fds = [Some(&self.dir), self.exec.as_ref()];
        let fds: Vec<_> = fds.into_iter().flatten().map(AsFd::as_fd).collect();
        Handoff::Record.send(control, &fds)
    }

    /// None when the core could not write the record, or is gone.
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
    let Some(log) = &create.log else {
        return Ok(Sink::Nowhere);
    };
    arena::outside(|| LogSink::open(log).map(Box::new))
        .doing(format_args!("opening log {:?}", log.path))
        .map(Sink::Log)
}

impl MonitorSetup {
    /// Makes this process a monitor while the core writes the create record. Also gives the pipe of `CreateHandoff`.
    pub(super) fn open(
        layout: &Layout,
        control: &OwnedFd,
    ) -> Result<(Self, Option<OwnedFd>), Failure> {
        let setup = || -> io::Result<OwnedFd> {
            rustix::process::setsid()?;
            process::set_umask(0o022);
            rustix::thread::set_name(c"shoal-mon")?;
            process::become_subreaper()?;
            for signal in [libc::SIGTERM, libc::SIGINT, libc::SIGHUP, libc::SIGPIPE] {
                process::ignore_signal(signal);
            }
            process::block_only(&[libc::SIGCHLD])?;
            process::signal_fd(&[libc::SIGCHLD])
        };
        let children = setup().doing("starting a monitor")?;
        let driver = arena::outside(|| cgroup::driver(layout));
        let Some(CreateHandoff { dir, exec }) = CreateHandoff::receive(control) else {
            process::exit_now(0);
        };
        let setup = Self {
            driver,
            dir,
            children,
        };
        Ok((setup, exec))
    }

    /// Creates the container, and starts its program if there is an `exec` pipe. Root and network namespace come from core and zygote, where
    /// those can make them.
    pub(super) fn create(
        self,
        control: &OwnedFd,
        network: Option<OwnedFd>,
        exec: Option<OwnedFd>,
    ) -> Result<Monitor, Failure> {
        let record = CreateRecord::read(&self.dir)?;
        let start = exec.is_some();
        let made = self.launch(&record, control, network, exec)?;
        if start && let Some(channel) = &made.init.channel {
            // An init that has ended is found by its channel, and told as the failure of the start.
            drop(ParentMessage::Start.send(channel.as_fd()));
        }
        answer(control, &made.committed.ready);
        if start {
            self.give_way(&made.committed);
        }
        Ok(self.into_monitor(record, made))
    }

    // Not a part of `create`: init is cloned on top of that frame, and copies each page of it that is touched again.
    #[inline(never)]
    fn launch(
        &self,
        record: &CreateRecord,
        control: &OwnedFd,
        network: Option<OwnedFd>,
        exec: Option<OwnedFd>,
    ) -> Result<Made, Failure> {
        let (pipes, stdio) = Pipes::open(record)?;
        // Received in any case, so that the core does not work on the root afterwards.
        let root = socket::receive_fd(control.as_fd());
        if root.is_none() {
            // The core could not make it: here the error is told.
            root::remove_dirs(&record.create.rootfs)?;
            root::prepare(&record.create.rootfs)?;
        }
        let prepared = Cell::new(None);
        let exec = exec.as_ref().map(AsFd::as_fd);
        // Init keeps the lock on `dir` until it is the program.
        let held: Vec<_> = [Some(self.dir.as_fd()), exec]
            .into_iter()
            .flatten()
            .collect();
        let options = Options {
            driver: self.driver.as_ref(),
            access: Access::Required,
            stdio,
            preserve_fds: 0,
            start_gate: match exec {
                Some(exec) => StartGate::Immediately { exec },
                None => StartGate::Channel,
            },
            state: None,
            seccomp: record.seccomp.as_deref(),
            held: &held,
            no_pivot: false,
            no_new_keyring: false,
            scope: None,
            meanwhile: &|pid| {
                let sink = open_sink(&record.create)?;
                let commit = Commit::prepare(&self.dir, &record.plan, pid)?;
                prepared.set(Some((sink, commit)));
                Ok(())
            },
            root,
            network,
        };
        let init = create::create(&record.plan, &options)?;
        // Closes the program's ends of its streams.
        drop(options);
        let (sink, commit) = prepared
            .take()
            .expect("a creation that succeeds has prepared its commit");
        let streams = pipes
            .take(sink)
            .inspect_err(|_| process::end_child(init.pid))?;
        let committed = commit
            .finish(&self.dir)
            .inspect_err(|_| process::end_child(init.pid))?;
        Ok(Made {
            init,
            streams,
            committed,
        })
    }

    /// Leaves the processors to the core and the program, until something happens or `GIVE_WAY` is over.
    fn give_way(&self, committed: &Committed) {
        let fds = [&self.children, &committed.listener];
        let mut fds = fds.map(|fd| process::poll_entry(fd.as_raw_fd(), libc::POLLIN));
        // The main loop polls them again.
        drop(poll_for(&mut fds, GIVE_WAY));
    }

    /// The monitor of the created container. Nothing of it lies in the region, where plan and record end here.
    #[inline(never)]
    fn into_monitor(self, record: Box<CreateRecord>, made: Made) -> Monitor {
        let Made {
            init,
            streams,
            committed,
        } = made;
        let CreateRecord {
            plan,
            health,
            seccomp,
            ..
        } = *record;
        let container = arena::outside(|| Container {
            id: plan.container_id.clone(),
            owns_pids: plan.makes(libc::CLONE_NEWPID),
            cgroup: plan.cgroup.clone(),
            spec: exec::remembered(&plan.spec),
        });
        Monitor {
            container,
            driver: self.driver,
            dir: self.dir,
            pid: init.pid,
            pidfd: init.pidfd,
            children: self.children,
            channel: init.channel,
            listener: committed.listener,
            connections: Vec::new(),
            streams,
            execs: Execs::default(),
            health,
            seccomp,
            oom: None,
            status: Status::Created,
            started_at_ms: None,
            starter: None,
            start_failure: None,
            buffer: Vec::new(),
            at_rest: false,
        }
    }
}

impl CreateRecord {
    // A frame of its own, as a monitor faults in every page of stack that it comes to.
    #[inline(never)]
    fn read(dir: &OwnedFd) -> Result<Box<Self>, Failure> {
        let read = file::read_at(dir.as_fd(), records::CREATE_FILE);
        let bytes = read.doing("reading create.json of the creation")?;
        let mut create: Create = serde_json::from_slice(&bytes).map_err(|error| {
            Failure::invalid("reading the creation's journal", error.to_string())
        })?;
        let plan = validate::plan(&mut create)?;
        let health = match &create.health {
            Some(check) => arena::outside(|| Health::new(check, &plan.spec.process))?,
            None => None,
        };
        let filter = seccomp::filter(&create, &plan)?;
        Ok(Box::new(Self {
            seccomp: arena::outside(|| filter.clone()),
            create,
            plan,
            health,
        }))
    }
}

impl Pipes {
    /// Opens the pipes, or the terminal, whose other ends are for the program.
    fn open(record: &CreateRecord) -> Result<(Self, Stdio), Failure> {
        let CreateRecord { create, plan, .. } = record;
        let stdin = create.stdin != Stdin::Closed;
        let made = execs::make_streams(plan.spec.process.terminal, stdin);
        let (stdio, ours) = made.doing("making the standard streams")?;
        let once = create.stdin == Stdin::Once;
        Ok((Self { once, ours }, stdio))
    }

    /// The streams of a program that has been made.
    fn take(self, sink: Sink) -> Result<Streams, Failure> {
        let mut streams = Streams::new(self.once, sink);
        let opened = self.ours.take();
        arena::outside(|| opened.and_then(|ends| streams.open(ends)))
            .doing("taking the standard streams over")?;
        Ok(streams)
    }
}

impl Monitor {
    /// Subscribes the core by its `control` connection, and tells it later what comes of a start that is under way.
    pub(super) fn announce(&mut self, control: OwnedFd, is_starting: bool) {
        if is_starting {
            self.starter = control.try_clone().ok().map(|socket| Starter {
                socket,
                hears: true,
            });
        }
        self.connections.push(Connection {
            socket: control,
            subscribed: true,
            closed: false,
        });
        self.oom = self.driver.oom_watch(&self.container.cgroup);
    }
}

/// The container's records, written but for the final name of their directory.
struct Commit {
    id: String,
    committed: Committed,
}

/// The monitor's socket, and what the core is told once the container is created.
struct Committed {
    listener: OwnedFd,
    ready: Message,
}

impl Commit {
    fn prepare(dir: &OwnedFd, plan: &Plan, pid: i32) -> Result<Self, Failure> {
        let id = plan.container_id.clone();
        let act = || -> io::Result<Committed> {
            // A disk that fills up later must not keep the exit from being written.
            file::reserve_durable_at(
                dir.as_fd(),
                records::EXIT_FILE,
                records::EXIT_RECORD_BYTES_MAX,
            )?;
            // ROOT is 0700; nobody else reaches the socket.
            let listener = socket::listen(
                dir.as_fd(),
                records::MONITOR_SOCKET,
                libc::SOCK_SEQPACKET,
                16,
            )?;
            let state = State {
                container_id: id.clone(),
                pid,
                pid_start_time: proc::start_time(pid)?,
                monitor_pid: i32::try_from(std::process::id()).unwrap_or(0),
                boot_id: proc::boot_id()?.to_owned(),
                created_at_ms: process::now_ms(),
            };
            file::write_at(dir.as_fd(), records::STATE_FILE, &records::encode(&state))?;
            Ok(Committed {
                listener,
                ready: Message::Ready {
                    pid,
                    pid_start_time: state.pid_start_time,
                    created_at_ms: state.created_at_ms,
                },
            })
        };
        let committed = act().doing(format_args!("committing container {id}"))?;
        Ok(Self { id, committed })
    }

    /// The point of no return: once the directory has its name, the container exists.
    fn finish(self, dir: &OwnedFd) -> Result<Committed, Failure> {
        let id = &self.id;
        let act = || -> io::Result<()> {
            let parent = file::openat(dir.as_fd(), "..", libc::O_RDONLY | libc::O_DIRECTORY, 0)?;
            let creating = format!("{}{id}", records::CREATING);
            file::rename_new(parent.as_fd(), &creating, id)?;
            file::unlock(dir.as_fd())
        };
        act().doing(format_args!("committing container {id}"))?;
        Ok(self.committed)
    }
}
