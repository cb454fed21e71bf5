use super::*;

#[test]
fn gather_parses_proc_files() {
    let stat = "cpu  1 2 3 4 5 6 7 8 900 900\ncpu0 1 2 3\ncpu1 1 2 3\nintr 5\n";
    assert_eq!((system_cpu_ns(stat), online_cpus(stat)), (360_000_000, 2));
    assert_eq!(
        memory_total("MemTotal:       24 kB\nMemFree: 1 kB\n"),
        24_576
    );
    let dev = "Inter-|   Receive                                                |  Transmit\n face |bytes    packets errs drop fifo frame compressed multicast|bytes\n    lo:       1 1 0 0 0 0 0 0 1 1 0 0 0 0 0 0\n  eth0: 1500 10 1 2 0 0 0 0 700 7 3 4 0 0 0 0\n";
    let eth0 = Network {
        name: "eth0".into(),
        rx_bytes: 1500,
        rx_packets: 10,
        rx_errors: 1,
        rx_dropped: 2,
        tx_bytes: 700,
        tx_packets: 7,
        tx_errors: 3,
        tx_dropped: 4,
    };
    assert_eq!(networks(dev), [eth0]);
}
