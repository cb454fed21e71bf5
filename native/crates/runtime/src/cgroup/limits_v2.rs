//! Translates resource limits into writes to cgroup v2 control files.

use super::convert::{format_limit, io_weight, shares_to_weight, swap_only_limit};
use super::limits_v1;
use super::settings::{Write, non_zero};
use shoal_protocol::{
    Failure,
    oci::{BlockIo, Cpu, Memory, Resources},
};
use std::collections::BTreeMap;

/// The v2 controllers that limits can require.
pub const CONTROLLERS: [&str; 7] = ["memory", "cpu", "cpuset", "pids", "io", "hugetlb", "rdma"];

/// The cgroup's current values, which are needed when an update changes only part of a setting.
#[derive(Debug, Default)]
pub struct CurrentLimits {
    /// The contents of `cpu.max`: the quota and the period.
    pub cpu_max: String,
    /// The contents of `memory.max`.
    pub memory_max: String,
}

impl CurrentLimits {
    fn memory_limit(&self) -> Option<i64> {
        match self.memory_max.trim() {
            "max" => Some(-1),
            bytes => bytes.parse().ok(),
        }
    }
}

/// Returns the ordered writes for one controller. The list is empty if no limit uses the
/// controller.
pub fn writes(
    controller: &str,
    resources: &Resources,
    current: &CurrentLimits,
) -> Result<Vec<Write>, Failure> {
    match controller {
        "memory" => resources
            .memory
            .as_ref()
            .map_or(Ok(Vec::new()), |config| memory(config, current)),
        "cpu" => Ok(resources
            .cpu
            .as_ref()
            .map_or_else(Vec::new, |config| cpu(config, current))),
        "cpuset" => Ok(limits_v1::writes("cpuset", resources)),
        "pids" => Ok(limits_v1::pids(resources)),
        "io" => Ok(resources.block_io.as_ref().map_or_else(Vec::new, io)),
        "hugetlb" => Ok(limits_v1::hugetlb(resources, "max")),
        "rdma" => Ok(limits_v1::rdma(resources)),
        _ => Ok(Vec::new()),
    }
}

/// Returns the first configured field that cgroup v2 does not support.
pub fn unsupported_field(resources: &Resources) -> Option<&'static str> {
    let cpu = resources.cpu.clone().unwrap_or_default();
    let network = resources.network.clone().unwrap_or_default();
    let memory = resources.memory.clone().unwrap_or_default();
    let oom_killer_disabled = memory.disable_oom_killer == Some(true);
    [
        (
            "cpu.realtimeRuntime",
            non_zero(cpu.realtime_runtime).is_some(),
        ),
        (
            "cpu.realtimePeriod",
            non_zero(cpu.realtime_period).is_some(),
        ),
        ("network.classID", non_zero(network.class_id).is_some()),
        ("network.priorities", !network.priorities.is_empty()),
        ("memory.disableOOMKiller", oom_killer_disabled),
    ]
    .into_iter()
    .find_map(|(field, is_set)| is_set.then_some(field))
}

fn memory(memory: &Memory, current: &CurrentLimits) -> Result<Vec<Write>, Failure> {
    let limit = non_zero(memory.limit);
    let (swap_limit, memory_bytes) = match non_zero(memory.swap) {
        None => (None, limit),
        swap => (swap, limit.or(current.memory_limit())),
    };
    let swap = swap_only_limit(swap_limit, memory_bytes)
        .map_err(|reason| Failure::invalid("reading linux.resources.memory.swap", reason))?;
    let writes = [
        // The file is missing if the kernel has no swap support. That is harmless if the limit is
        // zero or unlimited.
        swap.map(|swap| {
            Write::new("memory.swap", "memory.swap.max", format_limit(swap)).optional_if(swap <= 0)
        }),
        limit.map(|limit| {
            Write::new("memory.limit", "memory.max", format_limit(limit)).optional_if(limit < 0)
        }),
        non_zero(memory.reservation).map(|low| {
            Write::new("memory.reservation", "memory.low", format_limit(low)).optional_if(low < 0)
        }),
    ];
    Ok(writes.into_iter().flatten().collect())
}

fn cpu(cpu: &Cpu, current: &CurrentLimits) -> Vec<Write> {
    // The kernel rejects a weight for an idle cgroup.
    let shares = non_zero(cpu.shares).filter(|_| cpu.idle != Some(1));
    [
        (cpu.idle).map(|idle| Write::new("cpu.idle", "cpu.idle", idle).optional_if(idle == 0)),
        shares.map(|shares| Write::new("cpu.shares", "cpu.weight", shares_to_weight(shares))),
        quota(cpu, current),
        (cpu.burst).map(|us| Write::new("cpu.burst", "cpu.max.burst", us).optional_if(us == 0)),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// Returns the write for `cpu.max`, which holds both quota and period. An unspecified part keeps
/// its current value.
fn quota(cpu: &Cpu, current: &CurrentLimits) -> Option<Write> {
    let (quota, period) = (non_zero(cpu.quota), non_zero(cpu.period));
    if quota.is_none() && period.is_none() {
        return None;
    }
    let mut before = current.cpu_max.split_whitespace();
    let (quota_before, period_before) = (before.next(), before.next());
    let limited = quota.is_some_and(|quota| quota > 0);
    let quota = quota.map_or(quota_before.unwrap_or("max").to_owned(), format_limit);
    let period = period.map_or(period_before.unwrap_or("100000").to_owned(), |us| {
        us.to_string()
    });
    Some(Write::new("cpu.quota", "cpu.max", format!("{quota} {period}")).optional_if(!limited))
}

fn io(io: &BlockIo) -> Vec<Write> {
    // BFQ uses the v1 weight range unchanged. The cost model behind io.weight has a different
    // range.
    let weight = non_zero(io.weight).map(|weight| {
        Write::new("blockIO.weight", "io.bfq.weight", weight)
            .or("io.weight", format!("default {}", io_weight(weight)))
    });
    let mut writes = Vec::from_iter(weight);
    for device in &io.weight_device {
        let line = |weight: u64| format!("{}:{} {weight}", device.major, device.minor);
        writes.extend(non_zero(device.weight).map(|weight| {
            Write::new("blockIO.weightDevice", "io.bfq.weight", line(weight.into()))
                .or("io.weight", line(io_weight(weight)))
        }));
    }
    // All rates for a device are written on one line.
    let mut lines: BTreeMap<(i64, i64), String> = BTreeMap::new();
    let keys = ["rbps", "wbps", "riops", "wiops"];
    for (key, devices) in keys.into_iter().zip(io.throttles()) {
        for device in devices {
            let rate =
                non_zero(Some(device.rate)).map_or("max".to_owned(), |rate| rate.to_string());
            let line = lines.entry((device.major, device.minor)).or_default();
            line.push_str(&format!(" {key}={rate}"));
        }
    }
    writes.extend(lines.into_iter().map(|((major, minor), line)| {
        let line = format!("{major}:{minor}{line}");
        Write::new("blockIO.throttle", "io.max", line)
    }));
    writes
}

#[cfg(test)]
mod tests;
