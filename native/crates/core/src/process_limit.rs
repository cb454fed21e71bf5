//! Explains why no process can be created. The kernel reports every such limit as EAGAIN.

use shoal_protocol::Failure;
use std::fs;
use std::path::{Path, PathBuf};

/// The mount points of the pids controller on cgroup v1 and v2.
const CGROUP_ROOTS: [&str; 2] = ["/sys/fs/cgroup/pids", "/sys/fs/cgroup"];

/// Rewrites the failure of a fork or a clone, and returns any other failure unchanged. `cgroup` is
/// the cgroup in which the process was to run.
pub fn explain(failure: Failure, cgroup: &str) -> Failure {
    let is_fork = ["cloning", "forking", "starting the zygote"]
        .iter()
        .any(|word| failure.operation.contains(word));
    if failure.errno != Some(libc::EAGAIN) || !is_fork {
        return failure;
    }
    let own = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let own = own.lines().filter_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        matches!(controllers, "" | "pids").then_some(path)
    });
    let cgroups: Vec<&str> = own.chain([cgroup]).collect();
    let limit = cgroup_limit(&CGROUP_ROOTS.map(Path::new), &cgroups).unwrap_or_else(host_limits);
    let message = format!(
        "no new process can be created, because {limit}; stop containers that have many processes (see `docker stats`), or raise the limit"
    );
    Failure { message, ..failure }
}

/// Describes the cgroup, among these and their ancestors, whose limit is exhausted.
fn cgroup_limit(roots: &[&Path], cgroups: &[&str]) -> Option<String> {
    /// The processes of the failed attempt have exited in the meantime.
    const SLACK: u64 = 4;
    let mut directories: Vec<PathBuf> = Vec::new();
    for root in roots {
        for ancestor in cgroups.iter().flat_map(|path| Path::new(path).ancestors()) {
            directories.push(root.join(ancestor.strip_prefix("/").unwrap_or(ancestor)));
        }
    }
    directories.iter().find_map(|directory| {
        let file = directory.join("pids.max");
        let (used, max) = (read(&directory.join("pids.current"))?, read(&file)?);
        (used + SLACK >= max).then(|| {
            format!(
                "{used} process IDs are in use and {} allows {max}",
                file.display()
            )
        })
    })
}

fn host_limits() -> String {
    let sysctl = |name| {
        read(&Path::new("/proc/sys/kernel").join(name))
            .map_or_else(|| "unknown".into(), |value| value.to_string())
    };
    format!(
        "a limit on process IDs is reached (kernel.pid_max is {}, kernel.threads-max is {}, and a cgroup's pids.max may be lower)",
        sysctl("pid_max"),
        sysctl("threads-max")
    )
}

fn read(path: &Path) -> Option<u64> {
    fs::read_to_string(path).ok()?.trim().parse().ok()
}
