use super::*;

#[test]
fn the_inherited_cgroup_is_found_by_its_controllers() {
    let groups = "9:name=systemd:/a\n4:memory:/up/here\n2:cpu,cpuacct:/\n0::/v2\n";
    for (wanted, controllers, own) in [
        (
            "/sys/fs/cgroup/memory/box",
            "memory",
            "/sys/fs/cgroup/memory/up/here",
        ),
        (
            "/sys/fs/cgroup/cpu,cpuacct/box",
            "cpu,cpuacct",
            "/sys/fs/cgroup/cpu,cpuacct",
        ),
        (
            "/sys/fs/cgroup/systemd/box",
            "name=systemd",
            "/sys/fs/cgroup/systemd/a",
        ),
        ("/sys/fs/cgroup/box", "", "/sys/fs/cgroup/v2"),
    ] {
        let found = inherited_cgroup_dir(wanted, "/box", groups, controllers);
        assert_eq!(found.as_deref(), Some(own));
    }
    assert_eq!(
        inherited_cgroup_dir("/sys/fs/cgroup/pids/box", "/box", groups, "pids"),
        None
    );
    assert_eq!(
        inherited_cgroup_dir("/sys/fs/cgroup/x", "/box", groups, ""),
        None
    );
}
