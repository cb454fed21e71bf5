//! The three standard streams of a program, and which other descriptors it gets.

use crate::devices;
use crate::sys::{file, process};
use rustix::fs::{Gid, Uid, fchown};
use rustix::io::Errno;
use shoal_protocol::{Doing, Failure};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};

/// The first descriptor number after the standard streams.
pub const FIRST_FD: u32 = 3;
/// Magic number of the file system that anonymous pipes are on.
const PIPEFS_MAGIC: i64 = 0x5049_5045;

/// Where a program's standard streams go.
pub enum Stdio {
    /// They are its parent's.
    Inherit,
    Fds(Streams),
    /// A terminal of the container's own, whose master is sent over the socket (SCM_RIGHTS).
    Terminal {
        console_socket: OwnedFd,
    },
}

/// Descriptors made for one program.
pub struct Streams {
    /// None for the container's own /dev/null.
    pub stdin: Option<OwnedFd>,
    pub stdout: OwnedFd,
    pub stderr: OwnedFd,
}

impl Stdio {
    /// /dev/null, for streams without a stdin.
    pub(crate) fn null(&self) -> Result<Option<OwnedFd>, Failure> {
        let wanted = matches!(self, Self::Fds(Streams { stdin: None, .. }));
        let null = wanted.then(|| devices::null(libc::O_RDONLY));
        null.transpose().doing("opening /dev/null for stdin")
    }

    /// Every descriptor that the new process needs of these.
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

/// Puts the streams at 0, 1 and 2; `null` stands for a stdin that is not there.
pub(crate) fn put(stdio: &Stdio, null: Option<&OwnedFd>) -> Result<(), Failure> {
    let Stdio::Fds(streams) = stdio else {
        return Ok(());
    };
    let stdin = streams.stdin.as_ref().or(null);
    let sources = [stdin, Some(&streams.stdout), Some(&streams.stderr)];
    for ((number, source), name) in (0..).zip(sources).zip(["stdin", "stdout", "stderr"]) {
        let Some(source) = source else { continue };
        process::duplicate_to(source.as_fd(), number).doing(format_args!("setting {name}"))?;
    }
    Ok(())
}

/// Gives pipes and the container's own terminal at 0, 1 and 2 to the user, so that the program can open /dev/stdout again.
/// Nothing else is given away: a device node of the host would stay its user's for ever.
pub(crate) fn give(uid: u32, gid: u32, own_terminal: bool) -> Result<(), Failure> {
    for number in 0..=2 {
        // SAFETY: the standard streams are open for the life of the process and nobody else closes them here.
        let stream = unsafe { BorrowedFd::borrow_raw(number) };
        let given = give_one(stream, uid, gid, own_terminal);
        given.doing(format_args!(
            "giving standard stream {number} to user {uid}"
        ))?;
    }
    Ok(())
}

fn give_one(stream: BorrowedFd<'_>, uid: u32, gid: u32, own_terminal: bool) -> io::Result<()> {
    let Ok(stat) = file::stat(stream) else {
        // Closed: there is nothing to give.
        return Ok(());
    };
    let pipe = stat.is(libc::S_IFIFO) && file::file_system(stream)? == PIPEFS_MAGIC;
    let result = if pipe {
        fchown(stream, Some(Uid::from_raw(uid)), Some(Gid::from_raw(gid)))
    } else if own_terminal && stat.is(libc::S_IFCHR) {
        // A terminal's group is that of its devpts.
        fchown(stream, Some(Uid::from_raw(uid)), None)
    } else {
        Ok(())
    };
    match result {
        // A pipe of somebody outside our user namespace stays theirs.
        Err(Errno::PERM | Errno::INVAL) if pipe => Ok(()),
        other => Ok(other?),
    }
}

/// The numbers of so many descriptors after the standard streams.
pub(crate) fn preserved(count: u32) -> impl Iterator<Item = RawFd> {
    (FIRST_FD..FIRST_FD.saturating_add(count)).filter_map(|number| RawFd::try_from(number).ok())
}

/// Leaves the program its standard streams and `preserved_count` descriptors after them; everything else closes at exec.
pub(crate) fn close_rest(preserved_count: u32) -> Result<(), Failure> {
    let first = FIRST_FD.saturating_add(preserved_count);
    let close = || -> io::Result<()> {
        process::close_on_exec_from(first)?;
        preserved(preserved_count).try_for_each(process::keep_over_exec)
    };
    close().doing("closing descriptors")
}

/// Closes every descriptor above the standard streams but those in `kept`, of a process that is to use no other any more.
pub fn close_all_but(kept: &mut [RawFd]) {
    kept.sort_unstable();
    let mut first = FIRST_FD;
    for fd in kept.iter().filter_map(|fd| u32::try_from(*fd).ok()) {
        if fd > first {
            process::close_between(first, fd - 1);
        }
        first = first.max(fd + 1);
    }
    process::close_between(first, u32::MAX);
}
