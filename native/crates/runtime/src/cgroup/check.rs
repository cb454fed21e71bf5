//! Validates `linux.resources` before any cgroup is created.

use shoal_protocol::{
    Failure,
    oci::{BlockIo, Cpu, Memory, Resources},
};

/// The kernel's limits for block I/O weights and swappiness.
const WEIGHT: std::ops::RangeInclusive<u16> = 10..=1000;
const SWAPPINESS_MAX: u64 = 100;
/// The maximum number of block device entries, each of which requires a write.
const ENTRIES_MAX: usize = 4096;

/// Rejects values that are invalid on every cgroup layout. Errors name the field.
pub fn check(resources: &Resources) -> Result<(), Failure> {
    resources.memory.iter().try_for_each(memory)?;
    resources.cpu.iter().try_for_each(cpu)?;
    resources.block_io.iter().try_for_each(block_io)?;
    for (index, page) in resources.hugepage_limits.iter().enumerate() {
        if !is_page_size(&page.page_size) {
            return refuse(
                &format!("hugepageLimits[{index}].pageSize"),
                format!("{:?} is not a page size such as 2MB", page.page_size),
            );
        }
    }
    if let Some(network) = &resources.network {
        for (index, priority) in network.priorities.iter().enumerate() {
            if priority.name.is_empty() || priority.name.contains([' ', '\n', '/']) {
                return refuse(
                    &format!("network.priorities[{index}].name"),
                    format!("{:?} is not a valid interface name", priority.name),
                );
            }
        }
    }
    for name in resources.rdma.keys() {
        if name.is_empty() || name.contains([' ', '\n']) {
            return refuse("rdma", format!("{name:?} is not a valid device name"));
        }
    }
    for (name, value) in &resources.unified {
        if name.contains('/') || name.contains('\0') || !name.contains('.') {
            return refuse(
                "unified",
                format!("unified resource {name:?} must be a file name (no slashes)"),
            );
        }
        if name.starts_with("cgroup.")
            && name != "cgroup.max.depth"
            && name != "cgroup.max.descendants"
        {
            return refuse(
                "unified",
                format!(
                    "{name:?} = {value:?} is not a limit; the runtime manages this cgroup file"
                ),
            );
        }
    }
    super::devices::rules(&resources.devices).map(drop)
}

fn refuse(field: &str, reason: String) -> Result<(), Failure> {
    Err(Failure::invalid(
        format!("reading linux.resources.{field}"),
        reason,
    ))
}

fn memory(memory: &Memory) -> Result<(), Failure> {
    for (field, value) in [
        ("memory.limit", memory.limit),
        ("memory.reservation", memory.reservation),
        ("memory.swap", memory.swap),
    ] {
        if value.is_some_and(|value| value < -1) {
            return refuse(
                field,
                format!(
                    "{} is not a valid limit (use -1 for unlimited)",
                    value.unwrap_or(0)
                ),
            );
        }
    }
    if let Some(value) = memory.swappiness.filter(|value| *value > SWAPPINESS_MAX) {
        return refuse(
            "memory.swappiness",
            format!("invalid memory swappiness value: {value} (valid range is 0-{SWAPPINESS_MAX})"),
        );
    }
    if let (Some(limit), Some(swap)) = (memory.limit, memory.swap)
        && limit > 0
        && swap > 0
        && swap < limit
    {
        return refuse(
            "memory.swap",
            format!("memory+swap limit {swap} should be >= memory limit {limit}"),
        );
    }
    Ok(())
}

fn cpu(cpu: &Cpu) -> Result<(), Failure> {
    for (field, value) in [("cpu.cpus", &cpu.cpus), ("cpu.mems", &cpu.mems)] {
        let is_invalid = |text: &&String| {
            text.bytes()
                .any(|byte| !(byte.is_ascii_digit() || b",- :/".contains(&byte)))
        };
        if let Some(text) = value.as_ref().filter(is_invalid) {
            return refuse(field, format!("{text:?} is not a list such as 0-3,7"));
        }
    }
    if let Some(idle) = cpu.idle.filter(|idle| !(0..=1).contains(idle)) {
        return refuse("cpu.idle", format!("{idle} is neither 0 nor 1"));
    }
    Ok(())
}

fn block_io(io: &BlockIo) -> Result<(), Failure> {
    let weights = io.weight.iter().chain(&io.leaf_weight).chain(
        io.weight_device
            .iter()
            .flat_map(|device| device.weight.iter().chain(&device.leaf_weight)),
    );
    for weight in weights {
        // As in runc, 0 means unset.
        if *weight != 0 && !WEIGHT.contains(weight) {
            return refuse(
                "blockIO",
                format!("weight {weight} is not between 10 and 1000"),
            );
        }
    }
    let throttled: usize = io.throttles().iter().map(|list| list.len()).sum();
    let entries = io.weight_device.len() + throttled;
    if entries > ENTRIES_MAX {
        return refuse(
            "blockIO",
            format!("{entries} devices exceed the limit of {ENTRIES_MAX}"),
        );
    }
    Ok(())
}

/// Returns warnings for settings that have no effect.
pub fn warnings(resources: &Resources) -> Vec<String> {
    let mut messages = Vec::new();
    if let Some(memory) = &resources.memory {
        if memory.kernel.is_some() {
            messages.push("linux.resources.memory.kernel: kernel memory settings are ignored and will be removed".into());
        }
        if memory.use_hierarchy == Some(false) {
            messages.push("linux.resources.memory.useHierarchy: false is ignored; kernels since 5.11 always account hierarchically".into());
        }
    }
    messages
}

fn is_page_size(text: &str) -> bool {
    ["KB", "MB", "GB"].iter().any(|unit| {
        text.strip_suffix(unit).is_some_and(|digits| {
            !digits.is_empty()
                && !digits.starts_with('0')
                && digits.bytes().all(|digit| digit.is_ascii_digit())
        })
    })
}

#[cfg(test)]
mod tests;
