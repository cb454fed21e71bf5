//! Tests calls on running containers: logs, pause, limits and statistics.

mod support;

use serde_json::{Value, json};
use std::fs;
use std::io::Read;
use std::time::Duration;
use support::client::Stream;
use support::{Client, Core, requires_root, until};

fn begin(core: &Core, client: &mut Client, create: Value) {
    let id = create["containerId"].as_str().expect("id").to_owned();
    client.ok(core.with_gates(create));
    client.by_id("start", &id);
}

#[test]
fn rotated_files_are_compressed_and_nothing_is_lost() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    let mut create = core.create("a", &["seq", "1", "20000"]);
    create["log"]["maxSizeBytes"] = json!(200_000);
    create["log"]["maxFiles"] = json!(50);
    create["log"]["compress"] = json!(true);
    assert_eq!(client.run(create)["exitCode"], 0);
    let name = |suffix: &str| format!("{}{suffix}", core.log_path("a").display());
    until("the rotated files are packed", || {
        fs::metadata(name(".1.gz")).is_ok()
            && (1..50).all(|number| fs::metadata(name(&format!(".{number}"))).is_err())
    });
    assert!(fs::metadata(name("")).is_ok());
    // Oldest first.
    let mut records = String::new();
    for number in (1..50).rev() {
        if let Ok(packed) = fs::File::open(name(&format!(".{number}.gz"))) {
            let read = flate2::read::GzDecoder::new(packed).read_to_string(&mut records);
            read.expect("a whole archive");
        }
    }
    records += &fs::read_to_string(name("")).expect("the log");
    let lines = records.lines().map(|line| {
        let record: Value = serde_json::from_str(line).expect("JSON");
        record["log"].as_str().expect("text").to_owned()
    });
    assert!(lines.eq((1..=20_000).map(|number| format!("{number}\n"))));
    client.delete("a");
    core.expect_clean();
}

/// Finds the writer process of a non-blocking log by its name and its open file.
fn log_writer(core: &Core, id: &str) -> Option<i32> {
    let path = core.log_path(id);
    let has_log_open = |pid: i32| {
        fs::read_dir(format!("/proc/{pid}/fd")).is_ok_and(|fds| {
            fds.flatten()
                .any(|fd| fs::read_link(fd.path()).is_ok_and(|to| to == path))
        })
    };
    fs::read_dir("/proc")
        .expect("/proc")
        .flatten()
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .find(|pid: &i32| {
            let name = fs::read_to_string(format!("/proc/{pid}/comm"));
            name.is_ok_and(|name| name == "shoal-log\n") && has_log_open(*pid)
        })
}

#[test]
fn a_non_blocking_log_counts_lost_records_and_restarts_its_writer() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    let script = format!("echo first; {} seq 1 300000; exit 7", support::GATE);
    let mut create = core.create("a", &["sh", "-c", &script]);
    create["log"]["mode"] = json!("non-blocking");
    create["log"]["maxBufferBytes"] = json!(65_536);
    begin(&core, &mut client, create);
    until("the first line is in the log", || {
        core.log_text("a") == "first\n"
    });
    let send = |pid: i32, signal: i32| {
        // SAFETY: no pointers.
        assert_eq!(unsafe { libc::kill(pid, signal) }, 0, "{pid}");
    };
    // Simulate a stalled disk by stopping the writer. The container still exits, and only then does
    // the writer resume.
    let writer = log_writer(&core, "a").expect("a writer");
    send(writer, libc::SIGSTOP);
    let pid = client.by_id("state", "a")["pid"].as_i64().expect("pid");
    core.open_gate();
    until("the process has exited", || {
        fs::metadata(format!("/proc/{pid}")).is_err()
    });
    send(writer, libc::SIGCONT);
    assert_eq!(client.exit("a")["exitCode"], 7);
    let record = fs::read(core.dir.join("core/a/exit.json")).expect("the exit record");
    let record: Value = serde_json::from_slice(&record).expect("JSON");
    let lost = record["lostLogRecords"].as_u64().expect("a number");
    let text = core.log_text("a");
    let lines: Vec<u64> = text
        .lines()
        .skip(1)
        .map(|line| line.parse().expect("a whole line"))
        .collect();
    assert!(lost > 0 && lines.is_sorted(), "{lost} lost");
    assert_eq!(lines.len() as u64 + lost, 300_000);
    client.delete("a");

    let mut create = core.create("b", &["cat"]);
    create["stdin"] = json!("once");
    create["log"]["mode"] = json!("non-blocking");
    begin(&core, &mut client, create);
    let mut stream = Stream::open(
        &core,
        json!({"call": "attach", "containerId": "b", "stdin": true, "stdout": true, "stderr": true, "logs": false}),
    );
    stream.write("one\n");
    until("one is in the log", || core.log_text("b") == "one\n");
    let writer = log_writer(&core, "b").expect("a writer");
    send(writer, libc::SIGKILL);
    until("it is gone", || log_writer(&core, "b").is_none());
    stream.write("two\n");
    until("two is in the log", || core.log_text("b") == "one\ntwo\n");
    stream.close_stdin();
    assert_eq!(client.exit("b")["exitCode"], 0);
    client.delete("b");
    until("no writer stays", || log_writer(&core, "b").is_none());
    core.expect_clean();
}

#[test]
fn a_paused_container_is_frozen_and_is_thawed_to_be_killed() {
    if !requires_root() {
        return;
    }
    let mut core = Core::start();
    let mut client = core.client();
    begin(
        &core,
        &mut client,
        core.create(
            "a",
            &[
                "sh",
                "-c",
                "trap 'exit 7' TERM; while :; do echo tick; sleep 0.01; done",
            ],
        ),
    );
    until("it ticks", || core.log_text("a").contains("tick"));
    client.by_id("pause", "a");
    assert_eq!(client.by_id("state", "a")["status"], "paused");
    assert_eq!(
        client.fails(json!({"call": "pause", "containerId": "a"}))["code"],
        "conflict"
    );
    let (refused, _) = Stream::ask(&core, core.exec("a", "e", &["true"]));
    assert!(
        refused["message"]
            .as_str()
            .expect("message")
            .contains("is paused"),
        "{refused}"
    );
    let still = core.log_text("a");
    std::thread::sleep(Duration::from_millis(150));
    assert_eq!(core.log_text("a"), still);
    // A new core sees that the container is paused.
    core.kill();
    core.restart();
    let mut client = core.client();
    assert_eq!(client.by_id("state", "a")["status"], "paused");
    assert_eq!(
        client.fails(json!({"call": "delete", "containerId": "a", "force": false}))["code"],
        "conflict"
    );
    client.by_id("resume", "a");
    assert_eq!(
        client.fails(json!({"call": "resume", "containerId": "a"}))["code"],
        "conflict"
    );
    until("it ticks again", || core.log_text("a").len() > still.len());
    client.by_id("pause", "a");
    client.ok(json!({"call": "kill", "containerId": "a", "signal": "TERM", "all": false}));
    assert_eq!(client.exit("a")["exitCode"], 7);
    begin(&core, &mut client, core.create("b", &["sleep", "1000"]));
    client.by_id("pause", "b");
    client.delete("b");
    client.delete("a");
    core.expect_clean();
}

#[test]
fn a_timed_pause_ends_without_a_request() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    begin(&core, &mut client, core.create("a", &["sleep", "1000"]));
    client.ok(json!({"call": "pause", "containerId": "a", "resumeAfterMs": 200}));
    assert_eq!(client.event("pause-expired", "a")["containerId"], "a");
    assert_eq!(client.by_id("state", "a")["status"], "running");
    let resume = json!({"call": "resume", "containerId": "a"});
    assert_eq!(client.fails(resume)["code"], "conflict");
    client.delete("a");
    core.expect_clean();
}

/// Sets a lease that expires after `duration_ms`, and returns its deadline.
fn set_lease(client: &mut Client, id: &str, duration_ms: u64, grace_ms: u64) -> u64 {
    let deadline_ms = boot_time_ms(client) + duration_ms;
    client.ok(json!({"call": "lease", "containerId": id, "deadlineMs": deadline_ms, "graceMs": grace_ms, "stopSignal": "SIGUSR1"}));
    deadline_ms
}

fn boot_time_ms(client: &mut Client) -> u64 {
    client.ok(json!({"call": "boot-time"}))["nowMs"]
        .as_u64()
        .expect("a time")
}

#[test]
fn an_expiring_lease_sends_the_stop_signal_and_then_kills() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    let script = "trap 'exit 0' USR1; echo ready; while :; do sleep 0.01; done";
    begin(&core, &mut client, core.create("a", &["sh", "-c", script]));
    until("the trap is set", || core.log_text("a").contains("ready"));
    set_lease(&mut client, "a", 60_000, 59_900);
    let exit = client.exit("a");
    assert_eq!(
        (&exit["exitCode"], &exit["leaseExpired"]),
        (&json!(0), &json!(true))
    );

    begin(&core, &mut client, core.create("b", &["sleep", "1000"]));
    client.by_id("pause", "b");
    let deadline_ms = set_lease(&mut client, "b", 300, 100);
    assert_eq!(client.exit("b")["exitCode"], 137);
    assert!(boot_time_ms(&mut client) >= deadline_ms);
    client.delete("a");
    client.delete("b");
    core.expect_clean();
}

#[test]
fn a_container_does_not_start_after_its_lease_has_expired() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    client.ok(core.create("a", &["echo", "started"]));
    set_lease(&mut client, "a", 60_000, 60_000);
    client.fails(json!({"call": "start", "containerId": "a"}));
    assert_eq!(client.exit("a")["leaseExpired"], true);
    assert_eq!(core.log_text("a"), "");
    client.delete("a");
    core.expect_clean();
}

#[test]
fn a_lease_also_expires_while_the_monitor_is_stopped() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    begin(&core, &mut client, core.create("a", &["sleep", "1000"]));
    set_lease(&mut client, "a", 1_000, 0);
    for pid in core.monitors() {
        // SAFETY: kill takes no pointers; the monitor belongs to this test's core.
        unsafe { libc::kill(pid, libc::SIGSTOP) };
    }
    assert_eq!(client.exit("a")["exitCode"], 137);
    client.delete("a");
    core.expect_clean();
}

#[test]
fn a_paused_container_is_killed_when_its_monitor_dies() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    begin(&core, &mut client, core.create("a", &["sleep", "1000"]));
    client.by_id("pause", "a");
    for pid in core.monitors() {
        // SAFETY: kill takes no pointers; the monitor belongs to this test's core.
        unsafe { libc::kill(pid, libc::SIGKILL) };
    }
    assert_eq!(client.exit("a")["exitCodeKnown"], false);
    client.delete("a");
    core.expect_clean();
}

#[test]
fn update_changes_limits_and_stats_report_them() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    let mut create = core.create(
        "a",
        &[
            "sh",
            "-c",
            "head -c 20000000 /dev/zero > /dev/shm/x; while :; do :; done",
        ],
    );
    create["spec"]["linux"]["resources"] = json!({"memory": {"limit": 100_000_000, "reservation": null, "swap": null}, "cpu": null, "pids": {"limit": 20}});
    begin(&core, &mut client, create);
    until("its memory shows", || {
        client.by_id("stats", "a")["memory"]["usageBytes"]
            .as_u64()
            .expect("bytes")
            > 20_000_000
    });
    let first = client.by_id("stats", "a");
    assert_eq!(
        (&first["memory"]["limitBytes"], &first["pids"]["limit"]),
        (&json!(99_999_744), &json!(20)),
        "{first}"
    );
    assert!(first["pids"]["current"].as_u64().expect("tasks") >= 1);
    assert_eq!(first["networks"], json!([]));
    let number = |stats: &Value, path: &str| {
        stats
            .pointer(path)
            .and_then(Value::as_u64)
            .expect("a number")
    };
    until("processor time is counted", || {
        let later = client.by_id("stats", "a");
        number(&later, "/cpu/totalNs") > number(&first, "/cpu/totalNs")
            && number(&later, "/systemCpuNs") > number(&first, "/systemCpuNs")
    });
    client.ok(json!({"call": "update", "containerId": "a", "resources": {"memory": {"limit": 200_003_584, "swap": 400_007_168}, "pids": {"limit": 30}}}));
    let stats = client.by_id("stats", "a");
    assert_eq!(
        (&stats["memory"]["limitBytes"], &stats["pids"]["limit"]),
        (&json!(200_003_584), &json!(30)),
        "{stats}"
    );
    assert_eq!(client.fails(json!({"call": "update", "containerId": "a", "resources": {"cpu": {"shares": 1, "quota": 5}}}))["ok"], false);
    client.ok(json!({"call": "kill", "containerId": "a", "signal": "KILL", "all": true}));
    client.exit("a");
    for call in ["stats", "pause", "resume"] {
        assert_eq!(
            client.fails(json!({"call": call, "containerId": "a"}))["code"],
            "conflict",
            "{call}"
        );
    }
    client.delete("a");
    core.expect_clean();
}

#[test]
fn seccomp_profiles_apply_to_init_and_execs() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    let profile = json!({
        "defaultAction": "SCMP_ACT_ALLOW",
        "syscalls": [
            {"names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO", "excludes": {"caps": ["CAP_SYS_ADMIN"]}},
            {"names": ["sethostname"], "action": "SCMP_ACT_KILL", "includes": {"caps": ["CAP_SYS_ADMIN"]}}
        ]
    });
    let cases = [
        ("usual", json!("default"), "2"),
        ("own", json!({"profile": profile.to_string()}), "2"),
        ("free", json!("unconfined"), "0"),
    ];
    for (id, seccomp, mode) in cases {
        let script = "grep ^Seccomp: /proc/self/status; mkdir /made && echo made; sleep 1000";
        let mut create = core.create(id, &["sh", "-c", script]);
        create["seccomp"] = seccomp;
        begin(&core, &mut client, create);
        let line = format!("Seccomp:\t{mode}\n");
        until("the seccomp mode to be logged", || {
            core.log_text(id).contains(&line)
        });
        let mut exec = Stream::open(
            &core,
            core.exec(id, "e", &["grep", "^Seccomp:", "/proc/self/status"]),
        );
        assert_eq!(exec.rest().0, line, "{id}");
        let created = Stream::open(&core, core.exec(id, "m", &["mkdir", "/second"])).rest();
        assert_eq!(
            created.1.contains("not permitted"),
            id == "own",
            "{id}: {created:?}"
        );
    }
    let mut bad = core.create("bad", &["true"]);
    bad["seccomp"] = json!({"profile": "{"});
    let refused = client.fails(bad);
    assert!(
        refused["doing"]
            .as_str()
            .expect("doing")
            .contains("seccomp"),
        "{refused}"
    );
    for id in ["usual", "own", "free"] {
        client.delete(id);
    }
    core.expect_clean();
}
