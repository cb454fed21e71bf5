//! Settings that a v1 cgroup needs before a process joins it: the cpuset and the device rules.

use super::super::devices::{self, List};
use super::super::{is_denied, is_privileged};
use super::V1;
use crate::sys::has_errno;
use shoal_protocol::{Failure, WithContext};
use std::io;
use std::path::Path;

impl V1 {
    /// Initializes a pre-existing cpuset cgroup, which the container joins even if no limit
    /// requires it.
    pub(super) fn prepare_cpuset(&self, path: &str) -> Result<(), Failure> {
        let dir = self.directory("cpuset", path);
        let existing = dir.filter(|dir| self.files.exists(&dir.join("cpuset.cpus")));
        existing.map_or(Ok(()), |dir| self.inherit_cpuset(&dir))
    }

    /// Copies the parent's CPUs and memory nodes into an empty cpuset. A new cpuset is empty and
    /// rejects processes until this is done.
    pub(super) fn inherit_cpuset(&self, dir: &Path) -> Result<(), Failure> {
        let copy_from_parent = || -> io::Result<()> {
            let Some(parent) = dir.parent() else {
                return Ok(());
            };
            for name in ["cpuset.cpus", "cpuset.mems"] {
                if self.files.read(&dir.join(name))?.trim().is_empty() {
                    let value = self.files.read(&parent.join(name))?;
                    self.files.write(&dir.join(name), value.trim())?;
                }
            }
            Ok(())
        };
        copy_from_parent().context(format_args!("preparing cpuset {}", dir.display()))
    }

    /// Updates a cgroup's device list. `current` is `None` for a new cgroup.
    ///
    /// A device that the parent cgroup denies cannot be allowed. Such a device is skipped if it is
    /// a default, and is an error if it is configured.
    pub(super) fn allow_devices(
        &self,
        dir: &Path,
        current: Option<&List>,
        desired: &List,
    ) -> Result<(), Failure> {
        let change = devices::change(current, desired);
        let deny = || self.write_devices(dir, "devices.deny", &change.deny, false);
        let allow = || self.write_devices(dir, "devices.allow", &change.allow, true);
        let written = if change.deny_first {
            deny().and_then(|()| allow())
        } else {
            allow().and_then(|()| deny())
        };
        match written {
            // Device nodes cannot be created in a user namespace, so ignoring this error grants no
            // access.
            Err(failure) if is_denied(&failure) && !is_privileged() => Ok(()),
            other => other,
        }
    }

    fn write_devices(
        &self,
        dir: &Path,
        name: &str,
        lines: &[String],
        skip_denied_defaults: bool,
    ) -> Result<(), Failure> {
        let mut rest = lines;
        while !rest.is_empty() {
            let Err((index, error)) = self.files.write_each(&dir.join(name), rest) else {
                return Ok(());
            };
            let line = &rest[index];
            if !(skip_denied_defaults
                && has_errno(&error, libc::EPERM)
                && devices::is_default(line))
            {
                return Err(error).context(format_args!(
                    "setting linux.resources.devices: writing {line:?} to {}",
                    dir.join(name).display()
                ));
            }
            rest = &rest[index + 1..];
        }
        Ok(())
    }
}
