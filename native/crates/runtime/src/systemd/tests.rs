//! Tests of systemd scopes against a mock bus.

mod mock_bus;

use super::*;
use crate::cgroup::detect::{Hierarchy, Layout, Mode};
use mock_bus::{Answer, MockBus};
use shoal_protocol::oci::Resources;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};

static NEXT: AtomicU32 = AtomicU32::new(0);
const MATCH: &str = "AddMatch \"type='signal',sender='org.freedesktop.systemd1',interface='org.freedesktop.systemd1.Manager',member='JobRemoved'\"";

/// A temporary directory that is removed when the test ends.
struct Dir(PathBuf);

impl Drop for Dir {
    fn drop(&mut self) {
        drop(std::fs::remove_dir_all(&self.0));
    }
}

fn bus(answer: impl Fn(&str) -> Answer + Send + Sync + 'static) -> (Dir, MockBus, Scope) {
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    let name = format!("shoal-bus-{}-{number}", std::process::id());
    let dir = Dir(std::env::temp_dir().join(name));
    std::fs::create_dir_all(&dir.0).expect("directory");
    let bus = MockBus::start(&dir.0, answer);
    let scope = Scope {
        unit: "p-n.scope".into(),
        slice: "a.slice".into(),
        bus: bus.address.clone(),
        timeout: Duration::from_secs(20),
    };
    (dir, bus, scope)
}

#[test]
fn a_scope_takes_its_unit_and_slice_from_the_cgroup_path() {
    for (path, unit, slice) in [
        ("/a.slice/a-b.slice/p-n.scope", "p-n.scope", "a-b.slice"),
        ("/p-n.scope", "p-n.scope", "-.slice"),
    ] {
        let scope = Scope::new(path);
        assert_eq!((&scope.unit[..], &scope.slice[..]), (unit, slice), "{path}");
    }
}

#[test]
fn start_set_and_stop_call_systemd() {
    let (_dir, bus, scope) = bus(|member| match member {
        "SetUnitProperties" | "ResetFailedUnit" => Answer::Nothing,
        _ => Answer::Job("done"),
    });
    let properties = [
        ("AllowedCPUs", Value::Bits(vec![5])),
        (
            "DeviceAllow",
            Value::Pairs(vec![("char-*".into(), "m".into())]),
        ),
        ("TasksMax", Value::Number(7)),
    ];
    scope.start(42, &properties).expect("started");
    scope.set(&properties[2..]).expect("set");
    scope.stop().expect("stopped");
    assert_eq!(
        bus.calls(),
        [
            "Hello",
            MATCH,
            "StartTransientUnit \"p-n.scope\" \"replace\" [\"Description\"=\"shoal-core container\", \"Slice\"=\"a.slice\", \"Delegate\"=true, \"PIDs\"=[42], \"DefaultDependencies\"=false, \"AllowedCPUs\"=[5], \"DeviceAllow\"=[\"char-*\"=\"m\"], \"TasksMax\"=7] []",
            "Hello",
            MATCH,
            "SetUnitProperties \"p-n.scope\" true [\"TasksMax\"=7]",
            "Hello",
            MATCH,
            "StopUnit \"p-n.scope\" \"replace\"",
            "Hello",
            MATCH,
            "ResetFailedUnit \"p-n.scope\"",
        ]
    );
}

#[test]
fn start_reports_why_the_scope_was_not_created() {
    let (_dir, _bus, refused) = bus(|member| match member {
        "StartTransientUnit" => Answer::Refuse("org.x.Denied", "Access denied"),
        _ => Answer::Nothing,
    });
    let (_dir, _bus, failed) = bus(|member| match member {
        "StartTransientUnit" => Answer::Job("failed"),
        _ => Answer::Nothing,
    });
    let (_dir, _bus, stuck) = bus(|member| match member {
        "StartTransientUnit" => Answer::Stuck,
        _ => Answer::Nothing,
    });
    let stuck = Scope {
        timeout: Duration::from_millis(300),
        ..stuck
    };
    let away = Scope {
        bus: "unix:path=/nowhere/bus".into(),
        ..stuck.clone()
    };
    for (scope, want) in [
        (
            refused,
            "starting systemd scope p-n.scope: Access denied (org.x.Denied)",
        ),
        (
            failed,
            "starting systemd scope p-n.scope: the job finished with result \"failed\"",
        ),
        (
            stuck,
            "starting systemd scope p-n.scope: systemd did not respond in time",
        ),
        (
            away,
            "systemd cgroup flag passed, but systemd support for managing cgroups is not available: No such file or directory",
        ),
    ] {
        assert_eq!(scope.start(42, &[]).expect_err(want).to_string(), want);
    }
}

#[test]
fn a_failed_scope_is_reset_and_stopping_a_missing_scope_succeeds() {
    let starts = AtomicU32::new(0);
    let (_dir, bus, scope) = bus(move |member| match member {
        "StartTransientUnit" if starts.fetch_add(1, Ordering::Relaxed) == 0 => {
            Answer::Refuse("org.freedesktop.systemd1.UnitExists", "it exists")
        }
        "StartTransientUnit" => Answer::Job("done"),
        "StopUnit" => Answer::Refuse("org.freedesktop.systemd1.NoSuchUnit", "not loaded"),
        _ => Answer::Nothing,
    });
    scope.start(42, &[]).expect("started");
    scope.stop().expect("stopped");
    let methods: Vec<String> = bus
        .calls()
        .iter()
        .filter_map(|call| call.split(' ').next().map(str::to_owned))
        .filter(|method| !matches!(method.as_str(), "Hello" | "AddMatch"))
        .collect();
    assert_eq!(
        methods,
        [
            "StartTransientUnit",
            "ResetFailedUnit",
            "StartTransientUnit",
            "StopUnit"
        ]
    );
}

fn layout(mode: Mode, controllers: &[&str]) -> Layout {
    Layout {
        mode,
        hierarchies: controllers
            .iter()
            .map(|name| Hierarchy {
                mount: format!("/nowhere/{name}").into(),
                controllers: vec![(*name).to_owned()],
            })
            .collect(),
        unified: Some("/nowhere".into()),
    }
}

#[test]
fn limits_become_properties() {
    let v1 = layout(Mode::V1, &["cpu", "memory"]);
    let v2 = layout(Mode::V2, &[]);
    let max = u64::MAX;
    for (layout, json, want) in [
        (&v2, "{}", vec![]),
        (
            &v2,
            r#"{"memory":{"limit":100,"swap":150,"reservation":50},"cpu":{"shares":1024,"quota":25500,"period":50000},"pids":{"limit":9},"blockIO":{"weight":10}}"#,
            vec![
                ("MemorySwapMax", 50),
                ("MemoryMax", 100),
                ("MemoryLow", 50),
                ("CPUWeight", 100),
                ("CPUQuotaPerSecUSec", 510_000),
                ("TasksMax", 9),
                ("IOWeight", 1),
            ],
        ),
        (
            &v2,
            r#"{"memory":{"limit":-1},"cpu":{"quota":-1},"unified":{"memory.high":"7","cpu.weight":"3","io.max":"8:0 rbps=1"}}"#,
            vec![
                ("MemorySwapMax", max),
                ("MemoryMax", max),
                ("CPUQuotaPerSecUSec", max),
                ("CPUWeight", 3),
                ("MemoryHigh", 7),
            ],
        ),
        (
            &v1,
            r#"{"memory":{"limit":100,"swap":150},"cpu":{"shares":1,"quota":33333,"cpus":"0"},"pids":{"limit":-1},"blockIO":{"weight":10}}"#,
            vec![
                ("MemoryMax", 100),
                ("CPUQuotaPerSecUSec", 340_000),
                ("CPUShares", 2),
                ("TasksMax", max),
                ("BlockIOWeight", 10),
            ],
        ),
    ] {
        let resources: Resources = serde_json::from_str(json).expect(json);
        let want: Vec<Property> = want
            .into_iter()
            .map(|(name, value)| (name, Value::Number(value)))
            .collect();
        assert_eq!(
            limits(layout, "/a", &resources).expect(json),
            want,
            "{json}"
        );
    }
    let sets: Resources =
        serde_json::from_str(r#"{"cpu":{"cpus":"0-2,9","mems":"0"}}"#).expect("sets");
    assert_eq!(
        limits(&v2, "/a", &sets).expect("sets"),
        [
            ("AllowedCPUs", Value::Bits(vec![7, 2])),
            ("AllowedMemoryNodes", Value::Bits(vec![1]))
        ]
    );
}

#[test]
fn device_rules_become_properties_if_systemd_would_reset_them() {
    let rules = r#"{"devices":[{"allow":false,"access":"rwm"},{"allow":true,"type":"b","major":8,"access":"r"}]}"#;
    let resources: Resources = serde_json::from_str(rules).expect("rules");
    let on_v1 = initial(&layout(Mode::V1, &["devices"]), "/a", &resources).expect("v1");
    assert_eq!(on_v1[0], ("TasksMax", Value::Number(u64::MAX)));
    assert_eq!(on_v1[1], ("DevicePolicy", Value::Text("strict".into())));
    let ("DeviceAllow", Value::Pairs(allowed)) = &on_v1[2] else {
        panic!("{on_v1:?}");
    };
    for pair in [
        ("block-8", "r"),
        ("char-*", "m"),
        ("/dev/char/1:3", "rwm"),
        ("char-pts", "rwm"),
    ] {
        let pair = (pair.0.to_owned(), pair.1.to_owned());
        assert!(allowed.contains(&pair), "{pair:?} in {allowed:?}");
    }
    let on_v2 = initial(&layout(Mode::V2, &[]), "/a", &resources).expect("v2");
    assert_eq!(on_v2.len(), 1, "our program stays");
}
