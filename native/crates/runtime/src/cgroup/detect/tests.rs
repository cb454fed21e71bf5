use super::*;

#[test]
fn layout_distinguishes_v1_hybrid_and_v2() {
    let v1 = "30 25 0:26 / /sys/fs/cgroup/memory rw shared:9 - cgroup cgroup rw,memory\n\
                  31 25 0:27 / /sys/fs/cgroup/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct\n\
                  32 25 0:28 / /sys/fs/cgroup/systemd rw - cgroup cgroup rw,xattr,name=systemd\n";
    let unified = "33 25 0:29 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n";
    let read = layout(v1);
    assert_eq!(read.mode, Mode::V1);
    assert_eq!(read.hierarchies.len(), 3);
    assert_eq!(read.hierarchies[1].controllers, ["cpu", "cpuacct"]);
    assert_eq!(read.hierarchies[2].controllers, ["name=systemd"]);
    let named = v1.lines().last().expect("a line");
    assert_eq!(layout(&format!("{named}\n{unified}")).mode, Mode::V2);
    assert_eq!(layout(&format!("{v1}{unified}")).mode, Mode::Hybrid);
    let only = layout(unified);
    assert_eq!(
        (only.mode, only.unified),
        (Mode::V2, Some("/sys/fs/cgroup/unified".into()))
    );
}

#[test]
fn layout_prefers_the_standard_mount_of_a_hierarchy() {
    let read = layout(
        "1 1 0:1 / /tmp/odd rw - cgroup cgroup rw,memory\n2 1 0:1 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n",
    );
    assert_eq!(
        read.hierarchies[0].mount,
        PathBuf::from("/sys/fs/cgroup/memory")
    );
}

#[test]
fn a_layout_also_deserializes_from_arrays() {
    let read = layout("1 1 0:1 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n");
    let written = serde_json::to_string(&read).expect("text");
    assert_eq!(
        serde_json::from_str::<Layout>(&written).ok(),
        Some(read.clone())
    );
    let arrays = r#"{"mode":"v1","hierarchies":[["/sys/fs/cgroup/cpu",["cpu"]]],"unified":null}"#;
    assert_eq!(serde_json::from_str::<Layout>(arrays).ok(), Some(read));
}
