//! The kernel's part of a cold start, made by one process call after call, with nothing to read, to record or to tell anybody: what a start would
//! take that has no more work than it must, and does none of it at once. It tells how fast the machine is in this very run.

use crate::timing::{self, micros};
use shoal_runtime::sys::{FsContext, Kernel, MountAttr, Syscall, file, process};
use std::ffi::CString;
use std::fs;
use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd};
use std::path::{Path, PathBuf};
use std::time::Instant;

const GROUPS: &str = "/sys/fs/cgroup";
/// The v1 controllers whose groups the core makes for a container.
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

/// Starts `/bin/true` of the root in `layer` that way below `dir`, and gives the microseconds until it was executed.
pub fn start(dir: &Path, layer: &Path) -> Result<f64, String> {
    let at = dir.join("steps");
    let groups = groups();
    let outcome = timed(&at, layer, &groups);
    for group in &groups {
        drop(fs::remove_dir(group));
    }
    drop(fs::remove_dir_all(&at));
    outcome.map_err(|error| format!("a start step by step: {error}"))
}

/// Where a group of its own goes in each hierarchy; several controllers may share one.
fn groups() -> Vec<PathBuf> {
    let mut hierarchies: Vec<PathBuf> = CONTROLLERS
        .iter()
        .filter_map(|name| fs::canonicalize(Path::new(GROUPS).join(name)).ok())
        .collect();
    hierarchies.sort();
    hierarchies.dedup();
    let name = format!("shoal-bench-steps-{}", std::process::id());
    hierarchies.iter().map(|path| path.join(&name)).collect()
}

fn timed(at: &Path, layer: &Path, groups: &[PathBuf]) -> io::Result<f64> {
    let (mut executed, tells) = io::pipe()?;
    let began = Instant::now();
    for name in ["", "upper", "work", "root"] {
        fs::create_dir(at.join(name))?;
    }
    for group in groups {
        fs::create_dir(group)?;
        if group.join("devices.deny").exists() {
            fs::write(group.join("devices.deny"), "a")?;
            for rule in DEVICES {
                fs::write(group.join("devices.allow"), rule)?;
            }
        }
    }
    let how = process::Clone {
        namespaces: NAMESPACES,
        cgroup: None,
        sibling: false,
    };
    let process::Side::Parent(pid) = process::clone(&how)? else {
        let Err(error) = become_program(at, layer, groups);
        eprintln!("bench: a start step by step: {error}");
        process::exit_now(1);
    };
    drop(tells);
    // It closes the pipe by becoming the program.
    executed.read_to_end(&mut Vec::new())?;
    let took = micros(began.elapsed());
    match timing::reap(pid) {
        Some(0) => Ok(took),
        _ => Err(io::Error::other("it failed")),
    }
}

fn become_program(
    at: &Path,
    layer: &Path,
    groups: &[PathBuf],
) -> io::Result<std::convert::Infallible> {
    for group in groups {
        fs::write(group.join("cgroup.procs"), "0")?;
    }
    process::unshare(libc::CLONE_NEWCGROUP)?;
    process::loopback_up()?;
    Kernel.mount("", "/", "", libc::MS_PRIVATE | libc::MS_REC, "")?;
    let (path, layer) = (at.display(), layer.display());
    let data = format!("lowerdir={layer},upperdir={path}/upper,workdir={path}/work");
    let root = at.join("root");
    Kernel.mount("overlay", &root.to_string_lossy(), "overlay", 0, &data)?;
    let root = Kernel.open(&root.to_string_lossy(), libc::O_PATH | libc::O_DIRECTORY)?;
    let root = root.as_fd();
    put(root, "proc", "proc", &[])?;
    put(root, "dev", "tmpfs", &[("mode", "755")])?;
    let dev = within(root, "dev")?;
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
        put(dev.as_fd(), name, kind, options)?;
    }
    put(root, "sys", "sysfs", &[])?;
    let readonly = MountAttr {
        set: libc::MOUNT_ATTR_RDONLY,
        ..MountAttr::default()
    };
    for path in READONLY {
        let Ok(target) = within(root, path) else {
            continue;
        };
        let tree = Kernel.open_tree(target.as_fd(), true)?;
        Kernel.mount_setattr(tree.as_fd(), &readonly, true)?;
        Kernel.move_mount(tree.as_fd(), target.as_fd())?;
    }
    for path in MASKED {
        let Ok(target) = within(root, path) else {
            continue;
        };
        if Kernel.stat(target.as_fd())?.is_dir() {
            put(root, path, "tmpfs", &[])?;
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
    let word = |text: &str| CString::new(text).expect("no NUL byte");
    Err(process::exec(&word("/bin/true"), &[word("true")], &[]))
}

fn within(dir: BorrowedFd<'_>, path: &str) -> io::Result<std::os::fd::OwnedFd> {
    Kernel.openat2(
        dir,
        path,
        libc::O_PATH,
        libc::RESOLVE_IN_ROOT | file::NO_SYMLINKS,
    )
}

fn put(dir: BorrowedFd<'_>, path: &str, kind: &str, options: &[(&str, &str)]) -> io::Result<()> {
    let draft = FsContext::new(&Kernel, kind)?;
    for (key, value) in options {
        draft.set(key, value)?;
    }
    let tree = draft.mount(libc::MOUNT_ATTR_NOSUID)?;
    Kernel.move_mount(tree.as_fd(), within(dir, path)?.as_fd())
}
