//! shoal-core: the native container core of a Shoal node. See native/README.md.

mod backup_files;
mod bundle;
mod check_paths;
mod cleanup;
mod connect;
mod containers;
mod directory_size;
mod event_bus;
mod external;
mod init_command;
mod layers;
mod logs;
mod mapped_archive;
mod mapped_bind;
mod monitor;
mod probe;
mod process_limit;
mod read_queue;
mod records;
mod seccomp;
mod serve;
mod splice;
mod stats;
mod store;
mod streaming;
mod thread_pool;
mod validate;
mod watcher;
mod zygote;

use shoal_net::resolver::hold_lookups;
use shoal_net::userland_proxy::relay;
use shoal_protocol::Failure;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::process::ExitCode;

const USAGE: &str = "usage:
  shoal-core serve --root DIR --socket PATH [--cgroup-parent PATH] [--pool N]
  shoal-core init [--keep] [--restart] -- COMMAND [ARG...]
  shoal-core backup-files mark-changed|clone|inspect|sync|confine DIR [ARG]
  shoal-core hold-lookups [NETNS...]
  shoal-core check-paths resolve|nofollow PATH...
  shoal-core check-storage DIR
  shoal-core check-userns DIR...
  shoal-core probe tcp|http|https PORT PATH TIMEOUT_MS [PID INTERVAL_MS]
  shoal-core read-queue PID HOST PORT PATH
  shoal-core connect PID PORT ADDRESS...
  shoal-core volume measure|flush|send|receive DIR [MODE]
  shoal-core --help";
/// The name and version that `--version` and `hello` report.
const BINARY: &str = concat!("shoal-core ", env!("SHOAL_VERSION"));
/// The maximum value of `--pool`. Older versions used it as the number of prewarmed sandboxes; it
/// now has no effect.
const POOL_MAX: usize = 256;
/// The default parent of container cgroups.
const CGROUP_PARENT: &str = "/shoal";

#[derive(Debug, PartialEq, Eq)]
enum Mode {
    Serve(serve::Options),
    Init(init_command::Options),
    Zygote(Option<u64>),
    Relay,
    Splice,
    BackupFiles(backup_files::Command),
    HoldLookups(Vec<PathBuf>),
    CheckPaths(check_paths::Options),
    CheckStorage(PathBuf),
    CheckUserns(Vec<String>),
    MappedArchive(String),
    MappedBind(String),
    Probe(probe::Options),
    ReadQueue(read_queue::Options),
    Connect(connect::Options),
}

fn main() -> ExitCode {
    if std::env::args_os()
        .nth(1)
        .is_some_and(|arg| arg == "volume")
    {
        return shoal_volumes::main(std::env::args_os().skip(2));
    }
    let is_core_command = std::env::args_os().nth(1).is_some_and(|command| {
        [
            "serve",
            "init",
            "zygote",
            "relay",
            "splice",
            "backup-files",
            "hold-lookups",
            "check-paths",
            "check-storage",
            "check-userns",
            "mapped-archive",
            "mapped-bind",
            "probe",
            "read-queue",
            "connect",
        ]
        .iter()
        .any(|name| command == *name)
    });
    if !is_core_command {
        return shoal_oci::main(std::env::args_os());
    }
    let args: Vec<String> = std::env::args_os()
        .skip(1)
        .map(|arg| arg.to_string_lossy().into_owned())
        .collect();
    match parse(&args) {
        Ok(Mode::Zygote(open_files)) => zygote::run(open_files),
        Ok(Mode::Relay) => exit_code(run_relay()),
        Ok(Mode::Splice) => splice::run(),
        Ok(Mode::BackupFiles(command)) => backup_files::run(&command),
        Ok(Mode::Serve(options)) => exit_code(serve::run(&options)),
        Ok(Mode::HoldLookups(paths)) => {
            exit_code(paths.iter().try_for_each(|path| hold_lookups(path)))
        }
        Ok(Mode::CheckPaths(options)) => {
            check_paths::run(&options);
            ExitCode::SUCCESS
        }
        Ok(Mode::CheckStorage(directory)) => exit_code(check_storage(&directory)),
        Ok(Mode::CheckUserns(directories)) => check_userns(&directories),
        Ok(Mode::MappedArchive(request)) => exit_code(mapped_archive::run(&request)),
        Ok(Mode::MappedBind(request)) => exit_code(mapped_bind::run(&request)),
        Ok(Mode::Probe(options)) => print_reason(probe::run(&options)),
        Ok(Mode::ReadQueue(options)) => print_reason(read_queue::run(&options)),
        Ok(Mode::Connect(options)) => print_reason(connect::run(&options)),
        Ok(Mode::Init(options)) => {
            ExitCode::from(u8::try_from(init_command::run(&options)).unwrap_or(255))
        }
        Err(message) => {
            eprintln!("shoal-core: {message}\n{USAGE}");
            ExitCode::from(2)
        }
    }
}

/// Prints as JSON whether the file system of `directory` can hold the root file systems of containers.
fn check_storage(directory: &std::path::Path) -> Result<(), Failure> {
    use shoal_runtime::host_check::{supports_d_type, try_overlay};
    let d_type = supports_d_type(directory)?;
    let problem = try_overlay(directory)
        .err()
        .map(|failure| failure.to_string());
    let report = serde_json::json!({"supportsDType": d_type, "overlayProblem": problem});
    println!("{report}");
    Ok(())
}

/// Prints as JSON whether containers with a user namespace can have their files in `directories`.
fn check_userns(directories: &[String]) -> ExitCode {
    let report = match shoal_runtime::host_check::try_user_namespace(directories) {
        Ok(maps_tmpfs) => serde_json::json!({"problem": null, "mapsTmpfs": maps_tmpfs}),
        Err(failure) => serde_json::json!({"problem": failure.to_string(), "mapsTmpfs": false}),
    };
    println!("{report}");
    ExitCode::SUCCESS
}

/// Serves the channel that the core passes as standard input.
fn run_relay() -> Result<(), Failure> {
    let channel = std::io::stdin().as_fd().try_clone_to_owned();
    let outcome = channel.and_then(relay::run);
    outcome.map_err(|error| Failure::io("relaying IPv6 connections to published ports", &error))
}

/// The reason has no prefix, because the daemon shows it to users.
fn print_reason(outcome: Result<(), String>) -> ExitCode {
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            eprintln!("{reason}");
            ExitCode::FAILURE
        }
    }
}

fn exit_code(outcome: Result<(), Failure>) -> ExitCode {
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("shoal-core: {failure}");
            ExitCode::FAILURE
        }
    }
}

fn parse(args: &[String]) -> Result<Mode, String> {
    let (command, rest) = args.split_first().ok_or("no command")?;
    match command.as_str() {
        "serve" => parse_serve(rest).map(Mode::Serve),
        "init" => parse_init(rest).map(Mode::Init),
        "backup-files" => backup_files::parse(rest)
            .map(Mode::BackupFiles)
            .ok_or("invalid arguments for backup-files".into()),
        "hold-lookups" => Ok(Mode::HoldLookups(rest.iter().map(PathBuf::from).collect())),
        "zygote" => Ok(Mode::Zygote(
            rest.first().and_then(|text| text.parse().ok()),
        )),
        "relay" => Ok(Mode::Relay),
        "splice" => Ok(Mode::Splice),
        "check-paths" => check_paths::parse(rest)
            .map(Mode::CheckPaths)
            .ok_or("check-paths needs the mode resolve or nofollow".into()),
        "check-storage" => match rest {
            [directory] => Ok(Mode::CheckStorage(directory.into())),
            _ => Err("check-storage needs exactly one directory".into()),
        },
        "check-userns" if rest.is_empty() => Err("check-userns needs a directory".into()),
        "check-userns" => Ok(Mode::CheckUserns(rest.to_vec())),
        "mapped-archive" => Ok(Mode::MappedArchive(rest.concat())),
        "mapped-bind" => Ok(Mode::MappedBind(rest.concat())),
        "probe" => probe::parse(rest)
            .map(Mode::Probe)
            .ok_or("invalid arguments for probe".into()),
        "read-queue" => read_queue::parse(rest)
            .map(Mode::ReadQueue)
            .ok_or("invalid arguments for read-queue".into()),
        "connect" => connect::parse(rest)
            .map(Mode::Connect)
            .ok_or("invalid arguments for connect".into()),
        other => Err(format!("unknown command {other:?}")),
    }
}

fn parse_serve(args: &[String]) -> Result<serve::Options, String> {
    let (mut root, mut socket, mut cgroup_parent, mut pool) = (None, None, None, None);
    let mut rest = args.iter();
    while let Some(arg) = rest.next() {
        let (name, inline) = match arg.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (arg.as_str(), None),
        };
        let slot = match name {
            "--root" => &mut root,
            "--socket" => &mut socket,
            "--cgroup-parent" => &mut cgroup_parent,
            "--pool" => &mut pool,
            _ => return Err(format!("unknown option {arg:?} of serve")),
        };
        let value = inline
            .or_else(|| rest.next().cloned())
            .ok_or_else(|| format!("option {name} needs a value"))?;
        *slot = Some(value);
    }
    let parent = cgroup_parent.unwrap_or_else(|| CGROUP_PARENT.to_owned());
    shoal_runtime::cgroup::check_path(&parent)
        .map_err(|failure| format!("--cgroup-parent: {failure}"))?;
    if let Some(text) = pool
        && !text.parse().is_ok_and(|size: usize| size <= POOL_MAX)
    {
        return Err(format!(
            "--pool {text:?} is not a number between 0 and {POOL_MAX}"
        ));
    }
    let root = PathBuf::from(root.ok_or("serve needs --root")?);
    // Make the path absolute, because the core's processes do not all share a working directory.
    let root = std::path::absolute(root).map_err(|error| format!("--root: {error}"))?;
    Ok(serve::Options {
        root,
        socket: PathBuf::from(socket.ok_or("serve needs --socket")?),
        cgroup_parent: parent.trim_end_matches('/').to_owned(),
    })
}

fn parse_init(args: &[String]) -> Result<init_command::Options, String> {
    let separator = args
        .iter()
        .position(|arg| arg == "--")
        .ok_or("init needs `-- COMMAND`")?;
    let (mut keep, mut restart) = (false, false);
    for option in &args[..separator] {
        match option.as_str() {
            "--keep" => keep = true,
            "--restart" => restart = true,
            other => return Err(format!("unknown option {other:?} of init")),
        }
    }
    let command = args[separator + 1..].to_vec();
    if command.is_empty() {
        return Err("init needs a command after --".into());
    }
    Ok(init_command::Options {
        keep,
        restart,
        command,
    })
}

#[cfg(test)]
mod tests;
