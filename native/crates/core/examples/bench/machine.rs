//! Describes the speed of the host, which affects all results: its CPU model, and the cost of a
//! system call and of a thread wakeup.
//!
//! A container start is a few hundred system calls in several processes that wake each other, so
//! these two costs matter more than the CPU model. With Meltdown and MDS mitigations, a system call
//! takes ten times as long. An idle virtual CPU has to be woken by the hypervisor, which can take
//! milliseconds.

use crate::report::quantile;
use crate::timing::micros;
use shoal_runtime::sys::affinity;
use std::fs;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::{Duration, Instant};

const CALLS: u32 = 100_000;
const WAKEUPS: usize = 60;
/// Long enough for a CPU to enter an idle state.
const PAUSE: Duration = Duration::from_millis(2);

/// Prints the host's CPU, kernel and load, and the binary under test.
pub fn print(core: &Path) {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let cpus = std::thread::available_parallelism().map_or(0, usize::from);
    let cpuinfo = read("/proc/cpuinfo");
    let model = cpuinfo
        .lines()
        .find_map(|line| line.strip_prefix("model name")?.split_once(": "))
        .map_or("unknown model", |(_, model)| model);
    println!(
        "{cpus} CPUs ({model}), Linux {}, load average {}, binary {} of {} kB; times in ms",
        read("/proc/sys/kernel/osrelease").trim(),
        load(),
        core.display(),
        fs::metadata(core).map_or(0, |data| data.len() / 1000)
    );
    let wakeups = if cpus > 1 {
        measure_wakeups()
    } else {
        Vec::new()
    };
    let format_quantile =
        |fraction| quantile(&wakeups, fraction).map_or("-".to_owned(), |us| format!("{us:.0}"));
    println!(
        "a system call takes {:.2} us; a round trip to a thread on an idle CPU takes {} us (median), {} us (p95)",
        measure_syscall(),
        format_quantile(0.5),
        format_quantile(0.95)
    );
}

/// The load averages of the last 1, 5 and 15 minutes.
pub fn load() -> String {
    let text = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    text.split(' ').take(3).collect::<Vec<_>>().join(" ")
}

/// Measures the duration of a trivial system call, in microseconds.
fn measure_syscall() -> f64 {
    let began = Instant::now();
    for _ in 0..CALLS {
        // SAFETY: no arguments, and it cannot fail.
        unsafe { libc::syscall(libc::SYS_getppid) };
    }
    micros(began.elapsed()) / f64::from(CALLS)
}

/// Measures one-byte round trips between threads on CPUs 0 and 1 after a pause, in microseconds.
/// Returns an empty list if the measurement fails.
fn measure_wakeups() -> Vec<f64> {
    let Ok((mut client, mut server)) = UnixStream::pair() else {
        return Vec::new();
    };
    std::thread::scope(|scope| {
        scope.spawn(move || {
            if affinity::set(&[1]).is_err() {
                return;
            }
            let mut byte = [0];
            while server.read_exact(&mut byte).is_ok() && server.write_all(&byte).is_ok() {}
        });
        let client_thread = scope.spawn(move || {
            let mut byte = [0];
            let mut wake = || {
                std::thread::sleep(PAUSE);
                let began = Instant::now();
                client.write_all(&byte)?;
                client.read_exact(&mut byte)?;
                std::io::Result::Ok(micros(began.elapsed()))
            };
            affinity::set(&[0]).ok()?;
            (0..WAKEUPS)
                .map(|_| wake().ok())
                .collect::<Option<Vec<_>>>()
        });
        client_thread.join().ok().flatten().unwrap_or_default()
    })
}
