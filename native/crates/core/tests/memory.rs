//! Tests that OOM kills are reported, regardless of which process was killed and whether the core
//! or the monitor was running, and that other exits are not reported as OOM kills.

mod support;

use serde_json::{Value, json};
use std::fs;
use support::{Core, GATE, requires_root, rounds, until};

/// A script that doubles a string until memory runs out.
const GROW: &str = "x=a; while :; do x=$x$x; done";

/// Builds a create request equivalent to Docker's `--memory 16m --pids-limit 20`.
fn create_limited(core: &Core, id: &str, script: &str) -> Value {
    let mut create = core.create(id, &["sh", "-c", script]);
    create["spec"]["linux"]["resources"] = json!({
        "memory": {"limit": 16_777_216, "reservation": null, "swap": 33_554_432},
        "cpu": null,
        "pids": {"limit": 20}
    });
    create["spec"]["mounts"][6]["options"] = json!(["size=300m"]);
    create
}

#[test]
fn an_oom_kill_is_reported() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    let child = format!("sh -c '{GROW}'; exit 3");
    for round in 0..rounds("SHOAL_OOM_ROUNDS", 4) {
        for (id, script, code) in [
            ("init", GROW, 137),
            ("child", child.as_str(), 3),
            (
                "shm",
                "dd if=/dev/zero of=/dev/shm/x bs=1M count=200; exit 5",
                5,
            ),
        ] {
            let exit = client.run(create_limited(&core, id, script));
            assert_eq!(
                (&exit["exitCode"], &exit["oomKilled"]),
                (&json!(code), &json!(true)),
                "round {round}, {id}: {exit} {}",
                core.log_text(id)
            );
            let reported = client
                .events
                .iter()
                .position(|event| event["event"] == "oom" && event["containerId"] == id);
            client.events.remove(reported.expect("an oom event"));
            client.delete(id);
        }
    }
    core.expect_clean();
}

#[test]
fn other_exits_are_not_reported_as_oom_kills() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    let exit = client.run(create_limited(&core, "well", "exit 137"));
    assert_eq!(exit["oomKilled"], false, "{exit}");
    client.ok(create_limited(&core, "killed", "sleep 100"));
    client.by_id("start", "killed");
    client.ok(json!({"call": "kill", "containerId": "killed", "signal": "KILL", "all": false}));
    let exit = client.exit("killed");
    assert_eq!(
        (&exit["exitCode"], &exit["oomKilled"]),
        (&json!(137), &json!(false))
    );
    assert!(client.events.iter().all(|event| event["event"] != "oom"));
    for id in ["well", "killed"] {
        client.delete(id);
    }
    core.expect_clean();
}

#[test]
fn an_oom_kill_while_the_core_or_monitor_is_down_is_reported_later() {
    if !requires_root() {
        return;
    }
    let mut core = Core::start();
    let mut client = core.client();
    client.ok(core.with_gates(create_limited(&core, "core", &format!("{GATE} {GROW}"))));
    client.by_id("start", "core");
    client.ok(create_limited(
        &core,
        "monitor",
        &format!("sh -c '{GROW}'; echo after; sleep 100"),
    ));
    client.by_id("start", "monitor");
    until("a killed child", || {
        core.log_text("monitor").contains("after")
    });
    core.kill();
    core.open_gate();
    let record = core.dir.join("core/core/exit.json");
    until("an exit record without a core", || record.exists());
    let state = fs::read(core.dir.join("core/monitor/state.json")).expect("state");
    let state: Value = serde_json::from_slice(&state).expect("JSON");
    let monitor = i32::try_from(state["monitorPid"].as_i64().expect("pid")).expect("pid");
    // SAFETY: kill takes no pointers; the PID belongs to this test's monitor.
    assert_eq!(unsafe { libc::kill(monitor, libc::SIGKILL) }, 0);
    core.restart();
    let mut client = core.client();
    for (id, known) in [("core", true), ("monitor", false)] {
        let exit = client.exit(id);
        assert_eq!(
            (&exit["exitCodeKnown"], &exit["oomKilled"]),
            (&json!(known), &json!(true)),
            "{id}: {exit}"
        );
        client.delete(id);
    }
    core.expect_clean();
}
