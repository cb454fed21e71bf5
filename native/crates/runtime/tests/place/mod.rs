//! A fixture that builds a container filesystem from an image and enters it, in a thread with its
//! own namespaces.

#![allow(dead_code, reason = "each test file uses its part")]

use serde_json::{Value, json};
use shoal_protocol::{Failure, oci::Spec};
use shoal_runtime::filesystem::{Filesystem, FilesystemPlan};
use shoal_runtime::mounts::MountContext;
use shoal_runtime::root::RootSource;
use shoal_runtime::sys::{Kernel, process};
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

pub const OWNED: i32 = libc::CLONE_NEWNS
    | libc::CLONE_NEWNET
    | libc::CLONE_NEWIPC
    | libc::CLONE_NEWUTS
    | libc::CLONE_NEWCGROUP;

/// Returns whether this process has the privileges to mount.
pub fn requires_root() -> bool {
    let root = rustix::process::geteuid().is_root();
    if !root {
        eprintln!("skipped: real mounts need root");
    }
    root
}

/// A temporary directory with an image (`root`) and volumes. It is removed on drop.
pub struct Fixture {
    pub dir: PathBuf,
}

impl Fixture {
    pub fn new() -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let dir = std::env::temp_dir().join(format!("shoal-files-{}-{number}", std::process::id()));
        for name in ["root/dev", "root/proc", "root/sys", "root/etc", "volume"] {
            fs::create_dir_all(dir.join(name)).expect("directories");
        }
        Self { dir }
    }

    pub fn image(&self, path: &str) -> PathBuf {
        self.dir.join("root").join(path)
    }

    pub fn path(&self, name: &str) -> String {
        self.dir.join(name).to_string_lossy().into_owned()
    }

    /// Builds the filesystem for `spec` in new namespaces, enters it and runs `inspect` there.
    pub fn inside<T: Send>(
        &self,
        spec: Value,
        inspect: impl FnOnce() -> T + Send,
    ) -> Result<T, Failure> {
        self.inside_of(spec, OWNED, &MountContext::default(), || {}, inspect)
    }

    pub fn inside_of<T: Send>(
        &self,
        spec: Value,
        namespace_flags: i32,
        context: &MountContext,
        before: impl FnOnce() + Send,
        inspect: impl FnOnce() -> T + Send,
    ) -> Result<T, Failure> {
        let spec: Spec = serde_json::from_value(spec).expect("a configuration");
        let source = RootSource::Directory(self.dir.join("root"));
        let plan = FilesystemPlan::new(&spec, source, namespace_flags.cast_unsigned().into())?;
        let host = mount_points("/proc/self/mountinfo");
        let looked = std::thread::scope(|scope| {
            let built = scope.spawn(|| {
                process::unshare(OWNED).expect("namespaces of the thread's own");
                process::set_umask(0);
                before();
                let sources = plan.sources(&Kernel)?;
                let mut files = Filesystem::begin(&Kernel, &plan, context, sources, None)?;
                files.mount_all(&mut || Ok(()), &mut || Ok(None), false)?;
                files.finish(&mut || Ok(None))?;
                files.enter(false)?;
                Ok(inspect())
            });
            built.join().expect("no panic inside")
        });
        let prefix = self.dir.to_string_lossy().into_owned();
        let leaked = |point: &&String| point.starts_with(&prefix) && !host.contains(point);
        let now = mount_points("/proc/self/mountinfo");
        assert_eq!(now.iter().find(leaked), None, "nothing reaches the host");
        looked
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.dir).expect("clean");
    }
}

pub fn mount_points(file: &str) -> Vec<String> {
    let text = fs::read_to_string(file).expect("mountinfo");
    text.lines()
        .filter_map(|line| line.split(' ').nth(4).map(str::to_owned))
        .collect()
}

/// Returns the mountinfo entry of the topmost mount on a path: mount options, optional fields, type
/// and filesystem options.
pub fn mounted(point: &str) -> (String, String, String, String) {
    let text = fs::read_to_string("/proc/thread-self/mountinfo").expect("mountinfo");
    let line = text
        .lines()
        .rev()
        .find(|line| line.split(' ').nth(4) == Some(point))
        .unwrap_or_else(|| panic!("{point} is no mount point in\n{text}"));
    let (left, right) = line.split_once(" - ").expect("two halves");
    let left: Vec<&str> = left.split(' ').collect();
    let right: Vec<&str> = right.split(' ').collect();
    (
        left[5].to_owned(),
        left[6..].join(" "),
        right[0].to_owned(),
        right[2].to_owned(),
    )
}

pub fn proc_mount() -> Value {
    json!({"destination": "/proc", "type": "proc", "source": "proc"})
}

pub fn with_proc(mut mounts: Vec<Value>) -> Value {
    mounts.insert(0, proc_mount());
    json!({"mounts": mounts})
}

pub fn run(program: &str, args: &[&str]) {
    let status = Command::new(program).args(args).status().expect(program);
    assert!(status.success(), "{program} {args:?}");
}

/// Mounts a tmpfs in the thread's namespace.
pub fn mount_tmpfs(at: &str, options: &str) {
    run("mount", &["-t", "tmpfs", "-o", options, "tmpfs", at]);
}
