//! `pause` and `resume`: every process of a container stopped, or going on.

use crate::args::Parsed;
use crate::container::{Container, status_word};
use crate::context::Context;
use crate::error::CliError;
use shoal_protocol::oci::Status;

/// `pause`: of a container that runs, or waits for its start.
pub fn pause(context: &Context<'_>, parsed: &Parsed) -> Result<u8, CliError> {
    let container = Container::find_locked(context, &parsed.operands[0])?;
    match container.status() {
        Status::Running | Status::Created => {}
        status => {
            return Err(
                format!("container not running or created: {}", status_word(status)).into(),
            );
        }
    }
    let (driver, path) = container.group_to("freeze")?;
    driver.freeze(path)?;
    Ok(0)
}

/// `resume`: of a paused container.
pub fn resume(context: &Context<'_>, parsed: &Parsed) -> Result<u8, CliError> {
    let container = Container::find_locked(context, &parsed.operands[0])?;
    if container.living_init().is_err() || !container.is_frozen() {
        return Err("container not paused".into());
    }
    let (driver, path) = container.group_to("freeze")?;
    driver.thaw(path)?;
    Ok(0)
}
