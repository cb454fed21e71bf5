use super::super::files::tests::Recording;
use super::*;

#[test]
fn create_adds_parents_only_if_they_are_missing() {
    let recording = Recording::default();
    let mut made = CreatedDirs::default();
    for path in ["/p/q/a", "/p/q/b"] {
        create(&recording, Path::new("/c/m"), path, &mut made).expect(path);
    }
    assert_eq!(
        recording.lines(),
        [
            "mkdir /c/m/p",
            "mkdir /c/m/p/q",
            "mkdir /c/m/p/q/a",
            "mkdir /c/m/p/q/b"
        ]
    );
    recording.forget();
    made.undo(&recording);
    assert_eq!(
        recording.lines(),
        [
            "rmdir /c/m/p/q/b",
            "rmdir /c/m/p/q/a",
            "rmdir /c/m/p/q",
            "rmdir /c/m/p"
        ]
    );
}

#[test]
fn create_replaces_a_stale_cgroup_and_rejects_one_in_use() {
    let mount = Path::new("/c/m");
    let leftover = Recording::default();
    for _ in 0..2 {
        create(&leftover, mount, "/a", &mut CreatedDirs::default()).expect("made");
    }
    assert_eq!(
        leftover.lines(),
        ["mkdir /c/m/a", "rmdir /c/m/a", "mkdir /c/m/a"]
    );
    for (held, want) in [
        (
            ("cgroup.procs", "1\n2\n"),
            "container's cgroup is not empty: 2 process(es)",
        ),
        (
            ("freezer.state", "FROZEN\n"),
            "container's cgroup unexpectedly frozen",
        ),
        (
            ("cgroup.freeze", "1\n"),
            "container's cgroup unexpectedly frozen",
        ),
    ] {
        let taken = Recording {
            contents: vec![held],
            ..Recording::default()
        };
        taken.dirs.lock().expect("dirs").insert("/c/m/a".into());
        let refused = create(&taken, mount, "/a", &mut CreatedDirs::default()).expect_err(want);
        assert!(refused.to_string().contains(want), "{refused}");
        assert!(
            taken.lines().is_empty(),
            "nothing of somebody else's is touched"
        );
    }
}

#[test]
fn create_reports_permission_denied_like_runc() {
    let recording = Recording::default();
    recording.refuse_once("a", libc::EACCES);
    let refused = create(
        &recording,
        Path::new("/c/m"),
        "/a",
        &mut CreatedDirs::default(),
    )
    .expect_err("no permission");
    assert_eq!(refused.errno, Some(libc::EACCES));
    assert_eq!(
        refused.to_string(),
        "unable to apply cgroup configuration: creating cgroup /c/m/a: permission denied"
    );
}
