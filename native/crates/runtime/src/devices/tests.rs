use super::*;

fn device(path: &str, kind: &str, major: i64, minor: i64) -> oci::Device {
    oci::Device {
        path: path.into(),
        kind: kind.into(),
        major,
        minor,
        ..oci::Device::default()
    }
}

#[test]
fn defaults_are_added_unless_already_configured() {
    let own = oci::Device {
        file_mode: Some(0o600),
        uid: Some(7),
        ..device("/dev/null", "c", 1, 3)
    };
    let planned = plan(&[own, device("/dev/fuse", "c", 10, 229)]).expect("nodes");
    let nodes = with_defaults(&planned);
    assert_eq!(nodes.len(), 7);
    assert_eq!((nodes[0].mode, nodes[0].uid), (0o600, 7));
    assert_eq!(nodes[1].path, ["dev", "fuse"]);
    let names = nodes.iter().filter(|node| node.path == ["dev", "null"]);
    assert_eq!(names.count(), 1);
}

#[test]
fn plan_rejects_invalid_devices() {
    for (bad, word) in [
        (device("", "c", 1, 1), "path"),
        (device("/", "c", 1, 1), "path"),
        (device("/dev/../x", "c", 1, 1), "/dev/../x"),
        (device("/dev/x", "q", 1, 1), "\"q\""),
        (device("/dev/x", "c", -1, 1), "major -1"),
        (device("/dev/x", "b", 1, 1 << 40), "minor"),
    ] {
        let failure = plan(&[bad]).expect_err(word);
        assert!(failure.to_string().contains(word), "{failure}");
    }
    plan(&[device("/run/pipe", "p", -1, -1)]).expect("a fifo has no number");
}
