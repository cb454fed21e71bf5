//! Mounts a path of the host with the owners that a container in a user namespace sees.
//!
//! `docker cp` uses such mounts while the container is stopped. The kernel grants no privilege over
//! a file whose owner is not mapped, so even root cannot open the private files of the host's users.

use serde::Deserialize;
use shoal_protocol::calls::parse;
use shoal_protocol::oci::IdMapping;
use shoal_protocol::{Failure, WithContext};
use shoal_runtime::sys::{Kernel, MountAttr, Syscall, has_errno};
use shoal_runtime::userns;
use std::os::fd::AsFd;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Request {
    source: String,
    target: String,
    recursive: bool,
    /// The mappings of the container.
    uid_mappings: Vec<IdMapping>,
    gid_mappings: Vec<IdMapping>,
}

/// Creates a private bind mount. The caller must be single-threaded.
pub fn run(body: &str) -> Result<(), Failure> {
    let request: Request = parse("mapped-bind", body.as_bytes())?;
    let operation = format!("mapping the owners of {}", request.source);
    let id_mapping = userns::namespace(
        &reverse(&request.uid_mappings),
        &reverse(&request.gid_mappings),
    )?;
    let change = MountAttr {
        propagation: libc::MS_PRIVATE,
        ..MountAttr::mapped(id_mapping.as_fd())
    };
    let tree = Kernel.open_tree_path(&request.source, request.recursive);
    let tree = tree.context(&operation)?;
    let mapped = Kernel.mount_setattr(tree.as_fd(), &change, request.recursive);
    if mapped.as_ref().is_err_and(|e| has_errno(e, libc::EINVAL)) {
        let reason = "its file system does not support idmapped mounts";
        return Err(Failure::invalid(operation, reason));
    }
    mapped
        .and_then(|()| Kernel.open(&request.target, libc::O_PATH))
        .and_then(|target| Kernel.move_mount(tree.as_fd(), target.as_fd()))
        .context(&operation)
}

/// The files have the host's IDs on disk, and must appear with the container's.
fn reverse(mappings: &[IdMapping]) -> Vec<IdMapping> {
    let swap = |range: &IdMapping| IdMapping {
        container_id: range.host_id,
        host_id: range.container_id,
        size: range.size,
    };
    mappings.iter().map(swap).collect()
}
