use super::*;
use serde_json::{Value, json};
use shoal_protocol::FailureCode;

fn base() -> Value {
    json!({
        "process": {"args": ["true"], "cwd": "/"},
        "linux": {"namespaces": [{"type": "mount"}, {"type": "pid"}, {"type": "cgroup"}]}
    })
}

fn plan(change: impl FnOnce(&mut Value)) -> Result<Plan, Failure> {
    let mut value = base();
    change(&mut value);
    Plan::new(Input {
        container_id: "a".into(),
        cgroup: value["cgroup"].as_str().unwrap_or("/t/a").to_owned(),
        root: RootSource::Directory(value["rootfs"].as_str().unwrap_or("/d").into()),
        spec: serde_json::from_value(value).expect("a configuration"),
    })
}

#[test]
fn new_reads_namespaces() {
    let plan = plan(|_| {}).expect("plan");
    assert!(plan.creates(libc::CLONE_NEWNS) && plan.creates(libc::CLONE_NEWPID));
    assert!(plan.creates(libc::CLONE_NEWCGROUP) && !plan.creates(libc::CLONE_NEWNET));
}

#[test]
fn new_errors_name_the_invalid_field() {
    type Case = (fn(&mut Value), &'static str);
    let cases: [Case; 22] = [
        (|v| v["process"]["args"] = json!(["a\u{0}"]), "NUL"),
        (|v| v["process"]["cwd"] = json!("x"), "cwd"),
        (|v| v["process"]["oomScoreAdj"] = json!(1001), "1001"),
        (|v| v["process"]["user"] = json!({"umask": 4096}), "umask"),
        (
            |v| v["process"]["user"] = json!({"uid": u32::MAX}),
            "user.uid",
        ),
        (
            |v| v["process"]["user"] = json!({"gid": u32::MAX}),
            "user.gid",
        ),
        (
            |v| v["process"]["user"] = json!({"additionalGids": [1, u32::MAX]}),
            "additionalGids",
        ),
        (
            |v| v["linux"]["netDevices"] = json!({"eth0": {}}),
            "netDevices",
        ),
        (|v| v["cgroup"] = json!("/../x"), "cgroupsPath"),
        (
            |v| v["linux"]["namespaces"] = json!([{"type": "none"}]),
            "none",
        ),
        (
            |v| v["linux"]["namespaces"] = json!([{"type": "user"}]),
            "uidMappings",
        ),
        (
            |v| v["linux"]["uidMappings"] = json!([{"containerID": 0, "hostID": 1, "size": 1}]),
            "user namespace",
        ),
        (|v| v["hostname"] = json!("x"), "uts"),
        (|v| v["domainname"] = json!("x".repeat(65)), "domainname"),
        (
            |v| {
                v["linux"] = json!({"maskedPaths": ["/x"]});
            },
            "mount namespace",
        ),
        (
            |v| v["linux"]["rootfsPropagation"] = json!("around"),
            "around",
        ),
        (
            |v| v["linux"]["timeOffsets"] = json!({"boottime": {"secs": 1}}),
            "time namespace",
        ),
        (
            |v| v["mounts"] = json!([{"destination": "/a/../../b", "type": "tmpfs"}]),
            "destination",
        ),
        (
            |v| v["mounts"] = json!([{"destination": "/a"}]),
            "type is missing",
        ),
        (
            |v| v["mounts"] = json!([{"destination": "/a", "type": "bind", "source": "x"}]),
            "bind source",
        ),
        (
            |v| v["linux"]["sysctl"] = json!({"kernel.core_pattern": "|x"}),
            "core_pattern",
        ),
        (|v| v["rootfs"] = json!("/"), "root.path"),
    ];
    for (change, word) in cases {
        let failure = plan(change).expect_err(word);
        assert!(
            failure.to_string().contains(word),
            "{failure} should name {word}"
        );
        assert_eq!(failure.code, FailureCode::Invalid);
    }
}
