//! Help and version texts, made from the table of commands.

use crate::args::{self, Kind};
use crate::command_table::{COMMANDS, Command, GLOBAL};
use std::fmt::Write;

/// Description of the program, in the words by which callers know an OCI runtime.
const ABOUT: &str = "Open Container Initiative runtime of Shoal";
/// The runtime specification that is followed.
pub const SPEC_VERSION: &str = "1.2.1";

/// The help of the whole program.
pub fn program(name: &str) -> String {
    let mut text = format!(
        "NAME:\n   {name} - {ABOUT}\n\nUSAGE:\n   {name} [OPTION...] COMMAND [OPTION...] [ARGUMENT...]\n\nCOMMANDS:\n"
    );
    for command in COMMANDS {
        push(&mut text, command.name, command.about);
    }
    for (name, about) in [
        (
            "serve",
            "run as the resident core of a node: serve --root DIR --socket PATH [--cgroup-parent PATH]",
        ),
        (
            "init",
            "run as the first process of a machine: init [--keep] [--restart] -- COMMAND [ARG...]",
        ),
    ] {
        push(&mut text, name, about);
    }
    text.push_str("\nGLOBAL OPTIONS:\n");
    flags(&mut text, GLOBAL);
    text
}

/// The help of one command.
pub fn command(name: &str, command: &Command) -> String {
    let mut text = format!(
        "NAME:\n   {name} {} - {}\n\nUsage: {name} [OPTION...] {} {}\n\nOPTIONS:\n",
        command.name, command.about, command.name, command.operands
    );
    flags(&mut text, command.flags);
    text
}

/// The lines of `--version`, as callers of runc and crun take them apart.
pub fn version(name: &str) -> String {
    format!(
        "{name} version {}\ncommit: {}\nspec: {SPEC_VERSION}\n+SECCOMP +APPARMOR +SELINUX +CAP +EBPF +JSON\n",
        env!("CARGO_PKG_VERSION"),
        COMMIT.unwrap_or("unknown"),
    )
}

/// The commit that the build was told of.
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
        push(text, &left, flag.help);
    }
}

fn push(text: &mut String, left: &str, right: &str) {
    writeln!(text, "   {left:<32}  {right}").expect("writing to a string");
}

#[cfg(test)]
mod tests;
