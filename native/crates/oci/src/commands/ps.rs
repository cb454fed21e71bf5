//! The `ps` command: lists the processes of a container with their host PIDs.

use super::{is_json, print};
use crate::args::ParsedArgs;
use crate::container::Container;
use crate::context::Context;
use crate::error::CliError;
use serde_json::json;
use shoal_protocol::describe;
use shoal_runtime::output_within;
use std::process::Command;
use std::time::Duration;

const PS_TIMEOUT: Duration = Duration::from_secs(30);

pub fn run(context: &Context<'_>, parsed: &ParsedArgs) -> Result<u8, CliError> {
    let json = is_json(parsed)?;
    let container = Container::find(context, &parsed.operands[0])?;
    let (driver, path) = container.require_cgroup("list the processes of")?;
    let pids = driver.pids(path);
    if json {
        return print(&format!("{}\n", json!(pids)));
    }
    let options = match &parsed.operands[1..] {
        [] => &["-ef".to_owned()][..],
        options => options,
    };
    let output = output_within(Command::new("ps").args(options), PS_TIMEOUT)
        .map_err(|error| format!("running ps: {}", describe(&error)))?;
    if !output.status.success() {
        let message = String::from_utf8_lossy(&output.stderr);
        return Err(format!("ps {}: {}", options.join(" "), message.trim()).into());
    }
    print(&select(&String::from_utf8_lossy(&output.stdout), &pids)?)
}

/// Filters `ps` output down to the header and the lines for `pids`.
fn select(listing: &str, pids: &[i32]) -> Result<String, CliError> {
    let mut lines = listing.lines();
    let header = lines.next().unwrap_or_default();
    let column = header
        .split_whitespace()
        .position(|title| title == "PID")
        .ok_or_else(|| CliError::new("couldn't find PID field in ps output"))?;
    let mut text = format!("{header}\n");
    for line in lines {
        let pid = line
            .split_whitespace()
            .nth(column)
            .and_then(|field| field.parse().ok());
        if pid.is_some_and(|pid| pids.contains(&pid)) {
            text.push_str(line);
            text.push('\n');
        }
    }
    Ok(text)
}

#[cfg(test)]
mod tests;
