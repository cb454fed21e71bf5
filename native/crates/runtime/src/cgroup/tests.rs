use super::*;

#[test]
fn check_path_rejects_escaping_paths() {
    assert!(check_path("/shoal/a").is_ok());
    for bad in ["", "a", "/", "/a/../..", "//"] {
        assert!(check_path(bad).is_err(), "{bad}");
    }
}

#[test]
fn flat_keyed_value_parses_kernel_files() {
    let text = "oom_kill_disable 0\nunder_oom 0\noom_kill 3\n";
    assert_eq!(
        (
            flat_keyed_value(text, "oom_kill"),
            flat_keyed_value(text, "nope")
        ),
        (3, 0)
    );
}

#[test]
fn sub_cgroup_parses_the_exec_flag() {
    let read = |text| SubCgroup::parse(text).map(|below| (below.controllers, below.path));
    assert_eq!(read("sub/a"), Ok((vec![], "sub/a".into())));
    assert_eq!(
        read("memory,pids:sub"),
        Ok((vec!["memory".into(), "pids".into()], "sub".into()))
    );
    assert!(read("../x").is_err() && read("memory:a/../..").is_err());
}

#[test]
fn permission_errors_are_ignored_unless_a_limit_is_configured() {
    let failure = Failure::io(
        "making cgroup /x",
        &std::io::Error::from_raw_os_error(libc::EACCES),
    );
    assert!(handle_permission_error(Access::Optional, None, failure.clone()).is_ok());
    assert!(handle_permission_error(Access::Required, None, failure.clone()).is_err());
    let said = handle_permission_error(Access::Optional, Some("pids"), failure)
        .expect_err("a limit")
        .to_string();
    assert!(
        said.contains("cannot set pids limit: container could not join or create cgroup"),
        "{said}"
    );
}
