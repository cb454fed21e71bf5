use super::*;

fn convert(spec: &Value, has_rro: bool) -> Value {
    container(&serde_json::from_value(spec.clone()).unwrap(), has_rro)
}

#[test]
fn an_empty_configuration_grants_no_capabilities_and_no_devices() {
    let config = convert(&json!({}), false);
    assert_eq!(config["process"]["capabilities"]["bounding"], json!([]));
    assert_eq!(config["process"]["user"], json!({"uid": 0, "gid": 0}));
    let deny_all = json!({"resources": {"devices": [{"allow": false, "access": "rwm"}]}});
    assert_eq!(config["linux"], deny_all);
}

#[test]
fn a_read_only_mount_stays_read_only_in_a_runtime_without_rro() {
    let spec = json!({"mounts": [{"destination": "/a", "options": ["rbind", "rro"]}]});
    let options = |has_rro| convert(&spec, has_rro)["mounts"][0]["options"].clone();
    assert_eq!(options(true), json!(["rbind", "rro", "ro"]));
    assert_eq!(options(false), json!(["rbind", "ro"]));
}

#[test]
fn a_device_keeps_a_minor_number_of_zero() {
    let device = json!({"path": "/dev/nvidia0", "type": "c", "major": 195, "minor": 0});
    let config = convert(&json!({"linux": {"devices": [device]}}), false);
    assert_eq!(config["linux"]["devices"], json!([device]));
}
