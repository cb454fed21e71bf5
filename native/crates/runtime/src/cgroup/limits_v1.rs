//! Files and values of control group v1 controllers for the limits of a configuration.

use super::convert::format_limit;
use super::settings::{Write, asked};
use shoal_protocol::oci::{BlockIo, Cpu, Memory, Resources};

/// Every controller that a limit can need; devices are driven apart.
pub const CONTROLLERS: [&str; 9] = [
    "memory", "cpu", "cpuset", "pids", "blkio", "hugetlb", "net_cls", "net_prio", "rdma",
];

/// The writes for one controller, in their order; none when nothing is asked of it.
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
    let limit = asked(memory.limit);
    // Without a limit of memory there is none of memory and swap together, as runc and Docker have it.
    let swap = asked(memory.swap).or(limit.filter(|limit| *limit == -1));
    let on = |switch: Option<bool>| switch.filter(|on| *on).map(|_| 1);
    [
        limit.map(|bytes| {
            Write::new("memory.limit", "memory.limit_in_bytes", bytes).skip_if(bytes < 0)
        }),
        // Without swap accounting the kernel has nothing to limit by, and Docker always asks: runc and crun go on too.
        swap.map(|bytes| {
            Write::new("memory.swap", "memory.memsw.limit_in_bytes", bytes).skip_if(true)
        }),
        asked(memory.reservation).map(|bytes| {
            let file = "memory.soft_limit_in_bytes";
            Write::new("memory.reservation", file, bytes).skip_if(bytes < 0)
        }),
        // Kernels are about to lose it; what they cannot count they cannot limit.
        asked(memory.kernel_tcp).map(|bytes| {
            let file = "memory.kmem.tcp.limit_in_bytes";
            Write::new("memory.kernelTCP", file, bytes).skip_if(true)
        }),
        (memory.swappiness)
            .map(|value| Write::new("memory.swappiness", "memory.swappiness", value)),
        on(memory.disable_oom_killer)
            .map(|on| Write::new("memory.disableOOMKiller", "memory.oom_control", on)),
        on(memory.use_hierarchy)
            .map(|on| Write::new("memory.useHierarchy", "memory.use_hierarchy", on).skip_if(true)),
    ]
    .into_iter()
    .flatten()
    .collect()
}

fn cpu(cpu: &Cpu) -> Vec<Write> {
    [
        asked(cpu.shares).map(|shares| Write::new("cpu.shares", "cpu.shares", shares)),
        asked(cpu.period).map(|us| Write::new("cpu.period", "cpu.cfs_period_us", us)),
        asked(cpu.quota).map(|us| Write::new("cpu.quota", "cpu.cfs_quota_us", us).skip_if(us < 0)),
        (cpu.burst).map(|us| Write::new("cpu.burst", "cpu.cfs_burst_us", us).skip_if(us == 0)),
        asked(cpu.realtime_period)
            .map(|us| Write::new("cpu.realtimePeriod", "cpu.rt_period_us", us)),
        asked(cpu.realtime_runtime)
            .map(|us| Write::new("cpu.realtimeRuntime", "cpu.rt_runtime_us", us)),
        (cpu.idle).map(|idle| Write::new("cpu.idle", "cpu.idle", idle).skip_if(idle == 0)),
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

/// Most tasks, alike on both layouts. Less than 0 is no limit; 0 is one task, as with runc since 1.4: the kernel would let none start.
pub fn pids(resources: &Resources) -> Vec<Write> {
    let limit = resources.pids.as_ref().and_then(|pids| pids.limit);
    Vec::from_iter(limit.map(|limit| {
        let value = format_limit(if limit == 0 { 1 } else { limit });
        Write::new("pids.limit", "pids.max", value).skip_if(limit < 0)
    }))
}

fn blkio(io: &BlockIo) -> Vec<Write> {
    let weight = asked(io.weight).map(|weight| {
        Write::new("blockIO.weight", "blkio.weight", weight).or("blkio.bfq.weight", weight)
    });
    let leaf_weight = asked(io.leaf_weight)
        .map(|weight| Write::new("blockIO.leafWeight", "blkio.leaf_weight", weight));
    let mut writes: Vec<Write> = weight.into_iter().chain(leaf_weight).collect();
    for device in &io.weight_device {
        let field = "blockIO.weightDevice";
        let line = |weight| format!("{}:{} {weight}", device.major, device.minor);
        writes.extend(asked(device.weight).map(line).map(|line| {
            Write::new(field, "blkio.weight_device", &line).or("blkio.bfq.weight_device", line)
        }));
        writes.extend(
            asked(device.leaf_weight)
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

/// Bytes of huge pages, on both layouts; `limit` is how the file's name ends.
pub fn hugetlb(resources: &Resources, limit: &str) -> Vec<Write> {
    let mut writes = Vec::new();
    for page in &resources.hugepage_limits {
        let file = |kind: &str| format!("hugetlb.{}{kind}.{limit}", page.page_size);
        // More than the kernel can count is no limit.
        let bytes = page.limit.min(i64::MAX.cast_unsigned());
        writes.push(Write::new("hugepageLimits", file(""), bytes));
        // Reservations are limited too where the kernel (5.7) counts them.
        writes.push(Write::new("hugepageLimits", file(".rsvd"), bytes).skip_if(true));
    }
    writes
}

/// Handles and objects of RDMA devices, alike on both layouts.
pub fn rdma(resources: &Resources) -> Vec<Write> {
    let part =
        |name, value: Option<u32>| value.map_or_else(String::new, |to| format!(" {name}={to}"));
    let mut writes = Vec::new();
    for (device, limit) in &resources.rdma {
        let parts = part("hca_handle", limit.hca_handles) + &part("hca_object", limit.hca_objects);
        if !parts.is_empty() {
            let line = format!("{device}{parts}");
            writes.push(Write::new(format!("rdma.{device}"), "rdma.max", line));
        }
    }
    writes
}

#[cfg(test)]
mod tests;
