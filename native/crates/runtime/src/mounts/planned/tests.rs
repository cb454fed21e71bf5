use super::*;
use serde_json::{Value, json};

fn plan_of(mounts: Value) -> Result<Vec<PlannedMount>, Failure> {
    let spec = json!({"mounts": mounts});
    plan(
        &serde_json::from_value(spec).expect("spec"),
        Some(Path::new("/srv/root")),
    )
}

#[test]
fn plan_accepts_the_mounts_that_callers_use() {
    let planned = plan_of(json!([
            {"destination": "/proc", "type": "proc", "source": "proc"},
            {"destination": "data", "type": "none", "source": "/srv", "options": ["rbind"]},
            {"destination": "/proc/cpuinfo", "type": "bind", "source": "/srv/cpuinfo"},
            {"destination": "/tmp", "type": "overlay", "source": "overlay", "options": ["lowerdir=/a:/b"]},
            {"destination": "/dev", "options": ["remount", "ro"]},
            {"destination": "/srv/root/mnt/x", "type": "tmpfs"},
            {"destination": "/srv/rootx", "type": "tmpfs"},
        ]))
        .expect("plan");
    assert_eq!(planned[1].destination, ["data"]);
    assert!(planned[1].options.bind && planned[2].options.bind);
    assert_eq!(planned[3].options.data.len(), 1);
    assert_eq!(planned[5].destination, ["mnt", "x"]);
    assert_eq!(planned[6].destination, ["srv", "rootx"]);
}

#[test]
fn plan_errors_name_the_invalid_mount() {
    let maps = json!([{"containerID": 0, "hostID": 1, "size": 1}]);
    for (mount, word) in [
        (json!({"destination": "/", "type": "tmpfs"}), "/ would hide"),
        (json!({"type": "tmpfs"}), "destination"),
        (
            json!({"destination": "/a/../../b", "type": "tmpfs"}),
            "/a/../../b",
        ),
        (json!({"destination": "/a\u{0}", "type": "tmpfs"}), "NUL"),
        (json!({"destination": "/a"}), "type is missing"),
        (
            json!({"destination": "/a", "type": "bind", "source": "x"}),
            "bind source \"x\"",
        ),
        (
            json!({"destination": "/a", "type": "bind", "source": "/x\u{0}"}),
            "NUL",
        ),
        (
            json!({"destination": "/proc", "type": "tmpfs"}),
            "not of type proc",
        ),
        (
            json!({"destination": "/proc/sysrq-trigger", "type": "bind", "source": "/x"}),
            "inside /proc",
        ),
        (
            json!({"destination": "//proc/./sys", "type": "tmpfs"}),
            "inside /proc",
        ),
        (
            json!({"destination": "/a", "type": "tmpfs", "options": ["idmap"]}),
            "idmap",
        ),
        (
            json!({"destination": "/a", "type": "bind", "source": "/x", "options": ["idmap"]}),
            "idmap needs",
        ),
        (
            json!({"destination": "/a", "type": "bind", "source": "/x", "uidMappings": maps}),
            "must be specified together",
        ),
    ] {
        let failure = plan_of(json!([mount])).expect_err(word);
        assert!(failure.to_string().contains(word), "{failure}");
    }
    let many = vec![json!({"destination": "/a", "type": "tmpfs"}); MOUNTS_MAX + 1];
    assert!(
        plan_of(json!(many))
            .expect_err("too many")
            .message
            .contains("4097")
    );
}
