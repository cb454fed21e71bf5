//! Generates the help and version output from the command table.

use crate::args::{self, Kind};
use crate::command_table::{COMMANDS, Command, GLOBAL};
use std::fmt::Write;

/// The program description. Callers recognize an OCI runtime by this wording.
const ABOUT: &str = "Open Container Initiative runtime of Shoal";
/// The version of the OCI runtime specification that is implemented.
pub const SPEC_VERSION: &str = "1.2.1";

/// Returns the top-level help text.
pub fn program(name: &str) -> String {
    let mut text = format!(
        "NAME:\n   {name} - {ABOUT}\n\nUSAGE:\n   {name} [OPTION...] COMMAND [OPTION...] [ARGUMENT...]\n\nCOMMANDS:\n"
    );
    for command in COMMANDS {
        push_row(&mut text, command.name, command.about);
    }
    for (name, about) in [
        (
            "serve",
            "run as the long-running core process of a node: serve --root DIR --socket PATH [--cgroup-parent PATH]",
        ),
        (
            "init",
            "run as the init process of a machine: init [--keep] [--restart] -- COMMAND [ARG...]",
        ),
    ] {
        push_row(&mut text, name, about);
    }
    text.push_str("\nGLOBAL OPTIONS:\n");
    flags(&mut text, GLOBAL);
    text
}

/// Returns the help text for a command.
pub fn command(name: &str, command: &Command) -> String {
    let mut text = format!(
        "NAME:\n   {name} {} - {}\n\nUsage: {name} [OPTION...] {} {}\n\nOPTIONS:\n",
        command.name, command.about, command.name, command.operands
    );
    flags(&mut text, command.flags);
    text
}

/// Returns the `--version` output, in the format that callers of runc and crun parse.
pub fn version(name: &str) -> String {
    format!(
        "{name} version {}\ncommit: {}\nspec: {SPEC_VERSION}\n+SECCOMP +APPARMOR +SELINUX +CAP +EBPF +JSON\n",
        env!("SHOAL_VERSION"),
        COMMIT.unwrap_or("unknown"),
    )
}

/// The commit ID that was provided at build time.
pub const COMMIT: Option<&str> = option_env!("SHOAL_COMMIT");

fn flags(text: &mut String, table: &[&'static str]) {
    for flag in args::flags(table) {
        let value = if flag.kind == Kind::Switch {
            ""
        } else {
            " value"
        };
        let mut left = format!("--{}{value}", flag.long);
        if let Some(short) = flag.short {
            write!(left, ", -{short}{value}").expect("writing to a string");
        }
        push_row(text, &left, flag.help);
    }
}

fn push_row(text: &mut String, left: &str, right: &str) {
    writeln!(text, "   {left:<32}  {right}").expect("writing to a string");
}

#[cfg(test)]
mod tests;
