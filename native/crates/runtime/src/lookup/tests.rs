use super::*;

#[test]
fn refused_uses_the_runc_wording() {
    let failed = exec_error("/run.sh", &io::Error::from_raw_os_error(libc::ENOENT));
    assert_eq!(failed.exit_code, EXIT_NOT_FOUND);
    assert_eq!(
        failed.failure.to_string(),
        "exec /run.sh: no such file or directory"
    );
}

#[test]
fn find_searches_path_and_uses_docker_messages() {
    let dir = std::env::temp_dir().join(format!("shoal-lookup-{}", std::process::id()));
    fs::create_dir_all(dir.join("sub")).expect("dir");
    let make = |name: &str, mode: u32| {
        fs::write(dir.join(name), "x").expect("file");
        fs::set_permissions(dir.join(name), fs::Permissions::from_mode(mode)).expect("mode");
    };
    make("good", 0o755);
    make("plain", 0o644);
    let env = [format!("PATH=/nonexistent:{}", dir.display())];
    assert_eq!(
        find("good", &env).expect("found"),
        format!("{}/good", dir.display())
    );
    for (name, code, words) in [
        (
            "missing",
            127,
            "exec: \"missing\": executable file not found in $PATH",
        ),
        ("", 127, "exec: \"\": executable file not found in $PATH"),
        ("plain", 126, "exec: \"plain\": permission denied"),
        (
            "/nonexistent/x",
            127,
            "exec: \"/nonexistent/x\": no such file or directory",
        ),
    ] {
        let got = find(name, &env).expect_err(name);
        assert_eq!((got.exit_code, got.failure.message.as_str()), (code, words));
    }
    assert_eq!(
        find(&dir.join("sub").display().to_string(), &env)
            .expect_err("a directory")
            .exit_code,
        126
    );
    fs::remove_dir_all(&dir).expect("clean");
}
