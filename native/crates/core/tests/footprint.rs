//! Tests the memory overhead of an idle container.

mod support;

use serde_json::json;
use std::fs;
use support::client::Stream;
use support::{Core, requires_root, until};

/// The memory limit for an idle monitor, in KiB. It covers stack, heap and data, but not the shared
/// code and constants.
const MONITOR_KIB_MAX: u64 = 180;
/// The same limit for the zygote.
const ZYGOTE_KIB_MAX: u64 = 180;

/// Returns the anonymous memory of a process, in KiB.
fn anonymous_kib(pid: i32) -> u64 {
    let text = fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).expect("a running process");
    let line = text.lines().find(|line| line.starts_with("Anonymous:"));
    line.and_then(|line| line.split_whitespace().nth(1)?.parse().ok())
        .expect("a figure of smaps")
}

#[test]
fn an_idle_monitor_releases_unused_memory() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    let invoke = "while read line; do head -c 300000 /dev/zero | tr '\\0' x; echo; done";
    let mut create = core.create("talker", &["sh", "-c", invoke]);
    create["stdin"] = json!("open");
    client.ok(create);
    client.by_id("start", "talker");
    let monitors = core.monitors();
    let [monitor] = monitors[..] else {
        panic!("one monitor, not {monitors:?}")
    };
    let becomes_idle = |after: &str| {
        until(&format!("the monitor rests {after}"), || {
            anonymous_kib(monitor) <= MONITOR_KIB_MAX
        });
    };
    becomes_idle("after its container's start");
    let mut stream = Stream::open(
        &core,
        json!({"call": "attach", "containerId": "talker", "stdin": true, "stdout": true, "stderr": false}),
    );
    for _ in 0..3 {
        stream.write("go\n");
        stream.until("x\n");
    }
    drop(stream);
    becomes_idle("after a megabyte of output");
    for number in 0..3 {
        let mut exec = core.exec("talker", &format!("e{number}"), &["true"]);
        (exec["stdout"], exec["stderr"]) = (json!(false), json!(false));
        client.ok(exec);
    }
    becomes_idle("after execs");
    let zygote = anonymous_kib(core.zygote().expect("a zygote"));
    assert!(zygote <= ZYGOTE_KIB_MAX, "the zygote holds {zygote} KiB");
    client.ok(json!({"call": "kill", "containerId": "talker", "signal": "KILL", "all": false}));
    client.delete("talker");
    core.expect_clean();
}
