//! A runc- and crun-compatible OCI command line (create, start, state, kill, delete, run, exec and
//! others). It does not need a running core.

mod args;
mod bundle;
mod cloned_binary;
mod command_table;
mod commands;
mod container;
mod context;
mod create;
mod error;
mod foreground;
mod help;
mod log;
mod resctrl;
mod store;
mod terminal;

use context::Context;
use error::CliError;
use log::Log;
use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

/// The exit code for an invalid command line.
const EXIT_USAGE: u8 = 1;

/// Runs one command. `args` starts with the program name. Each error is written as one line to the
/// log and to standard error.
pub fn main(args: impl Iterator<Item = OsString>) -> ExitCode {
    let arguments = args
        .map(OsString::into_string)
        .collect::<Result<Vec<_>, _>>()
        .map_err(|arg| format!("argument {arg:?} is not valid UTF-8"));
    let code = arguments.and_then(|arguments| run(&arguments));
    ExitCode::from(code.unwrap_or_else(|message| {
        Log::stderr().error(&message);
        EXIT_USAGE
    }))
}

/// Returns `Err` only for errors that occur before the log is open.
fn run(arguments: &[String]) -> Result<u8, String> {
    let name = arguments
        .first()
        .and_then(|path| path.rsplit('/').next())
        .filter(|name| !name.is_empty())
        .unwrap_or("shoal-core");
    let args = arguments.get(1..).unwrap_or_default();
    // Count the inherited file descriptors before this process opens any of its own.
    let passes_fds = args
        .iter()
        .any(|argument| argument.contains("-preserve-fds"))
        || std::env::var_os("LISTEN_FDS").is_some();
    let inherited_fds = if passes_fds {
        context::inherited_fds()
    } else {
        0
    };
    let global = args::parse(command_table::GLOBAL, args, true)?;
    if global.is_enabled("version") {
        return Ok(print(&help::version(name)));
    }
    let Some((argument, rest)) = global.operands.split_first() else {
        return Ok(print(&help::program(name)));
    };
    if global.is_enabled("help") || argument == "help" {
        let command = rest
            .first()
            .and_then(|argument| command_table::find(argument));
        let program = || help::program(name);
        return Ok(print(
            &command.map_or_else(program, |command| help::command(name, command)),
        ));
    }
    let log = Log::open(
        global.text("log"),
        global.text("log-format"),
        global.is_enabled("debug"),
    )?;
    let result = (|| -> Result<u8, CliError> {
        if argument == "version" {
            return Ok(print(&help::version(name)));
        }
        let Some(command) = command_table::find(argument) else {
            return Err(format!(
                "No help topic for '{argument}': unknown command; see {name} --help"
            )
            .into());
        };
        let parsed = args::parse(command.flags, rest, command.stop_at_operand)?;
        if parsed.is_enabled("help") {
            return Ok(print(&help::command(name, command)));
        }
        command_table::check_operands(command, &parsed.operands)?;
        let context = Context::new(name, &global, &log, inherited_fds)?;
        commands::run(&context, command.name, &parsed)
    })();
    Ok(result.unwrap_or_else(|err| {
        log.error(&err.message);
        err.exit_code
    }))
}

fn print(text: &str) -> u8 {
    match std::io::stdout().write_all(text.as_bytes()) {
        Ok(()) => 0,
        Err(_) => 1,
    }
}
