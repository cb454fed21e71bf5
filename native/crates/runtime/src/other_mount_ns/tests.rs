use super::*;

#[test]
fn by_process_knows_the_files_of_processes_only() {
    for (source, want) in [
        ("/proc/17/root/dev/shm", Some(("17", "/dev/shm"))),
        ("/proc/17/root/", Some(("17", "/"))),
        ("/proc/17/root", None),
        ("/proc/17/rootfs", None),
        ("/proc/self/root/x", None),
        ("/proc/1/2/root/x", None),
        ("/proc//root/x", None),
        ("/srv/17/root/x", None),
    ] {
        assert_eq!(by_process(source), want, "{source}");
    }
}
