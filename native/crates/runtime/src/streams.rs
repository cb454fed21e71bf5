//! Sets up the standard streams of a container process and controls which other descriptors it
//! inherits.

use crate::sys::{file, process};
use crate::{devices, userns};
use rustix::fs::{Gid, Uid, fchown};
use rustix::io::Errno;
use shoal_protocol::oci::Linux;
use shoal_protocol::{Failure, WithContext};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};

/// The first descriptor number after the standard streams.
pub const FIRST_FD: u32 = 3;
/// The magic number of pipefs, the filesystem of anonymous pipes.
const PIPEFS_MAGIC: i64 = 0x5049_5045;

/// The standard streams configuration of a container process.
pub enum Stdio {
    /// The process inherits its parent's streams.
    Inherit,
    Fds(Streams),
    /// The process gets a terminal in the container. The master is sent over the socket
    /// (SCM_RIGHTS).
    Terminal {
        console_socket: OwnedFd,
    },
}

/// The descriptors to use as the standard streams of one process.
pub struct Streams {
    /// If this is `None`, the container's /dev/null is used.
    pub stdin: Option<OwnedFd>,
    pub stdout: OwnedFd,
    pub stderr: OwnedFd,
}

impl Stdio {
    /// Opens /dev/null if the process has no stdin.
    pub(crate) fn null(&self) -> Result<Option<OwnedFd>, Failure> {
        let needs_null = matches!(self, Self::Fds(Streams { stdin: None, .. }));
        let null = needs_null.then(|| devices::null(libc::O_RDONLY));
        null.transpose().context("opening /dev/null for stdin")
    }

    /// Gives the pipes to root of the container's user namespace, if it has one. Otherwise the
    /// process could neither reopen /dev/stdout nor pass the pipes on to its user.
    pub(crate) fn give_to_mapped_root(&self, linux: &Linux) -> Result<(), Failure> {
        let (Self::Fds(streams), Some((uid, gid))) = (self, userns::root_on_host(linux)) else {
            return Ok(());
        };
        let mut pipes = streams
            .stdin
            .iter()
            .chain([&streams.stdout, &streams.stderr]);
        pipes
            .try_for_each(|pipe| set_stream_owner(pipe.as_fd(), uid, gid, false))
            .context("changing the owner of the standard streams")
    }

    /// Returns the descriptors that the new process must keep open.
    pub(crate) fn fds(&self) -> Vec<RawFd> {
        match self {
            Self::Inherit => Vec::new(),
            Self::Fds(streams) => streams
                .stdin
                .iter()
                .chain([&streams.stdout, &streams.stderr])
                .map(AsRawFd::as_raw_fd)
                .collect(),
            Self::Terminal { console_socket } => vec![console_socket.as_raw_fd()],
        }
    }
}

/// Duplicates the streams onto descriptors 0, 1 and 2. `null` replaces a missing stdin.
pub(crate) fn install(stdio: &Stdio, null: Option<&OwnedFd>) -> Result<(), Failure> {
    let Stdio::Fds(streams) = stdio else {
        return Ok(());
    };
    let stdin = streams.stdin.as_ref().or(null);
    let sources = [stdin, Some(&streams.stdout), Some(&streams.stderr)];
    for ((number, source), name) in (0..).zip(sources).zip(["stdin", "stdout", "stderr"]) {
        let Some(source) = source else { continue };
        process::duplicate_to(source.as_fd(), number).context(format_args!("setting {name}"))?;
    }
    Ok(())
}

/// Makes the user the owner of any pipes or container terminal at descriptors 0, 1 and 2, so that
/// the process can reopen /dev/stdout. Other files are left alone, because changing the owner of a
/// host device node would be permanent.
pub(crate) fn set_owner(uid: u32, gid: u32, has_container_terminal: bool) -> Result<(), Failure> {
    for number in 0..=2 {
        // SAFETY: the standard streams stay open for the lifetime of the process, and nothing
        // closes them here.
        let stream = unsafe { BorrowedFd::borrow_raw(number) };
        let result = set_stream_owner(stream, uid, gid, has_container_terminal);
        result.context(format_args!(
            "changing the owner of standard stream {number} to user {uid}"
        ))?;
    }
    Ok(())
}

fn set_stream_owner(
    stream: BorrowedFd<'_>,
    uid: u32,
    gid: u32,
    has_container_terminal: bool,
) -> io::Result<()> {
    let Ok(stat) = file::stat(stream) else {
        // The stream is closed, so there is nothing to change.
        return Ok(());
    };
    let is_pipe = stat.has_type(libc::S_IFIFO) && file::file_system(stream)? == PIPEFS_MAGIC;
    let result = if is_pipe {
        fchown(stream, Some(Uid::from_raw(uid)), Some(Gid::from_raw(gid)))
    } else if has_container_terminal && stat.has_type(libc::S_IFCHR) {
        // The terminal keeps the group that its devpts assigned.
        fchown(stream, Some(Uid::from_raw(uid)), None)
    } else {
        Ok(())
    };
    match result {
        // The owner of a pipe from outside our user namespace cannot be changed.
        Err(Errno::PERM | Errno::INVAL) if is_pipe => Ok(()),
        other => Ok(other?),
    }
}

/// Returns the numbers of the first `count` descriptors after the standard streams.
pub(crate) fn preserved(count: u32) -> impl Iterator<Item = RawFd> {
    (FIRST_FD..FIRST_FD.saturating_add(count)).filter_map(|number| RawFd::try_from(number).ok())
}

/// Marks all descriptors close-on-exec, except for the standard streams and the next
/// `preserved_count` descriptors.
pub(crate) fn set_close_on_exec_for_others(preserved_count: u32) -> Result<(), Failure> {
    let first = FIRST_FD.saturating_add(preserved_count);
    let close = || -> io::Result<()> {
        process::close_on_exec_from(first)?;
        preserved(preserved_count).try_for_each(process::keep_across_exec)
    };
    close().context("closing descriptors")
}

/// Closes all descriptors except the standard streams and those in `fds_to_keep`. The process must
/// not use any of the closed descriptors afterwards.
pub fn close_all_but(fds_to_keep: &mut [RawFd]) {
    fds_to_keep.sort_unstable();
    let mut first = FIRST_FD;
    for fd in fds_to_keep.iter().filter_map(|fd| u32::try_from(*fd).ok()) {
        if fd > first {
            process::close_between(first, fd - 1);
        }
        first = first.max(fd + 1);
    }
    process::close_between(first, u32::MAX);
}
