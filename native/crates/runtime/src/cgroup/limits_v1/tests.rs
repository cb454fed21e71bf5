use super::*;

fn lines(json: &str) -> Vec<String> {
    let resources: Resources = serde_json::from_str(json).expect(json);
    CONTROLLERS
        .iter()
        .flat_map(|controller| writes(controller, &resources))
        .map(|write| {
            let skip = if write.required { "" } else { "?" };
            format!("{}{skip}={}", write.file, write.value)
        })
        .collect()
}

#[test]
fn writes_cover_every_resource_in_the_specification() {
    for (json, want) in [
        ("{}", vec![]),
        (
            r#"{"memory":{"limit":64,"swap":128,"reservation":32,"kernel":9,"kernelTCP":8,"swappiness":7,"disableOOMKiller":true,"useHierarchy":true}}"#,
            vec![
                "memory.limit_in_bytes=64",
                "memory.memsw.limit_in_bytes?=128",
                "memory.soft_limit_in_bytes=32",
                "memory.kmem.tcp.limit_in_bytes?=8",
                "memory.swappiness=7",
                "memory.oom_control=1",
                "memory.use_hierarchy?=1",
            ],
        ),
        (
            r#"{"memory":{"limit":-1}}"#,
            vec![
                "memory.limit_in_bytes?=-1",
                "memory.memsw.limit_in_bytes?=-1",
            ],
        ),
        (
            r#"{"memory":{"limit":0,"swap":0,"disableOOMKiller":false}}"#,
            vec![],
        ),
        (
            r#"{"cpu":{"shares":512,"quota":50000,"burst":10,"period":100000,"realtimeRuntime":5,"realtimePeriod":6,"idle":1,"cpus":"0","mems":"0"}}"#,
            vec![
                "cpu.shares=512",
                "cpu.cfs_period_us=100000",
                "cpu.cfs_quota_us=50000",
                "cpu.cfs_burst_us=10",
                "cpu.rt_period_us=6",
                "cpu.rt_runtime_us=5",
                "cpu.idle=1",
                "cpuset.cpus=0",
                "cpuset.mems=0",
            ],
        ),
        (
            r#"{"cpu":{"quota":-1,"shares":0,"cpus":""}}"#,
            vec!["cpu.cfs_quota_us?=-1"],
        ),
        (r#"{"pids":{"limit":7}}"#, vec!["pids.max=7"]),
        (r#"{"pids":{"limit":-1}}"#, vec!["pids.max?=max"]),
        (r#"{"pids":{"limit":0}}"#, vec!["pids.max=1"]),
        (
            r#"{"blockIO":{"weight":500,"leafWeight":300,"weightDevice":[{"major":8,"minor":0,"weight":400,"leafWeight":200}],
                    "throttleReadBpsDevice":[{"major":8,"minor":0,"rate":1}],"throttleWriteBpsDevice":[{"major":8,"minor":0,"rate":2}],
                    "throttleReadIOPSDevice":[{"major":8,"minor":0,"rate":3}],"throttleWriteIOPSDevice":[{"major":8,"minor":0,"rate":4}]}}"#,
            vec![
                "blkio.weight=500",
                "blkio.leaf_weight=300",
                "blkio.weight_device=8:0 400",
                "blkio.leaf_weight_device=8:0 200",
                "blkio.throttle.read_bps_device=8:0 1",
                "blkio.throttle.write_bps_device=8:0 2",
                "blkio.throttle.read_iops_device=8:0 3",
                "blkio.throttle.write_iops_device=8:0 4",
            ],
        ),
        (
            r#"{"hugepageLimits":[{"pageSize":"2MB","limit":9}]}"#,
            vec![
                "hugetlb.2MB.limit_in_bytes=9",
                "hugetlb.2MB.rsvd.limit_in_bytes?=9",
            ],
        ),
        (
            r#"{"network":{"classID":1048577,"priorities":[{"name":"eth0","priority":500}]}}"#,
            vec!["net_cls.classid=1048577", "net_prio.ifpriomap=eth0 500"],
        ),
        (
            r#"{"rdma":{"mlx5_1":{"hcaHandles":3,"hcaObjects":10000},"mlx4_0":{"hcaObjects":1},"none":{}}}"#,
            vec![
                "rdma.max=mlx4_0 hca_object=1",
                "rdma.max=mlx5_1 hca_handle=3 hca_object=10000",
            ],
        ),
    ] {
        assert_eq!(lines(json), want, "{json}");
    }
}
