use super::*;

#[test]
fn check_names_the_field_of_an_invalid_value() {
    for (json, field) in [
        (r#"{"memory":{"limit":-2}}"#, "memory.limit"),
        (r#"{"memory":{"swappiness":101}}"#, "memory.swappiness"),
        (r#"{"memory":{"limit":10,"swap":5}}"#, "memory.swap"),
        (r#"{"cpu":{"cpus":"0;1"}}"#, "cpu.cpus"),
        (r#"{"cpu":{"mems":"0\n1"}}"#, "cpu.mems"),
        (r#"{"cpu":{"idle":2}}"#, "cpu.idle"),
        (r#"{"blockIO":{"weight":1001}}"#, "blockIO"),
        (
            r#"{"blockIO":{"weightDevice":[{"major":1,"minor":1,"weight":9}]}}"#,
            "blockIO",
        ),
        (
            r#"{"hugepageLimits":[{"pageSize":"../x","limit":1}]}"#,
            "hugepageLimits[0].pageSize",
        ),
        (
            r#"{"hugepageLimits":[{"pageSize":"MB","limit":1}]}"#,
            "hugepageLimits[0].pageSize",
        ),
        (
            r#"{"network":{"priorities":[{"name":"a b","priority":1}]}}"#,
            "network.priorities[0].name",
        ),
        (r#"{"rdma":{"a b":{"hcaHandles":1}}}"#, "rdma"),
        (r#"{"unified":{"../memory.max":"1"}}"#, "unified"),
        (r#"{"unified":{"cgroup.procs":"1"}}"#, "unified"),
        (
            r#"{"devices":[{"allow":true,"type":"x","access":"r"}]}"#,
            "devices[0].type",
        ),
    ] {
        let resources: Resources = serde_json::from_str(json).expect(json);
        let refused = check(&resources).expect_err(json);
        assert!(
            refused
                .to_string()
                .contains(&format!("linux.resources.{field}")),
            "{json}: {refused}"
        );
    }
}

#[test]
fn check_accepts_what_runc_accepts() {
    for json in [
        "{}",
        r#"{"memory":{"limit":-1,"swap":-1,"swappiness":0,"kernel":5}}"#,
        r#"{"memory":{"limit":33554432,"reservation":25165824}}"#,
        r#"{"cpu":{"cpus":"0-1,3","mems":"0","idle":1,"shares":0,"quota":-1}}"#,
        r#"{"blockIO":{"weight":0,"leafWeight":10}}"#,
        r#"{"hugepageLimits":[{"pageSize":"2MB","limit":9223372036854772000}]}"#,
        r#"{"unified":{"memory.max":"1","hugetlb.2MB.max":"0"}}"#,
        r#"{"devices":[{"allow":false},{"allow":true,"type":"c","major":1,"minor":3,"access":"rwm"}]}"#,
    ] {
        let resources: Resources = serde_json::from_str(json).expect(json);
        check(&resources).expect(json);
    }
    let kernel: Resources =
        serde_json::from_str(r#"{"memory":{"kernel":5,"useHierarchy":false}}"#).expect("json");
    assert_eq!(warnings(&kernel).len(), 2);
}
