//! Allocates a container's pseudo-terminal and sends the master over the console socket. The
//! terminal is opened through a descriptor of the container's devpts, so that no path in the image
//! is trusted (CVE-2025-52565).

use crate::sys::{file, process, socket};
use shoal_protocol::{Failure, oci::ConsoleSize};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// The filesystem magic number of devpts (<linux/magic.h>).
const DEVPTS_SUPER_MAGIC: i64 = 0x1cd1;
/// The major and minor number of a ptmx device.
const PTMX: (u32, u32) = (5, 2);
/// openat2 flags that forbid symlinks, magic links and escaping the root.
const STRICT: u64 = libc::RESOLVE_BENEATH | file::NO_SYMLINKS | libc::RESOLVE_NO_MAGICLINKS;
/// The name that is sent along with the master descriptor, as runc does.
const MASTER_NAME: &[u8] = b"/dev/ptmx";

/// Opens a terminal in the devpts at /dev/pts under `root` and sends its master over `socket`. The
/// slave becomes this session's controlling terminal and standard streams, and is returned.
pub(crate) fn open(
    root: BorrowedFd<'_>,
    size: Option<&ConsoleSize>,
    socket: BorrowedFd<'_>,
) -> Result<OwnedFd, Failure> {
    let to_failure = |operation: &str, error: io::Error| {
        Failure::io(format!("{operation} for process.terminal"), &error)
    };
    let pts = file::openat2(root, "dev/pts", libc::O_PATH | libc::O_DIRECTORY, STRICT)
        .map_err(|error| to_failure("opening /dev/pts", error))?;
    let kind =
        file::file_system(pts.as_fd()).map_err(|error| to_failure("inspecting /dev/pts", error))?;
    if kind != DEVPTS_SUPER_MAGIC {
        return Err(Failure::invalid(
            "opening /dev/pts for process.terminal",
            "not a devpts filesystem; add a devpts mount to mounts",
        ));
    }
    let allocate = || -> io::Result<(OwnedFd, OwnedFd)> {
        let flags = libc::O_RDWR | libc::O_NOCTTY | libc::O_NOFOLLOW;
        let master = file::openat(pts.as_fd(), "ptmx", flags, 0)?;
        let stat = file::stat(master.as_fd())?;
        if !stat.has_type(libc::S_IFCHR) || (stat.major, stat.minor) != PTMX {
            return Err(io::Error::from_raw_os_error(libc::ENODEV));
        }
        let slave = process::terminal_peer(master.as_fd())?;
        if let Some(size) = size.filter(|size| (size.height, size.width) != (0, 0)) {
            process::set_terminal_size(master.as_fd(), size.height, size.width)?;
        }
        rustix::process::ioctl_tiocsctty(slave.as_fd())?;
        for number in 0..=2 {
            process::duplicate_to(slave.as_fd(), number)?;
        }
        Ok((master, slave))
    };
    let (master, slave) = allocate().map_err(|error| to_failure("allocating a terminal", error))?;
    socket::send_with_fds(socket, MASTER_NAME, &[master.as_fd()])
        .map_err(|error| to_failure("sending the master to the console socket", error))?;
    Ok(slave)
}
