//! The `pause` and `resume` commands: freeze and thaw all processes in a container.

use crate::args::ParsedArgs;
use crate::container::{Container, status_name};
use crate::context::Context;
use crate::error::CliError;
use shoal_protocol::oci::Status;

/// Pauses a running or created container.
pub fn pause(context: &Context<'_>, parsed: &ParsedArgs) -> Result<u8, CliError> {
    let container = Container::find_locked(context, &parsed.operands[0])?;
    match container.status() {
        Status::Running | Status::Created => {}
        status => {
            return Err(
                format!("container not running or created: {}", status_name(status)).into(),
            );
        }
    }
    let (driver, path) = container.require_cgroup("freeze")?;
    driver.freeze(path)?;
    Ok(0)
}

/// Resumes a paused container.
pub fn resume(context: &Context<'_>, parsed: &ParsedArgs) -> Result<u8, CliError> {
    let container = Container::find_locked(context, &parsed.operands[0])?;
    if container.running_init().is_err() || !container.is_frozen() {
        return Err("container not paused".into());
    }
    let (driver, path) = container.require_cgroup("freeze")?;
    driver.thaw(path)?;
    Ok(0)
}
