//! Converts a container's limits to properties of its scope. systemd writes the corresponding
//! cgroup files itself, and does so again on a reload.

use super::{Property, Value};
use crate::cgroup::detect::{Layout, Mode};
use crate::cgroup::devices::{self, Devices, Kind, List};
use crate::cgroup::group::join;
use crate::cgroup::limits_v1;
use crate::cgroup::limits_v2::{self, CurrentLimits};
use shoal_protocol::{Failure, oci::Resources};
use std::path::Path;

/// The value that systemd uses for unlimited.
const INFINITY: u64 = u64::MAX;
/// One percent of a CPU. systemd stores quotas in whole percents and rounds down.
const QUOTA_STEP_US: u64 = 10_000;
/// The maximum number of CPUs or memory nodes that a kernel can be configured for.
const SET_BITS_MAX: usize = 8192;

/// Returns the properties for creating the cgroup `path`. They override the defaults that systemd
/// would apply.
pub fn initial(
    layout: &Layout,
    path: &str,
    resources: &Resources,
) -> Result<Vec<Property>, Failure> {
    let mut properties = limits(layout, path, resources)?;
    if !properties.iter().any(|(name, _)| *name == "TasksMax") {
        // By default, systemd would limit the scope to a share of the host's maximum.
        properties.push(("TasksMax", Value::Number(INFINITY)));
    }
    properties.extend(device_rules(layout, resources)?);
    Ok(properties)
}

/// Returns the properties for the limits of the cgroup `path`. Unset limits are omitted.
pub fn limits(
    layout: &Layout,
    path: &str,
    resources: &Resources,
) -> Result<Vec<Property>, Failure> {
    let mut files: Vec<(String, String)> = Vec::new();
    let current = read_current_limits(layout, path);
    for controller in limits_v2::CONTROLLERS {
        let writes = match (layout.mode, controller) {
            (Mode::V2, _) => limits_v2::writes(controller, resources, &current)?,
            (_, "io") => limits_v1::writes("blkio", resources),
            (_, "cpu") => {
                let mut writes = limits_v2::writes(controller, resources, &current)?;
                writes.retain(|write| write.file == "cpu.max");
                writes.extend(limits_v1::writes(controller, resources));
                writes
            }
            // systemd does not manage the other v1 controllers.
            (_, "memory" | "pids") => limits_v1::writes(controller, resources),
            _ => Vec::new(),
        };
        for write in writes {
            files.push((write.file, write.value));
            files.extend(write.other);
        }
    }
    if layout.mode == Mode::V2 {
        files.extend(resources.unified.clone());
    }
    Ok(files
        .iter()
        .filter_map(|(file, value)| property(file, value.trim()))
        .collect())
}

/// Reads the cgroup's current limits, which are needed if an update changes only one of two related
/// values.
fn read_current_limits(layout: &Layout, path: &str) -> CurrentLimits {
    let read = |mount: &Path, file: &str| {
        std::fs::read_to_string(join(mount, path).join(file)).unwrap_or_default()
    };
    let cpu = layout
        .hierarchies
        .iter()
        .find(|hierarchy| hierarchy.has("cpu"));
    let (cpu_max, memory_max) = match (layout.mode, &layout.unified, cpu) {
        (Mode::V2, Some(mount), _) => (read(mount, "cpu.max"), read(mount, "memory.max")),
        (_, _, Some(cpu)) => {
            let [quota, period] =
                ["cpu.cfs_quota_us", "cpu.cfs_period_us"].map(|file| read(&cpu.mount, file));
            (format!("{quota} {period}"), String::new())
        }
        _ => Default::default(),
    };
    CurrentLimits {
        cpu_max,
        memory_max,
    }
}

/// Returns the property that makes systemd write this value to this file, or `None` if systemd does
/// not manage the file.
fn property(file: &str, value: &str) -> Option<Property> {
    let (name, minimum) = match file {
        "cpu.max" => return quota(value),
        "cpuset.cpus" => return Some(("AllowedCPUs", Value::Bits(bits(value)?))),
        "cpuset.mems" => return Some(("AllowedMemoryNodes", Value::Bits(bits(value)?))),
        "cpu.weight" => ("CPUWeight", 1),
        // The kernel rounds smaller values up to 2, but systemd rejects them.
        "cpu.shares" => ("CPUShares", 2),
        "memory.max" | "memory.limit_in_bytes" => ("MemoryMax", 0),
        "memory.high" => ("MemoryHigh", 0),
        "memory.low" => ("MemoryLow", 0),
        "memory.min" => ("MemoryMin", 0),
        "memory.swap.max" => ("MemorySwapMax", 0),
        "pids.max" => ("TasksMax", 1),
        "io.weight" => ("IOWeight", 1),
        "blkio.weight" => ("BlockIOWeight", 10),
        _ => return None,
    };
    let number = match value.strip_prefix("default ").unwrap_or(value) {
        "max" | "-1" => INFINITY,
        digits => digits.parse().ok()?,
    };
    Some((name, Value::Number(number.max(minimum))))
}

/// Converts `QUOTA PERIOD` to CPU time per second.
fn quota(value: &str) -> Option<Property> {
    let (quota, period) = value
        .split_once(char::is_whitespace)
        .unwrap_or((value, "100000"));
    let per_second = match quota.parse::<u64>() {
        Ok(quota) => quota
            .checked_mul(1_000_000)?
            .checked_div(period.trim().parse().ok()?)?
            .max(1)
            .checked_next_multiple_of(QUOTA_STEP_US)?,
        Err(_) => INFINITY,
    };
    Some(("CPUQuotaPerSecUSec", Value::Number(per_second)))
}

/// Converts a list such as `0-2,5` to a bit mask, least significant bit first. Returns `None` if
/// the list is invalid.
fn bits(list: &str) -> Option<Vec<u8>> {
    let mut bits = Vec::new();
    for range in list.split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let (first, last): (usize, usize) = (first.trim().parse().ok()?, last.trim().parse().ok()?);
        if last >= SET_BITS_MAX {
            return None;
        }
        for number in first..=last {
            if bits.len() <= number / 8 {
                bits.resize(number / 8 + 1, 0);
            }
            bits[number / 8] |= 1 << (number % 8);
        }
    }
    Some(bits)
}

/// Returns the device rules as properties if a v1 hierarchy enforces them, because systemd would
/// otherwise allow all devices again on a reload. On v2, systemd leaves our BPF program in place.
fn device_rules(layout: &Layout, resources: &Resources) -> Result<Vec<Property>, Failure> {
    if !layout
        .hierarchies
        .iter()
        .any(|hierarchy| hierarchy.has("devices"))
    {
        return Ok(Vec::new());
    }
    let list = List::new(&devices::rules(&resources.devices)?)?;
    if list.allow {
        // systemd's properties cannot express "all devices except these".
        return Ok(Vec::new());
    }
    let allowed = list
        .exceptions
        .iter()
        .filter_map(|(devices, rights)| Some((pattern(devices)?, devices::letters(*rights))));
    Ok(vec![
        ("DevicePolicy", Value::Text("strict".into())),
        ("DeviceAllow", Value::Pairs(allowed.collect())),
    ])
}

/// Formats a device pattern for systemd.resource-control(5). Returns `None` for a minor number with
/// a wildcard major, which systemd cannot express.
fn pattern(devices: &Devices) -> Option<String> {
    let kind = match devices.kind {
        Kind::Char => "char",
        Kind::Block => "block",
    };
    match (devices.major, devices.minor) {
        (None, None) => Some(format!("{kind}-*")),
        // Every systemd version accepts this name. A major number is accepted only since version 240.
        (Some(136), None) if devices.kind == Kind::Char => Some("char-pts".to_owned()),
        (Some(major), None) => Some(format!("{kind}-{major}")),
        (Some(major), Some(minor)) => Some(format!("/dev/{kind}/{major}:{minor}")),
        (None, Some(_)) => None,
    }
}
