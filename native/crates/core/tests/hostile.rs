//! Tests that neither a caller nor a bundle can leak privileges or files into a container, through
//! the command line or the core.

mod bundle;
mod support;

use bundle::{Bundle, capture, requires_root};
use serde_json::json;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::{Command, Stdio};

/// Builds a bundle command that runs under a wrapper such as `setpriv`.
fn wrapped_command(words: &[&str], bundle: &Bundle, args: &[&str]) -> Command {
    let command = bundle.command(args);
    let mut whole = Command::new(words[0]);
    whole
        .args(&words[1..])
        .arg(command.get_program())
        .args(command.get_args())
        .current_dir(&bundle.dir)
        .stdin(Stdio::null())
        .env_remove("LISTEN_FDS");
    whole
}

/// The caller has supplementary groups and inheritable and ambient capabilities. The container gets
/// only what its spec grants.
#[test]
fn the_container_inherits_no_privileges_from_the_caller() {
    if !requires_root() {
        return;
    }
    const KILL: u64 = 1 << 5;
    let mut bundle = Bundle::script("grep -E '^(Groups|Cap)' /proc/self/status");
    let own = json!(["CAP_KILL"]);
    bundle.config["process"]["capabilities"] =
        json!({"bounding": own, "effective": own, "permitted": own, "inheritable": own});
    bundle.write();
    let caller = [
        "setpriv",
        "--groups=4242,4243",
        "--inh-caps=+kill,+net_admin,+sys_ptrace",
        "--ambient-caps=+kill,+net_admin,+sys_ptrace",
    ];
    let run = wrapped_command(&caller, &bundle, &["run", &bundle.id]).output();
    let run = capture(run.expect("setpriv runs"));
    let mut expected = "Groups:\t \n".to_owned();
    for (set, mask) in [
        ("Inh", KILL),
        ("Prm", KILL),
        ("Eff", KILL),
        ("Bnd", KILL),
        ("Amb", 0),
    ] {
        expected += &format!("Cap{set}:\t{mask:016x}\n");
    }
    assert_eq!(
        (run.code, run.out.as_str()),
        (0, expected.as_str()),
        "{run:?}"
    );
    bundle.assert_nothing_left(&bundle.id);
}

/// Docker's default seccomp filter prevents creating a user namespace.
#[test]
fn the_default_filter_applies_to_the_container_process() {
    if !requires_root() {
        return;
    }
    let core = support::Core::start();
    let mut client = core.client();
    let script = "grep -E '^Seccomp:' /proc/self/status; /bin/busybox unshare -U true && echo made";
    let mut create = core.create("filtered", &["sh", "-c", script]);
    create["seccomp"] = json!("default");
    client.run(create);
    client.delete("filtered");
    let text = core.log_text("filtered");
    assert!(text.contains("Seccomp:\t2\n"), "{text}");
    assert!(text.contains("Operation not permitted"), "{text}");
    assert!(!text.contains("made"), "{text}");
    core.expect_clean();
}

/// An exec process runs under its container's seccomp filter.
#[test]
fn the_default_filter_applies_to_an_exec() {
    if !requires_root() {
        return;
    }
    let core = support::Core::start();
    let mut client = core.client();
    let mut create = core.create("filtered", &["sleep", "1000"]);
    create["seccomp"] = json!("default");
    client.ok(create);
    client.by_id("start", "filtered");
    for (name, program, code) in [("may", "/bin/true", 0), ("may-not", "/bin/busybox", 1)] {
        // `true` ignores its arguments.
        let mut exec = core.exec("filtered", name, &[program, "unshare", "-U", "/bin/true"]);
        (exec["stdout"], exec["stderr"]) = (json!(false), json!(false));
        client.ok(exec);
        let event = client.event("exec-exit", "filtered");
        assert_eq!(
            (&event["execId"], &event["exitCode"]),
            (&json!(name), &json!(code))
        );
    }
    client.delete("filtered");
    core.expect_clean();
}

/// The container's seccomp filter applies to an exec process just as it does to init.
#[test]
fn the_containers_filter_applies_to_an_exec() {
    if !requires_root() {
        return;
    }
    let mut bundle = Bundle::new();
    bundle.config["linux"]["seccomp"] = json!({
        "defaultAction": "SCMP_ACT_ALLOW",
        "syscalls": [{"names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO", "errnoRet": 99}]
    });
    bundle.write();
    let run = bundle.invoke_detached(&["run", "-d", &bundle.id]);
    assert_eq!(run.code, 0, "{run:?}");
    let created = bundle.invoke(&["exec", &bundle.id, "mkdir", "/tmp/made"]);
    assert_ne!(created.code, 0, "{created:?}");
    assert!(!bundle.dir.join("rootfs/tmp/made").exists());
    bundle.ok(&["delete", "--force", &bundle.id]);
    bundle.assert_nothing_left(&bundle.id);
}

/// CVE-2019-5736: if the runtime is not allowed to mount, it runs from a sealed copy in memory.
#[test]
fn where_mounts_are_forbidden_the_binary_is_a_sealed_copy() {
    if !requires_root() {
        return;
    }
    let bundle = Bundle::new();
    bundle.write();
    let caller = [
        "setpriv",
        "--bounding-set=-sys_admin",
        "--inh-caps=-sys_admin",
    ];
    let run = wrapped_command(&caller, &bundle, &["run", &bundle.id]).output();
    let run = capture(run.expect("setpriv runs"));
    // It fails later, because creating namespaces is not allowed either.
    assert_eq!(run.code, 1, "{run:?}");
    assert!(!run.err.contains("own binary"), "{run:?}");
    assert!(run.err.contains("Operation not permitted"), "{run:?}");
    bundle.assert_nothing_left(&bundle.id);
}

/// CVE-2024-21626 through exec: the caller's open descriptors must not leak.
#[test]
fn no_descriptor_of_the_caller_reaches_an_exec() {
    if !requires_root() {
        return;
    }
    let bundle = Bundle::new();
    bundle.write();
    let run = bundle.invoke_detached(&["run", "-d", &bundle.id]);
    assert_eq!(run.code, 0, "{run:?}");
    let leak = "exec 7<>/dev/null 8</ 9</etc/passwd; exec \"$@\"";
    let args = ["exec", &bundle.id, "ls", "/proc/self/fd"];
    let exec = wrapped_command(&["sh", "-c", leak, "sh"], &bundle, &args).output();
    let exec = capture(exec.expect("sh runs"));
    // Expect the three standard streams and the directory being listed.
    assert_eq!(
        (exec.code, exec.out.as_str()),
        (0, "0\n1\n2\n3\n"),
        "{exec:?}"
    );
    bundle.ok(&["delete", "--force", &bundle.id]);
    bundle.assert_nothing_left(&bundle.id);
}

/// If the requested hard limit exceeds the caller's and cannot be raised, the caller's hard limit
/// is kept. The soft limit is set as requested.
#[test]
fn a_hard_limit_above_the_hosts_is_capped() {
    if !requires_root() {
        return;
    }
    let mut bundle = Bundle::script("ulimit -n; ulimit -Hn");
    bundle.config["process"]["rlimits"] =
        json!([{"type": "RLIMIT_NOFILE", "soft": 111, "hard": 222_222}]);
    bundle.write();
    let limit = "ulimit -Sn 400; ulimit -Hn 500; exec setpriv --bounding-set=-sys_resource --inh-caps=-sys_resource \"$@\"";
    let run = wrapped_command(&["sh", "-c", limit, "sh"], &bundle, &["run", &bundle.id]).output();
    let run = capture(run.expect("sh runs"));
    assert_eq!((run.code, run.out.as_str()), (0, "111\n500\n"), "{run:?}");
    bundle.assert_nothing_left(&bundle.id);
}

/// CVE-2025-31133: a masked file is a bind mount of the host's /dev/null, so the container must not
/// be able to change its mode or owner.
#[test]
fn a_masked_file_does_not_allow_changing_the_hosts_dev_null() {
    if !requires_root() {
        return;
    }
    let script = "/bin/busybox chmod 666 /etc/secret && echo changed; /bin/busybox chown 0:0 /etc/secret && echo given; echo x > /etc/secret && echo written";
    let mut bundle = Bundle::script(script);
    fs::write(bundle.dir.join("rootfs/etc/secret"), "secret").expect("secret");
    bundle.config["linux"]["maskedPaths"] = json!(["/etc/secret"]);
    bundle.write();
    // Use the current mode, so that a regression does not damage the host.
    let null = fs::metadata("/dev/null").expect("null");
    assert_eq!(null.mode() & 0o7777, 0o666);
    let run = bundle.invoke(&["run", &bundle.id]);
    // A device is writable even on a read-only mount.
    assert_eq!(run.out, "written\n", "{run:?}");
    bundle.assert_nothing_left(&bundle.id);
}

/// The ID points outside `--root`, to the state of another container.
#[test]
fn an_id_that_is_a_path_is_refused_by_every_command() {
    if !requires_root() {
        return;
    }
    let bundle = Bundle::new();
    bundle.write();
    let run = bundle.invoke_detached(&["run", "-d", &bundle.id]);
    assert_eq!(run.code, 0, "{run:?}");
    let root = bundle.root().join(".below");
    fs::create_dir_all(&root).expect("another root");
    let id = format!("../{}", bundle.id);
    let mut commands: Vec<Vec<&str>> = [
        "state", "start", "pause", "resume", "events", "ps", "update", "delete", "create", "run",
    ]
    .map(|command| vec![command, &id])
    .to_vec();
    commands.extend([
        vec!["kill", &id, "KILL"],
        vec!["delete", "--force", &id],
        vec!["exec", &id, "true"],
        vec!["create", "../outside"],
        vec!["create", ".."],
    ]);
    for args in commands {
        let result = capture(
            bundle
                .command(&[])
                .arg("--root")
                .arg(&root)
                .args(&args)
                .output()
                .expect("runs"),
        );
        assert_ne!(result.code, 0, "{args:?}: {result:?}");
        let word = "invalid container ID format";
        assert!(result.err.contains(word), "{args:?}: {result:?}");
        assert!(!bundle.root().join("outside").exists(), "{args:?}");
    }
    assert_eq!(bundle.status(&bundle.id), "running");
    fs::remove_dir_all(&root).expect("clean");
    bundle.ok(&["delete", "--force", &bundle.id]);
    bundle.assert_nothing_left(&bundle.id);
}
