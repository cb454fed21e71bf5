use super::super::files::tests::Recording;
use super::*;

#[test]
fn read_collects_all_metrics_and_skips_missing_cgroups() {
    let recording = Recording {
        contents: vec![
            ("cpuacct.usage", "300\n"),
            ("cpuacct.usage_percpu", "100 200 \n"),
            ("cpuacct.usage_sys", "120\n"),
            ("cpuacct.usage_user", "180\n"),
            ("cpuacct.usage_all", "cpu user system\n0 80 20\n1 100 100\n"),
            (
                "cpu.stat",
                "nr_periods 5\nnr_throttled 2\nthrottled_time 77\n",
            ),
            ("memory.usage_in_bytes", "4096\n"),
            ("memory.limit_in_bytes", "9223372036854771712\n"),
            ("memory.max_usage_in_bytes", "8192\n"),
            ("memory.failcnt", "3\n"),
            ("memory.stat", "cache 10\ntotal_inactive_file 4\n"),
            (
                "memory.oom_control",
                "oom_kill_disable 0\nunder_oom 0\noom_kill 1\n",
            ),
            ("pids.current", "2\n"),
            ("pids.max", "max\n"),
            (
                "blkio.throttle.io_serviced_recursive",
                "8:0 Read 5\n8:0 Total 5\nTotal 5\n",
            ),
        ],
        ..Recording::default()
    };
    let stats = read(&recording, &|name| {
        (name != "cpuset").then(|| PathBuf::from("/c").join(name))
    });
    assert_eq!(stats.cpu.usage.percpu_kernel, [20, 100]);
    assert_eq!(
        (
            stats.cpu.usage.total,
            stats.cpu.usage.kernel,
            stats.cpu.usage.user
        ),
        (300, 120, 180)
    );
    assert_eq!(stats.cpu.throttling.throttled_time, 77);
    assert_eq!(
        (
            stats.memory.usage.usage,
            stats.memory.usage.max,
            stats.memory.usage.failcnt
        ),
        (4096, 8192, 3)
    );
    assert_eq!(
        (stats.memory.cache, stats.memory.raw["total_inactive_file"]),
        (10, 4)
    );
    assert_eq!(stats.memory.event_count.oom_kill, 1);
    assert_eq!((stats.pids.current, stats.pids.limit), (2, 0));
    assert_eq!(stats.blkio.io_serviced_recursive.len(), 2);
    assert_eq!(stats.cpuset, CpuSet::default());
    assert!(stats.cpu.psi.is_none());
}
