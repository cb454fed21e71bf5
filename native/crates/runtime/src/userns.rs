//! Sets up user namespaces: writing ID mappings, becoming root inside, and creating namespaces for
//! ID-mapped mounts. Also sets time namespace offsets.

use crate::namespaces::Namespaces;
use crate::streams;
use crate::sys::{file, process, socket};
use shoal_protocol::oci::{IdMapping, Linux, TimeOffset, User};
use shoal_protocol::{Failure, FailureCode, WithContext, describe};
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::process::Command;
use std::time::Duration;

/// The time limit of newuidmap and newgidmap.
const HELPER_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum number of ranges in an ID mapping (user_namespaces(7), Linux 4.15).
pub const MAPPINGS_MAX: usize = 340;

/// Rejects mappings that the kernel would reject: too many ranges, an empty range, a range beyond
/// the maximum ID, or overlapping ranges.
pub fn validate(field: &str, mappings: &[IdMapping]) -> Result<(), Failure> {
    let refuse = |message: String| Err(Failure::invalid(format!("reading {field}"), message));
    if mappings.len() > MAPPINGS_MAX {
        return refuse(format!(
            "{} ranges exceed the limit of {MAPPINGS_MAX}",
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
                "range {index} ({}:{}:{}) exceeds the maximum ID",
                mapping.container_id, mapping.host_id, mapping.size
            ));
        }
        for (other, earlier) in mappings[..index].iter().enumerate() {
            let overlap = |own_start, other_start| {
                own_start < other_start + earlier.size && other_start < own_start + mapping.size
            };
            if overlap(mapping.container_id, earlier.container_id)
                || overlap(mapping.host_id, earlier.host_id)
            {
                return refuse(format!("ranges {other} and {index} overlap"));
            }
        }
    }
    Ok(())
}

/// Returns the host's UID and GID of the container's root, if both are mapped.
pub(crate) fn root_on_host(linux: &Linux) -> Option<(u32, u32)> {
    let find = |mappings: &[IdMapping]| {
        let first = mappings.iter().find(|range| range.container_id == 0);
        first.map(|range| range.host_id)
    };
    find(&linux.uid_mappings).zip(find(&linux.gid_mappings))
}

/// Formats mappings for uid_map or gid_map.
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

/// Writes the ID mappings for the user namespace that `pid` has just created. An unprivileged
/// caller uses newuidmap(1) and newgidmap(1). To map only its own ID, it can instead disable
/// setgroups(2).
pub fn write_maps(pid: i32, uids: &[IdMapping], gids: &[IdMapping]) -> Result<(), Failure> {
    write_map(pid, "uid", "newuidmap", uids)?;
    write_map(pid, "gid", "newgidmap", gids)
}

fn write_map(pid: i32, kind: &str, helper: &str, mappings: &[IdMapping]) -> Result<(), Failure> {
    let operation = format!("writing linux.{kind}Mappings");
    let write = |name: &str, text: &str| fs::write(format!("/proc/{pid}/{name}"), text);
    let write_error = match write(&format!("{kind}_map"), &lines(mappings)) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => describe(&error),
        other => return other.context(&operation),
    };
    let helper_result = crate::output_within(
        Command::new(helper)
            .arg(pid.to_string())
            .args(lines(mappings).split_whitespace()),
        HELPER_TIMEOUT,
    );
    let helper_error = match helper_result {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr)
            .trim()
            .replace('\n', "; "),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            "it is not installed; without it, a non-root caller can map only its own ID, with size 1".to_owned()
        }
        Err(error) => describe(&error),
    };
    if kind == "gid" && mappings.len() == 1 && mappings[0].size == 1 {
        // An unprivileged process can map a group only after it disables setgroups
        // (user_namespaces(7)).
        return write("setgroups", "deny")
            .and_then(|()| write("gid_map", &lines(mappings)))
            .context(&operation);
    }
    Err(Failure::system(
        operation,
        format!("{write_error}; {helper}: {helper_error}"),
    ))
}

/// Builds the error for a failed clone into new namespaces, with a hint about the likely cause
/// (user_namespaces(7), clone(2)).
pub(crate) fn cloning_failed(kinds: &Namespaces, error: &io::Error) -> Failure {
    let mut failure = Failure::io("cloning init", error);
    let error = describe(error);
    match (kinds.has(libc::CLONE_NEWUSER), failure.errno) {
        (false, Some(libc::EPERM)) if !rustix::process::geteuid().is_root() => {
            "reading linux.namespaces".clone_into(&mut failure.operation);
            failure.message = format!(
                "rootless container requires user namespaces: add {{\"type\":\"user\"}}, linux.uidMappings and linux.gidMappings ({error})"
            );
        }
        (true, Some(libc::EPERM | libc::ENOSPC | libc::EUSERS)) => {
            // Here, ENOSPC does not mean that a disk is full.
            failure.code = FailureCode::System;
            failure.message = format!(
                "the host does not allow the user namespace that linux.namespaces requests; check the sysctls user.max_user_namespaces and kernel.unprivileged_userns_clone ({error})"
            );
        }
        _ => {}
    }
    failure
}

/// Switches to root in the current user namespace, or to the container's user if root is not
/// mapped.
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
        other => other.context("becoming root of the user namespace"),
    }
}

/// Creates an empty user namespace with these mappings, for use in an ID-mapped mount. The caller
/// must be single-threaded.
pub fn namespace(uids: &[IdMapping], gids: &[IdMapping]) -> Result<OwnedFd, Failure> {
    let operation = "creating a user namespace for an ID mapping";
    let (parent_end, child_end) = socket::pair().context(operation)?;
    let pid = match process::clone(&process::Clone {
        namespaces: libc::CLONE_NEWUSER,
        ..process::Clone::default()
    })
    .context(operation)?
    {
        process::Side::Parent(pid) => pid,
        process::Side::Child => {
            // Close the inherited copy of the parent's end, so that this process sees EOF and exits
            // when the parent closes it.
            streams::close_all_but(&mut [child_end.as_raw_fd()]);
            drop(socket::receive(child_end.as_fd(), &mut [0u8; 1]));
            process::exit_now(0)
        }
    };
    drop(child_end);
    let opened = write_maps(pid, uids, gids).and_then(|()| {
        file::open(format!("/proc/{pid}/ns/user"), libc::O_RDONLY).context(operation)
    });
    drop(parent_end);
    drop(process::wait(pid, 0));
    opened
}

/// Sets the clock offsets of a time namespace that this process has unshared but not yet entered
/// (time_namespaces(7)).
pub(crate) fn set_time_offsets(offsets: &BTreeMap<String, TimeOffset>) -> Result<(), Failure> {
    if offsets.is_empty() {
        return Ok(());
    }
    let text: String = offsets
        .iter()
        .map(|(clock, offset)| format!("{clock} {} {}\n", offset.secs, offset.nanosecs))
        .collect();
    fs::write("/proc/self/timens_offsets", &text).context(format_args!(
        "setting linux.timeOffsets {}",
        text.trim().replace('\n', ", ")
    ))
}

#[cfg(test)]
mod tests;
