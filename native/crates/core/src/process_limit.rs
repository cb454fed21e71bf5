//! Explains why no process can be created. The kernel reports every such limit as EAGAIN.

use shoal_protocol::Failure;
use std::fs;
use std::path::{Path, PathBuf};

/// The mount points of the pids controller on cgroup v1 and v2.
const CGROUP_ROOTS: [&str; 2] = ["/sys/fs/cgroup/pids", "/sys/fs/cgroup"];
/// The processes of a failed attempt have exited by the time that the limits are read.
const SLACK: u64 = 4;

/// Rewrites the failure of a fork or a clone, and returns any other failure unchanged. `cgroup` is
/// the cgroup in which the process was to run.
pub fn explain(failure: Failure, cgroup: &str) -> Failure {
    let is_fork = ["cloning", "forking", "starting the zygote"]
        .iter()
        .any(|word| failure.operation.contains(word));
    if failure.errno != Some(libc::EAGAIN) || !is_fork {
        return failure;
    }
    let limit = exhausted_cgroup(Path::new(cgroup)).map_or_else(host_limits, |limit| limit.text);
    let message = format!(
        "no new process can be created, because {limit}; stop containers that have many processes (see `docker stats`), or raise the limit"
    );
    Failure { message, ..failure }
}

/// Returns whether the node has no free process IDs for a reason other than this container. The
/// container is the reason if it uses more than half of them.
pub fn is_node_exhausted(cgroup: &str) -> bool {
    let cgroup = Path::new(cgroup);
    let above = cgroup.parent().and_then(exhausted_cgroup);
    let Some(used) = above.map(|limit| limit.used).or_else(exhausted_host) else {
        return false;
    };
    let own = directories(cgroup).find_map(|directory| read(&directory.join("pids.current")));
    own.unwrap_or(0) * 2 <= used
}

struct ExhaustedLimit {
    used: u64,
    text: String,
}

/// Finds an exhausted limit among `cgroup`, the cgroup of this process, and their ancestors.
fn exhausted_cgroup(cgroup: &Path) -> Option<ExhaustedLimit> {
    let own = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let own = own.lines().filter_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        matches!(controllers, "" | "pids").then_some(Path::new(path))
    });
    let cgroups = own.chain([cgroup]).flat_map(Path::ancestors);
    cgroups.flat_map(directories).find_map(|directory| {
        let file = directory.join("pids.max");
        let (used, max) = (read(&directory.join("pids.current"))?, read(&file)?);
        let text = format!(
            "{used} process IDs are in use and {} allows {max}",
            file.display()
        );
        (used + SLACK >= max).then_some(ExhaustedLimit { used, text })
    })
}

/// Returns the places where a cgroup's directory can be.
fn directories(cgroup: &Path) -> impl Iterator<Item = PathBuf> {
    let relative = cgroup.strip_prefix("/").unwrap_or(cgroup);
    let roots = CGROUP_ROOTS.iter();
    roots.map(move |root| Path::new(root).join(relative))
}

/// Returns the number of the host's threads if it has reached the kernel's limit.
fn exhausted_host() -> Option<u64> {
    /// The kernel does not reuse the lowest process IDs.
    const RESERVED: u64 = 300;
    let load = fs::read_to_string("/proc/loadavg").ok()?;
    let used: u64 = load.split(['/', ' ']).nth(4)?.parse().ok()?;
    let max = sysctl("pid_max")?.min(sysctl("threads-max")?);
    (used + RESERVED + SLACK >= max).then_some(used)
}

fn sysctl(name: &str) -> Option<u64> {
    read(&Path::new("/proc/sys/kernel").join(name))
}

fn host_limits() -> String {
    let value = |name| sysctl(name).map_or_else(|| "unknown".into(), |value| value.to_string());
    format!(
        "a limit on process IDs is reached (kernel.pid_max is {}, kernel.threads-max is {}, and a cgroup's pids.max may be lower)",
        value("pid_max"),
        value("threads-max")
    )
}

fn read(path: &Path) -> Option<u64> {
    fs::read_to_string(path).ok()?.trim().parse().ok()
}
