//! Labels of the kernel's security modules: the AppArmor profile and SELinux label of a process, written where nothing of an image can redirect them (CVE-2025-52881).

use crate::sys::Syscall;
use crate::sysctl::{self};
use shoal_protocol::{Doing, Failure, oci};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};

/// Longest label that fits a write to procfs: a page, less the word before and the end.
const LABEL_BYTES_MAX: usize = 4000;
/// The profile that is none.
const UNCONFINED: &str = "unconfined";
/// From <linux/magic.h>.
const SELINUX_MAGIC: i64 = 0xf97c_ff8c;

/// Which modules this machine runs, as its own files tell (not the container's).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Modules {
    pub apparmor: bool,
    pub selinux: bool,
}

impl Modules {
    /// Asks the host. To be called before the root is changed.
    pub fn of_host(calls: &dyn Syscall) -> Self {
        let enabled = std::fs::read("/sys/module/apparmor/parameters/enabled");
        let selinux = calls
            .open("/sys/fs/selinux", libc::O_PATH | libc::O_DIRECTORY)
            .and_then(|fd| calls.file_system(fd.as_fd()));
        Self {
            apparmor: enabled.is_ok_and(|text| text.starts_with(b"Y")),
            selinux: selinux.is_ok_and(|magic| magic == SELINUX_MAGIC),
        }
    }
}

/// Labels of a process, checked; empty is none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Labels {
    apparmor: String,
    selinux: String,
}

impl Labels {
    /// Reads process.apparmorProfile and process.selinuxLabel. A label that no module would heed is refused: the container would run
    /// unconfined, which nobody asked for.
    pub fn read(process: &oci::Process, modules: Modules) -> Result<Self, Failure> {
        let (apparmor, selinux) = (&process.apparmor_profile, &process.selinux_label);
        let apparmor = match apparmor.as_str() {
            UNCONFINED if !modules.apparmor => "",
            other => other,
        };
        check(
            "process.apparmorProfile",
            apparmor,
            "AppArmor",
            modules.apparmor,
        )?;
        check("process.selinuxLabel", selinux, "SELinux", modules.selinux)?;
        Ok(Self {
            apparmor: apparmor.to_owned(),
            selinux: selinux.clone(),
        })
    }

    /// Whether there is nothing to apply.
    pub fn is_empty(&self) -> bool {
        self.apparmor.is_empty() && self.selinux.is_empty()
    }

    /// Asks for the labels, which take hold at exec; the SELinux label also for keys made from here on, so before the session keyring.
    /// The calling process must be privileged still and in its own pid namespace; it has one thread.
    pub fn apply(&self, calls: &dyn Syscall) -> Result<(), Failure> {
        if self.is_empty() {
            return Ok(());
        }
        let proc_root = sysctl::private_proc(calls)?;
        for wish in self.wishes() {
            let written = match write(calls, proc_root.as_fd(), wish.attribute, &wish.text) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    wish.formerly.map_or(Err(error), |name| {
                        write(calls, proc_root.as_fd(), name, &wish.text)
                    })
                }
                other => other,
            };
            written.doing(format_args!("setting {}", wish.label))?;
        }
        Ok(())
    }

    /// Files and labels to write, in this order.
    fn wishes(&self) -> Vec<Wish> {
        let mut all = Vec::new();
        if !self.selinux.is_empty() {
            all.extend(["exec", "keycreate"].map(|attribute| Wish {
                attribute,
                formerly: None,
                text: self.selinux.clone(),
                label: format!("process.selinuxLabel {:?}", self.selinux),
            }));
        }
        if !self.apparmor.is_empty() {
            all.push(Wish {
                attribute: "apparmor/exec",
                formerly: Some("exec"),
                text: format!("exec {}", self.apparmor),
                label: format!("process.apparmorProfile {:?}", self.apparmor),
            });
        }
        all
    }
}

/// One write to a file below /proc/PID/attr.
#[derive(Debug, PartialEq, Eq)]
struct Wish {
    attribute: &'static str,
    /// Where kernels without the first place have it (before 5.8).
    formerly: Option<&'static str>,
    text: String,
    /// Field and value, for a refusal.
    label: String,
}

fn check(field: &str, label: &str, module: &str, enabled: bool) -> Result<(), Failure> {
    let refuse = |why: String| Err(Failure::invalid(format!("reading {field}"), why));
    if label.is_empty() {
        return Ok(());
    }
    if label.len() > LABEL_BYTES_MAX || label.contains(['\0', '\n']) {
        return refuse(format!(
            "{label:?} is over {LABEL_BYTES_MAX} bytes or holds a NUL byte or a line's end"
        ));
    }
    if !enabled {
        return refuse(format!(
            "{label:?} is given, and {module} is not enabled on this machine"
        ));
    }
    Ok(())
}

/// Writes one of this process's attributes in one write, as the kernel takes them. `self` is a link, so it is not used.
fn write(calls: &dyn Syscall, proc_root: BorrowedFd<'_>, name: &str, text: &str) -> io::Result<()> {
    let path = format!("{}/attr/{name}", std::process::id());
    sysctl::write(calls, proc_root, &path, text)
}

#[cfg(test)]
mod tests;
