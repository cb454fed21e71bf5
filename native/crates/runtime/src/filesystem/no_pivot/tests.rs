use super::*;

#[test]
fn parse_reads_the_relevant_mountinfo_fields() {
    let table = "24 27 0:6 / /dev rw - devtmpfs devtmpfs rw\n45 44 0:39 / /tmp/a\\040b/proc rw shared:7 - proc proc rw\nx\n7 x - y\n";
    let read = proc::mounts(table);
    assert_eq!(read.len(), 2);
    assert_eq!(
        read[1],
        Mount {
            id: 45,
            point: "/tmp/a b/proc".into(),
            kind: "proc".into(),
            options: "rw".into()
        }
    );
}

#[test]
fn topmost_mount_is_the_mount_that_a_path_resolves_to() {
    let table = std::fs::read_to_string("/proc/self/mountinfo").expect("mountinfo");
    let mounts = proc::mounts(&table);
    let proc = topmost_mount(&mounts, Path::new("/proc")).expect("found");
    assert_eq!(
        (proc.kind.as_str(), proc.point.as_path()),
        ("proc", Path::new("/proc"))
    );
    // A missing path resolves to its longest existing prefix.
    let same = topmost_mount(&mounts, Path::new("/proc/none/at/all")).expect("found");
    assert_eq!(same, proc);
}
