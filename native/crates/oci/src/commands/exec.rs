//! The `exec` command: starts an additional process in a container.

use crate::args::ParsedArgs;
use crate::bundle;
use crate::cloned_binary;
use crate::container::Container;
use crate::context::Context;
use crate::create::{Outputs, check_process};
use crate::error::CliError;
use crate::foreground::ForegroundWait;
use crate::terminal::Terminal;
use shoal_protocol::Failure;
use shoal_protocol::oci::{self, Process, Spec, Status};
use shoal_runtime::cgroup::{Disabled, SubCgroup};
use shoal_runtime::exec::{self, ExecOptions};
use shoal_runtime::sys::process;
use shoal_runtime::{caps, plan, scheduling, user};
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

/// The exit code that runc uses when the process cannot be started.
const EXIT_FAILED: u8 = 255;

pub fn run(context: &Context<'_>, parsed: &ParsedArgs) -> Result<u8, CliError> {
    cloned_binary::ensure(context)?;
    exec(context, parsed).map_err(|err| CliError {
        message: format!("exec failed: {}", err.message),
        exit_code: EXIT_FAILED,
        unprefixed: false,
    })
}

fn exec(context: &Context<'_>, parsed: &ParsedArgs) -> Result<u8, CliError> {
    let log = context.log;
    let detach = parsed.is_enabled("detach");
    let outputs = Outputs::read(parsed)?;
    let container = Container::find(context, &parsed.operands[0])?;
    let (init, pidfd) = container
        .open_init_pidfd()
        .map_err(|_| CliError::new("cannot exec in a stopped container"))?;
    if !parsed.is_enabled("ignore-paused") && container.is_frozen() {
        return Err("cannot exec in a paused container (use --ignore-paused to override)".into());
    }
    let (spec, seccomp) = container
        .state_dir
        .read_for_exec(container.record.filtered)?;
    let mut process_spec = match parsed.non_empty("process") {
        Some(file) => {
            oci::parse::<Process>("--process", &bundle::read_file_or_pipe(Path::new(file))?)?
        }
        None => from_flags(parsed, &spec, || exec::open_root(init.pid))?,
    };
    for warning in caps::warnings(&process_spec.capabilities) {
        log.warning(&warning);
    }
    check_process(&process_spec)?;
    outputs.check_terminal(process_spec.terminal, detach)?;
    let extra_fds = parsed.number("preserve-fds")?.unwrap_or(0);
    let preserve_fds = context.pass_descriptors(extra_fds, &mut process_spec.env)?;
    let sub_cgroups = parsed
        .all("cgroup")
        .map(SubCgroup::parse)
        .collect::<Result<Vec<_>, _>>()?;
    let (driver, cgroup) = container.cgroup_location().unwrap_or((&Disabled, ""));
    log.debug(|| format!("nsexec container setup: entering {}", container.record.id));
    if let Some(affinity) = &process_spec.exec_cpu_affinity {
        let mask = scheduling::cpu_mask("initial", &affinity.initial)?;
        log.debug(|| format!("nsexec container setup: affinity: {mask}"));
    }
    let (stdio, console) = outputs.stdio(process_spec.terminal)?;
    let foreground = (!detach).then(ForegroundWait::begin).transpose()?;
    if let Some(resctrl) = &container.record.resctrl {
        // Join the resctrl group so that the child process inherits it.
        resctrl.join(i32::try_from(std::process::id()).unwrap_or(0))?;
    }
    let child = exec::exec(&ExecOptions {
        pid: init.pid,
        pidfd: pidfd.as_fd(),
        spec: &spec,
        process: &process_spec,
        driver,
        cgroup,
        sub_cgroups: &sub_cgroups,
        stdio: &stdio,
        preserve_fds,
        seccomp: seccomp.as_ref(),
        container_id: &container.record.id,
        state: Some(&container.record.state(Status::Running)),
        no_new_keyring: false,
        keep_groups: plan::keeps_groups(&spec),
        has_reaper: false,
    })
    .map_err(super::start::to_start_error)?;
    log.debug(|| {
        format!(
            "child process in init(): process {} is in the container",
            child.pid
        )
    });
    log.debug(|| {
        format!(
            "setns_init: about to exec {:?} as process {}",
            process_spec.args, child.pid
        )
    });
    // Close our copy of the socket's other end. Otherwise the reader would never see EOF.
    drop(stdio);
    let finish = || -> Result<u8, CliError> {
        outputs.publish_process(child.pid, child.pidfd.as_fd())?;
        let Some(foreground) = &foreground else {
            return Ok(0);
        };
        let mut terminal = console
            .map(|console| Terminal::receive(console.as_fd()))
            .transpose()?;
        Ok(foreground.wait(child.pid, child.pidfd.as_fd(), terminal.as_mut())?)
    };
    finish().inspect_err(|_| {
        // Kill the process, since the command has failed. Ignore errors, because it may have exited
        // already.
        drop(process::signal_pidfd(child.pidfd.as_fd(), libc::SIGKILL));
    })
}

/// Returns the container's process configuration with the flags applied. `root` is called only if a
/// user or group name must be looked up.
fn from_flags(
    parsed: &ParsedArgs,
    spec: &Spec,
    root: impl Fn() -> Result<OwnedFd, Failure>,
) -> Result<Process, CliError> {
    let mut process = spec.process.clone();
    if parsed.operands.len() < 2 {
        return Err("exec args cannot be empty".into());
    }
    process.args = parsed.operands[1..].to_vec();
    process.terminal = parsed.is_enabled("tty");
    for (flag, field) in [
        ("cwd", &mut process.cwd),
        ("apparmor", &mut process.apparmor_profile),
        ("process-label", &mut process.selinux_label),
    ] {
        if let Some(value) = parsed.non_empty(flag) {
            value.clone_into(field);
        }
    }
    process.env.extend(parsed.all("env").map(str::to_owned));
    if let Some(set) = parsed.text("no-new-privs") {
        process.no_new_privileges = set == "true";
    }
    let sets = &mut process.capabilities;
    for name in parsed.all("cap") {
        for set in [&mut sets.bounding, &mut sets.effective, &mut sets.permitted] {
            set.push(name.to_owned());
        }
        // Ambient capabilities must be inheritable, and --cap does not add to the inheritable set.
        if !sets.inheritable.is_empty() {
            sets.ambient.push(name.to_owned());
        }
    }
    if let Some(user) = parsed.non_empty("user") {
        let ids = user::ids(user);
        if let Ok((uid, gid)) = ids {
            process.user.uid = uid;
            if let Some(gid) = gid {
                process.user.gid = gid;
            }
        } else {
            // Reject `:GROUP` without a user. It must not default to root.
            if user.starts_with(':') {
                ids?;
            }
            let found = user::look_up(root()?.as_fd(), user)?;
            (process.user.uid, process.user.gid) = (found.uid, found.gid);
            process.user.additional_gids = found.additional_gids;
        }
    }
    for gid in parsed.all("additional-gids") {
        for item in gid.split(',') {
            process.user.additional_gids.push(parse_gid(item)?);
        }
    }
    Ok(process)
}

/// Parses a single group ID, with the same rules as for a user ID.
fn parse_gid(text: &str) -> Result<u32, CliError> {
    user::ids(text)
        .ok()
        .filter(|_| !text.contains(':'))
        .map(|(gid, _)| gid)
        .ok_or_else(|| {
            CliError::new(format!(
                "invalid value {text:?} for --additional-gids: expected a number from 0 to {}",
                user::ID_MAX
            ))
        })
}

#[cfg(test)]
mod tests;
