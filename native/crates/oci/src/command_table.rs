//! The table of commands and flags, used by both the parser and the help output. See `args::flags`
//! for the format of a flag definition.

/// The definition of a subcommand.
#[derive(Debug, Clone, Copy)]
pub struct Command {
    pub name: &'static str,
    pub about: &'static str,
    /// The operands, as shown in the usage line.
    pub operands: &'static str,
    pub operands_min: usize,
    pub operands_max: usize,
    /// Whether flag parsing stops at the first operand, because the remaining arguments belong to
    /// another program.
    pub stop_at_operand: bool,
    /// The flag definitions, excluding `--help`, which every command has.
    pub flags: &'static [&'static str],
}

/// The global flags, which precede the subcommand.
pub const GLOBAL: &[&str] = &["\
root value  directory for container state (should be on a tmpfs)
log value  file to append errors and warnings to (default: standard error)
log-format value  format of the log: text (default) or json
debug  enable debug logging
systemd-cgroup  parse linux.cgroupsPath as slice:prefix:name and, if systemd is running, create that scope
cgroup-manager value  cgroupfs (default), systemd or disabled
rootless value  ignore cgroup permission errors: true, false or auto (default)
criu value  ignored; accepted for compatibility
version,v  print the version"];

const CREATE: &str = "\
bundle,b value  bundle directory (default: the working directory)
config,f value  path of the configuration file (default: config.json in the bundle)
console-socket value  Unix socket that receives the master end of the container's terminal
pidfd-socket value  Unix socket that receives a pidfd for the new process
pid-file value  file to write the process ID to
no-pivot  use chroot instead of pivot_root (for a root filesystem on a ramdisk)
no-new-keyring  keep the caller's session keyring
preserve-fds value  number of file descriptors to pass in addition to stdio and $LISTEN_FDS
no-subreaper  do not reap the container's orphaned processes";

const DETACHED: &str = "\
detach,d  leave the container running and return
keep  keep the container's state after it exits";

const EXEC: &str = "\
process,p value  JSON file that describes the process to start
tty,t  allocate a pseudo-terminal
user,u value  user: UID[:GID]
env,e values  set an environment variable
cwd value  working directory in the container
cap,c values  add a capability
detach,d  do not wait for the process
pid-file value  file to write the process ID to
apparmor value  AppArmor profile of the process
process-label value  SELinux label of the process
no-new-privs  set no_new_privs
additional-gids,g values  additional group ID
preserve-fds value  number of file descriptors to pass in addition to stdio and $LISTEN_FDS
cgroup values  existing sub-cgroup to run in: [CONTROLLER[,CONTROLLER]:]PATH
console-socket value  Unix socket that receives the master end of the container's terminal
pidfd-socket value  Unix socket that receives a pidfd for the new process
ignore-paused  allow exec in a paused container";

const UPDATE: &str = "\
resources,r value  JSON file containing linux.resources, or - for standard input; other flags are then ignored
blkio-weight value  relative block I/O weight, 10 to 1000
cpu-period value  CPU quota period, in microseconds
cpu-quota value  CPU time per period, in microseconds; -1 means unlimited
cpu-burst value  unused CPU time that may accumulate for later periods, in microseconds
cpu-share value  relative CPU weight
cpu-rt-period value  CPU real-time period, in microseconds
cpu-rt-runtime value  CPU real-time runtime per period, in microseconds
cpu-idle value  1 to use only idle CPU time, 0 for normal scheduling
cpuset-cpus value  CPUs to use, such as 0-2,7
cpuset-mems value  memory nodes to use
memory value  memory limit in bytes (optional suffix k, m or g); -1 means unlimited
memory-reservation value  memory reservation (soft limit), in bytes
memory-swap value  limit for memory plus swap, in bytes; -1 means unlimited
kernel-memory value  ignored; the kernel no longer supports this limit
kernel-memory-tcp value  ignored, like kernel-memory
pids-limit value  maximum number of processes; 0 or less means unlimited
l3-cache-schema value  resctrl schema for the L3 cache (linux.intelRdt)
mem-bw-schema value  resctrl schema for memory bandwidth";

const FORMAT: &str = "format,f value  table (default) or json";

/// The defaults for a command: one container operand and no flags.
const DEFAULTS: Command = Command {
    name: "",
    about: "",
    operands: "CONTAINER",
    operands_min: 1,
    operands_max: 1,
    stop_at_operand: false,
    flags: &[],
};

/// All commands, in the order in which the help lists them.
pub const COMMANDS: &[Command] = &[
    Command {
        name: "create",
        about: "create a container",
        flags: &[CREATE],
        ..DEFAULTS
    },
    Command {
        name: "start",
        about: "start the process of a created container",
        ..DEFAULTS
    },
    Command {
        name: "state",
        about: "print the state of a container",
        ..DEFAULTS
    },
    Command {
        name: "run",
        about: "create and start a container",
        flags: &[CREATE, DETACHED],
        ..DEFAULTS
    },
    Command {
        name: "kill",
        about: "send a signal (default SIGTERM) to the init process of a container",
        operands: "CONTAINER [SIGNAL]",
        operands_max: 2,
        flags: &["\
all,a  signal all processes in the container; do not fail if it has stopped
regex,r  treat the operand as a regular expression that matches container IDs"],
        ..DEFAULTS
    },
    Command {
        name: "delete",
        about: "delete a stopped container and release its resources",
        operands: "CONTAINER...",
        operands_max: usize::MAX,
        flags: &["\
force,f  kill the container if it is running; do not fail if it does not exist
regex,r  treat the operand as a regular expression that matches container IDs"],
        ..DEFAULTS
    },
    Command {
        name: "exec",
        about: "start another process in a container",
        operands: "CONTAINER COMMAND [ARG...]",
        operands_max: usize::MAX,
        stop_at_operand: true,
        flags: &[EXEC],
        ..DEFAULTS
    },
    Command {
        name: "ps",
        about: "list the processes of a container",
        operands: "CONTAINER [PS-OPTION...]",
        operands_max: usize::MAX,
        stop_at_operand: true,
        flags: &[FORMAT],
        ..DEFAULTS
    },
    Command {
        name: "list",
        about: "list the containers in the state directory",
        operands: "",
        operands_min: 0,
        operands_max: 0,
        flags: &[FORMAT, "quiet,q  print only container IDs"],
        ..DEFAULTS
    },
    Command {
        name: "pause",
        about: "suspend all processes in a container",
        ..DEFAULTS
    },
    Command {
        name: "resume",
        about: "resume a paused container",
        ..DEFAULTS
    },
    Command {
        name: "update",
        about: "update the resource limits of a container",
        flags: &[UPDATE],
        ..DEFAULTS
    },
    Command {
        name: "events",
        about: "print statistics and out-of-memory events of a container as JSON lines",
        flags: &["\
stats  print the statistics once and exit
interval value  interval between statistics, such as 5s or 200ms (default 5s)"],
        ..DEFAULTS
    },
    Command {
        name: "spec",
        about: "write a sample config.json",
        operands: "",
        operands_min: 0,
        operands_max: 0,
        flags: &["\
bundle,b value  bundle directory (default: the working directory)
rootless  generate a configuration for a rootless container"],
        ..DEFAULTS
    },
    Command {
        name: "features",
        about: "print the supported features, as defined in features.md of the OCI runtime specification",
        operands: "",
        operands_min: 0,
        operands_max: 0,
        ..DEFAULTS
    },
    Command {
        name: "checkpoint",
        about: "not supported: save a running container",
        operands_min: 0,
        operands_max: usize::MAX,
        stop_at_operand: true,
        ..DEFAULTS
    },
    Command {
        name: "restore",
        about: "not supported: restore a container from a checkpoint",
        operands_min: 0,
        operands_max: usize::MAX,
        stop_at_operand: true,
        ..DEFAULTS
    },
];

/// Looks up a command by name.
pub fn find(name: &str) -> Option<&'static Command> {
    COMMANDS.iter().find(|command| command.name == name)
}

/// Validates the number of operands. The error includes the command name.
pub fn check_operands(command: &Command, operands: &[String]) -> Result<(), String> {
    let count = operands.len();
    let name = command.name;
    if command.operands_min == command.operands_max && count != command.operands_min {
        return Err(format!(
            "{name:?} requires exactly {} argument(s), not {count}",
            command.operands_min
        ));
    }
    if count < command.operands_min {
        return Err(format!(
            "{name:?} requires a minimum of {} argument(s)",
            command.operands_min
        ));
    }
    if count > command.operands_max {
        return Err(format!(
            "{name:?} requires a maximum of {} argument(s)",
            command.operands_max
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
