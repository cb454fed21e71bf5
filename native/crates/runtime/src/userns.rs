//! User namespaces: mappings written by the parent, becoming root inside, namespaces that only carry a mapping; and clock offsets.

use crate::namespaces::Namespaces;
use crate::streams;
use crate::sys::{file, process, socket};
use shoal_protocol::oci::{IdMapping, TimeOffset, User};
use shoal_protocol::{Doing, Failure, FailureCode, describe};
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::process::Command;

/// Most ranges of one mapping that the kernel takes (user_namespaces(7), Linux 4.15).
pub const MAPPINGS_MAX: usize = 340;

/// Refuses what the kernel would: no range, an empty one, one past the last id, ranges that overlap.
pub fn validate(field: &str, mappings: &[IdMapping]) -> Result<(), Failure> {
    let refuse = |message: String| Err(Failure::invalid(format!("reading {field}"), message));
    if mappings.len() > MAPPINGS_MAX {
        return refuse(format!(
            "{} ranges are over the limit of {MAPPINGS_MAX}",
            mappings.len()
        ));
    }
    for (index, mapping) in mappings.iter().enumerate() {
        let end = |start: u32| start.checked_add(mapping.size);
        if mapping.size == 0 {
            return refuse(format!("range {index} has size 0"));
        }
        if end(mapping.container_id).is_none() || end(mapping.host_id).is_none() {
            return refuse(format!(
                "range {index} ({}:{}:{}) ends after the last id",
                mapping.container_id, mapping.host_id, mapping.size
            ));
        }
        for (other, before) in mappings[..index].iter().enumerate() {
            let overlap =
                |ours, theirs| ours < theirs + before.size && theirs < ours + mapping.size;
            if overlap(mapping.container_id, before.container_id)
                || overlap(mapping.host_id, before.host_id)
            {
                return refuse(format!("ranges {other} and {index} overlap"));
            }
        }
    }
    Ok(())
}

/// The text of uid_map and gid_map.
fn lines(mappings: &[IdMapping]) -> String {
    mappings
        .iter()
        .map(|mapping| {
            format!(
                "{} {} {}\n",
                mapping.container_id, mapping.host_id, mapping.size
            )
        })
        .collect()
}

/// Maps the ids of the user namespace that `pid` has just made. Without privilege by newuidmap(1) and newgidmap(1), or, for one own id
/// only, by giving up setgroups(2).
pub fn write_maps(pid: i32, uids: &[IdMapping], gids: &[IdMapping]) -> Result<(), Failure> {
    write_map(pid, "uid", "newuidmap", uids)?;
    write_map(pid, "gid", "newgidmap", gids)
}

fn write_map(pid: i32, kind: &str, helper: &str, mappings: &[IdMapping]) -> Result<(), Failure> {
    let doing = format!("writing linux.{kind}Mappings");
    let write = |name: &str, text: &str| fs::write(format!("/proc/{pid}/{name}"), text);
    let refused = match write(&format!("{kind}_map"), &lines(mappings)) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => describe(&error),
        other => return other.doing(&doing),
    };
    let helped = Command::new(helper)
        .arg(pid.to_string())
        .args(lines(mappings).split_whitespace())
        .output();
    let words = match helped {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr)
            .trim()
            .replace('\n', "; "),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            "it is not installed, and without it a caller who is not root maps nothing but its own id, with size 1".to_owned()
        }
        Err(error) => describe(&error),
    };
    if kind == "gid" && mappings.len() == 1 && mappings[0].size == 1 {
        // Without privilege a group can be mapped only by who gives up dropping groups (user_namespaces(7)).
        return write("setgroups", "deny")
            .and_then(|()| write("gid_map", &lines(mappings)))
            .doing(&doing);
    }
    Err(Failure::system(
        doing,
        format!("{refused}; {helper} said: {words}"),
    ))
}

/// Why a process could not be cloned into its namespaces (user_namespaces(7), clone(2)).
pub(crate) fn cloning_failed(kinds: &Namespaces, error: &io::Error) -> Failure {
    let mut failure = Failure::io("cloning init", error);
    let error = describe(error);
    match (kinds.has(libc::CLONE_NEWUSER), failure.errno) {
        (false, Some(libc::EPERM)) if !rustix::process::geteuid().is_root() => {
            "reading linux.namespaces".clone_into(&mut failure.doing);
            failure.message = format!(
                "rootless container requires user namespaces: add {{\"type\":\"user\"}}, linux.uidMappings and linux.gidMappings ({error})"
            );
        }
        (true, Some(libc::EPERM | libc::ENOSPC | libc::EUSERS)) => {
            // Not a disk that is full.
            failure.code = FailureCode::System;
            failure.message = format!(
                "the machine allows no user namespace, which linux.namespaces asks for; look at the sysctls user.max_user_namespaces and kernel.unprivileged_userns_clone ({error})"
            );
        }
        _ => {}
    }
    failure
}

/// Becomes root of the user namespace that this process is in, or the process's own user where root is not mapped.
pub(crate) fn become_root(user: &User) -> Result<(), Failure> {
    let become_id = |uid: u32, gid: u32| process::set_ids(uid, gid);
    match become_id(0, 0) {
        Err(error) if error.raw_os_error() == Some(libc::EINVAL) => become_id(user.uid, user.gid)
            .map_err(|_| {
                Failure::invalid(
                    "reading linux.uidMappings",
                    format!(
                        "neither root nor {}:{} of the container is mapped",
                        user.uid, user.gid
                    ),
                )
            }),
        other => other.doing("becoming root of the user namespace"),
    }
}

/// A user namespace with these mappings in which nothing runs: what an idmapped mount is made with. One thread only.
pub fn namespace(uids: &[IdMapping], gids: &[IdMapping]) -> Result<OwnedFd, Failure> {
    let doing = "making a user namespace for mappings";
    let (ours, theirs) = socket::pair().doing(doing)?;
    let pid = match process::clone(&process::Clone {
        namespaces: libc::CLONE_NEWUSER,
        ..process::Clone::default()
    })
    .doing(doing)?
    {
        process::Side::Parent(pid) => pid,
        process::Side::Child => {
            // Only copies of our own ends: the parent's end of file is to end this process.
            streams::close_all_but(&mut [theirs.as_raw_fd()]);
            drop(socket::receive(theirs.as_fd(), &mut [0u8; 1]));
            process::exit_now(0)
        }
    };
    drop(theirs);
    let opened = write_maps(pid, uids, gids)
        .and_then(|()| file::open(format!("/proc/{pid}/ns/user"), libc::O_RDONLY).doing(doing));
    drop(ours);
    drop(process::wait(pid, 0));
    opened
}

/// Sets the clocks of the time namespace that this process has unshared and not entered (time_namespaces(7)).
pub(crate) fn set_time_offsets(offsets: &BTreeMap<String, TimeOffset>) -> Result<(), Failure> {
    if offsets.is_empty() {
        return Ok(());
    }
    let text: String = offsets
        .iter()
        .map(|(clock, offset)| format!("{clock} {} {}\n", offset.secs, offset.nanosecs))
        .collect();
    fs::write("/proc/self/timens_offsets", &text).doing(format_args!(
        "setting linux.timeOffsets {}",
        text.trim().replace('\n', ", ")
    ))
}

#[cfg(test)]
mod tests;
