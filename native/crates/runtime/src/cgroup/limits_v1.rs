//! Translates resource limits into writes to cgroup v1 control files.

use super::convert::format_limit;
use super::settings::{Write, non_zero};
use shoal_protocol::oci::{BlockIo, Cpu, Memory, Resources};

/// The controllers that limits can require. The devices controller is handled separately.
pub const CONTROLLERS: [&str; 9] = [
    "memory", "cpu", "cpuset", "pids", "blkio", "hugetlb", "net_cls", "net_prio", "rdma",
];

/// Returns the ordered writes for one controller. The list is empty if no limit uses the
/// controller.
pub fn writes(controller: &str, resources: &Resources) -> Vec<Write> {
    match controller {
        "memory" => resources.memory.as_ref().map_or_else(Vec::new, memory),
        "cpu" => resources.cpu.as_ref().map_or_else(Vec::new, cpu),
        "cpuset" => resources.cpu.as_ref().map_or_else(Vec::new, cpuset),
        "pids" => pids(resources),
        "blkio" => resources.block_io.as_ref().map_or_else(Vec::new, blkio),
        "hugetlb" => hugetlb(resources, "limit_in_bytes"),
        "net_cls" => resources
            .network
            .as_ref()
            .and_then(|network| network.class_id.filter(|class| *class != 0))
            .map(|class| Write::new("network.classID", "net_cls.classid", class))
            .into_iter()
            .collect(),
        "net_prio" => resources.network.as_ref().map_or_else(Vec::new, |network| {
            let line = |priority: &shoal_protocol::oci::InterfacePriority| {
                Write::new(
                    "network.priorities",
                    "net_prio.ifpriomap",
                    format!("{} {}", priority.name, priority.priority),
                )
            };
            network.priorities.iter().map(line).collect()
        }),
        "rdma" => rdma(resources),
        _ => Vec::new(),
    }
}

fn memory(memory: &Memory) -> Vec<Write> {
    let limit = non_zero(memory.limit);
    // As in runc and Docker, unlimited memory implies unlimited memory plus swap.
    let swap = non_zero(memory.swap).or(limit.filter(|limit| *limit == -1));
    let enabled = |switch: Option<bool>| switch.filter(|enabled| *enabled).map(|_| 1);
    [
        limit.map(|bytes| {
            Write::new("memory.limit", "memory.limit_in_bytes", bytes).optional_if(bytes < 0)
        }),
        // The file is missing if swap accounting is disabled. Docker always sets this limit, so
        // skip it, as runc and crun do.
        swap.map(|bytes| {
            Write::new("memory.swap", "memory.memsw.limit_in_bytes", bytes).optional_if(true)
        }),
        non_zero(memory.reservation).map(|bytes| {
            let file = "memory.soft_limit_in_bytes";
            Write::new("memory.reservation", file, bytes).optional_if(bytes < 0)
        }),
        // This file is deprecated. Kernels without it do not account TCP memory separately and
        // cannot limit it.
        non_zero(memory.kernel_tcp).map(|bytes| {
            let file = "memory.kmem.tcp.limit_in_bytes";
            Write::new("memory.kernelTCP", file, bytes).optional_if(true)
        }),
        (memory.swappiness)
            .map(|value| Write::new("memory.swappiness", "memory.swappiness", value)),
        enabled(memory.disable_oom_killer)
            .map(|enabled| Write::new("memory.disableOOMKiller", "memory.oom_control", enabled)),
        enabled(memory.use_hierarchy).map(|enabled| {
            Write::new("memory.useHierarchy", "memory.use_hierarchy", enabled).optional_if(true)
        }),
    ]
    .into_iter()
    .flatten()
    .collect()
}

fn cpu(cpu: &Cpu) -> Vec<Write> {
    [
        non_zero(cpu.shares).map(|shares| Write::new("cpu.shares", "cpu.shares", shares)),
        non_zero(cpu.period).map(|us| Write::new("cpu.period", "cpu.cfs_period_us", us)),
        non_zero(cpu.quota)
            .map(|us| Write::new("cpu.quota", "cpu.cfs_quota_us", us).optional_if(us < 0)),
        (cpu.burst).map(|us| Write::new("cpu.burst", "cpu.cfs_burst_us", us).optional_if(us == 0)),
        non_zero(cpu.realtime_period)
            .map(|us| Write::new("cpu.realtimePeriod", "cpu.rt_period_us", us)),
        non_zero(cpu.realtime_runtime)
            .map(|us| Write::new("cpu.realtimeRuntime", "cpu.rt_runtime_us", us)),
        (cpu.idle).map(|idle| Write::new("cpu.idle", "cpu.idle", idle).optional_if(idle == 0)),
    ]
    .into_iter()
    .flatten()
    .collect()
}

fn cpuset(cpu: &Cpu) -> Vec<Write> {
    let list = |text: &Option<String>, field, file| {
        text.as_ref()
            .filter(|text| !text.is_empty())
            .map(|text| Write::new(field, file, text))
    };
    [
        list(&cpu.cpus, "cpu.cpus", "cpuset.cpus"),
        list(&cpu.mems, "cpu.mems", "cpuset.mems"),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// Returns the write for the task limit, which is the same on v1 and v2. A negative value means
/// unlimited. As in runc 1.4 and later, 0 is treated as 1, because no process could start
/// otherwise.
pub fn pids(resources: &Resources) -> Vec<Write> {
    let limit = resources.pids.as_ref().and_then(|pids| pids.limit);
    Vec::from_iter(limit.map(|limit| {
        let value = format_limit(if limit == 0 { 1 } else { limit });
        Write::new("pids.limit", "pids.max", value).optional_if(limit < 0)
    }))
}

fn blkio(io: &BlockIo) -> Vec<Write> {
    let weight = non_zero(io.weight).map(|weight| {
        Write::new("blockIO.weight", "blkio.weight", weight).or("blkio.bfq.weight", weight)
    });
    let leaf_weight = non_zero(io.leaf_weight)
        .map(|weight| Write::new("blockIO.leafWeight", "blkio.leaf_weight", weight));
    let mut writes: Vec<Write> = weight.into_iter().chain(leaf_weight).collect();
    for device in &io.weight_device {
        let field = "blockIO.weightDevice";
        let line = |weight| format!("{}:{} {weight}", device.major, device.minor);
        writes.extend(non_zero(device.weight).map(line).map(|line| {
            Write::new(field, "blkio.weight_device", &line).or("blkio.bfq.weight_device", line)
        }));
        writes.extend(
            non_zero(device.leaf_weight)
                .map(|weight| Write::new(field, "blkio.leaf_weight_device", line(weight))),
        );
    }
    let names = [
        ("throttleReadBpsDevice", "read_bps_device"),
        ("throttleWriteBpsDevice", "write_bps_device"),
        ("throttleReadIOPSDevice", "read_iops_device"),
        ("throttleWriteIOPSDevice", "write_iops_device"),
    ];
    for ((field, file), devices) in names.into_iter().zip(io.throttles()) {
        writes.extend(devices.iter().map(|device| {
            let line = format!("{}:{} {}", device.major, device.minor, device.rate);
            Write::new(
                format!("blockIO.{field}"),
                format!("blkio.throttle.{file}"),
                line,
            )
        }));
    }
    writes
}

/// Returns the writes for huge page limits on v1 or v2. `limit` is the suffix of the file name.
pub fn hugetlb(resources: &Resources, limit: &str) -> Vec<Write> {
    let mut writes = Vec::new();
    for page in &resources.hugepage_limits {
        let file = |kind: &str| format!("hugetlb.{}{kind}.{limit}", page.page_size);
        // Clamp to the largest value that the kernel accepts, which means unlimited.
        let bytes = page.limit.min(i64::MAX.cast_unsigned());
        writes.push(Write::new("hugepageLimits", file(""), bytes));
        // Also limit reservations if the kernel accounts for them (5.7 and later).
        writes.push(Write::new("hugepageLimits", file(".rsvd"), bytes).optional_if(true));
    }
    writes
}

/// Returns the writes for RDMA handle and object limits, which are the same on v1 and v2.
pub fn rdma(resources: &Resources) -> Vec<Write> {
    let format_field = |name, value: Option<u32>| {
        value.map_or_else(String::new, |count| format!(" {name}={count}"))
    };
    let mut writes = Vec::new();
    for (device, limit) in &resources.rdma {
        let parts = format_field("hca_handle", limit.hca_handles)
            + &format_field("hca_object", limit.hca_objects);
        if !parts.is_empty() {
            let line = format!("{device}{parts}");
            writes.push(Write::new(format!("rdma.{device}"), "rdma.max", line));
        }
    }
    writes
}

#[cfg(test)]
mod tests;
