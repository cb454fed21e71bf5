//! Tests that hostile containers and bundles cannot attack the runtime's processes and terminals.

use super::Test;
use super::support::{Fixture, read_all};
use serde_json::{Value, json};
use shoal_runtime::channel::{self, InitMessage};
use shoal_runtime::create::{self, StartGate};
use shoal_runtime::exec::{self, ExecOptions};
use shoal_runtime::streams::{Stdio, Streams};
use shoal_runtime::sys::{file, process, socket};
use std::ffi::CString;
use std::fs::{self, File};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::Path;

pub const TESTS: &[Test] = &[
    ("a_starting_exec_cannot_be_inspected", looked_into),
    ("only_pipes_and_container_terminals_change_owner", given),
    ("a_terminal_requires_a_real_devpts", devpts),
    ("no_namespace_has_a_procfs_without_masks", procfs),
];

/// How long to wait for a process's first output.
const TIMEOUT_MS: i32 = 20_000;

/// CVE-2016-9962: a seccomp listener holds an exec process just before it executes its command. It
/// is then in all of the container's namespaces and has the same privileges as the container's
/// processes. Only being non-dumpable protects it.
fn looked_into() {
    let place = Fixture::new();
    let mut host = place
        .create("host", &place.spec(&["sleep", "60"]))
        .expect("created");
    host.start().expect("started");
    let profile = json!({
        "defaultAction": "SCMP_ACT_ALLOW",
        "listenerPath": "/nobody/listens",
        "syscalls": [{"names": ["mkdir"], "action": "SCMP_ACT_NOTIFY"}]
    });
    let filter = shoal_seccomp::compile(&serde_json::from_value(profile).expect("a profile"))
        .expect("a filter");
    let mut wanted = host.plan.spec.process.clone();
    wanted.no_new_privileges = true;
    let pidfd = process::pidfd(host.pid).expect("pinned");
    let joined = exec::begin(&ExecOptions {
        pid: host.pid,
        pidfd: pidfd.as_fd(),
        spec: &host.plan.spec,
        process: &wanted,
        driver: place.driver.as_ref(),
        cgroup: &host.plan.cgroup,
        sub_cgroups: &[],
        container_id: &host.plan.container_id,
        stdio: &Stdio::Inherit,
        preserve_fds: 0,
        seccomp: Some(&filter),
        state: None,
        no_new_keyring: false,
        keep_groups: false,
        has_reaper: false,
    })
    .expect("on its way");
    let _ends = ChildGuard(joined.pid);
    let report = channel::next_report(joined.channel.as_fd(), TIMEOUT_MS).expect("a word");
    assert!(
        matches!(report, Some(InitMessage::Listening { .. })),
        "{report:?}"
    );
    let status = fs::read_to_string(format!("/proc/{}/status", joined.pid)).expect("status");
    let inner = status
        .lines()
        .find_map(|line| line.strip_prefix("NSpid:"))
        .and_then(|pids| pids.split_whitespace().next_back())
        .expect("its pid inside")
        .to_owned();
    let look = |what: &str| {
        let script = format!("{what} 2>&1");
        host.exec(|process| process["args"] = json!(["sh", "-c", script]))
            .expect("a process")
    };
    // The same access succeeds on a dumpable process.
    assert_eq!(look("readlink /proc/1/exe"), (0, "/bin/busybox\n".into()));
    for what in [
        format!("readlink /proc/{inner}/exe"),
        format!("readlink /proc/{inner}/fd/0"),
        format!("ls /proc/{inner}/root/"),
        format!("ls /proc/{inner}/cwd/"),
        format!("cat /proc/{inner}/environ"),
        format!("cat /proc/{inner}/maps"),
    ] {
        let (_, text) = look(&what);
        let closed = text.is_empty() || text.contains("ermission denied");
        assert!(closed, "{what}: {text}");
    }
}

/// Kills and reaps a child even if the test fails. Otherwise, the container could not exit.
struct ChildGuard(i32);

impl Drop for ChildGuard {
    fn drop(&mut self) {
        drop(process::signal(self.0, libc::SIGKILL));
        drop(process::wait(self.0, 0));
    }
}

fn make_node(path: &Path, mode: u32, device: u64) {
    let name = CString::new(path.to_str().expect("text")).expect("no NUL");
    // SAFETY: the path is NUL-terminated and outlives the call.
    let made = unsafe { libc::mknod(name.as_ptr(), mode, device) };
    assert_eq!(made, 0, "{}", path.display());
}

/// Checks for a crun bug: if the host's /dev/null was a stream of a container running as user 7,
/// that user became its owner permanently.
fn given() {
    let place = Fixture::new();
    // Use test nodes in place of the host's.
    let (null, fifo) = (place.dir.join("null"), place.dir.join("fifo"));
    make_node(&null, libc::S_IFCHR | 0o666, libc::makedev(1, 3));
    make_node(&fifo, libc::S_IFIFO | 0o666, 0);
    let mut spec = place.spec(&["sh", "-c", "stat -L -c %u /proc/self/fd/2 >&2"]);
    spec["process"]["user"] = json!({"uid": 7, "gid": 7});
    let plan = place.plan("given", &spec).expect("plan");
    let open = |path: &Path| -> OwnedFd {
        let both = File::options().read(true).write(true).open(path);
        both.expect("a node").into()
    };
    let (stderr, write) = file::pipe().expect("pipe");
    let stdio = Stdio::Fds(Streams {
        stdin: Some(open(&null)),
        stdout: open(&fifo),
        stderr: write,
    });
    let options = place.options(stdio, StartGate::Channel);
    let created = create::create(&plan, &options).expect("created");
    drop(options);
    let pid = created.pid;
    created.start().expect("started");
    let told = read_all(stderr);
    process::wait(pid, 0).expect("child");
    drop(place.driver.remove(&plan.cgroup));
    let owner = |path: &Path| fs::metadata(path).expect("a node").uid();
    assert_eq!((owner(&null), owner(&fifo)), (0, 0));
    assert_eq!(told, "7\n", "a pipe that was made for it is its own");
}

/// CVE-2025-52565: an image whose /dev/pts is a directory with its own ptmx, or a symlink to the
/// host's.
fn devpts() {
    let place = Fixture::new();
    let attempt = |pts: &dyn Fn(&Path), more: Option<Value>| {
        let dev = place.dir.join("dev");
        fs::create_dir(&dev).expect("dev");
        pts(&dev.join("pts"));
        let mut spec = place.spec(&["true"]);
        spec["process"]["terminal"] = json!(true);
        let bound =
            json!({"destination": "/dev", "type": "bind", "source": dev, "options": ["bind"]});
        spec["mounts"] =
            Value::from_iter([spec["mounts"][0].clone(), bound].into_iter().chain(more));
        let plan = place.plan("tty", &spec).expect("plan");
        let (_ours, console_socket) = socket::pair().expect("pair");
        let options = place.options(Stdio::Terminal { console_socket }, StartGate::Channel);
        let made = create::create(&plan, &options);
        drop(options);
        let failure = made.map(|created| {
            drop(process::signal(created.pid, libc::SIGKILL));
            drop(process::wait(created.pid, 0));
            drop(place.driver.remove(&plan.cgroup));
        });
        fs::remove_dir_all(&dev).expect("clean");
        failure.expect_err("no terminal").to_string()
    };
    // The kernel uses the devpts next to a ptmx node, wherever that node is.
    let directory = |pts: &Path| {
        fs::create_dir_all(pts.join("pts")).expect("pts");
        make_node(
            &pts.join("ptmx"),
            libc::S_IFCHR | 0o666,
            libc::makedev(5, 2),
        );
    };
    let hosts = json!({"destination": "/dev/pts/pts", "type": "bind", "source": "/dev/pts", "options": ["bind"]});
    let told = attempt(&directory, Some(hosts));
    assert!(told.contains("not a devpts"), "{told}");
    let told = attempt(&|pts| symlink("/dev/pts", pts).expect("link"), None);
    assert!(told.contains("opening /dev/pts"), "{told}");
}

/// If an unmasked procfs remained anywhere in the mount namespace, even hidden under the root, the
/// kernel would let a user namespace in the container mount a new procfs without our masks.
fn procfs() {
    let place = Fixture::new();
    let script = "mkdir /tmp/proc; busybox unshare -Urmpf busybox mount -t proc proc /tmp/proc 2>&1; busybox unshare -Ur echo a user namespace";
    for no_pivot in [false, true] {
        let plan = place
            .plan("procfs", &place.spec(&["sh", "-c", script]))
            .expect("plan");
        let (stdout, write) = file::pipe().expect("pipe");
        let stdio = Stdio::Fds(Streams {
            stdin: None,
            stderr: write.try_clone().expect("copy"),
            stdout: write,
        });
        let mut options = place.options(stdio, StartGate::Channel);
        options.no_pivot = no_pivot;
        let created = create::create(&plan, &options).expect("created");
        drop(options);
        let pid = created.pid;
        created.start().expect("started");
        let text = read_all(stdout);
        process::wait(pid, 0).expect("child");
        drop(place.driver.remove(&plan.cgroup));
        fs::remove_dir(place.root().join("tmp/proc")).expect("made by the script");
        let refused = text.contains("ermission denied") || text.contains("not permitted");
        assert!(
            refused && text.ends_with("a user namespace\n"),
            "no pivot {no_pivot}: {text}"
        );
    }
}
