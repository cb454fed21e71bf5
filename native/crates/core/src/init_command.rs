//! `shoal-core init`, which runs as PID 1 of a PID namespace. In a container, it reaps zombies and
//! forwards signals to the command. For a machine, it can also restart the command and keep the
//! namespace alive.

use shoal_protocol::describe;
use shoal_runtime::signals;
use shoal_runtime::sys::process;
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// The delay before an exited command is restarted.
const RESTART_PAUSE: std::time::Duration = std::time::Duration::from_millis(100);

/// Signals that cannot be caught, or that report a fault in this process itself.
const UNFORWARDED_SIGNALS: [i32; 9] = [
    libc::SIGKILL,
    libc::SIGSTOP,
    libc::SIGSEGV,
    libc::SIGBUS,
    libc::SIGFPE,
    libc::SIGILL,
    libc::SIGTRAP,
    libc::SIGABRT,
    libc::SIGSYS,
];

/// The command to run, and what to do when it exits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// Keep reaping zombies after the command has exited, until SIGTERM or SIGINT arrives.
    pub keep: bool,
    /// Restart the command when it exits, unless a signal requested the exit.
    pub restart: bool,
    pub command: Vec<String>,
}

/// Runs the command and returns the exit code for this process.
pub fn run(options: &Options) -> i32 {
    match supervise(options) {
        Ok(code) => code,
        Err(error) => {
            eprintln!(
                "shoal-core init: running {:?}: {}",
                options.command,
                describe(&error)
            );
            match error.kind() {
                std::io::ErrorKind::NotFound => 127,
                _ => 126,
            }
        }
    }
}

fn supervise(options: &Options) -> std::io::Result<i32> {
    let is_container = !options.keep && !options.restart;
    let machine_signals = [libc::SIGCHLD, libc::SIGTERM, libc::SIGINT];
    let container_signals: Vec<i32> = (1..=libc::SIGSYS)
        .filter(|signal| !UNFORWARDED_SIGNALS.contains(signal))
        .collect();
    let handled = if is_container {
        &container_signals
    } else {
        &machine_signals[..]
    };
    process::block_only(handled)?;
    let incoming_signals = process::signal_fd(handled)?;
    let mut child_state = ChildState::Running(spawn(options)?);
    let mut stopping = false;
    loop {
        process::readable(&incoming_signals, -1)?;
        while let Some(signal) = process::next_signal(incoming_signals.as_fd()) {
            if [libc::SIGCHLD, libc::SIGTTIN, libc::SIGTTOU].contains(&signal) {
                continue;
            }
            stopping = true;
            if let ChildState::Running(pid) = child_state {
                // Ignore errors: the command may have just exited.
                drop(process::signal(pid, signal));
            }
        }
        while let Ok((pid @ 1.., status)) = process::wait(-1, libc::WNOHANG) {
            if matches!(child_state, ChildState::Running(running) if running == pid) {
                child_state = ChildState::Exited(signals::decode_wait_status(status).0);
            }
        }
        if matches!(child_state, ChildState::Exited(_)) && options.restart && !stopping {
            std::thread::sleep(RESTART_PAUSE);
            child_state = ChildState::Running(spawn(options)?);
            continue;
        }
        if let ChildState::Exited(code) = child_state
            && (stopping || !options.keep)
        {
            if options.keep {
                kill_remaining_processes();
            }
            return Ok(code);
        }
    }
}

fn spawn(options: &Options) -> std::io::Result<i32> {
    let mut command = Command::new(&options.command[0]);
    command.args(&options.command[1..]);
    if !options.keep && !options.restart {
        // SAFETY: the closure only makes system calls, and this process is single-threaded.
        unsafe { command.pre_exec(move_to_foreground) };
    }
    // SAFETY: the closure only makes system calls, and this process is single-threaded.
    unsafe { command.pre_exec(process::reset_signals) };
    let child = command.spawn()?;
    Ok(i32::try_from(child.id()).unwrap_or(0))
}

/// Puts the command in its own foreground process group. Otherwise it would receive Ctrl-C twice:
/// from the terminal, and forwarded by init.
fn move_to_foreground() -> std::io::Result<()> {
    // SAFETY: no pointers are passed. SIGTTOU is blocked here, so `tcsetpgrp` does not stop this
    // background process. Without a terminal, it fails harmlessly.
    unsafe {
        libc::setpgid(0, 0);
        libc::tcsetpgrp(libc::STDIN_FILENO, libc::getpid());
    }
    Ok(())
}

enum ChildState {
    Running(i32),
    Exited(i32),
}

/// Kills and reaps all other processes in the PID namespace, if this process is PID 1.
fn kill_remaining_processes() {
    if std::process::id() != 1 {
        return;
    }
    // For PID 1, -1 addresses every other process in the namespace. There may be none.
    drop(process::signal(-1, libc::SIGKILL));
    while process::wait(-1, 0).is_ok() {}
}
