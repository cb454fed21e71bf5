//! Runs a command and measures its wall time and CPU time.

use std::ffi::CString;
use std::io;
use std::time::{Duration, Instant};

/// The duration of a command, or of a sequence of commands.
#[derive(Debug, Clone, Copy, Default)]
pub struct Timing {
    pub wall_us: f64,
    /// The user and system time of the process and of the children that it waited for.
    pub cpu_us: f64,
}

impl Timing {
    /// Returns the sum of both timings.
    pub fn and(self, next: Self) -> Self {
        Self {
            wall_us: self.wall_us + next.wall_us,
            cpu_us: self.cpu_us + next.cpu_us,
        }
    }
}

/// Runs a command from PATH with its standard streams on /dev/null. Fails if the exit code is not 0.
pub fn command(command_line: &[&str]) -> Result<Timing, String> {
    let failed = |reason: String| format!("{}: {reason}", command_line.join(" "));
    let args: Vec<CString> = command_line
        .iter()
        .map(|argument| {
            CString::new(*argument).map_err(|_| failed("an argument contains a NUL byte".into()))
        })
        .collect::<Result<_, _>>()?;
    let began = Instant::now();
    let pid = spawn(&args).map_err(|error| failed(error.to_string()))?;
    let (status, cpu_us) = wait(pid).map_err(|error| failed(error.to_string()))?;
    let wall_us = micros(began.elapsed());
    if libc::WIFEXITED(status) && libc::WEXITSTATUS(status) == 0 {
        return Ok(Timing { wall_us, cpu_us });
    }
    Err(failed(describe_failure(command_line, status)))
}

/// Runs a failed command again to capture its stderr, and returns an error message.
fn describe_failure(command_line: &[&str], status: i32) -> String {
    let rerun = std::process::Command::new(command_line[0])
        .args(&command_line[1..])
        .stdin(std::process::Stdio::null())
        .stdout(std::process::Stdio::null())
        .output();
    let error_output = rerun.map_or_else(
        |error| error.to_string(),
        |output| String::from_utf8_lossy(&output.stderr).trim().to_owned(),
    );
    format!("exited with status {status:#x}; stderr of a second run: {error_output}")
}

fn spawn(args: &[CString]) -> io::Result<i32> {
    unsafe extern "C" {
        static environ: *const *mut libc::c_char;
    }
    let mut pointers: Vec<*mut libc::c_char> =
        args.iter().map(|arg| arg.as_ptr().cast_mut()).collect();
    pointers.push(std::ptr::null_mut());
    let mut pid = 0;
    // SAFETY: plain data, initialised by posix_spawn_file_actions_init right below.
    let mut actions: libc::posix_spawn_file_actions_t = unsafe { std::mem::zeroed() };
    // SAFETY: `actions` is initialized before use and destroyed afterwards. The path, arguments and
    // environment are NUL-terminated and outlive the call. The benchmark is single-threaded here,
    // so the environment cannot change concurrently.
    let error = unsafe {
        libc::posix_spawn_file_actions_init(&raw mut actions);
        for number in 0..3 {
            libc::posix_spawn_file_actions_addopen(
                &raw mut actions,
                number,
                c"/dev/null".as_ptr(),
                libc::O_RDWR,
                0,
            );
        }
        let error = libc::posix_spawnp(
            &raw mut pid,
            pointers[0],
            &raw const actions,
            std::ptr::null(),
            pointers.as_ptr(),
            environ,
        );
        libc::posix_spawn_file_actions_destroy(&raw mut actions);
        error
    };
    if error == 0 {
        Ok(pid)
    } else {
        Err(io::Error::from_raw_os_error(error))
    }
}

fn wait(pid: i32) -> io::Result<(i32, f64)> {
    let mut status = 0;
    // SAFETY: rusage is plain data.
    let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
    loop {
        // SAFETY: both output pointers refer to local variables.
        if unsafe { libc::wait4(pid, &raw mut status, 0, &raw mut usage) } == pid {
            break;
        }
        let error = io::Error::last_os_error();
        if error.kind() != io::ErrorKind::Interrupted {
            return Err(error);
        }
    }
    let to_micros = |time: libc::timeval| time.tv_sec as f64 * 1e6 + time.tv_usec as f64;
    Ok((
        status,
        to_micros(usage.ru_utime) + to_micros(usage.ru_stime),
    ))
}

/// Waits for a process to exit, without timing it, and returns its status. Returns `None` if the
/// process is not a child or has already been reaped.
pub fn reap(pid: i32) -> Option<i32> {
    wait(pid).ok().map(|(status, _)| status)
}

/// Converts a duration to microseconds.
pub fn micros(time: Duration) -> f64 {
    time.as_secs_f64() * 1e6
}
