use super::*;

#[test]
fn parse_reads_what_matters_of_a_line() {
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
fn found_at_is_the_mount_that_a_path_leads_to() {
    let table = std::fs::read_to_string("/proc/self/mountinfo").expect("mountinfo");
    let mounts = proc::mounts(&table);
    let proc = found_at(&mounts, Path::new("/proc")).expect("found");
    assert_eq!(
        (proc.kind.as_str(), proc.point.as_path()),
        ("proc", Path::new("/proc"))
    );
    // As much of it as there is.
    let same = found_at(&mounts, Path::new("/proc/none/at/all")).expect("found");
    assert_eq!(same, proc);
}
