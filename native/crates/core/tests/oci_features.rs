//! Tests each feature that the `features` command advertises on a real container.

mod bundle;
#[allow(dead_code, reason = "the runtime's own tests use the rest")]
#[path = "../../runtime/src/systemd/tests/mock_bus.rs"]
mod mock_bus;

use bundle::{Bundle, requires_root};
use mock_bus::{Answer, MockBus};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Returns the output of `features`.
fn features(bundle: &Bundle) -> Value {
    serde_json::from_str(&bundle.ok(&["features"])).expect("features is JSON")
}

/// Returns the strings of the list at `path`, which must not be empty.
fn string_list(features: &Value, path: &str) -> Vec<String> {
    let list = features.pointer(path).and_then(Value::as_array);
    let string_list: Vec<String> = list
        .unwrap_or_else(|| panic!("{path} is a list"))
        .iter()
        .map(|word| word.as_str().expect("a word").to_owned())
        .collect();
    assert!(!string_list.is_empty(), "{path} is empty");
    string_list
}

/// Applies `set` to the bundle's configuration, and asserts that the container runs successfully.
fn assert_runs(bundle: &mut Bundle, description: &str, set: impl FnOnce(&mut Value)) -> String {
    let whole = bundle.config.clone();
    set(&mut bundle.config);
    bundle.write();
    bundle.config = whole;
    let result = bundle.invoke(&["run", &bundle.id]);
    assert_eq!(result.code, 0, "{description}: {result:?}");
    result.out
}

/// Returns this process's capability bounding set, which a container's cannot exceed.
fn own_bounding_set() -> u64 {
    let status = fs::read_to_string("/proc/self/status").expect("status");
    let line = status.lines().find(|line| line.starts_with("CapBnd"));
    let digits = line.and_then(|line| line.split_whitespace().nth(1));
    u64::from_str_radix(digits.expect("CapBnd"), 16).expect("hexadecimal")
}

#[test]
fn every_advertised_capability_can_be_granted() {
    if !requires_root() {
        return;
    }
    let mut bundle = Bundle::script("grep CapBnd /proc/self/status");
    let features = features(&bundle);
    let (own, names) = (
        own_bounding_set(),
        string_list(&features, "/linux/capabilities"),
    );
    assert_eq!(names.len(), 41, "as <linux/capability.h> has them");
    for (bit, name) in names.iter().enumerate() {
        let out = assert_runs(&mut bundle, name, |config| {
            config["process"]["capabilities"] =
                json!({"bounding": [name], "permitted": [name], "effective": [name]});
        });
        let actual = u64::from_str_radix(out.split_whitespace().nth(1).expect("a mask"), 16);
        assert_eq!(actual, Ok(own & (1 << bit)), "{name}: {out}");
    }
    bundle.assert_nothing_left(&bundle.id);
}

#[test]
fn every_advertised_mount_option_is_accepted() {
    if !requires_root() {
        return;
    }
    let mut bundle = Bundle::script("grep -q ' /mnt ' /proc/self/mountinfo");
    let source = bundle.dir.join("source");
    fs::create_dir_all(&source).expect("source");
    let names = string_list(&features(&bundle), "/mountOptions");
    for must in [
        "ro",
        "rro",
        "rnosymfollow",
        "idmap",
        "tmpcopyup",
        "lazytime",
    ] {
        assert!(names.iter().any(|name| name == must), "{must} is claimed");
    }
    for name in &names {
        assert_runs(&mut bundle, name, |config| {
            let mounts = config["mounts"].as_array_mut().expect("mounts");
            let tmpfs = |options: Value| json!({"destination": "/mnt", "type": "tmpfs", "source": "tmpfs", "options": options});
            match name.as_str() {
                // Options that modify a mount need an existing mount. The following ones apply only
                // to bind mounts.
                "remount" => {
                    mounts.push(tmpfs(json!([])));
                    mounts.push(tmpfs(json!(["remount", "ro"])));
                }
                "tmpcopyup" | "size" => mounts.push(tmpfs(json!([name]))),
                _ => {
                    let mut mount = json!({"destination": "/mnt", "type": "bind", "source": source, "options": ["bind", name]});
                    if name.ends_with("idmap") {
                        let ids = json!([{"containerID": 0, "hostID": 1000, "size": 10}]);
                        mount["uidMappings"] = ids.clone();
                        mount["gidMappings"] = ids;
                    }
                    mounts.push(mount);
                }
            }
        });
        if !name.ends_with("bind") && !name.ends_with("idmap") && name != "copy-symlink" {
            assert_runs(&mut bundle, &format!("{name} of a tmpfs"), |config| {
                let mounts = config["mounts"].as_array_mut().expect("mounts");
                if name == "remount" {
                    mounts.push(json!({"destination": "/mnt", "type": "tmpfs", "source": "tmpfs"}));
                }
                mounts.push(json!({"destination": "/mnt", "type": "tmpfs", "source": "tmpfs", "options": [name]}));
            });
        }
    }
    bundle.assert_nothing_left(&bundle.id);
}

#[test]
fn every_advertised_namespace_hook_and_memory_policy_works() {
    if !requires_root() {
        return;
    }
    let mut bundle = Bundle::script("ls -l /proc/self/ns");
    let features = features(&bundle);
    for kind in string_list(&features, "/linux/namespaces") {
        let link = match kind.as_str() {
            "mount" => "mnt",
            "network" => "net",
            other => other,
        };
        let host = fs::read_link(format!("/proc/self/ns/{link}")).expect("a namespace");
        let out = assert_runs(&mut bundle, &kind, |config| {
            let mut list = json!([{"type": "pid"}, {"type": "mount"}]);
            if kind == "user" {
                for field in ["uidMappings", "gidMappings"] {
                    config["linux"][field] =
                        json!([{"containerID": 0, "hostID": 0, "size": 65536}]);
                }
            }
            if kind != "pid" && kind != "mount" {
                list.as_array_mut()
                    .expect("a list")
                    .push(json!({"type": kind}));
            }
            config["linux"]["namespaces"] = list;
        });
        assert!(
            out.contains(&format!("{link}:[")) && !out.contains(&*host.to_string_lossy()),
            "{kind}: {out}"
        );
    }
    for hook in string_list(&features, "/hooks") {
        let mark = bundle.dir.join(format!("hook-{hook}"));
        // `startContainer` hooks run inside the container's root, where the host's binaries are no
        // longer visible.
        let inside = hook == "startContainer";
        let file = if inside {
            bundle.dir.join("rootfs/tmp/hook")
        } else {
            mark
        };
        let touched = if inside {
            "/tmp/hook".into()
        } else {
            file.clone()
        };
        let program = if inside {
            "/bin/busybox"
        } else {
            "/usr/bin/busybox"
        };
        assert_runs(&mut bundle, &hook, |config| {
            config["hooks"] =
                json!({hook.as_str(): [{"path": program, "args": ["touch", touched]}]});
        });
        assert!(file.exists(), "{hook} has run");
    }
    let nodes = |mode: &str| match mode {
        "MPOL_DEFAULT" | "MPOL_LOCAL" => "",
        _ => "0",
    };
    for mode in string_list(&features, "/linux/memoryPolicy/modes") {
        assert_runs(&mut bundle, &mode, |config| {
            config["linux"]["memoryPolicy"] = json!({"mode": mode, "nodes": nodes(&mode)});
        });
    }
    for flag in string_list(&features, "/linux/memoryPolicy/flags") {
        assert_runs(&mut bundle, &flag, |config| {
            config["linux"]["memoryPolicy"] =
                json!({"mode": "MPOL_BIND", "nodes": "0", "flags": [flag]});
        });
    }
    bundle.assert_nothing_left(&bundle.id);
}

#[test]
fn every_advertised_seccomp_feature_compiles_and_loads() {
    if !requires_root() {
        return;
    }
    let mut bundle = Bundle::script("true");
    let features = features(&bundle);
    let agent = bundle.dir.join("agent.sock");
    // Connections wait in the listen queue. No agent has to respond, because the system call is
    // never made.
    let listening = UnixListener::bind(&agent).expect("the agent's socket");
    let mut filter = |description: &str, section: Value| {
        assert_runs(&mut bundle, description, |config| {
            config["linux"]["seccomp"] = section;
        });
    };
    for action in string_list(&features, "/linux/seccomp/actions") {
        let mut section = json!({"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [{"names": ["swapon"], "action": action}]});
        if action == "SCMP_ACT_NOTIFY" {
            section["listenerPath"] = json!(agent);
        }
        filter(&action, section);
    }
    for operator in string_list(&features, "/linux/seccomp/operators") {
        let arg = json!({"index": 0, "value": 7, "valueTwo": 7, "op": operator});
        filter(
            &operator,
            json!({"defaultAction": "SCMP_ACT_ALLOW",
                "syscalls": [{"names": ["swapon"], "action": "SCMP_ACT_ERRNO", "args": [arg]}]}),
        );
    }
    for arch in string_list(&features, "/linux/seccomp/archs") {
        filter(
            &arch,
            json!({"defaultAction": "SCMP_ACT_ALLOW", "architectures": ["SCMP_ARCH_NATIVE", arch],
                "syscalls": [{"names": ["swapon"], "action": "SCMP_ACT_ERRNO"}]}),
        );
    }
    let supported = string_list(&features, "/linux/seccomp/supportedFlags");
    for flag in string_list(&features, "/linux/seccomp/knownFlags") {
        assert!(supported.contains(&flag), "{flag} is supported too");
        // WAIT_KILLABLE_RECV is valid only for a filter with a listener (seccomp(2)).
        let action = match flag.as_str() {
            "SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV" => "SCMP_ACT_NOTIFY",
            _ => "SCMP_ACT_ERRNO",
        };
        filter(
            &flag,
            json!({"defaultAction": "SCMP_ACT_ALLOW", "flags": [flag], "listenerPath": agent,
                "syscalls": [{"names": ["swapon"], "action": action}]}),
        );
    }
    drop(listening);
    bundle.assert_nothing_left(&bundle.id);
}

#[test]
fn advertised_cgroup_support_and_annotations_are_accurate() {
    if !requires_root() {
        return;
    }
    let bundle = Bundle::script("true");
    let features = features(&bundle);
    let groups = &features["linux"]["cgroup"];
    assert_eq!(
        (&groups["v1"], &groups["v2"], &groups["systemd"]),
        (&json!(true), &json!(true), &json!(true))
    );
    // systemd user instances are not supported.
    assert_eq!(groups["systemdUser"], json!(false));
    for (name, value) in features["annotations"].as_object().expect("annotations") {
        if name.ends_with("checkpoint.enabled") {
            assert_eq!(value, "false", "{name}");
            assert_ne!(bundle.invoke(&["checkpoint", &bundle.id]).code, 0);
        }
    }
    assert_eq!(features["ociVersionMin"], "1.0.0");
    bundle.assert_nothing_left(&bundle.id);
}

/// Makes the bundle's commands run with a private /run, so that they can reach only the mock bus.
/// `booted` controls whether systemd appears to be running.
fn use_private_run(bundle: &mut Bundle, bus: &MockBus, booted: bool) {
    let script = bundle.dir.join(format!("runtime-{booted}"));
    let created = if booted {
        "/run/systemd/system"
    } else {
        "/run/none"
    };
    let text = format!(
        "#!/bin/sh\nexport DBUS_SYSTEM_BUS_ADDRESS='{}'\nexec unshare --mount sh -ec 'mount -t tmpfs tmpfs /run; mkdir -p {created}; exec \"$0\" \"$@\"' {} \"$@\"\n",
        bus.address,
        bundle::binary(),
    );
    fs::write(&script, text).expect("script");
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).expect("executable");
    bundle.binary = script.display().to_string();
}

#[test]
fn a_systemd_cgroup_path_creates_a_scope_if_systemd_is_running() {
    if !requires_root() {
        return;
    }
    let mut bundle = Bundle::new();
    let id = bundle.id.clone();
    let refuses = Arc::new(AtomicBool::new(false));
    let refused = refuses.clone();
    let bus = MockBus::start(&bundle.dir, move |member| match member {
        "StartTransientUnit" if refused.load(Ordering::Relaxed) => Answer::Refuse(
            "org.freedesktop.DBus.Error.AccessDenied",
            "Permission denied",
        ),
        "StartTransientUnit" | "StopUnit" => Answer::Job("done"),
        _ => Answer::Nothing,
    });
    let systemds = || -> Vec<String> {
        let mut calls = bus.calls();
        calls.retain(|call| !call.starts_with("Hello") && !call.starts_with("AddMatch"));
        calls
    };
    bundle.config["linux"]["cgroupsPath"] = json!(format!("system.slice:gaps:{id}"));
    bundle.config["linux"]["resources"] = json!({"pids": {"limit": 20}});
    bundle.write();

    use_private_run(&mut bundle, &bus, false);
    let created = bundle.invoke_detached(&["--systemd-cgroup", "create", &id]);
    assert_eq!(created.code, 0, "{created:?}");
    bundle.ok(&["delete", "--force", &id]);
    assert_eq!(
        systemds(),
        Vec::<String>::new(),
        "no D-Bus call is made without systemd"
    );

    use_private_run(&mut bundle, &bus, true);
    let created = bundle.invoke_detached(&["--systemd-cgroup", "create", &id]);
    assert_eq!(created.code, 0, "{created:?}");
    let pid = bundle.state(&id).expect("state")["pid"].to_string();
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).expect("groups");
    let path = format!("/system.slice/gaps-{id}.scope\n");
    assert!(groups.contains(&path), "{groups}");
    bundle.ok(&["update", "--pids-limit", "30", &id]);
    bundle.ok(&["delete", "--force", &id]);
    let calls = systemds();
    let unit = format!("\"gaps-{id}.scope\"");
    let start = format!(
        "StartTransientUnit {unit} \"replace\" [\"Description\"=\"shoal-core container\", \"Slice\"=\"system.slice\", \"Delegate\"=true, \"PIDs\"=[{pid}], \"DefaultDependencies\"=false, \"TasksMax\"=20"
    );
    assert!(calls[0].starts_with(&start), "{calls:?}");
    assert_eq!(
        calls[1..],
        [
            format!("SetUnitProperties {unit} true [\"TasksMax\"=30]"),
            format!("StopUnit {unit} \"replace\""),
            format!("ResetFailedUnit {unit}"),
        ]
    );

    refuses.store(true, Ordering::Relaxed);
    let result = bundle.invoke(&["--systemd-cgroup", "create", &id]);
    let expected = format!("starting systemd scope gaps-{id}.scope: Permission denied");
    assert!(
        result.code == 1 && result.err.contains(&expected),
        "{result:?}"
    );
    bundle.assert_nothing_left(&id);
}
