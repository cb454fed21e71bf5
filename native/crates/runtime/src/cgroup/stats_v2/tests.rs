use super::super::files::tests::Recording;
use super::*;

#[test]
fn read_converts_v2_metrics_to_their_v1_meaning() {
    let recording = Recording {
        contents: vec![
            (
                "cpu.stat",
                "usage_usec 3\nuser_usec 2\nsystem_usec 1\nthrottled_usec 4\n",
            ),
            (
                "cpu.pressure",
                "some avg10=0.00 avg60=0.00 avg300=0.00 total=9\n",
            ),
            ("memory.current", "100\n"),
            ("memory.max", "max\n"),
            ("memory.swap.current", "20\n"),
            ("memory.stat", "file 30\nkernel 5\ninactive_file 7\n"),
            ("memory.events", "low 0\nhigh 0\nmax 6\noom 2\noom_kill 1\n"),
            ("pids.current", "4\n"),
            ("pids.max", "9\n"),
            (
                "io.stat",
                "8:0 rbytes=1 wbytes=2 rios=3 wios=4 dbytes=0 dios=0\n",
            ),
            ("cpuset.cpus.effective", "0-1\n"),
        ],
        ..Recording::default()
    };
    let stats = read(&recording, Path::new("/c/a"));
    assert_eq!(
        (
            stats.cpu.usage.total,
            stats.cpu.usage.user,
            stats.cpu.throttling.throttled_time
        ),
        (3000, 2000, 4000)
    );
    assert_eq!(stats.cpu.psi.expect("pressure").some.total, 9);
    assert_eq!(
        (stats.memory.usage.usage, stats.memory.swap.usage),
        (100, 120)
    );
    assert_eq!(
        (stats.memory.usage.limit, stats.memory.swap.limit),
        (u64::MAX, u64::MAX)
    );
    assert_eq!(
        (stats.memory.cache, stats.memory.raw["inactive_file"]),
        (30, 7)
    );
    assert_eq!(
        (stats.memory.event_count.oom, stats.memory.usage.failcnt),
        (2, 6)
    );
    assert_eq!((stats.pids.current, stats.pids.limit), (4, 9));
    assert_eq!(stats.blkio.io_service_bytes_recursive[1].value, 2);
    assert_eq!(stats.blkio.io_serviced_recursive.len(), 3);
    assert_eq!(stats.cpuset.cpus, [0, 1]);
}
