use super::*;
use serde_json::{Value, json};
use shoal_protocol::FailureCode;

fn read(change: impl FnOnce(&mut Value)) -> Result<Plan, Failure> {
    let mut value = json!({
        "containerId": "a",
        "spec": {
            "process": {"args": ["true"], "cwd": "/"},
            "linux": {"cgroupsPath": "/t/a", "namespaces": [{"type": "mount"}, {"type": "pid"}]}
        },
        "rootfs": {"layers": ["/l"], "directory": "/d"},
        "log": null
    });
    change(&mut value);
    plan(&mut serde_json::from_value(value).expect("a create call"))
}

#[test]
fn plan_rejects_invalid_fields_and_names_them() {
    read(|_| {}).expect("a good call");
    type Case = (fn(&mut Value), &'static str);
    let cases: [Case; 7] = [
        (|v| v["containerId"] = json!("../x"), "containerId"),
        (|v| v["spec"]["process"]["args"] = json!([]), "args"),
        (
            |v| v["health"] = json!({"test": ["CMD"], "intervalMs": 0, "timeoutMs": 0, "startPeriodMs": 0, "startIntervalMs": 0, "retries": 0}),
            "health.test",
        ),
        (
            |v| v["log"] = json!({"path": "/x", "maxSizeBytes": null, "maxFiles": 1, "mode": "non-blocking", "maxBufferBytes": 0}),
            "log.maxBufferBytes",
        ),
        (
            |v| v["spec"]["linux"]["namespaces"] = json!([{"type": "pid"}]),
            "mount",
        ),
        (|v| v["rootfs"]["directory"] = json!("/"), "rootfs"),
        (
            |v| v["log"] = json!({"path": "x", "maxSizeBytes": null, "maxFiles": 1}),
            "log.path",
        ),
    ];
    for (change, word) in cases {
        let failure = read(change).expect_err(word);
        assert!(
            failure.to_string().contains(word),
            "{failure} should name {word}"
        );
        assert_eq!(failure.code, FailureCode::Invalid);
    }
}
