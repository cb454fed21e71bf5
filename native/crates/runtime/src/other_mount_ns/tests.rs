use super::*;

#[test]
fn split_process_path_accepts_only_proc_root_paths() {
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
        assert_eq!(split_process_path(source), want, "{source}");
    }
}
