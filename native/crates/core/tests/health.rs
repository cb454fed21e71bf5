//! Tests the health checks of running containers.

mod support;

use serde_json::{Value, json};
use std::fs;
use std::time::Duration;
use support::{Client, Core, requires_root, until};

fn check(test: Value, change: Value) -> Value {
    let mut check = json!({"test": test, "intervalMs": 30, "timeoutMs": 5000, "startPeriodMs": 0, "startIntervalMs": 30, "retries": 2});
    for (name, value) in change.as_object().expect("fields") {
        check[name] = value.clone();
    }
    check
}

#[test]
fn health_goes_from_starting_to_healthy_to_unhealthy_and_back() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    let mut create = core.create("a", &["sh", "-c", "touch /ok; sleep 1000"]);
    create["health"] = check(json!(["CMD-SHELL", "echo looking; test -e /ok"]), json!({}));
    client.ok(create);
    assert_eq!(
        client.by_id("state", "a")["health"],
        json!({"status": "starting", "failingStreak": 0, "results": []})
    );
    client.by_id("start", "a");
    assert_eq!(client.event("health", "a")["status"], "healthy");
    let run = |client: &mut Client, script: &str, name: &str| {
        let mut exec = core.exec("a", name, &["sh", "-c", script]);
        (exec["stdout"], exec["stderr"]) = (json!(false), json!(false));
        client.ok(exec);
    };
    run(&mut client, "rm /ok", "break");
    assert_eq!(client.event("health", "a")["status"], "unhealthy");
    let health = client.by_id("state", "a")["health"].clone();
    assert!(
        health["failingStreak"].as_u64().expect("streak") >= 2,
        "{health}"
    );
    let last = health["results"]
        .as_array()
        .expect("results")
        .last()
        .expect("one");
    assert_eq!(
        (&last["exitCode"], &last["output"]),
        (&json!(1), &json!("looking\n"))
    );
    run(&mut client, "touch /ok", "mend");
    assert_eq!(client.event("health", "a")["status"], "healthy");
    until("five results are kept", || {
        client.by_id("state", "a")["health"]["results"]
            .as_array()
            .expect("results")
            .len()
            == 5
    });
    // No check runs while the container is paused, and pausing produces no result.
    client.by_id("pause", "a");
    let before = client.by_id("state", "a")["health"].clone();
    std::thread::sleep(Duration::from_millis(200));
    assert_eq!(client.by_id("state", "a")["health"], before);
    client.by_id("resume", "a");
    until("checks go on", || {
        client.by_id("state", "a")["health"] != before
    });
    assert_eq!(
        client.by_id("execs", "a")["execs"]
            .as_array()
            .expect("execs")
            .len(),
        2,
        "checks are no execs of anybody"
    );
    client.delete("a");
    core.expect_clean();
}

#[test]
fn health_checks_handle_timeouts_start_periods_long_output_and_missing_commands() {
    if !requires_root() {
        return;
    }
    let mut core = Core::start();
    let mut client = core.client();
    let cases = [
        (
            "late",
            json!(["CMD-SHELL", "echo begun; sleep 1000"]),
            json!({"timeoutMs": 100}),
        ),
        ("none", json!(["CMD", "/nope"]), json!({})),
        (
            "long",
            json!(["CMD-SHELL", "yes | head -c 100000; exit 1"]),
            json!({}),
        ),
        (
            "young",
            json!(["CMD", "false"]),
            json!({"startPeriodMs": 600_000}),
        ),
        ("off", json!(["NONE"]), json!({})),
    ];
    for (id, test, change) in &cases {
        let mut create = core.create(id, &["sleep", "1000"]);
        create["health"] = check(test.clone(), change.clone());
        client.ok(create);
        client.by_id("start", id);
    }
    let result = |client: &mut Client, id: &str| {
        client.by_id("state", id)["health"]["results"]
            .as_array()
            .expect("results")
            .last()
            .expect("one")
            .clone()
    };
    for id in ["late", "none", "long"] {
        assert_eq!(client.event("health", id)["status"], "unhealthy");
    }
    let late = result(&mut client, "late");
    assert_eq!(
        (&late["exitCode"], &late["output"]),
        (
            &json!(-1),
            &json!("Health check exceeded timeout (100ms): begun\n")
        )
    );
    let none = result(&mut client, "none");
    assert_eq!(none["exitCode"], -1);
    assert!(
        none["output"].as_str().expect("output").contains("/nope"),
        "{none}"
    );
    let long = result(&mut client, "long");
    assert_eq!(long["output"].as_str().expect("output").len(), 4096 + 3);
    until("a failure in the start period is seen", || {
        !client.by_id("state", "young")["health"]["results"]
            .as_array()
            .expect("results")
            .is_empty()
    });
    assert_eq!(client.by_id("state", "young")["health"]["failingStreak"], 0);
    assert_eq!(
        client.by_id("state", "young")["health"]["status"],
        "starting"
    );
    assert_eq!(client.by_id("state", "off")["health"], json!(null));
    // Checks continue while the core is down, and the next core receives their results.
    core.kill();
    core.restart();
    let mut client = core.client();
    until("the new core knows", || {
        client.by_id("state", "none")["health"]["status"] == "unhealthy"
    });
    for (id, _, _) in &cases {
        client.delete(id);
    }
    core.expect_clean();
}

fn children(pid: i32) -> Vec<i32> {
    let text = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap_or_default();
    let pids = text.split_whitespace();
    pids.map(|pid| pid.parse().expect("a PID")).collect()
}

/// Starts a container whose init reaps nothing, and whose first health check hangs. Returns the
/// PIDs of the init and of that check's reaper.
fn begin_hanging_check(core: &Core, client: &mut Client, timeout_ms: u64) -> (i32, i32) {
    let mut create = core.create("a", &["sleep", "1000"]);
    let script = "test -e /checked || { touch /checked; sleep 1000 & wait; }";
    let settings = json!({"timeoutMs": timeout_ms, "retries": 1000});
    create["health"] = check(json!(["CMD-SHELL", script]), settings);
    client.ok(create);
    client.by_id("start", "a");
    let init = client.by_id("state", "a")["pid"].as_i64().expect("a PID");
    let has_child = |pid| !children(pid).is_empty();
    let mut reaper = None;
    until("the check's shell has a child", || {
        let mut execs = core.monitors().into_iter().flat_map(children);
        reaper = execs.find(|pid| children(*pid).into_iter().any(has_child));
        reaper.is_some()
    });
    (init.try_into().expect("a PID"), reaper.expect("found"))
}

/// PostgreSQL, as the init, restarts all its connections if it inherits a killed process.
fn expect_no_orphan(core: &Core, client: &mut Client, (init, reaper): (i32, i32)) {
    until("the reaper exits", || {
        fs::metadata(format!("/proc/{reaper}")).is_err()
    });
    assert_eq!(children(init), [0; 0]);
    assert_eq!(client.event("health", "a")["status"], "healthy");
    client.delete("a");
    core.expect_clean();
}

#[test]
fn a_pause_during_a_health_check_leaves_no_orphan() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    let pids = begin_hanging_check(&core, &mut client, 600_000);
    // The pause lasts longer than the monitor waits for a reaper.
    client.ok(json!({"call": "pause", "containerId": "a", "resumeAfterMs": 1_500}));
    client.event("pause-expired", "a");
    expect_no_orphan(&core, &mut client, pids);
}

#[test]
fn a_health_check_times_out_without_an_orphan_although_its_reaper_is_delayed() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    let (init, reaper) = begin_hanging_check(&core, &mut client, 3_000);
    // SAFETY: these requests take no pointers; the reaper belongs to this test's container.
    let trace = |request| unsafe { libc::ptrace(request, reaper, 0usize, 0usize) };
    assert_eq!(trace(libc::PTRACE_SEIZE), 0);
    assert_eq!(trace(libc::PTRACE_INTERRUPT), 0);
    // SAFETY: the status may be null.
    let wait = |flags| unsafe { libc::waitpid(reaper, std::ptr::null_mut(), flags) };
    assert_eq!(wait(libc::__WALL), reaper);
    let mut outputs = Vec::new();
    until("the timeout is reported", || {
        // The monitor learns of the death of a traced process only after its tracer.
        wait(libc::__WALL | libc::WNOHANG);
        let health = &client.by_id("state", "a")["health"];
        let results = health["results"].as_array().expect("results").iter();
        outputs = results.map(|result| result["output"].clone()).collect();
        !outputs.is_empty()
    });
    assert_eq!(outputs[0], "Health check exceeded timeout (3s)");
    trace(libc::PTRACE_DETACH);
    expect_no_orphan(&core, &mut client, (init, reaper));
}
