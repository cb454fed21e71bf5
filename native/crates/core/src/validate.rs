//! Validates a create call: what the core asks of a configuration beyond what any runtime does.

use crate::records;
use shoal_protocol::Failure;
use shoal_protocol::calls::{self, Create, Healthcheck, LogMode};
use shoal_protocol::oci::ConsoleSize;
use shoal_runtime::namespaces::Namespaces;
use shoal_runtime::plan::{Input, Plan, RootSource};
use shoal_runtime::{id, rootfs_path};
use std::borrow::Cow;

/// A create call that has been checked as a whole.
pub struct ValidatedCreate<'a> {
    /// Without its configuration, which the monitor reads again from the journal.
    pub create: Create,
    pub cgroup: String,
    pub namespaces: Namespaces,
    /// The call as it is kept: as it came, but with its group.
    pub journal: Cow<'a, [u8]>,
}

/// Reads and checks a create call (or run, by its `name`). One without a group gets its own in `cgroup_parent`.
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

/// Checks and reads a create call, whose configuration is the plan's afterwards. Every refusal names field and value.
pub fn plan(create: &mut Create) -> Result<Plan, Failure> {
    id::check(&create.container_id)?;
    if create.spec.process.args.is_empty() {
        let why = "args is empty; give the command to run";
        return Err(Failure::invalid("reading process", why));
    }
    check_log(create)?;
    create.health.as_ref().map(health_command).transpose()?;
    let mut spec = std::mem::take(&mut create.spec);
    if spec.linux.intel_rdt.is_some() {
        return Err(Failure::invalid(
            "reading linux.intelRdt",
            "the resident core gives containers no class of service; leave it out, or use the command line",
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
    if !plan.makes(libc::CLONE_NEWNS) {
        return Err(Failure::invalid(
            "reading linux.namespaces",
            "a container needs a mount namespace of its own; add {\"type\":\"mount\"}",
        ));
    }
    Ok(plan)
}

fn check_log(create: &Create) -> Result<(), Failure> {
    let Some(log) = &create.log else {
        return Ok(());
    };
    rootfs_path::components("reading log.path", &log.path)?;
    if log.max_files == 0 || log.max_size_bytes == Some(0) {
        return Err(Failure::invalid(
            "reading log",
            "maxFiles and maxSizeBytes must be at least 1",
        ));
    }
    if log.mode == LogMode::NonBlocking && log.max_buffer_bytes == 0 {
        return Err(Failure::invalid(
            "reading log.maxBufferBytes",
            "0 holds nothing; give at least 1, or mode blocking",
        ));
    }
    Ok(())
}

/// The command of a health check; None for `NONE`.
pub fn health_command(check: &Healthcheck) -> Result<Option<Vec<String>>, Failure> {
    let task = "reading health.test";
    let refuse = |message: String| Err(Failure::invalid(task, message));
    match check.test.split_first() {
        None => Ok(None),
        Some((word, [])) if word == "NONE" => Ok(None),
        Some((word, rest)) if word == "CMD" && !rest.is_empty() => Ok(Some(rest.to_vec())),
        Some((word, [command])) if word == "CMD-SHELL" => {
            Ok(Some(vec!["/bin/sh".into(), "-c".into(), command.clone()]))
        }
        Some((word, rest)) => refuse(format!(
            "{word:?} with {} words after it is none of [\"CMD\", ARG...], [\"CMD-SHELL\", COMMAND] and [\"NONE\"]",
            rest.len()
        )),
    }
}

#[cfg(test)]
mod tests;
