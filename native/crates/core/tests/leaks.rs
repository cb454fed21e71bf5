//! Runs many container lifecycles in sequence, and checks that neither the host nor the core leaks
//! resources.

mod support;

use serde_json::json;
use std::fs;
use std::time::{Duration, Instant};
use support::{Core, requires_root, rounds, until};

/// Counts of the resources that a container lifecycle could leak.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Counts {
    core_fds: usize,
    zygote_fds: usize,
    core_mounts: usize,
    children: usize,
}

fn entries(path: &str) -> usize {
    fs::read_dir(path).map_or(0, Iterator::count)
}

fn counts(core: &Core) -> Counts {
    let pid = core.child.id();
    let zygote = core.zygote().expect("a zygote");
    let mounts = fs::read_to_string(format!("/proc/{pid}/mountinfo")).expect("mountinfo");
    let ours = |line: &&str| line.contains(&core.name);
    let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"))
        .unwrap_or_default()
        + &fs::read_to_string(format!("/proc/{zygote}/task/{zygote}/children")).unwrap_or_default();
    Counts {
        core_fds: entries(&format!("/proc/{pid}/fd")),
        zygote_fds: entries(&format!("/proc/{zygote}/fd")),
        core_mounts: mounts.lines().filter(ours).count(),
        children: children.split_whitespace().count(),
    }
}

/// Counts the network namespaces on the whole host that are not yet freed, including those of
/// unrelated processes.
fn network_namespaces() -> Option<u64> {
    let slabs = fs::read_to_string("/proc/slabinfo").ok()?;
    let line = slabs
        .lines()
        .find(|line| line.starts_with("net_namespace "))?;
    line.split_whitespace().nth(1)?.parse().ok()
}

/// Returns the private memory of a process, in KiB.
fn private_kib(pid: u32) -> u64 {
    let text = fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).unwrap_or_default();
    let lines = text
        .lines()
        .filter(|line| line.starts_with("Private_Dirty:"));
    lines
        .filter_map(|line| line.split_whitespace().nth(1)?.parse::<u64>().ok())
        .sum()
}

/// Runs one container lifecycle. `number` selects whether the container is started and whether it
/// is killed before the delete, to cover each way of ending.
fn run_lifecycle(core: &Core, client: &mut support::Client, number: u64) {
    let id = format!("l{number}");
    client.ok(core.create(&id, &["sh", "-c", "echo x; sleep 100"]));
    if !number.is_multiple_of(4) {
        client.by_id("start", &id);
    }
    if number % 4 > 1 {
        client.ok(json!({"call": "kill", "containerId": id, "signal": "KILL", "all": false}));
        assert_eq!(client.exit(&id)["exitCode"], 137);
    }
    client.delete(&id);
    client.events.clear();
    fs::remove_file(core.log_path(&id)).expect("its log");
}

#[test]
fn many_lifecycles_leak_no_mount_cgroup_namespace_descriptor_or_process() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    let lifecycles = rounds("SHOAL_LEAK_ROUNDS", 200);
    // Warm up, because the first lifecycles start threads and allocate buffers that persist.
    for number in 0..60 {
        run_lifecycle(&core, &mut client, number);
    }
    core.expect_clean();
    let before = counts(&core);
    let threads = || entries(&format!("/proc/{}/task", core.child.id()));
    let threads_before = threads();
    let (namespaces_before, kib_before) = (network_namespaces(), private_kib(core.child.id()));
    let began = Instant::now();
    for number in 0..lifecycles {
        run_lifecycle(&core, &mut client, number);
    }
    eprintln!("{lifecycles} lifecycles: {:?}", began.elapsed());
    core.expect_clean();
    until("what there was before", || counts(&core) == before);
    // A pool starts another thread when two calls overlap, but never one per lifecycle.
    assert!(
        threads() < threads_before + 8,
        "{threads_before} threads became {}",
        threads()
    );
    // The limit allows for the stack and arena of an extra thread, but not for a leak of 1 KiB per
    // lifecycle.
    let kib = private_kib(core.child.id());
    let more = threads().saturating_sub(threads_before) as u64;
    eprintln!("{kib_before} KiB became {kib}, with {more} threads more");
    assert!(
        kib < kib_before + 180 + 300 * more,
        "{kib_before} KiB became {kib}, with {more} threads more"
    );
    if let Some(before) = namespaces_before {
        // The kernel frees namespaces asynchronously, and other tests on this host create their
        // own.
        let limit = Instant::now() + Duration::from_secs(20);
        let allowed = before + lifecycles / 2;
        while network_namespaces().is_some_and(|now| now > allowed) {
            assert!(
                Instant::now() < limit,
                "{before} network namespaces became {:?}",
                network_namespaces()
            );
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}
