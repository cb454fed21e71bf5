//! Applies the AppArmor profile and SELinux label of a process. They are written through a private
//! procfs, so that an image cannot redirect the writes (CVE-2025-52881).

use crate::sys::Syscall;
use crate::sysctl::{self};
use shoal_protocol::{Failure, WithContext, oci};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};

/// The maximum label length. A procfs write is limited to one page, including the command prefix
/// and the terminator.
const LABEL_BYTES_MAX: usize = 4000;
/// The AppArmor profile name that means no confinement.
const UNCONFINED: &str = "unconfined";
/// The magic number of selinuxfs (<linux/magic.h>).
const SELINUX_MAGIC: i64 = 0xf97c_ff8c;

/// The security modules that are enabled on the host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Modules {
    pub apparmor: bool,
    pub selinux: bool,
}

impl Modules {
    /// Detects the modules from the host's files. Must be called before the root is changed.
    pub fn detect_on_host(calls: &dyn Syscall) -> Self {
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

/// The validated security labels of a process. An empty string means no label.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Labels {
    apparmor: String,
    selinux: String,
}

impl Labels {
    /// Validates process.apparmorProfile and process.selinuxLabel. A label for a module that is not
    /// enabled is rejected, because the container would silently run unconfined.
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

    /// Returns whether no label is set.
    pub fn is_empty(&self) -> bool {
        self.apparmor.is_empty() && self.selinux.is_empty()
    }

    /// Sets the labels, which take effect at exec. The SELinux label also applies to keys created
    /// afterwards, so call this before creating the session keyring. The caller must be
    /// single-threaded, still privileged, and in its own PID namespace.
    pub fn apply(&self, calls: &dyn Syscall) -> Result<(), Failure> {
        if self.is_empty() {
            return Ok(());
        }
        let proc_root = sysctl::private_proc(calls)?;
        for attr in self.attr_writes() {
            let written = match write(calls, proc_root.as_fd(), attr.attribute, &attr.text) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    attr.legacy_attribute.map_or(Err(error), |name| {
                        write(calls, proc_root.as_fd(), name, &attr.text)
                    })
                }
                other => other,
            };
            written.context(format_args!("setting {}", attr.label))?;
        }
        Ok(())
    }

    /// Returns the attribute writes, in order.
    fn attr_writes(&self) -> Vec<AttrWrite> {
        let mut writes = Vec::new();
        if !self.selinux.is_empty() {
            writes.extend(["exec", "keycreate"].map(|attribute| AttrWrite {
                attribute,
                legacy_attribute: None,
                text: self.selinux.clone(),
                label: format!("process.selinuxLabel {:?}", self.selinux),
            }));
        }
        if !self.apparmor.is_empty() {
            writes.push(AttrWrite {
                attribute: "apparmor/exec",
                legacy_attribute: Some("exec"),
                text: format!("exec {}", self.apparmor),
                label: format!("process.apparmorProfile {:?}", self.apparmor),
            });
        }
        writes
    }
}

/// A write to a file under /proc/PID/attr.
#[derive(Debug, PartialEq, Eq)]
struct AttrWrite {
    attribute: &'static str,
    /// The attribute to use on kernels that lack `attribute` (before 5.8).
    legacy_attribute: Option<&'static str>,
    text: String,
    /// The configuration field and value, for error messages.
    label: String,
}

fn check(field: &str, label: &str, module: &str, enabled: bool) -> Result<(), Failure> {
    let refuse = |reason: String| Err(Failure::invalid(format!("reading {field}"), reason));
    if label.is_empty() {
        return Ok(());
    }
    if label.len() > LABEL_BYTES_MAX || label.contains(['\0', '\n']) {
        return refuse(format!(
            "{label:?} is longer than {LABEL_BYTES_MAX} bytes or contains a NUL byte or a newline"
        ));
    }
    if !enabled {
        return refuse(format!(
            "{label:?} is specified, but {module} is not enabled on this host"
        ));
    }
    Ok(())
}

/// Writes an attribute of this process in a single write, as the kernel requires. The path uses the
/// PID, because `self` is a symlink.
fn write(calls: &dyn Syscall, proc_root: BorrowedFd<'_>, name: &str, text: &str) -> io::Result<()> {
    let path = format!("{}/attr/{name}", std::process::id());
    sysctl::write(calls, proc_root, &path, text)
}

#[cfg(test)]
mod tests;
