//! Settings that a group needs before it takes a process: cpusets and the devices that may be opened.

use super::super::devices::{self, List};
use super::super::{is_denied, is_privileged};
use super::V1;
use crate::sys::is;
use shoal_protocol::{Doing, Failure};
use std::io;
use std::path::Path;

impl V1 {
    /// A cpuset that somebody has made before is entered although no limit asks for one.
    pub(super) fn prepare_cpuset(&self, path: &str) -> Result<(), Failure> {
        let dir = self.directory("cpuset", path);
        let there = dir.filter(|dir| self.files.exists(&dir.join("cpuset.cpus")));
        there.map_or(Ok(()), |dir| self.inherit_cpuset(&dir))
    }

    /// A group's cpuset is empty until it is given its parent's, and takes no process while it is.
    pub(super) fn inherit_cpuset(&self, dir: &Path) -> Result<(), Failure> {
        let act = || -> io::Result<()> {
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
        act().doing(format_args!("preparing cpuset {}", dir.display()))
    }

    /// Changes the device list of a group; `held` is None for a fresh one. What the group above may not do itself cannot be
    /// given: of the default devices that is passed over, of the configuration's it is an error.
    pub(super) fn allow_devices(
        &self,
        dir: &Path,
        held: Option<&List>,
        wanted: &List,
    ) -> Result<(), Failure> {
        let change = devices::change(held, wanted);
        let deny = || self.write_devices(dir, "devices.deny", &change.deny, false);
        let allow = || self.write_devices(dir, "devices.allow", &change.allow, true);
        let written = if change.deny_first {
            deny().and_then(|()| allow())
        } else {
            allow().and_then(|()| deny())
        };
        match written {
            // In a user namespace nodes cannot be made at all, so that nothing is opened by this.
            Err(failure) if is_denied(&failure) && !is_privileged() => Ok(()),
            other => other,
        }
    }

    fn write_devices(
        &self,
        dir: &Path,
        name: &str,
        lines: &[String],
        above: bool,
    ) -> Result<(), Failure> {
        let mut rest = lines;
        while !rest.is_empty() {
            let Err((index, error)) = self.files.write_each(&dir.join(name), rest) else {
                return Ok(());
            };
            let line = &rest[index];
            if !(above && is(&error, libc::EPERM) && devices::is_default(line)) {
                return Err(error).doing(format_args!(
                    "setting linux.resources.devices: writing {line:?} to {}",
                    dir.join(name).display()
                ));
            }
            rest = &rest[index + 1..];
        }
        Ok(())
    }
}
