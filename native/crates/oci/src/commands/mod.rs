//! The subcommands. Each module implements one command or a pair of related commands.

mod delete;
mod events;
mod exec;
mod features;
mod kill;
mod list;
mod pause;
mod ps;
mod run;
mod spec;
mod start;
mod state;
mod update;

use crate::args::ParsedArgs;
use crate::context::Context;
use crate::error::CliError;
use regex_lite::Regex;
use serde::Serialize;
use shoal_protocol::describe;

/// Runs the named command from the command table and returns its exit code.
pub fn run(context: &Context<'_>, name: &str, parsed: &ParsedArgs) -> Result<u8, CliError> {
    match name {
        "create" => run::create(context, parsed),
        "run" => run::run(context, parsed),
        "exec" => exec::run(context, parsed),
        "start" => start::run(context, parsed),
        "pause" => pause::pause(context, parsed),
        "resume" => pause::resume(context, parsed),
        "update" => update::run(context, parsed),
        "events" => events::run(context, parsed),
        "state" => state::run(context, parsed),
        "list" => list::run(context, parsed),
        "kill" => kill::run(context, parsed),
        "delete" => delete::run(context, parsed),
        "ps" => ps::run(context, parsed),
        "spec" => spec::run(parsed),
        "features" => features::run(),
        "checkpoint" | "restore" => Err(format!(
            "{name} is not supported: this runtime does not save and restore running containers"
        )
        .into()),
        other => Err(format!("unknown command {other:?}").into()),
    }
}

/// Returns the container IDs that the operands select. With `--regex`, each operand is a pattern
/// that is matched against all IDs.
fn ids(context: &Context<'_>, parsed: &ParsedArgs) -> Result<Vec<String>, CliError> {
    if !parsed.is_enabled("regex") {
        return Ok(parsed.operands.clone());
    }
    let mut found = Vec::new();
    for operand in &parsed.operands {
        let pattern =
            Regex::new(operand).map_err(|error| format!("invalid pattern {operand:?}: {error}"))?;
        found.extend(
            context
                .root
                .ids(false)?
                .into_iter()
                .filter(|id| pattern.is_match(id)),
        );
    }
    Ok(found)
}

/// Returns whether `--format` selects JSON instead of a table.
fn is_json(parsed: &ParsedArgs) -> Result<bool, CliError> {
    match parsed.text("format").unwrap_or("table") {
        "table" => Ok(false),
        "json" => Ok(true),
        other => Err(format!("invalid --format {other:?}: expected table or json").into()),
    }
}

/// Prints a value as indented JSON.
fn print_json(value: &impl Serialize) -> Result<u8, CliError> {
    let text = serde_json::to_string_pretty(value).expect("command output is serializable");
    print(&format!("{text}\n"))
}

/// Writes to standard output. A closed pipe is reported as an error.
fn print(text: &str) -> Result<u8, CliError> {
    use std::io::Write;
    std::io::stdout()
        .write_all(text.as_bytes())
        .map(|()| 0)
        .map_err(|error| CliError::new(format!("writing to standard output: {}", describe(&error))))
}
