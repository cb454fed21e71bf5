use super::*;
use shoal_protocol::oci::Spec;

#[test]
fn samples_are_valid_configurations() {
    let plain = Spec::parse(sample(true).as_bytes()).expect("the sample");
    assert!(
        plain
            .linux
            .namespaces
            .iter()
            .any(|namespace| namespace.kind == "cgroup")
    );
    assert!(plain.process.terminal && plain.root.readonly && plain.process.no_new_privileges);
    assert_eq!(plain.linux.resources.devices.len(), 1);
    for hidden in [
        "/proc/kcore",
        "/proc/keys",
        "/proc/interrupts",
        "/sys/firmware",
        "/sys/devices/virtual/powercap",
    ] {
        assert!(
            plain.linux.masked_paths.iter().any(|path| path == hidden),
            "{hidden}"
        );
    }
    assert_eq!(plain.linux.readonly_paths.len(), 5);
    let plain = Spec::parse(sample(false).as_bytes()).expect("the sample");
    assert!(
        plain
            .linux
            .namespaces
            .iter()
            .any(|namespace| namespace.kind == "network")
    );

    let text = rootless(&sample(false), (1000, 1001)).expect("text");
    let own = Spec::parse(text.as_bytes()).expect("the rootless sample");
    assert_eq!(own.linux.uid_mappings[0].host_id, 1000);
    assert_eq!(own.linux.gid_mappings[0].host_id, 1001);
    let kinds: Vec<&str> = own
        .linux
        .namespaces
        .iter()
        .map(|namespace| namespace.kind.as_str())
        .collect();
    assert!(
        kinds.contains(&"user") && !kinds.contains(&"network"),
        "{kinds:?}"
    );
    assert!(own.linux.resources.devices.is_empty());
    let sys = own
        .mounts
        .iter()
        .find(|mount| mount.destination == "/sys")
        .expect("sys");
    assert_eq!((sys.kind.as_str(), sys.source.as_str()), ("none", "/sys"));
    assert!(sys.options.contains(&"rbind".to_owned()));
    assert!(!text.contains("gid=5"));
}
