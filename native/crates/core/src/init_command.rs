//! `shoal-core init`: the first process of a pid namespace. Of a container it reaps and hands every signal on; of a machine it also keeps the namespace alive.

use shoal_protocol::describe;
use shoal_runtime::signals;
use shoal_runtime::sys::process;
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// How long a command that ended stays down before it is started again.
const RESTART_PAUSE: std::time::Duration = std::time::Duration::from_millis(100);

/// Signals that are of this process itself, or that nobody can take.
const OWN_SIGNALS: [i32; 9] = [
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

/// The command to run, and whether to outlive it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// Stay, reaping, after the command has ended, until SIGTERM or SIGINT.
    pub keep: bool,
    /// Start the command again when it ends without having been asked to.
    pub restart: bool,
    pub command: Vec<String>,
}

/// Runs the command; gives the exit code of this process.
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
    let as_container = !options.keep && !options.restart;
    let machine = [libc::SIGCHLD, libc::SIGTERM, libc::SIGINT];
    let all: Vec<i32> = (1..=libc::SIGSYS)
        .filter(|signal| !OWN_SIGNALS.contains(signal))
        .collect();
    let handled = if as_container { &all } else { &machine[..] };
    process::block_only(handled)?;
    let arrived = process::signal_fd(handled)?;
    let mut watched = Watched::Running(spawn(options)?);
    let mut stopping = false;
    loop {
        process::readable(&arrived, -1)?;
        while let Some(signal) = process::next_signal(arrived.as_fd()) {
            if [libc::SIGCHLD, libc::SIGTTIN, libc::SIGTTOU].contains(&signal) {
                continue;
            }
            stopping = true;
            if let Watched::Running(pid) = watched {
                // It may have ended a moment ago.
                drop(process::signal(pid, signal));
            }
        }
        while let Ok((pid @ 1.., status)) = process::wait(-1, libc::WNOHANG) {
            if matches!(watched, Watched::Running(running) if running == pid) {
                watched = Watched::Ended(signals::exit_of(status).0);
            }
        }
        if matches!(watched, Watched::Ended(_)) && options.restart && !stopping {
            std::thread::sleep(RESTART_PAUSE);
            watched = Watched::Running(spawn(options)?);
            continue;
        }
        if let Watched::Ended(code) = watched
            && (stopping || !options.keep)
        {
            if options.keep {
                end_namespace();
            }
            return Ok(code);
        }
    }
}

fn spawn(options: &Options) -> std::io::Result<i32> {
    let mut command = Command::new(&options.command[0]);
    command.args(&options.command[1..]);
    if !options.keep && !options.restart {
        // SAFETY: the closure makes system calls only, and this process has one thread.
        unsafe { command.pre_exec(lead_terminal) };
    }
    // SAFETY: the closure makes system calls only, and this process has one thread.
    unsafe { command.pre_exec(process::reset_signals) };
    let child = command.spawn()?;
    Ok(i32::try_from(child.id()).unwrap_or(0))
}

/// The program gets the keys of the terminal, if there is one: otherwise it would hear an interrupt twice, by the terminal and by us.
fn lead_terminal() -> std::io::Result<()> {
    // SAFETY: no pointers. SIGTTOU is blocked here, so that the call does not stop a process in the background; without a terminal it fails.
    unsafe {
        libc::setpgid(0, 0);
        libc::tcsetpgrp(libc::STDIN_FILENO, libc::getpid());
    }
    Ok(())
}

enum Watched {
    Running(i32),
    Ended(i32),
}

/// Kills and reaps everything else in the pid namespace, if this process is the first of one.
fn end_namespace() {
    if std::process::id() != 1 {
        return;
    }
    // From pid 1, -1 means every other process of the namespace; there may be none.
    drop(process::signal(-1, libc::SIGKILL));
    while process::wait(-1, 0).is_ok() {}
}
