//! Controls CPU affinity, mainly to speed up container starts.
//!
//! A start involves several processes. Each one wakes or forks the next and then continues with its
//! own work. The kernel tends to run the new process on its parent's CPU, because it expects the
//! parent to wait. Some kernels even pack all tasks onto one CPU while the others are idle.
//!
//! The parent therefore moves the next process to another CPU for its wakeup. That process restores
//! its full affinity as soon as it runs, and the kernel then has no reason to migrate it. If the
//! CPUs have been busy recently, placement is left to the kernel, because a process moved to a busy
//! CPU waits for a full time slice.

use super::{check, file};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// The size of a CPU mask. It covers the largest kernel configuration, and the kernel ignores the
/// excess.
const MASK_BYTES: usize = 8192 / 8;

/// The affinity that this process started with. Forked children inherit this value.
static INITIAL_MASK: OnceLock<Mask> = OnceLock::new();

/// The file that reports CPU idle time (proc_uptime(5)). It stays open for the lifetime of the
/// process.
static UPTIME: OnceLock<Option<OwnedFd>> = OnceLock::new();
const UPTIME_PATH: &str = "/proc/uptime";
/// The file that reports the number of running tasks (proc_loadavg(5), fourth field).
const LOAD_PATH: &str = "/proc/loadavg";

/// The minimum interval between idle time samples. It is longer than most starts, so that one
/// start's load does not change the placement of the next. The kernel counts idle time in steps of
/// 10 ms.
const SAMPLE_INTERVAL_MS: u64 = 100;

/// The latest idle time sample, which forked children inherit. It holds the time of the sample (0
/// if there is none), the total idle time, and whether at least one CPU's worth of time was idle
/// since the previous sample.
struct IdleSample {
    at_ms: AtomicU64,
    idle_ms: AtomicU64,
    has_idle_cpu: AtomicBool,
}

static LAST_SAMPLE: IdleSample = IdleSample {
    at_ms: AtomicU64::new(0),
    idle_ms: AtomicU64::new(0),
    has_idle_cpu: AtomicBool::new(false),
};

#[derive(Clone)]
struct Mask([u8; MASK_BYTES]);

impl Mask {
    fn of(pid: i32) -> io::Result<Self> {
        let mut mask = Self([0; MASK_BYTES]);
        // SAFETY: the kernel writes at most `MASK_BYTES` bytes.
        check(unsafe {
            libc::syscall(
                libc::SYS_sched_getaffinity,
                pid,
                MASK_BYTES,
                mask.0.as_mut_ptr(),
            )
        })?;
        Ok(mask)
    }

    fn set(&self, pid: i32) -> io::Result<()> {
        // SAFETY: the kernel reads at most `MASK_BYTES` bytes.
        check(unsafe {
            libc::syscall(
                libc::SYS_sched_setaffinity,
                pid,
                MASK_BYTES,
                self.0.as_ptr(),
            )
        })
        .map(drop)
    }

    fn count(&self) -> u32 {
        self.0.iter().map(|byte| byte.count_ones()).sum()
    }

    fn without(mut self, cpu: usize) -> Option<Self> {
        *self.0.get_mut(cpu / 8)? &= !(1 << (cpu % 8));
        self.0.iter().any(|byte| *byte != 0).then_some(self)
    }

    fn only(&self, cpu: usize) -> Option<Self> {
        let mut single = Self([0; MASK_BYTES]);
        *single.0.get_mut(cpu / 8)? = self.0.get(cpu / 8)? & (1 << (cpu % 8));
        single.0.iter().any(|byte| *byte != 0).then_some(single)
    }
}

fn initial_mask() -> Option<&'static Mask> {
    if INITIAL_MASK.get().is_none()
        && let Ok(mask) = Mask::of(0)
    {
        // Only the first value is kept.
        drop(INITIAL_MASK.set(mask));
    }
    INITIAL_MASK.get()
}

/// Saves the current affinity, so that this process and its children can `restore` it. Call this
/// before any other process changes the affinity.
pub fn save_initial_mask() {
    initial_mask();
    sample_idle_time();
}

/// Returns whether a CPU has been idle recently. If there is no sample, checks instead whether
/// fewer tasks are running than there are CPUs, not counting `own_tasks`.
fn can_use_other_cpu(initial: &Mask, own_tasks: u32) -> bool {
    if LAST_SAMPLE.at_ms.load(Relaxed) == 0 {
        return has_fewer_tasks_than_cpus(initial, own_tasks);
    }
    sample_idle_time();
    LAST_SAMPLE.has_idle_cpu.load(Relaxed)
}

fn sample_idle_time() {
    let (now, last_sample_ms) = (now_ms(), LAST_SAMPLE.at_ms.load(Relaxed));
    if last_sample_ms != 0 && now.saturating_sub(last_sample_ms) < SAMPLE_INTERVAL_MS {
        return;
    }
    let open = || file::open(UPTIME_PATH, libc::O_RDONLY).ok();
    let mut text = [0u8; 64];
    let read = UPTIME
        .get_or_init(open)
        .as_ref()
        .and_then(|uptime| file::read_from_start(uptime.as_fd(), &mut text).ok());
    let Some(idle) = idle_ms(&text[..read.unwrap_or(0)]) else {
        return;
    };
    let before = LAST_SAMPLE.idle_ms.swap(idle, Relaxed);
    LAST_SAMPLE.at_ms.store(now, Relaxed);
    let has_idle_cpu =
        last_sample_ms != 0 && idle.saturating_sub(before) >= now.saturating_sub(last_sample_ms);
    LAST_SAMPLE.has_idle_cpu.store(has_idle_cpu, Relaxed);
}

/// Parses the idle time summed over all CPUs, which is the second field of /proc/uptime.
fn idle_ms(uptime: &[u8]) -> Option<u64> {
    let text = std::str::from_utf8(uptime)
        .ok()?
        .split_whitespace()
        .nth(1)?;
    let (seconds, hundredths) = text.split_once('.')?;
    let (seconds, hundredths): (u64, u64) = (seconds.parse().ok()?, hundredths.parse().ok()?);
    Some(seconds * 1000 + hundredths * 10)
}

/// Returns CLOCK_MONOTONIC in milliseconds. The result is never 0.
fn now_ms() -> u64 {
    // SAFETY: timespec is plain data for which all zeroes is valid.
    let mut now: libc::timespec = unsafe { std::mem::zeroed() };
    // SAFETY: the timespec outlives the call.
    unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC, &raw mut now) };
    let unsigned = |value: i64| u64::try_from(value).unwrap_or(0);
    (unsigned(now.tv_sec) * 1000 + unsigned(now.tv_nsec) / 1_000_000).max(1)
}

/// Returns whether fewer tasks are running than there are CPUs. The calling thread is counted, but
/// `own_tasks` other tasks are not.
fn has_fewer_tasks_than_cpus(initial: &Mask, own_tasks: u32) -> bool {
    let mut text = [0u8; 64];
    let read = file::open(LOAD_PATH, libc::O_RDONLY)
        .and_then(|load| file::read_from_start(load.as_fd(), &mut text));
    let running_tasks = running_tasks(&text[..read.unwrap_or(0)]);
    running_tasks.is_some_and(|running_tasks| running_tasks < initial.count() + own_tasks)
}

fn running_tasks(load: &[u8]) -> Option<u32> {
    let (running_tasks, _) = std::str::from_utf8(load)
        .ok()?
        .split(' ')
        .nth(3)?
        .split_once('/')?;
    running_tasks.parse().ok()
}

/// Restores the saved affinity, undoing any change by this or another process.
pub fn restore() {
    if let Some(mask) = INITIAL_MASK.get() {
        // The kernel ignores CPUs that have gone offline in the meantime.
        drop(mask.set(0));
    }
}

/// Restricts one of our sleeping processes to CPUs other than the current one, so that it wakes up
/// there. The process undoes this itself with `restore` or `reset`. Does nothing if no other CPU is
/// idle.
pub fn move_off_cpu(pid: i32) {
    exclude_current_cpu(pid, 0);
}

/// Like `move_off_cpu`, for a newly forked child that is waiting to run on this CPU.
pub fn move_child_off_cpu(pid: i32) {
    exclude_current_cpu(pid, 1);
}

fn exclude_current_cpu(pid: i32, own_tasks: u32) {
    if let (Some(initial), Some(cpu)) = (initial_mask(), current_cpu())
        && can_use_other_cpu(initial, own_tasks)
        && let Some(others) = initial.clone().without(cpu)
    {
        drop(others.set(pid));
    }
}

/// Pins this thread to its current CPU until `restore`, before it waits for a process to start.
/// Otherwise the kernel might wake it on that process's CPU, where it would have to wait until the
/// process blocks or exits. Does nothing if no other CPU is idle.
pub fn pin() {
    if let (Some(initial), Some(cpu)) = (initial_mask(), current_cpu())
        && can_use_other_cpu(initial, 0)
        && let Some(only) = initial.only(cpu)
    {
        drop(only.set(0));
    }
}

fn current_cpu() -> Option<usize> {
    // SAFETY: the call takes no arguments.
    usize::try_from(unsafe { libc::sched_getcpu() }).ok()
}

/// Allows this process to run on every CPU that its cgroups permit, regardless of the inherited
/// affinity. Errors are ignored.
pub fn reset() {
    drop(Mask([0xff; MASK_BYTES]).set(0));
}

/// Sets the CPU affinity of this process with sched_setaffinity(2).
pub fn set(cpus: &[usize]) -> io::Result<()> {
    let mut mask = Mask([0; MASK_BYTES]);
    for cpu in cpus {
        let byte = mask.0.get_mut(cpu / 8);
        *byte.ok_or_else(|| io::Error::from_raw_os_error(libc::EINVAL))? |= 1 << (cpu % 8);
    }
    mask.set(0)
}

#[cfg(test)]
mod tests;
