//! Tests the OCI command line on real containers: lifecycle, exit codes, errors and cleanup.

mod bundle;

use bundle::{Bundle, capture, eventually, requires_root};
use serde_json::{Value, json};
use std::fs;
use std::io::Read;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

#[test]
fn a_container_is_created_started_killed_and_deleted() {
    if !requires_root() {
        return;
    }
    let bundle = Bundle::new();
    bundle.write();
    let id = bundle.id.as_str();
    assert_eq!(
        bundle
            .invoke_detached(&["create", "--pid-file", "pid", id])
            .code,
        0
    );
    let state = bundle.state(id).expect("state");
    assert_eq!(state["status"], "created");
    assert_eq!(state["bundle"], bundle.dir.display().to_string());
    assert_eq!(
        state["rootfs"],
        bundle.dir.join("rootfs").display().to_string()
    );
    let pid = fs::read_to_string(bundle.dir.join("pid")).expect("pid file");
    assert_eq!(state["pid"].to_string(), pid);
    assert!(!bundle::groups(id).is_empty(), "it has a cgroup");

    bundle.ok(&["start", id]);
    assert_eq!(bundle.status(id), "running");
    let again = bundle.invoke(&["start", id]);
    assert_eq!(
        (again.code, again.err.as_str()),
        (1, "cannot start an already running container\n")
    );
    let early = bundle.invoke(&["delete", id]);
    assert_eq!(early.code, 1);
    assert!(
        early.err.contains(&format!(
            "cannot delete container {id} that is not stopped: running"
        )),
        "{early:?}"
    );

    bundle.ok(&["kill", id, "KILL"]);
    bundle.wait_status(id, "stopped");
    assert_eq!(bundle.state(id).expect("state")["pid"], 0);
    let late = bundle.invoke(&["kill", id, "0"]);
    assert_eq!(late.code, 1);
    assert!(late.err.contains("container not running"), "{late:?}");
    bundle.ok(&["kill", "--all", id, "KILL"]);
    bundle.ok(&["delete", id]);
    bundle.assert_nothing_left(id);
    let missing = bundle.invoke(&["delete", id]);
    assert_eq!(missing.code, 1);
    assert!(
        missing
            .err
            .contains(&format!("container {id:?} does not exist")),
        "{missing:?}"
    );
    bundle.ok(&["delete", "--force", id]);
}

#[test]
fn run_returns_the_containers_exit_code_and_leaves_nothing() {
    if !requires_root() {
        return;
    }
    for (script, code) in [
        ("exit 0", 0),
        ("exit 7", 7),
        ("kill -TERM $$; exit 1", 1),
        ("exit 255", 255),
    ] {
        let bundle = Bundle::script(script);
        bundle.write();
        assert_eq!(bundle.invoke(&["run", &bundle.id]).code, code, "{script}");
        bundle.assert_nothing_left(&bundle.id);
    }
    let bundle = Bundle::script("kill -9 $$ & wait; echo alive; exec sleep 1000");
    bundle.write();
    let mut run = bundle.spawn(&["run", &bundle.id]);
    eventually("the program runs", || {
        bundle.status(&bundle.id) == "running"
    });
    bundle.ok(&["kill", &bundle.id, "KILL"]);
    assert_eq!(run.wait().expect("run").code(), Some(137));
    bundle.assert_nothing_left(&bundle.id);
}

#[test]
fn run_with_keep_retains_the_container() {
    if !requires_root() {
        return;
    }
    let bundle = Bundle::script("exit 3");
    bundle.write();
    assert_eq!(bundle.invoke(&["run", "--keep", &bundle.id]).code, 3);
    assert_eq!(bundle.status(&bundle.id), "stopped");
    bundle.ok(&["delete", &bundle.id]);
    bundle.assert_nothing_left(&bundle.id);
}

#[test]
fn run_forwards_signals() {
    if !requires_root() {
        return;
    }
    let bundle =
        Bundle::script("trap 'echo got; exit 9' USR1; echo ready; while :; do sleep 0.05; done");
    bundle.write();
    let mut run = bundle.spawn(&["run", &bundle.id]);
    let mut out = run.stdout.take().expect("piped");
    let mut byte = [0u8; 6];
    out.read_exact(&mut byte).expect("ready");
    assert_eq!(&byte, b"ready\n");
    let pid = i32::try_from(run.id()).expect("pid");
    // SAFETY: the process is this test's child and has not been reaped.
    assert_eq!(unsafe { libc::kill(pid, libc::SIGUSR1) }, 0);
    let mut rest = String::new();
    out.read_to_string(&mut rest).expect("output");
    assert_eq!(rest, "got\n");
    assert_eq!(run.wait().expect("run").code(), Some(9));
}

#[test]
fn a_duplicate_id_is_rejected() {
    if !requires_root() {
        return;
    }
    let bundle = Bundle::new();
    bundle.write();
    // Of several concurrent creations, exactly one succeeds.
    let children: Vec<_> = (0..6)
        .map(|_| {
            bundle
                .command(&["run", "--detach", &bundle.id])
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
                .expect("spawned")
        })
        .collect();
    let codes: Vec<i32> = children
        .into_iter()
        .map(|mut child| child.wait().expect("waited").code().unwrap_or(-1))
        .collect();
    assert_eq!(
        codes.iter().filter(|code| **code == 0).count(),
        1,
        "{codes:?}"
    );
    let again = bundle.invoke(&["create", &bundle.id]);
    assert_eq!(again.code, 1);
    assert!(
        again.err.contains("container with given ID already exists"),
        "{again:?}"
    );
    assert_eq!(bundle.status(&bundle.id), "running");
    bundle.ok(&["delete", "--force", &bundle.id]);
    bundle.assert_nothing_left(&bundle.id);
}

/// An invalid configuration: its name, the change that breaks it, and the text that the error must
/// contain.
type InvalidConfig = (&'static str, fn(&mut Value), &'static [&'static str]);

#[test]
fn a_hostile_bundle_fails_with_a_one_line_error_and_leaves_nothing() {
    if !requires_root() {
        return;
    }
    let cases: [InvalidConfig; 17] = [
        (
            "no version",
            |c| c["ociVersion"] = json!(""),
            &["ociVersion"],
        ),
        (
            "another version",
            |c| c["ociVersion"] = json!("2.0.0"),
            &["ociVersion", "2.0.0"],
        ),
        ("no root", |c| c["root"] = Value::Null, &["root.path"]),
        (
            "a missing root",
            |c| c["root"]["path"] = json!("nothere"),
            &["nothere"],
        ),
        (
            "no args",
            |c| c["process"]["args"] = json!([]),
            &["process.args"],
        ),
        (
            "no cwd",
            |c| c["process"]["cwd"] = json!(""),
            &["process.cwd"],
        ),
        (
            "a relative cwd",
            |c| c["process"]["cwd"] = json!("x"),
            &["process.cwd", "\"x\""],
        ),
        (
            "a wrong type",
            |c| c["process"]["user"]["uid"] = json!("root"),
            &["process.user.uid"],
        ),
        (
            "a negative uid",
            |c| c["process"]["user"]["uid"] = json!(-1),
            &["process.user.uid"],
        ),
        (
            "an unknown namespace",
            |c| c["linux"]["namespaces"][0]["type"] = json!("pud"),
            &["pud"],
        ),
        (
            "a namespace path",
            |c| c["linux"]["namespaces"][4]["path"] = json!("/nonexistent/ns"),
            &["/nonexistent/ns"],
        ),
        (
            "an escaping group",
            |c| c["linux"]["cgroupsPath"] = json!("/../../x"),
            &["cgroupsPath"],
        ),
        (
            "dots in a mount",
            |c| c["mounts"][0]["destination"] = json!("/../proc"),
            &["/../proc"],
        ),
        (
            "an unknown program",
            |c| c["process"]["args"] = json!(["nope"]),
            &["\"nope\"", "executable file not found in $PATH"],
        ),
        (
            "a missing executable",
            |c| c["process"]["args"] = json!(["/nope"]),
            &["/nope", "no such file or directory"],
        ),
        (
            "a foreign sysctl",
            |c| c["linux"]["sysctl"] = json!({"kernel.panic": "1"}),
            &["kernel.panic"],
        ),
        (
            "a NUL",
            |c| c["process"]["args"] = json!(["a\0b"]),
            &["process"],
        ),
    ];
    for (name, break_config, words) in cases {
        let mut bundle = Bundle::new();
        break_config(&mut bundle.config);
        bundle.write();
        for command in ["create", "run"] {
            let result = bundle.invoke_detached(&[command, &bundle.id]);
            assert_eq!(result.code, 1, "{name}: {result:?}");
            assert_eq!(
                result.err.trim_end().lines().count(),
                1,
                "{name}: {result:?}"
            );
            for word in words {
                assert!(
                    result.err.contains(word),
                    "{name}: {word:?} is not in {result:?}"
                );
            }
            bundle.assert_nothing_left(&bundle.id);
        }
    }
}

#[test]
fn a_config_parse_error_includes_its_location() {
    if !requires_root() {
        return;
    }
    let bundle = Bundle::new();
    let path = bundle.dir.join("config.json");
    for (bytes, word) in [
        (&b"{\"ociVersion\":"[..], "config.json"),
        (&b"\xff\xfe"[..], "config.json"),
        (&b""[..], "config.json"),
    ] {
        fs::write(&path, bytes).expect("written");
        let result = bundle.invoke(&["run", &bundle.id]);
        assert_eq!(
            (result.code, result.err.trim_end().lines().count()),
            (1, 1),
            "{result:?}"
        );
        assert!(result.err.contains(word), "{result:?}");
    }
    fs::remove_file(&path).expect("removed");
    let result = bundle.invoke(&["run", &bundle.id]);
    assert!(
        result.err.contains("JSON specification file") && result.err.contains("not found"),
        "{result:?}"
    );
    let result = bundle.invoke(&["run", "--bundle", "/nonexistent", &bundle.id]);
    assert!(result.err.contains("/nonexistent"), "{result:?}");
    for id in ["", "..", "a/b", "a b", ".x"] {
        bundle.write();
        let result = bundle.invoke(&["run", id]);
        assert_eq!(result.code, 1, "{id:?}");
        assert!(
            result.err.contains("invalid container ID format"),
            "{id:?}: {result:?}"
        );
    }
    bundle.assert_nothing_left(&bundle.id);
}

#[test]
fn the_log_file_has_the_error_in_the_format_that_callers_parse() {
    if !requires_root() {
        return;
    }
    let mut bundle = Bundle::new();
    bundle.config["process"]["args"] = json!(["nope"]);
    bundle.write();
    let result = bundle.invoke_detached(&[
        "--log",
        "log.json",
        "--log-format",
        "json",
        "create",
        &bundle.id,
    ]);
    assert_eq!(result.code, 1);
    let log = fs::read_to_string(bundle.dir.join("log.json")).expect("log");
    let last: Value = serde_json::from_str(log.lines().last().expect("a line")).expect("JSON");
    assert_eq!(last["level"], "error");
    let message = last["msg"].as_str().expect("msg");
    assert!(
        message.contains("exec: \"nope\": executable file not found in $PATH"),
        "{message}"
    );
    assert_eq!(result.err.trim_end(), message);
}

#[test]
fn hooks_receive_the_container_state_and_a_failed_hook_leaves_nothing() {
    if !requires_root() {
        return;
    }
    let mut bundle = Bundle::script("exit 0");
    let core = bundle::binary();
    let note = |kind: &str, bundle: &Bundle| {
        let script = format!(
            "{{ echo {kind}; cat; echo; {core} --root {} state {} | grep status; }} >> {}",
            bundle.root().display(),
            bundle.id,
            bundle.dir.join("hooks").display()
        );
        json!([{"path": "/bin/sh", "args": ["sh", "-c", script], "env": ["PATH=/usr/bin:/bin"]}])
    };
    bundle.config["hooks"] = json!({
        "createRuntime": note("createRuntime", &bundle),
        "poststart": note("poststart", &bundle),
        "poststop": note("poststop", &bundle),
    });
    bundle.write();
    let result = bundle.invoke(&["run", &bundle.id]);
    assert_eq!(result.code, 0, "{result:?}");
    let text = fs::read_to_string(bundle.dir.join("hooks")).expect("hooks ran");
    let order: Vec<&str> = text.lines().filter(|line| !line.contains('"')).collect();
    assert_eq!(order, ["createRuntime", "poststart", "poststop"], "{text}");
    assert!(text.contains("\"status\": \"creating\""), "{text}");
    assert!(text.contains("\"status\":\"stopped\""), "{text}");

    for kind in [
        "prestart",
        "createRuntime",
        "createContainer",
        "startContainer",
        "poststart",
    ] {
        let mut bundle = Bundle::new();
        let program = if kind == "startContainer" {
            "/bin/false"
        } else {
            "/usr/bin/false"
        };
        bundle.config["hooks"] = json!({kind: [{"path": program}]});
        bundle.write();
        let result = bundle.invoke_detached(&["run", &bundle.id]);
        assert_ne!(result.code, 0, "{kind}: {result:?}");
        assert!(
            result.err.contains(&format!("running {kind} hook #0")),
            "{kind}: {result:?}"
        );
        bundle.assert_nothing_left(&bundle.id);
    }
}

#[test]
fn delete_removes_the_leftovers_of_a_killed_create() {
    if !requires_root() {
        return;
    }
    let mut bundle = Bundle::new();
    let gate = bundle.dir.join("in-hook");
    let script = format!("echo x > {}; sleep 1000", gate.display());
    bundle.config["hooks"] = json!({"createRuntime": [
        {"path": "/bin/sh", "args": ["sh", "-c", script], "env": ["PATH=/usr/bin:/bin"]},
    ]});
    bundle.write();
    let mut create = bundle
        .command(&["create", &bundle.id])
        .process_group(0)
        .spawn()
        .expect("spawned");
    eventually("the hook runs", || gate.exists());
    assert_eq!(bundle.status(&bundle.id), "creating");
    // Kill the command and its hook, which share a process group.
    let group = -i32::try_from(create.id()).expect("pid");
    // SAFETY: the process group belongs to this test's child, which has not been reaped.
    assert_eq!(unsafe { libc::kill(group, libc::SIGKILL) }, 0);
    create.wait().expect("killed");
    bundle.wait_status(&bundle.id, "stopped");
    bundle.ok(&["delete", &bundle.id]);
    bundle.assert_nothing_left(&bundle.id);
}

#[test]
fn descriptors_are_passed_as_requested() {
    if !requires_root() {
        return;
    }
    let bundle = Bundle::script("cat <&3; echo $LISTEN_FDS $LISTEN_PID; ls /proc/self/fd");
    bundle.write();
    fs::write(bundle.dir.join("passed"), "hello\n").expect("file");
    let file = fs::File::open(bundle.dir.join("passed")).expect("file");
    let number = file.as_raw_fd();
    let with = |args: &[&str], env: Option<(&str, &str)>| {
        let mut command = bundle.command(args);
        command.envs(env);
        // SAFETY: only system calls are made between fork and exec.
        unsafe {
            command.pre_exec(move || match libc::dup2(number, 3) {
                -1 => Err(std::io::Error::last_os_error()),
                _ => {
                    libc::fcntl(3, libc::F_SETFD, 0);
                    Ok(())
                }
            })
        };
        capture(command.output().expect("run"))
    };
    let kept = with(&["run", "--preserve-fds", "1", &bundle.id], None);
    assert!(kept.out.starts_with("hello\n"), "{kept:?}");
    let activated = with(&["run", &bundle.id], Some(("LISTEN_FDS", "1")));
    assert!(activated.out.contains("1 1\n"), "{activated:?}");
    let without = bundle.invoke(&["run", &bundle.id]);
    assert!(!without.out.contains("hello"), "{without:?}");
    let missing = bundle.invoke(&["run", "--preserve-fds", "40", &bundle.id]);
    assert_eq!(missing.code, 1);
    assert!(missing.err.contains("--preserve-fds"), "{missing:?}");
}

#[test]
fn the_runtime_binary_cannot_be_overwritten_from_a_container() {
    if !requires_root() {
        return;
    }
    let mut bundle = Bundle::new();
    bundle.write();
    // Use a private copy of the binary. A subprocess makes it, because a concurrent test's fork
    // could inherit a descriptor that is open for writing.
    let own = bundle.dir.join("runtime").display().to_string();
    let copied = Command::new("cp").args([&bundle.binary, &own]).status();
    assert!(copied.is_ok_and(|status| status.success()), "{own}");
    bundle.binary = own;
    let mut run = bundle.spawn(&["run", &bundle.id]);
    eventually("the program runs", || {
        bundle.status(&bundle.id) == "running"
    });
    // Open the binary as a container process could while the runtime enters the container.
    let held = fs::OpenOptions::new()
        .read(true)
        .custom_flags(libc::O_PATH)
        .open(format!("/proc/{}/exe", run.id()))
        .expect("held");
    bundle.ok(&["kill", &bundle.id, "KILL"]);
    run.wait().expect("run");
    // Once nothing executes the binary, only the read-only mount or the seal prevents writing.
    let again = format!("/proc/self/fd/{}", held.as_raw_fd());
    let mut kind = None;
    // While a process of this container still executes the binary, the error is ETXTBSY.
    eventually("no process executes the file", || {
        let opened = fs::OpenOptions::new().append(true).open(&again).map(drop);
        kind = opened.expect_err("not writable").raw_os_error();
        kind != Some(libc::ETXTBSY)
    });
    assert!(matches!(kind, Some(libc::EROFS | libc::EPERM)), "{kind:?}");
}
