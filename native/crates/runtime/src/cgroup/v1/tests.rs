//! Tests of the cgroup v1 driver against a recording fake filesystem.
use super::super::files::tests::Recording;
use super::*;

fn driver_of(recording: &Recording, names: &[&str]) -> V1 {
    V1 {
        hierarchies: names
            .iter()
            .map(|name| Hierarchy {
                mount: format!("/c/{name}").into(),
                controllers: name.split(',').map(str::to_owned).collect(),
            })
            .collect(),
        files: Box::leak(Box::new(recording.clone())),
        unified: None,
        runc_compatible: false,
        existing: Existing::Replace,
    }
}

fn driver(recording: &Recording) -> V1 {
    driver_of(
        recording,
        &["memory", "pids", "cpu,cpuacct", "cpuset", "blkio"],
    )
}

fn hybrid(recording: &Recording) -> V1 {
    V1 {
        unified: Some(v2::V2 {
            mount: "/c/unified".into(),
            files: Box::leak(Box::new(recording.clone())),
            role: v2::V2Role::Hybrid { devices: false },
            existing: Existing::Replace,
        }),
        ..driver_of(recording, &["memory"])
    }
}

fn resources(json: &str) -> Resources {
    serde_json::from_str(json).expect(json)
}

#[test]
fn create_adds_only_the_needed_cgroups_and_writes_limits() {
    let recording = Recording::default();
    driver(&recording)
        .create(
            "/shoal/a",
            &resources(
                r#"{"memory":{"limit":64,"swap":128},"cpu":{"shares":512,"quota":50000,"period":100000},"pids":{"limit":7}}"#,
            ),
        )
        .expect("created");
    assert_eq!(
        recording.lines(),
        [
            "mkdir /c/memory/shoal",
            "mkdir /c/memory/shoal/a",
            "/c/memory/shoal/a/memory.limit_in_bytes=64",
            "/c/memory/shoal/a/memory.memsw.limit_in_bytes=128",
            "mkdir /c/pids/shoal",
            "mkdir /c/pids/shoal/a",
            "/c/pids/shoal/a/pids.max=7",
            "mkdir /c/cpu,cpuacct/shoal",
            "mkdir /c/cpu,cpuacct/shoal/a",
            "/c/cpu,cpuacct/shoal/a/cpu.shares=512",
            "/c/cpu,cpuacct/shoal/a/cpu.cfs_period_us=100000",
            "/c/cpu,cpuacct/shoal/a/cpu.cfs_quota_us=50000",
        ]
    );
}

#[test]
fn create_denies_all_devices_before_allowing_the_defaults() {
    let recording = Recording::default();
    driver_of(&recording, &["devices"])
        .create("/a", &Resources::default())
        .expect("created");
    let lines = recording.lines();
    assert_eq!(
        lines[..3],
        [
            "mkdir /c/devices/a",
            "/c/devices/a/devices.deny=a",
            "/c/devices/a/devices.allow=c *:* m"
        ]
    );
    assert_eq!(lines.len(), 13, "{lines:?}");
}

#[test]
fn create_skips_only_default_devices_that_the_parent_denies() {
    let recording = Recording::default();
    recording.refuse_once("devices.deny", libc::ENOENT);
    let driver = driver_of(&recording, &["devices"]);
    assert!(driver.create("/a", &Resources::default()).is_err());
    recording.refuse_once("devices.allow", libc::EPERM);
    driver
        .create("/a", &Resources::default())
        .expect("defaults");
    let asked = resources(
        r#"{"devices":[{"allow":true,"type":"c","major":10,"minor":229,"access":"rw"}]}"#,
    );
    recording.refuse_once("devices.allow", libc::EPERM);
    let refused = driver.create("/b", &asked).expect_err("asked for");
    assert!(refused.to_string().contains("c 10:229 rw"), "{refused}");
}

#[test]
fn create_works_without_swap_accounting_and_replaces_a_stale_cgroup() {
    let recording = Recording {
        missing: vec!["memory.memsw.limit_in_bytes"],
        ..Recording::default()
    };
    let limits = resources(r#"{"memory":{"limit":64,"swap":64}}"#);
    let driver = driver(&recording);
    driver.create("/a", &limits).expect("no memsw");
    driver.create("/a", &limits).expect("leftover");
    assert!(recording.lines().contains(&"rmdir /c/memory/a".to_owned()));
}

#[test]
fn create_inherits_the_parent_cpuset_before_narrowing_it() {
    let recording = Recording {
        contents: vec![("cpuset.cpus", ""), ("cpuset.mems", "0")],
        ..Recording::default()
    };
    driver(&recording)
        .create("/p/a", &resources(r#"{"cpu":{"cpus":"1"}}"#))
        .expect("created");
    let lines = recording.lines();
    let at = |wanted: &str| lines.iter().position(|line| line == wanted).expect(wanted);
    assert!(at("/c/cpuset/p/cpuset.cpus=") < at("/c/cpuset/p/a/cpuset.cpus="));
    assert!(at("/c/cpuset/p/a/cpuset.cpus=") < at("/c/cpuset/p/a/cpuset.cpus=1"));
}

#[test]
fn a_failed_create_removes_the_cgroups_it_created() {
    let recording = Recording::default();
    recording.refuse_once("pids.max", libc::EIO);
    let limits = resources(r#"{"pids":{"limit":7}}"#);
    driver(&recording)
        .create("/p/a", &limits)
        .expect_err("a limit that cannot be set");
    assert!(recording.dirs.lock().expect("dirs").is_empty());
}

#[test]
fn create_reports_a_limit_whose_controller_is_missing() {
    let recording = Recording::default();
    let driver = driver(&recording);
    for (json, field) in [
        (r#"{"network":{"classID":5}}"#, "network.classID"),
        (
            r#"{"hugepageLimits":[{"pageSize":"2MB","limit":1}]}"#,
            "hugepageLimits",
        ),
        (r#"{"rdma":{"mlx":{"hcaHandles":1}}}"#, "rdma.mlx"),
        (
            r#"{"unified":{"memory.min":"1"}}"#,
            "unified: invalid configuration",
        ),
    ] {
        let refused = driver.create("/a", &resources(json)).expect_err(json);
        assert!(refused.to_string().contains(field), "{refused}");
    }
    assert!(
        recording.lines().is_empty(),
        "refused before anything is made"
    );
}

#[test]
fn create_without_permission_fails_only_if_a_limit_is_configured() {
    let recording = Recording::default();
    let driver = driver(&recording);
    recording.refuse_once("a", libc::EACCES);
    driver
        .create_with("/a", &Resources::default(), Access::Optional)
        .expect("no limits");
    recording.refuse_once("a", libc::EACCES);
    let limits = resources(r#"{"pids":{"limit":7}}"#);
    let refused = driver
        .create_with("/a", &limits, Access::Optional)
        .expect_err("a limit");
    assert!(
        refused.to_string().starts_with("cannot set pids limit"),
        "{refused}"
    );
    recording.refuse_once("a", libc::EACCES);
    let refused = driver
        .create("/a", &Resources::default())
        .expect_err("a path");
    assert!(
        refused.to_string().ends_with("permission denied"),
        "{refused}"
    );
}

#[test]
fn hybrid_uses_v2_for_controllers_that_v1_lacks() {
    let recording = Recording {
        contents: vec![
            ("/c/unified/cgroup.controllers", "hugetlb\n"),
            ("/c/unified/a/cgroup.controllers", "hugetlb\n"),
        ],
        ..Recording::default()
    };
    let driver = hybrid(&recording);
    let limits = resources(
        r#"{"memory":{"limit":5},"hugepageLimits":[{"pageSize":"2MB","limit":9}],"unified":{"hugetlb.1GB.max":"0"}}"#,
    );
    driver.create("/a", &limits).expect("created");
    assert_eq!(
        recording.lines(),
        [
            "mkdir /c/memory/a",
            "/c/memory/a/memory.limit_in_bytes=5",
            "mkdir /c/unified/a",
            "/c/unified/a/hugetlb.2MB.max=9",
            "/c/unified/a/hugetlb.2MB.rsvd.max=9",
            "/c/unified/a/hugetlb.1GB.max=0",
        ]
    );
    let refused = driver
        .create("/b", &resources(r#"{"unified":{"memory.min":"1"}}"#))
        .expect_err("memory is v1's");
    assert!(
        refused.to_string().contains("invalid configuration"),
        "{refused}"
    );
    recording.forget();
    driver.attach("/a", 7).expect("attached");
    assert_eq!(
        recording.lines(),
        ["/c/memory/a/cgroup.procs=7", "/c/unified/a/cgroup.procs=7"]
    );
}

#[test]
fn attach_fds_returns_files_for_existing_cgroups_with_the_freezer_last() {
    let recording = Recording::default();
    let driver = driver_of(&recording, &["freezer", "memory", "blkio", "pids"]);
    driver.create("/a", &Resources::default()).expect("created");
    recording.forget();
    let fds = driver.prepare_attach("/a", 7).expect("admitted");
    assert_eq!(fds.len(), 3);
    assert_eq!(
        recording.lines(),
        [
            "open /c/memory/a/tasks",
            "open /c/pids/a/tasks",
            "open /c/freezer/a/tasks"
        ]
    );
}

#[test]
fn attach_fds_falls_back_to_attach_if_the_files_cannot_be_opened() {
    let recording = Recording::default();
    let driver = driver_of(&recording, &["memory", "pids"]);
    driver.create("/a", &Resources::default()).expect("created");
    recording.forget();
    recording.refuse_once("/c/pids/a/tasks", libc::EACCES);
    let fds = driver.prepare_attach("/a", 7).expect("admitted");
    assert!(fds.is_empty());
    assert_eq!(
        recording.lines(),
        [
            "open /c/memory/a/tasks",
            "/c/memory/a/cgroup.procs=7",
            "/c/pids/a/cgroup.procs=7"
        ]
    );
}

#[test]
fn a_container_gets_a_v2_cgroup_only_if_it_needs_one() {
    let recording = Recording {
        contents: vec![("/c/unified/cgroup.controllers", "hugetlb\n")],
        ..Recording::default()
    };
    let driver = V1 {
        hierarchies: driver_of(&recording, &["memory", "freezer"]).hierarchies,
        ..hybrid(&recording)
    };
    let plain = resources(r#"{"memory":{"limit":5}}"#);
    let beside = resources(r#"{"hugepageLimits":[{"pageSize":"2MB","limit":9}]}"#);
    assert!(!driver.can_clone_into_cgroup(&plain) && driver.can_clone_into_cgroup(&beside));
    driver.create("/a", &plain).expect("created");
    assert_eq!(
        recording.lines(),
        [
            "mkdir /c/memory/a",
            "/c/memory/a/memory.limit_in_bytes=5",
            "mkdir /c/freezer/a"
        ]
    );
}

#[test]
fn update_writes_limits_without_moving_processes_if_the_cgroup_exists() {
    let recording = Recording {
        contents: vec![("cgroup.procs", "")],
        ..Recording::default()
    };
    driver(&recording)
        .update(
            "/a",
            &resources(r#"{"memory":{"limit":9},"pids":{"limit":-1}}"#),
        )
        .expect("updated");
    assert_eq!(
        recording.lines(),
        [
            "/c/memory/a/memory.limit_in_bytes=9",
            "/c/pids/a/pids.max=max"
        ]
    );
}

#[test]
fn update_changes_memory_and_swap_in_an_order_the_kernel_accepts() {
    let recording = Recording {
        contents: vec![("cgroup.procs", "")],
        ..Recording::default()
    };
    recording.refuse_once("memory.limit_in_bytes", libc::EINVAL);
    driver_of(&recording, &["memory"])
        .update("/a", &resources(r#"{"memory":{"limit":60,"swap":80}}"#))
        .expect("raised");
    assert_eq!(
        recording.lines(),
        [
            "/c/memory/a/memory.memsw.limit_in_bytes=80",
            "/c/memory/a/memory.limit_in_bytes=60"
        ]
    );
}

#[test]
fn update_writes_only_the_device_rules_that_changed() {
    let recording = Recording {
        contents: vec![
            ("cgroup.procs", ""),
            (
                "devices.list",
                "c *:* m\nb *:* m\nc 1:3 rwm\nc 1:5 rwm\nc 1:7 rwm\nc 1:8 rwm\nc 1:9 rwm\nc 5:0 rwm\nc 5:1 rwm\nc 5:2 rwm\nc 136:* rwm\nc 10:200 rwm\n",
            ),
        ],
        ..Recording::default()
    };
    driver_of(&recording, &["devices"])
        .update(
            "/a",
            &resources(
                r#"{"devices":[{"allow":false,"access":"rwm"},{"allow":true,"type":"c","major":10,"minor":229,"access":"rw"}]}"#,
            ),
        )
        .expect("updated");
    assert_eq!(
        recording.lines(),
        [
            "/c/devices/a/devices.allow=c 10:229 rw",
            "/c/devices/a/devices.deny=c 10:200 rwm"
        ]
    );
}

#[test]
fn attach_below_uses_the_sub_cgroup_of_each_controller() {
    let recording = Recording {
        contents: vec![("cgroup.procs", "")],
        ..Recording::default()
    };
    let driver = driver_of(&recording, &["memory", "pids", "cpu,cpuacct"]);
    let below = ["memory:m", "cpuacct:c/d"].map(|text| SubCgroup::parse(text).expect(text));
    driver
        .attach_to_sub_cgroups("/a", &below, 7)
        .expect("attached");
    assert_eq!(
        recording.lines(),
        [
            "/c/memory/a/m/cgroup.procs=7",
            "/c/pids/a/cgroup.procs=7",
            "/c/cpu,cpuacct/a/c/d/cgroup.procs=7"
        ]
    );
    let unknown = [SubCgroup::parse("nope:x").expect("read")];
    assert!(driver.attach_to_sub_cgroups("/a", &unknown, 7).is_err());
}

#[test]
fn attach_below_creates_the_cgroup_in_each_requested_hierarchy() {
    let recording = Recording {
        missing: vec!["cgroup.procs"],
        ..Recording::default()
    };
    let driver = V1 {
        unified: hybrid(&recording).unified,
        ..driver_of(&recording, &["memory", "blkio", "name=systemd"])
    };
    let below = [SubCgroup::parse("blkio:sub").expect("read")];
    driver
        .attach_to_sub_cgroups("/a", &below, 7)
        .expect_err("there is no group sub in it");
    assert_eq!(recording.lines(), ["mkdir /c/blkio/a"]);
    recording.forget();
    driver
        .attach_to_sub_cgroups("/a", &[SubCgroup::parse("/").expect("read")], 7)
        .expect_err("nothing can be written here");
    // The stale cgroup is replaced, because it is empty.
    assert_eq!(
        recording.lines(),
        [
            "mkdir /c/memory/a",
            "rmdir /c/blkio/a",
            "mkdir /c/blkio/a",
            "mkdir /c/name=systemd/a",
            "mkdir /c/unified/a"
        ]
    );
}

#[test]
fn create_empty_adds_a_v2_cgroup_only_in_runc_compatible_mode() {
    let recording = Recording::default();
    let mut driver = hybrid(&recording);
    assert!(driver.create_empty("/a").expect("nothing to do").is_none());
    assert!(recording.lines().is_empty());
    driver.runc_compatible = true;
    recording.refuse_once("a", libc::EACCES);
    assert!(
        driver
            .create_empty("/a")
            .expect("without a right")
            .is_none()
    );
    driver
        .create_empty("/a")
        .expect_err("nothing is there to be opened");
    assert_eq!(recording.lines(), ["mkdir /c/unified/a"]);
    driver.remove_empty("/a");
    assert_eq!(
        recording.lines().last().expect("a line"),
        "rmdir /c/unified/a"
    );
}
