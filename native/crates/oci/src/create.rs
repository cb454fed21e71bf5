//! Creates a container from a bundle. On success, there is a state record and a waiting init
//! process. On failure, everything is rolled back.

use crate::args::ParsedArgs;
use crate::bundle::Bundle;
use crate::context::{Context, absolute};
use crate::error::CliError;
use crate::foreground::write_pid_file;
use crate::resctrl::Assignment;
use crate::store::{ContainerDir, ProcessIdentity, Record, START_SOCKET, check_id};
use shoal_logs::record::Timestamp;
use shoal_protocol::WithContext;
use shoal_protocol::oci::{Process, Seccomp, Status};
use shoal_runtime::cgroup::detect::Layout;
use shoal_runtime::cgroup::{self, Access, Driver, Existing};
use shoal_runtime::create::{self, CreatedInit, Options, StartGate};
use shoal_runtime::plan::{self, Input, Plan, RootSource};
use shoal_runtime::streams::Stdio;
use shoal_runtime::sys::{process, socket};
use shoal_runtime::systemd::{self, Scope};
use shoal_seccomp::{Program, compile};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

/// The parsed flags of `create` and `run`.
pub struct Request {
    pub id: String,
    pub bundle: Option<String>,
    pub config: Option<String>,
    pub outputs: Outputs,
    pub preserve_fds: u32,
    pub no_pivot: bool,
    pub no_new_keyring: bool,
    /// Whether the container outlives this command, as with `create` or `run --detach`.
    pub detach: bool,
    /// Whether init waits for the `start` command.
    pub waits_for_start: bool,
}

impl Request {
    /// Parses the flags. Relative paths are resolved against the current working directory.
    pub fn read(parsed: &ParsedArgs, waits_for_start: bool) -> Result<Self, CliError> {
        Ok(Self {
            id: parsed.operands[0].clone(),
            bundle: parsed.text("bundle").map(str::to_owned),
            config: parsed.text("config").map(str::to_owned),
            outputs: Outputs::read(parsed)?,
            preserve_fds: parsed.number("preserve-fds")?.unwrap_or(0),
            no_pivot: parsed.is_enabled("no-pivot"),
            no_new_keyring: parsed.is_enabled("no-new-keyring"),
            detach: waits_for_start || parsed.is_enabled("detach"),
            waits_for_start,
        })
    }
}

/// A newly created container, whose lock is still held.
pub struct NewContainer {
    pub state_dir: ContainerDir,
    pub record: Record,
    pub init: CreatedInit,
    /// The socket that receives the terminal master when running in the foreground.
    pub console: Option<OwnedFd>,
    /// The seccomp configuration, if the filter sends notifications to an agent.
    pub notify_config: Option<Seccomp>,
}

/// Creates the container, and rolls back all changes on failure.
pub fn create_container(
    context: &Context<'_>,
    request: &Request,
) -> Result<NewContainer, CliError> {
    let mut bundle = Bundle::read(request.bundle.as_deref(), request.config.as_deref())?;
    let process = &mut bundle.spec.process;
    check_process(process)?;
    let outputs = &request.outputs;
    outputs.check_terminal(process.terminal, request.detach)?;
    let preserve_fds = context.pass_descriptors(request.preserve_fds, &mut process.env)?;
    check_id(&request.id)?;
    let linux = &bundle.spec.linux;
    let cgroup_path = cgroup::paths::resolve(&linux.cgroups_path, context.systemd, &request.id)?;
    let seccomp = linux.seccomp.as_ref().map(compile).transpose()?;
    let access = if linux.cgroups_path.is_empty() && context.rootless {
        Access::Optional
    } else {
        Access::Required
    };
    let layout = context.layout()?;
    let scope = context.scope(&cgroup_path);
    let driver: Box<dyn Driver> = match scope {
        _ if context.cgroups_disabled => Box::new(cgroup::Disabled),
        Some(_) => cgroup::runc_compatible_driver(&layout, Existing::Join),
        None => cgroup::runc_compatible_driver(&layout, Existing::Keep),
    };
    let mut plan = Plan::new(Input {
        container_id: request.id.clone(),
        spec: std::mem::take(&mut bundle.spec),
        root: RootSource::Directory(bundle.rootfs.clone()),
        cgroup: cgroup_path,
    })?;
    plan.keep_groups = plan::keeps_groups(&plan.spec);
    let resctrl = context.resctrl(&request.id, plan.spec.linux.intel_rdt.as_ref())?;
    for warning in plan.warnings() {
        context.log.warning(&warning);
    }
    // Hooks and relative paths in the configuration use the bundle as their working directory.
    rustix::process::chdir(&bundle.path)
        .context(format_args!("entering bundle {}", bundle.path))?;

    let state_dir = context.root.reserve(&request.id)?;
    let mut creation = Creation {
        request,
        plan: &plan,
        state_dir,
        driver,
        access,
        scope,
        resctrl,
        init: None,
    };
    match creation.build(context, &layout, &bundle, preserve_fds, seccomp.as_ref()) {
        Ok((record, init, console)) => Ok(NewContainer {
            state_dir: creation.state_dir,
            record,
            init,
            console,
            notify_config: seccomp
                .as_ref()
                .filter(|filter| filter.notifies())
                .and_then(|_| plan.spec.linux.seccomp.clone()),
        }),
        Err(err) => {
            creation.roll_back(context);
            Err(err)
        }
    }
}

/// The state of a container creation in progress.
struct Creation<'a> {
    request: &'a Request,
    plan: &'a Plan,
    state_dir: ContainerDir,
    driver: Box<dyn Driver>,
    access: Access,
    scope: Option<Scope>,
    resctrl: Option<Assignment>,
    init: Option<i32>,
}

impl Creation<'_> {
    fn build(
        &mut self,
        context: &Context<'_>,
        layout: &Layout,
        bundle: &Bundle,
        preserve_fds: u32,
        seccomp: Option<&Program>,
    ) -> Result<(Record, CreatedInit, Option<OwnedFd>), CliError> {
        let (request, spec) = (self.request, &self.plan.spec);
        let mut record = Record {
            oci_version: spec.oci_version.clone(),
            id: request.id.clone(),
            bundle: bundle.path.clone(),
            rootfs: bundle.rootfs.display().to_string(),
            created: Timestamp::now().rfc3339(),
            annotations: spec.annotations.clone(),
            init: None,
            creator: ProcessIdentity::for_pid(i32::try_from(std::process::id()).unwrap_or(0))?,
            boot_id: self.state_dir.boot_id()?,
            cgroup: if context.cgroups_disabled {
                String::new()
            } else {
                self.plan.cgroup.clone()
            },
            scope: self.scope.is_some(),
            groups: layout.clone(),
            filtered: seccomp.is_some(),
            own_pid_namespace: self.plan.creates(libc::CLONE_NEWPID),
            resctrl: self.resctrl.clone(),
            poststart: spec.hooks.poststart.clone(),
            poststop: spec.hooks.poststop.clone(),
        };
        self.state_dir.write(&record)?;
        let (stdio, console) = request.outputs.stdio(spec.process.terminal)?;
        let start_gate = if request.waits_for_start {
            StartGate::Socket {
                dir: self.state_dir.dir(),
                name: START_SOCKET,
            }
        } else {
            StartGate::Channel
        };
        let properties = |_| systemd::initial(layout, &self.plan.cgroup, &spec.linux.resources);
        let scope = self.scope.as_ref();
        let scope = scope.zip(scope.map(properties).transpose()?);
        let log = context.log;
        log.debug(|| format!("nsexec container setup: cloning init of {}", record.id));
        if let Some(filter) = seccomp {
            log.debug(|| format!("seccomp filter flags: {}", filter.flags));
        }
        let init = create::create(
            self.plan,
            &Options {
                driver: self.driver.as_ref(),
                access: self.access,
                stdio,
                preserve_fds,
                start_gate,
                state: Some(record.state(Status::Creating)),
                seccomp,
                held: &[],
                no_pivot: request.no_pivot,
                no_new_keyring: request.no_new_keyring,
                scope,
                on_init_mounting: &|pid| {
                    if let Some(resctrl) = &self.resctrl {
                        resctrl.enter(pid)?;
                    }
                    self.state_dir.write_for_exec(spec, seccomp)
                },
                root: None,
                network: None,
            },
        )?;
        self.init = Some(init.pid);
        log.debug(|| {
            format!(
                "child process in init(): process {} has set up its root filesystem",
                init.pid
            )
        });
        record.init = Some(ProcessIdentity::for_pid(init.pid)?);
        self.state_dir.write(&record)?;
        request
            .outputs
            .publish_process(init.pid, init.pidfd.as_fd())?;
        Ok((record, init, console))
    }

    /// Rolls back everything created so far. Rollback failures are logged as warnings.
    fn roll_back(self, context: &Context<'_>) {
        let mut results = Vec::new();
        if let Some(pid) = self.init {
            // The child has not been reaped yet, so its PID cannot have been reused.
            process::kill_and_reap(pid);
            // Remove the cgroup only if this creation got far enough to own it.
            results.push(self.driver.remove(&self.plan.cgroup));
            results.extend(self.scope.as_ref().map(Scope::stop));
        }
        results.extend(self.resctrl.as_ref().map(Assignment::remove));
        results.push(self.state_dir.remove());
        for failure in results.into_iter().filter_map(Result::err) {
            context.log.warning(&failure.to_string());
        }
    }
}

/// Validates a process configuration up front, as runc, crun and the OCI specification require.
pub fn check_process(process: &Process) -> Result<(), CliError> {
    if process.cwd.is_empty() {
        return Err(
            "reading process.cwd: Cwd property must not be empty; specify an absolute path".into(),
        );
    }
    if process.args.is_empty() {
        return Err(
            "reading process.args: args must not be empty; specify the command to run".into(),
        );
    }
    Ok(())
}

/// The destinations that the caller specified for a new process's terminal, pidfd and PID.
pub struct Outputs {
    console_socket: Option<PathBuf>,
    pidfd_socket: Option<PathBuf>,
    pid_file: Option<PathBuf>,
}

impl Outputs {
    pub fn read(parsed: &ParsedArgs) -> Result<Self, CliError> {
        let path = |long: &str| parsed.non_empty(long).map(absolute).transpose();
        Ok(Self {
            console_socket: path("console-socket")?,
            pidfd_socket: path("pidfd-socket")?,
            pid_file: path("pid-file")?,
        })
    }

    /// Rejects a detached terminal without a console socket, and a console socket that would not be
    /// used. The messages match runc's.
    pub fn check_terminal(&self, terminal: bool, detach: bool) -> Result<(), CliError> {
        match (detach && terminal, &self.console_socket) {
        (true, None) => Err("cannot allocate tty if runc will detach without setting console socket; specify one with --console-socket".into()),
        (false, Some(path)) => Err(format!(
            "cannot use console socket if runc will not detach or allocate tty; remove --console-socket {}",
            path.display()
        ).into()),
        _ => Ok(()),
    }
    }

    /// Returns the stdio configuration and, for a foreground terminal, the socket that will receive
    /// the terminal master.
    pub fn stdio(&self, terminal: bool) -> Result<(Stdio, Option<OwnedFd>), CliError> {
        if !terminal {
            return Ok((Stdio::Inherit, None));
        }
        if let Some(path) = &self.console_socket {
            let console_socket = connect("--console-socket", path)?;
            return Ok((Stdio::Terminal { console_socket }, None));
        }
        let (receiver, console_socket) =
            socket::pair().context("creating a socket for the terminal")?;
        Ok((Stdio::Terminal { console_socket }, Some(receiver)))
    }

    /// Sends the pidfd of the new process and writes its PID file, if the caller requested them.
    pub fn publish_process(&self, pid: i32, pidfd: BorrowedFd<'_>) -> Result<(), CliError> {
        if let Some(path) = &self.pidfd_socket {
            let socket = connect("--pidfd-socket", path)?;
            let sent = socket::send_with_fds(socket.as_fd(), b"pidfd", &[pidfd]);
            sent.context(format_args!("sending to --pidfd-socket {}", path.display()))?;
        }
        if let Some(path) = &self.pid_file {
            write_pid_file(path, pid)?;
        }
        Ok(())
    }
}

fn connect(flag: &str, path: &Path) -> Result<OwnedFd, CliError> {
    let connected = UnixStream::connect(path).map(OwnedFd::from);
    Ok(connected.context(format_args!("connecting to {flag} {}", path.display()))?)
}
