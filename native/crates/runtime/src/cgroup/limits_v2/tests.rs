use super::*;

fn lines(json: &str, held: &CurrentLimits) -> Vec<String> {
    let resources: Resources = serde_json::from_str(json).expect(json);
    CONTROLLERS
        .iter()
        .flat_map(|controller| writes(controller, &resources, held).expect(json))
        .map(|write| {
            let skip = if write.required { "" } else { "?" };
            let other = write
                .other
                .map_or(String::new(), |(file, value)| format!("|{file}={value}"));
            format!("{}{skip}={}{other}", write.file, write.value)
        })
        .collect()
}

#[test]
fn writes_cover_every_resource_in_the_specification() {
    for (json, want) in [
        ("{}", vec![]),
        (
            r#"{"memory":{"limit":100,"swap":150,"reservation":50,"swappiness":60,"kernel":3}}"#,
            vec!["memory.swap.max=50", "memory.max=100", "memory.low=50"],
        ),
        (
            r#"{"memory":{"limit":-1}}"#,
            vec!["memory.swap.max?=max", "memory.max?=max"],
        ),
        (
            r#"{"cpu":{"shares":1024,"quota":-1,"cpus":"0-1","mems":"0"}}"#,
            vec![
                "cpu.weight=100",
                "cpu.max?=max 100000",
                "cpuset.cpus=0-1",
                "cpuset.mems=0",
            ],
        ),
        (
            r#"{"cpu":{"shares":1024,"idle":1,"quota":5000,"period":50000,"burst":10}}"#,
            vec!["cpu.idle=1", "cpu.max=5000 50000", "cpu.max.burst=10"],
        ),
        (r#"{"pids":{"limit":0}}"#, vec!["pids.max=1"]),
        (
            r#"{"blockIO":{"weight":750,"weightDevice":[{"major":8,"minor":0,"weight":10}],
                    "throttleReadBpsDevice":[{"major":8,"minor":0,"rate":1}],"throttleWriteIOPSDevice":[{"major":8,"minor":0,"rate":0},{"major":7,"minor":0,"rate":4}]}}"#,
            vec![
                "io.bfq.weight=750|io.weight=default 7475",
                "io.bfq.weight=8:0 10|io.weight=8:0 1",
                "io.max=7:0 wiops=4",
                "io.max=8:0 rbps=1 wiops=max",
            ],
        ),
        (
            r#"{"hugepageLimits":[{"pageSize":"2MB","limit":9}]}"#,
            vec!["hugetlb.2MB.max=9", "hugetlb.2MB.rsvd.max?=9"],
        ),
        (
            r#"{"rdma":{"mlx5_1":{"hcaHandles":3}}}"#,
            vec!["rdma.max=mlx5_1 hca_handle=3"],
        ),
    ] {
        assert_eq!(lines(json, &CurrentLimits::default()), want, "{json}");
    }
}

#[test]
fn a_partial_update_keeps_the_current_value_of_the_other_part() {
    let held = CurrentLimits {
        cpu_max: "5000 50000\n".into(),
        memory_max: "100\n".into(),
    };
    assert_eq!(
        lines(r#"{"cpu":{"period":70000}}"#, &held),
        ["cpu.max?=5000 70000"]
    );
    assert_eq!(
        lines(r#"{"cpu":{"quota":6000}}"#, &held),
        ["cpu.max=6000 50000"]
    );
    assert_eq!(
        lines(r#"{"memory":{"swap":130}}"#, &held),
        ["memory.swap.max=30"]
    );
    let low: Resources = serde_json::from_str(r#"{"memory":{"swap":70}}"#).expect("json");
    assert!(writes("memory", &low, &held).is_err());
}

#[test]
fn unsupported_field_names_what_v2_cannot_enforce() {
    for (json, want) in [
        (
            r#"{"cpu":{"realtimeRuntime":5}}"#,
            Some("cpu.realtimeRuntime"),
        ),
        (r#"{"network":{"classID":5}}"#, Some("network.classID")),
        (
            r#"{"memory":{"disableOOMKiller":true}}"#,
            Some("memory.disableOOMKiller"),
        ),
        (
            r#"{"network":{"classID":0},"memory":{"disableOOMKiller":false}}"#,
            None,
        ),
    ] {
        let resources: Resources = serde_json::from_str(json).expect(json);
        assert_eq!(unsupported_field(&resources), want, "{json}");
    }
}
