//! Files and values of a control group v2 for the limits of a configuration.

use super::convert::{format_limit, io_weight, shares_to_weight, swap_only_limit};
use super::limits_v1;
use super::settings::{Write, asked};
use shoal_protocol::{
    Failure,
    oci::{BlockIo, Cpu, Memory, Resources},
};
use std::collections::BTreeMap;

/// Every controller that a limit can need, in v2's names.
pub const CONTROLLERS: [&str; 7] = ["memory", "cpu", "cpuset", "pids", "io", "hugetlb", "rdma"];

/// Present values of the group: some files are written whole, with a part that stays.
#[derive(Debug, Default)]
pub struct CurrentLimits {
    /// `cpu.max`: quota and period.
    pub cpu_max: String,
    /// `memory.max`.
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

/// The writes for one controller, in their order; none when nothing is asked of it.
pub fn writes(
    controller: &str,
    resources: &Resources,
    held: &CurrentLimits,
) -> Result<Vec<Write>, Failure> {
    match controller {
        "memory" => resources
            .memory
            .as_ref()
            .map_or(Ok(Vec::new()), |asked| memory(asked, held)),
        "cpu" => Ok(resources
            .cpu
            .as_ref()
            .map_or_else(Vec::new, |asked| cpu(asked, held))),
        "cpuset" => Ok(limits_v1::writes("cpuset", resources)),
        "pids" => Ok(limits_v1::pids(resources)),
        "io" => Ok(resources.block_io.as_ref().map_or_else(Vec::new, io)),
        "hugetlb" => Ok(limits_v1::hugetlb(resources, "max")),
        "rdma" => Ok(limits_v1::rdma(resources)),
        _ => Ok(Vec::new()),
    }
}

/// The first thing that is asked for and that v2 has no controller for.
pub fn unknown(resources: &Resources) -> Option<&'static str> {
    let cpu = resources.cpu.clone().unwrap_or_default();
    let network = resources.network.clone().unwrap_or_default();
    let memory = resources.memory.clone().unwrap_or_default();
    let unkillable = memory.disable_oom_killer == Some(true);
    [
        ("cpu.realtimeRuntime", asked(cpu.realtime_runtime).is_some()),
        ("cpu.realtimePeriod", asked(cpu.realtime_period).is_some()),
        ("network.classID", asked(network.class_id).is_some()),
        ("network.priorities", !network.priorities.is_empty()),
        ("memory.disableOOMKiller", unkillable),
    ]
    .into_iter()
    .find_map(|(field, is_asked)| is_asked.then_some(field))
}

fn memory(memory: &Memory, held: &CurrentLimits) -> Result<Vec<Write>, Failure> {
    let limit = asked(memory.limit);
    let (wanted, against) = match asked(memory.swap) {
        None => (None, limit),
        swap => (swap, limit.or(held.memory_limit())),
    };
    let swap = swap_only_limit(wanted, against)
        .map_err(|why| Failure::invalid("reading linux.resources.memory.swap", why))?;
    let writes = [
        // Without swap there is nothing to limit when none or all of it is asked for.
        swap.map(|swap| {
            Write::new("memory.swap", "memory.swap.max", format_limit(swap)).skip_if(swap <= 0)
        }),
        limit.map(|limit| {
            Write::new("memory.limit", "memory.max", format_limit(limit)).skip_if(limit < 0)
        }),
        asked(memory.reservation).map(|low| {
            Write::new("memory.reservation", "memory.low", format_limit(low)).skip_if(low < 0)
        }),
    ];
    Ok(writes.into_iter().flatten().collect())
}

fn cpu(cpu: &Cpu, held: &CurrentLimits) -> Vec<Write> {
    // The kernel refuses a weight for an idle group.
    let shares = asked(cpu.shares).filter(|_| cpu.idle != Some(1));
    [
        (cpu.idle).map(|idle| Write::new("cpu.idle", "cpu.idle", idle).skip_if(idle == 0)),
        shares.map(|shares| Write::new("cpu.shares", "cpu.weight", shares_to_weight(shares))),
        quota(cpu, held),
        (cpu.burst).map(|us| Write::new("cpu.burst", "cpu.max.burst", us).skip_if(us == 0)),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// Quota and period are one file: what is not asked for stays as it is held.
fn quota(cpu: &Cpu, held: &CurrentLimits) -> Option<Write> {
    let (quota, period) = (asked(cpu.quota), asked(cpu.period));
    if quota.is_none() && period.is_none() {
        return None;
    }
    let mut before = held.cpu_max.split_whitespace();
    let (quota_before, period_before) = (before.next(), before.next());
    let limited = quota.is_some_and(|quota| quota > 0);
    let quota = quota.map_or(quota_before.unwrap_or("max").to_owned(), format_limit);
    let period = period.map_or(period_before.unwrap_or("100000").to_owned(), |us| {
        us.to_string()
    });
    Some(Write::new("cpu.quota", "cpu.max", format!("{quota} {period}")).skip_if(!limited))
}

fn io(io: &BlockIo) -> Vec<Write> {
    // BFQ takes v1's range as it is; the cost model of io.weight has its own.
    let weight = asked(io.weight).map(|weight| {
        Write::new("blockIO.weight", "io.bfq.weight", weight)
            .or("io.weight", format!("default {}", io_weight(weight)))
    });
    let mut writes = Vec::from_iter(weight);
    for device in &io.weight_device {
        let line = |weight: u64| format!("{}:{} {weight}", device.major, device.minor);
        writes.extend(asked(device.weight).map(|weight| {
            Write::new("blockIO.weightDevice", "io.bfq.weight", line(weight.into()))
                .or("io.weight", line(io_weight(weight)))
        }));
    }
    // All rates of one device go in one line.
    let mut lines: BTreeMap<(i64, i64), String> = BTreeMap::new();
    let keys = ["rbps", "wbps", "riops", "wiops"];
    for (key, devices) in keys.into_iter().zip(io.throttles()) {
        for device in devices {
            let rate = asked(Some(device.rate)).map_or("max".to_owned(), |rate| rate.to_string());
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
