//! Scheduling and execution domain of a process: process.scheduler, process.ioPriority and linux.personality.

use crate::sys::{affinity, process};
use shoal_protocol::{Doing, Failure, oci};

/// Policies of sched(7) by the specification's names.
const POLICIES: [(&str, u32); 7] = [
    ("SCHED_OTHER", 0),
    ("SCHED_FIFO", 1),
    ("SCHED_RR", 2),
    ("SCHED_BATCH", 3),
    ("SCHED_ISO", 4),
    ("SCHED_IDLE", 5),
    ("SCHED_DEADLINE", 6),
];
/// Flags of sched_setattr(2).
const SCHEDULER_FLAGS: [(&str, u64); 7] = [
    ("SCHED_FLAG_RESET_ON_FORK", 0x01),
    ("SCHED_FLAG_RECLAIM", 0x02),
    ("SCHED_FLAG_DL_OVERRUN", 0x04),
    ("SCHED_FLAG_KEEP_POLICY", 0x08),
    ("SCHED_FLAG_KEEP_PARAMS", 0x10),
    ("SCHED_FLAG_UTIL_CLAMP_MIN", 0x20),
    ("SCHED_FLAG_UTIL_CLAMP_MAX", 0x40),
];
/// Classes of ioprio_set(2).
const IO_CLASSES: [(&str, i32); 3] = [
    ("IOPRIO_CLASS_RT", 1),
    ("IOPRIO_CLASS_BE", 2),
    ("IOPRIO_CLASS_IDLE", 3),
];
const IO_PRIORITY_MAX: i32 = 7;
const IO_CLASS_SHIFT: i32 = 13;
/// Execution domains of personality(2).
const PERSONALITIES: [(&str, u64); 2] = [("LINUX", 0), ("LINUX32", 0x0008)];

fn named<T: Copy>(table: &[(&str, T)], field: &str, word: &str) -> Result<T, Failure> {
    table
        .iter()
        .find(|(name, _)| *name == word)
        .map(|(_, value)| *value)
        .ok_or_else(|| {
            let known: Vec<&str> = table.iter().map(|(name, _)| *name).collect();
            Failure::invalid(
                format!("reading {field}"),
                format!("{word:?} is not one of {}", known.join(", ")),
            )
        })
}

/// Reads process.scheduler into what sched_setattr(2) takes.
fn scheduler(wanted: &oci::Scheduler) -> Result<libc::sched_attr, Failure> {
    let field = "process.scheduler";
    let policy = named(&POLICIES, field, &wanted.policy)?;
    let mut flags = 0;
    for flag in &wanted.flags {
        flags |= named(&SCHEDULER_FLAGS, field, flag)?;
    }
    let refuse = |message: String| Err(Failure::invalid(format!("reading {field}"), message));
    let priority = match u32::try_from(wanted.priority) {
        Ok(priority) => priority,
        Err(_) => return refuse(format!("priority {} is negative", wanted.priority)),
    };
    let real_time = matches!(policy, 1 | 2);
    if priority != 0 && !real_time {
        return refuse(format!(
            "priority {priority} goes with SCHED_FIFO and SCHED_RR only, not {}",
            wanted.policy
        ));
    }
    if !(-20..=19).contains(&wanted.nice) {
        return refuse(format!("nice {} is not in -20..19", wanted.nice));
    }
    if (wanted.runtime, wanted.deadline, wanted.period) != (0, 0, 0)
        && wanted.policy != "SCHED_DEADLINE"
    {
        return refuse(format!(
            "runtime, deadline and period go with SCHED_DEADLINE only, not {}",
            wanted.policy
        ));
    }
    Ok(libc::sched_attr {
        // Said by the call.
        size: 0,
        sched_policy: policy,
        sched_flags: flags,
        sched_nice: wanted.nice,
        sched_priority: priority,
        sched_runtime: wanted.runtime,
        sched_deadline: wanted.deadline,
        sched_period: wanted.period,
    })
}

/// Reads process.ioPriority into the number that ioprio_set(2) takes.
fn io_priority(wanted: &oci::IoPriority) -> Result<i32, Failure> {
    let class = named(&IO_CLASSES, "process.ioPriority.class", &wanted.class)?;
    if !(0..=IO_PRIORITY_MAX).contains(&wanted.priority) {
        return Err(Failure::invalid(
            "reading process.ioPriority",
            format!(
                "priority {} is not in 0..{IO_PRIORITY_MAX}",
                wanted.priority
            ),
        ));
    }
    Ok(class << IO_CLASS_SHIFT | wanted.priority)
}

/// Reads linux.personality into the number that personality(2) takes.
fn personality(wanted: &oci::Personality) -> Result<u64, Failure> {
    if !wanted.flags.is_empty() {
        // As runc and crun: the specification defines no flag yet.
        return Err(Failure::invalid(
            "reading linux.personality.flags",
            format!("{:?}: there are no flags yet; leave it empty", wanted.flags),
        ));
    }
    named(&PERSONALITIES, "linux.personality.domain", &wanted.domain)
}

/// Most CPUs or nodes that a list may name, as the kernel's default sets hold.
const CPUS_MAX: usize = 1024;
/// Modes of set_mempolicy(2) by the specification's names.
const MEMORY_MODES: [(&str, i32); 7] = [
    ("MPOL_DEFAULT", 0),
    ("MPOL_PREFERRED", 1),
    ("MPOL_BIND", 2),
    ("MPOL_INTERLEAVE", 3),
    ("MPOL_LOCAL", 4),
    ("MPOL_PREFERRED_MANY", 5),
    ("MPOL_WEIGHTED_INTERLEAVE", 6),
];
/// Those that take no nodes: MPOL_DEFAULT and MPOL_LOCAL.
const MEMORY_MODES_NODELESS: [i32; 2] = [0, 4];
/// Flags of set_mempolicy(2).
const MEMORY_FLAGS: [(&str, i32); 3] = [
    ("MPOL_F_STATIC_NODES", 1 << 15),
    ("MPOL_F_RELATIVE_NODES", 1 << 14),
    ("MPOL_F_NUMA_BALANCING", 1 << 13),
];

/// Reads linux.memoryPolicy into the mode (with flags) and nodes that set_mempolicy(2) takes.
fn memory_policy(wanted: &oci::MemoryPolicy) -> Result<(i32, Vec<usize>), Failure> {
    let mode = named(
        &MEMORY_MODES,
        "linux.memoryPolicy.mode: invalid memory policy mode",
        &wanted.mode,
    )?;
    let mut flags = 0;
    for flag in &wanted.flags {
        let field = "linux.memoryPolicy.flags: invalid memory policy flag";
        flags |= named(&MEMORY_FLAGS, field, flag)?;
    }
    let field = "linux.memoryPolicy.nodes: invalid memory policy node";
    let nodes = number_list(field, &wanted.nodes)?;
    if MEMORY_MODES_NODELESS.contains(&mode) && !nodes.is_empty() {
        return Err(Failure::invalid(
            "reading linux.memoryPolicy",
            format!(
                "{} mode requires 0 nodes but got {}",
                wanted.mode,
                nodes.len()
            ),
        ));
    }
    Ok((mode | flags, nodes))
}

/// The modes and the flags of linux.memoryPolicy that are understood, for `features`.
pub fn memory_policy_names() -> (Vec<&'static str>, Vec<&'static str>) {
    (
        MEMORY_MODES.map(|(name, _)| name).to_vec(),
        MEMORY_FLAGS.map(|(name, _)| name).to_vec(),
    )
}

/// Refuses a memory policy that cannot be, by name.
pub fn validate_memory_policy(wanted: &oci::MemoryPolicy) -> Result<(), Failure> {
    memory_policy(wanted).map(drop)
}

/// Sets the NUMA policy of this process (runtime-spec 1.3, "Memory Policy").
pub(crate) fn apply_memory_policy(wanted: &oci::MemoryPolicy) -> Result<(), Failure> {
    let (mode, nodes) = memory_policy(wanted)?;
    process::set_memory_policy(mode, &nodes).doing(format_args!(
        "setting linux.memoryPolicy {} on nodes {:?}",
        wanted.mode, wanted.nodes
    ))
}

fn cpu_list(field: &str, list: &str) -> Result<Vec<usize>, Failure> {
    number_list(&format!("process.execCPUAffinity.{field}"), list)
}

/// A list of process.execCPUAffinity as one number in hexadecimal, as runc's debug log has it; `0x0` for none.
pub fn cpu_mask(field: &str, list: &str) -> Result<String, Failure> {
    let mut words = [0u64; CPUS_MAX / 64];
    for cpu in cpu_list(field, list)? {
        words[cpu / 64] |= 1 << (cpu % 64);
    }
    let digits: String = words
        .iter()
        .rev()
        .map(|word| format!("{word:016x}"))
        .collect();
    Ok(format!("0x{:0>1}", digits.trim_start_matches('0')))
}

/// Reads a list as cpuset(7) has it: `0-2,5`.
fn number_list(field: &str, list: &str) -> Result<Vec<usize>, Failure> {
    let refuse = || {
        Failure::invalid(
            format!("reading {field}"),
            format!("{list:?} is not a list such as 0-2,5"),
        )
    };
    let mut cpus = Vec::new();
    for part in list
        .split(',')
        .map(str::trim)
        .filter(|part| !part.is_empty())
    {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        match (first.trim().parse::<usize>(), last.trim().parse()) {
            (Ok(first), Ok(last)) if first <= last && last < CPUS_MAX => cpus.extend(first..=last),
            _ => return Err(refuse()),
        }
    }
    Ok(cpus)
}

/// Runs this process on these CPUs from now on; an empty list changes nothing.
pub(crate) fn apply_affinity(field: &str, list: &str) -> Result<(), Failure> {
    let cpus = cpu_list(field, list)?;
    if cpus.is_empty() {
        return Ok(());
    }
    affinity::set(&cpus).doing(format_args!(
        "setting process.execCPUAffinity.{field} to {list:?}"
    ))
}

/// Refuses values that cannot be, by name.
pub fn validate(process: &oci::Process, domain: Option<&oci::Personality>) -> Result<(), Failure> {
    process.scheduler.as_ref().map(scheduler).transpose()?;
    process.io_priority.as_ref().map(io_priority).transpose()?;
    domain.map(personality).transpose()?;
    if let Some(affinity) = &process.exec_cpu_affinity {
        cpu_list("initial", &affinity.initial)?;
        cpu_list("final", &affinity.last)?;
    }
    Ok(())
}

/// Sets them on this process, while it is still privileged.
pub(crate) fn apply(
    process: &oci::Process,
    domain: Option<&oci::Personality>,
) -> Result<(), Failure> {
    if let Some(wanted) = &process.scheduler {
        process::set_scheduler(scheduler(wanted)?).map_err(|error| {
            let doing = format!("setting process.scheduler {:?}", wanted.policy);
            let mut failure = Failure::io(doing, &error);
            if wanted.policy == "SCHED_DEADLINE" && error.raw_os_error() == Some(libc::EPERM) {
                // sched(7): a deadline holds only for a thread that may run everywhere.
                failure.message.push_str(
                    "; this process scheduler can't be used together with AllowedCPUs (linux.resources.cpu.cpus)",
                );
            }
            failure
        })?;
    }
    if let Some(wanted) = &process.io_priority {
        process::set_io_priority(io_priority(wanted)?).doing(format_args!(
            "setting process.ioPriority {:?}",
            wanted.class
        ))?;
    }
    if let Some(wanted) = domain {
        process::set_personality(personality(wanted)?).doing(format_args!(
            "setting linux.personality {:?}",
            wanted.domain
        ))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
