//! Applies rlimits to a process. If the host does not permit raising a limit, it is clamped to the
//! current hard limit.

use crate::sys::{check, has_errno};
use shoal_protocol::{Failure, WithContext, oci::Rlimit};
use std::io;

const KINDS: [(&str, u32); 16] = [
    ("RLIMIT_CPU", libc::RLIMIT_CPU),
    ("RLIMIT_FSIZE", libc::RLIMIT_FSIZE),
    ("RLIMIT_DATA", libc::RLIMIT_DATA),
    ("RLIMIT_STACK", libc::RLIMIT_STACK),
    ("RLIMIT_CORE", libc::RLIMIT_CORE),
    ("RLIMIT_RSS", libc::RLIMIT_RSS),
    ("RLIMIT_NPROC", libc::RLIMIT_NPROC),
    ("RLIMIT_NOFILE", libc::RLIMIT_NOFILE),
    ("RLIMIT_MEMLOCK", libc::RLIMIT_MEMLOCK),
    ("RLIMIT_AS", libc::RLIMIT_AS),
    ("RLIMIT_LOCKS", libc::RLIMIT_LOCKS),
    ("RLIMIT_SIGPENDING", libc::RLIMIT_SIGPENDING),
    ("RLIMIT_MSGQUEUE", libc::RLIMIT_MSGQUEUE),
    ("RLIMIT_NICE", libc::RLIMIT_NICE),
    ("RLIMIT_RTPRIO", libc::RLIMIT_RTPRIO),
    ("RLIMIT_RTTIME", libc::RLIMIT_RTTIME),
];

/// Rejects unknown limit types, and soft limits that exceed their hard limit.
pub fn validate(limits: &[Rlimit]) -> Result<(), Failure> {
    limits.iter().try_for_each(|limit| {
        kind(limit)?;
        if limit.soft > limit.hard {
            return Err(Failure::invalid(
                format!("reading process.rlimits {}", limit.kind),
                format!(
                    "soft limit {} is above hard limit {}; lower it",
                    limit.soft, limit.hard
                ),
            ));
        }
        Ok(())
    })
}

/// Sets the limits of a process (0 means this process). Without CAP_SYS_RESOURCE, they are clamped
/// to the current hard limits.
pub fn apply_to(pid: i32, limits: &[Rlimit]) -> Result<(), Failure> {
    limits.iter().try_for_each(|limit| {
        let kind = kind(limit)?;
        set_clamped(pid, kind, limit.soft, limit.hard).context(format_args!(
            "setting {} to {}:{}",
            limit.kind, limit.soft, limit.hard
        ))
    })
}

/// Returns the soft limit on open files.
pub fn open_files() -> io::Result<u64> {
    get(0, libc::RLIMIT_NOFILE).map(|limit| limit.rlim_cur)
}

/// Sets the soft limit on open files, clamped to the hard limit.
pub fn set_open_files(soft: u64) -> io::Result<()> {
    let hard = get(0, libc::RLIMIT_NOFILE)?.rlim_max;
    set_clamped(0, libc::RLIMIT_NOFILE, soft.min(hard), hard)
}

fn get(pid: i32, kind: u32) -> io::Result<libc::rlimit64> {
    let mut current = libc::rlimit64 {
        rlim_cur: 0,
        rlim_max: 0,
    };
    // SAFETY: the output pointer refers to a local struct, and the new limit is null.
    check(unsafe { libc::prlimit64(pid, kind, std::ptr::null(), &raw mut current) })?;
    Ok(current)
}

fn kind(limit: &Rlimit) -> Result<u32, Failure> {
    KINDS
        .iter()
        .find(|(name, _)| *name == limit.kind)
        .map(|(_, kind)| *kind)
        .ok_or_else(|| {
            Failure::invalid(
                "reading process.rlimits",
                format!(
                    "{:?} is not a known limit; use a name from getrlimit(2)",
                    limit.kind
                ),
            )
        })
}

fn set_clamped(pid: i32, kind: u32, soft: u64, hard: u64) -> io::Result<()> {
    let set = |soft: u64, hard: u64| {
        let value = libc::rlimit64 {
            rlim_cur: soft,
            rlim_max: hard,
        };
        // SAFETY: the struct outlives the call, and the output pointer is null.
        check(unsafe { libc::prlimit64(pid, kind, &raw const value, std::ptr::null_mut()) })
            .map(drop)
    };
    match set(soft, hard) {
        Err(error) if has_errno(&error, libc::EPERM) => {
            let current = get(pid, kind)?;
            set(soft.min(current.rlim_max), hard.min(current.rlim_max))
        }
        other => other,
    }
}

#[cfg(test)]
mod tests;
