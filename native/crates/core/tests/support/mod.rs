//! Test helpers that run a real core in a temporary directory, with a busybox root and a client for
//! its socket.

#![allow(dead_code, reason = "each test file uses only some of the helpers")]

pub mod client;

pub use client::Client;
use serde_json::{Value, json};
use shoal_protocol::{read_frame, write_frame};
use shoal_seccomp::docker::DOCKER_DEFAULT_CAPABILITIES as CAPS;
use std::collections::VecDeque;
use std::fs;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

pub const BUSYBOX: &str = "/usr/bin/busybox";

const APPLETS: [&str; 30] = [
    "sh", "cat", "echo", "sleep", "ls", "id", "hostname", "mount", "touch", "ps", "kill", "true",
    "false", "head", "dd", "yes", "mkdir", "stat", "readlink", "seq", "mknod", "grep", "wc", "pwd",
    "tr", "printf", "stty", "tty", "test", "rm",
];
static NEXT: AtomicU32 = AtomicU32::new(0);

/// Returns the binary under test: SHOAL_CORE if set (`script/test` points it to the release
/// binary), otherwise the one that cargo built.
pub fn binary() -> String {
    std::env::var("SHOAL_CORE").unwrap_or_else(|_| env!("CARGO_BIN_EXE_shoal-core").to_owned())
}

/// Returns whether real containers can run here, and prints a notice if not.
pub fn requires_root() -> bool {
    // SAFETY: geteuid takes no arguments and cannot fail.
    let root = unsafe { libc::geteuid() } == 0;
    let busybox = Path::new(BUSYBOX).exists();
    if !root || !busybox {
        eprintln!(
            "\n!!! SKIPPED: real containers need root (have: {root}) and {BUSYBOX} (have: {busybox}) !!!\n"
        );
    }
    root && busybox
}

/// A running core and its directories. Dropping it cleans everything up.
pub struct Core {
    pub dir: PathBuf,
    pub name: String,
    pub child: Child,
    /// A wrapper for the core's command line, such as `setpriv`. It must exec the core.
    prefix: Vec<String>,
    /// The mount points that the test created.
    own_mounts: Vec<PathBuf>,
}

/// A shell snippet that waits for `open_gate`.
pub const GATE: &str = "while [ ! -e /gates/go ]; do sleep 0.01; done;";
/// The name of the file with which a test fills a disk. It belongs to no container.
pub const BALLAST: &str = ".ballast";

impl Core {
    pub fn start() -> Self {
        Self::start_as(&[], &[])
    }

    /// Starts a core under the wrapper `prefix`. `small` lists directories (`core`, `containers`)
    /// to put on a tmpfs, with their mount options.
    pub fn start_as(prefix: &[&str], small: &[(&str, &str)]) -> Self {
        let name = format!(
            "shct-{}-{}",
            std::process::id(),
            NEXT.fetch_add(1, Ordering::Relaxed)
        );
        let dir = PathBuf::from("/tmp").join(&name);
        fs::create_dir_all(dir.join("containers")).expect("directories");
        make_layer(&dir.join("layer"));
        let mut own_mounts = Vec::new();
        for (below, options) in small {
            let at = dir.join(below);
            fs::create_dir_all(&at).expect("mount point");
            assert!(mount_tmpfs(&at, options), "a tmpfs on {}", at.display());
            own_mounts.push(at);
        }
        let prefix: Vec<String> = prefix.iter().map(|word| (*word).to_owned()).collect();
        let child = spawn(&prefix, &dir, &name);
        let core = Self {
            dir,
            name,
            child,
            prefix,
            own_mounts,
        };
        core.wait_up();
        core
    }

    fn wait_up(&self) {
        let until = Instant::now() + Duration::from_secs(20);
        // A child forked by a killed core can briefly keep its socket open, so a successful connect
        // does not prove that the core responds.
        let responds = || {
            let mut client = Client::try_connect(&self.socket())?;
            client.try_call(json!({"call": "hello", "version": 1}))
        };
        while responds().is_none() {
            assert!(Instant::now() < until, "the core is not listening");
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    pub fn socket(&self) -> PathBuf {
        self.dir.join("core.sock")
    }

    /// Sends SIGKILL to the core only.
    pub fn kill(&mut self) {
        self.child.kill().expect("a core to kill");
        self.child.wait().expect("its end");
    }

    pub fn restart(&mut self) {
        self.child = spawn(&self.prefix, &self.dir, &self.name);
        self.wait_up();
    }

    pub fn client(&self) -> Client {
        let mut client = Client::connect(&self.socket());
        client.ok(json!({"call": "hello", "version": 1}));
        client
    }

    pub fn cgroup(&self, id: &str) -> String {
        format!("/{}/{id}", self.name)
    }

    /// Returns the path of a file in a container's v1 cgroup for `controller`.
    pub fn cgroup_file(&self, controller: &str, id: &str, file: &str) -> PathBuf {
        PathBuf::from(format!(
            "/sys/fs/cgroup/{controller}{}/{file}",
            self.cgroup(id)
        ))
    }

    pub fn log_path(&self, id: &str) -> PathBuf {
        self.dir.join("containers").join(format!("{id}.log"))
    }

    /// Builds a create request that runs `args`, as shoald would send it.
    pub fn create(&self, id: &str, args: &[&str]) -> Value {
        json!({
            "call": "create",
            "containerId": id,
            "spec": {
                "ociVersion": "1.2.0",
                "process": {
                    "terminal": false,
                    "user": {"uid": 0, "gid": 0, "additionalGids": []},
                    "args": args,
                    "env": ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root"],
                    "cwd": "/",
                    "capabilities": {"bounding": CAPS, "effective": CAPS, "permitted": CAPS, "inheritable": [], "ambient": []},
                    "rlimits": [],
                    "noNewPrivileges": false,
                    "oomScoreAdj": null
                },
                "root": {"path": "rootfs", "readonly": false},
                "hostname": "box",
                "mounts": [
                    {"destination": "/proc", "type": "proc", "source": "proc", "options": ["nosuid", "noexec", "nodev"]},
                    {"destination": "/dev", "type": "tmpfs", "source": "tmpfs", "options": ["nosuid", "strictatime", "mode=755", "size=65536k"]},
                    {"destination": "/dev/pts", "type": "devpts", "source": "devpts", "options": ["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"]},
                    {"destination": "/sys", "type": "sysfs", "source": "sysfs", "options": ["nosuid", "noexec", "nodev", "ro"]},
                    {"destination": "/sys/fs/cgroup", "type": "cgroup", "source": "cgroup", "options": ["ro", "nosuid", "noexec", "nodev"]},
                    {"destination": "/dev/mqueue", "type": "mqueue", "source": "mqueue", "options": ["nosuid", "noexec", "nodev"]},
                    {"destination": "/dev/shm", "type": "tmpfs", "source": "shm", "options": ["nosuid", "noexec", "nodev", "mode=1777", "size=67108864"]}
                ],
                "annotations": {},
                "linux": {
                    "namespaces": (["mount", "pid", "network", "uts", "ipc", "cgroup"].map(|kind| json!({"type": kind, "path": null}))),
                    "resources": {"memory": null, "cpu": null, "pids": null},
                    "cgroupsPath": self.cgroup(id),
                    "maskedPaths": ["/proc/asound", "/proc/acpi", "/proc/kcore", "/proc/keys", "/proc/latency_stats", "/proc/timer_list", "/proc/timer_stats", "/proc/sched_debug", "/proc/scsi", "/sys/firmware", "/sys/devices/virtual/powercap"],
                    "readonlyPaths": ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"],
                    "sysctl": {}
                }
            },
            "rootfs": {"layers": [self.dir.join("layer")], "directory": self.dir.join("containers").join(id)},
            "log": {"path": self.log_path(id), "maxSizeBytes": null, "maxFiles": 1}
        })
    }

    /// Mounts the directory that `open_gate` writes to at /gates in the container.
    pub fn with_gates(&self, mut create: Value) -> Value {
        let gates = self.dir.join("gates");
        fs::create_dir_all(&gates).expect("gates");
        let mounts = create["spec"]["mounts"].as_array_mut().expect("mounts");
        mounts.push(json!({"destination": "/gates", "type": "bind", "source": gates, "options": ["rbind", "ro"]}));
        create
    }

    /// Unblocks containers that are waiting in `GATE`.
    pub fn open_gate(&self) {
        fs::write(self.dir.join("gates/go"), "").expect("gate");
    }

    /// Builds an exec request that runs `args` as root, as shoald would send it.
    pub fn exec(&self, id: &str, exec: &str, args: &[&str]) -> Value {
        let process = self.create(id, args)["spec"]["process"].clone();
        json!({"call": "exec", "containerId": id, "execId": exec, "process": process, "consoleSize": null, "stdin": false, "stdout": true, "stderr": true})
    }

    /// Runs a shell script in a container customized by `change`, and returns its exit event and
    /// output.
    pub fn run_script(
        &self,
        id: &str,
        script: &str,
        change: impl FnOnce(&mut Value),
    ) -> (Value, String) {
        let mut client = self.client();
        let mut create = self.create(id, &["sh", "-c", script]);
        change(&mut create);
        let exit = client.run(create);
        client.delete(id);
        (exit, self.log_text(id))
    }

    /// Returns a container's logged output, with both streams interleaved.
    pub fn log_text(&self, id: &str) -> String {
        let lines = fs::read_to_string(self.log_path(id)).unwrap_or_default();
        lines
            .lines()
            .map(|line| {
                serde_json::from_str::<Value>(line).expect("a log line is JSON")["log"]
                    .as_str()
                    .expect("log")
                    .to_owned()
            })
            .collect()
    }

    /// Lists what remains of containers: state files, cgroups, root directories and processes.
    pub fn leftovers(&self) -> Vec<String> {
        let mut found = Vec::new();
        let list = |dir: &Path| -> Vec<PathBuf> {
            fs::read_dir(dir)
                .map(|entries| entries.flatten().map(|entry| entry.path()).collect())
                .unwrap_or_default()
        };
        for path in list(&self.dir.join("core")) {
            if path
                .file_name()
                .is_some_and(|name| name != ".net" && name != BALLAST)
            {
                found.push(path.display().to_string());
            }
        }
        for path in list(&self.dir.join("containers")) {
            if path.is_dir() {
                found.push(path.display().to_string());
            }
        }
        for hierarchy in list(Path::new("/sys/fs/cgroup")) {
            for path in list(&hierarchy.join(&self.name)) {
                if path.is_dir() {
                    found.push(path.display().to_string());
                }
            }
        }
        let mounts = fs::read_to_string("/proc/self/mountinfo").expect("mountinfo");
        found.extend(
            mounts
                .lines()
                .filter(|line| line.contains(&self.name) && !line.contains("/netns"))
                .filter(|line| {
                    let at = line.split(' ').nth(4).map(PathBuf::from);
                    at.is_none_or(|at| !self.own_mounts.contains(&at))
                })
                .map(str::to_owned),
        );
        found.extend(
            self.processes()
                .into_iter()
                .map(|(pid, at)| format!("process {pid} at {}", at.display())),
        );
        found
    }

    /// Waits until nothing remains of any container.
    pub fn expect_clean(&self) {
        let until = Instant::now() + Duration::from_secs(10);
        loop {
            let left = self.leftovers();
            if left.is_empty() {
                return;
            }
            assert!(Instant::now() < until, "left behind: {left:#?}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Returns the PIDs of this core's monitors, and of inits that are waiting for the start.
    pub fn monitors(&self) -> Vec<i32> {
        self.processes().into_iter().map(|(pid, _)| pid).collect()
    }

    /// Returns the processes that have one of this core's directories open, each with that
    /// directory.
    fn processes(&self) -> Vec<(i32, PathBuf)> {
        let prefix = self.dir.join("core");
        let directory = |pid: i32| {
            let fds = fs::read_dir(format!("/proc/{pid}/fd")).ok()?;
            fds.flatten()
                .filter_map(|fd| fs::read_link(fd.path()).ok())
                .find(|to| to.starts_with(&prefix) && *to != prefix)
        };
        processes(|pid| comm(pid) != "shoal-core")
            .into_iter()
            .filter_map(|pid| Some((pid, directory(pid)?)))
            .collect()
    }

    /// Returns the PID of the zygote, or `None` if it has died and has not been replaced yet.
    pub fn zygote(&self) -> Option<i32> {
        let parent = self.child.id().to_string();
        let found = processes(|pid| {
            let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
            let after = stat.rsplit_once(") ").map_or("", |(_, rest)| rest);
            let mut fields = after.split(' ');
            let state = fields.next();
            comm(pid) == "shoal-zygote" && state != Some("Z") && fields.next() == Some(&parent)
        });
        found.first().copied()
    }
}

impl Drop for Core {
    fn drop(&mut self) {
        if self.child.try_wait().is_ok_and(|ended| ended.is_some()) {
            self.restart();
        }
        let mut client = self.client();
        for container in client.ok(json!({"call": "list"}))["containers"]
            .as_array()
            .cloned()
            .unwrap_or_default()
        {
            client.call(
                json!({"call": "delete", "containerId": container["containerId"], "force": true}),
            );
        }
        // The core may exit before it has sent the response.
        drop(client.try_call(json!({"call": "shutdown"})));
        drop(self.child.wait());
        // Remove this test's pinned network namespaces and cgroups.
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
        for line in mounts.lines().filter(|line| line.contains(&self.name)) {
            if let Some(at) = line.split(' ').nth(4) {
                drop(Command::new("umount").arg("-l").arg(at).status());
            }
        }
        for hierarchy in fs::read_dir("/sys/fs/cgroup")
            .into_iter()
            .flatten()
            .flatten()
        {
            drop(fs::remove_dir(hierarchy.path().join(&self.name)));
        }
        drop(fs::remove_dir_all(&self.dir));
    }
}

fn comm(pid: i32) -> String {
    fs::read_to_string(format!("/proc/{pid}/comm"))
        .unwrap_or_default()
        .trim()
        .to_owned()
}

fn processes(wanted: impl Fn(i32) -> bool) -> Vec<i32> {
    let all = fs::read_dir("/proc").expect("/proc");
    all.flatten()
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .filter(|pid| wanted(*pid))
        .collect()
}

/// Mounts a tmpfs, or changes the options of an existing one with `remount`.
pub fn mount_tmpfs(at: &Path, options: &str) -> bool {
    let status = Command::new("mount")
        .args(["-t", "tmpfs", "-o", options, "tmpfs"])
        .arg(at)
        .stderr(Stdio::null())
        .status();
    status.is_ok_and(|status| status.success())
}

fn spawn(prefix: &[String], dir: &Path, name: &str) -> Child {
    let binary = binary();
    let words: Vec<&String> = prefix.iter().chain([&binary]).collect();
    Command::new(words[0])
        .args(&words[1..])
        .arg("serve")
        .arg("--root")
        .arg(dir.join("core"))
        .arg("--socket")
        .arg(dir.join("core.sock"))
        .arg("--cgroup-parent")
        .arg(format!("/{name}"))
        .stdin(Stdio::null())
        .spawn()
        .expect("shoal-core starts")
}

pub fn make_layer(layer: &Path) {
    for dir in ["bin", "etc", "root", "proc", "dev", "sys", "tmp"] {
        fs::create_dir_all(layer.join(dir)).expect("layer directory");
    }
    fs::copy(BUSYBOX, layer.join("bin/busybox")).expect("busybox");
    for applet in APPLETS {
        std::os::unix::fs::symlink("busybox", layer.join("bin").join(applet)).expect("applet");
    }
    fs::write(layer.join("etc/plain"), "not a program\n").expect("file");
}

/// Waits until a condition holds, and panics on timeout.
pub fn until(description: &str, mut holds: impl FnMut() -> bool) {
    let limit = Instant::now() + Duration::from_secs(10);
    while !holds() {
        assert!(
            Instant::now() < limit,
            "it did not come about: {description}"
        );
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// Returns the number of test rounds from an environment variable, or `default_rounds` if it is
/// unset.
pub fn rounds(variable: &str, default_rounds: u64) -> u64 {
    let text = std::env::var(variable).ok();
    text.and_then(|text| text.parse().ok())
        .unwrap_or(default_rounds)
}
