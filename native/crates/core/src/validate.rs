//! Validates a create request against the core's requirements, in addition to those of the OCI
//! runtime.

use crate::records;
use shoal_protocol::Failure;
use shoal_protocol::calls::{self, Create, Healthcheck, LogMode};
use shoal_protocol::oci::ConsoleSize;
use shoal_runtime::namespaces::Namespaces;
use shoal_runtime::plan::{Input, Plan, RootSource};
use shoal_runtime::{id, rootfs_path};
use std::borrow::Cow;

/// A create request that has passed validation.
pub struct ValidatedCreate<'a> {
    /// The request without its OCI spec, which the monitor reads from the journal.
    pub create: Create,
    pub cgroup: String,
    pub namespaces: Namespaces,
    /// The bytes to write to the journal: the original request, with the default cgroup path filled
    /// in.
    pub journal: Cow<'a, [u8]>,
}

/// Parses and validates a `create` or `run` request, as indicated by `name`. A request without a
/// cgroup path gets one under `cgroup_parent`.
pub fn read<'a>(
    name: &str,
    call: &'a [u8],
    cgroup_parent: &str,
) -> Result<ValidatedCreate<'a>, Failure> {
    let mut create: Create = calls::parse(name, call)?;
    let mut journal = Cow::Borrowed(call);
    if create.spec.linux.cgroups_path.is_empty() {
        create.spec.linux.cgroups_path = format!("{cgroup_parent}/{}", create.container_id);
        journal = records::encode(&create).into();
    }
    let plan = plan(&mut create)?;
    Ok(ValidatedCreate {
        create,
        cgroup: plan.cgroup,
        namespaces: plan.namespaces,
        journal,
    })
}

/// Validates a create request and moves its OCI spec into a plan. Every error names the offending
/// field.
pub fn plan(create: &mut Create) -> Result<Plan, Failure> {
    id::check(&create.container_id)?;
    if create.spec.process.args.is_empty() {
        let reason = "args is empty; specify the command to run";
        return Err(Failure::invalid("reading process", reason));
    }
    check_log(create)?;
    create.health.as_ref().map(health_command).transpose()?;
    let mut spec = std::mem::take(&mut create.spec);
    if spec.linux.intel_rdt.is_some() {
        return Err(Failure::invalid(
            "reading linux.intelRdt",
            "the resident core does not support Intel RDT; omit the field or use the OCI command line",
        ));
    }
    let cgroup = spec.linux.cgroups_path.clone();
    if let Some(size) = create.console_size {
        spec.process.console_size = Some(ConsoleSize {
            height: size.rows,
            width: size.columns,
        });
    }
    let plan = Plan::new(Input {
        container_id: create.container_id.clone(),
        spec,
        root: RootSource::Overlay(create.rootfs.clone()),
        cgroup,
    })?;
    if !plan.creates(libc::CLONE_NEWNS) {
        return Err(Failure::invalid(
            "reading linux.namespaces",
            "a container needs its own mount namespace; add {\"type\":\"mount\"}",
        ));
    }
    Ok(plan)
}

fn check_log(create: &Create) -> Result<(), Failure> {
    let Some(log) = &create.log else {
        return Ok(());
    };
    rootfs_path::components("reading log.path", &log.path)?;
    if let Some(directory) = &log.archive_directory {
        rootfs_path::components("reading log.archiveDirectory", directory)?;
    }
    if log.max_files == 0 || log.max_size_bytes == Some(0) {
        return Err(Failure::invalid(
            "reading log",
            "maxFiles and maxSizeBytes must be at least 1",
        ));
    }
    if log.mode == LogMode::NonBlocking && log.max_buffer_bytes == 0 {
        return Err(Failure::invalid(
            "reading log.maxBufferBytes",
            "the buffer size must be at least 1; increase it or use blocking mode",
        ));
    }
    Ok(())
}

/// Returns the command of a health check, or `None` if the check is disabled.
pub fn health_command(check: &Healthcheck) -> Result<Option<Vec<String>>, Failure> {
    let operation = "reading health.test";
    let refuse = |message: String| Err(Failure::invalid(operation, message));
    match check.test.split_first() {
        None => Ok(None),
        Some((keyword, [])) if keyword == "NONE" => Ok(None),
        Some((keyword, rest)) if keyword == "CMD" && !rest.is_empty() => Ok(Some(rest.to_vec())),
        Some((keyword, [command])) if keyword == "CMD-SHELL" => {
            Ok(Some(vec!["/bin/sh".into(), "-c".into(), command.clone()]))
        }
        Some((keyword, rest)) => refuse(format!(
            "{keyword:?} with {} arguments is not valid; expected [\"CMD\", ARG...], [\"CMD-SHELL\", COMMAND] or [\"NONE\"]",
            rest.len()
        )),
    }
}

#[cfg(test)]
mod tests;
