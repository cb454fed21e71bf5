//! The commands and their flags: one table that the parser reads and the help prints. `args::flags` says how a flag's line is written.

/// One command of the command line.
#[derive(Debug, Clone, Copy)]
pub struct Command {
    pub name: &'static str,
    pub about: &'static str,
    /// Operands as the usage line shows them.
    pub operands: &'static str,
    pub least: usize,
    pub most: usize,
    /// Flags end at the first operand, as what follows belongs to another program.
    pub in_order: bool,
    /// Besides `--help`, which every command has.
    pub flags: &'static [&'static str],
}

/// Flags before the command.
pub const GLOBAL: &[&str] = &["\
root value  directory of the containers' state (it should be on a tmpfs)
log value  file that errors and warnings are appended to (standard error when not given)
log-format value  format of the log: text (default) or json
debug  log what is being done
systemd-cgroup  read linux.cgroupsPath as slice:prefix:name, and have systemd make that scope where it runs
cgroup-manager value  cgroupfs (default), systemd or disabled
rootless value  ignore what cgroups forbid: true, false or auto (default)
criu value  ignored, kept for old callers
version,v  print the version"];

const CREATE: &str = "\
bundle,b value  directory of the bundle (default: the working directory)
config,f value  the configuration's path (default: config.json in the bundle)
console-socket value  unix socket that gets the master end of the container's terminal
pidfd-socket value  unix socket that gets a descriptor of the new process
pid-file value  file to write the process id to
no-pivot  enter the root by chroot; for a root on a ramdisk
no-new-keyring  keep the caller's session keyring
preserve-fds value  pass this many descriptors beyond the standard streams and $LISTEN_FDS
no-subreaper  do not reap processes that the container leaves behind";

const DETACHED: &str = "\
detach,d  leave the container running and return
keep  keep the container's state after it has ended";

const EXEC: &str = "\
process,p value  JSON file of the process to start
tty,t  give the process a terminal
user,u value  user: UID[:GID]
env,e values  set an environment variable
cwd value  working directory in the container
cap,c values  add a capability
detach,d  do not wait for the process
pid-file value  file to write the process id to
apparmor value  AppArmor profile of the process
process-label value  SELinux label of the process
no-new-privs  set no_new_privs
additional-gids,g values  additional group id
preserve-fds value  pass this many descriptors beyond the standard streams and $LISTEN_FDS
cgroup values  existing subgroup to run in: [CONTROLLER[,CONTROLLER]:]PATH
console-socket value  unix socket that gets the master end of the container's terminal
pidfd-socket value  unix socket that gets a descriptor of the new process
ignore-paused  allow it in a paused container";

const UPDATE: &str = "\
resources,r value  JSON file of linux.resources, or - for standard input; other flags are then ignored
blkio-weight value  weight of block devices, 10 to 1000
cpu-period value  microseconds of a period of the processor quota
cpu-quota value  microseconds of processor time in a period; -1 is no limit
cpu-burst value  microseconds that may be saved up for later periods
cpu-share value  relative weight of processor time
cpu-rt-period value  microseconds of a realtime period
cpu-rt-runtime value  microseconds of realtime in a period
cpu-idle value  1: only time that nobody else wants; 0: the default
cpuset-cpus value  processors, such as 0-2,7
cpuset-mems value  memory nodes
memory value  memory limit in bytes (k, m, g may follow); -1 is no limit
memory-reservation value  memory that is kept under pressure, in bytes
memory-swap value  memory and swap together, in bytes; -1 is no limit
kernel-memory value  ignored, the kernel has no such limit any more
kernel-memory-tcp value  ignored, as kernel-memory
pids-limit value  most processes; 0 or less is no limit
l3-cache-schema value  line for the L3 cache in resctrl (linux.intelRdt)
mem-bw-schema value  line for memory bandwidth in resctrl";

const FORMAT: &str = "format,f value  table (default) or json";

/// A command for one container that has no flags.
const ONE: Command = Command {
    name: "",
    about: "",
    operands: "CONTAINER",
    least: 1,
    most: 1,
    in_order: false,
    flags: &[],
};

/// Every command, in the order of the help.
pub const COMMANDS: &[Command] = &[
    Command {
        name: "create",
        about: "create a container",
        flags: &[CREATE],
        ..ONE
    },
    Command {
        name: "start",
        about: "start the program of a created container",
        ..ONE
    },
    Command {
        name: "state",
        about: "print the state of a container",
        ..ONE
    },
    Command {
        name: "run",
        about: "create and start a container",
        flags: &[CREATE, DETACHED],
        ..ONE
    },
    Command {
        name: "kill",
        about: "send a signal (default SIGTERM) to the first process of a container",
        operands: "CONTAINER [SIGNAL]",
        most: 2,
        flags: &["\
all,a  signal every process of the container; one that has ended is no error
regex,r  the operand is a pattern of ids"],
        ..ONE
    },
    Command {
        name: "delete",
        about: "remove what a container that has ended still holds",
        operands: "CONTAINER...",
        most: usize::MAX,
        flags: &["\
force,f  kill it first when it runs; one that does not exist is no error
regex,r  the operand is a pattern of ids"],
        ..ONE
    },
    Command {
        name: "exec",
        about: "start another process in a container",
        operands: "CONTAINER COMMAND [ARG...]",
        most: usize::MAX,
        in_order: true,
        flags: &[EXEC],
        ..ONE
    },
    Command {
        name: "ps",
        about: "list the processes of a container",
        operands: "CONTAINER [PS-OPTION...]",
        most: usize::MAX,
        in_order: true,
        flags: &[FORMAT],
        ..ONE
    },
    Command {
        name: "list",
        about: "list the containers of the state directory",
        operands: "",
        least: 0,
        most: 0,
        flags: &[FORMAT, "quiet,q  ids only"],
        ..ONE
    },
    Command {
        name: "pause",
        about: "freeze every process of a container",
        ..ONE
    },
    Command {
        name: "resume",
        about: "thaw a paused container",
        ..ONE
    },
    Command {
        name: "update",
        about: "change the limits of a container",
        flags: &[UPDATE],
        ..ONE
    },
    Command {
        name: "events",
        about: "print statistics and out-of-memory events of a container, a line of JSON each",
        flags: &["\
stats  print the statistics once and end
interval value  pause between statistics, such as 5s or 200ms (default 5s)"],
        ..ONE
    },
    Command {
        name: "spec",
        about: "write a sample config.json",
        operands: "",
        least: 0,
        most: 0,
        flags: &["\
bundle,b value  directory of the bundle (default: the working directory)
rootless  for a caller who is not root"],
        ..ONE
    },
    Command {
        name: "features",
        about: "print what this runtime supports, as the runtime specification's features.md has it",
        operands: "",
        least: 0,
        most: 0,
        ..ONE
    },
    Command {
        name: "checkpoint",
        about: "not supported: save a running container",
        least: 0,
        most: usize::MAX,
        in_order: true,
        ..ONE
    },
    Command {
        name: "restore",
        about: "not supported: restore a container from a checkpoint",
        least: 0,
        most: usize::MAX,
        in_order: true,
        ..ONE
    },
];

/// The command of this name.
pub fn find(name: &str) -> Option<&'static Command> {
    COMMANDS.iter().find(|command| command.name == name)
}

/// Refuses a wrong number of operands, naming the command.
pub fn check_operands(command: &Command, operands: &[String]) -> Result<(), String> {
    let count = operands.len();
    let name = command.name;
    if command.least == command.most && count != command.least {
        return Err(format!(
            "{name:?} requires exactly {} argument(s), not {count}",
            command.least
        ));
    }
    if count < command.least {
        return Err(format!(
            "{name:?} requires a minimum of {} argument(s)",
            command.least
        ));
    }
    if count > command.most {
        return Err(format!(
            "{name:?} requires a maximum of {} argument(s)",
            command.most
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
