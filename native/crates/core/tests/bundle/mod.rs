//! A test OCI bundle with a busybox root, and helpers that run the command line on it. Dropping the
//! bundle cleans everything up.

#![allow(dead_code, reason = "each test file uses only some of the helpers")]

use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

const BUSYBOX: &str = "/usr/bin/busybox";
const APPLETS: [&str; 22] = [
    "sh", "cat", "echo", "sleep", "ls", "id", "true", "false", "env", "stty", "tty", "readlink",
    "pwd", "kill", "trap", "touch", "mkdir", "hostname", "ps", "grep", "mount", "stat",
];
static NEXT: AtomicU32 = AtomicU32::new(0);
/// How long a test waits for a condition.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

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

/// A bundle with its own state directory.
pub struct Bundle {
    pub dir: PathBuf,
    /// A prefix for container IDs that is unique on the host.
    pub id: String,
    pub config: Value,
    /// The runtime binary that runs the commands.
    pub binary: String,
}

/// The exit code and output of a command.
#[derive(Debug)]
pub struct CommandOutput {
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl Bundle {
    pub fn new() -> Self {
        let id = format!(
            "shoci-{}-{}",
            std::process::id(),
            NEXT.fetch_add(1, Ordering::Relaxed)
        );
        let dir = std::env::temp_dir().join(&id);
        for sub in [
            "rootfs/bin",
            "rootfs/proc",
            "rootfs/dev",
            "rootfs/sys",
            "rootfs/tmp",
            "rootfs/etc",
        ] {
            fs::create_dir_all(dir.join(sub)).expect("bundle");
        }
        fs::copy(BUSYBOX, dir.join("rootfs/bin/busybox")).expect("busybox");
        for applet in APPLETS {
            symlink("busybox", dir.join("rootfs/bin").join(applet)).expect("applet");
        }
        let config = json!({
            "ociVersion": "1.2.0",
            "process": {
                "args": ["sleep", "1000"], "cwd": "/", "env": ["PATH=/bin"], "user": {"uid": 0, "gid": 0},
                "capabilities": {"bounding": ["CAP_KILL"], "effective": ["CAP_KILL"], "permitted": ["CAP_KILL"]},
            },
            "root": {"path": "rootfs"},
            "mounts": [
                {"destination": "/proc", "type": "proc", "source": "proc"},
                {"destination": "/dev", "type": "tmpfs", "source": "tmpfs", "options": ["nosuid", "mode=755"]},
                {"destination": "/dev/pts", "type": "devpts", "source": "devpts", "options": ["newinstance", "ptmxmode=0666", "mode=0620"]},
            ],
            "linux": {
                "namespaces": [{"type": "pid"}, {"type": "mount"}, {"type": "ipc"}, {"type": "uts"}, {"type": "network"}],
                "maskedPaths": ["/proc/kcore"], "readonlyPaths": ["/proc/sys"],
            },
        });
        Self {
            dir,
            id,
            config,
            binary: binary(),
        }
    }

    /// Creates a bundle that runs a shell script.
    pub fn script(text: &str) -> Self {
        let mut bundle = Self::new();
        bundle.config["process"]["args"] = json!(["sh", "-c", text]);
        bundle
    }

    pub fn root(&self) -> PathBuf {
        self.dir.join("state")
    }

    pub fn write(&self) {
        let text = serde_json::to_vec(&self.config).expect("json");
        fs::write(self.dir.join("config.json"), text).expect("config.json");
    }

    /// Builds a runtime command with `--root`, to be run in the bundle directory.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(&self.binary);
        command
            .current_dir(&self.dir)
            .arg("--root")
            .arg(self.root())
            .args(args)
            .stdin(Stdio::null())
            .env_remove("LISTEN_FDS");
        command
    }

    /// Runs a command to completion. It must not leave a process that holds its output open.
    pub fn invoke(&self, args: &[&str]) -> CommandOutput {
        capture(self.command(args).output().expect("the command runs"))
    }

    /// Like `invoke`, but captures the output in files, for commands that leave a container
    /// running.
    pub fn invoke_detached(&self, args: &[&str]) -> CommandOutput {
        let (out, err) = (self.dir.join("out"), self.dir.join("err"));
        let file = |path: &Path| Stdio::from(fs::File::create(path).expect("file"));
        let status = self
            .command(args)
            .stdout(file(&out))
            .stderr(file(&err))
            .status()
            .expect("the command runs");
        CommandOutput {
            code: status.code().unwrap_or(-1),
            out: fs::read_to_string(out).expect("out"),
            err: fs::read_to_string(err).expect("err"),
        }
    }

    pub fn spawn(&self, args: &[&str]) -> Child {
        self.command(args)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the command starts")
    }

    /// Runs a command and asserts that it succeeds.
    pub fn ok(&self, args: &[&str]) -> String {
        let result = self.invoke(args);
        assert_eq!(result.code, 0, "{args:?}: {result:?}");
        result.out
    }

    /// Returns the container's state, or `None` if it does not exist.
    pub fn state(&self, id: &str) -> Option<Value> {
        let result = self.invoke(&["state", id]);
        if result.code != 0 {
            assert!(result.err.contains("does not exist"), "{result:?}");
            return None;
        }
        Some(serde_json::from_str(&result.out).expect("state is JSON"))
    }

    pub fn status(&self, id: &str) -> String {
        self.state(id).map_or("gone".to_owned(), |state| {
            state["status"].as_str().unwrap_or("?").to_owned()
        })
    }

    pub fn wait_status(&self, id: &str, status: &str) {
        eventually(&format!("{id} is {status}"), || self.status(id) == status);
    }

    /// Asserts that no state, cgroup, mount or process of the container remains.
    pub fn assert_nothing_left(&self, id: &str) {
        assert!(!self.root().join(id).exists(), "state of {id} is left");
        assert_eq!(groups(id), Vec::<PathBuf>::new(), "cgroups of {id} remain");
        let mounts = fs::read_to_string("/proc/self/mountinfo").expect("mountinfo");
        let dir = self.dir.display().to_string();
        assert!(!mounts.contains(&dir), "mounts below {dir} are left");
        eventually(&format!("no process in {dir}"), || {
            processes_in(&self.dir).is_empty()
        });
    }
}

impl Drop for Bundle {
    fn drop(&mut self) {
        for id in fs::read_dir(self.root()).into_iter().flatten().flatten() {
            let id = id.file_name().to_string_lossy().into_owned();
            if !id.starts_with('.') {
                drop(
                    self.command(&["delete", "--force", &id])
                        .stderr(Stdio::null())
                        .status(),
                );
            }
        }
        drop(fs::remove_dir_all(&self.dir));
    }
}

pub fn capture(output: Output) -> CommandOutput {
    CommandOutput {
        code: output.status.code().unwrap_or(-1),
        out: String::from_utf8_lossy(&output.stdout).into_owned(),
        err: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}

/// Polls until a condition holds, for changes that the kernel or another process does not signal.
pub fn eventually(description: &str, mut check: impl FnMut() -> bool) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !check() {
        assert!(
            Instant::now() < deadline,
            "it never happened: {description}"
        );
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Returns all cgroups with this name, in every hierarchy.
pub fn groups(id: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir("/sys/fs/cgroup")
        .into_iter()
        .flatten()
        .flatten()
    {
        let path = entry.path().join(id);
        if path.is_dir() {
            found.push(path);
        }
    }
    found
}

/// Returns the processes whose root is under this directory.
fn processes_in(dir: &Path) -> Vec<i32> {
    let mut found = Vec::new();
    for entry in fs::read_dir("/proc").expect("proc").flatten() {
        let Ok(pid) = entry.file_name().to_string_lossy().parse::<i32>() else {
            continue;
        };
        // For a process in another mount namespace, links show paths in that namespace. Check both
        // its root and its working directory.
        for link in ["root", "cwd"] {
            if fs::read_link(entry.path().join(link)).is_ok_and(|path| path.starts_with(dir)) {
                found.push(pid);
            }
        }
    }
    found
}
