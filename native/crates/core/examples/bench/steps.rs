//! Measures the kernel baseline of a cold start: a single process makes only the required system
//! calls, sequentially, without parsing a spec, writing state or sending messages. The result shows
//! how fast the host is during this run.

use crate::timing::{self, micros};
use shoal_runtime::sys::{FsContext, Kernel, MountAttr, Syscall, file, process};
use std::ffi::CString;
use std::fs;
use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd};
use std::path::{Path, PathBuf};
use std::time::Instant;

const CGROUP_ROOT: &str = "/sys/fs/cgroup";
/// The v1 controllers in which the core creates cgroups for a container.
const CONTROLLERS: [&str; 7] = [
    "blkio", "cpu", "cpuacct", "devices", "freezer", "memory", "pids",
];
const DEVICES: [&str; 10] = [
    "c *:* m",
    "b *:* m",
    "c 1:3 rwm",
    "c 1:5 rwm",
    "c 1:7 rwm",
    "c 1:8 rwm",
    "c 1:9 rwm",
    "c 5:0 rwm",
    "c 5:2 rwm",
    "c 136:* rwm",
];
const NODES: [(&str, u32, u32); 6] = [
    ("null", 1, 3),
    ("zero", 1, 5),
    ("full", 1, 7),
    ("random", 1, 8),
    ("urandom", 1, 9),
    ("tty", 5, 0),
];
const MASKED: [&str; 4] = ["proc/acpi", "proc/keys", "proc/kcore", "sys/firmware"];
const READONLY: [&str; 5] = [
    "proc/bus",
    "proc/fs",
    "proc/irq",
    "proc/sys",
    "proc/sysrq-trigger",
];
const NAMESPACES: i32 = libc::CLONE_NEWNS
    | libc::CLONE_NEWPID
    | libc::CLONE_NEWNET
    | libc::CLONE_NEWUTS
    | libc::CLONE_NEWIPC;

/// Starts `/bin/true` from `layer` in a minimal container under `dir`. Returns the microseconds
/// until the exec.
pub fn start(dir: &Path, layer: &Path) -> Result<f64, String> {
    let work_dir = dir.join("steps");
    let cgroups = cgroup_paths();
    let outcome = time_start(&work_dir, layer, &cgroups);
    for cgroup_dir in &cgroups {
        drop(fs::remove_dir(cgroup_dir));
    }
    drop(fs::remove_dir_all(&work_dir));
    outcome.map_err(|error| format!("kernel baseline start: {error}"))
}

/// Returns the path of the benchmark's cgroup in each hierarchy. Several controllers may share a
/// hierarchy.
fn cgroup_paths() -> Vec<PathBuf> {
    let mut hierarchies: Vec<PathBuf> = CONTROLLERS
        .iter()
        .filter_map(|name| fs::canonicalize(Path::new(CGROUP_ROOT).join(name)).ok())
        .collect();
    hierarchies.sort();
    hierarchies.dedup();
    let name = format!("shoal-bench-steps-{}", std::process::id());
    hierarchies.iter().map(|path| path.join(&name)).collect()
}

fn time_start(work_dir: &Path, layer: &Path, cgroups: &[PathBuf]) -> io::Result<f64> {
    let (mut exec_reader, exec_writer) = io::pipe()?;
    let began = Instant::now();
    for name in ["", "upper", "work", "root"] {
        fs::create_dir(work_dir.join(name))?;
    }
    for cgroup_dir in cgroups {
        fs::create_dir(cgroup_dir)?;
        if cgroup_dir.join("devices.deny").exists() {
            fs::write(cgroup_dir.join("devices.deny"), "a")?;
            for rule in DEVICES {
                fs::write(cgroup_dir.join("devices.allow"), rule)?;
            }
        }
    }
    let clone_options = process::Clone {
        namespaces: NAMESPACES,
        cgroup: None,
        sibling: false,
    };
    let process::Side::Parent(pid) = process::clone(&clone_options)? else {
        let Err(error) = set_up_and_exec(work_dir, layer, cgroups);
        eprintln!("bench: kernel baseline start: {error}");
        process::exit_now(1);
    };
    drop(exec_writer);
    // The pipe closes when the child calls exec.
    exec_reader.read_to_end(&mut Vec::new())?;
    let elapsed_us = micros(began.elapsed());
    match timing::reap(pid) {
        Some(0) => Ok(elapsed_us),
        _ => Err(io::Error::other("the child process failed")),
    }
}

fn set_up_and_exec(
    work_dir: &Path,
    layer: &Path,
    cgroups: &[PathBuf],
) -> io::Result<std::convert::Infallible> {
    for cgroup_dir in cgroups {
        fs::write(cgroup_dir.join("cgroup.procs"), "0")?;
    }
    process::unshare(libc::CLONE_NEWCGROUP)?;
    process::loopback_up()?;
    Kernel.mount("", "/", "", libc::MS_PRIVATE | libc::MS_REC, "")?;
    let (path, layer) = (work_dir.display(), layer.display());
    let data = format!("lowerdir={layer},upperdir={path}/upper,workdir={path}/work");
    let root = work_dir.join("root");
    Kernel.mount("overlay", &root.to_string_lossy(), "overlay", 0, &data)?;
    let root = Kernel.open(&root.to_string_lossy(), libc::O_PATH | libc::O_DIRECTORY)?;
    let root = root.as_fd();
    mount_fs(root, "proc", "proc", &[])?;
    mount_fs(root, "dev", "tmpfs", &[("mode", "755")])?;
    let dev = open_in_root(root, "dev")?;
    for (name, major, minor) in NODES {
        Kernel.mknodat(dev.as_fd(), name, libc::S_IFCHR | 0o666, (major, minor))?;
    }
    for (name, kind, mode) in [
        ("pts", "devpts", "620"),
        ("shm", "tmpfs", "1777"),
        ("mqueue", "mqueue", ""),
    ] {
        Kernel.mkdirat(dev.as_fd(), name, 0o755)?;
        let options: &[_] = if mode.is_empty() {
            &[]
        } else {
            &[("mode", mode)]
        };
        mount_fs(dev.as_fd(), name, kind, options)?;
    }
    mount_fs(root, "sys", "sysfs", &[])?;
    let readonly = MountAttr {
        set: libc::MOUNT_ATTR_RDONLY,
        ..MountAttr::default()
    };
    for path in READONLY {
        let Ok(target) = open_in_root(root, path) else {
            continue;
        };
        let tree = Kernel.open_tree(target.as_fd(), true)?;
        Kernel.mount_setattr(tree.as_fd(), &readonly, true)?;
        Kernel.move_mount(tree.as_fd(), target.as_fd())?;
    }
    for path in MASKED {
        let Ok(target) = open_in_root(root, path) else {
            continue;
        };
        if Kernel.stat(target.as_fd())?.is_dir() {
            mount_fs(root, path, "tmpfs", &[])?;
        } else {
            let null = Kernel.open_tree_path("/dev/null", false)?;
            Kernel.move_mount(null.as_fd(), target.as_fd())?;
        }
    }
    Kernel.change_dir(root)?;
    Kernel.pivot_root()?;
    Kernel.unmount(c".", libc::MNT_DETACH)?;
    rustix::system::sethostname(b"steps")?;
    rustix::thread::set_no_new_privs(true)?;
    let c_string = |text: &str| CString::new(text).expect("no NUL byte");
    Err(process::exec(
        &c_string("/bin/true"),
        &[c_string("true")],
        &[],
    ))
}

fn open_in_root(dir: BorrowedFd<'_>, path: &str) -> io::Result<std::os::fd::OwnedFd> {
    Kernel.openat2(
        dir,
        path,
        libc::O_PATH,
        libc::RESOLVE_IN_ROOT | file::NO_SYMLINKS,
    )
}

fn mount_fs(
    dir: BorrowedFd<'_>,
    path: &str,
    kind: &str,
    options: &[(&str, &str)],
) -> io::Result<()> {
    let context = FsContext::new(&Kernel, kind)?;
    for (key, value) in options {
        context.set(key, value)?;
    }
    let tree = context.mount(libc::MOUNT_ATTR_NOSUID)?;
    Kernel.move_mount(tree.as_fd(), open_in_root(dir, path)?.as_fd())
}
