use super::*;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

fn hook(script: &str) -> oci::Hook {
    oci::Hook {
        path: "/bin/sh".into(),
        args: vec!["sh".into(), "-c".into(), script.into()],
        env: vec!["ONLY=this".into()],
        timeout: None,
    }
}

fn state() -> State {
    State {
        oci_version: "1.2.0".into(),
        id: "a".into(),
        status: oci::Status::Creating,
        pid: 7,
        bundle: "/b".into(),
        annotations: BTreeMap::new(),
    }
}

#[test]
fn run_passes_the_state_and_exactly_the_configured_environment() {
    let path = std::env::temp_dir().join(format!("shoal-hook-{}", std::process::id()));
    let script = format!("{{ cat; echo; /usr/bin/env; }} > {}", path.display());
    run("prestart", &[hook(&script)], &state()).expect("a hook that works");
    let text = std::fs::read_to_string(&path).expect("written");
    assert!(text.contains(r#""status":"creating","pid":7"#), "{text}");
    assert!(
        text.contains("ONLY=this") && !text.contains("HOME="),
        "{text}"
    );
    std::fs::remove_file(path).expect("clean");
}

#[test]
fn run_stops_at_the_first_failure_and_reports_its_output() {
    let failure = run(
        "poststop",
        &[
            hook("true"),
            hook("echo why >&2; exit 3"),
            hook("kill -9 1"),
        ],
        &state(),
    )
    .expect_err("the second fails");
    assert_eq!(
        failure.to_string(),
        "error running poststop hook #1: /bin/sh: exit status 3: why"
    );
}

#[test]
fn run_kills_a_hook_that_times_out_but_not_its_daemon() {
    let mut slow = hook("exec sleep 60");
    slow.timeout = Some(1);
    let before = Instant::now();
    let failure = run("prestart", &[slow], &state()).expect_err("late");
    assert!(failure.message.contains("timeout of 1 s"), "{failure}");
    assert!(before.elapsed() < Duration::from_secs(30));
    run("prestart", &[hook("sleep 1 &")], &state()).expect("not held by a daemon");
}

#[test]
fn run_inherits_the_environment_if_the_hook_sets_none() {
    let mut plain = hook("test -n \"$PATH\" && /usr/bin/env | grep -q ^CARGO_PKG_NAME=");
    plain.env = Vec::new();
    run("prestart", &[plain], &state()).expect("cargo's own variable is there");
}

#[test]
fn run_describes_the_signal_that_killed_a_hook() {
    let failure = run("prestart", &[hook("kill -SYS $$")], &state()).expect_err("killed");
    assert!(
        failure
            .message
            .ends_with("killed by signal 31 (bad system call)"),
        "{failure}"
    );
}

#[test]
fn validate_names_the_hook() {
    let mut hooks = oci::Hooks {
        poststart: vec![hook("true"), hook("true")],
        ..oci::Hooks::default()
    };
    validate(&hooks).expect("good hooks");
    hooks.poststart[1].path = "sh".into();
    let failure = validate(&hooks).expect_err("relative");
    assert!(
        failure.operation.contains("hooks.poststart[1]"),
        "{failure}"
    );
    hooks.poststart[1].path = "/bin/sh".into();
    hooks.poststart[1].timeout = Some(0);
    assert!(validate(&hooks).is_err());
}
