//! Tests the container lifecycle from create to delete, using the real binary.

mod old_kernels;
mod settings;
#[path = "../support/mod.rs"]
mod support;
mod user_namespaces;

use serde_json::json;
use std::fs;
use std::time::Instant;
use support::{Core, requires_root, until};

#[test]
fn a_container_runs_logs_exits_and_leaves_nothing() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    let began = Instant::now();
    let exit = client.run(core.create("one", &["sh", "-c", "echo hello; echo oops >&2; exit 7"]));
    eprintln!("create, start, exit: {:?}", began.elapsed());
    assert_eq!(
        (
            &exit["exitCode"],
            &exit["exitCodeKnown"],
            &exit["signal"],
            &exit["oomKilled"]
        ),
        (&json!(7), &json!(true), &json!(null), &json!(false))
    );
    let log = fs::read_to_string(core.log_path("one")).expect("log");
    assert!(
        log.contains(r#"{"log":"hello\n","stream":"stdout","time":""#),
        "{log}"
    );
    assert!(
        log.contains(r#"{"log":"oops\n","stream":"stderr","time":""#),
        "{log}"
    );
    let state = client.by_id("state", "one");
    assert_eq!(
        (&state["status"], &state["pid"], &state["exit"]["exitCode"]),
        (&json!("stopped"), &json!(0), &json!(7))
    );
    assert!(state["startedAtMs"].as_u64() >= state["createdAtMs"].as_u64());
    client.delete("one");
    assert_eq!(
        client.fails(json!({"call": "state", "containerId": "one"}))["code"],
        "not-found"
    );
    core.expect_clean();
}

#[test]
fn start_fails_with_dockers_message_if_the_command_cannot_run() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    for (id, args, code, words) in [
        (
            "none",
            "nope",
            127,
            "exec: \"nope\": executable file not found in $PATH",
        ),
        (
            "path",
            "/bin/nope",
            127,
            "exec: \"/bin/nope\": no such file or directory",
        ),
        (
            "plain",
            "/etc/plain",
            126,
            "exec: \"/etc/plain\": permission denied",
        ),
        ("dir", "/etc", 126, "exec: \"/etc\": is a directory"),
    ] {
        client.ok(core.create(id, &[args]));
        let failure = client.fails(json!({"call": "start", "containerId": id}));
        assert_eq!(
            (&failure["code"], &failure["message"]),
            (&json!("invalid"), &json!(words))
        );
        assert_eq!(client.by_id("state", id)["status"], "stopped");
        assert_eq!(client.exit(id)["exitCode"], code, "{id}");
        assert_eq!(
            client.fails(json!({"call": "start", "containerId": id}))["code"],
            "conflict"
        );
        client.delete(id);
    }
    core.expect_clean();
}

#[test]
fn signals_are_delivered_and_calls_in_the_wrong_state_are_rejected() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    client.ok(core.create(
        "s",
        &[
            "sh",
            "-c",
            "trap 'exit 9' TERM; echo up; while :; do sleep 1; done",
        ],
    ));
    assert_eq!(
        client.fails(core.create("s", &["true"]))["code"],
        "already-exists"
    );
    client.by_id("start", "s");
    assert_eq!(
        client.fails(json!({"call": "start", "containerId": "s"}))["code"],
        "conflict"
    );
    assert_eq!(
        client.fails(json!({"call": "delete", "containerId": "s", "force": false}))["code"],
        "conflict"
    );
    assert_eq!(
        client.fails(json!({"call": "kill", "containerId": "s", "signal": "NOPE", "all": false}))["code"],
        "invalid"
    );
    until("its first words", || core.log_text("s").contains("up"));
    client.ok(json!({"call": "kill", "containerId": "s", "signal": "TERM", "all": true}));
    assert_eq!(client.exit("s")["exitCode"], 9);
    assert_eq!(
        client
            .fails(json!({"call": "kill", "containerId": "s", "signal": "SIGKILL", "all": false}))
            ["code"],
        "conflict"
    );
    client.ok(json!({"call": "delete", "containerId": "s", "force": false}));

    client.ok(core.create("k", &["sleep", "100"]));
    client.by_id("start", "k");
    client.ok(json!({"call": "kill", "containerId": "k", "signal": "9", "all": false}));
    let exit = client.exit("k");
    assert_eq!(
        (&exit["exitCode"], &exit["signal"]),
        (&json!(137), &json!("SIGKILL"))
    );
    client.delete("k");

    // A container that was never started can be deleted without force.
    client.ok(core.create("c", &["true"]));
    client.ok(json!({"call": "delete", "containerId": "c", "force": false}));
    assert_eq!(
        client.fails(json!({"call": "kill", "containerId": "c", "signal": "9", "all": false}))["code"],
        "not-found"
    );
    core.expect_clean();
}

#[test]
fn bad_requests_name_the_field_and_leave_nothing() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    // In this image, /dev and /proc are symlinks.
    let evil = core.dir.join("evil");
    fs::create_dir_all(evil.join("bin")).expect("dir");
    fs::copy(support::BUSYBOX, evil.join("bin/sh")).expect("busybox");
    std::os::unix::fs::symlink("/tmp", evil.join("dev")).expect("link");
    std::os::unix::fs::symlink("/../../../../tmp", evil.join("escape")).expect("link");
    let mut client = core.client();
    type Change<'a> = Box<dyn Fn(&mut serde_json::Value) + 'a>;
    let changes: Vec<(&str, &str, Change)> = vec![
        (
            "containerId",
            "invalid",
            Box::new(|create| create["containerId"] = json!("../x")),
        ),
        (
            "symlink",
            "invalid",
            Box::new(|create| create["rootfs"]["layers"] = json!([evil])),
        ),
        (
            "/nonexistent",
            "invalid",
            Box::new(|create| create["rootfs"]["layers"] = json!(["/nonexistent"])),
        ),
        (
            "bind source",
            "invalid",
            Box::new(|create| {
                let bind = json!({"destination": "/x", "type": "bind", "source": "/nonexistent/source", "options": ["rbind"]});
                create["spec"]["mounts"]
                    .as_array_mut()
                    .expect("mounts")
                    .push(bind);
            }),
        ),
        (
            "nosuchfs",
            "invalid",
            Box::new(|create| {
                create["spec"]["mounts"]
                    .as_array_mut()
                    .expect("mounts")
                    .push(json!({"destination": "/x", "type": "nosuchfs"}));
            }),
        ),
        (
            "not of type proc",
            "invalid",
            Box::new(|create| create["spec"]["mounts"][0]["type"] = json!("tmpfs")),
        ),
        (
            "size",
            "invalid",
            Box::new(|create| create["spec"]["mounts"][1]["options"] = json!(["size=lots"])),
        ),
        (
            "pids.max",
            "system",
            Box::new(|create| {
                create["spec"]["linux"]["resources"]["pids"] =
                    json!({"limit": 99_999_999_999_999_i64})
            }),
        ),
        (
            "cgroupsPath",
            "invalid",
            Box::new(|create| create["spec"]["linux"]["cgroupsPath"] = json!("/../../etc")),
        ),
    ];
    for (word, code, change) in changes {
        let mut create = core.create("bad", &["true"]);
        change(&mut create);
        let failure = client.fails(create);
        let text = format!("{} {}", failure["doing"], failure["message"]);
        assert!(text.contains(word), "{failure} should name {word}");
        assert!(
            failure["code"] == code || failure["code"] == "invalid",
            "{failure}"
        );
        core.expect_clean();
    }
    // A bind mount under a symlink in the image stays inside the root, even if the link is
    // dangling.
    let mut create = core.create(
        "inside",
        &["sh", "-c", "ls /tmp/deep; cat /run/resolve/conf"],
    );
    create["rootfs"]["layers"] = json!([core.dir.join("layer"), evil.join("escape-only")]);
    fs::create_dir_all(evil.join("escape-only")).expect("dir");
    std::os::unix::fs::symlink("/../../../../tmp", evil.join("escape-only/escape")).expect("link");
    fs::create_dir_all(evil.join("escape-only/etc")).expect("dir");
    std::os::unix::fs::symlink(
        "../run/resolve/conf",
        evil.join("escape-only/etc/resolv.conf"),
    )
    .expect("link");
    let source = core.dir.join("layer/etc");
    create["spec"]["mounts"].as_array_mut().expect("mounts").push(
        json!({"destination": "/etc/resolv.conf", "type": "bind", "source": source.join("plain"), "options": ["rbind"]}),
    );
    create["spec"]["mounts"].as_array_mut().expect("mounts").push(json!({"destination": "/escape/deep", "type": "bind", "source": source, "options": ["rbind"]}));
    let exit = client.run(create);
    assert_eq!(
        (&exit["exitCode"], core.log_text("inside").as_str()),
        (&json!(0), "plain\nnot a program\n")
    );
    assert!(!std::path::Path::new("/tmp/deep").exists());
    client.delete("inside");
    core.expect_clean();
}

#[test]
fn no_byte_of_output_is_lost_and_logs_rotate() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    let exit = client.run(core.create(
        "much",
        &[
            "sh",
            "-c",
            "seq 1 60000; head -c 40000 /dev/zero | tr '\\0' x; printf end",
        ],
    ));
    assert_eq!(exit["exitCode"], 0);
    let text = core.log_text("much");
    let numbers = text
        .lines()
        .take(60_000)
        .enumerate()
        .all(|(index, line)| line == (index + 1).to_string());
    assert!(numbers && text.ends_with("end"), "{} bytes", text.len());
    client.delete("much");

    let mut create = core.create(
        "long",
        &["sh", "-c", "head -c 40000 /dev/zero; echo; seq 1 5000"],
    );
    create["log"]["maxSizeBytes"] = json!(100_000);
    create["log"]["maxFiles"] = json!(3);
    client.run(create);
    client.delete("long");
    let path = core.log_path("long");
    let name = |number: u32| std::path::PathBuf::from(format!("{}.{number}", path.display()));
    assert!(path.exists() && name(1).exists() && name(2).exists() && !name(3).exists());
    for file in [path.clone(), name(1), name(2)] {
        assert!(
            fs::metadata(&file).expect("log").len() < 200_000,
            "{}",
            file.display()
        );
    }

    let mut create = core.create("quiet", &["sh", "-c", "echo x; exit 3"]);
    create["log"] = json!(null);
    assert_eq!(client.run(create)["exitCode"], 3);
    client.delete("quiet");
}

#[test]
fn concurrent_containers_each_report_their_own_exit_code() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    let ids: Vec<String> = (0..24).map(|number| format!("c{number}")).collect();
    let began = Instant::now();
    for (number, id) in ids.iter().enumerate() {
        client
            .send(core.create(id, &["sh", "-c", &format!("exit {number}")]))
            .expect("sent");
    }
    for _ in &ids {
        let reply = client.receive().expect("a reply");
        assert_eq!(reply["ok"], true, "{reply}");
    }
    for id in &ids {
        client.by_id("start", id);
    }
    for (number, id) in ids.iter().enumerate() {
        assert_eq!(client.exit(id)["exitCode"], number);
    }
    eprintln!("24 containers: {:?}", began.elapsed());
    assert_eq!(
        client.ok(json!({"call": "list"}))["containers"]
            .as_array()
            .map(Vec::len),
        Some(24)
    );
    for id in &ids {
        client.delete(id);
    }
    core.expect_clean();
}

#[test]
fn a_kept_root_survives_recreating_its_container() {
    if !requires_root() {
        return;
    }
    let mut core = Core::start();
    let directory = core.dir.join("containers/kept");
    let upper = directory.join("upper");
    let create_request = |core: &Core, layers: bool, script: &str| {
        let mut create = core.create("kept", &["sh", "-c", script]);
        create["rootfs"]["keep"] = json!(true);
        if !layers {
            create["rootfs"]["layers"] = json!([]);
        }
        create
    };
    let names = || {
        let entries = fs::read_dir(&directory).expect("the root's directory");
        let mut names: Vec<String> = entries
            .map(|entry| {
                entry
                    .expect("entry")
                    .file_name()
                    .into_string()
                    .expect("UTF-8")
            })
            .collect();
        names.sort();
        names
    };
    let first = "rm /etc/plain; echo one >/file; awk '$5 == \"/\" {print $NF}' /proc/self/mountinfo | grep -c volatile";
    let mut client = core.client();
    assert_eq!(
        client.run(create_request(&core, true, first))["exitCode"],
        1
    );
    assert_eq!(core.log_text("kept"), "0\n");
    client.delete("kept");
    until("only the user's files are left", || names() == ["upper"]);
    // Simulate a host crash: the core's state is gone, but `work` remains.
    fs::create_dir_all(directory.join("work/work/incompat/volatile")).expect("leftovers");
    core.kill();
    core.restart();
    let mut client = core.client();
    let second = "test ! -e /etc/plain && cat /file && echo two >/file";
    assert_eq!(
        client.run(create_request(&core, true, second))["exitCode"],
        0
    );
    client.delete("kept");
    // A failed creation does not remove the kept root.
    let mut bad = create_request(&core, true, "true");
    bad["rootfs"]["layers"] = json!(["/no/such/layer"]);
    assert_eq!(client.fails(bad)["code"], "invalid");
    assert_eq!(
        fs::read_to_string(upper.join("file")).expect("file"),
        "two\n"
    );
    for _ in 0..2 {
        client.ok(create_request(&core, false, "true"));
        client.delete("kept");
    }
    fs::remove_dir_all(&directory).expect("the user's files");
    core.expect_clean();
}

#[test]
fn run_starts_immediately_and_cleans_up_after_a_failed_start() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    let run = |id: &str, args: &[&str]| {
        let mut request = core.create(id, args);
        request["call"] = json!("run");
        request
    };
    let failure = client.fails(run("bad", &["/no/such/program"]));
    assert_eq!(failure["code"], "invalid", "{failure}");
    assert!(
        failure["message"].to_string().contains("/no/such/program"),
        "{failure}"
    );
    let response = client.ok(json!({"call": "list"}));
    assert_eq!(response["containers"], json!([]));
    let response = client.ok(run("good", &["sh", "-c", "echo ran; exit 4"]));
    assert!(response["pid"].as_i64().is_some_and(|pid| pid > 0));
    assert!(
        response["startedAtMs"].as_u64().is_some_and(|at| at > 0),
        "{response}"
    );
    assert_eq!(client.exit("good")["exitCode"], 4);
    assert!(core.log_text("good").contains("ran"));
    let refused = client.fails(json!({"call": "start", "containerId": "good"}));
    assert_eq!(refused["code"], "conflict", "{refused}");
    client.delete("good");
    core.expect_clean();
}
