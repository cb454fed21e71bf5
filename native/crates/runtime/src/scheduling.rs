//! Applies a process's scheduling settings: scheduler, I/O priority, personality, CPU affinity and
//! NUMA memory policy.

use crate::sys::{affinity, process};
use shoal_protocol::{Failure, WithContext, oci};

/// The sched(7) policies, by their OCI names.
const POLICIES: [(&str, u32); 7] = [
    ("SCHED_OTHER", 0),
    ("SCHED_FIFO", 1),
    ("SCHED_RR", 2),
    ("SCHED_BATCH", 3),
    ("SCHED_ISO", 4),
    ("SCHED_IDLE", 5),
    ("SCHED_DEADLINE", 6),
];
/// The flags for sched_setattr(2).
const SCHEDULER_FLAGS: [(&str, u64); 7] = [
    ("SCHED_FLAG_RESET_ON_FORK", 0x01),
    ("SCHED_FLAG_RECLAIM", 0x02),
    ("SCHED_FLAG_DL_OVERRUN", 0x04),
    ("SCHED_FLAG_KEEP_POLICY", 0x08),
    ("SCHED_FLAG_KEEP_PARAMS", 0x10),
    ("SCHED_FLAG_UTIL_CLAMP_MIN", 0x20),
    ("SCHED_FLAG_UTIL_CLAMP_MAX", 0x40),
];
/// The classes for ioprio_set(2).
const IO_CLASSES: [(&str, i32); 3] = [
    ("IOPRIO_CLASS_RT", 1),
    ("IOPRIO_CLASS_BE", 2),
    ("IOPRIO_CLASS_IDLE", 3),
];
const IO_PRIORITY_MAX: i32 = 7;
const IO_CLASS_SHIFT: i32 = 13;
/// The execution domains for personality(2).
const PERSONALITIES: [(&str, u64); 2] = [("LINUX", 0), ("LINUX32", 0x0008)];

fn look_up<T: Copy>(table: &[(&str, T)], field: &str, value_name: &str) -> Result<T, Failure> {
    table
        .iter()
        .find(|(name, _)| *name == value_name)
        .map(|(_, value)| *value)
        .ok_or_else(|| {
            let valid_names: Vec<&str> = table.iter().map(|(name, _)| *name).collect();
            Failure::invalid(
                format!("reading {field}"),
                format!("{value_name:?} is not one of {}", valid_names.join(", ")),
            )
        })
}

/// Converts process.scheduler to the argument of sched_setattr(2).
fn scheduler(config: &oci::Scheduler) -> Result<libc::sched_attr, Failure> {
    let field = "process.scheduler";
    let policy = look_up(&POLICIES, field, &config.policy)?;
    let mut flags = 0;
    for flag in &config.flags {
        flags |= look_up(&SCHEDULER_FLAGS, field, flag)?;
    }
    let refuse = |message: String| Err(Failure::invalid(format!("reading {field}"), message));
    let priority = match u32::try_from(config.priority) {
        Ok(priority) => priority,
        Err(_) => return refuse(format!("priority {} is negative", config.priority)),
    };
    let real_time = matches!(policy, 1 | 2);
    if priority != 0 && !real_time {
        return refuse(format!(
            "priority {priority} is valid only with SCHED_FIFO and SCHED_RR, not {}",
            config.policy
        ));
    }
    if !(-20..=19).contains(&config.nice) {
        return refuse(format!("nice {} is not in -20..19", config.nice));
    }
    if (config.runtime, config.deadline, config.period) != (0, 0, 0)
        && config.policy != "SCHED_DEADLINE"
    {
        return refuse(format!(
            "runtime, deadline and period are valid only with SCHED_DEADLINE, not {}",
            config.policy
        ));
    }
    Ok(libc::sched_attr {
        // `process::set_scheduler` fills in the size.
        size: 0,
        sched_policy: policy,
        sched_flags: flags,
        sched_nice: config.nice,
        sched_priority: priority,
        sched_runtime: config.runtime,
        sched_deadline: config.deadline,
        sched_period: config.period,
    })
}

/// Converts process.ioPriority to the value for ioprio_set(2).
fn io_priority(config: &oci::IoPriority) -> Result<i32, Failure> {
    let class = look_up(&IO_CLASSES, "process.ioPriority.class", &config.class)?;
    if !(0..=IO_PRIORITY_MAX).contains(&config.priority) {
        return Err(Failure::invalid(
            "reading process.ioPriority",
            format!(
                "priority {} is not in 0..{IO_PRIORITY_MAX}",
                config.priority
            ),
        ));
    }
    Ok(class << IO_CLASS_SHIFT | config.priority)
}

/// Converts linux.personality to the value for personality(2).
fn personality(config: &oci::Personality) -> Result<u64, Failure> {
    if !config.flags.is_empty() {
        // The specification does not define any flags yet, so reject them, as runc and crun do.
        return Err(Failure::invalid(
            "reading linux.personality.flags",
            format!(
                "{:?}: no flags are defined yet; leave the list empty",
                config.flags
            ),
        ));
    }
    look_up(&PERSONALITIES, "linux.personality.domain", &config.domain)
}

/// The maximum number of CPUs or nodes in a list, which is the default size of a CPU set.
const CPUS_MAX: usize = 1024;
/// The set_mempolicy(2) modes, by their OCI names.
const MEMORY_MODES: [(&str, i32); 7] = [
    ("MPOL_DEFAULT", 0),
    ("MPOL_PREFERRED", 1),
    ("MPOL_BIND", 2),
    ("MPOL_INTERLEAVE", 3),
    ("MPOL_LOCAL", 4),
    ("MPOL_PREFERRED_MANY", 5),
    ("MPOL_WEIGHTED_INTERLEAVE", 6),
];
/// The modes that take no nodes: MPOL_DEFAULT and MPOL_LOCAL.
const MEMORY_MODES_NODELESS: [i32; 2] = [0, 4];
/// The flags for set_mempolicy(2).
const MEMORY_FLAGS: [(&str, i32); 3] = [
    ("MPOL_F_STATIC_NODES", 1 << 15),
    ("MPOL_F_RELATIVE_NODES", 1 << 14),
    ("MPOL_F_NUMA_BALANCING", 1 << 13),
];

/// Converts linux.memoryPolicy to the mode (including flags) and the nodes for set_mempolicy(2).
fn memory_policy(config: &oci::MemoryPolicy) -> Result<(i32, Vec<usize>), Failure> {
    let mode = look_up(
        &MEMORY_MODES,
        "linux.memoryPolicy.mode: invalid memory policy mode",
        &config.mode,
    )?;
    let mut flags = 0;
    for flag in &config.flags {
        let field = "linux.memoryPolicy.flags: invalid memory policy flag";
        flags |= look_up(&MEMORY_FLAGS, field, flag)?;
    }
    let field = "linux.memoryPolicy.nodes: invalid memory policy node";
    let nodes = number_list(field, &config.nodes)?;
    if MEMORY_MODES_NODELESS.contains(&mode) && !nodes.is_empty() {
        return Err(Failure::invalid(
            "reading linux.memoryPolicy",
            format!(
                "{} mode requires 0 nodes but got {}",
                config.mode,
                nodes.len()
            ),
        ));
    }
    Ok((mode | flags, nodes))
}

/// Returns the supported modes and flags of linux.memoryPolicy, for `features`.
pub fn memory_policy_names() -> (Vec<&'static str>, Vec<&'static str>) {
    (
        MEMORY_MODES.map(|(name, _)| name).to_vec(),
        MEMORY_FLAGS.map(|(name, _)| name).to_vec(),
    )
}

/// Validates a memory policy. Errors name the invalid field.
pub fn validate_memory_policy(config: &oci::MemoryPolicy) -> Result<(), Failure> {
    memory_policy(config).map(drop)
}

/// Sets the NUMA policy of this process (runtime-spec 1.3, "Memory Policy").
pub(crate) fn apply_memory_policy(config: &oci::MemoryPolicy) -> Result<(), Failure> {
    let (mode, nodes) = memory_policy(config)?;
    process::set_memory_policy(mode, &nodes).context(format_args!(
        "setting linux.memoryPolicy {} on nodes {:?}",
        config.mode, config.nodes
    ))
}

fn cpu_list(field: &str, list: &str) -> Result<Vec<usize>, Failure> {
    number_list(&format!("process.execCPUAffinity.{field}"), list)
}

/// Formats a process.execCPUAffinity list as a hexadecimal mask, as in runc's debug log. An empty
/// list is `0x0`.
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

/// Parses a list in cpuset(7) format, such as `0-2,5`.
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

/// Sets the CPU affinity of this process. An empty list leaves it unchanged.
pub(crate) fn apply_affinity(field: &str, list: &str) -> Result<(), Failure> {
    let cpus = cpu_list(field, list)?;
    if cpus.is_empty() {
        return Ok(());
    }
    affinity::set(&cpus).context(format_args!(
        "setting process.execCPUAffinity.{field} to {list:?}"
    ))
}

/// Validates the scheduling settings of a process. Errors name the invalid field.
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

/// Applies the scheduler, I/O priority and personality to this process, which must still be
/// privileged.
pub(crate) fn apply(
    process: &oci::Process,
    domain: Option<&oci::Personality>,
) -> Result<(), Failure> {
    if let Some(config) = &process.scheduler {
        process::set_scheduler(scheduler(config)?).map_err(|error| {
            let operation = format!("setting process.scheduler {:?}", config.policy);
            let mut failure = Failure::io(operation, &error);
            if config.policy == "SCHED_DEADLINE" && error.raw_os_error() == Some(libc::EPERM) {
                // SCHED_DEADLINE requires a thread that is allowed to run on all CPUs (sched(7)).
                failure.message.push_str(
                    "; this process scheduler can't be used together with AllowedCPUs (linux.resources.cpu.cpus)",
                );
            }
            failure
        })?;
    }
    if let Some(config) = &process.io_priority {
        process::set_io_priority(io_priority(config)?).context(format_args!(
            "setting process.ioPriority {:?}",
            config.class
        ))?;
    }
    if let Some(config) = domain {
        process::set_personality(personality(config)?).context(format_args!(
            "setting linux.personality {:?}",
            config.domain
        ))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
